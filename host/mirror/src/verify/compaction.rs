//! Decides which differences compaction can explain.
//!
//! For each key, Kafka's log cleaner keeps the last record that is not aborted. It removes records without a
//! key, aborted records, tombstones after some time, a transaction's marker once all of its batches are
//! removed, and empty batches. A batch that is only partly removed keeps its first and last offset, producer,
//! sequence number, leader epoch and transaction.
//!
//! A record that one side lacks is therefore *owed* until a later record with the same key is found on the
//! other side. Only owed keys are stored, as 128 bits of their SHA-256. A tombstone may remain owed. The
//! compacted side must then not have an earlier record with this key, which is checked by reading it again.
//!
//! If both sides were compacted independently, each may lack records. The last record of a key on either side
//! then decides.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};

use sha2::{Digest as _, Sha256};
use verbatim_batch::{Codec, ControlKey, ControlType, Header, TimestampType, crc_matches};

use super::head::{Head, Stop};
use super::records::{Inflated, Pair, Placed, Unreadable, differing, pairs};
use super::redaction::{MIXED, Rewriting};
use super::report::{Both, Compacted, Difference};
use super::words;
use crate::identity::Side;

/// Limits, and the start of the comparison.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rules {
    /// False if neither topic is compacted, so that no record may be missing.
    pub(super) may_compact: bool,
    /// Defines whether the target may be redacted.
    pub(super) rewriting: Rewriting,
    /// The first relevant offset. The batch that contains it may begin earlier.
    pub(super) from: i64,
    /// The offset up to which records are compared instead of batches; `None` to compare batches.
    pub(super) records_to: Option<i64>,
    /// Maximum number of owed keys.
    pub(super) keys_max: usize,
    /// Maximum uncompressed size of a batch's records in bytes.
    pub(super) inflate_bytes_max: usize,
}

/// The last known record of a key that one side lacks.
#[derive(Debug, Clone, Copy)]
struct MissingRecord {
    offset: i64,
    tombstone: bool,
    lacks: Side,
}

/// The extent of what a side lacks.
#[derive(Debug, Clone, Copy, Default)]
struct Lacking {
    records: u64,
    /// Number of batches that are missing completely.
    batches: u64,
}

/// The records that one side lacks.
#[derive(Debug)]
pub(super) struct Compaction {
    rules: Rules,
    /// The missing records of each side, once it is known to be compacted.
    lacking: Both<Option<Lacking>>,
    owed: HashMap<u128, MissingRecord>,
    /// Producers with batches of a transaction since their last marker, per side.
    pub(super) open: Both<BTreeSet<i64>>,
}

impl Compaction {
    pub(super) fn new(rules: Rules) -> Self {
        Self {
            rules,
            lacking: Both::default(),
            owed: HashMap::new(),
            open: Both { source: BTreeSet::new(), target: BTreeSet::new() },
        }
    }

    /// Returns the side that was compacted, or the target if both were.
    pub(super) fn side(&self) -> Option<Side> {
        [Side::Target, Side::Source].into_iter().find(|side| self.lacking.of(*side).is_some())
    }

    /// Returns what a side lacks, if it was compacted.
    pub(super) fn of(&self, side: Side) -> Option<Compacted> {
        self.lacking.of(side).map(|Lacking { records, batches }| Compacted { side, records, batches })
    }

    /// Records the producers of open transactions for a batch that a side has.
    pub(super) fn holds(&mut self, side: Side, header: &Header) {
        let open = self.open.of_mut(side);
        if header.attributes.is_control() {
            open.remove(&header.producer_id);
        } else if header.attributes.is_transactional() {
            open.insert(header.producer_id);
        }
    }

    /// Handles a batch of which the side `lacks` has no record.
    pub(super) fn whole_missing(
        &mut self,
        lacks: Side,
        head: &Head,
        next: Option<&Head>,
    ) -> Result<(), Stop> {
        if !self.rules.may_compact {
            return Err(Stop::Differs(words::lacking(lacks, &head.batch, next.map(|head| &head.batch))));
        }
        self.compacted(lacks, head.batch.header.base_offset)?;
        self.batch_missing(lacks);
        let records = head.batch.inflated(self.rules.inflate_bytes_max).map_err(Stop::from)?;
        records.records().try_for_each(|placed| self.missing(lacks, head, &placed))?;
        self.holds(lacks.other(), &head.batch.header);
        if head.batch.header.attributes.is_control() {
            self.open.of_mut(lacks).remove(&head.batch.header.producer_id);
        }
        Ok(())
    }

    /// Counts a batch of which a compacted side has no record.
    pub(super) fn batch_missing(&mut self, lacks: Side) {
        if let Some(lacking) = self.lacking.of_mut(lacks) {
            lacking.batches = lacking.batches.saturating_add(1);
        }
    }

