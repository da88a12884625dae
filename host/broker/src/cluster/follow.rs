//! Follows the leaders of copies that other brokers lead at the moment.
//!
//! A stock broker takes over when this host stops. After its return, the host fetches what it lacks, joins the in-sync replicas
//! and asks the controller for the leadership, because only a host accepts writes of a mirror.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::task::JoinSet;
use verbatim_metadata::Image;
use verbatim_wire::client::Connection;
use verbatim_wire::error::{ErrorCode, describe};
use verbatim_wire::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use verbatim_wire::messages::fetch_response::PartitionData;
use verbatim_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_wire::messages::{BrokerId, FetchRequest, ListOffsetsRequest, TopicName};
use verbatim_wire::protocol::StrBytes;

use super::peers::failed;
use super::{Cluster, Stage};
use crate::catalogue::{Catalogue, PartitionId, Topic};
use crate::errors::ApiError;
use crate::partition::{Boundary, Partitions, Replicated, Skipped};

/// The maximum size of an answer in bytes.
const ANSWER_BYTES: i32 = 16 << 20;
/// The maximum size of a partition's records in an answer.
const PARTITION_BYTES: i32 = 1 << 20;
/// The time for which a leader waits for new records.
const WAIT_MS: i32 = 500;
/// The pause after an error, or while there is nothing to follow.
const PAUSE: Duration = Duration::from_millis(200);
/// The interval between two searches for new leaders without a change of the metadata.
const INTERVAL: Duration = Duration::from_secs(1);
/// The timestamp that stands for the log start in ListOffsets.
const EARLIEST: i64 = -2;

/// Fetches records from the leaders of this host's partitions.
pub(crate) struct Follower {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) catalogue: Arc<Catalogue>,
    pub(crate) partitions: Arc<Partitions>,
    /// The partitions that other brokers lead, as of the last change of the metadata.
    followed: ArcSwap<ByLeader>,
    /// The positions behind the ends of this host's logs, by partition and leader epoch.
    skipped: Mutex<BTreeMap<(PartitionId, i32), Skipped>>,
}

/// Partitions that other brokers lead, by leader.
type ByLeader = BTreeMap<i32, BTreeMap<PartitionId, Followed>>;

/// A partition that another broker leads.
struct Followed {
    topic: Arc<Topic>,
    id: PartitionId,
    leader_epoch: i32,
}

impl Follower {
    pub(crate) fn new(cluster: Arc<Cluster>, catalogue: Arc<Catalogue>, partitions: Arc<Partitions>) -> Self {
        Self { cluster, catalogue, partitions, followed: ArcSwap::default(), skipped: Mutex::default() }
    }

