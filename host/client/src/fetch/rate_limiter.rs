//! A limit for the bytes that are read per second, for all partitions and brokers together.

use std::num::NonZeroU64;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

/// A response uses at most this fraction of a second's bytes, so that the traffic is smooth.
const PARTS: u64 = 4;
/// The minimum size of a response. Smaller responses would cause more overhead than data.
const RESPONSE_BYTES_MIN: usize = 16 * 1024;

/// The rate limit that all readers share.
#[derive(Debug)]
pub struct RateLimiter {
    bytes_per_second: Option<NonZeroU64>,
    /// The time at which the rate allows the next read.
    paid: Mutex<Instant>,
}

impl RateLimiter {
    /// Creates a limit; `None` means no limit.
    pub fn new(bytes_per_second: Option<NonZeroU64>) -> Self {
        Self { bytes_per_second, paid: Mutex::new(Instant::now()) }
    }

    /// Waits until the rate allows these bytes, which were already read. Callers are served in their order.
    pub async fn pay(&self, bytes: usize) {
        let Some(rate) = self.bytes_per_second else { return };
        let nanos = u128::try_from(bytes).unwrap_or(0).saturating_mul(1_000_000_000) / u128::from(rate.get());
        let until = {
            let mut paid = self.paid.lock().await;
            *paid =
                (*paid).max(Instant::now()) + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
            *paid
        };
        tokio::time::sleep_until(until).await;
    }

    /// Returns the maximum size of a response if this number of readers share the rate.
    pub(super) fn answer_bytes_max(&self, readers: usize) -> usize {
        let Some(rate) = self.bytes_per_second else { return usize::MAX };
        let part = usize::try_from(rate.get() / PARTS).unwrap_or(usize::MAX);
        part.checked_div(readers).unwrap_or(part).max(RESPONSE_BYTES_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reading_takes_the_time_that_its_rate_asks_for() {
        let pace = RateLimiter::new(NonZeroU64::new(1_000));
        let before = Instant::now();
        tokio::join!(pace.pay(1_500), pace.pay(500));
        assert_eq!(before.elapsed().as_secs(), 2);
        tokio::time::advance(Duration::from_secs(60)).await;
        let before = Instant::now();
        pace.pay(3_000).await;
        assert_eq!(before.elapsed().as_secs(), 3, "time without reading is not saved up");
        RateLimiter::new(None).pay(usize::MAX).await;
        assert_eq!(before.elapsed().as_secs(), 3);
    }

    #[test]
    fn answers_are_small_where_the_rate_is() {
        let bytes = |rate, readers| RateLimiter::new(NonZeroU64::new(rate)).answer_bytes_max(readers);
        assert_eq!(
            (bytes(8_000_000, 1), bytes(8_000_000, 4), bytes(8_000_000, 0)),
            (2_000_000, 500_000, 2_000_000)
        );
        assert_eq!((bytes(1, 1), bytes(0, 1)), (RESPONSE_BYTES_MIN, usize::MAX));
    }
}
