//! Lists the batches of a partition folder, read-only and without locking it.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use verbatim_batch::{HEADER_LEN, Header};

use crate::format::segment::{self, Names};
use crate::format::walk::{LARGE_WINDOW, Step, Stored, Walk, disorder};
use crate::{File, Io, LogError};

/// One stored batch.
#[derive(Clone, Debug)]
pub struct DumpedBatch {
    /// The segment file.
    pub file: PathBuf,
    /// Byte position in the file.
    pub position: u64,
    /// Total length in bytes.
    pub length: u64,
    /// Its header.
    pub header: Header,
    /// Whether the stored checksum matches the bytes.
    pub crc_ok: bool,
    /// A contradiction between the offset or leader epoch and those of the previous batch, which must be
    /// lower. The checksum does not cover these fields, and either batch may be damaged.
    pub disorder: Option<String>,
    /// Everything after the header, as stored.
    pub payload: Vec<u8>,
}

/// Iterates over the batches of all segments in offset order. After an error, the iteration continues with
/// the next segment. If the log is being written, the iteration ends with the data present when it reached
/// the last segment; a concurrent truncation may appear as an error.
pub struct Dump {
    folder: PathBuf,
    io: Arc<dyn Io>,
    bases: VecDeque<i64>,
    current: Option<Current>,
    /// The offset after the last batch, and its leader epoch.
    before: Option<(i64, i32)>,
}

struct Current {
    file: Arc<dyn File>,
    path: PathBuf,
    at: u64,
    limit: u64,
}

impl Dump {
    /// Opens a partition folder for listing.
    ///
    /// # Errors
    /// Fails if the folder cannot be listed or contains no segment.
    pub fn open(folder: &Path, io: Arc<dyn Io>) -> Result<Self, LogError> {
        let bases = VecDeque::from(segment::list(&*io, folder)?);
        if bases.is_empty() {
            let detail =
                "the folder contains no segment files: specify that of a partition, such as DATA/orders-0"
                    .to_owned();
            return Err(LogError::Folder { folder: folder.to_owned(), detail });
        }
        Ok(Self { folder: folder.to_owned(), io, bases, current: None, before: None })
    }

    fn step(&mut self) -> Result<Option<DumpedBatch>, LogError> {
        loop {
            let Some(current) = &mut self.current else {
                let Some(base) = self.bases.pop_front() else { return Ok(None) };
                self.current = Some(Current::open(&*self.io, Names::new(&self.folder, base).log)?);
                continue;
            };
            match current.step()? {
                Some(batch) => {
                    let disorder = self.before.and_then(|before| disorder(before, &batch.header));
                    let next = batch.header.next_offset().unwrap_or(i64::MAX);
                    self.before = Some((next, batch.header.leader_epoch));
                    return Ok(Some(DumpedBatch { disorder, ..batch }));
                }
                None => self.current = None,
            }
        }
    }
}

impl Iterator for Dump {
    type Item = Result<DumpedBatch, LogError>;

    fn next(&mut self) -> Option<Self::Item> {
        let step = self.step();
        if step.is_err() {
            self.current = None;
        }
        step.transpose()
    }
}

impl Current {
    fn open(io: &dyn Io, path: PathBuf) -> Result<Self, LogError> {
        let file = io.open_read(&path).map_err(LogError::io("open", &path))?;
        let limit = file.len().map_err(LogError::io("read the length", &path))?;
        Ok(Self { file, path, at: 0, limit })
    }

    fn step(&mut self) -> Result<Option<DumpedBatch>, LogError> {
        let mut walk = Walk::new(&*self.file, &self.path, self.at, self.limit, LARGE_WINDOW.min(1 << 16));
        match walk.step()? {
            Step::End => Ok(None),
            Step::Bad(detail) | Step::Disorder(detail) => Err(LogError::corrupt(&self.path, self.at, detail)),
            Step::Batch(stored) => {
                let crc_ok = walk.crc_ok(&stored)?;
                let payload = walk.bytes(&stored)?.get(HEADER_LEN..).unwrap_or_default().to_vec();
                self.at = stored.end();
                let Stored { position, length, header } = stored;
                let file = self.path.clone();
                Ok(Some(DumpedBatch { file, position, length, header, crc_ok, disorder: None, payload }))
            }
        }
    }
}
