//! The state that a member's task shares with its interests and leases.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::ledger::{Ledger, Outlook, OwnershipState};
use super::session::{Session, Term};
use super::{Lease, Loan, Ownership};
use crate::cluster::{ClusterError, Partition};

#[derive(Default)]
pub(super) struct Shared {
    state: Mutex<State>,
    /// Signals that a rebalance may be due, or that a lease was dropped.
    pub(super) wake: Notify,
    pub(super) is_retained: AtomicBool,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) ledger: Ledger,
    pub(super) session: Session,
    /// The term and the error that the interests know of, with their numbers.
    term: Option<(u64, Arc<Term>)>,
    failure: Option<(u64, ClusterError)>,
    last_number: u64,
}

impl Shared {
    /// Changes the state, and tells the interests about the consequences.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let must_join = state.session.must_join();
        let result = change(&mut state);
        state.publish();
        if state.session.must_join() != must_join {
            self.wake.notify_one();
        }
        result
    }

    pub(super) fn want(&self, partition: &Partition) -> watch::Receiver<OwnershipState> {
        let news = self.state.lock().ledger.want(partition);
        self.wake.notify_one();
        news
    }

    pub(super) fn withdraw(&self, partition: &Partition) {
        self.state.lock().ledger.withdraw(partition);
        self.wake.notify_one();
    }

    pub(super) fn give_back(&self, partition: &Partition) {
        if self.state.lock().ledger.give_back(partition) {
            self.wake.notify_one();
        }
    }

    pub(super) fn ownership(self: &Arc<Self>, partition: &Partition) -> Ownership {
        self.update(|state| {
            state.publish();
            let lease = |state: &mut State| {
                let (_, term) = state.term.clone()?;
                let is_revoked = state.ledger.lend(partition)?;
                let loan = Loan { shared: Arc::clone(self), partition: partition.clone() };
                Some(Lease { term, is_revoked, _loan: Arc::new(loan) })
            };
            match (state.ledger.standing(partition), &state.failure) {
                (OwnershipState::Owned(_), _) => lease(state).map_or(Ownership::Pending, Ownership::Owned),
                (OwnershipState::Failed(_), Some((_, error))) => Ownership::Failed(error.clone()),
                (OwnershipState::Other, _) => Ownership::Other,
                _ => Ownership::Pending,
            }
        })
    }
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Shared").finish_non_exhaustive()
    }
}

impl State {
    /// Sets or clears the reason why the member cannot take part in the group.
    pub(super) fn set_failure(&mut self, error: Option<ClusterError>) {
        // The number of attempts alone is no news.
        let cause = |error: &ClusterError| match error {
            ClusterError::Unavailable { last, .. } => last.clone(),
            error => error.to_string(),
        };
        if error.as_ref().map(cause) != self.failure.as_ref().map(|(_, known)| cause(known)) {
            self.last_number += 1;
            self.failure = error.map(|error| (self.last_number, error));
        }
    }

    /// Starts over as a new member without partitions.
    pub(super) fn forget(&mut self) {
        self.session.forget();
        self.ledger.reset();
    }

    fn publish(&mut self) {
        self.session.expire();
        let term = self.session.term();
        if term.map(Arc::as_ptr) != self.term.as_ref().map(|(_, term)| Arc::as_ptr(term)) {
            self.last_number += 1;
            self.term = term.map(|term| (self.last_number, Arc::clone(term)));
        }
        let term = self.term.as_ref().map(|(number, _)| *number);
        self.ledger.set_outlook(Outlook { term, failure: self.failure.as_ref().map(|(number, _)| *number) });
    }
}
