//! Two clusters and two gateways. The old cluster also gets the direct requests, with names that no migration selects.

use super::client::Client;
use super::topics::LATEST;
use anyhow::{anyhow, ensure};
use serde_json::Value;
use std::net::SocketAddr;
use std::process::Command;
use std::thread;
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_tests::gateway::{Gateway, Timings};
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::migration::{Migrating, PATIENCE};
use verbatim_tests::{programs, wait_for, watch_for};

/// The beginnings of the names on both sides.
pub(super) const DIRECT: &str = "direct";
pub(super) const MOVED: &str = "moved";
/// Members send no heartbeats while other sequences complete a phase.
const SETTINGS: [&str; 5] = [
    "group.consumer.session.timeout.ms=900000",
    "group.consumer.max.session.timeout.ms=900000",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    "auto.create.topics.enable=false",
];
const LOGGED_LINES: usize = 40;

pub(super) struct Rig {
    pub(super) gateways: [Gateway; 2],
    pub(super) old: Kafka,
    pub(super) new: Kafka,
}

impl Rig {
    pub(super) fn start(brokers: usize) -> anyhow::Result<Option<Self>> {
        let start = |own: &[&str]| Kafka::start_with(brokers, &[STEADY, &SETTINGS, own].concat());
        let (old, new) = thread::scope(|scope| {
            let new = scope.spawn(|| start(&["cluster.id=dGhlLW5ldy1jbHVzdGVyIQ"]));
            (start(&[]), new.join().unwrap_or_else(|_| Err(anyhow!("a panic"))))
        });
        let Some((old, new)) = old?.zip(new?) else { return Ok(None) };
        let start = || Gateway::start_between(Timings::Short, &old.bootstrap(), &new.bootstrap());
        Ok(Some(Self { gateways: [start()?, start()?], old, new }))
    }

    pub(super) fn addresses(&self) -> [SocketAddr; 2] {
        self.gateways.each_ref().map(Gateway::address)
    }

    pub(super) fn migrate(&self, options: &str) -> anyhow::Result<Migrating> {
        let mut command = Command::new(programs::verbatim()?);
        command.args([
            "migrate",
            "--direct",
            "--source",
            &self.old.bootstrap(),
            "--target",
            &self.new.bootstrap(),
        ]);
        command.args(["--topics", &format!("{MOVED}-.*"), "--groups", &format!("{MOVED}-.*")]);
        command.args(options.split_whitespace());
        Migrating::start(Timings::Short.of(command))
    }

    /// Returns the command of the first or second switch when the gateways hold all requests for its promotion.
    pub(super) fn begin_switch(&self, number: usize) -> anyhow::Result<Migrating> {
        let (source, way) = if number == 1 { (&self.old, "") } else { (&self.new, "--back") };
        let client = &mut Client::new(source.addresses()[0], "");
        let mut next = client.offset(GATEWAYS_TOPIC, 0, LATEST)?;
        let mut command = self.migrate(&format!("--live --yes {way}"))?;
        watch_for("promotion", 3 * PATIENCE, || {
            let (is_running, records);
            is_running = command.is_running();
            (records, next) = client.read(GATEWAYS_TOPIC, 0, next)?;
            let has_begun = records.iter().any(|(_, value)| value.contains(r#""stage":"promoting""#));
            ensure!(has_begun || is_running, "switch {number} has failed: {}", command.output());
            Ok(has_begun.then_some(()))
        })?;
        Ok(command)
    }

    pub(super) fn end_switch(&self, command: Migrating, number: usize) -> anyhow::Result<()> {
        command.end(0)?;
        self.gateways.iter().try_for_each(|gateway| {
            wait_for("switch of a gateway", PATIENCE, || {
                let page: Value = serde_json::from_str(&gateway.get("/status.json")?.1)?;
                Ok((page["gateway"]["switches"] == number).then_some(()))
            })
        })
    }

    pub(super) fn beside_logs(&self, error: anyhow::Error) -> anyhow::Error {
        let ends = self.gateways.each_ref().map(|gateway| {
            let log = gateway.log();
            Vec::from_iter(log.lines().skip(log.lines().count().saturating_sub(LOGGED_LINES))).join("\n")
        });
        anyhow!("{error:#}\n--- the gateways\n{}", ends.join("\n---\n"))
    }
}
