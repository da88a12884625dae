//! Stores committed offsets and generations in a snapshot and a journal of later changes.
//!
//! The snapshot is `group-offsets` in the data folder. It contains the number of its journal,
//! `group-offsets.<number>.journal`. When the journal has grown larger than the snapshot, both are replaced
//! under the next number. The empty journal is created first, then the snapshot that refers to it, so that a
//! crash leaves a consistent pair. There are no files before the first commit. Both consist of records
//! ([`records`]), and each change is a [`Change`] in JSON:
//! ```json
//! {"change":"commit","group":"billing","offsets":[{"topic":"<id>","partition":0,"offset":7,"leader_epoch":3,"time":1700000000000}]}
//! {"change":"generation","group":"billing","generation":{"number":5,"protocol_type":"consumer","protocol":"range","leader":"a-1","members":[..]}}
//! ```
//! A generation is written once per rebalance, with the metadata and assignments of its members in base64. A
//! generation without members removes the stored one. `forget`, `forget-group` and `forget-topic` remove
//! offsets.
//!
//! An incomplete record at the end of the journal is the result of a crash and was never acknowledged, so the
//! next start truncates it. Any other incomplete record is damage, in the journal as in the snapshot. Damage
//! is logged as an error, and the intact records are used. Both files are then replaced, and the damaged one
//! is kept with the suffix `.damaged`, which the host never reads or removes.

mod records;
mod snapshot;

