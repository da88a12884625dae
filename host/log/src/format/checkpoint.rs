//! The facts of a partition: state besides the batches that must survive a crash. They are stored in the
//! checked file `verbatim.facts`, which is replaced as a whole.
//!
//! For Kafka's tools, `leader-epoch-checkpoint` and `partition.metadata` are written beside it in Kafka's
//! formats. Only the epochs in the facts are authoritative.

use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;

use verbatim_contract::{EpochEntry, EpochHistory};

use super::checked::{atomic_replace, read_checked, read_whole, replace_file, restore_checked};
use super::flushed::Flushed;
use crate::io::write_all;
use crate::{Io, LogError};

const KIND: &str = "partition-facts";
/// The version of facts without newer features.
const VERSION: u32 = 1;
/// The version of facts with the mode `exact-rewrite`. Software that supports only version 1 must not open
/// such a log, because it would append batches without digests.
const REWRITE_VERSION: u32 = 2;
pub(crate) const FILE: &str = "verbatim.facts";
const EPOCHS_FILE: &str = "leader-epoch-checkpoint";
const METADATA_FILE: &str = "partition.metadata";

/// The durable facts of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartitionCheckpoint {
    pub(crate) exact: bool,
    /// Whether the partition is exact and keeps the digest of each received batch.
    pub(crate) keeps_received: bool,
    pub(crate) start: i64,
    /// A lower bound of the log end, independent of the batches.
    pub(crate) end: i64,
    pub(crate) shown_epoch: i32,
    pub(crate) epochs: Arc<EpochHistory>,
    /// The target of a truncation that has begun and must be completed.
    pub(crate) cut: Option<i64>,
    pub(crate) checkpoint: Option<Checkpoint>,
}

/// The state of the log after a clean close.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub(crate) end: i64,
    /// Base offset of the last segment.
    pub(crate) segment: i64,
    /// Length of that segment in bytes.
    pub(crate) length: u64,
}

impl PartitionCheckpoint {
    pub(crate) fn new(exact: bool, keeps_received: bool) -> Self {
        let epochs = Arc::new(EpochHistory::new());
        let keeps_received = exact && keeps_received;
        Self { exact, keeps_received, start: 0, end: 0, shown_epoch: -1, epochs, cut: None, checkpoint: None }
    }

    /// Returns the epochs for modification. Copies them only if they are shared.
    pub(crate) fn epochs_mut(&mut self) -> &mut EpochHistory {
        Arc::make_mut(&mut self.epochs)
    }

    /// Replaces the file durably.
    pub(crate) fn write(&self, io: &dyn Io, folder: &Path) -> Result<(), LogError> {
        let version = if self.keeps_received { REWRITE_VERSION } else { VERSION };
        atomic_replace(io, &folder.join(FILE), KIND, version, self.to_text().as_bytes())
    }

    /// Reads the file. Returns `None` if it does not exist.
    pub(crate) fn read(io: &dyn Io, folder: &Path) -> Result<Option<Self>, LogError> {
        let path = folder.join(FILE);
        let Some((_, content)) = read_checked(io, &path, KIND, REWRITE_VERSION)? else { return Ok(None) };
        Self::from_content(&path, &content).map(Some)
    }

    /// Reads the file, even if one byte is damaged. The boolean tells whether it was.
    pub(crate) fn read_or_restore(io: &dyn Io, folder: &Path) -> Result<Option<(Self, bool)>, LogError> {
        let path = folder.join(FILE);
        match Self::read(io, folder) {
            Err(damage @ LogError::Corrupt { .. }) => {
                let content = restore_checked(io, &path, KIND, REWRITE_VERSION)?.ok_or(damage)?;
                Ok(Some((Self::from_content(&path, &content)?, true)))
            }
            facts => Ok(facts?.map(|facts| (facts, false))),
        }
    }

    /// Returns how much of the last segment with batches is known to be durable, according to the last clean
    /// close or flush.
    pub(crate) fn flushed(&self, io: &dyn Io, folder: &Path) -> Result<Option<Flushed>, LogError> {
        match self.checkpoint.filter(|closed| closed.length > 0) {
            Some(Checkpoint { end, segment, length }) => Ok(Some(Flushed { segment, length, end })),
            None => Flushed::read(io, folder),
        }
    }

