//! Follows the metadata log of the active controller, as an observer.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use tokio::sync::watch;
use uuid::Uuid;
use verbatim_wire::ApiKey;
use verbatim_wire::client::{ClientError, Connection};
use verbatim_wire::error::{ErrorCode, describe};
use verbatim_wire::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use verbatim_wire::messages::fetch_response::PartitionData;
use verbatim_wire::messages::fetch_snapshot_request::{PartitionSnapshot, SnapshotId, TopicSnapshot};
use verbatim_wire::messages::{BrokerId, FetchRequest, FetchResponse, FetchSnapshotRequest, TopicName};
use verbatim_wire::protocol::StrBytes;

use super::controllers::Controllers;
use super::replica::{Position, ReplayError, Replica};
use crate::Image;

/// The id of the topic that contains the metadata log.
const METADATA_TOPIC: Uuid = Uuid::from_u128(1);
/// The name of the same topic.
const METADATA_NAME: &str = "__cluster_metadata";
/// The maximum size of an answer in bytes.
const ANSWER_BYTES: i32 = 8 << 20;
/// The maximum size of a snapshot in bytes. It is read into memory.
const SNAPSHOT_BYTES_MAX: usize = 1 << 30;
/// The time for which the controller waits for new records.
const WAIT_MS: i32 = 500;
/// The pause after an error.
const PAUSE: Duration = Duration::from_millis(200);
/// The first version of Fetch with a directory id.
const WITH_DIRECTORY: i16 = 17;

/// The identity of the host in requests.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    pub(super) cluster_id: String,
    pub(super) node: i32,
    pub(super) directory: Uuid,
    /// The id of this start of the host.
    pub(super) incarnation: Uuid,
}

