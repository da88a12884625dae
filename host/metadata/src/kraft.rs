//! Membership in a KRaft cluster.

mod alone;
mod apply;
mod controllers;
mod discover;
mod envelope;
mod errors;
mod features;
mod fields;
mod follow;
mod listeners;
mod logins;
mod record;
mod replica;
mod security;
mod session;

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinSet};
use uuid::Uuid;
use verbatim_wire::RequestBody;
use verbatim_wire::client::{ClientConfig, Connection};
use verbatim_wire::messages::{BrokerId, UnregisterBrokerRequest};

use crate::Image;
use controllers::Controllers;
use follow::{Follower, Identity};
use session::{Pulse, Wishes};

pub use envelope::Client;
pub use errors::{JoinError, MemberError};
pub use session::Session;

/// The time for which a request is repeated with other controllers.
const PATIENCE: Duration = Duration::from_secs(15);
/// The time after which an earlier session of this node id must have expired. Kafka's default is nine seconds.
const EXPIRY_MAX: Duration = Duration::from_secs(60);

/// The age at which metadata is outdated. The controller confirms it twice per second.
const OUTDATED_AFTER: Duration = Duration::from_secs(2);

/// The settings for joining a cluster.
#[derive(Clone, Debug)]
pub struct JoinConfig {
    /// Addresses of any brokers of the cluster.
    pub bootstrap: Vec<String>,
    /// Addresses of the controllers. Only required for Kafka 3.8 and older, whose brokers do not report them.
    pub controllers: Vec<String>,
    /// The node id of this host.
    pub node: i32,
    /// The id of the host's data folder.
    pub directory: Uuid,
    /// The id of this start of the host. It remains the same if the host must register again.
    pub incarnation: Uuid,
    /// The listeners of this host. They must include the names of all listeners of the stock brokers.
    pub endpoints: Vec<Endpoint>,
    /// Whether the host's only listener adopts the name of the stock brokers' only listener.
    pub adopts_name: bool,
    /// The id of the cluster to which the data folder belongs, if it has joined one before.
    pub cluster_id: Option<String>,
    /// The epoch of the last registration if the host was then shut down in order.
    pub previous_epoch: Option<i64>,
    /// The settings for connections to brokers.
    pub client: ClientConfig,
    /// The settings for connections to controllers.
    pub controller_client: ClientConfig,
    /// Whether the host enforces the cluster's access rules.
    pub has_authorizer: bool,
}

/// Checks the metadata of a cluster before the host registers. Returns the reason for a refusal.
pub type Admit = Box<dyn FnOnce(&Image) -> Result<(), String> + Send>;

/// A listener of this host, as other nodes and clients connect to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name.
    pub name: String,
    /// The advertised host name.
    pub host: String,
    /// The advertised port.
    pub port: u16,
    /// Kafka's number of the security protocol: 0 PLAINTEXT, 1 SSL, 2 `SASL_PLAINTEXT`, 3 `SASL_SSL`.
    pub protocol: i16,
}

/// This host as a registered broker of a cluster. Dropping it ends the session like a crash.
pub struct Member {
    identity: Identity,
    images: watch::Receiver<Arc<Image>>,
    /// A moment for which the metadata is complete.
    as_of: Arc<Mutex<Instant>>,
    session: watch::Receiver<Session>,
    pulse: Arc<Pulse>,
    failure: watch::Receiver<Option<MemberError>>,
    heartbeats: AbortHandle,
    /// Held while this host accepts partitions.
    accepting: tokio::sync::Mutex<()>,
    _tasks: JoinSet<()>,
}

/// Lets the host accept no partitions again when it is dropped, even if the request was abandoned.
struct Cordon<'a>(&'a Pulse);

impl Drop for Cordon<'_> {
    fn drop(&mut self) {
        self.0.wishes().cordoned = true;
        self.0.hurry.notify_one();
    }
}

