//! Splits the bytes of a response into whole batches.

use bytes::Bytes;
use verbatim_batch::{FramesEnd, crc_matches, frames};

use super::FetchPosition;

/// The only supported message format (R3).
const MAGIC: i8 = 2;
/// Number of bytes before those that a batch's length field counts.
const OVERHEAD: usize = verbatim_batch::OVERHEAD_LEN;

/// One or more whole batches with ascending offsets from the position on. Their checksums are not verified
/// yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Whole {
    pub(super) batches: Bytes,
    /// The position after them.
    pub(super) next: FetchPosition,
}

/// The reason why a response contains no usable batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Unusable {
    /// Its only batch is incomplete. Contains the batch's size in bytes, if the length field was received.
    CutOff(Option<usize>),
    /// A batch is malformed.
    Damaged {
        /// The offset from which on data is damaged.
        offset: i64,
        /// The defect.
        why: String,
    },
    /// An older message format.
    Format {
        /// The offset of the message.
        offset: i64,
        /// Its magic byte.
        magic: i8,
    },
}

/// Returns the whole batches of a response. Omits batches that end below the position and an incomplete last
/// batch; the first batch may begin below the position. If an unusable batch follows usable ones, returns
/// only the batches before it.
pub(super) fn whole(records: &Bytes, place: FetchPosition) -> Result<Whole, Unusable> {
    let mut walk = Walk { start: 0, end: 0, next: place };
    let mut frames = frames(records);
    let mut unusable = None;
    for frame in frames.by_ref() {
        if let Err(problem) = walk.take(&frame) {
            unusable = Some(problem);
            break;
        }
    }
    if walk.end > walk.start {
        return Ok(Whole { batches: records.slice(walk.start..walk.end), next: walk.next });
    }
    let damaged = |why: &str| Unusable::Damaged { offset: place.offset, why: why.to_owned() };
    Err(unusable.unwrap_or_else(|| match frames.end() {
        Some(FramesEnd::TailCut { .. }) => {
            let tail = records.get(frames.framed_len()..).unwrap_or_default();
            let length =
                tail.get(8..).and_then(|tail| tail.first_chunk()).map(|bytes| i32::from_be_bytes(*bytes));
            let length = length.and_then(|length| usize::try_from(length).ok());
            Unusable::CutOff(length.map(|length| length.saturating_add(OVERHEAD)))
        }
        Some(FramesEnd::LengthTooSmall { value, .. }) => {
            damaged(&format!("batchLength {value}, expected 14 or more"))
        }
        Some(FramesEnd::Complete) | None => {
            damaged("all batches of the response are below the requested offset")
        }
    }))
}

struct Walk {
    /// The start of the first batch to be returned, and the end of the last one.
    start: usize,
    end: usize,
    next: FetchPosition,
}

impl Walk {
    fn take(&mut self, frame: &verbatim_batch::Frame<'_>) -> Result<(), Unusable> {
        let prefix = frame.prefix();
        let range = frame.range();
        let offset = prefix.base_offset;
        if prefix.magic != MAGIC {
            return Err(Unusable::Format { offset, magic: prefix.magic });
        }
        let next = frame.header().and_then(|header| header.next_offset());
        let next = next.ok_or_else(|| Unusable::Damaged {
            offset,
            why: "its header is incomplete, or its last offset is below its first one or too large"
                .to_owned(),
        })?;
        let is_first = self.end == self.start;
        if is_first && next <= self.next.offset {
            self.start = range.end;
            self.end = range.end;
            return Ok(());
        }
        if !is_first && offset < self.next.offset {
            let why = format!(
                "base offset {offset}, expected {} or above after the previous batch",
                self.next.offset
            );
            return Err(Unusable::Damaged { offset, why });
        }
        self.end = range.end;
        self.next = FetchPosition { offset: next, last_epoch: prefix.leader_epoch };
        Ok(())
    }
}

/// Verifies all checksums. Returns `None` if they are correct. Otherwise returns the batches before the first
/// incorrect one, the position after them, and the offset of the incorrect batch.
pub(super) fn first_false(batches: &Bytes, from: FetchPosition) -> Option<(Bytes, FetchPosition, i64)> {
    let mut place = from;
    for frame in frames(batches) {
        if !crc_matches(frame.bytes()) {
            return Some((batches.slice(..frame.range().start), place, frame.prefix().base_offset));
        }
        let next = frame.header().and_then(|header| header.next_offset()).unwrap_or(place.offset);
        place = FetchPosition { offset: next, last_epoch: frame.prefix().leader_epoch };
    }
    None
}
