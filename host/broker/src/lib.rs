//! The broker: topics, the produce and fetch paths, and consumer groups.
//!
//! [`Broker::start`] opens a data folder, starts the append threads and serves clients. `api/` contains one
//! file per API key. It passes batches to the append thread of their `partition`, which judges and writes them
//! and flushes once for all waiting requests. `fetch` reads concurrently. `groups` manages consumer groups and
//! committed offsets. `topics` changes topics, which the `catalogue` describes. `access` applies ACLs to clients.
//! [`Judges`] provides the modules, so that tests can run a broker without a sandbox.
//!
//! Modules depend on each other in one direction: `broker`, then `api` and `metrics`, then `host`, which
//! composes all others.

mod access;
mod acls;
mod api;
mod broker;
mod catalogue;
mod cluster;
mod config;
mod connections;
mod counters;
mod dry_run;
mod errors;
mod fetch;
mod groups;
mod host;
pub mod metrics;
mod partition;
mod quotas;
mod reconciler;
#[cfg(test)]
mod tests;
mod throttle;
mod topic_id;
mod topics;
mod users;

pub use broker::{Broker, StartError, Starting};
pub use catalogue::CatalogueError;
pub use cluster::{Departure, LeaveError, MembershipError};
pub use config::{Authorizer, Config, FlushPolicy, Join, Limits};
pub use dry_run::DryRun;
pub use partition::LocalPartition;
pub use partition::judges::{Judges, NativeJudges};
pub use topic_id::{format as format_topic_id, parse as parse_topic_id};
pub use topics::ModuleUsage;
pub use verbatim_net::server::Listener;
pub use verbatim_topics::deployments::{Distribution, Previous};
pub use verbatim_topics::module_keys::read as module_keys;
pub use verbatim_topics::{MirrorClient, TopicKeys, properties};

// The names of earlier releases.
#[doc(hidden)]
pub use self::{LocalPartition as OwnPartition, ModuleUsage as Choosing};
#[doc(hidden)]
pub use verbatim_topics::{
    deployments::ModuleRecords,
    loads::{Load, Loads},
    module_keys::check_limits as check_module_limits,
    patterns,
};
