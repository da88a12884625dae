//! Measures the rate of one client like Kafka's `Rate`, over `quota.window.num` = 11 samples of
//! `quota.window.size.seconds` = 1.

/// The number of samples: ten complete seconds and the current one.
const SAMPLES: usize = 11;
const SAMPLE_MS: u64 = 1_000;
/// The number of complete seconds.
const FULL_S: u64 = 10;

/// Returns the bytes that an empty window allows at a rate in bytes per second.
pub(super) fn capacity(rate: u64) -> u64 {
    rate.saturating_mul(FULL_S)
}

/// The number of bytes per second in a sliding window. Times are in milliseconds after a fixed start and must
/// not decrease.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Window {
    /// The current second, counted from the start.
    second: u64,
    /// Bytes per second. The index of second n is n modulo the number of samples.
    bytes: [u64; SAMPLES],
}

impl Window {
    /// Returns true if no bytes were counted in the window.
    pub(super) fn is_empty(&mut self, now_ms: u64) -> bool {
        self.advance(now_ms);
        self.sum() == 0
    }

    /// Returns the second of the last use.
    pub(super) fn latest(&self) -> u64 {
        self.second
    }

    /// Adds bytes to the current second.
    pub(super) fn count(&mut self, now_ms: u64, bytes: u64) {
        self.advance(now_ms);
        if let Some(sample) = self.running() {
            *sample = sample.saturating_add(bytes);
        }
    }

    /// Subtracts bytes that were counted in the current second.
    pub(super) fn uncount(&mut self, bytes: u64) {
        if let Some(sample) = self.running() {
            *sample = sample.saturating_sub(bytes);
        }
    }

    /// Returns the time in milliseconds until the counted bytes are within the rate, or 0 if they already
    /// are. `rate` is in bytes per second. This is Kafka's (observed - bound) / bound * window, rounded up.
    pub(super) fn wait_ms(&mut self, now_ms: u64, rate: u64) -> i32 {
        self.advance(now_ms);
        let window_ms = FULL_S.saturating_mul(SAMPLE_MS).saturating_add(now_ms % SAMPLE_MS);
        let needed_ms =
            u128::from(self.sum()).saturating_mul(u128::from(SAMPLE_MS)).div_ceil(u128::from(rate.max(1)));
        i32::try_from(needed_ms.saturating_sub(u128::from(window_ms))).unwrap_or(i32::MAX)
    }

    fn sum(&self) -> u64 {
        self.bytes.iter().fold(0, |sum, bytes| sum.saturating_add(*bytes))
    }

    /// Advances to the current time and clears expired seconds.
    fn advance(&mut self, now_ms: u64) {
        let now = now_ms / SAMPLE_MS;
        let passed = usize::try_from(now.saturating_sub(self.second)).unwrap_or(SAMPLES).min(SAMPLES);
        for _ in 0..passed {
            self.second = self.second.saturating_add(1);
            if let Some(sample) = self.running() {
                *sample = 0;
            }
        }
        self.second = self.second.max(now);
    }

    fn running(&mut self) -> Option<&mut u64> {
        let samples = u64::try_from(SAMPLES).unwrap_or(1);
        usize::try_from(self.second % samples).ok().and_then(|index| self.bytes.get_mut(index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_waits_until_its_rate_is_within_the_quota() {
        let mut window = Window::default();
        window.count(500, 10_500);
        assert_eq!(window.wait_ms(500, 1_000), 0);
        window.count(500, 1);
        assert_eq!(window.wait_ms(500, 1_000), 1);
        window.count(999, 9_500);
        // 20,001 bytes at 1,000 per second take 20.001 seconds, of which the window covers 10.999.
        assert_eq!(window.wait_ms(999, 1_000), 9_002);
        assert_eq!(window.wait_ms(999, 2_000), 0);
        // All bytes count until ten complete seconds have passed.
        assert_eq!(window.wait_ms(5_999, 1_000), 9_002);
        assert_eq!(window.wait_ms(10_999, 1_000), 9_002);
        assert_eq!(window.wait_ms(11_000, 1_000), 0);
        assert!(window.is_empty(11_000));
    }

    #[test]
    fn seconds_expire_one_by_one() {
        let mut window = Window::default();
        for second in 0..11 {
            window.count(second * 1_000, 100);
        }
        for second in 11..=21 {
            assert_eq!(window.sum(), 100 * (22 - second), "{second}");
            window.advance(second * 1_000);
        }
        assert!(window.is_empty(21_000));
        // A long pause.
        window.count(22_000, 7);
        assert!(window.is_empty(u64::MAX));
    }

    #[test]
    fn subtracted_bytes_do_not_count() {
        let mut window = Window::default();
        window.count(100, 50);
        assert_eq!(window.sum(), 50);
        window.uncount(20);
        assert_eq!(window.sum(), 30);
        window.uncount(30);
        assert!(window.is_empty(100));
    }

    #[test]
    fn extreme_values_do_not_overflow() {
        let mut window = Window::default();
        window.count(0, u64::MAX);
        window.count(0, u64::MAX);
        assert_eq!(window.wait_ms(0, 1), i32::MAX);
        assert_eq!(window.wait_ms(0, 0), i32::MAX);
        assert_eq!(capacity(u64::MAX), u64::MAX);
        assert_eq!(window.wait_ms(u64::MAX, 1), 0);
    }
}
