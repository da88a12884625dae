//! Converts messages of the formats 0 and 1 to batches of format 2.
//!
//! Each message, plain or compressed, becomes one batch with its codec. The result therefore does not depend on where a
//! fetch begins, and is less than three times as large. Records are read as the Java consumer reads them.

use bytes::{Buf, Bytes};
use twox_hash::XxHash32;
use verbatim_batch::{Attributes, BatchBuilder, Codec, FramesEnd, NewRecord, frames};
use verbatim_compression::{DEFAULT_LIMIT_BYTES, deflate, inflate};

use super::FetchPosition;
use super::frames::{Unusable, Whole, whole};

/// The number of decompressed bytes after which the rest of a partition's response is left to the next fetch.
const DECOMPRESSED_BYTES_MAX: usize = 32 << 20;
const CODEC_BITS: u8 = 0x07;
const LOG_APPEND_TIME_BIT: u8 = 0x08;
const NO_TIMESTAMP: i64 = -1;

/// A message whose checksum is correct.
struct Message<'a> {
    offset: i64,
    magic: u8,
    codec: Codec,
    timestamp: i64,
    is_log_append_time: bool,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

/// Returns true if these bytes of a response contain a whole message of an old format.
pub(super) fn is_in(records: &[u8]) -> bool {
    frames(records).any(|frame| is_old(frame.prefix().magic))
}

fn is_old(magic: i8) -> bool {
    matches!(magic, 0 | 1)
}

/// Does the same as [`whole`], after converting old messages.
pub(super) fn converted(records: &Bytes, place: FetchPosition) -> Result<Whole, Unusable> {
    if !is_in(records) {
        return whole(records, place);
    }
    let mut batches = Vec::with_capacity(records.len());
    let mut inflated = 0;
    let mut frames = frames(records);
    for frame in frames.by_ref() {
        // The offset of a compressed message is that of its last record.
        let offset = frame.prefix().base_offset;
        if !is_old(frame.prefix().magic) {
            batches.extend_from_slice(frame.bytes());
        } else if offset >= place.offset {
            match convert(frame.bytes(), &mut inflated) {
                Ok(batch) => batches.extend_from_slice(&batch),
                Err(why) => return whole(&batches.into(), place).or(Err(Unusable::Damaged { offset, why })),
            }
        }
        if inflated >= DECOMPRESSED_BYTES_MAX {
            break;
        }
    }
    if frames.end().is_some() {
        // An incomplete message tells how much to fetch.
        batches.extend_from_slice(records.get(frames.framed_len()..).unwrap_or_default());
    }
    batches.shrink_to_fit();
    whole(&batches.into(), place)
}

/// Returns the batch for a message, and adds the size of its decompressed records to `inflated`.
fn convert(bytes: &[u8], inflated: &mut usize) -> Result<Vec<u8>, String> {
    let outer = Message::read(bytes)?;
    if outer.codec == Codec::None {
        return batch(&outer, std::slice::from_ref(&outer))?.build().map_err(|error| error.to_string());
    }
    let plain = outer.inflate()?;
    *inflated = inflated.saturating_add(plain.len());
    let builder = batch(&outer, &inner_messages(&outer, &plain)?)?;
    let records = builder.plain_records().map_err(|error| error.to_string())?;
    let payload = deflate(outer.codec, &records).map_err(|error| error.to_string())?;
    builder.build_compressed(outer.codec, &payload).map_err(|error| error.to_string())
}

/// Returns the messages inside a compressed one, with absolute offsets.
fn inner_messages<'a>(outer: &Message<'_>, plain: &'a [u8]) -> Result<Vec<Message<'a>>, String> {
    let mut frames = frames(plain);
    let mut messages =
        frames.by_ref().map(|frame| Message::read(frame.bytes())).collect::<Result<Vec<_>, _>>()?;
    // Java ignores an incomplete last message.
    if matches!(frames.end(), Some(FramesEnd::LengthTooSmall { .. })) {
        return Err("an inner message is too short".to_owned());
    }
    if messages.iter().any(|message| message.codec != Codec::None) {
        return Err("an inner message is compressed".to_owned());
    }
    if let (1, Some(last)) = (outer.magic, messages.last().map(|last| last.offset)) {
        let base = outer.offset.checked_sub(last).filter(|base| *base >= 0);
        let base = base.ok_or("its offset is below that of its last inner message")?;
        messages.iter_mut().for_each(|message| message.offset = message.offset.saturating_add(base));
    }
    Ok(messages)
}

