//! Digests of received batches, for logs whose stored records may differ from the received ones. Each segment
//! has a file with one entry per batch, in the same order.
//!
//! An entry is written before its batch, and both are synced before the batch counts as written. After a
//! crash there can be entries without batches, which the next start removes, or unacknowledged batches
//! without entries, which it truncates. Any other inconsistency is damage, as it is for the batches
//! themselves. Only batches that extend beyond the log start need an entry.

use std::io::{ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use verbatim_batch::crc32c;

use super::checked::remove_file;
use super::index::{entry, partition_point};
use super::lazy_file::LazyFile;
use super::listing::named;
use super::walk::{Stored, Walk, reads_as_lost};
use crate::io::{read_full, write_all};
use crate::{File, Io, LogError};

const EXTENSION: &str = "received";
pub(crate) const ENTRY_LEN: usize = 48;
const ENTRY_BYTES: u64 = 48;
/// The number of bytes read at once when all entries are read.
const WINDOW_LEN: usize = 1024 * ENTRY_LEN;

/// The entry of a stored batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// SHA-256 of the received batch. It is the first field, so that any part of an entry in a sector
    /// contains nonzero bytes and differs from a lost write.
    pub(crate) digest: [u8; 32],
    pub(crate) base_offset: i64,
    /// The checksum of the stored batch. It shows that the entry belongs to this batch and not to an earlier
    /// one at the same offset.
    pub(crate) batch_crc: u32,
}

/// The file of entries for a segment.
pub(crate) struct Received {
    path: PathBuf,
    file: Arc<dyn File>,
    /// The size of the entries for existing batches, in bytes.
    length: AtomicU64,
}

/// The batches that have entries.
pub(crate) struct Checked {
    /// The size of the entries for these batches, in bytes.
    pub(crate) length: u64,
    /// The first batch without an entry, if a crash explains that.
    pub(crate) lacking: Option<Lacking>,
}

/// A batch without a valid entry.
pub(crate) struct Lacking {
    /// The batch's position in the segment.
    pub(crate) position: u64,
    pub(crate) detail: String,
}

impl Entry {
    pub(crate) fn to_bytes(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(ENTRY_LEN);
        bytes.extend(self.digest);
        bytes.extend(self.base_offset.to_be_bytes());
        bytes.extend(self.batch_crc.to_be_bytes());
        bytes.extend(crc32c(&bytes).to_be_bytes());
        bytes
    }

    /// Decodes an entry. Returns `None` if it is damaged.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let (fields, crc) = bytes.split_last_chunk()?;
        if crc32c(fields) != u32::from_be_bytes(*crc) {
            return None;
        }
        let (digest, rest) = fields.split_first_chunk()?;
        let (base_offset, rest) = rest.split_first_chunk()?;
        let base_offset = i64::from_be_bytes(*base_offset);
        let batch_crc = *rest.first_chunk()?;
        Some(Self { digest: *digest, base_offset, batch_crc: u32::from_be_bytes(batch_crc) })
    }

    fn is_of(&self, stored: &Stored) -> bool {
        (self.base_offset, self.batch_crc) == (stored.header.base_offset, stored.header.crc)
    }
}

impl Received {
    /// Creates an empty file. Its name is not durable yet.
    pub(crate) fn create(io: &dyn Io, log: &Path) -> Result<Self, LogError> {
        remove(io, log)?;
        let path = path(log);
        let file = io.open(&path, true).map_err(LogError::io("create", &path))?;
        Ok(Self { path, file, length: AtomicU64::new(0) })
    }

