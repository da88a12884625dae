//! Produce, supported in v3 to v13 and advertised from v0, because librdkafka compresses only for brokers
//! that advertise v0.
//!
//! - The records of each partition are split into batches by length, checksummed, and queued on the
//!   partition's append thread in the order of the requests. A connection may have many requests in flight.
//!   The module decides which batches are accepted (the admission rules). Error codes, messages and batch
//!   indices (since v8) are returned per partition, so a request can succeed partially.
//! - Errors of the whole request: 21 for acks other than -1, 0 and 1; 3 for an unknown topic name; 100 for an
//!   unknown topic id (v13).
//! - Requests with acks = 0 have no response. If one fails, the connection is closed, as in Kafka.
//! - Tag 12486 on a partition entry (since v9) marks an exact write. An invalid tag is refused with 42. The
//!   response's tag contains log end, shown epoch, epoch of the last entry and first diverging offset, on
//!   success and on refusal. It is sent only if the request had a tag.
//! - Needs Write for the topic, and ClusterAction for the cluster if the topic is exact. Otherwise, the error is 29.
//! - The base offset is that of the first batch, or its original offset if the batch is a duplicate, or -1
//!   without batches. The log append time is returned for newly stamped batches only.
//! - After failures of the module (56), the throttle time doubles with each response up to the host's limit,
//!   and the host stops reading from the connection for that time (KIP-219). Clients over their quota
//!   ([`crate::quotas`]) are throttled in the same way, but their records are accepted. If both apply, the
//!   longer time is used.
//! - In a cluster, a request with acks = all waits for the in-sync replicas until its timeout, and then gets
//!   error 7. A standalone host has no followers to wait for. A batch above the segment size of a stock replica is 19.
//!
//! Not supported: transactional batches on normal topics, which the module refuses (53) because there is no
//! transaction coordinator; current leader and node endpoints (v10).

use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot;
use verbatim_contract::Request;
use verbatim_engine::watch::{MODE_KEY, client_name};
use verbatim_engine::{Incoming, RefusedRecord};
use verbatim_net::server::{Reply, ReplyFuture, RequestContext};
use verbatim_protocol::Response;
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::tag::{self, AnswerTag, RequestTag, TagError};

use super::submissions::Submissions;
use crate::access::Access;
use crate::acls::Operation;
use crate::catalogue::{PartitionId, Snapshot, Topic};
use crate::cluster::protection;
use crate::errors::ApiError;
use crate::host::Host;
use crate::partition::Reader;
use crate::partition::job::{Outcome, Refused, Submission};
use crate::quotas::rates::Identity;
use crate::throttle::{self, Client};

/// The first version that identifies topics by id.
const IDS_FROM: i16 = 13;

/// A partition's pending response.
enum Waiting {
    Ready(Outcome),
    Judged(oneshot::Receiver<Outcome>),
}

/// A topic's pending response.
struct TopicResponses {
    response: TopicProduceResponse,
    partitions: Vec<(i32, Waiting)>,
}

/// The fields that apply to all partitions of the request.
#[derive(Clone, Copy)]
struct Common<'a> {
    client: Client<'a>,
    acks: i16,
    /// The time limit for replication with acks=all.
    until: Instant,
    version: i16,
    transactional: bool,
    now_ms: i64,
}

/// Queues all parts of the request. The returned future waits for their results.
pub(super) async fn admit(
    host: &Arc<Host>,
    access: &Access,
    context: RequestContext,
    request: ProduceRequest,
) -> ReplyFuture {
    let name = context.head.client_id.as_ref().map(ToString::to_string).unwrap_or_default();
    let address = context.peer.ip();
    let common = Common {
        client: (address, &name),
        acks: request.acks,
        until: Instant::now() + Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)),
        version: context.head.version,
        transactional: request.transactional_id.is_some(),
        now_ms: now_ms(),
    };
    let snapshot = host.catalogue.snapshot();
    let bytes = records_bytes(&request);
    let mut submissions = Submissions::default();
    let prepare = |data| prepare_topic(host, access, &snapshot, common, data, &mut submissions);
    let topics = request.topic_data.into_iter().map(prepare).collect();
    submissions.submit(host).await;
    let host = Arc::clone(host);
    let acks = common.acks;
    Box::pin(async move {
        let (reply, failed_ms) = response(&host, (address, &name), acks, topics).await;
        let client = Identity::of(&context);
        let quotas = &host.catalogue.snapshot().quotas;
        let quota_ms = host.connections.meters.wrote(quotas, client, bytes);
        throttled(reply, failed_ms.max(quota_ms))
    })
}

