//! Adds, changes and removes the topics of this host, so that they are those that the cluster has assigned to it.

use std::sync::Arc;

use verbatim_metadata::Image;
use verbatim_metadata::image::{Partition, Topic as Assigned};

use super::{Steward, id_of};
use crate::catalogue::settings::Settings;
use crate::catalogue::{PartitionId, State, Topic};
use crate::cluster::{CopyRecord, Problem};
use crate::errors::ApiError;

impl Steward {
    /// Returns true if a partition of the topic is assigned to this host.
    fn is_assigned(&self, topic: &Assigned) -> bool {
        let node = self.cluster.member.node();
        topic.partitions.iter().any(|partition| partition.replicas.contains(&node))
    }

    /// Removes copies that were deleted in the cluster or moved to other brokers.
    pub(super) async fn remove_deleted(&self, image: &Image) {
        let snapshot = self.catalogue.snapshot();
        for topic in snapshot.visible().filter(|topic| !self.cluster.is_new(&topic.name)) {
            let known = image.topic_by_id(topic.id);
            if known.is_some_and(|known| self.is_assigned(known)) {
                continue;
            }
            // A host that leaves keeps its data, in case the other brokers lose theirs.
            if known.is_some() && self.cluster.is_leaving() {
                continue;
            }
            let removed = match self.topics.remove(topic).await {
                Ok(()) if known.is_none() => self.cluster.forget(topic.id).await,
                removed => removed,
            };
            let reason = if known.is_some() { "it was moved to other brokers" } else { "it was deleted" };
            match removed {
                Ok(()) => tracing::info!(topic = topic.name, reason, "copy removed from this host"),
                Err(error) => tracing::error!(topic = topic.name, reason, %error, "a copy cannot be removed"),
            }
        }
    }

    /// Adds copies that another host has created, or whose data this host has lost. They are fetched from their leaders. Also applies
    /// what other hosts have changed.
    pub(super) async fn adopt(&self, image: &Image) {
        let snapshot = self.catalogue.snapshot();
        for topic in
            image.topics().filter(|topic| self.is_assigned(topic) && !self.cluster.is_new(&topic.name))
        {
            let Some(copy) = self.cluster.copy(topic.id) else { continue };
            let partitions = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
            let adopted = match snapshot.topic_by_id(topic.id) {
                _ if !self.cluster.is_for_hosts(topic.id) => Ok(()),
                None => self.add(topic, copy).await,
                Some(own) if own.partitions < partitions || own.values != copy.properties => {
                    let new = topic
                        .partitions
                        .iter()
                        .enumerate()
                        .skip(usize::try_from(own.partitions).unwrap_or(0));
                    let led = new.filter(|(_, partition)| partition.leader != self.cluster.member.node());
                    let marked = self.mark_incomplete(led.map(|(index, _)| id_of(topic.id, index)));
                    match marked {
                        Ok(()) => self.topics.align(topic.id, partitions).await,
                        failed => failed,
                    }
                }
                Some(_) => Ok(()),
            };
            if let Err(error) = adopted
                && self.cluster.is_first_report(topic.id, Problem::Unusable)
            {
                tracing::error!(topic = topic.name, %error, "this host cannot store a copy that is assigned to it");
            }
        }
    }

    async fn add(&self, topic: &Assigned, copy: CopyRecord) -> Result<(), ApiError> {
        let node = self.cluster.member.node();
        // The other replicas would remove everything that an empty leader does not have. Without a leader, the controller may elect this
        // host at any time.
        let has_leader = |partition: &Partition| partition.leader >= 0 && partition.leader != node;
        let is_needed = |partition: &Arc<Partition>| !has_leader(partition) && partition.replicas.len() > 1;
        if topic.partitions.iter().any(is_needed) {
            if self.cluster.is_first_report(topic.id, Problem::Lost) {
                tracing::error!(
                    topic = topic.name,
                    "this host has lost the data of a copy that no other broker leads; start the brokers with its replicas. If they \
                     do not take over, stop this host, elect one of them with kafka-leader-election --election-type unclean, and \
                     start this host again"
                );
            }
            return Ok(());
        }
        let added = Topic {
            name: topic.name.clone(),
            id: topic.id,
            partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
            settings: Settings::read(&copy.properties)?,
            values: copy.properties,
            inactive_keys: Default::default(),
            generation: 0,
            state: State::Live,
        };
        self.mark_incomplete((0..added.partitions).map(|index| PartitionId { topic: added.id, index }))?;
        self.topics.add(added).await
    }

    /// Replaces partitions that cannot be opened, because data is damaged or missing, by empty ones if another broker leads them. Their
    /// data is then fetched again.
    pub(super) async fn replace_damaged(&self, image: &Image) {
        let node = self.cluster.member.node();
        for view in self.partitions.each(&self.catalogue.snapshot()) {
            let Err(reason) = &view.slot else { continue };
            let place = usize::try_from(view.index).unwrap_or(usize::MAX);
            let partition = image.topic_by_id(view.topic.id).and_then(|topic| topic.partitions.get(place));
            let is_led = partition.is_some_and(|partition| partition.leader >= 0 && partition.leader != node);
            if !is_led {
                continue;
            }
            let (topic, partition) = (&view.topic.name, view.index);
            tracing::warn!(
                topic,
                partition,
                reason,
                "a damaged partition is replaced and fetched from its leader"
            );
            let id = PartitionId { topic: view.topic.id, index: view.index };
            let replaced = match self.mark_incomplete(std::iter::once(id)) {
                Ok(()) => self.topics.replace_partition(&view.topic, view.index).await,
                failed => failed,
            };
            if let Err(error) = replaced {
                tracing::error!(topic, partition, %error, "a damaged partition cannot be replaced");
            }
        }
    }
}
