//! The task of a producer, which manages one connection and the partitions that share it.
//!
//! The task processes one event after another: a call, a response (in the order of the requests), an opened or
//! failed connection, a checked target, or the end of a pause. The partition's queue determines how it reacts
//! to an event. This module combines the pieces into requests, sends them, and assigns the responses.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::future::{Future, pending};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use uuid::Uuid;
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::messages::ProduceResponse;
use verbatim_protocol::messages::produce_request::TopicProduceData;
use verbatim_protocol::messages::produce_response::PartitionProduceResponse;

use super::check::{self, Checked, Topics};
use super::failure::TargetState;
use super::queue::{PartitionQueue, Purpose};
use super::request::Due;
use super::write::{Call, Target};
use super::{Config, ExactError};
use crate::topic_ids::IDS_FROM;

/// Maximum number of partitions in one request. The host limits the total size of a request.
const PARTITIONS_MAX: usize = 1_000;

/// A partition's number within its producer.
pub(super) type QueueId = u64;

/// A request from a handle.
#[derive(Debug)]
pub(super) enum Command {
    Open { queue: QueueId, target: Target, reply: oneshot::Sender<Result<TargetState, ExactError>> },
    Call { queue: QueueId, call: Call, due: Due },
    Resume { queue: QueueId, end: i64, epoch_before: i32, reply: oneshot::Sender<Result<(), ExactError>> },
    Close { queue: QueueId },
}

/// The results of other tasks.
enum Event {
    Connected(Result<Box<Connection>, ClientError>),
    Checked {
        queue: QueueId,
        link: u64,
        result: Result<Checked, ClientError>,
    },
    /// The pause before a check has ended.
    Due {
        queue: QueueId,
        link: u64,
    },
    /// A throttled producer may send again (KIP-219).
    Unthrottled,
}

/// The current connection.
struct Link {
    connection: Arc<Connection>,
    /// The known topics.
    topics: Topics,
    /// Increases with every connection, to distinguish late results of an old one.
    number: u64,
    /// The version of Produce, or `None` if no version supports the tag. Every check then reports this.
    version: Option<i16>,
}

type ResponseFuture = Pin<Box<dyn Future<Output = Result<ProduceResponse, ClientError>> + Send>>;

/// A request in flight.
struct InFlightRequest {
    parts: Vec<Part>,
    response: ResponseFuture,
}

/// One partition's part of a request.
struct Part {
    queue: QueueId,
    serial: u64,
    topic: TopicKey,
    partition: i32,
}

/// The identification of a topic, which depends on the Produce version.
type TopicKey = (String, Uuid);

pub(super) struct Driver {
    config: Arc<Config>,
    commands: mpsc::UnboundedReceiver<Command>,
    queues: HashMap<QueueId, PartitionQueue>,
    /// Queues that may have data to send, without duplicates.
    ready: VecDeque<QueueId>,
    listed: BTreeSet<QueueId>,
    link: Option<Link>,
    flights: VecDeque<InFlightRequest>,
    tasks: JoinSet<Event>,
    connecting: bool,
    throttled: bool,
    /// All handles are dropped. Queued calls are still executed.
    closing: bool,
    links: u64,
    serial: u64,
    /// Number of failed or lost connections since the last acknowledged write or opened partition.
    failures: u32,
    /// The index of the next bootstrap address.
    address: usize,
}

impl Driver {
    pub(super) fn new(config: Arc<Config>, commands: mpsc::UnboundedReceiver<Command>) -> Self {
        Self {
            config,
            commands,
            queues: HashMap::new(),
            ready: VecDeque::new(),
            listed: BTreeSet::new(),
            link: None,
            flights: VecDeque::new(),
            tasks: JoinSet::new(),
            connecting: false,
            throttled: false,
            closing: false,
            links: 0,
            serial: 0,
            failures: 0,
            address: 0,
        }
    }

    /// Runs until all handles are dropped and all queued calls are settled.
    pub(super) async fn run(mut self) {
        while !(self.closing && self.queues.values().all(|queue| !queue.has_work())) {
            self.send_ready().await;
            self.connect_if_needed();
            tokio::select! {
                command = self.commands.recv(), if !self.closing => self.command(command),
                response = front(&mut self.flights) => self.answered(response),
                Some(Ok(event)) = self.tasks.join_next() => self.event(event),
            }
        }
    }

    fn command(&mut self, command: Option<Command>) {
        match command {
            None => self.closing = true,
            Some(Command::Open { queue, target, reply }) => self.open(queue, target, reply),
            Some(Command::Call { queue, call, due }) => {
                if let Some(open) = self.queues.get_mut(&queue) {
                    open.call(call, due, &self.config);
                    self.list(queue);
                }
            }
            Some(Command::Resume { queue, end, epoch_before, reply }) => {
                let purpose = Purpose::Resume { end, epoch_before, reply };
                if self.queues.get_mut(&queue).is_some_and(|queue| queue.resume(purpose)) {
                    self.check(queue);
                }
            }
            Some(Command::Close { queue }) => {
                if let Some(open) = self.queues.get_mut(&queue) {
                    open.closed = true;
                }
                self.forget_if_done(queue);
            }
        }
    }

