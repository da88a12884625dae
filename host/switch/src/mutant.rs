//! Faults of gateways and of the command that the simulation of migrations must find. Without the feature `mutants`, they are compiled
//! away.

use std::cell::Cell;

thread_local! {
    static ACTIVE: Cell<Option<Mutant>> = const { Cell::new(None) };
}

/// A safeguard that is switched off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// A gateway reports that its changes are answered while they are in flight.
    AlwaysDrained,
    /// A fall-back leaves the copies sealed.
    SealedFallBack,
    /// Requests and responses pass after the lease has ended.
    IgnoredLease,
    /// Gateways do not end a hold at its limit.
    EndlessHold,
    /// The retry of a batch that the source has stored is forwarded.
    IgnoredSequences,
    /// Any batch can be a producer's first one at the new leader.
    OvertakingBatch,
    /// A transactional producer keeps the id that it had at the source.
    UnmappedProducer,
    /// A member gets the stand-in of another one.
    ConfusedMembers,
    /// Writes with `acks=0` are given up when their client closes the connection.
    DroppedWrites,
    /// An application outside of a wave can write to its topics during the hold.
    UnheldStranger,
    /// A write goes to the cluster that its client has chosen.
    IgnoredOwner,
    /// A handover leaves out the producers whose ids are younger than the era of their topic.
    ForgottenYoungProducer,
}

impl Mutant {
    pub const ALL: [Self; 12] = [
        Self::AlwaysDrained,
        Self::SealedFallBack,
        Self::IgnoredLease,
        Self::EndlessHold,
        Self::IgnoredSequences,
        Self::OvertakingBatch,
        Self::UnmappedProducer,
        Self::ConfusedMembers,
        Self::DroppedWrites,
        Self::UnheldStranger,
        Self::IgnoredOwner,
        Self::ForgottenYoungProducer,
    ];

    /// Gives the current thread this fault.
    #[cfg(feature = "mutants")]
    pub fn activate(self) {
        ACTIVE.set(Some(self));
    }

    /// Returns true if the current thread has this fault.
    #[inline]
    pub fn is_active(self) -> bool {
        cfg!(feature = "mutants") && ACTIVE.get() == Some(self)
    }
}
