//! The judge that follows a slot.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use arc_swap::{ArcSwap, Cache};
use verbatim_contract::{Description, Position, Reason, Replica};

use super::counters::Tally;
use super::shadow::Tap;
use super::slot::Service;
use super::{Event, Generation, Recorded, Slot, Stamp, Witness};
use crate::guarded::{Guarded, caught, unreadable};
use crate::judge::of_other_kind;
use crate::registry::Awaited;
use crate::review::review;
use crate::watch::{Findings, digest, is_validator};
use crate::{
    Call, Denied, Failure, Instance, Judge, Judged, Misconfigured, NotJoined, Partition, RefusedRecord, fuse,
};

/// Judges with the module that is in service in a slot. An atomic load per call detects a change. Like any
/// judge, it belongs to one thread and has its own instance. The first call of a new generation creates the
/// instance from components that are already linked.
pub struct SlotJudge<P: Partition> {
    slot: Slot,
    service: Cache<Arc<ArcSwap<Service>>, Arc<Service>>,
    serving: Serving<P>,
    /// The previous generation, once it was needed.
    former: Option<Serving<P>>,
    /// Whether another generation may judge the retry of the last failed request.
    may_be_replaced: bool,
}

/// A broker's partition as an instance gets it.
type Lent<P> = Recorded<Guarded<P>>;

/// A generation and this slot judge's instance of it.
struct Serving<P: Partition> {
    generation: Arc<Generation>,
    instance: Option<Instance<Lent<P>>>,
    tally: Arc<Tally>,
    /// The last refusal, as in [`Findings`].
    refusal: Option<String>,
}

impl<P: Partition> SlotJudge<P> {
    pub(super) fn new(slot: Slot) -> Self {
        let serving = Serving::new(slot.current());
        Self { service: slot.watch(), slot, serving, former: None, may_be_replaced: false }
    }

    /// Returns the slot.
    #[must_use]
    pub fn slot(&self) -> &Slot {
        &self.slot
    }

    /// Judges with native code that equals the module with this digest, while that is in service and not shadowed.
    #[doc(hidden)]
    pub fn judge_natively(
        &mut self,
        (digest, mut native): (crate::Digest, impl Judge<P>),
        call: Call,
        partition: P,
    ) -> Judged<P> {
        if self.catch_up().is_some() || self.serving.generation.digest() != digest {
            return self.judge(call, partition);
        }
        let since = self.serving.tally.is_next_timed().then(Instant::now);
        let mut judged = native.judge(call, partition);
        if judged.verdict.is_err() {
            // The module itself words a refusal.
            return match caught(|| judged.partition.start_over()) {
                Ok(()) => self.judge(judged.call, judged.partition),
                Err(panic) => Judged { verdict: Err(unreadable(&panic)), ..judged },
            };
        }
        self.serving.tally.called(judged.call.batches.len(), since);
        judged
    }

    /// Switches to the generation in service. Returns the tap if calls are being recorded.
    fn catch_up(&mut self) -> Option<Arc<Tap>> {
        let service = self.service.load();
        let tap = service.tap.clone();
        if service.generation.number() != self.serving.generation.number() {
            self.serving = Serving::new(Arc::clone(&service.generation));
            self.former = None;
        }
        tap
    }

    /// Calls the module in service, which must be a rule or not according to `as_rule`.
    fn answer(&mut self, as_rule: bool, call: Call, partition: Guarded<P>) -> Judged<Guarded<P>> {
        let tap = self.catch_up();
        if self.serving.generation.module().is_rule() != as_rule {
            return of_other_kind(!as_rule, self.describe(), call, partition);
        }
        let wanted = tap.as_ref().is_some_and(|tap| tap.wants(&call));
        let partition = if wanted { Recorded::recording(partition) } else { Recorded::plain(partition) };
        let Judged { call, partition, verdict } = self.serving.judge(call, partition);
        let (mut partition, recording) = partition.into_parts();
        if fuse::is_blown() || partition.has_failed() {
            return Judged { call, partition, verdict };
        }
        self.serving.note_findings(&call, &mut partition);
        if let (Some(tap), Some(recording)) = (tap, recording)
            && self.awaited().is_none()
        {
            tap.offer(&call, *recording, &verdict);
        }
        let (call, partition) = match &verdict {
            Err(Denied::Failed(failure)) => self.examine(call, partition, failure),
            _ => (call, partition),
        };
        Judged { call, partition, verdict }
    }

