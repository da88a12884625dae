//! Totals of all partitions, their progress, and the current rates.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use serde::Serialize;

use super::trend::{Position, Trend, Verdict};
use crate::mirror::state::{PROMOTED, PartitionStatus, State};

/// Rates are averages over this period, which smooths them.
const WINDOW: Duration = Duration::from_secs(10);
/// The lag below which a copy does not count as falling behind, because any burst of records causes it.
const BURST_MS: i64 = 5_000;

/// The totals of several partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Totals {
    /// The number of partitions.
    pub partitions: u64,
    /// The number of partitions in each state.
    pub states: BTreeMap<ShownState, u64>,
    /// The sum of all known lags.
    pub lag_records: i64,
    /// The number of partitions whose lag is unknown.
    pub lag_unknown: u64,
    /// The longest time for which a partition has been behind.
    pub lag_ms: i64,
    /// The batches acknowledged since the start.
    pub batches: u64,
    /// Their records.
    pub records: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The average over the last seconds.
    pub records_per_second: u64,
    /// The same for bytes.
    pub bytes_per_second: u64,
    /// The progress; 100 only if everything is copied, `None` if unknown.
    pub percent: Option<u64>,
    /// The bytes in the copies, including those copied by earlier runs.
    pub copied_bytes: u64,
    /// An estimate of the bytes that remain to be copied; `None` if unknown.
    pub remaining_bytes: Option<u64>,
    /// The time until all partitions that are not stopped have caught up, at the current rates of copy and source; `None` if
    /// unknown, if a partition is waiting, or if the copy does not gain on its source.
    pub remaining_seconds: Option<u64>,
    /// True if the source has lately grown faster than it was copied.
    #[doc(hidden)]
    pub falls_behind: bool,
    /// The part of the remaining bytes that belongs to partitions that are not stopped.
    #[serde(skip)]
    going_bytes: Option<u64>,
    #[serde(skip)]
    going: Position,
}

/// The state of a partition as it is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ShownState {
    /// The partition is a copy.
    Of(State),
    /// It was promoted.
    Promoted,
}

impl ShownState {
    fn of(status: &PartitionStatus) -> Self {
        if status.is_promoted() { Self::Promoted } else { Self::Of(status.state) }
    }

    /// Returns the state that counts for the progress.
    pub const fn state(self) -> State {
        if let Self::Of(state) = self { state } else { State::CaughtUp }
    }

    /// Returns the name in the output.
    pub const fn name(self) -> &'static str {
        if let Self::Of(state) = self { state.name() } else { PROMOTED }
    }
}

impl Serialize for ShownState {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

/// Returns true for states without a problem.
pub fn is_healthy(state: State) -> bool {
    matches!(state, State::Aligning | State::Mirroring | State::CaughtUp | State::Paused)
}

/// The progress of partitions in offsets, which is known before their sizes are.
#[derive(Default)]
struct Offsets {
    done: u64,
    whole: u64,
}

impl Totals {
    /// Computes the totals of these partitions, without rates.
    pub fn of<'a>(partitions: impl IntoIterator<Item = &'a PartitionStatus>) -> Self {
        let mut all = Self { remaining_bytes: Some(0), going_bytes: Some(0), ..Self::default() };
        let mut offsets = Offsets::default();
        for one in partitions {
            all.partitions = all.partitions.saturating_add(1);
            let count = all.states.entry(ShownState::of(one)).or_default();
            *count = count.saturating_add(1);
            all.lag_records = all.lag_records.saturating_add(one.lag_records.max(0));
            all.lag_unknown = all.lag_unknown.saturating_add(u64::from(one.lag_records < 0));
            if is_healthy(one.state) && one.state != State::Paused && one.source_end >= 0 {
                all.going.add(one);
            }
            all.lag_ms = all.lag_ms.max(one.lag_ms);
            all.batches = all.batches.saturating_add(one.batches);
            all.records = all.records.saturating_add(one.records);
            all.bytes = all.bytes.saturating_add(one.bytes);
            if ShownState::of(one).state() != State::Paused {
                all.add_sizes(one);
                offsets.add(one);
            }
        }
        all.percent = all.percent(&offsets);
        all
    }

    fn add_sizes(&mut self, one: &PartitionStatus) {
        // Until the size of the copy is known, use the bytes copied by this run.
        let copied = u64::try_from(one.copied_bytes).unwrap_or(one.bytes);
        self.copied_bytes = self.copied_bytes.saturating_add(copied);
        let remaining = u64::try_from(one.remaining_bytes).ok().filter(|_| one.copied_bytes >= 0);
        let add = |sum: Option<u64>| Some(sum?.saturating_add(remaining?));
        if !one.state.is_stopped() {
            self.remaining_bytes = add(self.remaining_bytes);
            self.going_bytes = add(self.going_bytes);
        } else if remaining.is_some() {
            // For a partition that stopped before its sizes were known, the missing bytes remain unknown.
            self.remaining_bytes = add(self.remaining_bytes);
        }
    }

