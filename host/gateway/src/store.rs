//! The compacted topic through which the gateways of a cluster share their deployments.

mod table;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use bytes::Bytes;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};
use verbatim_client::cluster::{Cluster, ClusterConfig, ClusterError, Partition, Topics};
use verbatim_client::table::{self as topic, Position};
use verbatim_protocol::ErrorCode;
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::error::describe;
use verbatim_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use verbatim_protocol::messages::{CreateTopicsRequest, TopicName};

pub(crate) use self::table::{Entry, Missing, Registration, Report, Table};

pub(crate) const TOPIC: &str = verbatim_protocol::names::GATEWAYS_TOPIC;
const REPLICAS: usize = 3;
const COMPACT: (&str, &str) = ("cleanup.policy", "compact");
/// Each gateway reads the active segment at its start.
const CONFIGS: &[(&str, &str)] = &[
    COMPACT,
    ("segment.bytes", "67108864"),
    ("max.message.bytes", "1048588"),
    ("unclean.leader.election.enable", "false"),
];
/// The time within which a new topic must be readable, and the time limit of a request that changes something.
const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) struct Store {
    reading: Cluster,
    /// Has its own connections, because a write waits for replicas.
    writing: Cluster,
    /// Locked while the topic is read.
    position: Mutex<Option<Position>>,
    table: watch::Sender<Arc<Table>>,
}

/// The last record of each key, with its offset.
#[derive(Default)]
struct Changes(BTreeMap<String, (i64, Option<Bytes>)>);

impl topic::Changes for Changes {
    fn add(&mut self, offset: i64, key: String, value: Option<&[u8]>) {
        if !key.starts_with(verbatim_switch::PREFIX) {
            self.0.insert(key, (offset, value.map(Bytes::copy_from_slice)));
        }
    }
}

impl Store {
    pub(crate) fn new(mut config: ClusterConfig) -> Self {
        let reading = Cluster::new(config.clone());
        config.client.answer_max = PATIENCE / 2;
        Self {
            reading,
            writing: Cluster::new(config),
            position: Mutex::default(),
            table: watch::Sender::default(),
        }
    }

    /// Creates the topic unless it exists, checks that it keeps its records, and reads it. Does nothing once it was read.
    pub(crate) async fn prepare(&self) -> anyhow::Result<()> {
        if self.position.lock().await.is_some() {
            return Ok(());
        }
        if self.reading.topics(Topics::Named(&[TOPIC.to_owned()])).await.map_err(explained)?.is_empty() {
            let replicas =
                i16::try_from(self.reading.brokers().await.map_err(explained)?.len().clamp(1, REPLICAS))?;
            // Managed services refuse some configs and numbers of replicas.
            if self.create(replicas, CONFIGS).await.is_err() {
                self.create(-1, &[COMPACT]).await?;
            }
            tracing::warn!(
                cluster = self.reading.config().bootstrap.join(","),
                "created the topic {TOPIC}: no topic has a rule until `verbatim module deploy` adds one"
            );
        }
        let begun = Instant::now();
        let configs = loop {
            let ready = async {
                self.reading.partition(&partition(), true).await?;
                self.reading.topic_configs(TOPIC).await
            };
            match ready.await {
                Err(error) if error.is_temporary() && begun.elapsed() < PATIENCE => {
                    sleep(PATIENCE / 100).await
                }
                configs => break configs.map_err(explained)?,
            }
        };
        let policy = configs.get(COMPACT.0).and_then(|config| config.value.as_deref()).unwrap_or_default();
        ensure!(
            policy == COMPACT.1,
            "the topic {TOPIC} would lose the rules: set its cleanup.policy to compact, cleanup.policy=`{policy}`"
        );
        self.sync().await.map(drop)
    }

    async fn create(&self, replicas: i16, configs: &[(&'static str, &'static str)]) -> anyhow::Result<()> {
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
        let created = self
            .writing
            .mutate(&request)
            .await
            .map_err(explained)?
            .topics
            .pop()
            .context("CreateTopics has no result")?;
        if ![ErrorCode::None, ErrorCode::TopicAlreadyExists]
            .map(ErrorCode::number)
            .contains(&created.error_code)
        {
            let (error, text) = (describe(created.error_code), created.error_message.unwrap_or_default());
            bail!(
                "cannot create the topic {TOPIC}: grant the user of --command-config Create on it, or create it with one partition and cleanup.policy=compact: {error}: {text}"
            );
        }
        Ok(())
    }

    /// Returns the table as it was read last.
    pub(crate) fn table(&self) -> Arc<Table> {
        Arc::clone(&self.table.borrow())
    }

    /// Asks for the topic's leader. A broker that is cut off would report an old end for ever.
    pub(crate) async fn find_leader(&self) {
        // The next read reports any error.
        _ = self.reading.partition(&partition(), true).await;
    }

    /// Returns the number of the topic's replicas if a cluster of this size should give it more.
    pub(crate) fn too_few_replicas(&self, brokers: usize) -> Option<usize> {
        usize::try_from(self.reading.replication_factor(TOPIC)?)
            .ok()
            .filter(|replicas| (1..brokers.min(REPLICAS)).contains(replicas))
    }

    /// Returns the table with all records that were acknowledged before this call.
    pub(crate) async fn sync(&self) -> anyhow::Result<Arc<Table>> {
        let mut position = self.position.lock().await;
        let read = topic::read::<Changes>(&self.reading, &partition(), position.unwrap_or_default())
            .await
            .map_err(explained)?;
        let continues = |last: Position| {
            (last.topic_id.is_nil() || last.topic_id == read.position.topic_id)
                && last.offset <= read.position.offset
        };
        ensure!(
            position.is_none_or(continues),
            "the topic {TOPIC} was replaced or has lost records: restart all gateways, and deploy the rules again"
        );
        if read.is_whole || !read.changes.0.is_empty() {
            let mut table = if read.is_whole { Table::default() } else { Table::clone(&self.table()) };
            read.changes.0.into_iter().for_each(|(key, (offset, value))| table.apply(offset, (key, value)));
            self.table.send_replace(Arc::new(table));
        }
        *position = Some(read.position);
        let table = self.table();
        ensure!(
            table.has_known_format(),
            "the topic {TOPIC} needs a later release of Verbatim: upgrade this gateway"
        );
        Ok(table)
    }

    /// Writes records as one batch, so that they take effect together.
    pub(crate) async fn write(&self, entries: &[Entry]) -> anyhow::Result<()> {
        if entries.is_empty() {
            return Ok(());
        }
        let batch =
            topic::batch(now_ms(), entries.iter().map(|(key, value)| (key.as_str(), value.as_deref())));
        topic::write(&self.writing, &partition(), || batch.clone()).await.map_err(explained)
    }
}

fn partition() -> Partition {
    Partition { topic: TOPIC.to_owned(), index: 0 }
}

fn explained(error: ClusterError) -> anyhow::Error {
    match error {
        ClusterError::Unknown(_) => anyhow!(
            "the topic {TOPIC} is missing: if it was deleted, restart all gateways, and deploy the rules again"
        ),
        _ if error.is_unauthorized() => anyhow!(
            "grant the user of --command-config Create, Read, Write and DescribeConfigs on the topic {TOPIC}: {}",
            error.cause()
        ),
        _ => anyhow!("cannot use the topic {TOPIC}: {}", error.cause()),
    }
}
