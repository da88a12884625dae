//! Keeps a server running while stderr takes no lines, as with a slow disk or a stopped log collector.
//!
//! tracing-appender is not used, because it never waits for a line: a crash would lose the last ones.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

/// The time after which the writer counts as behind. No caller waits again until it has caught up.
const WAIT_MAX: Duration = Duration::from_millis(100);
const BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
pub(super) struct Backlog {
    state: Mutex<State>,
    added: Condvar,
    written: Condvar,
}

#[derive(Default)]
struct State {
    waiting: Lines,
    /// The time since which there have always been unwritten lines.
    busy_since: Option<Instant>,
}

#[derive(Default)]
struct Lines {
    kept: Vec<Vec<u8>>,
    bytes: usize,
    /// The number of lines after the kept ones.
    dropped: u64,
}

impl Backlog {
    /// Starts the thread that writes the lines.
    pub(super) fn start(mut log: impl Write + Send + 'static) -> io::Result<Arc<Self>> {
        let backlog = Arc::<Self>::default();
        let own = Arc::clone(&backlog);
        std::thread::Builder::new().name("log".to_owned()).spawn(move || {
            loop {
                let Lines { kept, dropped, .. } = own.take();
                if dropped > 0 {
                    tracing::warn!(
                        lines = dropped,
                        "log lines were dropped, because stderr has not taken them in time; check the disk or the log collector"
                    );
                }
                // There is no way to report that stderr is closed.
                kept.iter().for_each(|line| _ = log.write_all(line));
            }
        })?;
        Ok(backlog)
    }

    /// Waits until all lines are written, or for this time.
    pub(super) fn drain(&self, limit: Duration) {
        self.written.wait_while_for(&mut self.state.lock(), |state| state.busy_since.is_some(), limit);
    }

    /// Returns the time for which the caller may wait for this line.
    fn add(&self, line: &[u8]) -> Duration {
        let State { waiting, busy_since } = &mut *self.state.lock();
        if waiting.bytes < BYTES_MAX {
            waiting.bytes += line.len();
            waiting.kept.push(line.to_vec());
        } else {
            waiting.dropped += 1;
        }
        self.added.notify_one();
        WAIT_MAX.saturating_sub(busy_since.get_or_insert_with(Instant::now).elapsed())
    }

    fn take(&self) -> Lines {
        let mut state = self.state.lock();
        while state.waiting.kept.is_empty() {
            state.busy_since = None;
            self.written.notify_all();
            self.added.wait(&mut state);
        }
        std::mem::take(&mut state.waiting)
    }
}

impl Write for &Backlog {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.drain(self.add(line));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    #[test]
    fn lines_keep_their_order_while_nobody_reads() -> io::Result<()> {
        let (mut reader, writer) = io::pipe()?;
        let backlog = Backlog::start(writer)?;
        let lines = Vec::from_iter((0..=u8::MAX).map(|number| [number; 4 << 10]));
        lines.iter().try_for_each(|line| (&*backlog).write_all(line))?;
        let mut read = vec![0; lines.concat().len()];
        reader.read_exact(&mut read)?;
        assert!(read == lines.concat());
        Ok(())
    }

    #[test]
    fn lines_beyond_the_limit_are_counted() {
        let backlog = Backlog::default();
        for (added, expected) in [(7, (4, 3)), (1, (1, 0))] {
            (0..added).for_each(|_| _ = backlog.add(&vec![0; BYTES_MAX / 4]));
            let Lines { kept, dropped, .. } = backlog.take();
            assert_eq!((kept.len(), dropped), expected);
        }
    }
}
