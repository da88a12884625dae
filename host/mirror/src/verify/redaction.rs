//! Decides which differences a module can explain, if the target's topic allows rewriting.
//!
//! A module may drop records, and change the key, value and headers of others. The batch keeps its header
//! except for length, checksum, record count and maxTimestamp. maxTimestamp becomes the largest remaining
//! timestamp, but is not changed if no record remains or if the timestamp type is LogAppendTime. Remaining
//! records keep their offsets and timestamps. A batch without remaining records has no codec. Control batches
//! are never rewritten.

use serde::{Deserialize, Serialize};
use verbatim_batch::{Codec, Header, TimestampType, crc_matches};

use super::head::Stop;
use super::records::{Batch, Inflated, Pair, Placed, Unreadable, differing, pairs};
use super::report::Difference;
use super::words;
use crate::identity::Side;

/// The config that allows a module to rewrite records, and the value that enables it.
pub(crate) const REWRITE: (&str, &str) = ("produce.at.offset.rewrite", "allow");

/// The reason why a redacted target and a compacted source cannot be distinguished.
pub(super) const MIXED: &str = "the source seems to be compacted and the target is redacted: their changes \
    cannot be distinguished, because compaction is verified with keys, which a module may change";

/// Defines whether batches of the target may be redacted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rewriting {
    /// The target's topic does not allow it.
    Refused,
    /// The topic allows it, but the options do not accept it.
    Allowed,
    /// The topic allows it, and the options accept it.
    Accepted,
}

/// The number of redacted batches and records so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Redaction {
    pub(super) batches: u64,
    pub(super) records_dropped: u64,
    pub(super) records_changed: u64,
}

impl Redaction {
    pub(super) fn add(&mut self, more: Self) {
        self.batches = self.batches.saturating_add(more.batches);
        self.records_dropped = self.records_dropped.saturating_add(more.records_dropped);
        self.records_changed = self.records_changed.saturating_add(more.records_changed);
    }
}

/// A batch that differs from the source's, but may be the output of a module.
#[derive(Debug)]
pub(super) struct Redacted {
    pub(super) count: Redaction,
    /// The first record that was dropped or changed.
    first: Option<Difference>,
    base: i64,
}

impl Redacted {
    /// Returns the difference to be reported if the options do not accept redaction.
    pub(super) fn not_accepted(self) -> Difference {
        not_accepted(
            self.first.unwrap_or_else(|| Difference::new(self.base, "the compressed records differ")),
        )
    }
}

/// Names the option that accepts a difference.
pub(super) fn not_accepted(first: Difference) -> Difference {
    let (name, value) = REWRITE;
    let what = format!(
        "{}; the target's topic allows a module to rewrite records ({name}={value}), so --allow-redacted \
         would accept this if everything else is equal",
        first.what
    );
    Difference { what, ..first }
}

/// Compares two different batches at the same offset.
///
/// # Errors
/// The first difference that no module can cause, or records that exceed the size limit.
pub(super) fn redacted(source: &Batch, target: &Batch, inflate_bytes_max: usize) -> Result<Redacted, Stop> {
    let s = &source.header;
    let t = &target.header;
    let base = s.base_offset;
    header_kept(s, t).map_err(|what| differs(base, what))?;
    let inflated = |side, batch: &Batch| inflated(side, batch, inflate_bytes_max);
    let held = inflated(Side::Source, source)?;
    let left = inflated(Side::Target, target)?;
    let mut redacted =
        Redacted { count: Redaction { batches: 1, ..Redaction::default() }, first: None, base };
    for pair in pairs(&held, &left) {
        redacted.judge(pair)?;
    }
    let expected = max_timestamp(s, &left);
    if t.max_timestamp != expected {
        let found = t.max_timestamp;
        return Err(differs(
            base,
            format!("the target's maxTimestamp is {found}, expected {expected} for the remaining records"),
        ));
    }
    Ok(redacted)
}

impl Redacted {
    fn judge(&mut self, pair: Pair<'_>) -> Result<(), Stop> {
        let count = &mut self.count;
        let reported = match pair {
            Pair::Both(s, t) => {
                if let Some(field) = moved(&s, &t) {
                    let what = format!("the record at offset {} differs in {field}", s.offset);
                    return Err(differs(s.offset, format!("{what}, which no module may change")));
                }
                if differing(&s, &t).is_empty() {
                    return Ok(());
                }
                count.records_changed = count.records_changed.saturating_add(1);
                words::unequal_records(&s, &t)
            }
            Pair::Left(s) => {
                count.records_dropped = count.records_dropped.saturating_add(1);
                Difference::new(s.offset, format!("the target lacks the record at offset {}", s.offset))
            }
            Pair::Right(t) => {
                let what =
                    format!("the source's batch has no record at offset {}, which the target has", t.offset);
                return Err(differs(t.offset, what));
            }
        };
        self.first.get_or_insert(reported);
        Ok(())
    }
}

/// Returns the field of a remaining record that differs although it must not.
fn moved(source: &Placed<'_>, target: &Placed<'_>) -> Option<&'static str> {
    let s = &source.record;
    let t = &target.record;
    let fields =
        [("timestamp", s.timestamp_delta != t.timestamp_delta), ("attributes", s.attributes != t.attributes)];
    fields.into_iter().find(|(_, differs)| *differs).map(|(name, _)| name)
}

/// Verifies that the headers agree in all fields that must not change. Otherwise returns the differences.
fn header_kept(source: &Header, target: &Header) -> Result<(), String> {
    if source.attributes.is_control() {
        return Err("a control batch differs, which no module may change".to_owned());
    }
    let is_emptied = target.record_count == 0;
    let codec = target.attributes.codec();
    if is_emptied && codec != Ok(Codec::None) {
        return Err("the target's batch has a codec but no records".to_owned());
    }
    let kept = Header {
        batch_length: target.batch_length,
        crc: target.crc,
        record_count: target.record_count,
        max_timestamp: target.max_timestamp,
        attributes: if is_emptied { source.attributes.with_codec(Codec::None) } else { source.attributes },
        ..*source
    };
    let fields = words::header_fields(&kept, target);
    if fields.is_empty() { Ok(()) } else { Err(format!("{}, which no module may change", fields.join("; "))) }
}

fn inflated(side: Side, batch: &Batch, inflate_bytes_max: usize) -> Result<Inflated, Stop> {
    let base = batch.header.base_offset;
    if !crc_matches(&batch.bytes) {
        let what = format!("the {side}'s batch at offset {base} is damaged: its checksum is incorrect");
        return Err(differs(base, what));
    }
    batch.inflated(inflate_bytes_max).map_err(|why| match why {
        Unreadable::TooLarge(why) => Stop::Undecided(format!("the {side}: {why}")),
        Unreadable::Malformed(why) => differs(base, format!("the {side}: {why}")),
    })
}

/// Returns the maxTimestamp that results from the remaining records.
fn max_timestamp(source: &Header, left: &Inflated) -> i64 {
    let largest = match source.attributes.timestamp_type() {
        TimestampType::CreateTime => left.records().map(|placed| placed.timestamp).max(),
        TimestampType::LogAppendTime => None,
    };
    largest.unwrap_or(source.max_timestamp)
}

fn differs(offset: i64, what: impl Into<String>) -> Stop {
    Stop::Differs(Difference::new(offset, what))
}
