//! The counters and the current activity of one append thread. No other thread writes them.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use uuid::Uuid;
use verbatim_contract::Reason;
use verbatim_engine::{FAILURE_LABELS, Failure, Incoming, Plan, REASON_LABELS, failure_place, reason_place};

use super::cells::{Cell, Histogram, Own};
use super::wide;
use crate::catalogue::PartitionId;

/// The failure label for requests that are refused because the module failed on them before.
pub(crate) const POISONED: &str = "poisoned";
/// The failure label for requests that are refused because the module does not support the topic's keys.
pub(crate) const UNREAD: &str = "unread";

/// Upper bounds for the duration of a call, in nanoseconds: 1 us to 100 ms.
pub(crate) const JUDGING: [u64; 16] = [
    1_000,
    2_000,
    5_000,
    10_000,
    20_000,
    50_000,
    100_000,
    200_000,
    500_000,
    1_000_000,
    2_000_000,
    5_000_000,
    10_000_000,
    20_000_000,
    50_000_000,
    100_000_000,
];
/// Upper bounds for the duration of waits, flushes and requests, in nanoseconds: 10 us to 30 s.
pub(crate) const TIMES: [u64; 19] = [
    10_000,
    50_000,
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    5_000_000,
    10_000_000,
    25_000_000,
    50_000_000,
    100_000_000,
    250_000_000,
    500_000_000,
    1_000_000_000,
    2_500_000_000,
    5_000_000_000,
    10_000_000_000,
    30_000_000_000,
];
/// Upper bounds for the number of batches per call.
pub(crate) const BATCHES: [u64; 13] = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1_024, 2_048, 4_096];
/// Upper bounds for the number of requests that share a flush.
pub(crate) const GROUPS: [u64; 9] = [1, 2, 4, 8, 16, 32, 64, 128, 256];

/// The labels of the two modes, by index.
pub(crate) const MODES: [&str; 2] = ["normal", "exact"];

/// The counters of an append thread.
pub(crate) struct ThreadCounters {
    pub(crate) refusals: [Own; REASON_LABELS.len()],
    pub(crate) failures: [Own; FAILURE_LABELS.len() + 2],
    pub(crate) appended: [Appended; 2],
    pub(crate) judging: Histogram<Own, { JUDGING.len() }>,
    pub(crate) batches_per_call: Histogram<Own, { BATCHES.len() }>,
    pub(crate) queue_wait: Histogram<Own, { TIMES.len() }>,
    pub(crate) flushes: Histogram<Own, { TIMES.len() }>,
    pub(crate) groups: Histogram<Own, { GROUPS.len() }>,
    /// The current activity.
    pub(crate) duty: CurrentJob,
}

/// The appended data of topics in one mode.
#[derive(Default)]
pub(crate) struct Appended {
    pub(crate) records: Own,
    pub(crate) batches: Own,
    pub(crate) bytes: Own,
}

impl ThreadCounters {
    pub(crate) fn new(started: Instant) -> Self {
        Self {
            refusals: std::array::from_fn(|_| Own::default()),
            failures: std::array::from_fn(|_| Own::default()),
            appended: Default::default(),
            judging: Histogram::new(&JUDGING),
            batches_per_call: Histogram::new(&BATCHES),
            queue_wait: Histogram::new(&TIMES),
            flushes: Histogram::new(&TIMES),
            groups: Histogram::new(&GROUPS),
            duty: CurrentJob::new(started),
        }
    }

    /// Records that a request was taken from the queue. Returns the current time.
    pub(crate) fn taken(&self, id: PartitionId, queued: Instant) -> Instant {
        let now = Instant::now();
        self.queue_wait.record(nanoseconds(now.saturating_duration_since(queued)));
        self.duty.begin(Work::Produce(id), now);
        now
    }

    /// Records a call of a module. `since` is the time at which the request was taken from the queue, because
    /// reading the clock again would cost more than counting.
    pub(crate) fn judged(&self, batches: usize, since: Instant) {
        self.judging.record(nanoseconds(since.elapsed()));
        self.batches_per_call.record(wide(batches));
    }

    /// Records the duration of a partition's flush.
    pub(crate) fn flushed(&self, duration: Duration) {
        self.flushes.record(nanoseconds(duration));
    }

    /// Records the number of requests that are answered together.
    pub(crate) fn group(&self, requests: usize) {
        if requests > 0 {
            self.groups.record(wide(requests));
        }
    }

    /// Records an applied plan with its batches.
    pub(crate) fn appended(&self, exact: bool, plan: &Plan, batches: &[Incoming]) {
        let Some(appended) = self.appended.get(usize::from(exact)) else { return };
        for placed in plan.appends() {
            let index = usize::try_from(placed.index).unwrap_or(usize::MAX);
            let records = batches.get(index).map_or(0, |batch| batch.facts.header.record_count);
            appended.records.add(u64::try_from(records).unwrap_or(0));
            appended.bytes.add(wide(placed.head.len().saturating_add(placed.payload.len())));
        }
        appended.batches.add(wide(plan.appends().len()));
    }

