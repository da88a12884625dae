//! Suspends long work while it is not allowed, so that a slow moment does not undo its progress.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::gateway::gate::only_while;

const INTERVAL: Duration = Duration::from_millis(50);

/// Does the same as [`only_while`], but gives up only after waiting for `patience` at a stretch.
pub(super) async fn whenever<T>(
    is_allowed: impl Fn() -> bool,
    patience: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut work = pin!(work);
    loop {
        if let Some(done) = only_while(&is_allowed, &mut work).await {
            return Some(done);
        }
        let suspended = Instant::now();
        while !is_allowed() {
            if suspended.elapsed() > patience {
                return None;
            }
            sleep(INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_takes_no_step_in_a_break_and_goes_on_after_a_short_one() {
        for (end_of_break, expected) in [(5, Some(vec![1, 5, 6])), (20, None)] {
            let begun = Instant::now();
            let mut steps = Vec::new();
            let work = async move {
                for _ in 0..3 {
                    sleep(Duration::from_secs(1)).await;
                    steps.push(begun.elapsed().as_secs());
                }
                steps
            };
            let is_allowed = || !(2..end_of_break).contains(&begun.elapsed().as_secs());
            assert_eq!(whenever(is_allowed, Duration::from_secs(10), work).await, expected);
        }
    }
}
