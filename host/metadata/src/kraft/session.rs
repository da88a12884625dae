//! Registers the host as a broker and confirms to the controller that it is alive.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use tokio::sync::{Notify, watch};
use verbatim_wire::client::ClientError;
use verbatim_wire::error::ErrorCode;
use verbatim_wire::messages::broker_registration_request::{Feature, Listener};
use verbatim_wire::messages::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerId, BrokerRegistrationRequest,
};

use super::controllers::Controllers;
use super::features::{HOST, SUPPORTED};
use super::follow::{Identity, text};
use super::{Endpoint, JoinError};
use crate::image::Broker;

/// The interval between heartbeats. Kafka's default session timeout is nine seconds.
const INTERVAL: Duration = Duration::from_millis(500);
/// The time for which a request is repeated with other controllers.
const PATIENCE: Duration = Duration::from_secs(10);
/// The pause between attempts to register while an earlier session has not expired.
const EXPIRY_PAUSE: Duration = Duration::from_millis(500);
/// The tagged field of a heartbeat with the log directories that receive no new partitions.
const CORDONED_DIRECTORIES: i32 = 1;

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
pub(super) struct Pulse {
    pub(super) identity: Identity,
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) controllers: Arc<Controllers>,
    pub(super) applied: Arc<AtomicI64>,
    pub(super) wishes: Mutex<Wishes>,
    /// Requests a heartbeat without delay.
    pub(super) hurry: Notify,
    pub(super) session: watch::Sender<Session>,
}

impl Pulse {
    pub(super) fn wishes(&self) -> MutexGuard<'_, Wishes> {
        self.wishes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers the host. After a crash, this waits for up to `patience` until the earlier session has expired.
    /// `previous` is the epoch of the last registration if the host was shut down in order, otherwise -1.
    pub(super) async fn register(&self, previous: i64, patience: Duration) -> Result<(), JoinError> {
        let request = registration(&self.identity, &self.endpoints, previous);
        let deadline = tokio::time::Instant::now() + patience;
        let mut waits = false;
        loop {
            let answer = self.controllers.call(&request, PATIENCE, |answer| answer.error_code).await;
            let answer = answer.map_err(|error| self.controller_failed(error))?;
            match ErrorCode::from_number(answer.error_code) {
                Some(ErrorCode::None) => {
                    let (epoch, wishes) = (answer.broker_epoch, *self.wishes());
                    self.session.send_replace(Session { epoch, fenced: true, may_stop: false, wishes });
                    return Ok(());
                }
                Some(ErrorCode::DuplicateBrokerRegistration) if tokio::time::Instant::now() < deadline => {
                    if !std::mem::replace(&mut waits, true) {
                        let node = self.identity.node;
                        tracing::info!(node, "waiting until the earlier session of this node id has expired");
                    }
                    tokio::time::sleep(EXPIRY_PAUSE).await;
                }
                _ => return Err(self.refused(answer.error_code)),
            }
        }
    }

    fn controller_failed(&self, error: ClientError) -> JoinError {
        JoinError::Controller { address: self.controllers.active(), error }
    }

    fn refused(&self, code: i16) -> JoinError {
        let node = self.identity.node;
        match ErrorCode::from_number(code) {
            Some(ErrorCode::DuplicateBrokerRegistration) => JoinError::NodeInUse { node },
            Some(ErrorCode::ClusterAuthorizationFailed) => JoinError::NotPermitted,
            _ => JoinError::Refused { node, code },
        }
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
        let answer = self.controllers.beat(&request, INTERVAL).await;
        let answer = answer.map_err(|error| error.to_string())?;
        match ErrorCode::from_number(answer.error_code) {
            Some(ErrorCode::None) => {
                self.publish(epoch, wishes, &answer);
                Ok(())
            }
            Some(ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered) => {
                tracing::warn!("the cluster has removed this host's registration; registering again");
                self.register(-1, Duration::ZERO).await.map_err(|error| error.to_string())
            }
            _ => Err(verbatim_wire::error::describe(answer.error_code)),
        }
    }

    fn publish(&self, epoch: i64, wishes: Wishes, answer: &BrokerHeartbeatResponse) {
        let session = Session { epoch, fenced: answer.is_fenced, may_stop: answer.should_shut_down, wishes };
        self.session.send_if_modified(|current| {
            let changed = *current != session;
            *current = session;
            changed
        });
    }

    fn heartbeat(&self, epoch: i64, wishes: Wishes) -> BrokerHeartbeatRequest {
        // The offset of the last applied record. A broker is unfenced when it has reached its own registration.
        let offset = self.applied.load(Ordering::Acquire).saturating_sub(1);
        let mut request = BrokerHeartbeatRequest::default()
            .with_broker_id(BrokerId(self.identity.node))
            .with_broker_epoch(epoch)
            .with_current_metadata_offset(offset)
            .with_want_fence(wishes.fenced)
            .with_want_shut_down(wishes.shut_down)
            .with_offline_log_dirs(if wishes.failed { vec![self.identity.directory] } else { Vec::new() });
        let mut directories = BytesMut::new();
        // The length of the array plus one.
        directories.put_u8(if wishes.cordoned { 2 } else { 1 });
        if wishes.cordoned {
            directories.put_u128(self.identity.directory.as_u128());
        }
        request.unknown_tagged_fields.insert(CORDONED_DIRECTORIES, directories.freeze());
        request
    }
}

/// Creates a heartbeat for another host, which changes nothing except that it accepts partitions.
pub(super) fn heartbeat_of(node: i32, broker: &Broker) -> BrokerHeartbeatRequest {
    let mut request = BrokerHeartbeatRequest::default()
        .with_broker_id(BrokerId(node))
        .with_broker_epoch(broker.epoch)
        // The host has applied its own registration, whose offset is its epoch.
        .with_current_metadata_offset(broker.epoch)
        .with_want_fence(broker.fenced);
    request.unknown_tagged_fields.insert(CORDONED_DIRECTORIES, Bytes::from_static(&[1]));
    request
}

/// Creates a request to register a broker. Every start is a new incarnation, which the controller removes from all in-sync
/// replicas.
pub(super) fn registration(
    identity: &Identity,
    endpoints: &[Endpoint],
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
        .with_features(SUPPORTED.iter().chain(&[(HOST, 0, 1)]).map(feature).collect())
        .with_log_dirs(vec![identity.directory])
        .with_previous_broker_epoch(previous)
}