    fn skipped(&self) -> MutexGuard<'_, BTreeMap<(PartitionId, i32), Skipped>> {
        self.skipped.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Follows all leaders until the task is cancelled, each with its own connection.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::join!(self.follow_all(), self.partitions.watch_disk());
    }

    async fn follow_all(self: &Arc<Self>) {
        let mut images = self.cluster.member.images();
        let mut leaders: BTreeMap<i32, JoinSet<()>> = BTreeMap::new();
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            let followed = Arc::new(self.followed(&image));
            self.followed.store(Arc::clone(&followed));
            leaders.retain(|leader, _| followed.contains_key(leader));
            for leader in followed.keys() {
                let leader = *leader;
                leaders.entry(leader).or_insert_with(|| {
                    let follower = Arc::clone(self);
                    let mut task = JoinSet::new();
                    task.spawn(async move { follower.follow(leader).await });
                    task
                });
            }
            // A lost copy is created again after the change that revealed it.
            if let Ok(Err(_)) = tokio::time::timeout(INTERVAL, images.changed()).await {
                return;
            }
        }
    }

    /// Returns the partitions of this host that other brokers lead.
    fn followed(&self, image: &Image) -> ByLeader {
        let (node, snapshot) = (self.cluster.member.node(), self.catalogue.snapshot());
        let mut followed = ByLeader::new();
        for (topic, index, partition) in image.partitions_of(node) {
            let Some(own) = snapshot.topic_by_id(topic.id) else { continue };
            if partition.leader < 0 || partition.leader == node {
                continue;
            }
            // This host cannot lead the partition again without having followed.
            self.cluster.touched(topic.id);
            let id = PartitionId { topic: topic.id, index: u32::try_from(index).unwrap_or(u32::MAX) };
            let leader_epoch = partition.leader_epoch;
            let one = Followed { topic: Arc::clone(own), id, leader_epoch };
            followed.entry(partition.leader).or_default().insert(id, one);
        }
        followed
    }

    /// Follows one leader.
    async fn follow(&self, leader: i32) {
        let mut connection = None;
        let mut reported = false;
        loop {
            let followed = self.followed.load_full();
            // The task ends soon if there is nothing to follow any more.
            let Some(followed) = followed.get(&leader) else {
                tokio::time::sleep(PAUSE).await;
                continue;
            };
            match self.fetch(leader, &mut connection, followed).await {
                Ok(()) => reported = false,
                Err(error) => {
                    connection = None;
                    if !std::mem::replace(&mut reported, true) {
                        tracing::warn!(leader, %error, "copies cannot be fetched from their leader at the moment");
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    async fn fetch(
        &self,
        leader: i32,
        connection: &mut Option<Connection>,
        followed: &BTreeMap<PartitionId, Followed>,
    ) -> Result<(), ApiError> {
        let request = self.request(followed);
        if request.topics.is_empty() {
            tokio::time::sleep(PAUSE).await;
            return Ok(());
        }
        let connection = match connection {
            Some(open) => open,
            None => connection.insert(self.cluster.peers.connect(leader).await?),
        };
        let answer = connection.call(&request).await.map_err(|error| failed(&error))?;
        if answer.error_code != 0 {
            return Err(refused(answer.error_code));
        }
        let mut waits = false;
        for topic in answer.responses {
            for data in topic.partitions {
                let index = u32::try_from(data.partition_index).unwrap_or(u32::MAX);
                let id = PartitionId { topic: topic.topic_id, index };
                let Some(one) = followed.get(&id) else { continue };
                waits |= self.take(connection, one, data).await?;
            }
        }
        if waits || self.partitions.is_disk_full() {
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    fn request(&self, followed: &BTreeMap<PartitionId, Followed>) -> FetchRequest {
        let mut topics: Vec<FetchTopic> = Vec::new();
        for one in followed.values() {
            if !self.cluster.is_for_hosts(one.id.topic) {
                continue;
            }
            let Ok(reader) = self.partitions.opened(&one.topic, one.id.index) else { continue };
            let view = reader.view();
            if view.offline.is_some() {
                continue;
            }
            let skipped = self.skipped().get(&(one.id, one.leader_epoch)).copied();
            let Skipped { offset, epoch } = Skipped::next(&view, skipped);
            let partition = FetchPartition::default()
                .with_partition(i32::try_from(one.id.index).unwrap_or(i32::MAX))
                .with_current_leader_epoch(one.leader_epoch)
                .with_fetch_offset(offset)
                .with_last_fetched_epoch(epoch)
                .with_log_start_offset(view.start)
                .with_partition_max_bytes(PARTITION_BYTES);
            match topics.last_mut().filter(|topic| topic.topic_id == one.id.topic) {
                Some(topic) => topic.partitions.push(partition),
                None => {
                    let topic = FetchTopic::default().with_topic_id(one.id.topic);
                    topics.push(topic.with_partitions(vec![partition]));
                }
            }
        }
        let member = &self.cluster.member;
        let replica = ReplicaState::default()
            .with_replica_id(BrokerId(member.node()))
            .with_replica_epoch(member.session().epoch);
        FetchRequest::default()
            .with_replica_state(replica)
            .with_max_wait_ms(WAIT_MS)
            .with_min_bytes(1)
            .with_max_bytes(ANSWER_BYTES)
            .with_topics(topics)
    }

    /// Returns which batches belong to the copy, or `None` if the topic now belongs to the stock brokers.
    fn boundary(&self, one: &Followed) -> Option<Boundary> {
        let (epoch, stage) =
            self.cluster.records.get(one.id.topic, |copy| (copy.epoch_boundary, copy.stage()))?;
        (stage < Some(Stage::Released)).then_some(Boundary { epoch, is_sealed: stage.is_some() })
    }

    /// Applies a leader's answer for one partition. Returns true if the leader cannot answer yet, or the answer cannot be stored.
    async fn take(
        &self,
        connection: &Connection,
        one: &Followed,
        data: PartitionData,
    ) -> Result<bool, ApiError> {
        let Some(boundary) = self.boundary(one) else { return Ok(false) };
        let replicated = match ErrorCode::from_number(data.error_code) {
            Some(ErrorCode::None) if data.diverging_epoch.end_offset >= 0 => {
                let (epoch, end) = (data.diverging_epoch.epoch, data.diverging_epoch.end_offset);
                Replicated::Diverging { epoch, end, start: data.log_start_offset }
            }
            Some(ErrorCode::None) => Replicated::Records {
                records: data.records.unwrap_or_default(),
                high_watermark: data.high_watermark,
                start: data.log_start_offset,
                boundary,
            },
            Some(ErrorCode::OffsetOutOfRange) => match log_start(connection, one).await? {
                Some(start) => Replicated::Restart(start),
                None => return Ok(true),
            },
            // The metadata of one side is older.
            _ => return Ok(true),
        };
        let (id, epoch, appender) = (one.id, one.leader_epoch, self.partitions.appender(one.id));
        let keeps = matches!(replicated, Replicated::Records { .. });
        // The worker has logged an error, which must not hold back the other partitions of the answer.
        let Ok(skipped) = appender.call(move |worker| worker.replicate(id, epoch, replicated)).await? else {
            return Ok(true);
        };
        let key = (id, epoch);
        match skipped {
            Some(skipped) => {
                // Another host may have raised the boundary for these records, or promoted the copy.
                self.cluster.refresh().await?;
                if self.boundary(one) != Some(boundary) {
                    return Ok(false);
                }
                let (topic, offset) = (&one.topic.name, skipped.offset);
                tracing::warn!(
                    topic,
                    partition = id.index,
                    offset,
                    "records that a stock broker has accepted do not belong to the copy; they are removed when this host leads again"
                );
                self.skipped().insert(key, skipped);
            }
            None if !keeps => drop(self.skipped().remove(&key)),
            None => {}
        }
        Ok(false)
    }
}

/// Asks the leader for the start of its log. Returns `None` if it cannot answer yet.
async fn log_start(connection: &Connection, one: &Followed) -> Result<Option<i64>, ApiError> {
    let partition = ListOffsetsPartition::default()
        .with_partition_index(i32::try_from(one.id.index).unwrap_or(i32::MAX))
        .with_current_leader_epoch(one.leader_epoch)
        .with_timestamp(EARLIEST);
    let name = TopicName(StrBytes::from_string(one.topic.name.clone()));
    let topic = ListOffsetsTopic::default().with_name(name).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let answer = connection.call(&request).await.map_err(|error| failed(&error))?;
    let partition = answer.topics.iter().flat_map(|topic| &topic.partitions).next();
    Ok(partition.filter(|partition| partition.error_code == 0).map(|partition| partition.offset))
}

fn refused(code: i16) -> ApiError {
    let known = ErrorCode::from_number(code).unwrap_or(ErrorCode::UnknownServerError);
    ApiError::new(known, format!("the leader refuses the request: {}", describe(code)))
}
