//! Copies topics from any Kafka-compatible source into a Verbatim host, byte for byte.
//!
//! The destination's log is the only checkpoint. A mirror stores no state of its own, so it can be stopped,
//! killed and started anywhere at any time.
//!
//! ```no_run
//! # async fn copy() -> Result<(), Box<dyn std::error::Error>> {
//! use verbatim_client::cluster::ClusterConfig;
//! use verbatim_mirror::mirror::{Mirror, MirrorConfig};
//!
//! let (source, target) = (ClusterConfig::new(["127.0.0.1:9092"]), ClusterConfig::new(["127.0.0.1:9192"]));
//! let mut config = MirrorConfig::new(source, target);
//! config.topics = vec![regex::Regex::new("orders.*")?];
//! config.once = true;
//! let mut mirror = Mirror::start(config);
//! for partition in mirror.ended().await?.partitions {
//!     println!("{}-{}: {:?}", partition.topic, partition.partition, partition.state);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! **Data flow**: a [`Fetcher`](verbatim_client::fetch::Fetcher) returns raw batches, the partition's task
//! selects the new ones, and an [exact producer](verbatim_wire::exact_producer) writes them with many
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
//! **Topics at the destination**: the mirror creates a missing topic as an exact copy of the source topic
//! (identified by its id) with the same number of partitions, and adds partitions later if necessary. It
//! copies the settings that the source's topic overrides, except for those that belong to the destination:
//! `min.insync.replicas`, replication throttles, `produce.*`, and settings that the source does not have,
//! such as those of a module. Such properties can be [specified for new topics](TargetConfig). The mirror
//! [reports](state::TopicNote) settings that the destination refuses. It checks an existing topic before the
//! first write, and does not re-create a topic that is deleted while it is mirrored.

mod admin;
mod aligning;
mod backoff;
mod comparing;
mod config;
mod contact;
mod copying;
mod discover;
mod groups;
mod links;
mod partition;
mod peek;
mod plan;
mod problems;
mod progress;
mod security;
mod settings;
mod sizes;
pub mod state;
mod supervisor;
mod target;
mod trouble;
mod writers;

use std::sync::Arc;

use tokio::sync::broadcast;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub use config::{MirrorConfig, OnDataLost, OnDivergence, TargetConfig, TargetConfigError};
pub use plan::{OpenTransaction, Plan, PlannedCopy, PlannedPartition, PlannedTopic, Step, plan};
pub use security::{SecurityAction, SecurityChange};

use crate::cluster::ClusterError;
use links::Links;
use progress::Board;
use state::{Event, Snapshot};
use supervisor::Supervisor;

/// An error that prevents all mirroring.
#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    /// The source did not answer the first request.
    #[error("source: {}", .0.explained())]
    Source(ClusterError),
    /// The destination did not answer the first request.
    #[error("destination: {}", .0.explained())]
    Target(ClusterError),
    /// No topic matches, and the mirror is not configured to wait for one.
    #[error(
        "no topic of the source matches {patterns}; a pattern must match the whole name, as `orders.*` does"
    )]
    NoTopic {
        /// The patterns of the requested topics.
        patterns: String,
    },
    /// Source and destination are the same cluster, so copies would be copied repeatedly.
    #[error(
        "source and destination are the same cluster: topic {topic} has the same id at both; mirror into \
         another cluster"
    )]
    SameCluster {
        /// A topic that has the same id at both.
        topic: String,
    },
    /// ACLs, users or quotas cannot be read or changed.
    #[error("{option}: {reason}")]
    Security {
        /// The option that requests them, such as `--acls`.
        option: &'static str,
        /// The cause and the remedy.
        reason: String,
    },
    /// The mirror's task ended early, together with its runtime.
    #[error("the mirror's task has ended: {0}")]
    Ended(String),
}

/// A running mirror. Dropping it stops it.
#[derive(Debug)]
pub struct Mirror {
    links: Arc<Links>,
    events: broadcast::Receiver<Event>,
    stop: CancellationToken,
    running: Option<JoinHandle<Result<(), MirrorError>>>,
}

impl Mirror {
    /// Starts a mirror in the current tokio runtime.
    pub fn start(config: MirrorConfig) -> Self {
        let (board, events) = Board::new();
        let links = Arc::new(Links::new(config, board));
        let stop = CancellationToken::new();
        let running = tokio::spawn(Supervisor::new(Arc::clone(&links), stop.clone()).run());
        Self { links, events, stop, running: Some(running) }
    }

    /// Returns the current state of all topics and partitions.
    pub fn snapshot(&self) -> Snapshot {
        self.links.board.snapshot()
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

    /// Waits for the end. With `once`, the mirror ends when all partitions are caught up or stopped;
    /// otherwise it ends only if nothing can be mirrored, for example because of a wrong address or a source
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
