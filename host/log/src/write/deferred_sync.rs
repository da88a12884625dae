//! Makes many logs durable together, with one sync of the file system instead of several per log.
//!
//! Creating, opening or closing a log writes a few files and syncs each of them. For ten thousand partitions
//! this means about a minute of waiting for the disk. A [`DeferredSync`] is a layer between such logs and the
//! disk. Until [`DeferredSync::finish`] is called, it ignores syncs and delays renames, which are used to replace
//! files; a crash therefore leaves the old file or none. `finish` syncs the file system, performs the
//! renames, and syncs again. After that, all operations are passed through.
//!
//! Use it only for logs that are not yet or no longer in use, because nothing is durable before `finish`.

use std::collections::{BTreeMap, HashMap};
use std::io::{ErrorKind, IoSlice, Result};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::{File, Io, Lock, LogError};

/// A file system with delayed syncs. Clones share their state.
#[derive(Clone)]
pub struct DeferredSync(Arc<Inner>);

struct Inner {
    io: Arc<dyn Io>,
    waiting: AtomicBool,
    renames: Mutex<Renames>,
}

/// Delayed renames in order. They can be found by both names, because there may be tens of thousands.
#[derive(Default)]
struct Renames {
    next: u64,
    /// Old and new path.
    waiting: BTreeMap<u64, (PathBuf, PathBuf)>,
    by_from: HashMap<PathBuf, u64>,
    by_to: HashMap<PathBuf, u64>,
}

impl Renames {
    fn add(&mut self, from: &Path, to: &Path) {
        self.by_from.insert(from.to_owned(), self.next);
        self.by_to.insert(to.to_owned(), self.next);
        self.waiting.insert(self.next, (from.to_owned(), to.to_owned()));
        self.next = self.next.saturating_add(1);
    }

    /// Cancels the rename of a file that is about to be overwritten. If that fails, the target keeps its
    /// previous content.
    fn drop_from(&mut self, from: &Path) {
        let to = self.by_from.remove(from).and_then(|number| self.waiting.remove(&number));
        if let Some((_, to)) = to {
            self.by_to.remove(&to);
        }
    }

    /// Cancels the rename to `to` and returns the file that was to be renamed.
    fn drop_to(&mut self, to: &Path) -> Option<PathBuf> {
        let number = self.by_to.remove(to)?;
        let (from, _) = self.waiting.remove(&number)?;
        self.by_from.remove(&from);
        Some(from)
    }
}

impl DeferredSync {
    /// Creates a layer on top of `io`.
    #[must_use]
    pub fn new(io: Arc<dyn Io>) -> Self {
        let waiting = AtomicBool::new(true);
        let renames = Mutex::default();
        Self(Arc::new(Inner { io, waiting, renames }))
    }

    /// Makes all operations performed through this layer durable, on the file system that contains `folder`.
    ///
    /// # Errors
    /// Returns the failure. Some files may have been replaced and others not.
    pub fn finish(&self, folder: &Path) -> std::result::Result<(), LogError> {
        let sync = || self.0.io.sync_all(folder).map_err(LogError::io("sync the file system of", folder));
        sync()?;
        for (from, to) in std::mem::take(&mut *self.renames()).waiting.into_values() {
            self.0.io.rename(&from, &to).map_err(LogError::io("rename", &from))?;
        }
        sync()?;
        self.0.waiting.store(false, Ordering::Release);
        Ok(())
    }

    fn waits(&self) -> bool {
        self.0.waiting.load(Ordering::Acquire)
    }

    fn renames(&self) -> parking_lot::MutexGuard<'_, Renames> {
        self.0.renames.lock()
    }

    fn file(&self, file: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(TogetherFile { file, together: self.clone() })
    }
}

impl Io for DeferredSync {
    fn open(&self, path: &Path, create: bool) -> Result<Arc<dyn File>> {
        if create && self.waits() {
            self.renames().drop_from(path);
        }
        Ok(self.file(self.0.io.open(path, create)?))
    }

    fn open_read(&self, path: &Path) -> Result<Arc<dyn File>> {
        self.0.io.open_read(path)
    }

    fn lock(&self, path: &Path) -> Result<Lock> {
        self.0.io.lock(path)
    }

    fn list(&self, folder: &Path) -> Result<Vec<String>> {
        self.0.io.list(folder)
    }

    fn create_folder(&self, folder: &Path) -> Result<()> {
        if !self.waits() {
            return self.0.io.create_folder(folder);
        }
        match self.0.io.make_folder(folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => self.0.io.create_folder(folder),
            made => made,
        }
    }

    fn make_folder(&self, folder: &Path) -> Result<()> {
        self.0.io.make_folder(folder)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        if !self.waits() {
            return self.0.io.rename(from, to);
        }
        self.renames().add(from, to);
        Ok(())
    }

    fn remove(&self, path: &Path) -> Result<()> {
        let waiting = self.renames().drop_to(path);
        if let Some(from) = waiting {
            self.0.io.remove(&from)?;
        }
        self.0.io.remove(path)
    }

    fn remove_folder(&self, folder: &Path) -> Result<()> {
        self.0.io.remove_folder(folder)
    }

    fn sync_folder(&self, folder: &Path) -> Result<()> {
        if self.waits() { Ok(()) } else { self.0.io.sync_folder(folder) }
    }

    fn sync_all(&self, folder: &Path) -> Result<()> {
        self.0.io.sync_all(folder)
    }
}

struct TogetherFile {
    file: Arc<dyn File>,
    together: DeferredSync,
}

impl File for TogetherFile {
    fn len(&self) -> Result<u64> {
        self.file.len()
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> Result<usize> {
        self.file.read_at(buffer, position)
    }

    fn write_at(&self, slices: &[IoSlice<'_>], position: u64) -> Result<usize> {
        self.file.write_at(slices, position)
    }

    fn set_len(&self, length: u64) -> Result<()> {
        self.file.set_len(length)
    }

    fn sync(&self) -> Result<()> {
        if self.together.waits() { Ok(()) } else { self.file.sync() }
    }

    fn modified_ms(&self) -> Result<Option<i64>> {
        self.file.modified_ms()
    }
}
