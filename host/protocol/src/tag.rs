//! The exact-produce tag: tagged field 12486, which contains a compare-and-append request for a partition's
//! records.
//!
//! In requests, it is part of the partition entry of Produce v9 and later. If a request has a tag, the
//! partition's response contains another one with the same number. CreatePartitions (from v2) and
//! IncrementalAlterConfigs (from v1) have a one-byte tag at their top level. All integers are big-endian.
//! `docs/specification/tag.md` documents every byte with examples.
//!
//! Decoding checks only the structure: version, length, count, and negative numbers other than -1 for absent
//! values. The policy checks whether offsets and epochs are consistent (R26a and others).

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
pub use verbatim_contract::EpochEntry;

/// The number of the tagged field.
pub const TAG: i32 = 12486;
/// The version of the tag's format.
pub const TAG_VERSION: u8 = 1;
/// The lowest Produce version that supports the tag: the first one with tagged fields.
pub const PRODUCE_VERSION_MIN: i16 = 9;
/// Size of a request tag without epoch entries, in bytes.
pub const REQUEST_TAG_BYTES: usize = 67;
/// Size of an epoch entry in bytes.
pub const EPOCH_ENTRY_BYTES: usize = 12;
/// Size of a response tag in bytes.
pub const ANSWER_TAG_BYTES: usize = 25;

/// The request tag: the expected state of an exact partition, and the requested changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestTag {
    /// The source's topic id; all zero if unknown.
    pub source_topic_id: [u8; 16],
    /// The end of the log that the writer expects.
    pub expected_end: i64,
    /// The source's leader epoch at N - 1, where N is `truncate_to` if present, otherwise `expected_end`; -1
    /// if there is no data.
    pub epoch_before: i32,
    /// The source's log start offset.
    pub source_start: i64,
    /// The source's high watermark.
    pub source_end: i64,
    /// The source's current leader epoch.
    pub source_epoch: i32,
    /// The end of the log after the batches.
    pub end_to: Option<i64>,
    /// The offset to which the log is truncated before all other changes.
    pub truncate_to: Option<i64>,
    /// Leader epochs to declare, with their start offsets, in ascending order.
    pub entries: Vec<EpochEntry>,
}

/// The response tag: the state of an exact partition after a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AnswerTag {
    /// The end of the log after the request.
    pub end: i64,
    /// The partition's current leader epoch; -1 if there is none.
    pub shown_epoch: i32,
    /// The epoch of the last epoch entry; -1 if there is none.
    pub last_epoch: i32,
    /// The first offset at which the stored bytes differ from the received ones.
    pub diverged: Option<i64>,
}

/// The reason why a tag cannot be read. The response is INVALID_REQUEST (R26a).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TagError {
    /// The first byte contains an unknown version.
    #[error("tag {TAG} version {found} is not known, expected {TAG_VERSION}")]
    Version {
        /// The version byte received.
        found: u8,
    },
    /// The number of bytes does not match the format.
    #[error("tag {TAG} has {found} bytes, expected {expected}")]
    Length {
        /// Number of received bytes.
        found: usize,
        /// Number of bytes that the format requires for the count in the tag.
        expected: usize,
    },
    /// A field is below its minimum value.
    #[error("tag {TAG} field {field} is {found}, expected {least} or more")]
    Negative {
        /// The field's name.
        field: &'static str,
        /// The received value.
        found: i64,
        /// The minimum value: 0, or -1 if it means that the value is absent.
        least: i64,
    },
    /// There are more epoch entries than a u16 can count.
    #[error("tag {TAG} cannot carry {found} epoch entries, at most 65535")]
    TooManyEntries {
        /// Number of entries.
        found: usize,
    },
}

impl RequestTag {
    /// Encodes the tag.
    ///
    /// # Errors
    /// [`TagError::TooManyEntries`]; and [`TagError::Negative`] for a value that [`RequestTag::decode`] would refuse.
    pub fn encode(&self) -> Result<Bytes, TagError> {
        let count = u16::try_from(self.entries.len())
            .map_err(|_| TagError::TooManyEntries { found: self.entries.len() })?;
        self.check()?;
        let mut out = BytesMut::with_capacity(request_bytes(self.entries.len()));
        out.put_u8(TAG_VERSION);
        out.put_slice(&self.source_topic_id);
        out.put_i64(self.expected_end);
        out.put_i32(self.epoch_before);
        out.put_i64(self.source_start);
        out.put_i64(self.source_end);
        out.put_i32(self.source_epoch);
        out.put_i64(self.end_to.unwrap_or(-1));
        out.put_i64(self.truncate_to.unwrap_or(-1));
        out.put_u16(count);
        for entry in &self.entries {
            out.put_i32(entry.epoch);
            out.put_i64(entry.start);
        }
        Ok(out.freeze())
    }

