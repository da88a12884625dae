//! What only happens between two waves, while both clusters own topics and groups.
//!
//! `connection::forwarding` makes the requests for it: `claiming` those for new names, and `joining` those to both clusters.

pub(crate) mod coordinator_topics;
pub(crate) mod misplaced;
pub(crate) mod owners;
mod probe;
mod probing;

pub(crate) use self::probe::Probe;
pub(crate) use self::probing::Probes;
