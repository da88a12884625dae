//! Applies a commit: checks it, truncates, writes, and undoes failures.

use std::io::IoSlice;
use std::sync::Arc;

use verbatim_batch::{HEADER_LEN, Header};
use verbatim_contract::{EpochEntry, EpochHistory};

use super::mark::Mark;
use super::truncate;
use crate::format::checkpoint::PartitionCheckpoint;
use crate::format::index::relative;
use crate::format::received::{self, Entry};
use crate::format::segment::{Index, Segment};
use crate::format::walk::Stored;
use crate::io::write_all;
use crate::state::Log;
use crate::{ApplyError, Commit, LogError, Placed};

/// A commit that has been checked against the log.
struct Plan<'a> {
    epochs: Arc<EpochHistory>,
    shown_epoch: i32,
    batches: Vec<Item<'a>>,
    /// Whether the first batch begins below the end of an empty log (R25).
    restarts: bool,
    end: Option<i64>,
    start: Option<i64>,
    keeps_received: bool,
    /// Whether the commit declares facts that must not become durable before the preceding batches.
    declares: bool,
    now_ms: Option<i64>,
}

struct Item<'a> {
    header: Header,
    length: u64,
    head: &'a [u8],
    payload: &'a [u8],
    /// See [`Placed::received`]. Set only on a log that keeps these digests.
    received: Option<[u8; 32]>,
}

pub(crate) fn apply(log: &mut Log, commit: &Commit<'_>) -> Result<(), ApplyError> {
    check_online(log)?;
    let plan = Plan::new(log, commit)?;
    log.write_owed_facts().map_err(|error| log.failure(None, error))?;
    let is_empty = plan.batches.is_empty() && !plan.declares && commit.cut.is_none();
    let is_known =
        plan.shown_epoch == log.facts.shown_epoch && commit.source.or(log.source()) == log.source();
    if is_empty && is_known {
        return Ok(());
    }
    if let Some(to) = commit.cut {
        truncate::truncate(log, to)?;
        log.write_owed_facts().map_err(|error| log.failure(commit.cut, error))?;
    }
    if plan.restarts {
        // Remove dead segments first, because a new segment below the end may need one of their names.
        let deleted = log.delete_dead();
        log.relist();
        if let Err(error) = deleted {
            return Err(log.failure(commit.cut, error));
        }
    }
    let mark = Mark::take(log).map_err(|error| log.failure(commit.cut, error))?;
    log.producers.begin();
    if let Err(error) = append(log, &plan) {
        if let Err(undo) = mark.undo_append(log) {
            log.go_offline(&undo);
        }
        return Err(log.failure(commit.cut, error));
    }
    log.producers.keep();
    if let Some(source) = commit.source {
        log.source.keep(&*log.io, source);
    }
    let rolled = log.segments.len() != mark.count
        || !log.segments.last().is_some_and(|last| Arc::ptr_eq(last, &mark.last));
    let relists = rolled || plan.start.is_some();
    if relists {
        log.relist();
    }
    log.publish();
    if relists {
        log.tidy();
    }
    Ok(())
}

pub(crate) fn clear(log: &mut Log, start: i64) -> Result<(), ApplyError> {
    check_online(log)?;
    if start < 0 {
        return Err(invalid(format!("a log start must be at least 0, start=`{start}`")));
    }
    log.write_owed_facts().map_err(|error| log.failure(None, error))?;
    truncate::clear(log, start)?;
    log.write_owed_facts().map_err(|error| log.failure(Some(0), error))
}

pub(crate) fn promote(log: &mut Log, epoch_floor: i32) -> Result<i32, ApplyError> {
    check_online(log)?;
    if !log.facts.exact {
        return Ok(log.facts.shown_epoch);
    }
    let epoch = log.epoch_after(log.highest_epoch().max(epoch_floor));
    let kept = log.facts.keeps_received;
    let exact = false;
    let keeps_received = false;
    persist_epoch(log, epoch, PartitionCheckpoint { exact, keeps_received, ..log.facts.clone() })?;
    if let Err(error) = log.source.forget(&*log.io) {
        tracing::warn!(%error, "the source's position is forgotten at the next start");
    }
    if kept && let Err(error) = received::remove_others(&*log.io, &log.folder, &[]) {
        tracing::warn!(%error, "digests of received batches are removed at the next start");
    }
    log.publish();
    Ok(epoch)
}

