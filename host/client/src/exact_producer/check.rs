//! Checks a target on every new connection before data is written to it.
//!
//! Metadata shows that the partition exists (without creating the topic), and DescribeConfigs that
//! `produce.at.offset` is true. The partitions of a [topic](topics) share these responses. In addition, each
//! partition receives a probe: a tagged Produce request without records that expects an impossible end. A
//! Verbatim host refuses it with error 1, and the tag of the response contains the state of the partition. The
//! probe changes nothing, not even the known position of the source. A broker that does not support the tag
//! receives no records that it could append.

mod topics;

use std::time::Instant;

use bytes::Bytes;
use uuid::Uuid;
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::api::{ApiKey, RequestBody};
use verbatim_protocol::error::{ErrorCode, describe};
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::produce_response::PartitionProduceResponse;
use verbatim_protocol::messages::{ProduceRequest, TopicName};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::tag::{AnswerTag, PRODUCE_VERSION_MIN, RequestTag, answer_tag, set_request_tag};

use super::ExactError;
use super::failure::{Class, TargetState, class};
use super::write::Target;
use crate::topic_ids::{self, IDS_FROM};
pub(super) use topics::Topics;

/// The result of a check.
#[derive(Debug)]
pub(super) enum Checked {
    Sound {
        topic_id: Uuid,
        found: TargetState,
    },
    /// A retriable error.
    Passing(String),
    Fatal(ExactError),
}

/// The host's response to one piece.
#[derive(Debug)]
pub(super) struct Verdict {
    pub(super) code: i16,
    pub(super) message: String,
    pub(super) tag: Option<AnswerTag>,
}

/// The reason why a check ended early.
enum Stop {
    Connection(ClientError),
    Checked(Checked),
}

impl From<ClientError> for Stop {
    fn from(error: ClientError) -> Self {
        Self::Connection(error)
    }
}

/// Returns the Produce version for exact writes on this connection, or `None` if the broker has no version
/// with tagged fields. Prefers topic ids, which reveal a re-created topic.
pub(super) fn produce_version(connection: &Connection) -> Option<i16> {
    let max = topic_ids::version_max(connection, ApiKey::Produce).min(IDS_FROM);
    connection.versions().highest(ApiKey::Produce, PRODUCE_VERSION_MIN, max).ok()
}

/// Checks a target. `topics` contains the responses that this connection has received so far.
///
/// # Errors
/// The connection failed. All other errors are part of the result.
pub(super) async fn target(
    connection: &Connection,
    topics: &Topics,
    target: &Target,
    timeout_ms: i32,
) -> Result<Checked, ClientError> {
    match sound(connection, topics, target, timeout_ms).await {
        Ok(checked) | Err(Stop::Checked(checked)) => Ok(checked),
        Err(Stop::Connection(error)) => Err(error),
    }
}

async fn sound(
    connection: &Connection,
    topics: &Topics,
    target: &Target,
    timeout_ms: i32,
) -> Result<Checked, Stop> {
    let version = produce_version(connection).ok_or_else(|| {
        not_exact(format!(
            "the broker has no Produce version from {PRODUCE_VERSION_MIN} on, its range is {:?}",
            connection.versions().range(ApiKey::Produce)
        ))
    })?;
    let begun = Instant::now();
    let mut topic = topics.exact(connection, target, None).await?;
    let mut found = probe(connection, target, version, topic.id, timeout_ms).await;
    if topic.at < begun && matches!(found, Err(Stop::Checked(Checked::Fatal(_)))) {
        // The topic may have been deleted or re-created since.
        topic = topics.exact(connection, target, Some(topic.at)).await?;
        found = probe(connection, target, version, topic.id, timeout_ms).await;
    }
    Ok(Checked::Sound { topic_id: topic.id, found: found? })
}

