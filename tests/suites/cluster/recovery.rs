//! A host recovers without an operator, in a cluster that forbids deletions and permits unclean elections.

use super::load::{LIVE, Writer};
use super::promotion::{FORCED, PATIENT};
use super::{NODE, OLD_LEVEL, PATIENCE, Trial, ordinary, reassign, spread, verbatim, write};
use anyhow::{Context, ensure};
use regex::Regex;
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;
use tokio::runtime::Runtime;
use verbatim_client::cluster::ClusterConfig;
use verbatim_mirror::mirror::{Mirror, MirrorConfig};
use verbatim_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use verbatim_protocol::messages::metadata_response::MetadataResponsePartition;
use verbatim_protocol::messages::{BrokerId, CreatePartitionsRequest, TopicName};
use verbatim_protocol::protocol::StrBytes;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::{BesideLog as _, segments, wait_for};

const UNCLEAN: &str = "unclean.leader.election.enable";
/// The node id of a second host.
const SECOND: i32 = 101;

#[test]
#[ignore = "long: blackouts and interrupted creations"]
fn a_host_needs_no_operator() -> anyhow::Result<()> {
    let own = [
        OLD_LEVEL,
        PATIENT,
        "default.replication.factor=3",
        "delete.topic.enable=false",
        &format!("{UNCLEAN}=true"),
    ];
    let Some(kafka) = Kafka::start_with(3, &[LIVELY, &spread::RACKS, &own].concat())? else { return Ok(()) };
    let Some(mut trial) = Trial::start(kafka, &[])? else { return Ok(()) };
    let steps = [
        Trial::ordinary_topics_leave_a_stopped_host,
        Trial::new_copies_remain_and_added_partitions_are_spread,
        Trial::an_interrupted_creation_is_completed,
        Trial::a_stalled_mirror_counts_as_running,
        Trial::stopped_brokers_delay_neither_copies_nor_promotions,
        Trial::a_blackout_with_a_lost_disk_ends,
    ];
    let done = steps.iter().try_for_each(|step| step(&mut trial));
    done.beside("Kafka", || trial.kafka.log()).beside("the host", || trial.home.log())
}

#[test]
fn a_host_with_a_full_disk_leads_again_when_it_has_room() -> anyhow::Result<()> {
    let Some(home) = Home::new()?.small_disk(64 << 20)? else { return Ok(()) };
    let Some(kafka) = Kafka::start_with(1, &[LIVELY, &[PATIENT]].concat())? else { return Ok(()) };
    let home = home.arguments(&["--join", &kafka.bootstrap(), "--node-id", &NODE.to_string()]);
    let host = home.start()?;
    let broker = Client::connect(*kafka.addresses().first().context("no broker")?)?;
    // The host lacks no record, so it is in sync again just after it has given up the leadership.
    let is_led_by = |leader: i32| {
        wait_for(&format!("leader {leader}"), PATIENCE, || {
            let is_led =
                |one: &MetadataResponsePartition| one.leader_id == leader && one.isr_nodes.len() == 2;
            Ok(super::partitions(&broker, "full")?.first().is_some_and(is_led).then_some(()))
        })
    };
    let tag = order((0, -1), (0, 1), 1);
    let large = batch(0, 1, &[&"x".repeat(100_000)])?;
    let done = (|| {
        host.create_topic("full", 1, &[EXACT])?;
        is_led_by(NODE)?;
        host.fill_disk()?;
        let response = Client::connect(host.address())?.produce(("full", 0), Some(&tag), &large)?;
        ensure!(response.error_code != 0, "{response:?}");
        is_led_by(1)?;
        let status = verbatim(&["cluster", "status", "--bootstrap-server", &kafka.bootstrap()])?;
        ensure!(!status.status.success(), "{status}");
        host.free_disk()?;
        is_led_by(NODE)?;
        write(host.address(), "full", &tag, &large)
    })();
    done.beside("the host", || home.log())
}

impl Trial {
    /// Checks that a running host acts for a stopped one, and cordons it when the cluster is upgraded.
    fn ordinary_topics_leave_a_stopped_host(&mut self) -> anyhow::Result<()> {
        let home =
            Home::new()?.arguments(&["--join", &self.kafka.bootstrap(), "--node-id", &SECOND.to_string()]);
        let second = home.start()?;
        let broker = self.stock_broker()?;
        let brokers = self.kafka.addresses();
        wait_for("second host", PATIENCE, || Ok((broker.brokers()? == 5).then_some(())))?;
        second.signal(Signal::STOP)?;
        // The controller still counts the host as running, so it becomes the only leader.
        ensure!(ordinary::create_on(&broker, "only", &[SECOND])? == 0);
        wait_for("fenced host", PATIENCE, || Ok((broker.brokers()? == 4).then_some(())))?;
        second.kill()?;
        ensure!(ordinary::create_on(&broker, "beside", &[1, SECOND])? == 0);
        for (topic, replicas) in [("only", 1), ("beside", 2)] {
            ordinary::is_writable(&brokers, (topic, 0))?;
            self.has(topic, |one| {
                stock(&one.isr_nodes).len() == replicas && one.replica_nodes.len() == replicas
            })?;
        }
        self.features_are_upgraded()?;
        let mut names = (0..).map(|number| format!("refused-{number}"));
        wait_for("cordon", PATIENCE, || {
            std::thread::sleep(Duration::from_millis(500));
            Ok((ordinary::create_on(&broker, &names.next().context("no name")?, &[1, SECOND])? != 0)
                .then_some(()))
        })
    }