pub(crate) fn begin_epoch(log: &mut Log, epoch: Option<i32>) -> Result<i32, ApplyError> {
    check_online(log)?;
    if log.facts.exact {
        return Err(invalid("an exact log has the leader epochs of its source".to_owned()));
    }
    let highest = log.highest_epoch();
    let epoch = epoch.unwrap_or_else(|| log.epoch_after(highest));
    if epoch < highest {
        return Err(invalid(format!("a leader epoch must be at least {highest}, epoch=`{epoch}`")));
    }
    persist_epoch(log, epoch, log.facts.clone())?;
    log.publish();
    Ok(epoch)
}

/// Adds an entry for a leader epoch at the end of the log, durably. `facts` contains the other changes.
fn persist_epoch(log: &mut Log, epoch: i32, mut facts: PartitionCheckpoint) -> Result<(), ApplyError> {
    facts.shown_epoch = epoch;
    facts.epochs_mut().assign(epoch, log.end);
    let persisted = log.write_owed_facts().and_then(|()| log.sync_last()).and_then(|()| log.persist(facts));
    persisted.map_err(|source| log.failure(None, source))
}

fn check_online(log: &Log) -> Result<(), ApplyError> {
    log.offline
        .as_ref()
        .map_or(Ok(()), |reason| Err(ApplyError::Offline { reason: reason.as_ref().to_owned() }))
}

impl<'a> Plan<'a> {
    fn new(log: &Log, commit: &Commit<'a>) -> Result<Self, ApplyError> {
        let mut plan = Plan {
            epochs: Arc::clone(&log.facts.epochs),
            shown_epoch: log.facts.shown_epoch.max(commit.shown_epoch.unwrap_or(-1)),
            batches: Vec::with_capacity(commit.batches.len()),
            restarts: false,
            end: None,
            start: None,
            keeps_received: log.facts.keeps_received,
            declares: !commit.entries.is_empty(),
            now_ms: commit.now_ms,
        };
        let mut end = log.end;
        if let Some(to) = commit.cut {
            if to < log.facts.start || to > log.end {
                let start = log.facts.start;
                let end = log.end;
                return Err(invalid(format!(
                    "a truncation lies outside the log, expected {start}..={end}, cut=`{to}`"
                )));
            }
            let preview = log.cut_preview(to).map_err(|source| ApplyError::Failed { cut: None, source })?;
            if !preview.at_boundary {
                return Err(invalid(format!("a truncation is not at a batch boundary, cut=`{to}`")));
            }
            Arc::make_mut(&mut plan.epochs).truncate(to);
            end = to;
        }
        let mut entries = commit.entries;
        for placed in commit.batches {
            // Entries above a batch belong to later batches or to the log end, so they are declared after this
            // batch.
            let base = Header::read(placed.head).map_or(i64::MAX, |header| header.base_offset);
            let below = entries.iter().take_while(|entry| entry.start <= base).count();
            let (declared, rest) = entries.split_at_checked(below).unwrap_or((entries, &[]));
            plan.declare(declared, commit, (log.facts.start, end))?;
            entries = rest;
            end = plan.place(placed, log.facts.start, end)?;
        }
        plan.declare(entries, commit, (log.facts.start, end))?;
        if plan.restarts {
            Arc::make_mut(&mut plan.epochs).advance_start(log.facts.start);
        }
        plan.end = commit.end.filter(|to| *to > end);
        end = plan.end.unwrap_or(end);
        plan.start = commit.start.map(|to| to.min(end)).filter(|to| *to > log.facts.start);
        plan.declares |= plan.end.is_some() || plan.start.is_some();
        Ok(plan)
    }

