//! Compares what clients and mirrors know of the lost cluster with what the survivor has.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use verbatim_client::cluster::{At, Partition, TopicInfo, Topics};
use verbatim_client::table::offset;
use verbatim_mirror::direct::{Described, DirectConfig};

use super::FailOver;
use super::roll_call::RollCall;
use crate::era::Era;
use crate::route::{Route, Stage};
use crate::site::Site;
use crate::stayed::of_applications;
use crate::usage::Resource;

const CONCURRENT_MAX: usize = 64;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Losses {
    pub offsets: Vec<LostOffsets>,
    /// False if a gateway has not reported, so that more may be lost than is known.
    pub is_exact: bool,
    /// What the clients have used, and the survivor lacks.
    pub missing_topics: BTreeSet<String>,
    pub missing_partitions: BTreeSet<String>,
    pub groups_without_commits: BTreeSet<String>,
    /// The copies that must be promoted first.
    pub unpromoted: BTreeSet<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostOffsets {
    pub topic: String,
    pub partition: i32,
    /// The end of the survivor's log, and the highest end that is known of the lost one.
    pub from: i64,
    pub to: i64,
    /// The lowest offset that a new record gets.
    pub next: i64,
}

type Offsets = BTreeMap<Partition, i64>;
type Copies = BTreeMap<String, Described>;

impl Losses {
    /// Returns them, and the id that clients know for each topic id of the survivor. `earlier` is from an interrupted run.
    pub(super) async fn find(
        command: &FailOver<'_>,
        route: &Route,
        called: &RollCall,
        earlier: &Self,
    ) -> anyhow::Result<(Self, BTreeMap<u128, u128>)> {
        let (site, has_served) = (command.survivor, route.stage >= Stage::Promoting);
        let topics = site.with_address(site.cluster.topics(Topics::All).await)?;
        let present = of_applications(&topics);
        let names = Vec::from_iter(present.iter().map(String::as_str));
        let mut copies = site.with_address(site.copies.describe(&names).await)?;
        // Those of an earlier era say nothing about the lost cluster.
        copies.retain(|_, copy| !has_served || !copy.is_promoted);
        let mut known = reported_ends(called);
        let mut used = BTreeSet::from_iter(known.keys().map(|partition| partition.topic.clone()));
        if !called.is_complete() {
            used.extend(copies.keys().cloned().chain(site.used_since(Resource::Topic, 0)));
        }
        let copied = Vec::from_iter(copies.keys().filter(|name| used.contains(*name)).map(String::as_str));
        for (partition, end) in site.with_address(site.copies.source_ends(&copied).await)? {
            raise(&mut known, partition, end);
        }
        let mut ends = log_ends(site, topics.iter().filter(|topic| used.contains(&topic.name))).await?;
        ends.extend(earlier.offsets.iter().map(|lost| (lost.partition(), lost.from)));
        let unknown = if called.is_complete() { 0 } else { command.lost_records_max.unwrap_or(0) };
        let is_missing = |one: &&Partition| present.contains(&one.topic) && !ends.contains_key(one);
        let losses = Self {
            offsets: lost_offsets(&ends, &known, unknown.into())?,
            is_exact: called.is_complete(),
            missing_topics: used
                .iter()
                .filter(|name| !name.starts_with("__") && !present.contains(*name))
                .cloned()
                .collect(),
            missing_partitions: known.keys().filter(is_missing).map(ToString::to_string).collect(),
            groups_without_commits: unlisted_groups(site, called).await?,
            unpromoted: copied
                .iter()
                .filter(|name| copies.get(**name).is_some_and(|copy| !copy.is_promoted))
                .map(ToString::to_string)
                .collect(),
        };
        let last = Era::handover_of(site, route)?.topic_ids;
        Ok((losses, topics.iter().filter_map(|topic| known_id(topic, called, &copies, &last)).collect()))
    }

    /// Returns the offset that each log must reach.
    pub(super) fn ends(&self) -> Offsets {
        self.offsets.iter().map(|lost| (lost.partition(), lost.next)).collect()
    }
}

impl LostOffsets {
    fn partition(&self) -> Partition {
        Partition { topic: self.topic.clone(), index: self.partition }
    }
}

fn raise(ends: &mut Offsets, partition: Partition, end: i64) {
    let highest = ends.entry(partition).or_insert(end);
    *highest = end.max(*highest);
}

fn reported_ends(called: &RollCall) -> Offsets {
    let mut all = Offsets::new();
    for (topic, found) in called.reports.iter().flat_map(|report| &report.topics) {
        for (index, end) in found.ends.iter().filter(|_| !topic.starts_with("__verbatim")) {
            raise(&mut all, Partition { topic: topic.clone(), index: *index }, *end);
        }
    }
    // Kafka's own topics have other records in each cluster.
    all.retain(|partition, _| {
        !["__consumer_offsets", "__transaction_state"].contains(&partition.topic.as_str())
    });
    all
}

/// Returns the partitions that have lost records, or may have lost `unknown` ones.
fn lost_offsets(ends: &Offsets, known: &Offsets, unknown: i64) -> anyhow::Result<Vec<LostOffsets>> {
    let (mut all, limit) = (Vec::new(), DirectConfig::default().markers_max);
    for (partition, &from) in ends {
        let to = known.get(partition).map_or(from, |known| from.max(*known));
        let next = to.max(from.saturating_add(unknown));
        ensure!(
            next.abs_diff(from) <= limit,
            "{partition} would have to skip {} offsets, and the limit is {limit}; lower --lost-records-max, or restart the gateways with the remaining cluster as --bootstrap-server, and then all applications",
            next.abs_diff(from)
        );
        let (topic, index) = (partition.topic.clone(), partition.index);
        all.extend((next > from).then_some(LostOffsets { topic, partition: index, from, to, next }));
    }
    Ok(all)
}

async fn log_ends(site: &Site, topics: impl Iterator<Item = &TopicInfo>) -> anyhow::Result<Offsets> {
    let partitions = Vec::from_iter(topics.flat_map(|topic| {
        topic.partitions.iter().map(|one| Partition { topic: topic.name.clone(), index: one.index })
    }));
    let each = Vec::from_iter(partitions.into_iter().map(|partition| async move {
        offset(&site.cluster, &partition, At::Latest).await.map(|end| (partition, end))
    }));
    site.with_address(stream::iter(each).buffer_unordered(CONCURRENT_MAX).try_collect().await)
}

async fn unlisted_groups(site: &Site, called: &RollCall) -> anyhow::Result<BTreeSet<String>> {
    let listed = site.with_address(site.cluster.list_groups().await)?.groups;
    let used = called.reports.iter().flat_map(|report| &report.groups);
    Ok(used.filter(|group| !listed.contains_key(*group)).cloned().collect())
}

/// Returns the id of a topic, and the one that clients know.
fn known_id(
    topic: &TopicInfo,
    called: &RollCall,
    copies: &Copies,
    last: &BTreeMap<u128, u128>,
) -> Option<(u128, u128)> {
    let own = topic.id.as_u128();
    let reported = called.reports.iter().filter_map(|report| Some(report.topics.get(&topic.name)?.id));
    let copied = copies.get(&topic.name).map(|copy| copy.source_topic_id.as_u128());
    let known = reported.chain(last.get(&own).copied()).chain(copied).find(|id| *id != 0)?;
    (own != 0).then_some((own, known))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets(ends: &[i64]) -> Offsets {
        (0..).zip(ends).map(|(index, end)| (Partition { topic: "orders".to_owned(), index }, *end)).collect()
    }

    #[test]
    fn new_records_begin_after_all_offsets_that_a_client_may_know() {
        let found = |unknown| {
            let lost = lost_offsets(&offsets(&[10, 10, 10, 10]), &offsets(&[4, 10, 25]), unknown).ok()?;
            Some(Vec::from_iter(lost.iter().map(|one| (one.partition, one.to, one.next))))
        };
        assert_eq!(found(0), Some(vec![(2, 25, 25)]));
        assert_eq!(found(5), Some(vec![(0, 10, 15), (1, 10, 15), (2, 25, 25), (3, 10, 15)]));
        assert_eq!(found(10_000_001), None);
    }
}
