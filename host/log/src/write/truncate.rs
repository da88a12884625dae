//! Truncates the log (R31) in steps that the next start completes after a crash:
//!
//! 1. Write the facts with the truncation offset and the remaining epochs. From now on the truncation will
//!    happen.
//! 2. Publish the remaining log under a new generation, which tells readers to discard bytes read under the
//!    previous one.
//! 3. Truncate the files, and rebuild producers, transactions and the last segment's indexes.
//! 4. Write the facts without the truncation.

use std::path::Path;
use std::sync::Arc;

use super::replay::{ReplayBounds, replay};
use crate::format::checked::{remove_file, sync_parent};
use crate::format::checkpoint::PartitionCheckpoint;
use crate::format::flushed::Flushed;
use crate::format::received::{self, Received};
use crate::format::segment::scan::{self, Known};
use crate::format::segment::{self, Index, Names, Segment, open_file, remove_segment};
use crate::format::walk::{SMALL_WINDOW, Step, Walk};
use crate::state::Log;
use crate::{ApplyError, Io, LogError};

/// Truncates the log to `to`, which must be a batch boundary between its start and its end. Afterwards the
/// remaining data is durable, and the high watermark is at most the new end.
pub(crate) fn truncate(log: &mut Log, to: i64) -> Result<(), ApplyError> {
    truncate_and_resume(log, to, log.facts.start, to)
}

/// Removes all batches and epochs. The empty log starts at `start`.
pub(crate) fn clear(log: &mut Log, start: i64) -> Result<(), ApplyError> {
    truncate_and_resume(log, 0, start, start)
}

/// Removes everything from `to` on, and gives the log this start and end in the same step.
fn truncate_and_resume(log: &mut Log, to: i64, start: i64, end: i64) -> Result<(), ApplyError> {
    let mut facts = PartitionCheckpoint { cut: Some(to), start, end, ..log.facts.clone() };
    facts.epochs_mut().truncate(to);
    let cuts = to != log.end || end != to || facts.epochs != log.facts.epochs;
    let prepared = log.remove_unused().and_then(|()| prepare(log, to)).and_then(|position| {
        // Sync the remaining data first: the end in the facts must not be above the batches that a crash
        // leaves.
        log.sync_last()?;
        let batches_end = batches_end(log, to)?;
        if cuts {
            if to > start && to < log.progress.reach.min(log.batches_end) {
                let folder = log.folder.display();
                tracing::warn!(%folder, to, "compacted records are truncated; earlier values of their keys do not return");
            }
            log.limit_progress(to)?;
            log.persist(facts)?;
        }
        Ok((position, batches_end))
    });
    let (position, batches_end) = prepared.map_err(|source| log.failure(None, source))?;
    log.high_watermark = if end == to { log.high_watermark.min(to) } else { end };
    log.end = end;
    log.durable_end = end;
    log.batches_end = batches_end;
    if !cuts {
        log.publish();
        return Ok(());
    }
    show(log, to, position);
    let finished = finish(log, to, position);
    // The files are complete again, or no request reads them any more.
    log.generation = log.generation.wrapping_add(1);
    log.publish();
    if let Err(error) = finished {
        log.go_offline(&error);
        return Err(ApplyError::Offline { reason: error.to_string() });
    }
    Ok(())
}

/// Returns the position of the truncation in the last segment that begins below `to`.
fn prepare(log: &Log, to: i64) -> Result<u64, LogError> {
    let Some(segment) = log.segments.iter().rev().find(|segment| segment.base < to) else { return Ok(0) };
    let length = segment.length();
    let mut walk = segment.walk(segment.position_near(to)?, length, SMALL_WINDOW);
    if log.facts.keeps_received && to > log.facts.start {
        // Detect damage before the truncation begins.
        segment.received()?.first_from(to)?;
    }
    Ok(find_truncation(&mut walk, to)?.unwrap_or(length))
}

/// Returns the end of the last batch that a truncation leaves.
fn batches_end(log: &Log, to: i64) -> Result<i64, LogError> {
    if log.batches_end <= to {
        return Ok(log.batches_end);
    }
    let mut end = i64::MIN;
    for segment in log.segments.iter().rev().filter(|segment| segment.base < to) {
        let from = segment.position_near(to.saturating_sub(1))?;
        let mut walk = segment.walk(from, segment.length(), SMALL_WINDOW);
        while let Step::Batch(stored) = walk.step()?
            && stored.header.base_offset < to
        {
            end = stored.next_offset();
        }
        if end > i64::MIN {
            break;
        }
    }
    Ok(end)
}

