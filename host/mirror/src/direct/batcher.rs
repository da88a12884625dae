//! Combines the requests of many partitions to their leaders. It never repeats a request, because only the caller can find
//! out whether a write has happened.

mod calls;
mod chains;
mod exchange;
mod in_sync;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;
use uuid::Uuid;
use verbatim_client::cluster::{Cluster, ClusterError, Partition};
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::error::describe;
use verbatim_protocol::names::STATE_TOPIC;

/// The size from which on further partitions go into the next request, and the part of it that one marker takes.
const REQUEST_BYTES: usize = 4 << 20;
const MARKER_BYTES: usize = 400;
/// Writes of at least this size use separate connections, so that they do not delay small ones.
const BULK_BYTES: usize = 64 << 10;
/// The round-trip time above which a broker counts as distant, and the factor by which it then gets more connections
/// for large writes.
const DISTANT: Duration = Duration::from_millis(5);
const DISTANT_FACTOR: usize = 4;

/// The result of an append whose timestamps the leader has replaced.
pub(crate) const RESTAMPED: i64 = -1;

/// A partition under one leader.
#[derive(Debug, Clone)]
pub(crate) struct PartitionLeader {
    pub(crate) partition: Arc<Partition>,
    pub(crate) node: i32,
    pub(crate) epoch: i32,
    /// The id of its topic; nil if it is unknown.
    pub(crate) topic_id: Uuid,
}

impl PartitionLeader {
    /// Returns a partition that does not exist, with which a probe changes nothing at this broker.
    pub(crate) fn nowhere(node: i32) -> Self {
        let partition = Arc::new(Partition { topic: STATE_TOPIC.to_owned(), index: i32::MAX });
        Self { partition, node, epoch: -1, topic_id: Uuid::nil() }
    }
}

/// A request about one partition. Each one results in an offset.
#[derive(Debug, Clone)]
pub(crate) enum Request {
    /// Appends a batch, and returns its base offset.
    Append(Bytes),
    /// Does the same for fillers before the start, which keep a broker busy for long.
    Fill(Bytes),
    /// Appends markers, and returns the high watermark after them.
    Markers(Markers),
    /// Appends a batch and then markers, in a [chain](super::chains) that ends with an append. Only that has an offset.
    Link(Bytes, Markers),
    /// Deletes the records below an offset, and returns the lowest log start offset of the replicas.
    Delete(i64),
    /// Returns the log start offset.
    Start,
    /// Returns the high watermark.
    End,
    /// Returns the last stable offset.
    Stable,
}

/// Consecutive markers of one producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Markers {
    pub(crate) producer: i64,
    pub(crate) epoch: i16,
    /// The coordinator epoch.
    pub(crate) generation: i32,
    pub(crate) count: usize,
}

impl Markers {
    /// Returns the first marker of a producer.
    pub(crate) const fn one(producer: i64) -> Self {
        Self { producer, epoch: 0, generation: 0, count: 1 }
    }

    /// Returns the part of a request that this number of markers takes.
    pub(crate) const fn bytes(count: usize) -> usize {
        count.saturating_mul(MARKER_BYTES)
    }
}

impl Request {
    const fn batch(&self) -> Option<&Bytes> {
        if let Self::Append(batch) | Self::Fill(batch) | Self::Link(batch, _) = self {
            Some(batch)
        } else {
            None
        }
    }

    fn markers(&self) -> Option<Markers> {
        let (Self::Markers(markers) | Self::Link(_, markers)) = self else { return None };
        Some(*markers).filter(|markers| markers.count > 0)
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Append(batch) | Self::Fill(batch) => batch.len(),
            Self::Markers(markers) => Markers::bytes(markers.count),
            Self::Link(batch, markers) => batch.len().saturating_add(Markers::bytes(markers.count)),
            _ => MARKER_BYTES,
        }
    }
}

/// The result of a request.
pub(crate) type Outcome = Result<i64, Failure>;

/// The reason why a request has no result.
#[derive(Debug, Clone)]
pub(crate) enum Failure {
    /// It was not sent, because its permit had ended.
    Withheld,
    /// It was not sent, because the leader is unreachable or lacks the API.
    NotSent(ClusterError),
    /// The leader has answered with an error. A write may be in its log nevertheless.
    Refused { code: i16, message: String },
    /// There is no response. A write may still be on its way.
    Lost(String),
}

impl std::fmt::Display for Failure {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Withheld => out.write_str("this mirror may not write at the moment"),
            Self::NotSent(error) => out.write_str(&error.cause()),
            Self::Refused { code, message } if message.is_empty() => out.write_str(&describe(*code)),
            Self::Refused { code, message } => write!(out, "{}: {message}", describe(*code)),
            Self::Lost(reason) => out.write_str(reason),
        }
    }
}

