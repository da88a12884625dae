//! The results of polling the source. A time without responses does not count as quiet: the producers may have been cut
//! off too.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;
use verbatim_mirror::mutant::Mutant;

use super::write_intervals::{QUIET_MAX, QuietPolicy, WriteIntervals, later};

/// A look is late after this multiple of the usual time, plus the slack.
const LATE_FACTOR: u32 = 3;
const LATE_SLACK: Duration = Duration::from_secs(1);
/// The number of recent polls from which the usual duration is derived.
const DURATIONS_MAX: usize = 5;

/// The last responses of the source about topics or groups, and the times at which each has changed.
#[derive(Debug, Clone, Default)]
pub(super) struct Observations<T> {
    pub(super) last: T,
    pub(super) intervals: BTreeMap<String, WriteIntervals>,
    pub(super) failure: Option<String>,
    /// The time from the beginning of the last successful look until the next one is late.
    current: Option<Range<Instant>>,
    durations: VecDeque<Duration>,
    /// The end of the last gap between looks, and the time by which clients have reconnected after all of them.
    recovery: Option<Range<Instant>>,
}

/// The times of one look.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timing {
    pub(super) begun: Instant,
    pub(super) ended: Instant,
    pub(super) next: Instant,
}

impl<T> Observations<T> {
    /// Returns the topics or groups that have changed, and are not quiet at this time.
    pub(super) fn active(&self, quiet: QuietPolicy, now: Instant) -> impl Iterator<Item = &String> {
        let active = self
            .intervals
            .iter()
            .filter(move |(_, writes)| writes.has_changed && writes.quiet_at(quiet) > now);
        active.map(|(name, _)| name)
    }

    /// Returns the time for which the responses hold, or the reason why they are outdated.
    pub(super) fn are_current(&self, now: Instant) -> Result<Instant, &str> {
        match (&self.failure, &self.current) {
            (Some(failure), _) => Err(failure),
            (None, Some(current)) if now <= current.end => Ok(current.start),
            _ => Err("the source has not answered yet"),
        }
    }

    /// Returns the time at which a whole quiet period has passed since the last outage.
    pub(super) fn recovered_at(&self, quiet: QuietPolicy) -> Option<Instant> {
        let recovery = self.recovery.as_ref().filter(|_| !Mutant::OutageAsSilence.is_active())?;
        let from = if quiet.chosen.is_some() || quiet.is_fenced { recovery.start } else { recovery.end };
        Some(later(from, self.intervals.values().map(|writes| writes.silence(quiet)).max()?))
    }

    /// Records a successful look, which has found these names.
    pub(super) fn record(
        &mut self,
        Timing { begun, ended, next }: Timing,
        names: BTreeSet<&String>,
        changed: &BTreeSet<&String>,
    ) {
        if let Some(before) = self.current.as_ref().filter(|_| self.are_current(ended).is_err()) {
            // Clients double the pause between their attempts.
            let reconnected = ended + ended.saturating_duration_since(before.start).min(QUIET_MAX);
            self.recovery =
                Some(ended..self.recovery.take().map_or(reconnected, |last| last.end.max(reconnected)));
        }
        self.intervals.retain(|name, _| names.contains(name));
        for name in names {
            match self.intervals.get_mut(name) {
                Some(writes) if changed.contains(name) => writes.change(ended),
                Some(_) => {}
                None => _ = self.intervals.insert(name.clone(), WriteIntervals::new(ended)),
            }
        }
        self.durations.push_front(ended.saturating_duration_since(begun));
        self.durations.truncate(DURATIONS_MAX);
        let mut durations = Vec::from(self.durations.clone());
        durations.sort_unstable();
        let usual = durations.get(durations.len().saturating_sub(1) / 2).copied().unwrap_or_default();
        let late = next.max(ended) + usual.saturating_mul(LATE_FACTOR) + LATE_SLACK;
        self.current = Some(begun..late);
        self.failure = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_or_late_look_begins_the_silence_again() {
        let zero = Instant::now();
        let topic = "orders".to_owned();
        let recovered = |ms: u64, has_failed: bool, chosen: Option<u64>| {
            let mut seen = Observations::<()>::default();
            seen.record(Timing { begun: zero, ended: zero, next: zero }, [&topic].into(), &BTreeSet::new());
            seen.failure = has_failed.then(String::new);
            let ended = zero + Duration::from_millis(ms);
            seen.record(Timing { begun: zero, ended, next: ended }, [&topic].into(), &BTreeSet::new());
            let quiet = QuietPolicy { chosen: chosen.map(Duration::from_millis), is_fenced: false };
            seen.recovered_at(quiet).map(|at| at.duration_since(ended).as_millis())
        };
        assert_eq!(recovered(200, false, None), None);
        assert_eq!(recovered(200, true, None), Some(5_200));
        assert_eq!(recovered(60_000, false, None), Some(15_000));
        assert_eq!(recovered(60_000, false, Some(700)), Some(700));
    }
}
