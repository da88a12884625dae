//! The records in the state topic. Decisions are made only by [`CopyState`]; each other kind has one writer.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::layout::Layout;
use crate::configs::MIN_INSYNC;

/// A record that belongs to one copy or to one of its partitions.
pub(crate) trait Record: Serialize + DeserializeOwned {
    /// Its part of the key.
    const KIND: &'static str;

    /// Returns true if releases before 0.7.0 would misunderstand it.
    fn needs_format_3(&self) -> bool {
        false
    }
}

/// The statement that a topic of the target is the copy of a source's topic. Written by the mirror that creates it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    /// The name at the target.
    pub(crate) topic: String,
    /// Distinguishes the records of this copy from those of earlier ones with its name.
    #[serde(with = "text")]
    pub(crate) copy_id: Uuid,
    /// The topic's id at the target; nil if it has none.
    #[serde(with = "text")]
    pub(crate) topic_id: Uuid,
    /// The topic's id at the source; nil if it has none.
    #[serde(with = "text")]
    pub(crate) source_topic_id: Uuid,
    /// The producer ids of records and of markers, on which all mirrors agree. Claims of format 1 have none.
    #[serde(default)]
    pub(crate) producers: Option<(i64, i64)>,
}

impl Claim {
    /// Returns the part of a partition's transactional id after the common prefix.
    pub(crate) fn transactional_id(&self, index: i32, lane: u32) -> String {
        format!("{}.{index}.{lane}", self.copy_id)
    }

    /// Returns the owner of records that belong to no copy. The name must not be that of a topic.
    pub(crate) fn owner(name: String) -> Self {
        let nil = Uuid::nil();
        Self { topic: name, copy_id: nil, topic_id: nil, source_topic_id: nil, producers: None }
    }
}

/// The configs of a copy that its topic does not have. Written by mirrors.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HeldConfigs {
    /// The overrides of [held](super::held) configs after the promotion, and the configs that Kafka does not know.
    pub(crate) overrides: BTreeMap<String, String>,
    /// The target's defaults of held configs. Kafka does not report all of them while they are overridden.
    pub(crate) defaults: BTreeMap<String, String>,
}

/// A copy's `min.insync.replicas` before it was [lowered](super::lowering). Written once, at least a [`WRITE_LEASE`](super::WRITE_LEASE) earlier, so that all mirrors
/// know of it by then. Unlike [`HeldConfigs`], no mirror with older knowledge overwrites it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lowering {
    pub(crate) own: Option<String>,
    pub(crate) default: String,
}

/// The configs with which a copy was created, and that the target has accepted but not stored. Written with its claim.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unstored(pub(crate) BTreeMap<String, String>);

/// The progress of a partition. Written by the mirror that owns it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Checkpoint {
    /// The producer ids of records and of markers.
    pub(crate) producer: i64,
    pub(crate) marker_producer: i64,
    /// Counts the starts of this partition. As the coordinator epoch of markers, it fences those of earlier starts.
    pub(crate) generation: i32,
    /// True unless the owner has ended without a write in flight.
    pub(crate) is_open: bool,
    /// True while its writes are so many or so large that they may wait in the network or at the leader.
    pub(crate) may_queue: bool,
    /// The number of transactional ids that may have a transaction.
    pub(crate) transactional_ids: u32,
    /// The offset up to which the copy is known to be right, and the producer's epoch and next sequence number there.
    pub(crate) end: i64,
    pub(crate) epoch: i16,
    pub(crate) sequence: i32,
    /// True from the announcement of a chain until it is confirmed or fenced.
    pub(crate) has_chain: bool,
    /// The chain that begins at `end`, until it is confirmed or compared with the source.
    #[serde(skip_serializing_if = "Layout::is_empty")]
    pub(crate) chain: Layout,
    /// True once the source has been read at the end of the copy. From then on, the copy must not miss a record.
    pub(crate) has_begun: bool,
    /// The offsets of the first and the last record of the source below `end`, and that of the last filler with a key.
    pub(crate) first_record: Option<i64>,
    pub(crate) last_record: Option<i64>,
    pub(crate) last_filler: Option<i64>,
    /// The largest timestamp of the batch with which the active segment begins, unless the segment's size has begun another.
    pub(crate) segment_ms: Option<i64>,
    /// True if the copy of a compacted topic has markers. Any of them may have begun a segment.
    pub(crate) has_markers: bool,
    /// The offset of the last write that was to begin a segment, and its largest timestamp.
    pub(crate) roll: Option<(i64, i64)>,
    /// The offset after the fillers that lead to the log start offset. Release 0.3.0 has left it at 0.
    pub(crate) filled_start: i64,
    /// True while these are deleted, but a crash could bring them back, or they disturb searches by time.
    pub(crate) is_start_pending: bool,
    /// A difference from the source that does not stop the copy.
    pub(crate) difference: Option<String>,
    /// The highest log start offset that the source has had.
    pub(crate) source_start: i64,
    /// A leader epoch of the source, and an offset at or below `end` that this epoch has reached.
    pub(crate) source_epoch: Option<(i32, i64)>,
    /// The source's high watermark when it was last seen, and that time in milliseconds since 1970.
    pub(crate) source_end: i64,
    pub(crate) source_seen_ms: u64,
    /// The reason why the copy is wrong from `end` on. A client cannot truncate a log, so this is final.
    pub(crate) spoiled: Option<String>,
}

