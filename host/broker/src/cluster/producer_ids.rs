//! Keeps the cluster from assigning the producer ids of copied batches.
//!
//! A new producer with such an id would inherit the sequence numbers of the source's producer. The controller gives ids to
//! brokers in ascending blocks. This host requests blocks that it never uses, and uses up the blocks that brokers already have.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinSet;
use verbatim_metadata::{Image, Member};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::{AllocateProducerIdsRequest, BrokerId, InitProducerIdRequest};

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

/// The producer ids below which the cluster is known to assign none.
#[derive(Debug, Default)]
pub(crate) struct Reserved {
    /// The id for the controller, and for the brokers that were running at the time.
    all: AtomicI64,
    /// The id for each broker.
    brokers: Mutex<BTreeMap<i32, i64>>,
}

impl Reserved {
    pub(crate) fn get(&self) -> i64 {
        self.all.load(Ordering::Acquire)
    }

    /// Returns the id below which a broker is known to assign none.
    pub(crate) fn at(&self, node: i32) -> i64 {
        self.brokers().get(&node).copied().unwrap_or(0)
    }

    fn brokers(&self) -> MutexGuard<'_, BTreeMap<i32, i64>> {
        self.brokers.lock()
    }
}

impl Cluster {
    /// Reserves the producer ids of all copies until the task is cancelled.
    pub(crate) async fn reserve_producer_ids(self: Arc<Self>, partitions: Arc<Partitions>) {
        let mut reported = false;
        let mut images = self.member.images();
        loop {
            // A broker that returns after a pause still has its block.
            let running = self.peers.nodes();
            let has_returned = |image: &Arc<Image>| {
                image.brokers.iter().any(|(node, broker)| {
                    !(broker.is_host || broker.fenced || broker.shutting_down || running.contains(node))
                })
            };
            if let Ok(Err(_)) = tokio::time::timeout(INTERVAL, images.wait_for(has_returned)).await {
                return;
            }
            let reserved = self.reserve_once(&partitions).await;
            if let (Err(error), false) = (&reserved, reported) {
                tracing::warn!(%error, "the producer ids of copies cannot be reserved at the moment");
            }
            reported = reserved.is_err();
        }
    }

    async fn reserve_once(&self, partitions: &Partitions) -> Result<(), ApiError> {
        self.use_up_producer_ids(self.reserved.get()).await?;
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
        self.reserved.all.store(first, Ordering::Release);
        self.hurry.notify_one();
        Ok(())
    }

    /// Requests producer ids from each running broker until it assigns none below `first`.
    pub(crate) async fn use_up_producer_ids(&self, first: i64) -> Result<(), ApiError> {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        for node in self.peers.nodes().into_iter().filter(|node| self.reserved.at(*node) < first) {
            let began = Instant::now();
            loop {
                let response = self.peers.ask(node, &request).await?;
                let is_loading = response.error_code == ErrorCode::CoordinatorLoadInProgress.number();
                if is_loading && began.elapsed() < BROKER_MAX {
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
                confirmed("to assign a producer id", response.error_code)?;
                if response.producer_id.0 >= first {
                    self.reserved.brokers().insert(node, first);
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
