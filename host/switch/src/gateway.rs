//! The part of a gateway: it follows the route, lets requests pass, and translates what clients know of a former cluster.

pub(crate) mod directory;
pub(crate) mod ends;
pub(crate) mod era;
pub(crate) mod eras;
pub(crate) mod gate;
pub(crate) mod groups;
pub(crate) mod identities;
pub(crate) mod participant;
pub(crate) mod passwords;
pub mod producer_ids;
pub(crate) mod spares;
pub(crate) mod stayed;
pub(crate) mod successors;
pub(crate) mod transactors;
pub(crate) mod usage;
