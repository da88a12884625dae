//! The main features in one second: a topic is mirrored while it grows, a consumer moves from the source to the copy,
//! and a comparison proves that the copy is exact.
//!
//! The demo is self-contained. Its source is a host that holds a log captured from Apache Kafka. Source and target
//! are real hosts on free loopback ports, with their data in a temporary folder, and all clients connect over TCP.

mod source;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use clap::Args;
use verbatim_broker::{Broker, Config};
use verbatim_client::cluster::{Cluster, ClusterConfig, Partition};
use verbatim_client::reader::{Position, Reader, ReaderConfig, Record, Seek};
use verbatim_mirror::mirror::state::State;
use verbatim_mirror::mirror::{Mirror, MirrorConfig};
use verbatim_mirror::verify::{Options, PartitionReport, Verdict, Verifier, whole_name};
use verbatim_modules::Modules;

use super::output;
use super::signals::Signals;
use super::terminal::{self, Lines};
use source::{Captured, TOPIC};

/// The time limit for each step.
const PATIENCE: Duration = Duration::from_secs(30);
/// The number of records of each partition that the consumer reads before it moves.
const BEFORE_THE_MOVE: usize = 150;

/// Demonstrate the main features in about a second, without any setup
///
/// The demo mirrors a topic, moves a consumer to the copy, and compares both sides. It uses temporary data and leaves
/// no files behind.
#[derive(Debug, Args)]
pub(super) struct Demo {}

impl Demo {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let Self {} = self;
        // Declared first, so that it is removed after the runtime with its tasks, also after a signal.
        let folder = tempfile::Builder::new().prefix("verbatim-demo-").tempdir();
        let folder = folder.context("cannot create a temporary folder")?;
        let runtime = tokio::runtime::Runtime::new().context("cannot start the runtime")?;
        runtime.block_on(async {
            let mut signals = Signals::new()?;
            tokio::select! {
                shown = show(folder.path()) => shown,
                name = signals.next() => anyhow::bail!("{name}: the demo was stopped"),
            }
        })
    }
}

async fn show(folder: &Path) -> anyhow::Result<()> {
    let began = Instant::now();
    let modules = Arc::new(Modules::bundled(folder)?);
    let digest = modules.iter().next().map(|(_, module)| module.digest().to_string()).unwrap_or_default();
    let short = digest.get(..12).unwrap_or_default();
    say(format!("verbatim {}, judged by module exact-mirroring sha256:{short}", crate::VERSION))?;
    let source = start(&folder.join("source"), &modules).await?;
    let copy = start(&folder.join("copy"), &modules).await?;
    let captured = Captured::read()?;

    chapter(1, "A source with a log captured from Apache Kafka")?;
    let mut writer = source::Writer::start(&source, &captured).await?;
    writer.write_first_half().await?;
    table(&["PARTITION", "OFFSETS", "BATCHES", "LEADER EPOCHS", "TRANSACTIONS"], captured.rows())?;

    chapter(2, "A mirror that follows the growing source")?;
    let mut config = MirrorConfig::new(at(&source), at(&copy));
    config.topics = vec![whole_name(TOPIC)?];
    let mirror = Mirror::start(config);
    let behind = caught_up(&mirror, &writer.ends()).await?;
    say(format!("caught up: {behind}"))?;
    writer.write_the_rest().await?;
    say("the rest has been written to the source".to_owned())?;

    chapter(3, "A consumer that moves from the source to the copy")?;
    let (positions, read) = read_at_the_source(&source).await?;
    let left = captured.records().saturating_sub(read.len());
    let read_on = read_on_at_the_copy(&copy, &positions, left).await?;
    table(&["PARTITION", "LAST AT THE SOURCE", "FIRST AT THE COPY"], seams(&positions, &read, &read_on)?)?;
    let all = read.len().saturating_add(read_on.len());
    say(format!(
        "{} records at the source, {} at the copy, {all} in all: none lost, none duplicated",
        read.len(),
        read_on.len()
    ))?;

    chapter(4, "The comparison of source and copy")?;
    caught_up(&mirror, &writer.ends()).await?;
    let report = Verifier::new(Options::new(at(&source), at(&copy), vec![whole_name(TOPIC)?]))?.run().await?;
    let rows = report.partitions.iter().map(verdict).collect();
    table(&["PARTITION", "VERDICT", "OFFSETS", "BATCHES", "BYTES", "DIGEST"], rows)?;
    ensure!(report.partitions.iter().all(|partition| partition.verdict == Verdict::Identical), "{report:?}");

    mirror.stop().await;
    source.shutdown().await;
    copy.shutdown().await;
    say(String::new())?;
    say(format!("done in {} ms", began.elapsed().as_millis()))
}

