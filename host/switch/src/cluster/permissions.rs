//! Finds out which permissions a user lacks, without using them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::future::try_join_all;
use tokio::sync::OnceCell;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_client::cluster::{Cluster, ClusterError};
use verbatim_net::client::Connection;
use verbatim_protocol::messages::find_coordinator_response::Coordinator;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::metadata_response::MetadataResponseTopic;
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{
    GroupId, HeartbeatRequest, MetadataRequest, ProduceRequest, ProduceResponse, TopicName, TransactionalId,
};
use verbatim_protocol::{ApiKey, ErrorCode};

use crate::cluster::coordinators::{KeyType, find_coordinators};
use crate::records::replies::{Need, Permission};

/// The operations on topics, with their numbers.
pub(crate) const READ: (&str, u32) = ("Read", 3);
pub(crate) const WRITE: (&str, u32) = ("Write", 4);
pub(crate) const DESCRIBE: (&str, u32) = ("Describe", 8);
/// The number of groups that are checked at a time.
const HEARTBEATS_MAX: usize = 16;
const UNUSED_TOPIC: &str = "verbatim-asks-for-a-permission";
const WRITE_TIMEOUT_MS: i32 = 1_000;

pub(crate) async fn denied_topics(
    user: &Cluster,
    topics: &[String],
    operations: &[(&str, u32)],
) -> Result<BTreeSet<String>, ClusterError> {
    let mut all = BTreeSet::new();
    for topic in describe(user, topics.iter().map(String::as_str)).await? {
        let name = topic.name.unwrap_or_default();
        let allowed = topic.topic_authorized_operations;
        let is_hidden = topic.error_code == ErrorCode::TopicAuthorizationFailed.number();
        let denied = operations.iter().filter(|(_, number)| {
            is_hidden || topic.error_code == 0 && allowed > 0 && allowed & 1 << number == 0
        });
        all.extend(denied.map(|(operation, _)| format!("{operation} on the topic {}", *name)));
    }
    Ok(all)
}

async fn describe<'a>(
    user: &Cluster,
    topics: impl Iterator<Item = &'a str>,
) -> Result<Vec<MetadataResponseTopic>, ClusterError> {
    let topics = topics.map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))));
    let request = MetadataRequest::default()
        .with_topics(Some(topics.collect()))
        .with_allow_auto_topic_creation(false)
        .with_include_topic_authorized_operations(true);
    Ok(user.call_any("Metadata", 8, &request, |_| 0).await?.topics)
}

fn topic_name(name: &str) -> TopicName {
    TopicName(name.to_owned().into())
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
    let is_denied = match group.error_code {
        0 => !may_join(user, &group.key).await?,
        code => code == ErrorCode::GroupAuthorizationFailed.number(),
    };
    Ok(is_denied.then(|| format!("Read on the group {}", group.key)))
}

async fn may_join(user: &Cluster, group: &str) -> Result<bool, ClusterError> {
    let request = HeartbeatRequest::default().with_group_id(GroupId(group.to_owned().into()));
    let code = user.call_any("Heartbeat", 0, &request, |_| 0).await?.error_code;
    Ok(code != ErrorCode::GroupAuthorizationFailed.number())
}

/// Returns for each need whether the cluster allows it, as far as it tells. Looks for no coordinator, because that would create
/// its topic.
pub(crate) async fn ask(user: &Cluster, needs: &[&Need]) -> Result<Vec<Option<bool>>, ClusterError> {
    let names =
        BTreeSet::from_iter(needs.iter().filter(|need| need.is_of_topic()).map(|need| need.name.as_str()));
    let described = match describe(user, names.into_iter()).await {
        Err(ClusterError::Unsupported(_)) => Vec::new(),
        described => described?,
    };
    let topics =
        BTreeMap::from_iter(described.iter().filter_map(|one| Some((one.name.as_ref()?.as_str(), one))));
    let writer = Writer { user, connection: OnceCell::new() };
    let mut all = Vec::new();
    for some in needs.chunks(HEARTBEATS_MAX) {
        let asked = some.iter().map(|need| ask_one(&writer, need, topics.get(need.name.as_str()).copied()));
        all.extend(try_join_all(Vec::from_iter(asked)).await?);
    }
    Ok(all)
}

/// A user, and its connection for writes. These need a version of Produce that names the topics.
struct Writer<'a> {
    user: &'a Cluster,
    connection: OnceCell<Connection>,
}

impl Writer<'_> {
    /// Returns `None` if the broker does not accept the request.
    async fn send(&self, request: &ProduceRequest) -> Result<Option<ProduceResponse>, ClusterError> {
        let connect = || async {
            let node = self.user.brokers().await?.first().map_or(-1, |broker| broker.id);
            self.user.connect_to(node).await
        };
        let connection = self.connection.get_or_try_init(connect).await?;
        let Ok(version) = connection.versions().highest(ApiKey::Produce, 3, 12) else { return Ok(None) };
        Ok(connection.send(version, request).await.ok())
    }
}

async fn ask_one(
    writer: &Writer<'_>,
    need: &Need,
    topic: Option<&MetadataResponseTopic>,
) -> Result<Option<bool>, ClusterError> {
    let is_listed = |(_, number): (&str, u32)| {
        let topic = topic?;
        let is_hidden = topic.error_code == ErrorCode::TopicAuthorizationFailed.number();
        let allowed = topic.topic_authorized_operations;
        (is_hidden || allowed > 0).then_some(!is_hidden && allowed & 1 << number != 0)
    };
    match need.permission {
        Permission::Read => Ok(is_listed(READ)),
        Permission::Write => match is_listed(WRITE) {
            // Redpanda lists no operations for a topic that does not exist yet.
            None => may_write(writer, &need.name, None).await,
            listed => Ok(listed),
        },
        Permission::Group => may_join(writer.user, &need.name).await.map(Some),
        Permission::Transaction => may_write(writer, UNUSED_TOPIC, Some(&need.name)).await,
    }
}

/// Writes to a partition that cannot exist. Brokers check the transactional id first, then the topic, and then the partition.
async fn may_write(
    writer: &Writer<'_>,
    topic: &str,
    transactional_id: Option<&str>,
) -> Result<Option<bool>, ClusterError> {
    let batch = BatchBuilder::new(0).record(NewRecord::new(0, 0));
    let batch = if transactional_id.is_some() { batch.producer(0, 0, 0).transactional() } else { batch };
    let partition = PartitionProduceData::default()
        .with_index(i32::MAX)
        .with_records(batch.build().ok().map(Bytes::from));
    let data = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_transactional_id(transactional_id.map(|id| TransactionalId(id.to_owned().into())))
        .with_acks(-1)
        .with_timeout_ms(WRITE_TIMEOUT_MS)
        .with_topic_data(vec![data]);
    let Some(response) = writer.send(&request).await? else { return Ok(None) };
    let code =
        response.responses.first().and_then(|one| one.partition_responses.first()).map(|one| one.error_code);
    Ok(code.and_then(|code| match ErrorCode::from_number(code)? {
        ErrorCode::TransactionalIdAuthorizationFailed => Some(false),
        ErrorCode::TopicAuthorizationFailed => Some(transactional_id.is_some()),
        ErrorCode::UnknownTopicOrPartition => Some(true),
        _ => None,
    }))
}
