//! Plans: the changes to write after a request was judged and verified.

use bytes::Bytes;
use verbatim_batch::{HEADER_LEN, Header};
use verbatim_contract::{EpochEntry, SourcePosition};

use crate::Digest;
use crate::shrink::shrunk;

/// The effect of an accepted request on a partition. Only the engine creates plans, after verifying the
/// invariants.
///
/// A broker applies a plan in this order: truncation, epoch entries and batches, end, start, source position.
/// It must store all of it or, if a write fails, nothing (I6). The shown epoch and the source position must
/// survive a restart, like the log itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub(crate) cut: Option<i64>,
    pub(crate) entries: Vec<EpochEntry>,
    pub(crate) appends: Vec<Placed>,
    pub(crate) duplicates: Vec<Duplicate>,
    pub(crate) end: i64,
    pub(crate) start: i64,
    pub(crate) shown_epoch: i32,
    pub(crate) source: Option<SourcePosition>,
    /// Whether the request only repeated stored data and may therefore be old.
    pub(crate) may_be_old: bool,
    /// Whether a rule has changed a batch.
    pub(crate) is_revised: bool,
}

impl Plan {
    /// Returns the offset to which the log, its epochs, producers and transactions must first be truncated
    /// (R31).
    #[must_use]
    pub fn cut(&self) -> Option<i64> {
        self.cut
    }

    /// Returns the epoch entries to assign, in this order, after the truncation. Includes those of the
    /// appended batches (R29, R30).
    #[must_use]
    pub fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }

    /// Returns the batches to append, in this order.
    #[must_use]
    pub fn appends(&self) -> &[Placed] {
        &self.appends
    }

    /// Compresses the batches that modules have made longer than this. Only for normal topics, because copies keep their codecs.
    #[doc(hidden)]
    pub fn shrink_to(&mut self, len_max: usize) {
        for placed in self.appends.iter_mut().filter(|placed| HEADER_LEN + placed.payload.len() > len_max) {
            if let Some((header, payload)) = shrunk(&placed.header, &placed.payload) {
                placed.header = header;
                placed.head = header.to_bytes();
                placed.payload = payload;
            }
        }
    }

    /// Returns the batches that are already stored (R21, R33).
    #[must_use]
    pub fn duplicates(&self) -> &[Duplicate] {
        &self.duplicates
    }

    /// Returns the resulting log end. It lies above the last batch if the request declares a gap at the
    /// tail.
    #[must_use]
    pub fn end(&self) -> i64 {
        self.end
    }

    /// Returns the resulting log start, which never decreases. If it increases, the epoch history must begin
    /// there too (`EpochHistory::advance_start`). The same applies if the first batch lies below the start,
    /// because the log then restarts there (R25).
    #[must_use]
    pub fn start(&self) -> i64 {
        self.start
    }

    /// Returns the resulting leader epoch to report to readers, which never decreases.
    #[must_use]
    pub fn shown_epoch(&self) -> i32 {
        self.shown_epoch
    }

    /// Returns the resulting position of the source of an exact topic, given the previously known one.
    #[must_use]
    pub fn source(&self, known: Option<SourcePosition>) -> Option<SourcePosition> {
        let now = self.source?;
        // If the request may be old, each number counts only if it is above the known one.
        let known = known.filter(|_| self.may_be_old).unwrap_or(now);
        Some(SourcePosition {
            start: now.start.max(known.start),
            end: now.end.max(known.end),
            epoch: now.epoch.max(known.epoch),
        })
    }

    /// Returns the base offset of the request's first batch, whether it is appended or already stored. `None`
    /// without batches.
    #[must_use]
    pub fn base_offset(&self) -> Option<i64> {
        let duplicate = self.duplicates.first().map(|batch| (batch.index, batch.base_offset));
        let append = self.appends.first().map(|batch| (batch.index, batch.header.base_offset));
        duplicate.into_iter().chain(append).min_by_key(|&(index, _)| index).map(|(_, base)| base)
    }
}

/// A batch to append. The bytes to write are `head` followed by `payload`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    /// The batch's position in the request.
    pub index: u32,
    /// The decoded `head`.
    pub header: Header,
    /// The first 61 bytes. On an exact topic they are the received ones. On a normal topic, base offset,
    /// leader epoch, maxTimestamp, timestamp type and checksum are those of the placement. If the module
    /// rewrote the batch, length, checksum, number of records and maxTimestamp match the remaining records,
    /// and an empty batch has no codec.
    pub head: [u8; HEADER_LEN],
    /// The remaining bytes: as received, or the compressed records that the module returned.
    pub payload: Bytes,
    /// The digest of the received batch, on an exact topic whose records may be rewritten. It identifies a
    /// repeated request ([`Partition::compare`](crate::Partition)). Store it with the batch, make it durable
    /// before the response, and remove it when the batch is truncated.
    pub received: Option<Digest>,
}

/// A batch that is already stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Duplicate {
    /// The batch's position in the request.
    pub index: u32,
    /// The batch's base offset in the log.
    pub base_offset: i64,
    /// The offset after the batch. The response waits until the log is flushed up to this offset.
    pub next_offset: i64,
}