/// Publishes the remaining log before any file changes, so that readers neither read nor trust anything else. The generation
/// is odd until the files are complete again.
fn show(log: &mut Log, to: i64, position: u64) {
    log.generation = log.generation.wrapping_add(1);
    log.segments.retain(|segment| segment.base < to);
    log.relist();
    log.publish_up_to(position);
    // Only now: a reader with the previous view must not find shorter segments while that view is current.
    if let Some(last) = log.segments.last() {
        last.set_length(position);
        last.aborted_mut().retain(|transaction| transaction.last_offset < to);
    }
}

fn finish(log: &mut Log, to: i64, position: u64) -> Result<(), LogError> {
    truncate_files(&*log.io, &log.folder, to, position, log.facts.keeps_received)?;
    let mut end = i64::MIN;
    if let Some(last) = log.segments.pop()
        && position > 0
    {
        let (file, length) = open_file(&*log.io, &last.names.log)?;
        let index = Index::Growing(crate::format::index::Growing::default());
        let kept = log.facts.keeps_received;
        let received = if kept { Received::open(&*log.io, &last.names.log)? } else { None };
        let reopened =
            Segment::new(last.names.clone(), last.base, file, length, index).with_received(received);
        let found = scan::scan(&reopened, length, &Known::NOTHING, log.config.index_interval_bytes, false)?;
        if let Some(bad) = found.bad {
            return Err(LogError::corrupt(&last.names.log, found.length, bad.detail));
        }
        end = found.end;
        *reopened.index_mut() = Index::Growing(found.index);
        reopened.find_age()?;
        log.segments.push(Arc::new(reopened));
    }
    let bounds = ReplayBounds { start: log.facts.start, last_end: end.max(log.batches_end), end: log.end };
    let mut producers = replay(&*log.io, &log.folder, &log.segments, bounds)?;
    producers.adopt_undecided(&log.producers, to);
    log.producers = producers;
    if end < log.end || log.end == log.facts.start {
        log.roll(log.end)?;
    }
    log.dirty = false;
    log.flushed = None;
    log.settle_facts(PartitionCheckpoint { cut: None, ..log.facts.clone() });
    log.tidy();
    log.relist();
    Ok(())
}

/// Truncates the files of a folder. Removes later segments and snapshots, and truncates the affected segment
/// at the first batch that begins at `to` or later. `hint` is the position of an earlier batch in that
/// segment. Can be repeated.
pub(crate) fn truncate_files(
    io: &dyn Io,
    folder: &Path,
    to: i64,
    hint: u64,
    keeps_received: bool,
) -> Result<(), LogError> {
    Flushed::forget(io, folder)?;
    let bases = segment::list(io, folder)?;
    for base in bases.iter().rev().filter(|base| **base >= to) {
        remove_segment(io, &Names::new(folder, *base))?;
    }
    segment::remove_snapshots_above(io, folder, to)?;
    for base in bases.iter().rev().filter(|base| **base < to) {
        let names = Names::new(folder, *base);
        let (file, length) = open_file(io, &names.log)?;
        if length == 0 {
            // The segment was never used; the next start removes it.
            continue;
        }
        let position = find_truncation(&mut Walk::new(&*file, &names.log, hint, length, SMALL_WINDOW), to)?;
        // Remove the indexes first, even if the segment keeps all its bytes: it becomes the last segment,
        // which has no index files. Sealing it again creates new files, so readers with open files are not
        // affected.
        for path in [&names.offsets, &names.times, &names.aborted] {
            remove_file(io, path)?;
        }
        sync_parent(io, &names.log)?;
        if position == Some(0) {
            remove_segment(io, &names)?;
            break;
        }
        if let Some(position) = position {
            file.set_len(position).map_err(LogError::io("truncate", &names.log))?;
            file.sync().map_err(LogError::io("sync", &names.log))?;
        }
        if let Some(received) = if keeps_received { Received::open(io, &names.log)? } else { None } {
            received.cut_to(to)?;
        }
        break;
    }
    io.sync_folder(folder).map_err(LogError::io("sync the folder", folder))?;
    if keeps_received {
        // Only now, because batches restored by a power loss need their digests.
        received::remove_others(io, folder, &segment::list(io, folder)?)?;
    }
    Ok(())
}

/// Returns the position of the first batch that begins at `to` or later. A torn tail ends the search; the
/// scan at startup handles it.
fn find_truncation(walk: &mut Walk<'_>, to: i64) -> Result<Option<u64>, LogError> {
    loop {
        match walk.step()? {
            Step::Batch(stored) if stored.header.base_offset >= to => return Ok(Some(stored.position)),
            Step::Batch(_) => {}
            Step::End | Step::Bad(_) => return Ok(None),
            // A crash cannot cause this, and the position of the truncation is ambiguous.
            Step::Disorder(detail) => return Err(walk.corrupt(detail)),
        }
    }
}
