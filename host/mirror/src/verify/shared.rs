//! The state that all partitions of a verification share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::task::JoinSet;
use verbatim_client::cluster::{Cluster, Partition};
use verbatim_client::fetch::RateLimiter;

use super::options::Options;
use super::report::PartitionReport;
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

impl Shared {
    /// Runs these tasks, at most `limit` at a time, and records their results.
    pub(super) async fn run_all<W>(
        self: &Arc<Self>,
        limit: usize,
        work: Box<dyn Iterator<Item = (Partition, W)> + Send + '_>,
    ) -> Vec<PartitionReport>
    where
        W: Future<Output = PartitionReport> + Send + 'static,
    {
        let mut tasks = JoinSet::new();
        let mut reports = Vec::new();
        for (partition, work) in work {
            // Work that waits for its turn would take much memory.
            if tasks.len() >= limit
                && let Some(ended) = tasks.join_next().await
            {
                reports.push(ended.unwrap_or_else(|error| std::panic::resume_unwind(Box::new(error))));
            }
            let shared = Arc::clone(self);
            tasks.spawn(async move {
                let report = work.await;
                shared.store.done(&partition, report.clone());
                shared.progress.partitions_done.fetch_add(1, Ordering::Relaxed);
                report
            });
        }
        reports.extend(tasks.join_all().await);
        reports
    }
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
