//! Fetch, v4 to v18.
//!
//! - Reads end at the high watermark, or at the last stable offset with read_committed. The response then
//!   lists the aborted transactions of the returned range (R46). Batches are returned whole and as stored,
//!   beginning with the one that contains the requested offset (R44).
//! - Long polling: the response waits until `min_bytes` are available, an error occurs, or `max_wait_ms` has
//!   passed, limited by the host's own maximum. Unknown partitions end the wait only if the request names no
//!   others. The size is limited per partition and in total, but the first batch is always returned whole.
//!   The total size of pending responses is also limited. While clients read slowly, further responses are
//!   smaller.
//! - Since v12, a client that sends its last fetched epoch gets the point at which its history diverges
//!   (R43). On an exact topic, an offset that only the source has reached is 78 (R43b). Leader epochs are
//!   fenced (R32).
//! - Fetch sessions (KIP-227): epoch 0 begins a session, and the response is complete. Responses to the
//!   following epochs contain only changes. Epoch -1 ends the session. An unknown session is 70. An
//!   unexpected epoch is 71, also if another request of the session arrives while this one waits. A request
//!   that uses names in a session with ids, or the other way round, is 106.
//! - If a request names a partition twice, the second entry is 42; within a session, the last entry counts.
//!   An isolation level other than 0 and 1 is 42. A topic that is deleted during the wait is 3 or 100.
//! - Needs Read for the topic, or ClusterAction for the cluster as a follower. Otherwise, the error is 29.
//! - Topics are identified by name, and since v13 by id. An unknown id is 100, also in a session until the id
//!   is known. In a session that knows the topic, a deleted topic is 3, or 103 if a new topic has its name.
//!   zstd below v10 is 76 (R47).
//! - A client over its quota ([`crate::quotas`]) gets a response without records and with a throttle time,
//!   during which the host does not read from its connection (KIP-219). A response never contains more
//!   records than the quota allows per window, except for a single batch.
//! - In a cluster, followers read beyond the high watermark, and their fetches report their positions. The records of a partition
//!   never exceed the follower's segment size; a larger batch is 18. An idle follower's session rests ([`crate::fetch::rest`]).
//!
//! Not supported: preferred replicas, snapshots and current leaders; privileged fetch sessions of followers.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::fetch_request::{FetchPartition, ForgottenTopic};
use kafka_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, PartitionData,
};
use kafka_protocol::messages::{BrokerId, FetchRequest, FetchResponse, ProducerId, TopicName};
use kafka_protocol::protocol::StrBytes;
use tokio::time::{Instant, timeout_at};
use verbatim_net::server::{Reply, ReplyFuture, RequestContext};
use verbatim_protocol::error::ErrorCode;

use crate::access::Access;
use crate::acls::Operation;
use crate::errors::ApiError;
use crate::fetch::find::Finder;
use crate::fetch::memory::{self, Reservation};
use crate::fetch::poll::{FetchParams, FetchTarget, Parts, TopicRef, poll};
use crate::fetch::replica::{self, Replica};
use crate::fetch::rest::IdlePeriod;
use crate::fetch::sessions::{Changes, Key, Session, Turn};
use crate::fetch::{DIVERGING_FROM, IDS_FROM, Part, PartitionFetch};
use crate::host::{Caller, Host};
use crate::quotas::rates::Identity;
use crate::quotas::{Meters, Verdict};
use crate::throttle;

/// The first version that describes a follower by node id and registration.
const REPLICA_STATE_FROM: i16 = 15;
/// The epoch of a request that begins a session.
const FIRST_EPOCH: i32 = 0;
/// The epoch of a request without a session, which also ends the session that it names.
const NO_EPOCH: i32 = -1;
/// The time for which a fetch waits if the follower has learnt of a leader epoch before this host. After a refusal, it would not
/// fetch the partition for a second (`replica.fetch.backoff.ms`), and a mirror's later writes wait behind those of this partition.
const EPOCH_WAIT: Duration = Duration::from_millis(250);

