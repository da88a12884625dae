//! A source of every kind: a broker whose topics contain all cases that can occur in a real log.
//!
//! It is written in four rounds with a restart after each, so that every partition has at least four leader epochs,
//! of which the last one has no data. The log cleaner and retention run while it is created, and are disabled
//! afterwards, so that the files no longer change.
//!
//! None of these logs ends above its last batch: before an empty last segment, Kafka's cleaner keeps the last batch
//! without its records. Tests for such ends use scripted logs (`mirror_basic::copies`).

use super::maker::Maker;
use super::premise::{self, Files};
use super::{Data, Kafka, LIVELY, STEADY};
use crate::BesideLog as _;
use crate::client::Client;
use crate::segments;
use anyhow::Context;
use std::fs;
use std::time::{Duration, Instant};

/// The time limit for the log cleaner and retention.
const PATIENCE: Duration = Duration::from_secs(240);

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// A partition of the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourcePartition {
    /// The topic.
    pub topic: &'static str,
    /// The partition index.
    pub index: i32,
    /// True if no data was ever deleted or compacted, so that a copy contains everything that the source ever had.
    pub is_whole: bool,
}

/// A broker with topics of every kind, and a program that can write to them.
#[derive(Debug)]
pub struct EveryKind {
    /// The broker.
    pub kafka: Kafka,
    /// The program.
    pub maker: Maker,
}

/// Topics, the number of their partitions, and whether these are whole.
const TOPICS: &[(&str, i32, bool)] = &[
    ("codecs", 5, true),
    ("idempotent", 1, true),
    ("transactions", 2, true),
    ("stamped", 1, true),
    ("large", 1, true),
    ("huge", 1, true),
    ("orders", 2, true),
    ("empty", 1, true),
    ("compacted", 3, false),
    ("retained", 1, false),
    ("trimmed", 1, false),
    ("emptied", 1, false),
];

/// Returns all partitions of [`EveryKind`], by topic and index.
pub fn partitions() -> Vec<SourcePartition> {
    let of = |&(topic, count, is_whole): &(&'static str, i32, bool)| {
        (0..count).map(move |index| SourcePartition { topic, index, is_whole })
    };
    let mut partitions: Vec<_> = TOPICS.iter().flat_map(of).collect();
    partitions.sort();
    partitions
}

const CREATE: &str = "
    create codecs 5 1 retention.ms=-1
    create idempotent 1 1 retention.ms=-1
    create transactions 2 1 retention.ms=-1
    create stamped 1 1 retention.ms=-1 message.timestamp.type=LogAppendTime
    create large 1 1 retention.ms=-1
    create huge 1 1 retention.ms=-1 max.message.bytes=8388608
    create orders 2 1 retention.ms=-1
    create empty 1 1 retention.ms=-1
    create compacted 3 1 cleanup.policy=compact segment.ms=5000 min.cleanable.dirty.ratio=0.01
    create retained 1 1 retention.ms=-1 segment.ms=900
    create trimmed 1 1 retention.ms=-1
    create emptied 1 1 retention.ms=-1
";

/// The commands of each round, with the placeholders `{round}` and `{count}`.
const ROUND: &str = "
    write stamped 0 {round} 2 {count} enable.idempotence=false
    write transactions 0 {round} 1 {count} enable.idempotence=false
    transact transactions 0 {round} 7 commit first
    transact transactions 0 {round} 5 begin second
    transact transactions 0 {round} 6 abort first
    transact transactions 0 {round} 4 commit second
    transact transactions 1 {round} 3 begin first
    transact transactions 0 {round} 3 begin first
    transact transactions 1 {round} 3 abort first
    write compacted 0 {round} 2 24 enable.idempotence=false keys=12 step=400
    write compacted 0 {round}5 1 12 enable.idempotence=false keys=12
    write compacted 1 {round} 2 12 client.id=of-{round} keys=12 step=400
    write compacted 1 {round}5 1 12 client.id=too-{round} keys=12
    transact compacted 2 {round} 12 commit third
    transact compacted 2 {round} 5 abort fourth
    transact compacted 2 {round}5 12 commit fourth
    write retained 0 {round} 4 {count} enable.idempotence=false
    write trimmed 0 {round} 2 20 compression.type=lz4
    write emptied 0 {round} 1 {count} compression.type=zstd
    write orders 0 {round} 3 {count} compression.type=lz4
    transact orders 0 {round} 9 commit till
    write orders 1 {round} 4 {count} enable.idempotence=false compression.type=zstd
    transact orders 1 {round} 8 abort till
    transact orders 1 {round} 6 commit till
