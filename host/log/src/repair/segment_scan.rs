//! Examines one segment from its first to its last batch, and separates undamaged, correctable and lost data.

use std::collections::VecDeque;

use verbatim_batch::{HEADER_LEN, Header, OVERHEAD_LEN};

use super::offsets::{self, Bounds, ValidBatch};
use crate::LogError;
use crate::format::seek::Seek;

/// A range of the file to change.
pub(super) struct Change {
    pub(super) position: u64,
    /// The number of bytes to remove and save elsewhere.
    pub(super) removed: u64,
    /// Whether these bytes are a whole batch with a correct checksum.
    pub(super) is_sound: bool,
    /// The replacement bytes.
    pub(super) instead: Vec<u8>,
    pub(super) detail: String,
}

impl Change {
    /// Returns the position after the changed range.
    pub(super) fn end(&self) -> u64 {
        self.position + self.removed + u64::try_from(self.instead.len()).unwrap_or(0)
    }
}

pub(super) struct Scanned {
    /// The changes, ordered by position.
    pub(super) changes: Vec<Change>,
    /// The offset after the last remaining batch, or `floor` if none remains.
    pub(super) end: i64,
    /// Base offset and checksum of each remaining batch, if requested.
    pub(super) kept: Vec<(i64, u32)>,
}

enum Part {
    Batch(ValidBatch),
    Damage(Change),
}

/// Examines a segment. `lists` requests a list of the remaining batches.
pub(super) fn scan(seek: &Seek<'_>, mut bounds: Bounds<'_>, lists: bool) -> Result<Scanned, LogError> {
    let mut scanned = Scanned { changes: Vec::new(), end: bounds.floor, kept: Vec::new() };
    let mut ahead = VecDeque::new();
    let mut at = 0;
    let mut epoch = 0;
    loop {
        while ahead.len() <= offsets::AHEAD && at < seek.limit() {
            match part(seek, at, &bounds, scanned.end)? {
                Part::Batch(found) => {
                    at = found.stored.end();
                    ahead.push_back(found);
                }
                Part::Damage(change) => {
                    at = change.end();
                    // The last batch is removed, and the end of the previous one is unknown.
                    bounds.ends_there &= at < seek.limit();
                    scanned.changes.push(change);
                }
            }
        }
        let Some(found) = ahead.pop_front() else { break };
        let Some(base) = offsets::place(&found, scanned.end, &ahead, &bounds) else {
            let detail = format!(
                "a batch is out of order, and its offset cannot be determined: removed, baseOffset=`{}`",
                found.was.base_offset
            );
            let change = removal(found.stored.position, found.stored.end(), detail);
            scanned.changes.push(Change { is_sound: true, ..change });
            continue;
        };
        let next_epoch = ahead.front().map_or(i32::MAX, |next| next.stored.header.leader_epoch);
        let leader_epoch = own_epoch(&found, base, (epoch, next_epoch), &bounds);
        epoch = leader_epoch;
        let header = Header { base_offset: base, leader_epoch, ..found.stored.header };
        if header != found.was {
            scanned.changes.push(restoration(found.stored.position, &found.was, &header));
        }
        scanned.end = header.next_offset().unwrap_or(i64::MAX);
        if lists {
            scanned.kept.push((base, header.crc));
        }
    }
    scanned.changes.sort_by_key(|change| change.position);
    Ok(scanned)
}

/// Examines the data at a position, which is either a batch or damage up to the next batch.
fn part(seek: &Seek<'_>, at: u64, bounds: &Bounds<'_>, end: i64) -> Result<Part, LogError> {
    let known = |epoch| bounds.epochs.entries().iter().any(|entry| entry.epoch == epoch);
    let follows = |header: &Header| header.base_offset >= end && known(header.leader_epoch);
    let mut claimed = None;
    if let Some(was) = seek.header(at)? {
        let found = |stored| Ok(Part::Batch(ValidBatch { stored, was }));
        // A negative offset is always damaged. It is corrected later.
        let header = Header { magic: 2, base_offset: was.base_offset & i64::MAX, ..was };
        claimed = seek.whole(at, header);
        if let Some(stored) = claimed
            && seek.crc_ok(&stored)?
        {
            return found(stored);
        }
        // If its length leads to the next batch, the batch itself is damaged.
        claimed = match claimed {
            Some(stored) if stored.end() == seek.limit() || seek.sound_at(stored.end())?.is_some() => claimed,
            _ => None,
        };
        // Its length may be incorrect nevertheless and extend beyond another batch.
        let until = claimed.map_or(u64::MAX, |stored| stored.length);
        if follows(&header)
            && let Some(length) = seek.length_by_crc(at, &was, until)?
            && let Ok(batch_length) = i32::try_from(length.saturating_sub(OVERHEAD_LEN as u64))
            && let Some(stored) = seek.whole(at, Header { batch_length, ..header })
        {
            return found(stored);
        }
    }
    let until = match claimed {
        Some(stored) => stored.end(),
        None if at >= bounds.torn_from && seek.is_cut_off(at, follows)? => seek.limit(),
        None => seek.sound_from(at + 1, follows)?.map_or(seek.limit(), |next| next.position),
    };
    let detail = match claimed {
        Some(stored) => {
            format!("a batch's checksum is wrong: removed, baseOffset=`{}`", stored.header.base_offset)
        }
        None if until == seek.limit() => "no whole batch begins here or later: removed".to_owned(),
        None => "no whole batch begins here: removed up to the next one".to_owned(),
    };
    Ok(Part::Damage(removal(at, until, detail)))
}

/// Returns the correct leader epoch of a batch, according to the log's history or, below the start, to its
/// neighbours.
fn own_epoch(found: &ValidBatch, base: i64, (low, high): (i32, i32), bounds: &Bounds<'_>) -> i32 {
    let epoch = found.stored.header.leader_epoch;
    match bounds.epochs.at(base).filter(|_| base >= bounds.start) {
        Some(known) => known,
        None => epoch.min(high).max(low),
    }
}

fn removal(position: u64, until: u64, detail: String) -> Change {
    Change { position, removed: until.saturating_sub(position), is_sound: false, instead: Vec::new(), detail }
}

fn restoration(position: u64, was: &Header, header: &Header) -> Change {
    let fields = [
        ("baseOffset", was.base_offset, header.base_offset),
        ("batchLength", was.batch_length.into(), header.batch_length.into()),
        ("partitionLeaderEpoch", was.leader_epoch.into(), header.leader_epoch.into()),
        ("magic", was.magic.into(), header.magic.into()),
    ];
    let changed = fields.iter().filter(|(_, was, is)| was != is);
    let told: Vec<_> = changed.map(|(name, was, is)| format!("{name} {was} becomes {is}")).collect();
    let detail = format!("a field outside the checksum is damaged: restored, {}", told.join(", "));
    let instead = header.to_bytes().get(..HEADER_LEN).unwrap_or_default().to_vec();
    Change { position, removed: 0, is_sound: false, instead, detail }
}
