//! The settings of copies at stock brokers, before and after their promotion.

use super::promotion::{FORCED, PATIENT};
use super::{PATIENCE, Trial};
use anyhow::{Context, ensure};
use std::collections::BTreeMap;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::tag::Marked as _;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, TIMESTAMP_MS, order};
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::{BesideLog as _, segments, wait_for};

const FOREVER: &str = "9223372036854775807";
/// Defaults that differ from Kafka's. With them, the cleaner would work on every segment at once.
const DEFAULTS: [&str; 10] = [
    "compression.type=gzip",
    "log.cleaner.min.cleanable.ratio=0",
    "log.cleaner.max.compaction.lag.ms=1",
    "log.index.interval.bytes=1234",
    "log.message.timestamp.before.max.ms=5000",
    "log.message.timestamp.type=LogAppendTime",
    "log.retention.hours=1",
    "log.roll.hours=1",
    "log.segment.bytes=2000000",
    "message.max.bytes=200000",
];
/// The settings that a promoted topic has from its copy, and one that it has from the cluster.
const PROMOTED: [(&str, &str); 15] = [
    ("cleanup.policy", "compact"),
    ("compression.type", "producer"),
    ("delete.retention.ms", "86400000"),
    ("index.interval.bytes", "1234"),
    ("max.compaction.lag.ms", FOREVER),
    ("max.message.bytes", "1048588"),
    ("message.timestamp.after.max.ms", "3600000"),
    ("message.timestamp.before.max.ms", FOREVER),
    ("message.timestamp.type", "CreateTime"),
    ("min.cleanable.dirty.ratio", "0.5"),
    ("min.compaction.lag.ms", "0"),
    ("retention.bytes", "-1"),
    ("retention.ms", "604800000"),
    ("segment.bytes", "1073741824"),
    ("segment.ms", "604800000"),
];
/// The time between two batches, after which brokers begin a new segment.
const APART_MS: i64 = 2 * 3_600_000;

#[test]
fn copies_keep_their_settings_in_a_cluster_with_other_defaults() -> anyhow::Result<()> {
    check(&[], true)
}

#[test]
#[ignore = "long: the settings of copies in Kafka 3.7.2"]
fn copies_keep_their_settings_in_the_oldest_cluster() -> anyhow::Result<()> {
    check(&["version=3.7.2"], false)
}

fn check(version: &[&str], has_levels: bool) -> anyhow::Result<()> {
    let own = [PATIENT, "default.replication.factor=1", "compression.lz4.level=3"];
    let Some(kafka) = Kafka::start_with(1, &[LIVELY, &DEFAULTS, &own, version].concat())? else {
        return Ok(());
    };
    let arguments = ["--controllers", &kafka.controllers(), "--retention-check-interval-ms", "200"];
    let Some(mut trial) = Trial::start(kafka, &arguments)? else { return Ok(()) };
    trial.replicas = 1;
    let done = trial
        .compacted_copies_are_not_cleaned()
        .and_then(|()| trial.stock_brokers_follow_the_policy())
        .and_then(|()| trial.promoted_topics_keep_their_settings(has_levels))
        .and_then(|()| trial.all_replicas_are_compacted());
    done.beside("Kafka", || trial.kafka.log()).beside("the host", || trial.home.log())?;
    ensure!(!trial.home.log().contains("the settings of a copy were changed"));
    Ok(())
}

impl Trial {
    fn compacted_copies_are_not_cleaned(&mut self) -> anyhow::Result<()> {
        self.host.create_topic("kept", 1, &[EXACT, "cleanup.policy=compact"])?;
        self.has_settings("kept", &[("cleanup.policy", "compact"), ("min.compaction.lag.ms", FOREVER)])?;
        let log = self.update_one_key("kept", 8)?;
        // The cleaner takes the dirtiest log first, so it has skipped the copy once it has cleaned a later topic.
        self.maker.run_all(
            "create witness 1 1 cleanup.policy=compact segment.ms=1
             write witness 0 1 20 10 keys=2 enable.idempotence=false",
        )?;
        let checkpoint = self.kafka.data().join("cleaner-offset-checkpoint");
        wait_for("cleaner", PATIENCE, || {
            self.maker.run("write witness 0 1 1 1 keys=2 enable.idempotence=false")?;
            Ok(std::fs::read_to_string(&checkpoint)?.contains("witness").then_some(()))
        })?;
        ensure!(segments::log_files(&self.kafka.data(), "kept", 0)?.len() > 3);
        self.is_replicated(("kept", 0), 0, &log)?;
        // Followers remove the segments below the source's start.
        self.write("kept", &order((8, 1), (6, 9), 1), &update(8)?)?;
        wait_for("log start", PATIENCE, || {
            let log = segments::log_bytes(&self.kafka.data(), "kept", 0).unwrap_or_default();
            Ok(segments::headers(&log)?.first().is_some_and(|first| first.base_offset == 6).then_some(()))
        })
    }

