//! Measures the gaps in a log by the headers of its batches, and chooses how a direct copy fills them.

use std::time::Duration;

use super::partition_error::FatalError;
use super::target::Direct;
use crate::committed::Batch;
use crate::direct::means::{Gaps, Means};

/// The time that it usually takes until a cleaner has run. It sleeps for 15 seconds by default.
pub(super) const CLEANING: Duration = Duration::from_secs(20);

/// The gaps of the batches that were added.
#[derive(Debug, Clone, Default)]
pub(super) struct Survey {
    /// The offset after the last batch, and after the last one with records.
    pub(super) end: i64,
    records_end: i64,
    gaps: Gaps,
    /// The end of the last batch that shows the work of the source's cleaner, with the gaps up to there.
    pub(super) cleaned: Option<(i64, Gaps)>,
    /// The bytes since that batch.
    pub(super) bytes_since: usize,
    /// An offset at which the next write would begin a segment at the target if `segment.ms` is 1: the first one after the
    /// cleaned part if there is any, otherwise the last one.
    pub(super) roll: Option<i64>,
    has_records: bool,
    /// No segment begins with a later timestamp.
    max_timestamp: Option<i64>,
}

impl Survey {
    pub(super) fn new(start: i64) -> Self {
        Self { end: start, records_end: start, ..Self::default() }
    }

    /// Considers that the copy's active segment begins with this timestamp.
    pub(super) fn after(self, segment_ms: Option<i64>) -> Self {
        Self { max_timestamp: segment_ms, ..self }
    }

    pub(super) fn add(&mut self, batch: &Batch) {
        let (header, end) = (&batch.header, batch.end());
        if end <= self.end {
            return;
        }
        let has_records = batch.is_visible && header.record_count > 0;
        let span = end.abs_diff(header.base_offset);
        let removed = span.saturating_sub(u64::try_from(header.record_count).unwrap_or(0));
        // A marker has the current time.
        let is_later = !has_records
            || header.base_offset > self.end
            || self.max_timestamp.is_some_and(|before| header.max_timestamp > before.saturating_add(1));
        if is_later && !self.has_roll() && self.records_end == self.end && self.has_records {
            self.roll = Some(self.end);
        }
        if has_records {
            self.gaps.add(u64::try_from(header.base_offset.saturating_sub(self.records_end)).unwrap_or(0));
            let inner = removed.min(u64::try_from(header.record_count).unwrap_or(0));
            self.gaps.count = self.gaps.count.saturating_add(inner);
            self.gaps.offsets = self.gaps.offsets.saturating_add(removed);
            self.max_timestamp = self.max_timestamp.max(Some(header.max_timestamp));
            self.has_records = true;
        }
        // A gap ends only with the next record.
        let ends_gap = self.cleaned.is_some_and(|(cleaned, _)| cleaned > self.records_end);
        self.bytes_since = self.bytes_since.saturating_add(header.total_len().unwrap_or(0));
        if header.base_offset > self.end || removed > 0 || ends_gap {
            (self.cleaned, self.bytes_since) = (Some((end, self.gaps)), 0);
        }
        self.end = end;
        self.records_end = if has_records { end } else { self.records_end };
    }

    /// Returns true unless the cleaned part lacks a roll after it.
    pub(super) fn has_roll(&self) -> bool {
        self.cleaned.is_none_or(|(cleaned, _)| self.roll.is_some_and(|roll| roll >= cleaned))
    }

    /// Returns all gaps up to `end`, if no record follows the last batch before it.
    pub(super) fn gaps_until(&self, end: i64) -> Gaps {
        let mut gaps = self.gaps;
        gaps.add(u64::try_from(end.saturating_sub(self.records_end)).unwrap_or(0));
        gaps
    }
}

/// Returns true if fillers, which must wait for the cleaner, are better than this means for the gaps of a compacted topic.
pub(super) fn prefers_fillers(gaps: Gaps, means: Option<Means>, direct: &Direct) -> bool {
    let time = |means: Means| means.cost(gaps, direct.batcher.round_trip()).time;
    gaps.largest > direct.config.markers_max || means.is_none_or(|means| time(means) > CLEANING)
}

impl FatalError {
    /// Returns the means for gaps, unless the target allows none or one gap is too large. `what` names the gaps.
    pub(super) fn check_gaps(
        what: &str,
        gaps: Gaps,
        means: Result<Means, String>,
        direct: &Direct,
    ) -> Result<Means, Self> {
        let means = means.map_err(|reasons| Self {
            remedy: "Grant this user Write on the transactional ids with the prefix __verbatim_direct, or Alter on the cluster.",
            is_denied: true,
            ..Self::failed(format!("the target cannot fill {what}: {reasons}"))
        })?;
        let (cost, limit) = (means.cost(gaps, direct.batcher.round_trip()), direct.config.markers_max);
        if gaps.largest <= limit {
            return Ok(means);
        }
        let reason = format!(
            "filling {what} with {} takes {cost}, and a gap has more than {limit} offsets",
            means.name()
        );
        Err(Self {
            remedy: "Raise --markers-max to accept this cost, or exclude the topic (--exclude).",
            ..Self::failed(reason)
        })
    }
}
