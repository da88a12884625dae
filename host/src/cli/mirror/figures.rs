//! Totals of all partitions, their progress, and the current rates.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use serde::Serialize;
use verbatim::mirror::mirror::state::{PROMOTED, PartitionStatus, State};

use super::super::text;
use super::lines::counted;

/// Rates are averages over this period, which smooths them.
const WINDOW: Duration = Duration::from_secs(10);

/// The totals of several partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(in super::super) struct Totals {
    /// The number of partitions.
    pub(super) partitions: u64,
    /// The number of partitions in each state.
    pub(super) states: BTreeMap<Standing, u64>,
    /// The sum of all known lags.
    pub(super) lag_records: i64,
    /// The number of partitions whose lag is unknown.
    lag_unknown: u64,
    /// The longest time for which a partition has been behind.
    pub(super) lag_ms: i64,
    /// Batches, records and bytes acknowledged since the start.
    pub(super) batches: u64,
    pub(super) records: u64,
    pub(super) bytes: u64,
    /// Averages over the last seconds.
    pub(super) records_per_second: u64,
    pub(super) bytes_per_second: u64,
    /// The progress; 100 only if everything is copied, `None` if unknown.
    pub(in super::super) percent: Option<u64>,
    /// The bytes in the copies, including those copied by earlier runs.
    pub(super) copied_bytes: u64,
    /// An estimate of the bytes that remain to be copied; `None` if unknown.
    pub(super) remaining_bytes: Option<u64>,
    /// The time until all partitions that are not stopped have caught up, at the current rate; `None` if unknown or
    /// if a partition is waiting.
    pub(super) remaining_seconds: Option<u64>,
    /// The part of the remaining bytes that belongs to partitions that are not stopped.
    #[serde(skip)]
    going_bytes: Option<u64>,
}

/// The state of a partition as it is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    Of(State),
    Promoted,
}

impl Standing {
    pub(super) fn of(status: &PartitionStatus) -> Self {
        if status.is_promoted() { Self::Promoted } else { Self::Of(status.state) }
    }

    /// Returns the state that counts for the progress.
    pub(super) const fn state(self) -> State {
        if let Self::Of(state) = self { state } else { State::CaughtUp }
    }

    pub(super) const fn name(self) -> &'static str {
        if let Self::Of(state) = self { state.name() } else { PROMOTED }
    }
}

