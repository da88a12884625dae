//! Logs the failures after which work goes on, so that an operator can reconstruct a switch.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Most of these failures are in loops, and return as long as a cluster is down.
const INTERVAL: Duration = Duration::from_secs(60);

/// The time at which each consequence was last logged at the level `info`.
static LOGGED: Mutex<BTreeMap<&str, Instant>> = Mutex::new(BTreeMap::new());

pub trait Ignored<T> {
    /// Logs an error with its consequence: once a minute at the level `info`, and otherwise at `debug`.
    fn ignored(self, consequence: &'static str) -> Option<T>;
}

impl<T, E: Display> Ignored<T> for Result<T, E> {
    fn ignored(self, consequence: &'static str) -> Option<T> {
        self.inspect_err(|error| log(consequence, error)).ok()
    }
}

pub(crate) fn log(consequence: &'static str, error: &dyn Display) {
    let error = format!("{error:#}");
    let is_due = is_due(&mut LOGGED.lock(), consequence, Instant::now());
    match is_due {
        true => tracing::info!(error, "{consequence}"),
        false => tracing::debug!(error, "{consequence}"),
    }
}

fn is_due(logged: &mut BTreeMap<&'static str, Instant>, consequence: &'static str, now: Instant) -> bool {
    let is_due = logged.get(consequence).is_none_or(|last| now >= *last + INTERVAL);
    logged.extend(is_due.then_some((consequence, now)));
    is_due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_consequence_is_logged_once_a_minute() {
        let mut logged = BTreeMap::new();
        let begun = Instant::now();
        let failures = [("one", 0), ("one", 59), ("other", 59), ("one", 60), ("one", 119), ("other", 119)];
        let due =
            failures.map(|(text, second)| is_due(&mut logged, text, begun + Duration::from_secs(second)));
        assert_eq!(due, [true, false, true, true, false, true]);
    }
}