/// The reason why one attempt to follow the log ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum Interruption {
    /// The connection failed, or the controller is not active any more.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The controller refused the request.
    #[error("the controller refuses to send its metadata log: {}", describe(*.0))]
    Refused(i16),
    /// The answer lacks an expected part.
    #[error("the controller's answer lacks {0}")]
    Incomplete(&'static str),
    /// The log cannot be applied. Another attempt would fail as well.
    #[error(transparent)]
    Replay(#[from] ReplayError),
}

/// Follows the metadata log and publishes each change.
pub(super) struct Follower {
    identity: Identity,
    controllers: Arc<Controllers>,
    replica: Replica,
    /// The epoch of the active controller, as far as it is known.
    leader_epoch: i32,
    /// The changes of the replica that have been published.
    published: Option<u64>,
    images: watch::Sender<Arc<Image>>,
    /// The end of the applied metadata.
    applied: Arc<AtomicI64>,
    /// A moment for which the metadata is complete.
    as_of: Arc<Mutex<Instant>>,
}

impl Follower {
    pub(super) fn new(
        identity: Identity,
        controllers: Arc<Controllers>,
        images: watch::Sender<Arc<Image>>,
        (applied, as_of): (Arc<AtomicI64>, Arc<Mutex<Instant>>),
    ) -> Self {
        let replica = Replica::default();
        Self { identity, controllers, replica, leader_epoch: 0, published: None, images, applied, as_of }
    }

    /// Follows the log until it has caught up with the active controller once.
    pub(super) async fn catch_up(&mut self) -> Result<(), Interruption> {
        let (address, connection) = self.controllers.connect().await?;
        let mut address = address;
        let mut connection = connection;
        loop {
            if let Some(end) = self.step(&connection).await?
                && self.replica.committed() >= end
            {
                return Ok(());
            }
            if self.controllers.active() != address {
                (address, connection) = self.controllers.connect().await?;
            }
        }
    }

    /// Follows the log until it cannot be applied.
    pub(super) async fn run(mut self) -> ReplayError {
        let mut reported = false;
        loop {
            let interruption = match self.follow().await {
                Interruption::Replay(error) => return error,
                interruption => interruption,
            };
            if !std::mem::replace(&mut reported, true) {
                tracing::warn!(error = %interruption, "the metadata log cannot be followed at the moment");
            }
            tokio::time::sleep(PAUSE).await;
            if self.catch_up().await.is_ok() && std::mem::take(&mut reported) {
                tracing::info!("the host follows the metadata log again");
            }
        }
    }

    async fn follow(&mut self) -> Interruption {
        let (address, connection) = match self.controllers.connect().await {
            Ok(connected) => connected,
            Err(error) => return error.into(),
        };
        while self.controllers.active() == address {
            if let Err(interruption) = self.step(&connection).await {
                self.controllers.give_up(&address);
                return interruption;
            }
        }
        Interruption::Refused(ErrorCode::NotController.number())
    }

    /// Fetches once. Returns the controller's high watermark if the answer contains it.
    async fn step(&mut self, connection: &Connection) -> Result<Option<i64>, Interruption> {
        let asked = Instant::now();
        let answer = connection.call(&self.request(connection)?).await?;
        if answer.error_code != 0 {
            return Err(Interruption::Refused(answer.error_code));
        }
        let endpoints = answer.node_endpoints.clone();
        let partition = partition_of(answer).ok_or(Interruption::Incomplete("the metadata partition"))?;
        if partition.snapshot_id.end_offset >= 0 {
            let (offset, epoch) = (partition.snapshot_id.end_offset, partition.snapshot_id.epoch);
            self.load_snapshot(connection, Position { offset, epoch }).await?;
            self.publish();
            return Ok(None);
        }
        if partition.error_code != 0 {
            let leader = partition.current_leader;
            let is_known = leader.leader_id.0 >= 0 && leader.leader_epoch != self.leader_epoch;
            let address = endpoints.iter().find(|node| node.node_id == leader.leader_id);
            let address = address.map(|node| format!("{}:{}", node.host.as_str(), node.port));
            let moves = address.as_ref().is_some_and(|address| *address != self.controllers.active());
            if !is_known && !moves {
                return Err(Interruption::Refused(partition.error_code));
            }
            self.leader_epoch = leader.leader_epoch;
            address.into_iter().for_each(|address| self.controllers.set_active(address));
            return Ok(None);
        }
        if partition.diverging_epoch.end_offset >= 0 {
            let diverging = partition.diverging_epoch;
            self.replica.truncate(diverging.epoch, diverging.end_offset)?;
            return Ok(None);
        }
        let records = partition.records.unwrap_or_default();
        self.replica.receive(&records, partition.high_watermark)?;
        self.publish();
        // A controller that has just been elected does not know yet what is committed.
        if partition.high_watermark < 0 {
            return Ok(None);
        }
        if self.replica.committed() >= partition.high_watermark {
            *self.as_of.lock().unwrap_or_else(PoisonError::into_inner) = asked;
        }
        Ok(Some(partition.high_watermark))
    }

    fn request(&self, connection: &Connection) -> Result<FetchRequest, ClientError> {
        let Position { offset, epoch } = self.replica.position();
        let mut partition = FetchPartition::default()
            .with_partition(0)
            // The controller refuses an epoch below that of the last record.
            .with_current_leader_epoch(self.leader_epoch.max(epoch))
            .with_fetch_offset(offset)
            .with_last_fetched_epoch(epoch)
            .with_partition_max_bytes(ANSWER_BYTES);
        if connection.version_of(ApiKey::Fetch)? >= WITH_DIRECTORY {
            partition = partition.with_replica_directory_id(self.identity.directory);
        }
        let replica = ReplicaState::default().with_replica_id(BrokerId(self.identity.node));
        let topic = FetchTopic::default().with_topic_id(METADATA_TOPIC).with_partitions(vec![partition]);
        Ok(FetchRequest::default()
            .with_cluster_id(Some(text(&self.identity.cluster_id)))
            .with_replica_state(replica.with_replica_epoch(-1))
            .with_max_wait_ms(WAIT_MS)
            .with_max_bytes(ANSWER_BYTES)
            .with_topics(vec![topic]))
    }

    async fn load_snapshot(&mut self, connection: &Connection, at: Position) -> Result<(), Interruption> {
        let mut snapshot = BytesMut::new();
        loop {
            let (piece, size) = self.snapshot_piece(connection, at, snapshot.len()).await?;
            snapshot.extend_from_slice(&piece);
            if usize::try_from(size).is_ok_and(|size| snapshot.len() >= size) {
                break;
            }
            if piece.is_empty() || snapshot.len() > SNAPSHOT_BYTES_MAX {
                return Err(Interruption::Incomplete("the rest of a snapshot"));
            }
        }
        tracing::debug!(offset = at.offset, bytes = snapshot.len(), "snapshot of the metadata log loaded");
        Ok(self.replica.load(&snapshot, at)?)
    }

    /// Requests a part of a snapshot. Returns it with the size of the whole snapshot.
    async fn snapshot_piece(
        &self,
        connection: &Connection,
        at: Position,
        position: usize,
    ) -> Result<(Bytes, i64), Interruption> {
        let id = SnapshotId::default().with_end_offset(at.offset).with_epoch(at.epoch);
        let partition = PartitionSnapshot::default()
            .with_current_leader_epoch(self.leader_epoch)
            .with_snapshot_id(id)
            .with_position(i64::try_from(position).unwrap_or(i64::MAX));
        let topic = TopicSnapshot::default()
            .with_name(TopicName(text(METADATA_NAME)))
            .with_partitions(vec![partition]);
        let request = FetchSnapshotRequest::default()
            .with_cluster_id(Some(text(&self.identity.cluster_id)))
            .with_replica_id(BrokerId(self.identity.node))
            .with_max_bytes(ANSWER_BYTES)
            .with_topics(vec![topic]);
        let answer = connection.call(&request).await?;
        let partition = answer.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let code = partition.as_ref().map_or(answer.error_code, |partition| partition.error_code);
        if code != 0 {
            return Err(Interruption::Refused(code));
        }
        let partition = partition.ok_or(Interruption::Incomplete("the snapshot"))?;
        Ok((partition.unaligned_records, partition.size))
    }

    fn publish(&mut self) {
        let changes = self.replica.changes();
        if self.published != Some(changes) {
            self.images.send_replace(Arc::new(self.replica.image().clone()));
            self.published = Some(changes);
        }
        // The image must be visible before the controller learns that this host has it.
        self.applied.store(self.replica.committed(), Ordering::Release);
    }
}

fn partition_of(answer: FetchResponse) -> Option<PartitionData> {
    answer.responses.into_iter().flat_map(|topic| topic.partitions).next()
}

pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
