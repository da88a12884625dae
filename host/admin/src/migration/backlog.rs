//! Decides whether the copies are near enough to their source. On a busy cluster, they are never all at its ends.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;
use verbatim_client::cluster::Partition;
use verbatim_mirror::metrics::{FALLING_BEHIND_REMEDY, Meter, Totals};
use verbatim_mirror::mirror::state::{Snapshot, State};

use super::verification::place;
use crate::offsets::Ends;

/// The lag at which a copy becomes near, and that at which it no longer is.
const NEAR: Duration = Duration::from_secs(5);
const FAR: Duration = Duration::from_secs(30);
/// The interval at which ends of the source are remembered, and their number for each partition.
const STEP: Duration = Duration::from_secs(1);
const AHEAD_MAX: usize = 32;
/// The time over which the growth of source and copies is compared.
const TREND: Duration = Duration::from_secs(10);

/// The records that the copies lack.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    partitions: BTreeMap<Partition, Trail>,
    meter: Option<Meter>,
}

/// The result of one comparison.
#[derive(Debug, Clone, Default)]
pub(super) struct Lag {
    /// The longest time for which a record has been seen at the source without being copied.
    pub(super) time: Duration,
    /// Describes the copies that are not near.
    pub(super) obstacle: Option<String>,
}

#[derive(Debug, Default)]
struct Trail {
    /// The ends of the source that the copy has not reached, with their times.
    ahead: VecDeque<(i64, Instant)>,
    /// True once the copy has reached one of these ends. Until then, its lag is unknown.
    has_reached: bool,
    is_near: bool,
    /// The ends of both sides when the measurement of their rates began.
    mark: Option<Mark>,
}

#[derive(Debug, Clone, Copy)]
struct Mark {
    at: Instant,
    source: i64,
    copy: i64,
}

impl Backlog {
    pub(super) fn compare(&mut self, now: Instant, source: &Ends, copies: &Snapshot) -> Lag {
        let mut time = Duration::ZERO;
        let mut behind = 0_usize;
        let mut reason = None;
        for one in &copies.partitions {
            let partition = place(one);
            let end = source.get(&partition).map(|end| end.stable);
            let trail = self.partitions.entry(partition).or_default();
            time = time
                .max(end.map(|end| trail.follow(now, one.source_start..end, one.end)).unwrap_or_default());
            match end.filter(|_| matches!(one.state, State::Mirroring | State::CaughtUp)) {
                Some(_) if trail.is_near => continue,
                Some(_) => {}
                None => {
                    reason = reason.or_else(|| Some(format!("; {}: {}", place(one), one.reason.as_ref()?)))
                }
            }
            behind += 1;
        }
        let mut totals = Totals::of(&copies.partitions);
        self.meter.get_or_insert_with(|| Meter::new(now.into_std())).measure(&mut totals, now.into_std());
        let slow = || format!(", and the source grows faster than they do; {FALLING_BEHIND_REMEDY}");
        let reason = String::from_iter(totals.falls_behind.then(slow).into_iter().chain(reason));
        let all = copies.partitions.len();
        Lag {
            time,
            obstacle: (behind > 0)
                .then(|| format!("{behind} of {all} partitions are still being copied{reason}")),
        }
    }
}

impl Trail {
    /// Takes note of the source's offsets and the copy's end, and returns the lag.
    fn follow(&mut self, now: Instant, Range { start, end: source }: Range<i64>, copy: i64) -> Duration {
        // The copy's end first jumps to the log start offset, or past an existing topic's records. That jump must not
        // count as speed.
        self.mark = self.mark.filter(|mark| mark.copy > start);
        self.has_reached |= source <= copy;
        while self.ahead.pop_front_if(|(end, _)| source.min(*end) <= copy).is_some() {
            self.has_reached = true;
        }
        let is_full = self.ahead.len() >= AHEAD_MAX;
        match self.ahead.back_mut() {
            // Keeping the older time overestimates the lag, which is the safe side.
            Some((end, _)) if is_full => *end = source,
            Some((end, at)) if *end == source || now < *at + STEP => {}
            _ => self.ahead.extend((source > copy).then_some((source, now))),
        }
        let lag = self.ahead.front().map_or(Duration::ZERO, |(_, at)| now.saturating_duration_since(*at));
        // Waiting would only lengthen the pause of a copy that cannot catch up.
        let rest = self.rest_if_losing(Mark { at: now, source, copy });
        let is_at_its_best = lag <= FAR / 2 && rest.is_some_and(|rest| rest <= FAR);
        self.is_near =
            if self.is_near { lag <= FAR } else { self.has_reached && lag <= NEAR || is_at_its_best };
        lag.max(rest.filter(|_| !self.has_reached).unwrap_or_default())
    }

    /// Returns the time that the copy needs for the records that it lacks, if it advances more slowly than its source.
    fn rest_if_losing(&mut self, now: Mark) -> Option<Duration> {
        let mark = self.mark.filter(|mark| mark.copy < now.copy && now.at <= mark.at + TREND);
        let mark = *self.mark.insert(mark.unwrap_or(now));
        let time = now.at.saturating_duration_since(mark.at);
        let copied = now.copy.abs_diff(mark.copy);
        let is_losing = time >= STEP && now.source.abs_diff(mark.source) > copied;
        let ms = (time.as_millis() * u128::from(now.source.abs_diff(now.copy))).checked_div(copied.into())?;
        is_losing.then_some(Duration::from_millis(ms.try_into().ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first and the last second in which a copy is near a source that gets 100 records in each.
    fn near(copy: fn(i64) -> i64) -> (Option<i64>, Option<i64>) {
        near_from(0, copy)
    }

    /// Does the same for a source with this log start offset.
    fn near_from(start: i64, copy: fn(i64) -> i64) -> (Option<i64>, Option<i64>) {
        let zero = Instant::now();
        let mut trail = Trail::default();
        let near = Vec::from_iter((0..200_i64).filter(|second| {
            trail.follow(
                zero + Duration::from_secs(second.unsigned_abs()),
                start..10_000 + 100 * second,
                copy(*second),
            );
            trail.is_near
        }));
        (near.first().copied(), near.last().copied())
    }

    #[test]
    fn a_copy_is_near_while_it_follows_within_seconds() {
        assert_eq!(near(|second| 9_800 + 100 * second), (Some(2), Some(199)));
        assert_eq!(near(|second| 100 * second), (None, None));
        assert_eq!(near(|second| 10_000 + 50 * second), (Some(0), Some(62)));
        assert_eq!(near(|second| 9_500 + 50 * second), (Some(1), Some(52)));
        assert_eq!(near(|second| 5_000 + 50 * second), (None, None));
        assert!(matches!(
            near(|second| (200 * second).min(9_900 + 100 * second)),
            (Some(85..=110), Some(199))
        ));
    }

    #[test]
    fn a_first_jump_does_not_hide_that_a_copy_is_too_slow() {
        for start in [0, 9_500] {
            let (first, _) = near_from(start, |second| if second == 0 { 0 } else { 9_500 + 50 * second });
            assert_eq!(first, Some(2));
        }
    }
}
