//! Lookups in the epoch history that a request builds on.

use verbatim_contract::{Callbacks, EpochEntry};

use crate::base_state::BaseState;
use crate::case::Case;

/// Returns true if the entry changes nothing: the history contains it, or it is a clamped entry whose epoch
/// already covers that offset, in the history or in one of the request's batches. The first `run` batches are
/// already stored.
pub(crate) fn is_known(
    entry: &EpochEntry,
    case: &Case<'_>,
    run: usize,
    base_state: &BaseState,
    log: &mut dyn Callbacks,
) -> bool {
    let held = covering(entry.start, base_state, log);
    if held == Some(*entry) {
        return true;
    }
    let rest = case.batches.get(run..).unwrap_or_default();
    let above = rest.partition_point(|batch| batch.header.base_offset <= entry.start);
    let batch = above.checked_sub(1).and_then(|index| rest.get(index));
    let covering = held.map(|held| held.epoch).max(batch.map(|batch| batch.header.leader_epoch));
    is_clamped(entry, case) && covering == Some(entry.epoch)
}

/// Returns true if this entry can be a clamped one. If the source's log start moves into an epoch, the source
/// reports the epoch as beginning at its log start (R29).
pub(crate) fn is_clamped(entry: &EpochEntry, case: &Case<'_>) -> bool {
    entry.start <= case.request.source_start
}

/// Returns true if a later epoch begins at or below the entry, so that the entry has been replaced since.
pub(crate) fn is_replaced(entry: &EpochEntry, base_state: &BaseState, log: &mut dyn Callbacks) -> bool {
    covering(entry.start, base_state, log).is_some_and(|held| held.epoch > entry.epoch)
}

/// Returns the history's entry that covers `offset`. The last entry is passed with the call; others are read
/// from the preview of a truncation just after the offset.
fn covering(offset: i64, base_state: &BaseState, log: &mut dyn Callbacks) -> Option<EpochEntry> {
    let last = base_state.last_entry?;
    if last.start <= offset { Some(last) } else { log.cut(offset.saturating_add(1)).last_entry }
}
