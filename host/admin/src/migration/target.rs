//! The target of exact or direct copies: its replicas, and its promotions.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::bail;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use verbatim_mirror::direct::PromotionOptions;
use verbatim_mirror::mirror::MirrorConfig;
use verbatim_mirror::mirror::state::State;
use verbatim_mirror::selection::Selection;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{MetadataRequest, TopicName};

use super::clusters::{Client, patterns};
use super::status::{Phase, Replicas, Status};
use crate::Notify;
use crate::connect::Bootstrap;
use crate::promotion::{PromoteOptions, promote};
use crate::status::status_now;

/// The intervals between two looks, while there is an obstacle and otherwise.
const INTERVALS: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(3)];
/// The time limit for the question about the replicas.
const RESPONSE_MAX: Duration = Duration::from_secs(20);

/// The cluster with the copies.
#[derive(Debug, Clone)]
pub(super) struct Target {
    pub(super) client: Client,
    /// The host of exact copies.
    pub(super) host: Option<Bootstrap>,
}

/// The last look at the copies.
#[derive(Debug, Clone, Default)]
pub(super) struct TargetStatus {
    pub(super) replicas: Option<Replicas>,
    /// The topics that were looked at, and the reason why they could not be promoted safely.
    pub(super) topics: BTreeSet<String>,
    pub(super) obstacle: Option<String>,
}

impl Target {
    /// Returns the target of this mirror.
    pub(super) fn new(client: &Client, mirror: &MirrorConfig) -> Self {
        let host = mirror
            .target_config
            .direct()
            .is_none()
            .then(|| Bootstrap::of(&mirror.target, client.bootstrap.side));
        Self { client: client.clone(), host }
    }

    /// Promotes the copies of a host, or completes the promotions of any. A direct copy is never promoted without its seal.
    pub(super) async fn promote(&self, topics: &[&str]) -> anyhow::Result<()> {
        if self.host.is_some() {
            return self.ask(topics, false, &|step| tracing::debug!(step, "promotion")).await;
        }
        let results = self.client.with_address(self.client.copies.promoter().complete(topics).await)?;
        Ok(results.into_values().try_for_each(|result| result.map(drop))?)
    }

    /// Promotes the topics or, with `only_check`, checks everything except whether they lack records.
    async fn ask(&self, topics: &[&str], only_check: bool, notify: Notify<'_>) -> anyhow::Result<()> {
        let Some(host) = self.host.as_ref().filter(|_| !topics.is_empty()) else {
            let mut options = PromotionOptions::default();
            options.only_check = true;
            options.allows_missing_records = true;
            options.ignores_report = true;
            let results =
                self.client.with_address(self.client.copies.promoter().promote(topics, &options).await)?;
            return Ok(results.into_values().try_for_each(|result| result.map(drop))?);
        };
        let mut options = PromoteOptions::new(Selection::new(&patterns(topics.iter().copied()), &[]));
        options.dry_run = only_check;
        options.quiet = Duration::ZERO;
        options.accepted.missing_records = only_check;
        options.accepted.aborts = only_check;
        let promotions = promote(host, &options, notify).await?;
        if let Some(reason) = promotions.partitions.iter().find_map(|one| one.reason.as_ref()) {
            bail!("{reason}");
        }
        promotions.into_result()
    }

    /// Looks at the copies until it is dropped.
    pub(super) async fn watch(
        &self,
        status: watch::Receiver<Status>,
        published: &watch::Sender<TargetStatus>,
    ) {
        let mut checked = BTreeSet::new();
        loop {
            let begun = Instant::now();
            let Status { snapshot, phase, .. } = status.borrow().clone();
            let topics: BTreeSet<String> = snapshot.partitions.iter().map(|one| one.topic.clone()).collect();
            let found = timeout(RESPONSE_MAX, self.replicas(&topics)).await;
            let (replicas, mut obstacle) = match found.unwrap_or_else(|late| Err(late.into())) {
                Ok((replicas, problem)) => (Some(replicas), problem),
                Err(error) => (None, Some(format!("the replicas are unknown: {error:#}"))),
            };
            let is_copied =
                snapshot.partitions.iter().all(|one| matches!(one.state, State::Mirroring | State::CaughtUp));
            if obstacle.is_none() && topics != checked && is_copied {
                match self.ask(&Vec::from_iter(topics.iter().map(String::as_str)), true, &|_| {}).await {
                    Ok(()) => checked = topics,
                    Err(error) => obstacle = Some(format!("{error:#}")),
                }
            }
            let [fast, slow] = INTERVALS;
            let interval = if obstacle.is_none() && phase > Phase::Copying { slow } else { fast };
            published.send_replace(TargetStatus { replicas, topics: checked.clone(), obstacle });
            sleep_until(begun + interval.max(begun.elapsed().saturating_mul(2))).await;
        }
    }

    /// Counts the replicas. Also returns a problem of an exact copy, because its host acknowledges records without the others.
    async fn replicas(&self, topics: &BTreeSet<String>) -> anyhow::Result<(Replicas, Option<String>)> {
        let name =
            |topic: &String| MetadataRequestTopic::default().with_name(Some(TopicName(topic.clone().into())));
        let request = MetadataRequest::default()
            .with_topics(Some(topics.iter().map(name).collect()))
            .with_allow_auto_topic_creation(false);
        let response =
            self.client.with_address(self.client.cluster.call_any("Metadata", 4, &request, |_| 0).await)?;
        let partitions = || response.topics.iter().flat_map(|topic| &topic.partitions);
        let all = partitions().map(|one| one.replica_nodes.len()).sum();
        let in_sync = partitions().map(|one| one.isr_nodes.len()).sum();
        let problems = match &self.host {
            Some(host) => status_now(host).await?.problems_of(|topic| topics.contains(topic)),
            None => Vec::new(),
        };
        Ok((Replicas { all, in_sync }, problems.into_iter().next()))
    }
}
