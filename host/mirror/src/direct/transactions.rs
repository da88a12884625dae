//! Uses up offsets with empty transactions. Each one leaves a marker, and needs no permission on the cluster.

mod offsets;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use verbatim_client::cluster::{Cluster, ClusterError, Partition};
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::ApiKey;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use verbatim_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, ProducerId,
    TopicName, TransactionalId,
};

use super::STATE_TOPIC;
use crate::requests::{NOT_ANSWERED, text};

/// Number of connections to each coordinator. It answers those of one connection in order, each after its replication.
const CONNECTIONS: usize = 8;
/// The time after which the coordinator ends the transaction of a mirror that was killed.
const TIMEOUT_MS: i32 = 30_000;
/// The time for which a request is repeated while the coordinator is busy, and the longest pause meanwhile.
const BUSY_MAX: Duration = Duration::from_secs(30);
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, CONCURRENT_TRANSACTIONS.
const BUSY: [i16; 3] = [14, 15, 51];
/// The response of a broker that has not loaded the transactions yet, or no longer has them.
const NOT_COORDINATOR: i16 = 16;
/// The key type of transactional ids, and the versions of FindCoordinator that have it with a single key.
const TRANSACTION: i8 = 1;
const FIND_VERSIONS: (i16, i16) = (1, 3);
/// The API key of AddPartitionsToTxn, which a broker without transactions lacks.
const ADD_PARTITIONS: i16 = 24;

type Slot = Arc<tokio::sync::Mutex<Option<Arc<Connection>>>>;

/// The connections to the transaction coordinators of a cluster.
#[derive(Debug)]
pub(crate) struct Coordinators {
    cluster: Cluster,
    connections: Mutex<HashMap<(i32, usize), Slot>>,
    turn: AtomicUsize,
}

/// A transactional id under one producer epoch.
#[derive(Debug, Clone)]
pub(crate) struct Transactor {
    id: TransactionalId,
    node: i32,
    producer: ProducerId,
    epoch: i16,
}

impl Transactor {
    pub(crate) const fn producer_id(&self) -> i64 {
        self.producer.0
    }
}

impl Coordinators {
    pub(crate) fn new(cluster: Cluster) -> Self {
        Self { cluster, connections: Mutex::default(), turn: AtomicUsize::new(0) }
    }

    /// Returns the id of a new idempotent producer.
    pub(crate) async fn new_producer(&self) -> Result<i64, ClusterError> {
        let what = "InitProducerId";
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let response = self.cluster.call_any(what, 0, &request, |response| response.error_code).await?;
        match response.error_code {
            0 => Ok(response.producer_id.0),
            code => Err(ClusterError::Refused { what: what.to_owned(), code }),
        }
    }

    /// Checks that this user may have transactions, without storing anything. A broker checks the permission of a request before
    /// it finds that there is no such transaction.
    pub(crate) async fn check(&self, node: i32) -> Result<(), ClusterError> {
        let id = TransactionalId(text(&format!("{STATE_TOPIC}.probe")));
        let end = &EndTxnRequest::default().with_transactional_id(id);
        let ask = |connection: Arc<Connection>| async move {
            if connection.versions().range_of(ADD_PARTITIONS).is_none() {
                return Ok((ErrorCode::UnsupportedVersion.number(), ()));
            }
            let code = connection.end_txn(end).await?.error_code;
            Ok((if code == ErrorCode::TransactionalIdAuthorizationFailed.number() { code } else { 0 }, ()))
        };
        self.until_free("a transaction", node, ask).await
    }

    /// Takes over the transactional id with this suffix, asking `node` for its coordinator. Afterwards, no earlier transaction
    /// of this id can write a marker.
    pub(crate) async fn init(&self, node: i32, suffix: &str) -> Result<Transactor, ClusterError> {
        let begun = Instant::now();
        loop {
            match self.try_init(node, suffix).await {
                Err(ClusterError::Refused { code: NOT_COORDINATOR, .. }) if begun.elapsed() < BUSY_MAX => {
                    sleep(PAUSE_MAX).await
                }
                result => return result,
            }
        }
    }