async fn probe(
    connection: &Connection,
    target: &Target,
    version: i16,
    topic_id: Uuid,
    timeout_ms: i32,
) -> Result<TargetState, Stop> {
    let tag = RequestTag {
        source_topic_id: target.source_topic_id,
        expected_end: i64::MAX,
        epoch_before: -1,
        source_start: 0,
        source_end: 0,
        source_epoch: 0,
        end_to: None,
        truncate_to: None,
        entries: Vec::new(),
    };
    let entry = entry(target.partition, &tag, None)?;
    let topic = topic(target, topic_id, version).with_partition_data(vec![entry]);
    let response = connection.send(version, &request(vec![topic], timeout_ms)).await?;
    let mut entries = response.responses.into_iter().flat_map(|topic| topic.partition_responses);
    let entry = entries.find(|entry| entry.index == target.partition);
    let entry = entry.ok_or_else(|| not_exact("a response without the partition".to_owned()))?;
    let verdict = verdict(&entry);
    match (class(verdict.code, &verdict.message, None), verdict.tag) {
        (Class::Position, Some(tag)) => Ok(TargetState::from(tag)),
        (Class::Passing, _) => Err(Stop::Checked(Checked::Passing(verdict.message))),
        (Class::Fatal(error), Some(_)) => Err(fatal(error)),
        // If a topic was deleted or is no longer exact, a Verbatim host answers without a tag.
        (Class::Fatal(error @ ExactError::UnknownPartition { .. }), None) => Err(fatal(error)),
        (Class::Fatal(error), None) if verdict.code == ErrorCode::TopicAuthorizationFailed.number() => {
            Err(fatal(error))
        }
        (_, tag) => {
            let with = if tag.is_some() { "with" } else { "without" };
            let said = describe(verdict.code);
            Err(not_exact(format!(
                "a tagged request was answered {said} {with} the tag: {}",
                verdict.message
            )))
        }
    }
}

/// Creates a Produce request with acks = all.
pub(super) fn request(topics: Vec<TopicProduceData>, timeout_ms: i32) -> ProduceRequest {
    ProduceRequest::default().with_acks(-1).with_timeout_ms(timeout_ms).with_topic_data(topics)
}

/// Creates a topic's part of a request for this version.
pub(super) fn topic(target: &Target, topic_id: Uuid, version: i16) -> TopicProduceData {
    if version >= IDS_FROM {
        return TopicProduceData::default().with_topic_id(topic_id);
    }
    TopicProduceData::default().with_name(name(target))
}

/// Creates a partition's part of a request.
///
/// # Errors
/// The tag cannot be encoded. This was already checked for queued pieces.
pub(super) fn entry(
    partition: i32,
    tag: &RequestTag,
    records: Option<Bytes>,
) -> Result<PartitionProduceData, ClientError> {
    let mut entry = PartitionProduceData::default().with_index(partition).with_records(records);
    set_request_tag(&mut entry, tag).map_err(|error| ClientError::Closed { reason: error.to_string() })?;
    Ok(entry)
}

/// Evaluates a partition's response. Ignores a tag that cannot be read.
pub(super) fn verdict(entry: &PartitionProduceResponse) -> Verdict {
    let said = entry.error_message.as_ref().filter(|text| !text.is_empty());
    let message = said.map_or_else(|| describe(entry.error_code), StrBytes::to_string);
    Verdict { code: entry.error_code, message, tag: answer_tag(entry).ok().flatten() }
}

async fn call<R: RequestBody>(connection: &Connection, request: &R) -> Result<R::Response, Stop> {
    match connection.call(request).await {
        Err(error @ ClientError::NoVersion { .. }) => Err(not_exact(error.to_string())),
        response => Ok(response?),
    }
}

fn refused(code: i16, message: impl FnOnce() -> String) -> Result<(), Stop> {
    if code == 0 {
        return Ok(());
    }
    let message = message();
    Err(match class(code, &message, None) {
        Class::Fatal(error) => fatal(error),
        Class::Passing => Stop::Checked(Checked::Passing(message)),
        Class::Position => fatal(ExactError::Refused { code, message }),
    })
}

fn name(target: &Target) -> TopicName {
    TopicName(StrBytes::from_string(target.topic.clone()))
}

fn not_exact(message: String) -> Stop {
    fatal(ExactError::NotExact { message })
}

fn missing(message: String) -> Stop {
    fatal(ExactError::UnknownPartition { message })
}

fn fatal(error: ExactError) -> Stop {
    Stop::Checked(Checked::Fatal(error))
}
