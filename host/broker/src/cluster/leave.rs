//! Moves all partitions to other brokers and removes the host from its cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use verbatim_metadata::image::Partition;
use verbatim_metadata::{Image, MemberError};
use verbatim_protocol::names::first_of;

use super::placement::Reassignment;
use super::records::TOPIC;
use super::replicas::{check_uncordoned, known, place};
use super::{Cluster, Stage, protection};
use crate::errors::ApiError;

/// The interval at which moves are requested again, for example after the controller has changed.
const INTERVAL: Duration = Duration::from_secs(2);

/// The reason why a host cannot leave its cluster.
#[derive(Debug, thiserror::Error)]
pub enum LeaveError {
    /// The host has not joined a cluster.
    #[error("the host has not joined a cluster")]
    Standalone,
    /// Data would be lost.
    #[error(
        "this host has the only in-sync replica of {0} that can be reached; wait until other brokers have caught up, or delete the \
         topics"
    )]
    OnlyReplica(String),
    /// Only a host can complete a promotion.
    #[error("the promotion of {0} is not complete; wait for it with `verbatim promote`")]
    Promoting(String),
    /// The host has left, but its topic or its ACLs remain.
    #[error(
        "the host has left, but the topic {TOPIC} or its ACLs remain ({0}); delete them with Kafka's tools"
    )]
    Remains(String),
    /// The controller cannot be reached or refuses the moves.
    #[error("partitions cannot be moved to other brokers: {0}")]
    Refused(String),
    /// The host has moved its partitions and stopped, but its registration remains.
    #[error(
        "the host has stopped, but its registration remains ({error}); remove it with `kafka-cluster.sh unregister \
         --bootstrap-server HOST:PORT --id {node}`"
    )]
    Registered {
        /// The node id.
        node: i32,
        /// The failure.
        error: MemberError,
    },
}

impl From<ApiError> for LeaveError {
    fn from(error: ApiError) -> Self {
        Self::Refused(error.text)
    }
}

/// A host without partitions that is about to leave its cluster. Dropping it lets the host create and lead copies again.
pub struct Departure(Arc<Cluster>);

impl std::fmt::Debug for Departure {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Departure").field(&self.0.member.node()).finish()
    }
}

impl Drop for Departure {
    fn drop(&mut self) {
        self.0.is_leaving.store(false, Ordering::Release);
        // The controller would otherwise still move partitions when their other replicas are in sync.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let cluster = Arc::clone(&self.0);
            runtime.spawn(async move { cluster.keep_copies().await });
        }
    }
}

impl Departure {
    /// Moves all partitions to other brokers. `report` receives the number of partitions that are left, and the brokers whose
    /// replicas of them are not in sync: the controller waits for these.
    pub(crate) async fn prepare(
        cluster: &Arc<Cluster>,
        report: &(dyn Fn(usize, &BTreeSet<i32>) + Send + Sync),
    ) -> Result<Self, LeaveError> {
        cluster.is_leaving.store(true, Ordering::Release);
        let departure = Self(Arc::clone(cluster));
        let mut images = cluster.member.images();
        let mut reported = (0, BTreeSet::new());
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            cluster.check_no_promotion(&image)?;
            let left = image.partitions_of(cluster.member.node()).count();
            if left == 0 {
                // The records determine what the last host removes.
                cluster.refresh().await?;
                return Ok(departure);
            }
            cluster.move_copies(&image).await?;
            let progress = (left, awaited(&image, cluster.member.node()));
            if reported != progress {
                report(progress.0, &progress.1);
                reported = progress;
            }
            // A timeout is the normal case while replicas catch up.
            let _ = tokio::time::timeout(INTERVAL, images.changed()).await;
        }
    }

    /// Returns the node id of the host.
    #[must_use]
    pub fn node(&self) -> i32 {
        self.0.member.node()
    }

    /// Removes the registration of the host from the cluster. The host must have been shut down. Without other hosts and
    /// copies, also removes the topic `__verbatim` and the ACLs of hosts.
    ///
    /// # Errors
    /// The controller cannot be reached or refuses the request.
    pub async fn unregister(self) -> Result<(), LeaveError> {
        let member = &self.0.member;
        member.leave().await.map_err(|error| LeaveError::Registered { node: member.node(), error })?;
        self.0.remove_records().await.map_err(|error| LeaveError::Remains(error.text))
    }
}

impl Cluster {
    /// Makes the checks of [`Departure::prepare`], and returns the number of partitions that it would move.
    pub(crate) async fn check_departure(&self) -> Result<usize, LeaveError> {
        let image = self.member.image();
        self.check_no_promotion(&image)?;
        self.plan_moves(&image).await?;
        Ok(image.partitions_of(self.member.node()).count())
    }

    fn check_no_promotion(&self, image: &Image) -> Result<(), LeaveError> {
        let promoted = image.topics().filter(|topic| self.stage(topic.id).is_some());
        let promoted: Vec<&String> = promoted.map(|topic| &topic.name).collect();
        if !promoted.is_empty() {
            return Err(LeaveError::Promoting(first_of(&promoted, promoted.len())));
        }
        Ok(())
    }

