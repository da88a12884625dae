//! Mirrors and commands continue by themselves after every failure that can pass, and any host answers for any copy.

mod elections;
mod hosts;

use super::{NODE, PATIENCE, partitions, verbatim};
use anyhow::{Context, ensure};
use regex::Regex;
use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use verbatim_client::cluster::ClusterConfig;
use verbatim_mirror::mirror::state::State;
use verbatim_mirror::mirror::{Mirror, MirrorConfig};
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::run::Output;
use verbatim_tests::{BesideLog as _, announce, wait_for};

/// The node ids of the other hosts. Each copy is on two hosts, so the third one has none.
const SECOND: i32 = 101;
const THIRD: i32 = 102;
/// The problem of a copy that lacks its replica on broker 3.
const TOO_FEW: &str =
    "short-0 has 2 of 3 requested replicas on stock brokers; brokers that are not running: 3";

type Step = fn(&mut Site) -> anyhow::Result<()>;

#[test]
#[ignore = "long: failovers between two hosts"]
fn clients_continue_after_temporary_failures() -> anyhow::Result<()> {
    run(
        &[],
        &[
            ("ordinary and deleted topics", Site::stopped_topics_heal),
            ("a wiped host", Site::a_mirror_starts_before_a_wiped_host_has_its_copies),
            ("a failover", Site::new_topics_are_copied_after_a_failover),
            ("a host without copies", Site::any_host_answers_for_any_copy),
            ("promotions", Site::any_address_promotes),
            ("missing replicas", Site::missing_replicas_are_named),
            ("elections", Site::the_replica_with_most_data_is_elected),
        ],
    )
}

#[test]
#[ignore = "long: a frozen host, and a minute without a replica"]
fn clients_outlast_long_failures() -> anyhow::Result<()> {
    run(
        &[],
        &[
            ("a frozen host", Site::a_frozen_host_is_passed_over),
            ("a single run", Site::a_single_run_names_a_missing_broker),
        ],
    )
}

#[test]
#[ignore = "long: elections in Kafka 3.7"]
fn leaders_are_elected_in_the_oldest_version() -> anyhow::Result<()> {
    run(&["version=3.7.2"], &[("elections", Site::the_replica_with_most_data_is_elected)])
}

fn run(settings: &[&str], steps: &[(&str, Step)]) -> anyhow::Result<()> {
    let settings = [LIVELY, &["default.replication.factor=3"], settings].concat();
    let Some(kafka) = Kafka::start_with(3, &settings)? else { return Ok(()) };
    let source_home = Home::new()?;
    let source = source_home.start()?;
    let runtime = Runtime::new()?;
    let mut site = Site { kafka, source, runtime, homes: BTreeMap::new(), hosts: BTreeMap::new() };
    for node in [NODE, SECOND, THIRD] {
        let arguments = ["--join", &site.kafka.bootstrap(), "--node-id", &node.to_string()];
        let controllers = ["--controllers", &site.kafka.controllers()];
        site.homes.insert(node, Home::new()?.arguments(&arguments).arguments(&controllers));
    }
    site.start(NODE)?;
    for (name, step) in steps {
        let began = Instant::now();
        let done = step(&mut site).context(name.to_string());
        done.beside("the hosts", || site.homes.values().map(Home::log).collect::<Vec<_>>().join("\n---\n"))?;
        announce(&format!("{name}: {:?}", began.elapsed()));
    }
    Ok(())
}

/// A standalone host as the source, and a cluster with some running hosts.
struct Site {
    kafka: Kafka,
    source: Host,
    runtime: Runtime,
    homes: BTreeMap<i32, Home>,
    hosts: BTreeMap<i32, Host>,
}

impl Site {
    fn stopped_topics_heal(&mut self) -> anyhow::Result<()> {
        self.broker()?.create_topic("taken", 2, &[])?;
        self.add("taken")?;
        self.add("kept")?;
        let once = self.once("taken", &[NODE])?;
        ensure!(once.status.code() == Some(1) && once.stdout.contains("has an ordinary topic"), "{once}");

        let mirror = self.mirror("taken|kept", &[NODE])?;
        let is_stopped = || mirror.snapshot().partitions.iter().any(|one| one.state == State::TargetNotExact);
        wait_for("stopped topic", PATIENCE, || Ok(is_stopped().then_some(())))?;
        self.is_copied(&mirror, "kept")?;
        for topic in ["taken", "kept"] {
            self.at_broker(&["topic", "delete", topic])?.success()?;
            self.is_copied(&mirror, topic)?;
        }
        self.runtime.block_on(mirror.stop());
        self.is_identical("taken|kept")
    }

    fn a_mirror_starts_before_a_wiped_host_has_its_copies(&mut self) -> anyhow::Result<()> {
        self.is_led_by("kept", NODE, 4)?;
        self.hosts.remove(&NODE).context("no host")?.stop()?;
        fs::remove_dir_all(self.home(NODE)?.data())?;
        self.produce("kept")?;
        // The mirror's first requests are waiting when the host begins to answer.
        let mirror = self.mirror("taken|kept", &[NODE])?;
        self.start(NODE)?;
        self.once("taken|kept", &[NODE])?.success()?;
        self.is_copied(&mirror, "taken")?;
        self.runtime.block_on(mirror.stop());
        self.is_identical("taken|kept")
    }

