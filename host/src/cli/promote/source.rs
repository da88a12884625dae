//! Compares copies with their source before a promotion, by the dry run of a mirror.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::{ArgGroup, Args};
use regex::Regex;
use verbatim::client::cluster::{Cluster, Topics};
use verbatim::mirror::direct::DirectConfig;
use verbatim::mirror::inventory::{Inventory, Item, Kind, State};
use verbatim::mirror::mirror::{MirrorConfig, Plan, dry_run};
use verbatim::mirror::selection::Selection;

use super::super::Usage;
use super::super::client::{Bootstrap, Client, ClientProperties, Side};
use super::super::connect::reach;
use super::super::mirror::cluster_at;
use super::super::values::{missing, patterns, renames};
use super::select::Selected;

const PLACE: &str = "promote";

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("any_source").args(["source", "source_command_config"]).multiple(true))]
pub(super) struct SourceOptions {
    /// Bootstrap servers of the source, to check that the copies lack nothing now [default: rely on the mirror's reports]
    #[arg(long, value_name = "HOST:PORT,..")]
    source: Option<String>,
    /// File with Kafka client properties for the source [default: none]
    #[arg(long, value_name = "FILE")]
    source_command_config: Option<ClientProperties>,
    /// Consumer groups whose committed offsets must be copied, as in `mirror --groups` [default: none]
    #[arg(long, alias = "group", value_name = "PATTERN,..", requires = "any_source")]
    groups: Vec<String>,
    /// Rule by which copies were renamed, as in `mirror --rename`; can be repeated [default: none]
    #[arg(long, value_name = "REGEX=REPLACEMENT", requires = "any_source")]
    rename: Vec<String>,
}

impl SourceOptions {
    /// Returns the configuration of a mirror without topics, if a source is given.
    pub(super) fn config(&self, bootstrap: &Bootstrap) -> Result<Option<MirrorConfig>, Usage> {
        let client = Client::read(self.source_command_config.as_ref(), "promote: source-command-config")?;
        let source = match client.bootstrap(PLACE, Side::SOURCE, self.source.as_deref())? {
            Some(source) => source,
            None if self.source_command_config.is_none() => return Ok(None),
            None => {
                return Err(missing(
                    PLACE,
                    "source",
                    "HOST:PORT of the cluster that source-command-config applies to",
                ));
            }
        };
        let mut config = MirrorConfig::new(cluster_at(&source), cluster_at(bootstrap));
        (config.groups, config.rename) =
            (patterns(PLACE, "groups", &self.groups)?, renames(PLACE, &self.rename)?);
        Ok(Some(config))
    }
}

/// Adds to each copy what it lacks now. Returns the copies whose source has grown within the time `quiet`.
pub(super) async fn compare(
    config: MirrorConfig,
    selection: &Selection,
    topics: &mut BTreeMap<String, Selected>,
    quiet: Duration,
) -> anyhow::Result<BTreeSet<String>> {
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
    let (mut exact, mut direct) = (config.clone(), config.clone());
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
    let (mut before, mut grown) = (BTreeMap::new(), BTreeSet::new());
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
        grown.extend(
            ends(&plan)
                .into_iter()
                .filter(|(copy, ends)| before.get(copy) != Some(ends))
                .map(|(copy, _)| copy),
        );
    }
    Ok(grown)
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
fn ends(plan: &Plan) -> BTreeMap<String, Vec<i64>> {
    let ends = plan.topics.iter().map(|topic| {
        (topic.target_topic.clone(), topic.partitions.iter().map(|one| one.source_end).collect())
    });
    ends.collect()
}
