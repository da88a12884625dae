//! Finds a leader for the partitions of a copy that have none, or whose leader is this host without its data.

use std::cmp::Reverse;
use std::time::Duration;

use verbatim_metadata::image::Partition;

use super::Planner;
use crate::cluster::CopyRecord;
use crate::cluster::replicas::{id_of, is_active, is_host, is_running, is_stock, known};
use crate::reconciler::action::Step;
use crate::reconciler::problem::Problem;

/// The time for which a host is the only in-sync replica before it acknowledges data alone. If it failed earlier, the other replicas have
/// everything that it has acknowledged. Brokers that fail at the same moment are fenced within this time.
pub(in crate::reconciler) const ALONE_AFTER: Duration = Duration::from_secs(5);

/// Replicas with the ends of their logs, and the replicas that have not reported theirs.
pub(super) type Compared = (Vec<(i32, i64)>, Vec<i32>);

impl Planner<'_> {
    pub(super) fn recover(&mut self, copy: &CopyRecord) {
        let node = self.facts.node;
        if !is_active(&self.facts.image, node) {
            return;
        }
        for (index, partition) in self.partitions() {
            if [-1, node].contains(&partition.leader) && partition.replicas.contains(&node) {
                self.recover_partition(index, partition, copy);
            }
        }
    }

    fn recover_partition(&mut self, index: usize, partition: &Partition, copy: &CopyRecord) {
        let node = self.facts.node;
        let image = &*self.facts.image;
        let replica = self.replicas.get(index);
        let is_usable = replica.is_some_and(|replica| replica.is_usable());
        let is_awaited = partition.isr.iter().all(|other| *other == node);
        if is_usable && partition.leader < 0 && is_awaited {
            self.push(index, Step::Lead);
        }
        // These replicas have everything that was acknowledged. Another one may be longer because it has missed a truncation.
        let recent = image.last_in_sync(self.topic.id, index, ALONE_AFTER);
        if is_usable && !recent.contains(&node) || replica.is_some_and(|replica| replica.has_failed) {
            return;
        }
        // Once a promotion has released the data, the stock brokers have all of it, and a host with a new disk has no log to report.
        let counts = |other: &i32| *other != node && (copy.is_for_hosts() || is_stock(image, *other));
        let others = known(image, partition).filter(counts).collect();
        let (mut ends, silent) = self.compare(index, others);
        let own = replica.and_then(|replica| replica.end);
        let ahead: Vec<i32> =
            ends.iter().filter(|(_, end)| Some(*end) > own).map(|(other, _)| *other).collect();
        ends.extend(own.map(|end| (node, end)));
        // The last leader may have acknowledged records together with another host, which has lost its disk as well.
        let alone = image.alone(self.topic.id, index).map(|alone| alone.node);
        let is_witness =
            |other: i32| recent.contains(&other) && is_host(image, other) && Some(other) != alone;
        let lacks_witness = ends.iter().any(|(other, end)| *end == 0 && is_witness(*other))
            && ends.iter().any(|(_, end)| *end > 0)
            && copy.is_for_hosts();
        let best = self.by_length(&mut ends, &recent).filter(|best| recent.contains(best) && !lacks_witness);
        if partition.leader == node && !ahead.is_empty() {
            self.report(index, Problem::Behind(ahead));
            self.push(index, Step::Abdicate);
        } else if !silent.is_empty() {
            // A running broker usually answers at once.
            if !is_usable && silent.iter().any(|other| !is_running(image, *other)) {
                self.report(index, Problem::Silent(silent));
            }
        } else if ahead.is_empty() && !is_usable {
            if own.is_some() {
                self.push(index, Step::MarkComplete);
            }
        } else if let Some(best) = best {
            // A host with the most data must declare its replica first, so it elects itself.
            if best == node || alone == Some(node) && is_stock(image, best) {
                self.elect_first(index, partition, &ends, Step::Reassign);
            }
        } else if is_awaited && !is_usable {
            self.report(index, Problem::Behind(ahead));
        }
    }

    /// Returns the log ends of these replicas as far as they are known, and asks the others if they are running.
    pub(super) fn compare(&mut self, index: usize, replicas: Vec<i32>) -> Compared {
        let id = id_of(self.topic.id, index);
        let mut ends = Vec::new();
        let mut silent = Vec::new();
        for node in replicas {
            match self.facts.ends.get(id, node) {
                Some(end) => ends.push((node, end)),
                None => silent.push(node),
            }
        }
        if silent.iter().any(|node| is_running(&self.facts.image, *node)) {
            self.push(index, Step::AskEnds);
        }
        (ends, silent)
    }

    /// Sorts replicas by the length of their logs. Among equals, the `preferred` ones come first, then active ones and stock brokers.
    /// Returns the first one if it is active.
    pub(super) fn by_length(&self, ends: &mut [(i32, i64)], preferred: &[i32]) -> Option<i32> {
        let image = &*self.facts.image;
        let merits = |node: i32| (preferred.contains(&node), is_active(image, node), is_stock(image, node));
        ends.sort_by_key(|(node, end)| Reverse((*end, merits(*node))));
        ends.first().map(|(node, _)| *node).filter(|node| is_active(image, *node))
    }

    /// Makes the first of these replicas the leader of a partition that has none. An unclean election selects the first replica that
    /// runs, so they are put in this order before.
    pub(super) fn elect_first(
        &mut self,
        index: usize,
        partition: &Partition,
        ends: &[(i32, i64)],
        reassign: impl Fn(Option<Vec<i32>>) -> Step,
    ) {
        let mut order: Vec<i32> = ends.iter().map(|(node, _)| *node).collect();
        if partition.replicas.first() == order.first() {
            return self.push(index, Step::ElectUnclean);
        }
        let rest: Vec<i32> =
            known(&self.facts.image, partition).filter(|node| !order.contains(node)).collect();
        order.extend(rest);
        self.push(index, reassign(Some(order)));
    }
}
