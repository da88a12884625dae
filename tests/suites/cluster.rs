//! A host in a cluster of unmodified brokers: they replicate its copies byte for byte, take over when it fails, and give
//! the leadership back.

mod clients;
mod compaction;
mod excluded;
mod faults;
mod followers;
mod listeners;
mod load;
mod membership;
mod misuse;
mod ordinary;
mod promotion;
mod recovery;
pub(crate) mod refused;
mod retries;
mod returned;
mod second;
mod secured;
mod settings;
mod skipped;
mod spread;
mod strangers;
mod takeover;
mod versions;

use anyhow::{Context, ensure};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use tokio::runtime::Runtime;
use verbatim_client::exact_producer::{Config, ExactProducer};
use verbatim_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::metadata_response::MetadataResponsePartition;
use verbatim_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId, MetadataRequest, TopicName};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::tag::{EpochEntry, RequestTag};
use verbatim_tests::captures::{self, Capture};
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::{Home, Host, free_address};
use verbatim_tests::kafka::maker::Maker;
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::prometheus::Prometheus;
use verbatim_tests::{BesideLog as _, programs, run, segments, tools};

/// The time limit for each step.
const PATIENCE: Duration = Duration::from_secs(120);
/// The error code of NOT_LEADER_OR_FOLLOWER.
const NOT_LEADER: i16 = 6;
/// The node id of the host.
const NODE: i32 = 100;
/// At this level, the controller places new partitions on any broker, also on the host.
const OLD_LEVEL: &str = "release.version=4.2";
/// The newest `metadata.version`. From level 30 on, a host can refuse new partitions.
const NEW_LEVEL: u16 = 33;

#[test]
fn stock_brokers_replicate_copies_and_take_over() -> anyhow::Result<()> {
    // The steps count brokers and replicas, none of which may drop out only because the machine is busy.
    let own =
        [OLD_LEVEL, "default.replication.factor=3", promotion::PATIENT, "replica.lag.time.max.ms=10000"];
    let settings = [LIVELY, &listeners::SETTINGS, &spread::RACKS, &own].concat();
    let Some(kafka) = Kafka::start_with(3, &settings)? else { return Ok(()) };
    refused::check(&kafka)?;
    let internal = free_address()?;
    let listen = ["--listen", &format!("internal://{internal}"), "--metrics-listen", "127.0.0.1:0"];
    let Some(mut trial) = Trial::start(kafka, &listen)? else { return Ok(()) };
    trial.each_listener_has_its_own_addresses(internal)?;
    let steps = [
        Trial::ordinary_topics_stay_on_stock_brokers,
        Trial::ordinary_topics_do_not_wait_for_a_stopped_broker,
        Trial::ordinary_topics_keep_their_data,
        Trial::moves_to_the_host_are_cancelled,
        Trial::every_client_works_through_the_host,
        Trial::copies_of_every_kind_are_replicated,
        Trial::dry_runs_register_no_host,
        Trial::metrics_show_a_stopped_replica,
        Trial::features_are_upgraded,
        Trial::replicas_are_moved,
        Trial::misuse_is_refused_or_reported,
        Trial::replicas_are_spread_over_racks,
        Trial::cordoned_brokers_get_no_replicas,
        Trial::replicas_follow_a_truncation,
        Trial::every_client_reads_a_copy,
        Trial::stock_brokers_take_over,
        Trial::a_second_host_takes_over,
        Trial::a_lost_disk_is_replaced,
    ];
    let done =
        (1..).zip(steps).try_for_each(|(number, step)| step(&mut trial).context(format!("step {number}")));
    done.beside("Kafka", || trial.kafka.log()).beside("the host", || trial.home.log())?;
    // Like a cluster that was restored from a backup, in which all copies seem to have been deleted.
    trial.maker.run("delete __verbatim")?;
    trial.host.stop()?;
    let own = [&format!("--node-id={NODE}"), "--listen=internal://127.0.0.1:0,PLAINTEXT://127.0.0.1:0"];
    refused::is_refused(&trial.kafka, &trial.home, &own, "the cluster lacks their topic __verbatim")
}