    /// Compares two different batches at the same offset. Both may be compacted forms of the same batch.
    pub(super) fn rewritten(&mut self, source: &Head, target: &Head) -> Result<(), Stop> {
        let max = self.rules.inflate_bytes_max;
        let unequal = || Stop::Differs(words::unequal(&source.batch, &target.batch, max));
        let s = &source.batch.header;
        let t = &target.batch.header;
        if !self.rules.may_compact || kept(s) != kept(t) {
            return Err(unequal());
        }
        if !crc_matches(&source.batch.bytes) || !crc_matches(&target.batch.bytes) {
            return Err(unequal());
        }
        let inflated = |head: &Head| {
            head.batch.inflated(max).map_err(|why| match why {
                Unreadable::TooLarge(why) => Stop::Undecided(why),
                Unreadable::Malformed(_) => unequal(),
            })
        };
        let left = inflated(source)?;
        let right = inflated(target)?;
        let is_mixed =
            self.rules.rewriting == Rewriting::Accepted && source_seems_compacted((s, &left), (t, &right));
        let mut lacks = Both { source: false, target: false };
        let mut is_redacted = false;
        for pair in pairs(&left, &right) {
            match pair {
                Pair::Both(s, t) => match differing(&s, &t).as_slice() {
                    [] => self.present(source, &s),
                    fields if self.may_redact(fields) => is_redacted = true,
                    _ => return Err(Stop::Differs(words::unequal_records(&s, &t))),
                },
                // A module dropped the record, because a single compaction does not remove records from both
                // sides.
                Pair::Left(_) if is_mixed => return Err(Stop::Undecided(MIXED.to_owned())),
                Pair::Left(s) => lacks.target = self.missing(Side::Target, source, &s).map(|()| true)?,
                Pair::Right(t) => lacks.source = self.missing(Side::Source, target, &t).map(|()| true)?,
            }
        }
        if !lacks.source && !lacks.target {
            // Compaction can only have set a delete horizon, or have left the same records on both sides.
            let horizons =
                Both { source: s.attributes.has_delete_horizon(), target: t.attributes.has_delete_horizon() };
            let are_thinned = self.rules.rewriting == Rewriting::Refused && is_thinned(s) && is_thinned(t);
            lacks = match (horizons.source, horizons.target) {
                (false, false) if are_thinned => Both { source: true, target: true },
                (true, true) if self.rules.rewriting != Rewriting::Refused => return Err(unequal()),
                (false, false) => return Err(unequal()),
                _ => horizons,
            };
        }
        let sides = Both { source: (s, &left), target: (t, &right) };
        for side in [Side::Source, Side::Target].into_iter().filter(|side| *lacks.of(*side)) {
            self.compacted(side, s.base_offset)?;
            if !max_timestamp_fits(*sides.of(side), *sides.of(side.other())) {
                return Err(unequal());
            }
        }
        if is_redacted {
            return Err(Stop::Undecided(MIXED.to_owned()));
        }
        self.holds(Side::Source, s);
        self.holds(Side::Target, t);
        Ok(())
    }

    /// Returns true if a module may have changed these fields of a record.
    fn may_redact(&self, fields: &[&str]) -> bool {
        let is_content = |field: &&str| ["key", "value", "headers"].contains(field);
        self.rules.rewriting == Rewriting::Accepted && fields.iter().all(is_content)
    }

    /// Handles a batch that both sides have: records that it supersedes are no longer owed.
    pub(super) fn supersede(&mut self, head: &Head) -> Result<(), Stop> {
        if self.owed.is_empty() || !head.supersedes() {
            return Ok(());
        }
        let records = head.batch.inflated(self.rules.inflate_bytes_max).map_err(Stop::from)?;
        records.records().for_each(|placed| self.present(head, &placed));
        Ok(())
    }

    /// Returns true if records other than tombstones are owed.
    pub(super) fn is_owing(&self) -> bool {
        self.owed.values().any(|owed| !owed.tombstone)
    }

    /// Returns the first owed record that is not a tombstone.
    pub(super) fn first_owed(&self) -> Option<Difference> {
        let MissingRecord { offset, lacks, .. } =
            *self.owed.values().filter(|owed| !owed.tombstone).min_by_key(|owed| owed.offset)?;
        Some(Difference::new(
            offset,
            format!("the {lacks} lacks the record at offset {offset}, which is the last of its key"),
        ))
    }

    /// Returns the offsets of the tombstones that a side lacks by key, and the last of these offsets.
    pub(super) fn tombstones(&self, side: Side) -> (HashMap<u128, i64>, i64) {
        let tombstones = self.owed.iter().filter(|(_, owed)| owed.tombstone && owed.lacks == side);
        let tombstones: HashMap<u128, i64> = tombstones.map(|(key, owed)| (*key, owed.offset)).collect();
        let last = tombstones.values().max().copied().unwrap_or(-1);
        (tombstones, last)
    }