/// Returns the total size of the records, which counts towards the client's quota.
fn records_bytes(request: &ProduceRequest) -> u64 {
    let parts = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let bytes: usize = parts.filter_map(|part| part.records.as_ref()).map(|records| records.len()).sum();
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

/// Sets the throttle time and stops reading from the connection for that time.
fn throttled(reply: Reply, wait_ms: i32) -> Reply {
    let reply = match reply {
        Reply::Answer(Response::Produce(response)) => {
            Reply::Answer(response.with_throttle_time_ms(wait_ms).into())
        }
        other => other,
    };
    reply.muted(throttle::mute(wait_ms))
}

fn prepare_topic(
    host: &Host,
    access: &Access,
    snapshot: &Snapshot,
    common: Common<'_>,
    data: TopicProduceData,
    submissions: &mut Submissions,
) -> TopicResponses {
    let found = if common.version >= IDS_FROM {
        snapshot
            .topic_by_id(data.topic_id)
            .ok_or_else(|| host.missing_id(access, Operation::Write, data.topic_id))
    } else {
        let missing = || {
            access
                .topic(Operation::Write, &data.name)
                .err()
                .unwrap_or_else(|| host.partitions.missing(&data.name))
        };
        snapshot.topic(&data.name).ok_or_else(missing)
    };
    let found = found.and_then(|topic| check_write(host, access, topic).map(|()| topic));
    let found = if matches!(common.acks, -1..=1) { found } else { Err(invalid_acks(common.acks)) };
    let mut partitions = Vec::with_capacity(data.partition_data.len());
    for part in data.partition_data {
        let index = part.index;
        let queued = match &found {
            Ok(topic) => prepare(host, topic, common, part, submissions),
            Err(error) => Err(error.clone()),
        };
        let waiting = queued.unwrap_or_else(|error| Waiting::Ready(Outcome::refused(error)));
        partitions.push((index, waiting));
    }
    let response = TopicProduceResponse::default().with_name(data.name).with_topic_id(data.topic_id);
    TopicResponses { response, partitions }
}

/// Checks whether the client may write to a topic of this host.
fn check_write(host: &Host, access: &Access, topic: &Topic) -> Result<(), ApiError> {
    // The ACL that protects a copy is meant for stock brokers.
    if host.cluster.is_none() || !access.may_without(&protection::of_copy(&topic.name)) {
        access.topic(Operation::Write, &topic.name)?;
    }
    if let Some(cluster) = &host.cluster {
        cluster.check_unsealed(topic)?;
    }
    if topic.config.exact { access.replication() } else { Ok(()) }
}

fn prepare(
    host: &Host,
    topic: &Topic,
    common: Common<'_>,
    part: PartitionProduceData,
    submissions: &mut Submissions,
) -> Result<Waiting, ApiError> {
    let reader = host.partitions.find_for_writing(topic, part.index)?;
    let tag = match tag::request_tag(&part) {
        Ok(tag) => tag,
        Err(error) => return Ok(Waiting::Ready(invalid_tag(topic, &reader, &error))),
    };
    if tag.is_some() {
        host.topics.mirrors.wrote(topic.id, common.client);
    }
    let records = part.records.unwrap_or_default();
    let (batches, framing) = Incoming::split(&records);
    let mut request = request(topic, common, framing, tag.as_ref());
    if tag.as_ref().is_some_and(|tag| follows_deleted_records(topic, &reader, tag)) {
        request.epoch_before = -1;
    }
    if let (Some(cluster), Some(leadership), Some(tag)) = (&host.cluster, reader.leadership(), &tag) {
        let epochs = tag.entries.iter().map(|entry| entry.epoch);
        let epochs = epochs.chain(batches.iter().map(|batch| batch.facts.header.leader_epoch));
        let highest = epochs.fold(tag.source_epoch, i32::max);
        cluster.check_source_epoch(topic.id, highest, leadership.epoch())?;
        if let Some(largest) = batches.iter().map(|batch| batch.bytes.len()).max() {
            host.partitions.segment_sizes.check(&reader, largest)?;
        }
    }
    let entries = tag.map_or_else(Vec::new, |tag| tag.entries);
    let id = PartitionId { topic: topic.id, index: u32::try_from(part.index).unwrap_or(0) };
    let (response, answered) = oneshot::channel();
    let (address, client_id) = common.client;
    let client = if topic.values.keys().any(|key| key.ends_with(MODE_KEY)) {
        client_name(client_id, address)
    } else {
        String::new()
    };
    submissions
        .push(topic, Submission { id, request, client, entries, batches, response, until: common.until });
    Ok(Waiting::Judged(answered))
}

/// Returns true if a write continues a log whose owner has deleted all records, and with them the epoch below its end. Unlike a
/// mirror, the writer cannot know this.
fn follows_deleted_records(topic: &Topic, reader: &Reader, tag: &RequestTag) -> bool {
    if topic.config.is_copy() || tag.truncate_to.is_some() {
        return false;
    }
    let view = reader.view();
    let is_plausible = view.epochs.last().is_some_and(|last| (0..=last.epoch).contains(&tag.epoch_before));
    view.start == view.end && view.end > 0 && view.end == tag.expected_end && is_plausible
}

/// Returns the refusal of an invalid tag. It contains the partition's position, as for a valid one.
fn invalid_tag(topic: &Topic, reader: &Reader, error: &TagError) -> Outcome {
    let view = reader.view();
    let stands = AnswerTag {
        end: view.end,
        shown_epoch: view.shown_epoch,
        last_epoch: view.epochs.last().map_or(-1, |entry| entry.epoch),
        diverged: None,
    };
    let error = ApiError::new(ErrorCode::InvalidRequest, format!("{error}, topic=`{}`", topic.name));
    Outcome { tag: Some(stands), ..Outcome::refused(error) }
}

fn request(
    topic: &Topic,
    common: Common<'_>,
    framing: verbatim_contract::Framing,
    tag: Option<&RequestTag>,
) -> Request {
    let recorded = topic.config.source_topic_id;
    let matches = |tag: &RequestTag| {
        let named = uuid::Uuid::from_bytes(tag.source_topic_id);
        recorded.is_nil() || named.is_nil() || named == recorded
    };
    Request {
        now_ms: common.now_ms,
        acks: common.acks,
        api_version: common.version,
        transactional: common.transactional,
        framing,
        has_tag: tag.is_some(),
        source_topic_matches: tag.is_none_or(matches),
        expected_end: tag.map_or(0, |tag| tag.expected_end),
        epoch_before: tag.map_or(-1, |tag| tag.epoch_before),
        source_start: tag.map_or(0, |tag| tag.source_start),
        source_end: tag.map_or(0, |tag| tag.source_end),
        source_epoch: tag.map_or(-1, |tag| tag.source_epoch),
        end_to: tag.and_then(|tag| tag.end_to),
        truncate_to: tag.and_then(|tag| tag.truncate_to),
    }
}

fn invalid_acks(acks: i16) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequiredAcks, format!("acks must be -1, 0 or 1, acks=`{acks}`"))
}

