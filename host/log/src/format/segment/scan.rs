//! Scans the last segment at startup, to find the end of its whole batches and to determine whether a crash
//! explains the data after them.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use verbatim_batch::Header;
use verbatim_contract::EpochHistory;

use super::Segment;
use crate::format::flushed::Flushed;
use crate::format::index::{Growing, Sealed};
use crate::format::seek::Seek;
use crate::format::walk::{LARGE_WINDOW, SECTOR, SMALL_WINDOW, Step, Stored, Walk, reads_as_lost};
use crate::{Io, LogError};

/// The size of a batch header, and of the fields before its checksum.
const HEADER_BYTES: u64 = 61;
const PREFIX_BYTES: u64 = 17;

/// Information about a segment from other files.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Known<'a> {
    /// The log start offset. Batches below it are deleted, and their epochs may have been removed from the
    /// history.
    pub(crate) start: i64,
    /// All leader epochs. They are durable before the first batch that has them. `None` if epochs must not be
    /// checked.
    pub(crate) epochs: Option<&'a EpochHistory>,
    /// The flushed part of the segment.
    pub(crate) flushed: Option<Flushed>,
    /// The base offset of the next segment. This segment was durable when the next one was created, and ends
    /// at or before that offset.
    pub(crate) next: Option<i64>,
    /// Whether the system may have been restarted and may have lost unflushed writes.
    pub(crate) loses_writes: bool,
}

/// The result of scanning a segment.
pub(crate) struct Scan {
    pub(crate) index: Growing,
    /// The end of the whole batches with correct checksums and rising offsets.
    pub(crate) length: u64,
    /// The offset after the last of these batches, or the segment's base offset if there is none.
    pub(crate) end: i64,
    /// The offset after the second-to-last of them.
    before_last: i64,
    /// The leader epochs of the batches, each with the base offset of its first batch.
    pub(crate) epochs: EpochHistory,
    /// The problem at `length`, unless that is the end of the file.
    pub(crate) bad: Option<Bad>,
}

/// A position without a valid whole batch.
pub(crate) struct Bad {
    pub(crate) detail: String,
    /// The range of the file that contains the damage, at least in part.
    place: Range<u64>,
}

impl Known<'_> {
    /// No information from other files.
    pub(crate) const NOTHING: Self =
        Known { start: i64::MAX, epochs: None, flushed: None, next: None, loses_writes: true };

    /// Returns a description if a whole batch contradicts the known facts.
    fn refute(&self, stored: &Stored) -> Option<String> {
        let base = stored.header.base_offset;
        let epoch = stored.header.leader_epoch;
        if let Some(known) = self.epochs.filter(|_| base >= self.start).map(|epochs| epochs.at(base))
            && known != Some(epoch)
        {
            let expected = known.unwrap_or(-1);
            return Some(format!(
                "a batch's leader epoch does not match its offset, expected {expected}, \
                 partitionLeaderEpoch=`{epoch}`, baseOffset=`{base}`"
            ));
        }
        if let Some(next) = self.next.filter(|next| stored.next_offset() > *next) {
            return Some(format!(
                "a batch reaches beyond the next segment's offset {next}, baseOffset=`{base}`, lastOffset=`{}`",
                stored.last_offset()
            ));
        }
        let flushed = self.flushed.filter(|flushed| stored.position < flushed.length)?;
        let end = flushed.end;
        let next = stored.next_offset();
        let fits = match stored.end().cmp(&flushed.length) {
            Ordering::Less => next < end,
            Ordering::Equal => next == end,
            Ordering::Greater => false,
        };
        (!fits).then(|| {
            format!(
                "a batch does not match the flushed log end {end}, baseOffset=`{base}`, lastOffset=`{}`",
                stored.last_offset()
            )
        })
    }
}

/// Scans a segment of `limit` bytes from beginning to end, optionally with checksums.
pub(crate) fn scan(
    segment: &Segment,
    limit: u64,
    known: &Known<'_>,
    interval: u32,
    checked: bool,
) -> Result<Scan, LogError> {
    let window = if checked { LARGE_WINDOW } else { SMALL_WINDOW };
    let mut walk = segment.walk(0, limit, window);
    let index = Growing::default();
    let epochs = EpochHistory::new();
    let base = segment.base;
    let mut found = Scan { index, length: 0, end: base, before_last: base, epochs, bad: None };
    loop {
        let at = walk.at();
        match walk.step()? {
            Step::End => return Ok(found),
            Step::Bad(detail) => {
                found.bad = Some(Bad { detail, place: telling(at, found.end, HEADER_BYTES) });
                return Ok(found);
            }
            Step::Disorder(detail) => {
                found.bad = Some(Bad { detail, place: telling(at, found.end, PREFIX_BYTES) });
                return Ok(found);
            }
            Step::Batch(stored) => {
                found.bad = judge(&mut walk, &stored, (segment.base, found.end), known, checked)?;
                if found.bad.is_some() {
                    return Ok(found);
                }
                found.index.add(segment.base, &stored, interval);
                found.length = stored.end();
                found.before_last = found.end;
                found.end = stored.next_offset();
                let epoch = stored.header.leader_epoch;
                let lives = stored.next_offset() > known.start;
                if lives && epoch >= 0 && found.epochs.last().is_none_or(|last| epoch > last.epoch) {
                    found.epochs.assign(epoch, stored.header.base_offset);
                }
            }
        }
    }
}

