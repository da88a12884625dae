//! Registers the host as a broker and confirms to the controller that it is alive.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::sleep;
use verbatim_net::client::ClientError;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::broker_registration_request::{Feature, Listener};
use verbatim_protocol::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerId, BrokerRegistrationRequest,
    BrokerRegistrationResponse,
};

use super::brokers::Brokers;
use super::controllers::Controllers;
use super::cordons::{CORDONED_DIRECTORIES, Cordons, PAUSE, directories, heartbeat_of};
use super::errors::Setback;
use super::features::{HOST, HOST_LEVEL, SUPPORTED, has_cordons};
use super::follow::{Identity, Progress};
use super::rack::{self, Rack};
use super::{Broker, Endpoint, JoinError, is_passing, text};
use crate::Image;

/// The interval between heartbeats. Kafka's default session timeout is nine seconds.
const INTERVAL: Duration = Duration::from_millis(500);
/// The time for which a request is repeated with other controllers.
const PATIENCE: Duration = Duration::from_secs(10);

/// The information that the host sends to the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Wishes {
    /// The host must not lead partitions.
    pub(super) fenced: bool,
    /// The host is shutting down and wants to hand over its partitions.
    pub(super) shut_down: bool,
    /// The controller must not place partitions on this host.
    pub(super) cordoned: bool,
    /// The disk has failed, so that other brokers must lead.
    pub(super) failed: bool,
}

/// The host's session at the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Session {
    /// The number of the registration, which requests of brokers contain.
    pub epoch: i64,
    /// Whether the host is fenced: it does not lead partitions.
    pub fenced: bool,
    /// Whether the host may stop, because it has handed over its partitions.
    pub may_stop: bool,
    /// The wishes that the controller has received.
    pub(super) wishes: Wishes,
}

impl Session {
    /// Returns true if the host hands over its partitions, because it is shutting down or its disk has failed.
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        self.wishes.shut_down || self.wishes.failed
    }
}

/// Sends heartbeats, and registers again if the registration is lost.
pub(super) struct HeartbeatTask {
    pub(super) identity: Identity,
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) controllers: Arc<Controllers>,
    pub(super) brokers: Arc<Brokers>,
    pub(super) images: watch::Receiver<Arc<Image>>,
    pub(super) progress: Arc<Progress>,
    pub(super) cordons: Cordons,
    /// The rack of the last registration.
    pub(super) rack: Mutex<Rack>,
    pub(super) wishes: Mutex<Wishes>,
    /// Requests a heartbeat without delay.
    pub(super) hurry: Notify,
    pub(super) session: watch::Sender<Session>,
}