impl Checkpoint {
    /// Returns the offset below which a copy of this claim may have had fillers.
    pub(crate) fn fillers_end(&self, claim: &Claim) -> i64 {
        let unrecorded = self.first_record.unwrap_or(self.end).min(self.source_start);
        self.filled_start.max(if claim.producers.is_none() { unrecorded } else { 0 })
    }
}

/// The records of a partition that the source does not have. It exists while consumers can see any.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "stage")]
pub(crate) enum Fillers {
    /// They lead to the source's log start offset, and are deleted.
    Start,
    /// They are written into the gaps of a compacted topic.
    Writing,
    /// The next write must begin a segment, because the cleaner omits the active one.
    Rolling,
    /// The target's cleaner removes them.
    Cleaning,
}

/// The state of a topic name at the target. It changes only by compare-and-set, so a writer with old knowledge changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CopyState {
    /// The number of changes so far.
    pub(crate) step: u64,
    /// The number of promotions and aborts of all copies with this name.
    pub(crate) decisions: u32,
    pub(crate) claim: Claim,
    pub(crate) stage: Stage,
    /// If an abort has just released a former source, the offsets by partition up to which it had only copied records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) released_at: Vec<i64>,
}

/// The stages of a copy. Any process may undo `Sealed`, but `Promoted` is final.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Stage {
    /// The name has no copy.
    Vacant,
    /// Mirrors may write.
    Copy,
    /// Mirrors stop writing, so that a promotion can check the copy.
    Sealed,
    Promoted {
        /// The log end offsets after the last write of a mirror, by partition.
        ends: Vec<i64>,
        /// The configs at that time, which no late record of a mirror can replace.
        configs: HeldConfigs,
        /// The overrides of the configs that are not held, if they are known.
        others: Option<BTreeMap<String, String>>,
        /// True once the topic has its configs, and producers may write.
        is_complete: bool,
    },
    /// The copy is being deleted or released, and cannot be promoted.
    Aborted,
}

impl CopyState {
    pub(crate) fn vacant(topic: &str) -> Self {
        let claim = Claim::owner(topic.to_owned());
        Self { step: 0, decisions: 0, claim, stage: Stage::Vacant, released_at: Vec::new() }
    }

    /// Returns the state that follows this one.
    pub(crate) fn then(&self, stage: Stage) -> Self {
        let is_decision = stage == Stage::Aborted || stage.ends().is_some() && self.stage.ends().is_none();
        let decisions = self.decisions.saturating_add(is_decision.into());
        let step = self.step.saturating_add(1);
        let claim = self.claim.clone();
        Self { step, decisions, claim, stage, released_at: Vec::new() }
    }

    /// Returns the offsets by partition up to which a former source is known to agree with its successor, given their ids
    /// and the ends at the promotion. An aborted way back has extended this range.
    pub(crate) fn common_ends(
        &self,
        (former, successor): (Uuid, Uuid),
        promoted_at: Option<&[i64]>,
    ) -> Option<Vec<i64>> {
        // Without ids, only the record of a promotion relates two topics.
        let is_related = (self.claim.topic_id, self.claim.source_topic_id) == (former, successor)
            && (promoted_at.is_some() || !former.is_nil() && !successor.is_nil());
        if !is_related || self.released_at.is_empty() {
            return promoted_at.map(<[i64]>::to_vec);
        }
        let promoted = promoted_at.unwrap_or_default().iter().chain(std::iter::repeat(&0));
        Some(
            self.released_at
                .iter()
                .zip(promoted)
                .map(|(released, promoted)| *released.max(promoted))
                .collect(),
        )
    }

    /// Returns true if the name is claimed for the topic with this id.
    pub(crate) fn is_of(&self, topic_id: Uuid) -> bool {
        self.stage != Stage::Vacant && self.claim.topic_id == topic_id
    }
}

impl Stage {
    /// Returns the ends of a promoted copy.
    pub(crate) const fn ends(&self) -> Option<&Vec<i64>> {
        if let Self::Promoted { ends, .. } = self { Some(ends) } else { None }
    }

    pub(crate) const fn is_complete(&self) -> bool {
        matches!(self, Self::Promoted { is_complete: true, .. })
    }
}

/// The stage of a copy in format 1, where it could be overwritten. It is only read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Promotion {
    pub(super) ends: Option<Vec<i64>>,
    pub(super) is_complete: bool,
}

/// The configs of the source that a promoted copy has got. Written by a migration, and removed after its last comparison.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SourceConfigs(pub(crate) BTreeMap<String, String>);

/// Records that a paused mirror has stored a second time, after the copy was sealed. Written by that mirror.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Repeated(pub(crate) std::ops::Range<i64>);

