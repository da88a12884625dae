//! Moves foreign partitions to stock brokers: partitions of ordinary topics that the controller has placed on a host.
//!
//! The host has no data, but the controller may count it as in sync. A move must therefore end quickly, and adds only active brokers. If
//! the replication factor requires a stopped one, a second move adds it afterwards.

use verbatim_metadata::Image;
use verbatim_metadata::image::Partition;

use super::Planner;
use crate::catalogue::PartitionId;
use crate::cluster::replicas::{self, active_hosts, id_of, is_running, is_spare, spare_of, target};
use crate::cluster::{has_configs_of_copies, only_host, spread};
use crate::reconciler::action;
use crate::reconciler::facts::Facts;
use crate::reconciler::problem::Problem;

/// The next request to the controller about a foreign partition.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Cancels the current move.
    Cancel,
    /// Assigns these replicas.
    Move(Vec<i32>),
    /// Reports a stock replica as in sync, because none is.
    Release,
    /// Makes the first replica the leader.
    Elect,
    /// Finds a leader, because the controller waits for a host.
    Recover,
}

/// The brokers of a cluster, and the node id of this host.
struct Nodes<'a> {
    own: i32,
    image: &'a Image,
}

/// Returns the hosts and spare brokers from which this host moves foreign partitions. The first active host also acts for the stopped ones.
pub(super) fn watched(facts: &Facts) -> Vec<i32> {
    let image = &*facts.image;
    let is_stopped = |node: &i32| replicas::is_host(image, *node) && !is_running(image, *node);
    let is_first = active_hosts(image).next() == Some(facts.node);
    let stopped = image.brokers.keys().copied().filter(|node| is_first && is_stopped(node));
    let hosts = stopped.chain([facts.node]);
    hosts
        .flat_map(|host| [host].into_iter().chain(Some(spare_of(host)).filter(|id| is_spare(image, *id))))
        .collect()
}

