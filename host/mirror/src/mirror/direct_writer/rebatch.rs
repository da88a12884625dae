//! Turns the source's batches into the writes that give each record its offset.
//!
//! Kafka accepts only batches without gaps, and one per partition and request. A large batch keeps its compressed records.
//! Small ones are merged, and those with gaps are split.

use std::collections::VecDeque;
use std::sync::OnceLock;

use bytes::Bytes;
use verbatim_batch::{
    Attributes, BatchBuilder, Codec, HEADER_LEN, Header, NewRecord, Record, Records, TimestampType, assemble,
};
use verbatim_compression::deflate;

use crate::committed::{Batch, Cursor, FILLER, Placed};
use crate::mirror::gap_scan::is_later;

/// Number of fillers in a batch before the start of a log, and the most bytes that each has before it is compressed.
const START_FILLERS: usize = 100_000;
const START_FILLER_BYTES: usize = 10;
/// Their level of zstd. It needs half the bytes of the default level, and higher ones need no fewer.
const START_LEVEL: i32 = 5;
/// The most bytes by which a record grows in another batch, where its offset and timestamp have other deltas.
const GROWTH: usize = 16;
/// The size from which on a merged batch is likely to become full.
const MUCH_BYTES: usize = 64 << 10;

/// The limits of batches. Sizes are in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// The smallest batch that is worth a request of its own, and the largest one that the target accepts.
    pub(super) pass_min: usize,
    pub(super) pass_max: usize,
    /// The maximum size of merged records before their compression.
    pub(super) merge_max: usize,
    /// The gaps before records below this offset get fillers.
    pub(super) fillers_until: i64,
    /// The time within which batches are merged. Retention keeps a record as long as the latest one in its batch.
    pub(super) merge_ms: i64,
    /// True if the next batch has only one offset, so that its timestamp is as early as possible.
    pub(super) is_single: bool,
    /// The first timestamp of the active segment, if the next batch must begin another one. It ends with the first later record.
    pub(super) rolls_after: Option<i64>,
}

/// The next write.
#[derive(Debug)]
pub(super) enum Step {
    /// Use up the offsets below this one.
    Gap(i64),
    Append(Append),
}

/// A batch without its producer.
#[derive(Debug, Clone)]
pub(super) struct Append {
    attributes: Attributes,
    base_timestamp: i64,
    pub(super) max_timestamp: i64,
    /// Number of records, including fillers.
    pub(super) count: i32,
    payload: Bytes,
    /// The number of the source's records in it, with the offsets of the first and the last one.
    pub(super) records: u64,
    pub(super) real: Option<(i64, i64)>,
    /// The offset of the last filler with a key.
    pub(super) last_filler: Option<i64>,
}

/// The batches of one fetch response that remain to be written.
#[derive(Debug, Default)]
pub(super) struct Rebatcher {
    batches: VecDeque<Batch>,
    /// The batch whose records are being merged.
    open: Option<(Cursor, Codec)>,
    /// The offset after the response.
    end: i64,
    /// The largest timestamp in the batches that were merged.
    newest: i64,
}

/// Records with consecutive offsets.
struct Merged {
    start: i64,
    count: i32,
    plain: Vec<u8>,
    base_timestamp: Option<i64>,
    /// The codec of the source's first record.
    codec: Option<Codec>,
    max_timestamp: i64,
    records: u64,
    real: Option<(i64, i64)>,
    last_filler: Option<i64>,
}

impl Rebatcher {
    pub(super) fn new(batches: VecDeque<Batch>, end: i64) -> Self {
        Self { batches, open: None, end, newest: -1 }
    }

    /// Returns true if the record at this offset may be among the remaining ones.
    pub(super) fn continues_at(&self, offset: i64) -> bool {
        self.open.is_some()
            || self.batches.front().is_some_and(|next| has_records(next) && next.header.base_offset == offset)
    }

