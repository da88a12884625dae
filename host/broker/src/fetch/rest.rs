//! Lets the session of an idle follower rest. Followers fetch twice per second, and each fetch would visit all their partitions.
//!
//! After a request and a response without changes, further ones only wait until any of the partitions changes.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use super::poll::{FetchParams, FetchTarget};
use super::replica::Replica;

/// The number of rests within the time after which a silent follower leaves the in-sync replicas. Only a visit records that it fetches.
const RESTS_PER_LAG: u32 = 8;
/// The longest rest.
const LONGEST: Duration = Duration::from_secs(5);

/// A time in which the partitions of a session need no visit, unless one of them changes.
pub(crate) struct IdlePeriod {
    replica: Replica,
    /// Has a permit after a change.
    changed: Arc<Notify>,
    until: Instant,
}

impl IdlePeriod {
    /// Begins to watch the partitions. They must be read afterwards.
    pub(crate) fn begin(replica: Replica, wanted: &[FetchTarget], lag_max: Duration) -> Self {
        let changed = Arc::new(Notify::new());
        wanted.iter().filter_map(|one| one.reader.as_ref().ok()).for_each(|reader| reader.watch(&changed));
        Self { replica, changed, until: Instant::now() + (lag_max / RESTS_PER_LAG).min(LONGEST) }
    }

    /// Waits like a request of this follower. Returns `None` as soon as the partitions need a visit.
    pub(crate) async fn wait(self, replica: Replica, enough: FetchParams<'_>) -> Option<Self> {
        if replica != self.replica || enough.until > self.until {
            return None;
        }
        tokio::select! {
            biased;
            () = self.changed.notified() => return None,
            () = tokio::time::sleep_until(enough.until) => {}
            () = enough.stopping.cancelled() => {}
        }
        Some(self)
    }
}