/// A cluster with a host, and a client that is connected to the host.
struct Trial {
    captures: Vec<Capture>,
    kafka: Kafka,
    home: Home,
    host: Host,
    maker: Maker,
    /// The number of stock brokers that have each copy.
    replicas: usize,
}

impl Trial {
    /// Starts a host that joins this cluster, with additional arguments. They may name other addresses of the cluster.
    fn start(kafka: Kafka, arguments: &[&str]) -> anyhow::Result<Option<Self>> {
        let home = Home::new()?.arguments(&["--node-id", &NODE.to_string()]).arguments(arguments);
        let home = if arguments.contains(&"--join") {
            home
        } else {
            home.arguments(&["--join", &kafka.bootstrap()])
        };
        let home = home.environment((
            "VERBATIM_LOG",
            "info,verbatim_broker::reconciler=debug,verbatim_broker::topics=debug",
        ));
        let host = home.start()?;
        let Some(maker) = Maker::start(&host.bootstrap(), 1)? else { return Ok(None) };
        Ok(Some(Self { captures: captures::all()?, kafka, home, host, maker, replicas: 3 }))
    }

    fn copies_of_every_kind_are_replicated(&mut self) -> anyhow::Result<()> {
        let mut topics = BTreeMap::new();
        self.captures.iter().for_each(|capture| *topics.entry(capture.partition.topic).or_default() += 1);
        for (topic, partitions) in topics {
            self.host.create_topic(topic, partitions, &[EXACT])?;
        }
        Runtime::new()?.block_on(async {
            let producer = ExactProducer::start(Config::new(self.host.bootstrap()));
            for capture in &self.captures {
                capture.write(&producer).await.with_context(|| format!("{:?}", capture.partition))?;
            }
            anyhow::Ok(())
        })?;
        self.copies_are_identical()
    }

    fn metrics_show_a_stopped_replica(&mut self) -> anyhow::Result<()> {
        let prometheus = Prometheus::watch(&[self.host.metrics_address()?])?;
        for (is_stopped, count) in [(true, self.captures.len()), (false, 0)] {
            self.kafka.freeze(3, is_stopped)?;
            let expected = format!("verbatim_partitions_under_replicated {count}\n");
            verbatim_tests::wait_for(&expected, PATIENCE, || {
                let text = crate::metrics::get(self.host.metrics_address()?, "/metrics")?;
                Ok(text.contains(&expected).then_some(()))
            })?;
            if is_stopped {
                prometheus.fires("PartitionUnderReplicated")?;
            }
        }
        Ok(())
    }

    /// Upgrades the cluster while the host leads partitions.
    fn features_are_upgraded(&mut self) -> anyhow::Result<()> {
        self.maker.run(&format!("upgrade metadata.version {NEW_LEVEL}"))
    }

    /// Moves the only stock replica of a copy like an administrator, which a host must accept although it refuses partitions.
    fn replicas_are_moved(&mut self) -> anyhow::Result<()> {
        let arguments = ["topic", "create", "moved", "--partitions", "1", "--replication-factor", "1"];
        self.host.verbatim(&[&arguments[..], &["--config", EXACT]].concat(), b"")?.success()?;
        let settled = |is_expected: &dyn Fn(&MetadataResponsePartition) -> bool| {
            verbatim_tests::wait_for("replicas", PATIENCE, || {
                let Some(partition) = self.partitions("moved")?.pop() else { return Ok(None) };
                let is_settled = partition.replica_nodes.len() == 2 && partition.isr_nodes.len() == 2;
                Ok((is_settled && is_expected(&partition)).then_some(partition))
            })
        };
        let before = settled(&|_| true)?;
        let new = (1..=3).map(BrokerId).find(|node| !before.replica_nodes.contains(node));
        let replicas = vec![BrokerId(NODE), new.context("no other broker")?];
        reassign(&Client::connect(self.host.address())?, "moved", &replicas)?;
        settled(&|partition| partition.replica_nodes == replicas)?;
        Ok(())
    }

