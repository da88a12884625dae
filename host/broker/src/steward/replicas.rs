//! Requests changes of copies from the controller: their leaders, leader epochs and replicas.

use std::collections::BTreeSet;
use std::sync::Arc;

use verbatim_metadata::image::Partition;
use verbatim_metadata::{Image, rules};

use super::{Steward, id_of, place, spread};
use crate::catalogue::Topic;
use crate::cluster::{CopyRecord, Place, Problem, check_uncordoned, has_settings_of_copies, spare_of};
use crate::errors::ApiError;
use crate::partition::Leadership;

/// The number of hosts that have a replica of each copy, if so many are running. The second one takes over when the first one fails, so
/// that mirrors can continue.
const HOSTS: usize = 2;
/// The maximum sum by which leader epochs are raised before the steward continues with its other work. This takes a few seconds.
const RAISES_MAX: i32 = 100_000;
/// The same limit for one partition, whose cancellations must fit into one request.
const RAISE_MAX: i32 = 10_000;

impl Steward {
    /// Returns the copies of this host, except those that a promotion has given to the stock brokers.
    fn unreleased(&self, image: &Image) -> Vec<(Arc<Topic>, Vec<Arc<Partition>>)> {
        let mut copies = self.copies(image);
        copies.retain(|(topic, _)| self.cluster.is_for_hosts(topic.id));
        copies
    }

    /// Asks for the leadership of copies that this host has completely, because only a host accepts writes of a mirror. If several hosts
    /// have a copy, the first one in sync leads its partition 0, and then all others.
    pub(super) async fn take_leadership(&self, image: &Image) -> Result<(), ApiError> {
        if self.cluster.member.session().is_leaving() {
            return Ok(());
        }
        let node = self.cluster.member.node();
        let (mut due, mut ids, mut first) = (Vec::new(), Vec::new(), Vec::new());
        for (topic, partitions) in self.unreleased(image) {
            let is_host = |node: &i32| image.brokers.get(node).is_some_and(|broker| broker.is_host);
            let chief = partitions.first().map(|first| first.leader).filter(is_host);
            for (index, partition) in partitions.iter().enumerate() {
                let chief = chief.filter(|chief| index > 0 && partition.isr.contains(chief));
                let is_led = partition.leader == node || partition.leader < 0;
                if is_led || chief.is_some_and(|chief| chief != node) || !partition.isr.contains(&node) {
                    continue;
                }
                if partition.replicas.first() == Some(&node) {
                    due.push(place(&topic.name, index));
                    ids.push(id_of(topic.id, index));
                } else if is_settled(partition) && (chief.is_some() || is_substitute(image, partition, node))
                {
                    // The controller only elects the preferred leader on request.
                    let others = partition.replicas.iter().copied().filter(|replica| *replica != node);
                    first.push((
                        place(&topic.name, index),
                        Some(std::iter::once(node).chain(others).collect()),
                    ));
                }
            }
        }
        self.request(&first).await?;
        if due.is_empty() {
            return Ok(());
        }
        tracing::info!(partitions = due.len(), "asking for the leadership of copies");
        self.cluster.placement.locate(&ids).await?;
        self.cluster.placement.prefer(&due).await
    }

    /// Raises the leader epochs of copies above those of their sources.
    pub(super) async fn raise_epochs(&self, image: &Image) -> Result<(), ApiError> {
        let mut due = Vec::new();
        for (topic, partitions) in self.unreleased(image) {
            let Some(copy) = self.cluster.copy(topic.id) else { continue };
            let (boundary, promoted) = match &copy.promotion {
                Some(promotion) => (copy.epoch_boundary, Some(promotion.epoch)),
                None => (self.boundary(image, &topic, copy, &partitions).await?, None),
            };
            for (index, partition) in partitions.iter().enumerate() {
                // A truncation waits for the next leader epoch. If that has begun and the truncation has failed, another one is useless.
                let leadership =
                    self.leadership(&topic, index).filter(|own| own.epoch() == partition.leader_epoch);
                let truncates = leadership.is_some_and(|leadership| leadership.truncation().is_some());
                // Raising the epoch would discard what new replicas have fetched.
                let is_growing = partition.adding.iter().any(|node| is_running(image, *node));
                let wanted = promoted.filter(|_| !is_growing).unwrap_or(boundary);
                let missing = wanted.saturating_sub(partition.leader_epoch).max(i32::from(truncates));
                if partition.leader != self.cluster.member.node() || missing == 0 {
                    continue;
                }
                let Err(error) = check_uncordoned(image, [(topic.name.as_str(), index, &**partition)]) else {
                    due.push((place(&topic.name, index), partition.replicas.clone(), missing));
                    continue;
                };
                if self.cluster.is_first_report(topic.id, Problem::Cordoned) {
                    tracing::warn!(reason = error.text, "the leader epoch of a copy cannot be raised");
                }
            }
        }
        if due.is_empty() {
            return Ok(());
        }
        tracing::info!(
            partitions = due.len(),
            "raising the leader epochs of copies above those of their sources"
        );
        self.cluster.placement.raise(&limited(due)).await
    }

