//! The state that all partitions of a verification share.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use verbatim_client::cluster::Cluster;
use verbatim_client::fetch::RateLimiter;

use super::options::Options;
use super::state::Store;

/// The shared state.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) options: Options,
    pub(super) source: Cluster,
    pub(super) target: Option<Cluster>,
    pub(super) pace: Arc<RateLimiter>,
    pub(super) store: Store,
    pub(super) progress: Counters,
}

/// The counters for the progress.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) partitions: AtomicU64,
    pub(super) partitions_done: AtomicU64,
    pub(super) offsets_total: AtomicU64,
    pub(super) offsets: AtomicU64,
    pub(super) bytes: AtomicU64,
}
