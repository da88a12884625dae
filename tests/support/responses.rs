//! The responses of a broker about a partition. They can be compared between Kafka and a host, and stored as JSON.

use crate::client::Client;
use crate::segments;
use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::net::SocketAddr;
use verbatim_batch::{Header, frames};
use verbatim_protocol::messages::describe_producers_request::TopicRequest;
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{
    DescribeProducersRequest, FetchRequest, ListOffsetsRequest, MetadataRequest, TopicName,
};
use verbatim_protocol::protocol::StrBytes;

/// The special timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;

const READ_COMMITTED: i8 = 1;

/// All responses about one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Responses {
    /// The leader epoch (Metadata).
    pub leader_epoch: i32,
    /// The log start offset (ListOffsets).
    pub earliest: Listed,
    /// The responses of ListOffsets for each time, for the end, and for the maximum timestamp.
    pub listed: Vec<AtTime>,
    /// The responses of OffsetForLeaderEpoch for all epochs from -1 to one above the leader's.
    pub epochs: Vec<EpochAnswer>,
    /// The last stable offset, from a fetch.
    pub last_stable_offset: i64,
    /// The high watermark, from a fetch.
    pub high_watermark: i64,
    /// The aborted transactions in a read_committed fetch of the whole log, by first offset.
    pub aborted: BTreeSet<Aborted>,
    /// The active producers (DescribeProducers).
    pub producers: BTreeSet<Producer>,
}

/// A response of ListOffsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    /// The offset; -1 if there is none.
    pub offset: i64,
    /// The timestamp of the record; -1 if there is none.
    pub timestamp: i64,
    /// The leader epoch; -1 if there is none.
    pub leader_epoch: i32,
}

/// The records found at a time with both isolation levels. -1 stands for the end, -3 for the maximum timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AtTime {
    /// The requested time.
    pub time: i64,
    /// The result with read_uncommitted.
    pub uncommitted: Listed,
    /// The result with read_committed.
    pub committed: Listed,
}

/// A response of OffsetForLeaderEpoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochAnswer {
    /// The requested epoch.
    pub asked: i32,
    /// The epoch in the response.
    pub epoch: i32,
    /// The end offset of that epoch.
    pub end: i64,
}

/// An aborted transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Aborted {
    /// The first offset.
    pub first_offset: i64,
    /// The id of the producer.
    pub producer_id: i64,
}

/// An active producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Producer {
    /// The producer id.
    pub id: i64,
    /// The producer epoch.
    pub epoch: i32,
    /// The last sequence number.
    pub last_sequence: i32,
    /// The timestamp of the last batch.
    pub last_timestamp: i64,
    /// The coordinator epoch of the last marker.
    pub coordinator_epoch: i32,
    /// The first offset of the open transaction; -1 if none is open.
    pub transaction_start: i64,
}

impl Responses {
    /// Queries a cluster about a partition. Times are in milliseconds since 1970.
    ///
    /// # Errors
    /// Fails if there is no response, or one with an error.
    pub fn ask(addresses: &[SocketAddr], (topic, index): (&str, i32), times: &[i64]) -> anyhow::Result<Self> {
        let (leader, leader_epoch) = leader(addresses, (topic, index))?;
        Asking { client: Client::connect(leader)?, partition: (topic, index) }
            .all(leader_epoch, times)
            .with_context(|| format!("{topic}-{index} at {leader}"))
    }

    /// Returns the last stable offset and the high watermark as reported by ListOffsets.
    ///
    /// # Errors
    /// Fails if they were not queried.
    pub fn ends(&self) -> anyhow::Result<(i64, i64)> {
        let found = self.listed.iter().find(|listed| listed.time == LATEST).context("not asked")?;
        Ok((found.committed.offset, found.uncommitted.offset))
    }

    /// Describes the differences between these responses and those for a copy. `left` contains the remaining batches of
    /// a source whose log start was moved or that was compacted. A copy of it has no information about removed data,
    /// so the comparison is restricted:
    /// - Of the aborted transactions, only those with remaining data are compared, by their first remaining offset.
    /// - Of the producers, only those that both sides report are compared.
    /// - Of the times, only those are compared for which the source finds a remaining record. Kafka searches only one segment
    ///   by time, and finds nothing if the records for which it selected this segment were removed.
    pub fn differences(&self, copy: &Self, left: Option<&[Header]>) -> Vec<String> {
        let (ours, theirs) = match left {
            None => (self.clone(), copy.clone()),
            Some(left) => (self.as_left(left, self, copy), copy.as_left(left, self, self)),
        };
        let mut all = Differences::default();
        all.look("leader epoch", &ours.leader_epoch, &theirs.leader_epoch);
        all.look("earliest", &ours.earliest, &theirs.earliest);
        all.each("ListOffsets", &ours.listed, &theirs.listed);
        all.each("OffsetForLeaderEpoch", &ours.epochs, &theirs.epochs);
        all.look("last stable offset", &ours.last_stable_offset, &theirs.last_stable_offset);
        all.look("high watermark", &ours.high_watermark, &theirs.high_watermark);
        all.each("aborted", &ours.aborted, &theirs.aborted);
        all.each("producers", &ours.producers, &theirs.producers);
        all.found
    }

