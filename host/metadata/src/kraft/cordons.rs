//! Lifts the cordons of hosts for single requests, and restores them.
//!
//! From `metadata.version` 4.3 on, the controller places no partitions on a cordoned broker. It also refuses every assignment that
//! names one, even if that broker has stopped or has the partition already. Only a heartbeat changes a cordon, so this host sends
//! heartbeats for other ones.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use uuid::Uuid;
use verbatim_protocol::messages::{BrokerHeartbeatRequest, BrokerId};

use super::features::has_cordons;
use super::{Member, PATIENCE};
use crate::image::Broker;

/// The time for which a caller waits until the cordons are restored. The attempts continue afterwards.
const RESTORE_MAX: Duration = Duration::from_secs(5);
/// The time after which a cordon that [`Member::let_accept`] has lifted is restored if no request follows.
const UNUSED_MAX: Duration = Duration::from_secs(3);
/// The pause between attempts to restore a cordon.
pub(super) const PAUSE: Duration = Duration::from_millis(500);

/// The cordons that this host has lifted.
#[derive(Debug, Default)]
pub(super) struct Cordons {
    /// Held from the lifting of cordons until they are restored.
    turn: tokio::sync::Mutex<()>,
    /// The other hosts whose cordons have been lifted, each with the registration at that time.
    lifted: Mutex<BTreeMap<i32, Broker>>,
}

impl Cordons {
    pub(super) fn lifted(&self) -> MutexGuard<'_, BTreeMap<i32, Broker>> {
        self.lifted.lock()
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
        let (open, opened) = oneshot::channel();
        let (done, ended) = oneshot::channel::<()>();
        let (restoring, restored) = oneshot::channel::<()>();
        let heartbeats = Arc::clone(&self.heartbeats);
        // A task completes this even if the caller gives up.
        self.spawn(async move {
            let _turn = heartbeats.cordons.turn.lock().await;
            if open.is_closed() {
                return;
            }
            // Without a controller, the request fails by itself.
            let _ = timeout(PATIENCE, heartbeats.lift(&hosts)).await;
            if open.send(()).is_ok() {
                let _ = ended.await;
            }
            heartbeats.restore().await;
            drop(restoring);
        });
        let _ = timeout(PATIENCE.saturating_mul(2), opened).await;
        let response = request.await;
        drop(done);
        let _ = timeout(RESTORE_MAX, restored).await;
        response
    }

    /// Lets another host accept partitions until its next heartbeat. One that has stopped is cordoned again after the next call of
    /// [`Self::accept_partitions`], or after a few seconds. [`Self::accept_partitions_with`] does both at once.
    ///
    /// This also extends the session of the other host, which must therefore be known to work or to have ended.
    pub async fn let_accept(&self, host: i32) {
        let heartbeats = Arc::clone(&self.heartbeats);
        let _turn = self.heartbeats.cordons.turn.lock().await;
        self.spawn(async move {
            sleep(UNUSED_MAX).await;
            let _turn = heartbeats.cordons.turn.lock().await;
            heartbeats.restore().await;
        });
        self.heartbeats.lift_other(host).await;
    }

    /// Cordons another host that is fenced and accepts partitions. Has no effect below `metadata.version` 4.3. If it fails, the
    /// metadata continues to show no cordon.
    ///
    /// That host must wait for a session timeout afterwards before it can register again.
    pub async fn cordon(&self, host: i32) {
        let is_open = || {
            let is_open =
                |broker: &Arc<Broker>| broker.directories.iter().any(|id| !broker.cordoned.contains(id));
            self.heartbeats.other_host(host).filter(|broker| broker.fenced).filter(is_open)
        };
        if is_open().is_none() {
            return;
        }
        let _turn = self.heartbeats.cordons.turn.lock().await;
        if let Some(broker) = is_open() {
            let _ = self.heartbeats.set_cordon(host, &broker, true).await;
        }
    }

    /// Waits until the cordons that are lifted at the moment have been restored.
    pub(super) async fn restore_cordons(&self) {
        let restored = async {
            let _turn = self.heartbeats.cordons.turn.lock().await;
            self.heartbeats.restore().await;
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
            let Some(broker) = self.heartbeats.other_host(node) else { continue };
            let brokers = &self.heartbeats.brokers;
            if broker.fenced || brokers.is_running(brokers.addresses(&broker)).await {
                hosts.insert(node);
            }
        }
        hosts
    }

    /// Starts a task that ends with the member at the latest.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks: MutexGuard<'_, JoinSet<()>> = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(task);
    }
}

/// The tagged field of a heartbeat with the log directories that receive no new partitions.
pub(super) const CORDONED_DIRECTORIES: i32 = 1;

/// Creates a heartbeat for another host, which only sets its cordoned directories.
///
/// It leaves the host fenced or unfenced, even if this has just changed: it does not ask for fencing, and with its offset, the host has not
/// caught up enough to be unfenced.
pub(super) fn heartbeat_of(node: i32, epoch: i64, cordoned: &[Uuid]) -> BrokerHeartbeatRequest {
    let mut request = BrokerHeartbeatRequest::default()
        .with_broker_id(BrokerId(node))
        .with_broker_epoch(epoch)
        .with_current_metadata_offset(-1)
        .with_want_fence(false);
    request.unknown_tagged_fields.insert(CORDONED_DIRECTORIES, directories(cordoned));
    request
}

/// Encodes the directories of a host, which has at most one.
pub(super) fn directories(ids: &[Uuid]) -> Bytes {
    let mut encoded = BytesMut::new();
    // The length of the array plus one.
    encoded.put_u8(if ids.is_empty() { 1 } else { 2 });
    ids.iter().take(1).for_each(|id| encoded.put_u128(id.as_u128()));
    encoded.freeze()
}
