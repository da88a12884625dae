//! Creates the topic of the gateways, and checks its settings and that this user may read and write it.

use std::sync::atomic::Ordering::Relaxed;

use anyhow::{Context as _, bail, ensure};
use verbatim_client::cluster::Topics;
use verbatim_net::backoff::Patience;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::error::describe;
use verbatim_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use verbatim_protocol::messages::{CreateTopicsRequest, TopicName};
use verbatim_protocol::names::GATEWAYS_TOPIC as TOPIC;

use super::{Store, partition};
use crate::cluster::permissions::{READ, WRITE, denied_topics};
use crate::ignored::Ignored as _;

const REPLICAS: usize = 3;
const COMPACT: (&str, &str) = ("cleanup.policy", "compact");
/// Segments are small, because each starting gateway reads the whole uncompacted active segment.
const CONFIGS: &[(&str, &str)] = &[
    COMPACT,
    ("segment.bytes", "67108864"),
    ("max.message.bytes", "1048588"),
    ("unclean.leader.election.enable", "false"),
];

impl Store {
    /// Creates the topic unless it exists, checks that it keeps its records, and reads it. Does nothing after a success.
    pub(crate) async fn prepare(&self) -> anyhow::Result<()> {
        if self.is_prepared.load(Relaxed) {
            return Ok(());
        }
        if self.is_missing().await? {
            self.create().await?;
        }
        let mut patience = Patience::default();
        let find = async || {
            self.reading.partition(&partition(), true).await?;
            self.reading.topic_configs(TOPIC).await
        };
        while let Err(error) = find().await {
            ensure!(error.is_temporary() && patience.waits().await, self.explained(&error));
        }
        if let Some(defect) = self.defect().await? {
            bail!(defect);
        }
        // A gateway can serve without writing, and fetches nothing from an empty topic, so it would notice missing
        // permissions too late. Old brokers do not report permissions.
        let denied =
            denied_topics(&self.reading, &[TOPIC.to_owned()], &[READ, WRITE]).await.unwrap_or_default();
        ensure!(
            denied.is_empty(),
            "grant the gateway's own user Read and Write on the topic {TOPIC} at {}",
            self.address()
        );
        self.sync().await?;
        self.is_prepared.store(true, Relaxed);
        Ok(())
    }

    pub(crate) async fn is_missing(&self) -> anyhow::Result<bool> {
        let found = self.reading.topics(Topics::Named(&[TOPIC.to_owned()])).await;
        Ok(found.map_err(|error| self.explained(&error))?.is_empty())
    }

    /// Describes a config with which the topic would not keep its records.
    pub(crate) async fn defect(&self) -> anyhow::Result<Option<String>> {
        let configs = self.reading.topic_configs(TOPIC).await.map_err(|error| self.explained(&error))?;
        let policy = configs.get(COMPACT.0).and_then(|config| config.value.as_deref()).unwrap_or_default();
        Ok((policy != COMPACT.1).then(|| {
            format!("the topic {TOPIC} would lose the rules: set its cleanup.policy to compact, cleanup.policy=`{policy}`")
        }))
    }

    /// Asks for the topic's leader. A broker that is cut off would report an old end for ever.
    pub(crate) async fn find_leader(&self) {
        // The next read reports any error.
        self.reading
            .partition(&partition(), true)
            .await
            .ignored("the leader of the gateways' topic is unknown");
    }

    /// Returns the number of the topic's replicas if a cluster of this size should give it more.
    pub(crate) fn too_few_replicas(&self, brokers: usize) -> Option<usize> {
        let replicas = usize::try_from(self.reading.replication_factor(TOPIC)?).ok();
        replicas.filter(|replicas| (1..brokers.min(REPLICAS)).contains(replicas))
    }

    async fn create(&self) -> anyhow::Result<()> {
        let brokers = self.reading.brokers().await.map_err(|error| self.explained(&error))?;
        // Managed services refuse some configs and numbers of replicas.
        if self
            .create_with(brokers.len().clamp(1, REPLICAS).try_into()?, CONFIGS)
            .await
            .ignored("the topic of the gateways is created with the cluster's defaults instead")
            .is_none()
        {
            self.create_with(-1, &[COMPACT]).await?;
        }
        tracing::warn!(
            cluster = self.address(),
            "created the topic {TOPIC}: no topic has a rule until `verbatim module deploy` adds one"
        );
        Ok(())
    }

    async fn create_with(
        &self,
        replicas: i16,
        configs: &[(&'static str, &'static str)],
    ) -> anyhow::Result<()> {
        let configs = configs.iter().map(|(name, value)| {
            CreatableTopicConfig::default().with_name((*name).into()).with_value(Some((*value).into()))
        });
        let new = CreatableTopic::default()
            .with_name(TopicName(TOPIC.into()))
            .with_num_partitions(1)
            .with_replication_factor(replicas);
        let request = CreateTopicsRequest::default()
            .with_timeout_ms(10_000)
            .with_topics(vec![new.with_configs(configs.collect())]);
        let mut response = self.writing.mutate(&request).await.map_err(|error| self.explained(&error))?;
        let created = response.topics.pop().context("CreateTopics has no result")?;
        if ![ErrorCode::None, ErrorCode::TopicAlreadyExists]
            .map(ErrorCode::number)
            .contains(&created.error_code)
        {
            let error = describe(created.error_code);
            let text = created.error_message.unwrap_or_default();
            bail!(
                "cannot create the topic {TOPIC}: grant the user of --command-config Create on it, or create it with one partition and cleanup.policy=compact: {error}: {text}"
            );
        }
        Ok(())
    }
}
