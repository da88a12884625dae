//! Success means that nothing is missing: groups, settings, selections, identities and promotions at a real source.

mod cluster;
mod groups;
mod identity;
mod promotion;
mod random;
mod topics;

use anyhow::{Context, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::NamedTempFile;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::run::{self, Output};
use verbatim_tests::{programs, wait_for};

/// The time limit for each step.
const PATIENCE: Duration = Duration::from_secs(120);
/// Everyone may do everything with a resource that has no ACL.
const AUTHORIZER: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
];

/// Lets share groups work with one broker.
const SHARE: [&str; 3] = [
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    "share.coordinator.state.topic.num.partitions=1",
];

/// A source and a host, each with an operator.
struct Scene {
    old: Operator,
    new: Operator,
    host: Host,
    _home: Home,
    kafka: Kafka,
}

impl Scene {
    /// Starts one broker with these settings, and a standalone host.
    fn start(settings: &[&str]) -> anyhow::Result<Option<Self>> {
        let Some(kafka) = Kafka::start_with(1, &[STEADY, settings].concat())? else { return Ok(None) };
        Self::with(kafka, Home::new()?).map(Some)
    }

    fn with(kafka: Kafka, home: Home) -> anyhow::Result<Self> {
        let host = home.start()?;
        Ok(Self {
            old: Operator::start(&kafka.bootstrap())?,
            new: Operator::start(&host.bootstrap())?,
            host,
            _home: home,
            kafka,
        })
    }

    /// Returns a command line for both sides. `promote` only gets the host.
    fn command(&self, line: &str) -> anyhow::Result<Command> {
        let mut command = Command::new(programs::verbatim()?);
        command.args(line.replace("SOURCE", &self.kafka.bootstrap()).split(' '));
        if line.starts_with("promote") {
            command.args(["--bootstrap-server", &self.host.bootstrap()]);
        } else {
            command.args(["--source", &self.kafka.bootstrap(), "--target", &self.host.bootstrap()]);
        }
        Ok(command)
    }

    /// Runs a command, and checks its exit code and that its output contains these parts.
    fn expect(&self, line: &str, code: i32, parts: &[&str]) -> anyhow::Result<Output> {
        check(run::run_within(&mut self.command(line)?, b"", PATIENCE)?, code, parts)
    }

    /// Runs a command, checks its exit code, and returns its last JSON value.
    fn json(&self, line: &str, code: i32) -> anyhow::Result<Value> {
        last_json(&self.expect(&format!("{line} --output json"), code, &[])?)
    }

    fn spawn(&self, line: &str) -> anyhow::Result<Running> {
        Running::start(self.command(line)?)
    }

    /// Waits until a command at the host has this result.
    fn wait_until(&mut self, command: &str, result: i64) -> anyhow::Result<()> {
        let what = format!("result {result} of `{command}`");
        wait_for(&what, PATIENCE, || Ok((self.new.number(command).ok() == Some(result)).then_some(())))
    }
}

/// A running command, which is killed when it is dropped.
pub(super) struct Running {
    child: Child,
    output: [NamedTempFile; 2],
}

impl Running {
    pub(super) fn start(mut command: Command) -> anyhow::Result<Self> {
        let output = [NamedTempFile::new()?, NamedTempFile::new()?];
        command.stdin(Stdio::null()).stdout(output[0].reopen()?).stderr(output[1].reopen()?);
        Ok(Self { child: command.spawn()?, output })
    }

    pub(super) fn texts(&self) -> [String; 2] {
        self.output.each_ref().map(|file| fs::read_to_string(file).unwrap_or_default())
    }

    /// Waits until the output contains this text. An error has its last lines, beginning with the newest.
    pub(super) fn says(&self, part: &str) -> anyhow::Result<()> {
        let said = wait_for(part, PATIENCE, || Ok(self.texts().concat().contains(part).then_some(())));
        said.with_context(|| {
            self.texts().map(|text| text.lines().rev().take(20).collect::<Vec<_>>().join("\n")).concat()
        })
    }

    pub(super) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Sends a signal, if there is one, and waits for the end.
    pub(super) fn end(mut self, signal: Option<Signal>) -> anyhow::Result<Output> {
        signal.into_iter().try_for_each(|signal| self.signal(signal))?;
        let status = run::wait(&mut self.child, PATIENCE).with_context(|| self.texts().concat())?;
        let [stdout, stderr] = self.texts();
        Ok(Output { command: "verbatim".to_owned(), status, stdout, stderr })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The command may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub(super) fn check(output: Output, code: i32, parts: &[&str]) -> anyhow::Result<Output> {
    ensure!(output.status.code() == Some(code), "expected exit code {code}: {output}");
    for part in parts {
        ensure!(output.stdout.contains(part) || output.stderr.contains(part), "no `{part}`: {output}");
    }
    Ok(output)
}

pub(super) fn last_json(output: &Output) -> anyhow::Result<Value> {
    serde_json::from_str(output.stdout.lines().last().unwrap_or_default()).with_context(|| output.to_string())
}

/// Checks the states in the inventory of a JSON result. Each line has the type, the name and the state of an item.
pub(super) fn has_items(result: &Value, expected: &[&str]) -> anyhow::Result<()> {
    let items = result
        .get("inventory")
        .and_then(Value::as_array)
        .with_context(|| format!("no inventory: {result}"))?;
    let text = |item: &Value| {
        ["type", "name", "state"]
            .map(|key| item.get(key).and_then(Value::as_str).unwrap_or_default().to_owned())
            .join(" ")
    };
    let found: Vec<String> = items.iter().map(text).collect();
    expected.iter().try_for_each(|line| {
        ensure!(found.iter().any(|one| one == line), "no item `{line}`: {result}");
        Ok(())
    })
}
