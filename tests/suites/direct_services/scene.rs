//! The two clusters that all parts share. Each part has its own relay and topics.

pub(super) use super::topics::Kind;
use super::topics::{self, Site};
use crate::direct_readers::side::both;
use anyhow::{Context, ensure};
use std::process::Command;
use verbatim_tests::kafka::STEADY;
use verbatim_tests::kafka::target::{Target, User};
use verbatim_tests::migration::Migrating;
use verbatim_tests::service::{Profile, Relay};
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::{programs, responses};

const SETTINGS: &[&str] = &[
    "log.cleaner.backoff.ms=500",
    "log.cleaner.min.cleanable.ratio=0.01",
    "log.retention.check.interval.ms=1000",
    "log.initial.task.delay.ms=500",
];

pub(super) struct Scene {
    pub(super) old: Target,
    /// Has two brokers, so that there are followers.
    pub(super) new: Target,
    pub(super) consumer: Tool,
}

impl Scene {
    /// Starts both clusters. Returns `None` if a tool is missing.
    pub(super) fn start() -> anyhow::Result<Option<Self>> {
        let Some((consumer, _)) = tools::python("sequence.py")?.zip(tools::find("kafka-server")?) else {
            return Ok(None);
        };
        let [old, new] = both([1, 2], |brokers| {
            Target::start(brokers, &[STEADY, SETTINGS].concat(), None)?.context("no Kafka")
        })?;
        Ok(Some(Self { old, new, consumer }))
    }

    pub(super) fn relay(&self, profile: Profile) -> anyhow::Result<Relay> {
        before(&self.new, profile)
    }

    pub(super) fn source_relay(&self, profile: Profile) -> anyhow::Result<Relay> {
        before(&self.old, profile)
    }

    /// Creates a topic at the source, and commits an offset for the group with the same name.
    pub(super) fn fill(&self, topic: &str, kind: Kind) -> anyhow::Result<()> {
        kind.fill(&self.old, topic)
    }

    /// Returns a command of an administrator. Spaces separate the arguments.
    pub(super) fn command(&self, addresses: (&str, &str), line: &str) -> anyhow::Result<Command> {
        self.command_as(User::Admin, addresses, line)
    }

    /// Returns a command that connects to the target as this user.
    pub(super) fn command_as(
        &self,
        user: User,
        addresses: (&str, &str),
        line: &str,
    ) -> anyhow::Result<Command> {
        let mut command = anonymous(addresses, line)?;
        command.arg("--source-command-config").arg(self.old.properties(User::Admin));
        let of_target =
            if line.starts_with("migrate") { "--target-command-config" } else { "--command-config" };
        command.arg(of_target).arg(self.new.properties(user));
        Ok(command)
    }

    pub(super) fn migrate(&self, relay: &Relay, options: &str) -> anyhow::Result<Migrating> {
        Migrating::start(
            self.command((self.old.bootstrap(), &relay.bootstrap()), &format!("migrate --direct {options}"))?,
        )
    }

    /// Checks that the target has the records, ends, committed offsets and cleanup policies of the source.
    pub(super) fn check_same(&self, names: &[impl AsRef<str>]) -> anyhow::Result<()> {
        topics::check_same(&self.consumer, [&self.old, &self.new], names)
    }

    /// Checks that a topic has neither a fence nor a copy.
    pub(super) fn check_untouched(&self, topic: &str) -> anyhow::Result<()> {
        let acls = self.old.run("acls")?;
        ensure!(!acls.contains(topic), "{topic} is fenced: {acls}");
        ensure!(responses::leader(&self.new.addresses(), (topic, 0)).is_err(), "{topic} has a copy");
        Ok(())
    }
}

/// Returns a command without logins.
pub(super) fn anonymous((source, target): (&str, &str), line: &str) -> anyhow::Result<Command> {
    let mut command = Command::new(programs::verbatim()?);
    command.args(line.split_whitespace()).args(["--source", source, "--target", target]);
    Ok(command)
}

fn before(cluster: &Target, profile: Profile) -> anyhow::Result<Relay> {
    Relay::start(&cluster.bootstrap().split(',').map(str::parse).collect::<Result<Vec<_>, _>>()?, profile)
}