impl HeartbeatTask {
    pub(super) fn wishes(&self) -> MutexGuard<'_, Wishes> {
        self.wishes.lock()
    }

    pub(super) fn image(&self) -> Arc<Image> {
        Arc::clone(&self.images.borrow())
    }

    /// Returns the best rack for a new registration.
    pub(super) fn best_rack(&self) -> Rack {
        rack::best(&self.image(), Some(&self.rack.lock()))
    }

    /// Changes the wishes, and waits until the session shows the effect.
    pub(super) async fn wish(&self, change: impl FnOnce(&mut Wishes), granted: impl FnMut(&Session) -> bool) {
        change(&mut self.wishes());
        self.hurry.notify_one();
        // The sender belongs to `self`, so it exists.
        let _ = self.session.subscribe().wait_for(granted).await;
    }

    /// Registers the host. `previous` is the epoch of the last registration if the host was shut down in order, otherwise -1.
    pub(super) async fn register(&self, previous: i64) -> Result<(), Setback> {
        let rack = self.best_rack();
        let request = registration(&self.identity, &self.endpoints, &rack, previous);
        let answered = self.controllers.call_named(&request, PATIENCE, |response| response.error_code).await;
        let epoch = self.registered(rack, answered)?;
        let wishes = *self.wishes();
        self.session.send_replace(Session { epoch, fenced: true, may_stop: false, wishes });
        Ok(())
    }

    /// Evaluates the response of the controller at `address` to a registration, and returns its epoch.
    fn registered(
        &self,
        rack: Rack,
        (address, response): (String, Result<BrokerRegistrationResponse, ClientError>),
    ) -> Result<i64, Setback> {
        let node = self.identity.node;
        let response = response
            .map_err(|error| Setback::new(is_passing(&error), JoinError::Controller { address, error }))?;
        match ErrorCode::from_number(response.error_code) {
            Some(ErrorCode::None) => {
                *self.rack.lock() = rack;
                // A registration has no cordon before the next heartbeat.
                self.hurry.notify_one();
                Ok(response.broker_epoch)
            }
            Some(ErrorCode::DuplicateBrokerRegistration) => Err(JoinError::NodeInUse { node }.into()),
            Some(ErrorCode::ClusterAuthorizationFailed) => Err(JoinError::NotPermitted.into()),
            code => {
                let refusal = JoinError::Refused { node, code: response.error_code };
                Err(Setback::new(code.is_some_and(ErrorCode::is_retriable), refusal))
            }
        }
    }

    /// Amends the registration if another rack has become better. With the same incarnation, it keeps its state and its partitions.
    async fn follow_racks(&self) -> Result<(), String> {
        let session = *self.session.borrow();
        let better = rack::better(&self.image(), &self.rack.lock());
        // A registration would declare a failed disk to be working.
        let Some(rack) = better.filter(|_| !session.is_leaving()) else { return Ok(()) };
        let request = registration(&self.identity, &self.endpoints, &rack, session.epoch);
        // The next heartbeat waits for this request.
        let answered =
            self.controllers.call_quickly(&request, INTERVAL, |response| response.error_code).await;
        let epoch = self.registered(rack.clone(), answered);
        let epoch = epoch.map_err(|setback| setback.error.to_string())?;
        tracing::info!(rack, "this host has changed to the rack with the most running brokers");
        // Controllers before Kafka 3.9 assign a new epoch.
        self.session.send_modify(|session| session.epoch = epoch);
        Ok(())
    }

    /// Sends heartbeats until the task is cancelled.
    pub(super) async fn run(&self) {
        let mut reported = false;
        loop {
            match self.beat().await {
                Ok(()) if std::mem::take(&mut reported) => tracing::info!("the controller answers again"),
                Ok(()) => {}
                Err(problem) => {
                    if !std::mem::replace(&mut reported, true) {
                        tracing::warn!(problem, "the controller does not accept heartbeats at the moment");
                    }
                }
            }
            // A timeout is the normal case.
            let _ = tokio::time::timeout(INTERVAL, self.hurry.notified()).await;
        }
    }

    async fn beat(&self) -> Result<(), String> {
        let wishes = *self.wishes();
        let epoch = self.session.borrow().epoch;
        let request = self.heartbeat(epoch, wishes);
        let (_, response) =
            self.controllers.call_quickly(&request, INTERVAL, |response| response.error_code).await;
        let response = response.map_err(|error| error.to_string())?;
        match ErrorCode::from_number(response.error_code) {
            Some(ErrorCode::None) => {
                self.publish(epoch, wishes, &response);
                self.follow_racks().await
            }
            Some(ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered) => {
                tracing::warn!("the cluster has removed this host's registration; registering again");
                self.register(-1).await.map_err(|setback| setback.error.to_string())
            }
            _ => Err(verbatim_protocol::error::describe(response.error_code)),
        }
    }

    fn publish(&self, epoch: i64, wishes: Wishes, response: &BrokerHeartbeatResponse) {
        let session =
            Session { epoch, fenced: response.is_fenced, may_stop: response.should_shut_down, wishes };
        self.session.send_if_modified(|current| {
            let changed = *current != session;
            *current = session;
            changed
        });
    }

    fn heartbeat(&self, epoch: i64, wishes: Wishes) -> BrokerHeartbeatRequest {
        // The offset of the last applied record. A broker is unfenced when it has reached its own registration.
        let offset = self.progress.last_offset();
        let mut request = BrokerHeartbeatRequest::default()
            .with_broker_id(BrokerId(self.identity.node))
            .with_broker_epoch(epoch)
            .with_current_metadata_offset(offset)
            .with_want_fence(wishes.fenced)
            .with_want_shut_down(wishes.shut_down)
            .with_offline_log_dirs(if wishes.failed { vec![self.identity.directory] } else { Vec::new() });
        // The last heartbeat decides whether a stopped host gets partitions.
        let cordoned = (wishes.cordoned || wishes.shut_down).then_some(self.identity.directory);
        request.unknown_tagged_fields.insert(CORDONED_DIRECTORIES, directories(cordoned.as_slice()));
        request
    }
}