    /// Records a refusal.
    pub(crate) fn refused(&self, reason: Reason) {
        if let Some(count) = self.refusals.get(reason_place(reason)) {
            count.add(1);
        }
    }

    /// Records a failure of a module.
    pub(crate) fn failed(&self, failure: &Failure) {
        self.failed_at(failure_place(failure));
    }

    /// Records a refusal because of earlier failures of the module.
    pub(crate) fn poisoned(&self) {
        self.failed_at(FAILURE_LABELS.len());
    }

    /// Records a refusal because the module does not support the topic's keys.
    pub(crate) fn unread(&self) {
        self.failed_at(FAILURE_LABELS.len().saturating_add(1));
    }

    fn failed_at(&self, place: usize) {
        if let Some(count) = self.failures.get(place) {
            count.add(1);
        }
    }
}

/// Converts a duration to nanoseconds.
pub(crate) fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// A job of an append thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    /// Judging and writing a request for this partition.
    Produce(PartitionId),
    /// Flushing this partition.
    Flush(PartitionId),
    /// Any other job.
    Other,
}

/// The current job of a thread and its start time. Other threads can read it at any time.
pub(crate) struct CurrentJob {
    started: Instant,
    /// Nanoseconds after `started`, plus 1; 0 if the thread is idle. Written last and read first.
    since: AtomicU64,
    kind: AtomicU8,
    topic: (AtomicU64, AtomicU64),
    partition: AtomicU32,
    ended: AtomicBool,
}

/// The activity of a thread at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Activity {
    /// It waits for work.
    Idle,
    /// It has been working on this job for this time.
    Busy(Work, Duration),
    /// It has ended.
    Ended,
}

impl CurrentJob {
    fn new(started: Instant) -> Self {
        Self {
            started,
            since: AtomicU64::new(0),
            kind: AtomicU8::new(0),
            topic: (AtomicU64::new(0), AtomicU64::new(0)),
            partition: AtomicU32::new(0),
            ended: AtomicBool::new(false),
        }
    }

    /// Records the start of a job.
    pub(crate) fn begin(&self, work: Work, now: Instant) {
        let (kind, id) = match work {
            Work::Produce(id) => (1, Some(id)),
            Work::Flush(id) => (2, Some(id)),
            Work::Other => (0, None),
        };
        self.kind.store(kind, Ordering::Relaxed);
        if let Some(id) = id {
            let (high, low) = id.topic.as_u64_pair();
            self.topic.0.store(high, Ordering::Relaxed);
            self.topic.1.store(low, Ordering::Relaxed);
            self.partition.store(id.index, Ordering::Relaxed);
        }
        let since = nanoseconds(now.saturating_duration_since(self.started));
        self.since.store(since.saturating_add(1), Ordering::Release);
    }

    /// Records that the thread is idle.
    pub(crate) fn idle(&self) {
        self.since.store(0, Ordering::Release);
    }

    /// Records that the thread has ended, for whatever reason.
    pub(crate) fn end(&self) {
        self.ended.store(true, Ordering::Release);
    }

    /// Returns the current activity. If the job has only just begun, its details may be inconsistent.
    pub(crate) fn found(&self) -> Activity {
        if self.ended.load(Ordering::Acquire) {
            return Activity::Ended;
        }
        let Some(since) = self.since.load(Ordering::Acquire).checked_sub(1) else { return Activity::Idle };
        let topic = (self.topic.0.load(Ordering::Relaxed), self.topic.1.load(Ordering::Relaxed));
        let id = PartitionId {
            topic: Uuid::from_u64_pair(topic.0, topic.1),
            index: self.partition.load(Ordering::Relaxed),
        };
        let work = match self.kind.load(Ordering::Relaxed) {
            1 => Work::Produce(id),
            2 => Work::Flush(id),
            _ => Work::Other,
        };
        Activity::Busy(work, self.started.elapsed().saturating_sub(Duration::from_nanos(since)))
    }
}

#[cfg(test)]
#[expect(clippy::panic, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn the_activity_of_a_thread_is_reported() {
        let started = Instant::now();
        let duty = CurrentJob::new(started);
        assert_eq!(duty.found(), Activity::Idle);
        let id = PartitionId { topic: Uuid::from_u128(7 << 64 | 9), index: 3 };
        for work in [Work::Produce(id), Work::Flush(id), Work::Other] {
            duty.begin(work, started);
            let Activity::Busy(found, _) = duty.found() else { panic!("{work:?}") };
            assert_eq!(found, work);
        }
        duty.idle();
        assert_eq!(duty.found(), Activity::Idle);
        duty.end();
        assert_eq!(duty.found(), Activity::Ended);
    }
}