use std::io::{ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use verbatim_log::{File, Io, LogError, read_full, write_all};

use self::snapshot::Snapshot;
use super::offsets::{Change, Offsets};
use crate::counters::wide;

const SNAPSHOT: &str = "group-offsets";
/// The size below which a journal is never replaced.
const SMALL: u64 = 1_048_576;

/// The snapshot and the journal of a running host.
pub(crate) struct Journal {
    io: Arc<dyn Io>,
    data: PathBuf,
    /// The current journal. `None` before the first change, or after a failure that leaves its content
    /// unknown.
    file: Option<Current>,
    /// The number of the next journal.
    next: u64,
    /// True if the files were damaged when they were opened.
    pub(super) was_damaged: bool,
}

struct Current {
    file: Arc<dyn File>,
    number: u64,
    end: u64,
    /// The length at which the journal is replaced.
    large_at: u64,
}

impl Journal {
    /// Reads all intact records.
    ///
    /// # Errors
    /// Fails if a file cannot be read or was written by a newer version.
    pub(crate) fn open(data: &Path, io: Arc<dyn Io>) -> Result<(Self, Offsets), LogError> {
        let mut journal = Self { io, data: data.to_owned(), file: None, next: 1, was_damaged: false };
        let there = journal.numbers()?;
        let found = snapshot::read(journal.io.as_ref(), &data.join(SNAPSHOT))?;
        let has_snapshot = found.is_some();
        let Snapshot { journal: named, mut offsets, length, damaged } = found.unwrap_or_default();
        if let Some(bytes) = &damaged {
            let number = named.or_else(|| there.last().copied()).unwrap_or(0);
            journal.set_aside(&format!("{SNAPSHOT}.{number}"), bytes)?;
        }
        let mut is_damaged = damaged.is_some();
        // If the snapshot's reference is damaged, replay all journals in order. Changes that the snapshot
        // already contains have no effect.
        for number in named.map_or(there, |number| vec![number]) {
            let bytes = journal.open_journal(number, large_at(length))?;
            if !has_snapshot && !bytes.is_empty() {
                tracing::error!(file = %journal.path(number).display(), "the snapshot for a journal of committed offsets is missing");
                is_damaged = true;
            }
            if journal.replay(&bytes, &mut offsets)? {
                journal.set_aside(&journal_name(number), &bytes)?;
                is_damaged = true;
            }
        }
        journal.was_damaged = is_damaged;
        if is_damaged {
            journal.start_new_journal(&offsets)?;
        } else if !has_snapshot {
            journal.file = None;
        }
        let number = journal.file.as_ref().map_or(0, |current| current.number);
        journal.remove_others(number)?;
        Ok((journal, offsets))
    }

    /// Opens a journal for further changes and returns its content.
    fn open_journal(&mut self, number: u64, large_at: u64) -> Result<Vec<u8>, LogError> {
        let path = self.path(number);
        let file = self.io.open(&path, false).map_err(failed("open", &path))?;
        let length = file.len().map_err(failed("read the length", &path))?;
        let mut bytes = vec![0; usize::try_from(length).unwrap_or(usize::MAX)];
        let filled = read_full(file.as_ref(), &mut bytes, 0).map_err(failed("read", &path))?;
        bytes.truncate(filled);
        self.next = number.saturating_add(1);
        self.file = Some(Current { file, number, end: wide(filled), large_at });
        Ok(bytes)
    }

    /// Applies the changes of the journal and truncates an incomplete record at its end. Returns true if the
    /// journal is damaged.
    fn replay(&mut self, bytes: &[u8], offsets: &mut Offsets) -> Result<bool, LogError> {
        let Some(current) = &mut self.file else { return Ok(false) };
        let path = self.data.join(journal_name(current.number));
        let found = records::read(&path, bytes, 0, |change| {
            offsets.apply(serde_json::from_slice(change)?);
            Ok(())
        })?;
        let cut = bytes.len().saturating_sub(found.end);
        if cut > 0 {
            let file = path.display();
            let end = found.end;
            tracing::warn!(cut, end, %file, "an incomplete record at the end of the offsets' journal is truncated");
            current.end = wide(end);
            current.file.set_len(current.end).map_err(failed("truncate", &path))?;
            current.file.sync().map_err(failed("sync", &path))?;
        }
        Ok(found.is_damaged)
    }

    /// Stores a copy of a damaged file for operators.
    fn set_aside(&self, name: &str, bytes: &[u8]) -> Result<(), LogError> {
        let path = self.data.join(format!("{name}.damaged"));
        let file = self.io.open(&path, true).map_err(failed("create", &path))?;
        file.set_len(0).map_err(failed("truncate", &path))?;
        write_all(file.as_ref(), &mut [IoSlice::new(bytes)], 0).map_err(failed("write", &path))?;
        file.sync().map_err(failed("sync", &path))?;
        self.io.sync_folder(&self.data).map_err(failed("sync the folder", &self.data))?;
        tracing::error!(file = %path.display(), "the damaged file is kept here; compare the committed offsets with the positions of the consumers");
        Ok(())
    }

    /// Writes changes, durably if `durable`. `offsets` is the state before them.
    ///
    /// # Errors
    /// Returns the failed operation. None of the changes counts as stored then.
    pub(crate) fn write(
        &mut self,
        changes: &[&Change],
        offsets: &Offsets,
        durable: bool,
    ) -> Result<(), LogError> {
        if self.file.as_ref().is_none_or(|current| current.end >= current.large_at)
            && let Err(error) = self.start_new_journal(offsets)
        {
            // Continue with the large journal if its content is known.
            let Some(current) = &mut self.file else { return Err(error) };
            tracing::warn!(%error, "the journal of committed offsets cannot be replaced and continues to grow");
            current.large_at = current.end.saturating_add(SMALL);
        }
        let Some(current) = &mut self.file else { return Ok(()) };
        let path = self.data.join(journal_name(current.number));
        let mut bytes = Vec::new();
        changes
            .iter()
            .try_for_each(|change| records::encode(change, &mut bytes))
            .map_err(failed("encode", &path))?;
        let written = write_all(current.file.as_ref(), &mut [IoSlice::new(&bytes)], current.end)
            .map_err(failed("write", &path))
            .and_then(|()| if durable { current.file.sync().map_err(failed("sync", &path)) } else { Ok(()) });
        match written {
            Ok(()) => current.end = current.end.saturating_add(wide(bytes.len())),
            // The content of the journal is now unknown.
            Err(_) => self.file = None,
        }
        written
    }

    /// Makes all written changes durable.
    ///
    /// # Errors
    /// Returns the failed operation. The next change then writes a new snapshot.
    pub(crate) fn sync(&mut self) -> Result<(), LogError> {
        let Some(current) = &self.file else { return Ok(()) };
        let path = self.path(current.number);
        let synced = current.file.sync().map_err(failed("sync", &path));
        if synced.is_err() {
            self.file = None;
        }
        synced
    }

    /// Replaces snapshot and journal with the next pair.
    fn start_new_journal(&mut self, offsets: &Offsets) -> Result<(), LogError> {
        // Repeated attempts reuse the same number, so that they do not fill a full disk with journals. The
        // journal stays empty, because a crash could restore a snapshot from a failed attempt that refers to
        // it.
        let number = self.next;
        let path = self.path(number);
        let file = self.io.open(&path, true).map_err(failed("create", &path))?;
        file.set_len(0).map_err(failed("truncate", &path))?;
        file.sync().map_err(failed("sync", &path))?;
        self.io.sync_folder(&self.data).map_err(failed("sync the folder", &self.data))?;
        self.file = None;
        let length = snapshot::replace(self.io.as_ref(), &self.data.join(SNAPSHOT), number, offsets)?;
        self.file = Some(Current { file, number, end: 0, large_at: large_at(length) });
        self.next = number.saturating_add(1);
        if let Err(error) = self.remove_others(number) {
            tracing::warn!(%error, "old journals of committed offsets cannot be removed now");
        }
        Ok(())
    }

    /// Returns the numbers of all journals in the folder in ascending order.
    fn numbers(&self) -> Result<Vec<u64>, LogError> {
        let names = self.io.list(&self.data).map_err(failed("list", &self.data))?;
        let number = |name: &String| {
            let number = name.strip_prefix(SNAPSHOT)?.strip_prefix('.')?.strip_suffix(".journal")?;
            number.parse().ok()
        };
        let mut numbers: Vec<u64> = names.iter().filter_map(number).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// Removes all journals except this one.
    fn remove_others(&self, number: u64) -> Result<(), LogError> {
        for other in self.numbers()?.into_iter().filter(|other| *other != number) {
            let path = self.path(other);
            match self.io.remove(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                removed => removed.map_err(failed("remove", &path))?,
            }
        }
        Ok(())
    }

    fn path(&self, number: u64) -> PathBuf {
        self.data.join(journal_name(number))
    }
}

fn journal_name(number: u64) -> String {
    format!("{SNAPSHOT}.{number}.journal")
}

/// Returns the length at which a journal is replaced. A snapshot of an old version has length 0, so that the
/// next change replaces it.
fn large_at(snapshot_bytes: usize) -> u64 {
    if snapshot_bytes == 0 { 0 } else { wide(snapshot_bytes).saturating_mul(2).max(SMALL) }
}

fn failed(what: &'static str, file: &Path) -> impl Fn(std::io::Error) -> LogError {
    let file = file.to_owned();
    move |source| LogError::Io { what, file: file.clone(), source }
}
