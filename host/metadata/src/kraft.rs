//! Membership in a KRaft cluster.

mod apply;
mod brokers;
mod controllers;
mod cordons;
mod discover;
mod envelope;
mod errors;
mod features;
mod fields;
mod follow;
mod join;
mod listeners;
mod logins;
mod lookout;
mod quorum;
mod rack;
mod record;
mod replica;
mod security;
mod session;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use uuid::Uuid;
use verbatim_net::client::{ClientConfig, ClientError, Connection};
use verbatim_protocol::RequestBody;
use verbatim_protocol::messages::{BrokerId, UnregisterBrokerRequest};
use verbatim_protocol::protocol::StrBytes;

use crate::Image;
use crate::image::Broker;
pub use envelope::Client;
pub use errors::{JoinError, MemberError};
pub use features::Features;
use follow::Identity;
use session::HeartbeatTask;
pub use session::Session;

/// The time for which a request is repeated with other controllers.
const PATIENCE: Duration = Duration::from_secs(15);
/// The age at which metadata must not be passed on to clients, unless stock brokers have none that is newer.
const MISLEADING_AFTER: Duration = Duration::from_secs(15);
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
    heartbeats: Arc<HeartbeatTask>,
    failure: watch::Receiver<Option<MemberError>>,
    beating: AbortHandle,
    tasks: Mutex<JoinSet<()>>,
}

