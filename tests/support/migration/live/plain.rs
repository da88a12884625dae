//! Two clusters without security behind one gateway, for clients with their default settings.

use crate::distance::{Line, start_brokers};
use crate::gateway::{Gateway, Timings, free_ports};
use crate::kafka::{Kafka, QUIET, STEADY};
use crate::migration::{Ended, Migrating, PATIENCE};
use crate::service::{Logins, Profile, Relay};
use crate::{BesideLog as _, programs, wait_for};
use anyhow::{Context as _, anyhow};
use std::process::Command;
use std::time::Duration;

/// Spreads the coordinators over the brokers, and restores Kafka's delay of a group's first rebalance.
const SETTINGS: [&str; 6] = [
    QUIET,
    "offsets.topic.num.partitions=4",
    "offsets.topic.replication.factor=1",
    "transaction.state.log.num.partitions=4",
    "transaction.state.log.replication.factor=1",
    "group.initial.rebalance.delay.ms=3000",
];
const ID_OF_NEW: &str = "cluster.id=dGhlLW5ldy1jbHVzdGVyIQ";

/// The running servers.
pub struct Plain {
    /// The gateway.
    pub gateway: Gateway,
    /// The old cluster and the new one.
    pub clusters: [Kafka; 2],
    /// Their addresses for the gateway and the command.
    addresses: [String; 2],
    lines: [Vec<Line>; 2],
    relay: Option<Relay>,
    /// The login at that imitation, if it has one.
    logins: Option<Logins>,
    timings: Timings,
    has_moved: bool,
}

impl Plain {
    /// Starts clusters at these round-trip times, and a gateway with short timings.
    /// Returns `None` if Kafka is missing.
    pub fn start(brokers: usize, distances: [Duration; 2]) -> anyhow::Result<Option<Self>> {
        Self::start_timed(Timings::Short, brokers, distances, &[])
    }

    /// Does the same with the usual timings, and further settings of both clusters.
    pub fn start_with(
        brokers: usize,
        distances: [Duration; 2],
        settings: &[&str],
    ) -> anyhow::Result<Option<Self>> {
        Self::start_timed(Timings::Usual, brokers, distances, settings)
    }

    /// Does the same with these timings.
    pub fn start_timed(
        timings: Timings,
        brokers: usize,
        distances: [Duration; 2],
        settings: &[&str],
    ) -> anyhow::Result<Option<Self>> {
        Self::start_before(None, timings, brokers, distances, settings)
    }

    /// Does the same as [`Self::start`], with the imitation of a service before the new cluster.
    pub fn start_imitating(profile: Profile, brokers: usize) -> anyhow::Result<Option<Self>> {
        Self::start_before(Some(profile), Timings::Short, brokers, [Duration::ZERO; 2], &[])
    }

    fn start_before(
        profile: Option<Profile>,
        timings: Timings,
        brokers: usize,
        [to_old, to_new]: [Duration; 2],
        settings: &[&str],
    ) -> anyhow::Result<Option<Self>> {
        // With several brokers, the new cluster has a node id that the old one lacks.
        let last = brokers.max(2);
        let other_node = format!("{last}:node.id={}", last + 1);
        let of_new = [settings, &[ID_OF_NEW, &other_node]].concat();
        let (old, new) = std::thread::scope(|scope| {
            let new = scope.spawn(|| cluster(brokers, to_new, &of_new));
            (cluster(brokers, to_old, settings), new.join().unwrap_or_else(|_| Err(anyhow!("a panic"))))
        });
        let Some(((old, near), (new, far))) = old?.zip(new?) else { return Ok(None) };
        let addresses = [(&old, &near), (&new, &far)].map(|(kafka, line)| {
            line.first().map_or_else(|| kafka.bootstrap(), |line| line.address().to_string())
        });
        let [source, target] = addresses;
        let logins =
            profile.as_ref().filter(|one| one.has_own_login).map(|_| Logins::create()).transpose()?;
        let relay = profile.map(|profile| Relay::start(&new.addresses(), profile)).transpose()?;
        let target = relay.as_ref().map_or(target, Relay::bootstrap);
        let gateway = match &logins {
            Some(logins) => gateway_with(logins, timings, &source, &target)?,
            None => Gateway::start_between(timings, &source, &target)?,
        };
        Ok(Some(Self {
            gateway,
            clusters: [old, new],
            addresses: [source, target],
            lines: [near, far],
            relay,
            logins,
            timings,
            has_moved: false,
        }))
    }