/// Answers a request. The memory of the records stays reserved until the response has been written.
pub(super) fn admit(
    host: Arc<Host>,
    access: Access,
    context: RequestContext,
    request: FetchRequest,
) -> ReplyFuture {
    memory::held(async move {
        // Quotas do not apply to followers.
        let client = replica(&host, context.head.version, &request).is_none().then(|| Identity::of(&context));
        if let Some(cluster) = host.cluster.as_ref().filter(|_| client.is_none())
            && let Err(error) = access.replication()
            && cluster.is_first_denial()
        {
            tracing::error!(
                reason = error.text,
                "a follower may not replicate copies; if it is a broker, add its user to --super-users"
            );
        }
        let (response, reservation) = handle(&host, &access, context.head.version, client, &request).await;
        let mute = throttle::mute(response.throttle_time_ms);
        (Reply::Answer(response.into()).muted(mute), reservation)
    })
}

async fn handle(
    host: &Host,
    access: &Access,
    version: i16,
    client: Option<Identity<'_>>,
    request: &FetchRequest,
) -> (FetchResponse, Reservation) {
    let enough = enough(host, client, request);
    if matches!(request.session_epoch, FIRST_EPOCH | NO_EPOCH) {
        // A full request ends the previous session.
        host.connections.sessions.close(request.session_id);
        let begins = request.session_epoch == FIRST_EPOCH;
        return full(host, access, version, client, request, enough, begins).await;
    }
    let changes = changes(version, request);
    let is_unchanged = changes.asked.is_empty() && changes.forgotten.is_empty();
    let refused = |code, id| (refusal(code, id), host.connections.fetch_memory.take(0));
    let (turn, rest) =
        match host.connections.sessions.next(changes, Instant::now(), |session| session.rest.take()) {
            Ok(Some(next)) => next,
            // The session has no partitions left.
            Ok(None) => return full(host, access, version, client, request, enough, false).await,
            Err(code) => return refused(code, 0),
        };
    let idle = replica(host, version, request).filter(|_| is_unchanged && access.replication().is_ok());
    let response = async {
        if let (Some(rest), Some(replica)) = (rest, idle)
            && let Some(rest) = rest.wait(replica, enough).await
        {
            turn.with(|session| session.rest = Some(rest))?;
            return Ok((response(turn.id(), std::iter::empty()), host.connections.fetch_memory.take(0)));
        }
        let wanted = turn.with(|session| wanted_by(Caller { host, access }, version, request, session))?;
        incremental(host, &turn, &wanted, client, idle, enough).await
    };
    let response = tokio::select! {
        response = response => response,
        () = turn.overtaken() => Err(ErrorCode::InvalidFetchSessionEpoch),
    };
    response.unwrap_or_else(|code| refused(code, turn.id()))
}

/// Answers a request of a session with the partitions that have changed. `idle` is the follower if its request has no changes.
async fn incremental(
    host: &Host,
    turn: &Turn,
    wanted: &Arc<[FetchTarget]>,
    client: Option<Identity<'_>>,
    idle: Option<Replica>,
    enough: FetchParams<'_>,
) -> Result<(FetchResponse, Reservation), ErrorCode> {
    let rest = idle
        .zip(host.cluster.as_ref())
        .map(|(replica, cluster)| IdlePeriod::begin(replica, wanted, cluster.lag_max));
    let (parts, reservation, verdict) = read(host, client, wanted, enough).await;
    let Some(parts) = parts else { return Ok((throttled_response(turn.id(), verdict), reservation)) };
    let chosen = turn.choose(&parts)?;
    if rest.is_some() && !chosen.contains(&true) {
        turn.with(|session| session.rest = rest)?;
    }
    let chosen = wanted.iter().zip(parts).zip(chosen).filter(|(_, chosen)| *chosen);
    let response = response(turn.id(), chosen.map(|(part, _)| part));
    Ok((response.with_throttle_time_ms(verdict.wait_ms), reservation))
}

/// Answers a request for all partitions, regardless of changes.
async fn full(
    host: &Host,
    access: &Access,
    version: i16,
    client: Option<Identity<'_>>,
    request: &FetchRequest,
    enough: FetchParams<'_>,
    begins: bool,
) -> (FetchResponse, Reservation) {
    let wanted: Arc<[FetchTarget]> = wanted(host, access, version, request).into();
    let (parts, reservation, verdict) = read(host, client, &wanted, enough).await;
    let Some(parts) = parts else { return (throttled_response(0, verdict), reservation) };
    let id = if begins { begin(host, version, &wanted, &parts) } else { 0 };
    (response(id, wanted.iter().zip(parts)).with_throttle_time_ms(verdict.wait_ms), reservation)
}