    fn open(
        &mut self,
        queue: QueueId,
        target: Target,
        reply: oneshot::Sender<Result<TargetState, ExactError>>,
    ) {
        let same = |open: &PartitionQueue| {
            open.target.partition == target.partition && !open.closed && open.target.topic == target.topic
        };
        if self.queues.values().any(same) {
            let message = format!("{}-{} is already open", target.topic, target.partition);
            // The caller may have been cancelled.
            let _ = reply.send(Err(ExactError::InvalidWrite { message }));
            return;
        }
        self.queues.insert(queue, PartitionQueue::open(target, reply));
        self.check(queue);
    }

    fn event(&mut self, event: Event) {
        match event {
            Event::Connected(Ok(connection)) => self.connected(*connection),
            Event::Connected(Err(error)) => {
                self.connecting = false;
                self.lose(&error.to_string());
            }
            Event::Checked { queue, link, result } if self.is_current(link) => match result {
                Ok(checked) => self.checked(queue, checked),
                Err(error) => self.lose(&error.to_string()),
            },
            Event::Due { queue, link } if self.is_current(link) => self.check(queue),
            Event::Checked { .. } | Event::Due { .. } => {}
            Event::Unthrottled => self.throttled = false,
        }
    }

    fn is_current(&self, number: u64) -> bool {
        self.link.as_ref().is_some_and(|link| link.number == number)
    }

    fn connect_if_needed(&mut self) {
        if self.connecting
            || self.link.is_some()
            || !self.queues.values().any(PartitionQueue::needs_connection)
        {
            return;
        }
        self.connecting = true;
        let at = self.address.checked_rem(self.config.bootstrap.len()).unwrap_or(0);
        self.address = at.saturating_add(1);
        let address = self.config.bootstrap.get(at).cloned().unwrap_or_default();
        let client = self.config.client.clone();
        let pause = if self.failures == 0 { Duration::ZERO } else { self.config.retry.pause(self.failures) };
        self.tasks.spawn(async move {
            sleep(pause).await;
            Event::Connected(Connection::connect(address, client).await.map(Box::new))
        });
    }

    fn connected(&mut self, connection: Connection) {
        self.connecting = false;
        self.links = self.links.saturating_add(1);
        let version = check::produce_version(&connection);
        let connection = Arc::new(connection);
        let topics = Topics::default();
        self.link = Some(Link { connection, topics, number: self.links, version });
        let waiting = self.queues.iter().filter(|(_, queue)| queue.is_checking()).map(|(id, _)| *id);
        for queue in waiting.collect::<Vec<_>>() {
            self.check(queue);
        }
    }

    /// Handles a lost connection or a failed attempt to connect.
    fn lose(&mut self, reason: &str) {
        tracing::debug!(reason, "an exact producer has lost its connection");
        self.link = None;
        self.flights.clear();
        self.failures = self.failures.saturating_add(1);
        for queue in self.queues.keys().copied().collect::<Vec<_>>() {
            if let Some(open) = self.queues.get_mut(&queue) {
                open.lose(reason, &self.config);
            }
            self.forget_if_done(queue);
        }
    }

    /// Checks a partition's target, or does nothing without a connection: the check then follows once there
    /// is one.
    fn check(&mut self, queue: QueueId) {
        let (Some(link), Some(open)) = (&self.link, self.queues.get(&queue)) else { return };
        let connection = Arc::clone(&link.connection);
        let topics = link.topics.clone();
        let link = link.number;
        let target = open.target.clone();
        let timeout_ms = self.timeout_ms();
        self.tasks.spawn(async move {
            let result = check::target(&connection, &topics, &target, timeout_ms).await;
            Event::Checked { queue, link, result }
        });
    }

    fn checked(&mut self, queue: QueueId, checked: Checked) {
        let Some(open) = self.queues.get_mut(&queue) else { return };
        if !open.has_work() {
            self.failures = 0;
        }
        let wish = open.checked(checked, &self.config);
        self.wish(queue, wish);
    }

    fn answered(&mut self, response: Result<ProduceResponse, ClientError>) {
        let Some(flight) = self.flights.pop_front() else { return };
        let response = match response {
            Ok(response) => response,
            Err(error) => return self.lose(&error.to_string()),
        };
        self.throttle(response.throttle_time_ms);
        let mut entries = by_partition(response);
        for part in flight.parts {
            let Some(entry) = entries.remove(&(part.topic, part.partition)) else {
                return self.lose("a response lacks a partition of its request");
            };
            let verdict = check::verdict(&entry);
            if verdict.code == 0 {
                self.failures = 0;
            }
            if let Some(queue) = self.queues.get_mut(&part.queue) {
                let wish = queue.response(part.serial, &verdict, &self.config);
                self.wish(part.queue, wish);
            }
        }
    }

