//! Determines the partitions to compare and their bounds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Cluster, Partition, TopicConfig, TopicInfo, Topics, id_text};
use verbatim_protocol::topic_properties::{DEFAULT_MODULE, EXACT, MODULE, RULES, SOURCE_TOPIC_ID, rules};

use super::direct::ByRecords;
use super::error::VerifyError;
use super::logs::{LogStatus, both_bounds};
use super::options::Options;
use super::pair::Pair;
use super::planned::{Cleanup, Permits, Planned};
use super::redaction::REWRITE;
use super::report::{Both, Bounds, PartitionReport, Verdict};
use super::shared::Shared;
use crate::combiner::CALLERS_MAX;
use crate::concurrently;
use crate::configs::{Reader, values};
use crate::direct::records::Origin;
use crate::identity::Side;
use crate::selection::{Selected, Selection};

/// The config for compaction, and the value that enables it.
const CLEANUP: (&str, &str) = ("cleanup.policy", "compact");

/// The work to be done, and the results that are already known.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) planned: Vec<Planned>,
    /// Reports on partitions that are missing or cannot be read.
    pub(super) reports: Vec<PartitionReport>,
}

pub(super) type TopicsByName = BTreeMap<String, TopicInfo>;

/// Returns the requested topics of a single cluster.
pub(super) async fn topics(
    selection: &Selection,
    source: &Cluster,
) -> Result<(TopicsByName, Selected), VerifyError> {
    let mut all = all(Side::Source, source).await?;
    let selected = selection.select(all.values().map(|topic| (topic.name.as_str(), topic.internal)));
    all.retain(|name, _| selected.topics.contains(name));
    Ok((all, selected))
}

/// Returns the requested topics of both sides by their names at the source. For the target, these are the
/// copies of the source's topics, and other requested topics unless a topic of this name would be renamed.
pub(super) async fn both_topics(
    options: &Options,
    selection: &Selection,
    clusters: Both<&Cluster>,
) -> Result<(Both<TopicsByName>, Selected), VerifyError> {
    let (source, there) =
        tokio::join!(all(Side::Source, clusters.source), all(Side::Target, clusters.target));
    let mut source = source?;
    let mut there = there?;
    let keeps_name = |topic: &&TopicInfo| {
        !source.contains_key(&topic.name) && options.rename.target_name(&topic.name) == topic.name
    };
    let both = source.values().chain(there.values().filter(keeps_name));
    let selected = selection.select(both.map(|topic| (topic.name.as_str(), topic.internal)));
    let only_there: BTreeSet<&String> =
        selected.topics.iter().filter(|name| !source.contains_key(*name)).collect();
    source.retain(|name, _| selected.topics.contains(name));
    if let Some(reason) = options.rename.refused(source.keys().map(String::as_str)).into_values().next() {
        return Err(VerifyError::Options(format!("rename: {reason}")));
    }
    let copy = |name: &String| Some((name.clone(), there.remove(&*options.rename.target_name(name))?));
    let mut target: TopicsByName = source.keys().filter_map(copy).collect();
    target.extend(there.into_iter().filter(|(name, _)| only_there.contains(name)));
    Ok((Both { source, target }, selected))
}

async fn all(side: Side, cluster: &Cluster) -> Result<TopicsByName, VerifyError> {
    let all =
        cluster.topics(Topics::All).await.map_err(|error| VerifyError::cluster(side, cluster, error))?;
    Ok(all.into_iter().map(|topic| (topic.name.clone(), topic)).collect())
}

