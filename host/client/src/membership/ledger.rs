//! The partitions that a member wants or owns, and the moments at which they require a rebalance.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::payload::{Assignment, Subscription};
use crate::cluster::Partition;

/// The time for which a withdrawn wish still counts, because it may be repeated.
const LINGER: Duration = Duration::from_secs(1);

/// An [`Ownership`](super::Ownership) without its lease or error, which a number identifies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum OwnershipState {
    Owned(u64),
    #[default]
    Pending,
    Other,
    Failed(u64),
}

/// The circumstances of all partitions: the numbers of the running term and of the current error.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Outlook {
    pub(super) term: Option<u64>,
    pub(super) failure: Option<u64>,
}

/// A partition's place in the protocol.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// The group does not know of the wish.
    #[default]
    Unasked,
    /// The wish was sent, but not answered yet.
    Asked,
    Other,
    Awaited,
    Owned {
        is_contested: bool,
    },
    /// The lease has ended. The group does not know yet that it is no longer in use.
    Releasing,
}

#[derive(Debug, Default)]
struct Entry {
    interests: usize,
    /// The time until which the partition counts as wanted without an interest.
    lingers: Option<Instant>,
    /// The number of leases in use, without their clones.
    loans: usize,
    stage: Stage,
    is_revoked: Arc<AtomicBool>,
    standing: watch::Sender<OwnershipState>,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    entries: HashMap<Partition, Entry>,
    outlook: Outlook,
    pub(super) has_precedence: bool,
}

impl Ledger {
    pub(super) fn want(&mut self, partition: &Partition) -> watch::Receiver<OwnershipState> {
        let entry = self.entries.entry(partition.clone()).or_default();
        entry.interests += 1;
        entry.publish(self.outlook);
        entry.standing.subscribe()
    }

    pub(super) fn withdraw(&mut self, partition: &Partition) {
        if let Some(entry) = self.entries.get_mut(partition) {
            entry.interests = entry.interests.saturating_sub(1);
            entry.lingers = Some(Instant::now() + LINGER);
        }
    }

    pub(super) fn standing(&self, partition: &Partition) -> OwnershipState {
        self.entries.get(partition).map_or(OwnershipState::Pending, |entry| *entry.standing.borrow())
    }

    /// Counts a new lease, and returns the flag that revokes it.
    pub(super) fn lend(&mut self, partition: &Partition) -> Option<Arc<AtomicBool>> {
        let entry = self.entries.get_mut(partition)?;
        entry.loans += 1;
        Some(Arc::clone(&entry.is_revoked))
    }

    /// Counts a dropped lease. Returns true if the partition is no longer in use, and a member may be waiting for that.
    pub(super) fn give_back(&mut self, partition: &Partition) -> bool {
        self.entries.get_mut(partition).is_some_and(|entry| {
            entry.loans = entry.loans.saturating_sub(1);
            entry.loans == 0 && !matches!(entry.stage, Stage::Owned { .. })
        })
    }

    pub(super) fn has_loans(&self) -> bool {
        self.entries.values().any(|entry| entry.loans > 0)
    }

    /// Tells the interests about new circumstances.
    pub(super) fn set_outlook(&mut self, outlook: Outlook) {
        if std::mem::replace(&mut self.outlook, outlook) != outlook {
            self.entries.values().for_each(|entry| entry.publish(outlook));
        }
    }

    /// Returns the time from which on the group must be told about a change. A withdrawn partition that no other member wants
    /// can wait for the next rebalance.
    pub(super) fn rebalance_due(&self, now: Instant) -> Option<Instant> {
        let due = |entry: &Entry| match entry.stage {
            Stage::Unasked | Stage::Asked if entry.interests > 0 => Some(now),
            Stage::Releasing if entry.loans == 0 => Some(now),
            Stage::Owned { is_contested: true } if entry.interests == 0 => entry.lingers,
            _ => None,
        };
        self.entries.values().filter_map(due).min()
    }

    /// Returns the message for a rebalance. From now on, partitions that it does not claim get no lease.
    pub(super) fn subscribe(&mut self, now: Instant) -> Subscription {
        let mut subscription =
            Subscription { has_precedence: self.has_precedence, ..Subscription::default() };
        let outlook = self.outlook;
        self.entries.retain(|Partition { topic, index }, entry| {
            let is_wanted = entry.interests > 0 || entry.lingers.is_some_and(|until| now < until);
            let stage = match entry.stage {
                owned @ Stage::Owned { .. } if is_wanted => owned,
                Stage::Owned { .. } | Stage::Releasing if entry.loans > 0 => Stage::Releasing,
                _ if !is_wanted => Stage::Unasked,
                Stage::Other => Stage::Other,
                _ => Stage::Asked,
            };
            entry.enter(stage, outlook);
            match stage {
                Stage::Owned { .. } => subscription.owned.insert(topic, *index),
                Stage::Releasing => subscription.releasing.insert(topic, *index),
                _ => {}
            }
            if is_wanted {
                subscription.wanted.insert(topic, *index);
            }
            is_wanted || entry.loans > 0
        });
        subscription
    }

    /// Applies the response to the last subscription.
    pub(super) fn adopt(&mut self, assignment: &Assignment) {
        for (Partition { topic, index }, entry) in &mut self.entries {
            let stage = match entry.stage {
                Stage::Unasked | Stage::Releasing => continue,
                _ if assignment.owned.contains(topic, *index) => {
                    Stage::Owned { is_contested: assignment.contested.contains(topic, *index) }
                }
                Stage::Owned { .. } => Stage::Releasing,
                _ if assignment.awaited.contains(topic, *index) => Stage::Awaited,
                _ => Stage::Other,
            };
            entry.enter(stage, self.outlook);
        }
    }

    /// Gives up all claims, because the member is no longer in the group.
    pub(super) fn reset(&mut self) {
        self.entries.values_mut().for_each(|entry| entry.enter(Stage::Unasked, self.outlook));
    }
}

impl Entry {
    fn enter(&mut self, stage: Stage, outlook: Outlook) {
        if matches!(self.stage, Stage::Owned { .. }) && !matches!(stage, Stage::Owned { .. }) {
            std::mem::take(&mut self.is_revoked).store(true, Ordering::SeqCst);
        }
        self.stage = stage;
        self.publish(outlook);
    }

    fn publish(&self, outlook: Outlook) {
        let standing = match (self.stage, outlook) {
            (Stage::Owned { .. }, Outlook { term: Some(term), .. }) => OwnershipState::Owned(term),
            (_, Outlook { failure: Some(failure), .. }) => OwnershipState::Failed(failure),
            (Stage::Other, _) => OwnershipState::Other,
            _ => OwnershipState::Pending,
        };
        self.standing.send_if_modified(|known| std::mem::replace(known, standing) != standing);
    }
}
