//! Followers get every record of a copy, whatever their settings and the state of the host are.

use super::{NODE, NOT_LEADER, PATIENCE, Trial};
use anyhow::{Context, ensure};
use rustix::process::Signal;
use std::fs;
use std::time::{Duration, Instant};
use verbatim_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use verbatim_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_protocol::messages::{
    BrokerId, CreateTopicsRequest, IncrementalAlterConfigsRequest, MetadataRequest, TopicName,
};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::tag::RequestTag;
use verbatim_tests::client::{Client, Response};
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::Home;
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::{BesideLog as _, segments, wait_for};

/// The broker with small segments, which is also stopped. Broker 1 is the controller.
const OTHER: usize = 2;
const SETTINGS: [&str; 4] = [
    "default.replication.factor=2",
    "2:log.segment.bytes=1048576",
    "replica.fetch.max.bytes=8388608",
    // Sessions rest only for a part of `replica.lag.time.max.ms`.
    "replica.fetch.wait.max.ms=50",
];
/// A time without writes that is well above `replica.lag.time.max.ms`.
const IDLE: Duration = Duration::from_secs(6);
/// The resource types of topics and brokers.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const INVALID_RECORD: i16 = 87;

#[test]
#[ignore = "long: followers with small segments and full disks"]
fn followers_get_every_record() -> anyhow::Result<()> {
    let Some(kafka) = Kafka::start_with(2, &[LIVELY, &SETTINGS].concat())? else { return Ok(()) };
    let Some(mut trial) = Trial::start(kafka, &[])? else { return Ok(()) };
    trial.replicas = 2;
    let steps = [
        Trial::a_fenced_host_creates_a_copy_when_it_is_back,
        Trial::responses_fit_into_segments,
        Trial::idle_followers_stay_in_sync,
        Trial::returning_followers_miss_nothing,
        Trial::a_follower_with_a_full_disk_catches_up,
    ];
    let done = steps.iter().try_for_each(|step| step(&mut trial));
    done.beside("Kafka", || trial.kafka.log()).beside("the host", || trial.home.log())
}

/// Returns batches of epoch 1 at these offsets, each with one record of this size.
fn sized(offsets: std::ops::Range<i64>, bytes: usize) -> anyhow::Result<Vec<u8>> {
    let value = "x".repeat(bytes);
    Ok(offsets.map(|offset| batch(offset, 1, &[&value])).collect::<anyhow::Result<Vec<_>>>()?.concat())
}

impl Trial {
    fn a_fenced_host_creates_a_copy_when_it_is_back(&mut self) -> anyhow::Result<()> {
        let host = Client::connect(self.host.address())?;
        let broker = self.stock_broker()?;
        let has_host = |expected: bool| {
            wait_for("list of brokers", PATIENCE, || {
                let brokers = broker.call(&MetadataRequest::default())?.brokers;
                Ok((brokers.iter().any(|one| one.node_id == NODE) == expected).then_some(()))
            })
        };
        has_host(true)?;
        self.host.signal(Signal::STOP)?;
        has_host(false)?;
        self.host.signal(Signal::CONT)?;
        let topic = CreatableTopic::default().with_name(TopicName(StrBytes::from_static_str("early")));
        let (name, value) = EXACT.split_once('=').context("no value")?;
        let exact = CreatableTopicConfig::default().with_name(name.into()).with_value(Some(value.into()));
        let topic = topic.with_num_partitions(1).with_replication_factor(-1).with_configs(vec![exact]);
        let response =
            host.call(&CreateTopicsRequest::default().with_timeout_ms(30_000).with_topics(vec![topic]))?;
        ensure!(response.topics.iter().all(|one| one.error_code == 0), "{response:?}");
        Ok(())
    }

    fn responses_fit_into_segments(&mut self) -> anyhow::Result<()> {
        let mut log = sized(0..6, 600_000)?;
        self.copy_with("large", &log, 6)?;
        let large = sized(6..7, 1_500_000)?;
        let tag = order((6, 1), (0, 7), 1);
        self.is_refused("large", (&tag, &large), NOT_ENOUGH_REPLICAS, "broker 2 cannot store a batch of")?;
        self.is_never_given_up("large")?;
        // The follower may learn of a change later than the host, and then needs a new leader epoch.
        self.set((BROKER, ""), "log.segment.bytes", "2097152")?;
        self.is_accepted("large", &tag, &large)?;
        let more = sized(7..13, 600_000)?;
        self.write("large", &order((7, 1), (0, 13), 1), &more)?;
        log.extend([large, more].concat());
        self.is_replicated(("large", 0), 0, &log)?;

        self.set((TOPIC, "large"), "segment.bytes", "1048576")?;
        let more = sized(13..19, 600_000)?;
        self.is_accepted("large", &order((13, 1), (0, 19), 1), &more)?;
        self.is_replicated(("large", 0), 0, &[log, more].concat())
    }

