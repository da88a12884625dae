//! The part of a compaction that reads and writes batches. It changes no file of the log.

use std::collections::VecDeque;
use std::io::{ErrorKind, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;

use verbatim_batch::Header;

use super::filter::{Filter, Kept};
use super::{Codecs, Compaction, Deflate};
use crate::format::index::{Growing, relative};
use crate::format::segment::Segment;
use crate::format::snapshot;
use crate::format::walk::{LARGE_WINDOW, Stored};
use crate::io::write_all;
use crate::{AbortedTransaction, File, Inflate, Io, Log, LogError};

/// The maximum size of merged segments. Batches can grow a little, and positions must fit 31 bits.
const MERGED_BYTES_MAX: u32 = 1 << 30;
/// The maximum number of segments that are merged at once, because the owner of the log removes their files.
const PARTS_MAX: usize = 64;

/// One compaction of a log's sealed segments.
pub struct Pass {
    io: Arc<dyn Io>,
    /// The segments that remain to be compacted, each with the base offset of the next one.
    pub(super) sealed: VecDeque<(Arc<Segment>, i64)>,
    /// The generation of the log, which changes with a truncation.
    pub(super) generation: u64,
    /// The files for the next segment.
    pub(super) output: Option<Output>,
    /// The result of the last work.
    pub(super) written: Option<Result<Written, LogError>>,
    filter: Filter,
    is_mapped: bool,
    bytes_max: u64,
    index_interval_bytes: u32,
    removed_bytes: u64,
}

/// The temporary files of a new segment, with their paths.
pub(super) struct Output {
    pub(super) log: (Arc<dyn File>, PathBuf),
    pub(super) offsets: (Arc<dyn File>, PathBuf),
    pub(super) times: (Arc<dyn File>, PathBuf),
}

/// The compacted form of the first segments of a pass.
pub(super) struct Written {
    pub(super) output: Output,
    /// The number of these segments.
    pub(super) parts: usize,
    /// False if it equals the only segment.
    pub(super) is_changed: bool,
    pub(super) length: u64,
    pub(super) index: Growing,
    /// The aborted transactions whose markers remain.
    pub(super) aborted: Vec<AbortedTransaction>,
    /// The last bytes, which are not in the file yet.
    buffer: Vec<u8>,
}

impl Pass {
    pub(super) fn new(log: &Log, sealed: Vec<(Arc<Segment>, i64)>, now_ms: i64, rules: &Compaction) -> Self {
        let range =
            sealed.first().map_or(0, |(first, _)| first.base)..sealed.last().map_or(0, |(_, end)| *end);
        Self {
            io: Arc::clone(&log.io),
            sealed: sealed.into(),
            generation: log.generation,
            output: None,
            written: None,
            filter: Filter::new(log, range, now_ms, rules),
            is_mapped: false,
            bytes_max: log.config.segment_bytes.min(MERGED_BYTES_MAX).into(),
            index_interval_bytes: log.config.index_interval_bytes,
            removed_bytes: 0,
        }
    }

    /// Writes the next compacted segment. This takes long, and needs no access to the log. [`Log::continue_compaction`] applies
    /// the result or returns the failure. The work fails soon after `is_stopped` returns true.
    pub fn work(&mut self, inflate: Inflate<'_>, deflate: Deflate<'_>, is_stopped: &dyn Fn() -> bool) {
        let Some(output) = self.output.take() else { return };
        let codecs = Codecs { inflate, deflate };
        let mapped = if self.is_mapped { Ok(()) } else { self.map(codecs, is_stopped) };
        self.written = Some(mapped.and_then(|()| self.write(output, codecs, is_stopped)));
    }

    /// Returns the number of bytes by which the segments have shrunk so far.
    #[must_use]
    pub fn removed_bytes(&self) -> u64 {
        self.removed_bytes
    }

    /// Returns the number of batches that were kept because their records cannot be read or written.
    #[must_use]
    pub fn skipped_batches(&self) -> u64 {
        self.filter.skipped
    }

    /// Returns true if the pass has reached its maximum number of keys, so that another one may be due.
    #[must_use]
    pub fn is_partial(&self) -> bool {
        self.filter.is_full
    }

    /// Returns the offset below which the log is clean, and the latest delete horizon there.
    pub(super) fn result(&self) -> (i64, Option<i64>) {
        (self.filter.end, self.filter.horizon)
    }

    /// Finds the last offset of each key in the segments that are not clean.
    fn map(&mut self, codecs: Codecs<'_>, is_stopped: &dyn Fn() -> bool) -> Result<(), LogError> {
        let clean = self.filter.clean;
        for part in self.sealed.iter().filter(|(_, end)| *end > clean) {
            each_batch(part, is_stopped, |stored, bytes| {
                Ok(self.filter.learn(&stored.header, bytes, codecs))
            })?;
            if self.filter.is_full {
                break;
            }
        }
        self.sealed.retain(|(segment, _)| segment.base < self.filter.end);
        self.is_mapped = true;
        Ok(())
    }

    fn write(
        &mut self,
        output: Output,
        codecs: Codecs<'_>,
        is_stopped: &dyn Fn() -> bool,
    ) -> Result<Written, LogError> {
        let index = Growing::default();
        let aborted = Vec::new();
        let buffer = Vec::new();
        let mut new = Written { output, parts: 0, is_changed: false, length: 0, index, aborted, buffer };
        let Some((first, _)) = self.sealed.front() else { return Ok(new) };
        let producers =
            snapshot::read(&*self.io, &first.names.producers)?.into_iter().flat_map(|read| read.states);
        self.filter.keep_markers(producers.filter_map(|(id, state)| state.open_transaction.map(|_| id)));
        let mut before = 0_u64;
        for part @ (segment, _) in &self.sealed {
            new.parts = new.parts.saturating_add(1);
            before = before.saturating_add(segment.length());
            let merges = self.sealed.get(new.parts).is_some_and(|(next, end)| {
                let most = new.length.saturating_add(segment.length()).saturating_add(next.length());
                most <= self.bytes_max && new.parts < PARTS_MAX && relative(first.base, *end).is_some()
            });
            // The file could outlive a removed marker after a crash, and would hide the producer's later records.
            let is_listed = !self
                .io
                .open_read(&segment.names.aborted)
                .is_err_and(|error| error.kind() == ErrorKind::NotFound);
            new.is_changed |= merges || is_listed;
            let listed = segment.aborted().clone();
            each_batch(part, is_stopped, |stored, bytes| {
                let is_last = !merges && stored.end() == segment.length();
                let is_needed = is_last || is_listed && stored.header.attributes.is_control();
                let kept = self.filter.apply(&stored.header, bytes, is_needed, codecs);
                new.is_changed |= !matches!(kept, Kept::All);
                let bytes = match &kept {
                    Kept::All => bytes,
                    Kept::Part(bytes) => bytes,
                    Kept::Nothing => return Ok(true),
                };
                let ended = listed.binary_search_by_key(&stored.header.base_offset, |one| one.last_offset);
                new.aborted.extend(ended.ok().and_then(|place| listed.get(place)));
                new.add(first.base, bytes, self.index_interval_bytes).map(|()| true)
            })?;
            if !merges {
                break;
            }
        }
        self.removed_bytes = self.removed_bytes.saturating_add(before.saturating_sub(new.length));
        if new.is_changed {
            new.finish()?;
        }
        Ok(new)
    }
}

impl std::fmt::Debug for Pass {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pass").field("segments", &self.sealed.len()).finish_non_exhaustive()
    }
}

