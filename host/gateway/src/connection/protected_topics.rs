//! Takes the topics that no client may change or create out of a request, and gives their results. The others are not affected.

use std::collections::BTreeMap;

use uuid::Uuid;
use verbatim_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use verbatim_protocol::messages::create_topics_response::CreatableTopicResult;
use verbatim_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use verbatim_protocol::messages::delete_topics_response::DeletableTopicResult;
use verbatim_protocol::messages::metadata_response::MetadataResponseTopic;
use verbatim_protocol::messages::{
    AlterConfigsResponse, CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest,
    CreateTopicsResponse, DeleteRecordsRequest, DeleteRecordsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse, IncrementalAlterConfigsResponse, MetadataRequest, MetadataResponse, TopicName,
    alter_configs_response, incremental_alter_configs_response,
};
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::{ApiKey, ErrorCode, Request, Response};

use crate::messages::items::TOPIC;

/// The APIs that can create a topic, and those beside Produce that can change its records or how they are kept.
pub(crate) const CREATING: [ApiKey; 2] = [ApiKey::Metadata, ApiKey::CreateTopics];
pub(crate) const CHANGING: [ApiKey; 6] = [
    ApiKey::CreateTopics,
    ApiKey::DeleteTopics,
    ApiKey::DeleteRecords,
    ApiKey::CreatePartitions,
    ApiKey::AlterConfigs,
    ApiKey::IncrementalAlterConfigs,
];
const OWN: &str = "this topic has the rules and the route of the gateways; change it directly at the cluster";
/// The message that a broker gives.
const DENIED: &str = "Authorization failed.";
const REFUSED: i16 = ErrorCode::TopicAuthorizationFailed.number();
const POLICY_VIOLATION: i16 = 44;

pub(crate) struct Protected {
    /// The id of the topic of the gateways.
    pub(crate) own_id: Uuid,
    /// The missing topics that must not be created, each with the reason, unless the client may not know of it.
    pub(crate) elsewhere: BTreeMap<String, Option<String>>,
}

/// An error code with its message.
type Refusal = (i16, StrBytes);

impl Protected {
    fn against_creation(&self, topic: &str) -> Option<Refusal> {
        match topic {
            GATEWAYS_TOPIC => Some((REFUSED, OWN.into())),
            _ => Some(
                self.elsewhere
                    .get(topic)?
                    .clone()
                    .map_or((REFUSED, DENIED.into()), |reason| (POLICY_VIOLATION, reason.into())),
            ),
        }
    }

    fn against_deletion(&self, name: Option<&TopicName>, id: Uuid) -> Option<Refusal> {
        against_change(if !id.is_nil() && id == self.own_id { GATEWAYS_TOPIC } else { name? })
    }
}

fn against_change(topic: &str) -> Option<Refusal> {
    (topic == GATEWAYS_TOPIC).then(|| (REFUSED, OWN.into()))
}

/// Returns the topics that a request creates if they are missing.
pub(crate) fn created(request: &Request) -> Box<dyn Iterator<Item = &str> + '_> {
    match request {
        Request::CreateTopics(request) => Box::new(request.topics.iter().map(|topic| topic.name.as_str())),
        Request::Metadata(request) if request.allow_auto_topic_creation => {
            Box::new(request.topics.iter().flatten().filter_map(|topic| Some(topic.name.as_ref()?.as_str())))
        }
        _ => Box::new(std::iter::empty()),
    }
}

/// Returns a response with only the results of the removed topics, or `None` if the request is unchanged.
pub(crate) fn take(request: &mut Request, protected: &Protected) -> Option<Response> {
    // The two APIs for configs have the same fields, but types of their own.
    macro_rules! of_configs {
        ($request:ident, $module:ident, $response:ident) => {{
            let taken = refused(&mut $request.resources, |one| {
                against_change((one.resource_type == TOPIC).then_some(&one.resource_name)?)
            });
            let results = taken.map(|(one, (code, text))| {
                $module::AlterConfigsResourceResponse::default()
                    .with_resource_type(TOPIC)
                    .with_resource_name(one.resource_name)
                    .with_error_code(code)
                    .with_error_message(Some(text))
            });
            some(results).map(|results| $response::default().with_responses(results).into())
        }};
    }
    match request {
        Request::Metadata(request) => of_metadata(request, protected),
        Request::CreateTopics(request) => of_creation(request, protected),
        Request::DeleteTopics(request) => of_deletion(request, protected),
        Request::DeleteRecords(request) => of_records(request),
        Request::CreatePartitions(request) => of_partitions(request),
        Request::AlterConfigs(request) => of_configs!(request, alter_configs_response, AlterConfigsResponse),
        Request::IncrementalAlterConfigs(request) => {
            of_configs!(request, incremental_alter_configs_response, IncrementalAlterConfigsResponse)
        }
        _ => None,
    }
}

