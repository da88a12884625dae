//! Finds out how a target lets this user fill a gap in the offsets, and estimates what that costs.

use std::time::Duration;

use verbatim_client::cluster::{At, Cluster, ClusterError, Partition};
use verbatim_protocol::ApiKey;
use verbatim_protocol::error::ErrorCode;

use super::STATE_TOPIC;
use super::batcher::{Batcher, Failure, Markers, PartitionLeader, Request};
use super::transactions::Coordinators;
use crate::committed::{self, Scan};
use crate::mutant::Mutant;
use crate::times::rounded;

/// The errors that tell a user that it may not, or that the target cannot: INVALID_REQUEST, POLICY_VIOLATION, and those for
/// versions, topics, clusters and transactional ids.
pub(crate) const FORBIDDEN: [i16; 6] = [42, 44, 35, 29, 31, 53];
const UNAUTHORIZED: [ErrorCode; 3] = [
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
];
/// The size of a marker in a log.
const MARKER_BYTES: u64 = 78;
/// Number of attempts of a probe, which a restart can disturb.
const ATTEMPTS: usize = 3;
const PAUSE: Duration = Duration::from_millis(500);
/// The shortest round trip that estimates assume, because writes wait for replicas.
const ROUND_TRIP_MIN: Duration = Duration::from_millis(1);
/// The time that a broker needs for the small writes on both sides of a gap.
const GAP_WORK: Duration = Duration::from_micros(250);
/// The time for which each gap in a chain waits for replicas, and the gaps that share a round trip there.
const LINK_WAIT: Duration = Duration::from_micros(1_000);
const GAPS_PER_ROUND_TRIP: u64 = 100;
const REDPANDA: &str = "Redpanda's transactions take 2 offsets instead of 1";

/// The clients of a target.
#[derive(Clone, Copy)]
pub(crate) struct Clients<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) batcher: &'a Batcher,
    pub(crate) coordinators: &'a Coordinators,
}

/// A way to use up an offset without a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GapMethod {
    /// WriteTxnMarkers.
    Markers,
    /// Empty transactions.
    Transactions,
}

/// The reason why a target does not allow a method, or any.
#[derive(Debug, Clone, Default, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub(crate) struct MethodRefusal {
    text: String,
    /// True if a permission would remove it.
    pub(crate) is_denial: bool,
}

impl MethodRefusal {
    fn new(text: impl ToString) -> Self {
        Self { text: text.to_string(), is_denial: false }
    }

    fn of_code(code: i16, text: impl ToString) -> Self {
        Self { text: text.to_string(), is_denial: UNAUTHORIZED.iter().any(|known| known.number() == code) }
    }
}

/// The offsets without records in a part of a log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Gaps {
    pub(crate) count: u64,
    pub(crate) offsets: u64,
    /// The offsets of the largest one.
    pub(crate) largest: u64,
}

/// An estimate for one replica.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Cost {
    pub(crate) bytes: u64,
    pub(crate) time: Duration,
    /// The part of the time in which a broker is busy. Partitions share the rest, which are round trips.
    pub(crate) work: Duration,
}

impl Gaps {
    pub(crate) fn add(&mut self, offsets: u64) {
        self.count = self.count.saturating_add(u64::from(offsets > 0));
        self.offsets = self.offsets.saturating_add(offsets);
        self.largest = self.largest.max(offsets);
    }

    /// Returns the gaps after a part of them.
    pub(crate) fn without(self, part: Self) -> Self {
        let offsets = self.offsets.saturating_sub(part.offsets);
        Self { count: self.count.saturating_sub(part.count), offsets, largest: self.largest.min(offsets) }
    }

    /// Adds the gaps of a part that occurs this many times.
    pub(crate) fn merge(&mut self, part: Self, times: u64) {
        self.count = self.count.saturating_add(part.count.saturating_mul(times));
        self.offsets = self.offsets.saturating_add(part.offsets.saturating_mul(times));
        self.largest = self.largest.max(part.largest);
    }
}

impl GapMethod {
    /// Returns how many of a gap's remaining offsets the next round of requests fills. A coordinator may write each of
    /// its markers twice, so transactions fill only half of the rest, except for the last offset.
    pub(crate) fn next_round(self, remaining: u64) -> usize {
        let may_repeat = self == Self::Transactions && !Mutant::FullRounds.is_active();
        let safe = if may_repeat { remaining / 2 } else { remaining };
        usize::try_from(safe).unwrap_or(usize::MAX).clamp(1, self.at_once())
    }

    const fn at_once(self) -> usize {
        match self {
            Self::Markers => 1_000,
            Self::Transactions => 16,
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Markers => "markers",
            Self::Transactions => "empty transactions",
        }
    }

    pub(crate) fn cost(self, gaps: Gaps, round_trip: Duration) -> Cost {
        let (requests, offset_micros) = match self {
            Self::Markers => (2, 50),
            Self::Transactions => (6, 700),
        };
        let waiting = times(round_trip.max(ROUND_TRIP_MIN), self.rounds(gaps).saturating_mul(requests));
        let work = times(Duration::from_micros(offset_micros), gaps.offsets);
        Cost { bytes: gaps.offsets.saturating_mul(MARKER_BYTES), time: waiting.saturating_add(work), work }
    }