impl std::fmt::Debug for Member {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Member").field("identity", &self.identity).finish_non_exhaustive()
    }
}

impl Member {
    /// Registers the host as a broker. Before this, `admit` can refuse the cluster because of its metadata. It stays fenced until [`Member::serve`], and the controller places no partitions on
    /// it.
    ///
    /// # Errors
    /// See [`JoinError`]. Nothing has changed in the cluster then.
    pub fn join(
        config: JoinConfig,
        admit: Admit,
    ) -> Pin<Box<dyn Future<Output = Result<Self, JoinError>> + Send>> {
        Box::pin(join(config, admit))
    }

    /// Performs the checks of [`Member::join`] without registering the host.
    ///
    /// # Errors
    /// See [`JoinError`].
    pub fn check(
        config: JoinConfig,
        admit: Admit,
    ) -> Pin<Box<dyn Future<Output = Result<(), JoinError>> + Send>> {
        Box::pin(async move { admitted(config, admit).await.map(drop) })
    }

    /// Returns the current metadata of the cluster.
    #[must_use]
    pub fn image(&self) -> Arc<Image> {
        Arc::clone(&self.images.borrow())
    }

    /// Returns true if the metadata was complete a moment ago. It is outdated after this process was paused, or while no controller answers.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.as_of().elapsed() < OUTDATED_AFTER
    }

    /// Returns a moment for which the result of a following call of [`Self::image`] is complete.
    #[must_use]
    pub fn as_of(&self) -> Instant {
        *self.as_of.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a receiver of all future metadata.
    #[must_use]
    pub fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.images.clone()
    }

    /// Returns the current session at the controller.
    #[must_use]
    pub fn session(&self) -> Session {
        *self.session.borrow()
    }

    /// Returns the id of the cluster.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        &self.identity.cluster_id
    }

    /// Returns the node id of this host.
    #[must_use]
    pub fn node(&self) -> i32 {
        self.identity.node
    }

    /// Returns the listeners of this host, in the order of [`JoinConfig::endpoints`].
    #[must_use]
    pub fn endpoints(&self) -> &[Endpoint] {
        &self.pulse.endpoints
    }

    /// Returns the id of this host's data folder.
    #[must_use]
    pub fn directory(&self) -> Uuid {
        self.identity.directory
    }

    /// Asks the controller to let the host lead partitions, and waits until it does.
    pub async fn serve(&self) {
        self.wish(|wishes| wishes.fenced = false, |session| !session.fenced).await;
    }

    /// Processes a request during which the controller may assign partitions to this host. At other times it refuses every
    /// assignment that contains this host, even if the host already has the partition.
    pub async fn accept_partitions<T>(&self, request: impl Future<Output = T>) -> T {
        let _one_at_a_time = self.accepting.lock().await;
        let cordon = Cordon(&self.pulse);
        self.wish(|wishes| wishes.cordoned = false, |session| !session.wishes.cordoned).await;
        let answer = request.await;
        drop(cordon);
        self.wish(|_| {}, |session| session.wishes.cordoned).await;
        answer
    }

    /// Lets another host accept partitions until its next heartbeat. The controller refuses changes of a partition if any of its
    /// replicas is on a broker that accepts none, even if that broker has stopped.
    ///
    /// This also extends the session of the other host, which must therefore be known to work or to have ended.
    pub async fn let_accept(&self, host: i32) {
        let Some(broker) = self.image().brokers.get(&host).cloned() else { return };
        // A heartbeat could disturb a shutdown in progress. At its end, the broker is fenced.
        if broker.is_host && (broker.fenced || !broker.shutting_down) {
            // Without it, the controller refuses the following request again.
            let _ = self.call(&session::heartbeat_of(host, &broker), |answer| answer.error_code).await;
        }
    }

    /// Reports that the disk has failed. The controller then elects other leaders, until the host is started again.
    pub async fn report_failure(&self) {
        self.wish(|wishes| wishes.failed = true, |session| session.wishes.failed).await;
    }

    /// Hands over all partitions that have other in-sync replicas, and waits until the host may stop. Returns the epoch for
    /// [`JoinConfig::previous_epoch`].
    pub async fn shut_down(&self) -> i64 {
        self.wish(|wishes| wishes.shut_down = true, |session| session.may_stop).await;
        self.session().epoch
    }

    async fn wish(&self, change: impl FnOnce(&mut Wishes), granted: impl FnMut(&Session) -> bool) {
        change(&mut self.pulse.wishes());
        self.pulse.hurry.notify_one();
        let mut session = self.session.clone();
        // The sender belongs to `self`, so it exists.
        let _ = session.wait_for(granted).await;
    }

    /// Waits until the member cannot continue, and returns the reason.
    pub async fn failed(&self) -> MemberError {
        let mut failure = self.failure.clone();
        let failed = failure.wait_for(Option::is_some).await.ok().and_then(|failure| failure.clone());
        failed.unwrap_or_else(|| MemberError::Metadata("the task has ended".to_owned()))
    }

    /// Sends a request to the active controller. `code` returns the error code of an answer.
    ///
    /// # Errors
    /// The error of the last attempt. Error codes in the answer are left to the caller.
    pub async fn call<R: RequestBody + Sync>(
        &self,
        request: &R,
        code: fn(&R::Response) -> i16,
    ) -> Result<R::Response, MemberError>
    where
        R::Response: Send,
    {
        Ok(self.pulse.controllers.call(request, PATIENCE, code).await?)
    }

    /// Opens a separate connection to the active controller.
    ///
    /// # Errors
    /// The controller cannot be reached.
    pub async fn connect(&self) -> Result<Connection, MemberError> {
        Ok(self.pulse.controllers.connect().await?.1)
    }

    /// Registers a second broker at the address of this host. It never sends heartbeats, so it stays fenced and receives no
    /// partitions, except by an explicit assignment.
    ///
    /// # Errors
    /// The controller cannot be reached or refuses the request.
    pub async fn register_spare(&self, node: i32) -> Result<(), MemberError> {
        let identity = Identity { node, directory: Uuid::new_v4(), ..self.identity.clone() };
        let request = session::registration(&identity, &self.pulse.endpoints, -1);
        match self.call(&request, |answer| answer.error_code).await?.error_code {
            0 => Ok(()),
            code => Err(MemberError::Refused { what: "to register a spare broker", code }),
        }
    }

    /// Ends the session and removes the registration of this host from the cluster. The member cannot be used afterwards.
    ///
    /// # Errors
    /// The controller cannot be reached or refuses the request.
    pub async fn leave(&self) -> Result<(), MemberError> {
        // A heartbeat after the removal would register the host again.
        self.heartbeats.abort();
        self.unregister(self.identity.node).await
    }

    /// Removes a broker's registration from the cluster. It must not have a session any more.
    ///
    /// # Errors
    /// The controller cannot be reached or refuses the request.
    pub async fn unregister(&self, node: i32) -> Result<(), MemberError> {
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(node));
        match self.call(&request, |answer| answer.error_code).await?.error_code {
            0 => Ok(()),
            code => Err(MemberError::Refused { what: "to remove a registration", code }),
        }
    }
}