fn judge(
    walk: &mut Walk<'_>,
    stored: &Stored,
    (segment, end): (i64, i64),
    known: &Known<'_>,
    checked: bool,
) -> Result<Option<Bad>, LogError> {
    let base = stored.header.base_offset;
    let at = stored.position;
    let refuted = if base < segment {
        Some(format!(
            "a batch's offset is below its segment's, expected at least {segment}, baseOffset=`{base}`"
        ))
    } else {
        known.refute(stored)
    };
    if let Some(detail) = refuted {
        return Ok(Some(Bad { detail, place: telling(at, end, PREFIX_BYTES) }));
    }
    if !checked || walk.crc_ok(stored)? {
        return Ok(None);
    }
    let detail = format!("a batch's checksum is wrong, baseOffset=`{base}`");
    // The checksum does not cover the fields before it.
    Ok(Some(Bad { detail, place: at.saturating_add(PREFIX_BYTES)..stored.end() }))
}

/// Returns the part of a header's first `length` bytes in which zeros prove a lost write. Offsets begin with
/// zeros anyway. If a sector ends within the leading zeros of `end`, a lower bound for the offset, that part
/// proves nothing.
fn telling(at: u64, end: i64, length: u64) -> Range<u64> {
    const UP_TO_LENGTH: u64 = 12;
    let sector_end = (at / SECTOR).saturating_add(1).saturating_mul(SECTOR);
    let part = sector_end.saturating_sub(at);
    let zeros = u64::from(end.max(0).leading_zeros() / 8);
    let start = if part >= UP_TO_LENGTH || part > zeros { at } else { sector_end };
    start..at.saturating_add(length).max(start)
}

/// Returns true if a crash explains the bad position. This requires that the data was never flushed. It must
/// then be the end of an incomplete write, or a write that the system lost, which reads as zeros.
pub(crate) fn is_torn(
    segment: &Segment,
    scan: &Scan,
    bad: &Bad,
    known: &Known<'_>,
    limit: u64,
) -> Result<bool, LogError> {
    if known.next.is_some() || known.flushed.is_some_and(|flushed| scan.length < flushed.length) {
        return Ok(false);
    }
    let file = &*segment.file;
    let path = &segment.names.log;
    let seek = Seek::new(file, path, limit);
    let is_known = |header: &Header| {
        let entries = known.epochs.map_or(&[][..], EpochHistory::entries);
        entries.binary_search_by_key(&header.leader_epoch, |entry| entry.epoch).is_ok()
    };
    // The last good batch may be the damaged one, with an offset that is too high.
    let follows = |header: &Header| header.base_offset >= scan.before_last && is_known(header);
    if seek.sound_at(scan.length)?.is_some_and(|stored| follows(&stored.header)) {
        return Ok(false);
    }
    if known.loses_writes && reads_as_lost(file, path, bad.place.clone(), limit)? {
        return Ok(true);
    }
    if seek.is_cut_off(scan.length, |header| header.base_offset >= scan.end && is_known(header))? {
        return Ok(true);
    }
    Ok(seek.sound_from(scan.length, follows)?.is_none())
}

/// Rebuilds the indexes of a sealed segment, optionally checking every checksum.
pub(crate) fn index(
    io: &Arc<dyn Io>,
    segment: &Segment,
    interval: u32,
    checked: bool,
) -> Result<Sealed, LogError> {
    let names = &segment.names;
    let length = segment.length();
    let found = scan(segment, length, &Known::NOTHING, interval, checked)?;
    if let Some(bad) = found.bad {
        return Err(LogError::corrupt(&names.log, found.length, bad.detail));
    }
    found.index.write(&**io, &names.offsets, &names.times)?;
    Sealed::open(io, &names.offsets, &names.times, length)?
        .ok_or_else(|| LogError::corrupt(&names.offsets, 0, "the index does not match its segment"))
}
