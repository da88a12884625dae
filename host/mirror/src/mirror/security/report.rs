//! Describes differences between the security settings of both clusters.

use serde::Serialize;

use crate::mirror::MirrorError;
use crate::mirror::progress::Board;

/// The maximum number of notes of each kind in a running mirror.
const NOTES_MAX: usize = 200;

/// A difference in an ACL, a quota or a user, and its treatment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SecurityChange {
    /// `ACL`, `quota` or `user`.
    pub kind: &'static str,
    /// The description of the entry, with the names of the destination.
    pub entry: String,
    /// Its treatment.
    #[serde(flatten)]
    pub action: SecurityAction,
}

/// The treatment of an entry at the destination.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case", tag = "action", content = "reason")]
pub enum SecurityAction {
    /// The mirror creates or updates it.
    Copy,
    /// The mirror deletes it.
    Delete,
    /// The source's entry is not copied, for this reason.
    Skip(String),
    /// The destination's entry remains although the source does not have it, for this reason.
    Keep(String),
}

impl SecurityChange {
    /// Describes the change as a fact, or as part of a plan.
    pub fn text(&self, is_planned: bool) -> String {
        let (is, is_not) = if is_planned { ("would be", "would not be") } else { ("is", "is not") };
        let action = match &self.action {
            SecurityAction::Copy => format!("{is} copied"),
            SecurityAction::Delete => format!("{is} deleted"),
            SecurityAction::Skip(reason) => format!("{is_not} copied: {reason}"),
            SecurityAction::Keep(reason) => format!("{is} kept: {reason}"),
        };
        format!("{} `{}` {action}", self.kind, self.entry)
    }
}

impl SecurityAction {
    /// Returns the action that results from the destination's answer to a change.
    pub(super) fn of(copies: bool, outcome: Result<(), String>) -> Self {
        match (copies, outcome) {
            (true, Ok(())) => Self::Copy,
            (false, Ok(())) => Self::Delete,
            (true, Err(reason)) => Self::Skip(format!("the destination refuses it: {reason}")),
            (false, Err(reason)) => Self::Keep(format!("the destination refuses to delete it: {reason}")),
        }
    }
}

/// Moves changes to the board as events, and remaining differences as notes. Returns the result of the round.
pub(super) fn publish(
    board: &Board,
    kind: &str,
    changes: &mut Vec<SecurityChange>,
    result: Result<(), MirrorError>,
) -> Result<(), MirrorError> {
    let mut notes = Vec::new();
    for change in changes.drain(..) {
        match change.action {
            SecurityAction::Copy | SecurityAction::Delete => board.done("", change.text(false)),
            SecurityAction::Skip(_) | SecurityAction::Keep(_) => notes.push(change.text(false)),
        }
    }
    let more = notes.len().saturating_sub(NOTES_MAX);
    notes.truncate(NOTES_MAX);
    notes.extend((more > 0).then(|| format!("{kind} differences: {more} more; --dry-run lists all")));
    if result.is_ok() || !notes.is_empty() {
        board.note_all(&format!("{kind} "), notes);
    }
    let what = format!("mirroring {kind}s");
    match &result {
        Ok(()) => board.works(&what),
        Err(error) => board.fails(&what, error),
    }
    result
}
