//! Compares the cluster's metadata with the partitions of this host, and acts on differences.
//!
//! [`topics`] adds, changes and removes the topics of this host. [`replicas`] requests changes from the controller: leaders, leader
//! epochs and replicas. [`promotion`] hands copies over to the stock brokers. [`strangers`] moves other topics away.
//! [`spread`] selects the brokers for all of them.

mod incomplete;
mod promotion;
mod replicas;
mod spread;
mod strangers;
mod topics;

use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;
use verbatim_metadata::Image;
use verbatim_metadata::image::Partition;
use verbatim_wire::error::ErrorCode;

use crate::catalogue::{Catalogue, PartitionId, Topic};
use crate::cluster::{Cluster, Place, Problem, describe_settings, has_settings_of_copies, propose};
use crate::errors::ApiError;
use crate::partition::{Assignment, Leadership, PartitionView, Partitions, Worker};
use crate::topics::Topics;

/// The interval between two comparisons without a change of the metadata. Followers that stopped fetching are found then.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failed request to the controller.
const PAUSE: Duration = Duration::from_millis(500);

/// Keeps the partitions of this host in line with the cluster's metadata.
pub(crate) struct Steward {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) catalogue: Arc<Catalogue>,
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) topics: Arc<Topics>,
}

impl Steward {
    /// Acts on every change of the metadata until the task is cancelled.
    pub(crate) async fn run(self) {
        let mut images = self.cluster.member.images();
        let mut reduced = strangers::Reduced::new();
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            if let Err(error) = self.act(&image, &mut reduced).await {
                tracing::warn!(%error, "the copies of this host cannot be updated in the cluster at the moment");
                tokio::time::sleep(PAUSE).await;
            }
            tokio::select! {
                changed = images.changed() => if changed.is_err() { return },
                () = self.cluster.hurry.notified() => {}
                () = tokio::time::sleep(INTERVAL) => {}
            }
        }
    }

    /// Assigns the current roles to all partitions, then requests changes from the controller.
    async fn act(&self, image: &Image, reduced: &mut strangers::Reduced) -> Result<(), ApiError> {
        // Until the metadata contains this start of the host, it may still count its replicas as in sync.
        let member = &self.cluster.member;
        if image.brokers.get(&member.node()).is_none_or(|own| own.epoch != member.session().epoch) {
            return Ok(());
        }
        // Deleting many topics takes long, and others wait for their roles.
        self.assign_roles(image).await?;
        self.remove_deleted(image).await;
        self.adopt(image).await;
        self.replace_damaged(image).await;
        self.mark_complete(image)?;
        self.assign_roles(image).await?;
        let is_behind = self.is_behind(image).await?;
        self.report_failure(image, is_behind).await;
        let led = self.led();
        self.ask_modules(&led).await?;
        propose(&self.cluster.member, led.into_iter(), self.cluster.lag_max).await;
        for appender in &self.partitions.appenders {
            appender.update(Worker::expire_waiting).await?;
        }
        // The controller does not check whether the following requests are based on the present state.
        if !self.cluster.member.is_current() {
            return Ok(());
        }
        let snapshot = self.catalogue.snapshot();
        let copies: Vec<_> = snapshot.visible().map(|topic| (topic.id, topic.name.as_str())).collect();
        let protected = self.cluster.protect(&copies, &snapshot.acls).await;
        self.report_changed_settings(image);
        self.move_strangers(image, reduced).await?;
        if self.cluster.is_leaving() {
            return Ok(());
        }
        self.remove_spares(image).await?;
        self.promote(image).await;
        self.take_leadership(image).await?;
        // A refusal for one copy must not keep the others from getting their replicas.
        let raised = self.raise_epochs(image).await;
        if raised.as_ref().is_err_and(|error| error.code == ErrorCode::RequestTimedOut) {
            return raised;
        }
        self.add_replicas(image).await?;
        self.stand_by(image).await.and(raised).and(protected)
    }

    /// Returns the partitions that this host leads.
    fn led(&self) -> Vec<(PartitionId, Arc<Leadership>)> {
        let leads = |partition: PartitionView| {
            let id = PartitionId { topic: partition.topic.id, index: partition.index };
            Some((id, partition.slot.ok()?.leadership()?))
        };
        self.partitions.each(&self.catalogue.snapshot()).into_iter().filter_map(leads).collect()
    }

    /// Asks the modules of partitions which followers may join the in-sync replicas.
    async fn ask_modules(&self, led: &[(PartitionId, Arc<Leadership>)]) -> Result<(), ApiError> {
        let mut asked = Vec::new();
        for (id, leadership) in led {
            for (replica, end) in leadership.candidates() {
                let (id, node) = (*id, replica.id);
                let may_join = move |worker: &mut Worker| worker.may_join(id, &replica, end);
                asked.push((id, node, leadership, self.partitions.appender(id).begin(may_join).await?));
            }
        }
        for (id, node, leadership, answer) in asked {
            match answer.await {
                Ok(Ok(())) => leadership.admit(node),
                Ok(Err(reason)) => {
                    tracing::debug!(topic = %id.topic, partition = id.index, node, reason, "a replica may not join the in-sync replicas");
                }
                // The host is shutting down.
                Err(_) => return Ok(()),
            }
        }
        Ok(())
    }

    /// Tells the append threads which partitions this host leads.
    pub(crate) async fn assign_roles(&self, image: &Image) -> Result<(), ApiError> {
        let (node, snapshot) = (self.cluster.member.node(), self.catalogue.snapshot());
        for (topic, partitions) in self.copies(image) {
            let limits = Limits {
                epoch_boundary: self.cluster.copy(topic.id).map_or(i32::MAX, |copy| copy.epoch_boundary),
                min_insync: self.cluster.min_insync,
            };
            for (index, partition) in (0..topic.partitions).zip(&partitions) {
                let id = PartitionId { topic: topic.id, index };
                let Ok(reader) = self.partitions.opened(&topic, index) else { continue };
                // The other replicas would remove everything that this host lacks.
                let leads = partition.leader == node && !snapshot.incomplete.contains(&id);
                let assignment = leads.then(|| assignment(image, &topic.name, partition, limits));
                // An offline log cannot begin a leader epoch; `report_failure` lets another broker lead.
                let is_possible = !leads || reader.view().offline.is_none();
                if is_possible && reader.assignment() != assignment {
                    let hurry = Arc::clone(&self.cluster.hurry);
                    let assign = move |worker: &mut Worker| worker.assign(id, assignment, &hurry);
                    // The worker logs an error, which must not hold back other partitions. The next round tries again.
                    let _ = self.partitions.appender(id).call(assign).await?;
                }
            }
        }
        Ok(())
    }

    /// Lets other brokers lead all copies if this host cannot lead one, because of a disk error or because its data is damaged or
    /// incomplete. A stock broker does the same for all partitions in a log directory.
    async fn report_failure(&self, image: &Image, is_behind: bool) {
        let node = self.cluster.member.node();
        let has_failed = |topic: &Topic, index: u32, partition: &Partition| {
            let reader = self.partitions.opened(topic, index);
            let is_offline = reader.map_or(true, |reader| reader.view().offline.is_some());
            is_offline && partition.leader == node && partition.replicas.len() > 1
        };
        let has_failed = self.copies(image).iter().any(|(topic, partitions)| {
            (0..).zip(partitions).any(|(index, partition)| has_failed(topic, index, partition))
        });
        if (has_failed || is_behind) && !self.cluster.member.session().is_leaving() {
            tracing::error!(
                "the data of a copy that this host should lead is damaged or incomplete, or the disk has failed; other brokers lead all \
                 copies until this host is started again"
            );
            self.cluster.member.report_failure().await;
        }
    }

    /// Logs copies whose protective settings were changed through a stock broker. Restoring them could undo another host's promotion.
    fn report_changed_settings(&self, image: &Image) {
        for topic in self.catalogue.snapshot().visible() {
            // Another host may not have read yet that the leading one has promoted the topic.
            let first = image.topic_by_id(topic.id).and_then(|known| known.partitions.first());
            if first.is_some_and(|first| first.leader == self.cluster.member.node())
                && !has_settings_of_copies(image, &topic.name)
                && self.cluster.check_unsealed(topic).is_ok()
                && self.cluster.is_first_report(topic.id, Problem::Unprotected)
            {
                tracing::error!(
                    topic = topic.name,
                    settings = describe_settings(&topic.values),
                    "the settings of a copy were changed, so stock brokers may delete its data or accept writes; set these \
                     through a stock broker"
                );
            }
        }
    }

    /// Requests changes of replicas, and logs refusals.
    async fn request(&self, changes: &[(Place, Option<Vec<i32>>)]) -> Result<(), ApiError> {
        if changes.is_empty() {
            return Ok(());
        }
        for ((topic, partition), reason) in self.cluster.placement.assign(changes).await? {
            tracing::warn!(topic, partition, reason, "the controller refuses to change the replicas");
        }
        Ok(())
    }

    /// Returns the copies of this host with their partitions in the cluster.
    fn copies(&self, image: &Image) -> Vec<(Arc<Topic>, Vec<Arc<Partition>>)> {
        let snapshot = self.catalogue.snapshot();
        let known = snapshot.visible().filter_map(|topic| {
            let partitions = image.topic_by_id(topic.id)?.partitions.clone();
            Some((Arc::clone(topic), partitions))
        });
        known.collect()
    }
}

