//! The effects of steps in the simulation.

use std::sync::Arc;

use super::controller::Elect;
use super::host::{Host, Shared};
use crate::catalogue::PartitionId;
use crate::cluster::replicas::{id_of, is_active, is_running, known, spare_of, split};
use crate::cluster::{CopyRecord, Stage};
use crate::reconciler::action::{Action, Step};
use crate::reconciler::facts::Facts;

impl Host {
    pub(super) fn perform(&mut self, facts: &Facts, action: &Action, shared: &mut Shared) {
        let id = id_of(action.topic, action.index);
        match &action.step {
            Step::Assign(Some(assignment)) => drop(self.led.insert(id, assignment.clone())),
            Step::Assign(None) => drop(self.led.remove(&id)),
            Step::Adopt | Step::Align => {
                let topic = facts.image.topic_by_id(id.topic).unwrap();
                let added =
                    self.put(&topic.name, topic.id, topic.partitions.len().try_into().unwrap(), shared);
                self.folder.incomplete.extend(added);
            }
            Step::Replace => {
                self.folder.damaged.remove(&id);
                self.folder.incomplete.insert(id);
                shared.logs.insert((id, self.node), 0);
            }
            Step::MarkComplete => self.folder.incomplete.retain(|other| *other != id),
            Step::Remove(_) => self.remove(id, shared),
            Step::ForgetFactor => self.folder.reduced.retain(|other, _| *other != id),
            Step::AskEnds => {
                let partition = &facts.image.topic_by_id(id.topic).unwrap().partitions[action.index];
                let is_same = shared
                    .controller
                    .partition(id)
                    .is_some_and(|now| now.leader_epoch == partition.leader_epoch);
                for node in partition.replicas.iter().filter(|node| is_same && shared.alive.contains(node)) {
                    shared
                        .logs
                        .get(&(id, *node))
                        .into_iter()
                        .for_each(|end| self.ends.insert(&facts.image, id, *node, *end));
                }
            }
            step => {
                if let Some(factor) = facts.reduced_by(id.topic, step) {
                    self.folder.reduced.entry(id).or_insert(factor);
                }
                let is_refused = shared.refused == Some(facts.name_of(id.topic));
                if !(is_refused || shared.is_flaky && shared.random.one_in(8)) {
                    self.record(facts, id, step, shared);
                    self.request(facts, id, step, shared);
                }
            }
        }
    }

    fn remove(&mut self, PartitionId { topic, .. }: PartitionId, shared: &mut Shared) {
        let leads = shared.controller.image.topic_by_id(topic).is_some_and(|topic| {
            topic
                .partitions
                .iter()
                .any(|partition| partition.isr.contains(&self.node) && partition.leader_epoch > 0)
        });
        assert!(
            !leads || !shared.records.get(&topic).is_some_and(|copy| copy.is_for_hosts()),
            "a copy in use is removed"
        );
        self.folder.topics.remove(&topic);
        self.folder.incomplete.retain(|id| id.topic != topic);
        self.folder.damaged.retain(|id| id.topic != topic);
        self.led.retain(|id, _| id.topic != topic);
        shared.logs.retain(|(id, node), _| id.topic != topic || *node != self.node);
    }

    /// Performs the steps that change the records.
    fn record(&mut self, facts: &Facts, id: PartitionId, step: &Step, shared: &mut Shared) {
        let copy = || CopyRecord::clone(&facts.records[&id.topic]);
        match step {
            Step::Forget => {
                assert!(shared.controller.image.topic_by_id(id.topic).is_none(), "a copy loses its record");
                Arc::make_mut(&mut shared.records).remove(&id.topic);
            }
            Step::RaiseBoundary(epoch) => shared.store(id.topic, copy().above(*epoch)),
            Step::Release if self.is_replicated(facts, id, shared) => {
                shared.store(id.topic, copy().at(Stage::Released))
            }
            Step::Restore => {
                if shared.records.get(&id.topic).is_some_and(|now| now.stage() == Some(Stage::Released))
                    && shared.controller.image.topic_by_id(id.topic).is_some()
                {
                    shared.controller.edit().set_topic_setting(&copy().name, "max.message.bytes", None);
                    shared.store(id.topic, copy().at(Stage::Restored));
                }
            }
            Step::End => shared.store(id.topic, copy().at(Stage::Done)),
            _ => return,
        }
        self.records = Arc::clone(&shared.records);
    }

    /// Returns true if this host leads all partitions of a topic, and their running stock replicas have all data.
    fn is_replicated(&self, facts: &Facts, PartitionId { topic, .. }: PartitionId, shared: &Shared) -> bool {
        facts.image.topic_by_id(topic).unwrap().partitions.iter().enumerate().all(|(index, partition)| {
            let id = id_of(topic, index);
            let (_, mut stock) = split(&facts.image, partition);
            stock.retain(|node| is_running(&facts.image, *node));
            let has_all = |node: &i32| {
                partition.isr.contains(node)
                    && shared.logs.get(&(id, *node)) == shared.logs.get(&(id, self.node))
            };
            self.led.contains_key(&id) && !stock.is_empty() && stock.iter().all(has_all)
        })
    }

    /// Performs the steps that the controller applies.
    fn request(&mut self, facts: &Facts, id: PartitionId, step: &Step, shared: &mut Shared) {
        let controller = &mut shared.controller;
        let node = self.node;
        let seen = || Arc::clone(&facts.image.topic_by_id(id.topic).unwrap().partitions[id.index as usize]);
        match step {
            Step::DeleteUnfinished if shared.may_delete => {
                assert!(!shared.confirmed.contains_key(&id.topic), "a new copy is deleted");
                controller.edit().remove_topic(id.topic);
            }
            Step::Abdicate => {
                controller.offline.insert((id, node));
                controller.expel(id, node);
            }
            // The controller would elect another replica. No request can prevent this; see docs/reference/host-limits.md.
            Step::ElectUnclean if !is_active(&controller.image, seen().replicas[0]) => return,
            Step::Lead | Step::Elect | Step::ElectUnclean => {
                if *step == Step::Lead || seen().replicas[0] == node {
                    controller.offline.remove(&(id, node));
                }
                controller.change(
                    id,
                    if *step == Step::ElectUnclean { Elect::Unclean } else { Elect::Preferred },
                    |_| {},
                );
            }
            Step::Raise { from, to } | Step::RaiseAhead { from, to } => {
                controller.register(spare_of(node), true);
                let added = known(&facts.image, &seen()).chain([spare_of(node)]).collect();
                // An interrupted raise leaves the spare broker behind.
                if controller.reassign(id, Some(added)).is_some()
                    && !(shared.is_flaky && shared.random.one_in(8))
                {
                    if controller.reassign(id, None).is_some() {
                        controller
                            .change(id, Elect::Current, |partition| partition.leader_epoch += to - from - 1);
                    }
                    controller.edit().brokers.remove(&spare_of(node));
                }
            }
            Step::Reassign(to) | Step::HandOver(to) | Step::Evict { to, .. } => {
                controller.reassign(id, to.clone());
            }
            Step::Admit(successor) => {
                let is_same = controller.partition(id).is_some_and(|now| now == *seen());
                if is_same && is_active(&controller.image, *successor) {
                    controller.change(id, Elect::Current, |partition| partition.isr = vec![*successor, node]);
                }
            }
            Step::RemoveSpare(spare) => drop(controller.edit().brokers.remove(spare)),
            _ => return,
        }
        self.read_metadata(shared);
    }
}
