//! Modules judge the batches of a direct copy into a stock Kafka, and can be swapped while the mirror runs.

#![expect(clippy::indexing_slicing, reason = "indexing a missing JSON field returns null")]

mod old_formats;

use crate::inventory::{Running, check};
use crate::metrics::get;
use anyhow::{Context, ensure};
use rustix::process::Signal;
use std::fs;
use std::process::Command;
use std::time::Duration;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_client::cluster::{Cluster, ClusterConfig, Partition};
use verbatim_client::reader::{Reader, ReaderConfig, Record, Seek};
use verbatim_tests::client::Client;
use verbatim_tests::exact::TIMESTAMP_MS;
use verbatim_tests::host::{Home, Host, free_address};
use verbatim_tests::kafka::Kafka;
use verbatim_tests::run::{self, Output};
use verbatim_tests::{programs, wait_for};

const PATIENCE: Duration = Duration::from_secs(120);
const REDACT: &str = "--target-config produce.module=redact --target-config produce.at.offset.rewrite=allow \
                      --target-config redact.mask.json=$.card --target-config redact.drop.headers=internal";

fn verbatim(arguments: &str) -> anyhow::Result<Command> {
    let mut command = Command::new(programs::verbatim()?);
    command.args(arguments.split_whitespace());
    Ok(command)
}

fn output(arguments: &str) -> anyhow::Result<Output> {
    run::run(&mut verbatim(arguments)?, b"")
}

/// Returns the arguments of a direct mirror.
fn mirror(source: &str, target: &Kafka, topics: &str) -> String {
    format!("mirror --direct --source {source} --target {} --topics {topics}", target.bootstrap())
}

/// Reads the first partition of a topic up to this offset.
fn read(cluster: Cluster, config: ReaderConfig, topic: &str, last: i64) -> anyhow::Result<Vec<Record>> {
    tokio::runtime::Runtime::new()?.block_on(async {
        let mut reader = Reader::new(cluster, config);
        let mut records = Vec::<Record>::new();
        reader.assign(&Partition { topic: topic.to_owned(), index: 0 }, Seek::Beginning);
        while records.last().is_none_or(|record| record.offset < last) {
            records.push(tokio::time::timeout(PATIENCE, reader.next()).await??);
        }
        Ok(records)
    })
}

/// A source and a target with one topic.
struct Sides {
    source: Host,
    target: &'static Kafka,
    topic: &'static str,
    _home: Home,
}

impl Sides {
    fn new(topic: &'static str) -> anyhow::Result<Option<Self>> {
        let Some(target) = Kafka::shared()? else { return Ok(None) };
        let home = Home::new()?;
        let source = home.start()?;
        source.create_topic(topic, 1, &["retention.ms=-1"])?;
        Ok(Some(Self { source, target, topic, _home: home }))
    }

    fn mirror(&self, options: &str) -> String {
        format!("{} {options}", mirror(&self.source.bootstrap(), self.target, self.topic))
    }

    /// Writes a batch with these values. Those that contain `internal` get a header of that name.
    fn write(&self, values: &[&str]) -> anyhow::Result<()> {
        let mut batch = BatchBuilder::new(0);
        for (delta, value) in (0..).zip(values) {
            let record = NewRecord::new(delta, TIMESTAMP_MS).value(value.as_bytes());
            batch = batch.record(if value.contains("internal") {
                record.header(b"internal", None)
            } else {
                record
            });
        }
        let response =
            Client::connect(self.source.address())?.produce((self.topic, 0), None, &batch.build()?)?;
        ensure!(response.error_code == 0, "{response:?}");
        Ok(())
    }

    fn end(&self) -> anyhow::Result<i64> {
        let client = Client::connect(self.target.addresses()[0])?;
        Ok(client.latest((self.topic, 0)).map_or(0, |(end, _)| end))
    }

    /// Waits for the copy's record at this offset, and returns offset and value of all up to it.
    fn copied(&self, last: i64) -> anyhow::Result<Vec<(i64, String)>> {
        wait_for("record in the copy", PATIENCE, || Ok((self.end()? > last).then_some(())))?;
        let cluster = Cluster::new(ClusterConfig::new(self.target.addresses()));
        let text = |record: Record| {
            (record.offset, String::from_utf8_lossy(&record.value.unwrap_or_default()).into())
        };
        Ok(read(cluster, ReaderConfig::default(), self.topic, last)?.into_iter().map(text).collect())
    }
}