fn id_of(topic: Uuid, index: usize) -> PartitionId {
    PartitionId { topic, index: u32::try_from(index).unwrap_or(u32::MAX) }
}

fn place(topic: &str, index: usize) -> Place {
    (topic.to_owned(), i32::try_from(index).unwrap_or(i32::MAX))
}

/// Limits of a partition that the metadata of the cluster does not contain.
#[derive(Clone, Copy)]
struct Limits {
    /// The lowest leader epoch of the cluster.
    epoch_boundary: i32,
    /// The default for `min.insync.replicas`.
    min_insync: usize,
}

fn assignment(image: &Image, topic: &str, partition: &Partition, limits: Limits) -> Assignment {
    let is_offline = |node: &i32| image.brokers.get(node).is_none_or(|broker| broker.fenced);
    let minimum = image.topic_setting(topic, "min.insync.replicas");
    let minimum = minimum.or_else(|| image.broker_setting(partition.leader, "min.insync.replicas"));
    Assignment {
        epoch_boundary: limits.epoch_boundary,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        replicas: partition.replicas.clone(),
        isr: partition.isr.clone(),
        offline: partition.replicas.iter().copied().filter(is_offline).collect(),
        min_insync: minimum
            .and_then(|value| value.trim().parse().ok())
            .unwrap_or(limits.min_insync)
            .min(partition.replicas.len()),
    }
}
