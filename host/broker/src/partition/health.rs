//! Records what monitoring shows about a partition: failed reads and writes, and the last write by a mirror.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::reader::Reader;

/// The time for which a failed write is reported. Clients repeat it more often.
const FAILURE_LASTS: Duration = Duration::from_secs(60);

/// The recent failures of a partition.
#[derive(Debug)]
pub(super) struct Health {
    /// The offset and the error of the last failed read.
    failed_read: Mutex<Option<(i64, String)>>,
    /// The time and the error of the last failed write.
    failed_write: Mutex<Option<(Instant, String)>>,
    opened: Instant,
    /// The number of milliseconds from `opened` to the last write by a mirror, or 0 if there was none.
    mirrored_ms: AtomicU64,
    /// The last reported end of the source, and the number of milliseconds from `opened` to its first report.
    source_end: AtomicI64,
    moved_ms: AtomicU64,
    /// Whether a mirror has written since this host last became the leader.
    is_source_known: AtomicBool,
}

impl Health {
    pub(super) fn new() -> Self {
        let failed_read = Mutex::default();
        let failed_write = Mutex::default();
        Self {
            failed_read,
            failed_write,
            opened: Instant::now(),
            mirrored_ms: AtomicU64::new(0),
            source_end: AtomicI64::new(-1),
            moved_ms: AtomicU64::new(0),
            is_source_known: AtomicBool::new(false),
        }
    }

    /// Records a failed read. Returns true if the last one failed at another offset.
    pub(super) fn read_failed(&self, offset: i64, error: String) -> bool {
        let before = self.failed_read.lock().replace((offset, error));
        before.is_none_or(|(before, _)| before != offset)
    }
}

impl Reader {
    /// Returns the error of the last failed read if the data still exists.
    pub(crate) fn read_failure(&self) -> Option<String> {
        let (offset, error) = self.health.failed_read.lock().clone()?;
        let view = self.view();
        (view.start..view.end).contains(&offset).then(|| format!("offset {offset} cannot be read: {error}"))
    }

    /// Records that a write failed because of the disk or the module.
    pub(crate) fn write_failed(&self, error: &str) {
        *self.health.failed_write.lock() = Some((Instant::now(), error.to_owned()));
    }

    /// Returns the error of the last failed write if it is recent.
    pub(crate) fn write_failure(&self) -> Option<String> {
        let (at, error) = self.health.failed_write.lock().clone()?;
        (at.elapsed() < FAILURE_LASTS).then(|| format!("a write failed within the last minute: {error}"))
    }

    /// Records a write by a mirror, and the end of the source that it reported.
    pub(crate) fn mirrored(&self, at: Instant, source_end: i64) {
        let passed = at.saturating_duration_since(self.health.opened).as_millis();
        let passed = u64::try_from(passed).unwrap_or(u64::MAX);
        self.health.mirrored_ms.store(passed, Ordering::Relaxed);
        if self.health.source_end.swap(source_end, Ordering::Relaxed) != source_end {
            self.health.moved_ms.store(passed, Ordering::Relaxed);
        }
        self.set_source_known(true);
    }

    pub(super) fn set_source_known(&self, is_known: bool) {
        self.health.is_source_known.store(is_known, Ordering::Relaxed);
    }

    /// Returns true if a mirror has reported the end of the source since this host last became the leader.
    pub(crate) fn is_source_known(&self) -> bool {
        self.health.is_source_known.load(Ordering::Relaxed)
    }

    /// Returns the time since the last write by a mirror or, if there was none, since the partition was opened.
    pub(crate) fn unmirrored_for(&self) -> Duration {
        let last = Duration::from_millis(self.health.mirrored_ms.load(Ordering::Relaxed));
        self.health.opened.elapsed().saturating_sub(last)
    }

    /// Returns the time for which the reported end of the source has not changed.
    pub(crate) fn source_quiet_for(&self) -> Duration {
        let moved = Duration::from_millis(self.health.moved_ms.load(Ordering::Relaxed));
        self.health.opened.elapsed().saturating_sub(moved)
    }
}