    /// Decodes a tag.
    ///
    /// # Errors
    /// [`TagError::Version`] first, then [`TagError::Length`] (also when the count inside does not match), then
    /// [`TagError::Negative`] for the first field that is out of bounds.
    pub fn decode(bytes: &[u8]) -> Result<Self, TagError> {
        check_version(bytes, REQUEST_TAG_BYTES)?;
        let mut cursor = Cursor { rest: bytes, total: bytes.len(), expected: REQUEST_TAG_BYTES };
        cursor.array::<1>()?;
        let mut tag = Self {
            source_topic_id: cursor.array()?,
            expected_end: cursor.i64()?,
            epoch_before: cursor.i32()?,
            source_start: cursor.i64()?,
            source_end: cursor.i64()?,
            source_epoch: cursor.i32()?,
            end_to: Some(cursor.i64()?).filter(|offset| *offset != -1),
            truncate_to: Some(cursor.i64()?).filter(|offset| *offset != -1),
            entries: Vec::new(),
        };
        let count = usize::from(u16::from_be_bytes(cursor.array()?));
        cursor.expected = request_bytes(count);
        if bytes.len() != cursor.expected {
            return Err(TagError::Length { found: bytes.len(), expected: cursor.expected });
        }
        tag.entries.reserve_exact(count);
        for _ in 0..count {
            tag.entries.push(EpochEntry { epoch: cursor.i32()?, start: cursor.i64()? });
        }
        tag.check()?;
        Ok(tag)
    }

    /// Checks the minimum values for encoding and decoding. The policy checks the epochs of entries (R27 has
    /// another error code, 87).
    fn check(&self) -> Result<(), TagError> {
        at_least("expected end", self.expected_end, 0)?;
        at_least("epoch before", i64::from(self.epoch_before), -1)?;
        at_least("source start", self.source_start, 0)?;
        at_least("source end", self.source_end, 0)?;
        at_least("source epoch", i64::from(self.source_epoch), -1)?;
        at_least("end to", self.end_to.unwrap_or(0), 0)?;
        at_least("truncate to", self.truncate_to.unwrap_or(0), 0)?;
        self.entries.iter().try_for_each(|entry| at_least("entry start", entry.start, 0))
    }
}

impl AnswerTag {
    /// Encodes the tag.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(ANSWER_TAG_BYTES);
        out.put_u8(TAG_VERSION);
        out.put_i64(self.end);
        out.put_i32(self.shown_epoch);
        out.put_i32(self.last_epoch);
        out.put_i64(self.diverged.unwrap_or(-1));
        out.freeze()
    }

    /// Decodes a response tag.
    ///
    /// # Errors
    /// [`TagError::Version`], [`TagError::Length`], or [`TagError::Negative`] for the first field below its
    /// minimum value.
    pub fn decode(bytes: &[u8]) -> Result<Self, TagError> {
        check_version(bytes, ANSWER_TAG_BYTES)?;
        if bytes.len() != ANSWER_TAG_BYTES {
            return Err(TagError::Length { found: bytes.len(), expected: ANSWER_TAG_BYTES });
        }
        let mut cursor = Cursor { rest: bytes, total: bytes.len(), expected: ANSWER_TAG_BYTES };
        cursor.array::<1>()?;
        let end = cursor.i64()?;
        let shown_epoch = cursor.i32()?;
        let last_epoch = cursor.i32()?;
        let diverged = cursor.i64()?;
        at_least("end", end, 0)?;
        at_least("shown epoch", i64::from(shown_epoch), -1)?;
        at_least("last epoch", i64::from(last_epoch), -1)?;
        at_least("diverged", diverged, -1)?;
        Ok(Self { end, shown_epoch, last_epoch, diverged: Some(diverged).filter(|offset| *offset != -1) })
    }
}

