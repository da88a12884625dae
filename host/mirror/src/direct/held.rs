//! The settings that a topic has while it is a direct copy. Its promotion replaces them.

use std::collections::BTreeMap;

use super::records::{Fillers, Settings};
use crate::cluster::TopicSettings;
use crate::settings::{Change, is_same};

pub(crate) const CLEANUP_POLICY: &str = "cleanup.policy";
pub(crate) const MESSAGE_BYTES: &str = "max.message.bytes";
pub(crate) const SEGMENT_BYTES: &str = "segment.bytes";
pub(crate) const RETENTION: [&str; 2] = ["retention.ms", "retention.bytes"];
const TOMBSTONES: &str = "delete.retention.ms";
const UNLIMITED: &str = "9223372036854775807";

/// The values without which the target would change or refuse timestamps. Kafka 4 lacks the last setting.
pub(crate) const ESSENTIAL: [(&str, &str); 4] = [
    ("message.timestamp.type", "CreateTime"),
    ("message.timestamp.after.max.ms", UNLIMITED),
    ("message.timestamp.before.max.ms", UNLIMITED),
    ("message.timestamp.difference.max.ms", UNLIMITED),
];
/// A copy deletes only what its source deletes, and keeps the source's compression.
const ALWAYS: [(&str, &str); 4] = [
    (CLEANUP_POLICY, "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    ("compression.type", "producer"),
];
/// The source's records after the last filler stay in the active segment, which the cleaner omits.
const COMPACTED: [(&str, &str); 2] = [("segment.ms", UNLIMITED), (SEGMENT_BYTES, "1073741824")];
const CLEANING: [(&str, &str); 4] = [
    (CLEANUP_POLICY, "compact,delete"),
    ("min.cleanable.dirty.ratio", "0"),
    ("min.compaction.lag.ms", "0"),
    ("max.compaction.lag.ms", UNLIMITED),
];
const ROLLING: (&str, &str) = ("segment.ms", "1");
/// The source may have accepted larger batches than it does now, and another compression may need more bytes.
const MESSAGE_BYTES_MIN: i64 = 8 << 20;
const MESSAGE_BYTES_MORE: i64 = 64 << 10;
/// The source's tombstones must outlast the cleaning of fillers.
const TOMBSTONES_MIN_MS: i64 = 86_400_000;

/// Returns the names of all settings that may be held.
fn names() -> impl Iterator<Item = &'static str> {
    let fixed = [&ESSENTIAL[..], &ALWAYS, &COMPACTED, &CLEANING].concat().into_iter().map(|(name, _)| name);
    fixed.chain([MESSAGE_BYTES, TOMBSTONES])
}

pub(crate) fn is_held(name: &str) -> bool {
    names().any(|held| held == name)
}

impl Settings {
    /// Returns the effective value of a held setting after the promotion.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.overrides.get(name).or(self.defaults.get(name)).map(String::as_str)
    }

    pub(crate) fn number(&self, name: &str) -> Option<i64> {
        self.value(name)?.trim().parse().ok()
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.value(CLEANUP_POLICY).is_some_and(|policies| policies.contains("compact"))
    }

    /// Returns the changes that give a topic with the settings `real` those after the promotion.
    pub(crate) fn to_promote(&self, real: &TopicSettings) -> Vec<Change> {
        self.changes(real, &BTreeMap::new())
    }

    /// Returns the changes that give it the settings of a copy whose partitions have these fillers.
    pub(crate) fn to_hold(&self, real: &TopicSettings, fillers: &[Fillers]) -> Vec<Change> {
        let mut held = [ESSENTIAL, ALWAYS].concat();
        held.extend(COMPACTED.into_iter().filter(|_| self.is_compacted()));
        let is_cleaning = fillers.contains(&Fillers::Cleaning);
        held.extend(CLEANING.into_iter().filter(|_| is_cleaning));
        held.extend(fillers.contains(&Fillers::Rolling).then_some(ROLLING));
        let mut held: BTreeMap<_, _> =
            held.into_iter().map(|(name, value)| (name, value.to_owned())).collect();
        let bytes = self.number(MESSAGE_BYTES).unwrap_or(0).saturating_add(MESSAGE_BYTES_MORE);
        held.insert(MESSAGE_BYTES, bytes.clamp(MESSAGE_BYTES_MIN, i32::MAX.into()).to_string());
        if is_cleaning {
            held.insert(TOMBSTONES, self.number(TOMBSTONES).unwrap_or(0).max(TOMBSTONES_MIN_MS).to_string());
        }
        self.changes(real, &held)
    }

    fn changes(&self, real: &TopicSettings, held: &BTreeMap<&str, String>) -> Vec<Change> {
        let changes = real.all.iter().filter(|(name, _)| is_held(name)).filter_map(|(name, present)| {
            let has = |wanted: &str| present.value.as_deref().is_some_and(|value| is_same(value, wanted));
            let (is_done, wanted) = match (held.get(name.as_str()), self.overrides.get(name)) {
                (Some(held), _) => (has(held), Some(held)),
                (None, Some(own)) => (present.is_override && has(own), Some(own)),
                (None, None) => (!present.is_override, None),
            };
            (!is_done).then(|| (name.clone(), wanted.cloned()))
        });
        changes.collect()
    }
}

/// Returns the essential values that a topic with these settings lacks.
pub(crate) fn lacking(real: &TopicSettings) -> impl Iterator<Item = (&'static str, &'static str)> {
    ESSENTIAL.into_iter().filter(|(name, wanted)| real.value(name).is_some_and(|value| value != *wanted))
}
