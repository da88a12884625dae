//! Asks the brokers of a cluster about the copies and their replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use tokio::task::JoinSet;
use verbatim_batch::{Batch, frames};
use verbatim_client::cluster::{Cluster, ClusterConfig, Partition, check_member, id_text};
use verbatim_client::fetch::{FetchOnce, FetchPosition, Stop};
use verbatim_net::client::{ClientConfig, ClientError, Connection, Security};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{
    BrokerId, DescribeClusterRequest, MetadataRequest, MetadataResponse, TopicName,
};
use verbatim_protocol::names::HOSTS_TOPIC;
use verbatim_protocol::protocol::StrBytes;

use super::logs::{self, Named};
use super::{BrokerStatus, CopyStatus, Kind, ReplicaStatus, State, Status};
use crate::Usage;
use crate::connect::{self, Bootstrap, CONNECT_MAX, Temporary, address_of, is_host};
use crate::patience::is_in_cluster;

/// The maximum size of a response with records in bytes.
const RESPONSE_BYTES: usize = 8 << 20;
/// The lowest node id of spare brokers, which are replicas only while a host raises leader epochs.
const SPARE_MIN: i32 = i32::MAX / 2;

/// The part of a record about a copy that this command needs.
#[derive(Deserialize)]
struct Recorded {
    /// The number of replicas on stock brokers.
    replicas: usize,
    #[serde(default)]
    epoch_boundary: i32,
    #[serde(default)]
    promotion: serde_json::Value,
}

impl Recorded {
    fn is_done(&self) -> bool {
        self.promotion.get("stage").is_some_and(|stage| stage == "done")
    }
}

/// The partitions of a broker. Those without a leader have the boundary of their epochs.
type Places = BTreeMap<Named, Option<i32>>;

/// The records by topic id.
type Records = BTreeMap<String, Recorded>;

/// The responses of a broker about itself and its replicas.
struct Answered {
    kind: Kind,
    ends: BTreeMap<Named, Result<i64, i16>>,
    epochs: BTreeMap<Named, (i32, i64)>,
}

impl Answered {
    fn fill(&self, place: &Named, replica: &mut ReplicaStatus) {
        const ABSENT: [ErrorCode; 2] = [ErrorCode::NotLeaderOrFollower, ErrorCode::UnknownTopicOrPartition];
        let end = self.ends.get(place);
        replica.is_host = self.kind == Kind::Verbatim;
        replica.end = end.and_then(|end| end.ok());
        // A stock broker gives the same response until it has read the metadata.
        replica.lacks_log = replica.is_host && ABSENT.iter().any(|code| end == Some(&Err(code.number())));
        (replica.last_epoch, replica.last_epoch_end) = self.epochs.get(place).copied().unzip();
    }
}

/// Describes the failure to read the records, with the stopped brokers that have them.
fn unreadable(metadata: &MetadataResponse) -> String {
    let records = metadata
        .topics
        .iter()
        .filter(|topic| topic.name.as_ref().is_some_and(|name| name.as_str() == HOSTS_TOPIC));
    let replicas = records.flat_map(|topic| &topic.partitions).flat_map(|partition| &partition.replica_nodes);
    let stopped = replicas.filter(|node| metadata.brokers.iter().all(|broker| broker.node_id != **node));
    match stopped.map(|node| node.0.to_string()).collect::<Vec<_>>().join(",").as_str() {
        "" => format!("cannot read topic {HOSTS_TOPIC}"),
        stopped => format!(
            "cannot read topic {HOSTS_TOPIC}; start the brokers with its replicas ({stopped}), or if they are lost, elect another one with \
             kafka-leader-election --election-type unclean"
        ),
    }
}

