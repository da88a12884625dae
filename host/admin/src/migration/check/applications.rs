//! Finds what belongs to a selected application and is left out, and what keeps its group from moving.

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;
use verbatim_mirror::selection::Selection;
use verbatim_protocol::names::{RECEIPT_PREFIX, all_of};
use verbatim_switch::streams_group;

use crate::migration::clusters::Clusters;
use crate::migration::config::MigrationConfig;
use crate::migration::groups::{self, Groups};
use crate::migration::plan::{Plan, Step};
use crate::migration::roles::Roles;

const ACCEPT: &str = "add these topics, or accept this with --allow-split-groups";

pub(super) async fn check(
    config: &MigrationConfig,
    clusters: &Clusters,
    roles: &Roles,
    plan: &mut Plan,
) -> anyhow::Result<()> {
    let source = &clusters.source;
    let patterns = &config.mirror.groups;
    // Groups that are not selected may be hidden from this user.
    let all = match groups::read(&source.cluster, &[Regex::new(".*")?], false).await {
        Ok(all) => all,
        Err(_) => source.with_address(groups::read(&source.cluster, patterns, false).await)?,
    };
    let selected = Selection::new(patterns, &[]).select(all.keys().map(|id| (id.as_str(), false))).topics;
    let names = plan.names();
    let pending = BTreeSet::from_iter(plan.pending());
    let readers = all
        .iter()
        .filter(|(id, group)| !id.starts_with(RECEIPT_PREFIX) && group.reads(|topic| names.contains(topic)));
    let is_in_wave = |id: &String| config.part.iter().any(|part| part.movement.groups.contains(id));
    let (groups, mut others): (Vec<_>, Vec<_>) =
        readers.map(|(id, _)| id.clone()).partition(|id| selected.contains(id) || is_in_wave(id));
    let mut moving = all.clone();
    moving.retain(|id, group| selected.contains(id) && group.reads(|topic| pending.contains(topic)));
    let pending_readers = BTreeSet::from_iter(
        all.iter().filter(|(_, group)| group.reads(|topic| pending.contains(topic))).map(|(id, _)| id),
    );
    let mut lacking = [split(&moving, &names), without_state(config, roles, &all, &moving)].concat();
    if let Some(part) = &config.part {
        // The gateways know what a wave needs, and which groups belong to another one.
        lacking.clear();
        others.retain(|id| !part.movement.other_groups.contains(id));
    }
    for (text, is_accepted) in lacking {
        match is_accepted || config.allows_split_groups {
            true => plan.notes.push(text),
            false => plan.problems.push(format!("{text}; {ACCEPT}")),
        }
    }
    if !others.is_empty() {
        let text = format!("--groups leaves out {}, with offsets for these topics", all_of(&others));
        // After the move, such a group has either started anew or is not needed.
        let is_danger = others.iter().any(|id| pending_readers.contains(id));
        plan.dangers.extend(
            is_danger.then(|| format!("{text}; add each one, or delete it if nobody needs its offsets")),
        );
        plan.notes.push(text);
    }
    plan.has_running_groups = all.iter().any(|(id, group)| group.has_members && selected.contains(id));
    plan.groups = groups;
    plan.other_groups = others;
    Ok(())
}

/// Describes the topics outside the selection for which these groups have offsets.
fn split(moving: &Groups, selected: &BTreeSet<&str>) -> Vec<(String, bool)> {
    let mut split = BTreeMap::<Vec<&str>, Vec<&str>>::new();
    for (id, group) in moving {
        let topics = group.offsets.iter().map(|one| one.partition.topic.as_str());
        let outside = BTreeSet::from_iter(topics.filter(|topic| !selected.contains(topic)));
        split.entry(outside.into_iter().collect()).or_default().push(id);
    }
    let texts = split.iter().filter(|(topics, _)| !topics.is_empty()).map(|(topics, groups)| {
        (
            format!(
                "the selection lacks {}, which the group {} also reads",
                topics.join(", "),
                all_of(groups)
            ),
            false,
        )
    });
    texts.collect()
}

/// Describes the unselected Kafka Streams topics for which these groups have no offsets, each with true if the operator
/// has excluded it or the target has it.
fn without_state(
    config: &MigrationConfig,
    roles: &Roles,
    all: &Groups,
    moving: &Groups,
) -> Vec<(String, bool)> {
    let names = roles.unselected.iter().map(|name| (name.as_str(), false));
    let excluded = Selection::new(&config.mirror.exclude, &[]).select(names).topics;
    let mut lacking = BTreeMap::<(&str, bool), Vec<&str>>::new();
    for topic in &roles.unselected {
        let Some(id) = streams_group(topic, |id| all.contains_key(id)) else { continue };
        if moving.get(id).is_some_and(|group| !group.reads(|other| other == topic)) {
            let is_accepted = excluded.contains(topic) || roles.at_target.contains(topic);
            lacking.entry((id, is_accepted)).or_default().push(topic);
        }
    }
    let texts = lacking.into_iter().map(|((id, is_accepted), topics)| {
        let topics = topics.join(", ");
        (format!("the selection lacks {topics}, which by its name has the state of the Kafka Streams application {id}"), is_accepted)
    });
    texts.collect()
}

pub(super) async fn check_positions(
    config: &MigrationConfig,
    clusters: &Clusters,
    roles: &Roles,
    plan: &mut Plan,
) -> anyhow::Result<()> {
    plan.positions.continued = plan.with(&[Step::Continue]).into_iter().map(str::to_owned).collect();
    if config.is_standby {
        return Ok(());
    }
    let mut positions = match plan.positions.read(clusters, &config.mirror.groups, &plan.pending()).await {
        // The cluster may still list a host that was killed.
        Err(error) if plan.host.is_some() && roles.has_records => {
            plan.unknown.push(format!("whether the groups can move, until the host is back: {error:#}"));
            return Ok(());
        }
        positions => positions?,
    };
    // Kafka deletes these offsets with their topics.
    let replaced = BTreeSet::from_iter(plan.replaced_with_commits());
    for group in positions.target.values_mut() {
        group.offsets.retain(|one| !replaced.contains(one.partition.topic.as_str()));
    }
    positions.refuses_early_members = !config.allows_split_groups;
    for obstacle in positions.obstacles() {
        if obstacle.is_lasting { &mut plan.problems } else { &mut plan.waits_for }.push(obstacle.text);
    }
    Ok(())
}
