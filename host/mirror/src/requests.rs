//! Builds the requests that change topics, and evaluates their responses.

use std::collections::BTreeMap;

use bytes::Bytes;
use verbatim_client::cluster::{Cluster, ClusterError, Partition, TopicSettings};
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::ApiKey;
use verbatim_protocol::error::{ErrorCode, describe};
use verbatim_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use verbatim_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use verbatim_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, CreateTopicsResponse, IncrementalAlterConfigsRequest,
    MetadataRequest, ProduceRequest, TopicName,
};
use verbatim_protocol::protocol::StrBytes;

use crate::configs::Change;

pub(crate) const TOPIC_RESOURCE: i8 = 2;
const SET: i8 = 0;
const DELETE: i8 = 1;
/// The timeouts that requests specify for changes of topics, and for the replication of records.
const TIMEOUT_MS: i32 = 30_000;
pub(crate) const REPLICATION_MS: i32 = 20_000;
/// The first version of Metadata that can forbid the creation of topics.
pub(crate) const METADATA_FROM: i16 = 4;
/// The code for a partition that a response omits: REQUEST_TIMED_OUT, which leaves the result open.
pub(crate) const NOT_ANSWERED: i16 = 7;

/// A partition with the cluster that has it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PartitionAt<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) partition: &'a Partition,
}
/// The errors whose cause can pass, although Kafka's clients do not retry them. The controller refuses an assignment while a
/// host with a replica accepts no partitions.
const MAY_PASS: [ErrorCode; 3] =
    [ErrorCode::UnknownServerError, ErrorCode::InvalidReplicaAssignment, ErrorCode::ReassignmentInProgress];

/// The reason why a request failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Denied {
    /// A retriable error.
    Passing(String),
    /// The target refused the request, with Kafka's error code and the message.
    Refused { code: i16, text: String },
    /// The target does not support the request.
    Unsupported(String),
}

impl std::fmt::Display for Denied {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Passing(text) | Self::Unsupported(text) => out.write_str(text),
            Self::Refused { code, text } if text.is_empty() => out.write_str(&describe(*code)),
            Self::Refused { code, text } => write!(out, "{}: {text}", describe(*code)),
        }
    }
}

impl Denied {
    pub(crate) fn is_unauthorized(&self) -> bool {
        matches!(self, Self::Refused { code, .. } if *code == ErrorCode::TopicAuthorizationFailed.number())
    }
}

impl From<ClusterError> for Denied {
    fn from(error: ClusterError) -> Self {
        match error {
            ClusterError::Refused { what, code } if !error_may_pass(code) => {
                Self::Refused { code, text: what }
            }
            ClusterError::Unsupported(error) => Self::Unsupported(error.to_string()),
            error => Self::Passing(error.cause()),
        }
    }
}

/// The configs and the number of replicas of a new topic, or `None` if a topic with its name exists.
pub(crate) type Created = Result<Option<(TopicSettings, i16)>, Denied>;

/// The error code and the message in a response.
pub(crate) type Verdict = (i16, Option<StrBytes>);

/// Describes a new topic. Without a number of replicas, the cluster decides.
pub(crate) fn topic<'a>(
    name: &str,
    partitions: i32,
    replicas: Option<i16>,
    configs: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> CreatableTopic {
    let config =
        |(name, value)| CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)));
    CreatableTopic::default()
        .with_name(TopicName(text(name)))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas.unwrap_or(-1))
        .with_configs(configs.into_iter().map(config).collect())
}

pub(crate) fn create_topics(topics: Vec<CreatableTopic>, only_check: bool) -> CreateTopicsRequest {
    CreateTopicsRequest::default()
        .with_timeout_ms(TIMEOUT_MS)
        .with_topics(topics)
        .with_validate_only(only_check)
}

/// Returns a result for each topic of a request, in order.
pub(crate) fn created(request: &CreateTopicsRequest, response: CreateTopicsResponse) -> Vec<Created> {
    let mut results: BTreeMap<_, _> =
        response.topics.into_iter().map(|topic| (topic.name.clone(), topic)).collect();
    let created = request.topics.iter().map(|new| {
        let topic = results.remove(&new.name).ok_or_else(incomplete)?;
        if topic.error_code == ErrorCode::TopicAlreadyExists.number() {
            return Ok(None);
        }
        judge((topic.error_code, topic.error_message))?;
        Ok(Some((TopicSettings::of_created(topic.configs.unwrap_or_default()), topic.replication_factor)))
    });
    created.collect()
}

pub(crate) fn create_partitions(name: &str, count: i32) -> CreatePartitionsRequest {
    let topic = CreatePartitionsTopic::default().with_name(TopicName(text(name))).with_count(count);
    CreatePartitionsRequest::default()
        .with_timeout_ms(TIMEOUT_MS)
        .with_topics(vec![topic.with_assignments(None)])
}

pub(crate) fn alter(name: &str, changes: &[Change]) -> IncrementalAlterConfigsRequest {
    let config = |(name, value): &Change| {
        AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.as_deref().map(text))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(name))
        .with_configs(changes.iter().map(config).collect());
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

/// Builds a request for the replicas of these topics.
pub(crate) fn metadata<'a>(topics: impl IntoIterator<Item = &'a str>) -> MetadataRequest {
    let topic = |name| MetadataRequestTopic::default().with_name(Some(TopicName(text(name))));
    let topics = topics.into_iter().map(topic).collect();
    MetadataRequest::default().with_allow_auto_topic_creation(false).with_topics(Some(topics))
}

/// Builds a request that waits for all in-sync replicas.
pub(crate) fn produce<'a>(batches: impl IntoIterator<Item = (&'a Partition, Bytes)>) -> ProduceRequest {
    let data = batches.into_iter().map(|(partition, batch)| {
        (partition, PartitionProduceData::default().with_index(partition.index).with_records(Some(batch)))
    });
    let topics = by_topic(data)
        .map(|(name, data)| TopicProduceData::default().with_name(name).with_partition_data(data));
    ProduceRequest::default().with_acks(-1).with_timeout_ms(REPLICATION_MS).with_topic_data(topics.collect())
}

/// Returns the last version of Produce in which such a request names its topics.
pub(crate) fn produce_version(connection: &Connection) -> Result<i16, ClientError> {
    connection.versions().highest(ApiKey::Produce, 3, 12)
}

/// Groups the parts of a request by their topics.
pub(crate) fn by_topic<'a, T>(
    parts: impl IntoIterator<Item = (&'a Partition, T)>,
) -> impl Iterator<Item = (TopicName, Vec<T>)> {
    let mut topics: BTreeMap<&str, Vec<T>> = BTreeMap::new();
    parts.into_iter().for_each(|(partition, part)| topics.entry(&partition.topic).or_default().push(part));
    topics.into_iter().map(|(name, parts)| (TopicName(text(name)), parts))
}

pub(crate) fn judge((code, message): Verdict) -> Result<(), Denied> {
    let text = message.map(|text| text.to_string()).unwrap_or_default();
    match code {
        0 => Ok(()),
        _ if error_may_pass(code) => Err(Denied::Passing(format!("{}: {text}", describe(code)))),
        _ => Err(Denied::Refused { code, text }),
    }
}

fn error_may_pass(code: i16) -> bool {
    ErrorCode::from_number(code).is_some_and(|known| known.is_retriable() || MAY_PASS.contains(&known))
}

pub(crate) fn incomplete() -> Denied {
    Denied::Passing("the response does not contain the requested resource".to_owned())
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