    fn as_left(&self, left: &[Header], source: &Self, other: &Self) -> Self {
        let mut seen = self.clone();
        let start = self.earliest.offset;
        seen.aborted = self.aborted.iter().filter_map(|aborted| aborted.left_in(left, start)).collect();
        seen.producers.retain(|producer| other.producers.iter().any(|theirs| theirs.id == producer.id));
        let finds = |time: i64| {
            let mut found = source.listed.iter().filter(|listed| listed.time == time);
            found.all(|listed| listed.uncommitted.offset >= start && listed.committed.offset >= start)
        };
        seen.listed.retain(|listed| finds(listed.time));
        seen
    }
}

impl Aborted {
    /// Returns the transaction from its first remaining offset on, or `None` if all of its data was removed.
    fn left_in(self, left: &[Header], start: i64) -> Option<Self> {
        let of_producer = |header: &&Header| {
            header.producer_id == self.producer_id
                && header.attributes.is_transactional()
                && header.next_offset().is_some_and(|next| next > self.first_offset)
        };
        let first = left.iter().find(of_producer).filter(|header| !header.attributes.is_control())?;
        Some(Self { first_offset: self.first_offset.max(first.base_offset).max(start), ..self })
    }
}

#[derive(Debug, Default)]
struct Differences {
    found: Vec<String>,
}

impl Differences {
    fn look<T: PartialEq + Debug>(&mut self, what: &str, source: &T, copy: &T) {
        if source != copy {
            self.found.push(format!("{what}: the source says {source:?}, the copy {copy:?}"));
        }
    }

    fn each<'a, T: PartialEq + Debug + 'a, L>(&mut self, what: &str, source: &'a L, copy: &'a L)
    where
        &'a L: IntoIterator<Item = &'a T>,
    {
        let source = source.into_iter().collect::<Vec<_>>();
        let copy = copy.into_iter().collect::<Vec<_>>();
        let missing = |from: &[&T], other: &[&T]| -> Vec<String> {
            from.iter().filter(|one| !other.contains(one)).map(|one| format!("{one:?}")).collect()
        };
        let only_source = missing(&source, &copy);
        let only_copy = missing(&copy, &source);
        self.found.extend(only_source.iter().map(|one| format!("{what}: only the source says {one}")));
        self.found.extend(only_copy.iter().map(|one| format!("{what}: only the copy says {one}")));
    }
}

/// Returns the address of a partition's leader, and the leader epoch.
///
/// # Errors
/// Fails if there is no leader.
pub fn leader(addresses: &[SocketAddr], (topic, index): (&str, i32)) -> anyhow::Result<(SocketAddr, i32)> {
    let client = addresses.iter().find_map(|address| Client::connect(*address).ok()).context("no broker")?;
    let wanted = MetadataRequestTopic::default().with_name(Some(name(topic)));
    let response = client.call(&MetadataRequest::default().with_topics(Some(vec![wanted])))?;
    let topic = response.topics.first().context("no topic in the response")?;
    let partition = topic.partitions.iter().find(|partition| partition.partition_index == index);
    let partition = partition.context("no such partition")?;
    ensure!(partition.error_code == 0, "Metadata answered {}", partition.error_code);
    let broker = response.brokers.iter().find(|broker| broker.node_id == partition.leader_id);
    let broker = broker.context("no leader")?;
    Ok((format!("{}:{}", broker.host.as_str(), broker.port).parse()?, partition.leader_epoch))
}

/// Selects about a dozen times to query in a log: the timestamps of its batches, and times just before and after
/// them.
///
/// # Errors
/// Fails if a batch is incomplete.
pub fn times_of(log: &[u8]) -> anyhow::Result<Vec<i64>> {
    let headers = segments::headers(log)?;
    let of = |header: &Header| [header.base_timestamp, header.max_timestamp.saturating_sub(1)];
    let all: BTreeSet<i64> = headers.iter().flat_map(of).filter(|time| *time >= 0).collect();
    let latest = headers.iter().map(|header| header.max_timestamp).max().unwrap_or(0);
    let step = (all.len() / 8).max(1);
    let mut times = vec![0];
    times.extend(all.into_iter().step_by(step));
    times.extend([latest, latest.saturating_add(1)]);
    Ok(times)
}

