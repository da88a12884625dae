//! Describes groups, and recognizes the members that use a gateway.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use verbatim_client::cluster::Partition;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribeGroupsRequest, GroupId,
    consumer_group_describe_response, describe_groups_response,
};
use verbatim_protocol::shape::consumer_groups::{CONSUMER_GROUP_DESCRIBE, DESCRIBED};

use crate::cluster::link::ClusterLink;
use crate::command::leaving::Leaving;
use crate::gateway::era::Settled;
use crate::gateway::groups::CONSUMER;
use crate::records::handover::{Group, Member};
use crate::records::usage::Resource;

const STABLE: &str = "Stable";
/// The types of groups that cannot move while they have members.
const IMMOVABLE: [&str; 2] = ["share", "streams"];
const GROUPS_MAX: usize = 200;

type Described = BTreeMap<String, FoundGroup>;

#[derive(Debug, Default)]
pub(crate) struct FoundGroup {
    pub(crate) group: Group,
    /// Share groups and those with `group.protocol=streams` are not described.
    pub(crate) protocol_type: String,
    pub(crate) is_stable: bool,
    /// The client ids of the members that no gateway has seen.
    pub(crate) bypassing: Vec<String>,
    /// The partitions of a group with `group.protocol=consumer`.
    pub(crate) assigned: Vec<Partition>,
    /// The assignor with which the coordinator serves such a group.
    pub(crate) assignor: Option<String>,
    /// The regular expressions by which its members subscribe.
    pub(crate) patterns: BTreeSet<String>,
}

/// Describes the `readers` and the groups of the leaving clients, if they have members. Also returns all of the latter that may have offsets.
pub(crate) async fn read(
    leaving: &Leaving<'_>,
    readers: &BTreeSet<String>,
) -> anyhow::Result<(Vec<FoundGroup>, BTreeSet<String>)> {
    let link = leaving.source;
    let home = leaving.home;
    let mut listing = link.with_address(link.cluster.list_groups().await)?;
    link.with_address(listing.failures.pop_first().map_or(Ok(()), |(_, error)| Err(error)))?;
    let mut used = leaving.used(Resource::Group);
    let known = home.used_since(Resource::Group, 0);
    let mut by_node = BTreeMap::<_, Vec<_>>::new();
    for (id, listed) in &listing.groups {
        if listed.has_members && (used.contains(id) || readers.contains(id) && !known.contains(id)) {
            by_node.entry(listed.node).or_default().push((id.as_str(), listed.protocol.as_str()));
        }
    }
    let mut asked = Vec::new();
    for (node, all) in &by_node {
        asked.extend(all.chunks(GROUPS_MAX).map(|some| link.describe_groups(*node, some)));
    }
    let mut groups = Vec::from_iter(try_join_all(asked).await?.into_iter().flatten());
    groups.sort_by(|one, other| one.group.id.cmp(&other.group.id));
    // Workers of Connect and schema registries commit no offsets.
    let may_commit = |kind: &str| ["", CONSUMER].contains(&kind) || IMMOVABLE.contains(&kind);
    used.retain(|id| listing.groups.get(id).is_some_and(|listed| may_commit(&listed.protocol)));
    let seen = home.used(Resource::Member);
    for FoundGroup { group, bypassing, .. } in &mut groups {
        let stand_ins = match leaving
            .era_of(Resource::Group, &group.id)
            .and_then(|era| era.group(&group.id)?.settled())
        {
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
                Some((id, used)) => {
                    member.id = id.clone();
                    member.classic = used.classic.clone();
                }
                None => bypassing.push(member.name().to_owned()),
            }
        }
    }
    groups.retain(|found| leaving.takes(Resource::Group, &found.group.id) || !found.bypassing.is_empty());
    Ok((groups, used))
}

impl FoundGroup {
    pub(crate) fn is_movable(&self) -> bool {
        !IMMOVABLE.contains(&self.protocol_type.as_str())
    }
}

