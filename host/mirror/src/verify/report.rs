//! The results of a verification, for people and programs.

use serde::ser::SerializeStruct as _;
use serde::{Deserialize, Serialize, Serializer};
use verbatim_batch::{Header, TimestampType};

use super::digest::Digest;
use crate::identity::Side;
use crate::inventory::State;

/// The [name of the verdict](PartitionReport::verdict_name) for partitions in which consumers read the same records.
pub const SAME_RECORDS: &str = "same-records";

/// A value for each side.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Both<T> {
    /// The source's value.
    pub source: T,
    /// The target's value.
    pub target: T,
}

impl<T> Both<T> {
    /// Returns the value of one side.
    pub const fn of(&self, side: Side) -> &T {
        match side {
            Side::Source => &self.source,
            Side::Target => &self.target,
        }
    }

    pub(super) const fn of_mut(&mut self, side: Side) -> &mut T {
        match side {
            Side::Source => &mut self.source,
            Side::Target => &mut self.target,
        }
    }
}

/// The result for a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// All compared data is equal, byte for byte, unless [only records](PartitionReport::has_same_records) were compared.
    #[serde(alias = "same-records")]
    Identical,
    /// Compaction may have made one side's records from the other's. All other data is equal.
    CompactedEqual,
    /// A module may have made the target's records from the source's, and the target's topic allows this. All
    /// other data is equal. Requires [`Options::allow_redacted`](super::Options::allow_redacted).
    Redacted,
    /// The target ends before the source, and is equal up to there.
    Behind,
    /// The logs differ.
    Diverged,
    /// One side does not have the topic or the partition.
    Missing,
    /// There is no result; see the reason.
    Undecided,
    /// Only a digest was requested.
    Digest,
}

impl Verdict {
    /// Returns the state of an item with this verdict.
    pub(super) const fn state(self) -> State {
        match self {
            Self::Identical | Self::CompactedEqual | Self::Redacted | Self::Digest => State::Copied,
            Self::Behind => State::Pending,
            Self::Diverged | Self::Missing => State::Failed,
            Self::Undecided => State::Unknown,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Identical => "identical",
            Self::CompactedEqual => "compacted-equal",
            Self::Redacted => "redacted",
            Self::Behind => "behind",
            Self::Diverged => "diverged",
            Self::Missing => "missing",
            Self::Undecided => "undecided",
            Self::Digest => "digest",
        }
    }

    const fn exit_code(self) -> u8 {
        match self {
            Self::Identical | Self::CompactedEqual | Self::Redacted | Self::Digest => 0,
            Self::Behind | Self::Diverged | Self::Missing => 1,
            Self::Undecided => 2,
        }
    }
}

impl std::fmt::Display for Verdict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// All fields of a batch header.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchHeader {
    /// The first offset.
    pub base_offset: i64,
    /// The last offset; `None` if it overflows.
    pub last_offset: Option<i64>,
    /// Size of the whole batch in bytes.
    pub bytes: Option<usize>,
    /// The leader epoch under which it was written.
    pub leader_epoch: i32,
    /// The attribute bits.
    pub attributes: i16,
    /// The codec's name or number.
    pub codec: String,
    /// `CreateTime` or `LogAppendTime`.
    pub timestamp_type: String,
    /// True if it belongs to a transaction.
    pub transactional: bool,
    /// True if it holds a marker.
    pub control: bool,
    /// Milliseconds since 1970. The delete horizon if the attributes mark it as such.
    pub base_timestamp: i64,
    /// Milliseconds since 1970.
    pub max_timestamp: i64,
    /// The producer id; negative if there is none.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
    /// The sequence number of the first record.
    pub base_sequence: i32,
    /// Number of remaining records.
    pub records: i32,
    /// The checksum in hexadecimal digits.
    pub crc: String,
}

