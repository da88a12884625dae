//! The configuration of an exact producer.

use std::time::Duration;

use verbatim_net::client::ClientConfig;

/// The settings of an exact producer. All of its partitions share them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The addresses (`host:port`) of one host, tried in turn.
    pub bootstrap: Vec<String>,
    /// Maximum number of unanswered Produce requests, at least 1. A host admits at most 64 per connection.
    pub in_flight_requests_max: usize,
    /// Maximum number of unsettled bytes for all partitions together. Each write counts in KiB and with at
    /// least one. If the limit is reached, [`ExactPartition::write`](super::ExactPartition::write) waits. A
    /// single larger write is permitted while there are no others.
    pub in_flight_bytes_max: usize,
    /// Maximum size of the batches in one request, in bytes. Larger writes are split between batches, and a
    /// larger batch is sent on its own. Small pieces of several partitions share a request.
    pub request_bytes_max: usize,
    /// The behaviour after a retriable failure.
    pub retry: Retry,
    /// The client id, timeouts and security settings. A response that times out ends the connection.
    pub client: ClientConfig,
}

/// The number of attempts after retriable failures, and the pauses between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retry {
    /// Number of consecutive failures of a partition without an acknowledgement after which its writes fail
    /// with [`ExactError::Unavailable`](super::ExactError::Unavailable).
    pub attempts_max: u32,
    /// The first pause. Each consecutive pause is twice as long.
    pub pause_min: Duration,
    /// The longest pause.
    pub pause_max: Duration,
}

impl Config {
    /// Returns the defaults for a host with this address: 16 requests, 32 MiB in flight, 1 MiB per request,
    /// and ten attempts with pauses from 50 ms to 5 s.
    pub fn new(address: impl ToString) -> Self {
        Self {
            bootstrap: vec![address.to_string()],
            in_flight_requests_max: 16,
            in_flight_bytes_max: 32 * 1024 * 1024,
            request_bytes_max: 1024 * 1024,
            retry: Retry::default(),
            client: ClientConfig::default(),
        }
    }
}

impl Default for Retry {
    fn default() -> Self {
        Self { attempts_max: 10, pause_min: Duration::from_millis(50), pause_max: Duration::from_secs(5) }
    }
}

impl Retry {
    /// Returns the pause after this number of consecutive failures.
    pub(super) fn pause(&self, failures: u32) -> Duration {
        verbatim_net::backoff::pause(failures, self.pause_min, self.pause_max)
    }
}
