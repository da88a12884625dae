//! The events that a server reports to its service for metrics.

use std::sync::Arc;

use verbatim_protocol::api::ApiKey;

use super::account::Budget;
use super::limiter;

/// An event of a server. Reported synchronously, so the service should only count it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// A connection was accepted.
    Opened,
    /// An accepted connection was closed.
    Closed,
    /// A connection was refused, or replaced before its first request.
    Refused(RefusedBy),
    /// A whole request was received, with a supported API and version.
    Received {
        /// The API.
        key: ApiKey,
        /// Size of its frame in bytes, including the length.
        bytes: usize,
    },
    /// A whole response was sent.
    Sent {
        /// The API.
        key: ApiKey,
        /// Size of its frame in bytes, including the length.
        bytes: usize,
    },
}

/// The limit that caused the refusal of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusedBy {
    /// [`super::Config::connections_max`].
    All,
    /// [`super::Config::connections_per_ip_max`].
    FromAddress,
    /// The connection had not sent a request yet or was idle, and was replaced by another one.
    GaveWay,
}

impl From<&limiter::Refused> for RefusedBy {
    fn from(refused: &limiter::Refused) -> Self {
        match refused {
            limiter::Refused::All(_) => Self::All,
            limiter::Refused::FromAddress(_) => Self::FromAddress,
        }
    }
}

/// Reports the used part of [`super::Config::in_flight_bytes_max`].
#[derive(Debug, Clone)]
pub struct InFlight {
    pub(super) budget: Arc<Budget>,
    pub(super) all: usize,
}

impl InFlight {
    /// Returns the current number of bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.all.saturating_sub(self.budget.left())
    }
}
