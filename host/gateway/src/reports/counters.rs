//! The counters behind the metrics.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::{Mutex, MutexGuard};

#[derive(Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, count: usize) {
        self.0.fetch_add(u64::try_from(count).unwrap_or(u64::MAX), Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) opened: Counter,
    pub(crate) closed: Counter,
    pub(crate) refused_connections: Counter,
    pub(crate) failed_handshakes: Counter,
    pub(crate) failed_logins: Counter,
    pub(crate) missing_logins: Counter,
    pub(crate) requests: Counter,
    pub(crate) request_bytes: Counter,
    pub(crate) response_bytes: Counter,
    pub(crate) accepted: Counter,
    pub(crate) changed: Counter,
    pub(crate) refused: Counter,
    pub(crate) misplaced: Counter,
    refusals: Mutex<BTreeMap<String, u64>>,
}

impl Counters {
    /// Returns the number of batches that each module has refused.
    pub(crate) fn refusals(&self) -> MutexGuard<'_, BTreeMap<String, u64>> {
        self.refusals.lock()
    }

    pub(crate) fn connections(&self) -> u64 {
        let closed = self.closed.get();
        self.opened.get().saturating_sub(closed)
    }
}
