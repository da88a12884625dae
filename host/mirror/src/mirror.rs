//! Copies topics from any Kafka-compatible source into a Verbatim host, byte for byte, or [directly](crate::direct) into any
//! Kafka cluster. The rest of this page describes the former.
//!
//! The target's log is the only checkpoint. A mirror stores no state of its own, so it can be stopped,
//! killed and started anywhere at any time.
//!
//! ```no_run
//! # async fn copy() -> Result<(), Box<dyn std::error::Error>> {
//! use verbatim_client::cluster::ClusterConfig;
//! use verbatim_mirror::mirror::{Mirror, MirrorConfig};
//!
//! let source = ClusterConfig::new(["127.0.0.1:9092"]);
//! let target = ClusterConfig::new(["127.0.0.1:9192"]);
//! let mut config = MirrorConfig::new(source, target);
//! config.topics = vec![regex::Regex::new("orders.*")?];
//! config.once = true;
//! let mut mirror = Mirror::start(config);
//! mirror.ended().await?;
//! for item in mirror.inventory().missing() {
//!     println!("{item}");
//! }
//! # Ok(())
//! # }
//! ```
//!
//! **Data flow**: a [`Fetcher`](verbatim_client::fetch::Fetcher) returns raw batches, the partition's task
//! selects the new ones, and an [exact producer](verbatim_client::exact_producer) writes them with many
//! requests in flight. Fetched batches count towards [`MirrorConfig::buffered_bytes_max`] until they are
//! acknowledged.
//!
//! **Positions**: the mirror also copies the source's leader epochs with their start offsets, before it reads
//! data of these epochs. At least once a second, it copies the log start offset, the end offset and the
//! current epoch. The end of a copy advances without data only if a fetch proved that there is no data.
//!
//! **Stopped partitions**: a partition whose source and copy no longer match stops in a [named
//! state](state::State) with a reason and a remedy until the mirror is restarted. Other partitions continue.
//! Temporary errors are retried after pauses that double from 100 ms to 30 s.
//!
//! **Topics at the target**: the mirror creates a missing topic as an exact copy of the source topic
//! (identified by its id) with the same number of partitions, and adds partitions later if necessary. It
//! copies the effective configs for retention, compaction, batch size, timestamps and compression, and those that
//! the source's topic overrides. Other configs can be [specified for new topics](TargetConfig). The
//! [inventory](Mirror::inventory) has the differences that remain. The mirror checks an existing topic before the
//! first write. It re-creates a copy that is deleted while it is mirrored only in a Kafka cluster.

mod advice;
mod aligning;
mod audit;
mod comparing;
mod config;
mod context;
mod copying;
mod direct_writer;
mod discover;
mod error;
mod gap_scan;
mod groups;
mod inspector;
mod left_out;
mod lineage;
mod module_trial;
mod monitor;
mod overlap;
mod partition;
mod partition_error;
mod peek;
mod plan;
mod promoted;
mod retries;
mod rounds;
mod security;
pub mod state;
mod status;
pub mod stranded;
mod supervisor;
mod target;
mod task;
mod tombstones;
mod topic;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use verbatim_client::cluster::Partition;
use verbatim_client::membership::Retained;

pub use config::{MirrorConfig, OnDataLost, OnDivergence, TargetConfig, TargetConfigError, is_purged};
pub use error::MirrorError;
#[doc(hidden)]
pub use inspector::Inspector;
pub use plan::{
    OpenTransaction, Plan, PlannedCopy, PlannedPartition, PlannedTopic, Preview, Step, dry_run, plan, preview,
};
#[doc(hidden)]
pub use plan::{Rehearsal, rehearse};
pub use security::{SecurityAction, SecurityChange};
#[doc(hidden)]
pub use target::create_placeholders;

use crate::inventory::Inventory;
use context::MirrorContext;
use state::{Event, Snapshot};
use status::StatusRegistry;
use supervisor::Supervisor;

/// The age of a confirmation, in addition to three intervals between checks, from which on it no longer counts.
const CONFIRMATION_SLACK: Duration = Duration::from_secs(60);

