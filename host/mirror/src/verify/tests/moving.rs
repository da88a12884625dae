//! Tests the comparison of a source with a correct copy while both change between any two requests.
//! Regardless of the order of requests, there must be no difference. A planted difference must still be
//! found.

mod continued;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use proptest::prelude::*;
use uuid::Uuid;
use verbatim_batch::Header;
use verbatim_client::cluster::{
    At, Cluster, ClusterConfig, ClusterError, ListedOffset, Partition, PartitionInfo, Producer,
};
use verbatim_client::exact_producer::EpochEnd;
use verbatim_client::fetch::RateLimiter;
use verbatim_fakes::Random;
use verbatim_protocol::tag::EpochEntry;

use super::super::aborted::AbortedTransaction;
use super::super::logs::{Feed, LogStatus, Logs, ReadError};
use super::super::options::Options;
use super::super::partition::{Job, compare};
use super::super::records::Batch;
use super::super::report::{Both, PartitionReport, Range, Verdict};
use super::super::shared::{Counters, Shared};
use super::super::state::Store;
use super::heads;
use super::model::{Entry, Log};
use crate::identity::Side;
use crate::verify::head::Head;
use crate::verify::planned::{Cleanup, Permits};

/// The state of one side.
#[derive(Clone, Default)]
struct Stand {
    heads: Vec<Head>,
    start: i64,
    end: i64,
    /// The side knows the epoch of the data that will be written next.
    elected: bool,
    /// The index of the first entry whose producer is still known, per producer.
    remembers: BTreeMap<i64, usize>,
}

struct State {
    random: Random,
    /// All data, including future writes.
    log: Log,
    written: Vec<Head>,
    /// The batches that remain after compaction.
    left: Log,
    sides: Both<Stand>,
    /// On average, there is one change per this number of requests.
    pace: u64,
    cleanup: Cleanup,
    /// The source searches only one segment for timestamps.
    is_odd: bool,
    by_records: bool,
}

/// Both sides. Each request may change them first.
#[derive(Clone)]
struct Moving(Arc<Mutex<State>>);

impl Stand {
    fn has(&self, entry: &Entry) -> bool {
        entry.last() < self.end
    }
}

