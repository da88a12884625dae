//! Tries each method for gaps on a scratch partition, with the requests of a real copy.

use std::time::Duration;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, Partition};
use verbatim_net::backoff;
use verbatim_protocol::error::{ErrorCode, describe};

use super::rebatch::Append;
use super::replicas;
use super::writer::{POLICY_DELAY, failed, now};
use crate::direct::batcher::{Failure, PartitionLeader, Request};
use crate::direct::chains;
use crate::direct::gap_method::{self, FORBIDDEN, GapMethod, MethodRefusal};
use crate::mirror::audit::unreadable;
use crate::mirror::gap_scan::EXCLUDE;
use crate::mirror::partition_error::{FatalError, PartitionError};
use crate::mirror::target::{DirectTarget, of_target};

/// The time within which all brokers know a new topic, and the pause between two attempts.
const PATIENCE: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(100);
const CHAIN_DOUBT: Duration = Duration::from_secs(1);
const START_FILLERS: u64 = 100;
/// The errors for batches that a target does not store.
const UNWANTED: [ErrorCode; 3] =
    [ErrorCode::UnsupportedCompressionType, ErrorCode::InvalidRecord, ErrorCode::UnsupportedForMessageFormat];

/// The result of a probe, or the reason why the target does not allow its method.
type Probed<T, E = String> = Result<Result<T, E>, PartitionError>;

impl DirectTarget {
    /// Uses up one offset without a record, and returns the fastest method for this.
    pub(in crate::mirror) fn probe_marks<'a>(
        &'a self,
        scratch: &'a Partition,
    ) -> BoxFuture<'a, Probed<GapMethod, MethodRefusal>> {
        let clients = self.clients();
        Box::pin(repeat(Duration::ZERO, move || async move {
            gap_method::probe_at(clients, Some(scratch)).await.map_err(of_target)
        }))
    }

    /// Writes a chain, and one that the target must end. A failure may also be that of a connection, so it is repeated.
    pub(in crate::mirror) fn probe_chains<'a>(&'a self, scratch: &'a Partition) -> BoxFuture<'a, Probed<()>> {
        let clients = self.clients();
        Box::pin(repeat(CHAIN_DOUBT, move || async move {
            chains::probe(clients, Some(scratch)).await.map_err(of_target)
        }))
    }

    /// Raises the log start offset with fillers.
    pub(in crate::mirror) fn probe_start<'a>(&'a self, scratch: &'a Partition) -> BoxFuture<'a, Probed<()>> {
        Box::pin(async move {
            let fillers = Append::before_start(START_FILLERS, usize::MAX, now()).map_err(unreadable)?;
            let end = self.write_fillers(scratch, &fillers).await?;
            let deleted = repeat(POLICY_DELAY, || async {
                let leader = self.lead(scratch).await?;
                judge("DeleteRecords", self.batcher.send(&leader, Request::Delete(end), None).await)
            });
            if let Err(reason) = deleted.await? {
                return Ok(Err(reason));
            }
            // A copy would not fall back to markers, and its fillers would remain.
            repeat(POLICY_DELAY, || self.check_start(scratch, end))
                .await?
                .map(Ok)
                .map_err(|reason| PartitionError::failed(reason, EXCLUDE))
        })
    }

    /// Writes a filler of a gap, and reads it at each replica, as a copy does until the cleaner has run.
    pub(in crate::mirror) fn probe_fillers<'a>(
        &'a self,
        scratch: &'a Partition,
    ) -> BoxFuture<'a, Probed<()>> {
        Box::pin(async move {
            let filler = Append::filler(b"probe", now()).map_err(unreadable)?;
            let end = self.write_fillers(scratch, &filler).await?;
            repeat(PATIENCE, || self.read_replicas(scratch, end.saturating_sub(1))).await
        })
    }

    /// Appends fillers, and returns the end after them. A copy has no other method for a target that refuses only these.
    async fn write_fillers(&self, scratch: &Partition, fillers: &Append) -> Result<i64, PartitionError> {
        let written = repeat(Duration::ZERO, || async {
            let producer = self.coordinators.new_producer().await.map_err(of_target)?;
            let leader = self.lead(scratch).await?;
            let batch = fillers.by(producer, 0, 0).map_err(unreadable)?;
            match judge("Produce", self.batcher.send(&leader, Request::Append(batch), None).await)? {
                Ok(_) => self.batcher.send(&leader, Request::End, None).await.map(Ok).map_err(failed),
                refused => Ok(refused),
            }
        });
        written.await?.map_err(|reason| {
            PartitionError::Fatal(FatalError {
                remedy: "Let the target accept batches with zstd and records without a value, or exclude the topics that need fillers (--exclude).",
                ..FatalError::failed(format!("the target refuses fillers: {reason}"))
            })
        })
    }

    async fn check_start(&self, scratch: &Partition, expected: i64) -> Probed<()> {
        let start =
            self.batcher.send(&self.lead(scratch).await?, Request::Start, None).await.map_err(failed)?;
        Ok((start == expected).then_some(()).ok_or_else(|| {
            "the target accepts DeleteRecords, but keeps the fillers before the log start".to_owned()
        }))
    }

    async fn read_replicas(&self, scratch: &Partition, offset: i64) -> Probed<()> {
        let target = &self.claims.cluster;
        let topic_id = self.lead(scratch).await?.topic_id;
        for replica in replicas::of(target, scratch).await? {
            let node = replica.node;
            if replica.is_in_sync
                && let Err(code) =
                    replicas::fetch(target, node, scratch, topic_id, offset).await.map_err(of_target)?
            {
                let cause = if code == 0 { "no records".to_owned() } else { describe(code) };
                return Ok(Err(format!(
                    "broker {node} does not show whether its replica has fillers (Fetch: {cause})"
                )));
            }
        }
        Ok(Ok(()))
    }

    async fn lead(&self, scratch: &Partition) -> Result<PartitionLeader, PartitionError> {
        self.batcher.lead(scratch, true).await.map_err(of_target)
    }
}

/// Repeats an attempt after temporary errors, and after refusals until they have lasted for `doubt`.
async fn repeat<T, E, A: Future<Output = Probed<T, E>>>(
    doubt: Duration,
    attempt: impl Fn() -> A,
) -> Probed<T, E> {
    let is_repeated = |result: &Probed<T, E>, waited| match result {
        Ok(Err(_)) => waited < doubt,
        Err(PartitionError::Retriable(_)) => waited < PATIENCE,
        _ => false,
    };
    backoff::repeat(PAUSE, attempt, is_repeated).await
}

/// Separates the refusals of a request from failures that say nothing about the target.
fn judge(what: &str, result: Result<i64, Failure>) -> Probed<i64> {
    let is_refusal = |failure: &Failure| match failure {
        Failure::Refused { code, .. } => {
            FORBIDDEN.contains(code) || UNWANTED.iter().any(|one| one.number() == *code)
        }
        other => matches!(other, Failure::NotSent(ClusterError::Unsupported(_))),
    };
    match result {
        Err(failure) if is_refusal(&failure) => Ok(Err(format!("{what}: {failure}"))),
        result => result.map(Ok).map_err(failed),
    }
}
