//! The format of scenario files, which `docs/embed/scenarios.md` describes. Unknown keys are errors.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use toml::Spanned;

/// The mode of the topic in a scenario.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq, Hash)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// The partition assigns offsets.
    Normal,
    /// The writer chooses offsets and leader epochs (`produce.at.offset`).
    Exact,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct File {
    /// Named batches, to which `use` refers.
    #[serde(default)]
    pub(crate) batch: BTreeMap<String, BatchSpec>,
    /// The scenarios with their positions in the file.
    #[serde(default)]
    pub(crate) scenario: Vec<Spanned<ScenarioSpec>>,
    /// Single records with their verdicts.
    #[serde(default)]
    pub(crate) record: Vec<Spanned<RecordCaseSpec>>,
    /// The module's own keys for all scenarios and records.
    #[serde(default)]
    pub(crate) config: BTreeMap<String, String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct ScenarioSpec {
    pub(crate) name: String,
    pub(crate) rules: Vec<String>,
    pub(crate) mode: Mode,
    #[serde(default)]
    pub(crate) policy: PolicySpec,
    /// The module's own keys.
    #[serde(default)]
    pub(crate) config: BTreeMap<String, String>,
    #[serde(default)]
    pub(crate) log: LogSpec,
    #[serde(default)]
    pub(crate) request: Vec<RequestSpec>,
    #[serde(default)]
    pub(crate) join: Vec<JoinSpec>,
}

/// Settings that differ from the defaults of the mode.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct PolicySpec {
    #[serde(default)]
    pub(crate) rewind: Rewind,
    #[serde(default)]
    pub(crate) rewrite: Rewrite,
    pub(crate) validate_records: Option<bool>,
    #[serde(default)]
    pub(crate) compacted: bool,
    #[serde(default)]
    pub(crate) log_append_time: bool,
    pub(crate) max_message_bytes: Option<u32>,
    pub(crate) segment_bytes: Option<u32>,
    pub(crate) before_max_ms: Option<i64>,
    pub(crate) after_max_ms: Option<i64>,
    pub(crate) min_insync: Option<u32>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Rewind {
    #[default]
    Refuse,
    Truncate,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Rewrite {
    #[default]
    Refuse,
    Allow,
}

/// The state of the log before the first request.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct LogSpec {
    pub(crate) start: Option<i64>,
    pub(crate) end: Option<i64>,
    pub(crate) high_watermark: Option<i64>,
    pub(crate) shown_epoch: Option<i32>,
    /// Pairs of epoch and start offset.
    pub(crate) epochs: Option<Vec<(i32, i64)>>,
    #[serde(default)]
    pub(crate) batches: Vec<BatchSpec>,
    pub(crate) replicas: Option<Vec<ReplicaSpec>>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct ReplicaSpec {
    pub(crate) id: i32,
    #[serde(default = "yes")]
    pub(crate) in_sync: bool,
    #[serde(default = "yes")]
    pub(crate) online: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct RequestSpec {
    pub(crate) now_ms: Option<i64>,
    pub(crate) acks: Option<i16>,
    pub(crate) api_version: Option<i16>,
    #[serde(default)]
    pub(crate) transactional: bool,
    pub(crate) tag: Option<TagSpec>,
    #[serde(default)]
    pub(crate) batches: Vec<BatchSpec>,
    /// Bytes after the batches, in hexadecimal.
    pub(crate) tail: Option<String>,
    pub(crate) expect: ExpectSpec,
}

/// The fields of the tag, or the whole tag in hexadecimal.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct TagSpec {
    pub(crate) hex: Option<String>,
    #[serde(default)]
    pub(crate) other_source_topic: bool,
    pub(crate) expected_end: Option<i64>,
    pub(crate) epoch_before: Option<i32>,
    pub(crate) source_start: Option<i64>,
    pub(crate) source_end: Option<i64>,
    pub(crate) source_epoch: Option<i32>,
    pub(crate) end_to: Option<i64>,
    pub(crate) truncate_to: Option<i64>,
    /// Pairs of epoch and start offset.
    pub(crate) entries: Option<Vec<(i32, i64)>>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct BatchSpec {
    /// The whole batch in hexadecimal.
    pub(crate) hex: Option<String>,
    /// The name of a batch in the file's `batch` table.
    #[serde(rename = "use")]
    pub(crate) named: Option<String>,
    pub(crate) base: Option<i64>,
    pub(crate) epoch: Option<i32>,
    pub(crate) records: Option<Vec<RecordSpec>>,
    pub(crate) codec: Option<String>,
    pub(crate) producer: Option<ProducerSpec>,
    #[serde(default)]
    pub(crate) transactional: bool,
    /// Makes a control batch of this type; 0 is ABORT, 1 is COMMIT.
    pub(crate) control: Option<i16>,
    /// Makes a LogAppendTime batch with this timestamp.
    pub(crate) log_append_time: Option<i64>,
    pub(crate) delete_horizon: Option<i64>,
    /// The payload in hexadecimal, which replaces the records.
    pub(crate) payload: Option<String>,
    #[serde(default)]
    pub(crate) header: HeaderSpec,
    /// If false, the checksum is not updated after `header` and `payload` have been applied.
    pub(crate) sealed: Option<bool>,
    #[serde(default)]
    pub(crate) wrong_crc: bool,
    /// Truncates the batch to this number of bytes and frames it with the new length.
    pub(crate) short: Option<usize>,
    /// Repeats the batch this many times.
    pub(crate) repeat: Option<u32>,
}

/// Header fields with values that no valid batch has.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct HeaderSpec {
    pub(crate) batch_length: Option<i32>,
    pub(crate) magic: Option<i8>,
    pub(crate) attributes: Option<i16>,
    pub(crate) last_offset_delta: Option<i32>,
    pub(crate) base_timestamp: Option<i64>,
    pub(crate) max_timestamp: Option<i64>,
    pub(crate) record_count: Option<i32>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct RecordSpec {
    pub(crate) offset: Option<i32>,
    pub(crate) timestamp: Option<i64>,
    pub(crate) key: Option<String>,
    pub(crate) key_hex: Option<String>,
    #[serde(default)]
    pub(crate) null_key: bool,
    pub(crate) value: Option<String>,
    /// Makes a value of this size.
    pub(crate) value_bytes: Option<usize>,
    #[serde(default)]
    pub(crate) null_value: bool,
    /// Pairs of name and value.
    #[serde(default)]
    pub(crate) headers: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct ProducerSpec {
    pub(crate) id: i64,
    #[serde(default)]
    pub(crate) epoch: i16,
    #[serde(default)]
    pub(crate) sequence: i32,
}

/// The expected result of a request.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct ExpectSpec {
    /// The reason of the refusal, spelled as in `wit/types.wit`.
    pub(crate) refused: Option<String>,
    pub(crate) code: Option<i16>,
    pub(crate) batch: Option<u32>,
    pub(crate) expected: Option<i64>,
    /// Texts that the refusal must contain.
    #[serde(default)]
    pub(crate) text: Vec<String>,
    /// The appended batches, in order.
    #[serde(default)]
    pub(crate) placed: Vec<PlacedSpec>,
    /// The base offsets of already stored batches, in order.
    #[serde(default)]
    pub(crate) duplicates: Vec<i64>,
    /// Texts that some of the module's lines must contain, in this order. An empty list allows no line.
    pub(crate) trace: Option<Vec<String>>,
    #[serde(default)]
    pub(crate) log: LogAfterSpec,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct PlacedSpec {
    pub(crate) base: i64,
    pub(crate) epoch: i32,
    pub(crate) bytes: Option<Kept>,
    /// The remaining records of a rewritten batch.
    pub(crate) records: Option<Vec<RecordSpec>>,
    pub(crate) max_timestamp: Option<i64>,
    pub(crate) log_append_time: Option<bool>,
}

/// The part of a batch that must be unchanged.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kept {
    /// Every byte.
    Same,
    /// All bytes except base offset and leader epoch.
    Placed,
    /// In addition, timestamp type, maxTimestamp and checksum may differ.
    Restamped,
    /// In addition, length, number of records and the records may differ, and the codec if no record remains.
    Rewritten,
}

/// The log after a request. Only the given fields are compared.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct LogAfterSpec {
    pub(crate) start: Option<i64>,
    pub(crate) end: Option<i64>,
    pub(crate) stable_offset: Option<i64>,
    pub(crate) shown_epoch: Option<i32>,
    /// Pairs of epoch and start offset.
    pub(crate) epochs: Option<Vec<(i32, i64)>>,
    /// Base offsets.
    pub(crate) batches: Option<Vec<i64>>,
    /// Producer id, first and last offset.
    pub(crate) aborted: Option<Vec<(i64, i64, i64)>>,
    /// Start, end and epoch of the source, as declared by the tag.
    pub(crate) source: Option<(i64, i64, i32)>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct JoinSpec {
    pub(crate) replica: ReplicaSpec,
    pub(crate) end: i64,
    /// A part of the expected reason. If absent, the replica must be allowed to join.
    pub(crate) refused: Option<String>,
}

fn yes() -> bool {
    true
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct RecordCaseSpec {
    pub(crate) name: String,
    /// The module's own keys, in addition to those of the file.
    #[serde(default)]
    pub(crate) config: BTreeMap<String, String>,
    pub(crate) key: Option<String>,
    pub(crate) value: Option<String>,
    pub(crate) value_hex: Option<String>,
    /// Pairs of name and value.
    #[serde(default)]
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) timestamp: Option<i64>,
    pub(crate) expect: Expect,
    /// A part of the refusal's message.
    pub(crate) message: Option<String>,
    pub(crate) becomes: Option<Becomes>,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Expect {
    Accept,
    Refuse,
    Change,
    Drop,
}

/// The parts of a changed record that differ from the original one.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Becomes {
    pub(crate) key: Option<String>,
    pub(crate) value: Option<String>,
    pub(crate) headers: Option<Vec<(String, String)>>,
}
