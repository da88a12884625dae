//! Ordinary topics of the cluster and their producers, which hosts must not disturb.

use super::{PATIENCE, partitions};
use anyhow::{Context, ensure};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use verbatim_protocol::messages::{BrokerId, CreateTopicsRequest, TopicName};
use verbatim_protocol::protocol::StrBytes;
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::responses::leader;
use verbatim_tests::wait_for;

/// The number of partitions and of replicas of each topic.
const PARTITIONS: i32 = 4;
const REPLICAS: usize = 3;

/// Creates a topic whose replicas the controller selects.
pub(super) fn create(brokers: &[SocketAddr], topic: &str) -> anyhow::Result<()> {
    let created = CreatableTopic::default().with_num_partitions(PARTITIONS);
    let created = created.with_replication_factor(i16::try_from(REPLICAS)?);
    wait_for("new ordinary topic", PATIENCE, || {
        let code = Client::connect(*brokers.last().context("no broker")?)
            .and_then(|broker| request(&broker, topic, created.clone()));
        Ok(code.is_ok_and(|code| [0, ErrorCode::TopicAlreadyExists.number()].contains(&code)).then_some(()))
    })
}

/// Requests a topic with one partition on these brokers, and returns the error code.
pub(super) fn create_on(broker: &Client, topic: &str, replicas: &[i32]) -> anyhow::Result<i16> {
    let replicas = replicas.iter().copied().map(BrokerId).collect();
    let created = CreatableTopic::default().with_num_partitions(-1).with_replication_factor(-1);
    request(
        broker,
        topic,
        created.with_assignments(vec![CreatableReplicaAssignment::default().with_broker_ids(replicas)]),
    )
}

fn request(broker: &Client, name: &str, topic: CreatableTopic) -> anyhow::Result<i16> {
    let topic = topic.with_name(TopicName(StrBytes::from_string(name.to_owned())));
    let response =
        broker.call(&CreateTopicsRequest::default().with_timeout_ms(30_000).with_topics(vec![topic]))?;
    Ok(response.topics.first().context("no topic in the response")?.error_code)
}

/// Writes one record with acks=all, and returns its offset.
fn write(brokers: &[SocketAddr], place: (&str, i32)) -> anyhow::Result<i64> {
    let response =
        Client::connect(leader(brokers, place)?.0)?.produce(place, None, &batch(0, -1, &["a value"])?)?;
    ensure!(response.error_code == 0, "{response:?}");
    Ok(response.base_offset)
}

/// Waits until a partition accepts a write.
pub(super) fn is_writable(brokers: &[SocketAddr], place: (&str, i32)) -> anyhow::Result<()> {
    wait_for(&format!("write to {place:?}"), PATIENCE, || Ok(write(brokers, place).ok().map(drop)))
}

/// Waits until each partition of a topic accepts writes, and has all its replicas in sync on stock brokers.
pub(super) fn is_healthy(brokers: &[SocketAddr], topic: &str) -> anyhow::Result<()> {
    (0..PARTITIONS).try_for_each(|index| is_writable(brokers, (topic, index)))?;
    let broker = Client::connect(*brokers.first().context("no broker")?)?;
    let mut found = Vec::new();
    let is_stock = |nodes: &[BrokerId]| nodes.len() == REPLICAS && nodes.iter().all(|node| node.0 < 100);
    let healthy = wait_for("stock replicas", PATIENCE, || {
        found = partitions(&broker, topic)?;
        Ok(found.iter().all(|one| is_stock(&one.replica_nodes) && is_stock(&one.isr_nodes)).then_some(()))
    });
    healthy.with_context(|| format!("{topic}: {found:?}"))
}

/// A thread that writes to a topic all the time.
pub(super) struct Producer {
    /// The offset of the last acknowledged record.
    last: Arc<AtomicI64>,
    thread: JoinHandle<anyhow::Result<()>>,
}

impl Producer {
    pub(super) fn start(brokers: Vec<SocketAddr>, topic: &'static str) -> anyhow::Result<Self> {
        create(&brokers, topic)?;
        let last = Arc::new(AtomicI64::new(-1));
        let shared = Arc::downgrade(&last);
        Ok(Self { last, thread: thread::spawn(move || produce(&brokers, topic, &shared)) })
    }

    /// Waits until another write is acknowledged.
    pub(super) fn continues(&self) -> anyhow::Result<()> {
        let before = self.last.load(Ordering::Relaxed);
        wait_for("write of the unrelated producer", PATIENCE, || {
            ensure!(!self.thread.is_finished(), "the unrelated producer has lost a record");
            Ok((self.last.load(Ordering::Relaxed) > before).then_some(()))
        })
    }

    pub(super) fn stop(self) -> anyhow::Result<()> {
        drop(self.last);
        self.thread.join().ok().context("the unrelated producer has panicked")?
    }
}

/// Writes until the producer is stopped. Fails if an acknowledged offset is assigned again.
fn produce(brokers: &[SocketAddr], topic: &str, last: &Weak<AtomicI64>) -> anyhow::Result<()> {
    while let Some(last) = last.upgrade() {
        if let Ok(offset) = write(brokers, (topic, 0)) {
            ensure!(last.swap(offset, Ordering::Relaxed) < offset, "offset {offset} was assigned twice");
        }
        drop(last);
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}
