//! Decides how often a repeated warning is logged, so that clients cannot flood the log.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The most subjects that are logged within an interval.
pub(crate) const SUBJECTS_MAX: usize = 16;

/// The time of the last line about each subject.
pub(crate) struct LogLimiter<K> {
    interval: Duration,
    logged: Mutex<BTreeMap<K, Instant>>,
}

impl<K: Ord> LogLimiter<K> {
    /// Limits the lines about each reason for which a topic's writes are refused.
    pub(crate) fn for_refused_writes() -> Self {
        Self::new(Duration::from_secs(10))
    }

    /// Limits the lines about each unknown server name that clients ask for.
    pub(crate) fn for_server_names() -> Self {
        Self::new(Duration::from_secs(60))
    }

    fn new(interval: Duration) -> Self {
        Self { interval, logged: Mutex::default() }
    }

    /// Returns true once in an interval for each subject.
    pub(crate) fn is_due(&self, subject: K) -> bool {
        let mut logged = self.logged.lock();
        logged.retain(|_, at| at.elapsed() < self.interval);
        let is_due = logged.len() < SUBJECTS_MAX && !logged.contains_key(&subject);
        logged.extend(is_due.then(|| (subject, Instant::now())));
        is_due
    }
}
