//! Stores what a follower has fetched from the partition's leader.

use bytes::Bytes;
use verbatim_batch::{Batch, HEADER_LEN, frames};
use verbatim_log::{ApplyError, Commit, Log, Placed, View};
use verbatim_metadata::rules;

use super::append::report;
use super::role::Role;
use super::worker::Worker;
use crate::catalogue::PartitionId;
use crate::errors::ApiError;

/// A position after the end of this host's log, from which it continues to fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Skipped {
    /// The next offset.
    pub(crate) offset: i64,
    /// The leader epoch of the batch before it, or -1.
    pub(crate) epoch: i32,
}

impl Skipped {
    /// Returns the position from which this host continues to fetch. Offsets without batches are not replicated, so the leader's log
    /// may end at the last batch.
    pub(crate) fn next(view: &View, skipped: Option<Self>) -> Self {
        let own = Self { offset: view.batches_end, epoch: view.epochs.before(view.batches_end) };
        skipped.filter(|skipped| skipped.offset > own.offset).unwrap_or(own)
    }

    /// Returns the last fetched epoch for a request from this position.
    pub(crate) fn named_epoch(self, is_leader_stock: bool) -> i32 {
        let last = Some(self.epoch).filter(|epoch| *epoch >= 0);
        rules::named_epoch(last, &self.offset, is_leader_stock).unwrap_or(-1)
    }
}

/// The limit of the batches that belong to a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Boundary {
    /// The lowest leader epoch under which stock brokers may have accepted batches.
    pub(crate) epoch: i32,
    /// Whether a promotion has begun. Its markers follow the source's batches directly, under such an epoch.
    pub(crate) is_sealed: bool,
}

/// The response of a leader to a fetch of this host.
#[derive(Clone, Debug)]
pub(crate) enum Replicated {
    /// Batches that continue this host's log, with the leader's high watermark and log start. Only those that belong to
    /// the copy are stored.
    Records { records: Bytes, high_watermark: i64, start: i64, boundary: Boundary },
    /// The logs differ. The leader's part of `epoch` ends at `end`, and its log begins at `start`.
    Diverging { epoch: i32, end: i64, start: i64 },
    /// The leader's log has this start, and this host's log lies outside it.
    Restart(i64),
}

impl Worker {
    /// Applies a leader's response. Has no effect if this host leads the partition in the meantime, or knows a later leader epoch.
    /// Returns the position to continue from if it is not the end of the log.
    pub(crate) fn replicate(
        &mut self,
        id: PartitionId,
        leader_epoch: i32,
        replicated: Replicated,
    ) -> Result<Option<Skipped>, ApiError> {
        let Some(partition) = self.partitions.get_mut(&id) else { return Ok(None) };
        if !matches!(partition.role(), Role::NotLeader) || !partition.observe_leader_epoch(leader_epoch) {
            return Ok(None);
        }
        let mut skipped = None;
        let stored = match replicated {
            Replicated::Records { records, high_watermark, start, boundary } => {
                let log = partition.log_mut();
                let emptied = if is_overtaken(log, &records, start) { log.clear(start) } else { Ok(()) };
                emptied.and_then(|()| store(log, &records, boundary)).and_then(|found| {
                    skipped = found;
                    if records.is_empty() && log.end() < start {
                        // The leader has deleted everything.
                        log.apply(&Commit { end: Some(start), start: Some(start), ..Commit::default() })?;
                    }
                    flush(log)?;
                    log.set_high_watermark(high_watermark);
                    let start = start.min(log.position().high_watermark);
                    if start > log.position().start { log.advance_start(start) } else { Ok(()) }
                })
            }
            Replicated::Diverging { epoch, end, start } => {
                let to = truncation(partition.log(), epoch, end);
                let topic = &partition.topic().name;
                tracing::info!(topic, partition = id.index, to, "truncating a copy like its leader");
                truncate(partition.log_mut(), to, start)
            }
            Replicated::Restart(start) => partition.log_mut().clear(start),
        };
        stored.map_err(|error| report(partition.topic(), id, &error))?;
        Ok(skipped)
    }
}

fn flush(log: &mut Log) -> Result<(), ApplyError> {
    log.flush().map_err(|source| ApplyError::Failed { cut: None, source })
}

/// Returns true if the leader has deleted all batches of this log, and its first one overlaps the last of them.
fn is_overtaken(log: &Log, records: &[u8], leader_start: i64) -> bool {
    let view = log.view();
    let first = frames(records).next().and_then(|frame| frame.header());
    view.start < view.batches_end
        && view.batches_end <= leader_start
        && first.is_some_and(|first| first.base_offset < view.batches_end)
}

/// Truncates the log. The flush records which part of it must exist at the next start.
fn truncate(log: &mut Log, to: i64, leader_start: i64) -> Result<(), ApplyError> {
    let start = log.position().start;
    // After an unclean election at the source, the leader may have other batches below this log's start.
    let keeps_batches = to.min(log.view().batches_end) > start;
    let keeps_start = keeps_batches || (to >= start && leader_start >= start);
    // The start of either log may lie inside a batch.
    let failed = |source| ApplyError::Failed { cut: None, source };
    if keeps_start && log.cut_preview(to).map_err(failed)?.at_boundary {
        log.apply(&Commit { cut: Some(to), ..Commit::default() })?;
    } else {
        log.clear(leader_start.max(0))?;
    }
    flush(log)
}

/// Appends the batches of the copy without any change.
fn store(log: &mut Log, records: &[u8], boundary: Boundary) -> Result<Option<Skipped>, ApplyError> {
    let mut batches = Vec::new();
    let mut skipped = None;
    let end = log.view().batches_end;
    let mut next = end;
    let mut first_epoch = None;
    for frame in frames(records) {
        let damaged = |detail: String| ApplyError::Invalid { detail };
        let batch = Batch::parse(frame.bytes()).map_err(|error| damaged(error.to_string()))?;
        // The first batch may begin below the requested offset.
        let Some(offset) = batch.header().next_offset().filter(|next| *next > end) else { continue };
        let epoch = batch.header().leader_epoch;
        let is_next_marker = batch.header().attributes.is_control() && batch.header().base_offset == next;
        if epoch >= boundary.epoch && !(boundary.is_sealed && is_next_marker) {
            skipped = Some(Skipped { offset, epoch });
            continue;
        }
        let (head, payload) = frame.bytes().split_at_checked(HEADER_LEN).unwrap_or_default();
        next = offset;
        first_epoch.get_or_insert(epoch);
        batches.push(Placed { head, payload, received: None });
    }
    if let Some(epoch) = first_epoch {
        // The leader does not know about offsets and epochs without batches at the end of this log.
        let has_later_epoch = log.epochs().last().is_some_and(|last| last.epoch > epoch && last.start >= end);
        let cut = (end < log.end() || has_later_epoch).then_some(end);
        log.apply(&Commit { cut, batches: &batches, ..Commit::default() })?;
    }
    Ok(skipped)
}

/// Returns the end up to which this log and the leader's are equal, as Kafka's followers compute it.
fn truncation(log: &Log, epoch: i32, end: i64) -> i64 {
    let entries = log.epochs().entries();
    let own_end = log.end();
    let later = entries.iter().find(|entry| entry.epoch > epoch).map_or(own_end, |entry| entry.start);
    let has_epoch = entries.iter().any(|entry| entry.epoch == epoch);
    let to = if has_epoch { later.min(end) } else { later };
    to.min(own_end)
}
