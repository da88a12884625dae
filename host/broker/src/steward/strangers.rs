//! Moves strangers to stock brokers: partitions of ordinary topics that the controller has placed on this host.
//!
//! A stranger keeps its number of replicas if there are enough stock brokers, even if a stopped one must get a replica. Its move
//! then lasts until this broker returns, so the host passes the leadership on without waiting for the move.

use std::collections::BTreeSet;

use verbatim_metadata::Image;
use verbatim_metadata::image::{Partition, Topic};

use super::{Steward, id_of, place};
use crate::cluster::{has_settings_of_copies, release};
use crate::errors::ApiError;

/// The next request to the controller about a stranger.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Cancels the current move.
    Cancel,
    /// Assigns these replicas.
    Move(Vec<i32>),
    /// Reports these replicas as in sync.
    Release(Vec<i32>),
    /// Makes the first replica the leader.
    Elect,
}

/// The node ids of a cluster.
struct Nodes {
    own: i32,
    /// All registered stock brokers.
    stock: Vec<i32>,
    /// The stock brokers that the controller accepts as in-sync replicas.
    running: Vec<i32>,
}

impl Steward {
    /// Performs the next step for each stranger.
    pub(super) async fn move_strangers(&self, image: &Image) -> Result<(), ApiError> {
        let stock =
            image.brokers.iter().filter(|(_, broker)| !broker.is_host).map(|(node, _)| *node).collect();
        let nodes = Nodes { own: self.cluster.member.node(), stock, running: self.cluster.peers.nodes() };
        let (mut moves, mut released, mut elected) = (Vec::new(), Vec::new(), Vec::new());
        let mut unfinished = BTreeSet::new();
        for (topic, index, partition) in self.strangers(image, &nodes).await {
            if unfinished.contains(&topic.id) || self.is_unfinished(image, topic) {
                unfinished.insert(topic.id);
                continue;
            }
            let is_empty = self.catalogue.snapshot().topic_by_id(topic.id).is_none();
            match nodes.next_step(partition, index) {
                Some(Step::Cancel) => {
                    tracing::warn!(topic = topic.name, partition = index, to = ?partition.adding, "a move to a host or to a removed broker is cancelled");
                    moves.push((place(&topic.name, index), None));
                }
                Some(Step::Move(to)) => {
                    tracing::warn!(
                        topic = topic.name,
                        partition = index,
                        ?to,
                        "the controller has placed a partition on this host, which is moved away"
                    );
                    moves.push((place(&topic.name, index), Some(to)));
                }
                Some(Step::Release(isr)) if is_empty => {
                    released.push((id_of(topic.id, index), partition, isr))
                }
                Some(Step::Elect) => elected.push(place(&topic.name, index)),
                Some(Step::Release(_)) | None => {}
            }
        }
        for id in unfinished {
            self.cluster.delete_unfinished(id).await?;
        }
        release(&self.cluster.member, released).await?;
        if !elected.is_empty() {
            self.cluster.placement.prefer(&elected).await?;
        }
        self.request(&moves).await
    }

    /// Returns the strangers on this host and on its spare broker for which a step is due.
    async fn strangers<'a>(&self, image: &'a Image, nodes: &Nodes) -> Vec<(&'a Topic, usize, &'a Partition)> {
        let node = self.cluster.member.node();
        let on_spare = image.partitions_of(self.cluster.placement.spare());
        let only_on_spare = on_spare.filter(|(_, _, partition)| !partition.replicas.contains(&node));
        let is_stranger =
            |topic: &Topic| !self.cluster.is_copy(topic.id) && !self.cluster.is_new(&topic.name);
        let placed = image.partitions_of(node).chain(only_on_spare).filter(|(topic, ..)| is_stranger(topic));
        let mut found: Vec<(&Topic, usize, &Partition)> =
            placed.map(|(topic, index, partition)| (&**topic, index, &**partition)).collect();
        found.retain(|(_, index, partition)| nodes.next_step(partition, *index).is_some());
        // Another host may have recorded a copy a moment ago. If this is unknown, nothing is moved.
        if found.is_empty() || self.cluster.refresh().await.is_err() {
            return Vec::new();
        }
        // Another host may also have completed a promotion.
        let current = self.cluster.member.image();
        found.retain(|(topic, index, _)| {
            let now = current.topic_by_id(topic.id).and_then(|now| now.partitions.get(*index));
            is_stranger(topic) && now == topic.partitions.get(*index)
        });
        found
    }

    /// Returns true if a host created this topic as a copy, but crashed before it recorded the copy. No client has written to it yet: it is
    /// only on this host, which has never opened it.
    fn is_unfinished(&self, image: &Image, topic: &Topic) -> bool {
        let node = self.cluster.member.node();
        has_settings_of_copies(image, &topic.name)
            && self.catalogue.snapshot().topic_by_id(topic.id).is_none()
            && topic.partitions.iter().all(|partition| partition.replicas == [node])
    }
}

