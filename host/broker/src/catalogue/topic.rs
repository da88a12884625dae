//! Describes a topic.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::module_keys;
use super::topic_config::TopicConfig;
use super::values::Values;

/// Identifies a partition, even if its topic is deleted and created again under the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct PartitionId {
    pub(crate) topic: Uuid,
    pub(crate) index: u32,
}

/// The state of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    /// Its folders are being created. It is hidden from clients.
    Creating,
    /// In use.
    Live,
    /// `produce.at.offset` is being removed. Writes are refused.
    Promoting,
    /// Its folders are being removed. It is hidden from clients.
    Deleting,
}

/// An immutable description of a topic. Every change creates a new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Topic {
    /// Its name.
    pub(crate) name: String,
    /// Its id, which is never reused.
    pub(crate) id: Uuid,
    /// The number of partitions.
    pub(crate) partitions: u32,
    /// Its own configs.
    pub(crate) values: Values,
    /// The same configs as typed values, with defaults.
    pub(crate) config: TopicConfig,
    /// Module keys that may remain without effect. See [`super::inactive_keys`].
    pub(crate) inactive_keys: BTreeSet<String>,
    /// The number of changes to the configs.
    pub(crate) generation: u64,
    /// Its state.
    pub(crate) state: State,
}

impl Topic {
    /// Returns true if the topic is visible to clients.
    #[must_use]
    pub(crate) fn is_visible(&self) -> bool {
        matches!(self.state, State::Live | State::Promoting)
    }

    /// Returns true if auto-creating the topic without its configs would be harmful: it would accept
    /// writes that are refused now, or store data in plain text that a module redacts.
    #[must_use]
    pub(crate) fn needs_properties(&self) -> bool {
        self.config.exact || !self.config.rules.is_empty() || module_keys::of(&self.values).next().is_some()
    }

    /// Returns the module keys that keep a module from judging the topic, because it does not read them. `described` is
    /// the name in its description, and `names` contains the loaded modules.
    pub(crate) fn unsupported_keys<'a>(
        &'a self,
        names: &BTreeMap<String, String>,
        described: &str,
    ) -> impl Iterator<Item = &'a str> {
        module_keys::unread(&self.values, names, described).filter(|key| !self.inactive_keys.contains(*key))
    }

    /// Returns true if partitions of the topic may still be exact.
    #[must_use]
    pub(crate) fn is_exact_on_disk(&self) -> bool {
        self.config.exact || self.state == State::Promoting
    }
}