    /// Returns true if records follow this number of gaps after `end`, within this number of bytes.
    pub(super) fn has_gaps(&self, count: usize, mut end: i64, bytes_max: usize) -> bool {
        let mut bytes = 0_usize;
        let near = self.batches.iter().filter(|batch| has_records(batch)).take_while(|batch| {
            bytes = bytes.saturating_add(batch.payload.len());
            bytes <= bytes_max
        });
        let after_gaps =
            near.filter(|batch| batch.header.base_offset > std::mem::replace(&mut end, batch.end()));
        after_gaps.take(count).count() == count
    }

    /// Returns true if the next write merges many compressed records.
    pub(super) fn compresses_much(&self, limits: Limits) -> bool {
        let is_merged = |batch: &&Batch| {
            has_records(batch)
                && batch.payload.len() < limits.pass_min
                && batch.header.attributes.codec() != Ok(Codec::None)
        };
        let mut bytes = 0_usize;
        self.batches.iter().take_while(is_merged).any(|batch| {
            bytes = bytes.saturating_add(batch.payload.len());
            bytes >= MUCH_BYTES
        })
    }

    /// Returns the write for a copy that ends at `end`, or the reason why the records cannot be read.
    pub(super) fn next(&mut self, end: i64, limits: Limits) -> Result<Option<Step>, String> {
        let mut merged = Merged::new(end);
        let mut since = self.newest;
        let gap = loop {
            if let Some((records, codec)) = &mut self.open {
                match merged.take(records, *codec, limits)? {
                    Taken::All => self.open = None,
                    Taken::Until(offset) => break offset,
                }
            }
            let at = merged.end();
            let is_first = merged.count == 0;
            while self.batches.pop_front_if(|batch| !has_records(batch) || batch.end() <= at).is_some() {}
            let Some(batch) = self.batches.front() else {
                // Fillers need the key of the next record.
                break if self.end < limits.fillers_until { end } else { self.end };
            };
            let base = batch.header.base_offset;
            let may_pass = base == at && self.passes(batch, is_first, limits);
            if is_first && may_pass {
                return Ok(self.batches.pop_front().map(|batch| Step::Append(Append::whole(batch))));
            } else if may_pass
                || (!is_first && batch.header.max_timestamp > since.saturating_add(limits.merge_ms))
                || (base >= limits.fillers_until
                    && (base > at || end < limits.fillers_until)
                    && !(is_first && base == at))
            {
                break base;
            }
            self.newest = self.newest.max(batch.header.max_timestamp);
            since = if is_first { self.newest } else { since };
            self.open = Some((batch.records()?, batch.header.attributes.codec().unwrap_or(Codec::None)));
            self.batches.pop_front();
        };
        Ok(merged.finish()?.map(Step::Append).or((gap > end).then_some(Step::Gap(gap))))
    }

    /// Returns true if the next batch is sent as it is: because it is large, or because there is nothing to merge it with.
    fn passes(&self, batch: &Batch, is_first: bool, limits: Limits) -> bool {
        let Header { attributes, base_offset, .. } = batch.header;
        let is_cut = limits.is_single
            || limits.rolls_after.is_some()
            || (base_offset < limits.fillers_until && limits.fillers_until < batch.end());
        let is_whole = batch.is_whole()
            && !is_cut
            && attributes.timestamp_type() == TimestampType::CreateTime
            && batch.payload.len().saturating_add(HEADER_LEN) <= limits.pass_max;
        let joins = |next: &Batch| {
            has_records(next)
                && next.header.base_offset == batch.end()
                && next.payload.len() < limits.pass_min
        };
        let is_alone =
            is_first && batch.end() >= limits.fillers_until && !self.batches.get(1).is_some_and(joins);
        is_whole && (batch.payload.len() >= limits.pass_min || is_alone)
    }
}

pub(super) fn has_records(batch: &Batch) -> bool {
    batch.is_visible && batch.header.record_count > 0
}