    /// Returns the same information for the segment that begins at an offset.
    pub(crate) fn flushed_of(
        &self,
        segment: i64,
        io: &dyn Io,
        folder: &Path,
    ) -> Result<Option<Flushed>, LogError> {
        Ok(self.flushed(io, folder)?.filter(|flushed| flushed.segment == segment))
    }

    fn from_content(path: &Path, content: &[u8]) -> Result<Self, LogError> {
        let text = String::from_utf8_lossy(content);
        Self::parse(&text).map_err(|line| {
            LogError::corrupt(path, 0, format!("expected {} in line=`{}`", line.expected, line.found))
        })
    }

    fn to_text(&self) -> String {
        let mode = match (self.exact, self.keeps_received) {
            (true, true) => "exact-rewrite",
            (true, false) => "exact",
            (false, _) => "normal",
        };
        let cut = self.cut.map_or_else(|| "none".to_owned(), |cut| cut.to_string());
        let checkpoint = self.checkpoint.map_or_else(
            || "none".to_owned(),
            |checkpoint| format!("{} {} {}", checkpoint.end, checkpoint.segment, checkpoint.length),
        );
        let mut text = format!(
            "mode {mode}\nstart {}\nend {}\nshown-epoch {}\ncut {cut}\ncheckpoint {checkpoint}\nepochs {}\n",
            self.start,
            self.end,
            self.shown_epoch,
            self.epochs.entries().len(),
        );
        for entry in self.epochs.entries() {
            text.push_str(&format!("{} {}\n", entry.epoch, entry.start));
        }
        text
    }

    fn parse(text: &str) -> Result<Self, Line<'_>> {
        let mut lines = Lines(text.lines());
        let (exact, keeps_received) = lines.value("mode", |value| match value {
            "exact-rewrite" => Some((true, true)),
            "exact" => Some((true, false)),
            "normal" => Some((false, false)),
            _ => None,
        })?;
        let start = lines.value("start", |value| value.parse().ok())?;
        let end = lines.value("end", |value| value.parse().ok())?;
        let shown_epoch = lines.value("shown-epoch", |value| value.parse().ok())?;
        let cut = lines.value("cut", |value| optional(value, |value| value.parse().ok()))?;
        let checkpoint = lines.value("checkpoint", |value| optional(value, parse_checkpoint))?;
        let count: usize = lines.value("epochs", |value| value.parse().ok())?;
        let mut entries = Vec::new();
        for line in lines.0 {
            entries.push(parse_entry(line).ok_or(Line { expected: "an epoch and its start", found: line })?);
        }
        let history = EpochHistory::from_entries(entries).filter(|history| history.entries().len() == count);
        let epochs =
            history.ok_or(Line { expected: "rising epoch entries, as many as stated,", found: "epochs" })?;
        Ok(Self { exact, keeps_received, start, end, shown_epoch, epochs: Arc::new(epochs), cut, checkpoint })
    }
}

/// Writes `leader-epoch-checkpoint` for Kafka's tools. It is overwritten in place, which needs no access to the disk. A crash may
/// tear it, but every start writes it again.
pub(crate) fn write_epoch_checkpoint(
    io: &dyn Io,
    folder: &Path,
    epochs: &EpochHistory,
) -> Result<(), LogError> {
    let mut text = format!("0\n{}\n", epochs.entries().len());
    for entry in epochs.entries() {
        text.push_str(&format!("{} {}\n", entry.epoch, entry.start));
    }
    let path = folder.join(EPOCHS_FILE);
    let file = io.open(&path, true).map_err(LogError::io("create", &path))?;
    write_all(&*file, &mut [IoSlice::new(text.as_bytes())], 0).map_err(LogError::io("write", &path))?;
    file.set_len(u64::try_from(text.len()).unwrap_or(u64::MAX)).map_err(LogError::io("truncate", &path))
}

/// Writes or checks Kafka's `partition.metadata`. Fails if the folder belongs to another topic.
pub(crate) fn keep_metadata(io: &dyn Io, folder: &Path, topic_id: (u64, u64)) -> Result<(), LogError> {
    let path = folder.join(METADATA_FILE);
    let expected = kafka_id(topic_id);
    let stored = read_whole(io, &path)?.unwrap_or_default();
    let stored = String::from_utf8_lossy(&stored);
    let found = stored.lines().find_map(|line| line.strip_prefix("topic_id: "));
    // Ids are random. If half of the characters match, it is this topic's id with some damage.
    let is_id = |found: &&str| {
        let right = found.bytes().zip(expected.bytes()).filter(|(found, expected)| found == expected).count();
        found.len() == expected.len() && (right * 2 < expected.len() || right == expected.len())
    };
    match found.filter(is_id) {
        Some(found) if found == expected => Ok(()),
        Some(found) => {
            let detail =
                format!("folder belongs to another topic, expected topic_id {expected}, topic_id=`{found}`");
            Err(LogError::Folder { folder: folder.to_owned(), detail })
        }
        None => {
            let text = format!("version: 0\ntopic_id: {expected}\n");
            replace_file(io, &path, text.as_bytes())
        }
    }
}

