//! The exact producer: writes batches at given offsets and leader epochs with [the tag](verbatim_protocol::tag).
//!
//! ```no_run
//! # async fn copy(batches: bytes::Bytes) -> Result<(), verbatim_client::exact_producer::ExactError> {
//! use verbatim_client::exact_producer::{Config, ExactProducer, SourcePosition, Target, Write};
//!
//! let producer = ExactProducer::start(Config::new("127.0.0.1:9092"));
//! let mut partition = producer.open(Target::new("copy", 0)).await?;
//! let found = partition.found();
//! // The source's leader epoch just below that end. It is the copy's last one unless that begins at the end.
//! partition.resume_at(found.end, found.last_epoch).await?;
//! // The unchanged batches of the source from this end on.
//! let source = SourcePosition { start: 0, end: 120, epoch: 3 };
//! let write = Write { from: found.end, batches, entries: Vec::new(), end_to: None, source };
//! let receipt = partition.write(write).await?;
//! println!("the copy ends at {}", receipt.await?.end);
//! # Ok(())
//! # }
//! ```
//!
//! **Writes only to exact topics.** On every connection, the producer checks each partition before its first
//! write: the topic exists and has `produce.at.offset=true`, and the response to a tagged request *without
//! records* contains a tag. A broker that ignores the tag, such as Apache Kafka, never receives records
//! ([`ExactError::NotExact`]).
//!
//! **Pipelining.** [`ExactPartition::write`] queues data and returns a [`Receipt`]. Up to
//! [`Config::in_flight_requests_max`] requests are in flight. Each one expects the end and epoch that result
//! from the previous ones. Several partitions share one connection, and their small pieces share requests.
//!
//! **Recovery.** After a lost connection, a lost response, or a retriable error (19, 56), the producer waits
//! for the responses to requests in flight, requests the state of the partition, and sends unacknowledged data
//! again. Data that is already stored is acknowledged only after the host has compared its bytes (R21).
//!
//! **Consistency.** The producer continues only if the partition's end results from its own unacknowledged
//! writes, at a batch boundary, and the last epoch matches. Otherwise all unsettled and later writes fail
//! with [`ExactError::Realign`] until the caller has determined a new position, for example with [`align()`],
//! and called [`ExactPartition::resume_at`].
//!
//! **Cancel safety.** A call that is dropped before it returns has queued nothing, and the next call then
//! reports that `from` does not match. Dropping a receipt, a partition or the producer does not cancel queued
//! writes, as long as the runtime is running. The durability of acknowledged data depends on the host's flush
//! policy.

pub mod align;
mod check;
mod config;
mod driver;
mod failure;
mod queue;
mod request;
mod write;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{Semaphore, mpsc, oneshot};
pub use verbatim_contract::SourcePosition;
use verbatim_protocol::tag::EpochEntry;

pub use align::{AlignError, Aligned, CopyState, EpochEnd, Histories, align};
pub use config::{Config, Retry};
use driver::{Command, Driver, QueueId};
pub use failure::{Advice, ExactError, TargetState};
use request::Due;
use write::Call;
pub use write::{Receipt, Target, Truncate, Write, Written};

// The names of earlier releases.
#[doc(hidden)]
pub use self::{AlignError as Apart, SourcePosition as Source, TargetState as Found};

/// Maximum number of batches per partition in one request (R12a).
pub const BATCHES_MAX: usize = 4_096;
/// The number of bytes that one permit represents.
const PERMIT_BYTES: usize = 1024;

/// A producer of exact batches with one connection to one host, for any number of partitions. Cheap to clone.
#[derive(Debug, Clone)]
pub struct ExactProducer {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    commands: mpsc::UnboundedSender<Command>,
    room: Arc<Semaphore>,
    permits: u32,
    queues: AtomicU64,
}

/// A partition that is open for writing. Its calls are executed in order.
#[derive(Debug)]
pub struct ExactPartition {
    shared: Arc<Shared>,
    queue: QueueId,
    found: TargetState,
}

impl ExactProducer {
    /// Starts a producer in the current tokio runtime. It connects when a partition is opened.
    pub fn start(config: Config) -> Self {
        let permits = u32::try_from(config.in_flight_bytes_max / PERMIT_BYTES).unwrap_or(u32::MAX);
        let permits = permits.clamp(1, u32::try_from(Semaphore::MAX_PERMITS).unwrap_or(u32::MAX));
        let room = Arc::new(Semaphore::new(usize::try_from(permits).unwrap_or(1)));
        let (commands, queue) = mpsc::unbounded_channel();
        tokio::spawn(Driver::new(Arc::new(config), queue).run());
        Self { shared: Arc::new(Shared { commands, room, permits, queues: AtomicU64::new(0) }) }
    }

