//! The membership of this host in a Kafka cluster.
//!
//! The host leads the exact copies that it creates, and stock brokers replicate them. [`placement`] sends the requests that create
//! copies and change their replicas, [`isr`] proposes in-sync replicas, and [`records`] keeps what Kafka does not know about
//! copies. All other requests are passed on ([`forward`]) to [`peers`]. The module [`steward`](crate::steward) uses all of them.

mod copy;
mod defaults;
mod follow;
mod forward;
mod isr;
mod join;
mod leave;
mod peers;
mod placement;
mod producer_ids;
pub(crate) mod protection;
mod records;
mod security;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use uuid::Uuid;
use verbatim_metadata::{Member, rules};
use verbatim_wire::client::ClientConfig;
use verbatim_wire::error::ErrorCode;

use self::copy::{EPOCH_MARGIN, SOURCE_EPOCH_MAX};
use self::peers::Peers;
use self::placement::Placement;
use self::producer_ids::Reserved;
use self::records::{Change, CopyRecords, TOPIC};
use crate::catalogue::Topic;
use crate::config::Authorizer;
use crate::errors::ApiError;

pub(crate) use self::copy::{CopyRecord, Stage};
pub(crate) use self::follow::Follower;
pub(crate) use self::forward::{change, create_topics, is_passed_on, pass_on, passed_on};
pub(crate) use self::isr::{propose, release};
pub use self::join::MembershipError;
pub(crate) use self::join::{check_join, hand_over, join};
pub use self::leave::{Departure, LeaveError};
pub(crate) use self::placement::{Place, check_uncordoned, spare_of};
pub(crate) use self::security::follow as follow_security;
pub(crate) use self::settings::{describe_settings, has_settings_of_copies};

/// The cluster that this host has joined.
pub(crate) struct Cluster {
    pub(crate) member: Arc<Member>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) placement: Placement,
    records: CopyRecords,
    /// The time after which a follower that has not caught up leaves the in-sync replicas.
    pub(crate) lag_max: Duration,
    /// The cluster's default for `min.insync.replicas`.
    pub(crate) min_insync: usize,
    /// Whether the stock brokers create missing topics when a client requests their metadata.
    pub(crate) auto_creates_topics: bool,
    /// The settings of the authorizer, if the cluster has one.
    authorizer: Option<Authorizer>,
    pub(crate) reserved: Reserved,
    state: Mutex<State>,
    /// Asks the steward to act without delay.
    pub(crate) hurry: Arc<Notify>,
}

#[derive(Default)]
struct State {
    /// The names of topics that this host is creating. Their partitions are expected.
    creating: BTreeSet<String>,
    /// The topics that this host has created and that no other broker has led since.
    untouched: BTreeSet<Uuid>,
    /// The problems of copies that have been reported.
    reported: BTreeSet<(Uuid, Problem)>,
    /// The highest source epochs that writes have named, for topics whose leader epochs must be raised.
    named: BTreeMap<Uuid, i32>,
    /// The current step of each promotion.
    progress: BTreeMap<Uuid, String>,
    /// Whether all partitions are being moved to other brokers, so that this host requests nothing else.
    leaving: bool,
}

/// A problem that is logged once for each topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Problem {
    /// This host has lost the only in-sync replica.
    Lost,
    /// The leader epochs cannot be raised until all replicas have fetched.
    Unverified,
    /// Other replicas that may have more data do not answer.
    Incomplete,
    /// The properties are invalid, or the disk refuses the data.
    Unusable,
    /// Followers lack the permission to fetch any copy.
    Denied,
    /// A replica is on a cordoned broker, which prevents changes.
    Cordoned,
    /// The settings that protect the copy on stock brokers were changed.
    Unprotected,
}