/// A host that has read the metadata of its cluster and may register.
struct Admitted {
    identity: Identity,
    endpoints: Vec<Endpoint>,
    controllers: Arc<Controllers>,
    follower: Follower,
    images: watch::Receiver<Arc<Image>>,
    applied: Arc<AtomicI64>,
    as_of: Arc<Mutex<Instant>>,
}

async fn admitted(config: JoinConfig, admit: Admit) -> Result<Admitted, JoinError> {
    let JoinConfig { bootstrap, controllers, node, directory, incarnation, mut endpoints, .. } = config;
    let cluster = discover::discover(&bootstrap, &controllers, &config.client).await?;
    match (cluster.has_authorizer, config.has_authorizer) {
        (true, false) => return Err(JoinError::Authorizer),
        (false, true) => return Err(JoinError::NoAuthorizer),
        _ => {}
    }
    let is_new = config.cluster_id.is_none();
    if is_new && cluster.is_used(node, &endpoints) {
        return Err(JoinError::NodeInUse { node });
    }
    if let Some(expected) = config.cluster_id.filter(|expected| *expected != cluster.id) {
        return Err(JoinError::OtherCluster { expected, found: cluster.id });
    }
    let identity = Identity { cluster_id: cluster.id, node, directory, incarnation };
    let controllers = Arc::new(Controllers::new(cluster.controllers, config.controller_client));
    let (publisher, images) = watch::channel(Arc::new(Image::default()));
    let applied = Arc::new(AtomicI64::new(0));
    let as_of = Arc::new(Mutex::new(Instant::now()));
    let progress = (Arc::clone(&applied), Arc::clone(&as_of));
    let mut follower = Follower::new(identity.clone(), Arc::clone(&controllers), publisher, progress);
    follower
        .catch_up()
        .await
        .map_err(|error| JoinError::Metadata { address: controllers.active(), problem: error.to_string() })?;
    check(&images.borrow(), &mut endpoints, config.adopts_name, is_new)?;
    // The host would move away all partitions of a broker that has only been stopped.
    if images.borrow().brokers.get(&node).is_some_and(|broker| !broker.is_host) {
        return Err(JoinError::NodeOfBroker { node });
    }
    admit(&images.borrow()).map_err(JoinError::Unsuitable)?;
    Ok(Admitted { identity, endpoints, controllers, follower, images, applied, as_of })
}

