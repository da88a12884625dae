//! Clients that write to the source and read the copy all the time.

use super::PATIENCE;
use anyhow::{Context, ensure};
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::{run, soak, tools};

/// The topic that is written, copied and read all the time.
pub(super) const LIVE: &str = "live";

/// A thread that writes to the source.
pub(super) struct Writer {
    stopped: Arc<AtomicBool>,
    thread: JoinHandle<anyhow::Result<()>>,
}

impl Writer {
    pub(super) fn start(source: SocketAddr) -> Self {
        let stopped = Arc::new(AtomicBool::new(false));
        let is_stopped = Arc::clone(&stopped);
        let thread = thread::spawn(move || {
            let client = Client::connect(source)?;
            // Short runs write as many records in fewer batches, each of which passes through all replicas.
            let factor: u8 = if soak() { 1 } else { 8 };
            let records = batch(0, -1, &["one", "two", "three"].repeat(factor.into()))?;
            while !is_stopped.load(Ordering::Relaxed) {
                let response = client.produce((LIVE, 0), None, &records)?;
                ensure!(response.error_code == 0, "{response:?}");
                thread::sleep(Duration::from_millis(10 * u64::from(factor)));
            }
            Ok(())
        });
        Self { stopped, thread }
    }

    pub(super) fn stop(self) -> anyhow::Result<()> {
        self.stopped.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow::anyhow!("the writer panicked"))?
    }
}

/// A running member of a consumer group.
pub(super) struct Member {
    child: Child,
    lines: Receiver<String>,
}

impl Member {
    pub(super) fn start(bootstrap: &str, topic: &str) -> anyhow::Result<Option<Self>> {
        let Some(tool) = tools::find("java-group-member")? else { return Ok(None) };
        let mut command = Command::new(tool.program());
        command.args([bootstrap, "readers", topic, "0", "none"]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().context("no standard output")?);
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Ok(Some(Self { child, lines }))
    }

    /// Checks that the member reads every record up to `end` exactly once and in order.
    pub(super) fn has_read_everything(mut self, end: i64) -> anyhow::Result<()> {
        let mut next = 0;
        while next < end {
            let line = self.lines.recv_timeout(PATIENCE).with_context(|| format!("no record {next}"))?;
            let line: serde_json::Value = serde_json::from_str(&line)?;
            let Some(offset) = line.get("offset") else { continue };
            ensure!(*offset == next, "{offset} instead of {next}");
            next = next.saturating_add(1);
        }
        writeln!(self.child.stdin.take().context("no standard input")?)?;
        let status = run::wait(&mut self.child, Duration::from_secs(60))?;
        ensure!(status.success() && self.lines.iter().next().is_none(), "{status}");
        Ok(())
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // The program may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