    fn new_copies_remain_and_added_partitions_are_spread(&mut self) -> anyhow::Result<()> {
        let home = Home::new()?;
        let source = home.start()?;
        let client = Client::connect(source.address())?;
        (0..30).try_for_each(|number| client.create_topic(&format!("many-{number}"), 1, &[]))?;
        self.mirror_once(&source, "many-.*")?;
        let grown =
            CreatePartitionsTopic::default().with_name(TopicName(StrBytes::from_static_str("many-0")));
        client.call(
            &CreatePartitionsRequest::default().with_topics(vec![grown.with_count(7).with_assignments(None)]),
        )?;
        self.mirror_once(&source, "many-.*")?;
        let partitions = self.partitions("many-0")?;
        let added: BTreeSet<i32> =
            partitions.iter().skip(1).flat_map(|one| stock(&one.replica_nodes)).collect();
        ensure!(partitions.len() == 7 && added.len() == 3, "{partitions:?}");
        let log = self.home.log();
        ensure!(!log.contains("copy removed") && log.matches("topic created").count() == 30);
        Ok(())
    }

    /// Lets a creation fail between the topic and its record.
    fn an_interrupted_creation_is_completed(&mut self) -> anyhow::Result<()> {
        let home = Home::new()?;
        let mut operator = Operator::start(&self.kafka.listener(1, "PLAINTEXT")?.to_string())?;
        let source = home.start()?;
        source.create_topic("left", 2, &[])?;
        operator.run("set __verbatim max.message.bytes 10")?;
        let client = Client::connect(self.host.address())?;
        let exact = [("produce.at.offset", "true")];
        let mut names = (0..).map(|number| format!("early-{number}"));
        wait_for("refused record", PATIENCE, || {
            Ok(client.create_topic(&names.next().context("no name")?, 1, &exact).err().map(drop))
        })?;
        ensure!(client.create_topic("left", 1, &exact).is_err());
        let is_reported = |line: &str| line.contains("delete.topic.enable=false") && line.contains("left");
        wait_for("report", PATIENCE, || Ok(self.home.log().lines().any(is_reported).then_some(())))?;
        operator.run("set __verbatim max.message.bytes")?;
        wait_for("new copy", PATIENCE, || Ok(self.host.create_topic("later", 1, &[EXACT]).ok()))?;
        self.has("later", |one| one.isr_nodes.len() == 4)?;
        self.mirror_once(&source, "left")?;
        ensure!(self.partitions("left")?.len() == 2);

        // Earlier releases did not set this.
        operator.run(&format!("set later {UNCLEAN}"))?;
        for topic in ["__verbatim", "left", "later"] {
            let is_set =
                || Ok((operator.run(&format!("setting {topic} {UNCLEAN}"))? == "false").then_some(()));
            wait_for("clean elections", PATIENCE, is_set)?;
        }
        self.promote("later", &FORCED)?.success()?;
        let is_default = || Ok((operator.run(&format!("setting later {UNCLEAN}"))? == "true").then_some(()));
        wait_for("the cluster's default", PATIENCE, is_default)
    }

    /// Lets a source grow while the mirror's writes wait for a broker that is frozen but not fenced yet.
    fn a_stalled_mirror_counts_as_running(&mut self) -> anyhow::Result<()> {
        let home = Home::new()?;
        let source = home.start()?;
        source.create_topic(LIVE, 1, &["retention.ms=-1"])?;
        let [from, to] = [&source, &self.host].map(|host| ClusterConfig::new([host.bootstrap()]));
        let mut config = MirrorConfig::new(from, to);
        config.topics.push(Regex::new(LIVE)?);
        let runtime = Runtime::new()?;
        let mirror = runtime.block_on(async { Mirror::start(config) });
        let writer = Writer::start(source.address());
        self.has(LIVE, |one| one.isr_nodes.len() == 4)?;
        wait_for("copied record", PATIENCE, || {
            Ok(mirror.snapshot().partitions.iter().any(|one| one.end > 0).then_some(()))
        })?;
        self.kafka.freeze(3, true)?;
        let promotion = self.host.verbatim(&["promote", LIVE, "--allow-unresponsive-brokers"], b"");
        self.kafka.freeze(3, false)?;
        writer.stop()?;
        runtime.block_on(mirror.stop());
        let promotion = promotion?;
        ensure!(!promotion.status.success(), "{promotion}");
        self.has(LIVE, |one| one.leader_id == NODE && one.isr_nodes.len() == 4)
    }

