//! The connections to one of the two clusters, with the time limit of a request, and the wording of their errors.
//!
//! It also reads the cluster's id, and the start and end offsets of topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use futures_util::future::join_all;
use parking_lot::Mutex;
use verbatim_client::cluster::{Cluster, ClusterConfig, ClusterError, Partition, TopicInfo};
use verbatim_mirror::direct::Copies;
use verbatim_net::client::Connection;
use verbatim_protocol::error::describe;
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::{ListOffsetsRequest, TopicName};
use verbatim_protocol::protocol::{Decodable, Encodable};
use verbatim_protocol::shape::Message;

use crate::cluster::coordinators::{KeyType, find_coordinators};
use crate::cluster::store::Store;

/// The time limit of a request. A frozen broker must not use up a lease.
const RESPONSE_MAX: Duration = Duration::from_secs(5);
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

#[derive(Debug)]
pub struct ClusterLink {
    pub cluster: Cluster,
    pub(crate) store: Store,
    pub(crate) copies: Copies,
    pub(crate) id: OnceLock<String>,
    /// For the APIs that a [`Cluster`] does not have.
    connections: Mutex<BTreeMap<i32, Arc<Connection>>>,
}

impl ClusterLink {
    pub fn new(config: &ClusterConfig) -> Self {
        let mut config = config.clone();
        config.client.answer_max = RESPONSE_MAX;
        Self {
            store: Store::new(&config),
            copies: Copies::new(&config),
            cluster: Cluster::new(ClusterConfig { attempts_max: 3, ..config }),
            id: OnceLock::new(),
            connections: Mutex::default(),
        }
    }

    pub fn address(&self) -> String {
        self.cluster.config().bootstrap.join(",")
    }

    pub(crate) async fn id(&self) -> anyhow::Result<&String> {
        if let Some(id) = self.id.get() {
            return Ok(id);
        }
        let id = self
            .with_address(self.cluster.id().await)?
            .with_context(|| format!("{} has no cluster id", self.address()))?;
        Ok(self.id.get_or_init(|| id))
    }

    pub(crate) fn with_address<T>(&self, result: Result<T, ClusterError>) -> anyhow::Result<T> {
        result.map_err(|error| match error {
            ClusterError::Unsupported(_) => {
                anyhow!("a live migration needs Kafka 2.8 or later: {}: {error}", self.address())
            }
            _ => anyhow!("{}: {}", self.address(), error.cause()),
        })
    }

    /// Fails unless the error code about this subject is 0.
    pub(crate) fn accepted(&self, code: i16, kind: &str, name: &str) -> anyhow::Result<()> {
        ensure!(code == 0, "{} answers {} for the {kind} {name}", self.address(), describe(code));
        Ok(())
    }

    /// Returns these transactional ids by their coordinators.
    pub(crate) async fn by_coordinator(&self, ids: &[String]) -> anyhow::Result<BTreeMap<i32, Vec<String>>> {
        let mut by_node = BTreeMap::<_, Vec<_>>::new();
        for found in self.with_address(find_coordinators(&self.cluster, KeyType::Transaction, ids).await)? {
            self.accepted(found.error_code, "transactional id", &found.key)?;
            by_node.entry(found.node_id.0).or_default().push(found.key.to_string());
        }
        Ok(by_node)
    }

    /// Returns the high watermarks or the last stable offsets of these topics, as far as their leaders answer.
    pub(crate) async fn ends(&self, topics: &[TopicInfo], are_stable: bool) -> BTreeMap<Partition, i64> {
        self.offsets(topics, LATEST, are_stable).await
    }

    pub(crate) async fn starts(&self, topics: &[TopicInfo]) -> BTreeMap<Partition, i64> {
        self.offsets(topics, EARLIEST, false).await
    }

    async fn offsets(&self, topics: &[TopicInfo], time: i64, are_stable: bool) -> BTreeMap<Partition, i64> {
        let mut by_leader = BTreeMap::<_, BTreeMap<_, Vec<_>>>::new();
        for topic in topics {
            for one in &topic.partitions {
                let asked =
                    ListOffsetsPartition::default().with_partition_index(one.index).with_timestamp(time);
                by_leader.entry(one.leader).or_default().entry(topic.name.clone()).or_default().push(asked);
            }
        }
        let asked = Vec::from_iter(by_leader.into_iter().map(|(leader, topics)| async move {
            let topics = topics.into_iter().map(|(name, partitions)| {
                ListOffsetsTopic::default().with_name(TopicName(name.into())).with_partitions(partitions)
            });
            let request = ListOffsetsRequest::default()
                .with_replica_id((-1).into())
                .with_isolation_level(are_stable.into())
                .with_topics(topics.collect());
            self.cluster.call_broker(leader, "ListOffsets", 1 + i16::from(are_stable), &request, |_| 0).await
        }));
        let mut all = BTreeMap::new();
        for topic in join_all(asked).await.into_iter().flatten().flat_map(|response| response.topics) {
            let found = topic.partitions.iter().filter(|one| one.error_code == 0);
            all.extend(found.map(|one| {
                (Partition { topic: topic.name.to_string(), index: one.partition_index }, one.offset)
            }));
        }
        all
    }

    /// Sends version 0 of an API once.
    pub(crate) async fn call_unlisted<A: Decodable>(
        &self,
        node: i32,
        key: i16,
        request: &impl Encodable,
        shape: Message,
    ) -> anyhow::Result<A> {
        let open = self.connections.lock().get(&node).filter(|open| !open.is_closed()).cloned();
        let connection = match open {
            Some(open) => open,
            None => Arc::new(self.with_address(self.cluster.connect_to(node).await)?),
        };
        self.connections.lock().insert(node, Arc::clone(&connection));
        connection.call_unlisted((key, 0), request, shape).await.map_err(|error| {
            self.connections.lock().remove(&node);
            anyhow!("broker {node} of {}: {error}", self.address())
        })
    }
}

/// Returns the names of these topics, without those of Kafka and of Verbatim.
pub(crate) fn of_applications(topics: &[TopicInfo]) -> BTreeSet<String> {
    let own = topics.iter().filter(|topic| !topic.internal && !topic.name.starts_with("__verbatim"));
    own.map(|topic| topic.name.clone()).collect()
}
