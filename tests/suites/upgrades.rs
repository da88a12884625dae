//! Where releases differ, the configurations and scripts of each keep working, or the program takes the safe side and says what to set.

mod commands;
mod mirrors;
mod security;

use std::process::Command;
use std::time::Duration;

use verbatim_tests::programs;

use crate::inventory::Running;

/// The time limit for each step.
const PATIENCE: Duration = Duration::from_secs(120);

/// Starts a command whose arguments contain no spaces.
fn spawn(line: &str) -> anyhow::Result<Running> {
    let mut command = Command::new(programs::verbatim()?);
    command.args(line.split_whitespace());
    Running::start(command)
}
