//! Administrative requests to the destination about topics, partitions and settings, with [the
//! tag](verbatim_wire::tag).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::timeout;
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
/// The time after which the next host is asked about a topic.
const DESCRIPTION_MAX: Duration = Duration::from_secs(8);
/// The errors whose cause can pass, although Kafka's clients do not retry them. The controller refuses an assignment while a
/// host with a replica accepts no partitions.
const MAY_PASS: [ErrorCode; 3] =
    [ErrorCode::UnknownServerError, ErrorCode::InvalidReplicaAssignment, ErrorCode::ReassignmentInProgress];

/// The reason why a request failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::mirror) enum Denied {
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

/// The settings and the number of replicas of a new copy, or `None` if a topic with its name exists.
pub(super) type Created = Result<Option<(TopicSettings, i16)>, Denied>;

/// The error code and the message in an answer.
type Verdict = (i16, Option<StrBytes>);

/// A connection to the destination, opened on demand. After a temporary failure, the next address is used.
#[derive(Debug)]
pub(in crate::mirror) struct Admin {
    config: ClusterConfig,
    connection: Mutex<Option<Arc<Open>>>,
    /// The number of the address that is tried first.
    first: AtomicUsize,
}

#[derive(Debug)]
struct Open {
    connection: Connection,
    /// The number of its address.
    address: usize,
}

impl NewCopy<'_> {
    fn creatable(&self) -> CreatableTopic {
        let config = |name: &str, value: &str| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        let own = [config(EXACT, "true"), config(SOURCE_TOPIC_ID, &id_text(self.source_id))];
        let wanted = self.wanted.iter().map(|(name, value)| config(name, value));
        let mut topic = CreatableTopic::default()
            .with_name(TopicName(text(self.name)))
            .with_num_partitions(self.partitions)
            .with_replication_factor(self.replicas.unwrap_or(-1))
            .with_configs(own.into_iter().chain(wanted).collect());
        self.source_replicas.into_iter().for_each(|replicas| set_source_replicas(&mut topic, replicas));
        topic
    }
}

impl Admin {
    pub(in crate::mirror) fn new(config: ClusterConfig) -> Self {
        Self { config, connection: Mutex::new(None), first: AtomicUsize::new(0) }
    }

