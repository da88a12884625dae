//! The inventory: everything that the user asked for, each item with its state.
//!
//! A mirror, its dry run and a verification each have one. Their results, exit codes and displays are views of it.

mod notes;
mod report;

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use verbatim_client::cluster::ClusterError;

pub use notes::Note;

/// The name of an item that stands for all items of its kind, or for those without an item of their own.
pub const ALL: &str = "*";

/// The kind of an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Kind {
    /// A topic, or a pattern for topics.
    Topic,
    /// The records of a partition.
    Partition,
    /// A config of a topic, or its replication factor.
    Setting,
    /// The committed offsets of a group, or a pattern for groups.
    Group,
    /// An ACL.
    Acl,
    /// A quota.
    Quota,
    /// A user with a SCRAM mechanism.
    User,
}

/// The state of an item. Later variants are worse than earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum State {
    /// The selection leaves it out.
    Excluded,
    /// The configuration pauses it.
    Paused,
    /// The target has it.
    Copied,
    /// In a dry run: the mirror would copy it.
    Planned,
    /// The copy was promoted.
    Promoted,
    /// The group has been used at the target, so the source no longer decides.
    Moved,
    /// The target differs, because the user wants this or because the target has no equivalent.
    Different,
    /// It is not copied yet.
    Pending,
    /// The pattern matches nothing.
    Unmatched,
    /// It cannot be confirmed now.
    Unknown,
    /// A permission is missing.
    Denied,
    /// The target does not support it.
    Unsupported,
    /// It is not copied until an operator acts.
    Failed,
    /// The source has records that the promoted copy lacks.
    Stranded,
}

/// The cause of an item's state, as far as decisions depend on it. Reports store it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ReasonCode {
    /// The source's topic is deleted.
    SourceDeleted,
    /// The source's topic has no id, and its batches are not the copied ones.
    SourceReplaced,
    /// The name of the copy is invalid, or belongs to another topic.
    NameUnavailable,
    /// A code of a later release.
    #[serde(other)]
    Unknown,
}

/// One requested thing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Item {
    /// Its kind.
    #[serde(rename = "type")]
    pub kind: Kind,
    /// The source topic to which it belongs, if there is one.
    pub topic: Option<String>,
    /// Its name, such as `orders`, `orders-0`, `retention.ms`, or [`ALL`].
    pub name: String,
    /// Its state.
    pub state: State,
    /// The reason for the state.
    pub reason: Option<String>,
    /// The remedy.
    pub remedy: Option<String>,
    /// The time at which the state was last confirmed, in milliseconds since 1970.
    pub confirmed_ms: Option<u64>,
    /// The source's value of a config.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_value: Option<String>,
    /// The target's value of a config that the user has chosen, or that the mirror has yet to change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_value: Option<String>,
    /// The sentence for people, if the general one does not fit.
    #[serde(skip)]
    pub(crate) text: Option<String>,
    #[serde(skip)]
    pub(crate) code: Option<ReasonCode>,
    /// True if it warns of a loss, or of a protection that ends.
    #[serde(skip)]
    pub(crate) is_danger: bool,
    /// The topic whose offset determines the state of a group.
    #[doc(hidden)]
    #[serde(skip)]
    pub offset_topic: Option<String>,
}

/// All items at one time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
#[non_exhaustive]
pub struct Inventory {
    /// The items in the order of their kinds.
    pub items: Vec<Item>,
}

impl Kind {
    /// Returns the name that is used in JSON and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Partition => "partition",
            Self::Setting => "setting",
            Self::Group => "group",
            Self::Acl => "acl",
            Self::Quota => "quota",
            Self::User => "user",
        }
    }
}

impl State {
    /// Returns the name that is used in JSON and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Excluded => "excluded",
            Self::Paused => "paused",
            Self::Copied => "copied",
            Self::Planned => "planned",
            Self::Promoted => "promoted",
            Self::Moved => "moved",
            Self::Different => "different",
            Self::Pending => "pending",
            Self::Unmatched => "unmatched",
            Self::Unknown => "unknown",
            Self::Denied => "denied",
            Self::Unsupported => "unsupported",
            Self::Failed => "failed",
            Self::Stranded => "stranded",
        }
    }

    /// Returns true if nothing is missing.
    pub fn is_success(self) -> bool {
        self < Self::Pending
    }

    /// Returns true if the state lasts until an operator acts.
    pub fn needs_operator(self) -> bool {
        self > Self::Unknown
    }
}

impl fmt::Display for State {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

impl Item {
    /// Creates an item whose state is confirmed now.
    pub(crate) fn new(kind: Kind, name: impl Into<String>, state: State) -> Self {
        let confirmed_ms = (state != State::Unknown).then(now_ms);
        let name = name.into();
        let source_value = None;
        Self {
            kind,
            topic: None,
            name,
            state,
            reason: None,
            remedy: None,
            confirmed_ms,
            source_value,
            target_value: None,
            text: None,
            code: None,
            is_danger: false,
            offset_topic: None,
        }
    }

