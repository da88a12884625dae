//! CreateTopics, v2 to v7.
//!
//! - The number of partitions is -1 for `num.partitions`, or 1 up to the host's limit (37). The replication
//!   factor is -1 or 1 (38); in a cluster, it is the number of a copy's replicas on stock brokers. Names
//!   follow Kafka's rule (17). An existing name is 36. A name that occurs several times is answered once,
//!   with 42. A request for more than 10,000 partitions in total is 44, as in Kafka.
//! - In a cluster, the host creates only copies, and passes other topics on to the controller.
//! - Configs are checked individually and in combination. A refusal is 40, INVALID_CONFIG, with key, value
//!   and expectation. `produce.at.offset=true` creates an exact topic. A `produce.module` that is not loaded
//!   is 40. On a normal topic, `compression.type` must be `producer`.
//! - A module key is accepted if the host has that module and the module accepts the value. See
//!   [`crate::catalogue::module_keys`].
//! - Needs Create for the cluster or the topic. Otherwise, the error is 29. Clients without DescribeConfigs for the
//!   topic do not see its configs, and `topic_config_error_code` is 29.
//! - `validate_only` returns the same response without creating anything.
//! - Since v5, the response contains all configs of a topic with their sources. If this would exceed the
//!   size limit, the configs of the last topics are replaced by error 10 (`topic_config_error_code`).
//!
//! Not supported: manual replica assignments, which are refused with 39; the timeout, which is ignored.

use std::sync::Arc;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};
use verbatim_net::server::{Reply, ReplyFuture};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::in_cluster::source_replicas;

use super::names::{self, Repeated};
use super::size::Size;
use super::{auto_create, configs};
use crate::access::Access;
use crate::acls::{Operation, Resource};
use crate::catalogue::Topic;
use crate::catalogue::values::Values;
use crate::errors::{self, ApiError};
use crate::host::Host;
use crate::topics::NewTopic;

/// The maximum number of partitions per request, as Kafka's `MAX_PARTITIONS_PER_BATCH`.
const PARTITIONS_MAX: u64 = 10_000;
/// The first version whose response contains configs.
const PROPERTIES_FROM: i16 = 5;

/// A new topic and its number of replicas.
type Created = Result<(Topic, usize), ApiError>;
/// The result for each topic.
type Made = Vec<(TopicName, Created)>;

/// Creates the topics immediately, in the order of the requests. The descriptions in the response are created
/// when it can be sent.
pub(super) async fn admit(
    host: Arc<Host>,
    access: Access,
    version: i16,
    request: CreateTopicsRequest,
) -> ReplyFuture {
    let creating = Arc::clone(&host);
    let creator = access.clone();
    let made = super::finished(async move { create_all(&creating, &creator, request).await }).await;
    Box::pin(async move {
        made.map_or_else(|close| close, |made| Reply::Answer(response(&host, &access, version, made).into()))
    })
}

async fn create_all(host: &Host, access: &Access, request: CreateTopicsRequest) -> Made {
    let key = |topic: &CreatableTopic| topic.name.clone();
    let repeated = Repeated::count(request.topics.iter().map(key));
    let few = check_partition_total(host, &request.topics);
    let mut checked = Vec::new();
    let mut new = Vec::new();
    for topic in names::once(request.topics, key) {
        let name = topic.name.clone();
        let allowed = repeated.check(&name, "topic");
        let allowed = allowed.and_then(|()| auto_create::check_access(access, &name)).and(few.clone());
        // In a cluster, this host creates a copy and its ACL with its own permissions.
        let allowed = allowed.and_then(|()| {
            host.cluster.as_ref().map_or(Ok(()), |_| access.cluster(Operation::ClusterAction))
        });
        let topic = match allowed {
            Ok(()) => new_topic(host, topic).await,
            Err(error) => Err(error),
        };
        checked.push((name, topic.as_ref().map(|topic| topic.replicas).map_err(Clone::clone)));
        new.extend(topic);
    }
    let mut created = host.topics.create_all(new, request.validate_only).await.into_iter();
    let mut next = |replicas| Ok((created.next().ok_or_else(|| ApiError::storage("no result"))??, replicas));
    checked.into_iter().map(|(name, replicas)| (name, replicas.and_then(&mut next))).collect()
}