enum Taken {
    All,
    /// The record at this offset remains.
    Until(i64),
}

impl Merged {
    fn new(start: i64) -> Self {
        let real = None;
        let last_filler = None;
        Self {
            start,
            count: 0,
            plain: Vec::new(),
            base_timestamp: None,
            codec: None,
            max_timestamp: -1,
            records: 0,
            real,
            last_filler,
        }
    }

    fn end(&self) -> i64 {
        self.start.saturating_add(self.count.into())
    }

    /// Adds records until there is a gap, or the batch is full.
    fn take(&mut self, records: &mut Cursor, codec: Codec, limits: Limits) -> Result<Taken, String> {
        if self.plain.len() >= MUCH_BYTES {
            self.plain.reserve_exact(limits.merge_max.saturating_sub(self.plain.len()));
        }
        while let Some((placed, length)) = records.peek().transpose()? {
            let offset = placed.offset;
            if let Some(key) =
                placed.record.key.filter(|_| offset > self.end() && offset < limits.fillers_until)
                && !self.fill(key, &placed, codec, limits)?
            {
                return Ok(Taken::Until(offset));
            }
            let is_full = !self.has_room(length, limits);
            if offset > self.end() || (offset == self.end() && is_full) {
                return Ok(Taken::Until(offset));
            } else if offset == self.end() {
                self.push(&placed.record, placed.timestamp)?;
                self.codec.get_or_insert(codec);
                self.records = self.records.saturating_add(1);
                self.real = Some((self.real.map_or(offset, |(first, _)| first), offset));
            } else if self.count > 0 {
                return Err(format!("the record at offset {offset} follows one with a larger offset"));
            }
            records.advance(length);
        }
        Ok(Taken::All)
    }

    fn has_room(&self, length: usize, limits: Limits) -> bool {
        let is_complete = limits.is_single
            || self.end() == limits.fillers_until
            || limits.rolls_after.is_some_and(|segment_ms| is_later(self.max_timestamp, segment_ms));
        self.count == 0
            || !is_complete
                && self.plain.len().saturating_add(length).saturating_add(GROWTH) <= limits.merge_max
    }

    /// Adds tombstones before a record with this key. The cleaner removes them, because the record replaces them. Returns true
    /// if the record may share their batch.
    fn fill(&mut self, key: &[u8], next: &Placed<'_>, codec: Codec, limits: Limits) -> Result<bool, String> {
        let model = encoded(NewRecord::new(0, 0).key(key).header(FILLER, None))?;
        let Some(Ok(filler)) = Records::new(&model, 1).next() else { return Ok(false) };
        // Many fillers are worth a batch of their own, which can be compressed.
        let bytes = next.offset.abs_diff(self.end()).saturating_mul(model.len() as u64);
        let is_apart = codec == Codec::None && bytes / 2 > limits.pass_min as u64;
        while self.end() < next.offset
            && self.has_room(model.len(), limits)
            && !(is_apart && self.records > 0)
        {
            self.last_filler = Some(self.end());
            self.push(&filler, if limits.is_single { 0 } else { next.timestamp })?;
        }
        Ok(!is_apart)
    }

    fn push(&mut self, record: &Record<'_>, timestamp: i64) -> Result<(), String> {
        let base = *self.base_timestamp.get_or_insert(timestamp);
        let moved =
            Record { offset_delta: self.count, timestamp_delta: timestamp.wrapping_sub(base), ..*record };
        moved.write(moved.value, |header| header, &mut self.plain).map_err(|error| error.to_string())?;
        self.count = self.count.saturating_add(1);
        self.max_timestamp = self.max_timestamp.max(timestamp);
        Ok(())
    }