/// A running mirror. Dropping it stops it.
#[derive(Debug)]
pub struct Mirror {
    context: Arc<MirrorContext>,
    events: broadcast::Receiver<Event>,
    stop: CancellationToken,
    finish: CancellationToken,
    running: Option<JoinHandle<Result<(), MirrorError>>>,
}

impl Mirror {
    /// Starts a mirror in the current tokio runtime.
    pub fn start(config: MirrorConfig) -> Self {
        let (registry, events) = StatusRegistry::new();
        let context = Arc::new(MirrorContext::new(config, registry));
        let stop = CancellationToken::new();
        let finish = CancellationToken::new();
        let running = tokio::spawn(Supervisor::new(Arc::clone(&context), stop.clone(), finish.clone()).run());
        Self { context, events, stop, finish, running: Some(running) }
    }

    /// Returns the current state of everything that was requested. After a mirror with `once` has ended, nothing is
    /// missing if [`Inventory::is_complete`] says so.
    pub fn inventory(&self) -> Inventory {
        let config = &self.context.config;
        let valid = config.refresh.saturating_mul(3).saturating_add(CONFIRMATION_SLACK);
        self.context.registry.inventory((!config.once).then_some(valid))
    }

    /// Lets the mirror end soon; see [`Mirror::ended`]. Unless it has `once`, it first looks at the source one more time
    /// and copies what it finds, for at most eight seconds.
    pub fn finish(&self) {
        if self.context.config.once { self.stop.cancel() } else { self.finish.cancel() }
    }

    /// Lets a running mirror look at the source and copy the committed offsets now, and waits until it has. The
    /// [inventory](Mirror::inventory) then shows the result. It does not wait for records. Cancel safe.
    pub fn refresh(&self) -> verbatim_client::BoxFuture<'_, ()> {
        Box::pin(async {
            tokio::join!(self.stop.run_until_cancelled(self.context.looks.next()), self.copy_offsets());
        })
    }

    /// Does the same only for the committed offsets.
    #[doc(hidden)]
    pub async fn copy_offsets(&self) {
        if !self.context.config.groups.is_empty() {
            self.stop.run_until_cancelled(self.context.commits.next()).await;
        }
    }

    /// Returns a view of both clusters that outlasts the mirror.
    #[doc(hidden)]
    pub fn inspector(&self) -> Inspector {
        Inspector(Arc::clone(&self.context))
    }

    /// Keeps these partitions of direct copies from other mirrors, also after this one has stopped. Returns `None` unless it owns all.
    #[doc(hidden)]
    pub fn retain(&self, copies: impl IntoIterator<Item = Partition>) -> Option<Retained> {
        self.context.admin.direct()?.membership.retain(copies)
    }

    /// Returns the current state of all topics and partitions.
    pub fn snapshot(&self) -> Snapshot {
        self.context.registry.snapshot()
    }

    /// Waits for the next event. Returns `None` once the mirror has ended. A slow receiver loses the oldest
    /// events. Cancel safe.
    pub async fn event(&mut self) -> Option<Event> {
        loop {
            match self.events.recv().await {
                Ok(event) => return Some(event),
                Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => return None,
            }
        }
    }

    /// Waits for the end. With `once`, the mirror ends when all partitions are caught up or stopped, after a
    /// last look at topics, configs and groups; otherwise it ends only if nothing can be mirrored, for example because of a wrong address or a source
    /// without a required API. Cancel safe.
    ///
    /// # Errors
    /// The reason why nothing can be mirrored. Returned only once.
    pub async fn ended(&mut self) -> Result<Snapshot, MirrorError> {
        if let Some(running) = &mut self.running {
            let ended = running.await;
            self.running = None;
            ended.map_err(|error| MirrorError::Ended(error.to_string()))??;
        }
        Ok(self.snapshot())
    }

    /// Stops the mirror and waits for the writes in flight. Acknowledged data is kept.
    pub async fn stop(mut self) -> Snapshot {
        self.stop.cancel();
        // `ended` reports earlier errors.
        let _ = self.ended().await;
        self.snapshot()
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}
