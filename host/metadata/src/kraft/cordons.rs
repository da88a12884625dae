//! Lifts the cordons of hosts for single requests, and restores them.
//!
//! From `metadata.version` 4.3 on, the controller places no partitions on a cordoned broker. It also refuses every assignment that
//! names one, even if that broker has stopped or has the partition already. Only a heartbeat changes a cordon, so this host sends
//! heartbeats for other ones.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use verbatim_wire::client::ClientError;
use verbatim_wire::error::ErrorCode;
use verbatim_wire::messages::BrokerHeartbeatResponse;

use super::features::has_cordons;
use super::session::{Pulse, heartbeat_of};
use super::{Member, PATIENCE};
use crate::image::Broker;

/// The time for which a caller waits until the cordons are restored. The attempts continue afterwards.
const RESTORE_MAX: Duration = Duration::from_secs(5);
/// The time after which a cordon that [`Member::let_accept`] has lifted is restored if no request follows.
const UNUSED_MAX: Duration = Duration::from_secs(3);
/// The pause between attempts to restore a cordon.
const PAUSE: Duration = Duration::from_millis(500);

/// The cordons that this host has lifted.
#[derive(Debug, Default)]
pub(super) struct Cordons {
    /// Held from the lifting of cordons until they are restored.
    turn: tokio::sync::Mutex<()>,
    /// The other hosts whose cordons have been lifted, each with the registration at that time.
    lifted: Mutex<BTreeMap<i32, Broker>>,
}

impl Cordons {
    fn lifted(&self) -> MutexGuard<'_, BTreeMap<i32, Broker>> {
        self.lifted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Member {
    /// Processes a request during which the controller may assign partitions to this host. At other times it refuses every
    /// assignment that contains this host, even if the host already has the partition.
    pub async fn accept_partitions<T>(&self, request: impl Future<Output = T>) -> T {
        self.accept_partitions_with(&[], request).await
    }

    /// Does the same as [`Self::accept_partitions`] for an assignment that also names `others`. Those of them that are hosts or spare
    /// brokers accept partitions as well, unless they should be running but do not answer.
    ///
    /// Stopped hosts are cordoned again afterwards, also if the future is dropped. A running host cordons itself with its next
    /// heartbeat, which can precede the request: repeat one that is refused with `INVALID_REPLICA_ASSIGNMENT`.
    pub async fn accept_partitions_with<T>(&self, others: &[i32], request: impl Future<Output = T>) -> T {
        self.accept_partitions_at(&[others, &[self.node()]].concat(), request).await
    }

    /// Does the same as [`Self::accept_partitions_with`], but lifts this host's own cordon only if it is one of `nodes`.
    pub async fn accept_partitions_at<T>(&self, nodes: &[i32], request: impl Future<Output = T>) -> T {
        let hosts = self.hosts_among(nodes).await;
        if hosts.is_empty() {
            return request.await;
        }
        let ((open, opened), (done, ended)) = (oneshot::channel(), oneshot::channel::<()>());
        let (restoring, restored) = oneshot::channel::<()>();
        let pulse = Arc::clone(&self.pulse);
        // A task completes this even if the caller gives up.
        self.spawn(async move {
            let _turn = pulse.cordons.turn.lock().await;
            if open.is_closed() {
                return;
            }
            // Without a controller, the request fails by itself.
            let _ = timeout(PATIENCE, pulse.lift(&hosts)).await;
            if open.send(()).is_ok() {
                let _ = ended.await;
            }
            pulse.restore().await;
            drop(restoring);
        });
        let _ = timeout(PATIENCE.saturating_mul(2), opened).await;
        let answer = request.await;
        drop(done);
        let _ = timeout(RESTORE_MAX, restored).await;
        answer
    }

    /// Lets another host accept partitions until its next heartbeat. One that has stopped is cordoned again after the next call of
    /// [`Self::accept_partitions`], or after a few seconds. [`Self::accept_partitions_with`] does both at once.
    ///
    /// This also extends the session of the other host, which must therefore be known to work or to have ended.
    pub async fn let_accept(&self, host: i32) {
        let pulse = Arc::clone(&self.pulse);
        let _turn = self.pulse.cordons.turn.lock().await;
        self.spawn(async move {
            sleep(UNUSED_MAX).await;
            let _turn = pulse.cordons.turn.lock().await;
            pulse.restore().await;
        });
        self.pulse.lift_other(host).await;
    }

    /// Cordons another host that is fenced and accepts partitions. Has no effect below `metadata.version` 4.3. If it fails, the
    /// metadata continues to show no cordon.
    ///
    /// That host must wait for a session timeout afterwards before it can register again.
    pub async fn cordon(&self, host: i32) {
        let is_open = || {
            let is_open =
                |broker: &Arc<Broker>| broker.directories.iter().any(|id| !broker.cordoned.contains(id));
            self.pulse.other_host(host).filter(|broker| broker.fenced).filter(is_open)
        };
        if is_open().is_none() {
            return;
        }
        let _turn = self.pulse.cordons.turn.lock().await;
        if let Some(broker) = is_open() {
            let _ = self.pulse.set_cordon(host, &broker, true).await;
        }
    }

    /// Waits until the cordons that are lifted at the moment have been restored.
    pub(super) async fn restore_cordons(&self) {
        let restored = async {
            let _turn = self.pulse.cordons.turn.lock().await;
            self.pulse.restore().await;
        };
        let _ = timeout(RESTORE_MAX, restored).await;
    }

    /// Returns the hosts whose cordons may be lifted. A heartbeat for one that has just failed would keep it from being fenced.
    async fn hosts_among(&self, nodes: &[i32]) -> BTreeSet<i32> {
        let nodes: BTreeSet<i32> = nodes.iter().copied().collect();
        let mut hosts = BTreeSet::new();
        if nodes.contains(&self.node()) && has_cordons(&self.image()) {
            hosts.insert(self.node());
        }
        for node in nodes {
            let Some(broker) = self.pulse.other_host(node) else { continue };
            let brokers = &self.pulse.brokers;
            if broker.fenced || brokers.is_running(brokers.addresses(&broker)).await {
                hosts.insert(node);
            }
        }
        hosts
    }

    /// Starts a task that ends with the member at the latest.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks: MutexGuard<'_, JoinSet<()>> =
            self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        while tasks.try_join_next().is_some() {}
        tasks.spawn(task);
    }
}