    /// Records that a side was compacted, and returns what it lacks. A host never compacts a copy that may be redacted.
    fn compacted(&mut self, lacks: Side, offset: i64) -> Result<&mut Lacking, Stop> {
        let side = lacks.other();
        let is_exact = self.rules.records_to.is_none();
        if is_exact && self.rules.rewriting != Rewriting::Refused && self.lacking.of(side).is_some() {
            return Err(Stop::Differs(Difference::new(
                offset,
                format!("the {lacks} lacks offset {offset}, although the {side} was compacted below it"),
            )));
        }
        Ok(self.lacking.of_mut(lacks).get_or_insert_default())
    }

    /// Handles a record that both sides have.
    pub(super) fn present(&mut self, head: &Head, placed: &Placed<'_>) {
        if let Some(key) = placed.record.key
            && !self.owed.is_empty()
            && head.supersedes()
            && let Entry::Occupied(owed) = self.owed.entry(hash(key))
            && owed.get().offset < placed.offset
        {
            owed.remove();
        }
    }

    /// Handles a record that a side lacks.
    pub(super) fn missing(&mut self, lacks: Side, head: &Head, placed: &Placed<'_>) -> Result<(), Stop> {
        if placed.offset < self.rules.from {
            return Ok(());
        }
        if head.unstable {
            // The other side may already know the end of the transaction, and may have been compacted since.
            return Err(Stop::Undecided(format!(
                "the {lacks} lacks offset {}, whose transaction has not ended on the {}: compare again once it has",
                placed.offset,
                lacks.other()
            )));
        }
        let lacking = self.compacted(lacks, placed.offset)?;
        lacking.records = lacking.records.saturating_add(1);
        let header = &head.batch.header;
        if header.attributes.is_control() {
            return self.marker_missing(lacks, header, placed);
        }
        let Some(key) = placed.record.key else { return Ok(()) };
        if head.aborted {
            return Ok(());
        }
        let owed = MissingRecord { offset: placed.offset, tombstone: placed.record.value.is_none(), lacks };
        self.owed.insert(hash(key), owed);
        if self.owed.len() <= self.rules.keys_max {
            return Ok(());
        }
        Err(Stop::Undecided(format!(
            "more keys are missing on the {lacks} than keys-max allows, up to offset {}, keys-max=`{}`",
            placed.offset, self.rules.keys_max
        )))
    }

    fn marker_missing(&self, lacks: Side, header: &Header, placed: &Placed<'_>) -> Result<(), Stop> {
        let key = ControlKey::parse(placed.record.key.unwrap_or_default());
        let ends = key.is_ok_and(|key| !matches!(key.kind, ControlType::Other(_)));
        let offset = placed.offset;
        let what = match () {
            () if !ends => format!("the {lacks} lacks the control record at offset {offset}"),
            () if self.open.of(lacks).contains(&header.producer_id) => format!(
                "the {lacks} lacks the marker at offset {offset}, although it has batches of this \
                 transaction, producerId=`{}`",
                header.producer_id
            ),
            () => return Ok(()),
        };
        Err(Stop::Differs(Difference::new(offset, what)))
    }
}

/// Returns the hash under which a key is stored.
pub(super) fn hash(key: &[u8]) -> u128 {
    let digest: [u8; 32] = Sha256::digest(key).into();
    let (first, _) = digest.split_first_chunk().unwrap_or((&[0; 16], &[]));
    u128::from_be_bytes(*first)
}

/// Returns a header without the fields that compaction may change.
fn kept(header: &Header) -> Header {
    let attributes = header.attributes.with_codec(Codec::None).with_delete_horizon(false);
    let stamped = header.attributes.timestamp_type() == TimestampType::LogAppendTime;
    Header {
        attributes,
        batch_length: 0,
        crc: 0,
        base_timestamp: 0,
        max_timestamp: if stamped { header.max_timestamp } else { 0 },
        record_count: 0,
        ..*header
    }
}

/// Returns true if the source lacks a record that the target has, or if compaction has marked only the
/// source's batch.
fn source_seems_compacted((s, held): (&Header, &Inflated), (t, left): (&Header, &Inflated)) -> bool {
    let is_marked = s.attributes.has_delete_horizon() && !t.attributes.has_delete_horizon();
    is_marked || pairs(held, left).any(|pair| matches!(pair, Pair::Right(_)))
}

/// Returns true if a batch has fewer records than offsets.
fn is_thinned(header: &Header) -> bool {
    header.record_count <= header.last_offset_delta
}

/// Checks the largest timestamp. Compaction recalculates it from the remaining records. If none remain, it
/// keeps the value of an earlier compaction.
fn max_timestamp_fits((compacted, left): (&Header, &Inflated), (full, held): (&Header, &Inflated)) -> bool {
    let reported = compacted.max_timestamp;
    let fits = match left.records().map(|placed| placed.timestamp).max() {
        Some(largest) => reported == largest,
        None => is_thinned(full) || held.records().any(|placed| placed.timestamp == reported),
    };
    fits || reported == full.max_timestamp
}
