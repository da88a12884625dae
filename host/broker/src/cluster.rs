//! The membership of this host in a Kafka cluster.
//!
//! The host leads the exact copies that it [creates](creation), and stock brokers replicate them. [`placement`] and [`epochs`] send the
//! requests that change their replicas, leaders and leader epochs, [`isr`] proposes in-sync replicas, and [`records`] keeps what Kafka
//! does not know about copies. All other requests are passed on ([`forward`]) to [`peers`]. The [`reconciler`](crate::reconciler)
//! decides which requests are due.

pub(crate) mod configs;
mod copy;
mod creation;
mod defaults;
mod ends;
mod epochs;
mod follow;
mod forward;
mod isr;
mod join;
mod leave;
mod modules;
mod peers;
mod placement;
mod producer_ids;
pub(crate) mod protection;
mod records;
pub(crate) mod replicas;
mod security;
pub(crate) mod spread;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use uuid::Uuid;
use verbatim_metadata::Member;
use verbatim_net::client::ClientConfig;
use verbatim_protocol::error::ErrorCode;

pub(crate) use self::configs::has_configs_of_copies;
pub(crate) use self::copy::{CopyRecord, PROMOTION_MARGIN, Stage};
#[cfg(test)]
pub(crate) use self::creation::added_replicas;
pub(crate) use self::creation::only_host;
pub(crate) use self::epochs::{Epochs, RAISE_MAX, Raise};
pub(crate) use self::follow::Follower;
pub(crate) use self::forward::{change, create_topics, is_passed_on, pass_on, passed_on};
pub(crate) use self::isr::{propose, release};
pub use self::join::MembershipError;
pub(crate) use self::join::{check_join, hand_over, join};
pub use self::leave::{Departure, LeaveError};
pub(crate) use self::modules::Loader;
use self::peers::Peers;
use self::placement::Placement;
pub(crate) use self::placement::{Election, Refused};
use self::producer_ids::Reserved;
use self::records::{Change, CopyRecords};
pub(crate) use self::records::{Records, TOPIC};
pub(crate) use self::security::follow as follow_security;
use crate::catalogue::Topic;
use crate::config::Authorizer;
use crate::errors::ApiError;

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
    /// The configs of the authorizer, if the cluster has one.
    authorizer: Option<Authorizer>,
    pub(crate) reserved: Reserved,
    epochs: Mutex<Epochs>,
    /// Whether all partitions are being moved to other brokers, so that this host requests nothing else.
    is_leaving: AtomicBool,
    /// Whether a follower without the permission to fetch has been logged.
    has_denied: AtomicBool,
    /// The deployed modules that this host cannot load.
    failed_modules: watch::Sender<BTreeSet<String>>,
    /// Asks the reconciler to act without delay.
    pub(crate) hurry: Notify,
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
        let placement = Placement::new(Arc::clone(&member));
        let lag_max = Duration::from_millis(peers.setting("replica.lag.time.max.ms").await?);
        let min_insync = peers.setting("min.insync.replicas").await?;
        let auto_creates_topics = peers.setting("auto.create.topics.enable").await?;
        let cluster = Self {
            member,
            peers,
            placement,
            records,
            lag_max,
            min_insync,
            auto_creates_topics,
            authorizer,
            reserved: Reserved::default(),
            epochs: Mutex::default(),
            is_leaving: AtomicBool::new(false),
            has_denied: AtomicBool::new(false),
            failed_modules: watch::Sender::default(),
            hurry: Notify::new(),
        };
        cluster.protect_records().await?;
        Ok(cluster)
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
        let replicas = replicas.iter().filter(|node| !replicas::is_spare(&image, **node));
        isr.len() < replicas.count() || Some(stock.count()) < self.records.get(topic, |copy| copy.replicas)
    }

    /// Returns the stage of a copy's promotion, if one has begun.
    pub(crate) fn stage(&self, topic: Uuid) -> Option<Stage> {
        self.records.get(topic, CopyRecord::stage).flatten()
    }

    /// Returns true if hosts determine the data of a topic. Otherwise, they must neither follow it nor ask to lead it.
    pub(crate) fn is_for_hosts(&self, topic: Uuid) -> bool {
        self.records.get(topic, CopyRecord::is_for_hosts) == Some(true)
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

    /// Returns the records of all copies in the cluster, also those of other hosts and of promoted topics.
    pub(crate) fn records(&self) -> Arc<Records> {
        self.records.all()
    }

    /// Returns true while all partitions are being moved to other brokers.
    pub(crate) fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::Acquire)
    }

    /// Returns true when a follower is denied for the first time.
    pub(crate) fn is_first_denial(&self) -> bool {
        !self.has_denied.swap(true, Ordering::Relaxed)
    }

    /// Records changed configs of a copy.
    pub(crate) async fn alter(&self, topic: &Topic) -> Result<(), ApiError> {
        let Some(record) = self.copy(topic.id) else { return Ok(()) };
        if record.properties == topic.values {
            return Ok(());
        }
        self.check_unsealed(topic)?;
        self.share_configs(&record, topic).await?;
        self.store(&[(topic.id, Some(CopyRecord { properties: topic.values.clone(), ..record }))]).await
    }

    /// Changes the records of copies.
    pub(crate) async fn store(&self, changes: &[Change]) -> Result<(), ApiError> {
        if changes.is_empty() {
            return Ok(());
        }
        self.check_records()?;
        self.records.write(changes).await
    }

    /// Checks that enough replicas of the records are in sync to change them.
    ///
    /// # Errors
    /// Returns a retriable error that names the other replicas.
    pub(crate) fn check_records(&self) -> Result<(), ApiError> {
        let image = self.member.image();
        let Some(records) = image.topic(TOPIC).and_then(|topic| topic.partitions.first()) else {
            return Ok(());
        };
        let needed =
            replicas::min_insync(&image, TOPIC, records.leader, self.min_insync).min(records.replicas.len());
        if records.leader >= 0 && records.isr.len() >= needed {
            return Ok(());
        }
        let is_missing = |node: &&i32| !records.isr.contains(node) || !replicas::is_running(&image, **node);
        let missing: Vec<&i32> = records.replicas.iter().filter(is_missing).collect();
        let text = format!(
            "the topic {TOPIC} has fewer in-sync replicas than min.insync.replicas, so copies can be neither created nor promoted; start \
             the brokers {missing:?}, or lower this setting of {TOPIC}"
        );
        Err(ApiError::new(ErrorCode::NotEnoughReplicas, text))
    }

    /// Removes the ACLs and the records of deleted copies.
    pub(crate) async fn forget(&self, ids: &[Uuid]) -> Result<(), ApiError> {
        let image = self.member.image();
        let names = ids.iter().filter_map(|id| self.records.get(*id, |copy| copy.name.clone()));
        // A new copy of the same name needs the same ACL.
        let unused = names.filter(|name| image.topic(name).is_none_or(|topic| !self.is_for_hosts(topic.id)));
        self.remove_acls(&unused.map(|name| protection::of_copy(&name)).collect::<Vec<_>>()).await?;
        self.store(&ids.iter().map(|id| (*id, None)).collect::<Vec<_>>()).await?;
        let mut epochs = self.epochs();
        epochs.untouched.retain(|id| !ids.contains(id));
        epochs.named.retain(|id, _| !ids.contains(id));
        Ok(())
    }
}
