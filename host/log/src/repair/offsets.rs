//! Restores base offsets from neighbouring batches. The checksum does not cover offsets, so an otherwise
//! undamaged batch may have an incorrect one.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use verbatim_batch::Header;
use verbatim_contract::EpochHistory;

use crate::format::walk::Stored;

/// The number of batches examined after the one to restore.
pub(super) const AHEAD: usize = 16;

/// Determines the base offset of a batch that follows offset `end`. Returns its own offset if that fits, or
/// the only possible correction. `None` if there are several possible offsets or none.
pub(super) fn place(
    found: &ValidBatch,
    end: i64,
    ahead: &VecDeque<ValidBatch>,
    bounds: &Bounds<'_>,
) -> Option<i64> {
    let base = base(found);
    let own = span(found);
    let room = FreeRange::before(end.saturating_add(own), ahead, bounds, 0);
    let highest = room.until.saturating_sub(own);
    if ahead.is_empty() && bounds.ends_there && highest >= end {
        return Some(highest);
    }
    let fitting = end..=highest;
    if fitting.contains(&base) || (base >= end && room.is_false(found, &fitting, ahead, bounds)) {
        return Some(base);
    }
    if highest == end { Some(end) } else { only_near(base, &fitting) }
}

/// The range that the following batches leave for a batch.
struct FreeRange {
    /// The highest possible offset after the batch.
    until: i64,
    /// The batch that limits the range, and the number of offsets needed by the batches before it.
    by: Option<(usize, i64)>,
}

impl FreeRange {
    /// Determines the range for a batch that ends at `end` or later. The next batch may be damaged too, so
    /// the limit is the first batch from index `from` on whose offset is consistent with most of the others.
    fn before(end: i64, ahead: &VecDeque<ValidBatch>, bounds: &Bounds<'_>, from: usize) -> Self {
        let mut between = 0_i64;
        for (index, next) in ahead.iter().enumerate() {
            let lowest = end.saturating_add(between);
            if index >= from && base(next) >= lowest && fits_most(index, next, ahead, bounds) {
                return Self { until: base(next).saturating_sub(between), by: Some((index, between)) };
            }
            between = between.saturating_add(span(next));
        }
        Self { until: bounds.ceiling.saturating_sub(between), by: None }
    }

    /// Returns true if the limiting batch is damaged rather than `found`: changing one bit corrects the
    /// limiting batch, but not `found`.
    fn is_false(
        &self,
        found: &ValidBatch,
        fitting: &RangeInclusive<i64>,
        ahead: &VecDeque<ValidBatch>,
        bounds: &Bounds<'_>,
    ) -> bool {
        let Some((index, between)) = self.by else { return false };
        let Some(other) = ahead.get(index) else { return false };
        let end = base(found).saturating_add(span(found));
        let without = Self::before(end, ahead, bounds, index.saturating_add(1)).until;
        let others = end.saturating_add(between)..=without.saturating_add(between);
        end <= without && is_one_bit_off(base(other), &others) && !is_one_bit_off(base(found), fitting)
    }
}

/// Returns true if the offset of a following batch is consistent with at least half of the others.
fn fits_most(index: usize, judged: &ValidBatch, ahead: &VecDeque<ValidBatch>, bounds: &Bounds<'_>) -> bool {
    let end = |found: &ValidBatch| base(found).saturating_add(span(found));
    let in_order = ahead.iter().enumerate().filter(|(other, found)| match other.cmp(&index) {
        std::cmp::Ordering::Less => end(found) <= base(judged),
        std::cmp::Ordering::Equal => false,
        std::cmp::Ordering::Greater => end(judged) <= base(found),
    });
    end(judged) <= bounds.ceiling && in_order.count().saturating_mul(2) >= ahead.len().saturating_sub(1)
}

fn base(found: &ValidBatch) -> i64 {
    found.stored.header.base_offset
}

fn span(found: &ValidBatch) -> i64 {
    i64::from(found.stored.header.last_offset_delta) + 1
}

fn is_one_bit_off(value: i64, fitting: &RangeInclusive<i64>) -> bool {
    (0..63).any(|bit| fitting.contains(&(value ^ (1_i64 << bit))))
}

/// Returns the only number in a range that differs from `value` in one byte.
fn only_near(value: i64, range: &RangeInclusive<i64>) -> Option<i64> {
    let near = (0..8).flat_map(|byte| (1..=255_i64).map(move |flip| value ^ (flip << (8 * byte))));
    let mut fitting = near.filter(|near| range.contains(near));
    let only = fitting.next()?;
    fitting.next().is_none().then_some(only)
}

/// The limits of a segment, derived from its neighbours and the facts.
pub(super) struct Bounds<'a> {
    /// The lowest possible base offset of its batches.
    pub(super) floor: i64,
    /// The highest possible offset after its last batch.
    pub(super) ceiling: i64,
    /// Whether the segment ends exactly at `ceiling`.
    pub(super) ends_there: bool,
    /// The position from which on the file may end in the middle of a batch.
    pub(super) torn_from: u64,
    /// The log start offset. The leader epochs of batches below it are no longer known.
    pub(super) start: i64,
    pub(super) epochs: &'a EpochHistory,
}

/// A whole batch with a correct checksum. Length and magic may have been corrected.
pub(super) struct ValidBatch {
    pub(super) stored: Stored,
    /// The header as stored in the file.
    pub(super) was: Header,
}