impl State {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let log = Log::random(&mut random);
        let pace = 1 + random.below(8);
        let cleanup = if random.one_in(3) { Cleanup::Compacts } else { Cleanup::Keeps };
        let is_odd = random.one_in(3);
        let written = heads(&log);
        let left = log.clone();
        let sides = Both::default();
        let mut state = Self { random, log, written, left, sides, pace, cleanup, is_odd, by_records: false };
        let all = state.log.entries.len();
        let is_old = state.random.one_in(2);
        for _ in 0..if is_old { all } else { state.random.index(all + 1) } {
            state.write();
        }
        let written = state.sides.source.heads.len();
        // One more step to receive the end of the source.
        for _ in 0..if is_old { written + 1 } else { state.random.index(written + 1) } {
            state.copy();
        }
        state
    }

    fn next(&self, side: Side) -> Option<&Entry> {
        self.log.entries.iter().find(|entry| !self.sides.of(side).has(entry))
    }

    fn advance(&mut self) {
        while !self.random.one_in(self.pace) {
            match self.random.index(8) {
                0..=2 => self.write(),
                3 | 4 => self.copy(),
                5 => self.sides.source.elected = true,
                6 => self.expire(),
                _ if self.cleanup == Cleanup::Compacts => self.clean(),
                _ if self.random.one_in(4) => self.delete(),
                _ => {}
            }
        }
    }

    fn write(&mut self) {
        let Some(end) = self.next(Side::Source).map(|entry| entry.last() + 1) else { return };
        let written = self.written.iter().find(|head| head.batch.last() + 1 == end).cloned();
        let source = &mut self.sides.source;
        source.heads.extend(written);
        source.end = end;
        source.elected = false;
    }

    /// Copies the next batch, the next epoch or the log start offset of the source.
    fn copy(&mut self) {
        let Both { source, target } = &mut self.sides;
        if target.heads.is_empty() {
            target.start = source.start;
            target.end = target.end.max(source.start);
        }
        if target.end < source.start {
            // The data was deleted before it was copied. A mirror stops in this case.
            return;
        }
        let next = source.heads.iter().find(|head| head.batch.last() >= target.end).cloned();
        match next {
            Some(head) => {
                target.end = head.batch.last() + 1;
                target.elected = false;
                target.heads.push(head);
            }
            None => {
                target.end = source.end;
                target.elected = source.elected;
            }
        }
        target.start = source.start.min(target.end);
    }

    /// Expires a producer on one side. Each leader does this at its own times.
    fn expire(&mut self) {
        let side = if self.random.one_in(2) { Side::Source } else { Side::Target };
        let written = self.log.entries.iter().filter(|entry| self.sides.of(side).has(entry)).count();
        let silent = self.producers(side).into_iter().find(|producer| producer.transaction_start < 0);
        if let Some(producer) = silent {
            self.sides.of_mut(side).remembers.insert(producer.id, written);
        }
    }

    fn delete(&mut self) {
        let source = &self.sides.source;
        let at = self.random.index(source.heads.len() * 4 + 1);
        if let Some(head) = source.heads.get(at) {
            self.sides.source.start = self.sides.source.start.max(head.batch.header.base_offset);
        }
    }

    /// Runs the cleaner once all transactions have ended.
    fn clean(&mut self) {
        if self.next(Side::Source).is_none() {
            self.left = self.left.cleaned_behind(self.sides.target.end, &mut self.random);
            self.sides.source.heads = heads(&self.left);
        }
    }

    /// Returns the first offsets of a side's open transactions by producer.
    fn open(&self, side: Side) -> BTreeMap<i64, i64> {
        let mut open = BTreeMap::new();
        for entry in self.log.entries.iter().filter(|entry| self.sides.of(side).has(entry)) {
            match (entry.producer, entry.marker) {
                (Some((id, _)), Some(_)) => drop(open.remove(&id)),
                (Some((id, _)), None) => drop(open.entry(id).or_insert(entry.base)),
                _ => {}
            }
        }
        open
    }

    fn stable(&self, side: Side) -> i64 {
        let stand = self.sides.of(side);
        self.open(side).values().min().map_or(stand.end, |first| (*first).max(stand.start))
    }

    fn epochs(&self, side: Side) -> Vec<EpochEntry> {
        let stand = self.sides.of(side);
        let known = self.log.entries.iter().filter(|entry| stand.has(entry));
        let next = self.next(side).filter(|_| stand.elected);
        let mut entries: Vec<EpochEntry> = Vec::new();
        let mut end: i64 = 0;
        for entry in known.chain(next) {
            if entries.last().is_none_or(|last| last.epoch < entry.epoch) {
                entries.push(EpochEntry { epoch: entry.epoch, start: end });
            }
            end = entry.last() + 1;
        }
        let first = entries.iter().rposition(|entry| entry.start <= stand.start).unwrap_or(0);
        entries.drain(..first);
        entries.iter_mut().for_each(|entry| entry.start = entry.start.max(stand.start));
        entries
    }

    fn producers(&self, side: Side) -> Vec<Producer> {
        let stand = self.sides.of(side);
        let open = self.open(side);
        let mut producers: BTreeMap<i64, Producer> = BTreeMap::new();
        for (index, entry) in self.log.entries.iter().enumerate().filter(|(_, entry)| stand.has(entry)) {
            let Some((id, sequence)) = entry.producer else { continue };
            if stand.remembers.get(&id).is_some_and(|from| index < *from) {
                continue;
            }
            let producer = producers.entry(id).or_insert(Producer {
                id,
                epoch: 2,
                last_sequence: -1,
                last_timestamp: -1,
                coordinator_epoch: -1,
                transaction_start: open.get(&id).copied().unwrap_or(-1),
            });
            producer.last_timestamp = entry.max_timestamp;
            match entry.marker {
                Some(_) => producer.coordinator_epoch = 3,
                None => producer.last_sequence = sequence + entry.last_delta,
            }
        }
        producers.into_values().collect()
    }

    fn at_time(&self, side: Side, time: i64) -> Option<ListedOffset> {
        let stand = self.sides.of(side);
        let mut found = stand.heads.iter().flat_map(|head| {
            let records = head.batch.inflated(1 << 20).unwrap();
            let epoch = head.batch.header.leader_epoch;
            let records = records.records().map(|one| (one.offset, one.timestamp, epoch));
            records.filter(|one| one.0 >= stand.start && one.1 >= time).collect::<Vec<_>>()
        });
        let skipped = usize::from(self.is_odd && side == Side::Source && time % 2 == 0);
        let (offset, timestamp, leader_epoch) = found.nth(skipped)?;
        Some(ListedOffset { offset, timestamp, leader_epoch })
    }
}