impl ClusterLink {
    /// Describes the groups of one coordinator, each of which is given with its protocol type.
    async fn describe_groups(&self, node: i32, listed: &[(&str, &str)]) -> anyhow::Result<Vec<FoundGroup>> {
        let movable = listed.iter().filter(|(_, kind)| !IMMOVABLE.contains(kind));
        let mut found = self.describe_classic(node, &Vec::from_iter(movable.map(|(id, _)| *id))).await?;
        let others = listed.iter().filter(|(id, kind)| *kind == CONSUMER && !found.contains_key(*id));
        let others = Vec::from_iter(others.map(|(id, _)| *id));
        found.extend(self.describe_consumers(node, &others).await?);
        let all = listed.iter().map(|&(id, kind)| {
            let found = found.remove(id).unwrap_or_default();
            let protocol_type = (kind != CONSUMER).then(|| kind.to_owned());
            FoundGroup {
                group: Group { id: id.to_owned(), protocol_type, ..found.group },
                protocol_type: kind.to_owned(),
                ..found
            }
        });
        Ok(all.collect())
    }

    async fn describe_consumers(&self, node: i32, ids: &[&str]) -> anyhow::Result<Described> {
        if ids.is_empty() {
            return Ok(Described::new());
        }
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(group_ids(ids));
        let response: ConsumerGroupDescribeResponse =
            self.call_unlisted(node, CONSUMER_GROUP_DESCRIBE, &request, DESCRIBED).await?;
        let all = response.groups.iter().map(|found| {
            self.accepted(found.error_code, "group", &found.group_id)?;
            Ok((found.group_id.to_string(), of_consumers(found)))
        });
        all.collect()
    }

    /// Describes those of these groups that are classic ones.
    pub(crate) async fn describe_classic(&self, node: i32, ids: &[&str]) -> anyhow::Result<Described> {
        let request = DescribeGroupsRequest::default().with_groups(group_ids(ids));
        let response =
            self.with_address(self.cluster.call_broker(node, "DescribeGroups", 4, &request, |_| 0).await)?;
        let classic = response.groups.iter().filter(|found| {
            found.error_code != ErrorCode::GroupIdNotFound.number()
                && (found.error_code != 0 || found.group_state.as_str() != "Dead")
        });
        let all = classic.map(|found| {
            self.accepted(found.error_code, "group", &found.group_id)?;
            Ok((found.group_id.to_string(), of_classic(found)))
        });
        all.collect()
    }
}

fn group_ids(ids: &[&str]) -> Vec<GroupId> {
    ids.iter().map(|id| GroupId((*id).to_owned().into())).collect()
}

fn of_consumers(found: &consumer_group_describe_response::DescribedGroup) -> FoundGroup {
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
        topic.partitions.iter().map(|index| Partition { topic: topic.topic_name.to_string(), index: *index })
    });
    let patterns = found.members.iter().filter_map(|one| one.subscribed_topic_regex.as_ref());
    // A static member with a negative epoch is restarting.
    let is_stable =
        found.group_state.as_str() == STABLE && found.members.iter().all(|one| one.member_epoch > 0);
    FoundGroup {
        group: Group { members: members.collect(), ..Group::default() },
        is_stable,
        assigned: assigned.collect(),
        assignor: Some(found.assignor_name.to_string()),
        patterns: patterns.filter(|text| !text.is_empty()).map(ToString::to_string).collect(),
        ..FoundGroup::default()
    }
}

fn of_classic(found: &describe_groups_response::DescribedGroup) -> FoundGroup {
    let members = found.members.iter().map(|one| Member {
        former_id: one.member_id.to_string(),
        instance_id: one.group_instance_id.as_ref().map(ToString::to_string),
        client_id: one.client_id.to_string(),
        subscription: one.member_metadata.to_vec(),
        assignment: one.member_assignment.to_vec(),
        ..Member::default()
    });
    let group = Group {
        id: found.group_id.to_string(),
        protocol: Some(found.protocol_data.to_string()),
        members: members.collect(),
        ..Group::default()
    };
    FoundGroup { group, is_stable: found.group_state.as_str() == STABLE, ..FoundGroup::default() }
}
