//! Mirrors topics exactly, and verifies copies. Both use [`verbatim_client`] to access the clusters.
//!
//! - [`mirror`]: copies topics into a Verbatim host, byte for byte.
//! - [`direct`]: lets a mirror keep the offsets in any Kafka cluster, as an ordinary client.
//! - [`fence`]: denies producers to write to the source.
//! - [`inventory`]: the state of everything that was requested.
//! - [`metrics`]: the metrics of mirrors, and their section of the status page.
//! - [`selection`]: selects topics by patterns.
//! - [`rename`]: renames topics at the target of a mirror.
//! - [`verify`]: compares the topics of two clusters.

mod authorizer;
mod backoff;
mod combiner;
mod configs;
mod creation_checks;
mod denials;
pub mod direct;
pub mod fence;
mod former;
mod groups;
mod identity;
pub mod inventory;
mod leaders;
pub mod metrics;
pub mod mirror;
#[doc(hidden)]
pub mod mutant;
mod old_formats;
mod outages;
#[doc(hidden)]
pub mod permissions;
mod producers;
#[doc(hidden)]
pub mod progress;
pub mod rename;
mod requests;
pub mod selection;
mod times;
pub mod verify;

use verbatim_client::committed;

#[doc(hidden)]
pub use identity::are_one_cluster;
// Earlier releases have these modules here.
#[doc(hidden)]
pub use verbatim_client::{cluster, fetch, reader};

/// Runs futures, at most `limit` at a time, and returns their results in order.
async fn concurrently<T: Send>(limit: usize, futures: Vec<verbatim_client::BoxFuture<'_, T>>) -> Vec<T> {
    use futures_util::StreamExt as _;
    let mut running = futures_util::stream::iter(futures).buffered(limit);
    let mut results = Vec::new();
    while let Some(result) = running.next().await {
        results.push(result);
    }
    results
}