/// Determines the partitions that both sides have, and requests their bounds: first those of the target,
/// because it follows the source.
pub(super) async fn plan(
    shared: &Arc<Shared>,
    target: &Cluster,
    by_records: &ByRecords,
    topics: Both<TopicsByName>,
) -> Result<Plan, VerifyError> {
    let mut plan = Plan::default();
    let names: BTreeSet<&String> = topics.source.keys().chain(topics.target.keys()).collect();
    let mut found = Vec::new();
    let common = topics.source.keys().filter(|name| topics.target.contains_key(*name));
    let mut permitted = Permits::of_topics(shared, target, common.cloned().collect(), by_records).await;
    for name in names {
        let source = topics.source.get(name);
        let target_topic = topics.target.get(name);
        let permits = permitted.remove(name).unwrap_or_default();
        let indexes = |topic: Option<&TopicInfo>| -> BTreeSet<i32> {
            topic.into_iter().flat_map(|topic| &topic.partitions).map(|one| one.index).collect()
        };
        let of_source = indexes(source);
        let of_target = indexes(target_topic);
        for index in of_source.union(&of_target) {
            let lacks = match (of_source.contains(index), of_target.contains(index)) {
                (true, true) => {
                    let partition = Partition { topic: name.clone(), index: *index };
                    let about = Both { source: about(source, *index), target: about(target_topic, *index) };
                    found.push((partition, about, permits.clone()));
                    continue;
                }
                (true, false) => (Side::Target, target_topic.is_some()),
                (false, _) => (Side::Source, source.is_some()),
            };
            let what = if lacks.1 { "partition" } else { "topic" };
            let reason = format!("the {} does not have this {what}", lacks.0);
            plan.reports.push(PartitionReport::new(name, *index).with_verdict(Verdict::Missing, reason));
        }
    }
    let asked = ask_bounds(shared, target, found.iter().map(|(partition, ..)| partition.clone())).await;
    for ((partition, about, permits), bounds) in found.into_iter().zip(asked) {
        match bounds {
            Ok(bounds) => {
                let stood = |(topic_id, leader_epoch), bounds| LogStatus { topic_id, leader_epoch, bounds };
                let source = stood(about.source, bounds.source);
                let stood = Both { source, target: stood(about.target, bounds.target) };
                plan.planned.push(Planned { partition, stood, permits });
            }
            Err(reason) => {
                let report = PartitionReport::new(&partition.topic, partition.index);
                plan.reports.push(report.with_verdict(Verdict::Undecided, reason));
            }
        }
    }
    Ok(plan)
}

/// Returns a topic's id and a partition's leader epoch.
fn about(topic: Option<&TopicInfo>, index: i32) -> (Uuid, i32) {
    let Some(topic) = topic else { return (Uuid::nil(), -1) };
    let found = topic.partitions.iter().find(|one| one.index == index);
    (topic.id, found.map_or(-1, |one| one.leader_epoch))
}

impl Permits {
    /// Requests the configs of these topics of the source, and of their copies. A topic whose configs are not available is
    /// treated as one that must not be rewritten.
    pub(super) async fn of_topics(
        shared: &Shared,
        target: &Cluster,
        topics: Vec<String>,
        by_records: &ByRecords,
    ) -> BTreeMap<String, Self> {
        let clusters = Both { source: &shared.source, target };
        let readers = &Both::default();
        let mut asking: Vec<BoxFuture<'_, _>> = Vec::new();
        for topic in topics {
            asking.push(Box::pin(async move {
                let copy = shared.options.rename.target_name(&topic).into_owned();
                let names = Both { source: topic.as_str(), target: copy.as_str() };
                let permits = Self::ask(clusters, readers, names, by_records).await;
                (topic, permits)
            }));
        }
        concurrently(CALLERS_MAX, asking).await.into_iter().collect()
    }

    async fn ask(
        clusters: Both<&Cluster>,
        readers: &Both<Reader>,
        Both { source: topic, target: copy }: Both<&str>,
        by_records: &ByRecords,
    ) -> Self {
        let of_target = async {
            if !by_records.copies.contains_key(copy) {
                return readers.target.values(clusters.target, copy).await.ok();
            }
            Some(values(by_records.claims.configs(&[copy]).await.ok()?.remove(copy)?.ok()?))
        };
        let (source, target) = tokio::join!(readers.source.values(clusters.source, topic), of_target);
        let permits = Self::of(&source.unwrap_or_default(), &target.unwrap_or_default());
        let origin = by_records
            .copies
            .get(copy)
            .and_then(|claim| by_records.claims.store.get::<Origin>(claim, None).ok()?);
        let continued_at = (0..).zip(origin.unwrap_or_default().ends).collect();
        Self { by_records: by_records.includes(copy), continued_at, ..permits }
    }