    fn declare(
        &mut self,
        entries: &[EpochEntry],
        commit: &Commit<'_>,
        (start, end): (i64, i64),
    ) -> Result<(), ApplyError> {
        let first = commit.batches.first().and_then(|placed| Header::read(placed.head));
        // If an empty log restarts below its end (R25), its latest entry may move down with it.
        let restarts = self.batches.is_empty() && first.is_some_and(|first| restarts(&first, start, end));
        for entry in entries {
            if self.epochs.entries().contains(entry) {
                continue;
            }
            let last = self.epochs.last();
            let rises = last.is_none_or(|last| match restarts {
                true => entry.epoch >= last.epoch,
                false => entry.epoch > last.epoch && entry.start >= last.start,
            });
            if !rises || entry.epoch < 0 || entry.start < 0 {
                return Err(invalid(format!("an epoch entry is not above {last:?}, entry=`{entry:?}`")));
            }
            Arc::make_mut(&mut self.epochs).assign(entry.epoch, entry.start);
            self.shown_epoch = self.shown_epoch.max(entry.epoch);
        }
        Ok(())
    }

    /// Adds a batch and returns the offset after it.
    fn place(&mut self, placed: &Placed<'a>, start: i64, end: i64) -> Result<i64, ApplyError> {
        let header = Header::read(placed.head).filter(|_| placed.head.len() == HEADER_LEN);
        let header = header.ok_or_else(|| invalid(format!("a head is not {HEADER_LEN} bytes long")))?;
        let length = placed.head.len().saturating_add(placed.payload.len());
        let base = header.base_offset;
        let next = header
            .next_offset()
            .filter(|_| base >= 0 && header.magic == 2 && header.total_len() == Some(length));
        let next =
            next.ok_or_else(|| invalid(format!("a header contradicts itself, header=`{header:?}`")))?;
        let restarts = self.batches.is_empty() && restarts(&header, start, end);
        if base < end && !restarts {
            return Err(invalid(format!(
                "a batch begins below the end, expected at least {end}, baseOffset=`{base}`"
            )));
        }
        let epoch = header.leader_epoch;
        let last = self.epochs.last();
        if epoch < 0 || last.is_some_and(|last| epoch < last.epoch) {
            return Err(invalid(format!(
                "a batch's leader epoch falls below {last:?}, leaderEpoch=`{epoch}`"
            )));
        }
        if restarts || last.is_none_or(|last| epoch > last.epoch) {
            Arc::make_mut(&mut self.epochs).assign(epoch, base);
        }
        self.restarts |= restarts;
        self.shown_epoch = self.shown_epoch.max(epoch);
        let received = placed.received.filter(|_| self.keeps_received);
        if self.keeps_received && received.is_none() {
            return Err(invalid(format!(
                "a batch lacks the digest of the received batch, expected 32 bytes, received=`none`, \
                 baseOffset=`{base}`"
            )));
        }
        let length = u64::try_from(length).unwrap_or(u64::MAX);
        self.batches.push(Item { header, length, head: placed.head, payload: placed.payload, received });
        Ok(next)
    }
}

/// Returns true if the batch restarts an empty log (R25): it begins below the log end and reaches beyond it.
fn restarts(first: &Header, start: i64, end: i64) -> bool {
    start == end && first.base_offset < end && first.next_offset().is_some_and(|next| next > end)
}

/// Writes the facts on which batches depend, then the batches, then the facts that depend on the batches.
fn append(log: &mut Log, plan: &Plan<'_>) -> Result<(), LogError> {
    let mut facts = PartitionCheckpoint {
        epochs: Arc::clone(&plan.epochs),
        shown_epoch: plan.shown_epoch,
        ..log.facts.clone()
    };
    if let Some(first) = plan.batches.first() {
        log.persist(facts.clone())?;
        if plan.restarts {
            log.roll(first.header.base_offset)?;
        }
        write_batches(log, &plan.batches, plan.now_ms)?;
    }
    if plan.declares {
        log.sync_last()?;
    }
    if let Some(end) = plan.end {
        log.roll(end)?;
        log.end = end;
        facts.end = end;
    }
    if let Some(start) = plan.start {
        // An empty log has an empty segment, so a restart below the end does not conflict with stored data.
        if start == log.end {
            log.roll(start)?;
        }
        facts.start = start;
        facts.epochs_mut().advance_start(start);
    }
    log.persist(facts)
}

