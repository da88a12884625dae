//! Simulated brokers that follow Kafka's rules unless a test changes their behaviour.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, oneshot};
use uuid::Uuid;
use verbatim_net::server::{Config, Reply, ReplyFuture, RequestContext, Server, Service};
use verbatim_protocol::messages::describe_producers_response::{PartitionResponse, TopicResponse};
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::fetch_response::{EpochEndOffset, FetchableTopicResponse, PartitionData};
use verbatim_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use verbatim_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use verbatim_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset as Ended, OffsetForLeaderTopicResult,
};
use verbatim_protocol::messages::{
    DescribeProducersRequest, DescribeProducersResponse, FetchRequest, FetchResponse, ListOffsetsRequest,
    ListOffsetsResponse, MetadataRequest, MetadataResponse, OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse, TopicName,
};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::{ApiKey, Request, Response, response};

use crate::TOPIC;
use crate::log::{Log, base, next};

/// A received Fetch request.
#[derive(Debug, Clone)]
pub struct Seen {
    pub node: i32,
    pub version: i16,
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    pub partitions: Vec<FetchPartition>,
    pub isolation_level: i8,
    pub rack: String,
    pub at: tokio::time::Instant,
}

/// Changes a response before it is sent; `None` closes the connection instead.
type Bend = Box<dyn FnMut(&Seen, FetchResponse) -> Option<FetchResponse> + Send>;

/// Changes a response about a leader epoch. Receives the requested epoch, and the response's epoch and end.
type BendEnd = Box<dyn FnMut(i32, (i32, i64)) -> (i32, i64) + Send>;

/// The state that the brokers share.
pub struct State {
    pub logs: BTreeMap<i32, Log>,
    pub fetches: Vec<Seen>,
    pub metadata_asked: usize,
    pub epochs_asked: usize,
    /// Offline partitions, with the reason.
    pub offline: BTreeMap<i32, String>,
    /// Names of additional topics without partitions in Metadata.
    pub more_topics: Vec<String>,
    /// Overrides the error code of the topic in Metadata.
    pub topic_code: i16,
    /// Outdated leaders and epochs that Metadata reports instead of the current ones.
    pub stale: BTreeMap<i32, (i32, i32)>,
    pub fetch_version_max: i16,
    pub metadata_version_max: i16,
    /// Number of responses to Metadata without any broker or topic.
    pub blank: usize,
    /// Error codes for the next responses to ListOffsets and OffsetForLeaderEpoch.
    pub codes: Vec<i16>,
    pub bend: Bend,
    pub bend_end: BendEnd,
    /// Number of other requests whose connection is closed before they are answered.
    pub cut: usize,
    addresses: Vec<(i32, u16)>,
}

/// The simulated cluster.
pub struct Brokers {
    pub state: Arc<Mutex<State>>,
    changed: Arc<Notify>,
    stops: BTreeMap<i32, (oneshot::Sender<()>, tokio::task::JoinHandle<()>)>,
}

impl Brokers {
    /// Starts this number of brokers, with node ids from 1 on, and one topic with these partitions.
    pub async fn start(brokers: i32, logs: Vec<Log>) -> Self {
        let logs = (0..).zip(logs).collect();
        let state = State {
            logs,
            fetches: Vec::new(),
            metadata_asked: 0,
            epochs_asked: 0,
            offline: BTreeMap::new(),
            more_topics: Vec::new(),
            topic_code: 0,
            stale: BTreeMap::new(),
            fetch_version_max: ApiKey::Fetch.api().max,
            metadata_version_max: ApiKey::Metadata.api().max,
            blank: 0,
            codes: Vec::new(),
            bend: Box::new(|_, response| Some(response)),
            bend_end: Box::new(|_, end| end),
            cut: 0,
            addresses: Vec::new(),
        };
        let state = Arc::new(Mutex::new(state));
        let changed = Arc::new(Notify::new());
        let mut cluster = Self { state, changed, stops: BTreeMap::new() };
        for node in 1..=brokers {
            cluster.run(node).await;
        }
        cluster
    }

