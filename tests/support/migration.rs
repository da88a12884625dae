//! Two secured Apache Kafka clusters, and `verbatim migrate` between them.

mod applications;
mod command;

pub use applications::{Applications, Ledger, Record};
pub use command::{Ended, Migrating};

use crate::kafka::STEADY;
use crate::kafka::target::{Target, User};
use crate::programs;
use anyhow::anyhow;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// The time limit for each step.
pub const PATIENCE: Duration = Duration::from_secs(180);

/// Lets members of the protocol `consumer` get their partitions soon.
const SETTINGS: [&str; 2] =
    ["group.consumer.heartbeat.interval.ms=500", "group.consumer.min.heartbeat.interval.ms=500"];

/// The kind of the copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// With `--direct`.
    Direct,
    /// With a host that joins the new cluster.
    Exact,
}

/// The clusters. In both, the user [`User::Limited`] may run applications whose names begin with its own.
#[derive(Debug)]
pub struct Clusters {
    /// The source, with one broker.
    pub old: Target,
    /// The target.
    pub new: Target,
    folder: TempDir,
}

impl Clusters {
    /// Starts them, the new one with this number of brokers and these settings. Returns `None` if Kafka is missing.
    ///
    /// # Errors
    /// Fails if a broker does not start.
    pub fn start(brokers: usize, settings: &[&str]) -> anyhow::Result<Option<Self>> {
        let start = |brokers, settings: &[&str]| {
            let started = Target::start(brokers, &[STEADY, &SETTINGS, settings].concat(), None)?;
            let permit = |one: &Target| one.run("acl ALLOW limited WRITE TRANSACTIONAL_ID limited+");
            started.as_ref().map(permit).transpose().map(|_| started)
        };
        let (old, new) = std::thread::scope(|scope| {
            let old = scope.spawn(|| start(1, &[]));
            let new = start(brokers, settings);
            (old.join().unwrap_or_else(|_| Err(anyhow!("a panic"))), new)
        });
        let folder = TempDir::new()?;
        Ok(old?.zip(new?).map(|(old, new)| Self { old, new, folder }))
    }

    /// Returns the folder in which the commands run.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the command of an administrator. Spaces separate the options.
    ///
    /// # Errors
    /// Fails if the command has not been built.
    pub fn command(&self, mode: Mode, options: &str) -> anyhow::Result<Command> {
        let mut command = Command::new(programs::verbatim()?);
        command.args(["migrate", "--source", self.old.bootstrap(), "--target", self.new.bootstrap()]);
        command.arg("--source-command-config").arg(self.old.properties(User::Admin));
        command.arg("--command-config").arg(self.new.properties(User::Admin));
        match mode {
            Mode::Direct => command.arg("--direct"),
            Mode::Exact => command.arg("--listener-config").arg(self.new.server_properties()),
        };
        command.args(options.split_whitespace()).current_dir(self.folder());
        Ok(command)
    }

    /// Starts a migration of this topic and of the groups whose names begin with it.
    ///
    /// # Errors
    /// Fails if the command has not been built.
    pub fn migrate(&self, mode: Mode, topic: &str, options: &str) -> anyhow::Result<Migrating> {
        Migrating::start(self.command(mode, &format!("--topics {topic} --groups {topic}-.* {options}"))?)
    }
}
