//! Direct mirrors as processes, and the states that they report.

use super::{PATIENCE, Scene};
use crate::inventory::{Running, last_json};
use anyhow::{Context, ensure};
use rustix::process::Signal;
use serde::Deserialize;
use serde_json::Value;
use std::thread;
use std::time::Duration;
use verbatim_mirror::mirror::state::State;
use verbatim_tests::kafka::target::User;
use verbatim_tests::run::{self, Output};
use verbatim_tests::wait_for;

/// The interval between the snapshots of a running mirror.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);

/// The status of a partition in the output of a mirror.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Status {
    pub(super) topic: String,
    pub(super) partition: i32,
    state: String,
    pub(super) reason: Option<String>,
    remedy: Option<String>,
    pub(super) end: i64,
    pub(super) records: u64,
}

impl Status {
    pub(super) fn name(&self) -> (&str, i32) {
        (&self.topic, self.partition)
    }

    pub(super) fn is(&self, state: State) -> bool {
        self.state == state.name()
    }

    pub(super) fn is_caught_up_at(&self, end: i64) -> bool {
        self.is(State::CaughtUp) && self.end == end
    }

    /// Returns true if only an operator can let the partition continue, and if the status tells why and how.
    pub(super) fn is_stopped(&self) -> bool {
        let is_stopped = State::ALL.into_iter().any(|state| state.is_stopped() && self.is(state));
        is_stopped && self.reason.is_some() && self.remedy.is_some()
    }
}

#[derive(Deserialize)]
struct Snapshot {
    partitions: Vec<Status>,
}

/// Returns the status of a partition.
pub(super) fn status<'a>(all: &'a [Status], name: (&str, i32)) -> Option<&'a Status> {
    all.iter().find(|status| status.name() == name)
}

/// The result of `mirror --once`.
pub(super) struct Ended {
    pub(super) partitions: Vec<Status>,
    /// The last line.
    pub(super) json: Value,
    pub(super) output: Output,
}

impl Ended {
    /// Checks that the command has failed, and returns the status of the first partition of a topic, which must have stopped.
    pub(super) fn stopped(&self, topic: &str) -> anyhow::Result<&Status> {
        let stopped = status(&self.partitions, (topic, 0)).filter(|status| status.is_stopped());
        stopped
            .filter(|_| self.output.status.code() == Some(1))
            .with_context(|| format!("{topic} has not stopped: {self}"))
    }

    /// Checks the exit code.
    pub(super) fn with_code(self, code: i32) -> anyhow::Result<Self> {
        ensure!(self.output.status.code() == Some(code), "expected exit code {code}: {self}");
        Ok(self)
    }
}

impl std::fmt::Display for Ended {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let others: Vec<_> = self.partitions.iter().filter(|status| !status.is(State::CaughtUp)).collect();
        write!(out, "not caught up: {others:?}\n{}", excerpt(&self.output.stdout, &self.output.stderr))
    }
}

/// A running mirror.
pub(super) struct Mirror {
    pub(super) user: User,
    process: Running,
}

impl Scene {
    /// Runs a mirror until it has copied everything.
    pub(super) fn once(&self, user: User, source: &str, options: &str) -> anyhow::Result<Ended> {
        let mut command = self.target.mirror(user, source, &format!("{options} --once --output json"))?;
        let output = run::run_within(&mut command, b"", PATIENCE)?;
        let json = last_json(&output)?;
        let Snapshot { partitions } = Snapshot::deserialize(&json).with_context(|| output.to_string())?;
        Ok(Ended { partitions, json, output })
    }

    /// Starts a mirror that checks for changes frequently.
    pub(super) fn start(&self, user: User, source: &str, topics: &str) -> anyhow::Result<Mirror> {
        let interval = REPORT_INTERVAL.as_millis();
        let options =
            format!("--topics {topics} --output json --refresh-ms 1000 --report-interval-ms {interval}");
        Ok(Mirror { user, process: Running::start(self.target.mirror(user, source, &options)?)? })
    }
}

