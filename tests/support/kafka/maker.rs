//! The program that fills the topics of a source. Its commands are documented in `tests/tools/kafka/MakeTopics.java`.

use crate::java::Dialogue;
use crate::tools;
use anyhow::ensure;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The age of the first records. Creating a source of every kind uses most of this range of timestamps.
const BACK: Duration = Duration::from_secs(6_000);

/// The running program, which is killed when it is dropped. Its open transactions then stay open.
#[derive(Debug)]
pub struct Maker(Dialogue);

impl Maker {
    /// Starts the program for a cluster. The seed determines the written data. Returns `None` if Kafka is missing
    /// (see [`tools::find`]).
    ///
    /// # Errors
    /// Fails if the program does not start.
    pub fn start(bootstrap: &str, seed: u64) -> anyhow::Result<Option<Self>> {
        // Use recent timestamps because Kafka expires producers by the timestamps of their records.
        Self::start_at(bootstrap, seed, SystemTime::now().duration_since(UNIX_EPOCH)?.saturating_sub(BACK))
    }

    /// Starts the program like [`Maker::start`], with timestamps from this time since 1970 on.
    ///
    /// # Errors
    /// Fails if the program does not start.
    pub fn start_at(bootstrap: &str, seed: u64, begin: Duration) -> anyhow::Result<Option<Self>> {
        let Some(tool) = tools::find("java-make-topics")? else { return Ok(None) };
        let mut command = Command::new(tool.program());
        command.args([bootstrap, &seed.to_string(), &begin.as_millis().to_string()]);
        Ok(Some(Self(Dialogue::start(&mut command)?)))
    }

    /// Runs one command.
    ///
    /// # Errors
    /// Fails if the command fails or takes too long.
    pub fn run(&mut self, command: &str) -> anyhow::Result<()> {
        let response = self.0.ask(command)?;
        ensure!(response == "done", "{response}");
        Ok(())
    }

    /// Runs several commands in order, one for each line.
    ///
    /// # Errors
    /// Returns the error of the first command that fails or takes too long.
    pub fn run_all(&mut self, commands: &str) -> anyhow::Result<()> {
        commands.lines().map(str::trim).filter(|line| !line.is_empty()).try_for_each(|line| self.run(line))
    }
}
