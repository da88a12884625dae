//! Follows the metadata log of the active controller, as an observer.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use uuid::Uuid;
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::ApiKey;
use verbatim_protocol::error::{ErrorCode, describe};
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use verbatim_protocol::messages::fetch_response::PartitionData;
use verbatim_protocol::messages::fetch_snapshot_request::{PartitionSnapshot, SnapshotId, TopicSnapshot};
use verbatim_protocol::messages::{BrokerId, FetchRequest, FetchResponse, FetchSnapshotRequest, TopicName};

use super::controllers::Controllers;
use super::errors::Setback;
use super::replica::{Position, ReplayError, Replica};
use super::{JoinError, is_passing, quorum, text};
use crate::Image;
use crate::image::Quorum;

/// The id of the topic that contains the metadata log.
const METADATA_TOPIC: Uuid = Uuid::from_u128(1);
/// The name of the same topic.
const METADATA_NAME: &str = "__cluster_metadata";
/// The maximum size of a response in bytes.
const RESPONSE_BYTES: i32 = 8 << 20;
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
    /// The controller names another one as the active one.
    #[error("it is a standby of {0}")]
    Standby(String),
    /// The response lacks an expected part.
    #[error("the controller's response lacks {0}")]
    Incomplete(&'static str),
    /// The log cannot be applied.
    #[error(transparent)]
    Replay(#[from] ReplayError),
}

impl Interruption {
    /// Returns true if a later attempt can succeed with the same settings.
    fn can_pass(&self) -> bool {
        match self {
            Self::Client(error) => is_passing(error),
            Self::Refused(code) => !matches!(
                ErrorCode::from_number(*code),
                Some(ErrorCode::ClusterAuthorizationFailed | ErrorCode::InconsistentClusterId)
            ),
            Self::Standby(_) | Self::Incomplete(_) => true,
            Self::Replay(error) => matches!(error, ReplayError::Garbled { .. }),
        }
    }

    /// Returns true if no controller's log can ever be applied.
    fn is_fatal(&self) -> bool {
        matches!(self, Self::Replay(_)) && !self.can_pass()
    }
}

/// The controllers that were asked in vain for their log, each with the reason.
#[derive(Debug, Default)]
pub(super) struct Failures(Vec<(String, Interruption)>);

impl From<Failures> for Setback {
    fn from(Failures(mut failures): Failures) -> Self {
        failures.sort_by_key(|(_, reason)| reason.can_pass());
        let Some(((address, first), others)) = failures.split_first() else {
            return JoinError::ControllersUnknown.into();
        };
        let mut problems = vec![match first {
            Interruption::Client(ClientError::Denied { .. } | ClientError::Closed { .. }) => {
                format!("{first} (--controllers-config sets the login at controllers)")
            }
            _ => first.to_string(),
        }];
        problems.extend(others.iter().map(|(address, reason)| format!("controller {address}: {reason}")));
        Self::new(
            first.can_pass(),
            JoinError::Metadata { address: address.clone(), problem: problems.join("; ") },
        )
    }
}

/// The progress of this host in the log.
#[derive(Debug)]
pub(super) struct Progress {
    /// The end of the applied metadata.
    applied: AtomicI64,
    moments: Mutex<Moments>,
}

/// The last moments at which the metadata was confirmed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moments {
    /// The active controller had nothing newer.
    pub(super) complete: Instant,
    /// No controller answered, and stock brokers had nothing newer.
    pub(super) shared: Instant,
}

impl Progress {
    /// Returns the offset of the last applied record.
    pub(super) fn last_offset(&self) -> i64 {
        self.applied.load(Ordering::Acquire).saturating_sub(1)
    }

    pub(super) fn moments(&self) -> MutexGuard<'_, Moments> {
        self.moments.lock()
    }
}

/// The address of the active controller, and a connection to it.
pub(super) type Active = (String, Connection);

/// Follows the metadata log and publishes each change.
pub(super) struct Follower {
    identity: Identity,
    /// The node id in requests. It is -1 until the host is admitted, because the configured one could be that of a voter.
    replica_id: i32,
    controllers: Arc<Controllers>,
    replica: Replica,
    /// The epoch of the active controller, as far as it is known.
    leader_epoch: i32,
    /// The changes of the replica that have been published.
    published: Option<u64>,
    /// The voters whose addresses have been adopted.
    quorum: Arc<Quorum>,
    pub(super) images: watch::Sender<Arc<Image>>,
    pub(super) progress: Arc<Progress>,
}

impl Follower {
    pub(super) fn new(identity: Identity, controllers: Arc<Controllers>) -> Self {
        let now = Instant::now();
        let moments = Mutex::new(Moments { complete: now, shared: now });
        Self {
            identity,
            replica_id: -1,
            controllers,
            replica: Replica::default(),
            leader_epoch: 0,
            published: None,
            quorum: Arc::default(),
            images: watch::Sender::default(),
            progress: Arc::new(Progress { applied: AtomicI64::new(0), moments }),
        }
    }

    /// Asks each controller in turn, and follows the log of the active one until it has caught up.
    pub(super) async fn catch_up(&mut self) -> Result<Active, Failures> {
        let mut candidates = VecDeque::from(self.controllers.candidates());
        let mut failures = Failures::default();
        while let Some(address) = candidates.pop_front() {
            if failures.0.iter().any(|(asked, _)| *asked == address) {
                continue;
            }
            let interruption = match self.catch_up_with(&address).await {
                Ok(connection) => return Ok((address, connection)),
                Err(interruption) => interruption,
            };
            match &interruption {
                Interruption::Standby(active) => candidates.push_front(active.clone()),
                fatal if fatal.is_fatal() => candidates.clear(),
                _ => {}
            }
            failures.0.push((address, interruption));
        }
        Err(failures)
    }

