//! What gateways store about refused applications, and what a command leaves them for the way back.

use serde::{Deserialize, Serialize};

/// The key of the [`Invocation`]. As a use, it follows the route to the other cluster.
pub(crate) const INVOCATION: &str = "switch/used/command";

/// The part of a gateway's report about the applications that fail since their switch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureReport {
    /// The number of switches that the gateway had followed.
    pub switches: u16,
    pub failures: Vec<Failure>,
    /// The requests of these failures. Their clients may repeat them at another gateway.
    pub open: Vec<OpenRequest>,
    /// The open requests of other gateways that have since succeeded here.
    pub succeeded: Vec<OpenRequest>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub application: String,
    /// The id of the cluster at which it fails.
    pub cluster_id: String,
    pub causes: Vec<FailureCause>,
    /// The command that returns it to its other cluster.
    pub command: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FailureCause {
    /// Kafka's name of the error.
    pub error: String,
    pub reason: String,
    pub remedy: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenRequest {
    pub application: String,
    pub api: i16,
    /// Its topic or group.
    pub name: Option<String>,
    pub era: u16,
    /// The time of a refusal, which only tells it from those after a success.
    pub refused_ms: i64,
}

/// The options of the last command that has begun a switch, as far as each further one needs them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Invocation {
    /// The id of the cluster in `--source`.
    pub(crate) old_cluster: String,
    pub(crate) arguments: Vec<String>,
}

impl FailureReport {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
