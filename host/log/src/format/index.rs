//! The offset index and the time index of a segment, in Kafka's formats.
//!
//! The last segment's indexes are kept in memory. A start rebuilds them while it scans the segment, and they
//! are written when the segment is sealed or the log is closed. Lookups in sealed segments read the index
//! files, which are opened on demand.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::checked::write_file;
use super::lazy_file::LazyFile;
use super::walk::Stored;
use crate::io::read_full;
use crate::{File, Io, LogError};

const OFFSET_ENTRY_LEN: usize = 8;
const TIME_ENTRY_LEN: usize = 12;

/// A timestamp and the last offset of the batch that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeEntry {
    pub(crate) timestamp: i64,
    /// Relative to the segment's base offset.
    pub(crate) offset: i32,
}

/// A batch's last offset, relative to the segment's base offset, and the position of the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetEntry {
    pub(crate) offset: i32,
    position: i32,
}

/// The time at which a segment began.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Age {
    /// Largest timestamp of the segment's first batch.
    first: Option<i64>,
    /// The wall clock when the segment was created, if known.
    created_ms: Option<i64>,
}

/// The indexes of a segment that still grows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Growing {
    age: Age,
    offsets: Vec<OffsetEntry>,
    times: Vec<TimeEntry>,
    /// The entry with the largest timestamp so far.
    latest: Option<TimeEntry>,
    bytes_since_entry: u64,
}

/// A state of [`Growing`] that can be restored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    age: Age,
    offsets: usize,
    times: usize,
    latest: Option<TimeEntry>,
    bytes_since_entry: u64,
}

/// The index files of a sealed segment. They have no protection against damage, so results are compared with
/// the segment.
pub(crate) struct Sealed {
    pub(crate) io: Arc<dyn Io>,
    offsets: Arc<dyn File>,
    offsets_path: PathBuf,
    offset_count: u64,
    times: Arc<dyn File>,
    times_path: PathBuf,
    time_count: u64,
    latest: Option<TimeEntry>,
}

impl Age {
    /// Sets the creation time, and the timestamp if this is the first batch.
    pub(crate) fn begin(&mut self, timestamp: i64, created_ms: Option<i64>) {
        self.first.get_or_insert(timestamp);
        self.created_ms = self.created_ms.or(created_ms);
    }

    /// Returns the time since the segment's first timestamp or its creation, whichever is earlier.
    pub(crate) fn by_clock(&self, now_ms: i64) -> Option<i64> {
        let began = self.first.filter(|first| *first >= 0).into_iter().chain(self.created_ms).min()?;
        Some(now_ms.saturating_sub(began))
    }

    /// Returns the age of the segment when a batch with this largest timestamp arrives.
    pub(crate) fn at(&self, timestamp: i64, now_ms: Option<i64>) -> Option<i64> {
        match self.first.filter(|first| *first >= 0) {
            Some(first) => Some(timestamp.saturating_sub(first)),
            None => Some(now_ms?.saturating_sub(self.created_ms?)),
        }
    }
}

