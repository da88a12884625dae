//! The resources that all connections share, with their limits.

use std::sync::Arc;

use tokio::sync::Semaphore;
use verbatim_net::server::InFlight;

use crate::config::Limits;
use crate::fetch::memory::FetchMemory;
use crate::fetch::sessions::Sessions;
use crate::quotas::Meters;
use crate::throttle::Throttle;

/// The maximum number of concurrent searches by time. Each may hold a decompressed batch and occupies one of
/// the few blocking threads.
const SEARCHES_MAX: usize = 2;
/// The maximum number of responses that are collected from append threads concurrently.
const COLLECTING_MAX: usize = 2;

/// The resources of all connections.
pub(crate) struct Connections {
    pub(crate) in_flight: InFlight,
    /// The clients that are throttled after failures of a module.
    pub(crate) throttle: Throttle,
    /// The measured rates of clients with quotas.
    pub(crate) meters: Meters,
    /// The memory budget for records in Fetch responses.
    pub(crate) fetch_memory: FetchMemory,
    /// The fetch sessions.
    pub(crate) sessions: Sessions,
    /// Limits concurrent searches by time.
    pub(crate) searches: Arc<Semaphore>,
    /// Limits concurrently collected responses.
    pub(crate) collecting: Semaphore,
}

impl Connections {
    pub(crate) fn new(limits: &Limits, in_flight: InFlight) -> Self {
        Self {
            in_flight,
            throttle: Throttle::new(limits.throttle_ms_max),
            meters: Meters::new(),
            fetch_memory: FetchMemory::new(limits.fetch_buffered_bytes_max),
            sessions: Sessions::new(limits.fetch_sessions_max, limits.fetch_session_partitions_max),
            searches: Arc::new(Semaphore::new(SEARCHES_MAX)),
            collecting: Semaphore::new(COLLECTING_MAX),
        }
    }
}