    /// Returns the boundary between the epochs of source and cluster, after raising it if a write requires this.
    ///
    /// A replica may still have records or epochs of a stock broker that led the copy. Above the new boundary, they could be taken for
    /// those of the source. Therefore, all replicas must first have been compared with this host.
    async fn boundary(
        &self,
        image: &Image,
        topic: &Topic,
        copy: CopyRecord,
        partitions: &[Arc<Partition>],
    ) -> Result<i32, ApiError> {
        let current = copy.epoch_boundary;
        let Some(epoch) = self.cluster.awaited_epoch(topic.id, &copy) else { return Ok(current) };
        let mut unverified = BTreeSet::new();
        for index in 0..partitions.len() {
            // This host asks for the leadership first.
            let Some(leadership) = self.leadership(topic, index) else { return Ok(current) };
            // Hosts never store such records.
            let is_stock = |node: &i32| image.brokers.get(node).is_none_or(|broker| !broker.is_host);
            unverified.extend(leadership.unverified().into_iter().filter(is_stock));
        }
        let unused = if self.cluster.is_untouched(topic.id) { i32::MAX } else { current.saturating_sub(1) };
        if rules::may_reach(&epoch, &unused, unverified.is_empty()) {
            return self.cluster.raise_boundary(topic.id, copy, epoch).await;
        }
        if self.cluster.is_first_report(topic.id, Problem::Unverified) {
            tracing::warn!(
                topic = topic.name, epoch, brokers = ?unverified,
                "the copy cannot follow its source to a new leader epoch until these brokers have fetched from this host; start them, \
                 or move their replicas to other brokers"
            );
        }
        Ok(current)
    }

    fn leadership(&self, topic: &Topic, index: usize) -> Option<Arc<Leadership>> {
        self.partitions.opened(topic, u32::try_from(index).ok()?).ok()?.leadership()
    }

    /// Adds stock brokers to copies that have too few of them.
    pub(super) async fn add_replicas(&self, image: &Image) -> Result<(), ApiError> {
        let peers = self.cluster.peers.nodes();
        let mut changes = Vec::new();
        for (topic, partitions) in self.unreleased(image) {
            let Some(copy) = self.cluster.copy(topic.id) else { continue };
            for (index, partition) in partitions.iter().enumerate() {
                let (hosts, stock) = replicas(image, partition);
                let is_complete = stock.len() >= copy.replicas;
                let is_raised = partition.leader_epoch >= copy.epoch_boundary;
                let leads = partition.leader == self.cluster.member.node();
                if !leads || !is_raised || !is_settled(partition) || is_complete {
                    continue;
                }
                let mut wanted = spread::filled(image, id_of(topic.id, index), stock.clone(), copy.replicas);
                wanted.retain(|node| stock.contains(node) || peers.contains(node));
                if wanted.len() > stock.len() {
                    changes.push((place(&topic.name, index), Some([hosts, wanted].concat())));
                }
            }
        }
        self.request(&changes).await
    }

    /// Removes the spare brokers of hosts that have failed while they raised leader epochs.
    pub(super) async fn remove_spares(&self, image: &Image) -> Result<(), ApiError> {
        let failed = image
            .brokers
            .iter()
            .filter(|(node, broker)| broker.is_host && broker.fenced && **node < spare_of(**node));
        let is_registered =
            |spare: &i32| image.brokers.get(spare).is_some_and(|broker| broker.is_host && broker.fenced);
        for spare in failed.map(|(node, _)| spare_of(*node)).filter(is_registered) {
            let added =
                image.partitions_of(spare).filter(|(_, _, partition)| partition.adding.contains(&spare));
            let cancelled: Vec<_> =
                added.map(|(topic, index, _)| (place(&topic.name, index), None)).collect();
            self.request(&cancelled).await?;
            self.cluster.placement.remove_spare(spare).await;
        }
        Ok(())
    }

