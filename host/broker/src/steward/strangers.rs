//! Moves strangers to stock brokers: partitions of ordinary topics that the controller has placed on this host.
//!
//! The host has no data, but the controller may count it as in sync. A move must therefore end quickly, and adds only active brokers. If
//! the replication factor requires a stopped one, a second move adds it afterwards.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use verbatim_metadata::Image;
use verbatim_metadata::image::{Partition, Topic};

use super::{Steward, id_of, place, spread};
use crate::catalogue::PartitionId;
use crate::cluster::{Place, Problem, has_settings_of_copies, release};
use crate::errors::ApiError;

/// The original replication factors of strangers that are being moved to fewer brokers.
pub(super) type Reduced = BTreeMap<PartitionId, usize>;

/// The next request to the controller about a stranger.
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
}

/// The brokers of a cluster, and the node id of this host.
struct Nodes<'a> {
    own: i32,
    image: &'a Image,
}

impl Steward {
    /// Performs the next step for each stranger.
    pub(super) async fn move_strangers(&self, image: &Image, reduced: &mut Reduced) -> Result<(), ApiError> {
        let nodes = Nodes { own: self.cluster.member.node(), image };
        self.restore_replicas(&nodes, reduced).await?;
        let (mut moves, mut released, mut elected) = (Vec::new(), Vec::new(), Vec::new());
        let mut unfinished = BTreeMap::new();
        for (topic, index, partition) in self.strangers(image, &nodes).await {
            if *unfinished.entry(topic.id).or_insert_with(|| self.is_unfinished(image, topic)) {
                continue;
            }
            let (id, place) = (id_of(topic.id, index), place(&topic.name, index));
            let is_empty = self.catalogue.snapshot().topic_by_id(topic.id).is_none();
            match nodes.next_step(partition, id) {
                Some(Step::Cancel) => {
                    tracing::warn!(
                        topic = topic.name, partition = index, to = ?partition.adding,
                        "a move to a host or to an unavailable broker is cancelled"
                    );
                    moves.push((place, None));
                }
                Some(Step::Move(to)) => {
                    let replication_factor = target(partition).len();
                    if to.len() < replication_factor {
                        reduced.entry(id).or_insert(replication_factor);
                    }
                    tracing::warn!(
                        topic = topic.name,
                        partition = index,
                        ?to,
                        replication_factor,
                        "the controller has placed a partition on this host, which is moved away"
                    );
                    moves.push((place, Some(to)));
                }
                Some(Step::Release) if is_empty => released.push((id, place, partition)),
                Some(Step::Elect) => elected.push(place),
                Some(Step::Release) | None => {}
            }
        }
        for (id, _) in unfinished.into_iter().filter(|(_, is_unfinished)| *is_unfinished) {
            self.cluster.delete_unfinished(id).await?;
        }
        self.request(&moves).await?;
        self.cluster.placement.prefer(&elected).await?;
        self.release_strangers(&nodes, &released).await
    }

    /// Adds the missing replicas to strangers that have left this host.
    async fn restore_replicas(&self, nodes: &Nodes<'_>, reduced: &mut Reduced) -> Result<(), ApiError> {
        let (mut moves, mut waiting) = (Vec::new(), Reduced::new());
        for (&id, &replication_factor) in &*reduced {
            let index = usize::try_from(id.index).unwrap_or(usize::MAX);
            let Some(topic) = nodes.image.topic_by_id(id.topic) else { continue };
            let Some(partition) = topic.partitions.get(index) else { continue };
            if partition.replicas.iter().any(|node| !nodes.is_stock(*node)) {
                waiting.insert(id, replication_factor);
                continue;
            }
            let replicas = spread::filled(nodes.image, id, target(partition), replication_factor);
            if replicas.len() < replication_factor {
                tracing::warn!(
                    topic = topic.name,
                    partition = index,
                    ?replicas,
                    replication_factor,
                    "a partition has fewer replicas than requested, because too few stock brokers accept replicas"
                );
            }
            if replicas != target(partition) {
                moves.push((place(&topic.name, index), Some(replicas)));
            }
        }
        self.request(&moves).await?;
        *reduced = waiting;
        Ok(())
    }

