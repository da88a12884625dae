//! Keeps the cluster from assigning the producer ids of copied batches.
//!
//! A new producer with such an id would inherit the sequence numbers of the source's producer. The controller gives ids to
//! brokers in ascending blocks. This host requests blocks that it never uses, and uses up the blocks that brokers already have.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use verbatim_metadata::Member;
use verbatim_wire::error::ErrorCode;
use verbatim_wire::messages::{AllocateProducerIdsRequest, BrokerId, InitProducerIdRequest};

use super::Cluster;
use super::peers::failed;
use super::placement::{confirmed, unavailable};
use crate::errors::ApiError;
use crate::partition::Partitions;

/// The number of ids that the source can still assign without reaching those of new producers in this cluster.
const MARGIN: i64 = 50_000;
/// The maximum number of connections to the controller. It answers one request of each at a time.
const CONNECTIONS_MAX: i64 = 64;
/// The number of ids that justify another connection.
const IDS_PER_CONNECTION: i64 = 20_000;
/// The interval at which copies are checked for higher ids.
const INTERVAL: Duration = Duration::from_secs(1);
/// The time limit for using up the blocks of a broker.
const BROKER_MAX: Duration = Duration::from_secs(30);
/// The pause while a broker waits for its next block.
const PAUSE: Duration = Duration::from_millis(20);

/// The producer id below which the cluster is known to assign none.
#[derive(Debug, Default)]
pub(crate) struct Reserved(AtomicI64);

impl Reserved {
    pub(crate) fn get(&self) -> i64 {
        self.0.load(Ordering::Acquire)
    }
}

impl Cluster {
    /// Reserves the producer ids of all copies until the task is cancelled.
    pub(crate) async fn reserve_producer_ids(self: Arc<Self>, partitions: Arc<Partitions>) {
        let mut reported = false;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let reserved = self.reserve_once(&partitions).await;
            if let (Err(error), false) = (&reserved, reported) {
                tracing::warn!(%error, "the producer ids of copies cannot be reserved at the moment");
            }
            reported = reserved.is_err();
        }
    }

    async fn reserve_once(&self, partitions: &Partitions) -> Result<(), ApiError> {
        let mut highest = None;
        for appender in &partitions.appenders {
            highest = highest.max(appender.call(|worker| worker.highest_producer_id()).await?);
        }
        let needed = highest.map(|highest| highest.saturating_add(MARGIN));
        let Some(needed) = needed.filter(|needed| *needed > self.reserved.get()) else { return Ok(()) };
        let first = needed.saturating_add(MARGIN);
        let missing = first.saturating_sub(allocate(Arc::clone(&self.member), 0).await?);
        let mut tasks = JoinSet::new();
        for _ in 0..(missing / IDS_PER_CONNECTION).clamp(1, CONNECTIONS_MAX) {
            tasks.spawn(allocate(Arc::clone(&self.member), first));
        }
        tasks.join_all().await.into_iter().try_for_each(|allocated| allocated.map(drop))?;
        self.use_up_producer_ids(first).await?;
        tracing::info!(first, "new producers receive higher ids than those in copies");
        self.reserved.0.store(first, Ordering::Release);
        self.hurry.notify_one();
        Ok(())
    }

    /// Requests producer ids from each running broker until it assigns none below `first`. Other brokers lose their blocks when they
    /// are restarted.
    pub(crate) async fn use_up_producer_ids(&self, first: i64) -> Result<(), ApiError> {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        for node in self.peers.nodes() {
            let began = Instant::now();
            loop {
                let answer = self.peers.ask(node, &request).await?;
                let is_loading = answer.error_code == ErrorCode::CoordinatorLoadInProgress.number();
                if is_loading && began.elapsed() < BROKER_MAX {
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
                confirmed("to assign a producer id", answer.error_code)?;
                if answer.producer_id.0 >= first {
                    break;
                }
            }
        }
        Ok(())
    }
}

/// Requests blocks until the controller's next one begins at `first` or later, and returns its beginning.
async fn allocate(member: Arc<Member>, first: i64) -> Result<i64, ApiError> {
    let controller = member.connect().await.map_err(|error| unavailable(&error))?;
    let request = AllocateProducerIdsRequest::default()
        .with_broker_id(BrokerId(member.node()))
        .with_broker_epoch(member.session().epoch);
    loop {
        let block = controller.call(&request).await.map_err(|error| failed(&error))?;
        confirmed("to allocate producer ids", block.error_code)?;
        let next = block.producer_id_start.0.saturating_add(i64::from(block.producer_id_len));
        if next >= first {
            return Ok(next);
        }
    }
}
