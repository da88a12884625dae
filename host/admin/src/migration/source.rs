//! Watches the source: which topics are written to, and which groups are active.

use std::collections::BTreeSet;
use std::time::Duration;

use regex::Regex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use verbatim_client::cluster::{Cluster, ClusterConfig, ClusterError, Topics};
use verbatim_mirror::mirror::MirrorConfig;
use verbatim_mirror::selection::Selection;

use super::clusters::Client;
use super::groups::{self, Groups};
use super::seen::{Observations, Timing};
use super::status::{Phase, Status};
use crate::offsets::{Ends, ends};

/// The intervals between two looks at topics and at groups, before the cut-over and during it.
const TOPIC_INTERVALS: [Duration; 2] = [Duration::from_millis(200), Duration::from_millis(50)];
const GROUP_INTERVALS: [Duration; 2] = [Duration::from_secs(1), Duration::from_millis(200)];
/// The interval is at least this multiple of the time that a look takes.
const INTERVAL_FACTOR: u32 = 3;

/// The source, and the patterns of a mirror.
#[derive(Debug, Clone)]
pub(super) struct Source {
    pub(super) client: Client,
    pub(super) topics: Selection,
    pub(super) groups: Vec<Regex>,
    /// All topics that the patterns can match, if they are literal like those of a wave.
    names: Option<Vec<String>>,
}

impl Source {
    pub(super) fn new(client: &Client, config: &MirrorConfig) -> Self {
        let topics = Selection::new(&config.topics, &config.exclude);
        let are_literal =
            topics.names().map(|name| regex::escape(&name)).eq(config.topics.iter().map(Regex::as_str));
        let names = are_literal.then(|| topics.names().collect());
        Self { client: client.clone(), topics, groups: config.groups.clone(), names }
    }

    /// Returns the ends of the selected topics among these.
    pub(super) async fn ends(&self, among: Topics<'_>) -> Result<Ends, ClusterError> {
        // Listing a large cluster would lengthen the hold.
        let among = match (among, &self.names) {
            (Topics::All, Some(names)) => Topics::Named(names),
            _ => among,
        };
        let mut topics = self.client.cluster.topics(among).await?;
        if matches!(among, Topics::All) {
            let selected =
                self.topics.select(topics.iter().map(|topic| (topic.name.as_str(), topic.internal))).topics;
            topics.retain(|topic| selected.contains(&topic.name));
        }
        ends(&self.client.cluster, &topics).await
    }

    /// Returns the selected groups that read these topics, and those that are named and have no offsets yet.
    pub(super) async fn groups(&self, topics: &BTreeSet<String>) -> Result<Groups, ClusterError> {
        let mut all = groups::read(&self.client.cluster, &self.groups, false).await?;
        let named: BTreeSet<String> = Selection::new(&self.groups, &[]).names().collect();
        all.retain(|id, group| {
            let is_named = group.offsets.is_empty() && named.contains(id);
            group.offsets.retain(|one| topics.contains(&one.partition.topic));
            group.offsets.sort_by(|one, other| one.partition.cmp(&other.partition));
            is_named || !group.offsets.is_empty()
        });
        Ok(all)
    }

    /// Looks at the mirrored topics, and at these, until it is dropped.
    pub(super) async fn watch_topics(
        &self,
        first: &[&str],
        status: watch::Receiver<Status>,
        seen: &watch::Sender<Observations<Ends>>,
    ) {
        // A request that is repeated would hide an outage.
        let mut once = self.clone();
        once.client.cluster =
            Cluster::new(ClusterConfig { attempts_max: 1, ..self.client.cluster.config().clone() });
        loop {
            let begun = Instant::now();
            let names = Vec::from_iter(mirrored(first, &status));
            let found = self.client.with_address(once.ends(Topics::Named(&names)).await);
            let timing = timing(begun, TOPIC_INTERVALS, &status);
            seen.send_modify(|seen| match found {
                Ok(ends) => {
                    let changed = ends
                        .iter()
                        .filter(|(of, end)| seen.last.get(of).map(|last| last.written) != Some(end.written));
                    let changed = changed.map(|(of, _)| &of.topic).collect();
                    seen.record(timing, ends.keys().map(|of| &of.topic).collect(), &changed);
                    seen.last = ends;
                }
                Err(error) => seen.failure = Some(format!("{error:#}")),
            });
            sleep_until(timing.next).await;
        }
    }

    /// Does the same for their groups.
    pub(super) async fn watch_groups(
        &self,
        first: &[&str],
        status: watch::Receiver<Status>,
        seen: &watch::Sender<Observations<Groups>>,
    ) {
        loop {
            let begun = Instant::now();
            let names = mirrored(first, &status);
            let found = self.client.with_address(self.groups(&names).await);
            let timing = timing(begun, GROUP_INTERVALS, &status);
            seen.send_modify(|seen| match found {
                Ok(groups) => {
                    // Only groups without members need a quiet period. The others are known to have stopped when their
                    // members leave.
                    let is_lone = |id: &String| seen.last.get(id).is_some_and(|last| !last.has_members);
                    let changed = groups.iter().filter(|(id, group)| {
                        is_lone(id) && !group.has_members && seen.last.get(*id) != Some(group)
                    });
                    let changed = changed.map(|(id, _)| id).collect();
                    seen.record(timing, groups.keys().collect(), &changed);
                    seen.last = groups;
                }
                Err(error) => seen.failure = Some(format!("{error:#}")),
            });
            sleep_until(timing.next).await;
        }
    }
}

fn mirrored(first: &[&str], status: &watch::Receiver<Status>) -> BTreeSet<String> {
    let snapshot = status.borrow().snapshot.clone();
    let names: BTreeSet<&str> =
        snapshot.partitions.iter().map(|one| one.topic.as_str()).chain(first.iter().copied()).collect();
    names.into_iter().map(str::to_owned).collect()
}

/// Returns the times of a look that has just ended.
fn timing(begun: Instant, [slow, fast]: [Duration; 2], status: &watch::Receiver<Status>) -> Timing {
    let interval = if status.borrow().phase == Phase::CuttingOver { fast } else { slow };
    let next =
        begun + interval.max(begun.elapsed().saturating_mul(INTERVAL_FACTOR).min(slow.saturating_mul(10)));
    Timing { begun, ended: Instant::now(), next }
}
