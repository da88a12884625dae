//! Finds the copies at the target that the selection does not reach: it has become narrower, or their source was deleted.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use verbatim_client::cluster::{TopicInfo, Topics};

use super::clusters::Clusters;
use super::roles::{self, Roles};

/// A copy at the target that is neither promoted nor selected. Another command may be working on it.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct LeftBehind {
    /// Its name.
    pub topic: String,
    /// False if the source has no such topic, so that the copy may be the last one of its records.
    pub has_source: bool,
    /// Stands in for a deleted topic of the source.
    #[serde(skip)]
    pub(super) source: TopicInfo,
}

pub(super) async fn find(clusters: &Clusters, roles: &Roles) -> anyhow::Result<Vec<LeftBehind>> {
    let Clusters { source, target } = clusters;
    let ours = source.with_address(source.cluster.topics(Topics::All).await)?;
    let ids = BTreeSet::from_iter(ours.iter().map(|topic| topic.id).filter(|id| !id.is_nil()));
    let ours = BTreeMap::from_iter(ours.iter().map(|topic| (&topic.name, topic.id)));
    let mut there = target.with_address(target.cluster.topics(Topics::All).await)?;
    there.retain(|topic| roles.get(&topic.name).is_none());
    let names = Vec::from_iter(there.iter().map(|topic| topic.name.as_str()));
    let mut direct = target.with_address(target.copies.describe(&names).await)?;
    let own = clusters.digest(&[]).await?;
    direct.retain(|_, copy| !copy.is_promoted && copy.clusters.is_none_or(|recorded| recorded == own));
    // The exact copies of a permanent host are not leftovers.
    let exact = match roles.has_records && !roles.is_host {
        true => roles::exact_copies(target, &names).await?.0,
        false => BTreeSet::new(),
    };
    let unlisted =
        Vec::from_iter(direct.keys().chain(&exact).filter(|name| !ours.contains_key(name)).cloned());
    let hidden = source.with_address(source.cluster.unreadable_topics(&unlisted).await)?;
    let left = there.into_iter().filter_map(|topic| {
        let id = match direct.get(&topic.name) {
            Some(copy) => copy.source_topic_id,
            None => exact.contains(&topic.name).then(Default::default)?,
        };
        let is_renamed = ids.contains(&id) && ours.get(&topic.name) != Some(&id);
        let is_listed = ours.get(&topic.name).is_some_and(|ours| id.is_nil() || *ours == id);
        let name = topic.name.clone();
        let has_source = is_listed || hidden.contains_key(&topic.name);
        (!is_renamed).then_some(LeftBehind { topic: name, has_source, source: TopicInfo { id, ..topic } })
    });
    Ok(left.collect())
}
