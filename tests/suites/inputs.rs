//! Files and arguments as people save and type them.

mod arguments;
mod properties;

use std::fs;
use std::process::Command;

use anyhow::ensure;
use tempfile::TempDir;
use verbatim_tests::programs;
use verbatim_tests::run::{Output, run};

/// The folders of a user: the current one, and `home` in it.
pub(super) struct Desk(pub(super) TempDir);

impl Desk {
    pub(super) fn new() -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        fs::create_dir(folder.path().join("home"))?;
        Ok(Self(folder))
    }

    /// Writes a file, and returns its path.
    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> anyhow::Result<String> {
        let file = self.0.path().join(name);
        fs::write(&file, content)?;
        Ok(file.display().to_string())
    }

    /// Runs a command whose arguments contain no spaces.
    fn run(&self, line: &str) -> anyhow::Result<Output> {
        let mut command = Command::new(programs::verbatim()?);
        command.current_dir(self.0.path()).env("HOME", self.0.path().join("home"));
        run(command.args(line.split_whitespace()), b"")
    }

    /// Checks the exit code of a command, and that it prints these texts.
    pub(super) fn expect(&self, line: &str, code: i32, texts: &[&str]) -> anyhow::Result<Output> {
        let output = self.run(line)?;
        let is_printed = |text: &&str| output.stdout.contains(text) || output.stderr.contains(text);
        ensure!(output.status.code() == Some(code) && texts.iter().all(is_printed), "{texts:?}: {output}");
        Ok(output)
    }
}

/// Encodes a text like PowerShell's `>`.
fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
}
