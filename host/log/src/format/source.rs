//! The declared position of the source, stored in `verbatim.source` in two slots that are written in turn.
//!
//! Almost every request of a mirror changes the position, so it is written in place and becomes durable only
//! when the log is closed. A process crash loses nothing. After a power loss the position may be outdated or
//! missing until the mirror declares it again, which it does every second. The file is not kept open, because that would double
//! the open files of a host.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use verbatim_batch::crc32c;
use verbatim_contract::SourcePosition;

use super::checked::read_whole;
use crate::io::write_all;
use crate::{File, Io, LogError};

const FILE: &str = "verbatim.source";
/// Each slot has its own sector, so a torn write cannot damage both.
const SLOT_LEN: usize = 512;
const USED_LEN: usize = 32;

pub(crate) struct SourceFile {
    path: PathBuf,
    is_written: bool,
    count: u64,
    position: Option<SourcePosition>,
    /// Whether the last commit could not store its position.
    has_failed: bool,
}

impl SourceFile {
    pub(crate) fn read(io: &dyn Io, folder: &Path) -> Result<Self, LogError> {
        let path = folder.join(FILE);
        let bytes = read_whole(io, &path)?.unwrap_or_default();
        let slots = bytes.chunks(SLOT_LEN).filter_map(|slot| decode(slot.first_chunk()?));
        let newest = slots.max_by_key(|(count, _)| *count);
        let count = newest.map_or(0, |(count, _)| count);
        Ok(Self {
            path,
            is_written: false,
            count,
            position: newest.map(|(_, position)| position),
            has_failed: false,
        })
    }

    pub(crate) fn position(&self) -> Option<SourcePosition> {
        self.position
    }

    /// Stores a position. It is kept in memory even if the write fails. An unchanged position is not written.
    pub(crate) fn set(&mut self, io: &dyn Io, position: SourcePosition) -> Result<(), LogError> {
        if self.position == Some(position) {
            return Ok(());
        }
        self.position = Some(position);
        let file = self.open(io)?;
        self.is_written = true;
        let count = self.count.saturating_add(1);
        let slot = if count.is_multiple_of(2) { 0 } else { SLOT_LEN };
        let slot = u64::try_from(slot).unwrap_or(0);
        write_all(&*file, &mut [IoSlice::new(&encode(count, position))], slot)
            .map_err(LogError::io("write", &self.path))?;
        self.count = count;
        Ok(())
    }

    /// Performs [`Self::set`], and logs only the first of consecutive failures.
    pub(crate) fn keep(&mut self, io: &dyn Io, position: SourcePosition) {
        if self.position == Some(position) {
            return;
        }
        let error = self.set(io, position).err();
        let had_failed = std::mem::replace(&mut self.has_failed, error.is_some());
        if let Some(error) = error.filter(|_| !had_failed) {
            tracing::warn!(%error, "the source's position is kept in memory only");
        }
    }

    pub(crate) fn sync(&self, io: &dyn Io) -> Result<(), LogError> {
        if self.is_written { self.open(io)?.sync().map_err(LogError::io("sync", &self.path)) } else { Ok(()) }
    }

    fn open(&self, io: &dyn Io) -> Result<Arc<dyn File>, LogError> {
        io.open(&self.path, true).map_err(LogError::io("open", &self.path))
    }

    /// Discards the position in memory and in the file.
    pub(crate) fn forget(&mut self, io: &dyn Io) -> Result<(), LogError> {
        self.position = None;
        self.is_written = false;
        self.count = 0;
        crate::format::checked::remove_file(io, &self.path)
    }
}

fn encode(count: u64, position: SourcePosition) -> [u8; USED_LEN] {
    let mut bytes = Vec::with_capacity(USED_LEN);
    bytes.extend(count.to_be_bytes());
    bytes.extend(position.start.to_be_bytes());
    bytes.extend(position.end.to_be_bytes());
    bytes.extend(position.epoch.to_be_bytes());
    bytes.extend(crc32c(&bytes).to_be_bytes());
    bytes.first_chunk().copied().unwrap_or([0; USED_LEN])
}

fn decode(slot: &[u8; USED_LEN]) -> Option<(u64, SourcePosition)> {
    let (body, crc) = slot.split_last_chunk()?;
    let (count, rest) = body.split_first_chunk()?;
    let (start, rest) = rest.split_first_chunk()?;
    let (end, rest) = rest.split_first_chunk()?;
    let position = SourcePosition {
        start: i64::from_be_bytes(*start),
        end: i64::from_be_bytes(*end),
        epoch: i32::from_be_bytes(*rest.first_chunk()?),
    };
    (crc32c(body) == u32::from_be_bytes(*crc)).then(|| (u64::from_be_bytes(*count), position))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_is_read_back_unless_torn() {
        let position = SourcePosition { start: 3, end: 1 << 40, epoch: 9 };
        let slot = encode(7, position);
        assert_eq!(decode(&slot), Some((7, position)));
        for index in 0..USED_LEN {
            let mut torn = slot;
            if let Some(byte) = torn.get_mut(index) {
                *byte ^= 0x10;
            }
            assert_eq!(decode(&torn), None, "byte {index}");
        }
        assert_eq!(decode(&[0; USED_LEN]), None);
    }
}
