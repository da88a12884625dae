//! A file system that reads a folder from the disk and keeps all changes in memory, so that a start can be
//! rehearsed.
//!
//! The names in a folder and the length of a file are fixed at their first use. To a reader, the files of a
//! running host therefore look like those after a crash.

use std::collections::{BTreeSet, HashMap};
use std::io::{ErrorKind, IoSlice, Result};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use rustix::fs::Access;

use crate::format::flushed::Flushed;
use crate::format::lazy_file::LazyFile;
use crate::{DiskIo, File, Io, Lock, LogError, read_full};

/// A folder whose changes never reach the disk. A change still fails if this process lacks the permission for it.
pub struct Overlay {
    root: PathBuf,
    known: Mutex<Known>,
}

/// The folders and files that have been used.
#[derive(Default)]
struct Known {
    folders: HashMap<PathBuf, BTreeSet<String>>,
    files: HashMap<PathBuf, Arc<dyn File>>,
}

impl Overlay {
    /// Covers a folder, which need not exist. Other files can only be read.
    #[must_use]
    pub fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), known: Mutex::default() }
    }

    /// Covers the folder of a partition that a host may be writing to.
    ///
    /// # Errors
    /// Fails if the folder cannot be read.
    pub fn of_partition(folder: &Path) -> std::result::Result<Self, LogError> {
        let overlay = Self::new(folder);
        // The mark is changed in place, and must not be newer than the length of its segment.
        if let Some(flushed) = Flushed::read(&DiskIo, folder)? {
            flushed.write(&overlay, folder);
        }
        Ok(overlay)
    }

    /// Returns the state for a change of this path.
    fn changing(&self, path: &Path) -> Result<MutexGuard<'_, Known>> {
        if !path.starts_with(&self.root) {
            return Err(ErrorKind::ReadOnlyFilesystem.into());
        }
        let existing = path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
        rustix::fs::access(existing, Access::WRITE_OK)?;
        Ok(self.known.lock())
    }
}

impl Known {
    fn names(&mut self, folder: &Path) -> Result<&mut BTreeSet<String>> {
        if !self.folders.contains_key(folder) {
            self.folders.insert(folder.to_owned(), DiskIo.list(folder)?.into_iter().collect());
        }
        Ok(self.folders.entry(folder.to_owned()).or_default())
    }

    fn file(&mut self, path: &Path) -> Result<Arc<dyn File>> {
        if let Some(file) = self.files.get(path) {
            return Ok(Arc::clone(file));
        }
        let (folder, name) = split(path)?;
        if !self.names(folder)?.contains(name) {
            return Err(rustix::io::Errno::NOENT.into());
        }
        let disk: Arc<dyn Io> = Arc::new(DiskIo);
        let stored = LazyFile::park(&disk, path);
        let kept = stored.len()?;
        self.put(path, Arc::new(Changed::new(Some(stored), kept)))
    }

    fn put(&mut self, path: &Path, file: Arc<dyn File>) -> Result<Arc<dyn File>> {
        let (folder, name) = split(path)?;
        self.names(folder)?.insert(name.to_owned());
        self.files.insert(path.to_owned(), Arc::clone(&file));
        Ok(file)
    }

    fn remove(&mut self, path: &Path) -> Result<()> {
        let (folder, name) = split(path)?;
        self.files.remove(path);
        if self.names(folder)?.remove(name) { Ok(()) } else { Err(rustix::io::Errno::NOENT.into()) }
    }
}

impl Io for Overlay {
    fn open(&self, path: &Path, create: bool) -> Result<Arc<dyn File>> {
        let mut known = self.changing(path)?;
        match known.file(path) {
            Err(error) if create && error.kind() == ErrorKind::NotFound => {
                known.put(path, Arc::new(Changed::new(None, 0)))
            }
            found => found,
        }
    }

    fn open_read(&self, path: &Path) -> Result<Arc<dyn File>> {
        if path.starts_with(&self.root) { self.known.lock().file(path) } else { DiskIo.open_read(path) }
    }

    fn lock(&self, path: &Path) -> Result<Lock> {
        Ok(Box::new(self.open(path, true)?))
    }

    fn list(&self, folder: &Path) -> Result<Vec<String>> {
        Ok(self.known.lock().names(folder)?.iter().cloned().collect())
    }

    fn create_folder(&self, folder: &Path) -> Result<()> {
        match self.list(folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.changing(folder)?.folders.insert(folder.to_owned(), BTreeSet::new());
                Ok(())
            }
            names => names.map(drop),
        }
    }

    fn make_folder(&self, folder: &Path) -> Result<()> {
        self.create_folder(folder)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        let mut known = self.changing(split(to)?.0)?;
        let file = known.file(from)?;
        known.remove(from)?;
        known.put(to, file).map(drop)
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.changing(split(path)?.0)?.remove(path)
    }

    fn remove_folder(&self, folder: &Path) -> Result<()> {
        self.remove(folder)
    }

    fn sync_folder(&self, _: &Path) -> Result<()> {
        Ok(())
    }

    fn sync_all(&self, _: &Path) -> Result<()> {
        Ok(())
    }
}

