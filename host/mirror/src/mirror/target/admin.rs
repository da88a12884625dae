//! Administrative requests to the destination about topics, partitions and settings, with [the
//! tag](verbatim_wire::tag).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Mutex;
use uuid::Uuid;
use verbatim_wire::RequestBody;
use verbatim_wire::client::{ClientError, Connection};
use verbatim_wire::error::{ErrorCode, describe};
use verbatim_wire::in_cluster::set_source_replicas;
use verbatim_wire::messages::create_partitions_request::CreatePartitionsTopic;
use verbatim_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use verbatim_wire::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_wire::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
    TopicName,
};
use verbatim_wire::protocol::StrBytes;
use verbatim_wire::tag::Marked;
use verbatim_wire::topic_properties::{EXACT, SOURCE_TOPIC_ID};

use crate::cluster::{ClusterConfig, TopicSettings, id_text};
use crate::mirror::config::TargetConfig;
use crate::settings::Change;

const TOPIC_RESOURCE: i8 = 2;
const SET: i8 = 0;
const DELETE: i8 = 1;
/// The timeout that requests specify for the destination.
const TIMEOUT_MS: i32 = 30_000;

/// The reason why a request failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Denied {
    /// A retriable error.
    Passing(String),
    /// The destination refused the request, with Kafka's error code and the message.
    Refused { code: i16, text: String },
    /// The destination does not support the request.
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

/// A copy to create.
#[derive(Debug, Clone, Copy)]
pub(super) struct NewCopy<'a> {
    pub(super) name: &'a str,
    pub(super) partitions: i32,
    pub(super) source_id: Uuid,
    pub(super) source_replicas: Option<i16>,
    /// Properties in addition to those that make it a copy.
    pub(super) wanted: &'a TargetConfig,
    /// The number of replicas, unless the host decides.
    pub(super) replicas: Option<i16>,
}

/// A connection to the destination, opened on demand.
#[derive(Debug)]
pub(in crate::mirror) struct Admin {
    config: ClusterConfig,
    connection: Mutex<Option<Arc<Connection>>>,
    /// The number of the address that is tried first.
    first: AtomicUsize,
}

impl Admin {
    pub(in crate::mirror) fn new(config: ClusterConfig) -> Self {
        Self { config, connection: Mutex::new(None), first: AtomicUsize::new(0) }
    }

    /// Creates a copy, or only checks whether this is possible. Returns its settings and its number of replicas, or `None`
    /// if a topic with this name exists.
    pub(super) async fn create_topic(
        &self,
        new: NewCopy<'_>,
        only_check: bool,
    ) -> Result<Option<(TopicSettings, i16)>, Denied> {
        let NewCopy { name, partitions, source_id, source_replicas, wanted, replicas } = new;
        let config = |name: &str, value: &str| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        let own = [config(EXACT, "true"), config(SOURCE_TOPIC_ID, &id_text(source_id))];
        let configs = own.into_iter().chain(wanted.iter().map(|(name, value)| config(name, value))).collect();
        let mut topic = CreatableTopic::default()
            .with_name(TopicName(text(name)))
            .with_num_partitions(partitions)
            .with_replication_factor(replicas.unwrap_or(-1))
            .with_configs(configs);
        source_replicas.into_iter().for_each(|replicas| set_source_replicas(&mut topic, replicas));
        let request = CreateTopicsRequest::default()
            .with_timeout_ms(TIMEOUT_MS)
            .with_topics(vec![topic])
            .with_validate_only(only_check);
        let answer = self.call(&*self.connection().await?, &request, 2).await?;
        let topic = answer.topics.into_iter().next().ok_or_else(incomplete)?;
        if topic.error_code == ErrorCode::TopicAlreadyExists.number() {
            return Ok(None);
        }
        judge(topic.error_code, topic.error_message)?;
        Ok(Some((TopicSettings::of_created(topic.configs.unwrap_or_default()), topic.replication_factor)))
    }