/// Waits for records and reads them. Returns none if the client is over its quota.
async fn read(
    host: &Host,
    client: Option<Identity<'_>>,
    wanted: &Arc<[FetchTarget]>,
    enough: FetchParams<'_>,
) -> (Option<Parts>, Reservation, Verdict) {
    record(host, wanted, enough.until).await;
    let memory = &host.connections.fetch_memory;
    let (parts, reservation) = poll(memory, wanted, enough).await;
    let verdict = metered(host, client, &parts);
    if verdict.given { (Some(parts), reservation, verdict) } else { (None, memory.take(0), verdict) }
}

/// Returns the follower that sends the request, if a follower does. A standalone host has none.
fn replica(host: &Host, version: i16, request: &FetchRequest) -> Option<Replica> {
    host.cluster.as_ref()?;
    let state = &request.replica_state;
    let (node, broker_epoch) = if version >= REPLICA_STATE_FROM {
        (state.replica_id.0, state.replica_epoch)
    } else {
        (request.replica_id.0, -1)
    };
    (node >= 0).then_some(Replica { node, broker_epoch })
}

/// Records the positions of a follower. This may advance the high watermark of its partitions.
async fn record(host: &Host, wanted: &[FetchTarget], until: Instant) {
    let until = until.min(Instant::now() + EPOCH_WAIT);
    let mut due = std::collections::VecDeque::from_iter(wanted.iter().map(|one| (one, false)));
    while let Some((one, is_early)) = due.pop_front() {
        let (Ok(reader), Some(replica)) = (&one.reader, one.ask.replica) else { continue };
        if is_early && timeout_at(until, reader.reaches_epoch(one.ask.current_epoch)).await.is_err() {
            continue;
        }
        let recorded = replica::record(reader, replica, one.ask);
        if !is_early && recorded.as_ref().is_err_and(|error| error.code == ErrorCode::UnknownLeaderEpoch) {
            // The other partitions go first.
            due.push_back((one, true));
        } else if recorded == Ok(true) {
            let id = reader.id();
            // A host that is shutting down has nothing to advance.
            let _ = host.partitions.appender(id).update(move |worker| worker.advance(id)).await;
        }
    }
}

/// Counts the records towards the client's quota.
fn metered(host: &Host, client: Option<Identity<'_>>, parts: &Parts) -> Verdict {
    let Some(client) = client else { return Verdict { given: true, wait_ms: 0 } };
    let bytes: usize = parts.iter().flatten().map(|part| part.records.len()).sum();
    let quotas = &host.catalogue.snapshot().quotas;
    host.connections.meters.reads(quotas, client, u64::try_from(bytes).unwrap_or(u64::MAX))
}

/// Creates the response for a client that has to wait before it gets records.
fn throttled_response(session_id: i32, verdict: Verdict) -> FetchResponse {
    FetchResponse::default().with_session_id(session_id).with_throttle_time_ms(verdict.wait_ms)
}

fn enough<'a>(host: &'a Host, client: Option<Identity<'_>>, request: &FetchRequest) -> FetchParams<'a> {
    let limits = &host.config.limits;
    let max_bytes = usize::try_from(request.max_bytes).unwrap_or(0).min(limits.fetch_bytes_max);
    let readable = client.and_then(|client| Meters::readable(&host.catalogue.snapshot().quotas, client));
    let max_bytes =
        readable.map_or(max_bytes, |most| usize::try_from(most).unwrap_or(usize::MAX).min(max_bytes));
    let min_bytes = usize::try_from(request.min_bytes).unwrap_or(0).min(max_bytes.max(1));
    let wait_ms = u64::try_from(request.max_wait_ms).unwrap_or(0).min(limits.fetch_wait_ms_max);
    let until = Instant::now() + Duration::from_millis(wait_ms);
    FetchParams {
        max_bytes,
        min_bytes,
        until,
        stopping: &host.stopping,
        sizes: &host.partitions.segment_sizes,
    }
}