/// Returns true if a request that cannot be decoded has this name, after its length in either notation.
pub(crate) fn may_name(frame: &[u8], name: &str) -> bool {
    let is_length = |byte: u8| [name.len(), name.len() + 1].contains(&byte.into()) || name.len() >= 0x7f;
    let mut parts = frame.windows(name.len() + 1).filter_map(<[u8]>::split_first);
    parts.any(|(length, text)| text == name.as_bytes() && is_length(*length))
}

/// Answers as a broker without `auto.create.topics.enable` does.
fn of_metadata(request: &mut MetadataRequest, protected: &Protected) -> Option<Response> {
    let has_stayed = |name: &TopicName| protected.elsewhere.contains_key(name.as_str());
    let stayed = request.topics.as_mut()?.extract_if(.., |topic| topic.name.as_ref().is_some_and(has_stayed));
    let results = stayed.map(|topic| {
        let reason = topic.name.as_ref().and_then(|name| protected.elsewhere.get(name.as_str())?.as_ref());
        let code = reason.map_or(REFUSED, |_| ErrorCode::UnknownTopicOrPartition.number());
        MetadataResponseTopic::default().with_name(topic.name).with_error_code(code)
    });
    Some(MetadataResponse::default().with_topics(some(results)?).into())
}

fn of_creation(request: &mut CreateTopicsRequest, protected: &Protected) -> Option<Response> {
    let taken = refused(&mut request.topics, |topic| protected.against_creation(&topic.name));
    let results = taken.map(|(topic, (code, text))| {
        CreatableTopicResult::default()
            .with_name(topic.name)
            .with_error_code(code)
            .with_error_message(Some(text))
    });
    Some(CreateTopicsResponse::default().with_topics(some(results)?).into())
}

fn of_deletion(request: &mut DeleteTopicsRequest, protected: &Protected) -> Option<Response> {
    let by_name = refused(&mut request.topic_names, |name| against_change(name))
        .map(|(name, refusal)| (Some(name), Uuid::nil(), refusal));
    let others =
        refused(&mut request.topics, |topic| protected.against_deletion(topic.name.as_ref(), topic.topic_id))
            .map(|(topic, refusal)| (topic.name, topic.topic_id, refusal));
    let results = by_name.chain(others).map(|(name, id, (code, text))| {
        DeletableTopicResult::default()
            .with_name(name)
            .with_topic_id(id)
            .with_error_code(code)
            .with_error_message(Some(text))
    });
    Some(DeleteTopicsResponse::default().with_responses(some(results)?).into())
}

fn of_records(request: &mut DeleteRecordsRequest) -> Option<Response> {
    let taken = refused(&mut request.topics, |topic| against_change(&topic.name));
    let results = taken.map(|(topic, (code, _))| {
        let partitions = topic.partitions.iter().map(|one| {
            DeleteRecordsPartitionResult::default()
                .with_partition_index(one.partition_index)
                .with_low_watermark(-1)
                .with_error_code(code)
        });
        DeleteRecordsTopicResult::default().with_partitions(partitions.collect()).with_name(topic.name)
    });
    Some(DeleteRecordsResponse::default().with_topics(some(results)?).into())
}

fn of_partitions(request: &mut CreatePartitionsRequest) -> Option<Response> {
    let taken = refused(&mut request.topics, |topic| against_change(&topic.name));
    let results = taken.map(|(topic, (code, text))| {
        CreatePartitionsTopicResult::default()
            .with_name(topic.name)
            .with_error_code(code)
            .with_error_message(Some(text))
    });
    Some(CreatePartitionsResponse::default().with_results(some(results)?).into())
}

/// Removes the items that have a refusal, and returns both.
fn refused<T>(
    items: &mut Vec<T>,
    refusal: impl Fn(&T) -> Option<Refusal>,
) -> std::vec::IntoIter<(T, Refusal)> {
    let mut refusals = Vec::new();
    let taken =
        Vec::from_iter(items.extract_if(.., |item| refusal(item).map(|one| refusals.push(one)).is_some()));
    Vec::from_iter(taken.into_iter().zip(refusals)).into_iter()
}

fn some<T>(results: impl Iterator<Item = T>) -> Option<Vec<T>> {
    Some(Vec::from_iter(results)).filter(|results| !results.is_empty())
}