    /// Moves the replicas of a copy off a broker that does not run, so that it has fewer than requested.
    fn lose_a_replica(&mut self, topic: &'static str) -> anyhow::Result<()> {
        self.add(topic)?;
        self.once(topic, &[NODE])?.success()?;
        self.kafka.freeze(3, true)?;
        self.is_led_by(topic, NODE, 3)?;
        // The host would add the broker again as long as it is not fenced.
        self.status_shows("missing: 3 (not running)")?;
        super::reassign(&Client::connect(self.home(NODE)?.address())?, topic, &[NODE, 1, 2].map(Into::into))
    }

    fn missing_replicas_are_named(&mut self) -> anyhow::Result<()> {
        self.lose_a_replica("short")?;
        self.status_shows(TOO_FEW)?;
        self.kafka.freeze(3, false)?;
        self.is_led_by("short", NODE, 4)?;
        self.at_broker(&["topic", "delete", "short"])?.success().map(drop)
    }

    fn a_single_run_names_a_missing_broker(&mut self) -> anyhow::Result<()> {
        self.lose_a_replica("short")?;
        let once = self.once("short", &[NODE])?;
        ensure!(once.status.code() == Some(1) && once.stderr.contains(TOO_FEW), "{once}");
        Ok(())
    }

    fn home(&self, node: i32) -> anyhow::Result<&Home> {
        self.homes.get(&node).context("no such host")
    }

    fn start(&mut self, node: i32) -> anyhow::Result<()> {
        let host = self.home(node)?.start()?;
        self.hosts.insert(node, host);
        Ok(())
    }

    /// Connects to the first stock broker, which always runs.
    fn broker(&self) -> anyhow::Result<Client> {
        Client::connect(self.kafka.listener(1, "PLAINTEXT")?)
    }

    /// Runs a command with the address of the first stock broker.
    fn at_broker(&self, arguments: &[&str]) -> anyhow::Result<Output> {
        let address = self.kafka.listener(1, "PLAINTEXT")?.to_string();
        verbatim(&[arguments, &["--bootstrap-server", &address]].concat())
    }

    /// Waits until `cluster status` fails with this text, and returns its output.
    fn status_shows(&self, text: &str) -> anyhow::Result<String> {
        let mut last = String::new();
        let shown = wait_for(text, PATIENCE, || {
            let status = self.at_broker(&["cluster", "status"])?;
            last = status.to_string();
            Ok((status.status.code() == Some(1) && status.stdout.contains(text)).then_some(status.stdout))
        });
        shown.context(last)
    }

    /// Creates a topic with a record at the source.
    fn add(&self, topic: &str) -> anyhow::Result<()> {
        self.source.create_topic(topic, 2, &["retention.ms=-1"])?;
        self.produce(topic).map(drop)
    }

    /// Writes a record to the source, and returns its offset.
    fn produce(&self, topic: &str) -> anyhow::Result<i64> {
        Ok(Client::connect(self.source.address())?
            .produce((topic, 1), None, &batch(0, -1, &["a"])?)?
            .base_offset)
    }

    fn addresses(&self, nodes: &[i32]) -> anyhow::Result<Vec<String>> {
        nodes.iter().map(|node| Ok(self.home(*node)?.address().to_string())).collect()
    }

    fn mirror(&self, topics: &str, hosts: &[i32]) -> anyhow::Result<Mirror> {
        let target = ClusterConfig::new(self.addresses(hosts)?);
        let mut config = MirrorConfig::new(ClusterConfig::new([self.source.bootstrap()]), target);
        config.topics.push(Regex::new(topics)?);
        config.refresh = Duration::from_millis(300);
        Ok(self.runtime.block_on(async { Mirror::start(config) }))
    }

    fn once(&self, topics: &str, hosts: &[i32]) -> anyhow::Result<Output> {
        let source = self.source.bootstrap();
        let target = self.addresses(hosts)?.join(",");
        verbatim(&["mirror", "--source", &source, "--target", &target, "--topics", topics, "--once"])
    }

    /// Writes a record to the source, and waits until a running mirror has copied it.
    fn is_copied(&self, mirror: &Mirror, topic: &str) -> anyhow::Result<()> {
        let offset = self.produce(topic)?;
        let copied = wait_for("copied record", PATIENCE, || {
            let partitions = mirror.snapshot().partitions;
            let own: Vec<_> = partitions.iter().filter(|one| one.topic == topic).collect();
            let is_copied =
                own.iter().all(|one| one.state == State::CaughtUp) && own.iter().any(|one| one.end > offset);
            Ok(is_copied.then_some(()))
        });
        copied.with_context(|| format!("{topic}: {:#?}", mirror.snapshot()))
    }

    fn is_identical(&self, topics: &str) -> anyhow::Result<()> {
        let source = self.source.bootstrap();
        let target = self.kafka.bootstrap();
        verbatim(&["verify", "--source", &source, "--target", &target, "--topics", topics])?
            .success()
            .map(drop)
    }

    /// Waits until this broker leads a copy, with this number of in-sync replicas.
    fn is_led_by(&self, topic: &str, node: i32, in_sync: usize) -> anyhow::Result<()> {
        let mut state = String::new();
        let led = wait_for("such a leader", PATIENCE, || {
            let partitions = partitions(&self.broker()?, topic)?;
            state = format!("{partitions:?}");
            let is_led = partitions.iter().all(|one| one.leader_id == node && one.isr_nodes.len() == in_sync);
            Ok((is_led && !partitions.is_empty()).then_some(()))
        });
        led.with_context(|| format!("{topic}: not {node} with {in_sync} replicas: {state}"))
    }
}
