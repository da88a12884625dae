//! Decides whether copies gain on their source.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::mirror::state::PartitionStatus;

/// The advice about a source that grows faster than its copy.
pub const FALLING_BEHIND_REMEDY: &str =
    "slow down or stop its producers, run the command nearer to the target, or raise any --bytes-per-second";

/// The age that the known ends of the source can have.
const STALE: Duration = Duration::from_millis(1_500);
/// The periods that are compared. The short one follows changes, and the long one decides close races.
const SHORT: Duration = Duration::from_secs(10);
const LONG: Duration = Duration::from_secs(120);
/// The interval at which positions are remembered.
const STEP: Duration = Duration::from_secs(1);

/// The sums over the partitions that are being copied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    partitions: u64,
    source_ends: i128,
    ends: i128,
    bytes: u128,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Copying this number of offsets has reduced the lag by that number.
    Gains {
        copied: u128,
        gained: u128,
    },
    FallsBehind,
}

/// The earlier positions of the same partitions, oldest first.
#[derive(Debug, Default)]
pub(super) struct Trend {
    positions: VecDeque<(Instant, Position)>,
}

impl Position {
    pub(super) fn add(&mut self, one: &PartitionStatus) {
        self.partitions += 1;
        self.source_ends += i128::from(one.source_end);
        self.ends += i128::from(one.end.max(one.source_start));
        self.bytes += u128::from(one.bytes);
    }

    /// Compares it with an earlier position, unless the age of the source's ends could explain the result.
    fn since(self, before: Self, time: Duration) -> Option<Verdict> {
        let certain = time.checked_sub(STALE).filter(|rest| *rest >= STALE && self.bytes > before.bytes)?;
        let added = u128::try_from(self.source_ends - before.source_ends).ok()?;
        let copied = u128::try_from(self.ends - before.ends).ok()?;
        let doubt = added * STALE.as_millis() / certain.as_millis();
        if copied > added + doubt {
            Some(Verdict::Gains { copied, gained: copied - added })
        } else {
            (time >= SHORT && added > copied + doubt).then_some(Verdict::FallsBehind)
        }
    }
}

impl Trend {
    /// Takes note of a position. Returns `None` while the trend is unknown.
    pub(super) fn follow(&mut self, now: Instant, position: Position) -> Option<Verdict> {
        let all = &mut self.positions;
        let age = |at: &Instant| now.saturating_duration_since(*at);
        all.retain(|(_, before)| before.partitions == position.partitions);
        while all.get(1).is_some_and(|(at, _)| age(at) >= LONG) {
            all.pop_front();
        }
        if all.back().is_none_or(|(at, _)| age(at) >= STEP) {
            all.push_back((now, position));
        }
        let recent = all.iter().rfind(|(at, _)| age(at) >= SHORT);
        match [recent, all.front()].map(|one| one.and_then(|(at, before)| position.since(*before, age(at)))) {
            // A short gain may be only the pause between two bursts.
            [Some(Verdict::Gains { .. }), Some(Verdict::FallsBehind)] => None,
            [short, long] => short.or(long),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the verdict in each tenth of a second, in which 100 offsets are copied. The source's end is up to 1.2 seconds old.
    fn verdicts(added: impl Fn(u32) -> u32) -> Vec<Option<Verdict>> {
        let zero = Instant::now();
        let mut trend = Trend::default();
        Vec::from_iter((0..2_000).map(|tick| {
            let source_ends = 1_000_000 + i128::from(added(tick - tick % 13));
            let ends = (100 * tick).into();
            trend.follow(
                zero + STEP * tick / 10,
                Position { partitions: 1, source_ends, ends, bytes: tick.into() },
            )
        }))
    }

    fn gains(verdict: &Option<Verdict>) -> bool {
        matches!(verdict, Some(Verdict::Gains { .. }))
    }

    #[test]
    fn old_ends_of_the_source_never_reverse_the_verdict() {
        for rate in [0, 50, 95, 100, 105, 250] {
            let all = verdicts(|tick| rate * tick);
            assert_eq!(all.iter().any(gains), rate < 100, "{rate}");
            assert_eq!(all.contains(&Some(Verdict::FallsBehind)), rate > 100, "{rate}");
            assert_eq!(all.iter().skip(700).all(Option::is_some), rate != 100, "{rate}");
        }
    }

    #[test]
    fn a_copy_gains_after_its_producers_have_stopped() {
        let all = verdicts(|tick| 250 * tick.min(1_000));
        assert_eq!(all.get(100), Some(&Some(Verdict::FallsBehind)));
        assert!(all.iter().skip(1_100).all(|one| *one != Some(Verdict::FallsBehind)));
        assert!(all.iter().skip(1_750).all(gains));
    }

    #[test]
    fn the_pauses_between_large_bursts_are_no_gain() {
        assert!(!verdicts(|tick| tick.div_ceil(220) * 220 * 180).iter().any(gains));
    }
}
