//! Reads one partition for a Fetch request and checks what may be read.

pub(crate) mod find;
pub(crate) mod memory;
pub(crate) mod poll;
pub(crate) mod replica;
pub(crate) mod rest;
pub(crate) mod sessions;

use std::sync::Arc;

use bytes::Bytes;
use verbatim_batch::{Codec, frames};
use verbatim_contract::EpochAnswer;
use verbatim_log::{AbortedTransaction, ReadError, View};
use verbatim_protocol::error::ErrorCode;

use self::replica::Replica;
use crate::errors::ApiError;
use crate::partition::{Reader, not_copied};

/// The first Fetch version with support for zstd (R47).
const ZSTD_FROM: i16 = 10;

/// The maximum distance between the first and the last offset in a response to a follower.
const OFFSETS_MAX: i64 = i32::MAX as i64;

/// The first Fetch version with the epoch of the last fetched batch, whose responses can report a diverging epoch.
pub(crate) const DIVERGING_FROM: i16 = 12;

/// The first Fetch version that identifies topics by id.
pub(crate) const IDS_FROM: i16 = 13;

/// The part of a Fetch request for one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionFetch {
    /// The Fetch version.
    pub(crate) version: i16,
    /// The leader epoch that the client knows, or -1.
    pub(crate) current_epoch: i32,
    /// The first requested offset.
    pub(crate) offset: i64,
    /// The log start of a follower, or -1.
    pub(crate) start: i64,
    /// The leader epoch of the last batch that the client has fetched, or -1.
    pub(crate) last_epoch: i32,
    /// The approximate maximum size in bytes.
    pub(crate) max_bytes: usize,
    /// Whether to read only up to the last stable offset and to return aborted transactions.
    pub(crate) committed: bool,
    /// The follower that asks, if a follower does. It reads up to the log end.
    pub(crate) replica: Option<Replica>,
}

impl PartitionFetch {
    /// Returns the offset at which reading ends.
    pub(crate) fn bound(&self, view: &View) -> i64 {
        match (self.replica, self.committed) {
            (Some(_), _) => view.end,
            (None, true) => view.stable_offset,
            (None, false) => view.high_watermark,
        }
    }
}

/// The part of a Fetch response for one partition.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    /// The view of the log at the time of the read.
    pub(crate) view: Arc<View>,
    /// Whole batches.
    pub(crate) records: Bytes,
    /// The aborted transactions in the returned range, with read_committed.
    pub(crate) aborted: Option<Vec<AbortedTransaction>>,
    /// The end of the common history if the client's history diverges.
    pub(crate) diverging: Option<EpochAnswer>,
}

impl Part {
    fn empty(view: Arc<View>, ask: PartitionFetch) -> Self {
        Self { view, records: Bytes::new(), aborted: ask.committed.then(Vec::new), diverging: None }
    }
}

/// The result of the checks before a read.
#[derive(Debug)]
pub(crate) enum ReadDecision {
    /// Nothing has to be read, and this is the result.
    Done(Part),
    /// Batches below this offset may be read.
    Read(i64),
}