/// The right to write. It is checked just before a request is sent, and kept until the response.
pub(crate) trait Permit: std::fmt::Debug + Send + Sync {
    fn is_valid(&self) -> bool;

    /// Returns the number of in-sync replicas without which a write counts as refused, whatever its leader answers.
    fn min_insync(&self) -> usize;
}

/// Requests that are sent in order, without waiting for their responses.
#[derive(Debug)]
struct Job {
    leader: PartitionLeader,
    requests: Vec<Request>,
    permit: Option<Arc<dyn Permit>>,
    response: oneshot::Sender<Vec<Outcome>>,
}

impl Job {
    fn bytes(&self) -> usize {
        self.requests.iter().map(Request::bytes).fold(0, usize::saturating_add)
    }

    fn kind(&self) -> Kind {
        match self.requests.first() {
            Some(Request::Append(_)) if self.bytes() >= BULK_BYTES => Kind::Bulk,
            Some(Request::Append(_)) => Kind::Append,
            Some(Request::Fill(_)) => Kind::Fill,
            Some(Request::Markers(_)) => Kind::Markers,
            Some(Request::Link(..)) => Kind::Chain,
            Some(Request::Delete(_)) => Kind::Delete,
            Some(Request::Start | Request::End | Request::Stable) | None => Kind::Offsets,
        }
    }
}

/// The kinds of requests that have their own connections. A broker answers those of one connection in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Append,
    Bulk,
    Fill,
    Markers,
    Chain,
    Delete,
    Offsets,
}

#[derive(Debug, Default)]
struct Queue {
    jobs: Mutex<VecDeque<Job>>,
    added: Notify,
}

/// The queues by broker, with their workers.
type Queues = BTreeMap<(i32, Kind), (Arc<Queue>, JoinSet<()>)>;

/// The requests to the leaders of one cluster. Dropping it abandons them.
#[derive(Debug)]
pub(crate) struct Batcher {
    cluster: Cluster,
    /// Number of connections to each broker for records.
    connections: usize,
    queues: Mutex<Queues>,
    /// The shortest time that a request has taken, in microseconds.
    round_trip: Arc<AtomicU64>,
}

impl Batcher {
    pub(crate) fn new(cluster: Cluster, connections: usize) -> Self {
        Self { cluster, connections, queues: Mutex::default(), round_trip: Arc::new(u64::MAX.into()) }
    }

    /// Returns the present leader of a partition.
    pub(crate) async fn lead(
        &self,
        partition: &Partition,
        refresh: bool,
    ) -> Result<PartitionLeader, ClusterError> {
        let info = self.cluster.partition(partition, refresh).await?;
        Ok(PartitionLeader {
            partition: Arc::new(partition.clone()),
            node: info.leader,
            epoch: info.leader_epoch,
            topic_id: info.topic_id,
        })
    }

    /// Returns the shortest round-trip time to the cluster; zero until it has answered.
    pub(crate) fn round_trip(&self) -> Duration {
        Some(self.round_trip.load(Ordering::Relaxed))
            .filter(|micros| *micros < u64::MAX)
            .map_or(Duration::ZERO, Duration::from_micros)
    }

    /// Queues a request at once. It is not sent if the future is dropped before its turn.
    pub(crate) fn send(
        &self,
        leader: &PartitionLeader,
        request: Request,
        permit: Option<Arc<dyn Permit>>,
    ) -> impl Future<Output = Outcome> + use<> {
        let outcomes = self.send_all(leader, vec![request], permit);
        async { outcomes.await.pop().unwrap_or_else(abandoned) }
    }

    /// Does the same for a pipeline of appends, and returns the result of each. The leader handles an append even if it has
    /// refused an earlier one. A chain has only one result.
    pub(crate) fn send_all(
        &self,
        leader: &PartitionLeader,
        requests: Vec<Request>,
        permit: Option<Arc<dyn Permit>>,
    ) -> impl Future<Output = Vec<Outcome>> + use<> {
        let count = requests.len();
        let (response, outcomes) = oneshot::channel();
        let job = Job { leader: leader.clone(), requests, permit, response };
        let queue = self.queue(leader.node, job.kind());
        queue.jobs.lock().push_back(job);
        queue.added.notify_one();
        async move { outcomes.await.unwrap_or_else(|_| vec![abandoned(); count]) }
    }

