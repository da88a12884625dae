//! The parameters and results of calls.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use tokio::sync::oneshot;
use verbatim_contract::SourcePosition;
use verbatim_protocol::tag::EpochEntry;

use super::ExactError;

/// A partition to write to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The topic's name. It must exist and have `produce.at.offset=true`.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The id of the source topic; all zero if unknown.
    pub source_topic_id: [u8; 16],
}

impl Target {
    /// Creates a target without the id of its source topic.
    pub fn new(topic: impl Into<String>, partition: i32) -> Self {
        Self { topic: topic.into(), partition, source_topic_id: [0; 16] }
    }
}

/// Batches of the source with their epochs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// The end of the previous write, or the offset at which the partition was resumed. If the first batch
    /// begins above `from`, the gap remains empty. This value ensures that a lost write is not mistaken for a
    /// gap.
    pub from: i64,
    /// Whole, unchanged batches of format v2, one after another. May be empty.
    pub batches: Bytes,
    /// The source's leader epochs that begin at `from` or above, in ascending order. Epochs that begin with
    /// one of the batches can be omitted.
    pub entries: Vec<EpochEntry>,
    /// The end after the write, if it is beyond the last batch.
    pub end_to: Option<i64>,
    /// The source's position at the time of the call. Consumers of the copy see it as the partition's own one.
    pub source: SourcePosition,
}

/// A truncation of the copy after a truncation of the source (R31).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Truncate {
    /// The end of the previous write.
    pub from: i64,
    /// The end after the truncation, at a batch boundary of the copy.
    pub to: i64,
    /// The source's leader epoch at `to` - 1; -1 if there is no data.
    pub epoch_before: i32,
    /// The source's position. Its epoch must be above the latest truncated one.
    pub source: SourcePosition,
}

/// A call of the partition's handle.
#[derive(Debug)]
pub(super) enum Call {
    Write(Write),
    Truncate(Truncate),
    /// An update of the source's position without data.
    Source(SourcePosition),
}

/// An acknowledged call. Its durability depends on the host's flush policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Written {
    /// The partition's end after this call and all previous ones. The host may have more data by now.
    pub end: i64,
    /// The partition's current epoch at that time.
    pub shown_epoch: i32,
}

/// A future for the acknowledgement. Dropping it does not cancel the write.
#[derive(Debug)]
#[must_use = "a write has only been queued until its receipt says more"]
pub struct Receipt {
    settled: oneshot::Receiver<Result<Written, ExactError>>,
}

impl Receipt {
    pub(super) fn new(settled: oneshot::Receiver<Result<Written, ExactError>>) -> Self {
        Self { settled }
    }
}

impl Future for Receipt {
    type Output = Result<Written, ExactError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.settled).poll(context).map(|settled| settled.unwrap_or(Err(ExactError::Ended)))
    }
}
