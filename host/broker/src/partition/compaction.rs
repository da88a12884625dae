//! Periodically compacts the topics that have `produce.at.offset.compaction`, one partition at a time.
//!
//! A blocking thread reads and writes the batches. The partition's append thread only replaces finished segments. In a cluster,
//! each replica is compacted on its own, as in Kafka.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;
use verbatim_batch::{Attributes, Codec};
use verbatim_log::{ApplyError, Compaction, Pass};
use verbatim_protocol::clock::now_ms;

use super::local::LocalPartition;
use super::retention::FIRST_CHECK_MAX;
use super::{Appender, Partitions, Worker};
use crate::catalogue::topic_config::number;
use crate::catalogue::{Catalogue, PartitionId};
use crate::errors::ApiError;

/// Compacts the partitions that are due, periodically while the host runs.
pub(crate) async fn run_periodically(
    catalogue: Arc<Catalogue>,
    partitions: Weak<Partitions>,
    interval: Duration,
) {
    if interval == Duration::MAX {
        return;
    }
    let stop = CancellationToken::new();
    // A blocking thread outlives this task, and must not delay the end of the process.
    let _stops = stop.clone().drop_guard();
    tokio::time::sleep(interval.min(FIRST_CHECK_MAX)).await;
    loop {
        let snapshot = catalogue.snapshot();
        for topic in snapshot.visible().filter(|topic| topic.config.compacts) {
            for id in (0..topic.partitions).map(|index| PartitionId { topic: topic.id, index }) {
                let Some(appender) = partitions.upgrade().map(|running| running.appender(id).clone()) else {
                    return;
                };
                if compact(&appender, id, &stop).await.is_err() {
                    return;
                }
            }
        }
        drop(snapshot);
        tokio::time::sleep(interval).await;
    }
}

/// Compacts a partition if that is due. Returns an error if the host is shutting down.
async fn compact(appender: &Appender, id: PartitionId, stop: &CancellationToken) -> Result<(), ApiError> {
    let (mut next, limit) =
        appender.call(move |worker| (worker.begin_compaction(id), worker.setup.inflate_bytes_max)).await?;
    while let Some(mut pass) = next {
        let stop = stop.clone();
        let work = move || {
            let inflate = |codec: Codec, payload: &[u8]| {
                let attributes = Attributes::default().with_codec(codec);
                let payload = Bytes::copy_from_slice(payload);
                verbatim_compression::inflate(attributes, payload, limit).map_err(|error| error.to_string())
            };
            let deflate = |codec, plain: &[u8]| {
                verbatim_compression::deflate(codec, plain).map_err(|error| error.to_string())
            };
            pass.work(&inflate, &deflate, &|| stop.is_cancelled());
            pass
        };
        let Ok(pass) = tokio::task::spawn_blocking(work).await else { return Ok(()) };
        next = appender.call(move |worker| worker.continue_compaction(id, pass)).await?;
    }
    Ok(())
}

impl Worker {
    /// Returns a pass with work to do, if compaction is due.
    fn begin_compaction(&mut self, id: PartitionId) -> Option<Pass> {
        let partition = self.online(id).ok()?;
        if !partition.topic().config.compacts || partition.is_sealed() || partition.log().keeps_received() {
            return None;
        }
        let rules = rules(partition).ok()?;
        let begun = partition.log_mut().begin_compaction(now_ms(), &rules);
        let mut pass = reported(partition, id, begun)??;
        let continued = partition.log_mut().continue_compaction(&mut pass);
        reported(partition, id, continued)?.then_some(pass)
    }

    /// Applies the work of a pass. Returns it, or the next one, if there is more to do.
    fn continue_compaction(&mut self, id: PartitionId, mut pass: Pass) -> Option<Pass> {
        let partition = self.online(id).ok()?;
        let continued = partition.log_mut().continue_compaction(&mut pass);
        if reported(partition, id, continued)? {
            return Some(pass);
        }
        let topic = &partition.topic().name;
        let batches = pass.skipped_batches();
        tracing::info!(
            topic,
            partition = id.index,
            removed_bytes = pass.removed_bytes(),
            "partition compacted"
        );
        if batches > 0 {
            tracing::warn!(
                topic,
                partition = id.index,
                batches,
                "batches are not compacted, because their records are malformed or exceed --inflate-bytes-max"
            );
        }
        let is_partial = pass.is_partial();
        drop(pass);
        if is_partial { self.begin_compaction(id) } else { None }
    }
}

/// Returns the compaction configs of a partition.
fn rules(partition: &LocalPartition) -> Result<Compaction, ApiError> {
    let values = &partition.topic().values;
    let mut rules = Compaction::default();
    rules.min_lag_ms = number(values, "min.compaction.lag.ms")?;
    rules.max_lag_ms = number(values, "max.compaction.lag.ms")?;
    rules.dirty_ratio = number(values, "min.cleanable.dirty.ratio")?;
    rules.delete_retention_ms = number(values, "delete.retention.ms")?;
    // A replica that misses a tombstone keeps the value, and one that misses a marker keeps the transaction open.
    rules.keeps_deletions = partition.role().replicas(partition.log()).iter().any(|replica| !replica.in_sync);
    Ok(rules)
}

/// Logs a failure. The next check tries again.
fn reported<T>(partition: &LocalPartition, id: PartitionId, result: Result<T, ApplyError>) -> Option<T> {
    let topic = &partition.topic().name;
    let log = |error: &dyn std::error::Error| {
        tracing::error!(topic, partition = id.index, %error, "a partition cannot be compacted");
    };
    match result {
        Ok(value) => return Some(value),
        Err(ApplyError::Failed { source, .. }) => log(&source),
        Err(error) => log(&error),
    }
    None
}
