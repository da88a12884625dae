//! Classifies the errors of requests and decides whether to retry.

use verbatim_net::backoff;
use verbatim_net::client::ClientError;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::error::describe;

use super::types::{ClusterConfig, ClusterError, is_passing};

/// The number of responses after which a topic or partition is considered missing. A broker that has just
/// started reports everything as missing.
const UNKNOWN_LOOKS: u32 = 4;

/// The failure of one attempt.
#[derive(Debug)]
pub(crate) enum Fault {
    /// A retriable error, as a text.
    Passing(String),
    /// The cluster reports that this topic or partition does not exist.
    Unknown(String),
    /// An error that is not retriable.
    Final(ClusterError),
}

impl Fault {
    /// Creates the fault for an error code.
    pub(crate) fn of_code(what: &str, code: i16) -> Self {
        if matches!(
            ErrorCode::from_number(code),
            Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
        ) {
            return Self::Unknown(format!("{what}: {}", describe(code)));
        }
        if is_passing(code) {
            return Self::Passing(describe(code));
        }
        Self::Final(ClusterError::Refused { what: what.to_owned(), code })
    }
}

impl From<ClientError> for Fault {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Connect(_) | ClientError::Timeout { .. } | ClientError::Closed { .. } => {
                Self::Passing(error.to_string())
            }
            ClientError::Denied { .. } => Self::Final(ClusterError::Denied(error)),
            ClientError::Refused { code } if is_passing(code) => Self::Passing(error.to_string()),
            ClientError::Encode(_)
            | ClientError::Response(_)
            | ClientError::Refused { .. }
            | ClientError::NoVersion { .. } => Self::Final(ClusterError::Unsupported(error)),
        }
    }
}

/// The attempts of one request.
#[derive(Debug)]
pub(crate) struct RetryState<'a> {
    config: &'a ClusterConfig,
    what: String,
    failures: u32,
    unknown: u32,
}

impl<'a> RetryState<'a> {
    pub(crate) fn new(config: &'a ClusterConfig, what: String) -> Self {
        Self { config, what, failures: 0, unknown: 0 }
    }

    /// Returns true if no attempt has failed yet, so that the known leader can be used.
    pub(crate) fn is_first(&self) -> bool {
        self.failures == 0
    }

    /// Records a failure, and pauses if the request is to be repeated.
    ///
    /// # Errors
    /// The final error of the request.
    pub(crate) async fn failed(&mut self, fault: Fault) -> Result<(), ClusterError> {
        self.failures = self.failures.saturating_add(1);
        match fault {
            Fault::Final(error) => return Err(error),
            Fault::Unknown(what) => {
                self.unknown = self.unknown.saturating_add(1);
                if self.unknown >= UNKNOWN_LOOKS.min(self.config.attempts_max) {
                    return Err(ClusterError::Unknown(what));
                }
            }
            Fault::Passing(last) => {
                self.unknown = 0;
                if self.failures >= self.config.attempts_max {
                    let what = self.what.clone();
                    let attempts = self.failures;
                    return Err(ClusterError::Unavailable { what, attempts, last });
                }
            }
        }
        tokio::time::sleep(backoff::pause(self.failures, self.config.pause_min, self.config.pause_max)).await;
        Ok(())
    }
}
