//! Between waves, clients see the brokers of both clusters. Those of the cluster that is away have aliases, because the ids may be equal.

const DISTANCE: i32 = 1_000_000;

pub(crate) const fn alias(id: i32) -> i32 {
    if id < 0 { id } else { id.saturating_add(DISTANCE) }
}

/// Returns the real broker id for an alias, or `None` if the id is too low to be one.
pub(crate) fn real(id: i32) -> Option<i32> {
    id.checked_sub(DISTANCE).filter(|real| *real >= 0)
}
