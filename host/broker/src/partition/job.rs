//! The produce requests that an append thread receives, and its responses.

use crate::catalogue::PartitionId;
use crate::errors::ApiError;
use std::time::Instant;
use tokio::sync::oneshot;
use verbatim_contract::EpochEntry;
use verbatim_contract::Request;
use verbatim_engine::Incoming;
use verbatim_engine::RefusedRecord;
use verbatim_engine::registry::Awaited;
use verbatim_protocol::tag::AnswerTag;

/// A request for one partition. Its batches have been split and checksummed.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(crate) id: PartitionId,
    pub(crate) request: Request,
    /// Names the producer if the topic has a watched module.
    pub(crate) client: String,
    pub(crate) entries: Vec<EpochEntry>,
    pub(crate) batches: Vec<Incoming>,
    pub(crate) response: oneshot::Sender<Outcome>,
    /// The time limit for replication with acks=all.
    pub(crate) until: Instant,
}

/// The result of a request.
#[derive(Clone, Debug)]
pub(crate) struct Outcome {
    pub(crate) result: Result<Done, Refused>,
    /// The position of the partition, if the request had a tag.
    pub(crate) tag: Option<AnswerTag>,
    /// Whether the module or the disk failed. The client is throttled then.
    pub(crate) failed: bool,
}

impl Outcome {
    /// Creates a refusal without the position of the partition.
    pub(crate) fn refused(error: ApiError) -> Self {
        Self {
            result: Err(Refused { error, batch: None, records: Vec::new(), awaited: None }),
            tag: None,
            failed: false,
        }
    }

    /// Returns true if the request succeeded.
    pub(crate) fn is_done(&self) -> bool {
        self.result.is_ok()
    }
}

/// A request that was applied now or earlier.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Done {
    /// The offset of the first batch, or -1 without batches.
    pub(crate) base_offset: i64,
    /// The broker's timestamp if the topic uses it, otherwise -1.
    pub(crate) log_append_time: i64,
    /// Log start offset.
    pub(crate) start: i64,
}

/// A refused request.
#[derive(Clone, Debug)]
pub(crate) struct Refused {
    /// Error code and message.
    pub(crate) error: ApiError,
    /// The index of the invalid batch.
    pub(crate) batch: Option<u32>,
    /// The records of this batch that a rule has refused.
    pub(crate) records: Vec<RefusedRecord>,
    /// The schema with which the request can be judged again.
    pub(crate) awaited: Option<Box<Awaited>>,
}

/// A response that waits until all in-sync replicas have the data (acks=all).
pub(crate) struct Waiting {
    /// The offset that the high watermark must reach.
    pub(super) end: i64,
    pub(super) since: Instant,
    /// The time limit of the request.
    pub(super) until: Instant,
    pub(super) outcome: Outcome,
    pub(super) response: oneshot::Sender<Outcome>,
}

impl Waiting {
    pub(super) fn refuse(self, error: ApiError) {
        // The connection may be closed.
        let _ = self.response.send(Outcome { tag: self.outcome.tag, ..Outcome::refused(error) });
    }
}

/// A response that waits for the flush.
pub(crate) struct Pending {
    pub(crate) id: PartitionId,
    pub(crate) outcome: Outcome,
    pub(crate) response: oneshot::Sender<Outcome>,
    /// The offset that all in-sync replicas must have before the response, with acks=all.
    pub(crate) end: Option<i64>,
    /// The time limit for this.
    pub(crate) until: Instant,
}
