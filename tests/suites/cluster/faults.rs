//! All processes of a cluster with racks and two hosts fail in turn. Meanwhile, a mirror copies into it, a consumer group reads the
//! copy, topics and partitions are created at the source and in the cluster, and an unrelated producer writes. Everything must heal
//! without a restart or an operator.
//!
//! `make test-system` runs 5 rounds, `make soak` 50 with each of several settings. `VERBATIM_SEED` reproduces the faults.

use super::load::{LIVE, Member, Writer};
use super::ordinary::{self, Producer};
use super::{NODE, PATIENCE, Trial, partitions, spread, verbatim};
use anyhow::{Context, ensure};
use regex::Regex;
use rustix::process::Signal;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::thread;
use std::time::Duration;
use tokio::runtime::Runtime;
use verbatim_client::cluster::ClusterConfig;
use verbatim_fakes::Random;
use verbatim_mirror::mirror::{Mirror, MirrorConfig};
use verbatim_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use verbatim_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use verbatim_protocol::messages::metadata_response::MetadataResponsePartition;
use verbatim_protocol::messages::{CreatePartitionsRequest, DescribeQuorumRequest, TopicName};
use verbatim_protocol::protocol::StrBytes;
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::responses::leader;
use verbatim_tests::{BesideLog as _, segments};

/// Node ids from here on belong to spare brokers, which exist while leader epochs are raised.
const SPARE: i32 = 1 << 30;
/// The node id of the second host.
const SECOND: i32 = 101;
/// The topic that gets a partition during each fault.
const GROWING: &str = "growing";
/// The number of faults in a long run.
const LONG: usize = 50;

/// The state of a copy when a fault occurs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// The leader epoch of a new copy is being raised. Only the host has it.
    Raising,
    /// Stock brokers are being added to a new copy.
    Adding,
    /// A stock broker has left the in-sync replicas.
    Reduced,
    /// All replicas are in sync.
    Steady,
}

const PHASES: [Phase; 4] = [Phase::Raising, Phase::Adding, Phase::Reduced, Phase::Steady];

/// The process that fails.
#[derive(Clone, Copy, Debug)]
enum Victim {
    Host(i32),
    Broker(usize),
    Mirror,
}

/// The way in which a process fails.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Pause,
    Restart,
}

#[test]
fn no_fault_loses_acknowledged_data() -> anyhow::Result<()> {
    rounds(if verbatim_tests::soak() { LONG } else { 5 }, 3, &["min.insync.replicas=2"])
}

/// Repeats the rounds with release 4.0, in which new clusters have no eligible leader replicas (KIP-966).
#[test]
#[ignore = "long: 50 faults in a cluster"]
fn no_fault_loses_data_without_eligible_replicas() -> anyhow::Result<()> {
    rounds(LONG, 3, &["release.version=4.0"])
}

/// Repeats the rounds with one stock replica, so that a single replica remains in sync during faults.
#[test]
#[ignore = "long: 50 faults in a cluster"]
fn no_fault_loses_data_with_one_replica_in_sync() -> anyhow::Result<()> {
    rounds(LONG, 1, &[])
}

