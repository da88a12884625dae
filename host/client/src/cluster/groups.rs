//! Requests about consumer groups: coordinators, members and committed offsets.

use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use verbatim_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use verbatim_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use verbatim_protocol::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest, GroupId, ListGroupsRequest,
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetFetchRequest, OffsetFetchResponse,
    TopicName,
};
use verbatim_protocol::protocol::StrBytes;

use super::ask::NOT_ANSWERED;
use super::{Cluster, ClusterError, Partition};
use crate::BoxFuture;

/// The first versions of FindCoordinator (4) and OffsetFetch (8) with several groups per request.
pub(super) const COORDINATORS_FROM: i16 = 4;
pub(super) const GROUPS_FROM: i16 = 8;
/// The first version of OffsetFetch that can request all topics.
const ALL_TOPICS_FROM: i16 = 2;
/// The first version of OffsetCommit with leader epochs.
pub(super) const EPOCHS_FROM: i16 = 6;

/// An offset that a group committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupOffset {
    /// The partition.
    pub partition: Partition,
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch of the last read record; -1 if the client did not commit one.
    pub leader_epoch: i32,
    /// The client's metadata.
    pub metadata: String,
}

impl Cluster {
    /// Returns the id of every group with its coordinator's broker id.
    ///
    /// # Errors
    /// As [`Cluster::topics`].
    pub fn groups(&self) -> BoxFuture<'_, Result<Vec<(String, i32)>, ClusterError>> {
        Box::pin(async move {
            let mut groups = Vec::new();
            for broker in self.brokers().await? {
                let what = format!("groups of broker {}", broker.id);
                let response = self
                    .call_broker(broker.id, &what, 0, &ListGroupsRequest::default(), |one| one.error_code)
                    .await?;
                refuse(&what, response.error_code)?;
                groups
                    .extend(response.groups.into_iter().map(|group| (group.group_id.to_string(), broker.id)));
            }
            groups.sort();
            // While a group moves, both brokers may report it.
            groups.dedup_by(|a, b| a.0 == b.0);
            Ok(groups)
        })
    }

    /// Returns the id of a group's coordinator.
    ///
    /// # Errors
    /// As [`Cluster::topics`].
    pub fn coordinator<'a>(&'a self, group: &'a str) -> BoxFuture<'a, Result<i32, ClusterError>> {
        Box::pin(async move {
            let what = format!("coordinator of group {group}");
            let key = StrBytes::from_string(group.to_owned());
            let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![key.clone()]);
            let code = |response: &verbatim_protocol::messages::FindCoordinatorResponse| {
                response.coordinators.first().map_or(response.error_code, |one| one.error_code)
            };
            let response = match self.call_any(&what, COORDINATORS_FROM, &request, code).await {
                Err(ClusterError::Unsupported(_)) => {
                    let request = FindCoordinatorRequest::default().with_key(key);
                    self.call_any(&what, 0, &request, code).await?
                }
                response => response?,
            };
            refuse(&what, code(&response))?;
            Ok(response.coordinators.first().map_or(response.node_id, |one| one.node_id).0)
        })
    }

    /// Returns a group's committed offsets from its coordinator.
    ///
    /// # Errors
    /// As [`Cluster::topics`], or another broker is the coordinator now.
    pub fn group_offsets<'a>(
        &'a self,
        node: i32,
        group: &'a str,
    ) -> BoxFuture<'a, Result<Vec<GroupOffset>, ClusterError>> {
        Box::pin(async move {
            let what = format!("offsets of group {group}");
            let id = group_id(group);
            let asked = OffsetFetchRequestGroup::default().with_group_id(id.clone()).with_topics(None);
            let request = OffsetFetchRequest::default().with_groups(vec![asked]);
            let code = |response: &OffsetFetchResponse| {
                response.groups.first().map_or(response.error_code, |group| group.error_code)
            };
            let response = match self.call_broker(node, &what, GROUPS_FROM, &request, elsewhere(code)).await {
                Err(ClusterError::Unsupported(_)) => {
                    let request = OffsetFetchRequest::default().with_group_id(id).with_topics(None);
                    self.call_broker(node, &what, ALL_TOPICS_FROM, &request, elsewhere(code)).await?
                }
                response => response?,
            };
            refuse(&what, code(&response))?;
            Ok(read_offsets(response))
        })
    }

    /// Returns true if a group has members, according to its coordinator.
    ///
    /// # Errors
    /// As [`Cluster::group_offsets`].
    pub fn has_members<'a>(&'a self, node: i32, group: &'a str) -> BoxFuture<'a, Result<bool, ClusterError>> {
        Box::pin(async move {
            const NOT_FOUND: i16 = 69;
            let what = format!("members of group {group}");
            let id = group_id(group);
            let request = DescribeGroupsRequest::default().with_groups(vec![id]);
            let code = |response: &verbatim_protocol::messages::DescribeGroupsResponse| {
                response.groups.first().map_or(0, |group| group.error_code)
            };
            let response = self.call_broker(node, &what, 0, &request, elsewhere(code)).await?;
            if code(&response) == NOT_FOUND {
                return Ok(false);
            }
            refuse(&what, code(&response))?;
            let is_empty = |state: &str| matches!(state, "Empty" | "Dead" | "");
            Ok(response
                .groups
                .first()
                .is_some_and(|group| !is_empty(&group.group_state) || !group.members.is_empty()))
        })
    }

    /// Commits offsets for a group without joining it, and returns the error code of each partition in order.
    /// The coordinator refuses this while the group has members (UNKNOWN_MEMBER_ID).
    ///
    /// # Errors
    /// As [`Cluster::group_offsets`].
    pub fn commit_group_offsets<'a>(
        &'a self,
        node: i32,
        group: &'a str,
        offsets: &'a [GroupOffset],
    ) -> BoxFuture<'a, Result<Vec<i16>, ClusterError>> {
        Box::pin(async move {
            let what = format!("OffsetCommit of group {group}");
            let response = self.call_broker(node, &what, EPOCHS_FROM, &commit(group, offsets), |_| 0).await?;
            commit_codes(&what, &response, offsets.len())
        })
    }
}