impl Growing {
    /// Adds a batch to the indexes of a segment that begins at `base`. The batch's last offset must fit a
    /// relative offset.
    pub(crate) fn add(&mut self, base: i64, stored: &Stored, interval: u32) {
        let Some(offset) = relative(base, stored.last_offset()) else { return };
        let Ok(position) = i32::try_from(stored.position) else { return };
        let timestamp = stored.header.max_timestamp;
        self.age.first.get_or_insert(timestamp);
        if timestamp > self.latest.map_or(-1, |latest| latest.timestamp) {
            self.latest = Some(TimeEntry { timestamp, offset });
        }
        if self.bytes_since_entry > u64::from(interval) {
            self.offsets.push(OffsetEntry { offset, position });
            self.add_time();
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry = self.bytes_since_entry.saturating_add(stored.length);
    }

    pub(crate) fn mark(&self) -> Mark {
        let offsets = self.offsets.len();
        let times = self.times.len();
        Mark { age: self.age, offsets, times, latest: self.latest, bytes_since_entry: self.bytes_since_entry }
    }

    pub(crate) fn reset_to(&mut self, mark: &Mark) {
        self.age = mark.age;
        self.offsets.truncate(mark.offsets);
        self.times.truncate(mark.times);
        self.latest = mark.latest;
        self.bytes_since_entry = mark.bytes_since_entry;
    }

    /// Returns the last entry at or before a relative offset.
    pub(crate) fn before(&self, offset: i32) -> Option<OffsetEntry> {
        let after = self.offsets.partition_point(|entry| entry.offset <= offset);
        after.checked_sub(1).and_then(|index| self.offsets.get(index)).copied()
    }

    /// Returns the latest entry that is not after `timestamp`.
    pub(crate) fn time(&self, timestamp: i64) -> Option<TimeEntry> {
        let after = self.times.partition_point(|entry| entry.timestamp <= timestamp);
        after.checked_sub(1).and_then(|index| self.times.get(index)).copied()
    }

    pub(crate) fn latest(&self) -> Option<TimeEntry> {
        self.latest
    }

    pub(crate) fn age(&self) -> Age {
        self.age
    }

    pub(crate) fn age_mut(&mut self) -> &mut Age {
        &mut self.age
    }

    /// Returns how many batches can be added until an index file of `bytes` is full. One entry of the time
    /// index is reserved for the end of the segment.
    pub(crate) fn room(&self, bytes: u32) -> usize {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        let offsets = (bytes / OFFSET_ENTRY_LEN).saturating_sub(self.offsets.len());
        let times = (bytes / TIME_ENTRY_LEN).saturating_sub(1).saturating_sub(self.times.len());
        offsets.min(times)
    }

    /// Writes the current state of both files durably.
    pub(crate) fn write(&self, io: &dyn Io, offsets: &Path, times: &Path) -> Result<(), LogError> {
        let (offset_bytes, time_bytes) = self.to_bytes();
        write_file(io, offsets, &offset_bytes, true)?;
        write_file(io, times, &time_bytes, true)
    }

    /// Returns the content of the offset index and of the time index.
    pub(crate) fn to_bytes(&self) -> (Vec<u8>, Vec<u8>) {
        let mut offsets = Vec::with_capacity(self.offsets.len().saturating_mul(OFFSET_ENTRY_LEN));
        for entry in &self.offsets {
            offsets.extend(entry.offset.to_be_bytes());
            offsets.extend(entry.position.to_be_bytes());
        }
        let last = self.times.last().copied();
        let closing = self.latest.filter(|latest| last.is_none_or(|last| last.timestamp < latest.timestamp));
        let mut bytes = Vec::with_capacity(self.times.len().saturating_add(1).saturating_mul(TIME_ENTRY_LEN));
        for entry in self.times.iter().chain(&closing) {
            bytes.extend(entry.timestamp.to_be_bytes());
            bytes.extend(entry.offset.to_be_bytes());
        }
        (offsets, bytes)
    }

    /// Reads the indexes of a last segment as written by [`Self::write`]. `log_len` is the length of the
    /// segment. Returns `None` if the files do not match the segment.
    pub(crate) fn read(
        io: &dyn Io,
        offsets: &Path,
        times: &Path,
        log_len: u64,
    ) -> Result<Option<Self>, LogError> {
        let (Some(offset_bytes), Some(time_bytes)) = (
            crate::format::checked::read_whole(io, offsets)?,
            crate::format::checked::read_whole(io, times)?,
        ) else {
            return Ok(None);
        };
        let (offset_entries, offset_rest) = offset_bytes.as_chunks::<OFFSET_ENTRY_LEN>();
        let (time_entries, time_rest) = time_bytes.as_chunks::<TIME_ENTRY_LEN>();
        let offsets: Vec<_> = offset_entries.iter().map(OffsetEntry::read).collect();
        let times: Vec<_> = time_entries.iter().map(TimeEntry::read).collect();
        let rising = offsets
            .iter()
            .zip(offsets.iter().skip(1))
            .all(|(a, b)| a.offset < b.offset && a.position < b.position)
            && times
                .iter()
                .zip(times.iter().skip(1))
                .all(|(a, b)| a.timestamp < b.timestamp && a.offset <= b.offset);
        let last = offsets.last().map_or(0, OffsetEntry::position);
        if !offset_rest.is_empty() || !time_rest.is_empty() || !rising || (last >= log_len && last > 0) {
            return Ok(None);
        }
        let latest = times.last().copied();
        let age = Age::default();
        Ok(Some(Self { age, offsets, times, latest, bytes_since_entry: log_len.saturating_sub(last) }))
    }

    fn add_time(&mut self) {
        let last = self.times.last().copied();
        if let Some(latest) =
            self.latest.filter(|latest| last.is_none_or(|last| last.timestamp < latest.timestamp))
        {
            self.times.push(latest);
        }
    }
}

impl Sealed {
    /// Opens the indexes of a sealed segment of `log_len` bytes. Returns `None` if the files are missing or
    /// do not match the segment.
    pub(crate) fn open(
        io: &Arc<dyn Io>,
        offsets: &Path,
        times: &Path,
        log_len: u64,
    ) -> Result<Option<Self>, LogError> {
        let Some((offset_file, offset_count)) = open_entries(&**io, offsets, OFFSET_ENTRY_LEN)? else {
            return Ok(None);
        };
        let Some((time_file, time_count)) = open_entries(&**io, times, TIME_ENTRY_LEN)? else {
            return Ok(None);
        };
        let mut sealed = Self {
            io: Arc::clone(io),
            offsets: offset_file,
            offsets_path: offsets.to_owned(),
            offset_count,
            times: time_file,
            times_path: times.to_owned(),
            time_count,
            latest: None,
        };
        if let Some(last) = offset_count.checked_sub(1) {
            let last = sealed.offset_entry(last)?;
            if last.position <= 0 || last.position() >= log_len {
                return Ok(None);
            }
        }
        if let Some(last) = time_count.checked_sub(1) {
            sealed.latest = Some(sealed.time_entry(last)?);
        }
        sealed.offsets = LazyFile::park(io, offsets);
        sealed.times = LazyFile::park(io, times);
        Ok(Some(sealed))
    }

