//! The size of answers that the consumer quota of a cluster lets through.
//!
//! Before Kafka 2.6, a broker discards each answer that is larger than the quota allows in its window, and does not
//! send a smaller one instead (KAFKA-9677). So requests shrink after each discarded answer, and grow again with data.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The minimum size of a request in bytes. The first batch is returned whole in any case.
const BYTES_MIN: usize = 16 * 1024;

/// The maximum size of an answer to Fetch.
#[derive(Debug)]
pub(crate) struct Allowance(AtomicUsize);

impl Default for Allowance {
    fn default() -> Self {
        Self(AtomicUsize::new(usize::MAX))
    }
}

impl Allowance {
    /// The time without data after which a quota is reported.
    pub(crate) const STARVED_AFTER: Duration = Duration::from_secs(60);
    /// The reason in that report.
    pub(crate) const STARVED: &str = "the broker has throttled each fetch for a minute; raise the quota \
        consumer_byte_rate of this client, so that it allows the largest batch within ten seconds";

    pub(crate) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// Records an answer with this number of bytes to a request for at most `asked` bytes.
    pub(crate) fn answered(&self, asked: usize, bytes: usize, throttle: Duration) {
        match (bytes, throttle.is_zero()) {
            (0, false) => _ = self.0.fetch_min((asked / 2).max(BYTES_MIN), Ordering::Relaxed),
            (1.., true) => self.0.store(self.bytes().saturating_add(self.bytes() / 4), Ordering::Relaxed),
            _ => {}
        }
    }
}
