//! Requests the sizes of logs, from which the remaining bytes are estimated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, ClusterError, Partition};
use crate::mirror::links::Links;
use crate::mirror::status::{Cell, Sizes};

/// The interval at which sizes that are still unknown are requested.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// The interval at which the sizes of partitions that are behind are requested.
const ASK_INTERVAL: Duration = Duration::from_secs(10);

/// Requests sizes from both clusters while partitions are behind, until this future is dropped.
pub(super) async fn watch(links: Arc<Links>) {
    let (mut target, mut source) = (Asked::default(), Asked::default());
    loop {
        sleep(LOOK_INTERVAL).await;
        let cells = links.board.cells();
        let lacks_size = |cell: &&(Partition, Arc<Cell>)| cell.1.is_active() && cell.1.sizes().lacks_copy();
        let copies: Vec<_> = cells
            .iter()
            .filter(lacks_size)
            .map(|(partition, cell)| (links.config.rename.target(partition), Arc::clone(cell)))
            .collect();
        target.ask(&links.target, copies, Sizes::lacks_copy, Cell::copy_is).await;
        let behind = cells.into_iter().filter(|(_, cell)| cell.is_active() && cell.is_behind());
        source.ask(&links.source, behind.collect(), Sizes::lacks_source, Cell::source_is).await;
    }
}

/// The last request for sizes to a cluster.
#[derive(Default)]
struct Asked {
    at: Option<Instant>,
    /// Number of partitions without a size at that time.
    lacking: usize,
    /// True if the cluster refuses the request.
    refused: bool,
}

impl Asked {
    /// Requests the sizes of these partitions if the interval has elapsed, or if there are new partitions
    /// without a size.
    async fn ask(
        &mut self,
        cluster: &Cluster,
        cells: Vec<(Partition, Arc<Cell>)>,
        lacks: impl Fn(&Sizes) -> bool,
        tell: impl Fn(&Cell, u64),
    ) {
        let lacking = cells.iter().filter(|(_, cell)| lacks(&cell.sizes())).count();
        let is_due = self.at.is_none_or(|at| at.elapsed() >= ASK_INTERVAL) || lacking > self.lacking;
        self.lacking = self.lacking.min(lacking);
        if self.refused || !is_due || cells.is_empty() {
            return;
        }
        (self.at, self.lacking) = (Some(Instant::now()), lacking);
        let cells: BTreeMap<Partition, Arc<Cell>> = cells.into_iter().collect();
        let partitions: Vec<Partition> = cells.keys().cloned().collect();
        match cluster.log_sizes(&partitions).await {
            Ok(sizes) => {
                for (partition, bytes) in sizes {
                    cells.get(&partition).into_iter().for_each(|cell| tell(cell, bytes));
                }
            }
            Err(error) => {
                tracing::debug!(%error, "sizes are unknown, so the remaining data is estimated from offsets");
                self.refused = !matches!(error, ClusterError::Unavailable { .. });
            }
        }
    }
}
