//! The flushed part of the last segment, stored in `verbatim.flushed` after each flush.
//!
//! A crash can only damage data that was not flushed, so a start never truncates the log below this mark. The
//! file itself is never synced. After a power loss it may be outdated or missing, which protects less data
//! but is never wrong. It is removed durably before the last segment is replaced or shortened.

use std::io::IoSlice;
use std::path::Path;

use verbatim_batch::crc32c;

use super::checked::{read_whole, remove_file};
use crate::io::write_all;
use crate::{Io, LogError};

const FILE: &str = "verbatim.flushed";
const LEN: usize = 28;

/// The end of the last segment when it was last flushed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Flushed {
    /// The segment's base offset.
    pub(crate) segment: i64,
    /// Its length in bytes.
    pub(crate) length: u64,
    /// The offset after its last batch.
    pub(crate) end: i64,
}

impl Flushed {
    /// Reads the mark. Returns `None` if it is missing or damaged.
    pub(crate) fn read(io: &dyn Io, folder: &Path) -> Result<Option<Self>, LogError> {
        let bytes = read_whole(io, &folder.join(FILE))?.unwrap_or_default();
        Ok(bytes.first_chunk().and_then(Self::decode))
    }

    /// Replaces the mark. A failure is ignored, because it only reduces the information available at the next
    /// start.
    pub(crate) fn write(self, io: &dyn Io, folder: &Path) {
        let path = folder.join(FILE);
        let written =
            io.open(&path, true).and_then(|file| write_all(&*file, &mut [IoSlice::new(&self.encode())], 0));
        if let Err(error) = written {
            tracing::debug!(file = %path.display(), %error, "the mark of flushed data could not be updated");
        }
    }

    /// Removes the mark. The removal is durable after the folder is synced.
    pub(crate) fn forget(io: &dyn Io, folder: &Path) -> Result<(), LogError> {
        remove_file(io, &folder.join(FILE))
    }

    /// Creates the error for a segment file that is shorter than its flushed part.
    pub(crate) fn missing(&self, log: &Path, length: u64) -> LogError {
        let expected = self.length;
        LogError::corrupt(log, length, format!("the file ends before the {expected} bytes that were flushed"))
    }

    fn encode(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(LEN);
        bytes.extend(self.segment.to_be_bytes());
        bytes.extend(self.length.to_be_bytes());
        bytes.extend(self.end.to_be_bytes());
        bytes.extend(crc32c(&bytes).to_be_bytes());
        bytes
    }

    fn decode(bytes: &[u8; LEN]) -> Option<Self> {
        let (body, crc) = bytes.split_last_chunk()?;
        let (segment, rest) = body.split_first_chunk()?;
        let (length, end) = rest.split_first_chunk()?;
        let mark = Self {
            segment: i64::from_be_bytes(*segment),
            length: u64::from_be_bytes(*length),
            end: i64::from_be_bytes(*end.first_chunk()?),
        };
        (crc32c(body) == u32::from_be_bytes(*crc)).then_some(mark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_is_read_back_unless_damaged() {
        let mark = Flushed { segment: 7, length: 1 << 33, end: 1 << 40 };
        let bytes = mark.encode();
        let decode = |bytes: &[u8]| bytes.first_chunk().and_then(Flushed::decode);
        assert_eq!(decode(&bytes), Some(mark));
        for index in 0..LEN {
            let mut damaged = bytes.clone();
            if let Some(byte) = damaged.get_mut(index) {
                *byte ^= 0x10;
            }
            assert_eq!(decode(&damaged), None, "byte {index}");
        }
        assert_eq!(decode(&[0; LEN]), None);
    }
}
