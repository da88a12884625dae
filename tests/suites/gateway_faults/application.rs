//! A client program that prints a line with the result of each value.

use anyhow::{Context as _, ensure};
use std::fs;
use std::io::Write as _;
use std::process::{Child, Command, Stdio};
use tempfile::NamedTempFile;

pub(crate) const ACKNOWLEDGED: &str = "ok";

/// It is killed when it is dropped.
pub(crate) struct Application {
    pub(crate) name: &'static str,
    child: Child,
    output: NamedTempFile,
    log: NamedTempFile,
}

impl Application {
    pub(crate) fn start(name: &'static str, command: &mut Command) -> anyhow::Result<Self> {
        let output = NamedTempFile::new()?;
        let log = NamedTempFile::new()?;
        let child = command.stdin(Stdio::piped()).stdout(output.reopen()?).stderr(log.reopen()?).spawn()?;
        Ok(Self { name, child, output, log })
    }

    pub(crate) fn send(&self, partition: u8, value: &str) -> anyhow::Result<()> {
        let mut input = self.child.stdin.as_ref().context("no input")?;
        let written = input.write_all(format!("{partition} {value}\n").as_bytes());
        ensure!(written.is_ok(), "{} has ended", self.name);
        Ok(())
    }

    /// Returns each value with its result.
    pub(crate) fn results(&self) -> anyhow::Result<Vec<(String, String)>> {
        let output = fs::read_to_string(&self.output)?;
        let lines = output.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')?.split_once(' '));
        Ok(lines.map(|(value, result)| (value.to_owned(), result.to_owned())).collect())
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        _ = self.child.kill().and_then(|()| self.child.wait());
    }
}
