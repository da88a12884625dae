//! Measures a migration of 2,000 partitions into a cluster of three stock brokers, each figure beside its reference:
//! - the time until all copies are created and in sync, beside the time until as many new ordinary partitions accept writes;
//! - the processor time of the idle host with a mirror, beside that of a stock broker;
//! - the time from the start of `verbatim promote` until the last partition accepts writes, beside the same for new leaders of the
//!   promoted partitions.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Stdio};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};
use verbatim_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::messages::metadata_response::MetadataResponsePartition;
use verbatim_protocol::messages::{
    AlterPartitionReassignmentsRequest, CreateTopicsRequest, ElectLeadersRequest, MetadataRequest, TopicName,
};
use verbatim_tests::client::{Client, Write};
use verbatim_tests::exact::batch;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::Kafka;
use verbatim_tests::run::cpu_seconds;
use verbatim_tests::{bench, programs};

const TOPICS: usize = 100;
const PARTITIONS: i32 = 20;
const ALL: usize = TOPICS * PARTITIONS.unsigned_abs() as usize;
/// The leader epoch from which the promotion of a new copy needs no raise.
const PREPARED: i32 = 350;
/// The time for which idle processes are observed.
const IDLE: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(250);
const PATIENCE: Duration = Duration::from_secs(600);

/// Partitions by topic and number.
type Partitions = BTreeMap<(String, i32), MetadataResponsePartition>;

fn main() -> anyhow::Result<()> {
    bench::optimize_java("1g")?;
    let settings = ["log.retention.ms=-1", "default.replication.factor=3", "broker.session.timeout.ms=60000"];
    let Some(kafka) = Kafka::start_with(3, &settings)? else { return Ok(()) };
    let old = Home::new()?;
    let home = Home::new()?.arguments(&["--join", &kafka.bootstrap(), "--node-id", "100"]);
    let source = old.start()?;
    let host = home.start()?;
    let brokers = kafka.addresses().into_iter().map(Client::connect).collect::<anyhow::Result<Vec<_>>>()?;
    fill(&Client::connect(source.address())?)?;

    let began = Instant::now();
    let mut mirror = Command::new(programs::verbatim()?);
    mirror.args([
        "mirror",
        "--topics",
        "copy-.*",
        "--source",
        &source.bootstrap(),
        "--target",
        &host.bootstrap(),
    ]);
    let mut mirror = mirror.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let measured = observe(&kafka, &host, &brokers, began);
    mirror.kill()?;
    mirror.wait()?;
    let in_sync = measured?;

    let began = Instant::now();
    let (total, writable) = thread::scope(|scope| {
        let command =
            || host.verbatim(&["promote", "copy-.*", "--force"], b"")?.success().map(|_| began.elapsed());
        let promotion = scope.spawn(command);
        let writable = until_writable(&brokers, "copy-", |_, _| true, began);
        anyhow::Ok((promotion.join().ok().context("the promotion has panicked")??, writable?))
    })?;
    sleep(IDLE);
    let elected = elect_others(&brokers)?;
    compare(
        "promotion, until the last partition is writable",
        writable,
        "new leaders of ordinary partitions",
        elected,
    );
    println!("promotion, until the command ends: {total:.1?}");
    sleep(IDLE);
    compare(
        "created and in sync",
        in_sync,
        "ordinary partitions until they are writable",
        create_ordinary(&brokers)?,
    );
    Ok(())
}

fn compare(what: &str, time: Duration, reference: &str, other: Duration) {
    println!("{what}: {time:.1?}; {reference}: {other:.1?}; ratio {:.1}", time.div_duration_f64(other));
}

/// Creates the topics of the source, with ten records in each partition.
fn fill(source: &Client) -> anyhow::Result<()> {
    let records = batch(0, -1, &["a value"; 10])?;
    for topic in (0..TOPICS).map(|number| format!("copy-{number}")) {
        source.create_topic(&topic, PARTITIONS, &[("retention.ms", "-1")])?;
        let write = |index| Write { partition: (&topic, index), tag: None, batches: &records };
        let responses = source.produce_together(&(0..PARTITIONS).map(write).collect::<Vec<_>>())?;
        ensure!(responses.iter().all(|response| response.error_code == 0), "{responses:?}");
    }
    Ok(())
}

/// Observes a new mirror until it is idle. Returns the time after which all copies had their records and replicas.
fn observe(kafka: &Kafka, host: &Host, brokers: &[Client], began: Instant) -> anyhow::Result<Duration> {
    let client = Client::connect(host.address())?;
    let mut complete = BTreeSet::new();
    wait_for_all(brokers, |partition| partition.isr_nodes.len() == 4)?;
    while complete.len() < ALL {
        ensure!(began.elapsed() < PATIENCE, "only {} partitions are copied", complete.len());
        for (topic, index) in partitions(brokers, "copy-")?.into_keys() {
            let place = (topic.clone(), index);
            if !complete.contains(&place) && client.latest((&topic, index)).is_ok_and(|(end, _)| end == 10) {
                complete.insert(place);
            }
        }
    }
    let in_sync = began.elapsed();
    wait_for_all(brokers, |partition| partition.leader_epoch >= PREPARED)?;
    println!("in sync after {in_sync:.1?}, prepared for a promotion after {:.1?}", began.elapsed());
    sleep(IDLE);
    let processes = [host.process(), kafka.process(2)?];
    let [host_before, broker_before] = processes.map(cpu_seconds);
    sleep(IDLE);
    let [host_after, broker_after] = processes.map(cpu_seconds);
    let percent = |seconds: f64| seconds * 100.0 / IDLE.as_secs_f64();
    let own = percent(host_after? - host_before?);
    let stock = percent(broker_after? - broker_before?);
    println!(
        "idle host with a mirror: {own:.1} % of a core; stock broker: {stock:.1} %; ratio {:.1}",
        own / stock
    );
    Ok(in_sync)
}