/// Causes `count` faults for copies with this number of stock replicas.
fn rounds(count: usize, replicas: usize, settings: &[&str]) -> anyhow::Result<()> {
    let random = &mut Random::announced("faults in a cluster");
    let settings =
        [LIVELY, &spread::RACKS, &["controllers=all", "default.replication.factor=3"], settings].concat();
    let Some(kafka) = Kafka::start_with(3, &settings)? else { return Ok(()) };
    let Some(trial) = Trial::start(kafka, &[])? else { return Ok(()) };
    let trial = Trial { replicas, ..trial };
    let second_home =
        Home::new()?.arguments(&["--join", &trial.kafka.bootstrap(), "--node-id", &SECOND.to_string()]);
    let second = second_home.start()?;
    let home = Home::new()?;
    let source = home.start()?;
    source.create_topic(LIVE, 1, &["retention.ms=-1"])?;
    source.create_topic(GROWING, 1, &["retention.ms=-1"])?;
    let writer = Writer::start(source.address());
    let mirror = Copying::start(&source, [&trial.host, &second], replicas)?;
    let Some(member) = Member::start(&trial.kafka.bootstrap(), LIVE)? else { return Ok(()) };
    let producer = Producer::start(trial.kafka.addresses(), "unrelated")?;
    let seen = BTreeSet::new();
    let topics = BTreeMap::from([(GROWING.to_owned(), 1)]);
    let mut rounds =
        Rounds { trial, second_home, second, home, source, mirror, producer, topics, away: None, seen };
    let done =
        PHASES.iter().cycle().take(count + 4 * PHASES.len()).enumerate().try_for_each(|(round, phase)| {
            // Additional rounds repeat phases that were too short to be hit.
            if round >= count && rounds.seen.contains(phase) {
                return Ok(());
            }
            rounds
                .one(round, *phase, random)
                .with_context(|| format!("round {round}, {:#?}", rounds.mirror.0.snapshot()))
        });
    let done =
        done.beside("Kafka", || rounds.trial.kafka.log()).beside("the host", || rounds.trial.home.log());
    done.beside("the second host", || rounds.second_home.log())?;
    ensure!(rounds.seen.len() == PHASES.len(), "no fault hit the other phases: {:?}", rounds.seen);
    writer.stop()?;
    let log = segments::log_bytes(&rounds.home.data(), LIVE, 0)?;
    rounds.is_replicated(LIVE, 1)?;
    rounds.producer.stop()?;
    let end = segments::headers(&log)?.last().and_then(verbatim_batch::Header::next_offset);
    member
        .has_read_everything(end.context("the source is empty")?)
        .beside("the host", || rounds.trial.home.log())?;
    let log = rounds.trial.kafka.log();
    let truncated = log.lines().find(|line| line.contains("below high watermark"));
    ensure!(truncated.is_none(), "a follower lost acknowledged records: {truncated:?}");
    Ok(())
}

/// A running mirror, which ends without any further request when it is dropped.
struct Copying(Mirror, Option<Runtime>);

impl Copying {
    fn start(source: &Host, hosts: [&Host; 2], replicas: usize) -> anyhow::Result<Self> {
        let runtime = Runtime::new()?;
        let target = ClusterConfig::new(hosts.map(Host::bootstrap));
        let mut config = MirrorConfig::new(ClusterConfig::new([source.bootstrap()]), target);
        config.topics.push(Regex::new(".*")?);
        config.replication_factor = Some(i16::try_from(replicas)?);
        config.refresh = Duration::from_millis(500);
        let mirror = runtime.block_on(async { Mirror::start(config) });
        Ok(Self(mirror, Some(runtime)))
    }

    /// Returns the end of the live copy up to which the host has acknowledged the data.
    fn acknowledged(&self) -> i64 {
        let live = self.0.snapshot().partitions.into_iter().find(|partition| partition.topic == LIVE);
        live.map_or(0, |partition| partition.end)
    }
}

impl Drop for Copying {
    fn drop(&mut self) {
        if let Some(runtime) = self.1.take() {
            runtime.shutdown_background();
        }
    }
}

struct Rounds {
    trial: Trial,
    second_home: Home,
    second: Host,
    home: Home,
    source: Host,
    mirror: Copying,
    producer: Producer,
    /// The topics of the source with their numbers of partitions, except the one that is written all the time.
    topics: BTreeMap<String, i32>,
    /// The broker that does not answer in the current phase.
    away: Option<usize>,
    /// The phases that faults have hit.
    seen: BTreeSet<Phase>,
}