    fn idle_followers_stay_in_sync(&mut self) -> anyhow::Result<()> {
        let first = sized(0..1, 1)?;
        self.copy_with("idle", &first, 1)?;
        // A busy machine can stop a broker for longer than its session. A fault of the host would interrupt each such period.
        let mut since = Instant::now();
        wait_for("period in which the idle followers stay in sync", PATIENCE, || {
            std::thread::sleep(Duration::from_millis(100));
            if self.in_sync("idle")?.len() < 3 {
                since = Instant::now();
            }
            Ok((since.elapsed() > IDLE).then_some(()))
        })?;
        let second = sized(1..2, 1)?;
        self.write("idle", &order((1, 1), (0, 2), 1), &second)?;
        self.is_replicated(("idle", 0), 0, &[first, second].concat())
    }

    /// Changes copies while a broker is stopped. Some of its logs get a later start, as if an earlier leader had followed the source's.
    fn returning_followers_miss_nothing(&mut self) -> anyhow::Result<()> {
        let all = sized(0..8, 1)?;
        for topic in ["emptied", "replaced", "trimmed", "inside", "stored"] {
            self.copy_with(topic, &all, 8)?;
        }
        self.kafka.kill(OTHER)?;
        for (topic, start) in [("emptied", 6), ("replaced", 6), ("trimmed", 4)] {
            self.move_start(topic, start, if topic == "trimmed" { sized(4..6, 1)? } else { Vec::new() })?;
        }
        let cut = |from, to| RequestTag { truncate_to: Some(to), ..order((from, 1), (0, to), 3) };
        for topic in ["replaced", "trimmed"] {
            // The first truncation begins a leader epoch, in which the stopped broker has not fetched.
            self.is_truncated(topic, &RequestTag { source_epoch: 2, ..cut(8, 6) })?;
            self.is_refused(topic, (&cut(6, 2), &[]), NOT_LEADER, "brokers=`2`")?;
        }
        self.is_truncated("inside", &cut(8, 2))?;
        let straddling = batch(2, 3, &["a", "b", "c"])?;
        self.write("inside", &order((2, 1), (0, 5), 3), &straddling)?;
        self.write("inside", &order((5, 3), (3, 5), 3), &[])?;
        let large = sized(8..9, 1_500_000)?;
        self.write("stored", &order((8, 1), (0, 9), 1), &large)?;
        self.set((TOPIC, "stored"), "segment.bytes", "1048576")?;
        self.kafka.start_again(OTHER)?;

        self.is_replicated(("emptied", 0), 0, &all)?;
        self.is_replicated(("inside", 0), 3, &straddling)?;
        self.is_refused("trimmed", (&cut(6, 2), &[]), INVALID_RECORD, "below the log start of a replica")?;
        self.is_truncated("replaced", &cut(6, 2))?;
        let new = batch(2, 3, &["a", "b", "c", "d", "e", "f"])?;
        self.write("replaced", &order((2, 1), (0, 8), 3), &new)?;
        self.is_replicated(("replaced", 0), 0, &[sized(0..2, 1)?, new].concat())?;

        let is_reason =
            |line: &str| line.contains("stored") && line.contains("broker 2 cannot store a batch");
        wait_for("message about the batch", PATIENCE, || {
            Ok(self.home.log().lines().any(is_reason).then_some(()))
        })?;
        self.set((TOPIC, "stored"), "segment.bytes", "2097152")?;
        self.is_replicated(("stored", 0), 0, &[all, large].concat())?;
        self.is_never_given_up("stored").and(self.is_never_given_up("inside"))
    }

