//! The configuration and the results of a reader.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use verbatim_batch::{Records, TimestampType};

use crate::cluster::Partition;
use crate::fetch::FetchConfig;

/// A position in a partition, in the form in which to store it: the next offset to read, and the leader epoch
/// of the last read record.
///
/// A committed offset in Kafka has the same two fields, with -1 for an unknown epoch. The epoch is required
/// to detect later that the log was truncated below the position (KIP-320).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Position {
    /// The next offset.
    pub offset: i64,
    /// The leader epoch of the record before it; `None` if unknown.
    pub leader_epoch: Option<i32>,
}

impl Position {
    /// Creates a position from an offset and an epoch.
    pub const fn new(offset: i64, leader_epoch: Option<i32>) -> Self {
        Self { offset, leader_epoch }
    }

    /// Creates a position from the fields of a committed offset. A negative epoch means that it is unknown.
    pub const fn from_committed(offset: i64, leader_epoch: i32) -> Self {
        Self { offset, leader_epoch: if leader_epoch < 0 { None } else { Some(leader_epoch) } }
    }

    /// Returns the epoch as in a committed offset: -1 if it is unknown.
    pub const fn committed_leader_epoch(self) -> i32 {
        match self.leader_epoch {
            Some(epoch) => epoch,
            None => -1,
        }
    }
}

impl std::fmt::Display for Position {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.leader_epoch {
            Some(epoch) => write!(out, "offset {} after leader epoch {epoch}", self.offset),
            None => write!(out, "offset {} after an unknown leader epoch", self.offset),
        }
    }
}

/// The position at which to start reading.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Seek {
    /// The log start offset.
    Beginning,
    /// The high watermark, or the last stable offset at read_committed.
    End,
    /// The first record at or after this time, in milliseconds since 1970, or the end if there is none.
    Time(i64),
    /// This position. If it has an epoch, the reader first asks the leader whether the log was truncated
    /// below it.
    To(Position),
    /// This position if its epoch still matches. Otherwise the first offset of the next larger epoch, or the
    /// end if there is none. A position below the log start offset becomes the log start offset. Never fails,
    /// regardless of the reset policy.
    Nearest(Position),
}

/// The reaction if a log no longer contains the reader's position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Reset {
    /// Return a [`ReadError`](super::ReadError) and stop the partition until the next seek.
    #[default]
    None,
    /// Seek to the first truncated offset if it is known, otherwise to the log start offset.
    Earliest,
    /// Seek to the first truncated offset if it is known, otherwise to the end of the log.
    Latest,
    /// Seek to the position that loses and repeats the fewest records: the first truncated offset, or the log
    /// start offset if the position is below it, or the end of the log if the position is above it. If the
    /// first truncated offset is unknown because the leader does not know the position's epoch, seek to the
    /// first offset of the next larger epoch, or to the end if there is none.
    Closest,
}

/// The records that are returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Isolation {
    /// All records, including those of open and aborted transactions.
    #[default]
    ReadUncommitted,
    /// Records below the last stable offset, without those of aborted transactions.
    ReadCommitted,
}

/// Settings of a reader.
#[derive(Debug, Clone)]
pub struct ReaderConfig {
    /// The records that are returned.
    pub isolation: Isolation,
    /// The reaction if a log no longer contains the position.
    pub reset: Reset,
    /// Maximum uncompressed size of a batch's records in bytes.
    pub inflated_bytes_max: usize,
    /// Maximum number of records that one [`Reader::poll`](super::Reader::poll) returns.
    pub poll_records_max: usize,
    /// The settings for fetching, including the memory limit.
    pub fetch: FetchConfig,
}

impl Default for ReaderConfig {
    /// Returns the defaults: all records, no reset, 64 MiB per batch, 500 records per poll, and the defaults
    /// for fetching.
    fn default() -> Self {
        Self {
            isolation: Isolation::default(),
            reset: Reset::default(),
            inflated_bytes_max: verbatim_compression::DEFAULT_LIMIT_BYTES,
            poll_records_max: 500,
            fetch: FetchConfig::default(),
        }
    }
}

/// A record.
///
/// Keys, values and headers are slices of the fetch response or, if the batch is compressed, of the
/// decompressed batch. A slice keeps all of it in memory, so copy data that is kept for a long time.
#[derive(Debug, Clone)]
pub struct Record {
    /// The partition of the record.
    pub partition: Arc<Partition>,
    /// Its offset.
    pub offset: i64,
    /// The epoch of the leader that appended it; `None` if the log has no leader epochs.
    pub leader_epoch: Option<i32>,
    /// Milliseconds since 1970; -1 if there is no timestamp.
    pub timestamp: i64,
    /// The type of the timestamp: set by the producer or by the broker.
    pub timestamp_type: TimestampType,
    /// `None` means null, which differs from an empty key.
    pub key: Option<Bytes>,
    /// `None` means null (a tombstone), which differs from an empty value.
    pub value: Option<Bytes>,
    /// The whole record, already validated.
    pub(super) bytes: Bytes,
}

impl Record {
    /// Returns the headers in their order. Keys may repeat. Headers are parsed on demand.
    pub fn headers(&self) -> impl Iterator<Item = Header> {
        let record = Records::new(&self.bytes, 1).next().and_then(Result::ok);
        record.into_iter().flat_map(|record| record.headers).map(|header| Header {
            key: self.bytes.slice_ref(header.key),
            value: header.value.map(|value| self.bytes.slice_ref(value)),
        })
    }

    /// Returns the position after this record, to be stored after processing it.
    pub const fn next_position(&self) -> Position {
        Position { offset: self.offset.saturating_add(1), leader_epoch: self.leader_epoch }
    }
}

/// A header of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// Usually UTF-8, but not validated.
    pub key: Bytes,
    /// `None` means null, which differs from an empty value.
    pub value: Option<Bytes>,
}
