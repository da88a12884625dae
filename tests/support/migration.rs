//! Two secured Apache Kafka clusters, and `verbatim migrate` between them.

mod applications;
mod command;
pub mod live;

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

/// Lets members of the protocol `consumer` get their partitions soon. librdkafka closes a connection on which a heartbeat
/// takes longer than this interval.
const SETTINGS: [&str; 2] =
    ["group.consumer.heartbeat.interval.ms=2000", "group.consumer.min.heartbeat.interval.ms=2000"];

/// The settings of a cluster with several brokers.
const REPLICATED: [&str; 3] =
    ["default.replication.factor=3", "min.insync.replicas=2", "broker.session.timeout.ms=9000"];

/// The sizes of the clusters, and their distance.
#[derive(Debug, Clone, Copy)]
pub struct Layout {
    /// The number of the old cluster's brokers: 1 or 3.
    pub old_brokers: usize,
    /// The number of the new cluster's brokers: 1 or 3.
    pub new_brokers: usize,
    /// The time that is added to each round trip to the new cluster.
    pub round_trip: Option<Duration>,
}

impl Layout {
    /// One broker each.
    pub const SMALL: Self = Self { old_brokers: 1, new_brokers: 1, round_trip: None };
    /// One broker each, 10 ms apart.
    pub const DISTANT: Self = Self { round_trip: Some(Duration::from_millis(10)), ..Self::SMALL };
}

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
    /// The source.
    pub old: Target,
    /// The target.
    pub new: Target,
    folder: TempDir,
}

impl Clusters {
    /// Starts them. Returns `None` if Kafka is missing.
    ///
    /// # Errors
    /// Fails if a broker does not start.
    pub fn start(layout: Layout) -> anyhow::Result<Option<Self>> {
        let start = |brokers, round_trip| {
            let settings = [STEADY, &SETTINGS, if brokers > 1 { &REPLICATED } else { &[] }].concat();
            let started = match round_trip {
                Some(round_trip) => Target::start_distant(brokers, &settings, round_trip)?,
                None => Target::start(brokers, &settings, None)?,
            };
            let permit = |one: &Target| one.run("acl ALLOW limited WRITE TRANSACTIONAL_ID limited+");
            started.as_ref().map(permit).transpose().map(|_| started)
        };
        let (old, new) = std::thread::scope(|scope| {
            let old = scope.spawn(|| start(layout.old_brokers, None));
            let new = start(layout.new_brokers, layout.round_trip);
            (old.join().unwrap_or_else(|_| Err(anyhow!("a panic"))), new)
        });
        let folder = TempDir::new()?;
        Ok(old?.zip(new?).map(|(old, new)| Self { old, new, folder }))
    }

    /// Starts one broker each, with common settings and with further ones for the new cluster.
    ///
    /// # Errors
    /// Fails if a broker does not start.
    pub fn start_with(settings: &[&str], of_new: &[&str]) -> anyhow::Result<Option<Self>> {
        let old = Target::start(1, settings, None)?;
        let new = Target::start(1, &[settings, of_new].concat(), None)?;
        let folder = TempDir::new()?;
        Ok(old.zip(new).map(|(old, new)| Self { old, new, folder }))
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
        self.command_as(User::Admin, mode, options)
    }

    /// Returns a command that connects to the new cluster as this user.
    ///
    /// # Errors
    /// Fails if the command has not been built.
    pub fn command_as(&self, user: User, mode: Mode, options: &str) -> anyhow::Result<Command> {
        let mut command = Command::new(programs::verbatim()?);
        command.args(["migrate", "--source", self.old.bootstrap(), "--target", self.new.bootstrap()]);
        command.arg("--source-command-config").arg(self.old.properties(User::Admin));
        command.arg("--command-config").arg(self.new.properties(user));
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