async fn start(data: &Path, modules: &Arc<Modules>) -> anyhow::Result<Broker> {
    let config = Config::new(data.to_path_buf(), ([127, 0, 0, 1], 0).into());
    Ok(Broker::start(config, modules.clone()).await?)
}

fn at(broker: &Broker) -> ClusterConfig {
    ClusterConfig::new([broker.local_addr()])
}

/// Waits until the copy has reached the end of the source, and describes the ends.
async fn caught_up(mirror: &Mirror, ends: &[i64]) -> anyhow::Result<String> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let partitions = mirror.snapshot().partitions;
        let is_there = |(partition, end): (&verbatim_mirror::mirror::state::PartitionStatus, &i64)| {
            partition.state == State::CaughtUp && partition.end == *end
        };
        if partitions.len() == ends.len() && partitions.iter().zip(ends).all(is_there) {
            let ends = partitions.iter().map(|one| format!("{TOPIC}-{} ends at {}", one.partition, one.end));
            return Ok(ends.collect::<Vec<_>>().join(", "));
        }
        ensure!(Instant::now() < deadline, "the mirror did not catch up: {partitions:?}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn reader(broker: &Broker) -> Reader {
    Reader::new(Cluster::new(at(broker)), ReaderConfig::default())
}

/// Reads the first records of each partition, and returns them with the resulting positions.
async fn read_at_the_source(source: &Broker) -> anyhow::Result<(BTreeMap<Partition, Position>, Vec<Record>)> {
    let mut reader = reader(source);
    let mut positions = BTreeMap::new();
    let mut records = Vec::new();
    for index in 0..source::PARTITIONS {
        let partition = Partition { topic: TOPIC.to_owned(), index };
        reader.assign(&partition, Seek::Beginning);
        for _ in 0..BEFORE_THE_MOVE {
            records.push(tokio::time::timeout(PATIENCE, reader.next()).await??);
        }
        let position = reader.position(&partition).context("no position after a record")?;
        positions.insert(partition.clone(), position);
        reader.unassign(&partition);
    }
    Ok((positions, records))
}

/// Continues at the copy with the same offsets and leader epochs, and reads this number of records.
async fn read_on_at_the_copy(
    copy: &Broker,
    positions: &BTreeMap<Partition, Position>,
    count: usize,
) -> anyhow::Result<Vec<Record>> {
    let mut reader = reader(copy);
    for (partition, position) in positions {
        reader.assign(partition, Seek::To(*position));
    }
    let mut records = Vec::new();
    while records.len() < count {
        let next = tokio::time::timeout(PATIENCE, reader.next()).await;
        records.push(next.with_context(|| format!("{} of {count} records at the copy", records.len()))??);
    }
    Ok(records)
}

/// Returns the last record before the move and the first one after it for each partition. Checks that offsets
/// increase without repetition.
fn seams(
    positions: &BTreeMap<Partition, Position>,
    before: &[Record],
    behind: &[Record],
) -> anyhow::Result<Vec<Vec<String>>> {
    let mut rows = Vec::new();
    for partition in positions.keys() {
        let of = |records: &[Record]| -> Vec<Record> {
            records.iter().filter(|record| *record.partition == *partition).cloned().collect()
        };
        let before = of(before);
        let behind = of(behind);
        let offsets: Vec<i64> = before.iter().chain(&behind).map(|record| record.offset).collect();
        ensure!(offsets.is_sorted_by(|a, b| a < b), "{partition}: {offsets:?}");
        rows.push(vec![partition.to_string(), shown(before.last()), shown(behind.first())]);
    }
    Ok(rows)
}

fn shown(record: Option<&Record>) -> String {
    let Some(record) = record else { return "none".to_owned() };
    let value = record.value.as_deref().map(String::from_utf8_lossy).unwrap_or_default();
    let value: String = value.chars().take(24).collect();
    format!("offset {}, epoch {}, {value}", record.offset, record.leader_epoch.unwrap_or(-1))
}

fn verdict(partition: &PartitionReport) -> Vec<String> {
    let range = partition.range.map_or_else(String::new, |range| format!("{} to {}", range.from, range.to));
    let digest = partition.digest.target.map(|digest| digest.short()).unwrap_or_default();
    vec![
        format!("{}-{}", partition.topic, partition.partition),
        partition.verdict.to_string(),
        range,
        partition.count.target.batches.to_string(),
        partition.count.target.bytes.to_string(),
        digest,
    ]
}

fn chapter(number: u32, title: &str) -> anyhow::Result<()> {
    say(String::new())?;
    say(format!("{number}. {title}"))
}

fn table(head: &[&str], mut rows: Vec<Vec<String>>) -> anyhow::Result<()> {
    rows.insert(0, head.iter().map(ToString::to_string).collect());
    Ok(terminal::show(&output::table(&rows).into())?)
}

fn say(line: String) -> anyhow::Result<()> {
    Ok(terminal::show(&Lines::from(line))?)
}
