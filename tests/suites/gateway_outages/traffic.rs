//! Idempotent producers of several client families, and a reader of what they have written.

use crate::gateway::wire::{name, produce};
use crate::gateway_differential::client::{Client, To};
use crate::gateway_differential::topics::{LATEST, produced};
use crate::gateway_faults::application::{ACKNOWLEDGED, Application};
use crate::gateway_faults::load::{java, start};
use crate::gateway_faults::site::eventually;
use anyhow::{Context as _, ensure};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use verbatim_protocol::messages::CreateTopicsRequest;
use verbatim_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use verbatim_tests::gateway::Gateway;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::{BesideLog as _, announce, soak, tools};

const PARTITIONS: usize = 3;
const INVALID_RECORD: i16 = 87;

pub(crate) struct Traffic {
    bootstrap: String,
    topic: &'static str,
    producers: Vec<Application>,
    /// The number of values that each producer has got.
    sent: AtomicUsize,
    /// Locked while they get no values.
    pause: Mutex<()>,
}

impl Traffic {
    pub(crate) fn start(bootstrap: &str, topic: &'static str) -> anyhow::Result<Self> {
        let mut producers = vec![
            start("librdkafka", tools::python("fed.py")?, &[bootstrap, topic])?,
            start("franz-go", tools::find("go-fed")?, &[bootstrap, topic])?,
        ];
        producers.extend(soak().then(|| java(bootstrap, topic)).transpose()?);
        Ok(Self {
            bootstrap: bootstrap.to_owned(),
            topic,
            producers,
            sent: AtomicUsize::new(0),
            pause: Mutex::new(()),
        })
    }

    pub(crate) fn feed(&self) -> anyhow::Result<()> {
        let _turn = self.pause.lock().unwrap_or_else(PoisonError::into_inner);
        let number = self.sent.fetch_add(1, Ordering::SeqCst);
        self.producers.iter().try_for_each(|producer| {
            producer
                .send((number % PARTITIONS).try_into()?, &value(producer, number))
                .beside(producer.name, || producer.log())
        })
    }

    /// Waits until no write is in flight. None begins until the result is dropped.
    pub(crate) fn rest(&self) -> anyhow::Result<MutexGuard<'_, ()>> {
        let pause = self.pause.lock().unwrap_or_else(PoisonError::into_inner);
        self.wait_for_results(self.sent.load(Ordering::SeqCst)).map(|()| pause)
    }

    /// Waits until a new consumer reads a value of each producer in each partition that is sent from now on.
    pub(crate) fn wait_for_progress(&self) -> anyhow::Result<()> {
        let next = self.sent.load(Ordering::SeqCst);
        self.wait_for_results(next + PARTITIONS)?;
        let stored = self.read()?;
        let mut due =
            self.producers.iter().flat_map(|one| (next..next + PARTITIONS).map(|number| value(one, number)));
        ensure!(
            due.all(|value| stored.contains(&value)),
            "{}: acknowledged records cannot be read",
            self.topic
        );
        Ok(())
    }

    /// Checks that each value is stored once, and in its order.
    pub(crate) fn check_records(&self) -> anyhow::Result<()> {
        let sent = self.sent.load(Ordering::SeqCst);
        self.wait_for_results(sent)?;
        let stored = self.read()?;
        ensure!(
            stored.len() == sent * self.producers.len(),
            "{}: {} records of {sent} each",
            self.topic,
            stored.len()
        );
        for (producer, partition) in
            self.producers.iter().flat_map(|one| (0..PARTITIONS).map(move |index| (one, index)))
        {
            let expected =
                Vec::from_iter((partition..sent).step_by(PARTITIONS).map(|number| value(producer, number)));
            let found = stored.iter().filter(|value| expected.contains(value));
            ensure!(
                found.eq(&expected),
                "{}-{partition}: the records of {} differ",
                self.topic,
                producer.name
            );
        }
        announce(&format!(
            "{}: {} records are stored once and in order, and no write has failed",
            self.topic,
            stored.len()
        ));
        Ok(())
    }

    fn wait_for_results(&self, count: usize) -> anyhow::Result<()> {
        self.producers.iter().try_for_each(|producer| {
            let results = eventually(&format!("results of {} in {}", producer.name, self.topic), || {
                let results = producer.results()?;
                let has_result = |number| results.iter().any(|(its, _)| *its == value(producer, number));
                ensure!((0..count).all(has_result), "{} of {count}", results.len());
                Ok(results)
            });
            let failure = results
                .beside(producer.name, || producer.log())?
                .into_iter()
                .find(|(_, result)| result != ACKNOWLEDGED);
            ensure!(failure.is_none(), "{}: {failure:?}", self.topic);
            Ok(())
        })
    }

    fn read(&self) -> anyhow::Result<Vec<String>> {
        // Without -E, it ends if the first address of a broker is down. Only an empty fetch shows it the end of a partition.
        let arguments = ["-C", "-E", "-b", &self.bootstrap, "-t", self.topic, "-e", "-Xfetch.wait.max.ms=10"];
        Ok(tools::find("kcat")?.context("no kcat")?.succeed(&arguments)?.lines().map(str::to_owned).collect())
    }
}

/// Creates a topic that needs only one in-sync replica.
pub(crate) fn create(kafka: &Kafka, topic: &str) -> anyhow::Result<()> {
    let config =
        CreatableTopicConfig::default().with_name("min.insync.replicas".into()).with_value(Some("1".into()));
    let new = CreatableTopic::default().with_name(name(topic)).with_num_partitions(PARTITIONS.try_into()?);
    let new = new.with_replication_factor(kafka.addresses().len().try_into()?).with_configs(vec![config]);
    let client = &mut Client::new(*kafka.addresses().first().context("no broker")?, "");
    let response =
        client.call(&To::Any, (7, &CreateTopicsRequest::default().with_topics(vec![new])), |_| 0)?;
    ensure!(response.topics.iter().all(|one| one.error_code == 0), "{response:?}");
    (0..PARTITIONS).try_for_each(|partition| client.offset(topic, partition, LATEST).map(drop))
}

/// Checks that a gateway refuses a value without an id.
pub(crate) fn check_rule(gateway: &Gateway, topic: &str) -> anyhow::Result<()> {
    let request = produce(topic, &["invalid"])?;
    let mut client = Client::new(gateway.address(), "");
    let (code, _) = produced(&client.call(&To::Any, (9, &request), |response| produced(response).0)?);
    ensure!(code == INVALID_RECORD, "an invalid record gets {code} at {}", gateway.address());
    Ok(())
}

fn value(producer: &Application, number: usize) -> String {
    format!(r#"{{"id":"{}-{number}"}}"#, producer.name)
}
