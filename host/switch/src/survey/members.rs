//! Describes groups, and recognizes the members that use a gateway.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use futures_util::future::try_join_all;
use verbatim_client::cluster::{ListedGroup, Partition};
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribeGroupsRequest, GroupId,
};
use verbatim_protocol::shape::consumer_groups::{CONSUMER_GROUP_DESCRIBE, DESCRIBED};

use crate::era::{Era, Settled};
use crate::groups::CONSUMER;
use crate::handover::{Group, Member};
use crate::site::Site;
use crate::usage::Resource;

const STABLE: &str = "Stable";

#[derive(Debug, Default)]
pub(crate) struct FoundGroup {
    pub(crate) group: Group,
    /// Only groups of consumers are described.
    pub(crate) protocol_type: String,
    pub(crate) is_stable: bool,
    /// The client ids of the members that no gateway has seen.
    pub(crate) bypassing: Vec<String>,
    /// The partitions of a group with `group.protocol=consumer`.
    pub(crate) assigned: Vec<Partition>,
    /// The assignor with which the coordinator serves such a group.
    pub(crate) assignor: Option<String>,
}

/// Describes the `readers` and the groups of the gateways' clients, if they have members. Also returns the ids of all the latter.
pub(crate) async fn read(
    era: &Era,
    readers: &BTreeSet<String>,
) -> anyhow::Result<(Vec<FoundGroup>, BTreeSet<String>)> {
    let site = &era.site;
    let mut listing = site.with_address(site.cluster.list_groups().await)?;
    site.with_address(listing.failures.pop_first().map_or(Ok(()), |(_, error)| Err(error)))?;
    let used = BTreeSet::from_iter(
        site.used(Resource::Group).into_keys().filter(|id| listing.groups.contains_key(id)),
    );
    listing.groups.retain(|id, listed| listed.has_members && (used.contains(id) || readers.contains(id)));
    let mut groups = try_join_all(Vec::from_iter(
        listing.groups.iter().map(|(id, listed)| site.describe_group(id, listed)),
    ))
    .await?;
    let seen = site.used(Resource::Member);
    for FoundGroup { group, bypassing, .. } in &mut groups {
        let stand_ins = match era.group(&group.id).and_then(|moved| moved.settled()) {
            Some(Settled::Rebuilt { members, .. }) => {
                members.iter().map(|(own, stand_in)| (stand_in, own)).collect()
            }
            _ => BTreeMap::new(),
        };
        for member in &mut group.members {
            // A client learns the id of its stand-in at the next rebalance.
            match seen
                .get_key_value(&member.former_id)
                .or_else(|| seen.get_key_value(*stand_ins.get(&member.former_id)?))
            {
                Some((id, used)) => (member.id, member.classic) = (id.clone(), used.classic.clone()),
                None => bypassing.push(member.name().to_owned()),
            }
        }
    }
    Ok((groups, used))
}

impl Site {
    async fn describe_group(&self, id: &str, listed: &ListedGroup) -> anyhow::Result<FoundGroup> {
        let found = match listed.protocol.as_str() {
            CONSUMER => self.describe_consumers(id, listed.node).await?,
            _ => FoundGroup::default(),
        };
        Ok(FoundGroup {
            group: Group { id: id.to_owned(), ..found.group },
            protocol_type: listed.protocol.clone(),
            ..found
        })
    }

    async fn describe_consumers(&self, id: &str, node: i32) -> anyhow::Result<FoundGroup> {
        if let Some(found) = self.describe_classic(id, node).await? {
            return Ok(found);
        }
        let request =
            ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(id.to_owned().into())]);
        let mut response: ConsumerGroupDescribeResponse =
            self.call_unlisted(node, CONSUMER_GROUP_DESCRIBE, &request, DESCRIBED).await?;
        let found = response.groups.pop().context("ConsumerGroupDescribe has no result")?;
        self.accepted(found.error_code, "group", id)?;
        let members = found.members.iter().map(|one| Member {
            former_id: one.member_id.to_string(),
            instance_id: one.instance_id.as_ref().map(ToString::to_string),
            client_id: one.client_id.to_string(),
            has_partitions: one.assignment.topic_partitions.iter().any(|topic| !topic.partitions.is_empty()),
            epoch: Some(one.member_epoch),
            ..Member::default()
        });
        let topics = found.members.iter().flat_map(|one| &one.assignment.topic_partitions);
        let assigned = topics.flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|index| Partition { topic: topic.topic_name.to_string(), index: *index })
        });
        // A static member with a negative epoch is restarting.
        let is_stable =
            found.group_state.as_str() == STABLE && found.members.iter().all(|one| one.member_epoch > 0);
        Ok(FoundGroup {
            group: Group { members: members.collect(), ..Group::default() },
            is_stable,
            assigned: assigned.collect(),
            assignor: Some(found.assignor_name.to_string()),
            ..FoundGroup::default()
        })
    }

    /// Returns `None` unless there is a classic group with this id.
    pub(crate) async fn describe_classic(&self, id: &str, node: i32) -> anyhow::Result<Option<FoundGroup>> {
        let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(id.to_owned().into())]);
        let mut response =
            self.with_address(self.cluster.call_broker(node, "DescribeGroups", 4, &request, |_| 0).await)?;
        let found = response.groups.pop().context("DescribeGroups has no result")?;
        if found.error_code == ErrorCode::GroupIdNotFound.number()
            || found.error_code == 0 && found.group_state.as_str() == "Dead"
        {
            return Ok(None);
        }
        self.accepted(found.error_code, "group", id)?;
        let members = found.members.iter().map(|one| Member {
            former_id: one.member_id.to_string(),
            instance_id: one.group_instance_id.as_ref().map(ToString::to_string),
            client_id: one.client_id.to_string(),
            subscription: one.member_metadata.to_vec(),
            assignment: one.member_assignment.to_vec(),
            ..Member::default()
        });
        let group = Group {
            id: id.to_owned(),
            protocol: Some(found.protocol_data.to_string()),
            members: members.collect(),
            ..Group::default()
        };
        Ok(Some(FoundGroup {
            group,
            is_stable: found.group_state.as_str() == STABLE,
            ..FoundGroup::default()
        }))
    }
}