    async fn try_init(&self, node: i32, suffix: &str) -> Result<Transactor, ClusterError> {
        let id = text(&format!("{STATE_TOPIC}.{suffix}"));
        let find = FindCoordinatorRequest::default().with_key(id.clone()).with_key_type(TRANSACTION);
        let found = self.until_free("FindCoordinator", node, |connection| {
            let find = &find;
            async move {
                let version = connection.versions().highest(
                    ApiKey::FindCoordinator,
                    FIND_VERSIONS.0,
                    FIND_VERSIONS.1,
                )?;
                connection.send(version, find).await.map(|response| (response.error_code, response.node_id.0))
            }
        });
        let id = TransactionalId(id);
        let node = found.await?;
        let request = &InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_transaction_timeout_ms(TIMEOUT_MS);
        let init = self.until_free("InitProducerId", node, |connection| async move {
            connection
                .call(request)
                .await
                .map(|response| (response.error_code, (response.producer_id, response.producer_epoch)))
        });
        let (producer, epoch) = init.await?;
        Ok(Transactor { id, node, producer, epoch })
    }

    /// Appends one marker to a partition, and waits until the coordinator has no reason to repeat it. After an error, a marker
    /// may follow until the id is [taken over](Self::init).
    pub(crate) async fn mark(&self, by: &Transactor, partition: &Partition) -> Result<(), ClusterError> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(TopicName(text(&partition.topic)))
            .with_partitions(vec![partition.index]);
        let add = &AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(by.id.clone())
            .with_v3_and_below_producer_id(by.producer)
            .with_v3_and_below_producer_epoch(by.epoch)
            .with_v3_and_below_topics(vec![topic]);
        self.until_free("AddPartitionsToTxn", by.node, |connection| async move {
            let response = connection.add_partitions_to_txn(add).await?;
            let mut results =
                response.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
            Ok((results.next().map_or(NOT_ANSWERED, |result| result.partition_error_code), ()))
        })
        .await?;
        self.end(by, true).await
    }

    /// Commits or aborts a transaction, and waits for its markers.
    pub(crate) async fn end(&self, by: &Transactor, commits: bool) -> Result<(), ClusterError> {
        let end = &EndTxnRequest::default()
            .with_transactional_id(by.id.clone())
            .with_producer_id(by.producer)
            .with_producer_epoch(by.epoch)
            .with_committed(commits);
        // The coordinator answers EndTxn before it writes the marker. A second EndTxn succeeds only once the marker is
        // written.
        for _ in 0..2 {
            let ask = |connection: Arc<Connection>| async move {
                Ok((connection.end_txn(end).await?.error_code, ()))
            };
            self.until_free("EndTxn", by.node, ask).await?;
        }
        Ok(())
    }

    /// Repeats a request while its response is that the coordinator is busy. A request without a response is not repeated.
    async fn until_free<T, A: Future<Output = Result<(i16, T), ClientError>>>(
        &self,
        what: &str,
        node: i32,
        ask: impl Fn(Arc<Connection>) -> A,
    ) -> Result<T, ClusterError> {
        let begun = Instant::now();
        let what = what.to_owned();
        loop {
            let slot = self.slot(node);
            let connection = self.connection(node, &slot).await?;
            connection.until_unthrottled().await;
            let code = match ask(connection).await {
                Ok((0, result)) => return Ok(result),
                Ok((code, _)) | Err(ClientError::Refused { code }) => code,
                Err(ClientError::NoVersion { .. }) => ErrorCode::UnsupportedVersion.number(),
                Err(error) => {
                    *slot.lock().await = None;
                    return Err(ClusterError::Unavailable { what, attempts: 1, last: error.to_string() });
                }
            };
            if !BUSY.contains(&code) || begun.elapsed() > BUSY_MAX {
                return Err(ClusterError::Refused { what, code });
            }
            sleep((begun.elapsed() / 4).min(PAUSE_MAX)).await;
        }
    }

    fn slot(&self, node: i32) -> Slot {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) % CONNECTIONS;
        Arc::clone(self.connections.lock().entry((node, turn)).or_default())
    }

    async fn connection(&self, node: i32, slot: &Slot) -> Result<Arc<Connection>, ClusterError> {
        let mut held = slot.lock().await;
        match held.as_ref().filter(|connection| !connection.is_closed()) {
            Some(connection) => Ok(Arc::clone(connection)),
            None => Ok(Arc::clone(held.insert(Arc::new(self.cluster.connect_to(node).await?)))),
        }
    }
}
