//! Asks the single replicas of a copy. Each one has its own segments and its own cleaner.

use uuid::Uuid;
use verbatim_client::cluster::{Cluster, ClusterError, Partition};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::{FetchRequest, TopicName};

use super::SessionEnd;
use super::writer::Writer;
use crate::committed::{self, Batch};
use crate::mirror::partition_error::PartitionError;
use crate::mirror::target::of_target;
use crate::requests::{METADATA_FROM, metadata, text};

/// The first version of Fetch that followers answer to consumers (KIP-392).
const FETCH_FROM: i16 = 11;
/// Redpanda's followers answer only a consumer with a rack. No broker has this one, so that no leader refers to another replica.
const RACK: &str = "__verbatim_direct";

#[derive(Debug, Clone, Copy)]
pub(super) struct Replica {
    pub(super) node: i32,
    pub(super) is_in_sync: bool,
}

/// Returns the replicas of a partition.
pub(super) async fn of(target: &Cluster, copy: &Partition) -> Result<Vec<Replica>, PartitionError> {
    let request = metadata([copy.topic.as_str()]);
    let response = target.call_any("Metadata", METADATA_FROM, &request, |_| 0).await.map_err(of_target)?;
    let mut partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    let found = partitions.find(|one| one.partition_index == copy.index && !one.replica_nodes.is_empty());
    let found = found
        .ok_or_else(|| PartitionError::retriable(format!("target: the replicas of {copy} are unknown")))?;
    let all = found.replica_nodes.iter();
    Ok(all.map(|node| Replica { node: node.0, is_in_sync: found.isr_nodes.contains(node) }).collect())
}

/// Returns a replica's first batch from this offset on, or else the error code of its response, which may be 0.
pub(super) async fn fetch(
    target: &Cluster,
    node: i32,
    copy: &Partition,
    topic_id: Uuid,
    offset: i64,
) -> Result<Result<Batch, i16>, ClusterError> {
    let partition = FetchPartition::default()
        .with_partition(copy.index)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1);
    let topic = FetchTopic::default().with_topic(TopicName(text(&copy.topic))).with_topic_id(topic_id);
    let request = FetchRequest::default()
        .with_max_bytes(1)
        .with_rack_id(text(RACK))
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    let response = target.call_broker(node, "Fetch", FETCH_FROM, &request, |_| 0).await?;
    let Some(found) = response.responses.into_iter().flat_map(|topic| topic.partitions).next() else {
        return Ok(Err(ErrorCode::UnknownTopicOrPartition.number()));
    };
    let records = found.records.filter(|_| found.error_code == 0).unwrap_or_default();
    Ok(committed::batches(&records, &[]).pop_front().ok_or(found.error_code))
}

impl Writer<'_> {
    pub(super) async fn replicas(&self) -> Result<Vec<Replica>, PartitionError> {
        of(&self.task.context.target, &self.task.copy).await
    }

    /// Returns the first batch from this offset on, if a replica answers and has one.
    pub(super) async fn batch_at(&self, node: i32, offset: i64) -> Result<Option<Batch>, SessionEnd> {
        Ok(self.fetch_at(node, offset).await?.and_then(Result::ok))
    }

    /// Returns true if a replica answers, and its log ends at this offset or later.
    ///
    /// Its records do not tell: a follower that has truncated its log learns the high watermark only from the next write.
    pub(super) async fn reaches(&self, node: i32, end: i64) -> Result<bool, SessionEnd> {
        Ok(matches!(self.fetch_at(node, end).await?, Some(Ok(_) | Err(0))))
    }

    async fn fetch_at(&self, node: i32, offset: i64) -> Result<Option<Result<Batch, i16>>, SessionEnd> {
        let target = &self.task.context.target;
        let topic_id = self.configured.claim.topic_id;
        self.answer(fetch(target, node, &self.task.copy, topic_id, offset)).await
    }

    /// Returns true if a broker answers, and knows this config of the topic.
    pub(super) async fn has_config(
        &self,
        node: i32,
        (name, value): (&str, &str),
    ) -> Result<bool, SessionEnd> {
        Ok(self.config_at(node, name).await?.as_deref() == Some(value))
    }

    /// Returns a config of the topic, if a broker answers.
    pub(super) async fn config_at(&self, node: i32, name: &str) -> Result<Option<String>, SessionEnd> {
        let topics = [self.task.copy.topic.as_str()];
        let all = self.answer(self.task.context.target.settings(Some(node), &topics)).await?;
        Ok(all
            .unwrap_or_default()
            .values()
            .flatten()
            .find_map(|configs| configs.value(name))
            .map(str::to_owned))
    }

    async fn answer<T>(
        &self,
        asked: impl Future<Output = Result<T, ClusterError>>,
    ) -> Result<Option<T>, SessionEnd> {
        match self.task.stop.run_until_cancelled(asked).await.ok_or(SessionEnd::Done)? {
            Err(error) if error.is_temporary() => Ok(None),
            response => Ok(Some(response.map_err(of_target)?)),
        }
    }
}
