//! Flushes the partitions of a group commit. A disk serves several flushes at once in little more time than one.

use std::collections::HashMap;
use std::thread;
use std::time::{Duration, Instant};

use verbatim_log::{Log, LogError};

use super::failures::report;
use super::local::LocalPartition;
use super::worker::Worker;
use crate::catalogue::PartitionId;
use crate::counters::{ThreadCounters, Work};
use crate::errors::ApiError;

/// The maximum number of flushes that an append thread waits for at the same time.
const CONCURRENT_MAX: usize = 8;

/// The result of a flush and its duration.
type Flushed = (Result<(), LogError>, Duration);

impl Worker {
    /// Makes partitions durable and advances their high watermarks. Returns the errors, which take their partitions offline.
    pub(super) fn flush(
        &mut self,
        ids: impl IntoIterator<Item = PartitionId>,
    ) -> HashMap<PartitionId, ApiError> {
        let taken = ids.into_iter().filter_map(|id| self.partitions.remove_entry(&id));
        let (mut written, mut others): (Vec<_>, Vec<_>) =
            taken.partition(|(_, partition)| partition.log().durable_end() < partition.log().end());
        let mut failed = HashMap::new();
        for group in others.chunks_mut(1).chain(written.chunks_mut(CONCURRENT_MAX)) {
            let results = together(group, &self.counters);
            for ((id, partition), flushed) in group.iter_mut().zip(results) {
                let (result, duration) = flushed.unwrap_or_else(|| timed(partition.log_mut()));
                self.counters.flushed(duration);
                partition.advance();
                partition.announce();
                if let Err(error) = result {
                    failed.insert(*id, report(partition.topic(), *id, &error));
                }
            }
        }
        self.partitions.extend(written.into_iter().chain(others));
        failed
    }
}

/// Flushes the first partition on this thread, and each other one on its own. Returns `None` where the system refuses a thread.
fn together(group: &mut [(PartitionId, LocalPartition)], counters: &ThreadCounters) -> Vec<Option<Flushed>> {
    let Some(((id, first), others)) = group.split_first_mut() else { return Vec::new() };
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for (id, partition) in others {
            let log = partition.log_mut();
            threads.push((*id, thread::Builder::new().spawn_scoped(scope, || timed(log))));
        }
        counters.duty.begin(Work::Flush(*id), Instant::now());
        let mut results = vec![Some(timed(first.log_mut()))];
        for (id, thread) in threads {
            counters.duty.begin(Work::Flush(id), Instant::now());
            let joined = thread.ok().map(thread::ScopedJoinHandle::join);
            results
                .push(joined.map(|joined| joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))));
        }
        results
    })
}

fn timed(log: &mut Log) -> Flushed {
    let since = Instant::now();
    (log.flush(), since.elapsed())
}
