//! The state of the log that a request builds on: the current one, or the one after a truncation.

use verbatim_contract::{CutPreview, EpochEntry, Position};

/// The state of the log just before the request's batches are appended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BaseState {
    /// The log end offset.
    pub(crate) end: i64,
    /// The latest leader-epoch entry.
    pub(crate) last_entry: Option<EpochEntry>,
    /// The leader epoch of the offset below the end; -1 if there is none.
    pub(crate) epoch_before: i32,
}

impl BaseState {
    /// Returns the current state of the log.
    pub(crate) fn of(position: &Position) -> Self {
        Self { end: position.end, last_entry: position.last_entry, epoch_before: position.epoch_before_end }
    }

    /// Returns the state after a truncation to `end`. Every remaining entry begins below it.
    pub(crate) fn after_cut(end: i64, preview: &CutPreview) -> Self {
        Self { end, last_entry: preview.last_entry, epoch_before: epoch_left(preview) }
    }
}

/// Returns the epoch of the last entry that remains after a truncation; -1 if none remains.
pub(crate) fn epoch_left(preview: &CutPreview) -> i32 {
    preview.last_entry.map_or(-1, |entry| entry.epoch)
}
