//! The messages that members exchange through the coordinator: JSON, compressed with zstd if it is long.
//!
//! The coordinator stores the messages of all members in one record, which may have about 1 MB by default.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use verbatim_batch::{Attributes, Codec};
use verbatim_compression::{deflate, inflate};

/// The protocol type of the group.
pub(super) const PROTOCOL_TYPE: &str = "verbatim";
/// The name of this protocol. Messages that older members would misunderstand need another name.
pub(super) const PROTOCOL: &str = "leases-1";

/// The length from which on a message is compressed.
const COMPRESSED_FROM: usize = 4 << 10;
/// The limits for messages of other members.
const JSON_BYTES_MAX: usize = 64 << 20;
const PARTITIONS_MAX: u64 = 2_000_000;

/// A member's message to the group's leader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Subscription {
    pub(super) wanted: Partitions,
    /// The wanted partitions that it owns.
    pub(super) owned: Partitions,
    /// The partitions whose leases have ended, but are still in use.
    pub(super) releasing: Partitions,
    /// A leader of an earlier release ignores this, and divides the partitions evenly.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_precedence: bool,
}

/// The leader's message to a member. Its other wanted partitions belong to other members.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Assignment {
    pub(super) owned: Partitions,
    /// The owned partitions that another member wants as well.
    pub(super) contested: Partitions,
    /// The partitions that are meant for it, but must be given up by another member first.
    pub(super) awaited: Partitions,
}

/// A set of partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Ranges", into = "Ranges")]
pub(super) struct Partitions(BTreeMap<String, BTreeSet<i32>>);

/// The first and the last index of each run of partitions, by topic.
type Ranges = BTreeMap<String, Vec<(i32, i32)>>;

impl Partitions {
    pub(super) fn insert(&mut self, topic: &str, index: i32) {
        match self.0.get_mut(topic) {
            Some(indexes) => drop(indexes.insert(index)),
            None => drop(self.0.insert(topic.to_owned(), BTreeSet::from([index]))),
        }
    }

    pub(super) fn contains(&self, topic: &str, index: i32) -> bool {
        self.0.get(topic).is_some_and(|indexes| indexes.contains(&index))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, i32)> {
        self.0.iter().flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.as_str(), *index)))
    }
}

impl From<Partitions> for Ranges {
    fn from(partitions: Partitions) -> Self {
        let runs = |indexes: BTreeSet<i32>| {
            let mut runs: Vec<(i32, i32)> = Vec::new();
            for index in indexes {
                match runs.last_mut() {
                    Some((_, last)) if last.checked_add(1) == Some(index) => *last = index,
                    _ => runs.push((index, index)),
                }
            }
            runs
        };
        partitions.0.into_iter().map(|(topic, indexes)| (topic, runs(indexes))).collect()
    }
}

impl TryFrom<Ranges> for Partitions {
    type Error = String;

    fn try_from(ranges: Ranges) -> Result<Self, String> {
        let count: u64 =
            ranges.values().flatten().map(|(first, last)| u64::from(last.abs_diff(*first)) + 1).sum();
        if count > PARTITIONS_MAX {
            return Err(format!("{count} partitions, expected at most {PARTITIONS_MAX}"));
        }
        let indexes =
            |runs: Vec<(i32, i32)>| runs.into_iter().flat_map(|(first, last)| first..=last).collect();
        Ok(Self(ranges.into_iter().map(|(topic, runs)| (topic, indexes(runs))).collect()))
    }
}

pub(super) fn encode(message: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(message).unwrap_or_default();
    let packed = (json.len() >= COMPRESSED_FROM).then(|| deflate(Codec::Zstd, &json).ok());
    packed.flatten().unwrap_or(json).into()
}

/// Reads a message of another member. The error repeats nothing of it.
pub(super) fn decode<T: DeserializeOwned>(bytes: Bytes) -> Result<T, String> {
    let codec = if bytes.starts_with(b"{") { Codec::None } else { Codec::Zstd };
    let json = inflate(Attributes::default().with_codec(codec), bytes, JSON_BYTES_MAX)
        .map_err(|error| error.to_string())?;
    serde_json::from_slice(&json).map_err(|error| format!("unexpected JSON at column {}", error.column()))
}
