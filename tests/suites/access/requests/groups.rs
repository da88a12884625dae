//! Requests about consumer groups.

use super::{BOTH, EXISTING, GROUP, Seen, by_name, name, one, text};
use verbatim_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use verbatim_protocol::messages::leave_group_request::MemberIdentity;
use verbatim_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use verbatim_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use verbatim_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use verbatim_protocol::messages::*;
use verbatim_tests::client::Client;

/// The id of a member that does not exist.
const MEMBER: &str = "member";

fn group(id: &str) -> GroupId {
    GroupId(text(id))
}

/// Commits an offset for the first partition of each topic. Returns the error codes.
pub(crate) fn commit(client: &Client, id: &str, topics: &[&str]) -> anyhow::Result<Vec<i16>> {
    let topic = |topic: &&str| {
        let partition = OffsetCommitRequestPartition::default().with_committed_metadata(Some(text("")));
        OffsetCommitRequestTopic::default().with_name(name(topic)).with_partitions(vec![partition])
    };
    let request = OffsetCommitRequest::default()
        .with_group_id(group(id))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(topics.iter().map(topic).collect());
    let response = client.call(&request)?;
    let mut answered = response.topics;
    answered.sort_by_key(|topic| topics.iter().position(|asked| *asked == topic.name.as_str()));
    Ok(answered.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code).collect())
}

pub(super) fn offset_commit(client: &Client) -> Seen {
    by_name(BOTH.into_iter().zip(commit(client, GROUP, &BOTH)?.into_iter().map(i32::from)))
}

pub(super) fn offset_fetch(client: &Client) -> Seen {
    let topic =
        |topic| OffsetFetchRequestTopics::default().with_name(name(topic)).with_partition_indexes(vec![0]);
    let mut seen = Vec::new();
    for topics in [None, Some(BOTH.map(topic).to_vec())] {
        let asked = OffsetFetchRequestGroup::default().with_group_id(group(GROUP)).with_topics(topics);
        let response = client.call(&OffsetFetchRequest::default().with_groups(vec![asked]))?;
        for group in response.groups {
            seen.push((String::new(), group.error_code.into()));
            // Other topics depend on the requests before.
            for topic in group.topics.iter().filter(|topic| topic.name.as_str() == super::MISSING) {
                let codes = topic.partitions.iter().map(|partition| partition.error_code.into());
                seen.extend(codes.map(|code| (topic.name.to_string(), code)));
            }
            let is_shown = group.topics.iter().any(|topic| topic.name.as_str() == super::KEPT);
            seen.push((super::KEPT.to_owned(), i32::from(is_shown)));
        }
    }
    Ok(seen)
}

pub(crate) fn find_coordinator(client: &Client) -> Seen {
    let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![text(GROUP)]);
    let response = client.call(&request)?;
    by_name(response.coordinators.iter().map(|one| (one.key.as_str(), one.error_code.into())))
}

pub(super) fn join_group(client: &Client) -> Seen {
    let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
    let request = JoinGroupRequest::default()
        .with_group_id(group("joining"))
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(10_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    one(client.call(&request)?.error_code)
}

pub(super) fn heartbeat(client: &Client) -> Seen {
    let request = HeartbeatRequest::default().with_group_id(group(GROUP)).with_member_id(text(MEMBER));
    one(client.call(&request)?.error_code)
}

pub(super) fn leave_group(client: &Client) -> Seen {
    let member = MemberIdentity::default().with_member_id(text(MEMBER));
    let request = LeaveGroupRequest::default().with_group_id(group(GROUP)).with_members(vec![member]);
    let response = client.call(&request)?;
    let members = response.members.iter().map(|member| (MEMBER, member.error_code.into()));
    by_name(members.chain([("code", response.error_code.into())]))
}

pub(super) fn sync_group(client: &Client) -> Seen {
    let request = SyncGroupRequest::default()
        .with_group_id(group(GROUP))
        .with_member_id(text(MEMBER))
        .with_protocol_type(Some(text("consumer")))
        .with_protocol_name(Some(text("range")));
    one(client.call(&request)?.error_code)
}

pub(super) fn describe_groups(client: &Client) -> Seen {
    let request = DescribeGroupsRequest::default()
        .with_groups(vec![group(GROUP)])
        .with_include_authorized_operations(true);
    let response = client.call(&request)?;
    let seen = response
        .groups
        .iter()
        .flat_map(|group| [("code", group.error_code.into()), ("operations", group.authorized_operations)]);
    by_name(seen)
}

pub(super) fn list_groups(client: &Client) -> Seen {
    let response = client.call(&ListGroupsRequest::default())?;
    let is_listed = response.groups.iter().any(|group| group.group_id.as_str() == GROUP);
    by_name([("code", response.error_code.into()), (GROUP, i32::from(is_listed))])
}

pub(super) fn delete_groups(client: &Client) -> Seen {
    let response = client.call(&DeleteGroupsRequest::default().with_groups_names(vec![group("unknown")]))?;
    by_name(response.results.iter().map(|group| (group.group_id.as_str(), group.error_code.into())))
}

pub(super) fn offset_delete(client: &Client) -> Seen {
    let topic = |topic| {
        let partitions = vec![OffsetDeleteRequestPartition::default()];
        OffsetDeleteRequestTopic::default().with_name(name(topic)).with_partitions(partitions)
    };
    let request =
        OffsetDeleteRequest::default().with_group_id(group(GROUP)).with_topics(vec![topic(EXISTING)]);
    let response = client.call(&request)?;
    let topics = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.name.as_str(), partition.error_code.into()))
    });
    by_name(topics.chain([("code", response.error_code.into())]))
}