    /// Estimates the cost with a typical round trip instead of the shortest, while other partitions are copied too.
    pub(crate) fn cost_in_copy(self, gaps: Gaps, round_trip: Duration) -> Cost {
        let alone = self.cost(gaps, round_trip);
        let waiting = match self {
            // Partitions share one connection for markers, which adds half a round trip to the two of each gap.
            Self::Markers => scaled(round_trip, self.rounds(gaps).saturating_mul(5), 2),
            Self::Transactions => alone.time.saturating_sub(alone.work),
        };
        let work = alone.work.saturating_add(times(GAP_WORK, gaps.count));
        Cost { time: waiting.saturating_add(work), work, ..alone }
    }

    /// Estimates the cost of markers in [chains](super::chains). A broker handles their requests one after the other, so the
    /// wait for its replicas counts for each gap.
    pub(crate) fn cost_in_chains(gaps: Gaps, round_trip: Duration) -> Cost {
        let alone = Self::Markers.cost_in_copy(gaps, round_trip);
        let waiting =
            scaled(round_trip, gaps.count, GAPS_PER_ROUND_TRIP).saturating_add(times(LINK_WAIT, gaps.count));
        Cost { time: alone.time.min(waiting.saturating_add(alone.work)), ..alone }
    }

    fn rounds(self, gaps: Gaps) -> u64 {
        gaps.count.saturating_add(gaps.offsets / self.at_once() as u64)
    }
}

impl Cost {
    /// Estimates fillers before the start of a log or, `with_keys`, in the gaps of a compacted one.
    pub(crate) fn of_fillers(offsets: u64, with_keys: bool, round_trip: Duration) -> Self {
        let (per_batch, offset_nanos, offset_bytes) =
            if with_keys { (25_000, 700, 30) } else { (100_000, 120, 1) };
        let waiting = times(round_trip.max(ROUND_TRIP_MIN), offsets.div_ceil(per_batch));
        let work = times(Duration::from_nanos(offset_nanos), offsets);
        Self { bytes: offsets.saturating_mul(offset_bytes), time: waiting.saturating_add(work), work }
    }

    /// Adds the cost of another partition, which is copied at the same time.
    pub(crate) fn beside(self, other: Self) -> Self {
        let work = self.work.saturating_add(other.work);
        Self {
            bytes: self.bytes.saturating_add(other.bytes),
            time: self.time.max(other.time).max(work),
            work,
        }
    }
}

impl std::fmt::Display for Cost {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let units = [(1_000_000_000, "GB"), (1_000_000, "MB"), (1_000, "kB")];
        let (size, unit) =
            units.into_iter().find(|(size, _)| self.bytes / 10 >= *size).unwrap_or((1, "bytes"));
        write!(out, "about {} {unit} and {}", self.bytes / size, rounded(self.time))
    }
}

fn times(one: Duration, count: u64) -> Duration {
    scaled(one, count, 1)
}