    /// Checks and opens a partition. Call [`ExactPartition::resume_at`] before the first write.
    ///
    /// # Errors
    /// [`ExactError::NotExact`], [`ExactError::UnknownPartition`], [`ExactError::SourceTopicIdMismatch`],
    /// [`ExactError::Unavailable`], or [`ExactError::InvalidWrite`] if the partition is already open.
    pub async fn open(&self, target: Target) -> Result<ExactPartition, ExactError> {
        let queue = self.shared.queues.fetch_add(1, Ordering::Relaxed);
        let (reply, found) = oneshot::channel();
        self.shared.send(Command::Open { queue, target, reply })?;
        // If the caller is cancelled, dropping the handle closes the partition.
        let unknown = TargetState { end: 0, shown_epoch: -1, last_epoch: -1 };
        let mut partition = ExactPartition { shared: Arc::clone(&self.shared), queue, found: unknown };
        partition.found = found.await.map_err(|_| ExactError::Ended)??;
        Ok(partition)
    }
}

impl ExactPartition {
    /// Returns the state of the partition when it was opened.
    pub fn found(&self) -> TargetState {
        self.found
    }

    /// Sets the position of the next write, after opening the partition and after an error. `epoch_before` is
    /// the source's leader epoch at `end` - 1, or -1 if the source has no data there. Waits until all
    /// previous calls are settled, then checks the partition again.
    ///
    /// # Errors
    /// [`ExactError::Realign`] if the partition does not end at `end`, and the errors of
    /// [`ExactProducer::open`].
    pub async fn resume_at(&mut self, end: i64, epoch_before: i32) -> Result<(), ExactError> {
        let (reply, resumed) = oneshot::channel();
        self.shared.send(Command::Resume { queue: self.queue, end, epoch_before, reply })?;
        resumed.await.map_err(|_| ExactError::Ended)?
    }

    /// Queues batches. Waits while [`Config::in_flight_bytes_max`] bytes are unsettled.
    ///
    /// # Errors
    /// [`ExactError::Ended`]. The receipt returns all other errors.
    pub async fn write(&mut self, write: Write) -> Result<Receipt, ExactError> {
        let bytes = write.batches.len();
        self.call(Call::Write(write), bytes).await
    }

    /// Queues an end without data: the partition then ends at `to`, and the gap remains empty.
    ///
    /// # Errors
    /// As [`ExactPartition::write`].
    pub async fn declare_end(
        &mut self,
        from: i64,
        to: i64,
        entries: Vec<EpochEntry>,
        source: SourcePosition,
    ) -> Result<Receipt, ExactError> {
        let batches = bytes::Bytes::new();
        self.write(Write { from, batches, entries, end_to: Some(to), source }).await
    }

    /// Queues only the source's position as a heartbeat, so that consumers of a lagging copy wait instead of
    /// resetting their offsets.
    ///
    /// # Errors
    /// As [`ExactPartition::write`].
    pub async fn declare_source(&mut self, source: SourcePosition) -> Result<Receipt, ExactError> {
        self.call(Call::Source(source), 0).await
    }

    /// Queues a truncation. It is sent once all previous calls are acknowledged, and later calls wait for its
    /// acknowledgement.
    ///
    /// # Errors
    /// As [`ExactPartition::write`].
    pub async fn truncate(&mut self, truncate: Truncate) -> Result<Receipt, ExactError> {
        self.call(Call::Truncate(truncate), 0).await
    }

    async fn call(&mut self, call: Call, bytes: usize) -> Result<Receipt, ExactError> {
        let permits = u32::try_from(bytes / PERMIT_BYTES).unwrap_or(u32::MAX).saturating_add(1);
        let permits = permits.min(self.shared.permits);
        let room = Arc::clone(&self.shared.room).acquire_many_owned(permits).await;
        let (receipt, settled) = oneshot::channel();
        let due = Due { receipt, room: room.map_err(|_| ExactError::Ended)? };
        // There is no await from here on, so the call is queued completely or not at all.
        self.shared.send(Command::Call { queue: self.queue, call, due })?;
        Ok(Receipt::new(settled))
    }
}

impl Drop for ExactPartition {
    fn drop(&mut self) {
        // If the producer has ended, its partitions are closed as well.
        let _ = self.shared.send(Command::Close { queue: self.queue });
    }
}

impl Shared {
    fn send(&self, command: Command) -> Result<(), ExactError> {
        self.commands.send(command).map_err(|_| ExactError::Ended)
    }
}
