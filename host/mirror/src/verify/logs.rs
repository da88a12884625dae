//! An interface to the logs of a partition at both clusters: their batches, and the responses about them.
//!
//! Logs change while they are compared. Each request has one response, which is valid at one moment, and two
//! responses may be valid at different moments. Code that combines responses must send the requests in a suitable
//! order, or repeat them, to find only actual differences between the logs.

use std::collections::HashMap;
use std::future::Future;

use tokio::sync::SemaphorePermit;
use uuid::Uuid;
use verbatim_client::cluster::{
    At, Cluster, ClusterError, ListedOffset, Partition, PartitionInfo, Producer, Topics,
};
use verbatim_client::exact_producer::EpochEnd;
use verbatim_protocol::tag::EpochEntry;

use super::aborted::AbortedTransaction;
use super::head::Head;
use super::report::{Both, Bounds, Difference, Range};
use crate::direct::records::Fillers;
use crate::identity::Side;
use crate::leaders::Leaders;
use crate::mutant::Mutant;

/// The reason why reading a log stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ReadError {
    /// The log start offset moved to this offset, beyond the data to be read.
    Moved(i64),
    /// The batch at this offset is damaged.
    Damaged(i64),
    /// Another error, as a text.
    Failed(String),
}

/// The batches of one side in their order.
pub(super) trait Feed: Send {
    /// Loads the next batch if there is one.
    fn load(&mut self) -> impl Future<Output = Result<(), ReadError>> + Send;
    /// Returns the next batch, or `None` at the end.
    fn head(&self) -> Option<&Head>;
    /// Skips the next batch.
    fn pass(&mut self);
    /// Returns the aborted transactions that began in the batches skipped since the last call.
    fn aborted(&mut self) -> Vec<AbortedTransaction>;
}

/// The logs of both sides.
pub(super) trait Logs: Sync {
    /// The iterator over the batches of a side.
    type Feed: Feed;
    /// Returns the batches of a side from the one that contains `range.from` up to `range.to`. No transaction
    /// is open below `stable`.
    fn open(&self, side: Side, range: Range, stable: i64) -> Self::Feed;
    /// Returns the leader with its epoch and the topic's id.
    fn leader(&self, side: Side) -> impl Future<Output = Result<PartitionInfo, ClusterError>> + Send;
    /// Sends ListOffsets.
    fn offset(
        &self,
        side: Side,
        at: At,
        read_committed: bool,
    ) -> impl Future<Output = Result<Option<ListedOffset>, ClusterError>> + Send;
    /// Returns the history of leader epochs.
    fn epochs(&self, side: Side) -> impl Future<Output = Result<Vec<EpochEntry>, ClusterError>> + Send;
    /// Sends OffsetForLeaderEpoch.
    fn epoch_end(
        &self,
        side: Side,
        epoch: i32,
    ) -> impl Future<Output = Result<EpochEnd, ClusterError>> + Send;
    /// Returns the active producers.
    fn producers(&self, side: Side) -> impl Future<Output = Result<Vec<Producer>, ClusterError>> + Send;
    /// Waits for the right to read the logs, if other partitions limit it.
    fn turn(&self) -> impl Future<Output = Option<SemaphorePermit<'_>>> + Send {
        std::future::ready(None)
    }
    /// Returns what mirrors have recorded about the target, if it is a direct copy.
    fn recorded(&self) -> impl Future<Output = Result<Recorded, ClusterError>> + Send {
        std::future::ready(Ok(Recorded::default()))
    }
}

/// The identity and the bounds of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LogStatus {
    /// Nil if the cluster does not support topic ids.
    pub(super) topic_id: Uuid,
    /// The leader epoch; -1 if the cluster does not report one.
    pub(super) leader_epoch: i32,
    pub(super) bounds: Bounds,
}

impl LogStatus {
    /// Returns the current state of a side.
    pub(super) async fn of<L: Logs>(logs: &L, side: Side) -> Result<Self, ClusterError> {
        let PartitionInfo { topic_id, leader_epoch, .. } = logs.leader(side).await?;
        Ok(Self { topic_id, leader_epoch, bounds: bounds(logs, side).await? })
    }

    /// Does the same for many partitions of a cluster, as far as their leaders answer at once.
    pub(super) async fn of_many(cluster: &Cluster, partitions: Vec<&Partition>) -> HashMap<Partition, Self> {
        let mut names = Vec::from_iter(partitions.iter().map(|one| one.topic.clone()));
        names.dedup();
        if cluster.topics(Topics::Named(&names)).await.is_err() {
            return HashMap::new();
        }
        let leaders = Leaders::of(cluster, partitions).await;
        let starts = leaders.starts().await;
        let ends = leaders.ends(false).await;
        let stable = leaders.ends(true).await;
        let ends = if Mutant::FalseTransaction.is_active() { leaders.ends(false).await } else { ends };
        let all = leaders.partitions().filter_map(|&(of, PartitionInfo { topic_id, leader_epoch, .. })| {
            let start = *starts.get(of)?;
            let end = *ends.get(of)?;
            let bounds = Bounds { start, end, last_stable_offset: end.min(*stable.get(of)?) };
            Some((of.clone(), Self { topic_id, leader_epoch, bounds }))
        });
        all.collect()
    }
}

/// Returns the current bounds of both sides. Queries the target first, so that an up-to-date copy is never
/// ahead of the source's later response.
pub(super) async fn both_bounds<L: Logs>(logs: &L) -> Result<Both<Bounds>, (Side, ClusterError)> {
    let target = bounds(logs, Side::Target).await.map_err(|error| (Side::Target, error))?;
    let source = bounds(logs, Side::Source).await.map_err(|error| (Side::Source, error))?;
    Ok(Both { source, target })
}

/// Returns the bounds of a side's log. Requests the end before the last stable offset, so that a write in between does not
/// look like an open transaction.
pub(super) async fn bounds<L: Logs>(logs: &L, side: Side) -> Result<Bounds, ClusterError> {
    let offset = |listed: Option<ListedOffset>| listed.map_or(0, |listed| listed.offset);
    let start = offset(logs.offset(side, At::Earliest, false).await?);
    let end = offset(logs.offset(side, At::Latest, false).await?);
    let stable = match logs.offset(side, At::Latest, true).await {
        Ok(stable) => Some(offset(stable)),
        Err(ClusterError::Unsupported(_)) => None,
        Err(error) => return Err(error),
    };
    let end = if Mutant::FalseTransaction.is_active() {
        offset(logs.offset(side, At::Latest, false).await?)
    } else {
        end
    };
    Ok(Bounds { start, end, last_stable_offset: stable.unwrap_or(end).min(end) })
}

/// The facts that mirrors have recorded about a partition.
#[derive(Debug, Clone, Default)]
pub(super) struct Recorded {
    pub(super) spoiled: Option<Difference>,
    pub(super) fillers: Option<Fillers>,
    pub(super) start: FilledStart,
}

/// The fillers that have led a copy to its log start offset.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct FilledStart {
    /// The offset below which the copy has no record that the source had at that time.
    pub(super) end: i64,
    pub(super) producer: i64,
    /// True while a mirror waits until they are gone for good.
    pub(super) is_pending: bool,
    /// True if they have the time of the copy, as release 0.3.0 wrote them.
    pub(super) is_young: bool,
    pub(super) is_promoted: bool,
}
