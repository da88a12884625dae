//! The records in the topic `__verbatim`, and their sum.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use verbatim_batch::{Batch, BatchBuilder, NewRecord, frames};
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::error::ErrorCode;
use verbatim_topics::deployments::{Entry, ModuleRecords};

use crate::cluster::copy::{CopyRecord, VERSION};
use crate::errors::ApiError;

/// The name of the topic.
pub(crate) const TOPIC: &str = verbatim_protocol::names::HOSTS_TOPIC;
/// The size in bytes after which a new batch begins.
const BATCH_BYTES: usize = 256 << 10;

/// The id of the [`format_mark`], which no topic has.
const MARK: Uuid = Uuid::from_bytes(*b"verbatim-pattern");

/// The last record of each topic that is or was a copy.
pub(crate) type Records = BTreeMap<Uuid, Arc<CopyRecord>>;
/// A change of a record. `None` means that the copy was deleted.
pub(crate) type Change = (Uuid, Option<CopyRecord>);

/// The content of the topic as far as this host has read it.
#[derive(Debug, Default)]
pub(super) struct Known {
    /// The topic's id. It changes if the topic is deleted and created again.
    pub(super) topic: Uuid,
    pub(super) copies: Arc<Records>,
    pub(super) modules: Arc<ModuleRecords>,
    /// The next offset to read.
    pub(super) offset: i64,
}

/// Returns the record that precedes patterns. Earlier releases would skip those, and create copies without their modules. They take
/// this one for a copy of a later version, and so refuse to join.
pub(in crate::cluster) fn format_mark() -> Entry {
    let copy = r#"{"version":3,"name":"","properties":{},"replicas":0,"epoch_boundary":0}"#;
    (crate::topic_id::format(MARK), Some(copy.into()))
}

/// Encodes changes.
pub(super) fn batches(changes: &[Change]) -> Result<Vec<Vec<u8>>, ApiError> {
    let mut encoded = Vec::new();
    let mut bytes = 0_usize;
    for (topic, record) in changes {
        let value = record.as_ref().map(serde_json::to_vec).transpose();
        let value = value.map_err(|error| ApiError::storage(error.to_string()))?;
        let key = crate::topic_id::format(*topic);
        bytes = bytes.saturating_add(value.as_ref().map_or(key.len(), Vec::len));
        encoded.push((bytes / BATCH_BYTES, key, value));
    }
    let batches = encoded.chunk_by(|one, next| one.0 == next.0).map(|records| {
        let mut batch = BatchBuilder::new(0);
        let now = now_ms();
        for (delta, (_, key, value)) in (0..).zip(records) {
            let record = NewRecord::new(delta, now).key(key.as_bytes());
            batch = batch.record(match value {
                Some(value) => record.value(value),
                None => record,
            });
        }
        batch.build().map_err(|error| ApiError::storage(error.to_string()))
    });
    batches.collect()
}

impl Known {
    /// Returns true if everything below `end` has been read from the topic with this id.
    pub(super) fn reaches(&self, topic: Uuid, end: i64) -> bool {
        end == 0 || self.topic == topic && self.offset >= end
    }

    /// Applies changes in order. Returns the copies whose last record has a lower boundary or stage than an earlier one: two hosts wrote at
    /// the same time. These never sink, so the record must be written again before the earlier one is compacted away.
    pub(super) fn apply(&mut self, changes: Vec<Change>) -> Vec<Uuid> {
        let mut outdated = BTreeSet::new();
        for (id, record) in changes {
            outdated.remove(&id);
            let Some(mut record) = record else {
                Arc::make_mut(&mut self.copies).remove(&id);
                continue;
            };
            if self.copies.get(&id).is_some_and(|known| record.catch_up(known)) {
                outdated.insert(id);
            }
            Arc::make_mut(&mut self.copies).insert(id, Arc::new(record));
        }
        outdated.into_iter().collect()
    }
}

