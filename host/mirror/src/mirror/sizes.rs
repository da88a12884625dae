//! Measures the size of copies and estimates the remaining bytes.
//!
//! Kafka has no request for the number of bytes between two offsets, but leaders report the sizes of their
//! logs. The estimate is the source's size minus the copy's size, distributed over the remaining offsets. It
//! is not exact, because the source's size includes data below its log start offset and above its high
//! watermark. If a source does not report sizes, the estimate uses the average size of the copied offsets.
//! That is only a fallback, because it can be wrong by any factor if the topic is compacted or if its records
//! have grown over time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::links::Links;
use super::progress::Cell;
use crate::cluster::{Cluster, ClusterError, Partition};

/// The interval at which sizes that are still unknown are requested.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// The interval at which the sizes of partitions that are behind are requested.
const ASK_INTERVAL: Duration = Duration::from_secs(10);
/// The remaining offsets are assumed to have at most this multiple of the log's average size. Larger values
/// result from sizes that include other data.
const DENSITY_MAX: u64 = 4;

/// The known sizes of one partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Sizes {
    /// The size of the copy before this mirror wrote to it.
    before: Option<u64>,
    /// The size in bytes and the number of offsets of comparable data, for the estimate.
    like: Option<(u64, u64)>,
    /// The number of bytes and offsets that this mirror copied.
    copied: (u64, u64),
}

/// The offsets of a partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Offsets {
    pub(super) end: i64,
    pub(super) source_start: i64,
    pub(super) source_end: i64,
}

impl Offsets {
    pub(super) fn behind(self) -> u64 {
        u64::try_from(self.source_end.saturating_sub(self.end.max(self.source_start))).unwrap_or(0)
    }
}

impl Sizes {
    /// Records the end of the copy at the time of an alignment.
    pub(super) fn found(&mut self, end: i64) {
        if end == 0 {
            self.before = Some(self.before.unwrap_or(0));
        }
    }

    /// Adds copied data.
    pub(super) fn copied(&mut self, bytes: u64, offsets: i64) {
        self.copied.0 = self.copied.0.saturating_add(bytes);
        self.copied.1 = self.copied.1.saturating_add(u64::try_from(offsets).unwrap_or(0));
    }

    /// Updates the size of the copy. Writes in flight cause only a small error.
    pub(super) fn copy_is(&mut self, bytes: u64) {
        self.before = Some(self.before.unwrap_or_else(|| bytes.saturating_sub(self.copied.0)));
    }

    /// Updates the size of the source's log.
    pub(super) fn source_is(&mut self, bytes: u64, at: Offsets) {
        let all = u64::try_from(at.source_end.saturating_sub(at.source_start)).unwrap_or(0);
        let Some(average) = bytes.checked_div(all) else { return };
        let lacking = bytes.saturating_sub(self.copy_bytes().unwrap_or(0));
        let most = at.behind().saturating_mul(average.saturating_add(1).saturating_mul(DENSITY_MAX));
        self.like = Some(if lacking == 0 || at.behind() == 0 || self.before.is_none() {
            (bytes, all)
        } else {
            (lacking.min(most), at.behind())
        });
    }

    /// Returns the size of the data that was copied by this mirror and before it.
    pub(super) fn copy_bytes(&self) -> Option<u64> {
        self.before.map(|before| before.saturating_add(self.copied.0))
    }

    /// Estimates the number of remaining bytes.
    pub(super) fn lacking_bytes(&self, at: Offsets) -> Option<u64> {
        let behind = at.behind();
        if at.source_end < 0 {
            return None;
        }
        if behind == 0 {
            return Some(0);
        }
        let (bytes, offsets) = self.like.or(Some(self.copied)).filter(|(_, offsets)| *offsets > 0)?;
        let lacking = u128::from(bytes).saturating_mul(u128::from(behind)).div_ceil(u128::from(offsets));
        u64::try_from(lacking).ok()
    }

    /// Returns true while the size of the copy is unknown.
    pub(super) fn lacks_copy(&self) -> bool {
        self.before.is_none()
    }

    /// Returns true while the size of the source is unknown.
    pub(super) fn lacks_source(&self) -> bool {
        self.like.is_none()
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    fn at(end: i64, source_end: i64) -> Offsets {
        Offsets { end, source_start: 0, source_end }
    }

    #[test]
    fn the_remaining_data_is_the_difference_of_both_sizes() {
        let mut sizes = Sizes::default();
        assert_eq!((sizes.copy_bytes(), sizes.lacking_bytes(at(0, 100))), (None, None));
        sizes.found(0);
        sizes.source_is(1_000, at(0, 100));
        assert_eq!((sizes.copy_bytes(), sizes.lacking_bytes(at(0, 100))), (Some(0), Some(1_000)));
        // The first half has little data, so the second half has much.
        sizes.copied(200, 50);
        assert_eq!(sizes.lacking_bytes(at(50, 100)), Some(500), "as was known before");
        sizes.source_is(1_000, at(50, 100));
        assert_eq!((sizes.copy_bytes(), sizes.lacking_bytes(at(50, 100))), (Some(200), Some(800)));
        assert_eq!(sizes.lacking_bytes(at(50, 110)), Some(960), "the source grows");
        assert_eq!(sizes.lacking_bytes(at(100, 100)), Some(0));
    }

    #[test]
    fn the_size_of_a_resumed_copy_includes_existing_data() {
        let mut sizes = Sizes::default();
        sizes.found(60);
        sizes.copied(100, 10);
        sizes.copy_is(700);
        assert_eq!(sizes.copy_bytes(), Some(700));
        sizes.copied(50, 5);
        sizes.copy_is(9_999);
        assert_eq!(sizes.copy_bytes(), Some(750), "what it had is asked once");
        sizes.source_is(1_000, at(75, 100));
        assert_eq!(sizes.lacking_bytes(at(75, 100)), Some(250));
    }

    #[test]
    fn sizes_that_include_other_data_are_not_believed() {
        let mut sizes = Sizes::default();
        sizes.found(0);
        sizes.copied(100, 99);
        sizes.source_is(1_000, at(99, 100));
        assert_eq!(sizes.lacking_bytes(at(99, 100)), Some(44), "four times the average");
        // The source was compacted, or stores older data elsewhere.
        sizes.source_is(90, at(99, 100));
        assert_eq!(sizes.lacking_bytes(at(99, 100)), Some(1));
    }

    #[test]
    fn without_sizes_of_the_source_offsets_count() {
        let mut sizes = Sizes::default();
        sizes.found(0);
        sizes.copied(300, 30);
        assert_eq!(sizes.lacking_bytes(at(30, 100)), Some(700));
        assert_eq!(sizes.lacking_bytes(at(30, -1)), None, "where the source ends is not known");
    }
}