    /// Investigates a failure: determines whether the previous generation fails too.
    fn examine(&mut self, call: Call, partition: Guarded<P>, failure: &Failure) -> (Call, Guarded<P>) {
        let service = Arc::clone(self.service.load());
        let failing = &self.serving.generation;
        self.may_be_replaced = service.generation.number() != failing.number();
        // The module was swapped in the meantime, or there is no generation to compare it with.
        if self.may_be_replaced || !failing.evidence().is_open() {
            return (call, partition);
        }
        // The previous rule might store what this one masks, and a writer could force its return.
        if failing.module().is_rule() && call.policy.may_rewrite {
            return (call, partition);
        }
        let Some(before) = self.slot.fallback(&service) else { return (call, partition) };
        self.may_be_replaced = true;
        if !failing.evidence().begin(&call) {
            return (call, partition);
        }
        self.serving.tally.probed();
        let former = match self.former.take() {
            Some(former) if former.generation.number() == before.number() => former,
            _ => Serving::new(before),
        };
        let (former, Judged { call, mut partition, verdict }) = former.probe(call, partition);
        self.may_be_replaced = !matches!(verdict, Err(Denied::Failed(_)));
        if self.may_be_replaced && !partition.has_failed() {
            self.add_evidence(Witness::new(&call, failure.clone()), &former.generation);
        }
        self.former = Some(former);
        (call, partition)
    }

    /// Adds to the evidence, and rolls the generation back if there is enough.
    fn add_evidence(&self, witness: Witness, former: &Generation) {
        let failing = &self.serving.generation;
        let slot = self.slot.name().to_owned();
        let why = failing.evidence().add(witness.clone());
        self.slot.tell(&Event::Evidence { slot, generation: Arc::clone(failing), witness });
        if let Some(why) = why {
            self.slot.roll_back_from(failing, former, why);
        }
    }
}

impl<P: Partition> Judge<P> for SlotJudge<P> {
    fn describe(&self) -> &Description {
        &self.serving.generation.module().inspect().description
    }

    fn judge(&mut self, call: Call, partition: P) -> Judged<P> {
        self.answer(false, call, Guarded::new(partition)).unguarded()
    }

    fn review(&mut self, judged: Judged<P>) -> Judged<P> {
        // The stamp must be current even if there is nothing to judge.
        self.catch_up();
        review(judged, is_validator(&self.describe().name), |call, partition| {
            self.answer(true, call, Guarded::new(partition)).unguarded()
        })
    }

    fn refused_records(&self) -> Vec<RefusedRecord> {
        self.serving.instance.as_ref().map(Judge::refused_records).unwrap_or_default()
    }

    fn trapped_on(&self) -> Option<i32> {
        self.serving.instance.as_ref().and_then(Judge::trapped_on).filter(|_| !self.may_be_replaced)
    }

    fn awaited(&self) -> Option<Awaited> {
        self.serving.instance.as_ref().and_then(Judge::awaited)
    }

    fn take_findings(&mut self) -> Findings {
        Findings { refusal: self.serving.refusal.take(), ..Findings::default() }
    }

    fn may_join(
        &mut self,
        replica: &Replica,
        replica_end: i64,
        position: &Position,
    ) -> Result<(), NotJoined> {
        self.catch_up();
        let joined = match self.serving.instance() {
            Ok(instance) => instance.may_join(replica, replica_end, position),
            Err(failure) => Err(failure.into()),
        };
        if let Err(NotJoined::Failed(failure)) = &joined {
            self.serving.tally.failed(failure);
        }
        joined
    }

