//! Decides what a promotion in a cluster needs next. Any host can continue it from the metadata and the record alone.
//! The crate's README explains the order.

use verbatim_metadata::Image;
use verbatim_metadata::image::{Partition, Topic};

use crate::catalogue::PartitionId;
use crate::cluster::replicas::{id_of, is_host, is_running, spare_in, split, target};
use crate::cluster::{CopyRecord, Stage, spread};

/// A copy whose promotion has been recorded.
pub(crate) struct Promoted<'a> {
    /// The node id of this host.
    pub(crate) node: i32,
    pub(crate) image: &'a Image,
    pub(crate) topic: &'a Topic,
    pub(crate) copy: &'a CopyRecord,
    /// The value of `min.insync.replicas`.
    pub(crate) min_insync: usize,
    /// Whether this host still serves the copy.
    pub(crate) is_stored: bool,
}

/// The next step of a promotion.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Requests these replicas for partitions, if there are any, and waits for this reason. `None` cancels a move.
    Wait(&'static str, Vec<(usize, Option<Vec<i32>>)>),
    /// Writes the last batches, and records that the data belongs to the stock brokers.
    Release,
    /// Gives the topic the configs of its source.
    Restore,
    /// Records that the topic is an ordinary one.
    End,
}

impl Promoted<'_> {
    /// Returns the next step, or `None` while another host leads the topic.
    pub(crate) fn next(&self) -> Option<Next> {
        let promotion = self.copy.promotion.as_ref()?;
        let partitions = &self.topic.partitions;
        let leader = partitions.first()?.leader;
        if leader != self.node && is_host(self.image, leader) {
            return None;
        }
        let replaced = self.each(|partition, id| self.replacement(partition, id).map(Some));
        if !replaced.is_empty() {
            return Some(Next::Wait("replacing replicas on stopped brokers", replaced));
        }
        let wait = |reason| Next::Wait(reason, Vec::new());
        Some(match promotion.stage {
            Stage::Sealed if partitions.iter().any(|partition| partition.leader != self.node) => {
                wait("waiting until one host leads all partitions")
            }
            Stage::Sealed if partitions.iter().any(|partition| partition.leader_epoch < promotion.epoch) => {
                wait("raising the leader epochs")
            }
            Stage::Sealed if partitions.iter().any(|partition| !partition.adding.is_empty()) => {
                wait("waiting until the added replicas have all data")
            }
            Stage::Sealed => Next::Release,
            Stage::Released => Next::Restore,
            Stage::Restored => {
                let moves = self.each(|partition, id| self.move_to_stock(partition, id));
                let has_hosts = partitions.iter().any(|partition| self.has_hosts(partition));
                if moves.is_empty() && !has_hosts && !self.is_stored {
                    return Some(Next::End);
                }
                Next::Wait("moving the partitions to their stock brokers", moves)
            }
            Stage::Done => return None,
        })
    }

    fn each<T>(&self, step: impl Fn(&Partition, PartitionId) -> Option<T>) -> Vec<(usize, T)> {
        let partitions = self.topic.partitions.iter().enumerate();
        let settled = partitions.filter(|(_, partition)| spare_in(self.image, partition).is_none());
        settled.filter_map(|(index, one)| Some((index, step(one, id_of(self.topic.id, index))?))).collect()
    }

    fn has_hosts(&self, partition: &Partition) -> bool {
        !split(self.image, partition).0.is_empty() || spare_in(self.image, partition).is_some()
    }

    /// Returns more replicas for a partition whose running ones could not accept writes. Stopped ones beyond that are replaced after the
    /// promotion, so that producers do not wait for it.
    fn replacement(&self, partition: &Partition, id: PartitionId) -> Option<Vec<i32>> {
        let (hosts, stock) = split(self.image, partition);
        let running = running_replicas(self.image, partition);
        let needed = self.min_insync.min(self.copy.replicas);
        let mut added = spread::filled_with_active(self.image, id, &running, needed.max(1));
        added.retain(|node| !stock.contains(node));
        (partition.leader == self.node && !added.is_empty()).then(|| [hosts, stock, added].concat())
    }

    /// Returns the next change of a partition on its way to its final replicas.
    ///
    /// The controller removes a host only if all remaining and all added replicas are in sync. Others are therefore added afterwards.
    fn move_to_stock(&self, partition: &Partition, id: PartitionId) -> Option<Option<Vec<i32>>> {
        if !self.has_hosts(partition) {
            let (_, stock) = split(self.image, partition);
            let present = stock.len();
            let filled = spread::filled(self.image, id, stock, self.copy.replicas);
            return (filled.len() > present).then_some(Some(filled));
        }
        let running = running_replicas(self.image, partition);
        let has_data = |node: &i32| partition.isr.contains(node);
        if partition.adding.iter().any(|node| !has_data(node) && !running.contains(node)) {
            let keeps_data = partition.leader >= 0 && !partition.adding.contains(&partition.leader);
            return keeps_data.then_some(None);
        }
        let is_due = running.iter().all(has_data) || running != target(partition);
        (running.iter().any(has_data) && is_due).then_some(Some(running))
    }
}

/// Returns the running stock brokers that have a partition.
pub(super) fn running_replicas(image: &Image, partition: &Partition) -> Vec<i32> {
    let (_, mut stock) = split(image, partition);
    let is_kept = |node: &i32| !partition.removing.contains(node);
    stock.retain(|node| is_running(image, *node));
    // A broker that was to be removed may be the only one left.
    if stock.iter().any(is_kept) {
        stock.retain(is_kept);
    }
    stock
}
