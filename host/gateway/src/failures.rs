//! The requests that a cluster has lately refused, by application, and those among them that are failures of a switch.
//!
//! Connections only note outcomes here. The task in `alarms` decides which refusals a switch has caused.

pub(crate) mod alarms;
mod causes;
mod ledger;
mod outcomes;
mod responses;

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

pub(crate) use self::causes::Cause;
pub(crate) use self::ledger::{Ledger, Place, RefusedRequest};
pub(crate) use self::outcomes::Outcomes;
pub(crate) use self::responses::{Outcome, outcomes};

#[derive(Default)]
pub(crate) struct Failures {
    ledger: Mutex<Ledger>,
    /// Spares the connections the lock while nothing is refused.
    has_entries: AtomicBool,
}

impl Failures {
    /// Returns true if a success of this application can change anything.
    pub(crate) fn is_watching(&self, application: &str) -> bool {
        self.has_entries.load(Relaxed) && self.ledger.lock().has(application)
    }

    pub(crate) fn with_ledger<T>(&self, change: impl FnOnce(&mut Ledger) -> T) -> T {
        let mut ledger = self.ledger.lock();
        let result = change(&mut ledger);
        self.has_entries.store(!ledger.is_empty(), Relaxed);
        result
    }
}