fn write_batches(log: &mut Log, batches: &[Item<'_>], now_ms: Option<i64>) -> Result<(), LogError> {
    let mut left = batches;
    let mut rolls = 0_usize;
    while let Some(first) = left.first() {
        let Some(last) = log.segments.last().cloned() else { return Ok(()) };
        let count = how_many_fit(log, &last, left, now_ms, rolls < log.config.early_rolls_max);
        if count == 0 {
            log.roll(first.header.base_offset)?;
            rolls = rolls.saturating_add(1);
            continue;
        }
        let (group, rest) = left.split_at_checked(count).unwrap_or((left, &[]));
        write_group(log, &last, group, now_ms)?;
        left = rest;
    }
    Ok(())
}

/// Returns how many of the batches fit into the last segment according to Kafka's rules for rolling. An empty
/// segment accepts any batch whose relative offsets fit. Age and index size count only if `early` is set.
fn how_many_fit(log: &Log, last: &Segment, batches: &[Item<'_>], now_ms: Option<i64>, early: bool) -> usize {
    let limit = u64::from(log.config.segment_bytes.min(i32::MAX.unsigned_abs()));
    let longest = log.segment_ms(last.base);
    let (mut age, room) = match &*last.index() {
        Index::Growing(index) => (index.age(), index.room(log.config.segment_index_bytes)),
        Index::Sealed(_) => return 0,
    };
    let mut length = last.length();
    let fits = |item: &&Item<'_>| {
        let after = length.saturating_add(item.length);
        let reach = item.header.last_offset().and_then(|offset| relative(last.base, offset));
        let timestamp = item.header.max_timestamp;
        let grown = early && age.at(timestamp, now_ms).is_some_and(|grown| grown > longest);
        let fits = reach.is_some()
            && item.header.base_offset >= last.base
            && (length == 0 || (after <= limit && !grown));
        age.begin(timestamp, now_ms);
        length = after;
        fits
    };
    // Each batch adds at most one entry.
    let most = match (early, last.length()) {
        (false, _) => usize::MAX,
        (true, 0) => room.max(1),
        (true, _) => room,
    };
    batches.iter().take(most).take_while(fits).count()
}

/// Writes the batches in one vectored write, after their digests if the log keeps them. Then updates the
/// state that depends on them.
fn write_group(
    log: &mut Log,
    last: &Arc<Segment>,
    group: &[Item<'_>],
    now_ms: Option<i64>,
) -> Result<(), LogError> {
    let mut slices: Vec<IoSlice<'_>> = group
        .iter()
        .flat_map(|item| [item.head, item.payload])
        .filter(|part| !part.is_empty())
        .map(IoSlice::new)
        .collect();
    let mut position = last.length();
    log.dirty = true;
    if log.facts.keeps_received {
        last.received()?.append(group.iter().filter_map(Item::entry))?;
    }
    write_all(&*last.file, &mut slices, position).map_err(LogError::io("write", &last.names.log))?;
    for item in group {
        let stored = Stored { position, length: item.length, header: item.header };
        if let Index::Growing(index) = &mut *last.index_mut() {
            index.age_mut().begin(item.header.max_timestamp, now_ms);
            index.add(last.base, &stored, log.config.index_interval_bytes);
        }
        if let Some(aborted) = log.producers.observe(&item.header, item.payload) {
            last.aborted_mut().push(aborted);
        }
        position = stored.end();
        log.end = stored.next_offset();
        log.batches_end = log.end;
    }
    last.set_length(position);
    Ok(())
}

impl Item<'_> {
    fn entry(&self) -> Option<Entry> {
        let base_offset = self.header.base_offset;
        let batch_crc = self.header.crc;
        self.received.map(|digest| Entry { digest, base_offset, batch_crc })
    }
}

fn invalid(detail: String) -> ApplyError {
    ApplyError::Invalid { detail }
}
