//! Decides which errors of requests are temporary, and which ones stop a partition.

use verbatim_client::cluster::{ClusterError, Partition};
use verbatim_client::exact_producer::ExactError;
use verbatim_client::fetch::Stop;
use verbatim_net::client::ClientError;
use verbatim_protocol::error::ErrorCode;

use super::{FatalError, PartitionError, RetriableError, Side};
use crate::mirror::state::State;

/// The error with which Kafka's brokers answer unexpected failures, for example while they shut down.
const UNEXPECTED: i16 = ErrorCode::UnknownServerError.number();
const UNAUTHORIZED: [ErrorCode; 2] =
    [ErrorCode::TopicAuthorizationFailed, ErrorCode::ClusterAuthorizationFailed];

impl PartitionError {
    /// Classifies a failed single fetch.
    pub(in crate::mirror) fn of_stop(side: Side, partition: &Partition, stop: Stop) -> Self {
        match stop {
            Stop::Failed(error) => Self::of_cluster(side, &error),
            stop => Self::Realign(format!("{partition} has changed while it was read: {stop:?}")),
        }
    }

    /// Classifies a failed request to the source.
    pub(in crate::mirror) fn of_source(error: ClusterError) -> Self {
        Self::of_cluster(Side::Source, &error)
    }

    /// Classifies a failed request.
    pub(in crate::mirror) fn of_cluster(side: Side, error: &ClusterError) -> Self {
        let who = match side {
            Side::Source => "source",
            Side::Target => "target",
        };
        let said = format!("{who}: {}", error.cause());
        match (error, side) {
            // A certificate, user or permission can be renewed while the mirror runs, so do not end it.
            (ClusterError::Denied(ClientError::Denied { problem, remedy }), _) => {
                Self::Retriable(RetriableError {
                    remedy: Some(remedy.clone()),
                    ..format!("{who}: {problem}").into()
                })
            }
            (ClusterError::Refused { .. }, _) if let Some(remedy) = error.remedy() => {
                Self::Retriable(RetriableError {
                    remedy: Some(remedy.to_owned()),
                    is_denied: true,
                    ..said.into()
                })
            }
            _ if error.is_stall() => Self::Retriable(RetriableError { is_stall: true, ..said.into() }),
            (ClusterError::Refused { .. }, _) if error.is_temporary() => Self::Retriable(said.into()),
            (
                ClusterError::Refused { code: UNEXPECTED, .. }
                | ClusterError::Denied(_)
                | ClusterError::Unavailable { .. },
                _,
            )
            | (ClusterError::Unknown(_), Side::Source) => Self::Retriable(said.into()),
            (ClusterError::Unknown(_), Side::Target) => Self::Fatal(FatalError::no_copy(said)),
            _ => Self::Fatal(FatalError::failed(said)),
        }
    }
}

impl From<ExactError> for PartitionError {
    /// Classifies a failed write.
    fn from(error: ExactError) -> Self {
        let said = error.to_string();
        match error {
            ExactError::Unavailable { .. }
            | ExactError::Ended
            | ExactError::Refused { code: UNEXPECTED, .. } => {
                Self::Retriable(format!("target: {said}").into())
            }
            ExactError::Realign { .. } | ExactError::Fenced { .. } => {
                Self::Realign(format!("target: {said}"))
            }
            ExactError::Diverged { offset, .. } => {
                Self::Fatal(FatalError { differs_at: Some(offset), ..FatalError::new(State::Diverged, said) })
            }
            ExactError::SourceTopicIdMismatch { .. } => {
                Self::Fatal(FatalError::new(State::SourceRecreated, said))
            }
            ExactError::UnknownPartition { .. } | ExactError::NotExact { .. } => {
                Self::Fatal(FatalError::no_copy(said))
            }
            ExactError::PolicyViolation { .. } => Self::Fatal(FatalError::policy(said)),
            ExactError::TooLarge { .. } => Self::Fatal(FatalError::too_large(said)),
            // A permission may be granted while the mirror runs.
            ExactError::Refused { code, .. } if UNAUTHORIZED.iter().any(|known| known.number() == code) => {
                Self::Fatal(FatalError { may_heal: true, ..FatalError::failed(said) })
            }
            ExactError::InvalidRecord { .. }
            | ExactError::InvalidWrite { .. }
            | ExactError::Refused { .. } => Self::Fatal(FatalError::failed(said)),
        }
    }
}