struct Asking<'a> {
    client: Client,
    partition: (&'a str, i32),
}

impl Asking<'_> {
    fn all(&self, leader_epoch: i32, times: &[i64]) -> anyhow::Result<Responses> {
        let earliest = self.list(EARLIEST, 0)?;
        let at = |time: &i64| {
            Ok(AtTime {
                time: *time,
                uncommitted: self.list(*time, 0)?,
                committed: self.list(*time, READ_COMMITTED)?,
            })
        };
        let listed: Vec<AtTime> =
            [LATEST, MAX_TIMESTAMP].iter().chain(times).map(at).collect::<anyhow::Result<_>>()?;
        let epochs = (-1..=leader_epoch.saturating_add(1)).map(|asked| {
            let (epoch, end) = self.client.epoch_end(self.partition, asked)?;
            Ok(EpochAnswer { asked, epoch, end })
        });
        let epochs = epochs.collect::<anyhow::Result<_>>()?;
        let (high_watermark, last_stable_offset, aborted) = self.read_committed(earliest.offset)?;
        Ok(Responses {
            leader_epoch,
            earliest,
            listed,
            epochs,
            last_stable_offset,
            high_watermark,
            aborted,
            producers: self.producers()?,
        })
    }

    fn list(&self, time: i64, isolation: i8) -> anyhow::Result<Listed> {
        let (topic, index) = self.partition;
        let asked = ListOffsetsPartition::default().with_partition_index(index).with_timestamp(time);
        let topic = ListOffsetsTopic::default().with_name(name(topic)).with_partitions(vec![asked]);
        // Kafka treats other replica ids as followers, and returns the log end offset to them.
        let request = ListOffsetsRequest::default().with_replica_id((-1).into());
        let request = request.with_isolation_level(isolation).with_topics(vec![topic]);
        let response = self.client.call(&request)?;
        let topic = response.topics.first().context("no topic in the response")?;
        let found = topic.partitions.first().context("no partition in the response")?;
        ensure!(found.error_code == 0, "ListOffsets at {time} answered {}", found.error_code);
        Ok(Listed { offset: found.offset, timestamp: found.timestamp, leader_epoch: found.leader_epoch })
    }

    /// Returns the high watermark, the last stable offset, and all aborted transactions from an offset on.
    fn read_committed(&self, mut offset: i64) -> anyhow::Result<(i64, i64, BTreeSet<Aborted>)> {
        let (topic, index) = self.partition;
        let mut all = BTreeSet::new();
        loop {
            let asked = FetchPartition::default()
                .with_partition(index)
                .with_fetch_offset(offset)
                .with_partition_max_bytes(1 << 20);
            let topic = FetchTopic::default().with_topic(name(topic)).with_partitions(vec![asked]);
            let request = FetchRequest::default().with_max_bytes(1 << 20).with_topics(vec![topic]);
            let request = request.with_isolation_level(READ_COMMITTED);
            let response = self.client.send(crate::client::FETCH_VERSIONS, &request)?;
            let topic = response.responses.into_iter().next().context("no topic in the response")?;
            let found = topic.partitions.into_iter().next().context("no partition in the response")?;
            ensure!(found.error_code == 0, "Fetch at {offset} answered {}", found.error_code);
            let aborted = found.aborted_transactions.unwrap_or_default().into_iter();
            all.extend(aborted.map(|aborted| Aborted {
                first_offset: aborted.first_offset,
                producer_id: aborted.producer_id.0,
            }));
            // Kafka truncates a response at its maximum size, even within a batch.
            let records = found.records.unwrap_or_default();
            let last = frames(&records).filter_map(|frame| frame.header()).last();
            let Some(next) = last.as_ref().and_then(Header::next_offset) else {
                return Ok((found.high_watermark, found.last_stable_offset, all));
            };
            offset = next;
        }
    }

    fn producers(&self) -> anyhow::Result<BTreeSet<Producer>> {
        let (topic, index) = self.partition;
        let topic = TopicRequest::default().with_name(name(topic)).with_partition_indexes(vec![index]);
        let response = self.client.call(&DescribeProducersRequest::default().with_topics(vec![topic]))?;
        let topic = response.topics.first().context("no topic in the response")?;
        let found = topic.partitions.first().context("no partition in the response")?;
        ensure!(found.error_code == 0, "DescribeProducers answered {}", found.error_code);
        let producers = found.active_producers.iter().map(|producer| Producer {
            id: producer.producer_id.0,
            epoch: producer.producer_epoch,
            last_sequence: producer.last_sequence,
            last_timestamp: producer.last_timestamp,
            coordinator_epoch: producer.coordinator_epoch,
            transaction_start: producer.current_txn_start_offset,
        });
        Ok(producers.collect())
    }
}

fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}
