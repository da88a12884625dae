//! Decides which records remain, and builds their batches as Kafka's log cleaner does.
//!
//! A batch keeps its offsets, leader epoch, producer and sequence numbers. One with a tombstone, or with the marker of a
//! transaction of which nothing is left, gets a *delete horizon* (KIP-534). A pass after that time removes the record.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

use bytes::Bytes;
use verbatim_batch::{
    BatchBuilder, Codec, ControlKey, ControlType, HEADER_LEN, Header, NewRecord, Record, Records,
    TimestampType, assemble,
};

use super::{Codecs, Compaction};
use crate::Log;

/// The part of a batch that remains.
pub(super) enum Kept {
    All,
    /// Another batch with the same offsets.
    Part(Vec<u8>),
    Nothing,
}

/// The knowledge of one pass.
pub(super) struct Filter {
    rules: Compaction,
    now_ms: i64,
    /// The end of the previous pass.
    pub(super) clean: i64,
    /// The end of this pass.
    pub(super) end: i64,
    /// Whether the number of keys has determined the end.
    pub(super) is_full: bool,
    /// The last offset of each key between these ends, by 128 bits of a hash that writers cannot predict.
    last: HashMap<[u64; 2], i64>,
    hashers: [RandomState; 2],
    /// The first offsets of aborted transactions, by producer and offset of the marker.
    aborted: BTreeMap<(i64, i64), i64>,
    /// The epoch of each known producer, and the base offset of the first batch in its state. A start may rebuild that state
    /// from these batches and the markers.
    producers: HashMap<i64, (i16, i64)>,
    /// The producers whose next marker must remain.
    open: HashSet<i64>,
    /// The latest delete horizon of the remaining batches.
    pub(super) horizon: Option<i64>,
    /// The number of batches that remain because their records cannot be read or written.
    pub(super) skipped: u64,
}

impl Filter {
    pub(super) fn new(log: &Log, range: Range<i64>, now_ms: i64, rules: &Compaction) -> Self {
        let aborted = log.reader().aborted(range.start, range.end).into_iter();
        let producers = log.producers().map(|(id, state)| {
            (id, (state.producer_epoch, state.batches.first().map_or(i64::MIN, |first| first.base_offset)))
        });
        Self {
            rules: *rules,
            now_ms,
            clean: log.progress.clean,
            end: range.end,
            is_full: false,
            last: HashMap::new(),
            hashers: [RandomState::new(), RandomState::new()],
            aborted: aborted.map(|one| ((one.producer_id, one.last_offset), one.first_offset)).collect(),
            producers: producers.collect(),
            open: HashSet::new(),
            horizon: None,
            skipped: 0,
        }
    }

    /// Records the keys of the next batch. Returns false if the pass ends before it.
    pub(super) fn learn(&mut self, header: &Header, batch: &[u8], codecs: Codecs<'_>) -> bool {
        if self.last.len() >= self.rules.keys_max.max(1) {
            self.end = header.base_offset;
            self.is_full = true;
            return false;
        }
        let is_clean = header.next_offset().is_some_and(|next| next <= self.clean);
        if is_clean || header.attributes.is_control() || self.is_aborted(header) {
            return true;
        }
        let Some(plain) = readable(header, batch, codecs) else { return true };
        for (record, _) in records(header, &plain) {
            if let Some(key) = record.key {
                self.last.insert(self.hash(key), offset(header, &record));
            }
        }
        true
    }

    /// Keeps the next markers of these producers. A snapshot that lists their transactions as open would otherwise make them
    /// endless.
    pub(super) fn keep_markers(&mut self, producers: impl Iterator<Item = i64>) {
        self.open.extend(producers);
    }

    /// Returns what remains of the next batch. With `is_needed`, that is at least its header, or the whole marker.
    pub(super) fn apply(
        &mut self,
        header: &Header,
        batch: &[u8],
        is_needed: bool,
        codecs: Codecs<'_>,
    ) -> Kept {
        let is_known = self
            .producers
            .get(&header.producer_id)
            .is_some_and(|(epoch, first)| header.producer_epoch == *epoch && header.base_offset >= *first);
        let kept = if header.attributes.is_control() {
            self.marker(header, batch, (is_needed, is_known), codecs)
        } else if self.is_aborted(header) {
            Some(Kept::Nothing)
        } else if header.base_offset >= self.end {
            Some(Kept::All)
        } else {
            self.data(header, batch, codecs)
        };
        let kept = match kept {
            Some(Kept::Nothing) if is_needed || is_known => emptied(header),
            kept => kept,
        };
        self.skipped = self.skipped.saturating_add(kept.is_none().into());
        let kept = kept.unwrap_or(Kept::All);
        if header.attributes.is_transactional()
            && !header.attributes.is_control()
            && !matches!(kept, Kept::Nothing)
        {
            self.open.insert(header.producer_id);
        }
        kept
    }

    fn marker(
        &mut self,
        header: &Header,
        batch: &[u8],
        (is_needed, is_known): (bool, bool),
        codecs: Codecs<'_>,
    ) -> Option<Kept> {
        let plain = readable(header, batch, codecs)?;
        let Some((record, _)) = records(header, &plain).next() else { return Some(Kept::Nothing) };
        let ends = ControlKey::parse(record.key?).is_ok_and(|key| !matches!(key.kind, ControlType::Other(_)));
        if !ends || self.open.remove(&header.producer_id) || is_known || header.base_offset >= self.end {
            return Some(Kept::All);
        }
        if self.is_expired(header) {
            return Some(if is_needed { Kept::All } else { Kept::Nothing });
        }
        let horizon = self.await_horizon(header);
        horizon.map_or(Some(Kept::All), |_| rebuilt(header, &plain, horizon, |_| true, codecs))
    }

