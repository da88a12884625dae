//! Decides whether a batch is judged on the thread of its connection. For a small one, a change of threads costs more than its rules.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use verbatim_batch::{Codec, Header};
use verbatim_engine::fuse;

const BYTES_MAX: usize = 128 << 10;
const QUICK: Duration = Duration::from_millis(1);
/// The time after an interrupted call in which all batches change threads.
const DISTRUST: Duration = Duration::from_secs(10);

/// How long the modules of a topic have taken lately.
#[derive(Debug, Default)]
pub(super) struct Pace {
    was_quick: AtomicBool,
    interrupted_at: Mutex<Option<Instant>>,
}

impl Pace {
    pub(super) fn measure<T>(&self, work: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let result = work();
        self.was_quick.store(begun.elapsed() < QUICK, Relaxed);
        result
    }

    /// Returns `None` if the work needs a thread of its own.
    pub(super) fn briefly<T>(&self, batch: &[u8], work: impl FnOnce() -> T) -> Option<T> {
        // Only a module can be interrupted, not a codec.
        let is_small = batch.len() <= BYTES_MAX && Header::read(batch)?.attributes.codec() == Ok(Codec::None);
        if !is_small
            || !self.was_quick.load(Relaxed)
            || self.interrupted_at.lock().is_some_and(|at| at.elapsed() < DISTRUST)
        {
            return None;
        }
        let result = fuse::briefly(work);
        if result.is_none() {
            *self.interrupted_at.lock() = Some(Instant::now());
        }
        result
    }
}