/// Returns the time for `count` things, given that for `per` of them.
pub(crate) fn scaled(time: Duration, count: u64, per: u64) -> Duration {
    let nanos = time.as_nanos().saturating_mul(count.into()) / u128::from(per.max(1));
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

/// Returns the fastest method, or the reasons why there is none. Writes a marker to the state topic, unless `only_ask`.
pub(crate) async fn probe(
    clients: Clients<'_>,
    only_ask: bool,
) -> Result<Result<GapMethod, MethodRefusal>, ClusterError> {
    let scratch = Partition { topic: STATE_TOPIC.to_owned(), index: 1 };
    probe_at(clients, (!only_ask).then_some(&scratch)).await
}

/// Does the same with another partition. Without one, a method that the target allows is assumed to take one offset.
pub(crate) async fn probe_at(
    clients @ Clients { cluster, batcher, .. }: Clients<'_>,
    scratch: Option<&Partition>,
) -> Result<Result<GapMethod, MethodRefusal>, ClusterError> {
    let node = match scratch {
        None => cluster.brokers().await?.first().map_or(-1, |broker| broker.id),
        Some(scratch) => cluster.partition(scratch, true).await?.leader,
    };
    let markers = match (probe_markers(batcher, node).await?, scratch) {
        (Ok(()), Some(scratch)) => write_marker(clients, scratch).await?,
        (allowed, _) => allowed,
    };
    let Err(no_markers) = markers else { return Ok(Ok(GapMethod::Markers)) };
    let transactions = match is_redpanda(cluster, node).await? {
        true => Err(MethodRefusal::new(REDPANDA)),
        false => probe_transactions(clients, scratch, node).await?,
    };
    Ok(transactions.map(|()| GapMethod::Transactions).map_err(|no_transactions| MethodRefusal {
        text: format!(
            "it refuses markers (WriteTxnMarkers: {no_markers}) and empty transactions ({no_transactions})"
        ),
        is_denial: no_markers.is_denial || no_transactions.is_denial,
    }))
}

/// Recognizes Redpanda by its cluster id or, in case a proxy has replaced that, by the APIs of a broker.
pub(crate) async fn is_redpanda(cluster: &Cluster, node: i32) -> Result<bool, ClusterError> {
    let has = |api| async move {
        match cluster.version_of(node, api).await {
            Err(ClusterError::Unsupported(_)) => Ok(false),
            version => version.map(|_| true),
        }
    };
    Ok(cluster.id().await?.is_some_and(|id| id.starts_with("redpanda."))
        || (has(ApiKey::AlterPartitionReassignments).await?
            && !has(ApiKey::ElectLeaders).await?
            && !has(ApiKey::WriteTxnMarkers).await?))
}

/// Returns the reason if a marker takes no offset. A broker may offer the request only to end hanging transactions.
async fn write_marker(
    Clients { cluster, batcher, coordinators }: Clients<'_>,
    scratch: &Partition,
) -> Result<Result<(), MethodRefusal>, ClusterError> {
    let marker = Request::Markers(Markers::one(coordinators.new_producer().await?));
    let before = end(cluster, scratch).await?;
    match batcher.send(&batcher.lead(scratch, false).await?, marker, None).await {
        // Other mirrors may write at the same time.
        Ok(after) if after > before => Ok(Ok(())),
        Ok(_) => Ok(Err(MethodRefusal::new("a marker without a transaction takes no offset"))),
        Err(refusal @ Failure::Refused { code, .. })
            if FORBIDDEN.contains(&code) || code == ErrorCode::InvalidTxnState.number() =>
        {
            Ok(Err(MethodRefusal::of_code(code, refusal)))
        }
        Err(failure) => Err(ClusterError::Unavailable {
            what: "WriteTxnMarkers".to_owned(),
            attempts: 1,
            last: failure.to_string(),
        }),
    }
}

/// Returns the reason if an empty transaction does not take one offset.
async fn probe_transactions(
    clients: Clients<'_>,
    scratch: Option<&Partition>,
    node: i32,
) -> Result<Result<(), MethodRefusal>, ClusterError> {
    let mut reason = MethodRefusal::default();
    for _ in 0..ATTEMPTS {
        reason = match measure(clients, scratch, node).await {
            Ok(1) => return Ok(Ok(())),
            Ok(offsets) => MethodRefusal::new(format!("a transaction takes {offsets} offsets instead of 1")),
            Err(error @ ClusterError::Refused { code, .. }) if FORBIDDEN.contains(&code) => {
                MethodRefusal::of_code(code, error)
            }
            Err(error) => return Err(error),
        };
    }
    Ok(Err(reason))
}

/// Returns the reason if a broker refuses markers. It checks the permission before it finds that there is no such partition.
async fn probe_markers(batcher: &Batcher, node: i32) -> Result<Result<(), MethodRefusal>, ClusterError> {
    let nowhere = PartitionLeader::nowhere(node);
    let mut reason = MethodRefusal::default();
    for _ in 0..ATTEMPTS {
        reason = match batcher.send(&nowhere, Request::Markers(Markers::one(0)), None).await {
            Err(Failure::Refused { code, .. }) if is_missing(code) => return Ok(Ok(())),
            Err(refusal @ Failure::Refused { code, .. }) if FORBIDDEN.contains(&code) => {
                return Ok(Err(MethodRefusal::of_code(code, refusal)));
            }
            Err(Failure::NotSent(ClusterError::Unsupported(_))) => {
                return Ok(Err(MethodRefusal::new("not supported")));
            }
            Err(Failure::NotSent(error)) => return Err(error),
            // A broker may close the connection instead of refusing, but also because it restarts.
            Err(failure) => MethodRefusal::new(failure),
            Ok(_) => MethodRefusal::new("an unexpected response"),
        };
        tokio::time::sleep(PAUSE).await;
    }
    Ok(Err(reason))
}

/// Returns the number of offsets that an empty transaction takes.
async fn measure(
    Clients { cluster, coordinators, .. }: Clients<'_>,
    scratch: Option<&Partition>,
    node: i32,
) -> Result<i64, ClusterError> {
    coordinators.check(node).await?;
    let Some(scratch) = scratch else { return Ok(1) };
    let transactor = coordinators.init(node, &format!("probe.{}", uuid::Uuid::new_v4())).await?;
    let before = end(cluster, scratch).await?;
    coordinators.mark(&transactor, scratch).await?;
    let after = end(cluster, scratch).await?;
    // Other mirrors may measure at the same time.
    let mut scan = Scan::new(cluster, scratch, before..after);
    let mut taken = after.saturating_sub(before);
    while let Some(batch) = scan.next().await.map_err(|stop| committed::failure(scratch, stop))? {
        taken = taken.saturating_sub((batch.header.producer_id != transactor.producer_id()).into());
    }
    Ok(taken)
}

async fn end(cluster: &Cluster, partition: &Partition) -> Result<i64, ClusterError> {
    Ok(cluster.list_offset(partition, At::Latest, false).await?.map_or(0, |end| end.offset))
}

fn is_missing(code: i16) -> bool {
    [ErrorCode::UnknownTopicOrPartition, ErrorCode::NotLeaderOrFollower]
        .iter()
        .any(|known| known.number() == code)
}
