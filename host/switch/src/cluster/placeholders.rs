//! A coordinator accepts commits only for topics of its own cluster. So between waves, each topic has a *placeholder* in the cluster that
//! does not own it: a copy, the topic as it was before its move, or an empty one. No client reads it.
//!
//! This file creates and grows placeholders, chooses their configs, and deletes the empty ones.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, ensure};
use regex::Regex;
use verbatim_client::cluster::{TopicInfo, Topics};
use verbatim_mirror::mirror::{MirrorConfig, create_placeholders};
use verbatim_mirror::selection::Selection;
use verbatim_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use verbatim_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use verbatim_protocol::messages::delete_topics_request::DeleteTopicState;
use verbatim_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, TopicName,
};
use verbatim_protocol::{ApiKey, ErrorCode};

use super::link::{ClusterLink, of_applications};
use crate::ignored::Ignored as _;
use crate::listed;
use crate::records::encoding::entry;
use crate::records::placement::Template;

/// The key prefix that marks empty placeholders in the cluster with the route. In the other cluster, placeholders are
/// direct copies that have not begun.
pub(crate) const PLACEHOLDERS: &str = "switch/placeholder/";
/// The first version of DeleteTopics with another list of topics.
const DELETES_BY_ID: i16 = 6;
const TIMEOUT_MS: i32 = 4_000;
/// The configs that decide which records a topic accepts and keeps. A fail-over turns a placeholder into its topic.
const KEPT_CONFIGS: [&str; 8] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

/// The reason for each topic that lacks its placeholder.
pub(crate) type Failures = BTreeMap<String, String>;

/// The topics of a cluster's applications, and their names by their ids.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    pub(crate) topics: BTreeMap<String, TopicInfo>,
    pub(crate) names: BTreeMap<u128, String>,
}

impl Listing {
    pub(crate) fn new(mut topics: Vec<TopicInfo>) -> Self {
        let own = of_applications(&topics);
        topics.retain(|topic| own.contains(&topic.name));
        let with_ids = topics.iter().filter(|topic| !topic.id.is_nil());
        let names = with_ids.map(|topic| (topic.id.as_u128(), topic.name.clone())).collect();
        Self { names, topics: topics.into_iter().map(|topic| (topic.name.clone(), topic)).collect() }
    }

    pub(crate) async fn of(link: &ClusterLink) -> anyhow::Result<Self> {
        link.with_address(link.cluster.topics(Topics::All).await).map(Self::new)
    }

    /// Returns the topics with partitions that the other cluster lacks.
    pub(crate) fn beyond<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a TopicInfo> {
        self.topics.values().filter(|topic| {
            other.topics.get(&topic.name).map_or(0, |its| its.partitions.len()) < topic.partitions.len()
        })
    }
}

/// Names all topics, with the first reason.
pub(crate) fn described(failures: &Failures) -> Option<String> {
    Some(format!("{}: {}", listed(failures.keys())?, failures.values().next()?))
}

impl Template {
    pub(crate) fn of(mirror: &MirrorConfig) -> Self {
        let [topics, exclude, groups] = [&mirror.topics, &mirror.exclude, &mirror.groups]
            .map(|all| all.iter().map(ToString::to_string).collect());
        let configs =
            mirror.target_config.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self { topics, exclude, groups, configs, replication_factor: mirror.replication_factor }
    }

    pub(crate) fn selection(&self) -> Selection {
        let [topics, exclude] = [&self.topics, &self.exclude]
            .map(|all| Vec::from_iter(all.iter().flat_map(|text| Regex::new(text))));
        Selection::new(&topics, &exclude)
    }

    /// Creates the placeholders of topics at home, as their mirror would create their copies.
    async fn create(&self, [home, away]: [&ClusterLink; 2], topics: &[&str]) -> anyhow::Result<Failures> {
        if topics.is_empty() {
            return Ok(Failures::new());
        }
        let mut mirror = MirrorConfig::new(home.cluster.config().clone(), away.cluster.config().clone());
        for (name, value) in &self.configs {
            mirror.target_config.set(name, value)?;
        }
        mirror.target_config.set_direct(Default::default());
        mirror.replication_factor = self.replication_factor;
        home.with_address(create_placeholders(&mirror, topics, false).await)
    }
}

