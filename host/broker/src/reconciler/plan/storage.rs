//! Adds, changes and removes the topics of this host, so that they are those that the cluster has assigned to it.

use uuid::Uuid;

use super::Planner;
use crate::cluster::{CopyRecord, Stage};
use crate::reconciler::action::{Action, Step};
use crate::reconciler::facts::{Facts, HostIntent};

impl Planner<'_> {
    pub(super) fn store(&mut self, copy: Option<&CopyRecord>) {
        let facts = self.facts;
        let node = self.facts.node;
        let copy = copy.filter(|copy| copy.is_for_hosts());
        let is_assigned = || self.topic.partitions.iter().any(|partition| partition.replicas.contains(&node));
        let Some(stored) = facts.stored.get(&self.topic.id) else {
            // A deleted topic of the same name still has the folders.
            let is_taken = || facts.stored.values().any(|other| other.topic.name == self.topic.name);
            if copy.is_some() && is_assigned() && !is_taken() {
                self.push(0, Step::Adopt);
            }
            return;
        };
        if !stored.topic.is_visible() {
            return self.push(0, Step::Remove("its creation or removal was interrupted"));
        }
        if !is_assigned() {
            // A host that leaves keeps its data, in case the other brokers lose theirs.
            if facts.standing != HostIntent::Leaving {
                self.push(0, Step::Remove("it was moved to other brokers"));
            }
            return;
        }
        let Some(copy) = copy else { return };
        if self.replicas.len() < self.topic.partitions.len() || stored.topic.values != copy.properties {
            self.push(0, Step::Align);
        }
        for ((index, partition), replica) in self.partitions().zip(self.replicas) {
            let follows = partition.leader >= 0 && partition.leader != node;
            // No batch is accepted before the first leader epoch has been raised.
            let is_new = partition.leader == node && partition.leader_epoch == 0;
            if replica.end.is_none() && follows {
                self.push(index, Step::Replace);
            } else if replica.is_incomplete && (is_new || follows && partition.isr.contains(&node)) {
                self.push(index, Step::MarkComplete);
            }
        }
    }
}

/// Removes the data and then the records of topics that were deleted in the cluster, and what else this host has noted about them.
pub(super) fn remove_deleted(facts: &Facts, actions: &mut Vec<Action>) {
    let is_deleted = |id: &Uuid| facts.image.topic_by_id(*id).is_none();
    for (id, stored) in facts.stored.iter().filter(|(id, _)| is_deleted(id)) {
        if !facts.changing.contains(&stored.topic.name) {
            actions.push(Action {
                topic: *id,
                index: 0,
                step: Step::Remove("it was deleted"),
                needs_proof: false,
            });
        }
    }
    for (id, copy) in facts.records.iter().filter(|(id, _)| facts.is_current && is_deleted(id)) {
        // Another host may have created the topic a moment ago.
        if copy.stage() != Some(Stage::Done) {
            actions.push(Action { topic: *id, index: 0, step: Step::Forget, needs_proof: true });
        }
    }
    for id in facts.reduced.keys().filter(|id| is_deleted(&id.topic)) {
        let index = usize::try_from(id.index).unwrap_or(usize::MAX);
        actions.push(Action { topic: id.topic, index, step: Step::ForgetFactor, needs_proof: false });
    }
}
