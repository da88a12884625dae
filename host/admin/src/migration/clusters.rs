//! The clients of both clusters.

use std::time::Duration;

use anyhow::{anyhow, bail};
use futures_util::future::join_all;
use regex::Regex;
use sha2::{Digest as _, Sha256};
use tokio::time::{sleep, timeout};
use verbatim_client::cluster::{Cluster, ClusterConfig, ClusterError};
use verbatim_mirror::direct::Copies;
use verbatim_protocol::ApiKey;
use verbatim_protocol::error::{ErrorCode, describe};
use verbatim_protocol::messages::delete_topics_request::DeleteTopicState;
use verbatim_protocol::messages::{DeleteTopicsRequest, MetadataRequest, TopicName};

use super::config::MigrationConfig;
use crate::connect::{Bootstrap, Side};

/// The time limit for the controller, as sent in requests.
const TIMEOUT_MS: i32 = 30_000;
/// The first version of DeleteTopics with topic ids.
const WITH_IDS: i16 = 6;
/// The time in which all brokers learn of a deletion, and the pause between two questions.
const SPREAD_MAX: Duration = Duration::from_secs(30);
const SPREAD_PAUSE: Duration = Duration::from_millis(50);

/// Both clusters, in the direction in which records flow.
#[derive(Debug)]
pub(super) struct Clusters {
    pub(super) source: Client,
    pub(super) target: Client,
}

/// One cluster. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Client {
    pub(super) bootstrap: Bootstrap,
    pub(super) cluster: Cluster,
    pub(super) copies: Copies,
}

impl Clusters {
    pub(super) fn new(config: &MigrationConfig) -> Self {
        let (source, target) =
            if config.is_back { (Side::TARGET, Side::SOURCE) } else { (Side::SOURCE, Side::TARGET) };
        Self {
            source: Client::new(&config.mirror.source, source),
            target: Client::new(&config.mirror.target, target),
        }
    }

    /// Returns a digest of both clusters' ids and these patterns, which is the same on every machine.
    pub(super) async fn digest(&self, patterns: &[Regex]) -> anyhow::Result<u64> {
        let mut digest = Sha256::new();
        for client in [&self.source, &self.target] {
            digest.update(client.asked(client.cluster.id().await)?.unwrap_or_default() + "\n");
        }
        patterns.iter().for_each(|pattern| digest.update(format!("{pattern}\n")));
        Ok(digest.finalize().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }
}

impl Client {
    fn new(config: &ClusterConfig, side: Side) -> Self {
        Self {
            bootstrap: Bootstrap::of(config, side),
            cluster: Cluster::new(config.clone()),
            copies: Copies::new(config),
        }
    }

    pub(super) fn address(&self) -> &str {
        &self.bootstrap.address
    }

    /// Adds the address and the remedy to the failure of a request.
    pub(super) fn asked<T>(&self, result: Result<T, ClusterError>) -> anyhow::Result<T> {
        result.map_err(|error| anyhow!("{}: {}", self.address(), error.explained()))
    }

    /// Deletes topics, and waits until no broker lists them.
    pub(super) async fn delete(&self, topics: &[&str]) -> anyhow::Result<()> {
        let Some(any) = self.asked(self.cluster.brokers().await)?.pop().filter(|_| !topics.is_empty()) else {
            return Ok(());
        };
        let version = self.asked(self.cluster.version_of(any.id, ApiKey::DeleteTopics).await)?;
        let names = topics.iter().map(|name| TopicName((*name).to_owned().into()));
        let request = match DeleteTopicsRequest::default().with_timeout_ms(TIMEOUT_MS) {
            request if version < WITH_IDS => request.with_topic_names(names.collect()),
            request => request
                .with_topics(names.map(|name| DeleteTopicState::default().with_name(Some(name))).collect()),
        };
        let response = self.asked(self.cluster.call_controller("DeleteTopics", 1, &request, |_| 0).await)?;
        let is_gone = |code| code == 0 || code == ErrorCode::UnknownTopicOrPartition.number();
        if let Some(refused) = response.responses.into_iter().find(|one| !is_gone(one.error_code)) {
            let name = refused.name.unwrap_or_default();
            bail!(
                "{} does not delete topic {}: {}; delete it with kafka-topics.sh",
                self.address(),
                *name,
                describe(refused.error_code)
            );
        }
        await_absence(&self.cluster, topics).await;
        Ok(())
    }
}

/// Returns a pattern for each of these names.
pub(super) fn patterns<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<Regex> {
    names.into_iter().filter_map(|name| Regex::new(&regex::escape(name)).ok()).collect()
}

/// Names the first of these topics or groups.
pub(super) fn named<T: AsRef<str>>(names: &[T]) -> String {
    verbatim_protocol::names::first_of(names, names.len())
}

/// Waits until no broker that answers lists one of these topics.
async fn await_absence(cluster: &Cluster, topics: &[&str]) {
    let request = &MetadataRequest::default().with_topics(None);
    let mut asked = Vec::new();
    for broker in cluster.brokers().await.unwrap_or_default() {
        asked.push(async move {
            while let Ok(response) = cluster.call_broker(broker.id, "Metadata", 1, request, |_| 0).await {
                if !response
                    .topics
                    .iter()
                    .flat_map(|topic| &topic.name)
                    .any(|name| topics.contains(&name.as_str()))
                {
                    return;
                }
                sleep(SPREAD_PAUSE).await;
            }
        });
    }
    let _ = timeout(SPREAD_MAX, join_all(asked)).await;
}
