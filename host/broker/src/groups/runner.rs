//! Runs the groups: provides the clock and delivers responses to waiting clients.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::coordinator::{Bounds, Coordinator, Keep};
use super::generation::Ticket;
use super::group::Rules;
use super::messages::{Due, Response, Token};

/// The maximum interval between two calls of `tick`.
const SLEEP_MAX: Duration = Duration::from_secs(60);

pub(crate) struct Runner {
    begun: Instant,
    coordinator: Coordinator,
    waiting: Mutex<HashMap<Token, oneshot::Sender<Response>>>,
    next: AtomicU64,
}

impl Runner {
    pub(super) fn new(rules: Rules, bounds: Bounds, keep: Keep) -> Self {
        Self {
            begun: Instant::now(),
            coordinator: Coordinator::new(rules, bounds, keep),
            waiting: Mutex::default(),
            next: AtomicU64::new(0),
        }
    }

    /// Returns the coordinator.
    pub(super) const fn coordinator(&self) -> &Coordinator {
        &self.coordinator
    }

    /// Calls a function for a request whose response may be delayed.
    pub(super) fn ask(
        &self,
        ask: impl FnOnce(&Coordinator, u64, Token, &mut Due),
    ) -> oneshot::Receiver<Response> {
        let (sender, response) = oneshot::channel();
        let token = self.next.fetch_add(1, Ordering::Relaxed);
        self.waiting.lock().insert(token, sender);
        self.act(|coordinator, now, due| ask(coordinator, now, token, due));
        response
    }

    /// Calls a function and delivers the responses that became due.
    pub(super) fn act<T>(&self, act: impl FnOnce(&Coordinator, u64, &mut Due) -> T) -> T {
        let mut due = Due::new();
        let outcome = act(&self.coordinator, millis(self.begun.elapsed()), &mut due);
        for (token, response) in due {
            let sender = self.waiting.lock().remove(&token);
            if let Some(sender) = sender {
                // The client may have disconnected.
                let _ = sender.send(response);
            }
        }
        outcome
    }

    /// Handles the result of storing a generation.
    pub(super) fn kept(&self, group: &Arc<str>, outcome: (Ticket, bool)) {
        self.act(|coordinator, now, due| coordinator.kept(now, group, outcome, due));
    }

    /// Processes due timeouts. Returns the time until the next one.
    pub(super) fn tick(&self) -> Duration {
        let next = self.act(|coordinator, now, due| {
            coordinator.tick(now, due);
            coordinator.deadline().map(|at| Duration::from_millis(at.saturating_sub(now)))
        });
        next.unwrap_or(SLEEP_MAX).min(SLEEP_MAX)
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
