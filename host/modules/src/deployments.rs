//! Puts modules into service, and lets topics select them.
//!
//! `deploy` is the whole command. It tries a module on a topic's records in a `trial`, replaces a running one by a `swap`, and
//! tells the other hosts or gateways of its `site`. The `store` has what survives the restart of a host alone. Which versions a
//! cluster keeps, and which of them a `rollback` returns to, is decided in `verbatim_topics::deployments`.

pub(crate) mod deploy;
#[cfg(feature = "host")]
mod host_topics;
pub(crate) mod in_progress;
pub(crate) mod in_service;
pub(crate) mod installed;
pub(crate) mod rollback;
#[doc(hidden)]
pub mod site;
pub(crate) mod status;
pub(crate) mod store;
pub(crate) mod swap;
pub(crate) mod swap_error;
pub(crate) mod topics;
pub(crate) mod trial;
