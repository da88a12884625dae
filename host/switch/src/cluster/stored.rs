//! Reads and writes each kind of record in the topic of the gateways. `records` has their formats.

mod accesses;
mod claims;
pub(crate) mod finished;
mod handover;
pub(crate) mod last_reports;
mod loss;
mod needs;
mod placement;
pub(crate) mod renewals;
mod reports;
mod route;
mod saved_commits;
pub(crate) mod settings;
pub(crate) mod standby;
mod uses;
