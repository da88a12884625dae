//! Decides whether offsets without data in a response are a gap in the log.
//!
//! A broker that cannot read remote storage within the wait time of a fetch answers without data and without an error
//! (KIP-405), exactly as it does if compaction has removed the last offsets. So another fact must support a gap.

use std::time::Duration;

use super::{Cluster, ClusterError, Partition};

/// The first wait for remote data, which is the default of Java's consumer, and the longest one.
const WAIT_MIN: Duration = Duration::from_millis(500);
pub(crate) const REMOTE_WAIT_MAX: Duration = Duration::from_secs(16);

/// The beginning of the reason why a fetch is given up.
pub(crate) const NO_DATA: &str = "there is no data from offset";

/// The topic settings that enable remote storage in Apache Kafka, Confluent Platform and Redpanda.
const REMOTE: [&str; 3] = ["remote.storage.enable", "confluent.tier.enable", "redpanda.remote.read"];

/// The reason why missing data may exist.
#[derive(Debug)]
pub(crate) struct Doubt {
    /// The offset up to which data may be slow to read.
    pub(crate) until: i64,
    reason: String,
}

impl Doubt {
    /// Returns the wait time of the request after one that has waited this long in vain.
    ///
    /// # Errors
    /// The wait time has reached its maximum.
    pub(crate) fn next_wait(self, partition: &Partition, waited: Duration) -> Result<Duration, ClusterError> {
        if waited < REMOTE_WAIT_MAX {
            return Ok(waited.saturating_mul(2).clamp(WAIT_MIN, REMOTE_WAIT_MAX));
        }
        let attempts = (REMOTE_WAIT_MAX.as_millis() / WAIT_MIN.as_millis()).ilog2().saturating_add(1);
        Err(ClusterError::Unavailable { what: format!("Fetch of {partition}"), attempts, last: self.reason })
    }
}

impl Cluster {
    /// Returns the reason why there may be data in this range, although a fetch that has waited this long returned none.
    pub(crate) async fn doubt_gap(
        &self,
        partition: &Partition,
        std::ops::Range { start, end }: std::ops::Range<i64>,
        waited: Duration,
    ) -> Result<Option<Doubt>, ClusterError> {
        let doubt = |until, why: &str| {
            Ok(Some(Doubt { until, reason: format!("{NO_DATA} {start} on, although {why}") }))
        };
        let local = self.local_start(partition).await?;
        if local > start {
            return doubt(local, &format!("remote storage extends to {local}"));
        } else if local >= 0 {
            return Ok(None);
        } else if waited < WAIT_MIN {
            return doubt(end, "the leader has had no time to read it");
        }
        let settings = match self.topic_configs(&partition.topic).await {
            Ok(settings) => settings,
            Err(error) if error.is_temporary() => return Err(error),
            Err(error) => return doubt(end, &format!("the topic's settings are unknown: {}", error.cause())),
        };
        let has = |name: &str, wanted: &str| {
            let value = settings.get(name).and_then(|setting| setting.value.as_deref());
            value.is_some_and(|value| value.split(',').any(|one| one.trim() == wanted))
        };
        let remedy = "if these offsets have no records, produce one more record to the partition";
        match REMOTE.into_iter().find(|name| has(name, "true")) {
            Some(name) => doubt(end, &format!("the log ends at {end} and has {name}=true; {remedy}")),
            None if has("cleanup.policy", "compact") => Ok(None),
            None => doubt(end, &format!("the log ends at {end} and is not compacted; {remedy}")),
        }
    }
}