/// Formats a topic id as Kafka does: 22 characters of URL-safe base64.
fn kafka_id((high, low): (u64, u64)) -> String {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let id = (u128::from(high) << 64) | u128::from(low);
    // 128 bits are 21 groups of six bits from the left, followed by two bits.
    let group = |index: u32| {
        let bits = if index < 21 { id >> (128 - 6 * (index + 1)) } else { id << 4 };
        let [low, ..] = bits.to_le_bytes();
        char::from(ALPHABET.get(usize::from(low & 63)).copied().unwrap_or(b'A'))
    };
    (0..22).map(group).collect()
}

/// A line with an unexpected content.
struct Line<'a> {
    expected: &'static str,
    found: &'a str,
}

struct Lines<'a>(std::str::Lines<'a>);

impl<'a> Lines<'a> {
    fn value<T>(&mut self, name: &'static str, parse: impl Fn(&'a str) -> Option<T>) -> Result<T, Line<'a>> {
        let found = self.0.next().unwrap_or_default();
        let value = found.strip_prefix(name).and_then(|rest| rest.strip_prefix(' ')).and_then(parse);
        value.ok_or(Line { expected: name, found })
    }
}

fn optional<'a, T>(value: &'a str, parse: impl Fn(&'a str) -> Option<T>) -> Option<Option<T>> {
    if value == "none" { Some(None) } else { parse(value).map(Some) }
}

fn parse_checkpoint(value: &str) -> Option<Checkpoint> {
    let mut words = value.split(' ');
    let end = words.next()?;
    let segment = words.next()?;
    let length = words.next()?;
    Some(Checkpoint { end: end.parse().ok()?, segment: segment.parse().ok()?, length: length.parse().ok()? })
}

fn parse_entry(line: &str) -> Option<EpochEntry> {
    let (epoch, start) = line.split_once(' ')?;
    Some(EpochEntry { epoch: epoch.parse().ok()?, start: start.parse().ok()? })
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn facts_round_trip() {
        assert!(!PartitionCheckpoint::new(false, true).keeps_received);
        let mut facts = PartitionCheckpoint::new(true, false);
        facts.epochs_mut().assign(3, 10);
        facts.epochs_mut().assign(7, 5_000_000_000);
        facts.start = 12;
        facts.end = 5_000_000_100;
        facts.shown_epoch = 9;
        assert!(PartitionCheckpoint::parse(&facts.to_text()).is_ok_and(|parsed| parsed == facts));
        facts.keeps_received = true;
        facts.cut = Some(40);
        facts.checkpoint = Some(Checkpoint { end: 40, segment: 0, length: 4567 });
        assert!(PartitionCheckpoint::parse(&facts.to_text()).is_ok_and(|parsed| parsed == facts));
        for damage in ["mode exact-rewrite", "end 1", "epochs 2", "3 10"] {
            let text = facts.to_text().replace(damage, "nonsense");
            assert!(
                PartitionCheckpoint::parse(&text).is_err() == facts.to_text().contains(damage),
                "{damage}"
            );
        }
    }

    #[test]
    fn topic_ids_have_kafkas_notation() {
        assert_eq!(kafka_id((0, 0)), "AAAAAAAAAAAAAAAAAAAAAA");
        assert_eq!(kafka_id((0, 1)), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(kafka_id((u64::MAX, u64::MAX)), "_____________________w");
        assert_eq!(kafka_id((0x0123_4567_89ab_cdef, 0xfedc_ba98_7654_3210)), "ASNFZ4mrze_-3LqYdlQyEA");
    }

    #[test]
    fn lines_state_the_expectation() {
        let line = PartitionCheckpoint::parse("mode exact\nstart x\n").err().unwrap();
        assert_eq!((line.expected, line.found), ("start", "start x"));
    }
}
