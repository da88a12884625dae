//! Files of sealed segments, which are opened on demand and closed when other files are needed.
//!
//! A partition may have thousands of sealed segments with three files each, most of which are rarely read.
//! All logs of a process together keep at most [`OPEN_MAX`] files open. The file that was opened first is
//! closed first.

use std::collections::VecDeque;
use std::io::{Error, ErrorKind, IoSlice, Result};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::{File, Io};

/// The maximum number of open files of sealed segments, for all logs of the process.
const OPEN_MAX: usize = 512;

/// The open files, oldest first.
static OPEN: Mutex<VecDeque<Arc<dyn File>>> = Mutex::new(VecDeque::new());

/// A file that will only be read from now on.
pub(crate) struct LazyFile {
    io: Arc<dyn Io>,
    path: PathBuf,
    slot: Mutex<Option<Weak<dyn File>>>,
}

impl LazyFile {
    pub(crate) fn park(io: &Arc<dyn Io>, path: &Path) -> Arc<dyn File> {
        Arc::new(Self { io: Arc::clone(io), path: path.to_owned(), slot: Mutex::new(None) })
    }

    fn file(&self) -> Result<Arc<dyn File>> {
        let mut slot = self.slot.lock();
        if let Some(file) = slot.as_ref().and_then(Weak::upgrade) {
            return Ok(file);
        }
        let file = self.io.open_read(&self.path)?;
        *slot = Some(Arc::downgrade(&file));
        let mut open = OPEN.lock();
        open.push_back(Arc::clone(&file));
        let oldest = if open.len() > OPEN_MAX { open.pop_front() } else { None };
        // Release the locks before closing the file, which can take time.
        drop((open, slot));
        drop(oldest);
        Ok(file)
    }
}

impl Drop for LazyFile {
    fn drop(&mut self) {
        // Close the file, so that a removed file releases its space.
        if let Some(file) = self.slot.lock().take().and_then(|file| file.upgrade()) {
            OPEN.lock().retain(|other| !Arc::ptr_eq(other, &file));
        }
    }
}

impl File for LazyFile {
    fn len(&self) -> Result<u64> {
        self.file()?.len()
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> Result<usize> {
        self.file()?.read_at(buffer, position)
    }

    fn write_at(&self, _: &[IoSlice<'_>], _: u64) -> Result<usize> {
        Err(sealed())
    }

    fn set_len(&self, _: u64) -> Result<()> {
        Err(sealed())
    }

    fn sync(&self) -> Result<()> {
        Err(sealed())
    }

    fn modified_ms(&self) -> Result<Option<i64>> {
        self.file()?.modified_ms()
    }
}

fn sealed() -> Error {
    Error::new(ErrorKind::ReadOnlyFilesystem, "the segment is sealed")
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::DiskIo;

    #[test]
    fn few_files_are_open_and_all_are_readable() {
        let folder = tempfile::tempdir().unwrap();
        let io: Arc<dyn Io> = Arc::new(DiskIo);
        let lazy: Vec<_> = (0..OPEN_MAX + 10)
            .map(|index| {
                let path = folder.path().join(index.to_string());
                std::fs::write(&path, index.to_string()).unwrap();
                LazyFile::park(&io, &path)
            })
            .collect();
        for _ in 0..2 {
            for (index, file) in lazy.iter().enumerate() {
                let mut bytes = [0; 8];
                let count = file.read_at(&mut bytes, 0).unwrap();
                assert_eq!(bytes.get(..count).unwrap(), index.to_string().as_bytes());
                assert!(OPEN.lock().len() <= OPEN_MAX);
            }
        }
        assert!(lazy.first().unwrap().write_at(&[IoSlice::new(b"x")], 0).is_err());
        drop(lazy);
        assert!(OPEN.lock().is_empty());
    }
}
