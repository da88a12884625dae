//! Returns records with leader epochs, detects truncated logs (KIP-320), and handles them.
//!
//! A [`Reader`] reads assigned partitions without a consumer group. Each record has the epoch of the leader
//! that appended it, and each [`Position`] has the leader epoch of the record before it. With these epochs,
//! the reader detects that the log no longer contains the records that it has read. The [`Reset`] policy or
//! the application then decides how to continue. See `docs/embed/reader.md` for a guide.
//!
//! ```no_run
//! use std::time::Duration;
//! use verbatim_client::cluster::{Cluster, ClusterConfig, Partition};
//! use verbatim_client::reader::{Position, ReadErrorKind, Reader, ReaderConfig, Seek};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = Cluster::new(ClusterConfig::new(["localhost:9092"]));
//! let mut reader = Reader::new(cluster, ReaderConfig::default());
//! let orders = Partition { topic: "orders".to_owned(), index: 0 };
//!
//! // The stored position of an earlier run: offset and leader epoch.
//! reader.assign(&orders, Seek::To(Position::new(4_711, Some(12))));
//! loop {
//!     match reader.next().await {
//!         Ok(record) => {
//!             println!("{} at {}, epoch {:?}", record.partition, record.offset, record.leader_epoch);
//!             // Store this after processing the record.
//!             let _position: Position = record.next_position();
//!         }
//!         Err(error) => match error.kind {
//!             // Undo the processing of all records from this position on, then read them again.
//!             ReadErrorKind::TruncatedPartition { first_truncated: Some(first), .. } => {
//!                 reader.seek(&error.partition, Seek::To(first));
//!             }
//!             _ => return Err(error.into()),
//!         },
//!     }
//! }
//! # }
//! ```

mod aborted;
mod error;
mod records;
mod reset;
mod task;
#[cfg(test)]
mod tests;
mod trail;
mod types;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::cluster::{At, Cluster, ClusterError, ListedOffset, Partition};
use crate::fetch::{FetchedBatches, Fetcher};
use aborted::AbortedTransactions;
use records::Walk;
use task::{Task, TaskEvent, TaskEventKind};

pub use aborted::visible_batches;
pub use error::{ReadError, ReadErrorKind};
pub use types::{Header, Isolation, Position, ReaderConfig, Record, Reset, Seek};
pub use verbatim_batch::TimestampType;

/// Maximum number of waiting messages from the partitions' tasks. Their data counts as fetched but not yet
/// taken.
const NEWS_MAX: usize = 16;

/// Reads assigned partitions. Dropping it stops reading.
///
/// [`FetchConfig`](crate::fetch::FetchConfig) limits the data that is fetched ahead. Only one batch is
/// decompressed at a time.
#[derive(Debug)]
pub struct Reader {
    cluster: Cluster,
    fetcher: Fetcher,
    config: Arc<ReaderConfig>,
    partitions: BTreeMap<Partition, Assigned>,
    generation: u64,
    news: mpsc::Receiver<TaskEvent>,
    teller: mpsc::Sender<TaskEvent>,
    current: Option<Current>,
    /// An error that `poll` found after some records, for the next call.
    failed: Option<ReadError>,
}

#[derive(Debug)]
struct Assigned {
    name: Arc<Partition>,
    generation: u64,
    position: Option<Position>,
    /// `None` while the partition is stopped after an error.
    task: Option<AbortOnDropHandle<()>>,
}

/// The piece whose records are being returned.
#[derive(Debug)]
struct Current {
    partition: Arc<Partition>,
    walk: Walk,
    /// Keeps the memory accounted for.
    _piece: FetchedBatches,
}

impl Reader {
    /// Creates a reader for a cluster in the current tokio runtime. No partition is assigned yet.
    pub fn new(cluster: Cluster, config: ReaderConfig) -> Self {
        let cluster = cluster.as_consumer();
        let start = match config.isolation {
            Isolation::ReadUncommitted => Fetcher::start,
            Isolation::ReadCommitted => Fetcher::start_committed,
        };
        let fetcher = start(cluster.clone(), config.fetch.clone());
        let (teller, news) = mpsc::channel(NEWS_MAX);
        Self {
            cluster,
            fetcher,
            config: Arc::new(config),
            partitions: BTreeMap::new(),
            generation: 0,
            news,
            teller,
            current: None,
            failed: None,
        }
    }

    /// Assigns a partition to be read from this position. If it is already assigned, the reader seeks to the
    /// position.
    pub fn assign(&mut self, partition: &Partition, from: Seek) {
        self.forget(partition);
        self.generation = self.generation.saturating_add(1);
        let generation = self.generation;
        let name = Arc::new(partition.clone());
        let task = Task {
            cluster: self.cluster.clone(),
            fetcher: self.fetcher.clone(),
            config: Arc::clone(&self.config),
            partition: Arc::clone(&name),
            generation,
            news: self.teller.clone(),
        };
        let task = Some(AbortOnDropHandle::new(tokio::spawn(task.run(from))));
        let position = match from {
            Seek::To(position) => Some(position),
            _ => None,
        };
        self.partitions.insert(partition.clone(), Assigned { name, generation, position, task });
    }

    /// Removes a partition from the assignment and drops its fetched data.
    pub fn unassign(&mut self, partition: &Partition) {
        self.forget(partition);
        self.partitions.remove(partition);
    }

