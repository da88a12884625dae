//! Applies metadata records to an image.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Instant;

use uuid::Uuid;

use super::record::{Change, Record};
use crate::Image;
use crate::image::{Partition, Resource, Topic};

/// The reason why a record contradicts the metadata before it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a record of the metadata log refers to {0}, which does not exist")]
pub(super) struct Dangling(String);

/// A partition by topic id and number.
type Place = (Uuid, usize);

impl Image {
    /// Applies one record that the controller wrote at `time_ms`. Records that begin or end transactions have no effect here.
    pub(super) fn apply(&mut self, record: Record, time_ms: i64) -> Result<(), Dangling> {
        match record {
            Record::Broker { node, broker, supported } => {
                self.brokers.insert(node, broker);
                self.supported.insert(node, supported);
            }
            Record::BrokerRemoved { node } => {
                self.brokers.remove(&node);
                self.supported.remove(&node);
            }
            Record::BrokerChanged { node, change } => {
                let broker = self.brokers.get_mut(&node).ok_or_else(|| Dangling(format!("broker {node}")))?;
                let broker = Arc::make_mut(broker);
                broker.fenced = change.fenced.unwrap_or(broker.fenced);
                broker.shutting_down = change.shutting_down.unwrap_or(broker.shutting_down);
                replace(&mut broker.directories, change.directories);
                replace(&mut broker.cordoned, change.cordoned);
            }
            Record::Topic { name, id } => self.set_topic(Topic { name, id, partitions: Vec::new() }),
            Record::TopicRemoved { id } => {
                self.topic_by_id(id).ok_or_else(|| unknown_topic(id))?;
                self.remove_topic(id);
            }
            Record::Partition { topic, index, partition, eligible } => {
                let place = place(topic, index)?;
                self.put_partition(place, partition)?;
                self.set_eligible(place, eligible);
                self.forget_changes(topic, place.1);
            }
            Record::PartitionChanged { topic, index, change } => {
                self.change_partition(place(topic, index)?, change, time_ms)?;
            }
            Record::ElrCleared { topic } => self.clear_elr(&topic, time_ms)?,
            Record::Setting { kind, resource, name, value } => {
                self.set(Resource { kind, name: resource }, name, value);
            }
            // Level 0 disables a feature.
            Record::Feature { name, level: 0 } => drop(self.features.remove(&name)),
            Record::Feature { name, level } => drop(self.features.insert(name, level)),
            Record::Security(change) => Arc::make_mut(&mut self.security).apply(change),
            Record::TransactionBegun
            | Record::TransactionEnded
            | Record::TransactionAborted
            | Record::Other => {}
        }
        Ok(())
    }

    fn topic_mut(&mut self, id: Uuid) -> Result<&mut Topic, Dangling> {
        let topic = self.names.get(&id).and_then(|name| self.topics.get_mut(name));
        topic.map(Arc::make_mut).ok_or_else(|| unknown_topic(id))
    }

    /// Adds or replaces a partition. A snapshot lists the partitions of a topic in any order.
    fn put_partition(&mut self, (topic, place): Place, partition: Arc<Partition>) -> Result<(), Dangling> {
        let partitions = &mut self.topic_mut(topic)?.partitions;
        if place >= partitions.len() {
            partitions.resize_with(place.saturating_add(1), Arc::default);
        }
        if let Some(present) = partitions.get_mut(place) {
            *present = partition;
        }
        Ok(())
    }

    fn change_partition(&mut self, place: Place, mut change: Change, time_ms: i64) -> Result<(), Dangling> {
        let (topic, index) = place;
        let elr = change.elr.take();
        let last_known = change.last_known_elr.take();
        let partition = self.topic_mut(topic).ok().and_then(|topic| topic.partitions.get_mut(index));
        let partition = partition.ok_or_else(|| unknown_partition(topic, index))?;
        let before = Arc::clone(partition);
        Arc::make_mut(partition).change(change);
        self.note_change(topic, index, &before, (time_ms, Instant::now()));
        if elr.is_some() || last_known.is_some() {
            let mut eligible = self.eligible.get(&place).cloned().unwrap_or_default();
            replace(&mut eligible.elr, elr);
            replace(&mut eligible.last_known, last_known);
            self.set_eligible(place, eligible);
        }
        Ok(())
    }

    /// Clears the eligible leader replicas of a topic, or of all. As in Kafka, this raises the epoch of each partition that has some.
    fn clear_elr(&mut self, name: &str, time_ms: i64) -> Result<(), Dangling> {
        let named = self.topic(name).map(|topic| topic.id);
        let is_meant = |(topic, _): &Place| name.is_empty() || named == Some(*topic);
        let places: Vec<Place> = self.eligible.keys().copied().filter(is_meant).collect();
        let cleared = Change { elr: Some(Vec::new()), last_known_elr: Some(Vec::new()), ..Change::default() };
        places.into_iter().try_for_each(|place| self.change_partition(place, cleared.clone(), time_ms))
    }

    fn set(&mut self, resource: Resource, name: String, value: Option<String>) {
        let settings = self.settings.entry(resource.clone()).or_default();
        let changed = Arc::make_mut(settings);
        match value {
            Some(value) => drop(changed.insert(name, value)),
            None => drop(changed.remove(&name)),
        }
        if changed.is_empty() {
            self.settings.remove(&resource);
        }
    }
}

/// More partitions than a topic can have in practice. A damaged record cannot request more memory than that.
const PARTITIONS_MAX: usize = 1_000_000;

fn unknown_topic(id: Uuid) -> Dangling {
    Dangling(format!("topic {id}"))
}

fn place(topic: Uuid, index: i32) -> Result<Place, Dangling> {
    let place = usize::try_from(index).ok().filter(|place| *place < PARTITIONS_MAX);
    Ok((topic, place.ok_or_else(|| unknown_partition(topic, index))?))
}

fn unknown_partition(topic: Uuid, index: impl Display) -> Dangling {
    Dangling(format!("partition {index} of topic {topic}"))
}

impl Partition {
    fn change(&mut self, change: Change) {
        let Change { isr, leader, replicas, removing, adding, .. } = change;
        if let Some(leader) = leader {
            self.leader = leader;
            // Every election has its own epoch, even if it confirms the leader.
            self.leader_epoch = self.leader_epoch.saturating_add(1);
        }
        replace(&mut self.isr, isr);
        replace(&mut self.replicas, replicas);
        replace(&mut self.removing, removing);
        replace(&mut self.adding, adding);
        self.partition_epoch = self.partition_epoch.saturating_add(1);
    }
}

fn replace<T>(old: &mut T, new: Option<T>) {
    if let Some(new) = new {
        *old = new;
    }
}