    async fn catch_up_with(&mut self, address: &str) -> Result<Connection, Interruption> {
        let (connection, mut end) = self.first_step(address).await?;
        loop {
            if let Some(end) = end {
                self.controllers.set_active(address.to_owned());
                if self.replica.committed() >= end {
                    return Ok(connection);
                }
            }
            end = self.step(&connection).await?;
        }
    }

    /// Connects and fetches once. A controller that requires a login closes each connection then, but one that stops only the first.
    async fn first_step(&mut self, address: &str) -> Result<(Connection, Option<i64>), Interruption> {
        for _ in 0..2 {
            let connection = self.controllers.connect_to(address).await?;
            match self.step(&connection).await {
                Err(Interruption::Client(ClientError::Closed { .. })) => {}
                end => return Ok((connection, end?)),
            }
        }
        let problem = format!("{address} closes each connection instead of sending its log");
        Err(ClientError::Denied { problem, remedy: "it probably requires SASL".to_owned() }.into())
    }

    /// Follows the log until it cannot be applied, and returns the reason.
    pub(super) async fn run(mut self, active: Active) -> Interruption {
        self.replica_id = self.identity.node;
        let mut found = Ok(active);
        let mut reported = false;
        loop {
            let Failures(mut failures) = match found {
                Ok(active) => {
                    if std::mem::take(&mut reported) {
                        tracing::info!(controller = active.0, "the host follows the metadata log again");
                    }
                    let interruption = self.follow(&active).await;
                    Failures(vec![(active.0, interruption)])
                }
                Err(failures) => failures,
            };
            match failures.pop() {
                Some((_, error)) if error.is_fatal() => return error,
                Some((controller, error)) if !std::mem::replace(&mut reported, true) => {
                    tracing::warn!(controller, %error, "the metadata log cannot be followed at the moment");
                }
                _ => {}
            }
            tokio::time::sleep(PAUSE).await;
            found = self.catch_up().await;
        }
    }

    async fn follow(&mut self, (address, connection): &Active) -> Interruption {
        while self.controllers.active() == *address {
            if let Err(interruption) = self.step(connection).await {
                self.controllers.give_up(address);
                return interruption;
            }
        }
        Interruption::Refused(ErrorCode::NotController.number())
    }

    /// Fetches once. Returns the controller's high watermark if the response contains it.
    async fn step(&mut self, connection: &Connection) -> Result<Option<i64>, Interruption> {
        let asked = Instant::now();
        let response = connection.call(&self.request(connection)?).await?;
        if response.error_code != 0 {
            return Err(Interruption::Refused(response.error_code));
        }
        let endpoints = response.node_endpoints.clone();
        let partition = partition_of(response).ok_or(Interruption::Incomplete("the metadata partition"))?;
        if partition.snapshot_id.end_offset >= 0 {
            let offset = partition.snapshot_id.end_offset;
            let epoch = partition.snapshot_id.epoch;
            self.load_snapshot(connection, Position { offset, epoch }).await?;
            self.publish();
            return Ok(None);
        }
        if partition.error_code != 0 {
            let leader = partition.current_leader;
            // The active controller also refuses a request with another epoch than its own.
            if leader.leader_id.0 >= 0 && leader.leader_epoch != self.leader_epoch {
                self.leader_epoch = leader.leader_epoch;
                return Ok(None);
            }
            // Before Kafka 3.9, a standby names no address.
            let active = endpoints.iter().find(|node| node.node_id == leader.leader_id);
            return Err(active.map_or(Interruption::Refused(partition.error_code), |node| {
                Interruption::Standby(format!("{}:{}", node.host.as_str(), node.port))
            }));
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
            // The image has been published before.
            self.progress.moments().complete = asked;
            self.follow_voters();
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
            .with_partition_max_bytes(RESPONSE_BYTES);
        if connection.version_of(ApiKey::Fetch)? >= WITH_DIRECTORY {
            partition = partition.with_replica_directory_id(self.identity.directory);
        }
        let replica = ReplicaState::default().with_replica_id(BrokerId(self.replica_id));
        let topic = FetchTopic::default().with_topic_id(METADATA_TOPIC).with_partitions(vec![partition]);
        Ok(FetchRequest::default()
            .with_cluster_id(Some(text(&self.identity.cluster_id)))
            .with_replica_state(replica.with_replica_epoch(-1))
            .with_max_wait_ms(WAIT_MS)
            .with_max_bytes(RESPONSE_BYTES)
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
            .with_replica_id(BrokerId(self.replica_id))
            .with_max_bytes(RESPONSE_BYTES)
            .with_topics(vec![topic]);
        let response = connection.call(&request).await?;
        let partition = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let code = partition.as_ref().map_or(response.error_code, |partition| partition.error_code);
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
        self.progress.applied.store(self.replica.committed(), Ordering::Release);
    }

    /// Adopts the addresses of the voters if they have changed.
    fn follow_voters(&mut self) {
        let quorum = &self.replica.image().quorum;
        if quorum.voters.is_empty() || Arc::ptr_eq(quorum, &self.quorum) {
            return;
        }
        self.quorum = Arc::clone(quorum);
        let address = |listeners: &Vec<_>| quorum::address(listeners, &self.controllers.listener);
        let voters: Vec<String> = quorum.voters.iter().filter_map(address).collect();
        tracing::info!(voters = voters.join(","), "the metadata log names the controllers");
        self.controllers.replace(voters);
    }
}

fn partition_of(response: FetchResponse) -> Option<PartitionData> {
    response.responses.into_iter().flat_map(|topic| topic.partitions).next()
}
