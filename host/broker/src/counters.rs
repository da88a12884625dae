//! Counters of a running host. `metrics` shows them.
//!
//! Counting a request takes no lock and does not allocate. Each append thread has its own [`ThreadCounters`],
//! which no other thread writes. Connections use atomic counters. Labels are array indices of codes, reasons or
//! kinds, which are converted to names when they are shown.

pub(crate) mod cells;
pub(crate) mod codes;
mod requests;
pub(crate) mod thread;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use verbatim_net::server::{Event, RefusedBy};
use verbatim_protocol::{APIS, ApiKey};

use self::cells::{Cell, Count};
use self::requests::ApiCounters;
pub(crate) use self::requests::Watch;
pub(crate) use self::thread::{ThreadCounters, Work};

/// All counters of a host.
pub(crate) struct Counters {
    started: Instant,
    started_at: SystemTime,
    /// Whether the host has tried to open all partitions.
    opened: AtomicBool,
    pub(crate) apis: Vec<ApiCounters>,
    pub(crate) threads: Vec<Arc<ThreadCounters>>,
    pub(crate) connections: Count,
    pub(crate) connections_closed: Count,
    pub(crate) refused_all: Count,
    pub(crate) refused_from_address: Count,
    pub(crate) gave_way: Count,
    pub(crate) retention_segments: Count,
    pub(crate) retention_bytes: Count,
}

impl Counters {
    /// Creates the counters of a host that starts now, with this number of append threads.
    pub(crate) fn new(threads: usize) -> Self {
        let started = Instant::now();
        Self {
            started,
            started_at: SystemTime::now(),
            opened: AtomicBool::new(false),
            apis: APIS.iter().map(|_| ApiCounters::default()).collect(),
            threads: (0..threads).map(|_| Arc::new(ThreadCounters::new(started))).collect(),
            connections: Count::default(),
            connections_closed: Count::default(),
            refused_all: Count::default(),
            refused_from_address: Count::default(),
            gave_way: Count::default(),
            retention_segments: Count::default(),
            retention_bytes: Count::default(),
        }
    }

    /// Returns the counters of the append thread with this number.
    pub(crate) fn thread(&self, index: usize) -> Arc<ThreadCounters> {
        // Every append thread has counters. Others would not be shown.
        self.threads.get(index).map_or_else(|| Arc::new(ThreadCounters::new(self.started)), Arc::clone)
    }

    /// Counts an event of the server.
    pub(crate) fn observe(&self, event: Event) {
        match event {
            Event::Opened => self.connections.add(1),
            Event::Closed => self.connections_closed.add(1),
            Event::Refused(RefusedBy::All) => self.refused_all.add(1),
            Event::Refused(RefusedBy::FromAddress) => self.refused_from_address.add(1),
            Event::Refused(RefusedBy::GaveWay) => self.gave_way.add(1),
            Event::Received { key, bytes } => self.api(key, |api| api.received.add(wide(bytes))),
            Event::Sent { key, bytes } => self.api(key, |api| api.sent.add(wide(bytes))),
        }
    }

    /// Counts segments removed by retention.
    pub(crate) fn retention_removed(&self, segments: usize, bytes: u64) {
        self.retention_segments.add(wide(segments));
        self.retention_bytes.add(bytes);
    }

    /// Records that the host has tried to open all partitions.
    pub(crate) fn set_opened(&self) {
        self.opened.store(true, Ordering::Release);
    }

    /// Returns true if the host has tried to open all partitions.
    pub(crate) fn is_opened(&self) -> bool {
        self.opened.load(Ordering::Acquire)
    }

    fn api(&self, key: ApiKey, count: impl FnOnce(&ApiCounters)) {
        // `APIS` is ordered by key.
        if let Some(api) = self.apis.get(key as usize) {
            count(api);
        }
    }

    /// Returns the start time since 1970.
    pub(crate) fn started_at(&self) -> Duration {
        self.started_at.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO)
    }
}

/// Converts a length to 64 bits.
pub(crate) fn wide(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_api_is_found_by_its_key() {
        for (index, api) in APIS.iter().enumerate() {
            assert_eq!(api.key as usize, index);
        }
    }
}
