//! The state of the log before a request's batches and entries: the current one, or the one after a
//! truncation (R31).

use verbatim_contract::{CutPreview, EpochEntry};

use super::Settled;
use crate::{Broken, Call, Duplicate, Invariant, Partition};

/// The log before batches and entries, after the truncation if there is one.
pub(super) struct Base {
    pub(super) cut: Option<i64>,
    pub(super) end: i64,
    pub(super) last: Option<EpochEntry>,
}

/// Determines whether the request truncates the log. A repeated request does not, because the log already has
/// the resulting state.
pub(super) fn base(
    call: &Call,
    duplicates: &[Duplicate],
    rest: &[Settled<'_>],
    partition: &mut dyn Partition,
) -> Result<Base, Broken> {
    let position = &call.position;
    let uncut = Base { cut: None, end: position.end, last: position.last_entry };
    let Some(to) = call.request.truncate_to else { return Ok(uncut) };
    if let Some(first) = duplicates.first() {
        return if first.base_offset >= to {
            Ok(uncut)
        } else {
            let text =
                format!("stored batches must lie at or above the truncation offset, truncate to=`{to}`");
            Err(Broken::new(Invariant::Cut, text))
        };
    }
    let preview = partition.cut(to);
    if rest.is_empty() && is_already_truncated(call, to, preview, &uncut, partition) {
        return Ok(uncut);
    }
    let newer = preview.highest_epoch_cut.is_none_or(|cut| cut < call.request.source_epoch);
    let within = (position.start..=position.end).contains(&to) && preview.at_boundary;
    if call.policy.rewind_truncate && within && newer {
        let nothing_goes = to == position.end && preview.highest_epoch_cut.is_none();
        return Ok(Base { cut: (!nothing_goes).then_some(to), end: to, last: preview.last_entry });
    }
    let text = if !call.policy.rewind_truncate {
        format!("the topic does not allow truncation, truncate to=`{to}`")
    } else if !within {
        format!("expected a batch boundary from {} to {}, truncate to=`{to}`", position.start, position.end)
    } else {
        let cut = preview.highest_epoch_cut.unwrap_or(-1);
        format!(
            "the source's epoch {} must be above every removed epoch, epoch=`{cut}`",
            call.request.source_epoch
        )
    };
    Err(Broken::new(Invariant::Cut, text))
}

/// Returns true if the log already is in the state that a truncating request without batches asks for: it has
/// that end and the entries including the latest one, and no batch from `to` on. An entry hides the batches
/// below it from a preview, but it comes from the source, and so do they.
fn is_already_truncated(
    call: &Call,
    to: i64,
    preview: CutPreview,
    uncut: &Base,
    partition: &mut dyn Partition,
) -> bool {
    let epoch = |entry: Option<EpochEntry>| entry.map_or(-1, |entry| entry.epoch);
    let position = &call.position;
    let wanted = call.entries.last().map_or(-1, |entry| entry.epoch).max(epoch(preview.last_entry));
    if call.request.end_to.unwrap_or(to) != position.end || wanted != epoch(uncut.last) {
        return false;
    }
    let known =
        |&entry: &EpochEntry| entry.start < position.start || uncut.knows(entry, call, &[], partition);
    if !call.entries.iter().all(known) {
        return false;
    }
    if to == position.end || preview.highest_epoch_cut.is_none() {
        return true;
    }
    let above = uncut.last.map_or(to, |last| last.start.saturating_add(1).max(to));
    let removes_nothing = |above: CutPreview| above.at_boundary && above.highest_epoch_cut.is_none();
    call.request.source_epoch <= position.shown_epoch
        && (above >= position.end || removes_nothing(partition.cut(above)))
}

impl Base {
    /// Returns true if the entry changes nothing (R29). There are three cases: the history contains it; it
    /// results from a source start that moved into its epoch, and the history or a batch of `rest` already
    /// covers that offset with this epoch; or the request contains only stored data, and a later epoch has
    /// replaced the entry since.
    pub(super) fn knows(
        &self,
        entry: EpochEntry,
        call: &Call,
        rest: &[Settled<'_>],
        partition: &mut dyn Partition,
    ) -> bool {
        let held = self.covering(entry.start, partition);
        if held == Some(entry) {
            return true;
        }
        let held = held.map(|held| held.epoch);
        let above = rest.partition_point(|one| one.batch.facts.header.base_offset <= entry.start);
        let batch = above.checked_sub(1).and_then(|index| rest.get(index));
        let covering = held.max(batch.map(|one| one.batch.facts.header.leader_epoch));
        let only_stored = rest.is_empty() && !call.batches.is_empty();
        (entry.start <= call.request.source_start && covering == Some(entry.epoch))
            || (only_stored && held > Some(entry.epoch))
    }

    /// Returns the history's entry that covers `offset`.
    fn covering(&self, offset: i64, partition: &mut dyn Partition) -> Option<EpochEntry> {
        let last = self.last?;
        if last.start <= offset { Some(last) } else { partition.cut(offset.saturating_add(1)).last_entry }
    }
}