    /// Opens the file of a segment that still grows. Returns `None` if it is missing.
    pub(crate) fn open(io: &dyn Io, log: &Path) -> Result<Option<Self>, LogError> {
        let path = path(log);
        match io.open(&path, false) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            file => Self::new(path.clone(), file.map_err(LogError::io("open", &path))?).map(Some),
        }
    }

    /// Opens the file of a sealed segment. Returns `None` if it is missing.
    pub(crate) fn open_parked(io: &Arc<dyn Io>, log: &Path) -> Result<Option<Self>, LogError> {
        let path = path(log);
        let file = LazyFile::park(io, &path);
        match file.len() {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(LogError::io("read the length", &path)(error)),
            Ok(length) => Ok(Some(Self { path, file, length: AtomicU64::new(length) })),
        }
    }

    /// Returns the same file, to which nothing will be added.
    pub(crate) fn lazy(&self, io: &Arc<dyn Io>) -> Self {
        let path = self.path.clone();
        let file = LazyFile::park(io, &self.path);
        Self { path, file, length: AtomicU64::new(self.length()) }
    }

    fn new(path: PathBuf, file: Arc<dyn File>) -> Result<Self, LogError> {
        let length = file.len().map_err(LogError::io("read the length", &path))?;
        Ok(Self { path, file, length: AtomicU64::new(length) })
    }

    /// Returns the size of the entries in bytes.
    pub(crate) fn length(&self) -> u64 {
        self.length.load(Ordering::Relaxed)
    }

    /// Returns the length of the file, including data of failed writes.
    pub(crate) fn stored(&self) -> Result<u64, LogError> {
        self.file.len().map_err(LogError::io("read the length", &self.path))
    }

    /// Appends entries. They are durable after [`Self::sync`].
    pub(crate) fn append(&self, entries: impl Iterator<Item = Entry>) -> Result<(), LogError> {
        let bytes: Vec<u8> = entries.flat_map(Entry::to_bytes).collect();
        let length = self.length();
        write_all(&*self.file, &mut [IoSlice::new(&bytes)], length)
            .map_err(LogError::io("write", &self.path))?;
        let added = u64::try_from(bytes.len()).unwrap_or(0);
        self.length.store(length.saturating_add(added), Ordering::Relaxed);
        Ok(())
    }

    pub(crate) fn sync(&self) -> Result<(), LogError> {
        self.file.sync().map_err(LogError::io("sync", &self.path))
    }

    /// Truncates the file durably to this size.
    pub(crate) fn truncate(&self, length: u64) -> Result<(), LogError> {
        self.file.set_len(length).map_err(LogError::io("truncate", &self.path))?;
        self.length.store(length, Ordering::Relaxed);
        self.sync()
    }

    /// Removes the entries of batches that begin at or above an offset, durably. These entries may be damaged
    /// if a previous attempt ended in a crash.
    pub(crate) fn cut_to(&self, offset: i64) -> Result<(), LogError> {
        let count = self.length() / ENTRY_BYTES;
        let kept = partition_point(count, |index| match self.entry(index) {
            Err(LogError::Corrupt { position, .. }) if self.is_lost(position)? => Ok(false),
            entry => Ok(entry?.base_offset < offset),
        })?;
        self.truncate(kept.saturating_mul(ENTRY_BYTES))
    }

    /// Returns the position of the first entry whose batch begins at `offset` or later.
    pub(crate) fn first_from(&self, offset: i64) -> Result<u64, LogError> {
        partition_point(self.length() / ENTRY_BYTES, |index| Ok(self.entry(index)?.base_offset < offset))
    }

    /// Returns the digest of the received batch for a stored batch.
    pub(crate) fn digest(&self, stored: &Stored) -> Result<[u8; 32], LogError> {
        let index = self.first_from(stored.header.base_offset)?;
        if index >= self.length() / ENTRY_BYTES {
            return Err(self.corrupt(self.length(), missing(stored)));
        }
        let entry = self.entry(index)?;
        if entry.is_of(stored) {
            Ok(entry.digest)
        } else {
            Err(self.corrupt(index.saturating_mul(ENTRY_BYTES), foreign(stored, &entry)))
        }
    }

    /// Checks that the file ends with a complete entry, which must belong to the last batch if that is known.
    /// A crash cannot damage the end of a sealed or closed segment.
    pub(crate) fn check_end(&self, last: Option<&Stored>) -> Result<(), LogError> {
        let count = self.length() / ENTRY_BYTES;
        let length = self.length();
        if !length.is_multiple_of(ENTRY_BYTES) {
            return Err(self.corrupt(count.saturating_mul(ENTRY_BYTES), "an entry is incomplete"));
        }
        let Some(index) = count.checked_sub(1) else {
            return Err(self.corrupt(0, "the digests of received batches are missing"));
        };
        let entry = self.entry(index)?;
        match last.filter(|last| !entry.is_of(last)) {
            Some(last) => Err(self.corrupt(index.saturating_mul(ENTRY_BYTES), foreign(last, &entry))),
            None => Ok(()),
        }
    }

    /// Compares the entries with the batches of a walk that starts at the segment's first batch.
    ///
    /// # Errors
    /// Fails on damage that no crash explains: an entry of another batch, or an invalid entry followed by
    /// valid ones.
    pub(crate) fn check(&self, walk: &mut Walk<'_>) -> Result<Checked, LogError> {
        let mut entries = Entries::from(self, 0);
        while let Some(stored) = walk.next_batch()? {
            let at = entries.at;
            let found = entries.next()?;
            let Some(entry) = found.and_then(Entry::read) else {
                let detail = if found.is_some() { damaged(&stored) } else { missing(&stored) };
                if found.is_some() && !self.is_torn(at)? {
                    return Err(self.corrupt(at, format!("{detail}, and valid entries follow")));
                }
                let lacking = Some(Lacking { position: stored.position, detail });
                return Ok(Checked { length: at, lacking });
            };
            if !entry.is_of(&stored) {
                return Err(self.corrupt(at, foreign(&stored, &entry)));
            }
        }
        Ok(Checked { length: entries.at, lacking: None })
    }

    /// Compares the entries with the batches of a segment that no crash can have damaged.
    ///
    /// # Errors
    /// Fails on any damage, including a missing entry.
    pub(crate) fn check_all(&self, walk: &mut Walk<'_>) -> Result<(), LogError> {
        let Checked { length, lacking } = self.check(walk)?;
        lacking.map_or(Ok(()), |lacking| Err(self.corrupt(length, lacking.detail)))
    }

    /// Returns true if a crash explains an invalid entry: writes to it were lost, or no valid entry follows.
    fn is_torn(&self, at: u64) -> Result<bool, LogError> {
        if self.is_lost(at)? {
            return Ok(true);
        }
        let mut entries = Entries::from(self, at.saturating_add(ENTRY_BYTES));
        while let Some(bytes) = entries.next()? {
            if Entry::read(bytes).is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn is_lost(&self, at: u64) -> Result<bool, LogError> {
        let end = at.saturating_add(ENTRY_BYTES);
        reads_as_lost(&*self.file, &self.path, at..end, self.length())
    }

    fn entry(&self, index: u64) -> Result<Entry, LogError> {
        let bytes: [u8; ENTRY_LEN] = entry(&*self.file, &self.path, index)?;
        let position = index.saturating_mul(ENTRY_BYTES);
        Entry::read(&bytes).ok_or_else(|| self.corrupt(position, "an entry's checksum is wrong"))
    }

    fn corrupt(&self, position: u64, detail: impl Into<String>) -> LogError {
        LogError::corrupt(&self.path, position, detail)
    }
}

/// Iterates over the entries.
struct Entries<'a> {
    received: &'a Received,
    at: u64,
    window: Vec<u8>,
    window_at: u64,
}

