//! Rewritten batches (`log.rewrite`): the host compares the new records with the received ones, compresses
//! them, and adapts the header.
//!
//! Only results that compaction could have produced are accepted: fewer records, each with its original
//! offset and timestamp. Keys, values and headers may differ.

use bytes::Bytes;
use verbatim_batch::{
    CRC_START, Codec, HEADER_LEN, Header, OVERHEAD_LEN, Record, RecordError, Records, TimestampType, crc32c,
    crc32c_append,
};
use verbatim_contract::{Reason, Refusal, Unreadable};

use crate::{Broken, Incoming, Invariant, Partition};

/// The maximum size of a rewritten batch's uncompressed records, both received and remaining. It is a quarter
/// of a module's default memory limit.
pub const MAX_REWRITTEN_LEN: usize = 16 << 20;

/// A rewritten batch that has no position yet.
#[derive(Clone, Debug)]
pub(crate) struct Rewritten {
    /// The received header with the new length, number of records, maxTimestamp and, for an empty batch,
    /// codec. The checksum is not set yet.
    header: Header,
    /// The records in their stored form.
    payload: Bytes,
}

/// The reason why a batch is not rewritten.
#[derive(Debug)]
pub(crate) enum NotRewritten {
    /// The module returned records that must not be stored.
    Broken(Broken),
    /// The batch is too large to be rewritten.
    Refused(Refusal),
}

impl From<Broken> for NotRewritten {
    fn from(broken: Broken) -> Self {
        Self::Broken(broken)
    }
}

impl Rewritten {
    /// Replaces the records of `batch` with `records`, which are uncompressed.
    pub(crate) fn new(
        index: u32,
        batch: &Incoming,
        records: &[u8],
        partition: &mut dyn Partition,
    ) -> Result<Self, NotRewritten> {
        let plain = received(index, batch, partition)?;
        Self::of(index, batch, &plain, records, partition)
    }

    /// Compresses the original records of `batch` again, without hidden bytes.
    pub(crate) fn compressed_again(
        index: u32,
        batch: &Incoming,
        partition: &mut dyn Partition,
    ) -> Result<Self, NotRewritten> {
        let plain = received(index, batch, partition)?;
        let mut records = Records::new(&plain, batch.facts.header.record_count);
        let parsed = records.try_for_each(|record| record.map(drop));
        parsed.map_err(|error| malformed(index, "received", error))?;
        Self::of(index, batch, &plain, &plain, partition)
    }

    /// Replaces `plain`, the received records, with `records`.
    pub(crate) fn of(
        index: u32,
        batch: &Incoming,
        plain: &[u8],
        records: &[u8],
        partition: &mut dyn Partition,
    ) -> Result<Self, NotRewritten> {
        let received = batch.facts.header;
        if plain.len().max(records.len()) > MAX_REWRITTEN_LEN {
            return Err(too_large(index, Some(plain.len().max(records.len()))));
        }
        let left = Left::of(index, &received, plain, records)?;
        let codec = received.attributes.codec().map_err(|_| unreadable(index, Unreadable::UnknownCodec))?;
        let codec = if left.count == 0 { Codec::None } else { codec };
        let payload = match codec {
            Codec::None => Bytes::copy_from_slice(records),
            codec => partition.compress(codec, records).map(Bytes::from).map_err(|text| {
                Broken::new(Invariant::Limits, format!("batch {index} cannot be compressed: {text}"))
            })?,
        };
        let length = HEADER_LEN.saturating_sub(OVERHEAD_LEN).saturating_add(payload.len());
        let keeps_time = received.attributes.timestamp_type() == TimestampType::LogAppendTime;
        let header = Header {
            batch_length: i32::try_from(length).map_err(|_| too_large(index, Some(payload.len())))?,
            record_count: left.count,
            attributes: received.attributes.with_codec(codec),
            max_timestamp: left.max_timestamp.filter(|_| !keeps_time).unwrap_or(received.max_timestamp),
            ..received
        };
        Ok(Self { header, payload })
    }

    /// Returns the header. Its checksum is not set yet.
    pub(crate) fn header(&self) -> Header {
        self.header
    }