    /// Increases a topic's number of partitions to `count`.
    pub(super) async fn create_partitions(&self, name: &str, count: i32) -> Result<(), Denied> {
        let topic = CreatePartitionsTopic::default().with_name(TopicName(text(name))).with_count(count);
        let mut request = CreatePartitionsRequest::default()
            .with_timeout_ms(TIMEOUT_MS)
            .with_topics(vec![topic.with_assignments(None)]);
        request.set_mark();
        let answer = self
            .call(&*self.host_of(name).await?, &request, CreatePartitionsRequest::MARK_VERSION_MIN)
            .await?;
        let result = answer.results.into_iter().next().ok_or_else(incomplete)?;
        judge(result.error_code, result.error_message)
    }

    /// Changes settings of a topic atomically.
    pub(super) async fn alter(&self, name: &str, changes: &[Change]) -> Result<(), Denied> {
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
        let mut request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        request.set_mark();
        let answer = self
            .call(&*self.host_of(name).await?, &request, IncrementalAlterConfigsRequest::MARK_VERSION_MIN)
            .await?;
        let result = answer.responses.into_iter().next().ok_or_else(incomplete)?;
        judge(result.error_code, result.error_message)
    }

    /// Returns a connection to a broker at which the topic is a copy. Any other one would apply the mirror's changes to a promoted
    /// topic, or remove the protection of a copy.
    async fn host_of(&self, name: &str) -> Result<Arc<Connection>, Denied> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(text(name))
            .with_configuration_keys(Some(vec![text(EXACT)]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        for _ in &self.config.bootstrap {
            let connection = self.connection().await?;
            let result = self.call(&connection, &request, 1).await?.results.pop().ok_or_else(incomplete)?;
            judge(result.error_code, result.error_message)?;
            if result
                .configs
                .iter()
                .any(|one| one.name.as_str() == EXACT && one.value.as_deref() == Some("true"))
            {
                return Ok(connection);
            }
            self.connection.lock().await.take();
            self.first.fetch_add(1, Ordering::Relaxed);
        }
        self.first.store(0, Ordering::Relaxed);
        Err(Denied::Passing(format!(
            "topic {name} is not changed, because it was promoted or its host is not running"
        )))
    }

    async fn call<R: RequestBody>(
        &self,
        connection: &Connection,
        request: &R,
        version_min: i16,
    ) -> Result<R::Response, Denied> {
        let version = connection.versions().highest(R::KEY, version_min, R::KEY.api().max);
        let version = version.map_err(|error| Denied::Unsupported(error.to_string()))?;
        match connection.send(version, request).await {
            Ok(answer) => Ok(answer),
            Err(error) => {
                self.connection.lock().await.take();
                Err(passing(&error))
            }
        }
    }

    async fn connection(&self) -> Result<Arc<Connection>, Denied> {
        let mut held = self.connection.lock().await;
        if let Some(connection) = held.as_ref() {
            return Ok(Arc::clone(connection));
        }
        let mut last = Denied::Passing("there is no bootstrap address".to_owned());
        let addresses = &self.config.bootstrap;
        for address in addresses.iter().cycle().skip(self.first.load(Ordering::Relaxed)).take(addresses.len())
        {
            match Connection::connect(address.as_str(), self.config.client.clone()).await {
                Ok(connection) => {
                    let connection = Arc::new(connection);
                    *held = Some(Arc::clone(&connection));
                    return Ok(connection);
                }
                Err(error) => last = Denied::Passing(format!("{address}: {error}")),
            }
        }
        Err(last)
    }
}

fn judge(code: i16, message: Option<StrBytes>) -> Result<(), Denied> {
    let text = message.map(|text| text.to_string()).unwrap_or_default();
    match ErrorCode::from_number(code) {
        Some(ErrorCode::None) => Ok(()),
        Some(known) if known.is_retriable() && known != ErrorCode::UnknownTopicOrPartition => {
            Err(Denied::Passing(format!("{}: {text}", describe(code))))
        }
        _ => Err(Denied::Refused { code, text }),
    }
}

fn passing(error: &ClientError) -> Denied {
    Denied::Passing(error.to_string())
}

fn incomplete() -> Denied {
    Denied::Passing("the answer does not contain the requested resource".to_owned())
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