    /// Starts a broker on a port of its own.
    pub async fn run(&mut self, node: i32) {
        let server = Server::bind("127.0.0.1:0", Config::default()).await.unwrap();
        let port = server.local_addr().unwrap().port();
        let broker = Broker { node, state: Arc::clone(&self.state), changed: Arc::clone(&self.changed) };
        let (stop, stopped) = oneshot::channel();
        let done = tokio::spawn(server.run(Arc::new(broker), async { drop(stopped.await) }));
        let mut state = self.state();
        state.addresses.retain(|(id, _)| *id != node);
        state.addresses.push((node, port));
        drop(state);
        self.stops.insert(node, (stop, done));
    }

    /// Stops a broker, which closes its connections.
    pub async fn kill(&mut self, node: i32) {
        let (stop, done) = self.stops.remove(&node).unwrap();
        drop(stop);
        self.changed.notify_waiters();
        done.await.unwrap();
    }

    pub fn addresses(&self) -> Vec<String> {
        self.state().addresses.iter().map(|(_, port)| format!("127.0.0.1:{port}")).collect()
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Changes a partition, and wakes requests that wait for data.
    pub fn change(&self, partition: i32, change: impl FnOnce(&mut Log)) {
        change(self.state().logs.get_mut(&partition).unwrap());
        self.changed.notify_waiters();
    }

    pub fn log(&self, partition: i32) -> Log {
        self.state().logs[&partition].clone()
    }

    pub fn bend(&self, bend: impl FnMut(&Seen, FetchResponse) -> Option<FetchResponse> + Send + 'static) {
        self.state().bend = Box::new(bend);
    }
}

struct Broker {
    node: i32,
    state: Arc<Mutex<State>>,
    changed: Arc<Notify>,
}

impl Service for Broker {
    async fn admit(&self, context: RequestContext, request: Request) -> ReplyFuture {
        let mut state = self.state.lock().unwrap();
        let is_fetch = matches!(request, Request::Fetch(_) | Request::ApiVersions(_));
        if !is_fetch && state.cut > 0 {
            state.cut -= 1;
            return ready(Reply::Close { reason: "cut".to_owned() });
        }
        let response: Response = match request {
            Request::ApiVersions(_) => {
                let mut response = response::api_versions(|key| state.serves(key));
                for row in &mut response.api_keys {
                    row.max_version = match row.api_key {
                        1 => state.fetch_version_max,
                        3 => state.metadata_version_max,
                        _ => row.max_version,
                    };
                }
                response.into()
            }
            Request::Metadata(_) if state.blank > 0 => {
                state.blank -= 1;
                MetadataResponse::default().into()
            }
            Request::Metadata(body) => state.metadata(&body).into(),
            Request::ListOffsets(body) => self.list_offsets(&mut state, &body).into(),
            Request::OffsetForLeaderEpoch(body) => self.epoch_ends(&mut state, &body).into(),
            Request::Fetch(body) => {
                let seen = Seen {
                    node: self.node,
                    version: context.head.version,
                    max_wait_ms: body.max_wait_ms,
                    min_bytes: body.min_bytes,
                    partitions: body.topics.iter().flat_map(|topic| topic.partitions.clone()).collect(),
                    isolation_level: body.isolation_level,
                    rack: body.rack_id.to_string(),
                    at: tokio::time::Instant::now(),
                };
                state.fetches.push(seen.clone());
                drop(state);
                let shared = Arc::clone(&self.state);
                let changed = Arc::clone(&self.changed);
                return Box::pin(fetch(shared, changed, seen, body));
            }
            Request::DescribeProducers(body) => state.offline(&body).into(),
            other => panic!("{:?} is not served", other.key()),
        };
        ready(Reply::Answer(response))
    }
}

impl State {
    fn serves(&self, key: ApiKey) -> bool {
        match key {
            ApiKey::ApiVersions
            | ApiKey::Metadata
            | ApiKey::ListOffsets
            | ApiKey::OffsetForLeaderEpoch
            | ApiKey::Fetch => true,
            ApiKey::DescribeProducers => !self.offline.is_empty(),
            _ => false,
        }
    }

    fn offline(&self, request: &DescribeProducersRequest) -> DescribeProducersResponse {
        let topic = &request.topics[0];
        let index = topic.partition_indexes[0];
        let partition = match self.offline.get(&index) {
            Some(why) => PartitionResponse::default()
                .with_error_code(56)
                .with_error_message(Some(StrBytes::from_string(why.clone()))),
            None => PartitionResponse::default(),
        };
        let partitions = vec![partition.with_partition_index(index)];
        let topic = TopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions);
        DescribeProducersResponse::default().with_topics(vec![topic])
    }

