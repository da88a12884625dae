//! Decides how many appends of a partition may be in flight.
//!
//! After a refused batch, a leader refuses the next ones by their sequence numbers, but only while it knows their producer. It
//! forgets a producer by the timestamp of its last batch, which for a copy is that of the source's records.

use std::time::Duration;

use crate::mutant::Mutant;

/// The number of requests that Kafka allows an idempotent producer to have in flight.
const IN_FLIGHT_MAX: usize = 5;
/// The least time that must be left for clocks that differ, and for the writes themselves.
const MARGIN_MIN: Duration = Duration::from_secs(1_800);

/// The proof that a leader knows the producer of a copy.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pipeline {
    /// The earliest timestamp with which it goes on knowing it.
    recent_ms: i64,
}

impl Pipeline {
    /// Returns it if the timestamp of the last acknowledged batch is recent for the leader's `producer.id.expiration.ms`.
    pub(super) fn new(expiration: Duration, acknowledged_ms: i64, now_ms: i64) -> Option<Self> {
        let margin = Some(expiration / 2).filter(|margin| *margin >= MARGIN_MIN)?;
        let pipeline = Self { recent_ms: now_ms.saturating_sub(margin.as_millis().try_into().ok()?).max(0) };
        pipeline.is_recent(acknowledged_ms).then_some(pipeline)
    }

    /// Returns true if another batch may follow unacknowledged ones with these timestamps.
    pub(super) fn admits(self, mut in_flight: impl ExactSizeIterator<Item = i64>) -> bool {
        in_flight.len() < IN_FLIGHT_MAX && in_flight.all(|timestamp| self.is_recent(timestamp))
    }

    fn is_recent(self, timestamp: i64) -> bool {
        timestamp >= self.recent_ms || Mutant::ForgottenProducer.is_active()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_follows_others_only_while_none_lets_the_producer_expire() {
        let hour = 3_600_000;
        let now = 1_700_000_000_000;
        let admits = |minutes: u64, acknowledged, in_flight: &[i64]| {
            Pipeline::new(Duration::from_secs(minutes * 60), acknowledged, now)
                .is_some_and(|pipeline| pipeline.admits(in_flight.iter().copied()))
        };
        assert!(admits(1_440, now - 12 * hour, &[now; 4]));
        assert!(!admits(1_440, now, &[now; 5]));
        assert!(!admits(1_440, now - 13 * hour, &[now]));
        assert!(!admits(1_440, now, &[now, now - 13 * hour, now]));
        assert!(!admits(u64::from(u32::MAX), now, &[-1]));
        assert!(!admits(59, now, &[now]));
    }
}
