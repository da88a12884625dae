//! The plan judges clients that send single requests, and these learn the versions of an older cluster at their switch.

use super::raw::{self, Producer};
use crate::gateway::wire::{Wire, codes, fetch, greeting, name, produce};
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::process::Command;
use verbatim_protocol::ApiKey;
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use verbatim_protocol::messages::{
    FindCoordinatorRequest, ListOffsetsRequest, MetadataRequest, OffsetCommitRequest, ProduceRequest,
};
use verbatim_tests::client::Client;
use verbatim_tests::gateway::{Gateway, Timings};
use verbatim_tests::kafka::Kafka;
use verbatim_tests::migration::{Migrating, PATIENCE};
use verbatim_tests::{BesideLog as _, programs, wait_for};

const OLDER: [&str; 6] = [
    "version=3.7.2",
    "offset.metadata.max.bytes=1024",
    "auto.create.topics.enable=false",
    "cluster.id=dGhlLW5ldy1jbHVzdGVyIQ",
    "group.max.session.timeout.ms=60000",
    "broker.session.timeout.ms=60000",
];
const JAVA: (&str, &str) = ("apache-kafka-java", "4.4.0");
const LIBRDKAFKA: (&str, &str) = ("librdkafka", "2.16.0");
const SARAMA: (&str, &str) = ("sarama", "v1.38.1");
/// A version of ListOffsets that only the source has, and the highest one of the target.
const LATEST: i16 = 10;
const EARLIER: i16 = 8;
const CONSUMER_GROUP_HEARTBEAT: i16 = 68;

struct Scene {
    gateway: Gateway,
    source: Kafka,
    target: Kafka,
}

#[test]
fn applications_are_judged_and_learn_other_versions_only_when_they_move() -> anyhow::Result<()> {
    let (Some(source), Some(target)) = (Kafka::start()?, Kafka::start_with(1, &OLDER)?) else {
        return Ok(());
    };
    let admin = Client::connect(source.bootstrap().parse()?)?;
    ["orders", "logs"].iter().try_for_each(|topic| admin.create_topic(topic, 1, &[]))?;
    let gateway = Gateway::start_between(Timings::Short, &source.bootstrap(), &target.bootstrap())?;
    let scene = Scene { gateway, source, target };
    scene.run().beside("the gateway", || scene.gateway.log())
}

impl Scene {
    fn run(&self) -> anyhow::Result<()> {
        let shop = &mut self.connect("shop", JAVA)?;
        ensure!(highest(shop, ApiKey::ListOffsets.number())? >= Some(LATEST));
        ensure!(highest(shop, CONSUMER_GROUP_HEARTBEAT)? == Some(1));
        let old = self.connect("old", JAVA)?.call(3, &greeting("kgo", "v1.18.0"))?.api_keys;
        ensure!(
            old.iter().any(|api| api.api_key == ApiKey::ListOffsets.number() && api.max_version == EARLIER)
        );
        work(shop, "orders")?;
        shop.call(LATEST, &ListOffsetsRequest::default())?;
        let logger = &mut self.connect("logger", JAVA)?;
        work(logger, "logs")?;
        ensure!(codes(&logger.call(12, &produce("logs", &[&"x".repeat(20_000)])?)?) == [(0, 0)]);
        self.wait_for_verdicts(&[("logger", "works"), ("shop", "works")])?;
        let plan = self.plan("--strict", 0)?;
        ensure!(
            plan.pointer("/live/applications/1/libraries/0") == Some(&"apache-kafka-java 4.4.0".into()),
            "{plan}"
        );
        let plan = self.plan("--target-config max.message.bytes=10000", 0)?;
        fails(&plan, "logger", "max.message.bytes=10000")?;

        self.a_late_application_stops_a_strict_cut_over()?;
        self.jobs_that_have_ended_are_judged()?;

        self.migrate("--yes --wave shop")?.end(0)?;
        // Neither a write nor a request for metadata ends a connection, and the other application keeps its versions.
        work(shop, "orders")?;
        work(logger, "logs")?;
        logger.call(LATEST, &ListOffsetsRequest::default())?;
        self.migrate("--yes")?.end(0)?;
        work(logger, "logs")?;
        // librdkafka would repeat this request in the same version, so its connection stays open.
        let end = ListOffsetsPartition::default().with_timestamp(-1);
        let topic = ListOffsetsTopic::default().with_name(name("logs")).with_partitions(vec![end]);
        let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
        let listed = self.connect("logger", LIBRDKAFKA)?.call(LATEST, &request)?.topics;
        ensure!(
            listed.iter().flat_map(|topic| &topic.partitions).map(|one| one.offset).eq([4]),
            "{listed:?}"
        );
        logger.send(LATEST, &ListOffsetsRequest::default())?;
        ensure!(logger.ends());
        let logger = &mut self.connect("logger", JAVA)?;
        ensure!(highest(logger, ApiKey::ListOffsets.number())? == Some(EARLIER));
        logger.call(EARLIER, &ListOffsetsRequest::default())?;
        let stored = Wire::connect(self.target.bootstrap().parse()?)?.call(12, &fetch("logs"))?;
        let partitions = stored.responses.iter().flat_map(|topic| &topic.partitions);
        ensure!(partitions.map(|one| one.high_watermark).eq([4]));
        Ok(())
    }

