//! Notices that the disk of the partitions is full, and finds out when it has room again.

use std::io::{ErrorKind, IoSlice, Result};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use verbatim_log::{File, Io, Lock};

/// The file in the data folder with which the room is tested.
const PROBE: &str = "verbatim.probe";
/// The interval between two tests.
const INTERVAL: Duration = Duration::from_secs(1);
/// The room in bytes that must be left after the failed write. With less, the next writes would fail again.
const RESERVE: u64 = 16 << 20;
/// On a small disk, the reserve is one of this number of parts.
const RESERVE_PARTS: u64 = 20;
const CHUNK_BYTES: usize = 1 << 16;
/// The beginning of the names of files that a compaction writes. It removes them after a failure, which frees their space.
const COMPACTED: &str = "compacted-";

/// The writes that have failed since the disk last had room.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Shortage {
    writes: u64,
    /// The size of the largest one.
    bytes: u64,
}

/// Records the operations that fail for lack of space.
#[derive(Clone, Default)]
struct Alarm(watch::Sender<Shortage>);

impl Alarm {
    fn check<T>(&self, bytes: impl FnOnce() -> usize, result: Result<T>) -> Result<T> {
        if result.as_ref().is_err_and(lacks_space) {
            let bytes = u64::try_from(bytes()).unwrap_or(u64::MAX);
            self.0.send_modify(|known| {
                *known = Shortage { writes: known.writes.saturating_add(1), bytes: known.bytes.max(bytes) };
            });
        }
        result
    }
}

/// Returns true if the disk or the user's quota on it is full.
pub(super) fn lacks_space(error: &std::io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// The file system of the partitions.
#[derive(Clone)]
pub(super) struct Disk {
    io: Arc<dyn Io>,
    data: PathBuf,
    alarm: Alarm,
}

impl Disk {
    pub(super) fn new(io: Arc<dyn Io>, data: &Path) -> Self {
        Self { io, data: data.to_owned(), alarm: Alarm::default() }
    }

    /// Returns true from a write that failed for lack of space until [`Self::watch`] has found room.
    pub(super) fn is_full(&self) -> bool {
        self.alarm.0.borrow().writes > 0
    }

    /// Tests for room whenever the disk is full, until the task is cancelled.
    pub(super) async fn watch(self) {
        let mut shortages = self.alarm.0.subscribe();
        while shortages.wait_for(|shortage| shortage.writes > 0).await.is_ok() {
            tokio::time::sleep(INTERVAL).await;
            let disk = self.clone();
            if tokio::task::spawn_blocking(move || disk.test()).await.is_err() {
                return;
            }
        }
    }

    /// Ends the shortage if there is room, and no write has failed in the meantime.
    fn test(&self) {
        let tested = *self.alarm.0.borrow();
        let ends = |known: &mut Shortage| *known == tested && std::mem::take(known).writes > 0;
        if self.has_room(tested.bytes) && self.alarm.0.send_if_modified(ends) {
            tracing::info!("the disk has room again");
        }
    }

    fn has_room(&self, bytes: u64) -> bool {
        let disk = rustix::fs::statvfs(&self.data).ok().filter(|disk| disk.f_blocks > 0);
        let size = disk.as_ref().map_or(u64::MAX, |disk| disk.f_blocks.saturating_mul(disk.f_frsize));
        let wanted = bytes.saturating_add(RESERVE.min(size / RESERVE_PARTS));
        // The test must not take the last space from others. Only a write shows quotas, though.
        if disk.is_some_and(|disk| disk.f_bfree.saturating_mul(disk.f_frsize) < wanted) {
            return false;
        }
        let path = self.data.join(PROBE);
        let written = self.io.open(&path, true).and_then(|file| fill(&*file, wanted));
        self.io.remove(&path).and(written).is_ok()
    }

    fn checked<T>(&self, result: Result<T>) -> Result<T> {
        self.alarm.check(|| 0, result)
    }
}

/// Writes this number of bytes durably. They are random, because a file system may compress them.
fn fill(file: &dyn File, bytes: u64) -> Result<()> {
    let random = std::iter::repeat_with(|| uuid::Uuid::new_v4().into_bytes());
    let chunk: Vec<u8> = random.flatten().take(CHUNK_BYTES).collect();
    for position in (0..bytes).step_by(CHUNK_BYTES) {
        verbatim_log::write_all(file, &mut [IoSlice::new(&chunk)], position)?;
    }
    file.sync()
}

impl Io for Disk {
    fn open(&self, path: &Path, create: bool) -> Result<Arc<dyn File>> {
        if path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(COMPACTED.as_bytes())) {
            return self.io.open(path, create);
        }
        let file = self.checked(self.io.open(path, create))?;
        Ok(Arc::new(WatchedFile { file, alarm: self.alarm.clone() }))
    }

    fn open_read(&self, path: &Path) -> Result<Arc<dyn File>> {
        self.io.open_read(path)
    }

    fn lock(&self, path: &Path) -> Result<Lock> {
        self.io.lock(path)
    }

    fn list(&self, folder: &Path) -> Result<Vec<String>> {
        self.io.list(folder)
    }

    fn create_folder(&self, folder: &Path) -> Result<()> {
        self.checked(self.io.create_folder(folder))
    }

    fn make_folder(&self, folder: &Path) -> Result<()> {
        self.checked(self.io.make_folder(folder))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.checked(self.io.rename(from, to))
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.io.remove(path)
    }

    fn remove_folder(&self, folder: &Path) -> Result<()> {
        self.io.remove_folder(folder)
    }

    fn sync_folder(&self, folder: &Path) -> Result<()> {
        self.checked(self.io.sync_folder(folder))
    }

    fn sync_all(&self, folder: &Path) -> Result<()> {
        self.checked(self.io.sync_all(folder))
    }
}

