//! A worker of Kafka Connect copies the lines of a file through a topic.

use crate::direct_applications::connect::SETTINGS;
use crate::gateway_faults::repeat_during;
use crate::live::secured::Secured;
use anyhow::ensure;
use serde_json::json;
use std::fs::{self, File};
use std::io::Write as _;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use verbatim_tests::connect::Worker;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::tools::Tool;
use verbatim_tests::{BesideLog as _, wait_for};

pub(super) const TOPIC: &str = "lines";
pub(super) const GROUPS: &str = "group:workers,group:connect-early";

pub(super) struct Connect {
    worker: Worker,
    input: File,
    lines: AtomicUsize,
}

impl Connect {
    pub(super) fn start(tool: &Tool, bootstrap: &str) -> anyhow::Result<Self> {
        Self::copy_with(Worker::start_command(
            Command::new(tool.program()),
            bootstrap,
            TempDir::new()?,
            SETTINGS,
        )?)
    }

    pub(super) fn start_secured(tool: &Tool, secured: &Secured<'_>) -> anyhow::Result<Self> {
        Self::copy_with(secured_worker(tool, secured, TempDir::new()?)?)
    }

    fn copy_with(worker: Worker) -> anyhow::Result<Self> {
        let connect =
            Self { input: File::create(worker.folder().join("input"))?, worker, lines: AtomicUsize::new(0) };
        let source = json!({"connector.class": "FileStreamSource", "file": "input", "topic": TOPIC});
        connect.worker.request("PUT", "/connectors/source/config", &source)?;
        connect.feed()?;
        connect.add_sink("early").map(|()| connect)
    }

    pub(super) fn restart(mut self, tool: &Tool, secured: &Secured<'_>) -> anyhow::Result<Self> {
        self.wait_for_sink("early")?;
        self.worker.stop()?;
        let folder = TempDir::new()?;
        for name in ["input", "early"] {
            fs::rename(self.worker.folder().join(name), folder.path().join(name))?;
        }
        self.worker = secured_worker(tool, secured, folder)?;
        self.feed().and_then(|()| self.wait_for_sink("early")).map(|()| self)
    }

    pub(super) fn feed_during<T>(&self, work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
        repeat_during(Duration::from_millis(100), || self.feed(), work)
    }

    /// Checks that the worker has lost nothing, and still leads its group.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        self.wait_for_sink("early")?;
        self.add_sink("late")
    }

    fn feed(&self) -> anyhow::Result<()> {
        Ok((&self.input).write_all(format!("{}\n", self.lines.fetch_add(1, Ordering::SeqCst)).as_bytes())?)
    }

    fn add_sink(&self, name: &str) -> anyhow::Result<()> {
        let sink = json!({"connector.class": "FileStreamSink", "file": name, "topics": TOPIC});
        // A worker refuses this during a rebalance.
        wait_for("new connector", PATIENCE, || {
            Ok(self.worker.request("PUT", &format!("/connectors/{name}/config"), &sink).ok())
        })?;
        self.wait_for_sink(name)
    }

    fn wait_for_sink(&self, name: &str) -> anyhow::Result<()> {
        let count = self.lines.load(Ordering::SeqCst);
        let read = wait_for(&format!("{count} lines of the sink {name}"), PATIENCE, || {
            let text = fs::read_to_string(self.worker.folder().join(name)).unwrap_or_default();
            Ok((text.matches('\n').count() >= count).then_some(text))
        });
        let read = read.beside("the worker", || self.worker.log())?;
        let mut numbers = read.lines().map(str::parse).collect::<Result<Vec<usize>, _>>()?;
        numbers.sort_unstable();
        ensure!(numbers.into_iter().eq(0..count), "the sink {name} does not have each line once: {read:?}");
        Ok(())
    }
}

fn secured_worker(tool: &Tool, secured: &Secured<'_>, folder: TempDir) -> anyhow::Result<Worker> {
    let logins = secured.login.lines().map(|line| format!("\n{line}\nproducer.{line}\nconsumer.{line}"));
    let settings =
        SETTINGS.replace("replication.factor=1", "replication.factor=3") + &String::from_iter(logins);
    Worker::start_command(
        secured.logged_in(Command::new(tool.program())),
        &secured.site.bootstrap,
        folder,
        &settings,
    )
}