    fn a_late_application_stops_a_strict_cut_over(&self) -> anyhow::Result<()> {
        let mut migrating = self.migrate("--strict")?;
        migrating.reaches("waiting")?;
        let mut late = self.connect("late", SARAMA)?;
        late.call(LATEST, &ListOffsetsRequest::default())?;
        self.wait_for_verdicts(&[("late", "will-fail")])?;
        migrating.until("a question that names it", |status| {
            status
                .get("dangers")
                .is_some_and(|all| all.to_string().contains("the application late will fail"))
        })?;
        migrating.confirm()?;
        migrating.end(1)?.says(&["the application late will fail", "version 10 of ListOffsets"])?;
        fails(&self.plan("", 0)?, "late", "the target has versions 0 to 8")?;
        self.plan("--strict", 1)?;
        // Once it is upgraded, only its former self remains in doubt.
        drop(late);
        let mut late = self.connect("late", ("sarama", "v1.46.0"))?;
        late.call(LATEST, &ListOffsetsRequest::default())?;
        self.wait_for_verdicts(&[("late", "unknown")])?;
        self.plan("--strict", 0).map(drop)
    }

    fn jobs_that_have_ended_are_judged(&self) -> anyhow::Result<()> {
        let nightly = &mut self.connect("nightly", JAVA)?;
        let lookup = FindCoordinatorRequest::default().with_key("nightly".into());
        wait_for("coordinator", PATIENCE, || Ok((nightly.call(3, &lookup)?.error_code == 0).then_some(())))?;
        let leave =
            wait_for("group", PATIENCE, || Ok(raw::join(nightly, "nightly", "consumer", 90_000).ok()))?;
        nightly.call(1, &leave)?;
        let billing = &mut self.connect("billing", JAVA)?;
        billing.call(3, &FindCoordinatorRequest::default().with_key_type(1).with_key("billing".into()))?;
        let mut producer =
            Producer { raises_epoch: true, ..Producer::start(billing, Some("billing"), 60_000)? };
        producer.end(billing, false)?;
        let partitions = vec![
            OffsetCommitRequestPartition::default().with_committed_metadata(Some("x".repeat(2_000).into())),
        ];
        let topics =
            vec![OffsetCommitRequestTopic::default().with_name(name("missing")).with_partitions(partitions)];
        let commit = OffsetCommitRequest::default().with_group_id(leave.group_id).with_topics(topics);
        self.connect("verbose", JAVA)?.call(8, &commit)?;
        let ancient = &mut self.connect("ancient", SARAMA)?;
        ancient.send_body::<ProduceRequest>(2, &[0; 10])?;
        ensure!(ancient.ends());
        let asked = vec![MetadataRequestTopic::default().with_name(Some(name("today")))];
        self.connect("daily", JAVA)?.call(12, &MetadataRequest::default().with_topics(Some(asked)))?;
        self.wait_for_verdicts(&[("verbose", "will-fail"), ("ancient", "will-fail"), ("daily", "unknown")])?;
        self.wait_for_verdicts(&[("billing", "will-fail"), ("nightly", "will-fail")])?;
        let plan = self.plan("", 0)?;
        fails(&plan, "nightly", "group.max.session.timeout.ms=60000")?;
        fails(&plan, "billing", "transaction.version 2")
    }

