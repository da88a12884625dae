//! Records the progress of a comparison, for status requests and for resuming it later.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use verbatim_client::cluster::Partition;

use super::aborted::Aborted;
use super::compare::Comparison;
use super::report::Range;
use super::shared::Shared;
use super::state::Saved;

/// The interval at which progress is recorded.
const NOTED_EVERY: Duration = Duration::from_millis(250);

/// Records the progress of a comparison.
pub(super) struct ProgressRecorder<'a> {
    shared: &'a Shared,
    partition: &'a Partition,
    range: Range,
    at: i64,
    bytes: u64,
    last: Instant,
}

impl<'a> ProgressRecorder<'a> {
    pub(super) fn new(shared: &'a Shared, partition: &'a Partition, range: Range, at: i64) -> Self {
        Self { shared, partition, range, at, bytes: 0, last: Instant::now() }
    }

    pub(super) fn passed(&mut self, comparison: &Comparison, aborted: &Aborted, at: i64) {
        let count = comparison.count;
        let bytes = count.source.bytes.saturating_add(count.target.bytes);
        if self.come_to(at, bytes)
            && let Some(saved) = Saved::of(comparison, aborted, self.range, at)
        {
            self.shared.store.save(self.partition, saved);
        }
    }

    /// Updates the position. Returns true if it is time to record it.
    pub(super) fn come_to(&mut self, at: i64, bytes: u64) -> bool {
        let offsets = u64::try_from(at.saturating_sub(self.at)).unwrap_or(0);
        self.shared.progress.offsets.fetch_add(offsets, Ordering::Relaxed);
        self.shared.progress.bytes.fetch_add(bytes.saturating_sub(self.bytes), Ordering::Relaxed);
        self.at = at;
        self.bytes = bytes;
        let due = self.shared.store.is_kept() && self.last.elapsed() >= NOTED_EVERY;
        if due {
            self.last = Instant::now();
        }
        due
    }
}
