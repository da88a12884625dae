//! Compares copies with their source before a promotion, by the dry run of a mirror.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use regex::Regex;
use verbatim_client::cluster::{Cluster, Topics};
use verbatim_mirror::direct::{Copies, DirectConfig};
use verbatim_mirror::inventory::{Inventory, Item, Kind, State};
use verbatim_mirror::mirror::{MirrorConfig, Plan, dry_run};
use verbatim_mirror::selection::Selection;

use super::select::Selected;
use crate::connect::{Side, reach};
use crate::offsets;

/// The ends of the source's partitions by the name of their copy.
pub(super) type Ends = BTreeMap<String, Vec<i64>>;

/// The result of a comparison.
#[derive(Default)]
pub(super) struct Compared {
    /// The copies whose source has grown while it was watched.
    pub(super) grown: BTreeSet<String>,
    /// The ordinary topics that lack records of the source, each with the first such partition.
    pub(super) shorter: BTreeMap<String, usize>,
    /// The last ends of the copies' sources.
    pub(super) ends: Ends,
}

/// Adds to each copy what it lacks now, and watches the source for the time `quiet`.
pub(super) async fn compare(
    config: MirrorConfig,
    selection: &Selection,
    topics: &mut BTreeMap<String, Selected>,
    quiet: Duration,
) -> anyhow::Result<Compared> {
    reach(&config.source, Side::SOURCE).await?;
    let listed = Cluster::new(config.source.clone()).topics(Topics::All).await?;
    let copies: Vec<_> = listed.iter().map(|topic| config.rename.target_name(&topic.name)).collect();
    let selected =
        selection.select(copies.iter().zip(&listed).map(|(copy, topic)| (&**copy, topic.internal)));
    if let Some(lacking) = selected.topics.iter().find(|copy| !topics.contains_key(*copy)) {
        anyhow::bail!(
            "nothing was promoted: {lacking} matches and exists at the source, but has no copy; mirror or exclude it"
        );
    }
    let mut exact = config.clone();
    let mut direct = config.clone();
    let mut comparing = DirectConfig::default();
    comparing.probes = false;
    direct.target_config.set_direct(comparing);
    let mut sources = BTreeMap::new();
    for (copy, selected) in topics.iter().filter(|(_, selected)| selected.is_copy()) {
        let source = listed.iter().find(|topic| config.rename.target_name(&topic.name) == **copy);
        let source = source.ok_or_else(|| {
            anyhow::anyhow!(
                "the source lists no topic whose copy is {copy}; check --source and --rename, or exclude it"
            )
        })?;
        let config = if selected.is_direct { &mut direct } else { &mut exact };
        config.topics.push(Regex::new(&regex::escape(&source.name))?);
        sources.insert(copy.clone(), &source.name);
    }
    let configs: Vec<_> = [exact, direct].into_iter().filter(|config| !config.topics.is_empty()).collect();
    let ordinary =
        topics.iter().filter(|(_, selected)| !selected.is_copy() && selected.undescribed.is_none());
    let shorter = shorter(&config, ordinary.map(|(name, _)| name.clone()).collect()).await?;
    let mut before = BTreeMap::new();
    let mut compared = Compared { shorter, ..Compared::default() };
    for config in &configs {
        before.extend(ends(&dry_run(config).await?.0));
    }
    if !configs.is_empty() {
        tokio::time::sleep(quiet).await;
    }
    for config in &configs {
        let (plan, inventory) = dry_run(config).await?;
        let is_planned = |selected: &Selected| selected.is_direct == config.target_config.direct().is_some();
        for (copy, selected) in topics.iter_mut().filter(|(_, selected)| is_planned(selected)) {
            if let Some(source) = sources.get(copy) {
                update(&mut selected.differences, lacking(source, &plan, &inventory));
            }
        }
        compared.ends.extend(ends(&plan));
    }
    compared.grown = compared
        .ends
        .iter()
        .filter(|(copy, ends)| before.get(*copy) != Some(ends))
        .map(|(copy, _)| copy.clone())
        .collect();
    Ok(compared)
}

/// Returns the present ends of the sources of these copies.
pub(super) async fn source_ends(
    config: &MirrorConfig,
    is_meant: impl Fn(&str) -> bool,
) -> anyhow::Result<Ends> {
    let source = Cluster::new(config.source.clone());
    let mut listed = source.topics(Topics::All).await?;
    listed.retain(|topic| is_meant(&config.rename.target_name(&topic.name)));
    let mut all = Ends::new();
    for (partition, end) in offsets::ends(&source, &listed).await? {
        all.entry(config.rename.target_name(&partition.topic).into_owned()).or_default().push(end.written);
    }
    Ok(all)
}

/// Returns those of these ordinary topics that end before their source, or did at their promotion.
async fn shorter(config: &MirrorConfig, names: Vec<String>) -> anyhow::Result<BTreeMap<String, usize>> {
    if names.is_empty() {
        return Ok(BTreeMap::new());
    }
    let target = Cluster::new(config.target.clone());
    let mut ours = Ends::new();
    for (partition, end) in offsets::ends(&target, &target.topics(Topics::Named(&names)).await?).await? {
        ours.entry(partition.topic).or_default().push(end.written);
    }
    let promoted =
        Copies::new(&config.target).describe(&Vec::from_iter(names.iter().map(String::as_str))).await?;
    ours.extend(promoted.into_iter().filter_map(|(name, copy)| Some((name, copy.promoted_at?))));
    let theirs = source_ends(config, |name| ours.contains_key(name)).await?;
    Ok(theirs
        .into_iter()
        .filter_map(|(name, ends)| first_longer(&ends, ours.get(&name)?).map(|index| (name, index)))
        .collect())
}

/// Returns the first partition that ends later than in `known`.
pub(super) fn first_longer(ends: &[i64], known: &[i64]) -> Option<usize> {
    ends.iter().enumerate().position(|(index, end)| *end > known.get(index).copied().unwrap_or(0))
}

/// Returns the items of a dry run in which a topic differs from its copy.
fn lacking(topic: &str, plan: &Plan, inventory: &Inventory) -> Vec<Item> {
    let reads = |group: &str| {
        let mut offsets = plan.groups.iter().filter(|offset| offset.group == group).peekable();
        offsets.peek().is_none() || offsets.any(|offset| offset.topic == topic)
    };
    let is_its = |item: &&Item| {
        if item.kind == Kind::Group { reads(&item.name) } else { item.topic.as_deref() == Some(topic) }
    };
    let differing =
        inventory.items.iter().filter(|item| item.state == State::Planned || item.state >= State::Different);
    differing.filter(is_its).cloned().collect()
}

/// Replaces the differences that a mirror has reported with the current ones. Only the mirror knows the settings that its
/// user has chosen, and the partitions whose records differ.
fn update(reported: &mut Vec<Item>, current: Vec<Item>) {
    let mut all: Vec<Item> = reported.iter().filter(|item| item.kind == Kind::Partition).cloned().collect();
    for mut item in current {
        if let Some(known) = reported.iter().find(|known| known.explains(&item)) {
            item = known.clone();
        } else if item.state == State::Planned {
            item.state = State::Pending;
        }
        all.push(item);
    }
    *reported = all;
}

/// Returns the ends of the source's partitions by the name of the copy.
fn ends(plan: &Plan) -> Ends {
    let ends = plan.topics.iter().map(|topic| {
        (topic.target_topic.clone(), topic.partitions.iter().map(|one| one.source_end).collect())
    });
    ends.collect()
}