    /// Deletes the topic with the records and all protective ACLs, unless a host or a copy remains.
    async fn remove_records(&self) -> Result<(), ApiError> {
        self.placement.remove_spare(self.placement.spare()).await?;
        let image = self.member.image();
        let own = [self.member.node(), self.placement.spare()];
        let has_hosts = image.brokers.iter().any(|(node, broker)| broker.is_host && !own.contains(node));
        if has_hosts || image.topics().any(|topic| self.is_copy(topic.id)) {
            return Ok(());
        }
        if let Some(records) = image.topic(TOPIC) {
            self.delete(records.id).await?;
        }
        let records = self.records();
        let deleted = records.values().filter(|copy| copy.stage() != Some(Stage::Done));
        let acls: Vec<_> =
            deleted.map(|copy| protection::of_copy(&copy.name)).chain(protection::of_records()).collect();
        self.remove_acls(&acls).await
    }

    /// Returns the brokers in sync with partitions of this host that accept connections. A broker that has failed stays in sync until
    /// its session expires.
    async fn answering(&self, image: &Image) -> BTreeSet<i32> {
        let node = self.member.node();
        let in_sync: BTreeSet<i32> =
            image.partitions_of(node).flat_map(|(_, _, partition)| partition.isr.iter().copied()).collect();
        let mut answering = BTreeSet::new();
        for broker in in_sync {
            if broker != node && self.peers.connect(broker).await.is_ok() {
                answering.insert(broker);
            }
        }
        answering
    }

    /// Cancels the moves of copies that are not complete.
    async fn keep_copies(&self) {
        let node = self.member.node();
        let image = self.member.image();
        let moving = image.partitions_of(node).filter(|(topic, _, partition)| {
            partition.removing.contains(&node) && self.is_for_hosts(topic.id)
        });
        let cancelled: Vec<_> = moving.map(|(topic, index, _)| (place(&topic.name, index), None)).collect();
        if !cancelled.is_empty()
            && let Err(error) = self.placement.assign(&cancelled).await
        {
            tracing::warn!(%error, "moves of copies to other brokers cannot be cancelled");
        }
    }

    /// Returns the moves of copies that are not requested yet, unless one of them would lose data.
    async fn plan_moves(&self, image: &Image) -> Result<Vec<Reassignment>, LeaveError> {
        let node = self.member.node();
        let answering = self.answering(image).await;
        let copies = || image.partitions_of(node).filter(|(topic, ..)| self.is_copy(topic.id));
        check_uncordoned(
            image,
            copies().map(|(topic, index, partition)| (topic.name.as_str(), index, &**partition)),
        )?;
        let mut moves = Vec::new();
        let mut only = Vec::new();
        for (topic, index, partition) in copies() {
            match others(node, partition, &answering) {
                None => only.push(format!("{}-{index}", topic.name)),
                Some(_) if partition.removing.contains(&node) => {}
                Some(mut others) => {
                    others.retain(|other| known(image, partition).any(|node| node == *other));
                    moves.push((place(&topic.name, index), Some(others)));
                }
            }
        }
        if !only.is_empty() {
            return Err(LeaveError::OnlyReplica(first_of(&only, only.len())));
        }
        Ok(moves)
    }

    /// Requests to move copies to their other replicas. The reconciler moves other partitions.
    async fn move_copies(&self, image: &Image) -> Result<(), LeaveError> {
        let moves = self.plan_moves(image).await?;
        if moves.is_empty() {
            return Ok(());
        }
        tracing::info!(partitions = moves.len(), "moving copies to other brokers");
        match self.placement.assign(&moves).await?.into_iter().next() {
            None => Ok(()),
            Some(((topic, partition), reason)) => {
                Err(LeaveError::Refused(format!("{topic}-{partition}: {}", reason.text)))
            }
        }
    }
}

/// Returns the brokers that are not in sync with partitions of this node.
fn awaited(image: &Image, node: i32) -> BTreeSet<i32> {
    let missing = |partition: &Partition| {
        let missing = partition.replicas.iter().filter(|replica| !partition.isr.contains(replica));
        missing.copied().collect::<Vec<_>>()
    };
    let all = image.partitions_of(node).flat_map(|(_, _, partition)| missing(partition));
    all.filter(|replica| *replica != node).collect()
}

/// Returns the other replicas of a partition, or `None` if none of them is in sync and answers.
fn others(node: i32, partition: &Partition, answering: &BTreeSet<i32>) -> Option<Vec<i32>> {
    let has_data = partition.isr.iter().any(|replica| answering.contains(replica));
    has_data.then(|| partition.replicas.iter().copied().filter(|replica| *replica != node).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_moves_only_if_another_replica_is_in_sync() {
        let partition =
            |isr: &[i32]| Partition { replicas: vec![4, 1, 2], isr: isr.to_vec(), ..Partition::default() };
        let answering = BTreeSet::from([1, 2]);
        assert_eq!(others(4, &partition(&[4]), &answering), None);
        assert_eq!(others(4, &partition(&[4, 2]), &answering), Some(vec![1, 2]));
        assert_eq!(others(4, &partition(&[4, 2]), &BTreeSet::from([1])), None, "broker 2 does not answer");
    }
}