    fn connect(
        &self,
        application: &'static str,
        library: (&'static str, &'static str),
    ) -> anyhow::Result<Wire> {
        let mut wire = Wire::connect(self.gateway.broker(1)?)?;
        wire.client_id = application;
        wire.call(3, &greeting(library.0, library.1))?;
        Ok(wire)
    }

    fn migrate(&self, options: &str) -> anyhow::Result<Migrating> {
        let mut command = Timings::Short.of(Command::new(programs::verbatim()?));
        command.args("migrate --direct --live --topics .* --groups .*".split(' '));
        command.args(["--source", &self.source.bootstrap(), "--target", &self.target.bootstrap()]);
        command.args(options.split_whitespace());
        Migrating::start(command)
    }

    fn plan(&self, options: &str, code: i32) -> anyhow::Result<Value> {
        Ok(self.migrate(&format!("--dry-run {options}"))?.end(code)?.last("migration-plan")?.clone())
    }

    /// Waits until the gateway's status page has these verdicts.
    fn wait_for_verdicts(&self, expected: &[(&str, &str)]) -> anyhow::Result<()> {
        wait_for(&format!("verdicts {expected:?}"), PATIENCE, || {
            let status: Value = serde_json::from_str(&self.gateway.get("/status.json")?.1)?;
            let all = status.pointer("/gateway/applications/first").unwrap_or(&Value::Null);
            let has = |(name, verdict): &(&str, &str)| {
                find(all, name).is_some_and(|one| one["verdict"] == *verdict)
            };
            Ok(expected.iter().all(has).then_some(()))
        })
    }
}

/// Asks for metadata and writes a record, in versions that only Kafka 4 has.
fn work(wire: &mut Wire, topic: &str) -> anyhow::Result<()> {
    let asked = vec![MetadataRequestTopic::default().with_name(Some(name(topic)))];
    let described = wire.call(13, &MetadataRequest::default().with_topics(Some(asked)))?;
    ensure!(described.topics.iter().map(|one| one.partitions.len()).eq([1]), "{described:?}");
    ensure!(codes(&wire.call(12, &produce(topic, &["record"])?)?) == [(0, 0)]);
    Ok(())
}

fn highest(wire: &mut Wire, key: i16) -> anyhow::Result<Option<i16>> {
    let offered = wire.call(3, &greeting(JAVA.0, JAVA.1))?.api_keys;
    Ok(offered.iter().find(|api| api.api_key == key).map(|api| api.max_version))
}

fn find<'a>(applications: &'a Value, name: &str) -> Option<&'a Value> {
    applications.as_array()?.iter().find(|one| one["application"] == name)
}

fn fails(plan: &Value, application: &str, reason: &str) -> anyhow::Result<()> {
    let found = plan
        .pointer("/live/applications")
        .and_then(|all| find(all, application))
        .with_context(|| format!("{application}: {plan}"))?;
    ensure!(found["verdict"] == "will-fail" && found["concerns"].to_string().contains(reason), "{found}");
    ensure!(
        plan["dangers"].to_string().contains(&format!("the application {application} will fail")),
        "{plan}"
    );
    Ok(())
}
