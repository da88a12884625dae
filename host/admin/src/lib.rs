//! Administers copies as a client of their cluster. The commands `promote`, `cluster` and `migrate` are thin layers over it.
//!
//! - [`migration`]: moves topics and groups to another cluster, and back.
//! - [`stranded`]: saves records that only a former source has, and produces them again.
//! - [`promotion`]: turns copies into ordinary topics.
//! - [`status`]: the brokers of a cluster, and the replicas of its copies.
//! - [`election`]: gives leaders to copies that have none.
//! - [`topics`], [`append`]: single topics, and writes to exact ones.
//! - [`connect`], [`patience`]: connections to single brokers, and the repetition of requests.
//!
//! Errors are messages for operators, with the cause and the remedy. They name the options of the command.

pub mod append;
pub mod connect;
pub mod election;
pub mod migration;
mod offsets;
pub mod patience;
pub mod promotion;
pub mod status;
pub mod stranded;
pub mod topics;

/// A receiver of messages about work that is in progress.
pub type Notify<'a> = &'a (dyn Fn(&str) + Send + Sync);

/// An error in the arguments or configuration, as opposed to a failure of the work.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Usage(pub String);
