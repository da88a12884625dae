//! Keeps the leader epochs of copies above those of their sources.

use std::collections::BTreeSet;

use verbatim_metadata::image::Partition;
use verbatim_metadata::rules;

use super::Planner;
use crate::cluster::replicas::{cordoned, is_active, is_host, is_running, is_settled, spare_in};
use crate::cluster::{CopyRecord, PROMOTION_MARGIN, RAISE_MAX};
use crate::reconciler::action::{Action, Step};
use crate::reconciler::facts::{Facts, HostIntent};
use crate::reconciler::problem::Problem;
use crate::reconciler::schedule::RAISES_MAX;

/// The number of replicas that may be catching up while leader epochs are raised ahead. All brokers read each raise.
const CATCHING_UP_MAX: usize = 100;

impl Planner<'_> {
    /// Raises the leader epochs that a write, a truncation or a promotion waits for.
    pub(super) fn raise_epochs(&mut self, copy: &CopyRecord) {
        let image = &*self.facts.image;
        if copy.promotion.is_none() {
            self.raise_boundary(copy);
        }
        for ((index, partition), replica) in self.partitions().zip(self.replicas) {
            if !self.leads(index, partition) || spare_in(image, partition).is_some() {
                continue;
            }
            // A raise ends the current move, so a promotion lets new replicas catch up first.
            let awaited = partition.adding.iter().filter(|node| !partition.isr.contains(node));
            let promotion =
                copy.promotion.as_ref().filter(|_| !awaited.clone().any(|node| is_running(image, *node)));
            // The controller would not move the partition to its stock brokers while an added one is stopped.
            let ends_move = promotion.is_some() && !partition.adding.is_empty();
            let truncates = replica.led.as_ref().is_some_and(|led| led.truncates);
            let next = partition.leader_epoch.saturating_add(i32::from(truncates || ends_move));
            let wanted = promotion.map_or(copy.epoch_boundary, |promotion| promotion.epoch).max(next);
            if wanted == partition.leader_epoch {
                continue;
            }
            match cordoned(image, partition).collect::<Vec<_>>() {
                brokers if brokers.is_empty() => {
                    self.push(
                        index,
                        Step::Raise { from: partition.leader_epoch, to: limited(partition, wanted) },
                    );
                }
                brokers => self.report(index, Problem::Cordoned(brokers)),
            }
        }
    }

    /// Raises the boundary between the epochs of source and cluster if a write requires this.
    ///
    /// A replica may still have records or epochs of a stock broker that led the copy. Above the new boundary, they could be taken for
    /// those of the source. Therefore, all replicas must first have been compared with this host.
    fn raise_boundary(&mut self, copy: &CopyRecord) {
        let facts = self.facts;
        let id = self.topic.id;
        let Some(&epoch) = facts.epochs.named.get(&id).filter(|named| **named >= copy.epoch_boundary) else {
            return;
        };
        if !self.partitions().all(|(index, partition)| self.leads(index, partition)) {
            return;
        }
        let unverified =
            self.replicas.iter().filter_map(|replica| replica.led.as_ref()).flat_map(|led| &led.unverified);
        // Hosts never store such records.
        let unverified: BTreeSet<i32> =
            unverified.copied().filter(|node| !is_host(&facts.image, *node)).collect();
        let is_untouched = facts.epochs.untouched.contains(&id);
        let unused = if is_untouched { i32::MAX } else { copy.epoch_boundary.saturating_sub(1) };
        if rules::may_reach(&epoch, &unused, unverified.is_empty()) {
            self.push(0, Step::RaiseBoundary(epoch));
        } else if unverified.iter().any(|node| !is_running(&facts.image, *node)) {
            self.report(0, Problem::Unverified(unverified.into_iter().collect()));
        }
    }

    /// Raises the leader epochs of a healthy copy as far as its promotion will need, which producers would otherwise wait for.
    pub(super) fn raise_ahead(&mut self, copy: &CopyRecord) {
        let image = &*self.facts.image;
        if copy.promotion.is_some() || self.facts.standing != HostIntent::Serving {
            return;
        }
        for (index, partition) in self.partitions().filter(|(_, one)| one.leader_epoch < ahead(copy)) {
            let is_in_sync = |node: &i32| partition.isr.contains(node) && is_active(image, *node);
            let is_healthy = is_settled(partition) && partition.replicas.iter().all(is_in_sync);
            if self.leads(index, partition) && is_healthy && cordoned(image, partition).next().is_none() {
                let from = partition.leader_epoch;
                let to = limited(partition, ahead(copy));
                self.push(index, Step::RaiseAhead { from, to });
            }
        }
    }
}

/// Lets the raises that are due anyway go as far as a promotion will need, if all of them still fit into one batch.
pub(super) fn extend_few_raises(facts: &Facts, actions: &mut [Action]) {
    let extended = |action: &Action| {
        let Step::Raise { from, to } = action.step else { return None };
        let copy = facts.records.get(&action.topic).filter(|copy| copy.promotion.is_none())?;
        Some((from, to.max(ahead(copy).min(from.saturating_add(RAISE_MAX)))))
    };
    let raises = |action: &Action| match action.step {
        Step::Raise { .. } => extended(action).map_or(action.raises(), |(from, to)| to.saturating_sub(from)),
        _ => 0,
    };
    if actions.iter().map(raises).fold(0, i32::saturating_add) > RAISES_MAX {
        return;
    }
    for action in actions {
        if let Some((from, to)) = extended(action) {
            action.step = Step::Raise { from, to };
        }
    }
}

/// Postpones the raises that nothing waits for while the stock brokers are busy with many new replicas.
pub(super) fn postpone_raises(facts: &Facts, actions: &mut Vec<Action>) {
    let is_ahead = |action: &Action| matches!(action.step, Step::RaiseAhead { .. });
    let copies = facts.stored.keys().filter_map(|id| facts.image.topic_by_id(*id));
    let mut catching_up = copies.flat_map(|topic| &topic.partitions).flat_map(|partition| {
        partition
            .adding
            .iter()
            .filter(|node| !partition.isr.contains(node) && is_running(&facts.image, **node))
    });
    if actions.iter().any(is_ahead) && catching_up.nth(CATCHING_UP_MAX).is_some() {
        actions.retain(|action| !is_ahead(action));
    }
}

/// Returns a leader epoch that suffices for a promotion, whichever epoch below the boundary the source reaches.
fn ahead(copy: &CopyRecord) -> i32 {
    copy.epoch_boundary.saturating_add(PROMOTION_MARGIN)
}

fn limited(partition: &Partition, wanted: i32) -> i32 {
    wanted.min(partition.leader_epoch.saturating_add(RAISE_MAX))
}
