//! Describes the module that refused a request or failed on it, for the client and the log.

use std::collections::HashSet;
use std::fmt;
use std::sync::{Mutex, PoisonError};

use verbatim_contract::Reason;
use verbatim_engine::{Judge, Stamp};

use crate::partition::{Judges, OwnPartition};

/// The maximum number of refusals that are logged as warnings. Clients could otherwise cause any number of
/// them.
const WARNINGS_MAX: usize = 1_000;
/// The number of digits to which digests are shortened.
const DIGEST_LEN: usize = 12;

/// A module with name, version and digest, and the command that rolls it back.
#[derive(Debug)]
pub(super) struct JudgedBy {
    /// The name by which the topic selects it.
    pub(super) name: String,
    pub(super) stamp: Option<Stamp>,
    module: String,
    rollback: Option<String>,
}

impl JudgedBy {
    pub(super) fn new(
        judge: &dyn Judge<OwnPartition>,
        stamp: Option<Stamp>,
        judges: &dyn Judges,
        name: &str,
    ) -> Self {
        let described = judge.describe();
        let digest = stamp.map(|stamp| format!(" sha256:{:.DIGEST_LEN$}", stamp.digest.to_string()));
        let module = format!("{} {}{}", described.name, described.version, digest.unwrap_or_default());
        // The refusal of a rule is its purpose, and its reader is the author of an application.
        let rollback = (judges.can_roll_back(name) && !judges.is_rule(name))
            .then(|| format!("verbatim module rollback {name} --data DIR"));
        Self { name: name.to_owned(), stamp, module, rollback }
    }

    /// Returns the rollback command if there is a previous version.
    pub(super) fn rollback(&self) -> Option<&str> {
        self.rollback.as_deref()
    }
}

impl fmt::Display for JudgedBy {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "module {}", self.module)?;
        let mut rollback = self.rollback.iter();
        rollback.try_for_each(|command| write!(out, "; `{command}` restores the previous module"))
    }
}

/// The refusals that have been logged, by topic, module and reason.
#[derive(Debug, Default)]
pub(crate) struct Warned(Mutex<HashSet<Refused>>);

type Refused = ((u64, u64), Option<Stamp>, Reason);

impl Warned {
    /// Returns true for the first refusal of its kind. Refusals that occur in normal operation are ignored.
    pub(super) fn is_first(&self, partition: &OwnPartition, by: &JudgedBy, reason: Reason) -> bool {
        let mut warned = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_routine = matches!(reason, Reason::PositionMismatch | Reason::OutOfOrderSequence);
        let has_room = warned.len() < WARNINGS_MAX;
        !is_routine && has_room && warned.insert((partition.policy().topic_id, by.stamp, reason))
    }
}