struct WatchedFile {
    file: Arc<dyn File>,
    alarm: Alarm,
}

impl File for WatchedFile {
    fn len(&self) -> Result<u64> {
        self.file.len()
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> Result<usize> {
        self.file.read_at(buffer, position)
    }

    fn write_at(&self, slices: &[IoSlice<'_>], position: u64) -> Result<usize> {
        let bytes = || slices.iter().map(|slice| slice.len()).sum();
        self.alarm.check(bytes, self.file.write_at(slices, position))
    }

    fn set_len(&self, length: u64) -> Result<()> {
        self.alarm.check(|| 0, self.file.set_len(length))
    }

    fn sync(&self) -> Result<()> {
        self.alarm.check(|| 0, self.file.sync())
    }

    fn modified_ms(&self) -> Result<Option<i64>> {
        self.file.modified_ms()
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use verbatim_test_disk::{Fault, SimDisk};

    use super::*;

    #[test]
    fn a_disk_is_full_from_a_failed_write_until_it_has_room() {
        let simulated = SimDisk::default();
        let data = Path::new("/simulated");
        let disk = Disk::new(simulated.process(), data);
        disk.create_folder(data).unwrap();
        let write = |name: &str| disk.open(&data.join(name), true).and_then(|file| fill(&*file, 1));
        simulated.set_fault(0, Fault::Fail);
        assert!(write("0.log").is_err() && !disk.is_full(), "another error");
        simulated.set_capacity(Some(0));
        assert!(write("compacted-log.tmp").is_err() && !disk.is_full(), "a compaction");
        assert!(write("0.log").is_err() && disk.is_full());
        for (capacity, is_full) in [(0, true), (RESERVE / 2, true), (2 * RESERVE, false)] {
            simulated.set_capacity(Some(capacity));
            disk.test();
            assert_eq!((disk.is_full(), simulated.used()), (is_full, 0), "{capacity} bytes");
        }
    }
}
