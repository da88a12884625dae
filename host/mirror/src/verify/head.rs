//! The batch at which a comparison stands, and the reasons why it stops.

use super::records::Batch;
use super::records::Unreadable;
use super::report::Difference;

/// The next batch of a side with the state of its transaction.
#[derive(Debug, Clone)]
pub(super) struct Head {
    pub(super) batch: Batch,
    /// True if it belongs to an aborted transaction.
    pub(super) aborted: bool,
    /// True if it belongs to a transaction whose end is unknown.
    pub(super) unstable: bool,
}

impl Head {
    /// Returns true if its records supersede earlier ones with the same keys.
    pub(super) fn supersedes(&self) -> bool {
        !self.aborted && !self.unstable && !self.batch.header.attributes.is_control()
    }

    /// Returns the batch with the other side's knowledge of its transaction, which may have ended only there.
    pub(super) fn informed_by(&self, other: &Self) -> Self {
        Self {
            batch: self.batch.clone(),
            aborted: self.aborted || other.aborted,
            unstable: self.unstable && other.unstable,
        }
    }
}

/// The reason why a comparison stopped early.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Stop {
    Differs(Difference),
    Undecided(String),
}

impl From<Unreadable> for Stop {
    fn from(why: Unreadable) -> Self {
        Self::Undecided(why.to_string())
    }
}
