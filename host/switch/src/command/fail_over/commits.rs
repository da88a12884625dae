//! Gives the groups of the lost cluster the commits that the gateways have saved between waves.
//!
//! It also lowers any group's commit that lies beyond the end of a placeholder, or of a log whose offsets are reused.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{anyhow, ensure};
use verbatim_client::cluster::{GroupOffset, Partition, TopicInfo, Topics};
use verbatim_protocol::ErrorCode;

use super::losses::Losses;
use super::offsets::{Offsets, raise};
use crate::cluster::link::ClusterLink;
use crate::records::saved_commits::Commits;

/// The valid offsets of each partition. A commit outside them would reset its consumer, by default past all records of
/// the outage.
struct Bounds<'a> {
    starts: &'a Offsets,
    limits: &'a Offsets,
}

/// Commits the saved offsets at the survivor, within the bounds. Keeps a higher commit, which a mirror may have copied.
/// `have_readers_stopped` is the operator's assurance about the topics whose offsets are reused. Returns the groups that
/// keep a commit beyond the end of a log.
pub(super) async fn restore(
    link: &ClusterLink,
    losses: &Losses,
    have_readers_stopped: bool,
) -> anyhow::Result<BTreeSet<String>> {
    let topics = link.with_address(link.cluster.topics(Topics::All).await)?;
    let starts = link.starts(&topics).await;
    let limits = limits(link, losses, topics).await?;
    let mut saved = link.saved_commits();
    let beyond = groups_beyond(link, &limits).await?;
    let none = Offsets::new();
    let mut ahead = BTreeSet::new();
    for group in beyond.union(&losses.outdated_groups) {
        let is_outdated = losses.outdated_groups.contains(group);
        let own = saved.remove(group).filter(|_| is_outdated);
        let must_succeed = own.is_some() || have_readers_stopped && beyond.contains(group);
        let bounds = Bounds { starts: if is_outdated { &starts } else { &none }, limits: &limits };
        match restore_group(link, group, own.unwrap_or_default(), &bounds).await {
            Err(error) if must_succeed => return Err(error),
            Err(_) if beyond.contains(group) => _ = ahead.insert(group.clone()),
            Err(error) => tracing::warn!(
                group,
                error = format!("{error:#}"),
                "a group may skip records, if its commit is outside the log; check its offsets"
            ),
            Ok(()) => {}
        }
    }
    Ok(ahead)
}

/// Returns the ends of the partitions that may be shorter than a commit. That includes each placeholder, because the
/// gateways forget the offsets of a topic that no client uses.
async fn limits(link: &ClusterLink, losses: &Losses, mut topics: Vec<TopicInfo>) -> anyhow::Result<Offsets> {
    topics.retain(|topic| losses.empty_topics.contains(&topic.name));
    let mut limits = link.ends(&topics, false).await;
    let partitions = topics.iter().map(|topic| topic.partitions.len()).sum::<usize>();
    ensure!(
        limits.len() == partitions,
        "a leader of {} has not answered; repeat the command",
        link.address()
    );
    let reused = losses.offsets.iter().filter(|lost| lost.is_reused());
    limits.extend(reused.map(|lost| (lost.partition(), lost.next)));
    Ok(limits)
}

/// Returns the survivor's groups that have a commit above a limit, or whose commits are unknown.
async fn groups_beyond(link: &ClusterLink, limits: &Offsets) -> anyhow::Result<BTreeSet<String>> {
    let mut beyond = BTreeSet::new();
    if limits.is_empty() {
        return Ok(beyond);
    }
    let listed = link.with_address(link.cluster.groups().await)?;
    let mut by_node = BTreeMap::<_, Vec<_>>::new();
    listed.iter().for_each(|(id, node)| by_node.entry(*node).or_default().push(id.as_str()));
    let is_beyond = |one: &GroupOffset| limits.get(&one.partition).is_some_and(|limit| one.offset > *limit);
    for (node, ids) in by_node {
        for (id, commits) in ids.iter().zip(link.cluster.offsets_of_groups(node, &ids).await) {
            if commits.ok().is_none_or(|commits| commits.iter().any(is_beyond)) {
                beyond.insert((*id).to_owned());
            }
        }
    }
    Ok(beyond)
}

async fn restore_group(
    link: &ClusterLink,
    group: &str,
    saved: Commits,
    bounds: &Bounds<'_>,
) -> anyhow::Result<()> {
    let node = link.with_address(link.cluster.coordinator(group).await)?;
    let present = link.with_address(link.cluster.group_offsets(node, group).await)?;
    let due = due(&present.into_iter().map(|one| (one.partition, one.offset)).collect(), saved, bounds);
    if due.is_empty() {
        return Ok(());
    }
    let codes = link.with_address(link.cluster.commit_group_offsets(node, group, &due).await)?;
    let refusal =
        codes.into_iter().find(|code| ![0, ErrorCode::UnknownTopicOrPartition.number()].contains(code));
    link.accepted(refusal.unwrap_or(0), "group", group).map_err(|error| {
        anyhow!("{error}; stop its members, check that this user has Read on it, and repeat the command")
    })
}

fn due(present: &Offsets, saved: Commits, Bounds { starts, limits }: &Bounds<'_>) -> Vec<GroupOffset> {
    let mut all = present.clone();
    for (topic, offsets) in saved {
        offsets
            .into_iter()
            .for_each(|(index, offset)| raise(&mut all, Partition { topic: topic.clone(), index }, offset));
    }
    let each = all.into_iter().map(|(partition, offset)| {
        let offset =
            starts.get(&partition).filter(|_| offset >= 0).map_or(offset, |start| offset.max(*start));
        let offset = limits.get(&partition).map_or(offset, |limit| offset.min(*limit));
        GroupOffset { partition, offset, leader_epoch: -1, metadata: String::new() }
    });
    each.filter(|one| present.get(&one.partition) != Some(&one.offset)).collect()
}
