//! Finds out which permissions a user lacks, without using them.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use verbatim_client::cluster::{Cluster, ClusterError};
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::find_coordinator_response::Coordinator;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{GroupId, HeartbeatRequest, MetadataRequest, TopicName};

use crate::cluster::coordinators::{KeyType, find_coordinators};

/// The operations on topics, with their numbers.
pub(crate) const READ: (&str, u32) = ("Read", 3);
pub(crate) const WRITE: (&str, u32) = ("Write", 4);
pub(crate) const DESCRIBE: (&str, u32) = ("Describe", 8);
/// The number of groups that are checked at a time.
const HEARTBEATS_MAX: usize = 16;

pub(crate) async fn denied_topics(
    user: &Cluster,
    topics: &[String],
    operations: &[(&str, u32)],
) -> Result<BTreeSet<String>, ClusterError> {
    let topics = topics
        .iter()
        .map(|name| MetadataRequestTopic::default().with_name(Some(TopicName(name.clone().into()))));
    let request = MetadataRequest::default()
        .with_topics(Some(topics.collect()))
        .with_allow_auto_topic_creation(false)
        .with_include_topic_authorized_operations(true);
    let mut all = BTreeSet::new();
    for topic in user.call_any("Metadata", 8, &request, |_| 0).await?.topics {
        let (name, allowed) = (topic.name.unwrap_or_default(), topic.topic_authorized_operations);
        let is_hidden = topic.error_code == ErrorCode::TopicAuthorizationFailed.number();
        let denied = operations.iter().filter(|(_, number)| {
            is_hidden || topic.error_code == 0 && allowed > 0 && allowed & 1 << number == 0
        });
        all.extend(denied.map(|(operation, _)| format!("{operation} on the topic {}", *name)));
    }
    Ok(all)
}

/// Sends a heartbeat without a member for each group. Any broker checks the permission first.
pub(crate) async fn denied_groups(user: &Cluster, groups: &[String]) -> Result<Vec<String>, ClusterError> {
    let mut all = Vec::new();
    for some in find_coordinators(user, KeyType::Group, groups).await?.chunks(HEARTBEATS_MAX) {
        let denials = try_join_all(Vec::from_iter(some.iter().map(|group| denial(user, group)))).await?;
        all.extend(denials.into_iter().flatten());
    }
    Ok(all)
}

async fn denial(user: &Cluster, group: &Coordinator) -> Result<Option<String>, ClusterError> {
    let request = HeartbeatRequest::default().with_group_id(GroupId(group.key.clone()));
    let code = match group.error_code {
        0 => user.call_any("Heartbeat", 0, &request, |_| 0).await?.error_code,
        code => code,
    };
    Ok((code == ErrorCode::GroupAuthorizationFailed.number())
        .then(|| format!("Read on the group {}", group.key)))
}
