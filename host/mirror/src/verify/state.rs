//! Stores the progress of a verification in a file, so that it can be resumed.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use verbatim_client::cluster::{Partition, id_text};
use verbatim_protocol::files::{read_text, read_text_within};

use super::aborted::Aborted;
use super::compare::Comparison;
use super::digest::Digest;
use super::options::Options;
use super::planned::Planned;
use super::redaction::Redaction;
use super::report::{Both, Bounds, Count, PartitionReport, Range, Verdict};

/// The version of the file format.
const VERSION: u32 = 3;
/// Unlike a file that people write, this one grows with the partitions.
const FILE_MIB_MAX: u32 = 1024;

/// The options that must be unchanged to resume a verification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Call {
    version: u32,
    source: Vec<String>,
    target: Vec<String>,
    from_offset: Option<i64>,
    to_offset: Option<i64>,
    allow_redacted: bool,
}

/// The contents of the file.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Content {
    call: Call,
    partitions: Vec<Entry>,
}

/// The part that the files of all versions have. Unlike a tree of values, it takes no memory for the rest.
#[derive(Deserialize)]
struct Head {
    call: Version,
}

#[derive(Deserialize)]
struct Version {
    version: u32,
}

/// The state of both sides of a partition at the first request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct InitialStatus {
    topic_ids: Both<String>,
    /// The leader epochs of both partitions.
    leader_epochs: Both<i32>,
    bounds: Both<Bounds>,
    /// The module that the target's topic allowed to rewrite records.
    rewriting_by: Option<String>,
    /// True if records are compared instead of batches.
    #[serde(default)]
    by_records: bool,
}

/// The state of one partition.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Entry {
    topic: String,
    partition: i32,
    /// The compared logs.
    #[serde(flatten)]
    stood: InitialStatus,
    /// The progress.
    pub(super) saved: Option<Saved>,
    /// The result.
    pub(super) report: Option<PartitionReport>,
}

/// The progress of a comparison in which both sides were equal, except for redaction. Owed records are not
/// stored, so a partition is resumed at the first missing record.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Saved {
    pub(super) range: Range,
    pub(super) at: i64,
    /// The leader epoch of the last batch below `at`; -1 if there is none.
    last_epoch: i32,
    /// The same at the target, if it is another one.
    #[serde(default)]
    target_epoch: Option<i32>,
    pub(super) digest: Both<Digest>,
    pub(super) count: Both<Count>,
    redaction: Redaction,
    times: Vec<i64>,
    transactions: BTreeSet<i64>,
    pub(super) aborted: Aborted,
}

impl Saved {
    /// Creates the progress for a comparison that has reached `at`, or returns `None` if a side lacks
    /// records or has fillers.
    pub(super) fn of(comparison: &Comparison, aborted: &Aborted, range: Range, at: i64) -> Option<Self> {
        let Both { source: last_epoch, target } = comparison.last_epochs;
        (comparison.is_whole() && comparison.position.filler.is_none()).then(|| Self {
            range,
            at,
            last_epoch,
            target_epoch: (target != last_epoch).then_some(target),
            digest: comparison.digest,
            count: comparison.count,
            redaction: comparison.redaction,
            times: comparison.times.clone(),
            transactions: comparison.compaction.open.source.clone(),
            aborted: aborted.clone(),
        })
    }

    pub(super) fn last_epochs(&self) -> Both<i32> {
        Both { source: self.last_epoch, target: self.target_epoch.unwrap_or(self.last_epoch) }
    }

    /// Restores the state of a comparison.
    pub(super) fn restore(&self, comparison: &mut Comparison) {
        comparison.digest = self.digest;
        comparison.count = self.count;
        comparison.redaction = self.redaction;
        comparison.times.clone_from(&self.times);
        comparison.last_epochs = self.last_epochs();
        comparison.position.at = self.at;
        let transactions = self.transactions.clone();
        comparison.compaction.open = Both { source: transactions.clone(), target: transactions };
    }
}

/// Stores the progress. Without a file, it is kept only in memory.
#[derive(Debug)]
pub(super) struct Store {
    path: Option<PathBuf>,
    content: Mutex<Content>,
}

impl Store {
    /// Reads the file if it exists.
    ///
    /// # Errors
    /// The file cannot be read or belongs to a verification with other options. Names the field, its value
    /// and the expected value.
    pub(super) fn open(options: &Options) -> Result<Self, String> {
        let call = Call {
            version: VERSION,
            source: options.source.bootstrap.clone(),
            target: options.target.as_ref().map(|target| target.bootstrap.clone()).unwrap_or_default(),
            from_offset: options.from_offset,
            to_offset: options.to_offset,
            allow_redacted: options.allow_redacted,
        };
        let fresh = Content { call: call.clone(), partitions: Vec::new() };
        let content = match &options.state {
            Some(path) => read(path)?.unwrap_or(fresh),
            None => fresh,
        };
        differs(&content.call, &call)?;
        Ok(Self { path: options.state.clone(), content: Mutex::new(content) })
    }

