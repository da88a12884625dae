//! Describes a cluster from this host's metadata, as any of its brokers does.

use std::time::{Duration, Instant};

use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, TopicName};
use kafka_protocol::protocol::StrBytes;
use verbatim_metadata::Image;
use verbatim_metadata::image::{Partition, Topic};
use verbatim_net::server::{Reply, ReplyFuture};
use verbatim_protocol::ApiKey;
use verbatim_protocol::error::ErrorCode;

use super::auto_create::{self, INTERNAL};
use super::names;
use super::size::{Size, TooLarge};
use crate::access::Access;
use crate::acls::{Operation, Resource};
use crate::catalogue;
use crate::cluster::Cluster;
use crate::errors::ApiError;
use crate::host::Caller;

/// The time for which a request waits for current metadata, which arrives soon after this process was paused.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);
/// The pause between two checks.
const PAUSE: Duration = Duration::from_millis(50);

/// Returns true if the response to this API would describe the cluster as it was long ago.
pub(super) async fn is_outdated(cluster: &Cluster, key: ApiKey) -> bool {
    if !matches!(key, ApiKey::Metadata | ApiKey::DescribeCluster) {
        return false;
    }
    let began = Instant::now();
    while cluster.member.is_cut_off() {
        if began.elapsed() >= CATCH_UP_MAX {
            return true;
        }
        tokio::time::sleep(PAUSE).await;
    }
    false
}

/// Closes the connection, after which every client asks another broker.
pub(super) fn refusal() -> ReplyFuture {
    let reason = "the metadata of this host is outdated, because it cannot reach the controllers".to_owned();
    Box::pin(std::future::ready(Reply::Close { reason }))
}

/// Returns the brokers without their addresses, which depend on the client's listener.
pub(super) fn brokers(image: &Image, includes_fenced: bool) -> Vec<DescribeClusterBroker> {
    let shown = image.brokers.iter().filter(|(_, broker)| includes_fenced || !broker.fenced);
    let described = shown.map(|(node, broker)| {
        DescribeClusterBroker::default()
            .with_broker_id(BrokerId(*node))
            .with_rack(broker.rack.clone().map(StrBytes::from_string))
            .with_is_fenced(broker.fenced)
    });
    described.collect()
}

/// Returns the running brokers for Metadata.
pub(super) fn running(image: &Image) -> Vec<MetadataResponseBroker> {
    let brokers = brokers(image, false).into_iter();
    brokers
        .map(|one| MetadataResponseBroker::default().with_node_id(one.broker_id).with_rack(one.rack))
        .collect()
}

/// Describes the topics of a request. `asked` is `None` for all topics.
pub(super) fn topics(
    Caller { host, access }: Caller<'_>,
    image: &Image,
    asked: Option<Vec<MetadataRequestTopic>>,
    is_creating: bool,
) -> Result<Vec<MetadataResponseTopic>, TooLarge> {
    let size = &mut Size::new(host);
    let Some(asked) = asked else {
        let visible =
            image.topics().filter(|topic| access.may(Operation::Describe, Resource::Topic, &topic.name));
        return visible.map(|topic| described(image, topic, size)).collect();
    };
    let one = |asked: MetadataRequestTopic| {
        let by_id = image.topic_by_id(asked.topic_id).map(|topic| topic.name.as_str());
        match find(access, &asked, by_id, |name| image.topic(name), is_creating) {
            Ok(topic) => described(image, topic, size),
            Err(error) => Ok(refused(asked, &error)),
        }
    };
    names::once(asked, |asked| (asked.name.clone(), asked.topic_id)).map(one).collect()
}

fn described(image: &Image, topic: &Topic, size: &mut Size) -> Result<MetadataResponseTopic, TooLarge> {
    size.add(topic.partitions.len().saturating_add(1), topic.name.len())?;
    let partitions = (0..).zip(&topic.partitions);
    Ok(MetadataResponseTopic::default()
        .with_name(Some(TopicName(StrBytes::from_string(topic.name.clone()))))
        .with_topic_id(topic.id)
        .with_is_internal(INTERNAL.contains(&topic.name.as_str()))
        .with_partitions(
            partitions.map(|(index, one)| partition(image, one).with_partition_index(index)).collect(),
        ))
}

fn partition(image: &Image, partition: &Partition) -> MetadataResponsePartition {
    let is_offline = |node: &i32| image.brokers.get(node).is_none_or(|broker| broker.fenced);
    let nodes = |nodes: &[i32]| nodes.iter().copied().map(BrokerId).collect();
    let (leader, code) = match partition.leader {
        leader if is_offline(&leader) => (-1, ErrorCode::LeaderNotAvailable),
        leader => (leader, ErrorCode::None),
    };
    MetadataResponsePartition::default()
        .with_error_code(code.number())
        .with_leader_id(BrokerId(leader))
        .with_leader_epoch(partition.leader_epoch)
        .with_replica_nodes(nodes(&partition.replicas))
        .with_isr_nodes(nodes(&partition.isr))
        .with_offline_replicas(partition.replicas.iter().copied().filter(is_offline).map(BrokerId).collect())
}

/// Returns a requested topic if the client may see it. `by_id` is the name of the topic with the requested id.
pub(super) fn find<T>(
    access: &Access,
    asked: &MetadataRequestTopic,
    by_id: Option<&str>,
    by_name: impl Fn(&str) -> Option<T>,
    is_creating: bool,
) -> Result<T, ApiError> {
    let name = asked.name.as_ref().filter(|_| asked.topic_id.is_nil()).map(|name| name.as_str());
    let name = name.or(by_id).ok_or_else(|| ApiError::unknown_topic_id(asked.topic_id))?;
    access.topic(Operation::Describe, name)?;
    if let Some(topic) = by_name(name) {
        return Ok(topic);
    }
    catalogue::check_name(name)?;
    if is_creating {
        auto_create::check_access(access, name)?;
    }
    Err(ApiError::unknown_topic(name))
}

pub(super) fn refused(asked: MetadataRequestTopic, error: &ApiError) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_error_code(error.code.number())
        // Before v12, the name cannot be null. The name of an unknown id is not known.
        .with_name(Some(asked.name.unwrap_or_default()))
        .with_topic_id(asked.topic_id)
}
