//! OffsetCommit, v2 to v9.
//!
//! - Members commit with their generation (errors 22, 25, 27 and 82 as in Kafka). Other clients may commit
//!   with generation -1 if the group has no members; otherwise the error is 25. This prevents changes to the
//!   offsets of a group that is in use.
//! - An offset is stored with leader epoch, metadata and time before the response, durably according to the
//!   flush policy. The offsets of a request are stored together. They belong to the topic's id and are
//!   deleted with the topic.
//! - Needs Read for the group (otherwise 30) and for each topic (otherwise 29).
//! - Unknown topics and partitions are 3. Metadata above the limit is 12. A group id that is empty or longer
//!   than 1,000 bytes is 24. If the offsets of all groups would exceed `group_offsets_bytes_max`, the error
//!   is 28. A disk failure is 15, after which clients retry.
//!
//! Not supported: `retention_time_ms` of v2 to v4, which is ignored because the host configures the
//! retention; v10 with topic ids (KIP-848).

use std::collections::HashMap;
use std::sync::Arc;

use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestPartition;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use verbatim_net::server::{Reply, ReplyFuture};
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::error::ErrorCode;

use crate::access::Access;
use crate::acls::{Operation, Resource};
use crate::catalogue::{PartitionId, Topic};
use crate::groups::messages::MemberIdentity;
use crate::groups::offset_store;
use crate::groups::offsets::{Committed, Stored};
use crate::host::Host;

/// Passes on the offsets immediately, in the order of the requests. The response waits until they are stored.
pub(super) async fn admit(host: &Arc<Host>, access: &Access, request: OffsetCommitRequest) -> ReplyFuture {
    let judged = judge(host, access, &request);
    let fitting = Stored::last_of_each(judged.iter().flatten().filter_map(|one| one.clone().ok()));
    let who = MemberIdentity {
        member_id: &request.member_id,
        instance: request.group_instance_id.as_deref(),
        generation: request.generation_id_or_member_epoch,
    };
    let committed = match access.group(Operation::Read, &request.group_id) {
        Ok(()) => host.groups.commit(&request.group_id, who, fitting).await,
        Err(error) => Err(error.code),
    };
    let (may, pending) = match committed {
        Ok(pending) => (Ok(()), pending),
        Err(code) => (Err(code), None),
    };
    Box::pin(async move {
        let kept = match pending {
            Some(pending) => offset_store::kept(pending).await.map_err(|error| error.code),
            None => Ok(()),
        };
        Reply::Answer(response(request, judged, (may, kept)).into())
    })
}

type Judged = Vec<Vec<Result<Stored, ErrorCode>>>;

/// Checks each partition of each topic, independently of the committing client.
fn judge(host: &Host, access: &Access, request: &OffsetCommitRequest) -> Judged {
    let snapshot = host.catalogue.snapshot();
    // A request may list the partitions of a topic separately.
    let mut known = HashMap::new();
    let mut judged = Judged::with_capacity(request.topics.len());
    for asked in &request.topics {
        let topic = *known.entry(&asked.name).or_insert_with(|| {
            let may = access.may(Operation::Read, Resource::Topic, &asked.name);
            let topic = snapshot.topic(&asked.name).ok_or(ErrorCode::UnknownTopicOrPartition);
            if may { topic } else { Err(ErrorCode::TopicAuthorizationFailed) }
        });
        let one = |partition: &OffsetCommitRequestPartition| judge_one(host, topic, partition);
        judged.push(asked.partitions.iter().map(one).collect());
    }
    judged
}

fn judge_one(
    host: &Host,
    topic: Result<&Arc<Topic>, ErrorCode>,
    partition: &OffsetCommitRequestPartition,
) -> Result<Stored, ErrorCode> {
    let unknown = ErrorCode::UnknownTopicOrPartition;
    let topic = topic?;
    let index = u32::try_from(partition.partition_index).map_err(|_| unknown)?;
    if index >= topic.partitions {
        return Err(unknown);
    }
    let metadata = partition.committed_metadata.as_deref().unwrap_or_default();
    if metadata.len() > host.config.limits.group_offset_metadata_bytes_max {
        return Err(ErrorCode::OffsetMetadataTooLarge);
    }
    let committed = Committed {
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: metadata.to_owned(),
        at_ms: now_ms(),
    };
    Ok(Stored::new(PartitionId { topic: topic.id, index }, committed))
}

/// Creates the response. The first applicable error is returned: the client may not commit, the entry is
/// invalid, or the disk failed.
fn response(
    request: OffsetCommitRequest,
    judged: Judged,
    (may, kept): (Result<(), ErrorCode>, Result<(), ErrorCode>),
) -> OffsetCommitResponse {
    let partition = |(partition, judged): (OffsetCommitRequestPartition, Result<Stored, ErrorCode>)| {
        let code = may.and(judged).and(kept).err().unwrap_or(ErrorCode::None);
        OffsetCommitResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(code.number())
    };
    let topics = request.topics.into_iter().zip(judged).map(|(topic, judged)| {
        OffsetCommitResponseTopic::default()
            .with_name(topic.name)
            .with_partitions(topic.partitions.into_iter().zip(judged).map(partition).collect())
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}
