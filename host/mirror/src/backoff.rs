//! The pauses between attempts.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::Duration;

use tokio::time::{Instant, sleep};

const FIRST: Duration = Duration::from_millis(100);
const LONGEST: Duration = Duration::from_secs(30);
/// The time for which a run that ends repeats a request with temporary errors. A new cluster needs some seconds to get
/// its first coordinator.
const PATIENCE: Duration = Duration::from_secs(30);

/// The number of consecutive failures and the pause after each: from 100 ms doubling to 30 s, shortened by a
/// random part of up to a quarter, so that tasks that failed together do not retry together.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    failures: u32,
}

impl Backoff {
    /// Counts a failure and returns the pause after it.
    pub(crate) fn fail(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        let longest = verbatim_net::backoff::pause(self.failures, FIRST, LONGEST);
        let quarter = u64::try_from(longest.as_millis()).unwrap_or(u64::MAX) / 4;
        let random = RandomState::new().build_hasher().finish();
        let less = random.checked_rem(quarter.saturating_add(1)).unwrap_or(0);
        longest.saturating_sub(Duration::from_millis(less))
    }

    /// Resets the number of failures.
    pub(crate) fn succeed(&mut self) {
        self.failures = 0;
    }

    /// Returns the number of consecutive failures.
    pub(crate) fn failures(&self) -> u32 {
        self.failures
    }
}

/// The pauses between the attempts of a run that must end.
pub(crate) struct BoundedRetries(Instant, Backoff);

impl BoundedRetries {
    pub(crate) fn new() -> Self {
        Self(Instant::now() + PATIENCE, Backoff::default())
    }

    /// Pauses and returns true, unless the time is over.
    pub(crate) async fn waits(&mut self) -> bool {
        let is_left = Instant::now() < self.0;
        if is_left {
            sleep(self.1.fail().min(PATIENCE / 10)).await;
        }
        is_left
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_a_bound_and_begin_again_after_success() {
        let mut backoff = Backoff::default();
        let mut longest = FIRST;
        for _ in 0..40 {
            let pause = backoff.fail();
            assert!(pause <= longest && pause >= longest * 3 / 4, "{pause:?} of {longest:?}");
            longest = (longest * 2).min(LONGEST);
        }
        assert_eq!(backoff.failures(), 40);
        backoff.succeed();
        assert!(backoff.fail() <= FIRST);
    }
}