    /// Creates copies with one request, or only checks whether this is possible. Returns a result for each one, in order.
    pub(super) async fn create_topics(&self, new: &[NewCopy<'_>], only_check: bool) -> Vec<Created> {
        let request = CreateTopicsRequest::default()
            .with_timeout_ms(TIMEOUT_MS)
            .with_topics(new.iter().map(NewCopy::creatable).collect())
            .with_validate_only(only_check);
        let answered = async {
            // A host answers the requests of a connection in order, and changes of other topics must not wait.
            let open = if only_check { self.connection().await? } else { Arc::new(self.connect().await?) };
            Ok((self.call(&open, &request, 2).await?, open))
        };
        let (answer, open) = match answered.await {
            Ok(answered) => answered,
            Err(denied) => return vec![Err(denied); new.len()],
        };
        let mut results: BTreeMap<String, _> =
            answer.topics.into_iter().map(|topic| (topic.name.to_string(), topic)).collect();
        let created = new.iter().map(|new| {
            let topic = results.remove(new.name).ok_or_else(incomplete)?;
            if topic.error_code == ErrorCode::TopicAlreadyExists.number() {
                return Ok(None);
            }
            judge(topic.error_code, topic.error_message)?;
            Ok(Some((TopicSettings::of_created(topic.configs.unwrap_or_default()), topic.replication_factor)))
        });
        let created: Vec<Created> = created.collect();
        if created.iter().any(|one| matches!(one, Err(Denied::Passing(_)))) {
            self.move_on(&open).await;
        }
        created
    }

    /// Increases a topic's number of partitions to `count`.
    pub(super) async fn create_partitions(&self, name: &str, count: i32) -> Result<(), Denied> {
        let topic = CreatePartitionsTopic::default().with_name(TopicName(text(name))).with_count(count);
        let mut request = CreatePartitionsRequest::default()
            .with_timeout_ms(TIMEOUT_MS)
            .with_topics(vec![topic.with_assignments(None)]);
        request.set_mark();
        self.change(name, &request, |answer| {
            answer.results.into_iter().next().map(|result| (result.error_code, result.error_message))
        })
        .await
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
        self.change(name, &request, |answer| {
            answer.responses.into_iter().next().map(|result| (result.error_code, result.error_message))
        })
        .await
    }

    /// Sends a change of a copy to one address after the other, until the answer is not a temporary error.
    async fn change<R: RequestBody + Marked>(
        &self,
        name: &str,
        request: &R,
        result: fn(R::Response) -> Option<Verdict>,
    ) -> Result<(), Denied> {
        let mut last = no_address();
        for _ in &self.config.bootstrap {
            let open = self.connection().await?;
            let changed = async {
                self.check_copy(&open, name).await?;
                let answer = self.call(&open, request, R::MARK_VERSION_MIN).await?;
                let (code, message) = result(answer).ok_or_else(incomplete)?;
                judge(code, message)
            };
            match changed.await {
                Err(passing @ Denied::Passing(_)) => last = passing,
                decided => return decided,
            }
            self.move_on(&open).await;
        }
        Err(last)
    }

    /// Checks that the topic is a copy at this broker. Any other one would apply the mirror's changes to a promoted
    /// topic, or remove the protection of a copy.
    async fn check_copy(&self, open: &Open, name: &str) -> Result<(), Denied> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(text(name))
            .with_configuration_keys(Some(vec![text(EXACT)]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let waited = if self.config.bootstrap.len() > 1 { DESCRIPTION_MAX } else { Duration::MAX };
        let answer = timeout(waited, self.call(open, &request, 1)).await;
        let answer = answer.map_err(|_| passing(&ClientError::Timeout { what: "answer", waited }))?;
        let result = answer?.results.pop().ok_or_else(incomplete)?;
        judge(result.error_code, result.error_message)?;
        if result.configs.iter().any(|one| one.name.as_str() == EXACT && one.value.as_deref() == Some("true"))
        {
            return Ok(());
        }
        Err(Denied::Passing(format!(
            "topic {name} is not changed, because it was promoted or its host is not running"
        )))
    }

    async fn call<R: RequestBody>(
        &self,
        open: &Open,
        request: &R,
        version_min: i16,
    ) -> Result<R::Response, Denied> {
        let version = open.connection.versions().highest(R::KEY, version_min, R::KEY.api().max);
        let version = version.map_err(|error| Denied::Unsupported(error.to_string()))?;
        match open.connection.send(version, request).await {
            Ok(answer) => Ok(answer),
            Err(error) => {
                self.move_on(open).await;
                Err(passing(&error))
            }
        }
    }

    /// Lets later requests begin at the address after this one.
    async fn move_on(&self, failed: &Open) {
        self.first.store(failed.address.saturating_add(1), Ordering::Relaxed);
        self.connection.lock().await.take_if(|held| held.address == failed.address);
    }

    async fn connection(&self) -> Result<Arc<Open>, Denied> {
        let mut held = self.connection.lock().await;
        match held.as_ref().filter(|open| !open.connection.is_closed()) {
            Some(open) => Ok(Arc::clone(open)),
            None => Ok(Arc::clone(held.insert(Arc::new(self.connect().await?)))),
        }
    }

    async fn connect(&self) -> Result<Open, Denied> {
        let (addresses, mut last) = (&self.config.bootstrap, no_address());
        let turn = addresses.iter().enumerate().cycle().skip(self.first.load(Ordering::Relaxed));
        for (number, address) in turn.take(addresses.len()) {
            match Connection::connect(address.as_str(), self.config.client.clone()).await {
                Ok(connection) => {
                    self.first.store(number, Ordering::Relaxed);
                    return Ok(Open { connection, address: number });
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
        Some(known) if known.is_retriable() || MAY_PASS.contains(&known) => {
            Err(Denied::Passing(format!("{}: {text}", describe(code))))
        }
        _ => Err(Denied::Refused { code, text }),
    }
}

fn passing(error: &ClientError) -> Denied {
    Denied::Passing(error.to_string())
}

fn no_address() -> Denied {
    Denied::Passing("there is no bootstrap address".to_owned())
}

fn incomplete() -> Denied {
    Denied::Passing("the answer does not contain the requested resource".to_owned())
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
