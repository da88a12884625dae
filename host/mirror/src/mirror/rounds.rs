//! Lets others request a round of a periodic task, and wait for it.

use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// The rounds of one task.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    requested: Notify,
    /// The time at which the last completed round began.
    completed: watch::Sender<Option<Instant>>,
}

impl Rounds {
    /// Requests a round without waiting for it.
    pub(super) fn request(&self) {
        self.requested.notify_one();
    }

    /// Waits for the end of a round that begins after this call.
    pub(super) async fn next(&self) {
        let now = Instant::now();
        let mut completed = self.completed.subscribe();
        self.request();
        // The sender lives as long as `self`.
        let _ = completed.wait_for(|begun| *begun >= Some(now)).await;
    }

    /// Waits for a request. Cancel safe.
    pub(super) async fn requested(&self) {
        self.requested.notified().await;
    }

    pub(super) fn complete(&self, begun: Instant) {
        self.completed.send_replace(Some(begun));
    }
}