    fn percent(&self, offsets: &Offsets) -> Option<u64> {
        let caught_up = self.count(|state| matches!(state, State::CaughtUp | State::Paused));
        if caught_up == self.partitions {
            return (self.count(|state| state == State::CaughtUp) > 0).then_some(100);
        }
        let done = match self.remaining_bytes {
            Some(remaining) if remaining > 0 => {
                percent(self.copied_bytes, self.copied_bytes.saturating_add(remaining))
            }
            _ if offsets.whole > 0 => percent(offsets.done, offsets.whole),
            _ => return None,
        };
        Some(done.min(99))
    }

    /// Counts the partitions in states that match the condition.
    pub fn count(&self, is_meant: impl Fn(State) -> bool) -> u64 {
        let meant = self.states.iter().filter(|(state, _)| is_meant(state.state()));
        meant.map(|(_, count)| *count).fold(0, u64::saturating_add)
    }
}

impl Offsets {
    fn add(&mut self, one: &PartitionStatus) {
        let length = |to: i64| u64::try_from(to.saturating_sub(one.source_start)).unwrap_or_default();
        let whole = length(one.source_end);
        self.whole = self.whole.saturating_add(whole);
        self.done = self.done.saturating_add(length(one.end).min(whole));
    }
}

/// Measures rates over the last seconds.
#[derive(Debug)]
pub struct Meter {
    /// The earlier measurements, oldest first.
    samples: VecDeque<Sample>,
    trend: Trend,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Instant,
    records: u64,
    bytes: u64,
}

impl Meter {
    /// Begins to measure at this moment.
    pub fn new(at: Instant) -> Self {
        Self { samples: VecDeque::from([Sample { at, records: 0, bytes: 0 }]), trend: Trend::default() }
    }

    /// Adds the rates and the remaining time to the totals.
    pub fn measure(&mut self, totals: &mut Totals, now: Instant) {
        while self.samples.get(1).is_some_and(|sample| now.saturating_duration_since(sample.at) >= WINDOW) {
            self.samples.pop_front();
        }
        let sample = Sample { at: now, records: totals.records, bytes: totals.bytes };
        let before = self.samples.front().copied().unwrap_or(sample);
        self.samples.push_back(sample);
        let passed = now.saturating_duration_since(before.at);
        totals.records_per_second = per_second(totals.records.saturating_sub(before.records), passed);
        totals.bytes_per_second = per_second(totals.bytes.saturating_sub(before.bytes), passed);
        let is_going = totals.count(|state| !state.is_stopped() && !is_healthy(state)) == 0;
        let left = totals.going_bytes.filter(|left| is_going && *left > 0 && totals.bytes_per_second > 0);
        let verdict = self.trend.follow(now, totals.going);
        totals.falls_behind =
            left.is_some() && totals.lag_ms >= BURST_MS && verdict == Some(Verdict::FallsBehind);
        totals.remaining_seconds = left.and_then(|left| {
            let Verdict::Gains { copied, gained } = verdict? else { return None };
            let seconds = u128::from(left.div_ceil(totals.bytes_per_second));
            seconds.saturating_mul(copied).checked_div(gained)?.try_into().ok()
        });
    }
}

fn per_second(count: u64, passed: Duration) -> u64 {
    let per_ms = u128::from(count).saturating_mul(1_000).checked_div(passed.as_millis());
    per_ms.and_then(|rate| u64::try_from(rate).ok()).unwrap_or_default()
}

fn percent(done: u64, whole: u64) -> u64 {
    let percent = u128::from(done).saturating_mul(100).checked_div(u128::from(whole));
    percent.and_then(|percent| u64::try_from(percent).ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::super::tests::status;
    use super::*;

    #[test]
    fn a_growing_source_prolongs_the_remaining_time() {
        // A direct copy gets records in the first state while its log start is not stored.
        for state in [State::Aligning, State::Mirroring] {
            let remaining = |added: i64| {
                let zero = Instant::now();
                let mut meter = Meter::new(zero);
                let [first, second] = [1_u32, 2].map(|step| {
                    let mut one =
                        PartitionStatus { remaining_bytes: 1_000, lag_ms: 60_000, ..status("a", 0, state) };
                    one.end = (100 * step).into();
                    one.bytes = (100 * step).into();
                    one.source_end = 1_000 + added * i64::from(step);
                    let mut totals = Totals::of([&one]);
                    meter.measure(&mut totals, zero + WINDOW * step);
                    (totals.remaining_seconds, totals.falls_behind)
                });
                assert_eq!(first, (None, false), "the growth is unknown");
                second
            };
            assert_eq!(
                [0, 50, 100, 150].map(remaining),
                [(Some(100), false), (Some(200), false), (None, false), (None, true)]
            );
        }
    }
}