impl Cluster {
    /// Reads the records of all copies. Other members of the cluster must be running.
    pub(crate) async fn open(
        member: Arc<Member>,
        client: ClientConfig,
        authorizer: Option<Authorizer>,
    ) -> Result<Self, ApiError> {
        let peers = Arc::new(Peers::new(Arc::clone(&member), client));
        let records = CopyRecords::open(Arc::clone(&member), Arc::clone(&peers)).await?;
        let placement = Placement::new(Arc::clone(&member), Arc::clone(&peers));
        placement.remove_spare(placement.spare()).await;
        let lag_max = Duration::from_millis(peers.setting("replica.lag.time.max.ms").await?);
        let min_insync = peers.setting("min.insync.replicas").await?;
        let auto_creates_topics = peers.setting("auto.create.topics.enable").await?;
        let (state, hurry) = (Mutex::default(), Arc::new(Notify::new()));
        let reserved = Reserved::default();
        let cluster = Self {
            member,
            peers,
            placement,
            records,
            lag_max,
            min_insync,
            auto_creates_topics,
            authorizer,
            reserved,
            state,
            hurry,
        };
        cluster.protect_records().await?;
        Ok(cluster)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Follows the records about copies until the task is cancelled.
    pub(crate) async fn follow_records(self: Arc<Self>) {
        self.records.follow(&self.hurry).await;
    }

    /// Waits until this host knows everything that had been recorded about copies when this function was called.
    ///
    /// # Errors
    /// Returns a retriable error while the records cannot be read.
    pub(crate) async fn refresh(&self) -> Result<(), ApiError> {
        self.records.refresh().await
    }

    /// Returns the id of the topic with the records about copies.
    pub(crate) fn records_topic(&self) -> Option<String> {
        self.member.image().topic(TOPIC).map(|topic| crate::topic_id::format(topic.id))
    }

    /// Returns the record of a copy.
    pub(crate) fn copy(&self, topic: Uuid) -> Option<CopyRecord> {
        self.records.copy(topic)
    }

    /// Does the same as [`Self::copy`], also for a promoted topic.
    pub(crate) fn last_record(&self, topic: Uuid) -> Option<CopyRecord> {
        self.records.last(topic)
    }

    /// Returns true if the topic has a record.
    pub(crate) fn is_copy(&self, topic: Uuid) -> bool {
        self.records.get(topic, |_| ()).is_some()
    }

    /// Returns true if a replica of a copy's partition is not in sync, or if it has fewer stock replicas than requested.
    pub(crate) fn is_under_replicated(&self, topic: Uuid, replicas: &[i32], isr: &[i32]) -> bool {
        let image = self.member.image();
        let stock = isr.iter().filter(|node| image.brokers.get(node).is_some_and(|broker| !broker.is_host));
        isr.len() < replicas.len() || Some(stock.count()) < self.records.get(topic, |copy| copy.replicas)
    }

    /// Returns the stage of a copy's promotion, if one has begun.
    pub(crate) fn stage(&self, topic: Uuid) -> Option<Stage> {
        self.records.get(topic, CopyRecord::stage).flatten()
    }

    /// Returns true if hosts determine the data of a topic. Otherwise, they must neither follow it nor ask to lead it.
    pub(crate) fn is_for_hosts(&self, topic: Uuid) -> bool {
        self.records.get(topic, CopyRecord::stage).is_some_and(|stage| stage < Some(Stage::Released))
    }

    /// Checks that the promotion of a copy has not begun.
    ///
    /// # Errors
    /// Returns an error after which clients ask for the leader again.
    pub(crate) fn check_unsealed(&self, topic: &Topic) -> Result<(), ApiError> {
        if self.records.get(topic.id, CopyRecord::stage) == Some(None) {
            return Ok(());
        }
        let text = format!("the topic is being promoted, try again, topic=`{}`", topic.name);
        Err(ApiError::new(ErrorCode::NotLeaderOrFollower, text))
    }

    /// Records what a promotion is waiting for.
    pub(crate) fn report_progress(&self, topic: Uuid, step: &str) {
        self.state().progress.insert(topic, step.to_owned());
    }

    /// Returns what a promotion is waiting for.
    pub(crate) fn progress(&self, topic: Uuid) -> String {
        self.state().progress.get(&topic).cloned().unwrap_or_else(|| "the promotion has begun".to_owned())
    }

    /// Returns the ids of all copies in the cluster, also those of other hosts.
    pub(crate) fn copies(&self) -> Vec<Uuid> {
        self.records.ids()
    }

    /// Returns the number of replicas on stock brokers for a new copy. For -1, this is the cluster's default or the number at
    /// the source, whichever is higher.
    pub(crate) async fn replicas(&self, asked: i16, at_source: Option<i16>) -> Result<usize, ApiError> {
        let image = self.member.image();
        let running =
            image.brokers.values().filter(|broker| broker.is_active() && broker.accepts_replicas()).count();
        let replicas = match asked {
            -1 => {
                let default: usize = self.peers.setting("default.replication.factor").await?;
                // The setting may exist on the controllers only, which applied it to the topic with the records.
                let records = image.topic(TOPIC).and_then(|topic| topic.partitions.first());
                let applied = records.map_or(0, |one| one.replicas.len().saturating_sub(one.adding.len()));
                let at_source = at_source.and_then(|replicas| usize::try_from(replicas).ok()).unwrap_or(0);
                if default == 1 { applied.max(1) } else { default }.max(at_source).min(running)
            }
            asked => usize::try_from(asked).unwrap_or(0),
        };
        if !(1..=running).contains(&replicas) {
            let text = format!(
                "replication_factor must be 1 to {running}, the number of running stock brokers that are not cordoned, \
                 replication_factor=`{asked}`"
            );
            return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, text));
        }
        Ok(replicas)
    }

    /// Creates a copy with this number of replicas on stock brokers. Returns the topic with its id in the cluster.
    pub(crate) async fn create(&self, topic: Topic, replicas: usize) -> Result<Topic, ApiError> {
        if self.is_leaving() {
            let text = "this host is leaving the cluster; create the copy at another host";
            return Err(ApiError::new(ErrorCode::NotController, text));
        }
        self.state().creating.insert(topic.name.clone());
        let created = self.create_recorded(&topic, replicas).await;
        if created.is_err() {
            self.state().creating.remove(&topic.name);
        }
        Ok(Topic { id: created?, ..topic })
    }

    async fn create_recorded(&self, topic: &Topic, replicas: usize) -> Result<Uuid, ApiError> {
        let id = self.placement.create(topic).await?;
        self.state().untouched.insert(id);
        let record = CopyRecord::new(topic.name.clone(), topic.values.clone(), replicas);
        let recorded = async {
            self.placement.is_known(id).await?;
            self.store(&[(id, Some(record))]).await
        };
        if let Err(error) = recorded.await {
            self.abandon(&topic.name, id).await;
            return Err(error);
        }
        Ok(id)
    }

    /// Deletes a new copy in the cluster, because its creation has failed on this host.
    pub(crate) async fn abandon(&self, name: &str, id: Uuid) {
        let deleted = match self.placement.delete(id).await {
            Ok(()) => self.forget(id).await,
            failed => failed,
        };
        if let Err(error) = deleted {
            tracing::error!(topic = name, %error, "the remains of a failed topic creation must be deleted by hand");
        }
        self.state().creating.remove(name);
    }

    /// Deletes a topic that a crash has left behind between its creation and its record.
    pub(crate) async fn delete_unfinished(&self, id: Uuid) -> Result<(), ApiError> {
        tracing::info!(topic = %id, "deleting a topic whose creation was interrupted");
        self.placement.delete(id).await
    }

    /// Returns true if this host is creating the topic.
    pub(crate) fn is_new(&self, name: &str) -> bool {
        self.state().creating.contains(name)
    }

    /// Returns true while all partitions are being moved to other brokers.
    pub(crate) fn is_leaving(&self) -> bool {
        self.state().leaving
    }

    /// Returns true if this problem of a copy has not been reported yet.
    pub(crate) fn is_first_report(&self, topic: Uuid, problem: Problem) -> bool {
        self.state().reported.insert((topic, problem))
    }

    /// Records that another broker leads a partition of this topic.
    pub(crate) fn touched(&self, topic: Uuid) {
        self.state().untouched.remove(&topic);
    }

    /// Returns true if this host has created the topic and no other broker has led it since.
    pub(crate) fn is_untouched(&self, topic: Uuid) -> bool {
        self.state().untouched.contains(&topic)
    }

    /// Returns the highest source epoch that refused writes have named, if it is not below the copy's boundary.
    pub(crate) fn awaited_epoch(&self, topic: Uuid, copy: &CopyRecord) -> Option<i32> {
        self.state().named.get(&topic).copied().filter(|named| *named >= copy.epoch_boundary)
    }

    /// Moves the boundary between the epochs of source and cluster above `epoch`, and returns it. It is recorded before any batch
    /// with such an epoch is accepted.
    pub(crate) async fn raise_boundary(
        &self,
        topic: Uuid,
        copy: CopyRecord,
        epoch: i32,
    ) -> Result<i32, ApiError> {
        let epoch_boundary = epoch.saturating_add(EPOCH_MARGIN);
        self.store(&[(topic, Some(CopyRecord { epoch_boundary, ..copy }))]).await?;
        Ok(epoch_boundary)
    }

    /// Records that the host has opened the partitions of a new copy.
    pub(crate) fn created(&self, name: &str) {
        self.state().creating.remove(name);
        self.hurry.notify_one();
    }

    /// Adds partitions to a copy.
    pub(crate) async fn grow(&self, topic: &Topic, total: u32) -> Result<(), ApiError> {
        self.check_unsealed(topic)?;
        self.placement.grow(&topic.name, topic.partitions, total).await
    }

    /// Records changed properties of a copy.
    pub(crate) async fn alter(&self, topic: &Topic) -> Result<(), ApiError> {
        let Some(record) = self.copy(topic.id) else { return Ok(()) };
        if record.properties == topic.values {
            return Ok(());
        }
        self.check_unsealed(topic)?;
        self.share_settings(&record, topic).await?;
        self.store(&[(topic.id, Some(CopyRecord { properties: topic.values.clone(), ..record }))]).await
    }

    /// Changes the records of copies.
    pub(crate) async fn store(&self, changes: &[Change]) -> Result<(), ApiError> {
        self.records.write(changes).await?;
        self.state().progress.retain(|topic, _| self.is_copy(*topic));
        Ok(())
    }

    /// Removes the ACL and the record of a deleted copy.
    pub(crate) async fn forget(&self, id: Uuid) -> Result<(), ApiError> {
        let acl = self.records.get(id, |copy| protection::of_copy(&copy.name));
        self.remove_acls(acl.as_slice()).await?;
        self.store(&[(id, None)]).await
    }

    /// Checks whether a write with this source epoch is possible under the partition's leader epoch. Followers ignore batches
    /// whose epoch is above it, so the leader epochs are raised first if necessary.
    ///
    /// # Errors
    /// Returns a retriable error until they have been raised, and a permanent one if the epoch is too high.
    pub(crate) fn check_source_epoch(
        &self,
        topic: Uuid,
        epoch: i32,
        leader_epoch: i32,
    ) -> Result<(), ApiError> {
        let boundary = self.records.get(topic, |copy| copy.epoch_boundary).unwrap_or(0);
        if epoch < boundary && rules::may_append(&epoch, &leader_epoch) {
            return Ok(());
        }
        if epoch > SOURCE_EPOCH_MAX {
            let text = format!(
                "the leader epoch of a copy in a cluster must be at most {SOURCE_EPOCH_MAX}; copy this topic to a standalone host, \
                 epoch=`{epoch}`"
            );
            return Err(ApiError::new(ErrorCode::InvalidRecord, text));
        }
        let mut state = self.state();
        let named = state.named.entry(topic).or_insert(epoch);
        *named = epoch.max(*named);
        self.hurry.notify_one();
        let text = format!(
            "the leader epochs of the copy are being raised above the source's, try again, epoch=`{epoch}`"
        );
        Err(ApiError::new(ErrorCode::NotLeaderOrFollower, text))
    }
}
