//! Remembers the refusals that have been logged as warnings.

use super::LocalPartition;
use crate::lock;
use std::collections::HashSet;
use std::sync::Mutex;
use verbatim_contract::Reason;
use verbatim_engine::Stamp;

/// The maximum number of refusals that are logged as warnings. Clients could otherwise cause any number of
/// them.
const WARNINGS_MAX: usize = 1_000;

/// The refusals that have been logged, by topic, module and reason.
#[derive(Debug, Default)]
pub(crate) struct Warned(Mutex<HashSet<Refused>>);

impl Warned {
    /// Returns true for the first refusal of its kind. Refusals that occur in normal operation are ignored.
    pub(crate) fn is_first(&self, partition: &LocalPartition, stamp: Option<Stamp>, reason: Reason) -> bool {
        let mut warned = lock(&self.0);
        let is_routine = matches!(reason, Reason::PositionMismatch | Reason::OutOfOrderSequence);
        let has_room = warned.len() < WARNINGS_MAX;
        !is_routine && has_room && warned.insert((partition.policy().topic_id, stamp, reason))
    }
}

type Refused = ((u64, u64), Option<Stamp>, Reason);
