//! Measures the gaps in a log, and chooses how a direct copy fills them.
//!
//! The cleaner omits the active segment, so a gap can get fillers only if a write after its next record begins another one.
//! Kafka does this for a batch that is later than the segment's first one. A marker is, because it has the current time.

use std::time::Duration;

use verbatim_protocol::clock::now_ms;

use super::partition_error::FatalError;
use super::target::DirectTarget;
use crate::committed::Batch;
use crate::direct::gap_method::{GapMethod, Gaps, MethodRefusal};
use crate::direct::housekeeping::Cleaner;

/// The time that it usually takes until a cleaner has run. It sleeps for 15 seconds by default.
pub(super) const CLEANING: Duration = Duration::from_secs(20);

const GRANT: &str = "Grant this user Write on the transactional ids with the prefix __verbatim_direct, or Alter on the cluster.";
pub(super) const EXCLUDE: &str = "No permission changes this. Exclude the topic (--exclude), and copy it with a tool that gives records new offsets.";

/// The gaps of the batches that were added.
#[derive(Debug, Clone, Default)]
pub(super) struct GapScan {
    /// The offset after the last batch, and after the last visible record.
    pub(super) end: i64,
    records_end: i64,
    /// The markers and aborted records since that record.
    hidden: u64,
    gaps: Gaps,
    /// The gaps up to the last one that the source's cleaner has made, and those before it.
    cleaned: Part,
    before_last: Part,
    /// The bytes since that gap.
    pub(super) bytes_since: usize,
    /// The last offset at which a write could begin a segment.
    pub(super) last_roll: Option<i64>,
    /// The timestamp with which the copy's active segment begins.
    segment_ms: Option<i64>,
    /// The earliest timestamp of a marker that is written for this log.
    marker_ms: i64,
    pub(super) has_transactions: bool,
}

/// The beginning of a log up to a record.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Part {
    /// The offset after that record.
    pub(super) end: i64,
    pub(super) gaps: Gaps,
}

/// Returns true if a batch with this timestamp begins a segment while `segment.ms` is 1.
pub(super) const fn is_later(timestamp: i64, segment_ms: i64) -> bool {
    // Without a timestamp, the age of the segment counts.
    segment_ms < 0 || timestamp > segment_ms.saturating_add(1)
}

impl GapScan {
    pub(super) fn new(start: i64, segment_ms: Option<i64>) -> Self {
        // The configs for a new segment take longer than this to apply.
        let marker_ms = now_ms().saturating_add(100);
        Self { end: start, records_end: start, segment_ms, marker_ms, ..Self::default() }
    }

    pub(super) fn add(&mut self, batch: &Batch) {
        let header = &batch.header;
        if batch.end() <= self.end {
            return;
        }
        self.end = batch.end();
        self.bytes_since = self.bytes_since.saturating_add(header.total_len().unwrap_or(0));
        self.has_transactions |= header.attributes.is_transactional();
        if !batch.is_visible {
            self.hidden = self.hidden.saturating_add(header.record_count.unsigned_abs().into());
        } else if batch.is_whole() && header.base_offset == self.records_end && self.segment_ms.is_some() {
            self.add_record(header.base_offset, header.max_timestamp);
            self.records_end = self.end;
        } else {
            // The copy reports records that cannot be read.
            for record in batch.records().into_iter().flatten().flatten() {
                self.add_record(record.offset, record.timestamp);
            }
        }
    }

    fn add_record(&mut self, offset: i64, timestamp: i64) {
        let Ok(gap) = u64::try_from(offset.saturating_sub(self.records_end)) else { return };
        // The first batch of a copy has only one record, or one filler with the time 0.
        let segment_ms = *self.segment_ms.get_or_insert(if gap > 0 { 0 } else { timestamp });
        let before = Part { end: self.records_end, gaps: self.gaps };
        if (gap > 0 && self.can_marker_roll()) || is_later(timestamp, segment_ms) {
            self.last_roll = Some(before.end);
        }
        self.gaps.add(gap);
        self.records_end = offset.saturating_add(1);
        if gap > std::mem::take(&mut self.hidden) {
            self.cleaned = Part { end: self.records_end, gaps: self.gaps };
            self.before_last = before;
            self.bytes_since = 0;
        }
    }

    /// Returns true if a segment can begin after all gaps that the cleaner has made.
    pub(super) fn has_roll(&self) -> bool {
        self.last_roll.unwrap_or(0) >= self.cleaned.end
            || (self.records_end < self.end && self.can_marker_roll())
    }

    fn can_marker_roll(&self) -> bool {
        is_later(self.marker_ms, self.segment_ms.unwrap_or(0))
    }

    /// Returns the part that the source has compacted.
    pub(super) const fn cleaned(&self) -> Part {
        self.cleaned
    }

    /// Returns the part whose gaps can get fillers.
    pub(super) fn fillable(&self, cleaner: Cleaner) -> Part {
        match self.last_roll {
            _ if self.has_roll() || cleaner == Cleaner::Timed => self.cleaned,
            Some(roll) if roll >= self.before_last.end => self.before_last,
            _ => Part::default(),
        }
    }

    /// Returns all gaps up to `end`, if no record follows the last batch before it.
    pub(super) fn gaps_until(&self, end: i64) -> Gaps {
        let mut gaps = self.gaps;
        gaps.add(u64::try_from(end.saturating_sub(self.records_end)).unwrap_or(0));
        gaps
    }
}

/// Returns true if the gaps of a compacted topic get fillers instead of this method. Fillers leave no trace, but need the cleaner.
pub(super) fn prefers_fillers(
    gaps: Gaps,
    gap_method: Option<GapMethod>,
    cleaner: Cleaner,
    direct: &DirectTarget,
) -> bool {
    let is_slow = |gap_method: GapMethod| gap_method.cost(gaps, direct.batcher.round_trip()).time > CLEANING;
    match cleaner {
        Cleaner::Prompt => true,
        Cleaner::Slow | Cleaner::Timed => {
            gaps.largest > direct.config.markers_max || gap_method.is_none_or(is_slow)
        }
        Cleaner::Disabled => false,
    }
}

impl FatalError {
    /// Describes gaps at a target that has no method for these reasons. The remedy applies unless a permission helps.
    pub(super) fn unfillable(what: &str, reasons: &MethodRefusal, remedy: &'static str) -> Self {
        let is_denied = reasons.is_denial;
        Self {
            remedy: if is_denied { GRANT } else { remedy },
            is_denied,
            ..Self::failed(format!("the target cannot fill {what}: {reasons}"))
        }
    }

    /// Returns the method for gaps, unless the target allows none or one gap is too large. `what` names the gaps.
    pub(super) fn check_gaps(
        what: &str,
        gaps: Gaps,
        gap_method: Result<GapMethod, MethodRefusal>,
        direct: &DirectTarget,
    ) -> Result<GapMethod, Self> {
        let gap_method = gap_method.map_err(|reasons| Self::unfillable(what, &reasons, EXCLUDE))?;
        let cost = gap_method.cost(gaps, direct.batcher.round_trip());
        let limit = direct.config.markers_max;
        if gaps.largest <= limit {
            return Ok(gap_method);
        }
        let reason = format!(
            "filling {what} with {} takes {cost}, and a gap has more than {limit} offsets",
            gap_method.name()
        );
        Err(Self {
            remedy: "Raise --markers-max to accept this cost, or exclude the topic (--exclude).",
            ..Self::failed(reason)
        })
    }
}
