//! The errors that prevent a verification.

use std::path::PathBuf;

use verbatim_client::cluster::{Cluster, ClusterError};

use crate::identity::Side;

/// The reason why a verification is not possible, as opposed to its findings.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// An option is invalid, or two options exclude each other.
    #[error("{0}")]
    Options(String),
    /// A cluster does not answer.
    #[error("the {side} at {address} {}: {}", if .error.is_temporary() { "does not answer" } else { "cannot be used" }, .error.explained())]
    Cluster {
        /// The side of the cluster.
        side: Side,
        /// Its bootstrap addresses.
        address: String,
        /// The error.
        error: ClusterError,
    },
    /// No topic matches on either side.
    #[error("no topic matches, topics=`{patterns}`{}", .left_out.iter().map(|why| format!("; {why}")).collect::<String>())]
    NoTopics {
        /// The patterns.
        patterns: String,
        /// Topics that were omitted, with the reason.
        left_out: Vec<String>,
    },
    /// The state file cannot be read or written.
    #[error("state file {what}, state=`{}`", .file.display())]
    State {
        /// The file.
        file: PathBuf,
        /// The problem.
        what: String,
    },
}

impl VerifyError {
    pub(super) fn cluster(side: Side, cluster: &Cluster, error: ClusterError) -> Self {
        Self::Cluster { side, address: cluster.config().bootstrap.join(","), error }
    }
}
