//! A synchronous client for exact writes and for reading raw batches, based on the connection in verbatim-net.

use anyhow::{Context, ensure};
use bytes::Bytes;
use std::net::SocketAddr;
use tokio::runtime::Runtime;
use verbatim_net::client::{ClientConfig, ClientError, Connection, Security};
use verbatim_protocol::RequestBody;
use verbatim_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{
    CreateTopicsRequest, FetchRequest, ListOffsetsRequest, MetadataRequest, OffsetForLeaderEpochRequest,
    ProduceRequest, TopicName,
};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::tag::{AnswerTag, RequestTag, answer_tag, set_request_tag};

/// The highest versions that identify topics by name. The minimum for Produce is the first version with tagged
/// fields.
const PRODUCE_VERSIONS: (i16, i16) = (9, 12);
pub(crate) const FETCH_VERSIONS: (i16, i16) = (12, 12);
const FETCH_BYTES: i32 = 1 << 20;

/// The special timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// The isolation levels.
const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;

/// A connection to a broker.
#[derive(Debug)]
pub struct Client {
    runtime: Runtime,
    connection: Connection,
}

/// Data to write to one partition: an ordinary write without a tag, or an exact write.
#[derive(Debug, Clone, Copy)]
pub struct Write<'a> {
    /// The topic and partition.
    pub partition: (&'a str, i32),
    /// The tag of an exact write.
    pub tag: Option<&'a RequestTag>,
    /// Complete batches.
    pub batches: &'a [u8],
}

/// The response to a Produce request for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    /// Kafka's error code; 0 for success.
    pub error_code: i16,
    /// The error message; empty if there is none.
    pub error_message: String,
    /// The indexes of the invalid records, each with its message (KIP-467).
    pub record_errors: Vec<(i32, String)>,
    /// The offset of the first batch.
    pub base_offset: i64,
    /// The tag of the response; only present if the request had one.
    pub tag: Option<AnswerTag>,
}

/// The response to a Fetch request for its only partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetched {
    /// Kafka's error code; 0 for success.
    pub error_code: i16,
    /// The high watermark.
    pub high_watermark: i64,
    /// Complete batches as stored.
    pub records: Bytes,
}

/// Runs a check with sessions of a few seconds, and repeats it twice at most if a connection fails. On a busy machine, a
/// request that was sent in time can arrive after the end of its session. Without renewals, each attempt fails.
///
/// # Errors
/// Returns any other error at once, or that of the last attempt.
pub fn with_brief_sessions(check: impl Fn() -> anyhow::Result<()>) -> anyhow::Result<()> {
    for _ in 0..2 {
        match check() {
            Err(error) if error.is::<ClientError>() => {
                crate::announce(&format!("repeating a check: {error:#}"))
            }
            result => return result,
        }
    }
    check()
}

