//! Fetches raw batches from many partitions of a cluster.
//!
//! A [`Fetcher`] uses two connections of its own to each broker that leads a followed partition. One of them
//! fetches new partitions and those that returned data within [`FetchConfig::wait_max`], and waits for at most 10 ms. It
//! gives them up after 30 ms without any data. The other one waits for data of all others, so a long wait
//! does not delay partitions that have data.
//!
//! Each [followed](Fetcher::follow) partition is fetched with its current and its last fetched leader epoch,
//! at read_uncommitted unless the fetcher was created with [`Fetcher::start_committed`]. A partition that
//! returned data moves to the end of the order, so that no partition starves.
//!
//! ```no_run
//! use verbatim_client::cluster::{Cluster, ClusterConfig, Partition};
//! use verbatim_client::fetch::{FetchConfig, Fetcher, FetchPosition};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = Cluster::new(ClusterConfig::new(["localhost:9092"]));
//! let orders = Partition { topic: "orders".to_owned(), index: 0 };
//! let leader_epoch = cluster.partition(&orders, false).await?.leader_epoch;
//!
//! let fetcher = Fetcher::start(cluster, FetchConfig::default());
//! let mut followed = fetcher.follow(orders, FetchPosition { offset: 0, last_epoch: -1 }, leader_epoch);
//! while let Ok(piece) = followed.next().await {
//!     println!("{} bytes, high watermark {}", piece.batches.len(), piece.leader.high_watermark);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Memory is bounded: a partition is fetched only if its previous piece was taken and there is room for
//! another one. If memory runs short, a piece that its reader does not take is dropped, and fetched again on
//! demand.
//!
//! With a [rate limit](FetchConfig::bytes_per_second), each connection pauses after a response until the rate
//! is met. Responses are then smaller, so that every partition and broker is served several times a second, as
//! far as the batch sizes allow.
//!
//! Requests do not use fetch sessions (KIP-227). Each request names all of its partitions, at about 50 bytes
//! each.
//!
//! A reader that stores batches passes [the time](Fetcher::follow_since) at which the source was last
//! verified to contain the earlier ones. The fetcher then returns no batch that may come from another log,
//! such as that of a restarted or another broker.
//!
//! Brokers before Fetch v12 (Apache Kafka before 2.7) do not accept the last fetched epoch. There, only a new
//! leader epoch or an offset out of range reveals a truncation. Before such an end counts as proved, the
//! fetcher sends OffsetForLeaderEpoch under the same leader epoch to verify that the log reaches the
//! position. Before Fetch v9 (Apache Kafka before 2.1), no end is ever proved.
//!
//! Before Fetch v13 (Apache Kafka before 3.1), requests name topics instead of their ids. After each response with new data,
//! the fetcher then asks the broker for the topic's id or, if there is none, fetches the previous batch again.
//!
//! A partition that returns no data below its end may be in remote storage. It is fetched over a third connection, with
//! a wait time that doubles from half a second to 16 seconds.

mod absence;
mod broker;
mod epochs;
mod examine;
mod exchange;
mod finding;
mod frames;
mod incarnation;
mod legacy;
mod memory;
mod once;
mod rate_limiter;
mod settle;
mod shared;
mod states;
mod witness;

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
pub use rate_limiter::RateLimiter;
use tokio::time::Instant;
use uuid::Uuid;

use crate::cluster::{Cluster, ClusterError, Partition};
use incarnation::BrokerIncarnation;
pub use memory::MemoryPermit;
pub use once::{FetchOnce, Fetched};
use shared::{Inner, Taken};

// The names of earlier releases.
#[doc(hidden)]
pub use self::{
    FetchPosition as Place, FetchedBatches as Piece, MemoryPermit as Room, PartitionStream as Followed,
    RateLimiter as Pace,
};
pub(crate) use crate::cluster::types::Formats;

/// Settings of a fetcher.
#[derive(Debug, Clone)]
pub struct FetchConfig {
    /// The time for which a broker may wait for data.
    pub wait_max: Duration,
    /// Maximum size of a response in bytes. A single larger batch is returned whole (KIP-74).
    pub answer_bytes_max: usize,
    /// Maximum size of one partition's data in a response, in bytes. A single larger batch is returned whole.
    pub partition_bytes_max: usize,
    /// Maximum size of all fetched batches that are not yet released, in bytes. It may be exceeded by one
    /// batch per broker.
    pub buffered_bytes_max: usize,
    /// Maximum number of bytes per second for all partitions and brokers together; `None` means no limit.
    pub bytes_per_second: Option<NonZeroU64>,
}

