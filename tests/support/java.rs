//! Java programs. Most of Kafka's tools need less time than the start of Java, so that one process runs many of them.

use crate::run::Output;
use crate::{tools, workspace};
use anyhow::{Context, ensure};
use serde::Deserialize;
use serde_json::json;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

/// The time limit for a program, which may have to wait for brokers to start.
const PATIENCE: Duration = Duration::from_secs(240);

/// The processes that run no program at the moment (`tests/tools/kafka/Runner.java`).
static IDLE: Pool = Pool::new();

/// The result of a program in the format of the processes.
#[derive(Deserialize)]
struct Ended {
    status: i32,
    stdout: String,
    stderr: String,
}

/// Returns the main class of a command that `tests/tools/kafka.sh` has installed.
pub(crate) fn class_of(command: &str) -> Option<String> {
    let listed = fs::read_to_string(workspace().join("target/tools/kafka/commands")).ok()?;
    let class = listed.lines().find_map(|line| line.strip_prefix(command)?.strip_prefix(' '));
    class.map(ToOwned::to_owned)
}

/// Runs a program to its end in a process that has run others before, if there is one.
pub(crate) fn run(class: &str, arguments: &[&str], input: &[u8]) -> anyhow::Result<Output> {
    let mut runner =
        IDLE.take_or(|| Ok(Command::new(tools::find("java-runner")?.context("no java-runner")?.program())))?;
    let program = json!({"program": class, "arguments": arguments, "input": str::from_utf8(input)?});
    let Ended { status, stdout, stderr } = serde_json::from_str(&runner.ask(&program.to_string())?)?;
    IDLE.put(runner);
    let command = format!("{class} {}", arguments.join(" "));
    // The upper byte of a wait status is the exit code.
    Ok(Output { command, status: ExitStatus::from_raw(status << 8), stdout, stderr })
}

/// Processes that wait for their next user. They end with this process, which closes their input.
pub(crate) struct Pool(Mutex<Vec<Dialogue>>);

impl Pool {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    /// Returns a waiting process, or else starts this command.
    pub(crate) fn take_or(
        &self,
        command: impl FnOnce() -> anyhow::Result<Command>,
    ) -> anyhow::Result<Dialogue> {
        let mut idle = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        idle.retain_mut(|one| matches!(one.child.try_wait(), Ok(None)));
        idle.pop().map_or_else(|| Dialogue::start(&mut command()?), Ok)
    }

    fn put(&self, process: Dialogue) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(process);
    }

    /// Keeps a process if it confirms this last line, and kills it otherwise.
    pub(crate) fn put_after(&self, line: &str, mut process: Dialogue) -> anyhow::Result<()> {
        let response = process.ask(line)?;
        ensure!(response == "done", "{line}: {response}");
        self.put(process);
        Ok(())
    }
}

/// A running program that answers each line of its input by another line. It is killed when it is dropped.
#[derive(Debug)]
pub(crate) struct Dialogue {
    pub(crate) child: Child,
    input: ChildStdin,
    responses: Mutex<Receiver<String>>,
}

impl Dialogue {
    pub(crate) fn start(command: &mut Command) -> anyhow::Result<Self> {
        Self::start_with(command, Stdio::null())
    }

    pub(crate) fn start_with(command: &mut Command, stderr: Stdio) -> anyhow::Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(stderr);
        let mut child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
        let input = child.stdin.take().context("no standard input")?;
        let output = BufReader::new(child.stdout.take().context("no standard output")?);
        let (sender, responses) = mpsc::channel();
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Ok(Self { child, input, responses: Mutex::new(responses) })
    }

    /// Returns the response to a line.
    pub(crate) fn ask(&mut self, line: &str) -> anyhow::Result<String> {
        writeln!(self.input, "{line}")?;
        self.input.flush()?;
        self.response().with_context(|| format!("no response to {line}"))
    }

    /// Returns the next line of the program.
    pub(crate) fn response(&mut self) -> anyhow::Result<String> {
        Ok(self.responses.get_mut().unwrap_or_else(PoisonError::into_inner).recv_timeout(PATIENCE)?)
    }
}

impl Drop for Dialogue {
    fn drop(&mut self) {
        // The program may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