impl Moving {
    fn asked(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock();
        state.advance();
        state
    }
}

impl Logs for Moving {
    type Feed = MovingFeed;

    fn open(&self, side: Side, range: Range, stable: i64) -> MovingFeed {
        let at = range.from;
        let within = BTreeMap::new();
        let begun = Vec::new();
        MovingFeed { logs: self.clone(), side, at, to: range.to, stable, head: None, within, begun }
    }

    async fn leader(&self, side: Side) -> Result<PartitionInfo, ClusterError> {
        let leader_epoch = self.asked().epochs(side).last().map_or(0, |entry| entry.epoch);
        Ok(PartitionInfo { index: 0, topic_id: Uuid::from_u128(7), leader: 1, leader_epoch })
    }

    async fn offset(
        &self,
        side: Side,
        at: At,
        read_committed: bool,
    ) -> Result<Option<ListedOffset>, ClusterError> {
        let state = self.asked();
        let stand = state.sides.of(side);
        let plain = |offset| Some(ListedOffset { offset, timestamp: -1, leader_epoch: -1 });
        Ok(match at {
            At::Time(time) => state.at_time(side, time),
            At::Latest if read_committed => plain(state.stable(side)),
            At::Latest => plain(stand.end),
            _ => plain(stand.start),
        })
    }

    async fn epochs(&self, side: Side) -> Result<Vec<EpochEntry>, ClusterError> {
        Ok(self.asked().epochs(side))
    }

    async fn epoch_end(&self, side: Side, epoch: i32) -> Result<EpochEnd, ClusterError> {
        let state = self.asked();
        let entries = state.epochs(side);
        let next = entries.iter().find(|entry| entry.epoch > epoch);
        let end = next.map_or(state.sides.of(side).end, |entry| entry.start);
        let found = entries.iter().rev().find(|entry| entry.epoch <= epoch);
        Ok(EpochEnd { epoch: found.map_or(epoch, |entry| entry.epoch), end })
    }

    async fn producers(&self, side: Side) -> Result<Vec<Producer>, ClusterError> {
        Ok(self.asked().producers(side))
    }
}

struct MovingFeed {
    logs: Moving,
    side: Side,
    at: i64,
    to: i64,
    stable: i64,
    head: Option<Head>,
    /// Producers with an aborted transaction at the current position, with its start.
    within: BTreeMap<i64, i64>,
    begun: Vec<AbortedTransaction>,
}

impl Feed for MovingFeed {
    async fn load(&mut self) -> Result<(), ReadError> {
        if self.head.is_some() || self.at >= self.to {
            return Ok(());
        }
        let state = self.logs.asked();
        let stand = state.sides.of(self.side);
        if self.at < stand.start {
            return Err(ReadError::Moved(stand.start));
        }
        let next = stand.heads.iter().find(|head| head.batch.last() >= self.at);
        let next = next.filter(|head| head.batch.header.base_offset < self.to).cloned();
        self.head = next.map(|mut head| {
            head.unstable =
                head.batch.header.attributes.is_transactional() && head.batch.last() >= self.stable;
            head.aborted &= !head.unstable;
            head
        });
        Ok(())
    }

    fn head(&self) -> Option<&Head> {
        self.head.as_ref()
    }

    fn pass(&mut self) {
        let Some(Head { batch, aborted, .. }) = self.head.take() else { return };
        self.at = batch.last() + 1;
        let id = batch.header.producer_id;
        let first = batch.header.base_offset;
        if batch.header.attributes.is_control() {
            self.within.remove(&id);
        } else if aborted && self.within.insert(id, first).is_none() {
            self.begun.push(AbortedTransaction { first, producer_id: id });
        }
    }

    fn aborted(&mut self) -> Vec<AbortedTransaction> {
        std::mem::take(&mut self.begun)
    }
}

