//! Checks that no group would skip records in a topic that existed before. Such a topic has offsets and a log start of its own.

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;
use verbatim_client::cluster::{Partition, Topics};
use verbatim_mirror::mirror::state::Snapshot;

use super::clusters::Client;
use super::groups;
use super::readiness::Obstacle;
use crate::offsets::starts;

pub(super) async fn check(target: &Client, patterns: &[Regex], statuses: &Snapshot) -> Result<(), Obstacle> {
    let names = Vec::from_iter(statuses.groups.iter().map(|one| one.topic.as_str()).collect::<BTreeSet<_>>());
    let asked = async {
        let mut copies = target.copies.describe(&names).await?;
        copies.retain(|_, copy| copy.continued_at.is_some());
        if copies.is_empty() {
            return Ok(None);
        }
        let listed = target.cluster.topics(Topics::Named(&Vec::from_iter(copies.keys().cloned()))).await?;
        Ok(Some((
            copies,
            starts(&target.cluster, &listed).await?,
            groups::read(&target.cluster, patterns, false).await?,
        )))
    };
    let Some((copies, starts, groups)) = target.asked(asked.await).map_err(|error| format!("{error:#}"))?
    else {
        return Ok(());
    };
    let source_starts: BTreeMap<_, _> =
        statuses.partitions.iter().map(|one| ((&one.topic, one.partition), one.source_start)).collect();
    for one in statuses.groups.iter().filter(|one| one.source_offset >= 0) {
        let partition = Partition { topic: one.topic.clone(), index: one.partition };
        let Some((copy, start)) = copies.get(&one.topic).zip(starts.get(&partition)) else { continue };
        let former_end = copy
            .continued_at
            .iter()
            .flatten()
            .nth(usize::try_from(one.partition).unwrap_or(0))
            .copied()
            .unwrap_or(0);
        let (group, offset, to) = (&one.group, one.source_offset, target.address());
        let has_members = groups.get(group).is_some_and(|group| group.has_members);
        let text = if offset < one.offset && one.offset <= former_end && !has_members {
            format!(
                "group {group} is at offset {offset} of {partition}, but at {} in {to}; delete the group there, or leave it out of --groups",
                one.offset
            )
        } else if offset
            .max(one.offset)
            .max(source_starts.get(&(&one.topic, one.partition)).copied().unwrap_or(0))
            < *start
        {
            format!(
                "group {group} is at offset {offset} of {partition}, which begins at {start} in {to}; let the group read on first"
            )
        } else {
            continue;
        };
        return Err(Obstacle { text, is_lasting: true });
    }
    Ok(())
}
