//! Finds valid batches after damage by searching byte by byte.
//!
//! Only a checksum proves that a batch is valid, but computing one for every possible length at every
//! position would take too long. The search therefore checks the header first, and the checksums of one
//! search cover at most [`CHECKED_BYTES_MAX`] bytes.

use std::path::Path;

use verbatim_batch::{CRC_START, HEADER_LEN, Header, crc32c_append};

use super::walk::{LARGE_WINDOW, Stored};
use crate::io::read_full;
use crate::{File, LogError};

/// The maximum number of bytes covered by the checksums of one search, which takes a few seconds.
const CHECKED_BYTES_MAX: u64 = 16 << 30;
const MAGIC: i8 = 2;
const MAGIC_AT: usize = 16;

/// A search in a segment file of `limit` bytes.
pub(crate) struct Seek<'a> {
    file: &'a dyn File,
    path: &'a Path,
    limit: u64,
}

impl<'a> Seek<'a> {
    pub(crate) fn new(file: &'a dyn File, path: &'a Path, limit: u64) -> Self {
        Self { file, path, limit }
    }

    /// Returns the length of the file.
    pub(crate) fn limit(&self) -> u64 {
        self.limit
    }

    /// Returns the batch at a position if it is whole and has a correct checksum.
    pub(crate) fn sound_at(&self, position: u64) -> Result<Option<Stored>, LogError> {
        let Some(stored) = self.header(position)?.and_then(|header| self.whole(position, header)) else {
            return Ok(None);
        };
        Ok(self.crc_ok(&stored)?.then_some(stored))
    }

    /// Returns the first valid batch from `from` on whose header is accepted.
    pub(crate) fn sound_from(
        &self,
        from: u64,
        accept: impl Fn(&Header) -> bool,
    ) -> Result<Option<Stored>, LogError> {
        let mut at = from;
        let mut left = CHECKED_BYTES_MAX;
        let mut window = vec![0; LARGE_WINDOW + HEADER_LEN];
        while at < self.limit {
            let filled = read_full(self.file, &mut window, at).map_err(LogError::io("read", self.path))?;
            let here = window.get(..filled).unwrap_or_default();
            let magics = here.iter().enumerate().skip(MAGIC_AT).filter(|(_, byte)| **byte == 2);
            for index in magics.map(|(index, _)| index - MAGIC_AT).take_while(|index| *index < LARGE_WINDOW) {
                let Some(header) = here.get(index..).and_then(Header::read) else { break };
                let place = at + wide(index);
                let Some(stored) = self.whole(place, header).filter(|_| accept(&header)) else { continue };
                left = left.checked_sub(stored.length).ok_or_else(|| {
                    let detail =
                        "too many positions look like a batch to determine where the next one begins";
                    LogError::corrupt(self.path, from, detail)
                })?;
                if self.crc_ok(&stored)? {
                    return Ok(Some(stored));
                }
            }
            at += wide(LARGE_WINDOW);
        }
        Ok(None)
    }

    /// Determines the length of a batch with a damaged length field. Returns the shortest length below
    /// `until` at which the checksum is correct and another batch or the end of the file follows.
    pub(crate) fn length_by_crc(
        &self,
        position: u64,
        header: &Header,
        until: u64,
    ) -> Result<Option<u64>, LogError> {
        let mut at = position + wide(CRC_START);
        let mut crc = 0;
        let mut window = vec![0; LARGE_WINDOW];
        while at < self.limit {
            let filled = read_full(self.file, &mut window, at).map_err(LogError::io("read", self.path))?;
            if filled == 0 {
                break;
            }
            for byte in window.iter().take(filled) {
                crc = crc32c_append(crc, std::slice::from_ref(byte));
                at += 1;
                let length = at - position;
                if length >= until {
                    return Ok(None);
                }
                if crc == header.crc && length >= wide(HEADER_LEN) && self.goes_on(at)? {
                    return Ok(Some(length));
                }
            }
        }
        Ok(None)
    }

    /// Returns true if the file ends in the middle of the batch at a position with an accepted header, which
    /// means that the checksum is correct at no shorter length. Apparent batches after such a header are the
    /// content of its records.
    pub(crate) fn is_cut_off(
        &self,
        position: u64,
        accept: impl Fn(&Header) -> bool,
    ) -> Result<bool, LogError> {
        let Some(header) = self.header(position)? else { return Ok(true) };
        let reaches = header.total_len().is_some_and(|length| wide(length) > self.limit - position);
        let is_header = header.magic == MAGIC && accept(&header);
        Ok(reaches && is_header && self.length_by_crc(position, &header, u64::MAX)?.is_none())
    }

    /// Decodes the header at a position without checking it.
    pub(crate) fn header(&self, position: u64) -> Result<Option<Header>, LogError> {
        let mut bytes = [0; HEADER_LEN];
        let left = usize::try_from(self.limit.saturating_sub(position)).unwrap_or(usize::MAX);
        let bytes = bytes.get_mut(..left.min(HEADER_LEN)).unwrap_or_default();
        let filled = read_full(self.file, bytes, position).map_err(LogError::io("read", self.path))?;
        Ok(bytes.get(..filled).and_then(Header::read))
    }

    /// Returns the batch with this header if the header is plausible and the batch fits into the file.
    pub(crate) fn whole(&self, position: u64, header: Header) -> Option<Stored> {
        let length = wide(header.total_len().filter(|length| *length >= HEADER_LEN)?);
        let sound = header.magic == MAGIC && header.base_offset >= 0 && header.next_offset().is_some();
        (sound && length <= self.limit.saturating_sub(position)).then_some(Stored {
            position,
            length,
            header,
        })
    }

    /// Returns true if a batch can end here: at the end of the file, or before data with the magic byte of a
    /// batch.
    fn goes_on(&self, position: u64) -> Result<bool, LogError> {
        let left = self.limit.saturating_sub(position);
        if left <= wide(MAGIC_AT) {
            return Ok(true);
        }
        let mut magic = [0];
        read_full(self.file, &mut magic, position + wide(MAGIC_AT))
            .map_err(LogError::io("read", self.path))?;
        Ok(magic == [MAGIC.cast_unsigned()])
    }

    pub(crate) fn crc_ok(&self, stored: &Stored) -> Result<bool, LogError> {
        let mut at = stored.position + wide(CRC_START);
        let mut crc = 0;
        let mut window = vec![0; usize::try_from(stored.length).unwrap_or(LARGE_WINDOW).min(LARGE_WINDOW)];
        while at < stored.end() {
            let left = usize::try_from(stored.end() - at).unwrap_or(usize::MAX).min(window.len());
            let part = window.get_mut(..left).unwrap_or_default();
            let filled = read_full(self.file, part, at).map_err(LogError::io("read", self.path))?;
            if filled == 0 {
                return Ok(false);
            }
            crc = crc32c_append(crc, part.get(..filled).unwrap_or_default());
            at += wide(filled);
        }
        Ok(crc == stored.header.crc)
    }
}

fn wide(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}