/// Checks the total number of partitions. Topics with an invalid number are refused individually.
fn check_partition_total(host: &Host, topics: &[CreatableTopic]) -> Result<(), ApiError> {
    let counts = topics.iter().filter_map(|topic| host.topics.partition_count(topic.num_partitions).ok());
    let total = counts.map(u64::from).fold(0, u64::saturating_add);
    if total <= PARTITIONS_MAX {
        return Ok(());
    }
    let text = format!(
        "a request must not create more than {PARTITIONS_MAX} partitions in total, partitions=`{total}`: create fewer topics per request"
    );
    Err(ApiError::policy(text))
}

async fn new_topic(host: &Host, asked: CreatableTopic) -> Result<NewTopic, ApiError> {
    if !asked.assignments.is_empty() {
        let text = format!(
            "replica assignments are not supported with a single node, topic=`{}`",
            asked.name.as_str()
        );
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
    }
    if host.cluster.is_none() && !matches!(asked.replication_factor, -1 | 1) {
        let text = format!(
            "replication_factor must be -1 or 1 on a host that has not joined a cluster, replication_factor=`{}`",
            asked.replication_factor
        );
        return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, text));
    }
    let replicas = match &host.cluster {
        Some(cluster) => cluster.replicas(asked.replication_factor, source_replicas(&asked)).await?,
        None => 1,
    };
    let mut values = Values::new();
    for config in asked.configs {
        let name = config.name.to_string();
        let Some(value) = config.value else {
            return Err(ApiError::config(format!("topic config {name} must have a value")));
        };
        if values.insert(name.clone(), value.trim().to_owned()).is_some() {
            return Err(ApiError::config(format!("a topic config must not be given twice, name=`{name}`")));
        }
    }
    Ok(NewTopic { name: asked.name.to_string(), partitions: asked.num_partitions, replicas, values })
}

fn response(host: &Host, access: &Access, version: i16, made: Made) -> CreateTopicsResponse {
    let mut size = Size::new(host);
    let topics = made.into_iter().map(|(name, made)| {
        if made.is_ok() && !access.may(Operation::DescribeConfigs, Resource::Topic, &name) {
            return without_properties(one(name, made));
        }
        let topic = made.as_ref().ok().filter(|_| version >= PROPERTIES_FROM);
        let properties = topic.map_or(Some(Vec::new()), |(topic, _)| properties(topic, &mut size));
        let code = if properties.is_some() { ErrorCode::None } else { ErrorCode::MessageTooLarge };
        one(name, made)
            .with_configs(Some(properties.unwrap_or_default()))
            .with_topic_config_error_code(code.number())
    });
    CreateTopicsResponse::default().with_topics(topics.collect())
}

/// Hides what only clients with the permission DescribeConfigs may see.
fn without_properties(created: CreatableTopicResult) -> CreatableTopicResult {
    created
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_topic_config_error_code(ErrorCode::TopicAuthorizationFailed.number())
}

/// Returns all configs of a topic, or `None` if they exceed the size limit.
fn properties(topic: &Topic, size: &mut Size) -> Option<Vec<CreatableTopicConfigs>> {
    let shown = configs::topic_rows(&topic.values).map(|row| {
        size.add(1, row.text_bytes()).ok()?;
        let shown = CreatableTopicConfigs::default().with_name(row.name).with_value(row.value);
        Some(shown.with_config_source(row.source).with_read_only(false))
    });
    shown.collect()
}

fn one(name: TopicName, made: Created) -> CreatableTopicResult {
    let (code, text) = errors::fields(&made);
    let response =
        CreatableTopicResult::default().with_name(name).with_error_code(code).with_error_message(text);
    let Ok((topic, replicas)) = made else {
        return response.with_num_partitions(-1).with_replication_factor(-1);
    };
    response
        .with_topic_id(topic.id)
        .with_num_partitions(i32::try_from(topic.partitions).unwrap_or(i32::MAX))
        .with_replication_factor(i16::try_from(replicas).unwrap_or(i16::MAX))
}