/// A file on the disk, or a new one, with its changes.
struct Changed {
    stored: Option<Arc<dyn File>>,
    content: Mutex<Content>,
}

struct Content {
    /// The number of stored bytes that no truncation has removed.
    kept: u64,
    length: u64,
    /// The position and the bytes of each write, oldest first.
    writes: Vec<(u64, Vec<u8>)>,
}

impl Changed {
    fn new(stored: Option<Arc<dyn File>>, kept: u64) -> Self {
        Self { stored, content: Mutex::new(Content { kept, length: kept, writes: Vec::new() }) }
    }
}

impl File for Changed {
    fn len(&self) -> Result<u64> {
        Ok(self.content.lock().length)
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> Result<usize> {
        let content = self.content.lock();
        let count = between(position, content.length).min(buffer.len());
        let buffer = buffer.get_mut(..count).unwrap_or_default();
        let (kept, added) = buffer.split_at_mut(between(position, content.kept).min(count));
        if let Some(stored) = &self.stored
            && read_full(&**stored, kept, position)? < kept.len()
        {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        added.fill(0);
        for (start, bytes) in &content.writes {
            let into = buffer.iter_mut().skip(between(position, *start));
            into.zip(bytes.iter().skip(between(*start, position))).for_each(|(into, byte)| *into = *byte);
        }
        Ok(count)
    }

    fn write_at(&self, slices: &[IoSlice<'_>], position: u64) -> Result<usize> {
        let bytes: Vec<u8> = slices.iter().flat_map(|slice| slice.iter().copied()).collect();
        let count = bytes.len();
        let mut content = self.content.lock();
        content.length =
            content.length.max(position.saturating_add(u64::try_from(count).unwrap_or(u64::MAX)));
        content.writes.push((position, bytes));
        Ok(count)
    }

    fn set_len(&self, length: u64) -> Result<()> {
        let mut content = self.content.lock();
        content.kept = content.kept.min(length);
        content.length = length;
        content.writes.iter_mut().for_each(|(start, bytes)| bytes.truncate(between(*start, length)));
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        Ok(())
    }
}

/// Returns the number of bytes from one position up to another one, or 0 if that is lower.
fn between(from: u64, to: u64) -> usize {
    usize::try_from(to.saturating_sub(from)).unwrap_or(usize::MAX)
}

fn split(path: &Path) -> Result<(&Path, &str)> {
    let name = path.file_name().and_then(|name| name.to_str());
    path.parent().zip(name).ok_or_else(|| ErrorKind::InvalidInput.into())
}

// Earlier releases have these marker traits, which the compiler does not derive through the locks of parking_lot.
impl UnwindSafe for Overlay {}
impl RefUnwindSafe for Overlay {}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::folder::read;
    use crate::write_all;

    /// Applies the same changes to any file system, and returns the names and the content afterwards.
    fn changed(io: &dyn Io, folder: &Path) -> Vec<(String, Vec<u8>)> {
        let write = |name: &str, position, bytes: &[u8]| {
            let file = io.open(&folder.join(name), true).unwrap();
            write_all(&*file, &mut [IoSlice::new(bytes)], position).unwrap();
            file
        };
        write("a", 2, b"xyz").set_len(4).unwrap();
        write("a", 7, b"after a gap");
        write("new", 0, b"replaces b");
        io.rename(&folder.join("new"), &folder.join("b")).unwrap();
        io.remove(&folder.join("c")).unwrap();
        assert!(io.open(&folder.join("c"), false).is_err() && io.remove(&folder.join("c")).is_err());
        let mut part = [0; 6];
        assert_eq!(io.open_read(&folder.join("a")).unwrap().read_at(&mut part, 3).unwrap(), 6);
        assert_eq!(&part, b"y\0\0\0af");
        content(io, folder)
    }

    fn content(io: &dyn Io, folder: &Path) -> Vec<(String, Vec<u8>)> {
        let names: BTreeSet<String> = io.list(folder).unwrap().into_iter().collect();
        names.into_iter().map(|name| (name.clone(), read(io, &folder.join(name)).unwrap().unwrap())).collect()
    }

    #[test]
    fn changes_have_the_same_result_as_on_the_disk_but_do_not_reach_it() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        for name in ["a", "b", "c", "d"] {
            std::fs::write(folder.join(name), "0123456789").unwrap();
        }
        let before = content(&DiskIo, folder);
        let rehearsed = changed(&Overlay::new(folder), folder);
        assert_eq!(content(&DiskIo, folder), before);
        assert_eq!(rehearsed, changed(&DiskIo, folder));
    }

    #[test]
    fn later_appends_and_files_of_another_process_are_not_seen() {
        let folder = tempfile::tempdir().unwrap();
        let overlay = Overlay::new(folder.path());
        let folder = folder.path();
        std::fs::write(folder.join("a"), "01").unwrap();
        let before = content(&overlay, folder);
        std::fs::write(folder.join("a"), "0123").unwrap();
        std::fs::write(folder.join("b"), "").unwrap();
        assert_eq!(content(&overlay, folder), before);
    }
}