impl Default for FetchConfig {
    /// Returns the defaults: a wait of 500 ms, responses of 8 MiB with 1 MiB per partition, 32 MiB fetched
    /// ahead, and no rate limit.
    fn default() -> Self {
        Self {
            wait_max: Duration::from_millis(500),
            answer_bytes_max: 8 << 20,
            partition_bytes_max: 1 << 20,
            buffered_bytes_max: 32 << 20,
            bytes_per_second: None,
        }
    }
}

/// A reader's position: the next offset, and the leader epoch of the data before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPosition {
    /// The next offset.
    pub offset: i64,
    /// The leader epoch of the last read batch, just below `offset`; -1 if unknown, which disables truncation
    /// detection.
    pub last_epoch: i32,
}

/// The state of a leader's log, from a fetch response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    /// The leader epoch that the leader accepted for the request; -1 if the cluster has no leader epochs.
    pub epoch: i32,
    /// The log start offset; -1 if the response does not contain it (before Fetch v5).
    pub log_start: i64,
    /// The high watermark.
    pub high_watermark: i64,
    /// The last stable offset; -1 if the leader reports none.
    pub last_stable_offset: i64,
}

/// The data of one partition from one fetch response.
#[derive(Debug)]
pub struct FetchedBatches {
    /// Whole batches with correct checksums and ascending offsets, unchanged unless they were
    /// [converted](Cluster::converting). The first one may begin below the position but does not end below it.
    /// An incomplete last batch is removed. Empty if there is no new data.
    pub batches: Bytes,
    /// The state of the leader's log.
    pub leader: Leader,
    /// True if the absence of batches proves that there is no data between the position and the high
    /// watermark. This requires that the partition was fetched alone, under its current epoch and with its
    /// last fetched epoch (if there was earlier data; before Fetch v12, OffsetForLeaderEpoch replaces the
    /// latter), and that the leader answered with zero bytes and without an error, throttling, a preferred
    /// replica or a diverging epoch. In addition, the leader must store the position locally or, if it does not tell, have
    /// had time to read, and the topic must be compacted and without remote storage.
    pub proves_end: bool,
    /// The aborted transactions to which the batches belong, as producer ids and first offsets. Empty unless
    /// the fetcher [reads committed data](Fetcher::start_committed).
    pub aborted: Vec<(i64, i64)>,
    /// Accounts for the memory of the batches. Keep it as long as the batches.
    pub room: MemoryPermit,
}

/// The reason why a followed partition is not fetched until [`PartitionStream::resume`] is called.
#[derive(Debug, Clone)]
pub enum Stop {
    /// The log was truncated below the position.
    Diverging {
        /// The largest leader epoch of the log that is not above the last fetched one.
        epoch: i32,
        /// The end offset of that epoch.
        end: i64,
    },
    /// The position is outside the log (OFFSET_OUT_OF_RANGE).
    OutOfRange,
    /// The leader has another epoch than the request. Request the epoch history again, then continue.
    NewEpoch {
        /// The new epoch.
        epoch: i32,
    },
    /// The broker process may not contain the data that was read. It was restarted, became the leader since,
    /// or cannot be distinguished from such a process because all connections to it were lost. Without topic ids, also
    /// if no batch shows that the topic is still the same. Compare both
    /// sides, then [continue](PartitionStream::resume_since). Only reported to readers that passed the time of their
    /// last comparison.
    Interrupted,
    /// The topic was deleted, or another topic has its name (with a different id or, without ids, different batches).
    Gone(String),
    /// A batch at or after this offset is damaged.
    Corrupt(i64),
    /// An error that is not retriable, or that persisted.
    Failed(ClusterError),
}

/// Fetches from a cluster. Cheap to clone; stops when all clones and followed partitions are dropped.
#[derive(Debug, Clone)]
pub struct Fetcher {
    inner: Arc<Inner>,
}

/// A followed partition. Dropping it ends the fetching.
#[derive(Debug)]
pub struct PartitionStream {
    inner: Arc<Inner>,
    line: u64,
    news: Arc<tokio::sync::Notify>,
}

