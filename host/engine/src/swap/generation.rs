//! Generations: modules from the time at which they were put into service.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::time::{Instant, SystemTime};

use parking_lot::{Mutex, MutexGuard};

use super::counters::{Counters, Counts};
use super::evidence::{Evidence, RollbackReason};
use crate::stamp::Stamp;
use crate::watch::Ledger;
use crate::{Digest, Module};

/// A module in a slot's service, with its counters and history.
pub struct Generation {
    number: u64,
    module: Module,
    cause: Cause,
    since: SystemTime,
    /// The start of service by the slot's clock.
    began: Instant,
    rolled_back: OnceLock<RolledBack>,
    pub(super) counters: Counters,
    evidence: Mutex<Evidence>,
    ledger: Mutex<Ledger>,
    /// Spares the calls of healthy topics the lock of the ledger.
    pub(super) has_reports: AtomicBool,
}

/// The reason why a module was put into service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The slot was created with it.
    Start,
    /// An operator or the host chose it.
    Swap,
    /// The generation after it was rolled back.
    Rollback(RollbackReason),
}

/// The rollback of a generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RolledBack {
    /// The reason.
    pub why: RollbackReason,
    /// The time.
    pub at: SystemTime,
}

impl Generation {
    pub(super) fn new(
        number: u64,
        module: Module,
        cause: Cause,
        (since, began): (SystemTime, Instant),
    ) -> Self {
        Self {
            number,
            module,
            cause,
            since,
            began,
            rolled_back: OnceLock::new(),
            counters: Counters::default(),
            evidence: Mutex::default(),
            ledger: Mutex::default(),
            has_reports: AtomicBool::default(),
        }
    }

    /// Returns the generation's number, which is unique in its slot. Numbers start at 1 or at the value given
    /// in the slot's settings.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns the module.
    #[must_use]
    pub fn module(&self) -> &Module {
        &self.module
    }

    /// Returns the SHA-256 of the module's file.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.module.digest()
    }

    /// Returns the digest and the number.
    #[must_use]
    pub fn stamp(&self) -> Stamp {
        Stamp { digest: self.digest(), generation: self.number }
    }

    /// Returns why the generation was put into service.
    #[must_use]
    pub fn cause(&self) -> &Cause {
        &self.cause
    }

    /// Returns when the generation was put into service, by the wall clock.
    #[must_use]
    pub fn since(&self) -> SystemTime {
        self.since
    }

    /// Returns the rollback of this generation, if there was one.
    #[must_use]
    pub fn rolled_back(&self) -> Option<&RolledBack> {
        self.rolled_back.get()
    }

    /// Returns the counters of this generation.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.counters.read()
    }

    /// Returns its verdicts on watched topics, and its reports.
    #[doc(hidden)]
    pub fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    /// Returns true if the module rewrites records.
    pub(super) fn rewrites(&self) -> bool {
        self.module.inspect().description.rewrites
    }

    /// Returns when the generation was put into service, by the slot's clock.
    pub(super) fn began(&self) -> Instant {
        self.began
    }

    pub(super) fn set_rolled_back(&self, why: RollbackReason) {
        // Only the first reason counts.
        let _ = self.rolled_back.set(RolledBack { why, at: SystemTime::now() });
    }

    pub(super) fn evidence(&self) -> MutexGuard<'_, Evidence> {
        self.evidence.lock()
    }
}

impl fmt::Debug for Generation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = formatter.debug_struct("Generation");
        shown.field("number", &self.number).field("digest", &self.digest()).field("cause", &self.cause);
        shown.field("rolled_back", &self.rolled_back.get()).finish_non_exhaustive()
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start => formatter.write_str("start"),
            Self::Swap => formatter.write_str("swap"),
            Self::Rollback(why) => write!(formatter, "rollback: {why}"),
        }
    }
}
