//! A simulated partition, and the responses of its leader.

use bytes::Bytes;
use uuid::Uuid;
use verbatim_batch::{BatchBuilder, NewRecord, frames};

/// A partition.
#[derive(Debug, Clone)]
pub struct Log {
    pub topic_id: Uuid,
    pub leader: i32,
    pub epoch: i32,
    pub start: i64,
    /// The offset below which data is in remote storage.
    pub local_start: i64,
    pub end: i64,
    pub batches: Vec<Bytes>,
    /// The leader epochs with their start offsets.
    pub entries: Vec<(i32, i64)>,
}

impl Log {
    pub fn new(leader: i32) -> Self {
        let start = 0;
        let end = 0;
        let batches = Vec::new();
        Self {
            topic_id: Uuid::from_u128(7),
            leader,
            epoch: 0,
            start,
            local_start: 0,
            end,
            batches,
            entries: vec![(0, 0)],
        }
    }

    /// Appends a batch with one record of this size under the current epoch.
    pub fn append(&mut self, value: usize) {
        let batch = batch(self.end, self.epoch, value);
        self.end += 1;
        self.batches.push(batch);
    }

    /// Appends this number of batches.
    pub fn filled(mut self, batches: usize, value: usize) -> Self {
        (0..batches).for_each(|_| self.append(value));
        self
    }

    /// Moves the leader to a broker under the next epoch.
    pub fn elect(&mut self, leader: i32) {
        self.leader = leader;
        self.epoch += 1;
        // As in Kafka, the new entry replaces one without offsets.
        self.entries.retain(|(_, start)| *start < self.end);
        self.entries.push((self.epoch, self.end));
    }

    /// Truncates the log, like an election of a leader that lacks the rest.
    pub fn truncate(&mut self, end: i64) {
        self.batches.retain(|batch| base(batch) < end);
        self.entries.retain(|(_, start)| *start < end);
        self.end = end;
    }

    /// Returns all bytes from the batch with this offset on.
    pub fn bytes_from(&self, offset: i64) -> Vec<u8> {
        self.batches.iter().filter(|batch| next(batch) > offset).flatten().copied().collect()
    }

    /// Answers OffsetForLeaderEpoch as described in R42.
    pub fn epoch_end(&self, asked: i32) -> (i32, i64) {
        if asked < 0 || asked > self.epoch || self.entries.is_empty() {
            return (-1, -1);
        }
        let next =
            self.entries.iter().find(|(epoch, _)| *epoch > asked).map_or(self.end, |(_, start)| *start);
        let at = self.entries.iter().rev().find(|(epoch, _)| *epoch <= asked);
        at.map_or((asked, next), |(epoch, _)| (*epoch, next))
    }
}

/// Creates a batch with one record.
pub fn batch(base: i64, epoch: i32, value: usize) -> Bytes {
    let value = vec![u8::try_from(base.rem_euclid(251)).unwrap(); value];
    let record = NewRecord::new(0, 1_000).value(&value);
    BatchBuilder::new(base).leader_epoch(epoch).record(record).build().unwrap().into()
}

pub fn base(batch: &[u8]) -> i64 {
    frames(batch).next().unwrap().prefix().base_offset
}

pub fn next(batch: &[u8]) -> i64 {
    frames(batch).next().unwrap().header().unwrap().next_offset().unwrap()
}