    fn stock_brokers_follow_the_policy(&self) -> anyhow::Result<()> {
        let host = Client::connect(self.host.address())?;
        self.host.create_topic("changed", 1, &[EXACT])?;
        self.has_settings("changed", &[("cleanup.policy", "delete")])?;
        let protected = [("cleanup.policy", "compact,delete"), ("min.compaction.lag.ms", FOREVER)];
        alter(&host, "changed", &[("cleanup.policy", Some("compact,delete"))])?;
        self.has_settings("changed", &protected)?;
        // An earlier release gave the copy these settings. The next change of any config updates them.
        let earlier = [
            ("cleanup.policy", Some("delete")),
            ("min.compaction.lag.ms", None),
            ("max.compaction.lag.ms", None),
        ];
        alter(&self.stock_broker()?, "changed", &earlier)?;
        self.has_settings("changed", &[("cleanup.policy", "delete")])?;
        let mut delay = 0;
        wait_for("updated settings", PATIENCE, || {
            delay += 1;
            alter(&host, "changed", &[("file.delete.delay.ms", Some(&delay.to_string()))])?;
            Ok(self.differing("changed", &protected)?.is_empty().then_some(()))
        })?;
        alter(&host, "changed", &[("cleanup.policy", None)])?;
        self.has_settings("changed", &[("cleanup.policy", "delete"), ("min.compaction.lag.ms", "0")])
    }

    fn promoted_topics_keep_their_settings(&self, has_levels: bool) -> anyhow::Result<()> {
        let own = ["compression.zstd.level=5", "min.compaction.lag.ms=7", "segment.jitter.ms=9"];
        self.host.create_topic("own", 1, &[&[EXACT, "cleanup.policy=compact"], &own[..]].concat())?;
        self.update_one_key("own", 1)?;
        self.promote("kept|own", &FORCED)?.success()?;
        self.has_settings("kept", &PROMOTED)?;
        self.has_settings("own", &[("min.compaction.lag.ms", "7"), ("segment.jitter.ms", "9")])?;
        // A value that equals the cluster's default is not set.
        ensure!(self.settings("kept")?.get("min.compaction.lag.ms").is_some_and(|(_, is_set)| !is_set));
        if !has_levels {
            self.host.logs("the cluster does not know a setting of the source")?;
            return Ok(());
        }
        self.has_settings("own", &[("compression.zstd.level", "5"), ("compression.lz4.level", "9")])
    }

    /// Writes batches with the same key, and waits until the stock broker has each of them. Returns the log.
    fn update_one_key(&self, topic: &str, count: i64) -> anyhow::Result<Vec<u8>> {
        let mut log = Vec::new();
        for offset in 0..count {
            let before = if offset == 0 { -1 } else { 1 };
            let batch = update(offset)?;
            self.write(topic, &order((offset, before), (0, offset + 1), 1), &batch)?;
            log.extend(batch);
            self.is_replicated((topic, 0), 0, &log)?;
        }
        Ok(log)
    }

    /// Returns the values of a topic at the stock broker, and whether the topic sets them.
    fn settings(&self, topic: &str) -> anyhow::Result<BTreeMap<String, (String, bool)>> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text(topic))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let result = self.stock_broker()?.call(&request)?.results.into_iter().next().context("no result")?;
        let settings = result.configs.into_iter().map(|one| {
            (one.name.to_string(), (one.value.unwrap_or_default().to_string(), one.config_source == 1))
        });
        Ok(settings.collect())
    }

    fn differing(&self, topic: &str, expected: &[(&str, &str)]) -> anyhow::Result<Vec<String>> {
        let found = self.settings(topic)?;
        let differing = expected.iter().filter_map(|(name, expected)| {
            let value = found.get(*name).map_or("", |(value, _)| value);
            (value != *expected).then(|| format!("{name}={value}"))
        });
        Ok(differing.collect())
    }

    pub(super) fn has_settings(&self, topic: &str, expected: &[(&str, &str)]) -> anyhow::Result<()> {
        let mut differing = Vec::new();
        let found = wait_for("settings", PATIENCE, || {
            differing = self.differing(topic, expected)?;
            Ok(differing.is_empty().then_some(()))
        });
        found.with_context(|| format!("{topic}: {differing:?}"))
    }
}

/// Returns a batch with the only key. The first one has no timestamp.
fn update(offset: i64) -> anyhow::Result<Vec<u8>> {
    let timestamp = if offset == 0 { -1 } else { TIMESTAMP_MS + offset * APART_MS };
    // A segment without timestamps ends by its size.
    let value = vec![b'v'; if offset < 2 { 1_100_000 } else { 1 }];
    let record = NewRecord::new(0, timestamp).key(b"key").value(&value);
    Ok(BatchBuilder::new(offset).leader_epoch(1).record(record).build()?)
}

/// Sets or removes settings of a topic, as a mirror does.
fn alter(broker: &Client, topic: &str, changes: &[(&str, Option<&str>)]) -> anyhow::Result<()> {
    let config = |(name, value): &(&str, Option<&str>)| {
        let config = AlterableConfig::default().with_name(text(name)).with_value(value.map(text));
        config.with_config_operation(value.is_none().into())
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(topic))
        .with_configs(changes.iter().map(config).collect());
    let mut request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    request.set_mark();
    let response = broker.call(&request)?;
    ensure!(response.responses.iter().all(|one| one.error_code == 0), "{response:?}");
    Ok(())
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
