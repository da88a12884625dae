//! All processes of a cluster fail in turn while a mirror copies into it and a consumer group reads the copy.
//!
//! `make test` runs 5 rounds, `make soak` 50 with each of several settings. `VERBATIM_SEED` reproduces the faults.

use super::load::{LIVE, Member, Writer};
use super::{NODE, PATIENCE, Trial, partitions};
use anyhow::{Context, ensure};
use regex::Regex;
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;
use tokio::runtime::Runtime;
use verbatim_client::cluster::ClusterConfig;
use verbatim_mirror::mirror::{Mirror, MirrorConfig};
use verbatim_tests::BesideLog as _;
use verbatim_tests::answers::leader;
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::random::Random;
use verbatim_tests::segments;
use verbatim_wire::messages::describe_quorum_request::{PartitionData, TopicData};
use verbatim_wire::messages::metadata_response::MetadataResponsePartition;
use verbatim_wire::messages::{DescribeQuorumRequest, TopicName};
use verbatim_wire::protocol::StrBytes;

/// Node ids from here on belong to spare brokers, which exist while leader epochs are raised.
const SPARE: i32 = 1 << 30;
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
    Host,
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
    let random = &mut Random::announced("faults in a cluster")?;
    let settings = [LIVELY, &["controllers=all", "default.replication.factor=3"], settings].concat();
    let Some(kafka) = Kafka::start_with(3, &settings)? else { return Ok(()) };
    let Some(trial) = Trial::start(kafka, &[])? else { return Ok(()) };
    let trial = Trial { replicas, ..trial };
    let home = Home::new()?;
    let source = home.start()?;
    source.create_topic(LIVE, 1, &["retention.ms=-1"])?;
    let writer = Writer::start(source.address());
    let mirror = Copying::start(&source, &trial)?;
    let Some(member) = Member::start(&trial.kafka.bootstrap(), LIVE)? else { return Ok(()) };
    let mut rounds = Rounds { trial, home, source, mirror, away: None, seen: BTreeSet::new() };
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
    done.beside("Kafka", || rounds.trial.kafka.log()).beside("the host", || rounds.trial.home.log())?;
    ensure!(rounds.seen.len() == PHASES.len(), "no fault hit the other phases: {:?}", rounds.seen);
    writer.stop()?;
    let log = segments::log_bytes(&rounds.home.data(), LIVE, 0)?;
    rounds.trial.is_replicated((LIVE, 0), 0, &log)?;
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
    fn start(source: &Host, trial: &Trial) -> anyhow::Result<Self> {
        let runtime = Runtime::new()?;
        let target = ClusterConfig::new([trial.host.bootstrap()]);
        let mut config = MirrorConfig::new(ClusterConfig::new([source.bootstrap()]), target);
        config.topics.push(Regex::new(".*")?);
        config.replication_factor = Some(i16::try_from(trial.replicas)?);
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
    home: Home,
    source: Host,
    mirror: Copying,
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
        self.fail(victim, fault, random.millis(0, 6_000))?;
        if let Some(frozen) = self.away.take() {
            self.trial.kafka.freeze(frozen, false)?;
        }
        self.has_kept(acknowledged)?;
        self.settles(&topic, phase)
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
        let all = self.trial.replicas + 1;
        let is_entered = |partition: &MetadataResponsePartition| match phase {
            Phase::Raising => partition.replica_nodes.iter().any(|node| node.0 >= SPARE),
            Phase::Adding => partition.replica_nodes.len() == all && partition.isr_nodes.len() < all,
            Phase::Reduced => partition.isr_nodes.len() < all,
            Phase::Steady => true,
        };
        let observed = match phase {
            Phase::Raising | Phase::Adding => {
                self.source.create_topic(topic, 1, &["retention.ms=-1"])?;
                let client = Client::connect(self.source.address())?;
                client.produce((topic, 0), None, &batch(0, -1, &["a", "b"])?)?;
                topic
            }
            Phase::Reduced => {
                let replicas = self.observe(LIVE)?.into_iter().flat_map(|partition| partition.replica_nodes);
                let place = usize::try_from(random.below(3))? % self.trial.replicas;
                let frozen = usize::try_from(
                    replicas.filter(|node| *node != NODE).nth(place).context("no replica")?.0,
                )?;
                self.trial.kafka.freeze(frozen, true)?;
                self.away = Some(frozen);
                LIVE
            }
            Phase::Steady => LIVE,
        };
        let entered = verbatim_tests::wait_for("phase", Duration::from_secs(20), || {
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
        Ok(match random.below(6) {
            0 | 1 => Victim::Host,
            2 => Victim::Mirror,
            3 | 4 => Victim::Broker(self.active_controller()?),
            _ => {
                let others: Vec<usize> = (1..=3).filter(|id| self.away != Some(*id)).collect();
                let count = u64::try_from(others.len())?;
                Victim::Broker(*others.get(usize::try_from(random.below(count))?).context("no broker")?)
            }
        })
    }

    /// Lets a process fail for some time.
    fn fail(&mut self, victim: Victim, fault: Fault, time: Duration) -> anyhow::Result<()> {
        let trial = &mut self.trial;
        match (victim, fault) {
            (Victim::Host, Fault::Pause) => {
                trial.host.signal(Signal::STOP)?;
                thread::sleep(time);
                trial.host.signal(Signal::CONT)?;
            }
            (Victim::Host, Fault::Kill | Fault::Restart) => {
                let kills = matches!(fault, Fault::Kill);
                trial.host.signal(if kills { Signal::KILL } else { Signal::TERM })?;
                let has_ended = || Ok((!trial.host.is_running()).then_some(()));
                verbatim_tests::wait_for("end of the host", PATIENCE, has_ended)?;
                thread::sleep(time);
                trial.host = trial.home.start()?;
            }
            (Victim::Broker(id), Fault::Pause) => {
                trial.kafka.freeze(id, true)?;
                thread::sleep(time);
                trial.kafka.freeze(id, false)?;
            }
            (Victim::Broker(id), Fault::Kill | Fault::Restart) => {
                if matches!(fault, Fault::Kill) {
                    trial.kafka.kill(id)?
                } else {
                    trial.kafka.stop(id)?
                }
                thread::sleep(time);
                trial.kafka.start_again(id)?;
            }
            (Victim::Mirror, _) => self.mirror = Copying::start(&self.source, trial)?,
        }
        Ok(())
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

    /// Waits until all copies are complete and the mirror continues.
    fn settles(&self, topic: &str, phase: Phase) -> anyhow::Result<()> {
        if matches!(phase, Phase::Raising | Phase::Adding) {
            let log = segments::log_bytes(&self.home.data(), topic, 0)?;
            self.trial.is_replicated((topic, 0), 0, &log)?;
        }
        let before = self.mirror.acknowledged();
        verbatim_tests::wait_for("progress with all replicas", PATIENCE, || {
            let partitions = self.observe(LIVE)?;
            let partition = partitions.first().context("no partition")?;
            let is_complete = partition.leader_id == NODE && partition.isr_nodes.len() > self.trial.replicas;
            Ok((is_complete && self.mirror.acknowledged() > before).then_some(()))
        })
    }

    /// Returns the broker that is the active controller. While the last one is frozen, brokers may not answer.
    fn active_controller(&self) -> anyhow::Result<usize> {
        let topic = TopicData::default()
            .with_topic_name(TopicName(StrBytes::from_static_str("__cluster_metadata")))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let leader = verbatim_tests::wait_for("active controller", PATIENCE, || {
            let answer = self.broker()?.call(&request);
            let partitions =
                answer.into_iter().flat_map(|answer| answer.topics).flat_map(|topic| topic.partitions);
            Ok(partitions
                .map(|partition| partition.leader_id.0)
                .find(|leader| *leader > 0 && usize::try_from(*leader).ok() != self.away))
        })?;
        Ok(usize::try_from(leader)?)
    }
}
