//! A page of the manual whose names are replaced by those of a test.

use super::transcript::steps;
use anyhow::{Context as _, ensure};
use std::process::Command;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::run::{self, Output};
use verbatim_tests::{programs, workspace};

pub(crate) struct Page(String);

impl Page {
    pub(crate) fn read(name: &str, replacements: &[(&str, String)]) -> anyhow::Result<Self> {
        let text = super::page(name)?;
        Ok(Self(replacements.iter().fold(text, |text, (old, new)| text.replace(old, new))))
    }

    /// Returns the part from this heading to the next one.
    pub(crate) fn section(&self, heading: &str) -> anyhow::Result<Self> {
        let (_, rest) =
            self.0.split_once(&format!("\n## {heading}\n")).with_context(|| format!("no {heading}"))?;
        Ok(Self(rest.split("\n## ").next().unwrap_or_default().to_owned()))
    }

    /// Returns the blocks in a language, whose number must match.
    pub(crate) fn blocks<const N: usize>(&self, language: &str) -> anyhow::Result<[String; N]> {
        let fence = format!("```{language}\n");
        let blocks =
            self.0.split(&fence).skip(1).filter_map(|rest| Some(rest.split_once("```")?.0.to_owned()));
        let found = Vec::from_iter(blocks).try_into();
        found.map_err(|all: Vec<_>| anyhow::anyhow!("{} blocks of {language} instead of {N}", all.len()))
    }

    /// Runs the commands in its `console` blocks, and compares their results with it. Returns what they have printed.
    pub(crate) fn follow(&self) -> anyhow::Result<String> {
        self.follow_with(|_| Ok(false))
    }

    /// Does the same. `replace` returns true if it has acted in the place of a command.
    pub(crate) fn follow_with(
        &self,
        mut replace: impl FnMut(&str) -> anyhow::Result<bool>,
    ) -> anyhow::Result<String> {
        let steps = steps(&self.0)?;
        let mut all = String::new();
        ensure!(!steps.is_empty(), "no commands in {}", self.0);
        for step in steps {
            if !replace(&step.command)? {
                let output = run::run_within(&mut shell(&step.command.replace(".sh ", " "))?, b"", PATIENCE)?;
                step.check(output.status.code(), &output.stdout).with_context(|| output.to_string())?;
                all += &output.stdout;
            }
        }
        Ok(all)
    }
}

/// Returns a shell that finds the program and the tools.
pub(crate) fn shell(line: &str) -> anyhow::Result<Command> {
    let own = programs::verbatim()?;
    let tools = workspace().join("target/tools/bin");
    let own = own.parent().context("no folder")?;
    let mut shell = Command::new("sh");
    shell
        .args(["-ec", line])
        .env("PATH", format!("{}:{}:{}", own.display(), tools.display(), std::env::var("PATH")?));
    Ok(shell)
}

pub(crate) fn run_shell(line: &str) -> anyhow::Result<Output> {
    run::run_within(&mut shell(line)?, b"", PATIENCE)
}
