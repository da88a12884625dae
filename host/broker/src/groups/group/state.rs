//! The states of a consumer group.

/// The state of a group. Removed groups are not stored and are reported as `Dead`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The group has no members, but may have committed offsets.
    Empty,
    /// The group waits for members to join.
    PreparingRebalance,
    /// The group waits for the leader's assignment.
    CompletingRebalance,
    /// All members have an assignment.
    Stable,
}

impl State {
    pub(crate) const ALL: [Self; 4] =
        [Self::Empty, Self::PreparingRebalance, Self::CompletingRebalance, Self::Stable];

    /// Returns Kafka's name of the state.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}