    fn metadata(&mut self, request: &MetadataRequest) -> MetadataResponse {
        self.metadata_asked += 1;
        let broker = |(id, port): &(i32, u16)| {
            MetadataResponseBroker::default()
                .with_node_id((*id).into())
                .with_host(StrBytes::from_static_str("127.0.0.1"))
                .with_port(i32::from(*port))
        };
        let asked = request.topics.as_ref().map_or_else(
            || [vec![TOPIC.to_owned()], self.more_topics.clone()].concat(),
            |topics| topics.iter().map(|topic| topic.name.as_ref().unwrap().to_string()).collect(),
        );
        let topic = |name: &String| {
            let is_more = request.topics.is_none() && name != TOPIC;
            let code = if name == TOPIC { self.topic_code } else { 3 * i16::from(!is_more) };
            let response =
                MetadataResponseTopic::default().with_name(Some(topic_name(name))).with_error_code(code);
            if code != 0 || is_more {
                return response;
            }
            let id = self.logs.values().next().unwrap().topic_id;
            let partition = |(index, log): (&i32, &Log)| {
                let leader = if self.offline.contains_key(index) { -1 } else { log.leader };
                let (leader, epoch) = self.stale.get(index).copied().unwrap_or((leader, log.epoch));
                MetadataResponsePartition::default()
                    .with_partition_index(*index)
                    .with_leader_id(leader.into())
                    .with_leader_epoch(epoch)
            };
            response.with_topic_id(id).with_partitions(self.logs.iter().map(partition).collect())
        };
        MetadataResponse::default()
            .with_brokers(self.addresses.iter().map(broker).collect())
            .with_controller_id(1.into())
            .with_topics(asked.iter().map(topic).collect())
    }

    /// Returns the log if this broker leads it under the requested epoch, otherwise the error code.
    fn led(&self, node: i32, index: i32, epoch: i32) -> Result<&Log, i16> {
        let log = self.logs.get(&index).ok_or(3_i16)?;
        match epoch {
            _ if log.leader != node => Err(6),
            epoch if epoch >= 0 && epoch < log.epoch => Err(74),
            epoch if epoch > log.epoch => Err(75),
            _ => Ok(log),
        }
    }

    fn fetched(
        &self,
        node: i32,
        topic: &FetchTopic,
        asked: &FetchPartition,
        (left, is_first): (i64, bool),
    ) -> PartitionData {
        let data = PartitionData::default().with_partition_index(asked.partition);
        let log = match self.led(node, asked.partition, asked.current_leader_epoch) {
            Ok(log) => log,
            Err(code) => return data.with_error_code(code).with_high_watermark(-1),
        };
        if !topic.topic_id.is_nil() && topic.topic_id != log.topic_id {
            return data.with_error_code(100).with_high_watermark(-1);
        }
        if asked.fetch_offset < log.start || asked.fetch_offset > log.end {
            return data.with_error_code(1).with_high_watermark(-1);
        }
        let data = data
            .with_high_watermark(log.end)
            .with_last_stable_offset(log.end)
            .with_log_start_offset(log.start);
        if asked.last_fetched_epoch >= 0 {
            let (epoch, end) = log.epoch_end(asked.last_fetched_epoch);
            if epoch < asked.last_fetched_epoch || end < asked.fetch_offset {
                return data
                    .with_diverging_epoch(EpochEndOffset::default().with_epoch(epoch).with_end_offset(end));
            }
        }
        let limit = left.min(i64::from(asked.partition_max_bytes));
        data.with_records(Some(records(log, asked.fetch_offset, limit, is_first)))
    }

    fn response(&self, node: i32, request: &FetchRequest) -> FetchResponse {
        let mut left = i64::from(request.max_bytes);
        let mut is_first = true;
        let topics = request.topics.iter().map(|topic| {
            let partition = |asked: &FetchPartition| {
                // The first partition with data returns a whole batch in any case (KIP-74).
                let data = self.fetched(node, topic, asked, (left, is_first));
                let bytes = data.records.as_ref().map_or(0, Bytes::len);
                is_first &= bytes == 0;
                left -= i64::try_from(bytes).unwrap();
                data
            };
            FetchableTopicResponse::default()
                .with_topic(topic.topic.clone())
                .with_topic_id(topic.topic_id)
                .with_partitions(topic.partitions.iter().map(partition).collect())
        });
        FetchResponse::default().with_responses(topics.collect())
    }
}

