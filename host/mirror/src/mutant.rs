//! Faults that the simulation of migrations must find. Without the feature `mutants`, they are compiled away.

use std::cell::Cell;

thread_local! {
    static ACTIVE: Cell<Option<Mutant>> = const { Cell::new(None) };
}

/// A safeguard that is switched off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// The last record of a copy's state counts, however old its writer's knowledge is.
    OverwrittenPromotion,
    /// Configs are written whatever the state of the copy is.
    StaleConfigs,
    /// A command that fails lifts the fence without a look at the target.
    LiftedFence,
    /// An abort does not look for records of other clients.
    BlindAbort,
    /// The verifier asks for the last stable offset before the end.
    FalseTransaction,
    /// Configs are not compared after the mirror's last look.
    LateConfigs,
    /// The silence of the source goes on while it does not answer.
    OutageAsSilence,
    /// A copy is complete before the target has stored the deletion of its fillers.
    UnstoredStart,
    /// Transactions fill a gap up to its end at the same time.
    FullRounds,
    /// Several appends are in flight although their records are so old that the leader can forget the producer.
    ForgottenProducer,
    /// The appends of a chain have `acks=-1`, so that a refused one leaves the connection open.
    AnsweredChain,
    /// Chains are written without a lowered `min.insync.replicas`.
    KeptMinInsync,
    /// A chain that was given up is not fenced.
    UnfencedChain,
    /// A write to a lowered copy counts, however few replicas have it.
    UncountedReplicas,
}

impl Mutant {
    /// All of them.
    pub const ALL: [Self; 14] = [
        Self::OverwrittenPromotion,
        Self::StaleConfigs,
        Self::LiftedFence,
        Self::BlindAbort,
        Self::FalseTransaction,
        Self::LateConfigs,
        Self::OutageAsSilence,
        Self::UnstoredStart,
        Self::FullRounds,
        Self::ForgottenProducer,
        Self::AnsweredChain,
        Self::KeptMinInsync,
        Self::UnfencedChain,
        Self::UncountedReplicas,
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