/// Asks all brokers of the cluster to which `first` belongs.
pub(crate) async fn survey(bootstrap: &Bootstrap, first: &Connection) -> anyhow::Result<Status> {
    let metadata = connect::all_topics(first).await?;
    // A standalone host has no records, and its users need no permission for them.
    let recorded = match is_in_cluster(first) && has_records(first).await? {
        true => read_records(bootstrap).await.with_context(|| unreadable(&metadata))?,
        false => BTreeMap::new(),
    };
    let mut copies = copies(&metadata, &recorded);
    let mut asked = JoinSet::new();
    for broker in &metadata.brokers {
        let id = broker.node_id.0;
        let address = address_of(broker);
        let has_replica = |copy: &&CopyStatus| copy.replicas.iter().any(|replica| replica.broker == id);
        let places = copies.iter().filter(has_replica).map(|copy| {
            ((copy.topic.clone(), copy.partition), (copy.leader < 0).then_some(copy.epoch_boundary))
        });
        let places = places.collect();
        let security = bootstrap.security.clone();
        let cluster = (bootstrap.address.clone(), metadata.cluster_id.clone());
        asked.spawn(async move { (id, ask(id, (&address, cluster), security, places).await) });
    }
    let mut responses = BTreeMap::new();
    while let Some(answered) = asked.join_next().await {
        let (id, response) = answered?;
        let response = response?;
        // Without this permission, a host would be counted as one of the stock replicas.
        let is_denied = response.as_ref().is_ok_and(|response| matches!(response.kind, Kind::Unknown));
        ensure!(!is_denied || copies.is_empty(), denied("DescribeConfigs for the cluster"));
        responses.insert(id, response);
    }
    for copy in &mut copies {
        let place = (copy.topic.clone(), copy.partition);
        for replica in &mut copy.replicas {
            let response = responses.get(&replica.broker).and_then(|response| response.as_ref().ok());
            response.into_iter().for_each(|response| response.fill(&place, replica));
        }
    }
    let fenced = fenced(first, &metadata).await;
    let running = metadata.brokers.iter().map(|broker| {
        let id = broker.node_id.0;
        let response = responses.remove(&id).and_then(Result::ok);
        BrokerStatus {
            id,
            address: Some(address_of(broker)),
            state: if response.is_some() { State::Running } else { State::Unreachable },
            kind: response.map_or(Kind::Unknown, |response| response.kind),
            leads: copies.iter().filter(|copy| copy.leader == id).count(),
        }
    });
    let mut brokers: Vec<BrokerStatus> = running.chain(fenced).collect();
    brokers.sort_by_key(|broker| broker.id);
    let cluster_id = metadata.cluster_id.as_ref().map(ToString::to_string).unwrap_or_default();
    Ok(Status::new(cluster_id, brokers, copies))
}

/// Returns the ids of the copies whose promotion has begun but not ended, or `None` if no host has recorded anything.
pub(crate) async fn promoting(
    bootstrap: &Bootstrap,
    first: &Connection,
) -> anyhow::Result<Option<BTreeSet<String>>> {
    if !(is_in_cluster(first) && has_records(first).await?) {
        return Ok(None);
    }
    let recorded =
        read_records(bootstrap).await.with_context(|| format!("cannot read topic {HOSTS_TOPIC}"))?;
    let begun = recorded.into_iter().filter(|(_, record)| !record.promotion.is_null() && !record.is_done());
    Ok(Some(begun.map(|(id, _)| id).collect()))
}

/// Returns true if the cluster has the topic with the records. Without the permission to see it, there would seem to be no copies.
async fn has_records(broker: &Connection) -> anyhow::Result<bool> {
    let topic =
        MetadataRequestTopic::default().with_name(Some(TopicName(StrBytes::from_static_str(HOSTS_TOPIC))));
    let request =
        MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
    let code = broker.call(&request).await?.topics.first().map(|topic| topic.error_code);
    ensure!(
        code != Some(ErrorCode::TopicAuthorizationFailed.number()),
        denied(&format!("Read for the topic {HOSTS_TOPIC}"))
    );
    Ok(code == Some(0))
}

fn denied(permission: &str) -> Usage {
    Usage(format!(
        "checking the replicas needs the permission {permission}; grant it to the user of --command-config"
    ))
}

fn named(name: Option<&TopicName>) -> &str {
    name.map_or("", |name| name.as_str())
}

/// Returns the partitions of all recorded copies that still exist.
fn copies(metadata: &MetadataResponse, recorded: &Records) -> Vec<CopyStatus> {
    let mut copies = Vec::new();
    for topic in &metadata.topics {
        let Some(record) = recorded.get(&id_text(topic.topic_id)) else { continue };
        if record.is_done() {
            continue;
        }
        for partition in &topic.partitions {
            let replica =
                |broker: &BrokerId| ReplicaStatus::new(broker.0, partition.isr_nodes.contains(broker));
            copies.push(CopyStatus {
                topic: named(topic.name.as_ref()).to_owned(),
                partition: partition.partition_index,
                leader: partition.leader_id.0,
                requested: record.replicas,
                // From the beginning of a promotion on, all records belong to the topic.
                epoch_boundary: if record.promotion.is_null() { record.epoch_boundary } else { i32::MAX },
                replicas: partition
                    .replica_nodes
                    .iter()
                    .filter(|node| node.0 < SPARE_MIN)
                    .map(replica)
                    .collect(),
            });
        }
    }
    copies.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    copies
}

