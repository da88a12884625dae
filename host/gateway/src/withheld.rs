//! Takes the topics that no client may change or create out of a request, and gives their results. The others are not affected.

use std::collections::BTreeSet;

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
pub(crate) const STAYED: &str =
    "the topic has stayed at the cluster that the gateways have left, so they do not create it a second time";
pub(crate) const STAYED_REMEDY: &str = "Move it with `verbatim migrate`, or let its applications use the former cluster. For a new topic with its name, create that directly at the cluster.";
const OWN: &str = "this topic has the rules and the route of the gateways; change it directly at the cluster";
const REFUSED: i16 = ErrorCode::TopicAuthorizationFailed.number();
const POLICY_VIOLATION: i16 = 44;
pub(crate) const TOPIC: i8 = 2;

pub(crate) struct Protected<'a> {
    /// The id of the topic of the gateways.
    pub(crate) own_id: Uuid,
    pub(crate) stayed: &'a BTreeSet<String>,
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
pub(crate) fn take(request: &mut Request, protected: &Protected<'_>) -> Option<Response> {
    // The two APIs for configs have the same fields, but types of their own.
    macro_rules! of_configs {
        ($request:ident, $module:ident, $response:ident) => {{
            let own = $request
                .resources
                .extract_if(.., |one| one.resource_type == TOPIC && is_own(&one.resource_name));
            let results = own.map(|one| {
                $module::AlterConfigsResourceResponse::default()
                    .with_resource_type(TOPIC)
                    .with_resource_name(one.resource_name)
                    .with_error_code(REFUSED)
                    .with_error_message(Some(OWN.into()))
            });
            some(results).map(|results| $response::default().with_responses(results).into())
        }};
    }
    match request {
        Request::Metadata(request) => of_metadata(request, protected),
        Request::CreateTopics(request) => of_creation(request, protected),
        Request::DeleteTopics(request) => of_deletion(request, protected.own_id),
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
fn of_metadata(request: &mut MetadataRequest, protected: &Protected<'_>) -> Option<Response> {
    let has_stayed = |name: &TopicName| protected.stayed.contains(name.as_str());
    let stayed = request.topics.as_mut()?.extract_if(.., |topic| topic.name.as_ref().is_some_and(has_stayed));
    let results = stayed.map(|topic| {
        MetadataResponseTopic::default()
            .with_name(topic.name)
            .with_error_code(ErrorCode::UnknownTopicOrPartition.number())
    });
    Some(MetadataResponse::default().with_topics(some(results)?).into())
}

fn of_creation(request: &mut CreateTopicsRequest, protected: &Protected<'_>) -> Option<Response> {
    let taken = request
        .topics
        .extract_if(.., |topic| is_own(&topic.name) || protected.stayed.contains(topic.name.as_str()));
    let results = taken.map(|topic| {
        let (code, text) = match is_own(&topic.name) {
            true => (REFUSED, OWN.into()),
            false => (POLICY_VIOLATION, format!("{}: {STAYED}. {STAYED_REMEDY}", *topic.name).into()),
        };
        CreatableTopicResult::default()
            .with_name(topic.name)
            .with_error_code(code)
            .with_error_message(Some(text))
    });
    Some(CreateTopicsResponse::default().with_topics(some(results)?).into())
}

fn of_deletion(request: &mut DeleteTopicsRequest, own_id: Uuid) -> Option<Response> {
    let by_name =
        request.topic_names.extract_if(.., |name| is_own(name)).map(|name| (Some(name), Uuid::nil()));
    let others = request.topics.extract_if(.., |topic| {
        topic.name.as_ref().is_some_and(|name| is_own(name)) || !own_id.is_nil() && topic.topic_id == own_id
    });
    let results = by_name.chain(others.map(|topic| (topic.name, topic.topic_id))).map(|(name, id)| {
        DeletableTopicResult::default()
            .with_name(name)
            .with_topic_id(id)
            .with_error_code(REFUSED)
            .with_error_message(Some(OWN.into()))
    });
    Some(DeleteTopicsResponse::default().with_responses(some(results)?).into())
}

fn of_records(request: &mut DeleteRecordsRequest) -> Option<Response> {
    let results = request.topics.extract_if(.., |topic| is_own(&topic.name)).map(|topic| {
        let partitions = topic.partitions.iter().map(|one| {
            DeleteRecordsPartitionResult::default()
                .with_partition_index(one.partition_index)
                .with_low_watermark(-1)
                .with_error_code(REFUSED)
        });
        DeleteRecordsTopicResult::default().with_partitions(partitions.collect()).with_name(topic.name)
    });
    Some(DeleteRecordsResponse::default().with_topics(some(results)?).into())
}

fn of_partitions(request: &mut CreatePartitionsRequest) -> Option<Response> {
    let results = request.topics.extract_if(.., |topic| is_own(&topic.name)).map(|topic| {
        CreatePartitionsTopicResult::default()
            .with_name(topic.name)
            .with_error_code(REFUSED)
            .with_error_message(Some(OWN.into()))
    });
    Some(CreatePartitionsResponse::default().with_results(some(results)?).into())
}

fn is_own(name: &StrBytes) -> bool {
    name.as_str() == GATEWAYS_TOPIC
}

fn some<T>(results: impl Iterator<Item = T>) -> Option<Vec<T>> {
    Some(Vec::from_iter(results)).filter(|results| !results.is_empty())
}