    fn a_follower_with_a_full_disk_catches_up(&mut self) -> anyhow::Result<()> {
        let home = Home::new()?.arguments(&["--join", &self.kafka.bootstrap(), "--node-id", "101"]);
        let Some(home) = home.small_disk(128 << 20)? else { return Ok(()) };
        let second = home.start()?;
        let has_second = |expected: bool| {
            let is_expected =
                || Ok((self.in_sync("idle")?.contains(&BrokerId(101)) == expected).then_some(()));
            wait_for("in-sync replicas", PATIENCE, is_expected).beside("the second host", || second.log())
        };
        has_second(true)?;
        second.fill_disk()?;
        let more = sized(2..6, 100_000)?;
        self.write("idle", &order((2, 1), (0, 6), 1), &more)?;
        // On a busy machine, it may also leave the in-sync replicas before it has tried to write.
        second.logs("disk failure")?;
        has_second(false)?;
        second.free_disk()?;
        has_second(true)?;
        let all = [sized(0..2, 1)?, more].concat();
        wait_for("copy of the second host", PATIENCE, || {
            Ok((segments::log_bytes(&second.data(), "idle", 0).is_ok_and(|log| log == all)).then_some(()))
        })?;
        let log = second.log();
        ensure!(log.matches("disk failure").count() == 1, "{log}");
        second.logs("the disk has room again").map(drop)
    }

    /// Creates a copy with these batches on all brokers.
    fn copy_with(&self, topic: &str, batches: &[u8], end: i64) -> anyhow::Result<()> {
        self.host.create_topic(topic, 1, &[EXACT, "produce.at.offset.rewind=truncate"])?;
        self.write(topic, &order((0, -1), (0, end), 1), batches)?;
        self.is_replicated((topic, 0), 0, batches)
    }

    /// Replaces the log of the stopped broker. Without batches, it has no leader epoch, as after a fetch below its leader's start.
    fn move_start(&self, topic: &str, start: i64, batches: Vec<u8>) -> anyhow::Result<()> {
        let folder = segments::folder(&self.kafka.data_of(OTHER), topic, 0)?;
        for entry in fs::read_dir(&folder)? {
            let path = entry?.path();
            if !path.ends_with("partition.metadata") {
                fs::remove_file(path)?;
            }
        }
        Ok(fs::write(folder.join(format!("{start:020}.log")), batches)?)
    }

    /// Checks that no follower has failed to append a response. Kafka's warning "marked as failed" does not show this: a follower also
    /// logs it whenever its leader learns of a new leader epoch first, and continues with that epoch.
    fn is_never_given_up(&self, topic: &str) -> anyhow::Result<()> {
        let log = self.kafka.log();
        let text = format!("while processing data for partition {topic}-0 ");
        let failure: Vec<&str> = log.lines().skip_while(|line| !line.contains(&text)).take(5).collect();
        ensure!(failure.is_empty(), "{}", failure.join("\n"));
        Ok(())
    }

    fn in_sync(&self, topic: &str) -> anyhow::Result<Vec<BrokerId>> {
        Ok(self
            .partitions(topic)?
            .into_iter()
            .next()
            .map(|partition| partition.isr_nodes)
            .unwrap_or_default())
    }

    fn set(&self, (kind, resource): (i8, &str), name: &str, value: &str) -> anyhow::Result<()> {
        let text = |text: &str| StrBytes::from_string(text.to_owned());
        let config = AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)));
        let resource =
            AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(resource));
        let resources = vec![resource.with_configs(vec![config])];
        let response = self
            .stock_broker()?
            .call(&IncrementalAlterConfigsRequest::default().with_resources(resources))?;
        ensure!(response.responses.iter().all(|one| one.error_code == 0), "{response:?}");
        Ok(())
    }

    /// Repeats a write until its response is the expected one.
    fn is_answered(
        &self,
        topic: &str,
        (tag, batches): (&RequestTag, &[u8]),
        is_expected: impl Fn(&Response) -> bool,
    ) -> anyhow::Result<()> {
        let client = Client::connect(self.host.address())?;
        let mut last = String::new();
        let answered = wait_for("expected response", PATIENCE, || {
            let response = client.produce((topic, 0), Some(tag), batches)?;
            last = format!("{response:?}");
            Ok(is_expected(&response).then_some(()))
        });
        answered.with_context(|| format!("{topic}: {last}"))
    }

    fn is_accepted(&self, topic: &str, tag: &RequestTag, batches: &[u8]) -> anyhow::Result<()> {
        self.is_answered(topic, (tag, batches), |response| response.error_code == 0)
    }

    fn is_refused(
        &self,
        topic: &str,
        write: (&RequestTag, &[u8]),
        code: i16,
        text: &str,
    ) -> anyhow::Result<()> {
        self.is_answered(topic, write, |response| {
            response.error_code == code && response.error_message.contains(text)
        })
    }

    fn is_truncated(&self, topic: &str, tag: &RequestTag) -> anyhow::Result<()> {
        self.is_answered(topic, (tag, &[]), |response| {
            response.tag.as_ref().map(|found| found.end) == tag.truncate_to
        })
    }
}
