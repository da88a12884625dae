//! Saves the commits of the other cluster's groups, and reads them for a fail-over.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::link::ClusterLink;
use crate::cluster::store::Entry;
use crate::cluster::stored::standby::difference;
use crate::records::saved_commits::{Commits, SAVED, commits, parse, updated};

impl ClusterLink {
    /// Replaces the saved commits by those that these groups now have at their owner.
    pub(crate) async fn save_commits(&self, owner: &Self, groups: &BTreeSet<String>) -> anyhow::Result<()> {
        let listed = owner.with_address(owner.cluster.groups().await)?;
        let mut by_node = BTreeMap::<_, Vec<_>>::new();
        for (id, node) in listed.iter().filter(|(id, _)| groups.contains(id)) {
            by_node.entry(*node).or_default().push(id.as_str());
        }
        let mut answers = Vec::new();
        for (node, ids) in by_node {
            let offsets = owner.cluster.offsets_of_groups(node, &ids).await;
            answers.extend(ids.into_iter().zip(offsets.into_iter().map(|offsets| offsets.ok().map(commits))));
        }
        let saved = updated(self.store.under(SAVED), groups, answers)?;
        self.store.write(&difference(self.store.under(SAVED), saved)).await
    }

    pub(crate) fn saved_commits(&self) -> BTreeMap<String, Commits> {
        self.store.under(SAVED).iter().filter_map(|(key, value)| parse(key, value)).collect()
    }

    /// Returns the records that delete them.
    pub(crate) fn without_saved_commits(&self) -> Vec<Entry> {
        self.store.removal(SAVED)
    }
}
