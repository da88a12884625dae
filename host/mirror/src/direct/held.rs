//! The configs that a topic has while it is a direct copy. Its promotion replaces them.

use std::collections::BTreeMap;
use std::sync::Arc;

use verbatim_batch::HEADER_LEN;
use verbatim_client::cluster::{Partition, TopicSettings};
use verbatim_client::exact_producer::SourcePosition;
use verbatim_protocol::topic_properties::REPORT;

use super::Remote;
use super::records::{Claim, Fillers, HeldConfigs};
use crate::configs::{
    AFTER_MAX, BEFORE_MAX, Change, DIFFERENCE_MAX, MIN_INSYNC, TOMBSTONES, UNLIMITED, is_same,
};

pub(crate) const CLEANUP_POLICY: &str = "cleanup.policy";
const LAG_MAX: &str = "max.compaction.lag.ms";
const MESSAGE_BYTES: &str = "max.message.bytes";
pub(crate) const SEGMENT_BYTES: &str = "segment.bytes";
pub(crate) const RETENTION: [&str; 2] = ["retention.ms", "retention.bytes"];
pub(crate) const TIMESTAMP_TYPE: &str = "message.timestamp.type";

/// The values without which the target would change or refuse timestamps. Kafka 4 lacks the last config.
const TIMESTAMPS: [(&str, &str); 4] = [
    (TIMESTAMP_TYPE, "CreateTime"),
    (AFTER_MAX, UNLIMITED),
    (BEFORE_MAX, UNLIMITED),
    (DIFFERENCE_MAX, UNLIMITED),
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
const CLEANING: [(&str, &str); 4] =
    [(CLEANUP_POLICY, "compact,delete"), DIRTY_RATIO, ("min.compaction.lag.ms", "0"), (LAG_MAX, UNLIMITED)];
pub(crate) const DIRTY_RATIO: (&str, &str) = ("min.cleanable.dirty.ratio", "0");
pub(crate) const ROLLING: (&str, &str) = ("segment.ms", "1");
/// The `min.insync.replicas` of a copy with chains.
pub(crate) const LOWERED: &str = "1";
/// The source may have accepted larger batches than it does now, and another compression may need more bytes.
const MESSAGE_BYTES_MIN: i64 = 8 << 20;
const MESSAGE_BYTES_MORE: i64 = 64 << 10;
/// The size of merged records, below the default size of a consumer's fetch.
const MERGED_BYTES: usize = 1_000_000;
/// The source's tombstones must outlast the cleaning of fillers.
const TOMBSTONES_MIN_MS: i64 = 86_400_000;

/// Returns the names of the configs that each copy holds.
fn names() -> impl Iterator<Item = &'static str> {
    let fixed = [&TIMESTAMPS[..], &ALWAYS, &COMPACTED, &CLEANING].concat().into_iter().map(|(name, _)| name);
    fixed.chain([MESSAGE_BYTES, TOMBSTONES])
}

pub(crate) fn is_held(name: &str) -> bool {
    names().any(|held| held == name)
}

/// Returns true for a value that mirrors give a config until the promotion.
pub(crate) fn is_temporary(name: &str, value: &str) -> bool {
    let fixed = [&TIMESTAMPS[..], &ALWAYS, &COMPACTED, &CLEANING, &[ROLLING, (MIN_INSYNC, LOWERED)]].concat();
    fixed.iter().any(|(held, temporary)| *held == name && is_same(temporary, value))
        || [(MESSAGE_BYTES, Ok(MESSAGE_BYTES_MIN)), (TOMBSTONES, Ok(TOMBSTONES_MIN_MS))]
            .contains(&(name, value.parse()))
}

pub(crate) fn is_about_timestamps(name: &str) -> bool {
    TIMESTAMPS.iter().any(|(held, _)| *held == name)
}

/// Returns true if fillers in gaps need the held value of this config.
pub(crate) fn is_for_cleaning(name: &str) -> bool {
    [ROLLING.0, TOMBSTONES].contains(&name)
        || name != LAG_MAX && CLEANING.iter().any(|(held, _)| *held == name)
}