/// Returns the response and the throttle time after failures of the module.
async fn response(host: &Host, client: Client<'_>, acks: i16, topics: Vec<TopicResponses>) -> (Reply, i32) {
    let mut module_failed = false;
    let mut first_error = None;
    let mut responses = Vec::with_capacity(topics.len());
    for TopicResponses { response, partitions } in topics {
        let mut parts = Vec::with_capacity(partitions.len());
        for (index, waiting) in partitions {
            let outcome = match waiting {
                Waiting::Ready(outcome) => outcome,
                Waiting::Judged(answered) => answered
                    .await
                    .unwrap_or_else(|_| Outcome::refused(ApiError::storage("the host is shutting down"))),
            };
            module_failed |= outcome.failed;
            if let Err(refused) = &outcome.result {
                first_error.get_or_insert_with(|| refused.error.clone());
            }
            parts.push(partition_response(index, outcome));
        }
        responses.push(response.with_partition_responses(parts));
    }
    let wait_ms = host.connections.throttle.after(client, module_failed);
    let reply = match (acks, first_error) {
        (0, None) => Reply::Silent,
        (0, Some(error)) => Reply::Close { reason: format!("a Produce with acks=0 failed: {error}") },
        _ => Reply::Answer(ProduceResponse::default().with_responses(responses).into()),
    };
    (reply, wait_ms)
}

fn partition_response(index: i32, outcome: Outcome) -> PartitionProduceResponse {
    let response = PartitionProduceResponse::default().with_index(index);
    let mut response = match outcome.result {
        Ok(done) => response
            .with_base_offset(done.base_offset)
            .with_log_append_time_ms(done.log_append_time)
            .with_log_start_offset(done.start),
        Err(Refused { error, batch, records, .. }) => {
            let (code, text) = error.fields();
            let of_record = |record: &RefusedRecord| {
                record_error(record.offset_delta, Some(StrBytes::from_string(record.message.clone())))
            };
            let of_batch = |batch| record_error(i32::try_from(batch).unwrap_or(i32::MAX), text.clone());
            let errors = match records.is_empty() {
                true => batch.map(of_batch).into_iter().collect(),
                false => records.iter().map(of_record).collect(),
            };
            response
                .with_error_code(code)
                .with_base_offset(-1)
                .with_log_append_time_ms(-1)
                .with_log_start_offset(-1)
                .with_record_errors(errors)
                .with_error_message(text)
        }
    };
    if let Some(tag) = &outcome.tag {
        tag::set_answer_tag(&mut response, tag);
    }
    response
}

fn record_error(index: i32, text: Option<StrBytes>) -> BatchIndexAndErrorMessage {
    BatchIndexAndErrorMessage::default().with_batch_index(index).with_batch_index_error_message(text)
}
