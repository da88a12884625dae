//! DescribeTopicPartitions, v0 (KIP-966).
//!
//! - Returns topics sorted by name, each once. A request without topics returns all of them. Partitions are
//!   described as in Metadata. There are no eligible leader replicas because a single node has no other
//!   replicas.
//! - The response is paged. It contains at most `response_partition_limit` partitions, limited to the range 1
//!   to 2,000. The next cursor identifies the topic and partition of the next page; it is null at the end.
//! - The cursor's partition must not be negative. If the request names topics, they must include the cursor's
//!   topic. Otherwise, every named topic is answered with 42. If the cursor's topic has been deleted, the
//!   next topic follows.
//! - Topics need Describe. Others are omitted from all topics, and are 29 if the request names them, even if they do not
//!   exist.
//! - Unknown names are 3, and invalid names are 17.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::{
    BrokerId, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;
use verbatim_protocol::error::ErrorCode;

use super::operations;
use crate::access::Access;
use crate::acls::{Operation, Resource};
use crate::catalogue::{self, Snapshot, Topic};
use crate::errors::ApiError;
use crate::host::Host;

/// Kafka's default for `max.request.partition.size.limit`.
const PARTITIONS_MAX: u32 = 2_000;

pub(super) fn handle(
    host: &Host,
    access: &Access,
    request: &DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let start = match start(request) {
        Ok(start) => start,
        Err(error) => return refused(access, request, &error),
    };
    let snapshot = host.catalogue.snapshot();
    let limit = u32::try_from(request.response_partition_limit).unwrap_or(0).clamp(1, PARTITIONS_MAX);
    let mut page = Page { host, access, left: limit, topics: Vec::new(), next: None };
    if request.topics.is_empty() {
        let range = (Bound::Included(start.topic), Bound::Unbounded);
        let all = snapshot.topics.range::<str, _>(range).filter(|(_, topic)| topic.is_visible());
        let all = all.filter(|(name, _)| access.may(Operation::Describe, Resource::Topic, name));
        page.fill(start, all.map(|(name, topic)| (name.as_str(), Ok(topic))));
    } else {
        let named: BTreeSet<&str> = request.topics.iter().map(|topic| &*topic.name.0).collect();
        let named = named.into_iter().filter(|name| *name >= start.topic);
        page.fill(start, named.map(|name| (name, find(access, &snapshot, name))));
    }
    DescribeTopicPartitionsResponse::default().with_topics(page.topics).with_next_cursor(page.next)
}

/// The first topic and partition of the page.
#[derive(Clone, Copy)]
struct Start<'a> {
    topic: &'a str,
    partition: u32,
}

/// A page that is being filled.
struct Page<'a> {
    host: &'a Host,
    access: &'a Access,
    /// The number of partitions that still fit.
    left: u32,
    topics: Vec<DescribeTopicPartitionsResponseTopic>,
    next: Option<Cursor>,
}

impl Page<'_> {
    fn fill<'t>(
        &mut self,
        start: Start<'_>,
        topics: impl Iterator<Item = (&'t str, Result<&'t Arc<Topic>, ApiError>)>,
    ) {
        for (name, found) in topics {
            let first = if name == start.topic { start.partition } else { 0 };
            if self.left == 0 {
                self.next = Some(cursor(name, first));
                return;
            }
            match found {
                Ok(topic) => {
                    let first = first.min(topic.partitions);
                    let end = topic.partitions.min(first.saturating_add(self.left));
                    self.left = self.left.saturating_sub(end.saturating_sub(first));
                    let partitions = (first..end).map(|index| partition(self.host, topic, index)).collect();
                    self.topics.push(described(self.access, 0, name, topic.id).with_partitions(partitions));
                    if end < topic.partitions {
                        self.next = Some(cursor(name, end));
                        return;
                    }
                }
                Err(error) => {
                    self.topics.push(described(self.access, error.code.number(), name, Uuid::nil()));
                }
            }
        }
    }
}

fn start(request: &DescribeTopicPartitionsRequest) -> Result<Start<'_>, ApiError> {
    let Some(cursor) = &request.cursor else { return Ok(Start { topic: "", partition: 0 }) };
    let topic = &*cursor.topic_name.0;
    let invalid = |text| Err(ApiError::new(ErrorCode::InvalidRequest, text));
    if !request.topics.is_empty() && !request.topics.iter().any(|asked| asked.name == cursor.topic_name) {
        return invalid(format!("the topics must include the cursor's topic, cursor.topic_name=`{topic}`"));
    }
    let index = cursor.partition_index;
    match u32::try_from(index) {
        Ok(partition) => Ok(Start { topic, partition }),
        Err(_) => {
            invalid(format!("the cursor's partition must be at least 0, cursor.partition_index=`{index}`"))
        }
    }
}

fn refused(
    access: &Access,
    request: &DescribeTopicPartitionsRequest,
    error: &ApiError,
) -> DescribeTopicPartitionsResponse {
    // This response has no field for a message.
    tracing::debug!(%error, "a request to describe topics is refused");
    let topic = |asked: &TopicName| described(access, error.code.number(), asked, Uuid::nil());
    let topics = request.topics.iter().map(|asked| topic(&asked.name)).collect();
    DescribeTopicPartitionsResponse::default().with_topics(topics)
}

/// Returns the description of a topic that the client may not see.
pub(super) fn denied(name: TopicName) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_error_code(ErrorCode::TopicAuthorizationFailed.number())
        .with_name(Some(name))
        .with_topic_authorized_operations(operations::NOT_ASKED)
}

fn find<'a>(access: &Access, snapshot: &'a Snapshot, name: &str) -> Result<&'a Arc<Topic>, ApiError> {
    access.topic(Operation::Describe, name)?;
    catalogue::check_name(name)?;
    snapshot.topic(name).ok_or_else(|| ApiError::unknown_topic(name))
}

fn cursor(topic: &str, partition: u32) -> Cursor {
    Cursor::default()
        .with_topic_name(TopicName(StrBytes::from_string(topic.to_owned())))
        .with_partition_index(i32::try_from(partition).unwrap_or(i32::MAX))
}

fn described(access: &Access, code: i16, name: &str, id: Uuid) -> DescribeTopicPartitionsResponseTopic {
    let operations = if code == ErrorCode::TopicAuthorizationFailed.number() {
        operations::NOT_ASKED
    } else {
        operations::on(access, Resource::Topic, name)
    };
    DescribeTopicPartitionsResponseTopic::default()
        .with_error_code(code)
        .with_name(Some(TopicName(StrBytes::from_string(name.to_owned()))))
        .with_topic_id(id)
        .with_topic_authorized_operations(operations)
}

fn partition(host: &Host, topic: &Topic, index: u32) -> DescribeTopicPartitionsResponsePartition {
    let node = host.node();
    let response = DescribeTopicPartitionsResponsePartition::default()
        .with_partition_index(i32::try_from(index).unwrap_or(i32::MAX))
        .with_replica_nodes(vec![node])
        .with_eligible_leader_replicas(Some(Vec::new()))
        .with_last_known_elr(Some(Vec::new()));
    match host.partitions.partition(topic, index) {
        Ok(reader) => {
            response.with_leader_id(node).with_leader_epoch(reader.shown_epoch()).with_isr_nodes(vec![node])
        }
        Err(_) => response
            .with_error_code(ErrorCode::LeaderNotAvailable.number())
            .with_leader_id(BrokerId(-1))
            .with_offline_replicas(vec![node]),
    }
}