#[test]
fn redact_masks_and_drops_records_and_keeps_the_offsets() -> anyhow::Result<()> {
    let Some(sides) = Sides::new("direct-redacted")? else { return Ok(()) };
    let plain = r#"{"id":1}"#;
    let secret = r#"{"card":"4111"}"#;
    let internal = r#"{"internal":true}"#;
    for values in [&[internal, plain, internal, secret][..], &[internal], &[plain]] {
        sides.write(values)?;
    }
    for (wrong, expected) in [
        ("--target-config produce.module=other", "--module other=FILE"),
        ("--target-config redact.mask.json=$.card", "redact.mask.json"),
        ("--target-config produce.module=redact --target-config redact.mask.jsno=$.card", "redact.mask.jsno"),
    ] {
        check(output(&sides.mirror(&format!("{wrong} --once")))?, 1, &[expected])?;
        ensure!(sides.end()? == 0, "{wrong}");
    }
    check(output(&sides.mirror(&format!("{REDACT} --once")))?, 0, &["caught-up"])?;
    let masked = r#"{"card":"***"}"#;
    assert_eq!(
        sides.copied(5)?,
        [(1, plain), (3, masked), (5, plain)].map(|(offset, value)| (offset, value.to_owned()))
    );

    // The rules belong to the copy, so a mirror that was started without them does not skip them.
    sides.write(&[secret, internal, secret])?;
    check(output(&sides.mirror("--once"))?, 1, &["--module redact="])?;
    ensure!(sides.end()? == 6, "a mirror without the module has written");
    check(output(&sides.mirror("--module redact=bundled:redact --once"))?, 0, &["caught-up"])?;
    assert_eq!(sides.copied(8)?[3..], [(6, masked.to_owned()), (8, masked.to_owned())]);

    sides.write(&["{4111"])?;
    let refused =
        check(output(&sides.mirror(&format!("{REDACT} --once")))?, 1, &["refuses the batch at offset 9"])?;
    ensure!(sides.end()? == 9 && !refused.to_string().contains("{4111"), "{refused}");
    Ok(())
}

#[test]
fn a_module_is_swapped_while_the_mirror_runs() -> anyhow::Result<()> {
    let Some(sides) = Sides::new("direct-swapped")? else { return Ok(()) };
    let folder = tempfile::tempdir()?;
    let metrics = free_address()?;
    let data = folder.path().join("data");
    let file = folder.path().join("next.wasm");
    // A custom section changes the digest.
    fs::write(&file, [verbatim_artifact::redact()?, &[0, 2, 1, b'n']].concat())?;
    let module = |arguments: &str| output(&format!("module {arguments} --data {}", data.display()));
    let arguments = sides.mirror(&format!("{REDACT} --data {} --metrics-listen {metrics}", data.display()));
    let mirror = Running::start(verbatim(&arguments)?)?;
    let mut end = 0;
    let mut copy = |mirror: &Running| {
        sides.write(&[r#"{"card":"4111"}"#])?;
        end += 1;
        let copied = sides.copied(end - 1).with_context(|| mirror.texts().concat())?;
        ensure!(
            copied.len() == usize::try_from(end)? && copied.iter().all(|(_, value)| !value.contains("4111")),
            "{copied:?}"
        );
        Ok(())
    };
    copy(&mirror)?;
    check(output(&arguments)?, 1, &["each mirror needs its own"])?;

    check(module(&format!("swap redact {}", file.display()))?, 0, &["generation 2", "direct-swapped"])?;
    copy(&mirror)?;
    let page = get(metrics, "/metrics")?;
    let calls = r#"verbatim_generation_calls_total{module="redact",generation="2"} "#;
    ensure!(page.lines().any(|line| line.strip_prefix(calls).is_some_and(|calls| calls != "0")), "{page}");
    ensure!(page.contains("verbatim_mirror_records_total"), "{page}");

    check(module("swap redact bundled:exact-mirroring")?, 1, &["direct-swapped", "redact.drop.headers"])?;
    check(module("swap redact bundled:exact-mirroring --force")?, 0, &["generation 3"])?;
    sides.write(&[r#"{"card":"4111"}"#])?;
    let waits = || mirror.texts().concat().contains("has no effect with module redact (exact-mirroring");
    wait_for("reason", PATIENCE, || Ok(waits().then_some(()))).with_context(|| mirror.texts().concat())?;
    ensure!(sides.end()? == 2, "a record was copied without its rules");
    check(module("rollback redact")?, 0, &["generation 4"])?;
    let copied = sides.copied(2).with_context(|| mirror.texts().concat())?;
    ensure!(copied.iter().all(|(_, value)| !value.contains("4111")), "{copied:?}");
    check(mirror.end(Some(Signal::TERM))?, 0, &[])?;

    let _mirror = Running::start(verbatim(&arguments)?)?;
    let status = wait_for("status", PATIENCE, || Ok(module("status --output json")?.success().ok()))?;
    let status: serde_json::Value = serde_json::from_str(&status)?;
    ensure!(status[1]["name"] == "redact" && status[1]["generation"] == 4, "after a restart: {status}");
    Ok(())
}
