//! Periodically removes old segments according to `cleanup.policy`, `retention.bytes` and
//! `retention.ms`.
//!
//! Each partition is checked on its append thread. A call removes only a few segments and is repeated if
//! there are more, so that it does not delay appends for long. Exact topics are skipped unless they have
//! `produce.at.offset.retention`, and copies always, because only their source deletes records.

use std::sync::{Arc, Weak};
use std::time::Duration;

use verbatim_log::{ApplyError, Reason, Removed, Retention};
use verbatim_protocol::clock::now_ms;

use super::local::LocalPartition;
use super::{Partitions, Worker, report};
use crate::catalogue::topic_config::TopicConfig;
use crate::catalogue::{Catalogue, PartitionId, Snapshot};
use crate::errors::ApiError;

/// The maximum number of segments that one call removes.
const SEGMENTS_MAX: usize = 16;
/// The maximum delay of the first check after a start, as in Kafka.
pub(super) const FIRST_CHECK_MAX: Duration = Duration::from_secs(30);

/// Checks retention periodically while the host runs.
pub(crate) async fn run_periodically(
    catalogue: Arc<Catalogue>,
    partitions: Weak<Partitions>,
    interval: Duration,
) {
    if interval == Duration::MAX {
        return;
    }
    tokio::time::sleep(interval.min(FIRST_CHECK_MAX)).await;
    while let Some(running) = partitions.upgrade() {
        if check_all(&catalogue.snapshot(), &running).await.is_err() {
            return;
        }
        drop(running);
        tokio::time::sleep(interval).await;
    }
}

/// Checks all partitions one after the other. Returns an error if the host is shutting down.
async fn check_all(snapshot: &Snapshot, partitions: &Partitions) -> Result<(), ApiError> {
    let limited = snapshot.topics.values().filter(|topic| topic.config.has_retention());
    for (topic, index) in limited.flat_map(|topic| (0..topic.partitions).map(move |index| (topic, index))) {
        let id = PartitionId { topic: topic.id, index };
        while partitions.appender(id).call(move |worker| worker.retain(id)).await? {}
    }
    Ok(())
}

impl Worker {
    /// Removes expired segments of a partition, limited to a few per call. Returns true if there are more.
    fn retain(&mut self, id: PartitionId) -> bool {
        // Skip partitions that are offline or have been deleted in the meantime.
        let Ok(partition) = self.online(id) else { return false };
        let config = &partition.topic().config;
        let is_promoted_now = partition.is_sealed() || config.exact != partition.log().is_exact();
        if !config.has_retention() || is_promoted_now || partition.reader().check_leads().is_err() {
            return false;
        }
        let retention = retention(config);
        match partition.retain(&retention) {
            Ok(removed) => {
                log_removed(&partition.topic().name, id, &removed, &retention);
                let bytes = removed.segments.iter().map(|segment| segment.bytes).sum();
                self.setup.counters.retention_removed(removed.segments.len(), bytes);
                removed.more
            }
            Err(error) => {
                report(partition.topic(), id, &error);
                false
            }
        }
    }
}

impl LocalPartition {
    /// Advances the log start. It moves like that of a copy, so that the same rules protect the followers.
    pub(crate) fn delete_below(&mut self, to: i64) -> Result<(), ApplyError> {
        if to <= self.log().position().start {
            return Ok(());
        }
        let to = self.allowed_start(to);
        self.log_mut().advance_start(to)?;
        self.reader().wake();
        Ok(())
    }

    fn retain(&mut self, retention: &Retention) -> Result<Removed, ApplyError> {
        if !self.log().is_exact() {
            return self.log_mut().retain(now_ms(), retention);
        }
        let expired = self.log().expired(now_ms(), retention)?;
        let before = self.log().position().start;
        self.delete_below(expired.start)?;
        let start = self.log().position().start;
        let is_removed = start > before && start == expired.start;
        Ok(if is_removed { expired } else { Removed { start, ..Removed::default() } })
    }
}

/// Returns the retention configs. Without `delete` in its cleanup policy, a topic keeps all segments above
/// its start.
fn retention(config: &TopicConfig) -> Retention {
    let bytes = u64::try_from(config.retention_bytes).ok().filter(|_| config.deletes);
    let ms = Some(config.retention_ms).filter(|ms| config.deletes && *ms >= 0);
    Retention { bytes, ms, segments_max: SEGMENTS_MAX }
}

fn log_removed(topic: &str, id: PartitionId, removed: &Removed, retention: &Retention) {
    let partition = id.index;
    for segment in &removed.segments {
        let cause = match segment.reason {
            Reason::Start => format!("log start offset {} breach", removed.start),
            Reason::Size => {
                format!("log retention size {} breach", retention.bytes.unwrap_or_default())
            }
            Reason::Time => format!(
                "log retention time {}ms breach based on the largest record timestamp in the segment",
                retention.ms.unwrap_or_default()
            ),
        };
        let base = segment.base;
        let bytes = segment.bytes;
        let largest = segment.largest_timestamp;
        tracing::info!(
            topic,
            partition,
            base_offset = base,
            bytes,
            largest_timestamp = largest,
            "Deleting segment due to {cause}"
        );
    }
    if removed.segments.iter().any(|segment| segment.reason != Reason::Start) {
        let start = removed.start;
        tracing::info!(topic, partition, "Incremented log start offset to {start} due to segment deletion");
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::catalogue::values::Values;

    #[test]
    fn retention_follows_the_properties() {
        let read = |pairs: &[(&str, &str)]| {
            let values: Values =
                pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            let kept = retention(&TopicConfig::read(&values).unwrap());
            (kept.bytes, kept.ms)
        };
        assert_eq!(read(&[]), (None, Some(604_800_000)));
        assert_eq!(read(&[("retention.ms", "-1"), ("retention.bytes", "0")]), (Some(0), None));
        let bounds = [("retention.ms", "5"), ("retention.bytes", "7")];
        for (policy, kept) in [
            ("delete", (Some(7), Some(5))),
            ("compact", (None, None)),
            ("compact,delete", (Some(7), Some(5))),
        ] {
            assert_eq!(read(&[&bounds[..], &[("cleanup.policy", policy)]].concat()), kept, "{policy}");
        }
    }
}
