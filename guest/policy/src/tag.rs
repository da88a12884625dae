//! Rules about the exact-produce tag: who may send it (R26), and whether it is consistent in itself, with the
//! request's batches and with the log (R26a). The host decodes its bytes.

use alloc::vec::Vec;

use verbatim_contract::{Callbacks, EpochEntry, Reason, Refusal};

use crate::base_state::BaseState;
use crate::case::Case;
use crate::{history, refuse, stored};

/// Checks R26: writes to an exact topic carry a tag and acks = all (44), and come from the topic's recorded
/// source (103).
pub(crate) fn admits(case: &Case<'_>) -> Result<(), Refusal> {
    let request = case.request;
    if !request.has_tag {
        return Err(refuse::request(
            Reason::TagMissing,
            None,
            format_args!(
                "a topic with produce.at.offset accepts only requests with the exact-produce tag, tag=`none`"
            ),
        ));
    }
    if request.acks != -1 {
        let acks = request.acks;
        return Err(refuse::request(
            Reason::AcksNotAll,
            -1,
            format_args!("writing to a topic with produce.at.offset requires acks=-1, acks=`{acks}`"),
        ));
    }
    if !request.source_topic_matches {
        return Err(refuse::request(
            Reason::SourceTopicChanged,
            None,
            format_args!(
                "the tag's source topic id must be the one for which the topic was created, source topic \
                 id=`another`"
            ),
        ));
    }
    Ok(())
}

/// Checks R26a for the tag alone: numbers are in range and entries in order (42). R27 covers the epochs.
pub(crate) fn agrees_with_itself(case: &Case<'_>) -> Result<(), Refusal> {
    let request = case.request;
    at_least("expected end", request.expected_end, 0)?;
    at_least("epoch before", i64::from(request.epoch_before), -1)?;
    at_least("source start", request.source_start, 0)?;
    at_least("source end", request.source_end, request.source_start)?;
    if let Some(target) = request.truncate_to {
        at_least("truncate to", target, 0)?;
        at_most("truncate to", target, request.expected_end)?;
    }
    if let Some(end_to) = request.end_to {
        at_least("end to", end_to, case.declared_end())?;
    }
    entries_rise(case.entries)
}

/// Checks R26a against the batches, whose headers are valid and which follow each other: the requested end is
/// not before theirs, and no entry conflicts with a batch or an older epoch (42). Entries that may be clamped
/// are checked later, against the log.
pub(crate) fn agrees_with_batches(case: &Case<'_>) -> Result<(), Refusal> {
    if let Some(end_to) = case.request.end_to {
        at_least("end to", end_to, case.batches_end().unwrap_or(case.declared_end()))?;
    }
    check_entry_positions(case, case.entries.iter().filter(|entry| !history::is_clamped(entry, case)))
}

/// Checks R26a for some of the request's entries, in their order: none begins inside a batch, after an epoch
/// that is not older, or above the end.
fn check_entry_positions<'a>(
    case: &Case<'_>,
    entries: impl Iterator<Item = &'a EpochEntry>,
) -> Result<(), Refusal> {
    let request = case.request;
    let declared_end = case.declared_end();
    let end = request.end_to.or(case.batches_end()).unwrap_or(declared_end);
    // An empty log may restart below its end (R25).
    let first = case.batches.first().map_or(declared_end, |batch| batch.header.base_offset);
    let from = first.min(declared_end);
    let mut before = request.epoch_before;
    let mut batches = case.batches.iter().map(|batch| &batch.header).peekable();
    for entry in entries.filter(|entry| entry.start >= from) {
        while let Some(batch) = batches.next_if(|batch| batch.base_offset < entry.start) {
            before = before.max(batch.leader_epoch);
            let next = batch.next_offset().unwrap_or(i64::MAX);
            if next > entry.start {
                return Err(bad_entry(
                    entry,
                    next,
                    format_args!("begins inside a batch, which ends at {next}"),
                ));
            }
        }
        if entry.epoch <= before {
            return Err(bad_entry(entry, None, format_args!("begins after epoch {before}")));
        }
        if entry.start > end {
            return Err(bad_entry(
                entry,
                end,
                format_args!("begins after the end {end} that the request sets"),
            ));
        }
        before = entry.epoch;
    }
    Ok(())
}

/// Checks R26a against the log that the request builds on: an entry below its end must be in the history; an
/// entry at or above the end must be newer than all existing ones (42). Entries below the log start are
/// ignored. The first `run` batches are already stored.
pub(crate) fn agrees_with_log(
    case: &Case<'_>,
    run: usize,
    base_state: &BaseState,
    log: &mut dyn Callbacks,
) -> Result<(), Refusal> {
    let floor = stored::restart(case, base_state).unwrap_or(base_state.end);
    let mut not_clamped = Vec::new();
    for entry in case.entries {
        if entry.start < case.position.start.min(floor)
            || history::is_known(entry, case, run, base_state, log)
        {
            continue;
        }
        if entry.start < floor {
            return Err(bad_entry(
                entry,
                floor,
                format_args!("begins below the end {floor}, but is not in the log's history"),
            ));
        }
        if let Some(last) = base_state.last_entry.filter(|last| entry.epoch <= last.epoch) {
            return Err(bad_entry(
                entry,
                None,
                format_args!("begins after the log's epoch {} from {}", last.epoch, last.start),
            ));
        }
        if history::is_clamped(entry, case) {
            not_clamped.push(*entry);
        }
    }
    check_entry_positions(case, not_clamped.iter())
}

/// Returns true if the log's history contains all entries, or entries that replaced them after the request's
/// batches were stored. Entries below the log start are ignored.
pub(crate) fn entries_are_held(case: &Case<'_>, log: &mut dyn Callbacks) -> bool {
    let base_state = BaseState::of(case.position);
    let run = case.batches.len();
    case.entries.iter().all(|entry| {
        entry.start < case.position.start
            || history::is_known(entry, case, run, &base_state, log)
            || (run > 0 && history::is_replaced(entry, &base_state, log))
    })
}

fn entries_rise(entries: &[EpochEntry]) -> Result<(), Refusal> {
    if let Some(first) = entries.first() {
        at_least("an entry's start", first.start, 0)?;
    }
    match entries.iter().zip(entries.iter().skip(1)).find(|(a, b)| b.epoch <= a.epoch || b.start <= a.start) {
        None => Ok(()),
        Some((before, entry)) => Err(bad_entry(
            entry,
            None,
            format_args!("must be above the previous entry, epoch {} from {}", before.epoch, before.start),
        )),
    }
}

fn bad_entry(entry: &EpochEntry, expected: impl Into<Option<i64>>, why: core::fmt::Arguments<'_>) -> Refusal {
    refuse::request(
        Reason::TagInvalid,
        expected,
        format_args!("a declared leader epoch {why}, epoch={}, start=`{}`", entry.epoch, entry.start),
    )
}

fn at_least(field: &str, value: i64, least: i64) -> Result<(), Refusal> {
    if value < least {
        return Err(refuse::request(
            Reason::TagInvalid,
            least,
            format_args!("{field} must be at least {least}, {field}=`{value}`"),
        ));
    }
    Ok(())
}

fn at_most(field: &str, value: i64, most: i64) -> Result<(), Refusal> {
    if value > most {
        return Err(refuse::request(
            Reason::TagInvalid,
            most,
            format_args!("{field} must be at most {most}, {field}=`{value}`"),
        ));
    }
    Ok(())
}