    /// Adds this host to copies of other hosts that have too few of them.
    pub(super) async fn stand_by(&self, image: &Image) -> Result<(), ApiError> {
        let (node, running) = (self.cluster.member.node(), self.cluster.peers.hosts());
        let mut changes = Vec::new();
        for id in self.cluster.copies().into_iter().filter(|id| self.cluster.is_for_hosts(*id)) {
            let (Some(topic), Some(copy)) = (image.topic_by_id(id), self.cluster.copy(id)) else { continue };
            for (index, partition) in topic.partitions.iter().enumerate() {
                let (mut hosts, stock) = replicas(image, partition);
                // A copy whose hosts have left or failed needs another one to be continued or promoted. With other
                // settings, it may have accepted records, which a host would remove.
                let is_orphan = stock.contains(&partition.leader)
                    && hosts.iter().all(|host| !running.contains(host))
                    && has_settings_of_copies(image, &topic.name);
                let is_raised = partition.leader_epoch >= copy.epoch_boundary;
                // The leading host first adds stock brokers.
                let is_ready = hosts.contains(&partition.leader)
                    && is_raised
                    && stock.len() >= copy.replicas
                    && copy.promotion.is_none();
                if !is_settled(partition) || !(is_ready && hosts.len() < HOSTS || is_orphan) {
                    continue;
                }
                let free: Vec<i32> = running.iter().copied().filter(|host| !hosts.contains(host)).collect();
                // The free hosts take turns by topic, because one host must lead all its partitions.
                let next =
                    usize::from(id.as_bytes()[0]).checked_rem(free.len()).and_then(|turn| free.get(turn));
                if next == Some(&node) {
                    hosts.truncate(HOSTS - 1);
                    hosts.push(node);
                    changes.push((place(&topic.name, index), Some([hosts, stock].concat())));
                }
            }
        }
        self.request(&changes).await
    }
}

/// Limits raises of leader epochs to [`RAISES_MAX`] in total. Small ones do not wait for large ones.
fn limited(mut raises: Vec<(Place, Vec<i32>, i32)>) -> Vec<(Place, Vec<i32>, i32)> {
    raises.sort_by_key(|(_, _, by)| *by);
    let mut left = RAISES_MAX;
    raises.retain_mut(|(_, _, by)| {
        *by = left.min(*by).min(RAISE_MAX);
        left = left.saturating_sub(*by);
        *by > 0
    });
    raises
}

/// Returns true if a broker is registered and not fenced.
pub(super) fn is_running(image: &Image, node: i32) -> bool {
    image.brokers.get(&node).is_some_and(|broker| !broker.fenced)
}

/// Returns true if the replicas of a partition are not being changed.
fn is_settled(partition: &Partition) -> bool {
    partition.adding.is_empty() && partition.removing.is_empty()
}

/// Returns true if a stock broker leads a partition although this host could, and no host before it in the list of replicas is in sync.
fn is_substitute(image: &Image, partition: &Partition, node: i32) -> bool {
    let (hosts, stock) = replicas(image, partition);
    stock.contains(&partition.leader) && hosts.iter().find(|host| partition.isr.contains(host)) == Some(&node)
}

/// Returns the replicas of a partition in order, first those on hosts, then those on stock brokers. Omits brokers that were removed from
/// the cluster.
pub(super) fn replicas(image: &Image, partition: &Partition) -> (Vec<i32>, Vec<i32>) {
    let is_host = |node: &i32| image.brokers.get(node).is_some_and(|broker| broker.is_host);
    let known = partition.replicas.iter().copied().filter(|node| image.brokers.contains_key(node));
    known.partition(is_host)
}

#[cfg(test)]
mod tests {
    use verbatim_metadata::image::Broker;

    use super::*;

    #[test]
    fn large_raises_are_divided_and_come_last() {
        let raise = |by| (place("t", 0), Vec::new(), by);
        let raises = limited([i32::MAX; 20].into_iter().chain([7]).map(raise).collect());
        assert!(raises.starts_with(&[7, RAISE_MAX].map(raise)));
        assert_eq!(raises.iter().map(|(_, _, by)| by).sum::<i32>(), RAISES_MAX);
    }

    #[test]
    fn the_first_host_in_sync_replaces_a_stock_leader() {
        let broker = |is_host| Arc::new(Broker { is_host, ..Broker::default() });
        let brokers = [(1, false), (2, false), (100, true), (101, true)];
        let mut image = Image::default();
        image.brokers = brokers.into_iter().map(|(node, is_host)| (node, broker(is_host))).collect();
        let partition = |leader, isr: &[i32]| {
            let replicas = vec![100, 101, 2, 1, 3];
            Partition { replicas, isr: isr.to_vec(), leader, ..Partition::default() }
        };
        // Broker 3 was removed from the cluster.
        assert_eq!(replicas(&image, &partition(1, &[1])), (vec![100, 101], vec![2, 1]));
        assert!(is_substitute(&image, &partition(1, &[1, 101]), 101));
        assert!(!is_substitute(&image, &partition(1, &[1, 100, 101]), 101));
        assert!(!is_substitute(&image, &partition(100, &[1, 100, 101]), 101));
    }
}
