//! Verifies that the source still contains the copied batches.
//!
//! Leader epochs do not show this if a source was restored from a backup with its metadata: it then assigns
//! the same epochs again, to other records. Therefore batches are compared before the first write after an
//! alignment, and whenever a response may come from another process than the previous one (`fetch/incarnation.rs` in
//! `host/client`).
//!
//! Two such histories of a topic are the same up to the backup, and differ after it. However, single batches
//! may still be equal, for example heartbeats with a fixed timestamp, even several in a row. Three ranges are
//! compared:
//!
//! 1. the start of the last batch's leader epoch. Each start of a cluster begins a leader epoch, so the
//!    histories diverge there if the cluster was started once since the backup. If the epoch begins elsewhere
//!    on one side, the batches differ;
//! 2. the last [`TAIL`] offsets, as far as they fit into [`WINDOW_BYTES`];
//! 3. the last batch.
//!
//! This takes one request per range and side, or fewer if ranges overlap, and one or two requests to
//! determine the ranges. For a complete comparison, use `verbatim verify`.

use bytes::Bytes;
use verbatim_batch::frames;
use verbatim_protocol::tag::EpochEntry;

use super::partition_error::{FatalError, PartitionError, Side};
use super::peek::batches_from;
use super::target::TopicSync;
use super::task::Task;
use super::topic::Topic;
use crate::verify::{Difference, certain_difference};

/// Number of offsets below the end that are compared at once. They may be several small batches, or one with
/// many records.
const TAIL: i64 = 64;
/// Maximum number of bytes to read per side and range. The first batch is always returned whole.
const WINDOW_BYTES: usize = 16 * 1024;

/// The offsets that both the copy and its source may contain.
#[derive(Debug, Clone, Copy)]
pub(super) struct Copied {
    /// The larger one of the two log start offsets.
    pub(super) start: i64,
    /// The copy's end.
    pub(super) end: i64,
    /// The leader epoch just below the end, with its start.
    pub(super) last: Option<EpochEntry>,
}

/// Compares both sides near the copy's end.
///
/// # Errors
/// A halt if there is a difference that neither compaction nor, if the copy's topic allows rewriting, a
/// module can explain.
pub(super) async fn compare(task: &Task, copied: Copied) -> Result<(), PartitionError> {
    let mut compared = copied.start;
    for place in places(task, copied).await? {
        if (compared..copied.end).contains(&place) {
            compared = compare_from(task, place).await?;
        }
    }
    Ok(())
}

/// Returns the starts of the ranges to compare in ascending order.
async fn places(task: &Task, Copied { start, end, last }: Copied) -> Result<[i64; 3], PartitionError> {
    let tail = end.saturating_sub(TAIL).max(start);
    let mut begun = last.map_or(tail, |last| last.start.clamp(start, tail));
    if begun < tail {
        // Do not fetch data from remote storage for this comparison.
        let local = task.context.source.local_start(&task.partition).await;
        let local = local.map_err(PartitionError::of_source)?;
        begun = begun.max(local).min(tail);
    }
    Ok([begun, tail, end.saturating_sub(1)])
}

/// Compares the batches of both sides from an offset on. Returns the offset up to which they were compared,
/// which is the end of the shorter side.
pub(super) async fn compare_from(task: &Task, place: i64) -> Result<i64, PartitionError> {
    let context = &task.context;
    let ours = batches_from(Side::Target, &context.target, &task.copy, place, WINDOW_BYTES).await?;
    let theirs = batches_from(Side::Source, &context.source, &task.partition, place, WINDOW_BYTES).await?;
    match difference(&context.topic_sync(), &task.topic, &theirs, &ours).await? {
        Some(difference) => Err(PartitionError::Fatal(FatalError::differs(&difference))),
        None => Ok(end_of(&ours).min(end_of(&theirs))),
    }
}

/// Returns a difference between batches of source and copy that neither compaction nor a permitted module can explain.
pub(super) async fn difference(
    topic_sync: &TopicSync<'_>,
    topic: &Topic,
    theirs: &Bytes,
    ours: &Bytes,
) -> Result<Option<Difference>, PartitionError> {
    match certain_difference(theirs, ours, false) {
        Some(_) if topic_sync.may_rewrite(topic).await? => Ok(certain_difference(theirs, ours, true)),
        difference => Ok(difference),
    }
}

fn end_of(batches: &[u8]) -> i64 {
    let last = frames(batches).last().and_then(|frame| frame.header());
    last.and_then(|header| header.next_offset()).unwrap_or(i64::MAX)
}
