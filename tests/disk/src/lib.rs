//! A simulated disk in memory for tests. It guarantees what POSIX guarantees, and nothing more.
//!
//! **Durability.** The bytes and the length of a file are durable as of the last `sync` of that file. The
//! name of a created, renamed or removed file or folder is durable as of the last `sync_folder` of its parent
//! folder. A synced file whose name is not durable is lost with its name. `create_folder` makes the names of
//! new folders durable, and `sync_all` makes all previous changes durable, as [`verbatim_log::Io`] specifies.
//!
//! **A power loss** ([`SimDisk::power_loss`]) leaves all durable data. With [`Loss::Random`] it also leaves
//! an arbitrary part of the pending changes:
//! - For each file: none of them; all of them; the first writes and truncations, with the next write torn at
//!   any byte; or each 512-byte sector in the state after a different write, with a length that the file has
//!   had or grew through.
//! - For each folder: none of the changes of names, all of them, the first ones, or an arbitrary selection. A
//!   rename within a folder is performed completely or not at all.
//! - Files and folders are independent of each other, so a later change can survive without an earlier one.
//!
//! **The end of a process** ([`SimDisk::end_process`]) loses no written data. After either event, open files
//! and handles returned by [`SimDisk::process`] stop working: a process that continues to run can no longer
//! access the disk.
//!
//! **Faults** happen at the N-th changing operation ([`SimDisk::set_fault`]) or as determined by a rule
//! ([`SimDisk::set_rule`]). A disk with a capacity ([`SimDisk::set_capacity`]) accepts the part of a write
//! that fits, and then nothing. Short writes can happen at any time ([`SimDisk::set_short_writes`]).
//!
//! The same seed and the same operations always produce the same disk.
//!
//! Limitations: a sector is never torn, and a write that the system accepted in two parts counts as a single
//! one at a power loss. After a failed `sync`, the changes remain pending; some systems discard them and let
//! the next `sync` succeed.
#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    reason = "test support: a wrong test may stop here"
)]

mod fault;
mod file;
mod folder;
mod state;
#[cfg(test)]
mod tests;

use std::io::{Error, ErrorKind, IoSlice, Result};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use verbatim_log::{File, Io, Lock};

pub use fault::{Fault, Kind, Operation};

use fault::Outcome;
use state::State;

/// The part of the undurable changes that remains after a power loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// All undurable changes are lost.
    Everything,
    /// An arbitrary part remains.
    Random,
}

/// The simulated disk. Clones refer to the same disk. When used as an [`Io`], it belongs to the current
/// process.
#[derive(Clone)]
pub struct SimDisk(Arc<Mutex<State>>);

impl Default for SimDisk {
    /// Returns [`SimDisk::new`] with the seed 0.
    fn default() -> Self {
        Self::new(0)
    }
}

/// The disk as seen by one process.
struct Process {
    disk: SimDisk,
    life: u64,
}

struct Handle {
    disk: SimDisk,
    path: PathBuf,
    inode: u64,
    life: u64,
}

struct Held {
    disk: SimDisk,
    path: PathBuf,
    life: u64,
}