impl Rounds {
    fn one(&mut self, round: usize, phase: Phase, random: &mut Random) -> anyhow::Result<()> {
        let topic = format!("new-{round}");
        let observed = self.enter(phase, &topic, random)?;
        let victim = self.victim(random)?;
        let fault = [Fault::Kill, Fault::Pause, Fault::Restart];
        let fault = *fault.get(usize::try_from(random.below(3))?).context("no fault")?;
        let acknowledged = self.mirror.acknowledged();
        let written = Client::connect(self.source.address())?.latest((LIVE, 0))?.0;
        println!(
            "round {round}: {fault:?} {victim:?} in phase {phase:?}, {:?} in sync, {} records unacknowledged",
            self.observe(observed)?.first().map(|partition| partition.isr_nodes.clone()),
            written.saturating_sub(acknowledged)
        );
        self.fail(victim, fault)?;
        let running: Vec<SocketAddr> = self.running(victim);
        self.add_source_topic(format!("meanwhile-{round}"), 2)?;
        self.grow()?;
        let ordinary = format!("ordinary-{round}");
        if self.away.is_none() && !matches!(victim, Victim::Broker(_)) {
            // No fault of Verbatim's processes concerns other clients.
            ordinary::create(&running, &ordinary)?;
            ordinary::is_healthy(&running, &ordinary)?;
            self.producer.continues()?;
        }
        thread::sleep(random.millis(0, 5_000));
        self.repair(victim, fault)?;
        if let Some(frozen) = self.away.take() {
            self.trial.kafka.freeze(frozen, false)?;
        }
        self.has_kept(acknowledged)?;
        ordinary::create(&running, &ordinary)?;
        self.settles()?;
        ordinary::is_healthy(&self.trial.kafka.addresses(), &ordinary)?;
        self.producer.continues()
    }

    /// Returns the addresses of the brokers that answer during a fault.
    fn running(&self, victim: Victim) -> Vec<SocketAddr> {
        let is_running =
            |id: &usize| self.away != Some(*id) && !matches!(victim, Victim::Broker(one) if one == *id);
        (1..)
            .zip(self.trial.kafka.addresses())
            .filter(|(id, _)| is_running(id))
            .map(|(_, address)| address)
            .collect()
    }

    fn add_source_topic(&mut self, topic: String, partitions: i32) -> anyhow::Result<()> {
        let client = Client::connect(self.source.address())?;
        client.create_topic(&topic, partitions, &[("retention.ms", "-1")])?;
        client.produce((&topic, 0), None, &batch(0, -1, &["a", "b"])?)?;
        self.topics.insert(topic, partitions);
        Ok(())
    }

    /// Adds a partition with a record at the source.
    fn grow(&mut self) -> anyhow::Result<()> {
        let client = Client::connect(self.source.address())?;
        let count = self.topics.entry(GROWING.to_owned()).or_default();
        let topic = CreatePartitionsTopic::default().with_name(TopicName(StrBytes::from_static_str(GROWING)));
        client.call(
            &CreatePartitionsRequest::default()
                .with_topics(vec![topic.with_count(*count + 1).with_assignments(None)]),
        )?;
        let response = client.produce((GROWING, *count), None, &batch(0, -1, &["a"])?)?;
        ensure!(response.error_code == 0, "{response:?}");
        *count += 1;
        Ok(())
    }

    /// Returns a topic's partitions as a running broker describes them.
    fn observe(&self, topic: &str) -> anyhow::Result<Vec<MetadataResponsePartition>> {
        partitions(&self.broker()?, topic)
    }

    /// Connects to a running broker.
    fn broker(&self) -> anyhow::Result<Client> {
        let addresses = (1..).zip(self.trial.kafka.addresses());
        let running = addresses.filter(|(id, _)| self.away != Some(*id)).map(|(_, address)| address);
        Client::connect(running.last().context("no broker")?)
    }

