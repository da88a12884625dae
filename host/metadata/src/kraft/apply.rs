//! Applies metadata records to an image.

use std::sync::Arc;

use uuid::Uuid;

use super::record::{Change, Record};
use crate::Image;
use crate::image::{Partition, Resource, TOPIC, Topic};

/// The reason why a record contradicts the metadata before it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a record of the metadata log refers to {0}, which does not exist")]
pub(super) struct Dangling(String);

impl Image {
    /// Applies one record. Records that begin or end transactions have no effect here.
    pub(super) fn apply(&mut self, record: Record) -> Result<(), Dangling> {
        match record {
            Record::Broker { node, broker } => drop(self.brokers.insert(node, broker)),
            Record::BrokerRemoved { node } => drop(self.brokers.remove(&node)),
            Record::BrokerChanged { node, change } => {
                let broker = self.brokers.get_mut(&node).ok_or_else(|| Dangling(format!("broker {node}")))?;
                let broker = Arc::make_mut(broker);
                broker.fenced = change.fenced.unwrap_or(broker.fenced);
                broker.shutting_down = change.shutting_down.unwrap_or(broker.shutting_down);
                replace(&mut broker.directories, change.directories);
                replace(&mut broker.cordoned, change.cordoned);
            }
            Record::Topic { name, id } => {
                self.names.insert(id, name.clone());
                self.topics.insert(name.clone(), Arc::new(Topic { name, id, partitions: Vec::new() }));
            }
            Record::TopicRemoved { id } => {
                let name = self.names.remove(&id).ok_or_else(|| unknown_topic(id))?;
                self.topics.remove(&name);
                self.settings.remove(&Resource { kind: TOPIC, name });
            }
            Record::Partition { topic, index, partition } => self.put_partition(topic, index, partition)?,
            Record::PartitionChanged { topic, index, change } => {
                self.partition_mut(topic, index)?.change(change);
            }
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
    fn put_partition(&mut self, topic: Uuid, index: i32, partition: Arc<Partition>) -> Result<(), Dangling> {
        let partitions = &mut self.topic_mut(topic)?.partitions;
        let place = usize::try_from(index).ok().filter(|place| *place < PARTITIONS_MAX);
        let place = place.ok_or_else(|| unknown_partition(topic, index))?;
        if place >= partitions.len() {
            partitions.resize_with(place.saturating_add(1), Arc::default);
        }
        if let Some(present) = partitions.get_mut(place) {
            *present = partition;
        }
        Ok(())
    }

    fn partition_mut(&mut self, topic: Uuid, index: i32) -> Result<&mut Partition, Dangling> {
        let place = usize::try_from(index).ok();
        let partition = place.and_then(|place| self.topic_mut(topic).ok()?.partitions.get_mut(place));
        partition.map(Arc::make_mut).ok_or_else(|| unknown_partition(topic, index))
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

fn unknown_partition(topic: Uuid, index: i32) -> Dangling {
    Dangling(format!("partition {index} of topic {topic}"))
}

impl Partition {
    fn change(&mut self, change: Change) {
        let Change { isr, leader, replicas, removing, adding } = change;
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