impl SimDisk {
    /// Creates an empty disk. The seed determines the effects of power losses.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State::new(seed))))
    }

    /// Returns the disk as seen by the current process. It fails after the process has ended.
    #[must_use]
    pub fn process(&self) -> Arc<dyn Io> {
        let life = self.state().life;
        Arc::new(Process { disk: self.clone(), life })
    }

    /// Returns the number of changing operations so far, including failed ones.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.state().plan.operations
    }

    /// Plans a fault at the `after`-th changing operation from now, counted from 0.
    pub fn set_fault(&self, after: u64, fault: Fault) {
        let plan = &mut self.state().plan;
        plan.fault = Some((plan.operations + after, fault));
    }

    /// Sets a rule that is called for every operation, including reads, and can make it fail.
    pub fn set_rule(&self, rule: impl FnMut(&Operation<'_>) -> Option<Fault> + Send + 'static) {
        self.state().plan.rule = Some(Box::new(rule));
    }

    /// Removes all planned faults, the rule, and a planned power loss.
    pub fn clear_faults(&self) {
        let mut state = self.state();
        state.plan.fault = None;
        state.plan.rule = None;
        state.plan.stopped = false;
        state.loss = None;
    }

    /// Shortens every `every`-th changing operation that is a write to half of its data, without an error. 0
    /// disables this.
    pub fn set_short_writes(&self, every: u64) {
        self.state().plan.short_every = every;
    }

    /// Limits the total size of all files. `None` means unlimited. The disk may already contain more.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state().capacity = bytes;
    }

    /// Returns the total size of all named files in bytes.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.state().used()
    }

    /// Ends the process. Written data remains, and planned faults are removed.
    pub fn end_process(&self) {
        self.state().end_process();
    }

    /// Ends the machine and the process. Planned faults are removed.
    pub fn power_loss(&self, loss: Loss) {
        self.state().power_loss(loss);
    }

    /// Plans a power loss just before the `after`-th changing operation from now, counted from 0.
    pub fn set_power_loss(&self, after: u64, loss: Loss) {
        let mut state = self.state();
        state.loss = Some((state.plan.operations + after, loss));
    }

    /// Returns the number of processes that have ended.
    #[must_use]
    pub fn lives(&self) -> u64 {
        self.state().life
    }

    /// Returns the bytes of a file, which must exist.
    #[must_use]
    pub fn bytes(&self, path: &Path) -> Vec<u8> {
        let state = self.state();
        let inode = state.file_at(path).expect("a file");
        state.files[&inode].data.clone()
    }

    /// Replaces the bytes of a file durably. The file must exist.
    pub fn set_bytes(&self, path: &Path, bytes: Vec<u8>) {
        let mut state = self.state();
        let inode = state.file_at(path).expect("a file");
        state.files.insert(inode, file::Content::durable(bytes));
    }

    /// Returns the paths of all named files, sorted.
    #[must_use]
    pub fn files(&self) -> Vec<PathBuf> {
        self.state().paths()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Returns the disk for the process with this number, or for the current one if there is no number.
    fn living(&self, life: Option<u64>) -> Result<MutexGuard<'_, State>> {
        let state = self.state();
        if life.is_some_and(|life| life != state.life) {
            return Err(Error::other("the process has ended"));
        }
        Ok(state)
    }

    fn open(&self, life: Option<u64>, path: &Path, create: bool) -> Result<Arc<dyn File>> {
        let mut state = self.living(life)?;
        state.look(Kind::Open, path)?;
        let inode = match state.file_at(path) {
            Err(error) if error.kind() == ErrorKind::NotFound && create => state.create(path)?,
            found => found?,
        };
        Ok(Arc::new(Handle { disk: self.clone(), path: path.to_owned(), inode, life: state.life }))
    }

    fn lock(&self, life: Option<u64>, path: &Path) -> Result<Lock> {
        drop(self.open(life, path, true)?);
        let mut state = self.living(life)?;
        if !state.locks.insert(path.to_owned()) {
            return Err(ErrorKind::WouldBlock.into());
        }
        Ok(Box::new(Held { disk: self.clone(), path: path.to_owned(), life: state.life }))
    }

    fn list(&self, life: Option<u64>, folder: &Path) -> Result<Vec<String>> {
        let mut state = self.living(life)?;
        state.look(Kind::List, folder)?;
        state.list(folder)
    }
}

/// Implements [`Io`] for the disk itself and for a process's view of it, which works only while the process
/// lives.
macro_rules! io {
    ($type:ty, |$self:ident| $disk:expr, $life:expr) => {
        impl Io for $type {
            fn open(&$self, path: &Path, create: bool) -> Result<Arc<dyn File>> {
                $disk.open($life, path, create)
            }

            fn open_read(&$self, path: &Path) -> Result<Arc<dyn File>> {
                $disk.open($life, path, false)
            }

            fn lock(&$self, path: &Path) -> Result<Lock> {
                $disk.lock($life, path)
            }

            fn list(&$self, folder: &Path) -> Result<Vec<String>> {
                $disk.list($life, folder)
            }

            fn create_folder(&$self, folder: &Path) -> Result<()> {
                $disk.living($life)?.create_folder(folder)
            }

            fn make_folder(&$self, folder: &Path) -> Result<()> {
                $disk.living($life)?.make_folder(folder)
            }

            fn rename(&$self, from: &Path, to: &Path) -> Result<()> {
                $disk.living($life)?.rename(from, to)
            }

            fn remove(&$self, path: &Path) -> Result<()> {
                $disk.living($life)?.remove(path)
            }

            fn remove_folder(&$self, folder: &Path) -> Result<()> {
                $disk.living($life)?.remove_folder(folder)
            }

            fn sync_folder(&$self, folder: &Path) -> Result<()> {
                $disk.living($life)?.sync_folder(folder)
            }

            fn sync_all(&$self, folder: &Path) -> Result<()> {
                $disk.living($life)?.sync_all(folder)
            }
        }
    };
}

io!(SimDisk, |self| self, None);
io!(Process, |self| self.disk, Some(self.life));

impl Handle {
    fn state(&self) -> Result<MutexGuard<'_, State>> {
        self.disk.living(Some(self.life))
    }
}

impl File for Handle {
    fn len(&self) -> Result<u64> {
        Ok(self.state()?.files[&self.inode].data.len() as u64)
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> Result<usize> {
        let mut state = self.state()?;
        state.look(Kind::Read, &self.path)?;
        let rest = state.files[&self.inode].data.get(position as usize..).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    fn write_at(&self, slices: &[IoSlice<'_>], position: u64) -> Result<usize> {
        let bytes: Vec<u8> = slices.iter().flat_map(|slice| slice.iter().copied()).collect();
        self.state()?.write(&self.path, self.inode, bytes, position as usize)
    }

    fn set_len(&self, length: u64) -> Result<()> {
        self.state()?.set_len(&self.path, self.inode, length as usize)
    }

    fn sync(&self) -> Result<()> {
        let mut state = self.state()?;
        let outcome = state.change(Kind::Sync, &self.path)?;
        if outcome.is_done() {
            state.files.get_mut(&self.inode).unwrap().sync();
        }
        outcome.result()
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Ok(mut state) = self.disk.living(Some(self.life)) {
            state.locks.remove(&self.path);
        }
    }
}