    fn stopped_brokers_delay_neither_copies_nor_promotions(&mut self) -> anyhow::Result<()> {
        let record = batch(0, 1, &["a"])?;
        self.create("single", "3", Some("1"))?;
        self.write("single", &order((0, -1), (0, 1), 1), &record)?;
        self.has("single", |one| one.isr_nodes.len() == 2)?;
        self.kafka.stop(3)?;
        self.create("default", "1", None)?;
        self.create("explicit", "1", Some("3"))?;
        for topic in ["default", "explicit"] {
            self.has(topic, |one| one.isr_nodes.len() == 3)?;
        }
        let status = verbatim(&["cluster", "status", "--bootstrap-server", &self.host.bootstrap()])?;
        ensure!(!status.status.success() && status.stdout.contains("default-0"), "{status}");
        let mut operator = Operator::start(&self.kafka.listener(1, "PLAINTEXT")?.to_string())?;
        operator.run("set __verbatim min.insync.replicas 3")?;
        let client = Client::connect(self.host.address())?;
        let exact = [("produce.at.offset", "true")];
        let mut names = (0..).map(|number| format!("unrecorded-{number}"));
        wait_for("refusal that names the broker", PATIENCE, || {
            let created = client.create_topic(&names.next().context("no name")?, 1, &exact);
            Ok(created.is_err_and(|error| error.to_string().contains("start the brokers [3]")).then_some(()))
        })?;
        operator.run("set __verbatim min.insync.replicas")?;
        self.promote("single", &FORCED)?.success()?;
        self.has("single", |one| {
            matches!(stock(&one.replica_nodes)[..], [1 | 2]) && one.replica_nodes.len() == 1
        })?;
        let leader =
            usize::try_from(self.partitions("single")?.first().context("no partition")?.leader_id.0)?;
        ensure!(segments::log_bytes(&self.kafka.data_of(leader), "single", 0)? == record);
        self.kafka.start_again(3)?;
        ["default", "explicit"].iter().try_for_each(|topic| self.has(topic, |one| one.isr_nodes.len() == 4))
    }

    /// Kills two brokers and a moment later the host, which is therefore the last leader. The first broker is the controller.
    fn a_blackout_with_a_lost_disk_ends(&mut self) -> anyhow::Result<()> {
        let before = batch(0, 1, &["a"])?;
        let after = batch(1, 1, &["b"])?;
        self.create("dark", "1", Some("2"))?;
        self.has("dark", |one| one.isr_nodes.len() == 3)?;
        let replicas = [NODE, 2, 3].map(BrokerId);
        reassign(&Client::connect(self.host.address())?, "dark", &replicas)?;
        self.write("dark", &order((0, -1), (0, 1), 1), &before)?;
        self.has("dark", |one| one.replica_nodes == replicas && one.isr_nodes.len() == 3)?;
        (2..=3).try_for_each(|broker| self.kafka.kill(broker))?;
        std::thread::sleep(Duration::from_secs(2));
        self.host.signal(Signal::KILL)?;
        self.has("dark", |one| one.leader_id.0 < 0)?;
        fs::remove_dir_all(self.home.data())?;
        (2..=3).try_for_each(|broker| self.kafka.start_again(broker))?;
        self.has("dark", |one| one.leader_id.0 < 0)?;
        self.host = self.home.start()?;
        self.replicas = 2;
        self.is_replicated(("dark", 0), 0, &before)?;
        self.write("dark", &order((1, 1), (0, 2), 1), &after)?;
        self.has("many-0", |one| one.leader_id == NODE && one.isr_nodes.len() == 2)
    }

    fn create(&self, topic: &str, partitions: &str, replicas: Option<&str>) -> anyhow::Result<()> {
        let mut command = vec!["topic", "create", topic, "--partitions", partitions, "--config", EXACT];
        command.extend(["--config", "retention.ms=-1"]);
        command.extend(replicas.into_iter().flat_map(|replicas| ["--replication-factor", replicas]));
        self.host.verbatim(&command, b"")?.success().map(drop)
    }

    fn mirror_once(&self, source: &Host, topics: &str) -> anyhow::Result<()> {
        let ends = ["--source", &source.bootstrap(), "--target", &self.host.bootstrap()];
        let command = ["mirror", "--once", "--replication-factor", "1", "--topics", topics];
        verbatim(&[&command[..], &ends].concat())?.success().map(drop)
    }

    /// Waits until all partitions of a topic are in this state.
    fn has(
        &self,
        topic: &str,
        is_expected: impl Fn(&MetadataResponsePartition) -> bool,
    ) -> anyhow::Result<()> {
        let mut found = Vec::new();
        let reached = wait_for("such replicas", PATIENCE, || {
            found = self.partitions(topic)?;
            Ok((!found.is_empty() && found.iter().all(&is_expected)).then_some(()))
        });
        reached.with_context(|| format!("{topic}: {found:?}"))
    }
}

fn stock(nodes: &[BrokerId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).filter(|node| *node < NODE).collect()
}
