//! Accounts for the memory of connections, individually and in total.
//!
//! The first [`FREE_BYTES`] of a connection are free of charge. Additional memory comes from one shared
//! budget. A connection gets no more of it than remains for the others. So one greedy connection gets at most
//! half of the budget, two get a third each, and there is always some left for the next one.
//!
//! Clients that have yet to authenticate share a separate, small budget, so that they cannot exhaust that of the others.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep};

use super::pace::after;

/// Number of bytes per connection that do not count towards the budget.
pub(super) const FREE_BYTES: usize = 16 * 1024;
/// The budget of all clients that have yet to authenticate. An ordinary login needs less than [`FREE_BYTES`].
pub(super) const LOGIN_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The first and the longest pause between two attempts to reserve memory. Waking many waiting connections
/// whenever memory is released would be more expensive.
const PAUSES: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(32));

/// Maximum number of responses that wait for memory at the same time. They already exist and use it anyway.
const RESPONSES_WAITING_MAX: usize = 8;

/// The reason why no memory is available.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum NoRoom {
    #[error("a request needs {bytes} bytes with all its elements, a connection may use {limit}")]
    TooLarge { bytes: usize, limit: usize },
    #[error("no memory for {bytes} bytes within {waited:?}: the budget of all connections is exhausted")]
    Drawn { bytes: usize, waited: Duration },
    #[error(
        "no memory for a response of {0} bytes: the budget of all connections is exhausted, and others are \
         waiting"
    )]
    Crowded(usize),
}

/// The shared budget of all connections.
#[derive(Debug)]
pub(super) struct Budget {
    free: Mutex<usize>,
    waiting: Semaphore,
}

impl Budget {
    pub(super) fn new(bytes: usize) -> Self {
        Self { free: Mutex::new(bytes), waiting: Semaphore::new(RESPONSES_WAITING_MAX) }
    }

    /// Reserves bytes for a connection that holds `held`, unless this is more than the remaining budget.
    fn take(&self, held: usize, bytes: usize) -> bool {
        let mut free = self.free();
        match free.checked_sub(bytes) {
            Some(left) if held.saturating_add(bytes) <= left => {
                *free = left;
                true
            }
            _ => false,
        }
    }

    pub(super) fn left(&self) -> usize {
        *self.free()
    }

    fn give(&self, bytes: usize) {
        let mut free = self.free();
        *free = free.saturating_add(bytes);
    }

    fn free(&self) -> MutexGuard<'_, usize> {
        self.free.lock()
    }
}

/// The memory of one connection. Dropping it releases everything.
#[derive(Debug)]
pub(super) struct Account {
    own_max: usize,
    holding: Mutex<Holding>,
    given: Notify,
}

#[derive(Debug)]
struct Holding {
    budget: Arc<Budget>,
    own: usize,
    drawn: usize,
}

impl Account {
    pub(super) fn new(budget: Arc<Budget>, own_max: usize) -> Self {
        let own_max = own_max.saturating_add(FREE_BYTES);
        Self { own_max, holding: Mutex::new(Holding { budget, own: 0, drawn: 0 }), given: Notify::new() }
    }

    /// Uses another budget from now on. The next reservation also charges it for the memory that is still held.
    pub(super) fn move_to(&self, budget: &Arc<Budget>) {
        let mut holding = self.holding.lock();
        holding.budget.give(holding.drawn);
        holding.budget = Arc::clone(budget);
        holding.drawn = 0;
    }

    /// Reserves `bytes` for a request that already holds `already`. If the connection holds other memory, its
    /// responses will release it, so there is no timeout. Otherwise waits up to `wait` for other connections.
    pub(super) async fn take(&self, bytes: usize, already: usize, wait: Duration) -> Result<(), NoRoom> {
        let whole = already.saturating_add(bytes);
        if whole > self.own_max {
            return Err(NoRoom::TooLarge { bytes: whole, limit: self.own_max });
        }
        while self.own().saturating_add(bytes) > self.own_max {
            self.given.notified().await;
        }
        self.draw(bytes, already, wait).await
    }

    /// Reserves memory for an existing response. Only the budget limits it, and few responses may wait.
    pub(super) async fn take_response(&self, bytes: usize, wait: Duration) -> Result<(), NoRoom> {
        if self.try_draw(bytes) {
            return Ok(());
        }
        let budget = Arc::clone(&self.holding.lock().budget);
        let _waiting = budget.waiting.try_acquire().map_err(|_| NoRoom::Crowded(bytes))?;
        self.draw(bytes, usize::MAX, wait).await
    }

    /// Reserves memory for a response before it is received, so that any number of them may wait.
    pub(super) async fn take_ahead(&self, bytes: usize, wait: Duration) -> Result<(), NoRoom> {
        self.draw(bytes, usize::MAX, wait).await
    }