/// Reads the records of hosts about their copies, by topic id.
async fn read_records(bootstrap: &Bootstrap) -> anyhow::Result<Records> {
    let mut config = ClusterConfig::new(bootstrap.addresses());
    config.client.security = bootstrap.security.clone();
    let cluster = Cluster::new(config);
    let partition = Partition { topic: HOSTS_TOPIC.to_owned(), index: 0 };
    let leader_epoch = cluster.partition(&partition, false).await?.leader_epoch;
    let how = FetchOnce { wait: Duration::ZERO, bytes_max: RESPONSE_BYTES, read_committed: false };
    let mut recorded = BTreeMap::new();
    let mut place = FetchPosition { offset: 0, last_epoch: -1 };
    loop {
        let fetched = cluster.fetch_once(&partition, place, leader_epoch, how).await;
        let fetched = fetched.map_err(|stop| match stop {
            Stop::Failed(error) => error.into(),
            _ => anyhow::Error::new(Temporary("its leader or data has changed".to_owned())),
        })?;
        for frame in frames(&fetched.batches) {
            let batch = Batch::parse(frame.bytes())?;
            for record in batch.plain_records().context("its records are compressed")? {
                let record = record?;
                let key = record.key.and_then(|key| std::str::from_utf8(key).ok());
                let id = key.context("a record has an invalid key")?.to_owned();
                // The other records belong to deployed modules.
                if verbatim_broker::parse_topic_id(&id).is_none() {
                    continue;
                }
                match record.value {
                    Some(value) => recorded.insert(id, serde_json::from_slice(value)?),
                    None => recorded.remove(&id),
                };
            }
        }
        let is_end = fetched.next.offset >= fetched.leader.high_watermark;
        if is_end {
            return Ok(recorded);
        }
        ensure!(
            fetched.next.offset > place.offset,
            Temporary(format!("the broker returns no data at offset {}", place.offset))
        );
        place = fetched.next;
    }
}

/// Asks a broker whether it is a Verbatim host, and where its replicas of these partitions end. Fails if it belongs
/// to another cluster than the one with this address and id.
async fn ask(
    id: i32,
    (address, (origin, cluster_id)): (&str, (String, Option<StrBytes>)),
    security: Security,
    places: Places,
) -> anyhow::Result<Result<Answered, ClientError>> {
    let config = ClientConfig { connect_max: CONNECT_MAX, security, ..ClientConfig::default() };
    let broker = match Connection::connect(address, config).await {
        Ok(broker) => broker,
        Err(error) => return Ok(Err(error)),
    };
    match check_member((&broker, address), (&origin, cluster_id.as_deref())).await {
        Ok(()) => Ok(describe(&broker, id, places).await),
        Err(stranger @ ClientError::Denied { .. }) => Err(stranger.into()),
        Err(error) => Ok(Err(error)),
    }
}

async fn describe(broker: &Connection, id: i32, places: Places) -> Result<Answered, ClientError> {
    let is_host = is_host(broker, id).await?;
    let kind = is_host.map_or(Kind::Unknown, |is_host| if is_host { Kind::Verbatim } else { Kind::Kafka });
    let ends = logs::ends(broker, places.keys()).await?;
    let leaderless: Vec<(Named, i32)> = match kind {
        Kind::Kafka => places.into_iter().filter_map(|(place, boundary)| Some((place, boundary?))).collect(),
        _ => Vec::new(),
    };
    Ok(Answered { kind, ends, epochs: logs::last_epochs(broker, leaderless.into_iter()).await? })
}

/// Returns the brokers that are registered but do not run, as far as the cluster reports them.
async fn fenced(first: &Connection, metadata: &MetadataResponse) -> Vec<BrokerStatus> {
    // Brokers before Kafka 4.0 do not report fenced ones. Those with replicas are then still known.
    let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
    let reported = first.call(&request).await.map(|response| response.brokers).unwrap_or_default();
    let replicas =
        metadata.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|one| &one.replica_nodes);
    let mut addresses: BTreeMap<i32, Option<String>> =
        replicas.filter(|node| node.0 < SPARE_MIN).map(|node| (node.0, None)).collect();
    addresses.extend(reported.iter().map(|broker| {
        let address = format!("{}:{}", broker.host.as_str(), broker.port);
        (broker.broker_id.0, Some(address))
    }));
    let running: BTreeSet<i32> = metadata.brokers.iter().map(|broker| broker.node_id.0).collect();
    let fenced = addresses.into_iter().filter(|(id, _)| !running.contains(id));
    let fenced = fenced.map(|(id, address)| BrokerStatus {
        id,
        address,
        state: State::Fenced,
        kind: Kind::Unknown,
        leads: 0,
    });
    fenced.collect()
}
