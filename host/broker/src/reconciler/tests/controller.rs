//! The rules by which Kafka's controller changes partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use uuid::Uuid;
use verbatim_metadata::Image;
use verbatim_metadata::image::{Broker, Partition, Topic};

use crate::catalogue::PartitionId;
use crate::cluster::configs::CLEAN_ELECTIONS;
use crate::cluster::replicas::{id_of, is_active, is_settled, target};

/// The way in which a change selects the leader.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Elect {
    Current,
    Preferred,
    Unclean,
}

pub(super) struct Controller {
    pub(super) image: Arc<Image>,
    began: Instant,
    pub(super) now: Instant,
    /// Whether the last in-sync replica leaves them, too, as with eligible leader replicas (KIP-966).
    empties_isr: bool,
    last_leaders: BTreeMap<PartitionId, i32>,
    /// The replicas whose log directory counts as lost.
    pub(super) offline: BTreeSet<(PartitionId, i32)>,
    epoch: i64,
}

impl Controller {
    pub(super) fn new(empties_isr: bool) -> Self {
        let image = Default::default();
        let last_leaders = Default::default();
        let offline = Default::default();
        let now = Instant::now();
        Self { image, began: now, now, empties_isr, last_leaders, offline, epoch: 0 }
    }

    pub(super) fn edit(&mut self) -> &mut Image {
        Arc::make_mut(&mut self.image)
    }

    pub(super) fn partitions(&self) -> Vec<(PartitionId, Arc<Partition>)> {
        let of = |topic: &Arc<Topic>| {
            let partitions = topic.partitions.iter().enumerate();
            partitions.map(|(index, one)| (id_of(topic.id, index), Arc::clone(one))).collect::<Vec<_>>()
        };
        self.image.topics().flat_map(of).collect()
    }

    pub(super) fn partition(&self, id: PartitionId) -> Option<Partition> {
        Some(Partition::clone(self.image.topic_by_id(id.topic)?.partitions.get(id.index as usize)?))
    }

    /// Registers a fenced broker, and returns its epoch.
    pub(super) fn register(&mut self, node: i32, is_host: bool) -> i64 {
        self.epoch += 1;
        let rack = Some((node % 2).to_string());
        let broker = Broker { epoch: self.epoch, is_host, rack, fenced: true, ..Broker::default() };
        self.edit().brokers.insert(node, Arc::new(broker));
        self.epoch
    }

    pub(super) fn set_fenced(&mut self, node: i32, fenced: bool) {
        if self.image.brokers[&node].fenced == fenced {
            return;
        }
        Arc::make_mut(self.edit().brokers.get_mut(&node).unwrap()).fenced = fenced;
        for (id, partition) in self.partitions() {
            match fenced {
                true => self.expel(id, node),
                false if partition.leader < 0 => self.change(id, Elect::Current, |_| {}),
                false => {}
            }
        }
    }

    /// Removes a replica from those in sync.
    pub(super) fn expel(&mut self, id: PartitionId, node: i32) {
        let empties_isr = self.empties_isr;
        self.change(id, Elect::Current, |partition| {
            if partition.isr.len() > 1 || empties_isr {
                partition.isr.retain(|other| *other != node);
            }
        });
    }

    /// Adds partitions to a topic, which is created if it is missing.
    pub(super) fn create(&mut self, name: &str, id: Uuid, assignments: Vec<Vec<i32>>) -> Option<()> {
        let mut partitions =
            self.image.topic_by_id(id).map(|topic| topic.partitions.clone()).unwrap_or_default();
        for replicas in assignments {
            let isr: Vec<i32> =
                replicas.iter().copied().filter(|node| is_active(&self.image, *node)).collect();
            let leader = *isr.first()?;
            let none = Partition::default();
            partitions.push(Arc::new(Partition {
                replicas,
                isr,
                leader,
                leader_epoch: 0,
                partition_epoch: 0,
                ..none
            }));
        }
        self.edit().set_topic(Topic { name: name.to_owned(), id, partitions });
        Some(())
    }