impl Mirror {
    /// Returns the latest snapshot.
    pub(super) fn snapshot(&self) -> Vec<Status> {
        let [stdout, _] = self.process.texts();
        let last = stdout.lines().rev().find_map(|line| serde_json::from_str::<Snapshot>(line).ok());
        last.map(|snapshot| snapshot.partitions).unwrap_or_default()
    }

    /// Returns every status that was ever reported, in a snapshot or as an event.
    pub(super) fn history(&self) -> Vec<Status> {
        let [stdout, _] = self.process.texts();
        let of = |line| match serde_json::from_str::<Snapshot>(line) {
            Ok(snapshot) => snapshot.partitions,
            Err(_) => Vec::from_iter(serde_json::from_str(line).ok()),
        };
        stdout.lines().flat_map(of).collect()
    }

    /// Waits for a snapshot that passes a check, and returns it.
    pub(super) fn until(
        &self,
        what: &str,
        mut check: impl FnMut(&[Status]) -> anyhow::Result<bool>,
    ) -> anyhow::Result<Vec<Status>> {
        let found = wait_for(what, PATIENCE, || {
            thread::sleep(REPORT_INTERVAL / 2);
            let [_, log] = self.process.texts();
            ensure!(!log.lines().any(|line| line.starts_with("error: ")), "the mirror has ended");
            let snapshot = self.snapshot();
            Ok(check(&snapshot)?.then_some(snapshot))
        });
        found.with_context(|| format!("{:?}\n{}", self.snapshot(), self.log()))
    }

    /// Waits until a partition has caught up at this offset. Fails at once if it stops.
    pub(super) fn until_end(&self, name: (&str, i32), end: i64) -> anyhow::Result<Vec<Status>> {
        self.until(&format!("end {end} of {name:?}"), |all| {
            let status = status(all, name);
            ensure!(!status.is_some_and(Status::is_stopped), "{name:?} has stopped");
            Ok(status.is_some_and(|status| status.is_caught_up_at(end)))
        })
    }

    /// Waits until a partition stops, and checks its state.
    pub(super) fn until_stopped(&self, name: (&str, i32), state: State) -> anyhow::Result<()> {
        let all = self.until(&format!("stop of {name:?}"), |all| {
            Ok(status(all, name).is_some_and(Status::is_stopped))
        })?;
        ensure!(status(&all, name).is_some_and(|status| status.is(state)), "not {state}: {all:?}");
        Ok(())
    }

    pub(super) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        self.process.signal(signal)
    }

    /// Ends the mirror with SIGTERM, and checks that it fails only if a partition has stopped.
    pub(super) fn stop(self) -> anyhow::Result<()> {
        let output = self.process.end(Some(Signal::TERM))?;
        let Snapshot { partitions } = serde_json::from_value(last_json(&output)?)?;
        let code = i32::from(partitions.iter().any(Status::is_stopped));
        ensure!(
            output.status.code() == Some(code),
            "{}\n{}",
            output.status,
            excerpt(&output.stdout, &output.stderr)
        );
        Ok(())
    }

    pub(super) fn log(&self) -> String {
        let [stdout, stderr] = self.process.texts();
        format!("the mirror of {}\n{}", self.user.name(), excerpt(&stdout, &stderr))
    }
}

/// Returns the last events that have a reason or a text, and the last lines of the log.
fn excerpt(stdout: &str, stderr: &str) -> String {
    let last = |text: &str| {
        let lines = text
            .lines()
            .rev()
            .filter(|line| !line.contains("\"inventory\":") && !line.contains("\"reason\":null"));
        lines.take(30).fold(String::new(), |later, line| format!("{line:.700}\n{later}"))
    };
    format!("--- events\n{}--- log\n{}", last(stdout), last(stderr))
}
