//! The metadata of a Kafka cluster, and the membership of a host that joins it as a broker.
//!
//! An [`Image`] describes brokers, topics and partitions at one moment. A [`Member`] registers the host at the
//! controllers of a KRaft cluster, follows the cluster's metadata log, and publishes a new image after every
//! change. [`rules`] contains the rules by which a host replicates its partitions there.
//!
//! This crate neither stores data nor serves clients.

mod backoff;
pub mod image;
mod kraft;
mod pool;
pub mod rules;
pub mod security;

pub use backoff::Backoff;
pub use image::Image;
pub use kraft::{Admit, Client, Endpoint, Features, JoinConfig, JoinError, Member, MemberError, Session};
pub use pool::Pool;