/// Returns the changes in fetched batches, and the offset after them.
pub(super) fn parse(records: &[u8], mut offset: i64) -> Result<(Vec<Change>, i64), ApiError> {
    let mut changes = Vec::new();
    for frame in frames(records) {
        let batch = Batch::parse(frame.bytes()).map_err(|error| unreadable(offset, &error.to_string()))?;
        let records = batch.plain_records().ok_or_else(|| unreadable(offset, "compressed records"))?;
        for record in records.filter(|_| !batch.header().attributes.is_control()) {
            let record = record.map_err(|error| unreadable(offset, &error.to_string()))?;
            let key = record.key.and_then(|key| std::str::from_utf8(key).ok());
            // Without an authorizer, any client can write to the topic.
            let Some(id) = key.and_then(crate::topic_id::parse).filter(|id| *id != MARK) else { continue };
            changes.push((id, record.value.map(|value| copy(value, offset)).transpose()?));
        }
        offset = batch.header().next_offset().unwrap_or(offset).max(offset);
    }
    Ok((changes, offset))
}

fn copy(value: &[u8], offset: i64) -> Result<CopyRecord, ApiError> {
    let record: CopyRecord =
        serde_json::from_slice(value).map_err(|error| unreadable(offset, &error.to_string()))?;
    if record.version > VERSION {
        let problem = format!("version {} is unknown; use a newer version of Verbatim", record.version);
        return Err(unreadable(offset, &problem));
    }
    Ok(record)
}

pub(super) fn unreadable(offset: i64, problem: &str) -> ApiError {
    let text = format!("cannot read topic {TOPIC} at offset {offset}: {problem}");
    ApiError::new(ErrorCode::UnknownServerError, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::values::Values;

    #[test]
    fn records_whose_key_is_not_a_topic_id_are_skipped() {
        let batch = BatchBuilder::new(0).record(NewRecord::new(0, 0).key(b"x").value(b"y")).build();
        assert_eq!(batch.ok().and_then(|batch| parse(&batch, 0).ok()), Some((Vec::new(), 1)));
    }

    #[test]
    fn the_kept_patterns_are_read_whole_behind_their_mark() {
        let lines = include_str!("../../../../../tests/kept/hosts-patterns-1.txt").lines();
        let entries = lines.filter_map(|line| line.split_once(' '));
        let entries = Vec::from_iter(entries.map(|(key, value)| (key.to_owned(), Some(value.into()))));
        assert_eq!(entries.first(), Some(&format_mark()));
        let log = Vec::from_iter(entries.iter().flat_map(verbatim_topics::deployments::batch).flatten());
        assert_eq!(parse(&log, 0).ok().map(|(changes, _)| changes), Some(Vec::new()));
        let mut records = ModuleRecords::default();
        verbatim_topics::deployments::parse(&log).into_iter().for_each(|entry| records.apply(entry));
        assert_eq!(Vec::from_iter(records.patterns.iter().map(|one| one.entry())), entries.split_at(1).1);
        let refused = copy(&format_mark().1.unwrap_or_default(), 0);
        assert!(refused.is_err_and(|error| error.text.contains("use a newer version")));
    }

    #[test]
    fn the_records_of_b022b56_are_read() {
        use crate::cluster::copy::Stage::{Done, Released, Restored, Sealed};

        let log = include_bytes!("../../../../../tests/kept/b022b56/__verbatim-0/00000000000000000000.log");
        let (changes, _) = parse(log, 0).unwrap_or_default();
        let records: Vec<CopyRecord> = changes.into_iter().filter_map(|(_, record)| record).collect();
        let found: Vec<_> = records.iter().map(|one| (one.name.as_str(), one.stage())).collect();
        let stages = [None, Some(Sealed), Some(Released), Some(Restored), Some(Done)];
        assert_eq!(found, [&[("orders", None)][..], &stages.map(|stage| ("promoted", stage))].concat());
        for record in &records {
            assert_eq!((record.replicas, record.epoch_boundary), (1, 100));
            assert_eq!(record.properties.get("retention.ms").map(String::as_str), Some("86400000"));
        }
    }

    #[test]
    fn a_boundary_never_sinks() {
        let record = |epoch_boundary| {
            let record = CopyRecord::new("orders".to_owned(), Values::new(), 3);
            Some(CopyRecord { epoch_boundary, ..record })
        };
        let id = Uuid::from_u128(1);
        let mut known = Known::default();
        assert!(known.apply(vec![(id, record(100)), (id, record(300))]).is_empty());
        // Another host wrote at the same time and did not know the last record.
        assert_eq!(known.apply(vec![(id, record(200))]), [id]);
        assert_eq!(known.copies.get(&id).map(|copy| copy.epoch_boundary), Some(300));
        assert!(known.apply(vec![(id, record(200)), (id, record(300))]).is_empty());
        assert!(known.apply(vec![(id, None)]).is_empty() && known.copies.is_empty());
    }
}