    fn data(&mut self, header: &Header, batch: &[u8], codecs: Codecs<'_>) -> Option<Kept> {
        let plain = readable(header, batch, codecs)?;
        let is_expired = self.is_expired(header);
        let mut remain = Vec::new();
        let mut has_tombstone = false;
        for (record, _) in records(header, &plain) {
            let is_last =
                |key| self.last.get(&self.hash(key)).is_none_or(|last| *last <= offset(header, &record));
            let remains = record.key.is_some_and(is_last) && (record.value.is_some() || !is_expired);
            has_tombstone |= remains && record.value.is_none();
            remain.push(remains);
        }
        let horizon = if has_tombstone { self.await_horizon(header) } else { None };
        match (remain.contains(&true), remain.contains(&false)) {
            (false, _) => Some(Kept::Nothing),
            (true, false) if horizon.is_none() => Some(Kept::All),
            (true, _) => rebuilt(header, &plain, horizon, |index| remain.get(index) == Some(&true), codecs),
        }
    }

    /// Returns true if the tombstones or the marker of a batch may be removed. An earlier pass must have removed the older
    /// records, even if the horizon is the source's. A skipped batch may still contain some.
    fn is_expired(&self, header: &Header) -> bool {
        header.attributes.has_delete_horizon()
            && header.base_timestamp <= self.now_ms
            && header.base_offset < self.clean
            && !self.rules.keeps_deletions
            && self.skipped == 0
    }

    /// Records that a batch waits for its delete horizon. Returns a new horizon if it has none.
    fn await_horizon(&mut self, header: &Header) -> Option<i64> {
        let new = self.now_ms.saturating_add(self.rules.delete_retention_ms);
        let own = header.attributes.has_delete_horizon().then_some(header.base_timestamp);
        if self.skipped == 0 {
            self.horizon = self.horizon.max(Some(own.map_or(new, |own| own.min(new))));
        }
        own.is_none().then_some(new)
    }

    fn is_aborted(&self, header: &Header) -> bool {
        let id = header.producer_id;
        let base = header.base_offset;
        let next = self.aborted.range((id, base)..=(id, i64::MAX)).next();
        header.attributes.is_transactional() && next.is_some_and(|(_, first)| *first <= base)
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        self.hashers.each_ref().map(|hasher| hasher.hash_one(key))
    }
}

/// Returns the uncompressed records of a batch if they are well-formed. A copy may contain others.
fn readable(header: &Header, batch: &[u8], codecs: Codecs<'_>) -> Option<Bytes> {
    let plain = codecs.inflated(header.attributes.codec().ok()?, batch.get(HEADER_LEN..)?)?;
    let mut before = -1;
    for record in Records::new(&plain, header.record_count) {
        before = Some(record.ok()?.offset_delta)
            .filter(|delta| before < *delta && *delta <= header.last_offset_delta)?;
    }
    Some(plain)
}

/// Iterates over well-formed records with their bytes.
fn records<'a>(header: &Header, plain: &'a [u8]) -> impl Iterator<Item = (Record<'a>, &'a [u8])> + use<'a> {
    let mut records = Records::new(plain, header.record_count);
    std::iter::from_fn(move || {
        let before = records.rest();
        let record = records.next()?.ok()?;
        Some((record, before.get(..before.len().saturating_sub(records.rest().len()))?))
    })
}

fn offset(header: &Header, record: &Record<'_>) -> i64 {
    header.base_offset.saturating_add(record.offset_delta.into())
}

/// Returns a batch without records.
fn emptied(header: &Header) -> Option<Kept> {
    if header.record_count == 0 {
        return Some(Kept::All);
    }
    let attributes = header.attributes.with_codec(Codec::None).with_delete_horizon(false);
    assemble(&Header { attributes, base_timestamp: -1, record_count: 0, ..*header }, &[]).ok().map(Kept::Part)
}

/// Returns a batch with the records whose numbers are selected. A new delete horizon replaces the base timestamp.
fn rebuilt(
    header: &Header,
    plain: &[u8],
    horizon: Option<i64>,
    selects: impl Fn(usize) -> bool,
    codecs: Codecs<'_>,
) -> Option<Kept> {
    let mut left = Vec::new();
    let mut record_count = 0_i32;
    let mut largest = i64::MIN;
    for (_, (record, bytes)) in records(header, plain).enumerate().filter(|(index, _)| selects(*index)) {
        let timestamp = header.base_timestamp.checked_add(record.timestamp_delta)?;
        record_count = record_count.saturating_add(1);
        largest = largest.max(timestamp);
        let Some(horizon) = horizon else {
            left.extend_from_slice(bytes);
            continue;
        };
        let headers = record.headers.map(|one| (one.key, one.value)).collect();
        let new = NewRecord {
            offset_delta: record.offset_delta,
            timestamp,
            key: record.key,
            value: record.value,
            headers,
        };
        left.extend(BatchBuilder::new(0).base_timestamp(horizon).record(new).plain_records().ok()?);
    }
    let is_stamped = header.attributes.timestamp_type() == TimestampType::LogAppendTime;
    let header = Header {
        attributes: header
            .attributes
            .with_delete_horizon(horizon.is_some() || header.attributes.has_delete_horizon()),
        base_timestamp: horizon.unwrap_or(header.base_timestamp),
        max_timestamp: if is_stamped { header.max_timestamp } else { largest },
        record_count,
        ..*header
    };
    let codec = header.attributes.codec().ok()?;
    let payload = if codec == Codec::None { left } else { (codecs.deflate)(codec, &left).ok()? };
    assemble(&header, &payload).ok().map(Kept::Part)
}