impl Pulse {
    /// Returns the registration of another host if the cluster has cordons.
    fn other_host(&self, node: i32) -> Option<Arc<Broker>> {
        let image = self.image();
        // A heartbeat could disturb a shutdown in progress. At its end, the broker is fenced.
        let is_host = |broker: &&Arc<Broker>| broker.is_host && (broker.fenced || !broker.shutting_down);
        let is_other = node != self.identity.node && has_cordons(&image);
        image.brokers.get(&node).filter(|_| is_other).filter(is_host).cloned()
    }

    async fn lift(&self, hosts: &BTreeSet<i32>) {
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

    async fn lift_other(&self, host: i32) {
        // A host that is stopping may not be able to restore the cordon.
        let is_stopping = self.wishes().shut_down;
        let Some(broker) = self.other_host(host).filter(|_| !is_stopping) else { return };
        self.cordons.lifted().insert(host, Broker::clone(&broker));
        // After an error, the controller refuses the following request. An answer can be newer than the metadata.
        if self.set_cordon(host, &broker, false).await.is_ok_and(|answer| answer.is_fenced) {
            self.cordons.lifted().entry(host).and_modify(|broker| broker.fenced = true);
        }
    }

    /// Restores all cordons. Ends when the controller has confirmed them.
    async fn restore(&self) {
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
        let answer = self.set_cordon(host, broker, true).await;
        answer.is_ok_and(|answer| {
            !ErrorCode::from_number(answer.error_code).is_some_and(ErrorCode::is_retriable)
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
        self.controllers.call(&request, PATIENCE, |answer| answer.error_code).await
    }
}