    /// Creates the item of a topic.
    pub(crate) fn topic(name: &str, state: State) -> Self {
        Self::new(Kind::Topic, name, state).of(name)
    }

    /// Creates an item about which a request to this side has failed.
    pub(crate) fn failed(kind: Kind, name: impl Into<String>, side: &str, error: &ClusterError) -> Self {
        let state = match error {
            _ if error.is_unauthorized() => State::Denied,
            _ if error.is_temporary() => State::Unknown,
            ClusterError::Denied(_) => State::Unknown,
            ClusterError::Unsupported(_) => State::Unsupported,
            _ => State::Failed,
        };
        let item = Self::new(kind, name, state).because(format!("{side}: {}", error.cause()));
        Self { remedy: error.remedy().map(str::to_owned), ..item }
    }

    /// Returns true if this item of a report is about the same config as a `current` one, and about the same values.
    pub fn explains(&self, current: &Self) -> bool {
        (self.kind, current.kind) == (Kind::Setting, Kind::Setting)
            && (&self.name, &self.source_value) == (&current.name, &current.source_value)
            && self
                .target_value
                .as_ref()
                .zip(current.target_value.as_ref())
                .is_none_or(|(then, now)| then == now)
    }

    /// Returns true if another name for the copy is among the remedies.
    #[doc(hidden)]
    pub fn advises_rename(&self) -> bool {
        matches!(self.code, Some(ReasonCode::SourceReplaced | ReasonCode::NameUnavailable))
    }

    /// Returns true if a mirror has found that the topic of this partition was deleted at the source.
    pub(crate) fn reports_deletion(&self) -> bool {
        self.kind == Kind::Partition
            && matches!(self.code, Some(ReasonCode::SourceDeleted | ReasonCode::SourceReplaced))
    }

    pub(crate) fn of(self, topic: &str) -> Self {
        Self { topic: Some(topic.to_owned()), ..self }
    }

    pub(crate) fn because(self, reason: impl Into<String>) -> Self {
        Self { reason: Some(reason.into()), ..self }
    }

    pub(crate) fn remedy(self, remedy: impl Into<String>) -> Self {
        Self { remedy: Some(remedy.into()), ..self }
    }

    pub(crate) fn worded(self, text: impl Into<String>) -> Self {
        Self { text: Some(text.into()), ..self }
    }

    pub(crate) fn dangerous(self, is_danger: bool) -> Self {
        Self { is_danger, ..self }
    }

    /// Withdraws a confirmation that may no longer hold.
    pub(crate) fn outdate(&mut self, reason: &str) {
        if matches!(self.state, State::Copied | State::Different) {
            self.state = State::Unknown;
            self.reason = Some(reason.to_owned());
            self.remedy = None;
            self.text = None;
        }
    }
}

impl Inventory {
    /// Creates an inventory of these items.
    pub fn new(items: impl IntoIterator<Item = Item>) -> Self {
        let mut items: Vec<Item> = items.into_iter().collect();
        items.sort_by_key(|item| item.kind);
        Self { items }
    }

    /// Returns the items that are no success.
    pub fn missing(&self) -> impl Iterator<Item = &Item> {
        self.items.iter().filter(|item| !item.state.is_success())
    }

    /// Describes the items that are a success, but warn of a loss or of a protection that ends.
    pub fn dangers(&self) -> Vec<String> {
        let items = self.items.iter().filter(|item| item.is_danger && item.state.is_success());
        Note::all(items).iter().map(ToString::to_string).collect()
    }

    /// Returns true if nothing is missing.
    pub fn is_complete(&self) -> bool {
        self.missing().next().is_none()
    }

    /// Returns the number of items for each kind and state that occurs.
    pub fn counts(&self) -> BTreeMap<Kind, BTreeMap<State, u64>> {
        let mut counts: BTreeMap<Kind, BTreeMap<State, u64>> = BTreeMap::new();
        for item in &self.items {
            let count = counts.entry(item.kind).or_default().entry(item.state).or_default();
            *count = count.saturating_add(1);
        }
        counts
    }
}

/// Returns the time in milliseconds since 1970.
pub(crate) fn now_ms() -> u64 {
    verbatim_protocol::clock::now_ms().cast_unsigned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_unknown_stale_or_unsupported_is_a_success() {
        let is_complete =
            |state| Inventory::new([Item::topic("a", Copied), Item::topic("b", state)]).is_complete();
        use State::*;
        for (state, is_success) in [Excluded, Paused, Copied, Planned, Promoted, Moved, Different]
            .map(|state| (state, true))
            .into_iter()
            .chain(
                [Pending, Unmatched, Unknown, Denied, Unsupported, Failed, Stranded]
                    .map(|state| (state, false)),
            )
        {
            assert_eq!(is_complete(state), is_success, "{state}");
            assert_eq!(serde_json::to_value(state).ok(), Some(state.name().into()));
        }
        let mut item = Item::topic("a", Copied);
        item.outdate("no response");
        assert!(item.state == Unknown && item.confirmed_ms.is_some());
    }
}
