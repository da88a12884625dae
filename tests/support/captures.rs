//! Captured logs of a real Kafka broker in `tests/captures`, and the responses of that broker about them. The README in
//! that folder describes how they were created.

use crate::kafka::premise::Files;
use crate::kafka::sources::{EveryKind, SourcePartition, partitions};
use crate::responses::{Responses, times_of};
use crate::segments;
use anyhow::Context;
use bytes::Bytes;
use std::fs;
use std::path::{Path, PathBuf};
use verbatim_client::exact_producer::{ExactProducer, SourcePosition, Target, Write};
use verbatim_protocol::tag::EpochEntry;

/// Topics that are too large for the repository.
const NOT_KEPT: &[&str] = &["large", "huge"];

/// A captured partition.
#[derive(Debug, Clone)]
pub struct Capture {
    /// The topic and partition.
    pub partition: SourcePartition,
    /// The concatenated `.log` files.
    pub log: Bytes,
    /// The leader epochs from `leader-epoch-checkpoint`.
    pub epochs: Vec<EpochEntry>,
    /// The responses of the broker.
    pub responses: Responses,
}

/// Loads all captures, by topic and partition.
///
/// # Errors
/// Fails if a capture cannot be read.
pub fn all() -> anyhow::Result<Vec<Capture>> {
    kept()
        .map(|partition| Capture::load(partition).with_context(|| folder(partition).display().to_string()))
        .collect()
}

/// Creates all captures again from a source of every kind.
///
/// # Errors
/// Fails if a file cannot be read or written, or if the source does not respond.
pub fn make(source: &EveryKind) -> anyhow::Result<()> {
    for partition in kept() {
        let folder = folder(partition);
        let index = u32::try_from(partition.index)?;
        let log = segments::log_bytes(&source.kafka.data(), partition.topic, index)?;
        let name = (partition.topic, partition.index);
        let responses = Responses::ask(&source.kafka.addresses(), name, &times_of(&log)?)?;
        fs::create_dir_all(&folder)?;
        fs::write(folder.join("log"), log)?;
        let checkpoint = segments::folder(&source.kafka.data(), partition.topic, index)?;
        fs::copy(checkpoint.join("leader-epoch-checkpoint"), folder.join("leader-epoch-checkpoint"))?;
        fs::write(folder.join("answers.json"), serde_json::to_string_pretty(&responses)? + "\n")?;
    }
    Ok(())
}

impl Capture {
    /// Writes the capture to an existing topic of a host like a mirror: batches, epochs, log start and end.
    ///
    /// # Errors
    /// Fails if the host refuses the write.
    pub async fn write(&self, producer: &ExactProducer) -> anyhow::Result<()> {
        let mut copy = producer.open(Target::new(self.partition.topic, self.partition.index)).await?;
        let found = copy.found();
        copy.resume_at(found.end, found.last_epoch).await?;
        let (_, end) = self.responses.ends()?;
        let source =
            SourcePosition { start: self.responses.earliest.offset, end, epoch: self.responses.leader_epoch };
        let write = Write {
            from: found.end,
            batches: self.log.clone(),
            entries: self.epochs.clone(),
            end_to: Some(end),
            source,
        };
        copy.write(write).await?.await?;
        Ok(())
    }

    /// Returns the times that were queried.
    pub fn times(&self) -> Vec<i64> {
        self.responses.listed.iter().map(|listed| listed.time).filter(|time| *time >= 0).collect()
    }

    /// Returns the capture as the files from which it was created.
    pub fn files(&self) -> Files {
        Files {
            partition: self.partition,
            log: self.log.clone(),
            epochs: self.epochs.clone(),
            start: self.responses.earliest.offset,
        }
    }

    fn load(partition: SourcePartition) -> anyhow::Result<Self> {
        let folder = folder(partition);
        let log = fs::read(folder.join("log"))?.into();
        let epochs = segments::leader_epochs(&folder)?;
        let responses = serde_json::from_str(&fs::read_to_string(folder.join("answers.json"))?)?;
        Ok(Self { partition, log, epochs, responses })
    }
}

fn kept() -> impl Iterator<Item = SourcePartition> {
    partitions().into_iter().filter(|partition| !NOT_KEPT.contains(&partition.topic))
}

fn folder(partition: SourcePartition) -> PathBuf {
    let captures: &Path = &crate::workspace().join("tests/captures");
    captures.join(format!("{}-{}", partition.topic, partition.index))
}