impl Planner<'_> {
    /// Plans the next step for each foreign partition of a topic that is not a copy.
    pub(super) fn evict(&mut self, watched: &[i32]) {
        let facts = self.facts;
        let image = &*self.facts.image;
        let is_foreign_partition =
            |partition: &Partition| partition.replicas.iter().any(|node| watched.contains(node));
        if !facts.reduced.is_empty() {
            self.restore_factors();
        }
        if !self.partitions().any(|(_, partition)| is_foreign_partition(partition)) {
            return;
        }
        // Another host may have recorded a copy, or completed its promotion, a moment ago.
        self.needs_proof =
            facts.records.contains_key(&self.topic.id) || has_configs_of_copies(image, &self.topic.name);
        if let Some(host) = only_host(image, self.topic).filter(|_| self.replicas.is_empty()) {
            // A host accepts no batch under the first leader epoch, and loses its leadership with the second.
            let is_empty = host == facts.node || self.partitions().all(|(_, one)| one.leader_epoch <= 1);
            if is_empty && !facts.stored.contains_key(&self.topic.id) {
                self.push(0, action::Step::DeleteUnfinished);
            }
            return;
        }
        for (index, partition) in self.partitions().filter(|(_, partition)| is_foreign_partition(partition)) {
            self.evict_partition(index, partition);
        }
    }

    fn evict_partition(&mut self, index: usize, partition: &Partition) {
        let nodes = Nodes { own: self.facts.node, image: &self.facts.image };
        // The hosts of a former copy are no part of its replication factor.
        let factor = if self.needs_proof { target(partition).len() } else { nodes.factor(partition) };
        let evict = |to| action::Step::Evict { to, factor };
        match nodes.next_step(partition, id_of(self.topic.id, index)) {
            Some(Step::Cancel) => self.push(index, evict(None)),
            Some(Step::Move(to)) => self.push(index, evict(Some(to))),
            Some(Step::Elect) => self.push(index, action::Step::Elect),
            // A copy that has lost its record is replicated from this host.
            Some(Step::Release) if !self.replicas.is_empty() => {}
            Some(Step::Release) => {
                if let Some(&(successor, _)) = self.longest(index, partition).first() {
                    self.push(index, action::Step::Admit(successor));
                }
            }
            Some(Step::Recover) => {
                let ends = self.longest(index, partition);
                if !ends.is_empty()
                    && self.replicas.is_empty()
                    && !has_configs_of_copies(nodes.image, &self.topic.name)
                {
                    self.elect_first(index, partition, &ends, evict);
                }
            }
            // Writes would wait for this host as long as the move waits for a stopped broker.
            None if nodes.delays_writes(partition) && self.replicas.is_empty() => {
                self.push(index, action::Step::Abdicate);
            }
            None => {}
        }
    }

    /// Returns the stock replicas of a foreign partition, beginning with an active one that has all its data. Returns none while another one may
    /// have more.
    fn longest(&mut self, index: usize, partition: &Partition) -> Vec<(i32, i64)> {
        let image = &*self.facts.image;
        let (_, stock) = replicas::split(image, partition);
        let stopped: Vec<i32> =
            stock.iter().copied().filter(|node| !replicas::is_active(image, *node)).collect();
        let (mut ends, silent) = if may_have_data(partition) {
            self.compare(index, stock)
        } else {
            (stock.into_iter().map(|node| (node, 0)).collect(), Vec::new())
        };
        if silent.is_empty() && self.by_length(&mut ends, &[]).is_some() {
            return ends;
        }
        if !stopped.is_empty() {
            self.report(index, Problem::Unavailable(stopped));
        }
        Vec::new()
    }

    /// Adds the missing replicas to foreign partitions and promoted partitions that have left their host.
    fn restore_factors(&mut self) {
        let image = &*self.facts.image;
        for (index, partition) in self.partitions() {
            let id = id_of(self.topic.id, index);
            let Some(&factor) = self.facts.reduced.get(&id) else { continue };
            let is_on_host = |node: &i32| replicas::is_host(image, *node) || is_spare(image, *node);
            if partition.replicas.iter().any(is_on_host) {
                continue;
            }
            let mut present = target(partition);
            present.retain(|node| replicas::is_stock(image, *node));
            let filled = spread::filled(image, id, present.clone(), factor);
            if present.len() >= factor {
                // Until the move has ended, a late request of another host can cancel it.
                if replicas::is_settled(partition) {
                    self.push(index, action::Step::ForgetFactor);
                }
            } else if filled.len() > present.len() {
                self.push(index, action::Step::Evict { to: Some(filled), factor });
            } else {
                self.report(index, Problem::Reduced(present.len(), factor));
                // A cordon ends, but the cluster may never get another broker.
                if image.brokers.values().filter(|broker| !broker.is_host).count() < factor {
                    self.push(index, action::Step::ForgetFactor);
                }
            }
        }
    }
}