    /// Matches the stored progress with the current partitions. Partitions in progress are resumed within
    /// their original bounds. Results remain valid if the state of both sides has not changed; otherwise the
    /// partition is verified again. This also applies to topics that were re-created, or whose target may be
    /// rewritten by another module now.
    ///
    /// # Errors
    /// The file contains a partition that is not to be verified.
    pub(super) fn take_up<'a>(
        &self,
        partitions: impl Iterator<Item = &'a Planned>,
    ) -> Result<Vec<Entry>, String> {
        let mut content = self.content.lock();
        let mut known = std::mem::take(&mut content.partitions);
        for planned in partitions {
            let index = known.iter().position(|entry| entry.is_of(&planned.partition));
            let before = index.map(|index| known.swap_remove(index));
            let entry = match before.filter(|before| before.holds(&InitialStatus::of(planned))) {
                Some(before) => before,
                None => Entry::new(planned),
            };
            content.partitions.push(entry);
        }
        match known.first() {
            Some(entry) => Err(format!(
                "contains partition {} of topic `{}`, which is not to be verified",
                entry.partition, entry.topic
            )),
            None => Ok(content.partitions.clone()),
        }
    }

    /// Records the progress of a partition.
    pub(super) fn save(&self, partition: &Partition, saved: Saved) {
        self.change(partition, |entry| entry.saved = Some(saved));
    }

    /// Records the result of a partition.
    pub(super) fn done(&self, partition: &Partition, report: PartitionReport) {
        self.change(partition, |entry| entry.report = Some(report));
    }

    /// Returns true if the progress is stored in a file.
    pub(super) fn is_kept(&self) -> bool {
        self.path.is_some()
    }

    /// Writes a temporary file, then replaces the state file with it.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(super) fn write(&self) -> Result<(), String> {
        let Some(path) = &self.path else { return Ok(()) };
        let content = self.content.lock().clone();
        write(path, &content).map_err(|error| format!("cannot be written: {error}"))
    }

    /// Removes the file, because there is nothing left to resume.
    ///
    /// # Errors
    /// The file cannot be removed.
    pub(super) fn remove(&self) -> Result<(), String> {
        let Some(path) = &self.path else { return Ok(()) };
        match std::fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(format!("cannot be removed: {error}"))
            }
            _ => Ok(()),
        }
    }

    fn change(&self, partition: &Partition, change: impl FnOnce(&mut Entry)) {
        let mut content = self.content.lock();
        if let Some(entry) = content.partitions.iter_mut().find(|entry| entry.is_of(partition)) {
            change(entry);
        }
    }
}

impl InitialStatus {
    fn of(planned: &Planned) -> Self {
        let Both { source, target } = planned.stood;
        Self {
            topic_ids: Both { source: id_text(source.topic_id), target: id_text(target.topic_id) },
            leader_epochs: Both { source: source.leader_epoch, target: target.leader_epoch },
            bounds: Both { source: source.bounds, target: target.bounds },
            rewriting_by: planned.permits.rewriting_by.clone(),
            by_records: planned.permits.by_records,
        }
    }

    fn is_of_same_topics(&self, other: &Self) -> bool {
        self.topic_ids == other.topic_ids
            && self.rewriting_by == other.rewriting_by
            && self.by_records == other.by_records
    }
}

impl Entry {
    fn new(planned: &Planned) -> Self {
        let Partition { topic, index } = planned.partition.clone();
        Self { topic, partition: index, stood: InitialStatus::of(planned), saved: None, report: None }
    }

    /// Returns the bounds of both logs.
    pub(super) fn bounds(&self) -> Both<Bounds> {
        self.stood.bounds
    }

    /// Returns the result, unless it is undecided. A new attempt may then be successful. Fillers vanish without
    /// a change of the bounds.
    pub(super) fn decided(&self) -> Option<&PartitionReport> {
        let may_pass =
            |verdict| verdict == Verdict::Undecided || verdict == Verdict::Behind && self.stood.by_records;
        self.report.as_ref().filter(|report| !may_pass(report.verdict))
    }

    /// Returns true if the progress or the result is still valid for the current state of both sides.
    fn holds(&self, now: &InitialStatus) -> bool {
        if self.decided().is_some() { self.stood == *now } else { self.stood.is_of_same_topics(now) }
    }

    fn is_of(&self, partition: &Partition) -> bool {
        self.partition == partition.index && self.topic == partition.topic
    }
}

fn read(path: &Path) -> Result<Option<Content>, String> {
    let read = if path.is_file() { read_text_within(path, FILE_MIB_MAX) } else { read_text(path) };
    let text = match read {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(format!("cannot be read: {error}")),
    };
    let unknown = |error: serde_json::Error| format!("is not the state of a verification: {error}");
    // Another version has other fields, so check the version first.
    match serde_json::from_str::<Head>(&text).map_err(unknown)?.call.version {
        VERSION => serde_json::from_str(&text).map(Some).map_err(unknown),
        version => Err(format!("has another version: its version is `{version}`, expected `{VERSION}`")),
    }
}

fn write(path: &Path, content: &Content) -> io::Result<()> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    let beside = path.with_file_name(name);
    let mut file = File::create(&beside)?;
    serde_json::to_writer(&mut file, content)?;
    file.flush()?;
    file.sync_all()?;
    std::fs::rename(&beside, path)
}

fn differs(found: &Call, asked: &Call) -> Result<(), String> {
    let offset = |offset: Option<i64>| offset.map_or_else(|| "none".to_owned(), |offset| offset.to_string());
    let fields = [
        ("version", found.version.to_string(), asked.version.to_string()),
        ("source", found.source.join(","), asked.source.join(",")),
        ("target", found.target.join(","), asked.target.join(",")),
        ("from-offset", offset(found.from_offset), offset(asked.from_offset)),
        ("to-offset", offset(found.to_offset), offset(asked.to_offset)),
        ("allow-redacted", found.allow_redacted.to_string(), asked.allow_redacted.to_string()),
    ];
    let differing = fields.into_iter().find(|(_, found, asked)| found != asked);
    differing.map_or(Ok(()), |(name, found, asked)| {
        Err(format!(
            "belongs to a verification with other options: its {name} is `{found}`, expected `{asked}`"
        ))
    })
}