/// Returns the batch with these records, which ends at the offset of `outer`.
fn batch<'a>(outer: &Message<'_>, messages: &[Message<'a>]) -> Result<BatchBuilder<'a>, String> {
    let (first, last) = messages.first().zip(messages.last()).ok_or("it has no inner messages")?;
    let is_ordered = messages.is_sorted_by(|one, next| one.offset < next.offset);
    if !is_ordered || first.offset < 0 || last.offset > outer.offset {
        return Err("the offsets of its inner messages do not ascend to its own".to_owned());
    }
    let delta =
        |offset: i64| i32::try_from(offset - first.offset).map_err(|_| "its offsets are too far apart");
    let mut builder =
        BatchBuilder::new(first.offset).leader_epoch(-1).last_offset_delta(delta(outer.offset)?);
    if outer.is_log_append_time {
        builder = builder.log_append_time(outer.timestamp);
    }
    for message in messages {
        let timestamp = if outer.is_log_append_time { outer.timestamp } else { message.timestamp };
        let record = NewRecord::new(delta(message.offset)?, timestamp);
        builder = builder.record(NewRecord { key: message.key, value: message.value, ..record });
    }
    Ok(builder)
}

impl<'a> Message<'a> {
    /// Reads offset, length, checksum, magic, attributes, timestamp (only in format 1), key and value.
    fn read(mut rest: &'a [u8]) -> Result<Self, String> {
        let short = |_| "it is too short".to_owned();
        let offset = rest.try_get_i64().map_err(short)?;
        rest.try_get_i32().map_err(short)?;
        if rest.try_get_u32().map_err(short)? != crc32fast::hash(rest) {
            return Err("its checksum is incorrect".to_owned());
        }
        let magic = rest.try_get_u8().map_err(short)?;
        let attributes = rest.try_get_u8().map_err(short)?;
        let timestamp = match magic {
            0 => NO_TIMESTAMP,
            1 => rest.try_get_i64().map_err(short)?,
            _ => return Err(format!("an inner message has magic {magic}, expected 0 or 1")),
        };
        let codec = match attributes & CODEC_BITS {
            0 => Codec::None,
            1 => Codec::Gzip,
            2 => Codec::Snappy,
            3 => Codec::Lz4,
            number => return Err(format!("codec {number}, expected 0 to 3")),
        };
        let mut field = || match usize::try_from(rest.try_get_i32().map_err(short)?) {
            Ok(len) => rest.split_off(..len).map(Some).ok_or("its key or value is cut off".to_owned()),
            Err(_) => Ok(None),
        };
        let key = field()?;
        let value = field()?;
        let is_log_append_time = magic == 1 && attributes & LOG_APPEND_TIME_BIT != 0;
        Ok(Self { offset, magic, codec, timestamp, is_log_append_time, key, value })
    }

    fn inflate(&self) -> Result<Bytes, String> {
        let mut payload = self.value.ok_or("it is compressed, but has no value")?.to_vec();
        if (self.magic, self.codec) == (0, Codec::Lz4) {
            correct_lz4_checksum(&mut payload);
        }
        let attributes = Attributes::default().with_codec(self.codec);
        inflate(attributes, payload.into(), DEFAULT_LIMIT_BYTES).map_err(|error| error.to_string())
    }
}

/// Sets the checksum of an lz4 frame's descriptor. In format 0, Kafka computed it over the wrong bytes (KIP-57).
fn correct_lz4_checksum(frame: &mut [u8]) {
    const MAGIC_LEN: usize = 4;
    const HAS_CONTENT_SIZE: u8 = 0x08;
    let Some(rest) = frame.get_mut(MAGIC_LEN..) else { return };
    let len = if rest.first().is_some_and(|flags| flags & HAS_CONTENT_SIZE != 0) { 10 } else { 2 };
    if let Some((descriptor, [checksum, ..])) = rest.split_at_mut_checked(len) {
        [_, *checksum, _, _] = XxHash32::oneshot(0, descriptor).to_le_bytes();
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]
mod tests;
