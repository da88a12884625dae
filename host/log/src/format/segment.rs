//! Segments with their files, indexes and aborted transactions. Shared with readers.

pub(crate) mod scan;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use verbatim_batch::{HEADER_LEN, crc32c, crc32c_append};

use super::checked::{read_whole, remove_file};
use super::index::{Growing, OffsetEntry, Sealed, TimeEntry, relative};
use super::lazy_file::LazyFile;
use super::listing::named;
use super::received::{self, Received};
use super::snapshot::Sums;
use super::walk::{SMALL_WINDOW, Step, Stored, Walk};
use crate::{AbortedTransaction, Config, File, Io, LogError};

/// The file names of a segment that begins at an offset.
#[derive(Clone, Debug)]
pub(crate) struct Names {
    pub(crate) log: PathBuf,
    pub(crate) offsets: PathBuf,
    pub(crate) times: PathBuf,
    pub(crate) aborted: PathBuf,
    /// The snapshot of producers at the segment's base offset.
    pub(crate) producers: PathBuf,
}

pub(crate) struct Segment {
    pub(crate) base: i64,
    pub(crate) names: Names,
    pub(crate) file: Arc<dyn File>,
    length: AtomicU64,
    index: RwLock<Index>,
    aborted: RwLock<Vec<AbortedTransaction>>,
    /// The digests of received batches, if the log keeps them. They may be missing for a segment below the
    /// start.
    received: Option<Received>,
    /// Whether compaction has given its file names to another segment.
    is_retired: AtomicBool,
}

pub(crate) enum Index {
    Growing(Growing),
    Sealed(Sealed),
}

impl Index {
    /// Returns the last entry of the offset index at or before a relative offset.
    fn before(&self, offset: i32) -> Result<Option<OffsetEntry>, LogError> {
        match self {
            Self::Growing(index) => Ok(index.before(offset)),
            Self::Sealed(index) => index.before(offset),
        }
    }

    /// Returns the last entry of the time index that is not after `timestamp`.
    fn time(&self, timestamp: i64) -> Result<Option<TimeEntry>, LogError> {
        match self {
            Self::Growing(index) => Ok(index.time(timestamp)),
            Self::Sealed(index) => index.time(timestamp),
        }
    }

    fn latest(&self) -> Option<TimeEntry> {
        match self {
            Self::Growing(index) => index.latest(),
            Self::Sealed(index) => index.latest(),
        }
    }
}

impl Names {
    pub(crate) fn new(folder: &Path, base: i64) -> Self {
        let name = |extension: &str| folder.join(format!("{base:020}.{extension}"));
        Self {
            log: name("log"),
            offsets: name("index"),
            times: name("timeindex"),
            aborted: name("txnindex"),
            producers: name("snapshot"),
        }
    }
}

impl Segment {
    pub(crate) fn new(names: Names, base: i64, file: Arc<dyn File>, length: u64, index: Index) -> Self {
        let length = AtomicU64::new(length);
        let index = RwLock::new(index);
        let aborted = RwLock::default();
        let is_retired = AtomicBool::new(false);
        Self { base, names, file, length, index, aborted, received: None, is_retired }
    }

    /// Keeps readers with an earlier view from rebuilding the index files, and waits for one that has begun.
    pub(crate) fn retire(&self) {
        let _index = self.index_mut();
        self.is_retired.store(true, Ordering::Relaxed);
    }

    pub(crate) fn with_received(self, received: Option<Received>) -> Self {
        Self { received, ..self }
    }

    /// Returns the digests of received batches. Called only if the log keeps them and they are needed.
    pub(crate) fn received(&self) -> Result<&Received, LogError> {
        let missing = || {
            LogError::corrupt(
                &received::path(&self.names.log),
                0,
                "the digests of received batches are missing",
            )
        };
        self.received.as_ref().ok_or_else(missing)
    }

    /// Returns the same segment in sealed form.
    pub(crate) fn sealed(&self, io: &Arc<dyn Io>, index: Sealed) -> Self {
        let file = LazyFile::park(io, &self.names.log);
        let received = self.received.as_ref().map(|received| received.lazy(io));
        let sealed = Self::new(self.names.clone(), self.base, file, self.length(), Index::Sealed(index))
            .with_received(received);
        sealed.aborted_mut().clone_from(&self.aborted());
        sealed
    }

