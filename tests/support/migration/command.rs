//! A running `verbatim migrate`, and its results in JSON.

use super::PATIENCE;
use crate::{run, watch_for};
use anyhow::{Context, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};
use std::{fmt, fs, thread};
use tempfile::NamedTempFile;

/// The phases in their order.
const PHASES: [&str; 6] = ["preparing", "copying", "waiting", "cutting-over", "promoting", "finishing"];
/// The time in which the last lines of a paused command arrive.
const LAST_LINES: Duration = Duration::from_millis(200);

/// The command, which is killed when it is dropped.
#[derive(Debug)]
pub struct Migrating {
    child: Child,
    lines: Receiver<String>,
    /// The moments at which the verified share of the copies has reached a new height.
    advances: Receiver<Instant>,
    values: Vec<Value>,
    stderr: NamedTempFile,
}

/// The output of the command.
#[derive(Debug)]
pub struct Ended {
    /// Its exit code, once it has one.
    pub code: Option<i32>,
    /// Its results.
    pub values: Vec<Value>,
    /// Its messages.
    pub stderr: String,
}

impl Migrating {
    /// Starts a command.
    ///
    /// # Errors
    /// Fails if the program is missing.
    pub fn start(mut command: Command) -> anyhow::Result<Self> {
        let stderr = NamedTempFile::new()?;
        command.args(["--output", "json"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.stderr(stderr.reopen()?).spawn()?;
        let output = BufReader::new(child.stdout.take().context("no standard output")?);
        let (line_sender, lines) = mpsc::channel();
        let (advance_sender, advances) = mpsc::channel();
        thread::spawn(move || pass_on(output, &line_sender, &advance_sender));
        Ok(Self { child, lines, advances, values: Vec::new(), stderr })
    }

    /// Starts a command, and waits until it has paused itself just before a step. SIGCONT resumes it.
    ///
    /// # Errors
    /// Fails if it ends before that.
    pub fn start_until(mut command: Command, step: &str) -> anyhow::Result<Self> {
        command.env("VERBATIM_TEST_PAUSE_AT", step);
        let mut started = Self::start(command)?;
        let status = format!("/proc/{}/status", started.child.id());
        let paused = started.watch_for("pause", |started| {
            ensure!(started.is_running(), "the command has ended early, or was built without test hooks");
            Ok(fs::read_to_string(&status)?.contains("State:\tT").then_some(()))
        });
        paused.with_context(|| {
            // They tell what the command has waited for, and whether it was slow or stuck.
            let lines = Vec::from_iter(started.lines.try_iter()).join("\n");
            format!("before the step {step}: {lines}\n{}", started.output())
        })?;
        Ok(started)
    }

    /// Counts the time limit from the last advance of the copies, because their backlog and the machine decide how long they take.
    fn watch_for<T>(
        &mut self,
        what: &str,
        mut probe: impl FnMut(&mut Self) -> anyhow::Result<Option<T>>,
    ) -> anyhow::Result<T> {
        let mut since = Instant::now();
        watch_for(what, Duration::MAX, || {
            since = self.advances.try_iter().fold(since, Instant::max);
            let found = probe(self)?;
            ensure!(
                found.is_some() || since.elapsed() < PATIENCE,
                "no {what} and no progress for {PATIENCE:?}"
            );
            Ok(found)
        })
    }

    /// Returns the next result, or `None` at the deadline.
    ///
    /// # Errors
    /// Fails with the output if the command ends.
    pub fn next_before(&mut self, deadline: Instant) -> anyhow::Result<Option<Value>> {
        match self.lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            Ok(line) => self.values.push(serde_json::from_str(&line)?),
            Err(RecvTimeoutError::Timeout) => return Ok(None),
            Err(RecvTimeoutError::Disconnected) => bail!("the command has ended: {}", self.output()),
        }
        Ok(self.values.last().cloned())
    }

    /// Waits for the next result that is meant.
    ///
    /// # Errors
    /// Fails with the output if the command ends or takes too long.
    pub fn until(&mut self, what: &str, is_meant: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
        let began = Instant::now();
        loop {
            let next = self.next_before(began + PATIENCE).with_context(|| format!("no {what}"))?;
            let value = next.with_context(|| format!("no {what} in time: {}", self.output()))?;
            if is_meant(&value) {
                return Ok(value);
            }
        }
    }

    /// Waits for the next status with this phase.
    ///
    /// # Errors
    /// As [`Migrating::until`].
    pub fn reaches(&mut self, phase: &str) -> anyhow::Result<Value> {
        self.until(phase, |value| value["phase"] == phase)
    }

    /// Waits for the next status with this phase or a later one, because a short phase may never be printed.
    ///
    /// # Errors
    /// As [`Migrating::until`].
    pub fn reaches_at_least(&mut self, phase: &str) -> anyhow::Result<Value> {
        self.until(phase, |value| {
            PHASES.iter().skip_while(|one| **one != phase).any(|one| value["phase"] == *one)
        })
    }

    /// Pauses the command with SIGSTOP, and returns the last phase that it has printed.
    ///
    /// # Errors
    /// Fails with the output if the command has ended.
    pub fn pause(&mut self) -> anyhow::Result<String> {
        self.signal(Signal::STOP)?;
        while self.next_before(Instant::now() + LAST_LINES)?.is_some() {}
        let phase = self.values.iter().rev().find_map(|value| value["phase"].as_str());
        Ok(phase.context("no phase")?.to_owned())
    }

    /// Confirms the cut-over.
    ///
    /// # Errors
    /// Fails if the command has ended.
    pub fn confirm(&mut self) -> anyhow::Result<()> {
        Ok(self.child.stdin.as_mut().context("no standard input")?.write_all(b"yes\n")?)
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// Fails if the process no longer exists.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Waits for the end.
    ///
    /// # Errors
    /// Fails with the output if the command has another exit code or takes too long.
    pub fn end(self, code: i32) -> anyhow::Result<Ended> {
        self.end_with_any(&[code])
    }

    /// Waits for an end with one of these exit codes.
    ///
    /// # Errors
    /// As [`Migrating::end`].
    pub fn end_with_any(mut self, codes: &[i32]) -> anyhow::Result<Ended> {
        let status = self.watch_for("end of the command", |running| Ok(running.child.try_wait()?));
        if status.is_err() {
            self.child.kill()?;
        }
        for line in &self.lines {
            self.values.push(serde_json::from_str(&line)?);
        }
        let ended = self.output();
        let status = status.with_context(|| ended.to_string())?;
        ensure!(status.code().is_some_and(|code| codes.contains(&code)), "{status}, not {codes:?}: {ended}");
        Ok(Ended { code: status.code(), ..ended })
    }

    /// Waits for the end of a command that has just started, and returns its cost.
    ///
    /// # Errors
    /// Fails if the system does not report it.
    pub fn measure(&self) -> anyhow::Result<run::Cost> {
        run::cost_until_end(&self.child, Instant::now())
    }

    /// Returns true while the command is running.
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Returns the messages so far, and the results that were awaited.
    pub fn output(&self) -> Ended {
        Ended {
            code: None,
            values: self.values.clone(),
            stderr: fs::read_to_string(&self.stderr).unwrap_or_default(),
        }
    }
}

/// Passes on the lines of the command, and the moments at which its copies advance.
fn pass_on(output: impl BufRead, lines: &Sender<String>, advances: &Sender<Instant>) -> anyhow::Result<()> {
    let mut highest = None;
    for line in output.lines().map_while(Result::ok) {
        let value = serde_json::from_str::<Value>(&line).unwrap_or_default();
        let verified = value.get("verified_percent").and_then(Value::as_u64);
        if verified > highest {
            highest = verified;
            advances.send(Instant::now())?;
        }
        lines.send(line)?;
    }
    Ok(())
}

impl Drop for Migrating {
    fn drop(&mut self) {
        // The command may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Ended {
    /// Returns the last result of this kind.
    ///
    /// # Errors
    /// Fails if there is none.
    pub fn last(&self, kind: &str) -> anyhow::Result<&Value> {
        self.values.iter().rfind(|value| value["kind"] == kind).with_context(|| format!("no {kind}: {self}"))
    }

    /// Checks that the output contains none of these texts.
    ///
    /// # Errors
    /// Names the first one that it contains.
    pub fn never_says(&self, parts: &[&str]) -> anyhow::Result<&Self> {
        let text = self.to_string();
        match parts.iter().find(|part| text.contains(**part)) {
            Some(part) => bail!("unexpected `{part}`: {text}"),
            None => Ok(self),
        }
    }

    /// Checks that the output contains these texts.
    ///
    /// # Errors
    /// Names the first one that is missing.
    pub fn says(&self, parts: &[&str]) -> anyhow::Result<&Self> {
        let text = self.to_string();
        for part in parts {
            ensure!(text.contains(part), "no `{part}`: {text}");
        }
        Ok(self)
    }
}

impl fmt::Display for Ended {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.values.iter().try_for_each(|value| writeln!(out, "{value}"))?;
        out.write_str(&self.stderr)
    }
}
