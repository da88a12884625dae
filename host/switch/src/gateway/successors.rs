//! Creates a moment without a long transaction, by delaying only the transaction that follows one. Makes no request.
//!
//! This successor has the same transactional id, or one that differs only in its digits: Flink begins a transaction
//! under a new id before it commits the last one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use crate::applications::family;
use crate::records::route::{Route, Stage};

/// Together with the longest hold, this stays below the time for which a gateway lets a request wait.
const DELAY_MAX: Duration = Duration::from_secs(10);
/// The time after its last step at which a command no longer counts as waiting.
const AWAITED_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(crate) struct Successors {
    awaited: BTreeSet<String>,
    families: BTreeSet<String>,
    delay: Duration,
    /// The time of the last step, while an attempt is being prepared.
    step: Option<Instant>,
    /// The last request of each transactional id. One that is busy does not follow a long transaction.
    admitted: BTreeMap<String, Instant>,
}

impl Successors {
    pub(crate) fn follow(&mut self, Route { stage, attempt, .. }: &Route) {
        self.step = (*stage == Stage::Preparing).then(Instant::now);
        self.admitted.retain(|_, at| self.step.is_some() && at.elapsed() < DELAY_MAX);
        self.families = attempt.awaited.iter().map(|id| family(id)).collect();
        self.awaited = attempt.awaited.clone();
        self.delay = DELAY_MAX.min(Duration::from_millis(attempt.hold_ms));
    }

    /// Returns the time for which the beginning of a transaction waits.
    pub(crate) fn delay(&self, id: &str) -> Duration {
        let is_busy = self.admitted.get(id).is_some_and(|at| at.elapsed() < self.delay);
        let follows = self.awaited.contains(id) || !is_busy && self.families.contains(&family(id));
        if follows && self.step.is_some_and(|at| at.elapsed() < AWAITED_MAX) {
            self.delay
        } else {
            Duration::ZERO
        }
    }

    pub(crate) fn admit(&mut self, id: &str) {
        if self.step.is_some_and(|at| at.elapsed() < AWAITED_MAX) {
            self.admitted.insert(id.to_owned(), Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::route::Attempt;

    #[tokio::test(start_paused = true)]
    async fn only_the_successors_of_a_long_transaction_wait() {
        let attempt =
            Attempt { awaited: ["out-0-9".to_owned()].into(), hold_ms: 8_000, ..Attempt::default() };
        let mut successors = Successors::default();
        successors.follow(&Route { stage: Stage::Preparing, attempt, ..Route::default() });
        ["out-0-9", "out-7-1"].iter().for_each(|id| successors.admit(id));
        let delays = |successors: &Successors| {
            ["out-0-9", "out-0-10", "out-7-1", "shop-1"].map(|id| successors.delay(id).as_secs())
        };
        assert_eq!(delays(&successors), [8, 8, 0, 0]);
        tokio::time::advance(AWAITED_MAX).await;
        assert_eq!(delays(&successors), [0; 4]);
    }
}
