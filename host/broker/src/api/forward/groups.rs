//! Refuses requests about groups, of which this host coordinates none.

use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use kafka_protocol::messages::{
    DeleteGroupsResponse, DescribeGroupsResponse, GroupId, HeartbeatResponse, JoinGroupResponse,
    LeaveGroupResponse, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteResponse, OffsetFetchRequest,
    OffsetFetchResponse, SyncGroupResponse,
};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::{Request, Response};

use crate::access::Access;
use crate::acls::{Operation, Resource};
use crate::cluster::Cluster;

/// The first version of OffsetFetch with an error for the whole request, and the first one with several groups.
const FETCH_ERROR_FROM: i16 = 2;
const FETCH_GROUPS_FROM: i16 = 8;

/// Returns the response to a request about groups, or `None` for any other request.
pub(super) fn refuse(
    cluster: &Cluster,
    access: &Access,
    version: i16,
    request: &Request,
) -> Option<Response> {
    let code = |operation, group: &str| {
        let checked = access.group(operation, group);
        checked.map_or_else(|error| error.code, |()| ErrorCode::NotCoordinator).number()
    };
    let read = |group: &str| code(Operation::Read, group);
    Some(match request {
        Request::JoinGroup(asked) => {
            let response = JoinGroupResponse::default().with_error_code(read(&asked.group_id));
            response.with_member_id(asked.member_id.clone()).into()
        }
        Request::Heartbeat(asked) => {
            HeartbeatResponse::default().with_error_code(read(&asked.group_id)).into()
        }
        Request::LeaveGroup(asked) => {
            LeaveGroupResponse::default().with_error_code(read(&asked.group_id)).into()
        }
        Request::SyncGroup(asked) => {
            SyncGroupResponse::default().with_error_code(read(&asked.group_id)).into()
        }
        Request::OffsetDelete(asked) => {
            let code = code(Operation::Delete, &asked.group_id);
            OffsetDeleteResponse::default().with_error_code(code).into()
        }
        Request::OffsetCommit(asked) => commit(cluster, access, read(&asked.group_id), asked).into(),
        Request::OffsetFetch(asked) => fetch(version, |group| code(Operation::Describe, group), asked).into(),
        Request::DescribeGroups(asked) => {
            let group = |id: &GroupId| {
                let code = code(Operation::Describe, id);
                DescribedGroup::default().with_group_id(id.clone()).with_error_code(code)
            };
            DescribeGroupsResponse::default().with_groups(asked.groups.iter().map(group).collect()).into()
        }
        Request::DeleteGroups(asked) => {
            let group = |id: &GroupId| {
                let code = code(Operation::Delete, id);
                DeletableGroupResult::default().with_group_id(id.clone()).with_error_code(code)
            };
            let groups = asked.groups_names.iter().map(group);
            DeleteGroupsResponse::default().with_results(groups.collect()).into()
        }
        _ => return None,
    })
}

fn commit(
    cluster: &Cluster,
    access: &Access,
    code: i16,
    asked: &OffsetCommitRequest,
) -> OffsetCommitResponse {
    let image = cluster.member.image();
    let topics = asked.topics.iter().map(|topic| {
        let code = if code != ErrorCode::NotCoordinator.number() {
            code
        } else if !access.may(Operation::Read, Resource::Topic, &topic.name) {
            ErrorCode::TopicAuthorizationFailed.number()
        } else if image.topic(&topic.name).is_none() {
            ErrorCode::UnknownTopicOrPartition.number()
        } else {
            code
        };
        let partitions = topic.partitions.iter().map(|partition| {
            let response = OffsetCommitResponsePartition::default();
            response.with_partition_index(partition.partition_index).with_error_code(code)
        });
        let partitions = partitions.collect();
        OffsetCommitResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions)
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

fn fetch(version: i16, code: impl Fn(&str) -> i16, asked: &OffsetFetchRequest) -> OffsetFetchResponse {
    let response = OffsetFetchResponse::default();
    if version >= FETCH_GROUPS_FROM {
        let groups = asked.groups.iter().map(|group| {
            let code = code(&group.group_id);
            OffsetFetchResponseGroup::default().with_group_id(group.group_id.clone()).with_error_code(code)
        });
        return response.with_groups(groups.collect());
    }
    let code = code(&asked.group_id);
    if version >= FETCH_ERROR_FROM {
        return response.with_error_code(code);
    }
    let topics = asked.topics.iter().flatten().map(|topic| {
        let partition = |index: &i32| {
            let response = OffsetFetchResponsePartition::default().with_committed_offset(-1);
            response.with_partition_index(*index).with_error_code(code)
        };
        let partitions = topic.partition_indexes.iter().map(partition);
        OffsetFetchResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    response.with_topics(topics.collect())
}
