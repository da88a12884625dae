//! The pauses between attempts, and the time for which attempts are repeated.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::time::Duration;

use tokio::time::{Instant, sleep};

/// A controller fences a broker after nine seconds by default, and a new cluster needs some seconds to get its first coordinator.
const PATIENCE: Duration = Duration::from_secs(30);
const PATIENT_PAUSE_MIN: Duration = Duration::from_millis(100);
const PATIENT_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Returns the pause after a number of consecutive failures. It doubles from `first` up to `longest`.
#[must_use]
pub fn pause(failures: u32, first: Duration, longest: Duration) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(longest)
}

/// Counts consecutive failures, for work that is repeated until it succeeds.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    is_jittered: bool,
    failures: u32,
}

impl Backoff {
    #[must_use]
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, is_jittered: false, failures: 0 }
    }

    /// Shortens each pause by up to a quarter, so that tasks that have failed together do not retry together.
    #[must_use]
    pub const fn with_jitter(self) -> Self {
        Self { is_jittered: true, ..self }
    }

    /// Counts a failure, and returns the pause after it.
    pub fn fail(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        let whole = pause(self.failures, self.first, self.longest);
        if !self.is_jittered {
            return whole;
        }
        let quarter = u64::try_from(whole.as_millis()).unwrap_or(u64::MAX) / 4;
        let jitter = RandomState::new().build_hasher().finish().checked_rem(quarter.saturating_add(1));
        whole.saturating_sub(Duration::from_millis(jitter.unwrap_or(0)))
    }

    pub const fn succeed(&mut self) {
        self.failures = 0;
    }

    #[must_use]
    pub const fn failures(&self) -> u32 {
        self.failures
    }
}

/// Limits the time from the first failure on, for work that must end.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct Patience {
    first_failure: Option<Instant>,
}

impl Patience {
    /// Records a failure. Returns the pause before the next attempt, unless the time is over.
    pub fn pause(&mut self) -> Option<Duration> {
        let waited = self.first_failure.get_or_insert_with(Instant::now).elapsed();
        (waited < PATIENCE).then(|| waited.clamp(PATIENT_PAUSE_MIN, PATIENT_PAUSE_MAX))
    }

    /// Pauses after an error, or returns it if the time is over.
    pub async fn wait<E>(&mut self, error: E) -> Result<(), E> {
        sleep(self.pause().ok_or(error)?).await;
        Ok(())
    }

    /// Pauses and returns true, unless the time is over.
    pub async fn waits(&mut self) -> bool {
        self.wait(()).await.is_ok()
    }

    #[must_use]
    pub const fn has_failed(&self) -> bool {
        self.first_failure.is_some()
    }
}

/// Repeats an attempt at a fixed interval while `is_repeated` accepts its result and the time since the first attempt.
#[doc(hidden)]
pub async fn repeat<F: Future>(
    interval: Duration,
    attempt: impl Fn() -> F,
    is_repeated: impl Fn(&F::Output, Duration) -> bool,
) -> F::Output {
    let begun = Instant::now();
    loop {
        match attempt().await {
            result if is_repeated(&result, begun.elapsed()) => {}
            result => return result,
        }
        sleep(interval).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jittered_pauses_begin_again_after_a_success() {
        let first = Duration::from_millis(100);
        let longest = Duration::from_secs(30);
        let mut backoff = Backoff::new(first, longest).with_jitter();
        for failures in 1..=40 {
            let whole = pause(failures, first, longest);
            let jittered = backoff.fail();
            assert!((whole * 3 / 4..=whole).contains(&jittered), "{jittered:?} of {whole:?}");
        }
        assert_eq!(backoff.failures(), 40);
        backoff.succeed();
        assert!(backoff.fail() <= first);
    }

    #[test]
    fn pauses_double_up_to_the_longest() {
        let millis =
            |failures| pause(failures, Duration::from_millis(50), Duration::from_secs(1)).as_millis();
        assert_eq!([0, 1, 2, 3, 5, 6, 40, u32::MAX].map(millis), [50, 50, 100, 200, 800, 1000, 1000, 1000]);
    }
}
