//! Compares the logs of the topics that both clusters have: retention has worked on each side by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use verbatim_client::cluster::{Partition, TopicInfo};
use verbatim_mirror::mirror::is_purged;

use crate::migration::clusters::{Client, Clusters};
use crate::migration::plan::{ChangeKind, Plan, Step};
use crate::migration::roles::{Role, Roles, Topic};
use crate::offsets::{ends, starts};

/// The offsets of a topic's partitions at the source and at the target.
#[derive(Debug, Default)]
pub(super) struct Logs(BTreeMap<Partition, (Range<i64>, Range<i64>)>);

/// The logs by topic.
pub(super) type ByTopic = BTreeMap<String, Logs>;

/// Reads the logs of the topics that the target has on its own, or had before they became copies.
pub(super) async fn read(clusters: &Clusters, roles: &Roles) -> anyhow::Result<ByTopic> {
    let both = roles
        .topics
        .iter()
        .filter(|topic| matches!(topic.role, Role::Replaced(_) | Role::Unrecorded | Role::DirectCopy(true)));
    read_of(clusters, &Vec::from_iter(both)).await
}

pub(super) async fn read_of(
    Clusters { source, target }: &Clusters,
    topics: &[&Topic],
) -> anyhow::Result<ByTopic> {
    let (ours, theirs): (Vec<_>, Vec<_>) =
        topics.iter().filter_map(|topic| Some((topic.source.clone(), topic.target.clone()?))).unzip();
    let theirs = ranges(target, &theirs).await?;
    let ours = ranges(source, &ours).await?;
    let mut all = ByTopic::new();
    for partition in ours.keys().chain(theirs.keys()) {
        let pair = [&ours, &theirs].map(|side| side.get(partition).cloned().unwrap_or_default());
        all.entry(partition.topic.clone()).or_default().0.insert(partition.clone(), pair.into());
    }
    Ok(all)
}

async fn ranges(client: &Client, topics: &[TopicInfo]) -> anyhow::Result<BTreeMap<Partition, Range<i64>>> {
    let starts = client.with_address(starts(&client.cluster, topics).await)?;
    let ends = client.with_address(ends(&client.cluster, topics).await)?.into_values();
    Ok(starts
        .into_iter()
        .zip(ends)
        .map(|((partition, start), end)| (partition, start..end.written))
        .collect())
}

impl Logs {
    /// Returns the offsets of each partition at the source and at the target.
    pub(super) fn ranges(&self) -> impl Iterator<Item = (&Partition, &(Range<i64>, Range<i64>))> {
        self.0.iter()
    }

    /// Returns true if only the target's topic has ever had records.
    pub(super) fn is_only_at_target(&self) -> bool {
        self.is_longer_at_target() && self.0.values().all(|(source, _)| source.end == 0)
    }

    pub(super) fn is_longer_at_target(&self) -> bool {
        self.0.values().all(|(source, target)| source.end <= target.end)
            && self.0.values().any(|(source, target)| source.end < target.end)
    }

    /// Returns true if only a new copy would restore records that the target has deleted, and replacing the topic would
    /// lose none.
    pub(super) fn is_worth_replacing(&self) -> bool {
        self.lacking().is_some() && self.deleted().is_none()
    }

    /// Describes the offsets of the target that the source has deleted.
    pub(super) fn deleted(&self) -> Option<String> {
        self.describe(|source, target| target.start..source.start.min(target.end))
    }

    /// Describes the offsets of the source that the target has deleted.
    fn lacking(&self) -> Option<String> {
        self.describe(|source, target| source.start..target.start.min(source.end))
    }

    fn describe(&self, range: fn(&Range<i64>, &Range<i64>) -> Range<i64>) -> Option<String> {
        let ranges = self.0.iter().map(|(partition, (source, target))| (partition, range(source, target)));
        let texts = ranges
            .filter(|(_, range)| !range.is_empty())
            .map(|(of, range)| format!("{of} [{}, {})", range.start, range.end));
        Some(Vec::from_iter(texts).join(", ")).filter(|text| !text.is_empty())
    }
}

/// Adds the records that continued topics lose or do not get.
pub(super) fn explain(all: &ByTopic, roles: &Roles, plan: &mut Plan) {
    let from = plan.source.clone();
    let to = plan.target.clone();
    let continued =
        BTreeSet::from_iter(plan.with(&[Step::Continue, Step::Resume]).into_iter().map(str::to_owned));
    for (topic, logs) in continued.iter().filter_map(|name| roles.get(name).zip(all.get(name))) {
        let is_loss = !is_purged(topic.name());
        if let Some(deleted) = logs.deleted() {
            let text = format!(
                "delete the records {deleted}, as {from} has; to keep them, save them with a consumer first"
            );
            plan.dangers.extend(is_loss.then(|| format!("{to} will {text}")));
            plan.change_target(ChangeKind::Records, text);
            plan.reminders.push(format!("{to} follows {from}, which has deleted the records {deleted}"));
        }
        if let Some(lacking) = logs.lacking() {
            plan.named_losses.insert(topic.name().to_owned());
            let remedy = match topic.role != Role::DirectCopy(true) && logs.is_worth_replacing() {
                true => format!(
                    "to get them, add --replace {}, which deletes the topic there with the offsets of all its groups, and copies it again",
                    topic.name()
                ),
                false => format!("they remain at {from}"),
            };
            let text =
                format!("{to} has deleted the records {lacking}, and does not get them again; {remedy}");
            plan.notes.push(format!("warning: {text}"));
            plan.dangers.extend(is_loss.then_some(text));
        }
    }
}