impl<'a> Entries<'a> {
    fn from(received: &'a Received, at: u64) -> Self {
        Self { received, at, window: Vec::new(), window_at: at }
    }

    /// Returns the next entry, whether it is valid or not. `None` if no whole entry is left.
    fn next(&mut self) -> Result<Option<&[u8]>, LogError> {
        let Received { path, file, .. } = self.received;
        let window_end = self.window_at.saturating_add(u64::try_from(self.window.len()).unwrap_or(0));
        if self.at >= window_end {
            self.window.resize(WINDOW_LEN, 0);
            let filled = read_full(&**file, &mut self.window, self.at).map_err(LogError::io("read", path))?;
            self.window.truncate(filled);
            self.window_at = self.at;
        }
        let skip = usize::try_from(self.at.saturating_sub(self.window_at)).unwrap_or(usize::MAX);
        let entry = self.window.get(skip..skip.saturating_add(ENTRY_LEN));
        if entry.is_some() {
            self.at = self.at.saturating_add(ENTRY_BYTES);
        }
        Ok(entry)
    }
}

/// Returns the path of the entry file for a segment's log file.
pub(crate) fn path(log: &Path) -> PathBuf {
    log.with_extension(EXTENSION)
}

/// Removes the entry file of a segment.
pub(crate) fn remove(io: &dyn Io, log: &Path) -> Result<(), LogError> {
    remove_file(io, &path(log))
}

/// Removes all entry files from a folder except those of the segments with these base offsets, which must be
/// sorted.
pub(crate) fn remove_others(io: &dyn Io, folder: &Path, bases: &[i64]) -> Result<(), LogError> {
    let others =
        named(io, folder, ".received")?.into_iter().filter(|base| bases.binary_search(base).is_err());
    others
        .map(|base| folder.join(format!("{base:020}.{EXTENSION}")))
        .try_for_each(|path| remove_file(io, &path))
}

fn missing(stored: &Stored) -> String {
    format!("a batch has no digest of the received batch, baseOffset=`{}`", stored.header.base_offset)
}

fn damaged(stored: &Stored) -> String {
    format!("the digest of a received batch is damaged, baseOffset=`{}`", stored.header.base_offset)
}

fn foreign(stored: &Stored, entry: &Entry) -> String {
    let expected = &stored.header;
    let found = entry;
    format!(
        "a digest belongs to another batch, expected baseOffset {} and crc {}, baseOffset=`{}`, crc=`{}`",
        expected.base_offset, expected.crc, found.base_offset, found.batch_crc
    )
}