    fn follow(&mut self) -> Option<Stamp> {
        self.catch_up();
        self.judged_by()
    }

    fn check_configuration(&self, keys: &[(String, String)]) -> Result<(), Misconfigured> {
        self.serving.generation.module().check_configuration(keys)
    }

    fn judged_by(&self) -> Option<Stamp> {
        Some(self.serving.generation.stamp())
    }
}

impl<P: Partition> Serving<P> {
    fn new(generation: Arc<Generation>) -> Self {
        let tally = generation.counters.open();
        Self { generation, instance: None, tally, refusal: None }
    }

    fn instance(&mut self) -> Result<&mut Instance<Lent<P>>, Failure> {
        let instance = match self.instance.take() {
            Some(instance) => instance,
            None => self.generation.module().instance()?,
        };
        Ok(self.instance.insert(instance))
    }

    fn judge(&mut self, call: Call, partition: Lent<P>) -> Judged<Lent<P>> {
        let timed = self.tally.is_next_timed();
        let instance = match self.instance() {
            Ok(instance) => instance,
            Err(failure) => {
                self.tally.called(call.batches.len(), None);
                self.tally.failed(&failure);
                return Judged { call, partition, verdict: Err(Denied::Failed(failure)) };
            }
        };
        let since = timed.then(Instant::now);
        let mut judged = instance.answer(call, partition);
        let memory_bytes = instance.memory_bytes();
        // The call will be repeated.
        let is_open = judged.verdict.is_err() && (instance.awaited().is_some() || fuse::is_blown());
        self.tally.memory(memory_bytes);
        if finds_end(&judged) || judged.partition.take_read_error().is_some() {
            return judged;
        }
        self.tally.called(judged.call.batches.len(), since);
        if !is_open {
            self.tally.judged(&judged.verdict);
        }
        judged
    }

    fn note_findings(&mut self, call: &Call, partition: &mut Guarded<P>) {
        let mut findings = self.instance.as_mut().map(Judge::take_findings).unwrap_or_default();
        self.refusal = findings.refusal.take();
        if findings.is_empty() && !self.generation.has_reports.load(Relaxed) {
            return;
        }
        let topic = partition.topic().unwrap_or_default();
        let client = partition.client();
        let keys = digest(&partition.keys(&self.generation.module().inspect().description.name));
        let mut ledger = self.generation.ledger();
        let new = ledger.add((&topic, keys), &client, findings, call.request.now_ms);
        self.generation.has_reports.store(ledger.has_reports(), Relaxed);
        drop(ledger);
        new.iter().for_each(|report| partition.warn(report));
    }

    /// Judges a call on which another generation failed, without counting it. Returns the partition in the
    /// state that it would have had otherwise.
    fn probe(mut self, call: Call, mut partition: Guarded<P>) -> (Self, Judged<Guarded<P>>) {
        partition.start_over();
        let judged = match self.instance() {
            Ok(instance) => instance.answer(call, Recorded::muted(partition)),
            Err(failure) => {
                Judged { call, partition: Recorded::muted(partition), verdict: Err(Denied::Failed(failure)) }
            }
        };
        let (partition, _) = judged.partition.into_parts();
        (self, Judged { call: judged.call, partition, verdict: judged.verdict })
    }
}

/// Returns true if a writer has only asked where the log ends, and has got the usual answer.
fn finds_end<P>(judged: &Judged<P>) -> bool {
    let Err(Denied::Refused(refusal)) = &judged.verdict else { return false };
    let request = &judged.call.request;
    let asks = request.has_tag && request.expected_end == i64::MAX && judged.call.batches.is_empty();
    asks && refusal.reason == Reason::PositionMismatch
}

impl<P: Partition> std::fmt::Debug for SlotJudge<P> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Follower")
            .field("generation", &self.serving.generation)
            .finish_non_exhaustive()
    }
}
