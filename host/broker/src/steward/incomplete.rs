//! Partitions that lack data which other replicas may have. This host must not lead them, because the others would remove everything
//! that it lacks.

use std::collections::BTreeMap;

use verbatim_metadata::Image;
use verbatim_metadata::image::Partition;

use super::{Steward, id_of, place};
use crate::catalogue::PartitionId;
use crate::cluster::{Place, Problem};
use crate::errors::ApiError;

impl Steward {
    /// Records that partitions lack data, before their empty logs exist. This host does not lead them until another leader has taken them
    /// into the in-sync replicas.
    pub(super) fn mark_incomplete(&self, ids: impl Iterator<Item = PartitionId>) -> Result<(), ApiError> {
        let ids: Vec<PartitionId> = ids.collect();
        if ids.is_empty() {
            return Ok(());
        }
        self.catalogue.update(|draft| {
            draft.incomplete.extend(ids);
            Ok(())
        })
    }

    /// Records which partitions have become complete: other brokers lead them and count this host as in sync.
    pub(super) fn mark_complete(&self, image: &Image) -> Result<(), ApiError> {
        let (node, snapshot) = (self.cluster.member.node(), self.catalogue.snapshot());
        let is_complete = |id: &PartitionId| {
            let place = usize::try_from(id.index).unwrap_or(usize::MAX);
            let partition = image.topic_by_id(id.topic).and_then(|topic| topic.partitions.get(place));
            partition.is_none_or(|partition| {
                partition.leader >= 0 && partition.leader != node && partition.isr.contains(&node)
            })
        };
        if !snapshot.incomplete.iter().any(is_complete) {
            return Ok(());
        }
        self.catalogue.update(|draft| {
            draft.incomplete.retain(|id| !is_complete(id));
            Ok(())
        })
    }

    /// Compares incomplete partitions that the controller wants this host to lead with their other replicas. Those that lack nothing are
    /// complete. Returns true if a replica has more data, so that it should lead instead.
    pub(super) async fn is_behind(&self, image: &Image) -> Result<bool, ApiError> {
        let (node, snapshot) = (self.cluster.member.node(), self.catalogue.snapshot());
        let mut led = Vec::new();
        for id in &snapshot.incomplete {
            let index = usize::try_from(id.index).unwrap_or(usize::MAX);
            let Some(topic) = image.topic_by_id(id.topic) else { continue };
            let Some(partition) = topic.partitions.get(index).filter(|one| one.leader == node) else {
                continue;
            };
            led.push((place(&topic.name, index), id_of(topic.id, index), partition));
        }
        if led.is_empty() {
            return Ok(false);
        }
        let ends =
            self.ends_of_others(image, led.iter().map(|(place, _, partition)| (place, &***partition))).await;
        let (mut complete, mut is_behind) = (Vec::new(), false);
        for (place, id, partition) in led {
            let own =
                snapshot.topic_by_id(id.topic).and_then(|topic| self.partitions.opened(topic, id.index).ok());
            let Some(own) = own.map(|reader| reader.view().end) else { continue };
            let others = partition
                .replicas
                .iter()
                .filter(|other| **other != node && image.brokers.contains_key(other));
            let (mut silent, mut ahead) = (Vec::new(), Vec::new());
            for other in others {
                match ends.get(&(*other, place.clone())) {
                    None => silent.push(*other),
                    Some(end) if *end > own => ahead.push(*other),
                    Some(_) => {}
                }
            }
            if !ahead.is_empty() {
                is_behind = true;
                tracing::error!(
                    topic = place.0, partition = place.1, brokers = ?ahead,
                    "other replicas have data that this host has lost, so they should lead the copy; if none of them does, stop this \
                     host and start it with its newest data folder. If there is none, elect a replica with kafka-leader-election \
                     --election-type unclean before"
                );
            } else if silent.is_empty() {
                complete.push(id);
            } else if self.cluster.is_first_report(id.topic, Problem::Incomplete) {
                tracing::warn!(
                    topic = place.0, partition = place.1, brokers = ?silent,
                    "this host does not lead the copy until these brokers answer, because they may have data that it has lost"
                );
            }
        }
        if !complete.is_empty() {
            self.catalogue.update(|draft| {
                draft.incomplete.retain(|id| !complete.contains(id));
                Ok(())
            })?;
        }
        Ok(is_behind)
    }

    /// Asks the other replicas of these partitions where their logs end. Those that do not answer are missing.
    pub(super) async fn ends_of_others<'a>(
        &self,
        image: &Image,
        partitions: impl Iterator<Item = (&'a Place, &'a Partition)>,
    ) -> BTreeMap<(i32, Place), i64> {
        let mut asked: BTreeMap<i32, Vec<Place>> = BTreeMap::new();
        for (place, partition) in partitions {
            for other in partition.replicas.iter().filter(|other| **other != self.cluster.member.node()) {
                if image.brokers.get(other).is_some_and(|broker| !broker.fenced) {
                    asked.entry(*other).or_default().push(place.clone());
                }
            }
        }
        let mut ends = BTreeMap::new();
        for (other, places) in asked {
            if let Ok(found) = self.cluster.peers.ends(other, &places).await {
                ends.extend(found.into_iter().map(|(place, end)| ((other, place), end)));
            }
        }
        ends
    }
}
