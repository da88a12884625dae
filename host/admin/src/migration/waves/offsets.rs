//! Gives the target the committed offsets of a wave's groups, as far as the migration's mirror does not.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use verbatim_client::cluster::{GroupOffset, Partition, Topics};
use verbatim_mirror::selection::Selection;
use verbatim_switch::CutOver;

use crate::migration::clusters::{Client, Clusters, patterns};
use crate::migration::config::MigrationConfig;
use crate::migration::groups::{self, offsets};

/// Copies the commits of the wave's groups. Fails if the hold ends first.
pub(in crate::migration) async fn copy(
    config: &MigrationConfig,
    clusters: &Clusters,
    cut_over: &CutOver,
    moving: &BTreeSet<String>,
) -> anyhow::Result<()> {
    let Some(part) = &config.part else { return Ok(()) };
    let Clusters { source, target } = clusters;
    let ids = cut_over.groups();
    let own = patterns(ids.iter().map(String::as_str));
    let owned = Vec::from_iter(part.movement.target_topics.iter().cloned());
    let (ours, theirs, listed) = tokio::join!(
        groups::read(&source.cluster, &own, false),
        groups::read(&target.cluster, &own, false),
        target.cluster.topics(Topics::Named(&owned))
    );
    let ours = source.with_address(ours)?;
    let theirs = target.with_address(theirs)?;
    let listed = target.with_address(listed)?;
    let present = BTreeSet::from_iter(listed.into_iter().map(|topic| topic.name));
    let selection = Selection::new(&part.whole.topics, &part.whole.exclude);
    let read = ours
        .values()
        .chain(theirs.values())
        .flat_map(|group| &group.offsets)
        .map(|one| (one.partition.topic.as_str(), false));
    let mut topics = &selection.select(BTreeSet::from_iter(read)).topics | &part.movement.target_topics;
    topics.retain(|topic| present.contains(topic) || !part.movement.target_topics.contains(topic));
    // The migration's own mirror copies these.
    let mirrored = BTreeSet::from_iter(Selection::new(&config.mirror.groups, &[]).names());
    let of_consumers = ids.iter().filter(|id| !ours.get(*id).is_some_and(|group| group.is_share));
    let each = Vec::from_iter(of_consumers.map(|id| {
        let wanted = offsets(&ours, id);
        let present = offsets(&theirs, id);
        let is_own =
            |topic: &String| topics.contains(topic) && !(mirrored.contains(id) && moving.contains(topic));
        let due = ours.get(id).into_iter().flat_map(|group| &group.offsets).filter_map(|one| {
            let present = present.get(&one.partition).copied().unwrap_or(-1);
            (is_own(&one.partition.topic) && present != one.offset)
                .then(|| (present, GroupOffset { leader_epoch: -1, ..one.clone() }))
        });
        // These commits were deleted at the source since the target last had the group or a copy of it.
        let deleted =
            present.keys().copied().filter(|one| topics.contains(&one.topic) && !wanted.contains_key(one));
        apply(target, id, due.collect(), deleted.cloned().collect())
    }));
    cut_over.while_held(try_join_all(each)).await.map(drop)
}

async fn apply(
    target: &Client,
    id: &str,
    due: Vec<(i64, GroupOffset)>,
    deleted: Vec<Partition>,
) -> anyhow::Result<()> {
    if !deleted.is_empty() {
        let node = target.with_address(target.cluster.coordinator(id).await)?;
        let result = target.with_address(target.cluster.delete_group_offsets(node, id, &deleted).await);
        result.with_context(|| format!("cannot delete the outdated offsets of the group {id}"))?;
    }
    let have_arrived =
        due.is_empty() || target.with_address(groups::commit(&target.cluster, id, &due).await)?;
    ensure!(have_arrived, "{} has not accepted all offsets of the group {id}", target.address());
    Ok(())
}
