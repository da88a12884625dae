//! The running `Pipeline.java` of `tests/tools/live/README.md`, and everything that it has reported.

use super::programs;
use crate::kafka::Kafka;
use crate::migration::PATIENCE;
use crate::run::Killed;
use crate::{bench, wait_for};
use anyhow::{Context as _, bail, ensure};
use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::mpsc::{self, Receiver};

/// The names of its applications.
pub const APPLICATIONS: [&str; 6] = ["shop", "check", "risk", "count", "mail", "lake"];
const TOPICS: [&str; 6] = ["orders", "questions", "answers", "invoices", "totals", "audit"];
/// Each order leads to a record in each topic, and to a second one in `audit`.
const RECORDS_OF_ORDER: usize = TOPICS.len() + 1;
const PARTITIONS: i32 = 2;
const INTERVAL_MS: usize = 20;

/// It is killed when this is dropped.
pub struct Pipeline {
    process: Killed,
    lines: Receiver<String>,
    read: Vec<String>,
    /// The number of orders so far, and true once the shop has ended.
    sent: usize,
    has_ended: bool,
    /// The longest time that an order has taken since the last call of [`Self::wait_for_progress`].
    longest_ms: u64,
}

impl Pipeline {
    /// Creates the topics `limited-NAME` in a cluster, and starts the applications with this address.
    /// With the variables of TLS, they log in.
    pub fn start(
        cluster: &Kafka,
        bootstrap: &str,
        tls: &[(&str, PathBuf)],
        folder: &Path,
    ) -> anyhow::Result<Self> {
        let arguments = format!("{bootstrap} limited- {} {} {INTERVAL_MS}", !tls.is_empty(), i32::MAX);
        Self::launch(cluster, "limited-", arguments, tls, folder)
    }

    fn launch(
        cluster: &Kafka,
        prefix: &str,
        arguments: String,
        tls: &[(&str, PathBuf)],
        folder: &Path,
    ) -> anyhow::Result<Self> {
        let client = bench::client(cluster)?;
        TOPICS
            .iter()
            .try_for_each(|topic| client.create_topic(&format!("{prefix}{topic}"), PARTITIONS, &[]))?;
        let mut command = programs::java("Pipeline")?;
        command.args(arguments.split(' ')).envs(tls.iter().cloned()).current_dir(folder);
        command.stderr(File::create(folder.join(format!("{prefix}pipeline.log")))?);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().context("no output")?);
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(Self { process: Killed(child), lines, read: Vec::new(), sent: 0, has_ended: false, longest_ms: 0 })
    }

    /// Waits until a new order has passed all applications. Returns the longest write of the shop since the last call.
    pub fn wait_for_progress(&mut self) -> anyhow::Result<u64> {
        self.read_reports()?;
        let earlier = self.sent;
        self.wait_for("progress", |own| {
            own.read.iter().filter(|one| one.contains("mailed")).count() > earlier
        })?;
        Ok(std::mem::take(&mut self.longest_ms))
    }

    /// Stops the shop, and compares the records of the lake with those of a run directly at this cluster. Returns their number.
    pub fn compare(mut self, cluster: &Kafka, folder: &Path) -> anyhow::Result<usize> {
        writeln!(self.process.0.stdin.as_ref().context("no input")?)?;
        self.wait_for_end()?;
        let arguments = format!("{} unmoved- false {} 0", cluster.bootstrap(), self.sent);
        let mut unmoved = Self::launch(cluster, "unmoved-", arguments, &[], folder)?;
        unmoved.wait_for_end()?;
        // A repeated record has had the time of a whole run to show.
        self.read_reports()?;
        let [ours, theirs] = [self.read, unmoved.read].map(|mut all| {
            all.sort_unstable();
            all
        });
        let difference =
            (0..=ours.len()).map(|at| (ours.get(at), theirs.get(at))).find(|(one, other)| one != other);
        ensure!(difference.is_none(), "the results differ from those without a migration: {difference:?}");
        Ok(ours.len())
    }

    fn wait_for_end(&mut self) -> anyhow::Result<()> {
        self.wait_for("last record", |own| own.has_ended && own.read.len() >= own.sent * RECORDS_OF_ORDER)
    }

    fn wait_for(&mut self, what: &str, holds: impl Fn(&Self) -> bool) -> anyhow::Result<()> {
        let waited = wait_for(what, PATIENCE, || {
            std::thread::sleep(std::time::Duration::from_millis(100));
            self.read_reports().map(|()| holds(self).then_some(()))
        });
        let counts =
            TOPICS.map(|topic| (topic, self.read.iter().filter(|one| one.starts_with(topic)).count()));
        waited.with_context(|| format!("after {} orders, the lake has read {counts:?}", self.sent))
    }

    fn read_reports(&mut self) -> anyhow::Result<()> {
        for line in self.lines.try_iter() {
            match line.split_once(' ') {
                Some(("read", record)) => self.read.push(record.to_owned()),
                Some(("sent", ms)) => {
                    self.sent += 1;
                    self.longest_ms = self.longest_ms.max(ms.parse()?);
                }
                Some(("ended", _)) => self.has_ended = true,
                _ => bail!("{line}"),
            }
        }
        Ok(())
    }
}
