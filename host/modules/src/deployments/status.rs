//! The status of the modules in service.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use serde::Serialize;
use verbatim_engine::{Cause, Generation, RollbackReason};

use super::in_progress::CandidateStatus;
use super::store::described;
use crate::{Modules, Named, Outcome};

/// The status of one name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Status {
    /// The name that topics select the module by.
    pub name: String,
    /// The module in service.
    #[serde(flatten)]
    pub serves: Served,
    /// The previous module, if it was in service since this process started.
    pub previous: Option<Served>,
    /// A module that judges live requests in a shadow period, before it is swapped in.
    pub candidate: Option<CandidateStatus>,
}

/// A module that is or was in service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Served {
    /// The generation, which is counted from 1 for each name.
    pub generation: u64,
    /// The name and version in the module's description.
    pub described: String,
    /// The SHA-256 digest of its file.
    pub sha256: String,
    /// The time when it was put into service, in milliseconds since 1970.
    pub since_ms: u64,
    /// The reason why it was put into service.
    #[serde(flatten)]
    pub cause: Explanation,
    /// The reason why it was rolled back; `None` if it was not.
    pub rolled_back: Option<Explanation>,
    /// The number of calls that it judged.
    pub calls: u64,
    /// The number of calls that it refused.
    pub refusals: u64,
    /// The number of calls on which it failed.
    pub failures: u64,
}

/// The reason why a module was put into service or removed from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Explanation {
    /// `start`, `swapped`, `rolled-back` (by an operator) or `rolled-back-by-itself`. The last three are the same as
    /// in histories.
    pub cause: &'static str,
    /// An explanation; empty for a start and a swap.
    pub reason: String,
    /// The requests on which the module failed but the previous one does not; empty unless it was rolled back
    /// automatically.
    pub evidence: Vec<String>,
}

/// The reason for an automatic rollback.
pub(crate) const BY_ITSELF: &str = "it failed on requests that the previous module judges without failing";

impl Explanation {
    fn new(cause: &Cause) -> Self {
        let plain = |cause| Self { cause, reason: String::new(), evidence: Vec::new() };
        match cause {
            Cause::Start => plain("start"),
            Cause::Swap => plain(Outcome::Swapped.name()),
            Cause::Rollback(why) => Self::of_rollback(why),
        }
    }

    fn of_rollback(why: &RollbackReason) -> Self {
        match why {
            RollbackReason::Asked { reason } => {
                Self { cause: Outcome::RolledBack.name(), reason: reason.clone(), evidence: Vec::new() }
            }
            RollbackReason::Failing { witnesses } => Self {
                cause: Outcome::RolledBackByItself.name(),
                reason: BY_ITSELF.to_owned(),
                evidence: witnesses.iter().map(ToString::to_string).collect(),
            },
        }
    }
}

impl Modules {
    /// Returns the status of all names.
    #[must_use]
    pub fn status(&self) -> Vec<Status> {
        let of = |(name, named): (&str, Arc<Named>)| Status {
            name: name.to_owned(),
            serves: Served::new(&named.slot.current()),
            previous: named.slot.previous().map(|previous| Served::new(&previous)),
            candidate: named.in_progress.candidate(),
        };
        self.all().into_iter().map(of).collect()
    }
}

impl Served {
    pub(crate) fn new(generation: &Generation) -> Self {
        let counts = generation.counts();
        let since = generation.since().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self {
            generation: generation.number(),
            described: described(generation.module()),
            sha256: generation.digest().to_string(),
            since_ms: u64::try_from(since.as_millis()).unwrap_or(u64::MAX),
            cause: Explanation::new(generation.cause()),
            rolled_back: generation.rolled_back().map(|back| Explanation::of_rollback(&back.why)),
            calls: counts.calls,
            refusals: counts.refusals.iter().sum(),
            failures: counts.failed(),
        }
    }
}