    /// Sends a chain over a connection of its own, whose end disturbs no other partition.
    pub(crate) async fn send_alone(&self, leader: &PartitionLeader, chain: Vec<Request>) -> Outcome {
        let alone = Self::new(self.cluster.clone(), 1);
        alone.send_all(leader, chain, None).await.pop().unwrap_or_else(abandoned)
    }

    fn queue(&self, node: i32, kind: Kind) -> Arc<Queue> {
        let connections = match kind {
            Kind::Bulk | Kind::Fill | Kind::Chain => bulk_connections(self.connections, self.round_trip()),
            Kind::Append => self.connections,
            Kind::Markers | Kind::Delete | Kind::Offsets => 1,
        };
        let mut queues = self.queues.lock();
        let (queue, workers) = queues.entry((node, kind)).or_default();
        while workers.len() < connections {
            let cluster = self.cluster.clone();
            let round_trip = Arc::clone(&self.round_trip);
            workers.spawn(Worker { cluster, node, kind, queue: Arc::clone(queue), round_trip }.run());
        }
        Arc::clone(queue)
    }
}

/// Returns the number of connections for large writes to a broker at this distance.
pub fn bulk_connections(configured: usize, round_trip: Duration) -> usize {
    configured.max(1).saturating_mul(if round_trip < DISTANT { 1 } else { DISTANT_FACTOR })
}

/// One connection, which takes new jobs only when it has no request in flight. They could otherwise wait at the broker for
/// longer than their permits last.
struct Worker {
    cluster: Cluster,
    node: i32,
    kind: Kind,
    queue: Arc<Queue>,
    round_trip: Arc<AtomicU64>,
}

impl Worker {
    async fn run(self) {
        let mut open: Option<Connection> = None;
        loop {
            let jobs = self.queue.take().await;
            let connection = match open.take().filter(|connection| !connection.is_closed()) {
                Some(connection) => connection,
                None => match self.cluster.connect_to(self.node).await {
                    Ok(connection) => connection,
                    Err(error) => {
                        fail(jobs, &Failure::NotSent(error));
                        continue;
                    }
                },
            };
            let is_valid = |job: &Job| {
                !job.response.is_closed() && job.permit.as_ref().is_none_or(|permit| permit.is_valid())
            };
            let (jobs, withheld): (Vec<_>, Vec<_>) = jobs.into_iter().partition(is_valid);
            fail(withheld, &Failure::Withheld);
            if jobs.is_empty() || self.exchange(&connection, jobs).await {
                open = Some(connection);
            }
        }
    }

    /// Returns false if the connection must not be used again.
    async fn exchange(&self, connection: &Connection, jobs: Vec<Job>) -> bool {
        let begun = Instant::now();
        match exchange::exchange(connection, self.kind, &jobs).await {
            Ok(outcomes) => {
                let micros = u64::try_from(begun.elapsed().as_micros()).unwrap_or(u64::MAX);
                self.round_trip.fetch_min(micros, Ordering::Relaxed);
                jobs.into_iter().zip(outcomes).for_each(|(job, outcomes)| _ = job.response.send(outcomes));
                connection.until_unthrottled().await;
                true
            }
            Err(error @ (ClientError::NoVersion { .. } | ClientError::Encode(_))) => {
                fail(jobs, &Failure::NotSent(ClusterError::Unsupported(error)));
                true
            }
            Err(error) => {
                fail(jobs, &Failure::Lost(format!("broker {}: {error}", self.node)));
                false
            }
        }
    }
}

impl Queue {
    /// Waits for jobs, and removes those that fit into one request.
    async fn take(&self) -> Vec<Job> {
        loop {
            // Yield, so that the partitions that have just got their responses can add their next jobs to this request.
            tokio::task::yield_now().await;
            let (taken, has_more) = {
                let mut jobs = self.jobs.lock();
                let mut bytes = 0_usize;
                let fitting = jobs.iter().take_while(|job| {
                    let before = bytes;
                    bytes = bytes.saturating_add(job.bytes());
                    before < REQUEST_BYTES
                });
                let count = fitting.count();
                (jobs.drain(..count).collect::<Vec<_>>(), !jobs.is_empty())
            };
            if has_more {
                self.added.notify_one();
            }
            if !taken.is_empty() {
                return taken;
            }
            self.added.notified().await;
        }
    }
}

fn fail(jobs: Vec<Job>, failure: &Failure) {
    jobs.into_iter().for_each(|job| _ = job.response.send(vec![Err(failure.clone()); job.requests.len()]));
}

fn abandoned() -> Outcome {
    Err(Failure::Lost("the mirror has ended".to_owned()))
}
