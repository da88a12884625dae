//! Fetches of followers in a cluster.
//!
//! Followers read up to the log end and report their position with each fetch. A follower whose log differs gets the point
//! at which the histories diverge. The rules are those of [`verbatim_metadata::rules`].

use std::sync::Arc;
use std::time::Instant;

use verbatim_batch::frames;
use verbatim_contract::EpochAnswer;
use verbatim_log::View;
use verbatim_metadata::rules::{self, EpochEnd};
use verbatim_protocol::error::ErrorCode;

use super::{DIVERGING_FROM, Part, PartitionFetch, ReadDecision};
use crate::errors::ApiError;
use crate::partition::segments::{Oversize, too_large};
use crate::partition::{Fetched, Leadership, Reader};

/// A follower that fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Replica {
    /// Its node id.
    pub(crate) node: i32,
    /// The number of its registration.
    pub(crate) broker_epoch: i64,
}

/// Checks a fetch of a follower.
///
/// # Errors
/// Returns 6 if the node is not a replica, and 1 if the offset is outside the log.
pub(super) fn rule(
    reader: &Reader,
    replica: Replica,
    view: &Arc<View>,
    ask: PartitionFetch,
) -> Result<ReadDecision, ApiError> {
    leadership(reader, replica)?;
    let is_unknown = ask.offset > view.end && ask.last_epoch < 0 && !must_restart(view, ask);
    if ask.offset < view.start || is_unknown {
        return Err(super::out_of_range(view, ask.offset));
    }
    let empty = Part::empty(Arc::clone(view), ask);
    if let Some(diverging) = diverging(view, ask) {
        return Ok(ReadDecision::Done(Part { diverging: Some(diverging), ..empty }));
    }
    Ok(if ask.offset >= view.end { ReadDecision::Done(empty) } else { ReadDecision::Read(view.end) })
}

/// Performs [`super::read`] for a follower that can append `segment_bytes` at once. While this size is unknown, it gets single batches.
///
/// # Errors
/// Also returns 18 if the next batch is larger. A stock follower logs this and tries again.
pub(super) fn read(
    reader: &Reader,
    replica: Replica,
    segment_bytes: Option<usize>,
    ask: PartitionFetch,
    bound: i64,
    min_one: bool,
) -> Result<Part, ApiError> {
    let Some(limit) = segment_bytes else {
        return super::read(
            reader,
            PartitionFetch { max_bytes: 0, ..ask },
            bound,
            min_one || ask.max_bytes > 0,
        );
    };
    let part =
        super::read(reader, PartitionFetch { max_bytes: ask.max_bytes.min(limit), ..ask }, bound, min_one)?;
    match part.records.len() {
        bytes if bytes > limit => {
            Err(too_large(reader, ErrorCode::RecordListTooLarge, replica.node, Oversize { bytes, limit }))
        }
        _ => Ok(part),
    }
}

/// Returns the point at which a follower's log diverges from this one.
fn diverging(view: &View, ask: PartitionFetch) -> Option<EpochAnswer> {
    if ask.last_epoch < 0 {
        // A follower without epochs truncates to the end in the response, whatever its epoch is.
        return must_restart(view, ask).then_some(EpochAnswer { epoch: 0, end: view.start });
    }
    // Epochs without data may begin behind the last batch.
    let before = Some(view.epochs.before(ask.offset.min(view.batches_end))).filter(|epoch| *epoch >= 0);
    let found = rules::diverging_end(&ask.offset, ask.last_epoch, before, |epoch| epoch_end(view, epoch))?;
    Some(EpochAnswer { epoch: found.epoch, end: found.end })
}

fn must_restart(view: &View, ask: PartitionFetch) -> bool {
    let last = Some(ask.last_epoch).filter(|last| *last >= 0);
    ask.version >= DIVERGING_FROM && rules::must_restart(&ask.offset, last, &view.start)
}

/// Returns the end to which a follower must truncate its log if it cannot append these batches, because the first one overlaps it.
pub(super) fn overlap(ask: PartitionFetch, records: &[u8]) -> Option<EpochAnswer> {
    ask.replica.filter(|_| ask.version >= DIVERGING_FROM)?;
    let base = frames(records).next()?.header()?.base_offset;
    let response = EpochAnswer { epoch: ask.last_epoch.max(0), end: base };
    (!rules::may_send(&base, &ask.offset, &ask.start)).then_some(response)
}

/// Returns the largest epoch with data that is not above `epoch`, and where it ends. If all epochs are above it, returns the
/// start of the first one, as Kafka does.
fn epoch_end(view: &View, epoch: i32) -> EpochEnd<i32, i64> {
    let entries = view.epochs.entries();
    let last = view.batches_end;
    let ends = entries.iter().skip(1).map(|next| next.start.min(last)).chain([last]);
    let mut known = entries.iter().zip(ends).filter(|(entry, end)| entry.start < *end);
    match known.clone().take_while(|(entry, _)| entry.epoch <= epoch).last() {
        Some((entry, end)) => EpochEnd { epoch: entry.epoch, end },
        None => EpochEnd { epoch, end: known.next().map_or(last, |(first, _)| first.start) },
    }
}

fn leadership(reader: &Reader, replica: Replica) -> Result<Arc<Leadership>, ApiError> {
    let leadership = reader.leadership().filter(|leadership| leadership.has_replica(replica.node));
    leadership.ok_or_else(|| reader.not_leader())
}

/// Records the position of a follower. Returns true if the high watermark can advance.
///
/// # Errors
/// Returns 6 if this host does not lead the partition or the node is not a replica.
pub(crate) fn record(reader: &Reader, replica: Replica, ask: PartitionFetch) -> Result<bool, ApiError> {
    let leadership = leadership(reader, replica)?;
    let view = reader.view();
    reader.check_leader_epoch(&view, ask.current_epoch)?;
    leadership.set_start(replica.node, (!must_restart(&view, ask)).then_some(ask.start));
    // A fetch that diverges or lies outside the log proves nothing.
    if !(view.start..=view.end).contains(&ask.offset) || diverging(&view, ask).is_some() {
        return Ok(false);
    }
    let fetched = Fetched {
        node: replica.node,
        broker_epoch: replica.broker_epoch,
        offset: ask.offset,
        batches_end: view.batches_end,
        log_end: view.end,
    };
    Ok(leadership.fetched(fetched, Instant::now()))
}