/// Returns true if a topic with these configs replaces the timestamps of records.
pub(crate) fn restamps(real: &TopicSettings) -> bool {
    real.value(TIMESTAMP_TYPE).is_some_and(|kind| kind != "CreateTime")
}

/// Returns true if a topic with these configs accepts markers with any number of replicas.
pub(crate) fn is_lowered(real: &TopicSettings) -> bool {
    real.value(MIN_INSYNC) == Some(LOWERED)
}

impl HeldConfigs {
    /// Returns true if this record, and not the topic, has the final value of a config.
    pub(crate) fn holds(&self, name: &str) -> bool {
        is_held(name) || name == MIN_INSYNC && self.defaults.contains_key(name)
    }

    pub(crate) fn change(&mut self, changes: &[Change]) {
        for (name, value) in changes {
            match value {
                Some(value) => self.overrides.insert(name.clone(), value.clone()),
                None => self.overrides.remove(name),
            };
        }
    }

    /// Returns false if a topic with the configs `real` has the value already, and only its origin would change.
    pub(crate) fn has_effect(&self, (name, value): &Change, real: &TopicSettings) -> bool {
        let default = real.all.get(name).and_then(|one| one.default.as_ref()).or(self.defaults.get(name));
        !value
            .as_ref()
            .or(default)
            .zip(real.value(name))
            .is_some_and(|(wanted, present)| is_same(wanted, present))
    }