/// Returns up to `limit` bytes from the batch with this offset on; the last batch may be incomplete. Omits a
/// first batch that does not fit, except for the first partition.
fn records(log: &Log, offset: i64, limit: i64, is_first: bool) -> Bytes {
    let bytes = log.bytes_from(offset);
    let first = log.batches.iter().find(|batch| next(batch) > offset).map_or(0, Bytes::len);
    let limit = usize::try_from(limit.max(0)).unwrap();
    let limit = match (first <= limit, is_first) {
        (true, _) => limit,
        (false, true) => first,
        (false, false) => 0,
    };
    Bytes::copy_from_slice(&bytes[..limit.min(bytes.len())])
}

async fn fetch(state: Arc<Mutex<State>>, changed: Arc<Notify>, seen: Seen, request: FetchRequest) -> Reply {
    let until = seen.at + Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap());
    loop {
        let news = changed.notified();
        let response = state.lock().unwrap().response(seen.node, &request);
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let is_enough = request.min_bytes == 0
            || partitions.any(|data| {
                data.error_code != 0
                    || data.diverging_epoch.end_offset >= 0
                    || data.records.as_ref().is_some_and(|records| !records.is_empty())
            });
        if is_enough || tokio::time::timeout_at(until, news).await.is_err() {
            let mut state = state.lock().unwrap();
            return match (state.bend)(&seen, response) {
                Some(response) => Reply::Answer(response.into()),
                None => Reply::Close { reason: "bent".to_owned() },
            };
        }
    }
}

impl Broker {
    fn list_offsets(&self, state: &mut State, request: &ListOffsetsRequest) -> ListOffsetsResponse {
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|asked| {
                let response =
                    ListOffsetsPartitionResponse::default().with_partition_index(asked.partition_index);
                let code = state.codes.pop();
                match code.map_or_else(
                    || state.led(self.node, asked.partition_index, asked.current_leader_epoch),
                    Err,
                ) {
                    Err(code) => response.with_error_code(code),
                    Ok(log) => match asked.timestamp {
                        -1 => response.with_offset(log.end).with_leader_epoch(log.epoch),
                        -2 => response.with_offset(log.start).with_leader_epoch(log.epoch),
                        -4 => response.with_offset(log.start.max(log.local_start)),
                        // Every record has the timestamp 1,000.
                        ..=1_000 => match log.batches.iter().find(|batch| base(batch) >= log.start) {
                            Some(batch) => response.with_offset(base(batch)).with_timestamp(1_000),
                            None => response,
                        },
                        _ => response,
                    },
                }
            });
            ListOffsetsTopicResponse::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions.collect())
        });
        ListOffsetsResponse::default().with_topics(topics.collect())
    }

    fn epoch_ends(
        &self,
        state: &mut State,
        request: &OffsetForLeaderEpochRequest,
    ) -> OffsetForLeaderEpochResponse {
        state.epochs_asked += 1;
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|asked| {
                let response = Ended::default().with_partition(asked.partition);
                let code = state.codes.pop();
                match code
                    .map_or_else(|| state.led(self.node, asked.partition, asked.current_leader_epoch), Err)
                {
                    Err(code) => response.with_error_code(code),
                    Ok(log) => {
                        let end = log.epoch_end(asked.leader_epoch);
                        let (epoch, end) = (state.bend_end)(asked.leader_epoch, end);
                        response.with_leader_epoch(epoch).with_end_offset(end)
                    }
                }
            });
            OffsetForLeaderTopicResult::default()
                .with_topic(topic.topic.clone())
                .with_partitions(partitions.collect())
        });
        OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
    }
}

/// Replaces the topic by another one with the same name.
pub fn recreate(state: &mut State, id: u128) {
    for log in state.logs.values_mut() {
        *log = Log { topic_id: Uuid::from_u128(id), ..Log::new(log.leader) };
    }
}

/// Returns the only partition of a response.
pub fn only(response: &mut FetchResponse) -> &mut PartitionData {
    &mut response.responses[0].partitions[0]
}

fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

fn ready(reply: Reply) -> ReplyFuture {
    Box::pin(std::future::ready(reply))
}
