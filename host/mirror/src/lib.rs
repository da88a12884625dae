//! Mirrors topics exactly, and verifies copies. Both use [`verbatim_client`] to access the clusters.
//!
//! - [`mirror`]: copies topics into a Verbatim host, byte for byte.
//! - [`direct`]: lets a mirror keep the offsets in any Kafka cluster, as an ordinary client.
//! - [`fence`]: denies producers to write to the source.
//! - [`inventory`]: the state of everything that was requested.
//! - [`selection`]: selects topics by patterns.
//! - [`rename`]: renames topics at the target of a mirror.
//! - [`verify`]: compares the topics of two clusters.

mod backoff;
mod committed;
pub mod direct;
pub mod fence;
mod former;
mod groups;
mod identity;
pub mod inventory;
pub mod mirror;
mod old_formats;
mod outages;
pub mod rename;
mod requests;
pub mod selection;
mod settings;
pub mod verify;

#[cfg(test)]
#[path = "../../client/tests/simulated/brokers.rs"]
#[expect(
    dead_code,
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "shared with other tests"
)]
mod brokers;
#[cfg(test)]
#[path = "../../client/tests/simulated/log.rs"]
#[expect(dead_code, clippy::unwrap_used, reason = "shared with other tests")]
mod log;
#[cfg(test)]
#[path = "../../client/src/testing.rs"]
mod testing;

// Earlier releases have these modules here. The other files also use these paths.
#[doc(hidden)]
pub use verbatim_client::{cluster, fetch, reader};

/// The topic in which the hosts of a cluster record their copies.
const HOSTS_TOPIC: &str = "__verbatim";

/// Runs futures, at most `limit` at a time, and returns their results in order.
async fn concurrently<T: Send>(limit: usize, futures: Vec<verbatim_client::BoxFuture<'_, T>>) -> Vec<T> {
    use futures_util::StreamExt as _;
    let (mut running, mut results) = (futures_util::stream::iter(futures).buffered(limit), Vec::new());
    while let Some(result) = running.next().await {
        results.push(result);
    }
    results
}

/// The topic of the simulated brokers.
#[cfg(test)]
const TOPIC: &str = "t";
