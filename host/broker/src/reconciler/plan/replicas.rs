//! Gives copies their replicas on stock brokers and on a second host.

use verbatim_metadata::image::Partition;

use super::Planner;
use crate::cluster::replicas::{active_hosts, id_of, is_host, is_running, known, spare_in, spare_of, split};
use crate::cluster::{CopyRecord, has_configs_of_copies, spread};
use crate::reconciler::action::Step;
use crate::reconciler::facts::HostIntent;
use crate::reconciler::problem::Problem;

/// The number of hosts that have a replica of each copy, if so many are running. The second one takes over when the first one fails, so
/// that mirrors can continue.
const HOSTS: usize = 2;

impl Planner<'_> {
    /// Removes spare brokers that an interrupted raise of leader epochs has left among the replicas.
    pub(super) fn drop_spares(&mut self) {
        let node = self.facts.node;
        let image = &*self.facts.image;
        for (index, partition) in self.partitions() {
            let Some(spare) = spare_in(image, partition) else { continue };
            if spare_of(spare) != node && is_running(image, spare_of(spare)) {
                continue;
            }
            if partition.adding.contains(&spare) {
                // The controller refuses this without an in-sync replica.
                if partition.leader >= 0 {
                    self.push(index, Step::Reassign(None));
                }
            } else if !partition.removing.contains(&spare) {
                self.push(index, Step::Reassign(Some(known(image, partition).collect())));
            }
        }
    }

    /// Adds running stock brokers to the partitions that have too few replicas. Empty replicas must not be added before the leader
    /// epoch has been raised, because they could lead under an epoch that the source uses.
    pub(super) fn add_replicas(&mut self, copy: &CopyRecord) {
        for (index, partition) in self.partitions() {
            if !self.leads(index, partition) || !self.is_changeable(copy, partition) {
                continue;
            }
            let (hosts, stock) = split(&self.facts.image, partition);
            let wanted = self.wanted(copy, index, &stock);
            if wanted.len() < copy.replicas {
                self.report(index, Problem::FewReplicas(wanted.len(), copy.replicas));
            }
            // A promotion adds only the replicas that it cannot do without.
            if wanted.len() > stock.len() && copy.promotion.is_none() {
                self.push(index, Step::Reassign(Some([hosts, wanted].concat())));
            }
        }
    }

    /// Adds this host to a copy that has too few hosts.
    pub(super) fn stand_by(&mut self, copy: &CopyRecord) {
        let node = self.facts.node;
        let image = &*self.facts.image;
        if self.facts.standing != HostIntent::Serving || self.facts.is_disk_full {
            return;
        }
        let running: Vec<i32> = active_hosts(image).collect();
        // A promotion adds only the host that leads the first partition, because it must lead all of them.
        let promotes =
            copy.promotion.is_some() && self.topic.partitions.first().is_some_and(|one| one.leader == node);
        for (index, partition) in self.partitions().filter(|(_, one)| !one.replicas.contains(&node)) {
            let (mut hosts, stock) = split(image, partition);
            let is_due = if is_host(image, partition.leader) {
                // The leading host first adds stock brokers.
                let is_filled = self.wanted(copy, index, &stock).len() == stock.len();
                hosts.len() < HOSTS
                    && (promotes || copy.promotion.is_none() && is_filled)
                    && self.is_changeable(copy, partition)
            } else {
                // With other configs, the copy may have accepted records, which a host would remove.
                stock.contains(&partition.leader)
                    && (hosts.len() < HOSTS || hosts.iter().all(|host| !running.contains(host)))
                    && partition.removing.is_empty()
                    && spare_in(image, partition).is_none()
                    && has_configs_of_copies(image, &self.topic.name)
            };
            let free: Vec<i32> = running.iter().copied().filter(|host| !hosts.contains(host)).collect();
            // The free hosts take turns by topic, because one host must lead all its partitions.
            let turn = usize::from(self.topic.id.as_bytes()[0]).checked_rem(free.len());
            let is_needed = promotes && is_host(image, partition.leader);
            if is_due && (is_needed || turn.and_then(|turn| free.get(turn)) == Some(&node)) {
                // A stopped host that remained would keep the move from ending, and this host from leading.
                if hosts.len() >= HOSTS {
                    hosts.clear();
                }
                self.push(index, Step::Reassign(Some([hosts, vec![node], stock].concat())));
            }
        }
    }

    /// Returns the stock replicas that a partition can have now.
    fn wanted(&self, copy: &CopyRecord, index: usize, stock: &[i32]) -> Vec<i32> {
        if stock.len() >= copy.replicas {
            return stock.to_vec();
        }
        spread::filled_with_active(&self.facts.image, id_of(self.topic.id, index), stock, copy.replicas)
    }

    /// Returns true if replicas can be added to a partition. A move that only waits for stopped brokers does not prevent this.
    fn is_changeable(&self, copy: &CopyRecord, partition: &Partition) -> bool {
        let image = &*self.facts.image;
        let is_idle = |node: &i32| partition.isr.contains(node) || !is_running(image, *node);
        let is_steady = partition.removing.is_empty() && partition.adding.iter().all(is_idle);
        partition.leader_epoch >= copy.epoch_boundary && is_steady && spare_in(image, partition).is_none()
    }
}