impl ClusterLink {
    /// Creates or grows the placeholders of these topics of their owner. Only the cluster that is away has a template.
    pub(crate) async fn provide_placeholders(
        &self,
        (owner, topics): (&Self, Vec<&TopicInfo>),
        present: &Listing,
        template: Option<&Template>,
    ) -> anyhow::Result<Failures> {
        let names = topics.iter().map(|topic| topic.name.as_str());
        let (grown, new): (Vec<_>, Vec<_>) = names.partition(|name| present.topics.contains_key(*name));
        let (mut failures, copies) = match template {
            Some(template) => {
                (template.create([owner, self], &new).await?, Some(self.copies_among(owner, &grown).await?))
            }
            None => (Failures::new(), None),
        };
        for topic in topics {
            let result = match present.topics.contains_key(&topic.name) {
                _ if copies.as_ref().is_some_and(|copies| !copies.contains(&topic.name)) => continue,
                true => self.grow_placeholder(topic).await,
                false => self.create_placeholder(topic, owner).await,
            };
            failures.extend(result.err().map(|error| (topic.name.clone(), format!("{error:#}"))));
        }
        Ok(failures)
    }

    /// Creates the placeholder of a topic that is away. A return continues it, and gives it its other configs.
    async fn create_placeholder(&self, topic: &TopicInfo, owner: &Self) -> anyhow::Result<()> {
        let replicas = owner.cluster.replication_factor(&topic.name);
        self.store.write(&[entry(format!("{PLACEHOLDERS}{}", topic.name), &true)]).await?;
        let brokers = self.with_address(self.cluster.brokers().await)?.len().try_into()?;
        let new = CreatableTopic::default()
            .with_name(TopicName(topic.name.clone().into()))
            .with_num_partitions(topic.partitions.len().try_into()?)
            .with_replication_factor(replicas.map_or(-1, |replicas| replicas.min(brokers)));
        let configs = owner.kept_configs(&topic.name).await;
        // Commits need the placeholder even if this cluster refuses a config.
        if !configs.is_empty()
            && self
                .create_topic(new.clone().with_configs(configs))
                .await
                .ignored("a placeholder is created without the configs of its topic")
                .is_some()
        {
            return Ok(());
        }
        self.create_topic(new).await
    }

    /// Returns those of [`KEPT_CONFIGS`] that a topic overrides, as far as this user may see them.
    async fn kept_configs(&self, topic: &str) -> Vec<CreatableTopicConfig> {
        let described = self
            .cluster
            .settings(None, &[topic])
            .await
            .ignored("the configs for a placeholder are unknown")
            .unwrap_or_default();
        let all = described.into_values().flatten().flat_map(|settings| settings.all);
        let kept = all.filter(|(name, setting)| setting.is_override && KEPT_CONFIGS.contains(&name.as_str()));
        let each = kept.map(|(name, setting)| {
            CreatableTopicConfig::default().with_name(name.into()).with_value(setting.value.map(Into::into))
        });
        each.collect()
    }

    async fn create_topic(&self, new: CreatableTopic) -> anyhow::Result<()> {
        let request = CreateTopicsRequest::default().with_timeout_ms(TIMEOUT_MS).with_topics(vec![new]);
        let results = self.with_address(self.cluster.mutate(&request).await)?.topics;
        results
            .iter()
            .try_for_each(|one| self.accepted_or(ErrorCode::TopicAlreadyExists, one.error_code, &one.name))
    }

    async fn grow_placeholder(&self, topic: &TopicInfo) -> anyhow::Result<()> {
        let grown = CreatePartitionsTopic::default()
            .with_name(TopicName(topic.name.clone().into()))
            .with_count(topic.partitions.len().try_into()?)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default().with_timeout_ms(TIMEOUT_MS).with_topics(vec![grown]);
        let results = self.with_address(self.cluster.mutate(&request).await)?.results;
        results
            .iter()
            .try_for_each(|one| self.accepted_or(ErrorCode::InvalidPartitions, one.error_code, &one.name))
    }

