//! The cluster and the gateway that the parts share.

use super::wire::{Wire, name};
use crate::rules::Folder;
use anyhow::{Context, ensure};
use std::net::SocketAddr;
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use verbatim_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use verbatim_protocol::messages::{CreateTopicsRequest, MetadataRequest};
use verbatim_tests::client::Client;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::run::{self, Output};
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::wait_for;

pub(super) const PATIENCE: Duration = Duration::from_secs(180);
pub(super) const INVALID_RECORD: i16 = 87;
/// Lets groups form quickly, and keeps records with old timestamps.
pub(super) const SETTINGS: &[&str] = &[
    "log.retention.ms=-1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.min.session.timeout.ms=1000",
    "group.consumer.min.heartbeat.interval.ms=500",
    "group.consumer.heartbeat.interval.ms=500",
    "group.share.min.heartbeat.interval.ms=500",
    "group.share.heartbeat.interval.ms=500",
];

pub(super) struct Scene {
    pub(super) gateway: Gateway,
    pub(super) kafka: Kafka,
    pub(super) folder: Folder,
    pub(super) kcat: Tool,
    /// Lets one `module` command run at a time.
    commands: Mutex<()>,
}

impl Scene {
    pub(super) fn start() -> anyhow::Result<Option<Self>> {
        let Some(kcat) = tools::find("kcat")? else { return Ok(None) };
        let racks = ["1:broker.rack=first", "2:broker.rack=second", "3:broker.rack=third"];
        let settings = [STEADY, SETTINGS, &racks, &["advertised.listeners=PLAINTEXT://{address}"]].concat();
        let Some(kafka) = Kafka::start_with(3, &settings)? else { return Ok(None) };
        let gateway = Gateway::start(&kafka.bootstrap(), &[])?;
        Ok(Some(Self { gateway, kafka, folder: Folder::new()?, kcat, commands: Mutex::new(()) }))
    }

    /// Returns the real address of a broker.
    pub(super) fn broker(&self, id: i32) -> anyhow::Result<SocketAddr> {
        self.kafka.listener(id.try_into()?, "PLAINTEXT")
    }

    /// Connects to the first broker through the gateway.
    pub(super) fn client(&self) -> anyhow::Result<Client> {
        Client::connect(self.gateway.broker(1)?)
    }

    /// Creates a topic with a partition for each of these leaders, and waits until all brokers know it.
    pub(super) fn create(&self, topic: &str, leaders: &[i32]) -> anyhow::Result<()> {
        let assignments = (0..).zip(leaders).map(|(index, leader)| {
            let replicas = [*leader, leader % 3 + 1].map(Into::into).to_vec();
            CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(replicas)
        });
        let new = CreatableTopic::default().with_name(name(topic)).with_assignments(assignments.collect());
        let topics = vec![new.with_num_partitions(-1).with_replication_factor(-1)];
        let created = self.client()?.call(&CreateTopicsRequest::default().with_topics(topics))?;
        ensure!(created.topics.iter().map(|topic| topic.error_code).eq([0]), "{created:?}");
        for (index, leader) in (0..).zip(leaders) {
            let client = Client::connect(self.broker(*leader)?)?;
            wait_for("leader", PATIENCE, || Ok(client.latest((topic, index)).ok()))?;
        }
        (1..=3).try_for_each(|broker| self.topic_id(broker, topic).map(drop))
    }

    /// Returns the id of a topic as soon as this broker knows it.
    pub(super) fn topic_id(&self, broker: i32, topic: &str) -> anyhow::Result<uuid::Uuid> {
        let mut wire = Wire::connect(self.broker(broker)?)?;
        wait_for("metadata of the topic", PATIENCE, || {
            let all = wire.call(12, &MetadataRequest::default().with_topics(None))?.topics;
            Ok(all.iter().find(|one| one.name == Some(name(topic))).map(|one| one.topic_id))
        })
    }

    /// Runs `verbatim module` with the words of this line at a gateway.
    pub(super) fn module_at(&self, gateway: &Gateway, line: &str) -> anyhow::Result<Output> {
        let _alone = self.commands.lock().unwrap_or_else(PoisonError::into_inner);
        self.folder.module(&words(&format!("{line} --gateway {}", gateway.address().port())))
    }

    pub(super) fn module(&self, line: &str) -> anyhow::Result<Output> {
        self.module_at(&self.gateway, line)
    }

    /// Deploys the rule `suffix` under the name of a topic, to whose values it then appends `!`.
    pub(super) fn deploy_suffix(&self, topic: &str) -> anyhow::Result<Output> {
        self.module(&format!("deploy suffix.wasm --name {topic} --topics {topic} --config suffix.suffix=!"))
    }

    /// Runs one of Kafka's tools through the gateway.
    pub(super) fn tool(&self, class: &str, line: &str) -> anyhow::Result<Output> {
        let line = format!("--bootstrap-server {} {line}", self.gateway.bootstrap());
        tools::of_kafka(class)?.context("no Kafka")?.output(&words(&line), b"")
    }

    /// Checks the committed values of a partition, without the gateway.
    pub(super) fn has(&self, (topic, index): (&str, i32), expected: &[&str]) -> anyhow::Result<()> {
        let cluster = self.kafka.bootstrap();
        let mut stored = String::new();
        let line =
            format!("-b {cluster} -Ceq -t {topic} -p {index} -X check.crcs=true -X fetch.wait.max.ms=20");
        // The markers of a transaction follow its end.
        let read = wait_for("expected number of records", PATIENCE, || {
            stored = self.kcat.succeed(&words(&line))?;
            Ok((stored.lines().count() >= expected.len()).then_some(()))
        });
        let stored = Vec::from_iter(stored.lines());
        ensure!(stored == expected, "{topic}-{index} has {stored:?} instead of {expected:?}: {read:?}");
        read
    }
}

/// Lets Java's idempotent producer send each line in its own batch, without waiting for earlier ones.
pub(super) fn produce_lines(gateway: &Gateway, topic: &str, lines: &str) -> anyhow::Result<Output> {
    // It reports errors only while its process ends, so it cannot share one.
    let mut command = Command::new(tools::find("kafka-console-producer")?.context("no Kafka")?.program());
    command.args(["--bootstrap-server", &gateway.bootstrap(), "--topic", topic]);
    command.args(words("--batch-size 1 --message-send-max-retries 1000 --request-timeout-ms 60000"));
    command.args(words("--command-property enable.idempotence=true --reader-property parse.key=true"));
    // Two short records would fit into the smallest batch.
    let lines = String::from_iter(lines.lines().map(|line| format!("{:k<50}\t{line}\n", "")));
    run::run(&mut command, lines.as_bytes())
}

pub(super) fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Checks that a command succeeds and prints this text.
pub(super) fn shows(output: anyhow::Result<Output>, expected: &str) -> anyhow::Result<()> {
    crate::inventory::check(output?, 0, &[expected]).map(drop)
}
