//! Iterates over the batches of a segment file.

use std::ops::Range;
use std::path::Path;

use verbatim_batch::{HEADER_LEN, Header, compute_crc};

use crate::io::read_full;
use crate::{File, LogError};

/// The number of bytes read at once when only some headers are needed.
pub(crate) const SMALL_WINDOW: usize = 4096;
/// The number of bytes read at once when the whole file is read.
pub(crate) const LARGE_WINDOW: usize = 1 << 20;

/// A batch in a segment file. Its checksum has not been checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stored {
    /// Position of its first byte.
    pub(crate) position: u64,
    /// Total length in bytes.
    pub(crate) length: u64,
    pub(crate) header: Header,
}

impl Stored {
    /// Returns the offset after the batch. It exists, because headers with overflowing offsets are rejected.
    pub(crate) fn next_offset(&self) -> i64 {
        self.header.next_offset().unwrap_or(i64::MAX)
    }

    /// Returns the last offset.
    pub(crate) fn last_offset(&self) -> i64 {
        self.header.last_offset().unwrap_or(i64::MAX)
    }

    /// Returns the position of the next batch.
    pub(crate) fn end(&self) -> u64 {
        self.position.saturating_add(self.length)
    }
}

/// The result of one step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// A whole batch with a plausible header.
    Batch(Stored),
    /// The limit was reached.
    End,
    /// There is no batch at this position. The walk does not advance.
    Bad(String),
    /// A whole batch whose offset or leader epoch is below that of the previous batch. The checksum does not
    /// cover these fields, and either batch may be damaged. The walk does not advance.
    Disorder(String),
}

/// A walk over a segment file from the first byte of a batch up to a limit.
pub(crate) struct Walk<'a> {
    file: &'a dyn File,
    path: &'a Path,
    at: u64,
    limit: u64,
    /// The offset after the last visited batch, and its leader epoch.
    before: Option<(i64, i32)>,
    window: Vec<u8>,
    window_at: u64,
    window_size: usize,
}

impl<'a> Walk<'a> {
    pub(crate) fn new(file: &'a dyn File, path: &'a Path, at: u64, limit: u64, window_size: usize) -> Self {
        Self { file, path, at, limit, before: None, window: Vec::new(), window_at: 0, window_size }
    }

    /// Returns the position of the next step.
    pub(crate) fn at(&self) -> u64 {
        self.at
    }

    /// Reads the next batch and advances.
    pub(crate) fn step(&mut self) -> Result<Step, LogError> {
        let step = self.look()?;
        if let Step::Batch(stored) = &step {
            self.at = stored.end();
            self.before = Some((stored.next_offset(), stored.header.leader_epoch));
        }
        Ok(step)
    }

    /// Performs [`Self::step`] where only a batch or the end is valid; everything else is an error.
    pub(crate) fn next_batch(&mut self) -> Result<Option<Stored>, LogError> {
        match self.step()? {
            Step::Batch(stored) => Ok(Some(stored)),
            Step::End => Ok(None),
            Step::Bad(detail) | Step::Disorder(detail) => Err(self.corrupt(detail)),
        }
    }

    /// Creates an error for damage at the current position.
    pub(crate) fn corrupt(&self, detail: String) -> LogError {
        LogError::corrupt(self.path, self.at, detail)
    }

    /// Returns all bytes of a batch.
    pub(crate) fn bytes(&mut self, stored: &Stored) -> Result<&[u8], LogError> {
        let length = usize::try_from(stored.length).unwrap_or(usize::MAX);
        self.fill(stored.position, length)
    }

    /// Returns true if the checksum of a batch is correct.
    pub(crate) fn crc_ok(&mut self, stored: &Stored) -> Result<bool, LogError> {
        let crc = stored.header.crc;
        Ok(compute_crc(self.bytes(stored)?) == Some(crc))
    }