    async fn draw(&self, bytes: usize, already: usize, wait: Duration) -> Result<(), NoRoom> {
        let (mut pause, longest) = PAUSES;
        let mut until = after(wait);
        while !self.try_draw(bytes) {
            if self.own() > already {
                until = after(wait);
            } else if Instant::now() >= until {
                return Err(NoRoom::Drawn { bytes, waited: wait });
            }
            sleep(pause).await;
            pause = pause.saturating_mul(2).min(longest);
        }
        Ok(())
    }

    fn try_draw(&self, bytes: usize) -> bool {
        let mut holding = self.holding.lock();
        let own = holding.own.saturating_add(bytes);
        let more = own.saturating_sub(FREE_BYTES).saturating_sub(holding.drawn);
        if more > 0 && !holding.budget.take(holding.drawn, more) {
            return false;
        }
        holding.own = own;
        holding.drawn = holding.drawn.saturating_add(more);
        true
    }

    pub(super) fn give(&self, bytes: usize) {
        let mut holding = self.holding.lock();
        holding.own = holding.own.saturating_sub(bytes);
        let spare = holding.drawn.saturating_sub(holding.own.saturating_sub(FREE_BYTES));
        holding.drawn = holding.drawn.saturating_sub(spare);
        holding.budget.give(spare);
        drop(holding);
        self.given.notify_one();
    }

    fn own(&self) -> usize {
        self.holding.lock().own
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let holding = self.holding.lock();
        holding.budget.give(holding.drawn);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: Duration = Duration::from_millis(5);

    fn accounts(budget: usize, own_max: usize) -> (Arc<Budget>, Account, Account) {
        let budget = Arc::new(Budget::new(budget));
        let account = || Account::new(Arc::clone(&budget), own_max);
        (Arc::clone(&budget), account(), account())
    }

    #[tokio::test]
    async fn the_first_bytes_are_free_and_released_memory_returns_to_the_budget() {
        let (budget, one, other) = accounts(100, usize::MAX);
        assert_eq!(one.take(FREE_BYTES, 0, WAIT).await, Ok(()));
        assert_eq!(*budget.free(), 100);
        assert_eq!(one.take(30, 0, WAIT).await, Ok(()));
        assert_eq!(*budget.free(), 70);
        one.give(FREE_BYTES);
        assert_eq!(*budget.free(), 100, "what is left is within the free bytes");
        assert_eq!(other.take(FREE_BYTES + 50, 0, WAIT).await, Ok(()));
        drop(other);
        assert_eq!(*budget.free(), 100);
    }

    #[tokio::test]
    async fn a_connection_gets_no_more_than_is_left_for_others() {
        let (budget, greedy, other) = accounts(100, usize::MAX);
        let mut held = FREE_BYTES;
        assert_eq!(greedy.take(held, 0, WAIT).await, Ok(()));
        while greedy.take(1, held, WAIT).await.is_ok() {
            held += 1;
        }
        assert_eq!((held - FREE_BYTES, *budget.free()), (50, 50));
        assert_eq!(other.take(FREE_BYTES + 25, 0, WAIT).await, Ok(()));
        assert_eq!(
            other.take(1, FREE_BYTES + 25, WAIT).await,
            Err(NoRoom::Drawn { bytes: 1, waited: WAIT }),
            "the second gets half of what the first left"
        );
    }

    #[tokio::test]
    async fn few_answers_wait_for_room_and_the_others_are_given_up_at_once() {
        let (budget, _one, _other) = accounts(100, usize::MAX);
        let accounts: Vec<Account> =
            (0..=RESPONSES_WAITING_MAX).map(|_| Account::new(Arc::clone(&budget), usize::MAX)).collect();
        let bytes = FREE_BYTES + 101;
        let mut waiting = tokio::task::JoinSet::new();
        for account in accounts {
            waiting.spawn(async move { account.take_response(bytes, WAIT).await });
        }
        let ended = waiting.join_all().await;
        let crowded = ended.iter().filter(|ended| **ended == Err(NoRoom::Crowded(bytes))).count();
        let drawn = ended.iter().filter(|ended| matches!(ended, Err(NoRoom::Drawn { .. }))).count();
        assert_eq!((crowded, drawn), (1, RESPONSES_WAITING_MAX));
    }

    #[tokio::test]
    async fn a_full_connection_waits_for_its_responses_and_oversized_requests_are_refused() {
        let (_budget, one, _other) = accounts(1 << 20, 100);
        let limit = FREE_BYTES + 100;
        assert_eq!(one.take(limit, 0, WAIT).await, Ok(()));
        let (taken, ()) = tokio::join!(one.take(60, 0, WAIT), async {
            sleep(WAIT).await;
            one.give(60);
        });
        assert_eq!(taken, Ok(()));
        let never = one.take(1, limit, WAIT).await;
        assert_eq!(never, Err(NoRoom::TooLarge { bytes: limit + 1, limit }));
    }
}