impl std::fmt::Debug for Member {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Member").field("identity", &self.heartbeats.identity).finish_non_exhaustive()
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
        Box::pin(join::join(config, admit, false))
    }

    /// Does the same as [`Member::join`], but waits while brokers or controllers are not ready, and logs the reason. Drop the future to
    /// give up.
    ///
    /// # Errors
    /// Only those that need a change of the host's or the cluster's settings.
    pub fn join_when_ready(
        config: JoinConfig,
        admit: Admit,
    ) -> Pin<Box<dyn Future<Output = Result<Self, JoinError>> + Send>> {
        Box::pin(join::join(config, admit, true))
    }

    /// Performs the checks of [`Member::join`] without registering the host.
    ///
    /// # Errors
    /// See [`JoinError`].
    pub fn check(
        config: JoinConfig,
        admit: Admit,
    ) -> Pin<Box<dyn Future<Output = Result<(), JoinError>> + Send>> {
        Box::pin(async move { join::admitted(&config, admit, false).await.map(drop) })
    }

    /// Returns the current metadata of the cluster.
    #[must_use]
    pub fn image(&self) -> Arc<Image> {
        self.heartbeats.image()
    }

    /// Returns true if the metadata was complete a moment ago. It is outdated after this process was paused, or while no controller answers.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.as_of().elapsed() < OUTDATED_AFTER
    }

    /// Returns a moment for which the result of a following call of [`Self::image`] is complete.
    #[must_use]
    pub fn as_of(&self) -> Instant {
        self.heartbeats.progress.moments().complete
    }

    /// Returns true if the metadata has been outdated for long, and stock brokers have newer metadata or cannot be reached. While the
    /// whole cluster has no controller, the metadata of this host is as good as theirs.
    #[must_use]
    pub fn is_cut_off(&self) -> bool {
        let moments = *self.heartbeats.progress.moments();
        moments.complete.max(moments.shared).elapsed() >= MISLEADING_AFTER
    }

    /// Returns a receiver of all future metadata.
    #[must_use]
    pub fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.heartbeats.images.clone()
    }

    /// Returns the current session at the controller.
    #[must_use]
    pub fn session(&self) -> Session {
        *self.heartbeats.session.borrow()
    }

    /// Returns the id of the cluster.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        &self.heartbeats.identity.cluster_id
    }

    /// Returns the node id of this host.
    #[must_use]
    pub fn node(&self) -> i32 {
        self.heartbeats.identity.node
    }

    /// Returns the listeners of this host, in the order of [`JoinConfig::endpoints`].
    #[must_use]
    pub fn endpoints(&self) -> &[Endpoint] {
        &self.heartbeats.endpoints
    }

    /// Returns the id of this host's data folder.
    #[must_use]
    pub fn directory(&self) -> Uuid {
        self.heartbeats.identity.directory
    }

    /// Asks the controller to let the host lead partitions, and waits until it does.
    pub async fn serve(&self) {
        self.heartbeats.wish(|wishes| wishes.fenced = false, |session| !session.fenced).await;
    }

    /// Reports that the disk has failed. The controller then elects other leaders, until the host is started again.
    pub async fn report_failure(&self) {
        self.heartbeats.wish(|wishes| wishes.failed = true, |session| session.wishes.failed).await;
    }

    /// Hands over all partitions that have other in-sync replicas, and waits until the host may stop. Returns the epoch for
    /// [`JoinConfig::previous_epoch`].
    pub async fn shut_down(&self) -> i64 {
        self.heartbeats.wish(|wishes| wishes.shut_down = true, |session| session.may_stop).await;
        self.restore_cordons().await;
        self.session().epoch
    }

    /// Waits until the member cannot continue, and returns the reason.
    pub async fn failed(&self) -> MemberError {
        let mut failure = self.failure.clone();
        let failed = failure.wait_for(Option::is_some).await.ok().and_then(|failure| failure.clone());
        failed.unwrap_or_else(|| MemberError::Metadata("the task has ended".to_owned()))
    }

    /// Sends a request to the active controller. `code` returns the error code of a response.
    ///
    /// # Errors
    /// The error of the last attempt. Error codes in the response are left to the caller.
    pub async fn call<R: RequestBody + Sync>(
        &self,
        request: &R,
        code: fn(&R::Response) -> i16,
    ) -> Result<R::Response, MemberError>
    where
        R::Response: Send,
    {
        Ok(self.heartbeats.controllers.call(request, PATIENCE, code).await?)
    }

    /// Opens a separate connection to the active controller.
    ///
    /// # Errors
    /// The controller cannot be reached.
    pub async fn connect(&self) -> Result<Connection, MemberError> {
        Ok(self.heartbeats.controllers.connect().await?)
    }

    /// Registers a second broker at the address of this host, and waits until the metadata contains it. It stays fenced, and is
    /// cordoned or in the rack with the most running brokers, so that it only receives partitions by an explicit assignment. For this,
    /// name it in [`Self::accept_partitions_with`].
    ///
    /// # Errors
    /// The controller cannot be reached or refuses the request.
    pub async fn register_spare(&self, node: i32) -> Result<(), MemberError> {
        let identity = Identity { node, directory: Uuid::new_v4(), ..self.heartbeats.identity.clone() };
        let request =
            session::registration(&identity, &self.heartbeats.endpoints, &self.heartbeats.best_rack(), -1);
        let response = self.call(&request, |response| response.error_code).await?;
        if response.error_code != 0 {
            return Err(MemberError::Refused {
                what: "to register a spare broker",
                code: response.error_code,
            });
        }
        let spare = Broker {
            epoch: response.broker_epoch,
            directories: vec![identity.directory],
            ..Broker::default()
        };
        // A registration cannot contain a cordon.
        if features::has_cordons(&self.image()) {
            self.heartbeats.set_cordon(node, &spare, true).await?;
        }
        let mut images = self.images();
        let known =
            images.wait_for(|image| image.brokers.get(&node).is_some_and(|known| known.epoch >= spare.epoch));
        // If the metadata is late, the controller refuses the following assignment.
        let _ = tokio::time::timeout(PATIENCE, known).await;
        Ok(())
    }

    /// Ends the session and removes the registration of this host from the cluster. The member cannot be used afterwards.
    ///
    /// # Errors
    /// The controller cannot be reached or refuses the request.
    pub async fn leave(&self) -> Result<(), MemberError> {
        // A heartbeat after the removal would register the host again.
        self.beating.abort();
        self.unregister(self.heartbeats.identity.node).await
    }

    /// Removes a broker's registration from the cluster. It must not have a session any more.
    ///
    /// # Errors
    /// The controller cannot be reached or refuses the request.
    pub async fn unregister(&self, node: i32) -> Result<(), MemberError> {
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(node));
        match self.call(&request, |response| response.error_code).await?.error_code {
            0 => Ok(()),
            code => Err(MemberError::Refused { what: "to remove a registration", code }),
        }
    }
}

/// Returns true if another node, or a later attempt, may succeed.
pub(crate) fn is_passing(error: &ClientError) -> bool {
    matches!(error, ClientError::Connect { .. } | ClientError::Closed { .. } | ClientError::Timeout { .. })
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
