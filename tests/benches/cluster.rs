//! Measures copies in a cluster of five stock brokers and a host:
//! - how quickly three followers fetch a partition from the host, compared with the same followers and a stock broker as the leader, and the
//!   processor time that the leader needs for this;
//! - the time without a leader for a copy with 1,000 partitions after the host was killed.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use std::time::{Duration, Instant};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use verbatim_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::metadata_response::MetadataResponsePartition;
use verbatim_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest, MetadataRequest, TopicName,
};
use verbatim_protocol::protocol::StrBytes;
use verbatim_tests::bench;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::Kafka;

/// The number of partitions of the largest copy.
const MANY: u32 = 1_000;
/// The number of partitions that followers fetch.
const PARTITIONS: i32 = 4;
/// The number of batches in each of them.
const BATCHES: u32 = 64;
/// The records of a batch and their size.
const RECORDS: (usize, usize) = (32, 32_000);
/// The node ids of the host and of the stock broker with which it is compared.
const LEADERS: [i32; 2] = [100, 5];
const PATIENCE: Duration = Duration::from_secs(600);

fn main() -> anyhow::Result<()> {
    bench::optimize_java("512m")?;
    let Some(kafka) = Kafka::start_with(5, &["log.retention.ms=-1"])? else { return Ok(()) };
    let home = Home::new()?.arguments(&["--join", &kafka.bootstrap(), "--node-id", "100"]);
    let host = home.start()?;
    let broker = Client::connect(*kafka.addresses().first().context("no broker")?)?;
    replicate(&kafka, &host, &broker)?;

    let partitions = MANY.to_string();
    let arguments = ["--replication-factor", "3", "--config", EXACT];
    host.verbatim(
        &[&["topic", "create", "many", "--partitions", &partitions], &arguments[..]].concat(),
        b"",
    )?
    .success()?;
    wait_until(&broker, "many", |partition| partition.isr_nodes.len() == 4)?;

    let began = Instant::now();
    host.signal(Signal::KILL)?;
    wait_until(&broker, "many", |partition| {
        partition.leader_id.0 > 0 && partition.leader_id.0 != LEADERS[0]
    })?;
    println!("{MANY} partitions: led by other brokers {:.1?} after the host was killed", began.elapsed());
    Ok(())
}

/// Lets the same three followers fetch the same data from the host and from a stock broker.
fn replicate(kafka: &Kafka, host: &Host, broker: &Client) -> anyhow::Result<()> {
    host.create_topic("copy", u32::try_from(PARTITIONS)?, &[EXACT])?;
    wait_until(broker, "copy", |partition| partition.isr_nodes.len() == 2)?;
    let second = |index: i32| index.saturating_add(1);
    let assignments = (0..PARTITIONS).map(|index| {
        let brokers = vec![BrokerId(LEADERS[1]), BrokerId(second(index))];
        CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(brokers)
    });
    let topic = CreatableTopic::default()
        .with_name(name("stock"))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignments.collect());
    broker.call(&CreateTopicsRequest::default().with_timeout_ms(30_000).with_topics(vec![topic]))?;
    wait_until(broker, "stock", |partition| partition.isr_nodes.len() == 2)?;
    let stock = Client::connect(*kafka.addresses().last().context("no broker")?)?;
    fill(&Client::connect(host.address())?, &stock)?;

    let processes = [host.process(), kafka.process(5)?];
    let batch = u32::try_from(RECORDS.0.saturating_mul(RECORDS.1))?;
    let megabytes = f64::from(BATCHES) * f64::from(PARTITIONS) * f64::from(batch) * 3.0 / 1e6;
    for ((topic, leader), process) in ["copy", "stock"].into_iter().zip(LEADERS).zip(processes) {
        let began = Instant::now();
        let cpu = verbatim_tests::run::cpu_seconds(process)?;
        let partition = |index: i32| {
            let followers = (1..=4).filter(|node| *node != second(index));
            let replicas = std::iter::once(leader).chain(followers).map(BrokerId).collect();
            ReassignablePartition::default().with_partition_index(index).with_replicas(Some(replicas))
        };
        let moved = ReassignableTopic::default()
            .with_name(name(topic))
            .with_partitions((0..PARTITIONS).map(partition).collect());
        let request =
            AlterPartitionReassignmentsRequest::default().with_timeout_ms(30_000).with_topics(vec![moved]);
        let client = if leader == LEADERS[0] {
            Client::connect(host.address())?
        } else {
            Client::connect(*kafka.addresses().first().context("no broker")?)?
        };
        let response = client.call(&request)?;
        ensure!(response.error_code == 0, "{response:?}");
        wait_until(broker, topic, |partition| {
            partition.replica_nodes.len() == 4 && partition.isr_nodes.len() == 4
        })?;
        let seconds = began.elapsed().as_secs_f64();
        let cpu = verbatim_tests::run::cpu_seconds(process)? - cpu;
        println!(
            "three followers fetched {megabytes:.0} MB from `{topic}`: {:.0} MB/s, {cpu:.2} s of the leader's processor time",
            megabytes / seconds
        );
    }
    Ok(())
}

/// Writes the same records to the copy and to the ordinary topic.
fn fill(host: &Client, stock: &Client) -> anyhow::Result<()> {
    let value = "x".repeat(RECORDS.1);
    let values = vec![value.as_str(); RECORDS.0];
    let per_batch = i64::try_from(RECORDS.0)?;
    for index in 0..PARTITIONS {
        for number in 0..i64::from(BATCHES) {
            let base = number.saturating_mul(per_batch);
            let before = if number == 0 { -1 } else { 1 };
            let records = batch(base, 1, &values)?;
            let tag = order((base, before), (0, base.saturating_add(per_batch)), 1);
            let ordinary = batch(0, -1, &values)?;
            for (client, topic, tag, records) in
                [(host, "copy", Some(&tag), &records), (stock, "stock", None, &ordinary)]
            {
                // A leader may learn later than others that it leads.
                verbatim_tests::wait_for("write", PATIENCE, || {
                    let response = client.produce((topic, index), tag, records)?;
                    let is_leader = response.error_code != ErrorCode::NotLeaderOrFollower.number();
                    ensure!(response.error_code == 0 || !is_leader, "{topic}: {response:?}");
                    Ok(is_leader.then_some(()))
                })?;
            }
        }
    }
    Ok(())
}

/// Waits until this is true for all partitions of a topic.
fn wait_until(
    broker: &Client,
    topic: &str,
    is_true: impl Fn(&MetadataResponsePartition) -> bool,
) -> anyhow::Result<()> {
    verbatim_tests::wait_for("such partitions", PATIENCE, || {
        let partitions = partitions(broker, topic)?;
        Ok((!partitions.is_empty() && partitions.iter().all(&is_true)).then_some(()))
    })
}

fn partitions(broker: &Client, topic: &str) -> anyhow::Result<Vec<MetadataResponsePartition>> {
    let wanted = MetadataRequestTopic::default().with_name(Some(name(topic)));
    let request =
        MetadataRequest::default().with_topics(Some(vec![wanted])).with_allow_auto_topic_creation(false);
    Ok(broker.call(&request)?.topics.into_iter().flat_map(|topic| topic.partitions).collect())
}

fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}