    /// Removes records after they were replicated, as after an unclean election at the source.
    fn replicas_follow_a_truncation(&mut self) -> anyhow::Result<()> {
        self.host.create_topic("cut", 1, &[EXACT, "produce.at.offset.rewind=truncate"])?;
        let kept = batch(0, 1, &["a", "b"])?;
        let before = [kept.clone(), batch(2, 1, &["lost"])?].concat();
        self.write("cut", &order((0, -1), (0, 3), 1), &before)?;
        self.is_replicated(("cut", 0), 0, &before)?;
        let new = batch(2, 3, &["c", "d"])?;
        let truncation = RequestTag { truncate_to: Some(2), ..order((3, 1), (0, 4), 3) };
        let client = Client::connect(self.host.address())?;
        verbatim_tests::wait_for("truncation", PATIENCE, || {
            let response = client.produce(("cut", 0), Some(&truncation), &new)?;
            Ok(response.tag.is_some_and(|tag| tag.end == 2).then_some(()))
        })?;
        self.write("cut", &order((2, 1), (0, 4), 3), &new)?;
        self.is_replicated(("cut", 0), 0, &[kept, new].concat())?;
        // A consumer that has read the lost record is informed instead of skipping a new one.
        let Some(reader) = tools::for_part("the truncated consumer", || tools::find("java-sequence"))? else {
            return Ok(());
        };
        let position = ["cut", "0", "3", "1", "4"];
        let read = reader
            .output(&[&[self.kafka.bootstrap().as_str(), "read_uncommitted"], &position[..]].concat(), b"")?;
        ensure!(!read.status.success() && read.stderr.contains("LogTruncationException"), "{read}");
        Ok(())
    }

    /// Starts the host with an empty disk. It gets its copies back from the stock brokers.
    fn a_lost_disk_is_replaced(&mut self) -> anyhow::Result<()> {
        self.host.signal(Signal::KILL)?;
        verbatim_tests::wait_for(
            "end of the host",
            PATIENCE,
            || Ok((!self.host.is_running()).then_some(())),
        )?;
        fs::remove_dir_all(self.home.data())?;
        self.host = self.home.start()?;
        self.copies_are_identical()
    }

    fn write(&self, topic: &str, tag: &RequestTag, batches: &[u8]) -> anyhow::Result<()> {
        write(self.host.address(), topic, tag, batches)
    }

    /// Waits until all stock brokers are in sync and have the same data and leader epochs as the captured broker.
    fn copies_are_identical(&self) -> anyhow::Result<()> {
        self.captures.iter().try_for_each(|capture| {
            let topic = capture.partition.topic;
            let index = u32::try_from(capture.partition.index)?;
            let start = capture.responses.earliest.offset;
            let log = segments::from_offset(&capture.log, start)?;
            let expected = with_data(log, &capture.epochs)?;
            self.is_replicated((topic, index), start, log)?;
            // Without data, Kafka writes an empty checkpoint.
            let brokers = if expected.is_empty() { 0 } else { 3 };
            for broker in 1..=brokers {
                let folder = segments::folder(&self.kafka.data_of(broker), topic, index)?;
                let found = with_data(log, &segments::leader_epochs(&folder)?)?;
                let same = if capture.partition.is_whole {
                    found == expected
                } else {
                    // Kafka's followers let an epoch begin at its first remaining batch.
                    found.iter().map(|entry| entry.epoch).eq(expected.iter().map(|entry| entry.epoch))
                };
                ensure!(same, "{topic}-{index}, broker {broker}: {found:?}, not {expected:?}");
            }
            Ok(())
        })
    }

