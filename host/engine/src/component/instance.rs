//! The judge that calls one module.

use std::marker::PhantomData;
use std::panic::{RefUnwindSafe, UnwindSafe};

use parking_lot::Mutex;
use verbatim_contract::{Description, Position, Replica};

use super::rule::Rule;
use super::sandbox::Sandbox;
use super::stack::Stack;
use crate::component::watching::Watching;
use crate::guarded::Guarded;
use crate::judge::of_other_kind;
use crate::registry::Awaited;
use crate::review::review;
use crate::watch::{Findings, is_validator, without_mode};
use crate::{Call, Judge, Judged, Misconfigured, NotJoined, Partition, RefusedRecord, may_join};

/// The judge of one append thread: a module in its own store. If the module fails, the store and instance are
/// discarded, the partition is returned undamaged, and the next call creates a new instance.
pub struct Instance<P: Partition> {
    /// The mutex only makes an instance `Sync`. Judging does not lock it.
    running: Mutex<Running>,
    description: Description,
    watching: Watching,
    findings: Findings,
    partition: PhantomData<P>,
}

pub(super) enum Running {
    Admission(Sandbox),
    Rule(Rule),
}

impl<P: Partition> Instance<P> {
    pub(super) fn new(running: Running, description: Description) -> Self {
        let watching = Watching::new(&description.name, matches!(running, Running::Rule(_)));
        Self {
            running: Mutex::new(running),
            description,
            watching,
            findings: Findings::default(),
            partition: PhantomData,
        }
    }

    fn running_mut(&mut self) -> &mut Running {
        self.running.get_mut()
    }

    /// Returns the largest size that the linear memory has had, in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        match &*self.running.lock() {
            Running::Admission(sandbox) => sandbox.memory_bytes(),
            Running::Rule(rule) => rule.memory_bytes(),
        }
    }

    /// Calls the module. A rule must get the call that [`review`] creates.
    pub(crate) fn answer(&mut self, call: Call, partition: P) -> Judged<P> {
        match Stack::take() {
            Ok(stack) => stack.run(|| self.ask(call, Guarded::new(partition)).unguarded()),
            Err(failure) => Judged { call, partition, verdict: Err(failure.into()) },
        }
    }

    fn ask(&mut self, call: Call, mut partition: Guarded<P>) -> Judged<Guarded<P>> {
        let is_watched = self.watching.applies_to(&mut partition);
        let running = self.running.get_mut();
        let mut module = |call, partition: Guarded<P>| {
            let mut findings = Findings::default();
            let judged = match running {
                Running::Admission(sandbox) => sandbox.judge(call, Box::new(partition)),
                Running::Rule(rule) => rule.judge(call, Box::new(partition), is_watched, &mut findings),
            };
            (judged.unboxed(), findings)
        };
        let (judged, findings) =
            if is_watched { self.watching.judge(call, partition, module) } else { module(call, partition) };
        self.findings = findings;
        judged
    }
}

impl<P: Partition> Judge<P> for Instance<P> {
    fn describe(&self) -> &Description {
        &self.description
    }

    fn judge(&mut self, call: Call, partition: P) -> Judged<P> {
        match self.running_mut() {
            Running::Admission(_) => self.answer(call, partition),
            Running::Rule(_) => of_other_kind(true, &self.description, call, partition),
        }
    }

    fn review(&mut self, judged: Judged<P>) -> Judged<P> {
        review(judged, is_validator(&self.description.name), |call, partition| match self.running_mut() {
            Running::Admission(_) => of_other_kind(false, &self.description, call, partition),
            Running::Rule(_) => self.answer(call, partition),
        })
    }

    fn refused_records(&self) -> Vec<RefusedRecord> {
        match &*self.running.lock() {
            Running::Admission(_) => Vec::new(),
            Running::Rule(rule) => rule.refused().to_vec(),
        }
    }

    fn trapped_on(&self) -> Option<i32> {
        match &*self.running.lock() {
            Running::Admission(_) => None,
            Running::Rule(rule) => rule.trapped_on(),
        }
    }

    fn awaited(&self) -> Option<Awaited> {
        match &*self.running.lock() {
            Running::Admission(_) => None,
            Running::Rule(rule) => rule.awaited().cloned(),
        }
    }

    fn take_findings(&mut self) -> Findings {
        std::mem::take(&mut self.findings)
    }

    fn memory_bytes(&self) -> usize {
        Self::memory_bytes(self)
    }

    fn check_configuration(&self, keys: &[(String, String)]) -> Result<(), Misconfigured> {
        let keys = &without_mode(&self.description.name, keys)?;
        Stack::take()?.run(|| match &*self.running.lock() {
            Running::Admission(sandbox) => sandbox.check_configuration(keys),
            Running::Rule(rule) => rule.check_configuration(keys),
        })
    }

    fn may_join(
        &mut self,
        replica: &Replica,
        replica_end: i64,
        position: &Position,
    ) -> Result<(), NotJoined> {
        match self.running_mut() {
            Running::Admission(sandbox) => {
                Stack::take()?.run(|| sandbox.may_join(replica, replica_end, position))
            }
            Running::Rule(_) => may_join(replica, replica_end, position).map_err(NotJoined::Refused),
        }
    }
}

// Judges must be movable between threads.
const _: fn() = || {
    fn sendable<T: Send>() {}
    sendable::<Instance<crate::Memory>>();
};

// Earlier releases have these marker traits, which the compiler does not derive through the locks of parking_lot.
impl<P: Partition> UnwindSafe for Instance<P> {}
impl<P: Partition> RefUnwindSafe for Instance<P> {}
