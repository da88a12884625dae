//! Reads and sets the start offsets of share groups (KIP-932).

use std::sync::Arc;

use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::ApiKey;
use verbatim_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use verbatim_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use verbatim_protocol::messages::{
    AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, TopicName,
};
use verbatim_protocol::protocol::StrBytes;

use super::ask::NOT_ANSWERED;
use super::groups::{group_id, refuse, refuse_unless_absent};
use super::tries::Fault;
use super::{Cluster, ClusterError, GroupOffset, Partition, Topics};
use crate::BoxFuture;

impl Cluster {
    /// Returns the start offsets of a share group, without leader epochs and metadata.
    ///
    /// # Errors
    /// As [`Cluster::group_offsets`]. Without share groups, the cluster refuses with UNSUPPORTED_VERSION.
    pub fn share_offsets<'a>(
        &'a self,
        node: i32,
        group: &'a str,
    ) -> BoxFuture<'a, Result<Vec<GroupOffset>, ClusterError>> {
        Box::pin(async move {
            let what = "DescribeShareGroupOffsets";
            let asked = DescribeShareGroupOffsetsRequestGroup::default()
                .with_group_id(group_id(group))
                .with_topics(None);
            let request = &DescribeShareGroupOffsetsRequest::default().with_groups(vec![asked]);
            let ask = |_| async move {
                let response = self.coordinating(node).await?.describe_share_offsets(request).await;
                response.map_err(|error| fault(what, error))
            };
            let group = self.repeat(what.to_owned(), ask).await?.groups.pop();
            refuse_unless_absent(what, group.as_ref().map_or(NOT_ANSWERED, |group| group.error_code))?;
            let mut offsets = Vec::new();
            for topic in group.into_iter().flat_map(|group| group.topics) {
                for one in topic.partitions {
                    refuse(what, one.error_code)?;
                    let partition =
                        Partition { topic: topic.topic_name.to_string(), index: one.partition_index };
                    let offset = GroupOffset {
                        partition,
                        offset: one.start_offset,
                        leader_epoch: -1,
                        metadata: String::new(),
                    };
                    offsets.extend((offset.offset >= 0).then_some(offset));
                }
            }
            Ok(offsets)
        })
    }

    /// Sets the start offsets of a share group without members. Creates the group if necessary.
    ///
    /// # Errors
    /// As [`Cluster::share_offsets`], or the coordinator refuses one of the offsets.
    pub fn set_share_offsets<'a>(
        &'a self,
        node: i32,
        group: &'a str,
        offsets: &'a [GroupOffset],
    ) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            let what = "AlterShareGroupOffsets";
            let topic = |same: &[GroupOffset]| {
                let partition = |one: &GroupOffset| {
                    AlterShareGroupOffsetsRequestPartition::default()
                        .with_partition_index(one.partition.index)
                        .with_start_offset(one.offset)
                };
                let name = same.first().map(|one| one.partition.topic.clone()).unwrap_or_default();
                AlterShareGroupOffsetsRequestTopic::default()
                    .with_topic_name(TopicName(StrBytes::from_string(name)))
                    .with_partitions(same.iter().map(partition).collect())
            };
            let topics = offsets
                .chunk_by(|one, other| one.partition.topic == other.partition.topic)
                .map(topic)
                .collect();
            let request =
                &AlterShareGroupOffsetsRequest::default().with_group_id(group_id(group)).with_topics(topics);
            let ask = |_| async move {
                let connection = self.coordinating(node).await?;
                self.check_permit(ApiKey::OffsetCommit).await.map_err(Fault::Final)?;
                let response = connection.alter_share_offsets(request).await;
                response.map_err(|error| fault(what, error))
            };
            let response = self.repeat(what.to_owned(), ask).await?;
            let codes =
                response.responses.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code);
            [response.error_code].into_iter().chain(codes).try_for_each(|code| refuse(what, code))
        })
    }

    async fn coordinating(&self, node: i32) -> Result<Arc<Connection>, Fault> {
        if self.known().node(node).is_err() {
            self.ask_topics(Topics::Named(&[])).await?;
        }
        let link = self.known().node(node)?;
        Ok(link.connection(&self.inner).await?)
    }
}

fn fault(what: &str, error: ClientError) -> Fault {
    match error {
        ClientError::Refused { code } => Fault::of_code(what, code),
        error => error.into(),
    }
}
