//! The pauses between attempts.

use std::time::Duration;

/// Returns the pause after a number of consecutive failures. It doubles from `first` up to `longest`.
#[must_use]
pub fn pause(failures: u32, first: Duration, longest: Duration) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(longest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest() {
        let millis =
            |failures| pause(failures, Duration::from_millis(50), Duration::from_secs(1)).as_millis();
        assert_eq!([0, 1, 2, 3, 5, 6, 40, u32::MAX].map(millis), [50, 50, 100, 200, 800, 1000, 1000, 1000]);
    }
}
