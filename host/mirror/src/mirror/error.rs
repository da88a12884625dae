//! The errors that end a mirror.

use verbatim_client::cluster::ClusterError;
use verbatim_net::client::ClientError;

use crate::identity::SameClusterEvidence;

/// An error that prevents all mirroring.
#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    /// The source did not answer the first request.
    #[error("source: {}", .0.explained())]
    Source(ClusterError),
    /// The target did not answer the first request.
    #[error("target: {}", .0.explained())]
    Target(ClusterError),
    /// No topic matches, and the mirror is not configured to wait for one.
    #[error(
        "no topic of the source matches {patterns}; a pattern must match the whole name, as `orders.*` does"
    )]
    NoTopic {
        /// The patterns of the requested topics.
        patterns: String,
    },
    /// Source and target are the same cluster, so copies would be copied repeatedly.
    #[error(
        "source and target are the same cluster: topic {topic} has the same id at both; mirror into \
         another cluster"
    )]
    SameCluster {
        /// A topic that has the same id at both.
        topic: String,
    },
    /// ACLs, users or quotas cannot be read or changed.
    #[error("{option}: {reason}")]
    Security {
        /// The option that requests them, such as `--acls`.
        option: &'static str,
        /// The cause and the remedy.
        reason: String,
    },
    /// The mirror's task ended early, together with its runtime.
    #[error("the mirror's task has ended: {0}")]
    Ended(String),
}

impl MirrorError {
    /// Describes a target that is the source.
    pub(super) fn same(same: SameClusterEvidence) -> Self {
        match same {
            SameClusterEvidence::Topic(topic) => Self::SameCluster { topic },
            SameClusterEvidence::Cluster(fact) => Self::refused(
                format!("source and target are the same cluster: {fact}"),
                "mirror into another cluster, and let each broker advertise an address of its own",
            ),
        }
    }

    /// Describes a target whose cluster id has changed.
    pub(super) fn replaced(before: &str, now: &str) -> Self {
        Self::refused(
            format!("it was replaced by another host: its cluster id was {before}, and is now {now}"),
            "if this is intended, start the mirror again, which fills the new host",
        )
    }

    fn refused(problem: String, remedy: &str) -> Self {
        Self::Target(ClusterError::Denied(ClientError::Denied { problem, remedy: remedy.to_owned() }))
    }
}