/// Returns the report of a verification with the same order of requests as for clusters.
fn verified(state: State) -> PartitionReport {
    verified_as(state, |_| {})
}

fn verified_as(state: State, adjust: impl FnOnce(&mut Job)) -> PartitionReport {
    let cluster = ClusterConfig::new(["127.0.0.1:1"]);
    let options = Options::new(cluster.clone(), cluster.clone(), Vec::new());
    let shared = Shared {
        source: Cluster::new(cluster.clone()),
        target: Some(Cluster::new(cluster)),
        pace: Arc::new(RateLimiter::new(None)),
        store: Store::open(&options).unwrap(),
        progress: Counters::default(),
        options,
    };
    let permits = Permits { cleanup: state.cleanup, by_records: state.by_records, ..Permits::default() };
    let logs = Moving(Arc::new(Mutex::new(state)));
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
        let target = LogStatus::of(&logs, Side::Target).await.unwrap();
        let source = LogStatus::of(&logs, Side::Source).await.unwrap();
        let partition = Partition { topic: "t".to_owned(), index: 0 };
        let mut job = Job {
            partition,
            stood: Both { source, target },
            permits,
            saved: None,
            from: None,
            promoted_at: None,
        };
        adjust(&mut job);
        compare(&shared, &logs, job).await
    })
}

proptest! {
    #![proptest_config(verbatim_fakes::cases(250))]

    #[test]
    fn changing_logs_are_not_diverged(seed in any::<u64>()) {
        let report = verified(State::new(seed));
        prop_assert_ne!(report.verdict, Verdict::Diverged, "{:#?}", report);
    }

    #[test]
    fn the_records_of_changing_logs_are_not_diverged(seed in any::<u64>()) {
        let report = verified(State { by_records: true, ..State::new(seed) });
        prop_assert_ne!(report.verdict, Verdict::Diverged, "{:#?}", report);
        prop_assert_ne!(report.verdict_name(), "identical");
    }

    #[test]
    fn a_difference_is_found_while_logs_change(seed in any::<u64>()) {
        if let Some((report, base, last)) = planted(seed) {
            // The batch may have been deleted before it was compared.
            let is_there = report.range.is_none_or(|range| range.from <= last);
            if is_there && report.verdict != Verdict::Undecided {
                prop_assert_eq!(report.verdict, Verdict::Diverged, "{:#?}", report);
                prop_assert_eq!(report.difference.unwrap().offset, Some(base));
            }
        }
    }
}

/// Returns the report for a copy in which one batch has another leader epoch, with the first and last offset
/// of that batch.
fn planted(seed: u64) -> Option<(PartitionReport, i64, i64)> {
    let mut state = State::new(seed);
    state.cleanup = Cleanup::Keeps;
    let copied = state.sides.target.heads.len();
    let at = state.random.index(copied.max(1));
    let batch = &mut state.sides.target.heads.get_mut(at)?.batch;
    let base = batch.header.base_offset;
    let last = batch.last();
    let mut bytes = batch.bytes.to_vec();
    verbatim_batch::place(&mut bytes, base, batch.header.leader_epoch + 1).unwrap();
    *batch = Batch { header: Header::read(&bytes).unwrap(), bytes: bytes.into() };
    Some((verified(state), base, last))
}

#[test]
fn most_changing_logs_have_a_verdict() {
    let mut verdicts = BTreeMap::new();
    let mut lies = 0;
    let mut reasons = Vec::new();
    for seed in 0..300 {
        let report = verified(State::new(seed));
        *verdicts.entry(report.verdict.to_string()).or_insert(0) += 1;
        reasons.extend((report.verdict == Verdict::Undecided).then_some(report.reason));
        lies += i32::from(planted(seed).is_some_and(|(report, ..)| report.verdict == Verdict::Diverged));
    }
    let count = |verdict: &str| verdicts.get(verdict).copied().unwrap_or(0);
    assert!(
        count("identical") > 30 && count("behind") > 30 && count("compacted-equal") > 5,
        "{verdicts:?} {reasons:#?}"
    );
    assert!(count("undecided") < 60 && lies > 150, "{verdicts:?} {lies} {reasons:#?}");
}