    /// Reports the replica with the most data as in sync. It becomes the leader, and the others remove what it lacks.
    async fn release_strangers(
        &self,
        nodes: &Nodes<'_>,
        due: &[(PartitionId, Place, &Partition)],
    ) -> Result<(), ApiError> {
        let asked: Vec<_> =
            due.iter().filter(|one| may_have_data(one.2)).map(|one| (&one.1, one.2)).collect();
        let ends = self.ends_of_others(nodes.image, asked.into_iter()).await;
        let mut released = Vec::new();
        for (id, place, partition) in due {
            if let Some(successor) =
                nodes.successor(partition, |node| ends.get(&(node, place.clone())).copied())
            {
                released.push((*id, *partition, successor));
                continue;
            }
            let stopped: Vec<i32> =
                nodes.stock(&partition.replicas).filter(|node| !nodes.is_active(*node)).collect();
            if !stopped.is_empty() && self.cluster.is_first_report(id.topic, Problem::Incomplete) {
                tracing::warn!(
                    topic = place.0, partition = place.1, brokers = ?stopped,
                    "a partition is unavailable because these brokers may have its only data; start them"
                );
            }
        }
        release(&self.cluster.member, released).await
    }

    /// Returns the strangers on this host and on its spare broker for which a step is due.
    async fn strangers<'a>(
        &self,
        image: &'a Image,
        nodes: &Nodes<'_>,
    ) -> Vec<(&'a Topic, usize, &'a Partition)> {
        let node = self.cluster.member.node();
        let on_spare = image.partitions_of(self.cluster.placement.spare());
        let only_on_spare = on_spare.filter(|(_, _, partition)| !partition.replicas.contains(&node));
        let is_stranger =
            |topic: &Topic| !self.cluster.is_copy(topic.id) && !self.cluster.is_new(&topic.name);
        let placed = image.partitions_of(node).chain(only_on_spare).filter(|(topic, ..)| is_stranger(topic));
        let mut found: Vec<(&Topic, usize, &Partition)> =
            placed.map(|(topic, index, partition)| (&**topic, index, &**partition)).collect();
        found.retain(|(topic, index, partition)| {
            nodes.next_step(partition, id_of(topic.id, *index)).is_some()
        });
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

impl Nodes<'_> {
    /// Returns the next step for a stranger, or `None` if only other brokers can continue.
    fn next_step(&self, partition: &Partition, id: PartitionId) -> Option<Step> {
        // Even after another move, the controller would wait for the added replicas to be in sync.
        let is_stuck = partition.adding.iter().any(|node| !self.is_stock(*node) || !self.is_active(*node));
        if is_stuck && self.may_cancel(partition) {
            return Some(Step::Cancel);
        }
        // A new replica could not fetch anything, but an unclean election could make it the leader.
        if partition.leader < 0 && self.stock(&partition.replicas).next().is_some() {
            return None;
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
        if partition.leader != self.own {
            return None;
        }
        let can_lead = |node: &i32| self.is_active(*node) && partition.isr.contains(node);
        Some(match self.stock(&partition.replicas).find(can_lead) {
            None => Step::Release,
            Some(next) if target.first() == Some(&next) => Step::Elect,
            Some(next) => Step::Move(
                [next].into_iter().chain(target.into_iter().filter(|node| *node != next)).collect(),
            ),
        })
    }

    /// Returns true if no data is lost when the replicas that a move has added are deleted.
    fn may_cancel(&self, partition: &Partition) -> bool {
        let Partition { replicas, adding, leader, .. } = partition;
        // A single new replica has never led, because its move ends when it is in sync.
        let is_unused = *leader == self.own && (replicas.len() == 2 || !may_have_data(partition));
        let keeps_leader = self.is_stock(*leader) && !adding.contains(leader);
        is_unused || keeps_leader || self.stock(adding).next().is_none()
    }

    /// Returns an active stock replica with all data of a partition, or `None` if another one may have more. `end` returns the log
    /// end that a broker has reported.
    fn successor(&self, partition: &Partition, end: impl Fn(i32) -> Option<i64>) -> Option<i32> {
        let end = |node| if may_have_data(partition) { end(node) } else { Some(0) };
        let ends: Option<Vec<_>> =
            self.stock(&partition.replicas).map(|node| Some((node, end(node)?))).collect();
        let (node, _) =
            ends?.into_iter().min_by_key(|(node, end)| (Reverse(*end), !self.is_active(*node)))?;
        self.is_active(node).then_some(node)
    }

    fn stock(&self, nodes: &[i32]) -> impl Iterator<Item = i32> {
        nodes.iter().copied().filter(|node| self.is_stock(*node))
    }

    fn is_stock(&self, node: i32) -> bool {
        self.image.brokers.get(&node).is_some_and(|broker| !broker.is_host)
    }

    fn is_active(&self, node: i32) -> bool {
        self.image.brokers.get(&node).is_some_and(|broker| broker.is_active())
    }
}

/// Returns the replicas that a partition has after its current move.
fn target(partition: &Partition) -> Vec<i32> {
    partition.replicas.iter().copied().filter(|node| !partition.removing.contains(node)).collect()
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
        let (replicas, adding, leader) = (replicas.to_vec(), adding.to_vec(), *isr.first()?);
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
    fn strangers_keep_their_stock_replicas_and_get_only_active_ones() {
        assert_eq!(step(&[HOST], &[], &[HOST]), Some(Step::Move(vec![1])));
        assert_eq!(step(&[2, HOST, 1], &[], &[2]), Some(Step::Move(vec![2, 1])));
        assert_eq!(step(&[HOST, SPARE, 3], &[], &[HOST]), Some(Step::Move(vec![1, 2, 3])));
        assert_eq!(step(&[3, HOST], &[], &[-1]), None, "there is no leader");
        assert_eq!(step(&[HOST, CORDONED], &[], &[HOST]), Some(Step::Move(vec![1, 2])));
    }

    #[test]
    fn a_new_partition_does_not_wait_for_its_stopped_replica() {
        let (replicas, isr) = (vec![HOST, 3], vec![HOST]);
        let partition = Partition { replicas, isr, leader: HOST, leader_epoch: 0, ..Partition::default() };
        let step = Nodes { own: HOST, image: &cluster() }.next_step(&partition, id_of(Uuid::nil(), 0));
        assert_eq!(step, Some(Step::Move(vec![1])));
    }

    #[test]
    fn a_replica_with_the_only_data_is_not_removed() {
        let (replicas, removing, isr) = (vec![1, 2, HOST], vec![2, HOST], vec![2, HOST]);
        let partition = Partition { replicas, removing, isr, leader: HOST, ..Partition::default() };
        let step = Nodes { own: HOST, image: &cluster() }.next_step(&partition, id_of(Uuid::nil(), 0));
        assert_eq!(step, Some(Step::Move(vec![2, 1])));
    }

    #[test]
    fn stopped_brokers_do_not_keep_the_leadership_on_the_host() {
        let (replicas, adding) = ([1, 2, 3, HOST, SPARE], [1, 2]);
        assert_eq!(step(&replicas, &adding, &[HOST]), Some(Step::Release));
        assert_eq!(step(&replicas, &adding, &[HOST, 1]), Some(Step::Elect));
        assert_eq!(step(&replicas, &adding, &[HOST, 2]), Some(Step::Move(vec![2, 1, 3])));
        assert_eq!(step(&replicas, &adding, &[1, 2, HOST]), None);
    }

    #[test]
    fn a_stopped_target_is_replaced_unless_it_may_have_the_only_data() {
        assert_eq!(step(&[3, HOST], &[3], &[HOST]), Some(Step::Cancel));
        assert_eq!(step(&[1, 3, HOST], &[3], &[1]), Some(Step::Cancel));
        let (replicas, adding) = ([1, UNREGISTERED, HOST, SPARE], [1, UNREGISTERED]);
        assert_eq!(step(&replicas, &adding, &[1, HOST]), Some(Step::Move(vec![1, 2])));
        assert_eq!(step(&[1, 3, HOST], &[3], &[HOST]), Some(Step::Release));
        assert_eq!(step(&[1, 3, HOST, SPARE], &[1, 3], &[1, HOST]), None);
    }

    #[test]
    fn the_replica_with_the_most_data_succeeds_the_host() {
        let successor = |leader_epoch, ends: &[(i32, i64)]| {
            let partition = Partition { replicas: vec![3, 1, 2, HOST], leader_epoch, ..Partition::default() };
            let end = |node| ends.iter().find(|one| one.0 == node).map(|one| one.1);
            Nodes { own: HOST, image: &cluster() }.successor(&partition, end)
        };
        assert_eq!(successor(0, &[]), Some(1));
        assert_eq!(successor(2, &[(1, 0), (2, 5)]), None);
        assert_eq!(successor(2, &[(1, 0), (2, 5), (3, 5)]), Some(2));
        assert_eq!(successor(2, &[(1, 0), (2, 5), (3, 6)]), None);
    }
}