/// Creates a request to register a broker. Every start is a new incarnation, which the controller removes from all in-sync
/// replicas.
pub(super) fn registration(
    identity: &Identity,
    endpoints: &[Endpoint],
    rack: &Rack,
    previous: i64,
) -> BrokerRegistrationRequest {
    let listener = |endpoint: &Endpoint| {
        let named = Listener::default().with_name(text(&endpoint.name));
        named
            .with_host(text(&endpoint.host))
            .with_port(endpoint.port)
            .with_security_protocol(endpoint.protocol)
    };
    let feature = |(name, low, high): &(&str, i16, i16)| {
        let named = Feature::default().with_name(text(name));
        named.with_min_supported_version(*low).with_max_supported_version(*high)
    };
    BrokerRegistrationRequest::default()
        .with_broker_id(BrokerId(identity.node))
        .with_cluster_id(text(&identity.cluster_id))
        .with_incarnation_id(identity.incarnation)
        .with_listeners(endpoints.iter().map(listener).collect())
        .with_features(SUPPORTED.iter().chain(&[(HOST, 0, HOST_LEVEL)]).map(feature).collect())
        .with_rack(rack.as_deref().map(text))
        .with_log_dirs(vec![identity.directory])
        .with_previous_broker_epoch(previous)
}

impl HeartbeatTask {
    /// Returns the registration of another host if the cluster has cordons.
    pub(super) fn other_host(&self, node: i32) -> Option<Arc<Broker>> {
        let image = self.image();
        // A heartbeat could disturb a shutdown in progress. At its end, the broker is fenced.
        let is_host = |broker: &&Arc<Broker>| broker.is_host && (broker.fenced || !broker.shutting_down);
        let is_other = node != self.identity.node && has_cordons(&image);
        image.brokers.get(&node).filter(|_| is_other).filter(is_host).cloned()
    }

    pub(super) async fn lift(&self, hosts: &BTreeSet<i32>) {
        let own = async {
            if hosts.contains(&self.identity.node) {
                self.wish(|wishes| wishes.cordoned = false, |session| !session.wishes.cordoned).await;
            }
        };
        let others = async {
            for host in hosts {
                self.lift_other(*host).await;
            }
        };
        tokio::join!(own, others);
    }

    pub(super) async fn lift_other(&self, host: i32) {
        // A host that is stopping may not be able to restore the cordon.
        let is_stopping = self.wishes().shut_down;
        let Some(broker) = self.other_host(host).filter(|_| !is_stopping) else { return };
        self.cordons.lifted().insert(host, Broker::clone(&broker));
        // After an error, the controller refuses the following request. A response can be newer than the metadata.
        if self.set_cordon(host, &broker, false).await.is_ok_and(|response| response.is_fenced) {
            self.cordons.lifted().entry(host).and_modify(|broker| broker.fenced = true);
        }
    }

    /// Restores all cordons. Ends when the controller has confirmed them.
    pub(super) async fn restore(&self) {
        let own = async {
            if !self.wishes().cordoned {
                self.wish(|wishes| wishes.cordoned = true, |session| session.wishes.cordoned).await;
            }
        };
        let others = async {
            let lifted = self.cordons.lifted().clone();
            for (host, broker) in lifted {
                while !self.restore_other(host, &broker).await {
                    sleep(PAUSE).await;
                }
                self.cordons.lifted().remove(&host);
            }
        };
        tokio::join!(own, others);
    }

    /// Returns false if the attempt must be repeated.
    async fn restore_other(&self, host: i32, broker: &Broker) -> bool {
        // A running host restores its own cordon, and may have lifted it for a request of its own.
        if !broker.fenced && self.image().brokers.get(&host).is_none_or(|now| now.is_active()) {
            return true;
        }
        let response = self.set_cordon(host, broker, true).await;
        response.is_ok_and(|response| {
            !ErrorCode::from_number(response.error_code).is_some_and(ErrorCode::is_retriable)
        })
    }

    /// Sets the cordon of another host or of a spare broker.
    pub(super) async fn set_cordon(
        &self,
        node: i32,
        broker: &Broker,
        is_cordoned: bool,
    ) -> Result<BrokerHeartbeatResponse, ClientError> {
        let request = heartbeat_of(node, broker.epoch, if is_cordoned { &broker.directories } else { &[] });
        self.controllers.call(&request, PATIENCE, |response| response.error_code).await
    }
}