/// The state of a topic before it became a copy. Written by the mirror that continues it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// The log end offsets by partition.
    pub(crate) ends: Vec<i64>,
    pub(crate) overrides: BTreeMap<String, String>,
    /// The number of times that source and copy have swapped their roles.
    pub(crate) reversals: u32,
    /// True if the source is known to be a promoted copy of it.
    #[serde(default)]
    pub(crate) was_source: bool,
}

/// The offsets up to which the partitions were compared with the source. Written by a migration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verified {
    pub(crate) ends: BTreeMap<i32, i64>,
}

impl Record for Origin {
    const KIND: &'static str = "origin";
}

impl Record for SourceConfigs {
    const KIND: &'static str = "source-configs";
}

impl Record for Repeated {
    const KIND: &'static str = "repeated";
}

impl Record for Verified {
    const KIND: &'static str = "verified";
}

impl Record for HeldConfigs {
    const KIND: &'static str = "settings";

    fn needs_format_3(&self) -> bool {
        self.defaults.contains_key(MIN_INSYNC)
    }
}

impl Record for Lowering {
    const KIND: &'static str = "lowering";
}

impl Record for Unstored {
    const KIND: &'static str = "unstored";
}

impl Record for Checkpoint {
    const KIND: &'static str = "checkpoint";
}

impl Record for Fillers {
    const KIND: &'static str = "fillers";
}

impl Record for Promotion {
    const KIND: &'static str = "promotion";
}

mod text {
    use serde::{Deserialize, Deserializer, Serializer, de};
    use uuid::Uuid;

    pub(super) fn serialize<S: Serializer>(id: &Uuid, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(id)
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(deserializer: D) -> Result<Uuid, D::Error> {
        Uuid::parse_str(&String::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn is_kept<T: Serialize + DeserializeOwned>(stored: &str) {
        let read = serde_json::to_value(serde_json::from_str::<T>(stored).unwrap()).unwrap();
        for (name, value) in serde_json::from_str::<serde_json::Map<_, _>>(stored).unwrap() {
            assert_eq!(read.get(&name), Some(&value), "{name}");
        }
    }

    #[test]
    fn an_aborted_way_back_extends_the_common_ends_of_its_own_topics() {
        let [nil, old, new] = [0, 1, 2].map(Uuid::from_u128);
        let promoted = Some([5, 2].as_slice());
        let released = |topic_id, source_topic_id| CopyState {
            claim: Claim { topic_id, source_topic_id, ..Claim::owner("a".to_owned()) },
            released_at: vec![10, 0, 3],
            ..CopyState::vacant("a")
        };
        assert_eq!(released(old, new).common_ends((old, new), promoted), Some(vec![10, 2, 3]));
        assert_eq!(released(old, new).common_ends((old, new), None), Some(vec![10, 0, 3]));
        assert_eq!(released(old, new).common_ends((new, new), promoted), Some(vec![5, 2]));
        assert_eq!(released(old, new).common_ends((old, old), None), None);
        assert_eq!(released(nil, new).common_ends((nil, new), promoted), Some(vec![10, 2, 3]));
        assert_eq!(released(nil, new).common_ends((nil, new), None), None);
        assert_eq!(released(old, new).then(Stage::Copy).common_ends((old, new), None), None);
    }

    #[test]
    fn the_records_of_an_aborted_way_back_are_read_whole() {
        is_kept::<Origin>(r#"{"ends":[5,2],"overrides":{},"reversals":1,"was_source":true}"#);
        let id = "00000000-0000-0000-0000-000000000001";
        is_kept::<CopyState>(&format!(
            r#"{{"step":3,"decisions":1,"stage":"vacant","released_at":[10,6],
            "claim":{{"topic":"a","copy_id":"{id}","topic_id":"{id}","source_topic_id":"{id}","producers":[1,2]}}}}"#
        ));
    }

    #[test]
    fn the_records_of_version_1_are_read_whole() {
        let id = "00000000-0000-0000-0000-000000000001";
        is_kept::<Claim>(&format!(
            r#"{{"topic":"a","copy_id":"{id}","topic_id":"{id}","source_topic_id":"{id}"}}"#
        ));
        is_kept::<HeldConfigs>(r#"{"overrides":{"retention.ms":"5"},"defaults":{"segment.ms":"6"}}"#);
        is_kept::<Origin>(r#"{"ends":[1,2],"overrides":{"retention.ms":"5"},"reversals":1}"#);
        is_kept::<Verified>(r#"{"ends":{"0":1,"1":2}}"#);
        is_kept::<Fillers>(r#"{"stage":"cleaning"}"#);
        is_kept::<Promotion>(r#"{"ends":[1,2],"is_complete":true}"#);
        is_kept::<Checkpoint>(
            r#"{"producer":1,"marker_producer":2,"generation":3,"is_open":true,"transactional_ids":4,"end":9,"sequence":5,
            "has_begun":true,"first_record":1,"last_record":8,"last_filler":7,"segment_ms":6,"difference":"a","source_start":1,
            "source_epoch":[2,9],"source_end":10,"source_seen_ms":11,"spoiled":"b"}"#,
        );
    }
}
