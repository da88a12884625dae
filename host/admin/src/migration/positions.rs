//! Reads the facts for the [obstacles](super::obstacles) from both clusters.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use regex::Regex;
use verbatim_client::cluster::{Cluster, ClusterError, Partition, TopicInfo, Topics};
use verbatim_mirror::mirror::OpenTransaction;
use verbatim_protocol::names::RECEIPT_PREFIX;

use super::clusters::Clusters;
use super::groups::{self, Group};
use super::obstacles::{GroupHistory, Positions};
use crate::offsets::{by_topic, ends, starts};

/// What a migration knows in addition to the clusters.
#[derive(Debug, Default)]
pub(super) struct PositionReader {
    /// The transactions that seem abandoned, by the timestamps of their records.
    pub(super) hanging: Vec<(Partition, OpenTransaction)>,
    /// The topics of the target that are going to be continued.
    pub(super) continued: BTreeSet<String>,
    memory: Mutex<GroupHistory>,
}

impl PositionReader {
    /// Returns the groups that have read a copy before they had their offsets.
    pub(super) fn early_groups(&self) -> Vec<String> {
        self.memory.lock().early.iter().cloned().collect()
    }

    pub(super) async fn read(
        &self,
        clusters: &Clusters,
        groups: &[Regex],
        topics: &[&str],
    ) -> anyhow::Result<Positions> {
        let Clusters { source, target } = clusters;
        let from = source.address().to_owned();
        let to = target.address().to_owned();
        // Reversed, so that the map keeps the first transaction of each partition.
        let hanging = self.hanging.iter().rev().map(|(of, open)| (of.clone(), open.first_offset)).collect();
        let mut positions = Positions { from, to, hanging, ..Positions::default() };
        if topics.is_empty() || groups.is_empty() && self.hanging.is_empty() {
            return Ok(positions);
        }
        // Offsets grow, so read the target's commits before the source's, and those before the log ends.
        positions.target = target.with_address(groups::read(&target.cluster, groups, true).await)?;
        let names = Vec::from_iter(topics.iter().map(|topic| (*topic).to_owned()));
        let (ours, listed, copies) = tokio::join!(
            groups::read(&source.cluster, groups, false),
            source.cluster.topics(Topics::Named(&names)),
            target.copies.describe(topics)
        );
        let copies = target.with_address(copies)?;
        let listed = source.with_address(listed)?;
        positions.source = source.with_address(ours)?;
        positions.ends = source.with_address(ends(&source.cluster, &listed).await)?;
        let copies = copies.into_iter().filter(|(_, copy)| !copy.is_promoted);
        let former = copies.filter_map(|(topic, copy)| Some((topic, copy.continued_at?))).collect();
        self.add_continued(clusters, listed, former, &mut positions).await?;

        let memory = || self.memory.lock();
        positions.memory = memory().clone();
        // A standalone host does not list receipts.
        for id in positions.unexplained().iter().map(|id| format!("{RECEIPT_PREFIX}{id}")) {
            let receipts = target.with_address(receipts(&target.cluster, &id).await)?;
            positions.target.insert(id, receipts);
        }
        positions.remember();
        memory().clone_from(&positions.memory);
        Ok(positions)
    }

    /// Adds the logs of those `listed` topics that the target had before. `former` has the ends of those that are copies by now.
    async fn add_continued(
        &self,
        Clusters { source, target }: &Clusters,
        mut listed: Vec<TopicInfo>,
        mut former: BTreeMap<String, Vec<i64>>,
        positions: &mut Positions,
    ) -> anyhow::Result<()> {
        listed.retain(|topic| former.contains_key(&topic.name) || self.continued.contains(&topic.name));
        if listed.is_empty() {
            return Ok(());
        }
        let names = Vec::from_iter(listed.iter().map(|topic| topic.name.clone()));
        let mut there = target.with_address(target.cluster.topics(Topics::Named(&names)).await)?;
        let theirs = target.with_address(starts(&target.cluster, &there).await)?;
        positions.starts = source.with_address(starts(&source.cluster, &listed).await)?;
        there.retain(|topic| !former.contains_key(&topic.name));
        former.extend(by_topic(&target.with_address(ends(&target.cluster, &there).await)?));
        for (partition, start) in theirs {
            let end = former
                .get(&partition.topic)
                .and_then(|ends| ends.get(usize::try_from(partition.index).ok()?));
            positions.continued.insert(partition, start..end.copied().unwrap_or(0));
        }
        Ok(())
    }
}

async fn receipts(cluster: &Cluster, id: &str) -> Result<Group, ClusterError> {
    match async { cluster.group_offsets(cluster.coordinator(id).await?, id).await }.await {
        Err(error) if error.is_temporary() => Err(error),
        offsets => Ok(Group { offsets: offsets.unwrap_or_default(), ..Group::default() }),
    }
}