    /// Waits until the host leads a partition, all stock brokers are in sync, and each replica has exactly these bytes from the
    /// log start on.
    fn is_replicated(&self, (topic, index): (&str, u32), start: i64, expected: &[u8]) -> anyhow::Result<()> {
        let place = usize::try_from(index)?;
        let mut state = String::new();
        let replicated = verbatim_tests::wait_for("identical replicas", PATIENCE, || {
            let partitions = self.partitions(topic)?;
            // This broker may learn of a new topic later than the host.
            let Some(partition) = partitions.get(place) else { return Ok(None) };
            let brokers =
                (1..=3).zip(1..).filter(|(_, node)| partition.replica_nodes.contains(&BrokerId(*node)));
            let folders = brokers.map(|(broker, _)| self.kafka.data_of(broker)).chain([self.home.data()]);
            let is_same = |data: PathBuf| {
                // The last batch may be incomplete while it is written.
                let log = segments::log_bytes(&data, topic, index).unwrap_or_default();
                segments::from_offset(&log, start).is_ok_and(|log| log == expected)
            };
            let same: Vec<bool> = folders.map(is_same).collect();
            state = format!("{partition:?}, {same:?}");
            let is_led = partition.leader_id == NODE && partition.isr_nodes.len() == self.replicas + 1;
            Ok((is_led && same.iter().all(|same| *same)).then_some(()))
        });
        replicated.with_context(|| format!("{topic}-{index}: {state}"))
    }

    fn stock_broker(&self) -> anyhow::Result<Client> {
        Client::connect(*self.kafka.addresses().first().context("no broker")?)
    }

    /// Returns the partitions of a topic in order, as a stock broker describes them.
    fn partitions(&self, topic: &str) -> anyhow::Result<Vec<MetadataResponsePartition>> {
        partitions(&self.stock_broker()?, topic)
    }
}

fn partitions(broker: &Client, topic: &str) -> anyhow::Result<Vec<MetadataResponsePartition>> {
    let name = TopicName(StrBytes::from_string(topic.to_owned()));
    let wanted = MetadataRequestTopic::default().with_name(Some(name));
    let request =
        MetadataRequest::default().with_topics(Some(vec![wanted])).with_allow_auto_topic_creation(false);
    let topic = broker.call(&request)?.topics.into_iter().next();
    let mut partitions = topic.context("no topic in the response")?.partitions;
    partitions.sort_by_key(|partition| partition.partition_index);
    Ok(partitions)
}

/// Assigns replicas to the first partition of a topic.
pub(crate) fn reassign(broker: &Client, topic: &'static str, replicas: &[BrokerId]) -> anyhow::Result<()> {
    let partition = ReassignablePartition::default().with_replicas(Some(replicas.to_vec()));
    let name = TopicName(StrBytes::from_static_str(topic));
    let topic = ReassignableTopic::default().with_name(name).with_partitions(vec![partition]);
    let request =
        AlterPartitionReassignmentsRequest::default().with_timeout_ms(30_000).with_topics(vec![topic]);
    let response = broker.call(&request)?;
    let mut results = response.responses.iter().flat_map(|topic| &topic.partitions);
    ensure!(response.error_code == 0 && results.all(|one| one.error_code == 0), "{response:?}");
    Ok(())
}

/// Writes like a mirror. Such writes are refused while the cluster's leader epochs are raised.
fn write(host: SocketAddr, topic: &str, tag: &RequestTag, batches: &[u8]) -> anyhow::Result<()> {
    let client = Client::connect(host)?;
    verbatim_tests::wait_for("write", PATIENCE, || {
        let response = client.produce((topic, 0), Some(tag), batches)?;
        ensure!([0, NOT_LEADER].contains(&response.error_code), "{response:?}");
        Ok((response.error_code == 0).then_some(()))
    })
}

/// Returns the entries of the epochs that have batches in this log. The others are not replicated.
fn with_data(log: &[u8], epochs: &[EpochEntry]) -> anyhow::Result<Vec<EpochEntry>> {
    let headers = segments::headers(log)?;
    let has_data = |entry: &&EpochEntry| headers.iter().any(|header| header.leader_epoch == entry.epoch);
    Ok(epochs.iter().filter(has_data).copied().collect())
}

fn verbatim(arguments: &[&str]) -> anyhow::Result<run::Output> {
    run::run(Command::new(programs::verbatim()?).args(arguments), b"")
}