impl Nodes<'_> {
    /// Returns the next step for a foreign partition, or `None` if only other brokers can continue.
    fn next_step(&self, partition: &Partition, id: PartitionId) -> Option<Step> {
        // Even after another move, the controller would wait for the added replicas to be in sync.
        let is_stuck = partition.adding.iter().any(|node| !self.is_stock(*node) || !self.is_active(*node));
        if is_stuck && partition.leader >= 0 && self.may_cancel(partition) {
            return Some(Step::Cancel);
        }
        // A new replica could not fetch anything, but an unclean election could make it the leader.
        if partition.leader < 0 && self.stock(&partition.replicas).next().is_some() {
            return Some(Step::Recover);
        }
        let target = target(partition);
        let accepts =
            |node: &i32| self.image.brokers.get(node).is_some_and(|broker| broker.accepts_replicas());
        if !target.iter().all(accepts) {
            let kept = target.iter().copied().filter(accepts).collect();
            let mut wanted = spread::filled(self.image, id, kept, target.len());
            // The first leader of a partition has all its data.
            let may_be_needed = |node: &i32| {
                partition.isr.contains(node) || may_have_data(partition) && target.contains(node)
            };
            wanted.retain(|node| self.is_active(*node) || may_be_needed(node));
            wanted.sort_by_key(|node| (!self.is_active(*node), !partition.isr.contains(node)));
            return (!wanted.is_empty()).then_some(Step::Move(wanted));
        }
        // An unclean election does not complete a move, but the next change does.
        if !partition.removing.is_empty()
            && target.iter().chain(&partition.adding).all(|node| partition.isr.contains(node))
        {
            return Some(Step::Move(target));
        }
        if partition.leader != self.own {
            return None;
        }
        let can_lead = |node: &i32| self.is_active(*node) && partition.isr.contains(node);
        Some(match self.stock(&partition.replicas).find(can_lead) {
            None => Step::Release,
            // The controller elects the first replica, even one that the move removes.
            Some(next) if target.first() == Some(&next) && partition.replicas.first() == Some(&next) => {
                Step::Elect
            }
            Some(next) => Step::Move(
                [next].into_iter().chain(target.into_iter().filter(|node| *node != next)).collect(),
            ),
        })
    }

    /// Returns the replication factor. A move that only removes hosts does not lower it: another host may have begun that move, and a
    /// late request of this one may repeat it after the other has restored the factor.
    fn factor(&self, partition: &Partition) -> usize {
        let is_host = |node: &i32| replicas::is_host(self.image, *node);
        if partition.adding.is_empty() && partition.removing.iter().all(is_host) {
            partition.replicas.len()
        } else {
            target(partition).len()
        }
    }

    /// Returns true if no data is lost when the replicas that a move has added are deleted.
    fn may_cancel(&self, partition: &Partition) -> bool {
        let Partition { replicas, adding, leader, isr, .. } = partition;
        // The controller would refuse, or else make the first replica the leader, whatever data it has.
        if isr.iter().all(|node| adding.contains(node)) {
            return false;
        }
        // A single new replica has never led, because its move ends when it is in sync.
        let is_unused = *leader == self.own && (replicas.len() == 2 || !may_have_data(partition));
        let keeps_data = self.stock(isr).any(|node| !adding.contains(&node));
        is_unused || keeps_data || self.stock(adding).next().is_none()
    }

    /// Returns true if this host is in sync with a partition of another leader whose move cannot end at the moment.
    fn delays_writes(&self, partition: &Partition) -> bool {
        let is_awaited = |node: &i32| !partition.isr.contains(node) && !self.is_active(*node);
        self.is_stock(partition.leader)
            && partition.isr.contains(&self.own)
            && target(partition).iter().any(is_awaited)
    }

    fn stock(&self, nodes: &[i32]) -> impl Iterator<Item = i32> {
        nodes.iter().copied().filter(|node| self.is_stock(*node))
    }

    fn is_stock(&self, node: i32) -> bool {
        replicas::is_stock(self.image, node)
    }

    fn is_active(&self, node: i32) -> bool {
        replicas::is_active(self.image, node)
    }
}

