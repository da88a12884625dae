//! A client's view of one Kafka-compatible cluster: its topics, partition leaders, and requests to them.
//!
//! A [`Cluster`] connects on first use, keeps one connection per broker, and finds the new leader after a
//! leader change. It retries each request up to [`ClusterConfig::attempts_max`] times while the error is
//! retriable. It refuses brokers that belong to another cluster than the bootstrap address.
//!
//! Requests that have no method here can be sent with [`Cluster::call_leader`], [`Cluster::call_any`],
//! [`Cluster::call_controller`] and [`Cluster::call_broker`].

mod acls;
mod allowance;
pub(crate) mod ask;
mod cache;
mod call;
pub(crate) mod combinable;
pub(crate) mod combiner;
mod configs;
mod gap;
mod groups;
mod identity;
pub(crate) mod link;
mod many_groups;
mod metadata;
mod mutation;
mod permit;
mod probe;
mod share_groups;
mod sizes;
mod swap;
pub(crate) mod tries;
pub(crate) mod types;
mod users;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
pub use probe::{BrokerProber, ProbeResult};
use verbatim_net::client::{ClientConfig, Connection};
use verbatim_protocol::ErrorCode;
use verbatim_protocol::tag::EpochEntry;
pub use verbatim_protocol::topic_id::format as id_text;
use verbatim_protocol::viewpoint::Viewpoint;

use crate::BoxFuture;
use crate::exact_producer::EpochEnd;
use crate::fetch::Formats;
pub use acls::{Acl, Outcome};
pub use cache::LEFT_OUT;
use cache::MetadataCache;
pub use configs::{Setting, TopicSettings};
pub use groups::GroupOffset;
use identity::Identity;
pub use identity::check_member;
use link::Link;
pub use many_groups::{GroupListing, ListedGroup};
use metadata::MetadataRequests;
#[doc(hidden)]
pub use mutation::Mutation;
#[doc(hidden)]
pub use permit::Permit;
use tries::RetryState;
pub use types::{
    At, Broker, ClusterConfig, ClusterError, ListedOffset, Partition, PartitionInfo, Producer, TopicConfig,
    TopicInfo, Topics,
};
pub use users::Quota;

// The names of earlier releases.
#[doc(hidden)]
pub use self::{BrokerProber as Pulses, ProbeResult as Pulse};
pub(crate) use allowance::FetchSizeLimit;
pub(crate) use gap::{NO_DATA, REMOTE_WAIT_MAX};
pub(crate) use tries::Fault;
pub(crate) use types::is_passing;

/// The maximum number of topics in one request for a config.
const TOPICS_MAX: usize = 1_000;

/// A client for one cluster. Cheap to clone; clones share connections and metadata.
#[derive(Debug, Clone)]
pub struct Cluster {
    inner: Arc<Inner>,
    permit: Option<permit::Shared>,
    viewpoint: Viewpoint,
}

#[derive(Debug)]
struct Inner {
    config: ClusterConfig,
    /// The bootstrap addresses, used again when no known broker answers.
    bootstrap: Vec<Arc<Link>>,
    known: Mutex<MetadataCache>,
    asked: MetadataRequests,
    identity: Identity,
    /// Selects the broker for the next request that any broker can answer.
    turn: AtomicUsize,
    /// True if the last Metadata request had a version whose leader epochs may be outdated.
    has_stale_epochs: AtomicBool,
    allowance: FetchSizeLimit,
    formats: Formats,
}

impl Cluster {
    /// Creates a client with these bootstrap addresses. It does not connect yet.
    pub fn new(config: ClusterConfig) -> Self {
        Self::with_formats(config, Formats::Current)
    }

    /// Creates a client whose fetches return each message of the formats 0 and 1 as a batch of format 2, instead of
    /// stopping there. The records have the offsets, keys, values and timestamps that the Java consumer reports; in format
    /// 0, the timestamp is -1. The batches keep their codec, and have the leader epoch -1, so no truncation of them is
    /// detected. They may take up to three times the memory that [`FetchConfig`](crate::fetch::FetchConfig) allows.
    pub fn converting(config: ClusterConfig) -> Self {
        Self::with_formats(config, Formats::All)
    }