";

/// The `segment.ms` of the topic `compacted`.
const SEGMENT_TIME: Duration = Duration::from_secs(5);

impl EveryKind {
    /// Starts a broker that the test may change. The first call in a process, also of [`EveryKind::shared`], creates the
    /// data, which takes half a minute. The seed determines what the test adds. Returns `None` if Kafka is missing.
    ///
    /// # Errors
    /// Fails with the broker's log if a step fails.
    pub fn start(seed: u64) -> anyhow::Result<Option<Self>> {
        let Some((_, data)) = Self::original()? else { return Ok(None) };
        let Some(kafka) = start_from(data)? else { return Ok(None) };
        Ok(Maker::start(&kafka.bootstrap(), seed)?.map(|maker| Self { kafka, maker }))
    }
}

/// Returns the data of a broker with topics of every kind.
pub(super) fn make(seed: u64) -> anyhow::Result<Option<Data>> {
    let Some(mut kafka) = Kafka::start_with(1, &[LIVELY, STEADY].concat())? else { return Ok(None) };
    let Some(mut maker) = Maker::start(&kafka.bootstrap(), seed)? else { return Ok(None) };
    let filled = fill(&mut kafka, &mut maker);
    filled.beside("Kafka", || kafka.log())?;
    // The transactions stay open.
    kafka.stop_and_copy().map(Some)
}

/// Starts a broker with this data, waits until it leads all partitions, and checks that they contain all cases.
pub(super) fn start_from(data: &Data) -> anyhow::Result<Option<Kafka>> {
    let Some(kafka) = Kafka::start_from(data)? else { return Ok(None) };
    // A broker accepts connections before it leads its partitions.
    let is_led = crate::wait_for("last leader epoch", PATIENCE, || {
        let are_led = files(&kafka)?.iter().map(premise::is_led_anew).collect::<anyhow::Result<Vec<_>>>()?;
        Ok(are_led.iter().all(|is_led| *is_led).then_some(()))
    });
    is_led.and_then(|()| premise::check(&files(&kafka)?)).beside("Kafka", || kafka.log())?;
    Ok(Some(kafka))
}

fn fill(kafka: &mut Kafka, maker: &mut Maker) -> anyhow::Result<()> {
    maker.run_all(CREATE)?;
    for round in 1..=4 {
        if round > 1 {
            // A marker gets its delete horizon in a later pass of the cleaner than its records' removal. Each pass needs a new
            // segment, and markers begin one by the broker's clock.
            let next_segment = Instant::now() + SEGMENT_TIME;
            crate::wait_for("cleaning", PATIENCE, || Ok(is_clean(kafka, "compacted", 2)?.then_some(())))?;
            kafka.stop(1)?;
            kafka.start_again(1)?;
            std::thread::sleep(next_segment.saturating_duration_since(Instant::now()));
        }
        write_round(maker, round)?;
    }
    delete_and_clean(kafka, maker)
}

/// Reads the files of all partitions.
fn files(kafka: &Kafka) -> anyhow::Result<Vec<Files>> {
    let of = |partition: SourcePartition| {
        let data = kafka.data();
        let topic = partition.topic;
        let index = u32::try_from(partition.index)?;
        let epochs = segments::leader_epochs(&segments::folder(&data, topic, index)?)?;
        let log = segments::log_bytes(&data, topic, index)?.into();
        Ok(Files { partition, log, epochs, start: segments::log_start(&data, topic, index)? })
    };
    partitions().into_iter().map(of).collect()
}