impl Cluster {
    /// Deletes a group without members, with all its offsets. Succeeds if there is no such group.
    ///
    /// # Errors
    /// As [`Cluster::group_offsets`].
    pub fn delete_group<'a>(&'a self, node: i32, group: &'a str) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            let what = format!("deletion of group {group}");
            let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(group)]);
            let response = self.delete_offsets(node, group, &what, &request).await?;
            refuse_unless_absent(&what, response.results.first().map_or(NOT_ANSWERED, |one| one.error_code))
        })
    }

    /// Deletes committed offsets of a group. Succeeds if there are none.
    ///
    /// # Errors
    /// As [`Cluster::group_offsets`].
    pub fn delete_group_offsets<'a>(
        &'a self,
        node: i32,
        group: &'a str,
        partitions: &'a [Partition],
    ) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            let what = format!("deletion of offsets of group {group}");
            let topic = |same: &[Partition]| {
                let partition =
                    |one: &Partition| OffsetDeleteRequestPartition::default().with_partition_index(one.index);
                let name = same.first().map(|one| one.topic.clone()).unwrap_or_default();
                OffsetDeleteRequestTopic::default()
                    .with_name(TopicName(StrBytes::from_string(name)))
                    .with_partitions(same.iter().map(partition).collect())
            };
            let topics = partitions.chunk_by(|one, other| one.topic == other.topic).map(topic).collect();
            let request = OffsetDeleteRequest::default().with_group_id(group_id(group)).with_topics(topics);
            let response = self.delete_offsets(node, group, &what, &request).await?;
            let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code);
            [response.error_code]
                .into_iter()
                .chain(codes)
                .try_for_each(|code| refuse_unless_absent(&what, code))
        })
    }
}

pub(super) fn commit(group: &str, offsets: &[GroupOffset]) -> OffsetCommitRequest {
    let topic = |one: &GroupOffset| {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(one.partition.index)
            .with_committed_offset(one.offset)
            .with_committed_leader_epoch(one.leader_epoch)
            .with_committed_metadata(Some(StrBytes::from_string(one.metadata.clone())));
        OffsetCommitRequestTopic::default()
            .with_name(TopicName(StrBytes::from_string(one.partition.topic.clone())))
            .with_partitions(vec![partition])
    };
    OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(offsets.iter().map(topic).collect())
}

/// Returns the error codes of this number of commits.
pub(super) fn commit_codes(
    what: &str,
    response: &OffsetCommitResponse,
    count: usize,
) -> Result<Vec<i16>, ClusterError> {
    let codes: Vec<i16> =
        response.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code).collect();
    if codes.len() != count {
        refuse(what, codes.iter().copied().find(|code| *code != 0).unwrap_or(-1))?;
    }
    Ok(codes)
}

pub(super) fn group_id(group: &str) -> GroupId {
    GroupId(StrBytes::from_string(group.to_owned()))
}

/// Does the same as [`refuse`], but accepts that the group does not exist.
pub(super) fn refuse_unless_absent(what: &str, code: i16) -> Result<(), ClusterError> {
    refuse(what, if code == ErrorCode::GroupIdNotFound.number() { 0 } else { code })
}

/// Treats NOT_COORDINATOR as success: the caller must ask another broker, so a retry here does not help.
fn elsewhere<A>(code: impl Fn(&A) -> i16) -> impl Fn(&A) -> i16 {
    const NOT_COORDINATOR: i16 = 16;
    move |response| if code(response) == NOT_COORDINATOR { 0 } else { code(response) }
}

pub(super) fn refuse(what: &str, code: i16) -> Result<(), ClusterError> {
    if code == 0 { Ok(()) } else { Err(ClusterError::Refused { what: what.to_owned(), code }) }
}

/// Reads both versions of the response. A negative offset means that nothing was committed.
pub(super) fn read_offsets(response: OffsetFetchResponse) -> Vec<GroupOffset> {
    let mut offsets = Vec::new();
    let mut add = |topic: &str, index, offset, leader_epoch, metadata: Option<StrBytes>| {
        if offset >= 0 {
            let partition = Partition { topic: topic.to_owned(), index };
            let metadata = metadata.map(|text| text.to_string()).unwrap_or_default();
            offsets.push(GroupOffset { partition, offset, leader_epoch, metadata });
        }
    };
    for topic in response.groups.into_iter().flat_map(|group| group.topics) {
        for one in topic.partitions {
            let index = one.partition_index;
            let offset = one.committed_offset;
            add(&topic.name, index, offset, one.committed_leader_epoch, one.metadata);
        }
    }
    for topic in response.topics {
        for one in topic.partitions {
            let index = one.partition_index;
            let offset = one.committed_offset;
            add(&topic.name, index, offset, one.committed_leader_epoch, one.metadata);
        }
    }
    offsets
}
