//! Metadata, v0 to v13.
//!
//! - A request without topics (an empty list in v0, null in later versions) returns all topics. Topics are
//!   identified by name, or by id since v10.
//! - The single node is leader and only replica of every partition, and the controller. The leader epoch is
//!   the shown epoch. On an exact topic, this is the highest epoch of the source that was mirrored or
//!   declared, or -1 if there is none.
//! - An offline partition has no leader (5, LEADER_NOT_AVAILABLE), and its replica is listed as offline.
//! - A topic that is named several times is described once, as in Kafka.
//! - An unknown name is 3, an unknown id is 100, and an invalid name is 17.
//! - Authorized operations (since v8, for the cluster up to v10) are included on request.
//! - Topics need Describe. Others are omitted from all topics, and are 29 if the request names them, even if they
//!   do not exist.
//! - A missing topic is created if host (`auto_create_topics`) and client allow it, and if the client has the
//!   permission Create (otherwise 29). See [`super::auto_create`].

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use verbatim_wire::error::ErrorCode;

use super::size::{Size, TooLarge};
use super::{auto_create, names, operations};
use crate::access::Access;
use crate::acls::{Operation, Resource};
use crate::catalogue::{self, Snapshot, Topic};
use crate::errors::ApiError;
use crate::host::Host;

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
    let topics = match asked {
        None => snapshot
            .visible()
            .filter(|topic| access.may(Operation::Describe, Resource::Topic, &topic.name))
            .map(|topic| described(host, topic, size))
            .collect::<Result<Vec<_>, _>>(),
        // Each topic is described once, because a description may be much longer than a name.
        Some(topics) => names::once(topics, |asked| (asked.name.clone(), asked.topic_id))
            .map(|asked| match find(access, &snapshot, &asked, is_creating) {
                Ok(topic) => described(host, topic, size),
                Err(error) => Ok(refused(asked, &error)),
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
    Ok(MetadataResponse::default()
        .with_brokers(vec![MetadataResponseBroker::default().with_node_id(host.node())])
        .with_cluster_id(Some(StrBytes::from_string(snapshot.cluster_id.clone())))
        .with_controller_id(host.node())
        .with_topics(topics.into_iter().map(on_topic).collect())
        .with_cluster_authorized_operations(on_cluster))
}

fn find<'a>(
    access: &Access,
    snapshot: &'a Snapshot,
    asked: &MetadataRequestTopic,
    is_creating: bool,
) -> Result<&'a Topic, ApiError> {
    match &asked.name {
        Some(name) if asked.topic_id.is_nil() => {
            access.topic(Operation::Describe, name)?;
            catalogue::check_name(name)?;
            if let Some(topic) = snapshot.topic(name) {
                return Ok(topic);
            }
            if is_creating {
                auto_create::check_access(access, name)?;
            }
            Err(ApiError::unknown_topic(name))
        }
        _ => {
            let id = asked.topic_id;
            let topic = snapshot.topic_by_id(id).ok_or_else(|| ApiError::unknown_topic_id(id))?;
            access.topic(Operation::Describe, &topic.name)?;
            Ok(topic)
        }
    }
}

pub(super) fn refused(asked: MetadataRequestTopic, error: &ApiError) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_error_code(error.code.number())
        // Before v12, the name cannot be null. The name of an unknown id is not known.
        .with_name(Some(asked.name.unwrap_or_default()))
        .with_topic_id(asked.topic_id)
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
    let answer = MetadataResponsePartition::default()
        .with_partition_index(i32::try_from(index).unwrap_or(i32::MAX))
        .with_replica_nodes(vec![node]);
    match host.partitions.partition(topic, index) {
        Ok(partition) => {
            answer.with_leader_id(node).with_leader_epoch(partition.shown_epoch()).with_isr_nodes(vec![node])
        }
        Err(_) => answer
            .with_error_code(ErrorCode::LeaderNotAvailable.number())
            .with_leader_id(BrokerId(-1))
            .with_offline_replicas(vec![node]),
    }
}
