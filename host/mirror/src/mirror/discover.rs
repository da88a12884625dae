//! Finds the requested topics at the source, for a mirror and for its dry run.

use std::collections::BTreeSet;

use verbatim_client::cluster::{Cluster, TopicInfo, Topics};

use super::config::MirrorConfig;
use super::error::MirrorError;
use super::target::Target;
use crate::configs::is_copy;
use crate::direct::{Copies, DirectConfig, STATE_TOPIC};
use crate::identity;
use crate::inventory::{Item, Kind, State};
use crate::selection::{Selection, unmatched};
use crate::verify::{Both, Side};

/// The beginning of a note about a pattern without a topic.
const NO_TOPIC: &str = "no topic of the source matches";
/// The reason and the remedy for a source that has held configs, and may have fillers.
const IS_COPY: &str =
    "at the source, it is a direct copy that is not promoted, and a mirror to its origin would close a loop";
const PROMOTE: &str = "Promote it first, or mirror its origin instead.";

/// The topics of the source.
#[derive(Debug)]
pub(super) struct Discovered {
    pub(super) wanted: Vec<TopicInfo>,
    pub(super) paused: Vec<TopicInfo>,
    /// The names of all topics.
    pub(super) names: BTreeSet<String>,
    /// The items of requested topics that are not copied, and of patterns without a match.
    pub(super) items: Vec<Item>,
    pub(super) warnings: Vec<String>,
}

/// Selects the topics of the source. Those for which `is_known` is true remain selected.
pub(super) async fn discover(
    config: &MirrorConfig,
    selection: &Selection,
    clusters: Both<&Cluster>,
    admin: &Target,
    at_source: &Copies,
    is_known: impl Fn(&str) -> bool,
) -> Result<Discovered, MirrorError> {
    let all = clusters.source.topics(Topics::All).await.map_err(MirrorError::Source)?;
    let selected = selection.select(all.iter().map(|topic| (topic.name.as_str(), topic.internal)));
    let names: BTreeSet<String> = all.iter().map(|topic| topic.name.clone()).collect();
    let mut items = hidden(config, selection, clusters, admin, &names).await?;
    items.extend(unmatched(Kind::Topic, &selected.unmatched, &items, NO_TOPIC));
    items.extend(selected.excluded.items.into_iter().filter(|item| !is_known(&item.name)));
    items.extend(selected.paused.iter().map(|name| Item::topic(name, State::Paused)));
    let (mut wanted, mut paused): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|topic| selected.topics.contains(&topic.name) || is_known(&topic.name));
    paused.retain(|topic| selected.paused.contains(&topic.name));
    let owned =
        DirectConfig::owned_by_target(config.target_config.direct()).await.map_err(MirrorError::Source)?;
    wanted.retain(|topic| !owned.topics.contains(&topic.name));
    if names.contains(STATE_TOPIC) {
        let new: Vec<&str> =
            wanted.iter().map(|topic| topic.name.as_str()).filter(|name| !is_known(name)).collect();
        let mut copies = at_source.describe(&new).await.map_err(MirrorError::Source)?;
        copies.retain(|_, copy| !copy.is_promoted);
        wanted.retain(|topic| !copies.contains_key(&topic.name));
        items.extend(
            copies.keys().map(|name| Item::topic(name, State::Failed).because(IS_COPY).remedy(PROMOTE)),
        );
    }
    Ok(Discovered { wanted, paused, names, items, warnings: selected.warnings })
}

/// Returns the items of topics that the source does not list but may have, for example because they have a copy.
async fn hidden(
    config: &MirrorConfig,
    selection: &Selection,
    Both { source, target }: Both<&Cluster>,
    admin: &Target,
    listed: &BTreeSet<String>,
) -> Result<Vec<Item>, MirrorError> {
    let there = target.topics(Topics::All).await.map_err(MirrorError::Target)?;
    let may_be_copy = |name: &&str| {
        !listed.contains(*name) && selection.may_select(name) && config.rename.target_name(name) == *name
    };
    let there: Vec<&str> = there.iter().map(|topic| topic.name.as_str()).filter(may_be_copy).collect();
    let there = admin.settings(&there).await.map_err(MirrorError::Target)?;
    let copies =
        there.into_iter().filter(|(_, found)| found.as_ref().is_ok_and(is_copy)).map(|(name, _)| name);
    selection
        .hidden(source, |name| listed.contains(name), copies.collect())
        .await
        .map_err(MirrorError::Source)
}

/// Returns an error unless source and target are two clusters whose addresses lead to their own brokers.
pub(super) async fn check_clusters(source: &Cluster, target: &Cluster) -> Result<(), MirrorError> {
    match identity::compare(source, target).await {
        Ok(same) => same.map_or(Ok(()), |same| Err(MirrorError::same(same))),
        Err((Side::Source, error)) => Err(MirrorError::Source(error)),
        Err((Side::Target, error)) => Err(MirrorError::Target(error)),
    }
}