/// Applies the rules R32, R42a, R43, R43b and R46. During a wait, the topic may be deleted or the partition may go
/// offline.
///
/// # Errors
/// Returns 3 or 100, 56, 74, 75, 1 or 78.
pub(crate) fn rule(reader: &Reader, ask: PartitionFetch) -> Result<ReadDecision, ApiError> {
    if reader.is_deleted() {
        let code = if ask.version < IDS_FROM {
            ErrorCode::UnknownTopicOrPartition
        } else {
            ErrorCode::UnknownTopicId
        };
        return Err(ApiError::new(code, "the topic has been deleted"));
    }
    let view = reader.view();
    if let Some(reason) = &view.offline {
        return Err(ApiError::storage(format!("partition is offline: {reason}")));
    }
    reader.check_leads()?;
    reader.check_leader_epoch(&view, ask.current_epoch)?;
    if let Some(replica) = ask.replica {
        return replica::rule(reader, replica, &view, ask);
    }
    if ask.offset < view.start {
        return Err(out_of_range(&view, ask.offset));
    }
    if ask.last_epoch >= 0 && !is_in_last_epoch(reader, &view, ask) {
        let response = reader.source_epoch_end(ask.last_epoch)?;
        if response == EpochAnswer::UNDEFINED {
            return Err(out_of_range(&view, ask.offset));
        }
        if response.epoch < ask.last_epoch || response.end < ask.offset {
            return Ok(ReadDecision::Done(Part { diverging: Some(response), ..Part::empty(view, ask) }));
        }
    }
    if ask.offset > view.high_watermark {
        reader.check_high_watermark(&view)?;
        if reader.source(&view).may_reach(ask.offset) {
            return Err(not_copied(format!("offset=`{}`", ask.offset)));
        }
        return Err(out_of_range(&view, ask.offset));
    }
    let bound = ask.bound(&view);
    Ok(if ask.offset >= bound {
        ReadDecision::Done(Part::empty(view, ask))
    } else {
        ReadDecision::Read(bound)
    })
}

/// Returns true if the position lies in the last epoch of a copy that is behind. It is valid, wherever that epoch ends.
fn is_in_last_epoch(reader: &Reader, view: &View, ask: PartitionFetch) -> bool {
    let has_last_epoch =
        view.epochs.last().is_some_and(|last| last.epoch == ask.last_epoch && last.start < view.end);
    has_last_epoch && ask.offset <= view.end && reader.source(view).is_ahead_of(view)
}

/// Reads stored batches below `bound`, blocking on the disk. With `min_one`, the first batch is returned
/// whole regardless of its size.
///
/// # Errors
/// Returns 1, 56 or 76.
pub(crate) fn read(
    reader: &Reader,
    ask: PartitionFetch,
    bound: i64,
    min_one: bool,
) -> Result<Part, ApiError> {
    let fetched =
        reader.log.read(ask.offset, ask.max_bytes, bound, min_one).map_err(|error| match error {
            ReadError::OutOfRange { .. } => ApiError::new(ErrorCode::OffsetOutOfRange, error.to_string()),
            ReadError::Log(error) => {
                reader.log_unreadable(ask.offset, &error);
                ApiError::storage(error.to_string())
            }
            other => ApiError::storage(other.to_string()),
        })?;
    if let Some(diverging) = replica::overlap(ask, &fetched.bytes) {
        return Ok(Part { diverging: Some(diverging), ..Part::empty(fetched.view, ask) });
    }
    let mut end = ask.offset;
    let mut zstd = false;
    let mut bytes = fetched.bytes;
    for frame in frames(&bytes.clone()) {
        let Some(header) = frame.header() else { continue };
        // Stock followers refuse more offsets in one response.
        if ask.replica.is_some()
            && header.last_offset().is_some_and(|last| last.saturating_sub(ask.offset) > OFFSETS_MAX)
            && end > ask.offset
        {
            bytes.truncate(frame.range().start);
            break;
        }
        end = header.next_offset().unwrap_or(end);
        zstd |= header.attributes.codec() == Ok(Codec::Zstd);
    }
    if zstd && ask.version < ZSTD_FROM {
        let text = format!(
            "the data is compressed with zstd, which needs Fetch v{ZSTD_FROM}, version=`{}`",
            ask.version
        );
        return Err(ApiError::new(ErrorCode::UnsupportedCompressionType, text));
    }
    let aborted = ask.committed.then(|| reader.log.aborted(ask.offset, end));
    Ok(Part { view: fetched.view, records: bytes, aborted, diverging: None })
}

fn out_of_range(view: &View, offset: i64) -> ApiError {
    let text = format!("offset must be {} to {}, offset=`{offset}`", view.start, view.high_watermark);
    ApiError::new(ErrorCode::OffsetOutOfRange, text)
}