    fn with_formats(config: ClusterConfig, formats: Formats) -> Self {
        let bootstrap = config.bootstrap.iter().map(|address| Arc::new(Link::new(address.clone()))).collect();
        let known = Mutex::default();
        let asked = MetadataRequests::default();
        let turn = AtomicUsize::new(0);
        let inner = Inner {
            config,
            bootstrap,
            known,
            asked,
            identity: Identity::default(),
            turn,
            has_stale_epochs: AtomicBool::new(false),
            allowance: FetchSizeLimit::default(),
            formats,
        };
        Self { inner: Arc::new(inner), permit: None, viewpoint: Viewpoint::Copy }
    }

    /// Returns a clone to which a copy responds as to a consumer: like its source, or with `OFFSET_NOT_AVAILABLE`.
    #[doc(hidden)]
    #[must_use]
    pub fn as_consumer(&self) -> Self {
        Self { viewpoint: Viewpoint::Source, ..self.clone() }
    }

    /// Returns the tagged fields for ListOffsets and OffsetForLeaderEpoch.
    #[doc(hidden)]
    pub fn viewpoint_fields(&self) -> BTreeMap<i32, Bytes> {
        self.viewpoint.tagged_fields(&self.inner.config.client.client_id)
    }

    /// Returns the configuration.
    pub fn config(&self) -> &ClusterConfig {
        &self.inner.config
    }

    /// Requests Metadata and returns the brokers in the order of their ids.
    ///
    /// # Errors
    /// An error that is not retriable, or that persists after all attempts.
    pub async fn brokers(&self) -> Result<Vec<Broker>, ClusterError> {
        self.topics(Topics::Named(&[])).await?;
        let known = self.known();
        Ok(known.nodes().map(|(id, link)| Broker { id, address: link.address().to_owned() }).collect())
    }

    /// Requests Metadata and returns the existing topics among the requested ones, by name, with partitions,
    /// leaders and leader epochs.
    ///
    /// # Errors
    /// An error that is not retriable, or that persists after all attempts.
    pub fn topics<'a>(&'a self, which: Topics<'a>) -> BoxFuture<'a, Result<Vec<TopicInfo>, ClusterError>> {
        Box::pin(async move {
            let what = match which {
                Topics::All => "all topics".to_owned(),
                Topics::Named([one]) => format!("topic {one}"),
                Topics::Named(names) => format!("{} topics", names.len()),
            };
            self.repeat(what, |_| self.ask_topics(which)).await
        })
    }

    /// Returns the reason why the last response to [`Topics::All`] lacks topics that the cluster reported, or
    /// `None` if it is complete. Topics whose names Apache Kafka does not allow are always omitted.
    pub fn topics_left_out(&self) -> Option<String> {
        self.known().left_out()
    }

