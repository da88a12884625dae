//! Shadow runs: a candidate judges live calls without delaying them.
//!
//! Slot judges pass calls with their recordings and verdicts through a bounded queue. The run's own thread judges
//! each call again from its recording and compares the verdicts.

mod compare;
mod queue;

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

pub use compare::{Difference, VerdictSummary};
use parking_lot::{Condvar, Mutex, MutexGuard};
pub use queue::MAX_QUEUED_BYTES;
use queue::{Case, Cases};
pub(super) use queue::{Meter, Tap};

use super::slot::WeakSlot;
use super::{Replay, Slot, Stamp};
use crate::{Denied, Digest, Failure, Instance, Module};

/// The maximum number of differences that are kept. All differences are counted.
pub const MAX_DIFFERENCES: usize = 100;

/// The interval at which a run checks whether it must end.
const LOOK_AROUND: Duration = Duration::from_millis(50);
/// The maximum time for which queued calls are still judged after the end of the run.
const MAX_REST: Duration = Duration::from_secs(1);

/// The condition that ends a shadow run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// The run ends after this time.
    Time(Duration),
    /// The run ends after this number of judged calls, including inconclusive ones.
    Requests(u64),
}

/// The reason why a shadow run cannot start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShadowError {
    /// The slot already has a shadow run.
    #[error("a shadow run is already in progress, slot=`{slot}`")]
    Busy {
        /// The slot's name.
        slot: String,
    },
    /// The candidate does not start.
    #[error(transparent)]
    Candidate(#[from] Failure),
    /// The operating system cannot create a thread.
    #[error("no thread can be created for the shadow run: {text}")]
    Thread {
        /// The operating system's error.
        text: String,
    },
}

/// The state of a shadow run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShadowReport {
    /// SHA-256 of the candidate's file.
    pub candidate: Digest,
    /// The generation with which the candidate is compared.
    pub live: Stamp,
    /// The number of calls that the candidate judged: the sum of the next three fields.
    pub judged: u64,
    /// The number of equal verdicts.
    pub same: u64,
    /// The number of different verdicts.
    pub different: u64,
    /// The number of inconclusive verdicts, for which the candidate made a callback that was not recorded.
    pub inconclusive: u64,
    /// The number of live calls that were dropped because the queue was full.
    pub dropped: u64,
    /// The first [`MAX_DIFFERENCES`] differences.
    pub differences: Vec<Difference>,
    /// The reason why the run ended; `None` while it is running.
    pub end: Option<ShadowEnd>,
}

/// The reason why a shadow run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShadowEnd {
    /// Its bound was reached.
    Bound,
    /// The run was stopped.
    Stopped,
    /// Another generation was put into service.
    Swapped,
}

/// A shadow run. Dropping this value ends the run.
#[derive(Debug)]
pub struct Shadow {
    run: Arc<Run>,
}

#[derive(Debug)]
struct Run {
    report: Mutex<ShadowReport>,
    /// The number of calls on which the candidate failed, and its first failure.
    failures: Mutex<Option<(u64, Failure)>>,
    ended: Condvar,
    stop: AtomicBool,
    meter: Arc<Meter>,
}

impl Shadow {
    pub(super) fn begin(
        slot: &Slot,
        candidate: Module,
        bound: Bound,
        queue: usize,
    ) -> Result<Self, ShadowError> {
        let (tap, cases) = queue::new(queue);
        let report = ShadowReport::new(candidate.digest(), slot.current().stamp());
        let run = Arc::new(Run {
            report: Mutex::new(report),
            failures: Mutex::default(),
            ended: Condvar::new(),
            stop: AtomicBool::new(false),
            meter: Arc::clone(cases.meter()),
        });
        let judge = candidate.instance()?;
        let Some(live) = slot.set_tap(&tap) else {
            return Err(ShadowError::Busy { slot: slot.name().to_owned() });
        };
        run.report().live = live;
        let work = Work { run: Arc::clone(&run), slot: slot.downgrade(), judge, cases, bound };
        let spawned = std::thread::Builder::new().name("module-shadow".to_owned()).spawn(|| work.run());
        match spawned {
            Ok(_) => Ok(Self { run }),
            Err(error) => {
                slot.take_tap(&run.meter);
                Err(ShadowError::Thread { text: error.to_string() })
            }
        }
    }

    /// Waits for the end of the run. Blocks the thread.
    #[must_use]
    pub fn wait(&self) -> ShadowReport {
        self.run.ended.wait_while(&mut self.run.report(), |report| report.end.is_none());
        self.report()
    }