impl Nodes {
    /// Returns the next step for a stranger, or `None` if only other brokers can continue.
    fn next_step(&self, partition: &Partition, index: usize) -> Option<Step> {
        // Even after another move, the controller would wait for this replica to be in sync.
        if partition.adding.iter().any(|node| !self.stock.contains(node)) {
            return Some(Step::Cancel);
        }
        let mut target = partition.replicas.clone();
        target.retain(|node| !partition.removing.contains(node));
        let wanted = self.replaced(&target, index);
        let first = wanted.first()?;
        let can_pass_on = partition.leader == self.own && self.running.contains(first);
        let is_moving = target.iter().all(|node| self.stock.contains(node));
        if !is_moving || can_pass_on && target.first() != Some(first) {
            return Some(Step::Move(wanted));
        }
        if !can_pass_on {
            return None;
        }
        // The controller refuses the whole list if it contains a broker that does not run.
        target.retain(|node| self.running.contains(node));
        if target.iter().all(|node| partition.isr.contains(node)) {
            return Some(Step::Elect);
        }
        target.push(self.own);
        Some(Step::Release(target))
    }

    /// Returns these replicas with stock brokers instead of all others, running ones first. Begins with another free broker for each
    /// partition.
    fn replaced(&self, replicas: &[i32], index: usize) -> Vec<i32> {
        let is_stopped = |node: &i32| !self.running.contains(node);
        let in_turn = self.stock.iter().copied().cycle().skip(index).take(self.stock.len());
        let mut free: Vec<i32> = in_turn.filter(|node| !replicas.contains(node)).collect();
        free.sort_by_key(is_stopped);
        let kept = replicas.iter().copied().filter(|node| self.stock.contains(node));
        let mut replaced: Vec<i32> = kept.chain(free).take(replicas.len()).collect();
        replaced.sort_by_key(is_stopped);
        replaced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: i32 = 100;
    const SPARE: i32 = 900;

    /// Returns the next step in a cluster whose broker 3 has stopped. The first in-sync replica is the leader.
    fn step(replicas: &[i32], removing: &[i32], isr: &[i32]) -> Option<Step> {
        let (replicas, removing, leader) = (replicas.to_vec(), removing.to_vec(), *isr.first()?);
        let partition = Partition { replicas, removing, isr: isr.to_vec(), leader, ..Partition::default() };
        Nodes { own: HOST, stock: vec![1, 2, 3], running: vec![1, 2] }.next_step(&partition, 2)
    }

    #[test]
    fn strangers_keep_their_number_of_replicas() {
        assert_eq!(step(&[HOST], &[], &[HOST]), Some(Step::Move(vec![1])));
        assert_eq!(step(&[2, HOST, 1], &[], &[2]), Some(Step::Move(vec![2, 1, 3])));
        assert_eq!(step(&[HOST, SPARE, 3], &[], &[HOST]), Some(Step::Move(vec![1, 2, 3])));
        assert_eq!(
            step(&[HOST, 1, 2, 3], &[], &[HOST]),
            Some(Step::Move(vec![1, 2, 3])),
            "there is no fourth one"
        );
    }

    #[test]
    fn stopped_brokers_do_not_keep_the_leadership_on_the_host() {
        let (replicas, removing) = ([1, 2, 3, HOST, SPARE], [HOST, SPARE]);
        assert_eq!(step(&replicas, &removing, &[HOST]), Some(Step::Release(vec![1, 2, HOST])));
        assert_eq!(step(&replicas, &removing, &[HOST, 1, 2]), Some(Step::Elect));
        assert_eq!(step(&replicas, &removing, &[1, 2, HOST]), None);
        assert_eq!(step(&[3, 1, HOST], &[HOST], &[HOST, 1]), Some(Step::Move(vec![1, 3])));
    }
}
