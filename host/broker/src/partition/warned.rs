//! Remembers the refusals that have been logged as warnings.

use super::LocalPartition;
use parking_lot::Mutex;
use std::collections::HashSet;
use verbatim_contract::Reason;
use verbatim_engine::Stamp;

/// The maximum number of refusals that are logged as warnings. Clients could otherwise cause any number of
/// them.
const WARNINGS_MAX: usize = 1_000;

/// The refusals that have been logged, by topic, module and subject.
#[derive(Debug, Default)]
pub(crate) struct Warned(Mutex<HashSet<Refused>>);

impl Warned {
    /// Returns true for the first refusal of its kind. Refusals that occur in normal operation are ignored.
    pub(crate) fn is_first(&self, partition: &LocalPartition, stamp: Option<Stamp>, reason: Reason) -> bool {
        let is_routine = matches!(reason, Reason::PositionMismatch | Reason::OutOfOrderSequence);
        !is_routine && self.insert((partition.policy().topic_id, stamp, Subject::Write(reason)))
    }

    /// Returns true when a module first keeps this broker out of the in-sync replicas of a topic.
    pub(crate) fn is_first_exclusion(
        &self,
        partition: &LocalPartition,
        stamp: Option<Stamp>,
        node: i32,
    ) -> bool {
        self.insert((partition.policy().topic_id, stamp, Subject::Replica(node)))
    }

    fn insert(&self, refused: Refused) -> bool {
        let mut warned = self.0.lock();
        warned.len() < WARNINGS_MAX && warned.insert(refused)
    }
}

type Refused = ((u64, u64), Option<Stamp>, Subject);

/// What a module has refused.
#[derive(Debug, PartialEq, Eq, Hash)]
enum Subject {
    Write(Reason),
    Replica(i32),
}
