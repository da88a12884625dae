//! The source of the demo: a topic captured from the disk of an Apache Kafka broker (`tests/captures`), written
//! exactly to a host.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use verbatim_admin::topics;
use verbatim_batch::{Header, frames};
use verbatim_broker::Broker;
use verbatim_client::exact_producer::{Config, ExactPartition, ExactProducer, SourcePosition, Target, Write};
use verbatim_net::client::{ClientConfig, Connection};
use verbatim_protocol::tag::EpochEntry;
use verbatim_protocol::topic_properties::EXACT;

pub(super) const TOPIC: &str = "orders";
pub(super) const PARTITIONS: i32 = 2;

/// The concatenated segments of each partition, and its leader-epoch checkpoint.
const FILES: [(&[u8], &str); 2] = [
    (
        include_bytes!("../../../../tests/captures/orders-0/log"),
        include_str!("../../../../tests/captures/orders-0/leader-epoch-checkpoint"),
    ),
    (
        include_bytes!("../../../../tests/captures/orders-1/log"),
        include_str!("../../../../tests/captures/orders-1/leader-epoch-checkpoint"),
    ),
];

/// The captured topic.
pub(super) struct Captured {
    partitions: Vec<CapturedPartition>,
}

struct CapturedPartition {
    batches: Vec<(Header, Bytes)>,
    epochs: Vec<EpochEntry>,
    end: i64,
}

impl Captured {
    pub(super) fn read() -> anyhow::Result<Self> {
        let partitions = FILES.iter().map(|(log, epochs)| CapturedPartition::read(log, epochs));
        Ok(Self { partitions: partitions.collect::<anyhow::Result<_>>()? })
    }

    /// Counts the records of all partitions, excluding transaction markers.
    pub(super) fn records(&self) -> usize {
        let headers =
            self.partitions.iter().flat_map(|partition| &partition.batches).map(|(header, _)| header);
        let counts =
            headers.filter(|header| !header.attributes.is_control()).map(|header| header.record_count);
        counts.filter_map(|count| usize::try_from(count).ok()).sum()
    }

    /// Returns a table row for each partition.
    pub(super) fn rows(&self) -> Vec<Vec<String>> {
        let row = |(index, partition): (usize, &CapturedPartition)| {
            let headers = || partition.batches.iter().map(|(header, _)| header);
            let epochs: Vec<String> = partition.epochs.iter().map(|entry| entry.epoch.to_string()).collect();
            let ended = headers().filter(|header| header.attributes.is_control()).count();
            let producers: BTreeSet<i64> =
                headers().map(|header| header.producer_id).filter(|id| *id >= 0).collect();
            let plural = if producers.len() == 1 { "" } else { "s" };
            vec![
                format!("{TOPIC}-{index}"),
                format!("0 to {}", partition.end),
                partition.batches.len().to_string(),
                epochs.join(", "),
                format!("{ended} ended, of {} producer{plural}", producers.len()),
            ]
        };
        self.partitions.iter().enumerate().map(row).collect()
    }
}

impl CapturedPartition {
    fn read(log: &'static [u8], checkpoint: &str) -> anyhow::Result<Self> {
        let log = Bytes::from_static(log);
        let header = |frame: verbatim_batch::Frame<'_>| {
            Ok((frame.header().context("a batch without a header")?, log.slice_ref(frame.bytes())))
        };
        let batches = frames(&log).map(header).collect::<anyhow::Result<Vec<_>>>()?;
        let end = batches.last().and_then(|(header, _)| header.next_offset()).context("an empty capture")?;
        // The file consists of a version, the number of entries, and a line for each entry.
        let entry = |line: &str| {
            let (epoch, start) = line.split_once(' ').context("an invalid epoch entry")?;
            Ok(EpochEntry { epoch: epoch.parse()?, start: start.parse()? })
        };
        let epochs = checkpoint.lines().skip(2).map(entry).collect::<anyhow::Result<Vec<_>>>()?;
        Ok(Self { batches, epochs, end })
    }

    /// Returns the leader epoch of the source at the time when its log ended at this offset.
    fn epoch_at(&self, end: i64) -> i32 {
        self.epochs.iter().rev().find(|entry| entry.start <= end).map_or(0, |entry| entry.epoch)
    }
}

/// Writes the captured topic to the source in two halves.
pub(super) struct Writer<'a> {
    captured: &'a Captured,
    partitions: Vec<ExactPartition>,
    ends: Vec<i64>,
}

impl<'a> Writer<'a> {
    pub(super) async fn start(host: &Broker, captured: &'a Captured) -> anyhow::Result<Self> {
        create(host).await?;
        let producer = ExactProducer::start(Config::new(host.local_addr()));
        let mut partitions = Vec::new();
        for index in 0..PARTITIONS {
            let mut partition = producer.open(Target::new(TOPIC, index)).await?;
            partition.resume_at(0, -1).await?;
            partitions.push(partition);
        }
        Ok(Self { captured, partitions, ends: vec![0; FILES.len()] })
    }

    /// Returns the current end of each partition.
    pub(super) fn ends(&self) -> Vec<i64> {
        self.ends.clone()
    }

    pub(super) async fn write_first_half(&mut self) -> anyhow::Result<()> {
        self.write(|count| (0, count / 2)).await
    }

    pub(super) async fn write_the_rest(&mut self) -> anyhow::Result<()> {
        self.write(|count| (count / 2, count)).await
    }

    /// Writes a range of each partition's batches. `which` computes the range from the number of batches.
    async fn write(&mut self, which: impl Fn(usize) -> (usize, usize)) -> anyhow::Result<()> {
        for ((captured, partition), end) in
            self.captured.partitions.iter().zip(&mut self.partitions).zip(&mut self.ends)
        {
            let (first, behind) = which(captured.batches.len());
            let batches = captured.batches.get(first..behind).context("no such batches")?;
            let last = batches.last().and_then(|(header, _)| header.next_offset()).context("no batches")?;
            let is_all = last == captured.end;
            let covered = |entry: &&EpochEntry| entry.start >= *end && (entry.start < last || is_all);
            let bytes: Vec<u8> = batches.iter().flat_map(|(_, batch)| batch).copied().collect();
            let write = Write {
                from: *end,
                batches: bytes.into(),
                entries: captured.epochs.iter().filter(covered).copied().collect(),
                end_to: is_all.then_some(last),
                source: SourcePosition {
                    start: 0,
                    end: last,
                    epoch: captured.epoch_at(if is_all { last } else { last - 1 }),
                },
            };
            let written = partition.write(write).await?.await?;
            ensure!(written.end == last, "{written:?}, expected the end {last}");
            *end = last;
        }
        Ok(())
    }
}

async fn create(host: &Broker) -> anyhow::Result<()> {
    let connection = Connection::connect(host.local_addr(), ClientConfig::default()).await?;
    let exact = [(EXACT.to_owned(), "true".to_owned())];
    topics::create(&connection, TOPIC, (PARTITIONS, 1), &exact, false).await.map(drop)
}
