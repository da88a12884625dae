//! Describes differences between the security settings of both clusters.

use serde::Serialize;

use crate::inventory::{ALL, Item, Kind, State};
use crate::mirror::error::MirrorError;
use crate::mirror::status::StatusRegistry;

/// The results of a round for ACLs, quotas or users.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The descriptions of the entries that both clusters had.
    pub(super) same: Vec<String>,
    /// The descriptions of entries that the selection leaves out, each with the reason.
    pub(super) excluded: Vec<(String, &'static str)>,
    /// The same for entries that are copied in a narrower form.
    pub(super) narrowed: Vec<(String, &'static str)>,
    pub(super) changes: Vec<SecurityChange>,
}

/// An error that affects all entries of a kind.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) state: State,
    pub(super) error: MirrorError,
}

/// A difference in an ACL, a quota or a user, and its treatment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SecurityChange {
    /// `ACL`, `quota` or `user`.
    pub kind: &'static str,
    /// The description of the entry, with the names of the target.
    pub entry: String,
    /// Its treatment.
    #[serde(flatten)]
    pub action: SecurityAction,
}

/// The treatment of an entry at the target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case", tag = "action", content = "reason")]
pub enum SecurityAction {
    /// The mirror creates or updates it.
    Copy,
    /// The mirror deletes it.
    Delete,
    /// The source's entry is not copied, for this reason.
    Skip(String),
    /// The target's entry remains although the source does not have it, for this reason.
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
    /// Returns the action that results from the target's response to a change.
    pub(super) fn of(copies: bool, outcome: Result<(), String>) -> Self {
        match (copies, outcome) {
            (true, Ok(())) => Self::Copy,
            (false, Ok(())) => Self::Delete,
            (true, Err(reason)) => Self::Skip(format!("the target refuses it: {reason}")),
            (false, Err(reason)) => Self::Keep(format!("the target refuses to delete it: {reason}")),
        }
    }
}

impl Findings {
    /// Returns an item for each entry, as a fact or as part of a plan.
    pub(super) fn items(&self, kind: Kind, is_planned: bool) -> Vec<Item> {
        let changed = self.changes.iter().filter_map(|change| {
            let item = |state, reason| {
                Item::new(kind, &change.entry, state).because(reason).worded(change.text(is_planned))
            };
            match &change.action {
                SecurityAction::Copy => Some(Item::new(
                    kind,
                    &change.entry,
                    if is_planned { State::Planned } else { State::Copied },
                )),
                SecurityAction::Delete => None,
                SecurityAction::Skip(reason) => Some(item(State::Failed, reason)),
                SecurityAction::Keep(reason) => Some(item(State::Different, reason)),
            }
        });
        let same = self.same.iter().map(|entry| Item::new(kind, entry, State::Copied));
        let excluded = self
            .excluded
            .iter()
            .map(|(entry, reason)| Item::new(kind, entry, State::Excluded).because(*reason));
        let narrowed = self
            .narrowed
            .iter()
            .map(|(entry, reason)| Item::new(kind, entry, State::Different).because(*reason));
        same.chain(changed).chain(excluded).chain(narrowed).collect()
    }
}

impl Failure {
    pub(super) fn item(&self, kind: Kind) -> Item {
        Item::new(kind, ALL, self.state).because(self.error.to_string()).worded(self.error.to_string())
    }
}

/// Reports changes as events, and updates the inventory. Returns the result of the round.
pub(super) fn publish(
    registry: &StatusRegistry,
    kind: Kind,
    findings: &Findings,
    result: Result<(), Failure>,
) -> Result<(), MirrorError> {
    let made = findings
        .changes
        .iter()
        .filter(|change| matches!(change.action, SecurityAction::Copy | SecurityAction::Delete));
    made.for_each(|change| registry.done("", change.text(false)));
    let items = findings.items(kind, false);
    if result.is_ok() || !items.is_empty() {
        registry.set_items(kind, items);
    }
    match &result {
        Ok(()) => registry.works(kind),
        Err(failure) => {
            registry.fails(kind, &failure.error);
            registry.outdate(kind, failure.item(kind));
        }
    }
    result.map_err(|failure| failure.error)
}