impl Serialize for Standing {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

/// Returns true for states without a problem.
pub(super) fn is_healthy(state: State) -> bool {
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
    pub(in super::super) fn of<'a>(partitions: impl IntoIterator<Item = &'a PartitionStatus>) -> Self {
        let mut all = Self { remaining_bytes: Some(0), going_bytes: Some(0), ..Self::default() };
        let mut offsets = Offsets::default();
        for one in partitions {
            all.partitions = all.partitions.saturating_add(1);
            let count = all.states.entry(Standing::of(one)).or_default();
            *count = count.saturating_add(1);
            all.lag_records = all.lag_records.saturating_add(one.lag_records.max(0));
            all.lag_unknown = all.lag_unknown.saturating_add(u64::from(one.lag_records < 0));
            all.lag_ms = all.lag_ms.max(one.lag_ms);
            all.batches = all.batches.saturating_add(one.batches);
            all.records = all.records.saturating_add(one.records);
            all.bytes = all.bytes.saturating_add(one.bytes);
            if Standing::of(one).state() != State::Paused {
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
            (self.remaining_bytes, self.going_bytes) = (add(self.remaining_bytes), add(self.going_bytes));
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
        let percent = match self.remaining_bytes {
            Some(remaining) if remaining > 0 => {
                text::percent(self.copied_bytes, self.copied_bytes.saturating_add(remaining))
            }
            _ if offsets.whole > 0 => text::percent(offsets.done, offsets.whole),
            _ => return None,
        };
        Some(percent.min(99))
    }

    /// Counts the partitions in states that match the condition.
    pub(super) fn count(&self, is_meant: impl Fn(State) -> bool) -> u64 {
        let meant = self.states.iter().filter(|(state, _)| is_meant(state.state()));
        meant.map(|(_, count)| *count).fold(0, u64::saturating_add)
    }

    /// Formats the states, as in `10 caught-up, 1 mirroring`.
    pub(super) fn states_text(&self) -> String {
        let counts: Vec<String> =
            self.states.iter().map(|(state, count)| format!("{count} {}", state.name())).collect();
        counts.join(", ")
    }

    /// Formats the lag, as in `lag 12 records, 40 ms`.
    pub(super) fn lag_text(&self) -> String {
        match self.states.get(&Standing::Of(State::SourceUnreachable)) {
            Some(_) => format!("lag unknown, at least {} s", self.lag_ms / 1_000),
            None if self.lag_unknown >= self.partitions => "lag unknown".to_owned(),
            None => {
                let unknown = match self.lag_unknown {
                    0 => String::new(),
                    count => format!(", unknown for {}", counted(count, "partition")),
                };
                format!("lag {} records, {} ms{unknown}", self.lag_records, self.lag_ms)
            }
        }
    }

    /// Formats the rates, as in `100 records/s, 1.5 MB/s`.
    pub(super) fn rates_text(&self) -> String {
        format!("{} records/s, {}/s", self.records_per_second, text::bytes(self.bytes_per_second))
    }

    /// Formats the progress, as in `62%`; a hyphen if unknown.
    pub(super) fn percent_text(&self) -> String {
        self.percent.map_or_else(|| "-".to_owned(), |percent| format!("{percent}%"))
    }

    /// Formats the copied bytes, as in `1.2 GB of ~1.9 GB`, where the tilde marks an estimate; `1.9 GB` if nothing
    /// remains.
    pub(in super::super) fn amount_text(&self) -> String {
        let copied = text::bytes(self.copied_bytes);
        if self.percent.is_none() && self.copied_bytes == 0 {
            return String::new();
        }
        match self.remaining_bytes {
            _ if self.percent == Some(100) => copied,
            Some(0) => copied,
            Some(remaining) => {
                format!("{copied} of ~{}", text::bytes(self.copied_bytes.saturating_add(remaining)))
            }
            None => format!("{copied} of ?"),
        }
    }

    /// Formats the remaining time, as in `2m 5s left`; `None` if nothing remains or nothing is being copied.
    pub(in super::super) fn time_text(&self) -> Option<String> {
        let left = Duration::from_secs(self.remaining_seconds?);
        Some(format!("{} left", text::time(left)))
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
pub(in super::super) struct Meter {
    /// The earlier measurements with their time, records and bytes, oldest first.
    samples: VecDeque<(Instant, u64, u64)>,
}

impl Meter {
    pub(in super::super) fn new(at: Instant) -> Self {
        Self { samples: VecDeque::from([(at, 0, 0)]) }
    }

    /// Adds the rates and the remaining time to the totals.
    pub(in super::super) fn measure(&mut self, totals: &mut Totals, now: Instant) {
        let is_old = |sample: &(Instant, u64, u64)| now.saturating_duration_since(sample.0) >= WINDOW;
        while self.samples.get(1).is_some_and(is_old) {
            self.samples.pop_front();
        }
        if let Some((at, records, bytes)) = self.samples.front() {
            let passed = now.saturating_duration_since(*at);
            totals.records_per_second = per_second(totals.records.saturating_sub(*records), passed);
            totals.bytes_per_second = per_second(totals.bytes.saturating_sub(*bytes), passed);
        }
        self.samples.push_back((now, totals.records, totals.bytes));
        let is_going = totals.count(|state| !state.is_stopped() && !is_healthy(state)) == 0;
        let left = totals.going_bytes.filter(|left| is_going && *left > 0 && totals.bytes_per_second > 0);
        totals.remaining_seconds = left.map(|left| left.div_ceil(totals.bytes_per_second));
    }
}

fn per_second(count: u64, passed: Duration) -> u64 {
    let per_ms = u128::from(count).saturating_mul(1_000).checked_div(passed.as_millis());
    per_ms.and_then(|rate| u64::try_from(rate).ok()).unwrap_or_default()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in super::super) fn status(topic: &str, partition: i32, state: State) -> PartitionStatus {
        PartitionStatus {
            topic: topic.to_owned(),
            target_topic: topic.to_owned(),
            partition,
            state,
            reason: None,
            remedy: None,
            end: 90,
            source_start: 10,
            source_end: 100,
            source_epoch: 3,
            lag_records: 10,
            lag_ms: 40,
            batches: 8,
            records: 80,
            bytes: 1_500_000,
            copied_bytes: 3_000_000,
            remaining_bytes: 1_000_000,
            skipped: Vec::new(),
        }
    }

    #[test]
    fn partitions_are_summed_and_rates_measured() {
        let all = [
            status("a", 0, State::CaughtUp),
            status("a", 1, State::CaughtUp),
            PartitionStatus { lag_ms: 900, lag_records: -1, ..status("b", 0, State::Diverged) },
        ];
        let mut totals = Totals::of(&all);
        assert_eq!((totals.partitions, totals.lag_records, totals.lag_ms), (3, 20, 900));
        assert_eq!(totals.states_text(), "2 caught-up, 1 diverged");
        assert_eq!(
            (totals.percent_text().as_str(), totals.amount_text().as_str()),
            ("75%", "9.00 MB of ~12.0 MB")
        );
        let start = Instant::now();
        let mut meter = Meter::new(start);
        meter.measure(&mut totals, start + Duration::from_secs(2));
        assert_eq!(totals.rates_text(), "120 records/s, 2.25 MB/s");
        assert_eq!(totals.time_text().as_deref(), Some("1s left"));
        meter.measure(&mut totals, start + Duration::from_secs(8));
        assert_eq!(totals.rates_text(), "30 records/s, 562 kB/s", "over all the time so far");
        meter.measure(&mut totals, start + Duration::from_secs(18));
        assert_eq!((totals.rates_text().as_str(), totals.time_text()), ("0 records/s, 0 B/s", None));
    }

    #[test]
    fn progress_is_complete_only_if_all_partitions_are() {
        let part = |state, copied_bytes, remaining_bytes| PartitionStatus {
            copied_bytes,
            remaining_bytes,
            ..status("a", 0, state)
        };
        let unknown = PartitionStatus { source_end: -1, ..part(State::Aligning, -1, -1) };
        for (all, percent, amount) in [
            (vec![part(State::CaughtUp, 500, 0), part(State::Paused, -1, -1)], "100%", "500 B"),
            (vec![part(State::CaughtUp, 500, 0), part(State::Diverged, -1, -1)], "88%", "1.50 MB"),
            (vec![part(State::Mirroring, 999, 1)], "99%", "999 B of ~1.00 kB"),
            (vec![part(State::Mirroring, 9_999, 1)], "99%", "9.99 kB of ~10.0 kB"),
            (vec![part(State::Mirroring, 0, -1)], "88%", "0 B of ?"),
            (vec![part(State::Paused, -1, -1)], "-", ""),
            (vec![unknown], "-", "1.50 MB of ?"),
        ] {
            let totals = Totals::of(&all);
            assert_eq!(
                (totals.percent_text().as_str(), totals.amount_text().as_str()),
                (percent, amount),
                "{all:?}"
            );
        }
    }
}
