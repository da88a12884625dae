//! OffsetDelete, v0 (KIP-496).
//!
//! - Deletes committed offsets of a group, durably before the response. The error is 86 for topics to which
//!   members of the group subscribe. It is 86 for every topic if the group is being rebalanced, if its members
//!   are not consumers, or if their subscriptions cannot be read. An unknown topic or partition is 3, an unknown
//!   group is 69, and a group id that is empty or longer than 1,000 bytes is 24. Deleting an offset that does
//!   not exist succeeds.
//! - Needs Delete for the group (otherwise 30) and Read for each topic (otherwise 29).

use std::sync::Arc;

use kafka_protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use verbatim_protocol::error::ErrorCode;

use super::group_fields;
use crate::access::Access;
use crate::acls::{Operation, Resource};
use crate::catalogue::{PartitionId, Topic};
use crate::groups::offsets::Change;
use crate::groups::{offset_store, subscription};
use crate::host::Host;

pub(super) async fn handle(
    host: &Host,
    access: &Access,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    if let Err(error) = access.group(Operation::Delete, &request.group_id) {
        return OffsetDeleteResponse::default().with_error_code(error.code.number());
    }
    let group = request.group_id.to_string();
    let has_offsets = host.groups.offset_store().offsets().group(&group).is_some();
    let snapshot = host.catalogue.snapshot();
    let mut topics = Vec::with_capacity(request.topics.len());
    let pending = host.groups.change(&group, |members, _| {
        if members.is_blank() && !has_offsets {
            return Err(ErrorCode::GroupIdNotFound);
        }
        let read = subscription::read_by(members, request.topics.iter().map(|asked| asked.name.as_str()));
        let mut gone = Vec::new();
        for asked in &request.topics {
            let may = access.may(Operation::Read, Resource::Topic, &asked.name);
            let topic = snapshot.topic(&asked.name).ok_or(ErrorCode::UnknownTopicOrPartition);
            let topic = if may { topic } else { Err(ErrorCode::TopicAuthorizationFailed) };
            let judged = judge(asked, topic, read.contains(asked.name.as_str()));
            gone.extend(judged.iter().filter_map(|one| one.ok()));
            topics.push(judged);
        }
        Ok((!gone.is_empty()).then(|| Change::forget(group.clone(), gone, None)))
    });
    let kept = match pending.await {
        Ok(Some(pending)) => offset_store::kept(pending).await.map_err(|error| error.code),
        Ok(None) => Ok(()),
        Err(code) => return OffsetDeleteResponse::default().with_error_code(code.number()),
    };
    let responses =
        request.topics.into_iter().zip(topics).map(|(asked, judged)| response(asked, judged, kept));
    OffsetDeleteResponse::default().with_topics(responses.collect())
}

fn judge(
    asked: &OffsetDeleteRequestTopic,
    topic: Result<&Arc<Topic>, ErrorCode>,
    is_read: bool,
) -> Vec<Result<PartitionId, ErrorCode>> {
    let one = |index: i32| {
        let unknown = ErrorCode::UnknownTopicOrPartition;
        let topic = topic?;
        let index = u32::try_from(index).ok().filter(|index| *index < topic.partitions).ok_or(unknown)?;
        if is_read {
            Err(ErrorCode::GroupSubscribedToTopic)
        } else {
            Ok(PartitionId { topic: topic.id, index })
        }
    };
    asked.partitions.iter().map(|partition| one(partition.partition_index)).collect()
}

fn response(
    asked: OffsetDeleteRequestTopic,
    judged: Vec<Result<PartitionId, ErrorCode>>,
    kept: Result<(), ErrorCode>,
) -> OffsetDeleteResponseTopic {
    let partitions = asked.partitions.into_iter().zip(judged).map(|(partition, judged)| {
        OffsetDeleteResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(group_fields::code(judged.and(kept)))
    });
    OffsetDeleteResponseTopic::default().with_name(asked.name).with_partitions(partitions.collect())
}