/// Returns the partitions that the request names.
fn wanted(host: &Host, access: &Access, version: i16, request: &FetchRequest) -> Vec<FetchTarget> {
    let committed = super::is_committed(request.isolation_level);
    let replica = replica(host, version, request);
    let mut finder = Finder::new(host.catalogue.snapshot(), &host.partitions);
    let mut seen = HashSet::new();
    let mut wanted = Vec::new();
    for asked in &request.topics {
        let topic = topic_ref(version, &asked.topic, asked.topic_id);
        let known = finder.topic(&topic).cloned();
        let may = check_access(access, replica, &topic, known.as_ref().map(|topic| topic.name.as_str()));
        wanted.extend(asked.partitions.iter().map(|part| {
            let again = known.as_ref().is_some_and(|topic| !seen.insert((topic.id, part.partition)));
            let allowed = if again { Err(named_repeatedly(part.partition)) } else { committed.clone() };
            let allowed = may.clone().and(allowed);
            FetchTarget {
                topic: topic.clone(),
                index: part.partition,
                ask: PartitionFetch { replica, ..ask(version, part, committed == Ok(true)) },
                reader: allowed.and_then(|_| finder.partition(&topic, part.partition)),
            }
        }));
    }
    wanted
}

/// Returns the partitions of a session. Looks up names of ids that were unknown so far.
fn wanted_by(
    Caller { host, access }: Caller<'_>,
    version: i16,
    request: &FetchRequest,
    session: &mut Session,
) -> Arc<[FetchTarget]> {
    let committed = super::is_committed(request.isolation_level);
    let replica = replica(host, version, request);
    let mut finder = Finder::new(host.catalogue.snapshot(), &host.partitions);
    let wanted = session.seen_mut().map(|seen| {
        let Key { topic, index } = &seen.key;
        if seen.name.is_none() {
            seen.name = finder.name(topic);
        }
        let name = seen.name.as_deref();
        let allowed = check_access(access, replica, topic, name).and_then(|()| committed.clone());
        let reader = allowed.and_then(|_| finder.known_partition(topic, name, *index));
        // Older versions cannot report a diverging epoch.
        let last_epoch = if version < DIVERGING_FROM { -1 } else { seen.ask.last_epoch };
        let ask =
            PartitionFetch { version, last_epoch, committed: committed == Ok(true), replica, ..seen.ask };
        FetchTarget { topic: topic.clone(), index: *index, ask, reader }
    });
    wanted.collect()
}

/// Checks whether the client may read a topic. The name of an unknown id is not known.
fn check_access(
    access: &Access,
    replica: Option<Replica>,
    topic: &TopicRef,
    known: Option<&str>,
) -> Result<(), ApiError> {
    // The position of a follower acknowledges writes.
    if replica.is_some() {
        return access.replication();
    }
    let name = match topic {
        TopicRef::Name(name) => Some(name.as_str()),
        TopicRef::Id(_) => known,
    };
    name.map_or(Ok(()), |name| access.topic(Operation::Read, name))
}

/// Begins a session based on the current response. Returns its id, or 0 if there are too many sessions.
fn begin(host: &Host, version: i16, wanted: &[FetchTarget], parts: &Parts) -> i32 {
    let size = wanted.iter().map(|one| Session::size_of(&one.topic)).sum();
    host.connections.sessions.open(size, Instant::now(), || {
        let mut session = Session::new(version >= IDS_FROM);
        let mut finder = Finder::new(host.catalogue.snapshot(), &host.partitions);
        let mut kept: Option<(&TopicRef, TopicRef)> = None;
        // Add unknown partitions last, in the order in which they are read.
        for absent in [false, true] {
            for (one, part) in wanted.iter().zip(parts).filter(|(one, _)| one.is_absent() == absent) {
                let topic = match &kept {
                    Some((same, topic)) if **same == one.topic => topic.clone(),
                    _ => kept.insert((&one.topic, copied(&one.topic))).1.clone(),
                };
                let name = finder.name(&topic);
                session.add(Key { topic, index: one.index }, one.ask, name, part);
            }
        }
        session
    })
}