    /// Returns the last entry at or before a relative offset.
    pub(crate) fn before(&self, offset: i32) -> Result<Option<OffsetEntry>, LogError> {
        let after =
            partition_point(self.offset_count, |index| Ok(self.offset_entry(index)?.offset <= offset))?;
        after.checked_sub(1).map(|index| self.offset_entry(index)).transpose()
    }

    pub(crate) fn time(&self, timestamp: i64) -> Result<Option<TimeEntry>, LogError> {
        let after =
            partition_point(self.time_count, |index| Ok(self.time_entry(index)?.timestamp <= timestamp))?;
        after.checked_sub(1).map(|index| self.time_entry(index)).transpose()
    }

    pub(crate) fn latest(&self) -> Option<TimeEntry> {
        self.latest
    }

    fn offset_entry(&self, index: u64) -> Result<OffsetEntry, LogError> {
        entry(&*self.offsets, &self.offsets_path, index).map(|bytes| OffsetEntry::read(&bytes))
    }

    fn time_entry(&self, index: u64) -> Result<TimeEntry, LogError> {
        entry(&*self.times, &self.times_path, index).map(|bytes| TimeEntry::read(&bytes))
    }
}

impl OffsetEntry {
    fn read(bytes: &[u8; OFFSET_ENTRY_LEN]) -> Self {
        let [o0, o1, o2, o3, p0, p1, p2, p3] = *bytes;
        Self { offset: i32::from_be_bytes([o0, o1, o2, o3]), position: i32::from_be_bytes([p0, p1, p2, p3]) }
    }

    pub(crate) fn position(&self) -> u64 {
        u64::try_from(self.position).unwrap_or(0)
    }
}

impl TimeEntry {
    fn read(bytes: &[u8; TIME_ENTRY_LEN]) -> Self {
        let [t0, t1, t2, t3, t4, t5, t6, t7, o0, o1, o2, o3] = *bytes;
        Self {
            timestamp: i64::from_be_bytes([t0, t1, t2, t3, t4, t5, t6, t7]),
            offset: i32::from_be_bytes([o0, o1, o2, o3]),
        }
    }
}

/// A file of entries and the number of its entries.
type Entries = (Arc<dyn File>, u64);

/// Converts an offset to the relative form in a segment's index entries. Returns `None` if it is out of
/// range.
pub(crate) fn relative(base: i64, offset: i64) -> Option<i32> {
    offset
        .checked_sub(base)
        .and_then(|relative| i32::try_from(relative).ok())
        .filter(|relative| *relative >= 0)
}

fn open_entries(io: &dyn Io, path: &Path, entry_len: usize) -> Result<Option<Entries>, LogError> {
    let file = match io.open_read(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        file => file.map_err(LogError::io("open", path))?,
    };
    let length = file.len().map_err(LogError::io("read the length", path))?;
    let entry_len = u64::try_from(entry_len).unwrap_or(1);
    Ok((length % entry_len == 0).then_some((file, length / entry_len)))
}

/// Reads the entry with this number from a file with entries of `N` bytes.
pub(crate) fn entry<const N: usize>(file: &dyn File, path: &Path, index: u64) -> Result<[u8; N], LogError> {
    let position = index.saturating_mul(u64::try_from(N).unwrap_or(u64::MAX));
    let mut bytes = [0; N];
    let filled = read_full(file, &mut bytes, position).map_err(LogError::io("read", path))?;
    if filled < N { Err(LogError::corrupt(path, position, "an entry is incomplete")) } else { Ok(bytes) }
}

/// Returns how many of the first `count` entries satisfy a condition that holds for a prefix of them.
pub(crate) fn partition_point(
    count: u64,
    accept: impl Fn(u64) -> Result<bool, LogError>,
) -> Result<u64, LogError> {
    let mut low = 0;
    let mut high = count;
    while low < high {
        let middle = low.midpoint(high);
        if accept(middle)? { low = middle.saturating_add(1) } else { high = middle }
    }
    Ok(low)
}