    /// Returns the effective value of a held config after the promotion.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.overrides.get(name).or(self.defaults.get(name)).map(String::as_str)
    }

    pub(crate) fn number(&self, name: &str) -> Option<i64> {
        self.value(name)?.trim().parse().ok()
    }

    /// Returns the configs of modules.
    pub(crate) fn properties(&self) -> Arc<BTreeMap<String, String>> {
        let own = self.overrides.iter().filter(|(name, _)| !self.holds(name) && *name != REPORT);
        Arc::new(own.map(|(name, value)| (name.clone(), value.clone())).collect())
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.value(CLEANUP_POLICY).is_some_and(|policies| policies.contains("compact"))
    }

    /// Returns the changes that give a topic with the configs `real` those after the promotion.
    pub(crate) fn to_promote(&self, real: &TopicSettings) -> Vec<Change> {
        self.changes(real, &BTreeMap::new())
    }

    /// Returns the changes that give it the configs of a copy whose partitions have these fillers.
    pub(crate) fn to_hold(&self, real: &TopicSettings, fillers: &[Fillers]) -> Vec<Change> {
        let mut held = [TIMESTAMPS, ALWAYS].concat();
        held.extend(COMPACTED.into_iter().filter(|_| self.is_compacted()));
        let is_cleaning = fillers.contains(&Fillers::Cleaning);
        held.extend(CLEANING.into_iter().filter(|_| is_cleaning));
        held.extend(fillers.contains(&Fillers::Rolling).then_some(ROLLING));
        held.extend(is_lowered(real).then_some((MIN_INSYNC, LOWERED)));
        let mut held: BTreeMap<_, _> =
            held.into_iter().map(|(name, value)| (name, value.to_owned())).collect();
        let bytes = self.number(MESSAGE_BYTES).unwrap_or(0).saturating_add(MESSAGE_BYTES_MORE);
        held.insert(MESSAGE_BYTES, bytes.clamp(MESSAGE_BYTES_MIN, i32::MAX.into()).to_string());
        if is_cleaning && self.number(TOMBSTONES) != Some(-1) {
            held.insert(TOMBSTONES, self.number(TOMBSTONES).unwrap_or(0).max(TOMBSTONES_MIN_MS).to_string());
        }
        self.changes(real, &held)
    }

    fn changes(&self, real: &TopicSettings, held: &BTreeMap<&str, String>) -> Vec<Change> {
        let changes = real.all.iter().filter(|(name, _)| self.holds(name)).filter_map(|(name, present)| {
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

/// Returns the values that a new topic with these configs needs even if the target never changes a config. The limit of future
/// timestamps is not among them, because the source has applied it.
pub(crate) fn lacking(real: &TopicSettings) -> Vec<(&'static str, &'static str)> {
    let is_lacking = |(name, wanted): &(&str, &str)| {
        *name != AFTER_MAX && real.value(name).is_some_and(|value| !is_same(value, wanted))
    };
    TIMESTAMPS.into_iter().filter(is_lacking).collect()
}

/// A copy with the configs that its target has accepted.
#[derive(Debug)]
pub(crate) struct ConfiguredCopy {
    pub(crate) claim: Claim,
    /// The configs of modules.
    pub(crate) properties: Arc<BTreeMap<String, String>>,
    is_compacted: bool,
    /// True if the target compacts the topic, or deletes its old records, on its own.
    pub(crate) is_cleaned: bool,
    pub(crate) has_retention: bool,
    /// True if the cleanup policy permits DeleteRecords, and if it does so only until the promotion.
    pub(crate) may_delete: bool,
    pub(crate) has_temporary_policy: bool,
    /// The largest batch that the topic accepts, and the largest one that the mirror builds. A replica that is added after
    /// the promotion must be able to store that.
    pub(crate) pass_max: usize,
    pub(crate) merge_max: usize,
    pub(crate) segment_bytes: usize,
    pub(crate) segment_ms: i64,
    /// The age above which the topic refuses a record.
    pub(crate) age_max_ms: i64,
    /// True if the topic would replace timestamps with its final configs, or with the defaults.
    pub(crate) may_restamp: bool,
}

impl ConfiguredCopy {
    pub(crate) fn new(claim: Claim, configs: &HeldConfigs, real: &TopicSettings) -> Self {
        let policy = real.value(CLEANUP_POLICY).unwrap_or("delete");
        let may_delete = policy.contains("delete");
        let size = |value: Option<&str>| value.and_then(|value| value.parse().ok()).unwrap_or(usize::MAX);
        let pass_max = size(real.value(MESSAGE_BYTES)).min(size(real.value(SEGMENT_BYTES)));
        let promoted_max = size(configs.value(MESSAGE_BYTES)).min(size(configs.value(SEGMENT_BYTES)));
        let ms = |name: &str| real.value(name).and_then(|value| value.parse().ok()).unwrap_or(i64::MAX);
        Self {
            claim,
            properties: configs.properties(),
            is_compacted: configs.is_compacted(),
            is_cleaned: policy.contains("compact"),
            has_retention: may_delete
                && RETENTION.iter().any(|name| real.value(name).is_some_and(|value| value != "-1")),
            may_delete,
            has_temporary_policy: configs
                .value(CLEANUP_POLICY)
                .is_some_and(|promoted| !is_same(promoted, policy)),
            pass_max,
            merge_max: pass_max.min(promoted_max).saturating_sub(HEADER_LEN).min(MERGED_BYTES),
            segment_bytes: size(real.value(SEGMENT_BYTES)),
            segment_ms: ms(ROLLING.0),
            age_max_ms: ms(BEFORE_MAX).min(ms(DIFFERENCE_MAX)),
            may_restamp: [&configs.overrides, &configs.defaults]
                .iter()
                .any(|all| all.get(TIMESTAMP_TYPE).is_some_and(|kind| kind != "CreateTime")),
        }
    }

    /// Describes a partition of the copy of a topic for a module.
    pub(crate) fn remote(
        &self,
        (topic, partition): (&str, &Partition),
        end: i64,
        source: SourcePosition,
    ) -> Remote {
        let properties = Arc::clone(&self.properties);
        let is_compacted = self.is_compacted;
        Remote {
            properties,
            is_compacted,
            end,
            source,
            source_topic: Some(topic.to_owned()),
            ..Remote::new(partition.clone(), self.claim.copy_id)
        }
    }
}
