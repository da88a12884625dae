//! Requests the sizes of logs, from which the remaining bytes are estimated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use verbatim_client::cluster::{Cluster, ClusterError, Partition};

use crate::mirror::context::MirrorContext;
use crate::mirror::status::{Sizes, StatusHandle};

/// The interval at which sizes that are still unknown are requested.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// The interval at which the sizes of partitions that are behind are requested.
const ASK_INTERVAL: Duration = Duration::from_secs(10);

/// Requests sizes from both clusters while partitions are behind, until this future is dropped.
pub(super) async fn watch(context: Arc<MirrorContext>) {
    let mut target = LastSizeRequest::default();
    let mut source = LastSizeRequest::default();
    loop {
        sleep(LOOK_INTERVAL).await;
        let cells = context.registry.cells();
        let lacks_size =
            |handle: &&(Partition, Arc<StatusHandle>)| handle.1.is_active() && handle.1.sizes().lacks_copy();
        let copies: Vec<_> = cells
            .iter()
            .filter(lacks_size)
            .map(|(partition, handle)| (context.config.rename.target(partition), Arc::clone(handle)))
            .collect();
        target.ask(&context.target, copies, Sizes::lacks_copy, StatusHandle::copy_is).await;
        let behind = cells.into_iter().filter(|(_, handle)| handle.is_active() && handle.is_behind());
        source.ask(&context.source, behind.collect(), Sizes::lacks_source, StatusHandle::source_is).await;
    }
}

/// The last request for sizes to a cluster.
#[derive(Default)]
struct LastSizeRequest {
    at: Option<Instant>,
    /// Number of partitions without a size at that time.
    lacking: usize,
    /// True if the cluster refuses the request.
    refused: bool,
}

impl LastSizeRequest {
    /// Requests the sizes of these partitions if the interval has elapsed, or if there are new partitions
    /// without a size.
    async fn ask(
        &mut self,
        cluster: &Cluster,
        cells: Vec<(Partition, Arc<StatusHandle>)>,
        lacks: impl Fn(&Sizes) -> bool,
        tell: impl Fn(&StatusHandle, u64),
    ) {
        let lacking = cells.iter().filter(|(_, handle)| lacks(&handle.sizes())).count();
        let is_due = self.at.is_none_or(|at| at.elapsed() >= ASK_INTERVAL) || lacking > self.lacking;
        self.lacking = self.lacking.min(lacking);
        if self.refused || !is_due || cells.is_empty() {
            return;
        }
        self.at = Some(Instant::now());
        self.lacking = lacking;
        let cells: BTreeMap<Partition, Arc<StatusHandle>> = cells.into_iter().collect();
        let partitions: Vec<Partition> = cells.keys().cloned().collect();
        match cluster.log_sizes(&partitions).await {
            Ok(sizes) => {
                for (partition, bytes) in sizes {
                    cells.get(&partition).into_iter().for_each(|handle| tell(handle, bytes));
                }
            }
            Err(error) => {
                tracing::debug!(%error, "sizes are unknown, so the remaining data is estimated from offsets");
                self.refused = !matches!(error, ClusterError::Unavailable { .. });
            }
        }
    }
}