    pub(super) fn reassign(&mut self, id: PartitionId, to: Option<Vec<i32>>) -> Option<()> {
        let Some(to) = to else { return self.cancel(id) };
        assert!(!to.is_empty() && BTreeSet::from_iter(&to).len() == to.len(), "{to:?}");
        to.iter().all(|node| self.image.brokers.contains_key(node)).then_some(())?;
        self.partition(id)?;
        self.change(id, Elect::Current, |partition| {
            let removing: Vec<i32> =
                partition.replicas.iter().copied().filter(|node| !to.contains(node)).collect();
            let adding: Vec<i32> =
                to.iter().copied().filter(|node| !partition.replicas.contains(node)).collect();
            partition.replicas = [&to[..], &removing].concat();
            // An empty list does not replace that of an earlier move.
            if !removing.is_empty() {
                partition.removing = removing;
            }
            if !adding.is_empty() {
                partition.adding = adding;
            }
        });
        Some(())
    }

    fn cancel(&mut self, id: PartitionId) -> Option<()> {
        let partition = self.partition(id).filter(|partition| !is_settled(partition))?;
        let name = &self.image.topic_by_id(id.topic)?.name;
        assert!(self.image.topic_setting(name, CLEAN_ELECTIONS.0) != Some("true"));
        partition.isr.iter().find(|node| !partition.adding.contains(node))?;
        self.change(id, Elect::Current, |partition| {
            let added = std::mem::take(&mut partition.adding);
            partition.replicas.retain(|node| !added.contains(node));
            partition.isr.retain(|node| !added.contains(node));
            partition.removing.clear();
        });
        Some(())
    }

    /// Changes a partition, completes its move if possible, and elects its leader.
    pub(super) fn change(&mut self, id: PartitionId, elect: Elect, edit: impl FnOnce(&mut Partition)) {
        let Some(before) = self.partition(id) else { return };
        let mut after = before.clone();
        edit(&mut after);
        let kept = target(&after);
        if !is_settled(&after)
            && !kept.is_empty()
            && kept.iter().chain(&after.adding).all(|node| after.isr.contains(node))
        {
            after.isr.retain(|node| kept.contains(node));
            after.replicas = kept;
            after.adding = Vec::new();
            after.removing = Vec::new();
        }
        self.elect(id, &mut after, elect);
        let removed: Vec<i32> =
            before.replicas.iter().copied().filter(|node| !after.replicas.contains(node)).collect();
        after.leader_epoch += i32::from(after.leader != before.leader || !removed.is_empty());
        if after == before {
            return;
        }
        after.partition_epoch += 1;
        self.offline.retain(|(other, node)| *other != id || !removed.contains(node));
        if after.leader >= 0 {
            self.last_leaders.insert(id, after.leader);
        } else if before.leader >= 0 {
            self.last_leaders.insert(id, before.leader);
        }
        let mut topic = Topic::clone(self.image.topic_by_id(id.topic).unwrap());
        topic.partitions[id.index as usize] = Arc::new(after);
        self.edit().set_topic(topic);
        let time = ((self.now - self.began).as_millis().try_into().unwrap(), self.now);
        self.edit().note_change(id.topic, id.index as usize, &before, time);
    }

    fn elect(&self, id: PartitionId, partition: &mut Partition, elect: Elect) {
        let is_online = |node: &i32| is_active(&self.image, *node) && !self.offline.contains(&(id, *node));
        let current = partition.leader;
        let preferred = partition.replicas.first().filter(|_| elect == Elect::Preferred);
        let mut candidates = preferred.into_iter().chain([&current]).chain(&partition.replicas).copied();
        if let Some(leader) = candidates.find(|node| partition.isr.contains(node) && is_online(node)) {
            partition.leader = leader;
            return;
        }
        let last = self
            .last_leaders
            .get(&id)
            .filter(|last| partition.isr.is_empty() && partition.replicas.contains(last));
        let any = partition.replicas.iter().filter(|_| elect == Elect::Unclean);
        partition.leader = last.into_iter().chain(any).copied().find(is_online).unwrap_or(-1);
        if partition.leader >= 0 {
            partition.isr = vec![partition.leader];
        }
    }
}