    /// Waits for the end of the run, at most this long. Returns true if the run has ended. Blocks the thread.
    #[must_use]
    pub fn wait_for(&self, patience: Duration) -> bool {
        let going_on = |report: &mut ShadowReport| report.end.is_none();
        let mut report = self.run.report();
        self.run.ended.wait_while_for(&mut report, going_on, patience);
        report.end.is_some()
    }

    /// Asks the run to end, without waiting for it.
    pub fn stop(&self) {
        self.run.stop.store(true, Ordering::Relaxed);
    }

    /// Returns the current state of the run.
    #[must_use]
    pub fn report(&self) -> ShadowReport {
        let report = self.run.report().clone();
        ShadowReport { dropped: self.run.meter.dropped(), ..report }
    }

    /// Returns the number of calls on which the candidate has failed, with its first failure. They include those on which the
    /// module in service fails too, but no inconclusive ones.
    #[must_use]
    pub fn failures(&self) -> Option<(u64, Failure)> {
        self.run.failures.lock().clone()
    }
}

impl Drop for Shadow {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Run {
    fn report(&self) -> MutexGuard<'_, ShadowReport> {
        self.report.lock()
    }
}

impl ShadowReport {
    fn new(candidate: Digest, live: Stamp) -> Self {
        Self {
            candidate,
            live,
            judged: 0,
            same: 0,
            different: 0,
            inconclusive: 0,
            dropped: 0,
            differences: Vec::new(),
            end: None,
        }
    }

    fn add(&mut self, outcome: Outcome) {
        self.judged = self.judged.saturating_add(1);
        let count = match outcome {
            Outcome::Same => &mut self.same,
            Outcome::Inconclusive => &mut self.inconclusive,
            Outcome::Different(difference) => {
                if self.differences.len() < MAX_DIFFERENCES {
                    self.differences.push(*difference);
                }
                &mut self.different
            }
        };
        *count = count.saturating_add(1);
    }
}

enum Outcome {
    Same,
    Different(Box<Difference>),
    Inconclusive,
}

/// The data owned by the run's thread.
struct Work {
    run: Arc<Run>,
    slot: WeakSlot,
    judge: Instance<Replay>,
    cases: Cases,
    bound: Bound,
}

impl Work {
    fn run(mut self) {
        let end = self.judge_all();
        if let Some(slot) = self.slot.upgrade() {
            slot.take_tap(&self.run.meter);
        }
        if end == ShadowEnd::Bound && matches!(self.bound, Bound::Time(_)) {
            let until = Instant::now().checked_add(MAX_REST);
            while until.is_some_and(|until| Instant::now() < until)
                && let Some(case) = self.cases.waiting()
            {
                self.judge(case);
            }
        }
        self.run.report().end = Some(end);
        self.run.ended.notify_all();
    }

    fn judge_all(&mut self) -> ShadowEnd {
        let began = Instant::now();
        loop {
            let over = match self.bound {
                Bound::Time(time) => began.elapsed() >= time,
                Bound::Requests(most) => self.run.report().judged >= most,
            };
            if over {
                return ShadowEnd::Bound;
            }
            if self.run.stop.load(Ordering::Relaxed) {
                return ShadowEnd::Stopped;
            }
            if !self.run.meter.is_open() {
                return ShadowEnd::Swapped;
            }
            let patience = match self.bound {
                Bound::Time(time) => time.saturating_sub(began.elapsed()).min(LOOK_AROUND),
                Bound::Requests(_) => LOOK_AROUND,
            };
            match self.cases.next(patience) {
                Ok(Some(case)) => self.judge(case),
                Ok(None) => {}
                // No slot judge can send calls any more, because of a swap or because the slot and its
                // slot judges were dropped.
                Err(queue::Gone) if self.run.meter.is_open() => return ShadowEnd::Stopped,
                Err(queue::Gone) => return ShadowEnd::Swapped,
            }
        }
    }

    fn judge(&mut self, case: Case) {
        let Case { call, recording, live, .. } = case;
        let judged = self.judge.answer(call, Replay::new(recording));
        let outcome = if judged.partition.is_inconclusive() || crate::Judge::awaited(&self.judge).is_some() {
            Outcome::Inconclusive
        } else {
            if let Err(Denied::Failed(failure)) = &judged.verdict {
                let mut failures = self.run.failures.lock();
                let (count, _) = failures.get_or_insert_with(|| (0, failure.clone()));
                *count = count.saturating_add(1);
            }
            match Difference::between(&judged.call, &live, &judged.verdict) {
                Some(difference) => Outcome::Different(Box::new(difference)),
                None => Outcome::Same,
            }
        };
        self.run.report().add(outcome);
    }
}

// Earlier releases have these marker traits, which the compiler does not derive through the locks of parking_lot.
impl UnwindSafe for Shadow {}
impl RefUnwindSafe for Shadow {}
