//! Finds the permissions that a user lacks at the target, without changing anything. A broker checks the permission of a request
//! before it finds that its topic or partition does not exist.

use bytes::Bytes;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_wire::error::ErrorCode;
use verbatim_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use verbatim_wire::messages::describe_producers_request::TopicRequest;
use verbatim_wire::messages::{
    DeleteRecordsRequest, DescribeProducersRequest, GroupId, HeartbeatRequest, TopicName,
};

use super::STATE_TOPIC;
use super::claims::Claims;
use super::held::CLEANUP_POLICY;
use crate::cluster::{ClusterError, Partition};
use crate::requests::{self, text};

/// An operation on a topic, as ACLs name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Create,
    Read,
    Write,
    Delete,
    Alter,
    DescribeConfigs,
    AlterConfigs,
}

impl Operation {
    /// Returns what a copy lacks without this permission, or `None` if it is not possible.
    pub(crate) const fn consequence(self) -> Option<&'static str> {
        match self {
            Self::Delete => Some("the copy cannot follow the source's log start offset"),
            Self::Alter => Some("partitions cannot be added"),
            Self::AlterConfigs => {
                Some("the copy has its final settings from the start, including its retention")
            }
            Self::Create | Self::Read | Self::Write | Self::DescribeConfigs => None,
        }
    }
}

/// Returns the operations on a topic that the target denies. Create is among them only if the topic is `to_create`.
pub(crate) async fn denied(
    claims: &Claims,
    topic: &str,
    to_create: bool,
) -> Result<Vec<Operation>, ClusterError> {
    let (cluster, name) = (&claims.cluster, TopicName(text(topic)));
    let nowhere = Partition { topic: topic.to_owned(), index: i32::MAX };
    let batch = Bytes::from(BatchBuilder::new(0).record(NewRecord::new(0, 0)).build().unwrap_or_default());
    let connection =
        cluster.connect_to(cluster.brokers().await?.first().map_or(-1, |broker| broker.id)).await?;
    let version = requests::produce_version(&connection).map_err(ClusterError::Unsupported)?;
    let write = connection.send(version, &requests::produce([(&nowhere, batch)])).await.unwrap_or_default();
    let asked = TopicRequest::default().with_name(name.clone()).with_partition_indexes(vec![nowhere.index]);
    let read = cluster
        .call_any(
            "DescribeProducers",
            0,
            &DescribeProducersRequest::default().with_topics(vec![asked]),
            |_| 0,
        )
        .await;
    let asked = vec![DeleteRecordsPartition::default().with_partition_index(nowhere.index)];
    let asked = DeleteRecordsTopic::default().with_name(name).with_partitions(asked);
    let delete = cluster
        .call_any("DeleteRecords", 0, &DeleteRecordsRequest::default().with_topics(vec![asked]), |_| 0)
        .await;
    let alter = requests::create_partitions(topic, 1).with_validate_only(true);
    let alter = cluster.call_controller("CreatePartitions", 0, &alter, |_| 0).await;
    let create = claims.create(vec![requests::topic(topic, 1, None, [])], true).await;
    let change = claims.alter(topic, &[(CLEANUP_POLICY.to_owned(), None)], true).await;
    let is_denied = |code: i16| code == ErrorCode::TopicAuthorizationFailed.number();
    let found = [
        (
            Operation::Create,
            to_create && create.iter().any(|one| one.as_ref().is_err_and(|denied| denied.is_unauthorized())),
        ),
        (
            Operation::Read,
            read.iter()
                .flat_map(|one| &one.topics)
                .flat_map(|one| &one.partitions)
                .any(|one| is_denied(one.error_code)),
        ),
        (
            Operation::Write,
            write
                .responses
                .iter()
                .flat_map(|one| &one.partition_responses)
                .any(|one| is_denied(one.error_code)),
        ),
        (
            Operation::DescribeConfigs,
            claims.real_settings(topic).await.is_err_and(|error| error.is_unauthorized()),
        ),
        (
            Operation::Delete,
            delete
                .iter()
                .flat_map(|one| &one.topics)
                .flat_map(|one| &one.partitions)
                .any(|one| is_denied(one.error_code)),
        ),
        (Operation::Alter, alter.iter().flat_map(|one| &one.results).any(|one| is_denied(one.error_code))),
        (Operation::AlterConfigs, change.is_err_and(|denied| denied.is_unauthorized())),
    ];
    Ok(found.into_iter().filter_map(|(operation, is_denied)| is_denied.then_some(operation)).collect())
}

/// Returns true if this user may not join the group of the mirrors.
pub(crate) async fn is_group_denied(claims: &Claims) -> Result<bool, ClusterError> {
    let request = HeartbeatRequest::default().with_group_id(GroupId(text(STATE_TOPIC)));
    let answer = claims.cluster.call_any("Heartbeat", 0, &request, |_| 0).await?;
    Ok(answer.error_code == ErrorCode::GroupAuthorizationFailed.number())
}