impl Written {
    fn add(&mut self, base: i64, batch: &[u8], interval: u32) -> Result<(), LogError> {
        let header = Header::read(batch).filter(|_| i32::try_from(self.length).is_ok());
        let too_large = || LogError::io("write", &self.output.log.1)(ErrorKind::FileTooLarge.into());
        let stored = Stored {
            position: self.length,
            length: wide(batch.len()),
            header: header.ok_or_else(too_large)?,
        };
        self.index.add(base, &stored, interval);
        self.length = stored.end();
        self.buffer.extend_from_slice(batch);
        if self.buffer.len() >= LARGE_WINDOW { self.write_buffer() } else { Ok(()) }
    }

    fn write_buffer(&mut self) -> Result<(), LogError> {
        let (file, path) = &self.output.log;
        let position = self.length.saturating_sub(wide(self.buffer.len()));
        write_all(&**file, &mut [IoSlice::new(&self.buffer)], position)
            .map_err(LogError::io("write", path))?;
        self.buffer.clear();
        Ok(())
    }

    /// Completes the three files durably.
    fn finish(&mut self) -> Result<(), LogError> {
        self.write_buffer()?;
        let Output { log, offsets, times } = &self.output;
        let (offset_bytes, time_bytes) = self.index.to_bytes();
        for ((file, path), bytes) in [(offsets, offset_bytes), (times, time_bytes)] {
            write_all(&**file, &mut [IoSlice::new(&bytes)], 0).map_err(LogError::io("write", path))?;
        }
        [log, offsets, times]
            .into_iter()
            .try_for_each(|(file, path)| file.sync().map_err(LogError::io("sync", path)))
    }
}

/// Calls `visit` with each batch of a segment until it returns false. Damage is an error, because a new checksum would hide it.
fn each_batch(
    (segment, end): &(Arc<Segment>, i64),
    is_stopped: &dyn Fn() -> bool,
    mut visit: impl FnMut(&Stored, &[u8]) -> Result<bool, LogError>,
) -> Result<(), LogError> {
    let path = &segment.names.log;
    let mut walk = segment.walk(0, segment.length(), LARGE_WINDOW);
    while let Some(stored) = walk.next_batch()? {
        if is_stopped() {
            return Err(LogError::io("compact", path)(ErrorKind::Interrupted.into()));
        }
        if stored.header.base_offset < segment.base || stored.next_offset() > *end || !walk.crc_ok(&stored)? {
            return Err(LogError::corrupt(path, stored.position, "a batch has a wrong checksum or offset"));
        }
        if !visit(&stored, walk.bytes(&stored)?)? {
            break;
        }
    }
    Ok(())
}

fn wide(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}
