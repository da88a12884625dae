//! Asks the single replicas of a copy. Each one has its own segments and its own cleaner.

use verbatim_client::cluster::ClusterError;
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{FetchRequest, MetadataRequest, TopicName};

use super::Break;
use super::writer::Writer;
use crate::committed::{self, Batch};
use crate::mirror::partition_error::PartitionError;
use crate::mirror::target::of_target;
use crate::requests::text;

/// The first version of Fetch that followers answer to consumers (KIP-392).
const FETCH_FROM: i16 = 11;
/// The first version of Metadata that can forbid the creation of topics.
const METADATA_FROM: i16 = 4;

#[derive(Debug, Clone, Copy)]
pub(super) struct Replica {
    pub(super) node: i32,
    pub(super) is_in_sync: bool,
}

impl Writer<'_> {
    pub(super) async fn replicas(&self) -> Result<Vec<Replica>, PartitionError> {
        let copy = &self.task.copy;
        let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(&copy.topic))));
        let request =
            MetadataRequest::default().with_allow_auto_topic_creation(false).with_topics(Some(vec![topic]));
        let response = self
            .task
            .context
            .target
            .call_any("Metadata", METADATA_FROM, &request, |_| 0)
            .await
            .map_err(of_target)?;
        let mut partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
        let found = partitions.find(|one| one.partition_index == copy.index && !one.replica_nodes.is_empty());
        let found = found.ok_or_else(|| {
            PartitionError::Retriable(format!("target: the replicas of {copy} are unknown").into())
        })?;
        let all = found.replica_nodes.iter();
        Ok(all.map(|node| Replica { node: node.0, is_in_sync: found.isr_nodes.contains(node) }).collect())
    }

    /// Returns the first batch from this offset on, if a replica answers and has one.
    pub(super) async fn batch_at(&self, node: i32, offset: i64) -> Result<Option<Batch>, Break> {
        let copy = &self.task.copy;
        let partition = FetchPartition::default()
            .with_partition(copy.index)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(1);
        let topic = FetchTopic::default()
            .with_topic(TopicName(text(&copy.topic)))
            .with_topic_id(self.held.claim.topic_id);
        let request = FetchRequest::default()
            .with_max_bytes(1)
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let asked = self.task.context.target.call_broker(node, "Fetch", FETCH_FROM, &request, |_| 0);
        let topics = self.answer(asked).await?.into_iter().flat_map(|response| response.responses);
        let found = topics.flat_map(|topic| topic.partitions).find(|one| one.error_code == 0);
        Ok(found.and_then(|one| committed::batches(&one.records?, &[]).pop_front()))
    }

    /// Returns true if a broker answers, and knows this config of the topic.
    pub(super) async fn has_config(&self, node: i32, (name, value): (&str, &str)) -> Result<bool, Break> {
        let topics = [self.task.copy.topic.as_str()];
        let all = self.answer(self.task.context.target.settings(Some(node), &topics)).await?;
        Ok(all.unwrap_or_default().values().flatten().any(|configs| configs.value(name) == Some(value)))
    }

    async fn answer<T>(
        &self,
        asked: impl Future<Output = Result<T, ClusterError>>,
    ) -> Result<Option<T>, Break> {
        match self.task.stop.run_until_cancelled(asked).await.ok_or(Break::Done)? {
            Err(error) if error.is_temporary() => Ok(None),
            response => Ok(Some(response.map_err(of_target)?)),
        }
    }
}