impl Client {
    /// Connects to a broker.
    ///
    /// # Errors
    /// Fails if the broker does not respond.
    pub fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        Self::connect_with(address, Security::default())
    }

    /// Connects to a broker with these security settings.
    ///
    /// # Errors
    /// Fails if the broker does not respond or refuses the client.
    pub fn connect_with(address: SocketAddr, security: Security) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let client_id = "verbatim-tests".to_owned();
        let config = ClientConfig { client_id, security, ..ClientConfig::default() };
        let connection = runtime.block_on(Connection::connect(address, config))?;
        Ok(Self { runtime, connection })
    }

    /// Returns the number of brokers that this broker knows.
    ///
    /// # Errors
    /// Fails if there is no response.
    pub fn brokers(&self) -> anyhow::Result<usize> {
        let nothing = MetadataRequest::default().with_topics(Some(Vec::new()));
        Ok(self.call(&nothing)?.brokers.len())
    }

    /// Creates a topic with one replica.
    ///
    /// # Errors
    /// Fails if there is no response, or one with an error.
    pub fn create_topic(&self, topic: &str, partitions: i32, configs: &[(&str, &str)]) -> anyhow::Result<()> {
        let configs = configs.iter().map(|(key, value)| {
            CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
        });
        let topic = CreatableTopic::default()
            .with_name(name(topic))
            .with_num_partitions(partitions)
            .with_replication_factor(1)
            .with_configs(configs.collect());
        let request = CreateTopicsRequest::default().with_timeout_ms(30_000).with_topics(vec![topic]);
        let response = self.call(&request)?;
        let topic = response.topics.first().context("no topic in the response")?;
        let message = topic.error_message.as_ref().map(ToString::to_string).unwrap_or_default();
        ensure!(topic.error_code == 0, "CreateTopics answered {}: {message}", topic.error_code);
        Ok(())
    }

    /// Writes batches with acks = all. Without a tag, this is an ordinary write.
    ///
    /// # Errors
    /// Fails if there is no response. If the broker refuses the write, the response contains the error.
    pub fn produce(
        &self,
        (topic, partition): (&str, i32),
        tag: Option<&RequestTag>,
        batches: &[u8],
    ) -> anyhow::Result<Response> {
        let responses = self.produce_together(&[Write { partition: (topic, partition), tag, batches }])?;
        responses.into_iter().next().context("no partition in the response")
    }

    /// Writes to several partitions in one request with acks = all, and returns the responses in the same order.
    ///
    /// # Errors
    /// Fails if there is no response. If the broker refuses a write, its response contains the error.
    pub fn produce_together(&self, writes: &[Write<'_>]) -> anyhow::Result<Vec<Response>> {
        let mut topics: Vec<TopicProduceData> = Vec::new();
        for write in writes {
            let (topic, partition) = write.partition;
            let records = (!write.batches.is_empty()).then(|| Bytes::copy_from_slice(write.batches));
            let mut data = PartitionProduceData::default().with_index(partition).with_records(records);
            if let Some(tag) = write.tag {
                set_request_tag(&mut data, tag)?;
            }
            match topics.iter_mut().find(|known| known.name == name(topic)) {
                Some(known) => known.partition_data.push(data),
                None => topics
                    .push(TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![data])),
            }
        }
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(topics);
        let response = self.send(PRODUCE_VERSIONS, &request)?;
        let one = |write: &Write<'_>| {
            let (topic, partition) = write.partition;
            let topic = response.responses.iter().find(|answered| answered.name == name(topic));
            let mut partitions = topic.into_iter().flat_map(|topic| &topic.partition_responses);
            let answered = partitions.find(|answered| answered.index == partition);
            let answered = answered.with_context(|| format!("no response for {:?}", write.partition))?;
            let error_message = answered.error_message.as_ref().map(ToString::to_string).unwrap_or_default();
            Ok(Response {
                error_code: answered.error_code,
                error_message,
                record_errors: answered
                    .record_errors
                    .iter()
                    .map(|one| {
                        (
                            one.batch_index,
                            one.batch_index_error_message.as_deref().unwrap_or_default().to_owned(),
                        )
                    })
                    .collect(),
                base_offset: answered.base_offset,
                tag: answer_tag(answered)?,
            })
        };
        writes.iter().map(one).collect()
    }

    /// Reads at most one megabyte of batches from an offset on, without waiting for more.
    ///
    /// # Errors
    /// Fails if there is no response. If the broker refuses the fetch, the response contains the error.
    pub fn fetch(&self, (topic, partition): (&str, i32), offset: i64) -> anyhow::Result<Fetched> {
        let partition = FetchPartition::default()
            .with_partition(partition)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(FETCH_BYTES);
        let topic = FetchTopic::default().with_topic(name(topic)).with_partitions(vec![partition]);
        let request = FetchRequest::default().with_max_bytes(FETCH_BYTES).with_topics(vec![topic]);
        let response = self.send(FETCH_VERSIONS, &request)?;
        ensure!(response.error_code == 0, "Fetch answered {}", response.error_code);
        let topic = response.responses.into_iter().next().context("no topic in the response")?;
        let partition = topic.partitions.into_iter().next().context("no partition in the response")?;
        Ok(Fetched {
            error_code: partition.error_code,
            high_watermark: partition.high_watermark,
            records: partition.records.unwrap_or_default(),
        })
    }

    /// Reads everything from an offset to the high watermark. A fetch inside a batch returns the whole batch.
    ///
    /// # Errors
    /// Fails if a fetch is refused.
    pub fn fetch_all(&self, partition: (&str, i32), mut offset: i64) -> anyhow::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        loop {
            let mut fetched = self.fetch(partition, offset)?;
            ensure!(fetched.error_code == 0, "Fetch at {offset} answered {}", fetched.error_code);
            // Kafka cuts the last batch of a full response.
            if i32::try_from(fetched.records.len())? == FETCH_BYTES {
                let last = verbatim_batch::frames(&fetched.records).last().context("no whole batch")?;
                fetched.records.truncate(last.range().end);
            }
            let headers = crate::segments::headers(&fetched.records)?;
            let Some(next) = headers.last().and_then(verbatim_batch::Header::next_offset) else {
                return Ok(bytes);
            };
            bytes.extend_from_slice(&fetched.records);
            offset = next;
        }
    }

    /// Returns the high watermark of a partition with its leader epoch.
    ///
    /// # Errors
    /// Fails if there is no response, or one with an error.
    pub fn latest(&self, partition: (&str, i32)) -> anyhow::Result<(i64, i32)> {
        self.list_offset(partition, LATEST, READ_UNCOMMITTED)
    }

    /// Returns the last stable offset of a partition.
    ///
    /// # Errors
    /// Fails if there is no response, or one with an error.
    pub fn stable(&self, partition: (&str, i32)) -> anyhow::Result<i64> {
        Ok(self.list_offset(partition, LATEST, READ_COMMITTED)?.0)
    }

    /// Returns the log start offset of a partition with its leader epoch.
    ///
    /// # Errors
    /// Fails if there is no response, or one with an error.
    pub fn earliest(&self, partition: (&str, i32)) -> anyhow::Result<(i64, i32)> {
        self.list_offset(partition, EARLIEST, READ_UNCOMMITTED)
    }

    /// Returns the epoch and the end offset from OffsetForLeaderEpoch.
    ///
    /// # Errors
    /// Fails if there is no response, or one with an error.
    pub fn epoch_end(&self, (topic, partition): (&str, i32), epoch: i32) -> anyhow::Result<(i32, i64)> {
        let partition =
            OffsetForLeaderPartition::default().with_partition(partition).with_leader_epoch(epoch);
        let topic = OffsetForLeaderTopic::default().with_topic(name(topic)).with_partitions(vec![partition]);
        let response = self.call(&OffsetForLeaderEpochRequest::default().with_topics(vec![topic]))?;
        let topic = response.topics.first().context("no topic in the response")?;
        let partition = topic.partitions.first().context("no partition in the response")?;
        ensure!(partition.error_code == 0, "OffsetForLeaderEpoch answered {}", partition.error_code);
        Ok((partition.leader_epoch, partition.end_offset))
    }

    /// Sends a request in the highest version that both sides support.
    ///
    /// # Errors
    /// Fails if there is no response.
    pub fn call<R: RequestBody>(&self, request: &R) -> anyhow::Result<R::Response> {
        Ok(self.runtime.block_on(self.connection.call(request))?)
    }

    /// Sends an encoded request, like [`Connection::call_raw`].
    ///
    /// # Errors
    /// Fails if there is no response.
    pub fn call_raw(&self, api: (i16, i16), body: &[u8]) -> anyhow::Result<Bytes> {
        Ok(self.runtime.block_on(self.connection.call_raw(api, body))?)
    }

    /// Sends a request in the highest common version of a range.
    ///
    /// # Errors
    /// Fails if there is no response.
    pub fn send<R: RequestBody>(
        &self,
        (least, most): (i16, i16),
        request: &R,
    ) -> anyhow::Result<R::Response> {
        let version = self.connection.versions().highest(R::KEY, least, most)?;
        Ok(self.runtime.block_on(self.connection.send(version, request))?)
    }

    fn list_offset(
        &self,
        (topic, partition): (&str, i32),
        timestamp: i64,
        isolation: i8,
    ) -> anyhow::Result<(i64, i32)> {
        let partition =
            ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default().with_name(name(topic)).with_partitions(vec![partition]);
        let request =
            ListOffsetsRequest::default().with_replica_id((-1).into()).with_isolation_level(isolation);
        let response = self.call(&request.with_topics(vec![topic]))?;
        let topic = response.topics.first().context("no topic in the response")?;
        let partition = topic.partitions.first().context("no partition in the response")?;
        ensure!(partition.error_code == 0, "ListOffsets answered {}", partition.error_code);
        Ok((partition.offset, partition.leader_epoch))
    }
}

fn name(topic: &str) -> TopicName {
    TopicName(text(topic))
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