impl From<&Header> for BatchHeader {
    fn from(header: &Header) -> Self {
        let attributes = header.attributes;
        let codec = attributes.codec();
        let timestamp_type = match attributes.timestamp_type() {
            TimestampType::CreateTime => "CreateTime",
            TimestampType::LogAppendTime => "LogAppendTime",
        };
        Self {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            bytes: header.total_len(),
            leader_epoch: header.leader_epoch,
            attributes: attributes.bits(),
            codec: codec.map_or_else(|number| format!("unknown {number}"), |codec| codec.to_string()),
            timestamp_type: timestamp_type.to_owned(),
            transactional: attributes.is_transactional(),
            control: attributes.is_control(),
            base_timestamp: header.base_timestamp,
            max_timestamp: header.max_timestamp,
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            records: header.record_count,
            crc: format!("{:08x}", header.crc),
        }
    }
}

/// The first difference.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// The first affected offset; `None` if the difference has no offset.
    pub offset: Option<i64>,
    /// The description of the difference.
    pub what: String,
    /// The batches at this offset, or the next ones, if batches differ.
    pub batches: Both<Option<Box<BatchHeader>>>,
}

impl Difference {
    pub(super) fn new(offset: impl Into<Option<i64>>, what: impl Into<String>) -> Self {
        Self { offset: offset.into(), what: what.into(), batches: Both::default() }
    }
}

/// The bounds of a log at the start of the verification.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    /// The log start offset.
    pub start: i64,
    /// The high watermark.
    pub end: i64,
    /// The last stable offset.
    pub last_stable_offset: i64,
}

/// The offsets from `from` up to, but not including, `to`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// The first offset.
    pub from: i64,
    /// The offset after the last one.
    pub to: i64,
}

impl std::fmt::Display for Range {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "[{}, {})", self.from, self.to)
    }
}

/// The sample of a partition that was compared.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Sampled {
    /// The requested fraction.
    pub fraction: f64,
    /// The seed for the selection.
    pub seed: u64,
    /// The compared offsets.
    pub windows: Vec<Range>,
}

/// The records that compaction removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compacted {
    /// The side that lacks records.
    pub side: Side,
    /// Number of missing records.
    pub records: u64,
    /// Number of batches that are missing completely.
    pub batches: u64,
}

/// The changes that a module made to the target, whose topic allows them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redacted {
    /// The module that the target's topic currently names (`produce.module`).
    pub module: String,
    /// Number of batches that differ from the source's.
    pub batches: u64,
    /// Number of dropped records.
    pub records_dropped: u64,
    /// Number of records with another key, value or headers.
    pub records_changed: u64,
}

impl std::fmt::Display for Redacted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { module, batches, records_dropped, records_changed } = self;
        let batches = counted(*batches, "batch", "batches");
        let dropped = counted(*records_dropped, "record", "records");
        write!(f, "redacted by module {module}: {batches}, {dropped} dropped, {records_changed} changed")
    }
}

/// Formats a number with its noun.
pub(super) fn counted(count: u64, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

/// The amount of data that was read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    /// Number of batches.
    pub batches: u64,
    /// Number of records, according to the batch headers.
    pub records: u64,
    /// Number of bytes.
    pub bytes: u64,
}

impl Count {
    pub(super) fn add(&mut self, header: &Header, bytes: usize) {
        self.batches = self.batches.saturating_add(1);
        self.records = self.records.saturating_add(u64::try_from(header.record_count).unwrap_or(0));
        self.bytes = self.bytes.saturating_add(u64::try_from(bytes).unwrap_or(0));
    }
}

/// The report on one partition.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct PartitionReport {
    /// The topic's name at the source.
    pub topic: String,
    /// Its name at the target.
    #[serde(default)]
    pub target_topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The verdict.
    pub verdict: Verdict,
    /// The reason for the verdict; empty if the logs are identical byte for byte.
    pub reason: String,
    /// The bounds of each side at the start; `None` if they are unknown.
    pub bounds: Both<Option<Bounds>>,
    /// The compared offsets.
    pub range: Option<Range>,
    /// The amount of data that was read from each side in this range, up to the first difference.
    pub count: Both<Count>,
    /// The digests of this range; `None` if it was not read completely, or if only records were compared.
    pub digest: Both<Option<Digest>>,
    /// The number of offsets that the target lacks at its end.
    pub behind: i64,
    /// The records that compaction removed, if any.
    pub compacted: Option<Compacted>,
    /// The changes that a module made, if any.
    pub redacted: Option<Redacted>,
    /// The first difference.
    pub difference: Option<Difference>,
    /// The compared sample, if only a part was compared.
    pub sampled: Option<Sampled>,
    /// The offset at which an interrupted run was resumed.
    pub resumed_from: Option<i64>,
    /// Other information, such as facts that could not be compared, or a log start offset that moved.
    pub notes: Vec<String>,
}

