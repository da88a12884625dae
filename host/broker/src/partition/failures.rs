//! Logs failures of partitions at a limited rate. Clients and followers repeat their requests many times per second.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::disk::lacks_space;
use super::reader::Reader;
use crate::catalogue::{PartitionId, Topic};
use crate::errors::ApiError;

/// The minimum interval between two messages about the same failure.
const INTERVAL: Duration = Duration::from_secs(30);

/// The failures of all hosts in this process, which share its log.
static LOGGED: Mutex<Logged> = Mutex::new(Logged(BTreeMap::new()));

/// A partition with its error, or `None` for a full disk, which concerns all partitions.
type Failure = Option<(PartitionId, String)>;

/// The time of the last message about each failure, and the number of repetitions since.
struct Logged(BTreeMap<Failure, (Instant, u64)>);

impl Logged {
    /// Records a failure. If a message is due, returns the number of repetitions that had none.
    fn record(&mut self, failure: Failure, now: Instant) -> Option<u64> {
        let is_recent = |at: &Instant| now.duration_since(*at) < INTERVAL;
        if let Some((_, repeated)) = self.0.get_mut(&failure).filter(|(at, _)| is_recent(at)) {
            *repeated = repeated.saturating_add(1);
            return None;
        }
        let repeated = self.0.insert(failure, (now, 0)).map_or(0, |(_, repeated)| repeated);
        if self.0.len().is_power_of_two() {
            self.0.retain(|_, (at, _)| is_recent(at));
        }
        Some(repeated)
    }
}

/// Logs a disk failure and returns the error for clients.
pub(crate) fn report(topic: &Topic, id: PartitionId, error: &(dyn Error + 'static)) -> ApiError {
    let mut causes = std::iter::successors(Some(error), |error| (*error).source());
    let is_full = causes.any(|cause| cause.downcast_ref().is_some_and(lacks_space));
    let failure = (!is_full).then(|| (id, error.to_string()));
    if let Some(repeated) = record(failure) {
        let repeated = Some(repeated).filter(|repeated| *repeated > 0);
        tracing::error!(topic = topic.name, partition = id.index, %error, repeated, "disk failure");
    }
    ApiError::storage(format!("{error}, topic=`{}`, partition=`{}`", topic.name, id.index))
}

/// Logs why a follower cannot get a batch.
pub(super) fn report_unreplicated(reader: &Reader, reason: &str) {
    let id = reader.id();
    if record(Some((id, reason.to_owned()))).is_some() {
        tracing::error!(
            topic = reader.topic_name(),
            partition = id.index,
            reason,
            "a batch cannot be replicated"
        );
    }
}

fn record(failure: Failure) -> Option<u64> {
    LOGGED.lock().record(failure, Instant::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_failure_is_logged_once_per_interval() {
        let mut logged = Logged(BTreeMap::new());
        let now = Instant::now();
        let of = |index| Some((PartitionId { topic: uuid::Uuid::nil(), index }, "damaged".to_owned()));
        let due = [None, None, of(0), of(1), of(0), None].map(|failure| logged.record(failure, now));
        assert_eq!(due, [Some(0), None, Some(0), Some(0), None, None]);
        assert_eq!(logged.record(None, now + INTERVAL), Some(2));
    }
}
