//! Administrative requests to the target about topics, partitions and configs, with [the
//! tag](verbatim_protocol::tag).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::timeout;
use uuid::Uuid;
use verbatim_client::cluster::{ClusterConfig, TopicSettings, id_text};
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::RequestBody;
use verbatim_protocol::in_cluster::set_source_replicas;
use verbatim_protocol::messages::DescribeConfigsRequest;
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::tag::Marked;
use verbatim_protocol::topic_properties::{EXACT, SOURCE_TOPIC_ID};

use crate::configs::{self, Change};
use crate::creation_checks::CreationChecks;
use crate::mirror::config::TargetConfig;
use crate::requests::{self, Created, Denied, TOPIC_RESOURCE, Verdict, incomplete, judge, text};

/// The time after which the next host is asked about a topic.
const DESCRIPTION_MAX: Duration = Duration::from_secs(8);

/// A copy to create.
#[derive(Debug, Clone, Copy)]
pub(super) struct NewCopy<'a> {
    pub(super) name: &'a str,
    pub(super) partitions: i32,
    pub(super) source_id: Uuid,
    pub(super) source_replicas: Option<i16>,
    pub(super) source: Option<&'a TopicSettings>,
    /// Configs in addition to those that make it a copy.
    pub(super) wanted: &'a TargetConfig,
    /// The number of replicas, unless the host decides.
    pub(super) replicas: Option<i16>,
}

/// A connection to the target, opened on demand. After a temporary failure, the next address is used.
#[derive(Debug)]
pub(in crate::mirror) struct Admin {
    config: ClusterConfig,
    connection: Mutex<Option<Arc<Open>>>,
    /// The number of the address that is tried first.
    first: AtomicUsize,
    checks: CreationChecks,
    pub(super) configs: configs::Reader,
}

#[derive(Debug)]
struct Open {
    connection: Connection,
    /// The number of its address.
    address: usize,
}

impl NewCopy<'_> {
    fn creatable(&self) -> CreatableTopic {
        let id = id_text(self.source_id);
        let configs = [(EXACT, "true"), (SOURCE_TOPIC_ID, &id)].into_iter().chain(self.wanted.iter());
        let mut topic = requests::topic(self.name, self.partitions, self.replicas, configs);
        self.source_replicas.into_iter().for_each(|replicas| set_source_replicas(&mut topic, replicas));
        topic
    }
}

impl Admin {
    pub(in crate::mirror) fn new(config: ClusterConfig) -> Self {
        Self {
            config,
            connection: Mutex::new(None),
            first: AtomicUsize::new(0),
            checks: CreationChecks::default(),
            configs: configs::Reader::default(),
        }
    }

    /// Creates copies with one request, or only checks whether this is possible. Returns a result for each one, in order.
    pub(super) async fn create_topics(&self, new: &[NewCopy<'_>], only_check: bool) -> Vec<Created> {
        let topics = Vec::from_iter(new.iter().map(NewCopy::creatable));
        if !only_check {
            return self.send_creation(topics, false).await;
        }
        self.checks.check(topics, &|topics| Box::pin(self.send_creation(topics, true))).await
    }

    async fn send_creation(&self, topics: Vec<CreatableTopic>, only_check: bool) -> Vec<Created> {
        let request = requests::create_topics(topics, only_check);
        let answered = async {
            // A host answers the requests of a connection in order, and changes of other topics must not wait.
            let open = if only_check { self.connection().await? } else { Arc::new(self.connect().await?) };
            Ok((self.call(&open, &request, 2).await?, open))
        };
        let (response, open) = match answered.await {
            Ok(answered) => answered,
            Err(denied) => return vec![Err(denied); request.topics.len()],
        };
        let created = requests::created(&request, response);
        if created.iter().any(|one| matches!(one, Err(Denied::Passing(_)))) {
            self.move_on(&open).await;
        }
        created
    }

    /// Increases a topic's number of partitions to `count`.
    pub(super) async fn create_partitions(&self, name: &str, count: i32) -> Result<(), Denied> {
        let mut request = requests::create_partitions(name, count);
        request.set_mark();
        self.change(name, &request, |response| {
            response.results.into_iter().next().map(|result| (result.error_code, result.error_message))
        })
        .await
    }

    /// Changes configs of a topic atomically.
    pub(super) async fn alter(&self, name: &str, changes: &[Change]) -> Result<(), Denied> {
        let mut request = requests::alter(name, changes);
        request.set_mark();
        self.change(name, &request, |response| {
            response.responses.into_iter().next().map(|result| (result.error_code, result.error_message))
        })
        .await
    }

    /// Sends a change of a copy to one address after the other, until the response is not a temporary error.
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
                let response = self.call(&open, request, R::MARK_VERSION_MIN).await?;
                judge(result(response).ok_or_else(incomplete)?)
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
        let response = timeout(waited, self.call(open, &request, 1)).await;
        let response = response.map_err(|_| passing(&ClientError::Timeout { what: "answer", waited }))?;
        let result = response?.results.pop().ok_or_else(incomplete)?;
        judge((result.error_code, result.error_message))?;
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
            Ok(response) => Ok(response),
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
        let addresses = &self.config.bootstrap;
        let mut last = no_address();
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

fn passing(error: &ClientError) -> Denied {
    Denied::Passing(error.to_string())
}

fn no_address() -> Denied {
    Denied::Passing("there is no bootstrap address".to_owned())
}
