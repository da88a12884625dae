//! The requests to a cluster that both the command and the gateways make.

pub(crate) mod coordinators;
pub(crate) mod limits;
pub(crate) mod link;
pub(crate) mod permissions;
pub(crate) mod placeholders;
pub(crate) mod settlement;
pub(crate) mod store;
pub(crate) mod stored;
pub(crate) mod versions;