fn write_round(maker: &mut Maker, round: usize) -> anyhow::Result<()> {
    let number = round.to_string();
    let count = (10 + 7 * round).to_string();
    for (partition, codec) in CODECS.iter().enumerate() {
        let plain = format!("compression.type={codec} enable.idempotence=false");
        maker.run(&format!("write codecs {partition} {round} 3 {count} {plain}"))?;
    }
    maker.run_all(&ROUND.replace("{round}", &number).replace("{count}", &count))?;
    // Without a write in the third round, its epoch leaves no trace.
    if round != 3 {
        maker.run(&format!("write idempotent 0 {round} 2 {count} client.id=one"))?;
        maker.run(&format!("write idempotent 0 {round}5 7 3 client.id=two compression.type=gzip"))?;
    }
    match round {
        // The default maximum size of a batch is 1,048,588 bytes; the second topic allows 8 MiB.
        1 => maker.run_all(
            "large large 0 1 1048500 enable.idempotence=false
             large huge 0 1 8388500 enable.idempotence=false",
        ),
        2 => maker.run_all(
            "large large 0 2 1048000
             write large 0 2 1 5
             large huge 0 2 8000000 compression.type=lz4",
        ),
        4 => maker.run_all(
            "transact transactions 1 4 3 commit second
             transact transactions 0 4 3 begin second
             write transactions 0 4 1 4 enable.idempotence=false
             transact transactions 0 4 2 commit first
             transact transactions 1 4 2 begin second
             transact orders 0 4 3 begin till",
        ),
        _ => Ok(()),
    }
}

/// Lets retention, DeleteRecords and the log cleaner remove data, then disables them.
fn delete_and_clean(kafka: &Kafka, maker: &mut Maker) -> anyhow::Result<()> {
    let client = Client::connect(*kafka.addresses().first().context("no broker")?)?;
    maker.run("alter retained retention.bytes=8000")?;
    crate::wait_for("retention", PATIENCE, || Ok((client.earliest(("retained", 0))?.0 > 0).then_some(())))?;
    maker.run("alter retained retention.bytes=-1")?;
    let middle = middle_of_a_batch(kafka)?;
    maker.run(&format!("trim trimmed 0 {middle}"))?;
    maker.run("trim emptied 0 -1")?;
    for index in 0..3 {
        crate::wait_for("cleaning", PATIENCE, || Ok(is_clean(kafka, "compacted", index)?.then_some(())))?;
    }
    maker.run("alter compacted min.compaction.lag.ms=9223372036854775807")
}

fn middle_of_a_batch(kafka: &Kafka) -> anyhow::Result<i64> {
    let headers = segments::headers(&segments::log_bytes(&kafka.data(), "trimmed", 0)?)?;
    let header = headers.get(headers.len() / 2).context("nothing was written")?;
    Ok(header.base_offset + i64::from(header.last_offset_delta) / 2 + 1)
}

/// Returns true if the log cleaner has processed everything below the active segment.
fn is_clean(kafka: &Kafka, topic: &str, index: i32) -> anyhow::Result<bool> {
    let checkpoint = fs::read_to_string(kafka.data().join("cleaner-offset-checkpoint")).unwrap_or_default();
    let line = checkpoint.lines().find_map(|line| line.strip_prefix(&format!("{topic} {index} ")));
    let cleaned = line.and_then(|offset| offset.parse::<i64>().ok()).unwrap_or(-1);
    let files = segments::log_files(&kafka.data(), topic, u32::try_from(index)?)?;
    let name = files.last().and_then(|path| path.file_stem()?.to_str()).context("no segment")?;
    Ok(cleaned >= name.parse()?)
}
