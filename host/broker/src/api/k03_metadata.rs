//! Metadata, v0 to v13.
//!
//! - A request without topics (an empty list in v0, null in later versions) returns all topics. Topics are
//!   identified by name, or by id since v10.
//! - The single node is leader and only replica of every partition, and the controller. The leader epoch is
//!   the shown epoch. On an exact topic, this is the highest epoch of the source that was mirrored or
//!   declared, or -1 if there is none.
//! - A member of a cluster describes all its brokers and topics instead ([`super::from_image`]). It closes the connection
//!   if it has been cut off from the cluster for long.
//! - An offline partition has no leader (5, LEADER_NOT_AVAILABLE), and its replica is listed as offline.
//! - A topic that is named several times is described once, as in Kafka.
//! - An unknown name is 3, an unknown id is 100, and an invalid name is 17.
//! - Authorized operations (since v8, for the cluster up to v10) are included on request.
//! - Topics need Describe. Others are omitted from all topics, and are 29 if the request names them, even if they
//!   do not exist.
//! - A missing topic is created if host (`auto_create_topics`) and client allow it, and if the client has the
//!   permission Create (otherwise 29). See [`super::auto_create`].

use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use verbatim_protocol::error::ErrorCode;

use super::from_image::{self, find, refused};
use super::size::{Size, TooLarge};
use super::{auto_create, names, operations};
use crate::access::Access;
use crate::acls::{Operation, Resource};
use crate::catalogue::Topic;
use crate::host::{Caller, Host};

pub(super) fn handle(
    host: &Host,
    access: &Access,
    version: i16,
    request: MetadataRequest,
) -> Result<MetadataResponse, TooLarge> {
    let snapshot = host.catalogue.snapshot();
    let is_creating = auto_create::is_allowed(host, version, &request);
    let asked = request.topics.filter(|topics| version > 0 || !topics.is_empty());
    let size = &mut Size::new(host);
    let image = host.cluster.as_ref().map(|cluster| cluster.member.image());
    let topics = match (&image, asked) {
        (Some(image), asked) => from_image::topics(Caller { host, access }, image, asked, is_creating),
        (None, None) => snapshot
            .visible()
            .filter(|topic| access.may(Operation::Describe, Resource::Topic, &topic.name))
            .map(|topic| described(host, topic, size))
            .collect::<Result<Vec<_>, _>>(),
        // Each topic is described once, because a description may be much longer than a name.
        (None, Some(topics)) => names::once(topics, |asked| (asked.name.clone(), asked.topic_id))
            .map(|asked| {
                let by_id = snapshot.topic_by_id(asked.topic_id).map(|topic| topic.name.as_str());
                match find(access, &asked, by_id, |name| snapshot.topic(name), is_creating) {
                    Ok(topic) => described(host, topic, size),
                    Err(error) => Ok(refused(asked, &error)),
                }
            })
            .collect(),
    }?;
    let on_topic = |topic: MetadataResponseTopic| {
        let name = topic.name.as_ref().filter(|_| topic.error_code == 0);
        let operations = match name.filter(|_| request.include_topic_authorized_operations) {
            Some(name) => operations::on(access, Resource::Topic, name),
            None => operations::NOT_ASKED,
        };
        topic.with_topic_authorized_operations(operations)
    };
    let on_cluster = operations::on_cluster(access, request.include_cluster_authorized_operations);
    let alone = || vec![MetadataResponseBroker::default().with_node_id(host.node())];
    Ok(MetadataResponse::default()
        .with_brokers(image.as_deref().map_or_else(alone, from_image::running))
        .with_cluster_id(Some(StrBytes::from_string(snapshot.cluster_id.clone())))
        .with_controller_id(host.node())
        .with_topics(topics.into_iter().map(on_topic).collect())
        .with_cluster_authorized_operations(on_cluster))
}

fn described(host: &Host, topic: &Topic, size: &mut Size) -> Result<MetadataResponseTopic, TooLarge> {
    let partitions = usize::try_from(topic.partitions).unwrap_or(usize::MAX);
    size.add(partitions.saturating_add(1), topic.name.len())?;
    Ok(MetadataResponseTopic::default()
        .with_name(Some(TopicName(StrBytes::from_string(topic.name.clone()))))
        .with_topic_id(topic.id)
        .with_partitions((0..topic.partitions).map(|index| partition(host, topic, index)).collect()))
}

fn partition(host: &Host, topic: &Topic, index: u32) -> MetadataResponsePartition {
    let node = host.node();
    let response = MetadataResponsePartition::default()
        .with_partition_index(i32::try_from(index).unwrap_or(i32::MAX))
        .with_replica_nodes(vec![node]);
    match host.partitions.partition(topic, index) {
        Ok(partition) => response
            .with_leader_id(node)
            .with_leader_epoch(partition.shown_epoch())
            .with_isr_nodes(vec![node]),
        Err(_) => response
            .with_error_code(ErrorCode::LeaderNotAvailable.number())
            .with_leader_id(BrokerId(-1))
            .with_offline_replicas(vec![node]),
    }
}
