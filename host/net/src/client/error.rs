//! The errors between a client and a broker.

use std::time::Duration;

use verbatim_protocol::api::{ApiKey, EncodeError};
use verbatim_protocol::error::describe;
use verbatim_protocol::response::ResponseError;

/// The reason why a request to a broker failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The connection could not be opened, or its login has failed for a reason that can pass.
    #[error("connecting failed: {0}")]
    Connect(std::io::Error),
    /// The security settings of both sides do not match, or the broker refuses the client. A retry does not
    /// help without a change of the configuration.
    #[error("{problem}: {remedy}")]
    Denied {
        /// The problem, including the address.
        problem: String,
        /// The remedy.
        remedy: String,
    },
    /// Connecting or waiting for a response timed out.
    #[error("no {} within {waited:?}", .what.replace("answer", "response"))]
    Timeout {
        /// The missing event.
        what: &'static str,
        /// The timeout.
        waited: Duration,
    },
    /// The connection is closed.
    #[error("connection closed: {reason}")]
    Closed {
        /// The reason, as far as it is known.
        reason: String,
    },
    /// The request does not fit its version.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// The response is malformed.
    #[error(transparent)]
    Response(#[from] ResponseError),
    /// The broker answered ApiVersions with an error.
    #[error("ApiVersions answered {}", describe(*.code))]
    Refused {
        /// The error code.
        code: i16,
    },
    /// Broker and client support no common version of the API.
    #[error("no common version of {}: asked for {asked_min} to {asked_max}, broker has {broker}", .key.name())]
    NoVersion {
        /// The API.
        key: ApiKey,
        /// The lowest requested version.
        asked_min: i16,
        /// The highest requested version.
        asked_max: i16,
        /// The versions that the broker supports.
        broker: String,
    },
}

impl Clone for ClientError {
    fn clone(&self) -> Self {
        match self {
            Self::Connect(error) => Self::Connect(std::io::Error::new(error.kind(), error.to_string())),
            Self::Denied { problem, remedy } => {
                Self::Denied { problem: problem.clone(), remedy: remedy.clone() }
            }
            Self::Timeout { what, waited } => Self::Timeout { what, waited: *waited },
            Self::Closed { reason } => Self::Closed { reason: reason.clone() },
            Self::Encode(error) => Self::Encode(error.clone()),
            Self::Response(error) => Self::Response(error.clone()),
            Self::Refused { code } => Self::Refused { code: *code },
            Self::NoVersion { key, asked_min, asked_max, broker } => Self::NoVersion {
                key: *key,
                asked_min: *asked_min,
                asked_max: *asked_max,
                broker: broker.clone(),
            },
        }
    }
}