    /// Returns those of these topics that were copied from their owner, or to it. Any other may be an unrelated topic
    /// with the same name.
    pub async fn copies_among(&self, owner: &Self, topics: &[&str]) -> anyhow::Result<BTreeSet<String>> {
        let (intended, described) =
            self.with_address(tokio::try_join!(self.copies.intended(topics), self.copies.describe(topics)))?;
        let mut all = BTreeSet::from_iter(intended.into_keys().chain(described.into_keys()));
        let rest = Vec::from_iter(topics.iter().copied().filter(|name| !all.contains(*name)));
        if !rest.is_empty() {
            let returned = owner.with_address(owner.copies.describe(&rest).await)?;
            let names = Vec::from_iter(returned.keys().cloned());
            let mut listed = self.with_address(self.cluster.topics(Topics::Named(&names)).await)?;
            listed.retain(|topic| {
                returned.get(&topic.name).is_some_and(|copy| copy.source_topic_id == topic.id)
            });
            all.extend(listed.into_iter().map(|topic| topic.name));
        }
        Ok(all)
    }

    /// Returns those of these topics of the other cluster for which this one has only an empty placeholder.
    pub(crate) async fn empty_placeholders(
        &self,
        topics: &BTreeSet<String>,
    ) -> anyhow::Result<BTreeSet<String>> {
        let names = Vec::from_iter(topics.iter().map(String::as_str));
        let (intended, described) =
            self.with_address(tokio::try_join!(self.copies.intended(&names), self.copies.describe(&names)))?;
        let is_marked = |name: &String| {
            intended.contains_key(name) || self.store.age(&format!("{PLACEHOLDERS}{name}")).is_some()
        };
        let marked = Vec::from_iter(
            topics.iter().filter(|name| is_marked(name) && !described.contains_key(*name)).cloned(),
        );
        let mut listed = self.with_address(self.cluster.topics(Topics::Named(&marked)).await)?;
        let ends = self.ends(&listed, false).await;
        let count = listed.iter().map(|topic| topic.partitions.len()).sum::<usize>();
        ensure!(ends.len() == count, "a leader of {} has not answered", self.address());
        let written = BTreeSet::from_iter(ends.iter().filter(|(_, end)| **end > 0).map(|(of, _)| &of.topic));
        listed.retain(|topic| !written.contains(&topic.name));
        Ok(listed.into_iter().map(|topic| topic.name).collect())
    }

    /// Deletes those of these topics that are empty placeholders.
    pub(crate) async fn delete_placeholders(&self, topics: &BTreeSet<String>) -> anyhow::Result<()> {
        for name in self.empty_placeholders(topics).await? {
            let any = self
                .with_address(self.cluster.brokers().await)?
                .first()
                .context("the cluster lists no brokers")?
                .id;
            let request = DeleteTopicsRequest::default().with_timeout_ms(TIMEOUT_MS);
            let own = TopicName(name.clone().into());
            let request = match self.with_address(self.cluster.version_of(any, ApiKey::DeleteTopics).await)? {
                ..DELETES_BY_ID => request.with_topic_names(vec![own]),
                _ => request.with_topics(vec![DeleteTopicState::default().with_name(Some(own))]),
            };
            for one in self.with_address(self.cluster.mutate(&request).await)?.responses {
                let deleted = self.accepted_or(ErrorCode::UnknownTopicOrPartition, one.error_code, &name);
                deleted.context("cannot delete an empty placeholder, so delete it with kafka-topics.sh")?;
            }
        }
        Ok(())
    }

    /// Accepts success, and the error that shows that another process has been faster.
    fn accepted_or(&self, repeated: ErrorCode, code: i16, topic: &str) -> anyhow::Result<()> {
        if code == repeated.number() { Ok(()) } else { self.accepted(code, "topic", topic) }
    }
}