/// Returns the partitions of the topics whose names begin with `prefix`.
fn partitions(brokers: &[Client], prefix: &str) -> anyhow::Result<Partitions> {
    let response =
        brokers.first().context("no broker")?.call(&MetadataRequest::default().with_topics(None))?;
    let mut found = Partitions::new();
    for topic in response.topics {
        let Some(name) = topic.name.filter(|name| name.starts_with(prefix)) else { continue };
        found.extend(topic.partitions.into_iter().map(|one| ((name.to_string(), one.partition_index), one)));
    }
    Ok(found)
}

fn wait_for_all(
    brokers: &[Client],
    is_expected: fn(&MetadataResponsePartition) -> bool,
) -> anyhow::Result<()> {
    verbatim_tests::wait_for("such copies", PATIENCE, || {
        sleep(PAUSE);
        Ok((partitions(brokers, "copy-")?.values().filter(|one| is_expected(one)).count() == ALL)
            .then_some(()))
    })
}

/// Writes to each partition as soon as a stock broker leads it and `is_due` agrees. Returns the time until the last one has accepted.
fn until_writable(
    brokers: &[Client],
    prefix: &str,
    is_due: impl Fn(&(String, i32), i32) -> bool,
    began: Instant,
) -> anyhow::Result<Duration> {
    let record = batch(0, -1, &["an ordinary value"])?;
    let mut written = BTreeSet::new();
    while written.len() < ALL {
        ensure!(began.elapsed() < PATIENCE, "only {} partitions accept writes", written.len());
        sleep(PAUSE);
        let partitions = partitions(brokers, prefix)?;
        for (node, broker) in (1..).zip(brokers) {
            let led = partitions.iter().filter(|(place, one)| one.leader_id == node && is_due(place, node));
            let due: Vec<_> = led.map(|(place, _)| place).filter(|place| !written.contains(*place)).collect();
            let writes: Vec<_> = due
                .iter()
                .map(|(topic, index)| Write { partition: (topic, *index), tag: None, batches: &record })
                .collect();
            let responses = if writes.is_empty() { Vec::new() } else { broker.produce_together(&writes)? };
            let accepted = due.into_iter().zip(responses).filter(|(_, response)| response.error_code == 0);
            written.extend(accepted.map(|(place, _)| place.clone()));
        }
    }
    Ok(began.elapsed())
}

/// Lets the second replica of each promoted partition lead it.
fn elect_others(brokers: &[Client]) -> anyhow::Result<Duration> {
    let before = partitions(brokers, "copy-")?;
    let broker = brokers.first().context("no broker")?;
    let rotated = |((topic, index), one): (&(String, i32), &MetadataResponsePartition)| {
        let mut replicas = one.replica_nodes.clone();
        replicas.sort_by_key(|node| *node == one.leader_id);
        let partition =
            ReassignablePartition::default().with_partition_index(*index).with_replicas(Some(replicas));
        ReassignableTopic::default()
            .with_name(TopicName(topic.clone().into()))
            .with_partitions(vec![partition])
    };
    let topics = before.iter().map(rotated).collect();
    broker
        .call(&AlterPartitionReassignmentsRequest::default().with_timeout_ms(60_000).with_topics(topics))?;
    sleep(IDLE);
    let began = Instant::now();
    let is_new = |place: &(String, i32), node| before.get(place).is_some_and(|one| one.leader_id != node);
    // The controller elects at most 1,000 leaders for a request that names no partitions.
    for _ in 0..ALL.div_ceil(1_000) {
        broker.call(&ElectLeadersRequest::default().with_timeout_ms(60_000).with_topic_partitions(None))?;
    }
    until_writable(brokers, "copy-", is_new, began)
}

fn create_ordinary(brokers: &[Client]) -> anyhow::Result<Duration> {
    let topic = |number| {
        let topic = CreatableTopic::default().with_name(TopicName(format!("ordinary-{number}").into()));
        topic.with_num_partitions(PARTITIONS).with_replication_factor(3)
    };
    let request =
        CreateTopicsRequest::default().with_timeout_ms(60_000).with_topics((0..TOPICS).map(topic).collect());
    let began = Instant::now();
    brokers.first().context("no broker")?.call(&request)?;
    until_writable(brokers, "ordinary-", |_, _| true, began)
}
