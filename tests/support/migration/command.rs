//! A running `verbatim migrate`, and its results in JSON.

use super::PATIENCE;
use crate::run;
use anyhow::{Context, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Instant;
use std::{fmt, fs, thread};
use tempfile::NamedTempFile;

/// The command, which is killed when it is dropped.
#[derive(Debug)]
pub struct Migrating {
    child: Child,
    lines: Receiver<String>,
    values: Vec<Value>,
    stderr: NamedTempFile,
}

/// The output of the command.
#[derive(Debug)]
pub struct Ended {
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
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Ok(Self { child, lines, values: Vec::new(), stderr })
    }

    /// Waits for the next result that is meant.
    ///
    /// # Errors
    /// Fails with the output if the command ends or takes too long.
    pub fn until(&mut self, what: &str, is_meant: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
        let began = Instant::now();
        loop {
            let line = self.lines.recv_timeout(PATIENCE.saturating_sub(began.elapsed()));
            let value: Value =
                serde_json::from_str(&line.with_context(|| format!("no {what}: {}", self.output()))?)?;
            self.values.push(value.clone());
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
    pub fn end(mut self, code: i32) -> anyhow::Result<Ended> {
        let status = run::wait(&mut self.child, PATIENCE);
        for line in &self.lines {
            self.values.push(serde_json::from_str(&line)?);
        }
        let ended = self.output();
        let status = status.with_context(|| ended.to_string())?;
        ensure!(status.code() == Some(code), "{status}, not {code}: {ended}");
        Ok(ended)
    }

    fn output(&self) -> Ended {
        Ended { values: self.values.clone(), stderr: fs::read_to_string(&self.stderr).unwrap_or_default() }
    }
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
