//! Clients that write while modules are swapped, and must not receive errors.

use anyhow::ensure;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{batch, order};
use verbatim_tests::{soak, wait_for};

/// The pause between two requests of a writer. Without it, the writers would use both cores, for the same result.
const PAUSE: Duration = Duration::from_millis(2);

/// A writer for each of the three partitions of the exact topic `busy`, and one for the normal topic `plain`.
pub(super) struct Writers {
    done: Arc<AtomicBool>,
    running: Vec<(Arc<AtomicI64>, JoinHandle<anyhow::Result<()>>)>,
}

impl Writers {
    pub(super) fn start(address: SocketAddr) -> anyhow::Result<Self> {
        let done = Arc::new(AtomicBool::new(false));
        let places = [("busy", 0), ("busy", 1), ("busy", 2), ("plain", 0)];
        let running = places.map(|place| {
            let done = Arc::clone(&done);
            let written = Arc::new(AtomicI64::new(0));
            let count = Arc::clone(&written);
            (written, thread::spawn(move || go_on(address, place, &done, &count)))
        });
        let writers = Self { done, running: running.into() };
        writers.wait_for_progress()?;
        Ok(writers)
    }

    /// Waits until each writer has made progress.
    pub(super) fn wait_for_progress(&self) -> anyhow::Result<()> {
        for (written, writer) in &self.running {
            let before = written.load(Ordering::Relaxed);
            wait_for("progress of the writers", Duration::from_secs(60), || {
                let goes_on = written.load(Ordering::Relaxed) > before;
                Ok((goes_on || writer.is_finished()).then_some(()))
            })?;
        }
        Ok(())
    }

    /// Stops the writers and returns the number of requests. Fails if a writer received an error, or if the stored
    /// data differs from the written data.
    pub(super) fn finish(self) -> anyhow::Result<u64> {
        self.done.store(true, Ordering::Relaxed);
        let mut sent = 0;
        for (written, writer) in self.running {
            writer.join().map_err(|_| anyhow::anyhow!("a writer panicked"))??;
            sent += u64::try_from(written.load(Ordering::Relaxed))?;
        }
        Ok(sent)
    }
}

/// Writes batches until `done` is set.
fn go_on(
    address: SocketAddr,
    (topic, index): (&str, i32),
    done: &AtomicBool,
    written: &AtomicI64,
) -> anyhow::Result<()> {
    let client = Client::connect(address)?;
    let mut expected = Vec::new();
    let mut end = 0;
    while !done.load(Ordering::Relaxed) {
        let value = format!("{topic}-{index} {end}");
        let response = if topic == "busy" {
            let bytes = batch(end, 3, &[&value])?;
            expected.extend_from_slice(&bytes);
            let tag = order((end, if end == 0 { -1 } else { 3 }), (0, end + 1), 3);
            client.produce((topic, index), Some(&tag), &bytes)?
        } else {
            client.produce((topic, index), None, &batch(0, 0, &[&value])?)?
        };
        ensure!(response.error_code == 0, "{value}: {response:?}");
        end += 1;
        written.store(end, Ordering::Relaxed);
        if !soak() {
            thread::sleep(PAUSE);
        }
    }
    ensure!(client.latest((topic, index))?.0 == end, "{topic}-{index} does not end at {end}");
    if topic == "busy" {
        ensure!(
            client.fetch_all((topic, index), 0)? == expected,
            "{topic}-{index}: the stored bytes differ from those that were sent"
        );
    }
    Ok(())
}
