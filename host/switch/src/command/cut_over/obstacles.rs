//! Decides how long an attempt waits for each kind of obstacle. Makes no request.

use std::time::Duration;

use anyhow::ensure;
use tokio::time::Instant;

const PASSING_MAX: Duration = Duration::from_secs(90);
const LASTING_MAX: Duration = Duration::from_secs(10);
const SLOW_MAX: Duration = Duration::from_secs(15 * 60);

#[derive(Debug)]
pub(super) enum Obstacle {
    /// A gateway has not answered yet, as after each new step.
    Silence(String),
    /// It may end by itself.
    Passing(String),
    /// A step has failed, which may end by itself too.
    Failed(anyhow::Error),
    /// It needs the operator.
    Lasting(String),
    /// A long transaction, or the checks of a large cluster.
    Slow(String),
}

/// The times since which an attempt waits.
#[derive(Debug)]
pub(super) struct Patience {
    pub(super) begun: Instant,
    silence: Option<Instant>,
    passing: Option<Instant>,
    lasting: Option<Instant>,
}

impl Patience {
    pub(super) fn new(begun: Instant) -> Self {
        Self { begun, silence: None, passing: None, lasting: None }
    }

    /// Restarts the time limits after progress. Stops doing so after `SLOW_MAX`, because new transactional ids could
    /// cause progress for ever.
    pub(super) fn note_progress(&mut self, now: Instant) {
        if now <= self.begun + SLOW_MAX {
            self.passing = None;
            self.lasting = None;
        }
    }

    /// Returns the reason to wait, which is an error once it has lasted too long.
    pub(super) fn tolerate(&mut self, obstacle: Obstacle, now: Instant) -> anyhow::Result<String> {
        // Any other obstacle is found after the gateways have answered, and that may take minutes in a large cluster.
        let silence = self.silence.take();
        let (reason, since, limit) = match obstacle {
            Obstacle::Silence(reason) => (reason, *self.silence.insert(silence.unwrap_or(now)), PASSING_MAX),
            Obstacle::Failed(error) if now > *self.passing.get_or_insert(now) + PASSING_MAX => {
                return Err(error);
            }
            Obstacle::Failed(error) => return Ok(format!("{error:#}")),
            Obstacle::Passing(reason) => (reason, *self.passing.get_or_insert(now), PASSING_MAX),
            Obstacle::Lasting(reason) => (reason, *self.lasting.get_or_insert(now), LASTING_MAX),
            Obstacle::Slow(reason) => {
                self.passing = None;
                self.lasting = None;
                (reason, self.begun, SLOW_MAX)
            }
        };
        ensure!(now <= since + limit, reason);
        Ok(reason)
    }
}

#[cfg(test)]
mod tests {
    use super::Obstacle::{Lasting, Passing, Silence};
    use super::*;

    #[test]
    fn a_slow_preparation_does_not_count_as_silence() {
        let mut patience = Patience::new(Instant::now());
        let mut bears = |second, kind: fn(String) -> Obstacle| {
            patience.tolerate(kind(String::new()), patience.begun + Duration::from_secs(second)).is_ok()
        };
        assert!(bears(0, Silence) && bears(120, Lasting) && bears(121, Silence) && bears(200, Passing));
        assert!(bears(201, Silence) && bears(290, Silence) && !bears(292, Silence));
        assert!(!bears(293, Passing) && !bears(294, Lasting));
    }

    #[test]
    fn errors_between_steps_of_progress_do_not_add_up() {
        let mut patience = Patience::new(Instant::now());
        let first_failure = (0..60).find(|minute| {
            let now = patience.begun + Duration::from_secs(60 * minute);
            patience.note_progress(now);
            patience.tolerate(Passing(String::new()), now).is_err()
        });
        assert_eq!(first_failure, Some(17));
    }

    #[test]
    fn a_failure_that_lasts_keeps_its_type() {
        let begun = Instant::now();
        let mut patience = Patience::new(begun);
        let failed = || Obstacle::Failed(anyhow::Error::new(std::fmt::Error).context("a step"));
        let reason = patience.tolerate(failed(), begun).ok();
        assert_eq!(reason, Some(format!("a step: {}", std::fmt::Error)));
        assert!(patience.tolerate(failed(), begun + PASSING_MAX).is_ok());
        let ended = patience.tolerate(failed(), begun + 2 * PASSING_MAX);
        assert!(ended.is_err_and(|error| error.is::<std::fmt::Error>()));
    }
}