/// Returns true if a stock broker may have led a partition before its current leader.
fn may_have_data(partition: &Partition) -> bool {
    partition.leader_epoch > 0
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use uuid::Uuid;
    use verbatim_metadata::image::Broker;

    use super::*;

    const CORDONED: i32 = 4;
    const UNREGISTERED: i32 = 5;
    const HOST: i32 = 100;
    const SPARE: i32 = 900;

    /// Returns a cluster whose broker 3 has stopped.
    fn cluster() -> Image {
        let broker = |node| Broker { is_host: node == HOST, fenced: node == 3, ..Broker::default() };
        let mut image = Image::default();
        image.brokers = [1, 2, 3, HOST].map(|node| (node, Arc::new(broker(node)))).into();
        let cordoned =
            Broker { directories: vec![Uuid::max()], cordoned: vec![Uuid::max()], ..Broker::default() };
        image.brokers.insert(CORDONED, Arc::new(cordoned));
        image
    }

    /// Returns the next step. The first in-sync replica is the leader, and added replicas replace the hosts.
    fn step(replicas: &[i32], adding: &[i32], isr: &[i32]) -> Option<Step> {
        let removing = replicas.iter().copied().filter(|node| *node >= HOST && !adding.is_empty()).collect();
        let replicas = replicas.to_vec();
        let adding = adding.to_vec();
        let leader = *isr.first()?;
        let partition = Partition {
            replicas,
            adding,
            removing,
            isr: isr.to_vec(),
            leader,
            leader_epoch: 1,
            ..Partition::default()
        };
        Nodes { own: HOST, image: &cluster() }.next_step(&partition, id_of(Uuid::nil(), 0))
    }

    #[test]
    fn foreign_partitions_keep_their_stock_replicas_and_get_only_active_ones() {
        assert_eq!(step(&[HOST], &[], &[HOST]), Some(Step::Move(vec![1])));
        assert_eq!(step(&[2, HOST, 1], &[], &[2]), Some(Step::Move(vec![2, 1])));
        assert_eq!(step(&[HOST, SPARE, 3], &[], &[HOST]), Some(Step::Move(vec![1, 2, 3])));
        assert_eq!(step(&[3, HOST], &[], &[-1]), Some(Step::Recover));
        assert_eq!(step(&[HOST, CORDONED], &[], &[HOST]), Some(Step::Move(vec![1, 2])));
    }

    #[test]
    fn a_move_that_only_removes_hosts_keeps_the_replication_factor() {
        let cases = [
            (&[1, HOST][..], &[][..], &[][..], 2),
            (&[1, HOST], &[], &[HOST], 2),
            (&[1, 2, HOST], &[2], &[HOST], 2),
            (&[1, 2, HOST], &[], &[2, HOST], 1),
        ];
        for (replicas, adding, removing, factor) in cases {
            let partition = Partition {
                replicas: replicas.to_vec(),
                adding: adding.to_vec(),
                removing: removing.to_vec(),
                ..Partition::default()
            };
            assert_eq!(Nodes { own: HOST, image: &cluster() }.factor(&partition), factor, "{partition:?}");
        }
    }

    #[test]
    fn a_new_partition_does_not_wait_for_its_stopped_replica() {
        let replicas = vec![HOST, 3];
        let isr = vec![HOST];
        let partition = Partition { replicas, isr, leader: HOST, leader_epoch: 0, ..Partition::default() };
        let step = Nodes { own: HOST, image: &cluster() }.next_step(&partition, id_of(Uuid::nil(), 0));
        assert_eq!(step, Some(Step::Move(vec![1])));
    }

    #[test]
    fn a_replica_with_the_only_data_is_not_removed() {
        let replicas = vec![1, 2, HOST];
        let removing = vec![2, HOST];
        let isr = vec![2, HOST];
        let partition = Partition { replicas, removing, isr, leader: HOST, ..Partition::default() };
        let step = Nodes { own: HOST, image: &cluster() }.next_step(&partition, id_of(Uuid::nil(), 0));
        assert_eq!(step, Some(Step::Move(vec![2, 1])));
    }

    #[test]
    fn a_host_that_is_the_first_replica_is_not_elected_again() {
        let replicas = vec![HOST, 1, 2];
        let removing = vec![HOST];
        let isr = vec![1, HOST];
        let partition = Partition { replicas, removing, isr, leader: HOST, ..Partition::default() };
        let step = Nodes { own: HOST, image: &cluster() }.next_step(&partition, id_of(Uuid::nil(), 0));
        assert_eq!(step, Some(Step::Move(vec![1, 2])));
    }

    #[test]
    fn a_move_that_adds_the_host_is_cancelled_only_when_a_stock_replica_is_in_sync() {
        assert_eq!(step(&[1, 2, HOST], &[HOST], &[HOST]), Some(Step::Release));
        assert_eq!(step(&[1, 2, HOST], &[HOST], &[HOST, 2]), Some(Step::Cancel));
    }

    #[test]
    fn stopped_brokers_do_not_keep_the_leadership_on_the_host() {
        let replicas = [1, 2, 3, HOST, SPARE];
        let adding = [1, 2];
        assert_eq!(step(&replicas, &adding, &[HOST]), Some(Step::Release));
        assert_eq!(step(&replicas, &adding, &[HOST, 1]), Some(Step::Elect));
        assert_eq!(step(&replicas, &adding, &[HOST, 2]), Some(Step::Move(vec![2, 1, 3])));
        assert_eq!(step(&replicas, &adding, &[1, 2, HOST]), None);
    }

    #[test]
    fn a_stopped_target_is_replaced_unless_it_may_have_the_only_data() {
        assert_eq!(step(&[3, HOST], &[3], &[HOST]), Some(Step::Cancel));
        assert_eq!(step(&[1, 3, HOST], &[3], &[1]), Some(Step::Cancel));
        let replicas = [1, UNREGISTERED, HOST, SPARE];
        let adding = [1, UNREGISTERED];
        assert_eq!(step(&replicas, &adding, &[1, HOST]), Some(Step::Move(vec![1, 2])));
        assert_eq!(step(&[1, 3, HOST], &[3], &[HOST]), Some(Step::Release));
        assert_eq!(step(&[1, 3, HOST, SPARE], &[1, 3], &[1, HOST]), None);
    }
}