/// Returns the tag of a partition entry in a Produce request, if there is one.
///
/// # Errors
/// The tag cannot be read.
pub fn request_tag(partition: &PartitionProduceData) -> Result<Option<RequestTag>, TagError> {
    partition.unknown_tagged_fields.get(&TAG).map(|bytes| RequestTag::decode(bytes)).transpose()
}

/// Sets or replaces the tag of a partition entry in a Produce request.
///
/// # Errors
/// The tag cannot be encoded. The entry is then unchanged.
pub fn set_request_tag(partition: &mut PartitionProduceData, tag: &RequestTag) -> Result<(), TagError> {
    partition.unknown_tagged_fields.insert(TAG, tag.encode()?);
    Ok(())
}

/// Returns the tag of a partition's response, if there is one.
///
/// # Errors
/// The tag cannot be read.
pub fn answer_tag(partition: &PartitionProduceResponse) -> Result<Option<AnswerTag>, TagError> {
    partition.unknown_tagged_fields.get(&TAG).map(|bytes| AnswerTag::decode(bytes)).transpose()
}

/// Sets or replaces the tag of a partition's response.
pub fn set_answer_tag(partition: &mut PartitionProduceResponse, tag: &AnswerTag) {
    partition.unknown_tagged_fields.insert(TAG, tag.encode());
}

/// An admin request that supports the one-byte tag at its top level, which identifies requests of the mirror.
pub trait Marked {
    /// The lowest version of the API with tagged fields.
    const MARK_VERSION_MIN: i16;

    /// Returns the request's tagged fields.
    fn tagged_fields(&self) -> &BTreeMap<i32, Bytes>;

    /// Returns the request's tagged fields for changes.
    fn tagged_fields_mut(&mut self) -> &mut BTreeMap<i32, Bytes>;

    /// Returns true if the request has the tag.
    ///
    /// # Errors
    /// The tag has another version or length.
    fn mark(&self) -> Result<bool, TagError> {
        let Some(bytes) = self.tagged_fields().get(&TAG) else { return Ok(false) };
        check_version(bytes, 1)?;
        if bytes.len() == 1 { Ok(true) } else { Err(TagError::Length { found: bytes.len(), expected: 1 }) }
    }

    /// Sets the tag.
    fn set_mark(&mut self) {
        self.tagged_fields_mut().insert(TAG, Bytes::from_static(&[TAG_VERSION]));
    }
}

impl Marked for CreatePartitionsRequest {
    const MARK_VERSION_MIN: i16 = 2;

    fn tagged_fields(&self) -> &BTreeMap<i32, Bytes> {
        &self.unknown_tagged_fields
    }

    fn tagged_fields_mut(&mut self) -> &mut BTreeMap<i32, Bytes> {
        &mut self.unknown_tagged_fields
    }
}

impl Marked for IncrementalAlterConfigsRequest {
    const MARK_VERSION_MIN: i16 = 1;

    fn tagged_fields(&self) -> &BTreeMap<i32, Bytes> {
        &self.unknown_tagged_fields
    }

    fn tagged_fields_mut(&mut self) -> &mut BTreeMap<i32, Bytes> {
        &mut self.unknown_tagged_fields
    }
}

const fn request_bytes(entries: usize) -> usize {
    REQUEST_TAG_BYTES.saturating_add(entries.saturating_mul(EPOCH_ENTRY_BYTES))
}

fn check_version(bytes: &[u8], expected: usize) -> Result<(), TagError> {
    match bytes.first() {
        Some(&TAG_VERSION) => Ok(()),
        Some(&found) => Err(TagError::Version { found }),
        None => Err(TagError::Length { found: 0, expected }),
    }
}

fn at_least(field: &'static str, found: i64, least: i64) -> Result<(), TagError> {
    if found < least { Err(TagError::Negative { field, found, least }) } else { Ok(()) }
}

struct Cursor<'a> {
    rest: &'a [u8],
    total: usize,
    expected: usize,
}

impl Cursor<'_> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], TagError> {
        let (head, rest) = self
            .rest
            .split_first_chunk::<N>()
            .ok_or(TagError::Length { found: self.total, expected: self.expected })?;
        self.rest = rest;
        Ok(*head)
    }

    fn i32(&mut self) -> Result<i32, TagError> {
        self.array().map(i32::from_be_bytes)
    }

    fn i64(&mut self) -> Result<i64, TagError> {
        self.array().map(i64::from_be_bytes)
    }
}

#[cfg(test)]
mod tests;
