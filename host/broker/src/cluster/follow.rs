//! Follows the leaders of copies that other brokers lead at the moment.
//!
//! A stock broker takes over when this host stops. After its return, the host fetches what it lacks, joins the in-sync replicas
//! and asks the controller for the leadership, because only a host accepts writes of a mirror.

mod fetcher;
mod schedule;
mod segments;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::task::JoinSet;
use verbatim_metadata::Image;
use verbatim_protocol::error::{ErrorCode, describe};
use verbatim_protocol::messages::fetch_response::PartitionData;
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::{BrokerId, ListOffsetsRequest, TopicName};
use verbatim_protocol::protocol::StrBytes;

use self::fetcher::Fetcher;
use super::{Cluster, Stage};
use crate::catalogue::{Catalogue, PartitionId, Topic};
use crate::errors::ApiError;
use crate::partition::{Boundary, Partitions, Replicated, Skipped, Worker};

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
}

/// Partitions that other brokers lead, by leader.
type ByLeader = BTreeMap<i32, BTreeMap<PartitionId, Followed>>;

/// A partition that another broker leads.
#[derive(Clone)]
struct Followed {
    topic: Arc<Topic>,
    id: PartitionId,
    leader_epoch: i32,
}

impl Follower {
    pub(crate) fn new(cluster: Arc<Cluster>, catalogue: Arc<Catalogue>, partitions: Arc<Partitions>) -> Self {
        Self { cluster, catalogue, partitions, followed: ArcSwap::default() }
    }

    /// Follows all leaders until the task is cancelled, each with its own connection. Also observes the disk and the segment
    /// sizes of followers.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::join!(
            self.follow_all(),
            self.partitions.watch_disk(),
            segments::run(&self.cluster, &self.catalogue, &self.partitions)
        );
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
                    task.spawn(Fetcher::new(follower, leader).run());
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
        let node = self.cluster.member.node();
        let snapshot = self.catalogue.snapshot();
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

    /// Returns which batches belong to the copy, or `None` if the topic now belongs to the stock brokers.
    fn boundary(&self, one: &Followed) -> Option<Boundary> {
        let (epoch, stage) =
            self.cluster.records.get(one.id.topic, |copy| (copy.epoch_boundary, copy.stage()))?;
        (stage < Some(Stage::Released)).then_some(Boundary { epoch, is_sealed: stage.is_some() })
    }

    /// Applies a leader's response for one partition. `skipped` is the position behind the end of the log from which this host has fetched,
    /// and `asked` that of its request. Returns the next value of `skipped`.
    ///
    /// # Errors
    /// Fails if the leader cannot answer yet, or the response cannot be stored.
    async fn take(
        &self,
        leader: i32,
        one: &Followed,
        (asked, skipped): (Skipped, Option<Skipped>),
        data: PartitionData,
    ) -> Result<Option<Skipped>, ApiError> {
        let Some(boundary) = self.boundary(one) else { return Ok(skipped) };
        let is_full = self.partitions.is_disk_full();
        let start = data.log_start_offset;
        let diverging = data.diverging_epoch;
        let replicated = match ErrorCode::from_number(data.error_code) {
            // A truncation that fails halfway would take the partition offline.
            Some(ErrorCode::None) if diverging.end_offset >= 0 && is_full => return Ok(skipped),
            Some(ErrorCode::None) if diverging.end_offset >= 0 => {
                Replicated::Diverging { epoch: diverging.epoch, end: diverging.end_offset, start }
            }
            Some(ErrorCode::None) => {
                // Following the leader's start may still free some space.
                let records = data.records.filter(|_| !is_full).unwrap_or_default();
                Replicated::Records { records, high_watermark: data.high_watermark, start, boundary }
            }
            Some(ErrorCode::OffsetOutOfRange) => Replicated::Restart(self.log_start(leader, one).await?),
            _ => return Err(refused(data.error_code)),
        };
        let id = one.id;
        let epoch = one.leader_epoch;
        let kept = skipped.filter(|_| matches!(replicated, Replicated::Records { .. }));
        let replicate = move |worker: &mut Worker| {
            // The response of the previous leader may have changed the log since the request.
            let position = worker.partitions.get(&id).map(|own| Skipped::next(&own.log().view(), skipped));
            if position == Some(asked) { worker.replicate(id, epoch, replicated) } else { Ok(None) }
        };
        let Some(found) = self.partitions.appender(id).call(replicate).await?? else { return Ok(kept) };
        // Another host may have raised the boundary for these records, or promoted the copy.
        self.cluster.refresh().await?;
        if self.boundary(one) != Some(boundary) {
            return Ok(kept);
        }
        tracing::warn!(
            topic = one.topic.name,
            partition = id.index,
            offset = found.offset,
            "records that a stock broker has accepted do not belong to the copy; they are removed when this host leads again"
        );
        Ok(Some(found))
    }

    /// Asks the leader for the start of its log. On the connection for fetches, the request would wait for them.
    async fn log_start(&self, leader: i32, one: &Followed) -> Result<i64, ApiError> {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(i32::try_from(one.id.index).unwrap_or(i32::MAX))
            .with_current_leader_epoch(one.leader_epoch)
            .with_timestamp(EARLIEST);
        let name = TopicName(StrBytes::from_string(one.topic.name.clone()));
        let topic = ListOffsetsTopic::default().with_name(name).with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        let response = self.cluster.peers.ask(leader, &request).await?;
        match response.topics.iter().flat_map(|topic| &topic.partitions).next() {
            Some(partition) if partition.error_code == 0 => Ok(partition.offset),
            other => Err(refused(other.map_or(-1, |partition| partition.error_code))),
        }
    }
}

fn refused(code: i16) -> ApiError {
    let known = ErrorCode::from_number(code).unwrap_or(ErrorCode::UnknownServerError);
    ApiError::new(known, format!("the leader refuses the request: {}", describe(code)))
}
