//! Creates, describes, lists and deletes single topics at one broker.

use anyhow::Context as _;
use verbatim_net::client::Connection;
use verbatim_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use verbatim_protocol::messages::create_topics_response::CreatableTopicResult;
use verbatim_protocol::messages::delete_topics_request::DeleteTopicState;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::metadata_response::MetadataResponseTopic;
use verbatim_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest, MetadataRequest, TopicName};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::{ApiKey, ErrorCode};

use crate::connect::{self, check, is_host};

/// The time limit for the broker, as sent in requests.
const TIMEOUT_MS: i32 = 30_000;
/// The first version of DeleteTopics that describes topics by `DeleteTopicState`.
const DELETE_BY_STATE_FROM: i16 = 6;
/// The first version of Metadata with authorized operations, their value if they are omitted, and the bits of two.
const OPERATIONS_FROM: i16 = 8;
const OPERATIONS_OMITTED: i32 = i32::MIN;
const MAY_WRITE: i32 = 1 << 4;
const MAY_DELETE: i32 = 1 << 6;

/// Creates a topic with these numbers of partitions and replicas, or only checks that this is possible. -1 requests the default.
pub async fn create(
    broker: &Connection,
    name: &str,
    (partitions, replicas): (i32, i16),
    config: &[(String, String)],
    dry_run: bool,
) -> anyhow::Result<CreatableTopicResult> {
    let configs = config.iter().map(|(key, value)| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_string(key.clone()))
            .with_value(Some(StrBytes::from_string(value.clone())))
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas)
        .with_configs(configs.collect());
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(TIMEOUT_MS)
        .with_validate_only(dry_run);
    let response = broker.call(&request).await?;
    let made = response.topics.into_iter().next().context("the broker's response names no topic")?;
    let needs_host = config.iter().any(|(key, _)| key.starts_with("produce."));
    if needs_host && made.error_code == ErrorCode::InvalidConfig.number() && is_stock_broker(broker).await {
        anyhow::bail!(
            "only a Verbatim host can create this topic; use the address of one as --bootstrap-server"
        );
    }
    check(made.error_code, made.error_message.as_ref())?;
    Ok(made)
}

/// Returns the metadata of a topic, without creating it.
pub async fn metadata(broker: &Connection, name: &str) -> anyhow::Result<MetadataResponseTopic> {
    describe(broker, name, false).await
}

async fn describe(
    broker: &Connection,
    name: &str,
    with_operations: bool,
) -> anyhow::Result<MetadataResponseTopic> {
    let with_operations = with_operations && broker.version_of(ApiKey::Metadata)? >= OPERATIONS_FROM;
    let requested = MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![requested]))
        .with_allow_auto_topic_creation(false)
        .with_include_topic_authorized_operations(with_operations);
    let topic = broker
        .call(&request)
        .await?
        .topics
        .into_iter()
        .next()
        .context("the broker's response names no topic")?;
    if topic.error_code == ErrorCode::UnknownTopicOrPartition.number() {
        anyhow::bail!("the topic does not exist; `verbatim topic list` shows all topics, topic=`{name}`");
    }
    check(topic.error_code, None).with_context(|| format!("topic `{name}`"))?;
    Ok(topic)
}

/// Returns the names of all topics in order.
pub async fn list(broker: &Connection) -> anyhow::Result<Vec<String>> {
    let topics = connect::all_topics(broker).await?.topics;
    let mut names: Vec<String> =
        topics.into_iter().filter_map(|topic| Some(topic.name?.to_string())).collect();
    names.sort_unstable();
    Ok(names)
}

/// Returns the metadata of a topic, unless this user may not delete it. DeleteTopics itself cannot be validated.
#[doc(hidden)]
pub async fn check_deletion(broker: &Connection, name: &str) -> anyhow::Result<MetadataResponseTopic> {
    let topic = describe(broker, name, true).await?;
    anyhow::ensure!(
        allows(&topic, MAY_DELETE),
        "this user lacks Delete on the topic; a dry run cannot see whether it has Delete on the cluster instead, topic=`{name}`"
    );
    Ok(topic)
}

pub(crate) async fn may_write(broker: &Connection, name: &str) -> anyhow::Result<bool> {
    Ok(allows(&describe(broker, name, true).await?, MAY_WRITE))
}

/// Returns true unless the broker reports that this user lacks an operation.
fn allows(topic: &MetadataResponseTopic, operation: i32) -> bool {
    topic.topic_authorized_operations & (OPERATIONS_OMITTED | operation) != 0
}

/// Deletes a topic with its data.
pub async fn delete(broker: &Connection, name: &str) -> anyhow::Result<()> {
    let version = broker.version_of(ApiKey::DeleteTopics)?;
    let request = DeleteTopicsRequest::default().with_timeout_ms(TIMEOUT_MS);
    let request = if version >= DELETE_BY_STATE_FROM {
        request.with_topics(vec![DeleteTopicState::default().with_name(Some(topic_name(name)))])
    } else {
        request.with_topic_names(vec![topic_name(name)])
    };
    let response = broker.send(version, &request).await?;
    let deleted = response.responses.first().context("the broker's response names no topic")?;
    check(deleted.error_code, deleted.error_message.as_ref())
}

/// Returns true if the broker is known to be no host. Hosts name themselves as the controller.
async fn is_stock_broker(broker: &Connection) -> bool {
    match connect::brokers(broker).await {
        Ok(response) => matches!(is_host(broker, response.controller_id.0).await, Ok(Some(false))),
        Err(_) => false,
    }
}

pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}