    /// Waits for a phase, some of which need a new topic. Returns the topic that is in this phase.
    fn enter<'a>(&mut self, phase: Phase, topic: &'a str, random: &mut Random) -> anyhow::Result<&'a str> {
        let first = self.trial.replicas + 1;
        let all = self.trial.replicas + 2;
        let is_entered = |partition: &MetadataResponsePartition| match phase {
            Phase::Raising => partition.replica_nodes.iter().any(|node| node.0 >= SPARE),
            Phase::Adding => {
                let replicas = partition.replica_nodes.iter().filter(|node| node.0 < SPARE).count();
                replicas >= first && partition.isr_nodes.len() < replicas
            }
            Phase::Reduced => partition.isr_nodes.len() < all,
            Phase::Steady => true,
        };
        let observed = match phase {
            Phase::Raising | Phase::Adding => {
                self.add_source_topic(topic.to_owned(), 1)?;
                topic
            }
            Phase::Reduced => {
                let replicas = self.observe(LIVE)?.into_iter().flat_map(|partition| partition.replica_nodes);
                let place = usize::try_from(random.below(3))? % self.trial.replicas;
                let frozen = usize::try_from(
                    replicas.filter(|node| node.0 < NODE).nth(place).context("no replica")?.0,
                )?;
                self.trial.kafka.freeze(frozen, true)?;
                self.away = Some(frozen);
                LIVE
            }
            Phase::Steady => LIVE,
        };
        let entered = verbatim_tests::watch_for("phase", Duration::from_secs(20), || {
            let partitions = self.observe(observed).unwrap_or_default();
            Ok(partitions.first().is_some_and(is_entered).then_some(()))
        });
        // A short phase may be over before it is seen.
        if entered.is_ok() {
            self.seen.insert(phase);
        }
        Ok(observed)
    }

    fn victim(&self, random: &mut Random) -> anyhow::Result<Victim> {
        Ok(match random.below(7) {
            0 | 1 => Victim::Host(NODE),
            5 => Victim::Host(SECOND),
            2 => Victim::Mirror,
            3 | 4 => Victim::Broker(self.active_controller()?),
            _ => {
                let others: Vec<usize> = (1..=3).filter(|id| self.away != Some(*id)).collect();
                let count = u64::try_from(others.len())?;
                Victim::Broker(*others.get(usize::try_from(random.below(count))?).context("no broker")?)
            }
        })
    }

    fn host(&mut self, node: i32) -> (&mut Host, &Home) {
        match node {
            NODE => (&mut self.trial.host, &self.trial.home),
            _ => (&mut self.second, &self.second_home),
        }
    }

    fn fail(&mut self, victim: Victim, fault: Fault) -> anyhow::Result<()> {
        match (victim, fault) {
            (Victim::Host(node), Fault::Pause) => self.host(node).0.signal(Signal::STOP),
            (Victim::Host(node), Fault::Kill | Fault::Restart) => {
                let (host, _) = self.host(node);
                host.signal(if matches!(fault, Fault::Kill) { Signal::KILL } else { Signal::TERM })?;
                verbatim_tests::wait_for("end of the host", PATIENCE, || {
                    Ok((!host.is_running()).then_some(()))
                })
            }
            (Victim::Broker(id), Fault::Pause) => self.trial.kafka.freeze(id, true),
            (Victim::Broker(id), Fault::Kill) => self.trial.kafka.kill(id),
            (Victim::Broker(id), Fault::Restart) => self.trial.kafka.stop(id),
            (Victim::Mirror, _) => {
                self.mirror =
                    Copying::start(&self.source, [&self.trial.host, &self.second], self.trial.replicas)?;
                Ok(())
            }
        }
    }

    /// Lets the process that has failed run again.
    fn repair(&mut self, victim: Victim, fault: Fault) -> anyhow::Result<()> {
        match (victim, fault) {
            (Victim::Host(node), Fault::Pause) => self.host(node).0.signal(Signal::CONT),
            (Victim::Host(node), Fault::Kill | Fault::Restart) => {
                let (host, home) = self.host(node);
                home.start().map(|started| *host = started)
            }
            (Victim::Broker(id), Fault::Pause) => self.trial.kafka.freeze(id, false),
            (Victim::Broker(id), Fault::Kill | Fault::Restart) => self.trial.kafka.start_again(id),
            (Victim::Mirror, _) => Ok(()),
        }
    }

    /// Checks that the leader has all records of the live copy that were acknowledged before the fault.
    fn has_kept(&self, acknowledged: i64) -> anyhow::Result<()> {
        verbatim_tests::wait_for("answer of the leader", PATIENCE, || {
            let end = leader(&self.trial.kafka.addresses(), (LIVE, 0))
                .and_then(|(leader, _)| Client::connect(leader)?.latest((LIVE, 0)));
            let Ok((end, _)) = end else { return Ok(None) };
            ensure!(
                end >= acknowledged,
                "{acknowledged} records were acknowledged, but the leader has {end}"
            );
            Ok(Some(()))
        })
    }

    /// Waits until all copies are complete, the mirror continues, and `cluster status` finds no problem.
    fn settles(&self) -> anyhow::Result<()> {
        self.topics.iter().try_for_each(|(topic, partitions)| self.is_replicated(topic, *partitions))?;
        let before = self.mirror.acknowledged();
        verbatim_tests::wait_for("progress", PATIENCE, || {
            Ok((self.mirror.acknowledged() > before).then_some(()))
        })?;
        let mut status = String::new();
        let is_healthy = verbatim_tests::wait_for("healthy cluster", PATIENCE, || {
            let output =
                verbatim(&["cluster", "status", "--bootstrap-server", &self.trial.kafka.bootstrap()])?;
            status = output.to_string();
            Ok(output.status.success().then_some(()))
        });
        is_healthy.context(status)
    }

    /// Waits until a host leads each partition of a copy, and both hosts and all wanted stock replicas have the bytes of the source.
    fn is_replicated(&self, topic: &str, count: i32) -> anyhow::Result<()> {
        let folder = |node: i32| match node {
            NODE => Some(self.trial.home.data()),
            SECOND => Some(self.second_home.data()),
            _ => Some(self.trial.kafka.data_of(usize::try_from(node).ok().filter(|id| *id <= 3)?)),
        };
        let is_complete = |one: &MetadataResponsePartition| {
            let log = |data: std::path::PathBuf| {
                segments::log_bytes(&data, topic, one.partition_index.unsigned_abs()).unwrap_or_default()
            };
            let mut replicas = one.replica_nodes.iter().map(|node| folder(node.0).map(log));
            let is_in_sync = one.leader_id.0 >= NODE && one.isr_nodes.len() == self.trial.replicas + 2;
            is_in_sync && replicas.all(|found| found == Some(log(self.home.data())))
        };
        let mut found = Vec::new();
        let replicated = verbatim_tests::wait_for("identical replicas", PATIENCE, || {
            found = self.observe(topic)?;
            Ok((i32::try_from(found.len())? == count && found.iter().all(is_complete)).then_some(()))
        });
        replicated.with_context(|| format!("{topic}: {found:?}"))
    }

    /// Returns the broker that is the active controller. While the last one is frozen, brokers may not answer.
    fn active_controller(&self) -> anyhow::Result<usize> {
        let topic = TopicData::default()
            .with_topic_name(TopicName(StrBytes::from_static_str("__cluster_metadata")))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let leader = verbatim_tests::wait_for("active controller", PATIENCE, || {
            let response = self.broker()?.call(&request);
            let partitions =
                response.into_iter().flat_map(|response| response.topics).flat_map(|topic| topic.partitions);
            Ok(partitions
                .map(|partition| partition.leader_id.0)
                .find(|leader| *leader > 0 && usize::try_from(*leader).ok() != self.away))
        })?;
        Ok(usize::try_from(leader)?)
    }
}
