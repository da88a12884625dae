//! Messages of the formats 0 and 1, as Kafka 2.8 stores them, are read and copied as the Java consumer sees them.

use super::{PATIENCE, mirror, output, read};
use crate::inventory::check;
use anyhow::{Context, ensure};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use verbatim_batch::{BatchBuilder, NewRecord, frames};
use verbatim_client::cluster::{Cluster, ClusterConfig};
use verbatim_client::reader::{ReaderConfig, Record};
use verbatim_protocol::messages::IncrementalAlterConfigsRequest;
use verbatim_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_tests::client::Client;
use verbatim_tests::exact::TIMESTAMP_MS;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::zookeeper::{OldKafka, produce};
use verbatim_tests::{segments, tools, wait_for};

const ALTERNATING: &str = "direct-alternating";
const COMPACTED: &str = "direct-old-compacted";
/// The values of `message.format.version` by magic byte, and those of `compression.type` by the codec's number.
const FORMATS: [&str; 3] = ["0.9.0", "0.10.2", "2.1"];
const CODECS: [&str; 4] = ["uncompressed", "gzip", "snappy", "lz4"];
const LOG_APPEND_TIME: u8 = 8;

#[test]
#[ignore = "long: old formats from a ZooKeeper cluster"]
fn old_formats_are_converted() -> anyhow::Result<()> {
    let (Some(target), Some(java)) = (Kafka::shared()?, tools::find("java-read-records")?) else {
        return Ok(());
    };
    let Some(mut kafka) = OldKafka::new("2.8.2")? else { return Ok(()) };
    let client = kafka.start(&["log.cleaner.backoff.ms=100"])?;
    client.create_topic(ALTERNATING, 1, &[])?;
    for kind in
        [(0, 0), (0, 1), (0, 2), (0, 3), (2, 0), (1, 0), (1, 1), (1, 2), (2, 0), (1, 3), (1, 8), (1, 9)]
    {
        write_as(&kafka, &client, ALTERNATING, kind)?;
    }
    compact(&kafka, &client)?;

    let source = kafka.bootstrap();
    let seen_by_java = |address: &str, topic, count: usize| {
        let mut lines = java.json_lines(&[address, topic, "0", "0", &count.to_string()])?;
        lines.iter_mut().filter_map(Value::as_object_mut).for_each(|line| drop(line.remove("leaderEpoch")));
        anyhow::Ok(lines)
    };
    let mut expected = Vec::new();
    for topic in [ALTERNATING, COMPACTED] {
        // One message for each fetch, so that the reader sends each leader epoch to a leader that has forgotten them.
        let mut config = ReaderConfig::default();
        config.fetch.partition_bytes_max = 1;
        let cluster = Cluster::converting(ClusterConfig::new([&source]));
        let records = read(cluster, config, topic, client.latest((topic, 0))?.0 - 1)?;
        let records: Vec<Value> = records.iter().map(line).collect();
        assert_eq!(records, seen_by_java(&source, topic, records.len())?);
        expected.push((topic, records));
    }
    let mirror = mirror(&source, target, &format!("{ALTERNATING},{COMPACTED}"));
    check(output(&format!("{mirror} --once"))?, 0, &["caught-up"])?;
    for (topic, records) in expected {
        assert_eq!(seen_by_java(&target.bootstrap(), topic, records.len())?, records);
    }
    // A restarted mirror compares its last records with the converted ones.
    write_as(&kafka, &client, ALTERNATING, (0, 3))?;
    check(output(&format!("{mirror} --once"))?, 0, &["caught-up"])?;
    let copy = Client::connect(*target.addresses().first().context("no broker")?)?;
    assert_eq!(copy.latest((ALTERNATING, 0))?.0, client.latest((ALTERNATING, 0))?.0);
    Ok(())
}

/// Returns a record as the Java program prints it.
fn line(record: &Record) -> Value {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let key = record.key.as_deref().map(hex);
    let value = record.value.as_deref().map(hex);
    json!({ "offset": record.offset, "timestamp": record.timestamp, "key": key, "value": value })
}

/// Leaves gaps between messages and inside compressed ones, in both formats.
fn compact(kafka: &OldKafka, client: &Client) -> anyhow::Result<()> {
    client.create_topic(COMPACTED, 1, &[("min.cleanable.dirty.ratio", "0"), ("segment.bytes", "300")])?;
    for kind in [(0, 0), (0, 1), (1, 0), (1, 3), (1, 2), (1, 0), (1, 0)] {
        write_as(kafka, client, COMPACTED, kind)?;
    }
    set(client, COMPACTED, &[("cleanup.policy", "compact")])?;
    let checkpoint = kafka.data().join("cleaner-offset-checkpoint");
    wait_for("compaction", PATIENCE, || {
        Ok(std::fs::read_to_string(&checkpoint)?.contains(COMPACTED).then_some(()))
    })
}

/// Writes batches until the broker stores one with this magic byte and these attributes.
fn write_as(kafka: &OldKafka, client: &Client, topic: &'static str, kind: (u8, u8)) -> anyhow::Result<()> {
    let time = if kind.1 & LOG_APPEND_TIME == 0 { "CreateTime" } else { "LogAppendTime" };
    let format = FORMATS[usize::from(kind.0)];
    let codec = CODECS[usize::from(kind.1 & 7)];
    set(
        client,
        topic,
        &[("message.format.version", format), ("compression.type", codec), ("message.timestamp.type", time)],
    )?;
    let mut kinds = BTreeSet::new();
    let stored = wait_for("message of this kind", PATIENCE, || {
        let before = segments::log_bytes(&kafka.data(), topic, 0).unwrap_or_default().len();
        let own = format!("own {before}");
        let other = format!("other {before}");
        let batch = BatchBuilder::new(0)
            .record(NewRecord::new(0, TIMESTAMP_MS + 5).key(b"replaced").value(b"first"))
            .record(NewRecord::new(1, TIMESTAMP_MS).key(own.as_bytes()).value(b""))
            .record(NewRecord::new(2, TIMESTAMP_MS + 9).key(b"replaced"))
            .record(NewRecord::new(3, TIMESTAMP_MS + 1).key(other.as_bytes()).value(&[7; 50]))
            .record(NewRecord::new(4, TIMESTAMP_MS + 2).key(b"replaced").value(b"last"));
        produce(client, topic, &batch.build()?)?;
        let log = segments::log_bytes(&kafka.data(), topic, 0)?;
        let last = frames(&log).last().context("an empty log")?.bytes();
        let stored = (last[16], if last[16] < 2 { last[17] } else { last[22] });
        kinds.insert(stored);
        Ok((stored == kind).then_some(()))
    });
    stored.with_context(|| format!("expected {kind:?}, stored {kinds:?}"))
}

fn set(
    client: &Client,
    topic: &'static str,
    settings: &[(&'static str, &'static str)],
) -> anyhow::Result<()> {
    let setting = |&(name, value): &(&'static str, &'static str)| {
        AlterableConfig::default().with_name(name.into()).with_value(Some(value.into()))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(topic.into())
        .with_configs(settings.iter().map(setting).collect());
    let response = client.call(&IncrementalAlterConfigsRequest::default().with_resources(vec![resource]))?;
    ensure!(response.responses.iter().all(|one| one.error_code == 0), "{response:?}");
    Ok(())
}