    /// Seeks in an assigned partition, also after an error. Returns false, without any effect, if the
    /// partition is not assigned. The position is verified later, so [`Reader::next`] reports an invalid one.
    pub fn seek(&mut self, partition: &Partition, to: Seek) -> bool {
        let assigned = self.partitions.contains_key(partition);
        if assigned {
            self.assign(partition, to);
        }
        assigned
    }

    /// Returns the assigned partitions.
    pub fn assigned(&self) -> impl Iterator<Item = &Partition> {
        self.partitions.keys()
    }

    /// Returns the position after the last returned record. Returns `None` if the partition is not assigned,
    /// or if its start position is not known yet.
    pub fn position(&self, partition: &Partition) -> Option<Position> {
        self.partitions.get(partition)?.position
    }

    /// Waits for the next record of any partition. The records of one partition are in order. Waits forever
    /// if no partition is assigned or all are stopped. Cancel safe.
    ///
    /// # Errors
    /// The reason why a partition stopped. The next call continues with the other partitions. The stopped one
    /// continues after a [seek](Self::seek).
    pub async fn next(&mut self) -> Result<Record, ReadError> {
        loop {
            if let Some(ready) = self.ready() {
                return ready;
            }
            match self.news.recv().await {
                Some(news) => self.take(news),
                // The channel never closes, because this reader also holds a sender.
                None => std::future::pending().await,
            }
        }
    }

    /// Returns up to [`ReaderConfig::poll_records_max`] available records. Waits for the first record for the
    /// given time, and returns an empty list if there is none. Cancel safe.
    ///
    /// # Errors
    /// As [`Reader::next`], after the records that were read before the error.
    pub async fn poll(&mut self, wait: Duration) -> Result<Vec<Record>, ReadError> {
        let Ok(first) = tokio::time::timeout(wait, self.next()).await else { return Ok(Vec::new()) };
        let mut records = vec![first?];
        let mut held = self.opened_bytes();
        while records.len() < self.config.poll_records_max && held <= self.config.inflated_bytes_max {
            let before = self.opened_bytes();
            match self.ready() {
                Some(Ok(record)) => {
                    records.push(record);
                    held = held.saturating_add(self.opened_bytes().saturating_sub(before));
                }
                Some(Err(error)) => {
                    self.failed = Some(error);
                    break;
                }
                None => {
                    let Ok(news) = self.news.try_recv() else { break };
                    self.take(news);
                }
            }
        }
        Ok(records)
    }

    /// Returns the first record at or after a time in milliseconds since 1970 for each partition, in the
    /// given order, or `None` if there is none. At read_committed, only records below the last stable offset
    /// count. The partitions need not be assigned.
    ///
    /// # Errors
    /// The error of the first failed request.
    pub async fn offsets_for_times(
        &self,
        times: &[(Partition, i64)],
    ) -> Result<Vec<Option<ListedOffset>>, ClusterError> {
        let read_committed = self.config.isolation == Isolation::ReadCommitted;
        let mut offsets = Vec::with_capacity(times.len());
        for (partition, time) in times {
            offsets.push(self.cluster.list_offset(partition, At::Time(*time), read_committed).await?);
        }
        Ok(offsets)
    }

    /// Returns a record or an error if one is available without waiting.
    fn ready(&mut self) -> Option<Result<Record, ReadError>> {
        if let Some(error) = self.failed.take() {
            return Some(Err(error));
        }
        let current = self.current.as_mut()?;
        let given = current.walk.next();
        let assigned = self.partitions.get_mut(current.partition.as_ref());
        if let Some(assigned) = assigned {
            assigned.position = Some(current.walk.position());
        }
        match given {
            Ok(Some(record)) => Some(Ok(record)),
            Ok(None) => {
                self.current = None;
                None
            }
            Err(kind) => {
                let partition = Arc::clone(&current.partition);
                self.forget(&partition);
                Some(Err(ReadError { partition, kind }))
            }
        }
    }

    fn take(&mut self, news: TaskEvent) {
        let TaskEvent { partition, generation, what } = news;
        let assigned = self.partitions.get_mut(partition.as_ref());
        let Some(assigned) = assigned.filter(|assigned| assigned.generation == generation) else { return };
        match what {
            TaskEventKind::At(position) => assigned.position = Some(position),
            TaskEventKind::Failed(kind) => {
                assigned.task = None;
                self.failed = Some(ReadError { partition, kind });
            }
            TaskEventKind::Piece(piece) => {
                let position = assigned.position.unwrap_or(Position::new(0, None));
                let committed = self.config.isolation == Isolation::ReadCommitted;
                let aborted = committed.then(|| AbortedTransactions::new(&piece.aborted));
                let name = Arc::clone(&assigned.name);
                let batches = piece.batches.clone();
                let walk = Walk::new(name, position, batches, aborted, self.config.inflated_bytes_max);
                self.current = Some(Current { partition, walk, _piece: piece });
            }
        }
    }

    /// Ends a partition's task and drops its data. The partition stops.
    fn forget(&mut self, partition: &Partition) {
        if let Some(assigned) = self.partitions.get_mut(partition) {
            assigned.task = None;
            // No task has this generation, so messages that are still in the channel are ignored.
            assigned.generation = 0;
        }
        let of_it = |of: &Arc<Partition>| of.as_ref() == partition;
        self.current.take_if(|current| of_it(&current.partition));
        self.failed.take_if(|error| of_it(&error.partition));
    }

    fn opened_bytes(&self) -> usize {
        self.current.as_ref().map_or(0, |current| current.walk.opened_bytes())
    }
}