impl Serialize for PartitionReport {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut out = serializer.serialize_struct("PartitionReport", 16)?;
        macro_rules! fields {
            ($($field:ident),*) => { $(out.serialize_field(stringify!($field), &self.$field)?;)* };
        }
        fields!(topic, target_topic, partition);
        match self.has_same_records() {
            true => out.serialize_field("verdict", SAME_RECORDS)?,
            false => out.serialize_field("verdict", &self.verdict)?,
        }
        fields!(reason, bounds, range, count, digest, behind, compacted, redacted, difference, sampled);
        fields!(resumed_from, notes);
        out.end()
    }
}

impl PartitionReport {
    /// Returns true if consumers read the same records at the same offsets, while the batches may differ. The verdict is
    /// then [`Verdict::Identical`], with a reason.
    pub fn has_same_records(&self) -> bool {
        self.verdict == Verdict::Identical && !self.reason.is_empty()
    }

    /// Returns the name of the verdict in tables and JSON: [`SAME_RECORDS`], or that of [`Self::verdict`].
    pub fn verdict_name(&self) -> &'static str {
        if self.has_same_records() { SAME_RECORDS } else { self.verdict.name() }
    }

    pub(super) fn new(topic: &str, partition: i32) -> Self {
        Self {
            topic: topic.to_owned(),
            target_topic: topic.to_owned(),
            partition,
            verdict: Verdict::Undecided,
            reason: String::new(),
            bounds: Both::default(),
            range: None,
            count: Both::default(),
            digest: Both::default(),
            behind: 0,
            compacted: None,
            redacted: None,
            difference: None,
            sampled: None,
            resumed_from: None,
            notes: Vec::new(),
        }
    }

    pub(super) fn with_verdict(mut self, verdict: Verdict, reason: impl Into<String>) -> Self {
        self.verdict = verdict;
        self.reason = reason.into();
        self
    }
}

/// The report on the committed offset of one group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReport {
    /// The group id.
    pub group: String,
    /// The topic's name at the source.
    pub topic: String,
    /// Its name at the target.
    pub target_topic: String,
    /// The partition's index.
    pub partition: i32,
    /// `Identical`, `Behind`, `Missing`, `Diverged` or `Undecided`.
    pub verdict: Verdict,
    /// The description of the difference.
    pub reason: String,
    /// The committed offset of each side; `None` if there is none.
    pub committed: Both<Option<Committed>>,
}

/// A committed offset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Committed {
    /// The offset.
    pub offset: i64,
    /// The leader epoch; -1 if there is none.
    pub leader_epoch: i32,
    /// The metadata that the client committed.
    pub metadata: String,
}

/// The results of a verification.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The partitions in the order of topic and index.
    pub partitions: Vec<PartitionReport>,
    /// The committed offsets, if requested, in the order of group, topic and partition.
    pub groups: Vec<GroupReport>,
    /// Notes about the whole run, such as omitted topics with the reason.
    pub notes: Vec<String>,
    /// True if a pattern matches no topic or group, so that something expected was not compared, or if
    /// the configs of a copy are not current.
    #[serde(default)]
    pub unmatched: bool,
}

impl Report {
    /// Returns the exit code. 0: all verdicts are identical, compacted-equal, redacted or digest. 1: there
    /// are other verdicts. 2: as 0, except that some verdicts are undecided, or that a pattern matches nothing.
    pub fn exit_code(&self) -> u8 {
        let partitions = self.partitions.iter().map(|partition| partition.verdict);
        let groups = self.groups.iter().map(|group| group.verdict);
        let codes: Vec<u8> = partitions.chain(groups).map(Verdict::exit_code).collect();
        let worst = [1, 2].into_iter().find(|code| codes.contains(code));
        worst.unwrap_or(if self.unmatched { 2 } else { 0 })
    }
}