    fn finish(self) -> Result<Option<Append>, String> {
        let Self { count, mut plain, max_timestamp, records, real, last_filler, .. } = self;
        let Some(base_timestamp) = self.base_timestamp else { return Ok(None) };
        // Not every client has zstd, but a batch of fillers disappears as a whole.
        let codec = self.codec.unwrap_or(Codec::Zstd);
        let payload = if codec == Codec::None {
            plain.shrink_to_fit();
            plain
        } else {
            deflate(codec, &plain).map_err(|error| error.to_string())?
        };
        let attributes = Attributes::from_bits(0).with_codec(codec);
        Ok(Some(Append {
            attributes,
            base_timestamp,
            max_timestamp,
            count,
            payload: payload.into(),
            records,
            real,
            last_filler,
        }))
    }
}

impl Append {
    fn whole(batch: Batch) -> Self {
        let Header { attributes, base_offset, base_timestamp, max_timestamp, record_count: count, .. } =
            batch.header;
        Self {
            attributes: attributes.with_transactional(false).with_delete_horizon(false),
            base_timestamp,
            max_timestamp,
            count,
            records: u64::try_from(count).unwrap_or(0),
            real: Some((base_offset, batch.end().saturating_sub(1))),
            last_filler: None,
            payload: batch.payload,
        }
    }

    /// Returns empty records for up to this number of offsets before the start of a log. They have an empty key, which a
    /// compacted topic requires.
    pub(super) fn before_start(offsets: u64, bytes_max: usize, timestamp: i64) -> Result<Self, String> {
        static FULL: OnceLock<Result<Append, String>> = OnceLock::new();
        let build = |count| {
            let model = encoded(NewRecord::new(0, 0).key(b""))?;
            let mut merged = Merged::new(0);
            for filler in
                Records::new(&model, 1).flatten().flat_map(|filler| std::iter::repeat_n(filler, count))
            {
                merged.push(&filler, 0)?;
            }
            let plain = Merged { codec: Some(Codec::None), ..merged }
                .finish()?
                .ok_or("there are no offsets to fill")?;
            let payload = verbatim_compression::deflate_zstd(&plain.payload, START_LEVEL)
                .map_err(|error| error.to_string())?;
            Ok(Self {
                attributes: plain.attributes.with_codec(Codec::Zstd),
                payload: Bytes::copy_from_slice(&payload),
                ..plain
            })
        };
        let count =
            usize::try_from(offsets).unwrap_or(usize::MAX).min((bytes_max / START_FILLER_BYTES).max(1));
        let fillers = if count < START_FILLERS {
            build(count)
        } else {
            FULL.get_or_init(|| build(START_FILLERS)).clone()
        };
        Ok(Self { base_timestamp: timestamp, max_timestamp: timestamp, ..fillers? })
    }

    /// Returns one filler of a gap.
    pub(super) fn filler(key: &[u8], timestamp: i64) -> Result<Self, String> {
        let model = encoded(NewRecord::new(0, 0).key(key).header(FILLER, None))?;
        let mut merged = Merged::new(0);
        Records::new(&model, 1).flatten().try_for_each(|filler| merged.push(&filler, timestamp))?;
        merged.finish()?.ok_or_else(|| "the filler cannot be read".to_owned())
    }

    /// Returns the size of the batch.
    pub(super) fn bytes(&self) -> usize {
        self.payload.len().saturating_add(HEADER_LEN)
    }

    /// Returns the bytes of the batch.
    pub(super) fn by(
        &self,
        producer_id: i64,
        producer_epoch: i16,
        base_sequence: i32,
    ) -> Result<Bytes, String> {
        let header = Header {
            base_offset: 0,
            batch_length: 0,
            leader_epoch: -1,
            magic: 2,
            crc: 0,
            attributes: self.attributes,
            last_offset_delta: self.count.saturating_sub(1),
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            producer_id,
            producer_epoch,
            base_sequence,
            record_count: self.count,
        };
        assemble(&header, &self.payload).map(Bytes::from).map_err(|error| error.to_string())
    }
}

fn encoded(record: NewRecord<'_>) -> Result<Vec<u8>, String> {
    BatchBuilder::new(0).record(record).plain_records().map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests;