    /// Returns the records in their stored form.
    pub(crate) fn payload(&self) -> &Bytes {
        &self.payload
    }
}

/// Returns the received records of a batch, decompressed. Control batches are never rewritten.
fn received(index: u32, batch: &Incoming, partition: &mut dyn Partition) -> Result<Bytes, NotRewritten> {
    let attributes = batch.facts.header.attributes;
    if attributes.is_control() {
        let text = format!("control batch {index} cannot be rewritten, attributes=`{}`", attributes.bits());
        return Err(Broken::new(Invariant::Bytes, text).into());
    }
    partition.inflated(index, batch).map_err(|why| unreadable(index, why))
}

/// Returns the header with the correct checksum for these records.
pub(crate) fn sealed(header: Header, payload: &[u8]) -> Header {
    let head = header.to_bytes();
    let crc = crc32c_append(crc32c(head.get(CRC_START..).unwrap_or_default()), payload);
    Header { crc, ..header }
}

/// The remaining records of a batch.
struct Left {
    count: i32,
    /// The largest timestamp in milliseconds since 1970; `None` without records.
    max_timestamp: Option<i64>,
}

impl Left {
    /// Checks `records` against `plain`, the received ones: each must match one of them by offset and
    /// timestamp, in the same order.
    fn of(index: u32, received: &Header, plain: &[u8], records: &[u8]) -> Result<Self, Broken> {
        let mut came = Records::new(plain, received.record_count);
        let mut walk = Records::new(records, i32::MAX);
        let mut left = Self { count: 0, max_timestamp: None };
        while !walk.rest().is_empty() {
            let Some(record) = walk.next() else { break };
            let record = record.map_err(|error| malformed(index, "handed back", error))?;
            let original = find(index, &mut came, &record)?;
            let kept = [
                ("timestampDelta", original.timestamp_delta, record.timestamp_delta),
                ("attributes", original.attributes.into(), record.attributes.into()),
            ];
            if let Some((field, from, to)) = kept.into_iter().find(|(_, from, to)| from != to) {
                let offset = record.offset_delta;
                let text = format!(
                    "batch {index}: the record with offsetDelta {offset} must keep its {from}, {field}=`{to}`"
                );
                return Err(Broken::new(Invariant::Bytes, text));
            }
            left.count = left.count.saturating_add(1);
            let timestamp = received.base_timestamp.saturating_add(record.timestamp_delta);
            left.max_timestamp = left.max_timestamp.max(Some(timestamp));
        }
        Ok(left)
    }
}

/// Finds the received record with the same offset. The records before it were dropped.
fn find<'a>(index: u32, came: &mut Records<'a>, record: &Record<'_>) -> Result<Record<'a>, Broken> {
    for original in came {
        let original = original.map_err(|error| malformed(index, "received", error))?;
        if original.offset_delta == record.offset_delta {
            return Ok(original);
        }
    }
    let text = format!(
        "batch {index}: no further received record has this offset, offsetDelta=`{}`",
        record.offset_delta
    );
    Err(Broken::new(Invariant::Bytes, text))
}

fn malformed(index: u32, which: &str, error: RecordError) -> Broken {
    Broken::new(Invariant::Bytes, format!("batch {index}: the records {which} are malformed: {error}"))
}

fn unreadable(index: u32, why: Unreadable) -> NotRewritten {
    let (invariant, text) = match why {
        Unreadable::TooLarge => return too_large(index, None),
        Unreadable::Corrupt => (Invariant::Validated, "its records cannot be decompressed"),
        Unreadable::UnknownCodec => (Invariant::Validated, "its codec is unknown"),
    };
    Broken::new(invariant, format!("batch {index} cannot be rewritten: {text}")).into()
}

pub(crate) fn too_large(index: u32, len: Option<usize>) -> NotRewritten {
    let len = len.map_or_else(|| "more".to_owned(), |len| len.to_string());
    NotRewritten::Refused(Refusal {
        reason: Reason::BatchTooLarge,
        batch: Some(index),
        expected: i64::try_from(MAX_REWRITTEN_LEN).ok(),
        text: format!(
            "batch {index}: rewritten records may have at most {MAX_REWRITTEN_LEN} bytes when decompressed, \
             length=`{len}`"
        ),
    })
}
