//! The properties that the simulation must have: at all times, and after the faults have ended.

use verbatim_metadata::image::{Partition, Topic};

use super::controller::Elect;
use super::world::{HOSTS, STOCK, World};
use crate::catalogue::PartitionId;
use crate::cluster::replicas::{is_settled, split};
use crate::cluster::{PROMOTION_MARGIN, Stage, only_host};
use crate::reconciler::plan::ALONE_AFTER;

/// The number of ticks within which everything must heal.
const TICKS_MAX: usize = 1_000;

impl World {
    /// Checks that a leader which serves has all acknowledged records.
    pub(super) fn check_leader(&mut self, id: PartitionId, partition: &Partition) {
        let end = |node: &i32| self.shared.logs.get(&(id, *node)).copied().unwrap_or(0);
        let own = end(&partition.leader);
        let acknowledged = self.acknowledged.entry(id).or_default();
        // A host may lose its disk before any other replica has more data than it has afterwards.
        let has_lost = |host: &i32| self.lost.contains(&(id, *host));
        let may_be_gone = HOSTS.iter().any(has_lost) && HOSTS.contains(&partition.leader);
        if may_be_gone && partition.replicas.iter().all(|node| end(node) <= own) {
            *acknowledged = own.min(*acknowledged);
        }
        assert!(own >= *acknowledged, "{id:?} has {own} of {acknowledged} records: {partition:?}");
    }

    /// Ends all faults, and checks that the cluster reaches its goal.
    pub(super) fn heal(&mut self) {
        self.shared.is_flaky = false;
        self.hosts.values_mut().for_each(|host| host.folder.is_full = false);
        let mut calm = 0;
        for tick in 0..TICKS_MAX {
            STOCK.into_iter().chain(HOSTS).for_each(|node| self.start(node));
            self.tick();
            if tick % 300 == 299 {
                self.elect_as_operator();
            }
            calm = if self.flaw().is_none() { calm + 1 } else { 0 };
            if calm == 10 {
                return;
            }
        }
        let due: Vec<_> = self.hosts.values_mut().map(|host| host.due(&self.shared)).collect();
        assert_eq!(self.flaw(), None, "{due:?}");
    }

    /// Acts like `verbatim cluster elect` where a host may have been alone with a log that it has lost, or that it has not yet marked as
    /// complete. A copy whose only replica is damaged is deleted.
    fn elect_as_operator(&mut self) {
        for (id, partition) in self.shared.controller.partitions() {
            let controller = &mut self.shared.controller;
            let recent = controller.image.last_in_sync(id.topic, id.index as usize, ALONE_AFTER);
            let end = |node: &i32| self.shared.logs.get(&(id, *node)).copied().unwrap_or(-1);
            let is_damaged =
                |node: &i32| self.hosts.get(node).is_some_and(|host| host.folder.damaged.contains(&id));
            let intact = recent.iter().filter(|node| !is_damaged(node));
            let is_empty = |host: &i32| partition.replicas.contains(host) && end(host) == 0;
            let is_safe = intact.map(end).max() == partition.replicas.iter().map(end).max()
                && !HOSTS.iter().all(is_empty);
            let is_lost = HOSTS.iter().any(|host| self.lost.contains(&(id, *host)));
            let is_new = self.hosts.values().any(|host| host.folder.incomplete.contains(&id));
            if partition.replicas.iter().all(is_damaged) {
                controller.edit().remove_topic(id.topic);
                self.shared.confirmed.remove(&id.topic);
            } else if partition.leader < 0 && (is_lost || is_new) && !is_safe {
                let longest = partition.replicas.iter().copied().max_by_key(end).unwrap();
                controller.offline.remove(&(id, longest));
                controller
                    .change(id, Elect::Unclean, |one| one.replicas.sort_by_key(|node| *node != longest));
                if is_lost {
                    self.acknowledged.insert(id, end(&longest));
                }
                self.operator_elections += 1;
            }
        }
    }

    /// Describes something that has not healed yet.
    fn flaw(&self) -> Option<String> {
        let image = &self.shared.controller.image;
        let records = &self.shared.records;
        if let Some(id) = self.shared.confirmed.keys().find(|id| image.topic_by_id(**id).is_none()) {
            return Some(format!("the copy {id} has been deleted"));
        }
        if self.shared.alive.len() < image.brokers.len() && self.shared.refused.is_none() {
            return Some(format!("a spare broker remains: {:?}", image.brokers.keys()));
        }
        let mut topics = image.topics().filter(|topic| self.shared.refused.as_ref() != Some(&topic.name));
        if let Some(topic) = topics.find(|topic| !self.is_healthy(topic)) {
            return Some(format!(
                "{topic:?}, {:?}, {:?}",
                records.get(&topic.id),
                self.factors.get(&topic.id)
            ));
        }
        let is_copy = |id: &uuid::Uuid| records.get(id).is_some_and(|copy| copy.stage() != Some(Stage::Done));
        if let Some(id) = records.keys().find(|id| is_copy(id) && image.topic_by_id(**id).is_none()) {
            return Some(format!("the record of {id} remains"));
        }
        let is_busy = |host: &&super::host::Host| {
            !host.creations.is_empty()
                || !host.folder.reduced.is_empty()
                || !host.folder.topics.keys().all(is_copy)
        };
        self.hosts.values().find(is_busy).map(|host| format!("host {} keeps {:?}", host.node, host.folder))
    }

    fn is_healthy(&self, topic: &Topic) -> bool {
        let image = &*self.shared.controller.image;
        let copy = self.shared.records.get(&topic.id);
        if copy.is_none() && only_host(image, topic).is_some() {
            return !self.shared.may_delete;
        }
        topic.partitions.iter().all(|partition| {
            let (hosts, stock) = split(image, partition);
            let is_in_sync = is_settled(partition) && partition.isr.len() == partition.replicas.len();
            let has_replicas = match copy.map(|copy| (copy, copy.stage())) {
                None => hosts.is_empty() && Some(&stock.len()) >= self.factors.get(&topic.id),
                Some((copy, None)) => {
                    let is_led =
                        hosts.contains(&partition.leader) && partition.leader == topic.partitions[0].leader;
                    let is_raised = partition.leader_epoch >= copy.epoch_boundary + PROMOTION_MARGIN;
                    is_led && is_raised && hosts.len() == HOSTS.len() && stock.len() >= copy.replicas
                }
                Some((copy, stage)) => {
                    stage == Some(Stage::Done) && hosts.is_empty() && stock.len() >= copy.replicas
                }
            };
            is_in_sync && has_replicas && partition.leader >= 0
        })
    }
}
