//! Tests the exact producer with a simulated host: refused targets, recovery after failures, and decisions
//! that are left to the caller.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

mod align;
mod faults;
mod model;
mod refusals;
mod source;
mod stops;
mod work;

use std::net::SocketAddr;
use std::time::Duration;

use verbatim_client::exact_producer::{Config, Retry};
use verbatim_net::client::ClientConfig;

/// Returns settings for a host that fails frequently.
fn config(address: SocketAddr) -> Config {
    Config {
        retry: Retry {
            attempts_max: 1_000,
            pause_min: Duration::from_millis(1),
            pause_max: Duration::from_millis(4),
        },
        client: ClientConfig { answer_max: Duration::from_secs(20), ..ClientConfig::default() },
        ..Config::new(address)
    }
}
