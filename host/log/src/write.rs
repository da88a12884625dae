//! The changes of a log. Only its owner makes them.

pub(crate) mod append;
pub(crate) mod compact;
pub(crate) mod deferred_sync;
mod mark;
pub(crate) mod persist;
pub(crate) mod publish;
pub(crate) mod replay;
pub(crate) mod retain;
pub(crate) mod roll;
pub(crate) mod truncate;