    fn of(source: &HeldConfigs, target: &HeldConfigs) -> Self {
        let compacts = |configs: &HeldConfigs| {
            let policies = value(configs, CLEANUP.0)?;
            Some(policies.split(',').any(|policy| policy.trim() == CLEANUP.1))
        };
        // Every topic of a Verbatim host has a module.
        let module = value(target, MODULE);
        let is_held = module.is_some() || value(target, EXACT) == Some("true");
        let is_cleaned = value(target, verbatim_protocol::topic_properties::COMPACTION) == Some("true");
        let nothing = id_text(Uuid::nil());
        Self {
            cleanup: match (compacts(source), compacts(target)) {
                (Some(true), _) => Cleanup::Compacts,
                (_, Some(true)) if is_held && !is_cleaned => Cleanup::OnlyCopySays,
                (_, Some(true)) => Cleanup::Compacts,
                (None, _) => Cleanup::Unreported(Side::Source),
                (_, None) => Cleanup::Unreported(Side::Target),
                (Some(false), Some(false)) => Cleanup::Keeps,
            },
            rewriting_by: (value(target, REWRITE.0) == Some(REWRITE.1)).then(|| rewriters(target)),
            copy_of: value(target, SOURCE_TOPIC_ID).filter(|id| *id != nothing).map(str::to_owned),
            ..Self::default()
        }
    }
}

/// Returns the names of the modules that may have rewritten the records of a copy. The default module never does.
fn rewriters(target: &HeldConfigs) -> String {
    let module = value(target, MODULE).unwrap_or("unknown");
    let list = value(target, RULES).unwrap_or_default();
    let is_named =
        value(target, MODULE).is_some_and(|module| module != DEFAULT_MODULE) || rules(list).next().is_none();
    is_named.then_some(module).into_iter().chain(rules(list)).collect::<Vec<_>>().join(", ")
}

type HeldConfigs = BTreeMap<String, TopicConfig>;

fn value<'a>(configs: &'a HeldConfigs, name: &str) -> Option<&'a str> {
    configs.get(name).and_then(|config| config.value.as_deref())
}

/// Returns the current bounds of each partition on both sides, or the reason why they are unknown.
async fn ask_bounds(
    shared: &Arc<Shared>,
    target: &Cluster,
    partitions: impl Iterator<Item = Partition>,
) -> Vec<Result<Both<Bounds>, String>> {
    let room = Arc::new(Semaphore::new(CALLERS_MAX));
    let mut asking = JoinSet::new();
    for (index, partition) in partitions.enumerate() {
        let shared = Arc::clone(shared);
        let target = target.clone();
        let room = Arc::clone(&room);
        asking.spawn(async move {
            // The semaphore is never closed.
            let _room = room.acquire_owned().await;
            let pair = Pair::new(&shared, &target, &partition);
            match both_bounds(&pair).await {
                Ok(bounds) => (index, Ok(bounds)),
                Err((side, error)) => {
                    let why = format!("the {side} does not report its offsets: {}", error.cause());
                    (index, Err(pair.explained(side, why).await))
                }
            }
        });
    }
    let mut asked = asking.join_all().await;
    asked.sort_by_key(|(index, _)| *index);
    asked.into_iter().map(|(_, bounds)| bounds).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_records_are_compacted_only_if_a_side_compacts() {
        let reported = |policy: Option<&str>| {
            let config = |value: &str| TopicConfig { value: Some(value.to_owned()), is_set: true };
            policy.map(|policy| (CLEANUP.0.to_owned(), config(policy))).into_iter().collect::<HeldConfigs>()
        };
        for (source, target, expected) in [
            (Some("delete"), Some("delete"), Cleanup::Keeps),
            (Some("compact,delete"), Some("delete"), Cleanup::Compacts),
            (None, Some("delete, compact"), Cleanup::Compacts),
            (None, Some("delete"), Cleanup::Unreported(Side::Source)),
            (Some("delete"), None, Cleanup::Unreported(Side::Target)),
            (None, None, Cleanup::Unreported(Side::Source)),
        ] {
            assert_eq!(
                Permits::of(&reported(source), &reported(target)).cleanup,
                expected,
                "{source:?} {target:?}"
            );
        }
        let mut copy = reported(Some("compact"));
        let module = TopicConfig { value: Some("exact-mirroring".to_owned()), is_set: false };
        copy.insert(MODULE.to_owned(), module);
        for (source, expected) in [
            (Some("compact"), Cleanup::Compacts),
            (Some("delete"), Cleanup::OnlyCopySays),
            (None, Cleanup::OnlyCopySays),
        ] {
            assert_eq!(Permits::of(&reported(source), &copy).cleanup, expected, "{source:?}, a copy");
        }
    }
}
