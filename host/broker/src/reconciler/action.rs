//! The actions that a plan consists of, and the rules by which they are scheduled.

use uuid::Uuid;

use super::problem::Problem;
use crate::partition::Assignment;

/// A step for a partition. Steps for a whole topic have the index 0, and those for the cluster the nil id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Action {
    pub(super) topic: Uuid,
    pub(super) index: usize,
    pub(super) step: Step,
    /// Whether the step concludes something from the absence of a record or a topic. It then runs only with records and metadata
    /// that were read after it was planned.
    pub(super) needs_proof: bool,
}

/// Something that is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Tells the append thread that this host leads the partition, or that it does not.
    Assign(Option<Assignment>),

    /// Creates the empty logs of a copy that is assigned to this host.
    Adopt,
    /// Applies the recorded configs and the number of partitions.
    Align,
    /// Replaces a damaged partition by an empty one.
    Replace,
    /// Records that the partition lacks no data, so that this host may lead it.
    MarkComplete,
    /// Removes a topic from this host for this reason.
    Remove(&'static str),

    /// Removes the record of a deleted copy.
    Forget,
    /// Deletes a topic whose creation as a copy was interrupted before its record.
    DeleteUnfinished,
    /// Corrects the ACLs and the config for unclean elections.
    Protect,

    /// Asks the other replicas where their logs end.
    AskEnds,
    /// Gives up the partition, so that another broker leads it.
    Abdicate,
    /// Declares that this host has the partition, and asks for the election of the first replica.
    Lead,
    /// Asks for the election of the first replica, which is a stock broker.
    Elect,
    /// Makes the first replica the leader although it is not in sync.
    ElectUnclean,

    /// Records a boundary above this epoch of the source.
    RaiseBoundary(i32),
    /// Raises the leader epoch.
    Raise { from: i32, to: i32 },
    /// Raises the leader epoch as far as a promotion will need.
    RaiseAhead { from: i32, to: i32 },
    /// Changes the replicas of a copy. `None` cancels the current move.
    Reassign(Option<Vec<i32>>),

    /// Moves a partition of an ordinary topic away from hosts. `factor` is its replication factor. `None` cancels the current move.
    Evict { to: Option<Vec<i32>>, factor: usize },
    /// Reports this broker as in sync with a partition that this host leads without having it.
    Admit(i32),
    /// Forgets the replication factor of a partition that has it again.
    ForgetFactor,

    /// Completes a sealed copy, and records that it belongs to the stock brokers.
    Release,
    /// Gives a released copy the configs of its source.
    Restore,
    /// Changes the replicas of a copy that is being promoted. `None` cancels the current move.
    HandOver(Option<Vec<i32>>),
    /// Records the end of a promotion.
    End,

    /// Lets other brokers lead all copies until this host is started again.
    ReportFailure,
    /// Keeps the controller from placing partitions on this stopped host.
    Cordon(i32),
    /// Removes the registration of this spare broker.
    RemoveSpare(i32),

    /// Logs a problem, unless the last plan had it.
    Report(Problem),
    /// Notes why a promotion waits.
    Wait(&'static str),
}

/// The properties that all steps of a kind share. Only steps of one kind form a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kind {
    pub(super) name: &'static str,
    pub(super) resource: Resource,
    /// Whether the step usually fails a few times.
    pub(super) may_wait: bool,
    pub(super) needs_proof: bool,
}

/// The resource that a step needs for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Resource {
    /// None. Roles change even while another step of the topic runs.
    Roles,
    /// The topic's turn: one kind of step at a time.
    Topic,
    /// In addition, the lock that requests take to change the topic.
    Lock,
    /// In addition, the spare broker.
    Spare,
    /// The same, and only while nothing else happens.
    Background,
}

impl Action {
    pub(super) fn kind(&self) -> Kind {
        let (name, resource) = match self.step {
            Step::Assign(_) => ("assign roles", Resource::Roles),
            Step::Adopt => ("store a copy", Resource::Lock),
            Step::Align => ("apply changes of a copy", Resource::Lock),
            Step::Replace => ("replace a damaged partition", Resource::Lock),
            Step::MarkComplete => ("record complete partitions", Resource::Lock),
            Step::Remove(_) => ("remove a copy", Resource::Lock),
            Step::Forget => ("remove the record of a deleted copy", Resource::Topic),
            Step::DeleteUnfinished => ("delete a topic whose creation was interrupted", Resource::Lock),
            Step::Protect => ("protect a copy", Resource::Topic),
            Step::AskEnds => ("ask for log ends", Resource::Topic),
            Step::Abdicate => ("give up the leadership", Resource::Topic),
            Step::Lead => ("take the leadership", Resource::Topic),
            Step::Elect => ("elect a stock broker", Resource::Topic),
            Step::ElectUnclean => ("elect the longest replica", Resource::Topic),
            Step::RaiseBoundary(_) => ("raise the boundary", Resource::Lock),
            Step::Raise { .. } => ("raise leader epochs", Resource::Spare),
            Step::RaiseAhead { .. } => ("raise leader epochs for a promotion", Resource::Background),
            Step::Reassign(_) => ("change replicas", Resource::Topic),
            Step::Evict { .. } => ("move ordinary partitions", Resource::Topic),
            Step::Admit(_) => ("report a successor as in sync", Resource::Topic),
            Step::ForgetFactor => ("forget replication factors", Resource::Topic),
            Step::Release => ("release a copy", Resource::Topic),
            Step::Restore => ("restore settings", Resource::Topic),
            Step::HandOver(_) => ("move partitions", Resource::Topic),
            Step::End => ("end a promotion", Resource::Topic),
            Step::ReportFailure => ("report a failed disk", Resource::Topic),
            Step::Cordon(_) => ("cordon a stopped host", Resource::Topic),
            Step::RemoveSpare(_) => ("remove a spare broker", Resource::Spare),
            Step::Report(_) | Step::Wait(_) => ("report", Resource::Roles),
        };
        let may_wait = matches!(self.step, Step::Release | Step::Restore | Step::AskEnds | Step::Lead);
        Kind { name, resource, may_wait, needs_proof: self.needs_proof }
    }

    /// Returns the number of records by which the step raises a leader epoch.
    pub(super) fn raises(&self) -> i32 {
        match self.step {
            Step::Raise { from, to } | Step::RaiseAhead { from, to } => to.saturating_sub(from),
            _ => 0,
        }
    }
}