    fn look(&mut self) -> Result<Step, LogError> {
        let at = self.at;
        let left = self.limit.saturating_sub(self.at);
        if left == 0 {
            return Ok(Step::End);
        }
        let Some(header) = Header::read(self.fill(at, HEADER_LEN)?) else {
            return Ok(Step::Bad(format!("{left} bytes are not a whole batch header")));
        };
        let Some(length) = header.total_len().filter(|length| *length >= HEADER_LEN) else {
            return Ok(Step::Bad(format!(
                "a batch length is too small, batchLength=`{}`",
                header.batch_length
            )));
        };
        let length = u64::try_from(length).unwrap_or(u64::MAX);
        if header.magic != 2 {
            return Ok(Step::Bad(format!("a batch does not have format 2, magic=`{}`", header.magic)));
        }
        if header.base_offset < 0 || header.next_offset().is_none() {
            let base = header.base_offset;
            let delta = header.last_offset_delta;
            return Ok(Step::Bad(format!(
                "a batch's offsets overflow, baseOffset=`{base}`, lastOffsetDelta=`{delta}`"
            )));
        }
        if length > left {
            return Ok(Step::Bad(format!(
                "a batch of {length} bytes does not fit into the remaining {left} bytes"
            )));
        }
        if let Some(detail) = self.before.and_then(|before| disorder(before, &header)) {
            return Ok(Step::Disorder(detail));
        }
        Ok(Step::Batch(Stored { position: at, length, header }))
    }

    /// Returns at least `needed` bytes from `at` on, as far as the limit allows.
    fn fill(&mut self, at: u64, needed: usize) -> Result<&[u8], LogError> {
        let left = usize::try_from(self.limit.saturating_sub(at)).unwrap_or(usize::MAX);
        let needed = needed.min(left);
        let skip = at.checked_sub(self.window_at).and_then(|skip| usize::try_from(skip).ok());
        let covered = skip.is_some_and(|skip| skip.saturating_add(needed) <= self.window.len());
        let skip = if covered { skip.unwrap_or(0) } else { 0 };
        if !covered {
            self.window.resize(needed.max(self.window_size).min(left), 0);
            let filled =
                read_full(self.file, &mut self.window, at).map_err(LogError::io("read", self.path))?;
            self.window.truncate(filled);
            self.window_at = at;
        }
        let end = skip.saturating_add(needed).min(self.window.len());
        Ok(self.window.get(skip..end).unwrap_or_default())
    }
}

/// Describes how a batch contradicts the previous one, given by the offset after it and its leader epoch.
pub(crate) fn disorder((end, epoch): (i64, i32), header: &Header) -> Option<String> {
    let base = header.base_offset;
    let own = header.leader_epoch;
    if base < end {
        return Some(format!(
            "a batch's offset is not above that of the previous batch, expected at least {end}, baseOffset=`{base}`"
        ));
    }
    (own < epoch).then(|| {
        format!(
            "a batch's leader epoch is below that of the previous batch, expected at least {epoch}, \
             partitionLeaderEpoch=`{own}`, baseOffset=`{base}`"
        )
    })
}

/// Lost writes read as zeros up to a multiple of this size.
pub(crate) const SECTOR: u64 = 512;

/// Returns true if one of the sectors in `place` reads as zeros. Of the first sector, only the part in `place`
/// counts. The file has `limit` bytes.
pub(crate) fn reads_as_lost(
    file: &dyn File,
    path: &Path,
    place: Range<u64>,
    limit: u64,
) -> Result<bool, LogError> {
    let until = place.end.div_ceil(SECTOR).saturating_mul(SECTOR).min(limit);
    let mut sector = [0; 512];
    let mut at = place.start;
    while at < until {
        let next = (at / SECTOR).saturating_add(1).saturating_mul(SECTOR).min(until);
        let wanted = usize::try_from(next.saturating_sub(at)).unwrap_or(0);
        let part = sector.get_mut(..wanted).unwrap_or_default();
        let filled = read_full(file, part, at).map_err(LogError::io("read", path))?;
        let zeros = part.iter().take(filled).all(|byte| *byte == 0);
        if zeros {
            return Ok(true);
        }
        at = next;
    }
    Ok(false)
}
