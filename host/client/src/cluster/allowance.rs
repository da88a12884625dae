//! The size of responses that the consumer quota of a cluster lets through.
//!
//! Before Kafka 2.6, a broker discards each response that is larger than the quota allows in its window, and does not
//! send a smaller one instead (KAFKA-9677). So requests shrink if responses are discarded for some seconds, and grow again
//! with data. Shorter pauses are normal for a client at its quota.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The minimum size of a request in bytes. The first batch is returned whole in any case.
const BYTES_MIN: usize = 16 * 1024;
/// The time without data after which requests shrink.
const SHRINK_AFTER: Duration = Duration::from_secs(3);
/// Kafka's default window for quotas, in seconds. A response of twice the allowed size is throttled for this time.
const WINDOW_SECONDS: u64 = 10;

/// The maximum size of a response to Fetch.
#[derive(Debug, Default)]
pub(crate) struct FetchSizeLimit(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// `None` until a quota has required a limit.
    bytes: Option<usize>,
    /// The time since which responses of the present size are discarded.
    discarded_since: Option<Instant>,
}

impl FetchSizeLimit {
    /// The time without data after which a quota is reported.
    pub(crate) const STARVED_AFTER: Duration = Duration::from_secs(60);
    /// The reason in that report.
    pub(crate) const STARVED: &str = "the broker has throttled each fetch for a minute; raise the quota \
        consumer_byte_rate of this client, so that it allows the largest batch within ten seconds";

    pub(crate) fn bytes(&self) -> usize {
        self.0.lock().bytes.unwrap_or(usize::MAX)
    }

    /// Records a response with this number of bytes to a request for at most `asked` bytes.
    pub(crate) fn answered(&self, asked: usize, bytes: usize, throttle: Duration) {
        let mut state = self.0.lock();
        if bytes > 0 {
            *state =
                State { bytes: state.bytes.map(|max| max.saturating_add(bytes / 4)), discarded_since: None };
        } else if !throttle.is_zero()
            && state.discarded_since.get_or_insert_with(Instant::now).elapsed() + throttle >= SHRINK_AFTER
        {
            let divisor = usize::try_from(2 + throttle.as_secs() / WINDOW_SECONDS).unwrap_or(usize::MAX);
            let smaller = asked.min(state.bytes.unwrap_or(asked)) / divisor;
            *state = State { bytes: Some(smaller.max(BYTES_MIN)), discarded_since: None };
        }
    }
}
