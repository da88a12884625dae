//! A copy of the cluster's metadata log, in memory.
//!
//! Controllers send records before a majority of them has stored these records. Such records wait here until the high
//! watermark has passed them, and may be withdrawn.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use verbatim_batch::{Batch, frames};

use super::record::{Record, RecordError};
use crate::Image;

/// The position from which the next fetch continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// The offset to fetch.
    pub(super) offset: i64,
    /// The epoch of the record before it.
    pub(super) epoch: i32,
}

/// The reason why the metadata log cannot be followed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ReplayError {
    /// A batch is damaged.
    #[error("damaged batch in the metadata log at offset {offset}")]
    Damaged {
        /// The offset of the batch, or of the last complete one before it.
        offset: i64,
    },
    /// A batch has not arrived intact. Nothing of it was applied, so it can be fetched again.
    #[error("the metadata log has arrived damaged at offset {offset}")]
    Garbled { offset: i64 },
    /// A record cannot be read.
    #[error("at offset {offset} of the metadata log: {error}")]
    Record { offset: i64, error: RecordError },
    /// The controllers have withdrawn records that they had committed.
    #[error("the metadata log ends at offset {end} now, but its records up to {committed} were committed")]
    Withdrawn { end: i64, committed: i64 },
    /// A record contradicts earlier ones.
    #[error("at offset {offset}: {problem}")]
    Contradiction { offset: i64, problem: String },
}

/// The committed metadata and the records after it.
#[derive(Debug, Default)]
pub(super) struct Replica {
    image: Image,
    /// The position after the last record in `image`.
    committed: Position,
    /// The number of changes of `image`.
    changes: u64,
    /// The image before the current transaction.
    before_transaction: Option<Image>,
    waiting: VecDeque<Waiting>,
}

/// A batch that is not committed yet.
#[derive(Debug)]
struct Waiting {
    next: i64,
    epoch: i32,
    bytes: Bytes,
}

impl Image {
    /// Returns the image after the batches of a metadata log. For fuzzing.
    #[doc(hidden)]
    pub fn replayed(log: &[u8]) -> Result<Self, String> {
        let mut replica = Replica::default();
        replica.receive(&Bytes::copy_from_slice(log), i64::MAX).map_err(|error| error.to_string())?;
        Ok(replica.image().clone())
    }
}

impl Replica {
    /// Returns the position after the last received batch.
    pub(super) fn position(&self) -> Position {
        match self.waiting.back() {
            Some(last) => Position { offset: last.next, epoch: last.epoch },
            None => self.committed,
        }
    }

    /// Returns the end of the committed metadata.
    pub(super) fn committed(&self) -> i64 {
        self.committed.offset
    }

    /// Returns a number that differs after every change of the committed metadata.
    pub(super) fn changes(&self) -> u64 {
        self.changes
    }

    /// Returns the committed metadata, without the records of an incomplete transaction.
    pub(super) fn image(&self) -> &Image {
        self.before_transaction.as_ref().unwrap_or(&self.image)
    }

    /// Adds fetched batches, and applies the committed ones.
    pub(super) fn receive(&mut self, records: &Bytes, high_watermark: i64) -> Result<(), ReplayError> {
        for frame in frames(records) {
            let position = self.position();
            let garbled = || ReplayError::Garbled { offset: position.offset };
            let header = *Batch::parse(frame.bytes()).map_err(|_| garbled())?.header();
            let next = header.next_offset().ok_or_else(garbled)?;
            // The first batch may begin before the requested offset.
            if next <= position.offset {
                continue;
            }
            let bytes = records.slice(frame.range());
            self.waiting.push_back(Waiting { next, epoch: header.leader_epoch, bytes });
        }
        self.commit(high_watermark)
    }

    /// Applies the batches below the high watermark.
    fn commit(&mut self, high_watermark: i64) -> Result<(), ReplayError> {
        while let Some(batch) = self.waiting.pop_front_if(|batch| batch.next <= high_watermark) {
            self.apply(&batch.bytes)?;
            self.committed = Position { offset: batch.next, epoch: batch.epoch };
        }
        Ok(())
    }

    /// Removes the records that a new active controller does not have.
    pub(super) fn truncate(&mut self, epoch: i32, end: i64) -> Result<(), ReplayError> {
        let committed = self.committed.offset;
        if end < committed {
            return Err(ReplayError::Withdrawn { end, committed });
        }
        self.waiting.retain(|batch| batch.next <= end && batch.epoch <= epoch);
        Ok(())
    }

    /// Replaces everything with the content of a snapshot.
    pub(super) fn load(&mut self, snapshot: &[u8], at: Position) -> Result<(), ReplayError> {
        let mut loaded = Self { changes: self.changes.wrapping_add(1), ..Self::default() };
        for frame in frames(snapshot) {
            loaded.apply(frame.bytes())?;
        }
        loaded.committed = at;
        *self = loaded;
        Ok(())
    }

    fn apply(&mut self, batch: &[u8]) -> Result<(), ReplayError> {
        let offset = self.committed.offset;
        let batch = Batch::parse(batch).map_err(|_| ReplayError::Garbled { offset })?;
        // Controllers never compress the metadata log.
        for record in batch.plain_records().ok_or(ReplayError::Damaged { offset })? {
            let record = record.map_err(|_| ReplayError::Damaged { offset })?;
            if batch.header().attributes.is_control() {
                self.control(record.key.unwrap_or_default(), record.value.unwrap_or_default());
                continue;
            }
            let value = record.value.ok_or(ReplayError::Damaged { offset })?;
            let record = Record::read(value).map_err(|error| ReplayError::Record { offset, error })?;
            let replayed = self.replay(record, batch.header().max_timestamp);
            replayed.map_err(|problem| ReplayError::Contradiction { offset, problem })?;
        }
        Ok(())
    }

    /// Applies a control record. One that cannot be read is skipped, because brokers report the voters as well.
    fn control(&mut self, key: &[u8], value: &[u8]) {
        let Ok(Some(quorum)) = self.image.quorum.after(key, value) else { return };
        self.image.quorum = Arc::new(quorum);
        // Control records do not belong to transactions.
        if let Some(before) = &mut self.before_transaction {
            before.quorum = Arc::clone(&self.image.quorum);
        }
        self.changes = self.changes.wrapping_add(1);
    }

    fn replay(&mut self, record: Record, time_ms: i64) -> Result<(), String> {
        match record {
            Record::TransactionBegun => self.before_transaction = Some(self.image.clone()),
            Record::TransactionEnded => self.before_transaction = None,
            Record::TransactionAborted => {
                if let Some(before) = self.before_transaction.take() {
                    self.image = before;
                }
            }
            // Controllers write such records twice per second.
            Record::Other => return Ok(()),
            record => self.image.apply(record, time_ms).map_err(|dangling| dangling.to_string())?,
        }
        self.changes = self.changes.wrapping_add(1);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