fn changes(version: i16, request: &FetchRequest) -> Changes {
    let asked = request.topics.iter().flat_map(|asked| {
        let topic = copied(&topic_ref(version, &asked.topic, asked.topic_id));
        // Each request specifies its own isolation level.
        let one = move |part: &FetchPartition| {
            (Key { topic: topic.clone(), index: part.partition }, ask(version, part, false))
        };
        asked.partitions.iter().map(one)
    });
    let forgotten = request.forgotten_topics_data.iter().flat_map(|forgotten: &ForgottenTopic| {
        let topic = topic_ref(version, &forgotten.topic, forgotten.topic_id);
        forgotten.partitions.iter().map(move |index| Key { topic: topic.clone(), index: *index })
    });
    Changes {
        session_id: request.session_id,
        epoch: request.session_epoch,
        by_id: version >= IDS_FROM,
        asked: asked.collect(),
        forgotten: forgotten.collect(),
    }
}

fn topic_ref(version: i16, name: &TopicName, id: uuid::Uuid) -> TopicRef {
    if version >= IDS_FROM { TopicRef::Id(id) } else { TopicRef::Name(name.0.clone()) }
}

/// Copies a topic name. Names in a request are slices of its frame, which a session must not keep alive.
fn copied(topic: &TopicRef) -> TopicRef {
    match topic {
        TopicRef::Name(name) => TopicRef::Name(StrBytes::from_string(name.to_string())),
        TopicRef::Id(id) => TopicRef::Id(*id),
    }
}

/// Refuses repeated partitions, because a client could otherwise cause unlimited reads with one request.
fn named_repeatedly(partition: i32) -> ApiError {
    let text = format!("a request must not name a partition more than once, partition=`{partition}`");
    ApiError::new(ErrorCode::InvalidRequest, text)
}

fn ask(version: i16, part: &FetchPartition, committed: bool) -> PartitionFetch {
    PartitionFetch {
        version,
        current_epoch: part.current_leader_epoch,
        offset: part.fetch_offset,
        start: part.log_start_offset,
        last_epoch: part.last_fetched_epoch,
        max_bytes: usize::try_from(part.partition_max_bytes).unwrap_or(0),
        committed,
        replica: None,
    }
}

fn refusal(code: ErrorCode, session_id: i32) -> FetchResponse {
    FetchResponse::default().with_error_code(code.number()).with_session_id(session_id)
}

/// Creates the response. Consecutive partitions of a topic are grouped.
fn response<'a>(
    session_id: i32,
    parts: impl Iterator<Item = (&'a FetchTarget, Result<Part, ApiError>)>,
) -> FetchResponse {
    let mut topics: Vec<FetchableTopicResponse> = Vec::new();
    let mut last: Option<&TopicRef> = None;
    for (wanted, part) in parts {
        if last != Some(&wanted.topic) {
            last = Some(&wanted.topic);
            let topic = FetchableTopicResponse::default();
            topics.push(match &wanted.topic {
                TopicRef::Name(name) => topic.with_topic(TopicName(name.clone())),
                TopicRef::Id(id) => topic.with_topic_id(*id),
            });
        }
        if let Some(topic) = topics.last_mut() {
            topic.partitions.push(answered(wanted.index, part));
        }
    }
    FetchResponse::default().with_session_id(session_id).with_responses(topics)
}

fn answered(index: i32, part: Result<Part, ApiError>) -> PartitionData {
    let response =
        PartitionData::default().with_partition_index(index).with_preferred_read_replica(BrokerId(-1));
    match part {
        Ok(part) => {
            let diverging = part.diverging.map_or_else(EpochEndOffset::default, |response| {
                EpochEndOffset::default().with_epoch(response.epoch).with_end_offset(response.end)
            });
            let aborted = part.aborted.map(|list| list.into_iter().map(transaction).collect());
            response
                .with_high_watermark(part.view.high_watermark)
                .with_last_stable_offset(part.view.stable_offset)
                .with_log_start_offset(part.view.start)
                .with_diverging_epoch(diverging)
                .with_aborted_transactions(aborted)
                .with_records(Some(part.records))
        }
        Err(error) => response
            .with_error_code(error.code.number())
            .with_high_watermark(-1)
            .with_last_stable_offset(-1)
            .with_log_start_offset(-1)
            .with_aborted_transactions(None)
            .with_records(Some(bytes::Bytes::new())),
    }
}

fn transaction(aborted: verbatim_log::AbortedTransaction) -> AbortedTransaction {
    AbortedTransaction::default()
        .with_producer_id(ProducerId(aborted.producer_id))
        .with_first_offset(aborted.first_offset)
}