    /// Returns the leader of a partition. Requests Metadata if the leader is unknown or if `refresh` is true.
    ///
    /// # Errors
    /// As [`Cluster::topics`], or the topic or partition does not exist.
    pub fn partition<'a>(
        &'a self,
        partition: &'a Partition,
        refresh: bool,
    ) -> BoxFuture<'a, Result<PartitionInfo, ClusterError>> {
        Box::pin(async move {
            self.repeat(format!("leader of {partition}"), |again| async move {
                self.find(partition, refresh || again).await.map_err(|fault| match fault {
                    Fault::Unknown(what) => Fault::Final(ClusterError::Unknown(what)),
                    fault => fault,
                })
            })
            .await
        })
    }

    /// Sends ListOffsets to the leader under its current epoch. Returns `None` if there is no such offset,
    /// such as no record at or after a time. A copy that is behind its source responds about the records that it has.
    ///
    /// # Errors
    /// As [`Cluster::partition`].
    pub fn list_offset<'a>(
        &'a self,
        partition: &'a Partition,
        at: At,
        read_committed: bool,
    ) -> BoxFuture<'a, Result<Option<ListedOffset>, ClusterError>> {
        Box::pin(async move {
            self.ask_leader(
                |link| &link.offsets,
                &format!("ListOffsets of {partition}"),
                partition,
                ask::list_offsets_version_min(at, read_committed),
                |leader, _| ask::list_offsets(self, partition, leader.leader_epoch, at, read_committed),
                |response| ask::listed(response, partition),
            )
            .await
        })
    }

    /// Returns the first offset that the leader stores locally, or -1 if the cluster does not support this
    /// request. Below this offset, a fetch that times out while waiting for remote storage returns no data
    /// and no error (KIP-405), which does not prove that there is no data.
    ///
    /// # Errors
    /// As [`Cluster::partition`].
    pub async fn local_start(&self, partition: &Partition) -> Result<i64, ClusterError> {
        match self.list_offset(partition, At::EarliestLocal, false).await {
            Ok(local) => Ok(local.map_or(-1, |local| local.offset)),
            Err(ClusterError::Unsupported(_)) => Ok(-1),
            Err(ClusterError::Refused { code, .. }) if code == ErrorCode::UnsupportedVersion.number() => {
                Ok(-1)
            }
            Err(error) => Err(error),
        }
    }

    /// Sends OffsetForLeaderEpoch to the leader under its current epoch. A copy that is behind its source responds about the
    /// epochs that it has, so leave the validation of positions to a [`Reader`](crate::reader::Reader).
    ///
    /// # Errors
    /// As [`Cluster::partition`].
    pub fn epoch_end<'a>(
        &'a self,
        partition: &'a Partition,
        epoch: i32,
    ) -> BoxFuture<'a, Result<EpochEnd, ClusterError>> {
        Box::pin(async move {
            self.ask_leader(
                |link| &link.epochs,
                &format!("OffsetForLeaderEpoch of {partition}"),
                partition,
                0,
                |leader, _| ask::epoch_end(self, partition, leader.leader_epoch, epoch),
                |response| ask::ended(&response, partition),
            )
            .await
        })
    }

    /// Does the same as [`Cluster::epoch_end`], but only under this leader epoch. Returns `None` if the
    /// leader has another one.
    pub(crate) async fn epoch_end_under(
        &self,
        partition: &Partition,
        leader_epoch: i32,
        epoch: i32,
    ) -> Result<Option<EpochEnd>, ClusterError> {
        self.ask_leader(
            |link| &link.epochs,
            &format!("OffsetForLeaderEpoch of {partition}"),
            partition,
            ask::EPOCH_END_FENCED_FROM,
            |_, _| ask::epoch_end(self, partition, leader_epoch, epoch),
            |response| match ask::ended(&response, partition) {
                Err(code) if ask::is_other_epoch(code) => Ok(None),
                ended => ended.map(Some),
            },
        )
        .await
    }

    /// Returns the leader's epoch history above `above` in ascending order, and the leader epoch under which
    /// all requests were answered.
    ///
    /// Sends one request per entry, beginning with the current epoch (R42), and starts over if the leader
    /// changes meanwhile. An entry that begins at or below the log start offset has the log start offset as
    /// its start. For a cluster without leader epochs, returns -1 and an empty history.
    ///
    /// # Errors
    /// As [`Cluster::partition`].
    pub fn epochs<'a>(
        &'a self,
        partition: &'a Partition,
        above: i32,
    ) -> BoxFuture<'a, Result<(i32, Vec<EpochEntry>), ClusterError>> {
        Box::pin(async move {
            let what = format!("leader epochs of {partition}");
            self.repeat(what, |refresh| self.walk_epochs(partition, above, refresh)).await
        })
    }

    /// Sends DescribeConfigs and returns a topic's settings by name.
    ///
    /// # Errors
    /// As [`Cluster::partition`].
    pub fn topic_configs<'a>(
        &'a self,
        topic: &'a str,
    ) -> BoxFuture<'a, Result<BTreeMap<String, TopicConfig>, ClusterError>> {
        Box::pin(async move {
            let what = format!("DescribeConfigs of topic {topic}");
            let code = |response: &_| ask::described_code(response);
            let response = self.call_any(&what, 1, &ask::describe_configs(&[topic], None), code).await?;
            match ask::described_code(&response) {
                0 => Ok(ask::described(response)),
                3 => Err(ClusterError::Unknown(format!("topic {topic}"))),
                code => Err(ClusterError::Refused { what, code }),
            }
        })
    }

    /// Returns the value of one config for each topic that has it (DescribeConfigs).
    ///
    /// # Errors
    /// As [`Cluster::topics`].
    pub fn property(
        &self,
        name: &'static str,
    ) -> BoxFuture<'_, Result<BTreeMap<String, String>, ClusterError>> {
        Box::pin(async move {
            let topics = self.topics(Topics::All).await?;
            let topics: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
            let mut values = BTreeMap::new();
            for topics in topics.chunks(TOPICS_MAX) {
                let what = format!("DescribeConfigs of {} topics", topics.len());
                let response =
                    self.call_any(&what, 1, &ask::describe_configs(topics, Some(name)), |_| 0).await?;
                for topic in response.results {
                    let value = topic.configs.into_iter().find(|config| config.name.as_str() == name);
                    if let Some(value) = value.and_then(|config| config.value) {
                        values.insert(topic.resource_name.to_string(), value.to_string());
                    }
                }
            }
            Ok(values)
        })
    }

    /// Returns the topics for which at least one broker reports the value `true` for a config. In a Kafka
    /// cluster, only the host of a copy knows its configs.
    ///
    /// # Errors
    /// As [`Cluster::call_broker`].
    pub async fn enabled_at_any_broker(
        &self,
        topics: &[&str],
        name: &'static str,
    ) -> Result<BTreeSet<String>, ClusterError> {
        let mut enabled = BTreeSet::new();
        for topics in topics.chunks(TOPICS_MAX) {
            let request = ask::describe_configs(topics, Some(name));
            for broker in self.brokers().await? {
                for topic in self.call_broker(broker.id, "DescribeConfigs", 1, &request, |_| 0).await?.results
                {
                    let mut configs = topic.configs.iter();
                    if configs.any(|one| one.name.as_str() == name && one.value.as_deref() == Some("true")) {
                        enabled.insert(topic.resource_name.to_string());
                    }
                }
            }
        }
        Ok(enabled)
    }

    /// Returns the active producers of a partition in the order of their ids (DescribeProducers).
    ///
    /// # Errors
    /// As [`Cluster::partition`].
    pub fn producers<'a>(
        &'a self,
        partition: &'a Partition,
    ) -> BoxFuture<'a, Result<Vec<Producer>, ClusterError>> {
        Box::pin(async move {
            self.call_leader(
                &format!("DescribeProducers of {partition}"),
                partition,
                0,
                |_, _| ask::describe_producers(partition),
                |response| ask::producers(response, partition),
            )
            .await
        })
    }

    /// Returns the reason why a partition is offline, if a broker reports one. An offline partition has no
    /// leader that could be asked. A Verbatim host, whose partitions have no other replicas, reports the
    /// reason in its response to DescribeProducers.
    pub fn offline<'a>(&'a self, partition: &'a Partition) -> BoxFuture<'a, Option<String>> {
        Box::pin(
            async move { ask::offline(self.ask_any(0, &ask::describe_producers(partition)).await.ok()?) },
        )
    }

    /// Opens a new connection to a broker with one attempt, for requests that must not be repeated.
    ///
    /// # Errors
    /// The broker is unknown, unreachable, or belongs to another cluster.
    pub fn connect_to(&self, node: i32) -> BoxFuture<'_, Result<Connection, ClusterError>> {
        Box::pin(async move {
            if self.known().node(node).is_err() {
                self.brokers().await?;
            }
            self.dial(node, self.config().client.clone()).await.map_err(|fault| match fault {
                Fault::Final(error) => error,
                Fault::Passing(last) | Fault::Unknown(last) => ClusterError::Unavailable {
                    what: format!("connection to broker {node}"),
                    attempts: 1,
                    last,
                },
            })
        })
    }

    /// Opens a separate connection to a broker, for requests that wait for a long time.
    pub(crate) async fn dial(&self, node: i32, config: ClientConfig) -> Result<Connection, Fault> {
        let link = self.known().node(node)?;
        Ok(self.inner.identity.connect(link.address(), config).await?)
    }

    pub(crate) fn allowance(&self) -> &FetchSizeLimit {
        &self.inner.allowance
    }

    pub(crate) fn formats(&self) -> Formats {
        self.inner.formats
    }

    /// Creates the retry state of one request. `what` describes the request in errors.
    pub(crate) fn tries(&self, what: String) -> RetryState<'_> {
        RetryState::new(&self.inner.config, what)
    }

    fn known(&self) -> MutexGuard<'_, MetadataCache> {
        self.inner.known.lock()
    }
}