    /// Returns the cluster that the applications use.
    pub fn active(&self) -> &Kafka {
        let [old, new] = &self.clusters;
        if self.has_moved { new } else { old }
    }

    /// Returns the imitation before the new cluster.
    pub fn relay(&self) -> anyhow::Result<&Relay> {
        self.relay.as_ref().context("no service is imitated")
    }

    /// Returns the line to the first broker of that cluster, which must be distant.
    pub fn active_line(&self) -> anyhow::Result<&Line> {
        self.lines
            .get(usize::from(self.has_moved))
            .and_then(|lines| lines.first())
            .context("the cluster is near")
    }

    /// Returns that of the other cluster, which must be distant.
    pub fn next_line(&self) -> anyhow::Result<&Line> {
        self.lines
            .get(usize::from(!self.has_moved))
            .and_then(|lines| lines.first())
            .context("the cluster is near")
    }

    /// Starts a migration of all topics to the other cluster, which logs its steps.
    pub fn migrate(&self, options: &str) -> anyhow::Result<Migrating> {
        Migrating::start(self.command(options)?)
    }

    /// Starts such a migration, and waits until it has paused itself just before a step.
    pub fn migrate_until(&self, step: &str) -> anyhow::Result<Migrating> {
        Migrating::start_until(self.command("--yes")?, step)
    }

    /// Returns the command of [`Self::migrate`].
    pub fn command(&self, options: &str) -> anyhow::Result<Command> {
        let mut command = Command::new(programs::verbatim()?);
        let [source, target] = &self.addresses;
        command.args([
            "migrate", "--direct", "--live", "--source", source, "--target", target, "--topics", ".*",
        ]);
        command.args(options.split_whitespace()).args(self.has_moved.then_some("--back"));
        if let Some(logins) = &self.logins {
            command.arg("--command-config").arg(logins.file());
        }
        command.env("VERBATIM_LOG", super::STEPS_LOGGED);
        Ok(self.timings.of(command))
    }

    /// Moves all applications and their groups.
    pub fn switch(&mut self) -> anyhow::Result<Ended> {
        self.end_switch(self.migrate("--groups .* --yes")?)
    }

    /// Moves or returns the wave that these options name.
    pub fn move_wave(&self, options: &str) -> anyhow::Result<()> {
        let ended = self.migrate(&format!("--groups .* --yes {options}"))?.end(0);
        ended.map(drop).beside("the gateway", || self.gateway.log())
    }

    /// Waits until this command has moved the applications.
    pub fn end_switch(&mut self, mut command: Migrating) -> anyhow::Result<Ended> {
        wait_for("end of the command", 5 * PATIENCE, || Ok((!command.is_running()).then_some(())))
            .with_context(|| command.output())?;
        let ended = command.end(0).beside("the gateway", || self.gateway.log())?;
        self.has_moved = !self.has_moved;
        Ok(ended)
    }
}

fn gateway_with(logins: &Logins, timings: Timings, source: &str, target: &str) -> anyhow::Result<Gateway> {
    let mut command = timings.of(Command::new(programs::verbatim()?));
    command.args(["gateway", "--source", source, "--target", target]);
    command.args(["--listen", &free_ports()?.to_string(), "--metrics-listen", "127.0.0.1:0"]);
    command.arg("--target-command-config").arg(logins.file()).arg("--target-logins").arg(logins.folder());
    Gateway::start_command(command)
}

fn cluster(brokers: usize, round_trip: Duration, own: &[&str]) -> anyhow::Result<Option<(Kafka, Vec<Line>)>> {
    let settings = [STEADY, &SETTINGS, own].concat();
    if round_trip.is_zero() {
        return Ok(Kafka::start_with(brokers, &settings)?.map(|kafka| (kafka, Vec::new())));
    }
    let lines: Vec<Line> = (0..brokers).map(|_| Line::bind(round_trip)).collect::<anyhow::Result<_>>()?;
    Ok(start_brokers(&lines, &settings)?.map(|kafka| (kafka, lines)))
}