async fn join(config: JoinConfig, admit: Admit) -> Result<Member, JoinError> {
    let previous_epoch = config.previous_epoch.unwrap_or(-1);
    let Admitted { identity, endpoints, controllers, follower, images, applied, as_of } =
        admitted(config, admit).await?;
    let wishes = Wishes { fenced: true, shut_down: false, cordoned: true, failed: false };
    let (session_publisher, session) =
        watch::channel(Session { epoch: -1, fenced: true, may_stop: false, wishes });
    let pulse = Arc::new(Pulse {
        identity: identity.clone(),
        endpoints,
        controllers,
        applied,
        wishes: Mutex::new(wishes),
        hurry: Notify::new(),
        session: session_publisher,
    });
    pulse.register(previous_epoch, EXPIRY_MAX).await?;
    let (failed, failure) = watch::channel(None);
    let mut tasks = JoinSet::new();
    let beating = Arc::clone(&pulse);
    let heartbeats = tasks.spawn(async move { beating.run().await });
    tasks.spawn(async move {
        let error = follower.run().await;
        tracing::error!(%error, "the cluster's metadata cannot be followed any more");
        failed.send_replace(Some(MemberError::Metadata(error.to_string())));
    });
    let accepting = tokio::sync::Mutex::default();
    Ok(Member { identity, images, as_of, session, pulse, failure, heartbeats, accepting, _tasks: tasks })
}

/// Checks whether a host with these listeners can be a broker of the cluster.
fn check(
    image: &Image,
    endpoints: &mut [Endpoint],
    adopts_name: bool,
    is_new: bool,
) -> Result<(), JoinError> {
    if let Some((name, level)) = features::unsupported(&image.features) {
        return Err(JoinError::Feature { name: name.to_owned(), level });
    }
    if adopts_name {
        listeners::adopt_name(endpoints, image);
    }
    if !image.security.tokens.is_empty() {
        // Any user can create a token, which must not keep a member from starting.
        if is_new && !image.brokers.values().any(|broker| broker.is_host) {
            return Err(JoinError::Tokens);
        }
        tracing::warn!("the cluster has delegation tokens, with which clients cannot log in to this host");
    }
    listeners::check(endpoints, image)
}