    /// Returns the number of bytes written. For the last segment this includes unpublished batches.
    pub(crate) fn length(&self) -> u64 {
        self.length.load(Ordering::Acquire)
    }

    pub(crate) fn set_length(&self, length: u64) {
        self.length.store(length, Ordering::Release);
    }

    pub(crate) fn index(&self) -> RwLockReadGuard<'_, Index> {
        self.index.read()
    }

    pub(crate) fn index_mut(&self) -> RwLockWriteGuard<'_, Index> {
        self.index.write()
    }

    pub(crate) fn aborted(&self) -> RwLockReadGuard<'_, Vec<AbortedTransaction>> {
        self.aborted.read()
    }

    pub(crate) fn aborted_mut(&self) -> RwLockWriteGuard<'_, Vec<AbortedTransaction>> {
        self.aborted.write()
    }

    /// Returns true if batches can still be added.
    pub(crate) fn is_growing(&self) -> bool {
        matches!(&*self.index(), Index::Growing(_))
    }

    /// Returns the position of a batch at or before the one that contains `offset`.
    pub(crate) fn position_near(&self, offset: i64) -> Result<u64, LogError> {
        let offset = match relative(self.base, offset) {
            Some(offset) => offset,
            None if offset < self.base => return Ok(0),
            None => i32::MAX,
        };
        let mut entry = self.index().before(offset)?;
        if let Some(found) = &entry
            && !self.is_growing()
            && !self.holds(found)?
        {
            self.rebuild_indexes(|index| Ok(index.before(offset)? == entry))?;
            entry = self.index().before(offset)?;
        }
        Ok(entry.as_ref().map_or(0, OffsetEntry::position))
    }

    /// Returns the first batch before byte position `limit` whose last offset is at or above `offset`.
    pub(crate) fn find(&self, offset: i64, limit: u64) -> Result<Option<Stored>, LogError> {
        let mut walk = self.walk(self.position_near(offset)?, limit, SMALL_WINDOW);
        while let Some(stored) = walk.next_batch()? {
            if stored.header.base_offset < self.base {
                return Err(LogError::corrupt(
                    &self.names.log,
                    stored.position,
                    format!(
                        "a batch's offset is below its segment's, baseOffset=`{}`",
                        stored.header.base_offset
                    ),
                ));
            }
            if stored.last_offset() < offset {
                continue;
            }
            // The checksum does not cover offset and length. Damage to them is visible in the data that
            // follows.
            return match walk.step()? {
                Step::Disorder(detail) => Err(walk.corrupt(detail)),
                Step::Bad(detail) if !walk.crc_ok(&stored)? => Err(walk.corrupt(detail)),
                _ => Ok(Some(stored)),
            };
        }
        Ok(None)
    }

    /// Returns true if an index entry refers to the position of a batch.
    fn holds(&self, entry: &OffsetEntry) -> Result<bool, LogError> {
        let step = self.walk(entry.position(), self.length(), HEADER_LEN).step()?;
        let last =
            if let Step::Batch(stored) = step { relative(self.base, stored.last_offset()) } else { None };
        Ok(last == Some(entry.offset))
    }

    /// Returns true if a batch has the timestamp and last offset of a time index entry.
    fn dates(&self, entry: &TimeEntry) -> Result<bool, LogError> {
        let (timestamp, offset) = self.absolute(*entry);
        let mut walk = self.walk(self.position_near(offset)?, self.length(), SMALL_WINDOW);
        while let Step::Batch(stored) = walk.step()? {
            if stored.last_offset() >= offset {
                return Ok((stored.header.max_timestamp, stored.last_offset()) == (timestamp, offset));
            }
        }
        Ok(false)
    }

    /// Returns true if a sealed segment's largest timestamp, on which retention and searches depend, belongs
    /// to one of its batches.
    pub(crate) fn is_dated(&self) -> Result<bool, LogError> {
        let latest = self.index().latest();
        latest.map_or(Ok(true), |latest| self.dates(&latest))
    }

    /// Rebuilds the indexes of a sealed segment that do not match it, unless another thread has replaced them
    /// (`still` checks this).
    fn rebuild_indexes(&self, still: impl FnOnce(&Index) -> Result<bool, LogError>) -> Result<(), LogError> {
        let mut index = self.index_mut();
        if let Index::Sealed(sealed) = &*index
            && !self.is_retired.load(Ordering::Relaxed)
            && still(&index)?
        {
            let io = Arc::clone(&sealed.io);
            let file = self.names.offsets.display();
            tracing::warn!(%file, "indexes do not match their segment and are rebuilt");
            *index = Index::Sealed(scan::index(&io, self, Config::INDEX_INTERVAL_BYTES, false)?);
        }
        Ok(())
    }

    pub(crate) fn walk(&self, from: u64, limit: u64, window: usize) -> Walk<'_> {
        Walk::new(&*self.file, &self.names.log, from, limit, window)
    }

    /// Returns the largest timestamp and the last offset of the batch that has it.
    pub(crate) fn latest(&self) -> Option<(i64, i64)> {
        self.index().latest().map(|entry| self.absolute(entry))
    }

    /// Determines when a growing segment began. Without timestamps, the time of its last write counts as its
    /// creation time.
    pub(crate) fn find_age(&self) -> Result<(), LogError> {
        let mut walk = self.walk(0, self.length(), HEADER_LEN);
        if let Step::Batch(first) = walk.step()?
            && let Index::Growing(index) = &mut *self.index_mut()
        {
            index.age_mut().begin(first.header.max_timestamp, self.modified_ms()?);
        }
        Ok(())
    }

    /// Returns the time of the last write to the file in milliseconds since 1970, if known.
    pub(crate) fn modified_ms(&self) -> Result<Option<i64>, LogError> {
        self.file.modified_ms().map_err(LogError::io("read the time of the last write", &self.names.log))
    }

    /// Returns an offset at or before the first batch with a timestamp of at least `timestamp`.
    pub(crate) fn offset_near_time(&self, timestamp: i64) -> Result<i64, LogError> {
        let mut entry = self.index().time(timestamp)?;
        if let Some(found) = &entry
            && !self.is_growing()
            && !self.dates(found)?
        {
            self.rebuild_indexes(|index| Ok(index.time(timestamp)? == entry))?;
            entry = self.index().time(timestamp)?;
        }
        Ok(entry.map_or(self.base, |entry| self.absolute(entry).1))
    }

    /// Writes the indexes of a complete segment durably.
    pub(crate) fn write_indexes(&self, io: &dyn Io) -> Result<(), LogError> {
        if let Index::Growing(index) = &*self.index() {
            index.write(io, &self.names.offsets, &self.names.times)?;
            crate::format::aborted::write(io, &self.names.aborted, &self.aborted())?;
        }
        Ok(())
    }

    /// Computes the checksums of the stored index files.
    pub(crate) fn sums(&self, io: &dyn Io) -> Result<Sums, LogError> {
        let read = |path| Ok::<_, LogError>(read_whole(io, path)?.unwrap_or_default());
        let indexes = crc32c_append(crc32c(&read(&self.names.offsets)?), &read(&self.names.times)?);
        Ok(Sums { indexes, aborted: crc32c(&read(&self.names.aborted)?) })
    }

    fn absolute(&self, entry: TimeEntry) -> (i64, i64) {
        (entry.timestamp, self.base.saturating_add(i64::from(entry.offset)))
    }
}

/// Returns the base offsets of the segments in a folder, sorted.
pub(crate) fn list(io: &dyn Io, folder: &Path) -> Result<Vec<i64>, LogError> {
    named(io, folder, ".log")
}

/// Removes producer snapshots with offsets above the log end.
pub(crate) fn remove_snapshots_above(io: &dyn Io, folder: &Path, end: i64) -> Result<(), LogError> {
    for offset in named(io, folder, ".snapshot")?.into_iter().filter(|offset| *offset > end) {
        remove_file(io, &Names::new(folder, offset).producers)?;
    }
    Ok(())
}

pub(crate) fn open_file(io: &dyn Io, path: &Path) -> Result<(Arc<dyn File>, u64), LogError> {
    let file = io.open(path, false).map_err(LogError::io("open", path))?;
    let length = file.len().map_err(LogError::io("read the length", path))?;
    Ok((file, length))
}

/// Removes a segment's files, the log file first. Keeps its snapshot and its digests of received batches,
/// which are still needed if a power loss restores the batches.
pub(crate) fn remove_segment(io: &dyn Io, names: &Names) -> Result<(), LogError> {
    [&names.log, &names.offsets, &names.times, &names.aborted]
        .into_iter()
        .try_for_each(|path| remove_file(io, path))
}
