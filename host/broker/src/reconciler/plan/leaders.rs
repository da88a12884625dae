//! Lets a host lead each copy, because only a host accepts the writes of a mirror.

use verbatim_metadata::Image;
use verbatim_metadata::image::Partition;

use super::{ALONE_AFTER, Planner};
use crate::catalogue::properties::selects;
use crate::cluster::CopyRecord;
use crate::cluster::replicas::{is_active, is_host, is_running, spare_in, split};
use crate::partition::Assignment;
use crate::reconciler::action::Step;
use crate::reconciler::facts::HostIntent;

impl Planner<'_> {
    /// Tells the append threads which partitions this host leads.
    pub(super) fn assign_roles(&mut self) {
        if self.replicas.is_empty() {
            return;
        }
        let min_insync = self.min_insync();
        for ((index, partition), replica) in self.partitions().zip(self.replicas) {
            // The other replicas would remove everything that an incomplete leader lacks.
            let leads = partition.leader == self.facts.node && !replica.is_incomplete;
            let assignment = leads.then(|| self.assignment(index, partition, min_insync));
            let is_possible = if leads { replica.is_usable() } else { replica.end.is_some() };
            if is_possible && replica.led.as_ref().map(|led| &led.assignment) != assignment.as_ref() {
                self.push(index, Step::Assign(assignment));
            }
        }
    }

    fn assignment(&self, index: usize, partition: &Partition, min_insync: usize) -> Assignment {
        let facts = self.facts;
        let id = self.topic.id;
        // This host acknowledges nothing alone before its metadata has shown it as the leader for a while.
        let waits = facts.image.alone(id, index).is_some_and(|alone| facts.as_of < alone.seen + ALONE_AFTER);
        Assignment {
            epoch_boundary: facts.records.get(&id).map_or(i32::MAX, |copy| copy.epoch_boundary),
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            replicas: partition.replicas.clone(),
            isr: partition.isr.clone(),
            offline: partition
                .replicas
                .iter()
                .copied()
                .filter(|node| !is_running(&facts.image, *node))
                .collect(),
            hosts: partition.replicas.iter().copied().filter(|node| is_host(&facts.image, *node)).collect(),
            min_insync: min_insync.max(if waits { 2 } else { 1 }).min(partition.replicas.len()),
        }
    }

    /// Takes the leadership of the partitions that this host has completely, or gives it up while the disk is full or a module
    /// is missing. If several hosts have a copy, the first one in sync leads its partition 0, and then all others.
    pub(super) fn choose_leader(&mut self, copy: &CopyRecord) {
        let node = self.facts.node;
        let image = &*self.facts.image;
        if self.facts.standing != HostIntent::Serving || !is_active(image, node) {
            return;
        }
        let chief =
            self.topic.partitions.first().map(|first| first.leader).filter(|one| is_host(image, *one));
        let lacks_module = self.facts.failed_modules.iter().any(|name| selects(&copy.properties, name));
        for ((index, partition), replica) in self.partitions().zip(self.replicas) {
            if partition.leader < 0 || !partition.isr.contains(&node) {
                continue;
            }
            if self.facts.is_disk_full || lacks_module {
                self.step_back(index, partition, copy);
                continue;
            }
            let chief = chief.filter(|chief| index > 0 && partition.isr.contains(chief));
            if partition.leader == node || !replica.is_usable() || chief.is_some_and(|chief| chief != node) {
                continue;
            }
            let (mut hosts, stock) = split(image, partition);
            let is_next = hosts.iter().find(|host| partition.isr.contains(host)) == Some(&node);
            if partition.replicas.first() == Some(&node) {
                self.push(index, Step::Lead);
            } else if may_reorder(image, partition)
                && (chief.is_some() || is_next && stock.contains(&partition.leader))
            {
                // The controller only elects the first replica on request.
                hosts.sort_by_key(|host| *host != node);
                self.push(index, Step::Reassign(Some([hosts, stock].concat())));
            }
        }
    }

    /// Lets another broker lead a partition, if possible a host.
    fn step_back(&mut self, index: usize, partition: &Partition, copy: &CopyRecord) {
        let node = self.facts.node;
        let image = &*self.facts.image;
        let others =
            || partition.isr.iter().copied().filter(|other| *other != node && is_active(image, *other));
        let has_host = others().any(|other| is_host(image, other));
        let (mut hosts, stock) = split(image, partition);
        // Only a host can complete a promotion, which may need no room.
        if partition.leader == node && (has_host || copy.promotion.is_none() && others().next().is_some()) {
            self.push(index, Step::Abdicate);
        } else if has_host && hosts.last() != Some(&node) && may_reorder(image, partition) {
            // The other host would wait for this one to take over from a stock broker.
            hosts.sort_by_key(|host| *host == node);
            self.push(index, Step::Reassign(Some([hosts, stock].concat())));
        }
    }
}

/// Returns true if another order of the replicas does not disturb a move.
fn may_reorder(image: &Image, partition: &Partition) -> bool {
    partition.removing.is_empty() && spare_in(image, partition).is_none()
}