    /// Performs the next action for a queue after an event: checks it, lists it as ready, or removes it.
    fn wish(&mut self, queue: QueueId, wish: Option<Duration>) {
        match (wish, &self.link) {
            (Some(pause), _) if pause.is_zero() => self.check(queue),
            (Some(pause), Some(link)) => {
                let link = link.number;
                self.tasks.spawn(async move {
                    sleep(pause).await;
                    Event::Due { queue, link }
                });
            }
            _ => {}
        }
        self.list(queue);
        self.forget_if_done(queue);
    }

    fn throttle(&mut self, throttle_ms: i32) {
        let Ok(pause @ 1..) = u64::try_from(throttle_ms) else { return };
        if !self.throttled {
            self.throttled = true;
            let pause = Duration::from_millis(pause).min(self.config.client.answer_max);
            self.tasks.spawn(async move {
                sleep(pause).await;
                Event::Unthrottled
            });
        }
    }

    fn list(&mut self, queue: QueueId) {
        if self.queues.get(&queue).is_some_and(|queue| queue.ready().is_some()) && self.listed.insert(queue) {
            self.ready.push_back(queue);
        }
    }

    fn forget_if_done(&mut self, queue: QueueId) {
        if self.queues.get(&queue).is_some_and(|queue| queue.closed && !queue.has_work()) {
            self.queues.remove(&queue);
        }
    }

    /// Sends as many requests as are permitted in flight.
    async fn send_ready(&mut self) {
        while !self.throttled && self.flights.len() < self.config.in_flight_requests_max.max(1) {
            let Some((connection, version)) =
                self.link.as_ref().and_then(|link| Some((Arc::clone(&link.connection), link.version?)))
            else {
                return;
            };
            let (parts, topics) = match self.gather(version) {
                Ok((parts, _)) if parts.is_empty() => return,
                Ok(gathered) => gathered,
                Err(error) => return self.lose(&error.to_string()),
            };
            let request = check::request(topics, self.timeout_ms());
            // If the host reads no data for this time, the connection is considered lost.
            let waited = self.config.client.answer_max;
            let submitted = timeout(waited, connection.submit_produce(version, request)).await;
            match submitted.unwrap_or(Err(ClientError::Timeout { what: "room for a request", waited })) {
                Ok(response) => {
                    self.flights.push_back(InFlightRequest { parts, response: Box::pin(response) })
                }
                Err(error) => return self.lose(&error.to_string()),
            }
        }
    }

    /// Collects one piece from each partition in turn, as far as they fit into one request.
    fn gather(&mut self, version: i16) -> Result<(Vec<Part>, Vec<TopicProduceData>), ClientError> {
        let mut parts = Vec::new();
        let mut bytes = 0_usize;
        let mut topics: HashMap<TopicKey, TopicProduceData> = HashMap::new();
        for _ in 0..self.ready.len() {
            let Some(id) = self.ready.front().copied() else { break };
            let queue = self.queues.get_mut(&id);
            let Some((queue, size)) = queue.and_then(|queue| queue.ready().map(|size| (queue, size))) else {
                self.ready.pop_front();
                self.listed.remove(&id);
                continue;
            };
            bytes = bytes.saturating_add(size);
            let full = bytes > self.config.request_bytes_max || parts.len() >= PARTITIONS_MAX;
            if !parts.is_empty() && full {
                break;
            }
            self.serial = self.serial.saturating_add(1);
            let key = topic_key(queue, version);
            let topic = check::topic(&queue.target, queue.topic_id, version);
            let partition = queue.target.partition;
            parts.push(Part { queue: id, serial: self.serial, topic: key.clone(), partition });
            if let Some(piece) = queue.send(self.serial) {
                let entry = check::entry(partition, &piece.tag, piece.records.clone())?;
                topics.entry(key).or_insert(topic).partition_data.push(entry);
            }
            // Move it to the end of the queue, so that all partitions take turns.
            self.ready.rotate_left(1);
        }
        Ok((parts, topics.into_values().collect()))
    }

    fn timeout_ms(&self) -> i32 {
        i32::try_from(self.config.client.answer_max.as_millis()).unwrap_or(i32::MAX)
    }
}

fn topic_key(queue: &PartitionQueue, version: i16) -> TopicKey {
    if version >= IDS_FROM {
        return (String::new(), queue.topic_id);
    }
    (queue.target.topic.clone(), Uuid::nil())
}

fn by_partition(response: ProduceResponse) -> HashMap<(TopicKey, i32), PartitionProduceResponse> {
    let mut entries = HashMap::new();
    for topic in response.responses {
        let key = (topic.name.to_string(), topic.topic_id);
        entries
            .extend(topic.partition_responses.into_iter().map(|entry| ((key.clone(), entry.index), entry)));
    }
    entries
}

/// Returns the response to the oldest request, or waits forever if there is none. Cancel safe.
async fn front(flights: &mut VecDeque<InFlightRequest>) -> Result<ProduceResponse, ClientError> {
    match flights.front_mut() {
        Some(flight) => flight.response.as_mut().await,
        None => pending().await,
    }
}