impl Fetcher {
    /// Starts a fetcher in the current tokio runtime.
    pub fn start(cluster: Cluster, config: FetchConfig) -> Self {
        Self { inner: Arc::new(Inner::new(cluster, config, false)) }
    }

    /// Starts a fetcher that reads at read_committed. It returns no data at or after the last stable offset,
    /// lists aborted transactions, and never proves an end.
    pub fn start_committed(cluster: Cluster, config: FetchConfig) -> Self {
        Self { inner: Arc::new(Inner::new(cluster, config, true)) }
    }

    /// Follows a partition from a position, under the leader epoch that [`Cluster::partition`] or
    /// [`Cluster::epochs`] returned. Accepts whatever topic id the name has at the first fetch.
    pub fn follow(&self, partition: Partition, place: FetchPosition, leader_epoch: i32) -> PartitionStream {
        self.follow_topic(partition, Uuid::nil(), place, leader_epoch)
    }

    /// Does the same as [`Fetcher::follow`], but only for the topic with this id. If another topic has its
    /// name, reports [`Stop::Gone`]. A nil id accepts any topic.
    pub fn follow_topic(
        &self,
        partition: Partition,
        topic_id: Uuid,
        place: FetchPosition,
        leader_epoch: i32,
    ) -> PartitionStream {
        self.start_at(partition, topic_id, place, leader_epoch, None)
    }

    /// Does the same as [`Fetcher::follow_topic`], for a reader that verified that the source contains its
    /// data, with requests sent at or after this time. Reports [`Stop::Interrupted`] instead of data from a
    /// process that may be another one.
    pub fn follow_since(
        &self,
        partition: Partition,
        topic_id: Uuid,
        place: FetchPosition,
        leader_epoch: i32,
        compared: Instant,
    ) -> PartitionStream {
        self.start_at(partition, topic_id, place, leader_epoch, Some(BrokerIncarnation::at(compared)))
    }

    fn start_at(
        &self,
        partition: Partition,
        topic_id: Uuid,
        place: FetchPosition,
        leader_epoch: i32,
        incarnation: Option<BrokerIncarnation>,
    ) -> PartitionStream {
        let (line, news) = self.inner.shared.follow(partition, topic_id, place, leader_epoch, incarnation);
        PartitionStream { inner: Arc::clone(&self.inner), line, news }
    }
}

impl PartitionStream {
    /// Waits for the next piece. Returns a piece without batches whenever a leader answers without new data,
    /// so about every [`FetchConfig::wait_max`]; it reports the state of the leader's log. Cancel safe.
    ///
    /// A batch with an incorrect checksum is fetched once more before the partition stops.
    ///
    /// # Errors
    /// The reason for a stop, repeated until [`PartitionStream::resume`] is called.
    pub async fn next(&mut self) -> Result<FetchedBatches, Stop> {
        loop {
            match self.inner.shared.take(self.line) {
                Taken::Piece(piece) => return Ok(piece),
                Taken::Stop(stop) => return Err(stop),
                Taken::Nothing => self.news.notified().await,
            }
        }
    }

    /// Limits later pieces to this size, or to an equal share of the memory if that is more. Returns the limit.
    #[doc(hidden)]
    pub fn limit(&mut self, bytes: usize) -> usize {
        self.inner.shared.limit(self.line, bytes)
    }

    /// Continues at another position or under another leader epoch. Drops the data that was fetched ahead.
    pub fn resume(&mut self, place: FetchPosition, leader_epoch: i32) {
        self.inner.shared.resume(self.line, place, leader_epoch, None);
    }

    /// Calls [`PartitionStream::resume`]. Earlier releases use this name.
    #[doc(hidden)]
    pub fn go_on(&mut self, place: FetchPosition, leader_epoch: i32) {
        self.resume(place, leader_epoch);
    }

    /// Does the same as [`PartitionStream::resume`], after verifying that the source contains the data that was
    /// read, with requests sent at or after this time.
    pub fn resume_since(&mut self, place: FetchPosition, leader_epoch: i32, compared: Instant) {
        self.inner.shared.resume(self.line, place, leader_epoch, Some(BrokerIncarnation::at(compared)));
    }
}

impl Drop for PartitionStream {
    fn drop(&mut self) {
        self.inner.shared.leave(self.line);
    }
}
