//! Logs with chosen gaps and transactions. A host stores them in exact topics, and serves as their source.

use crate::client::Client;
use crate::exact::order;
use anyhow::{anyhow, ensure};
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};
use verbatim_batch::{BatchBuilder, ControlType, NewRecord};

/// The writer of a partition. Each record has its own key, so that a log cleaner removes none of them.
#[derive(Debug)]
pub struct Script {
    /// The topic.
    pub topic: String,
    /// The partition index.
    pub index: i32,
    /// The age of further records in milliseconds.
    pub age_ms: i64,
    start: i64,
    /// The offset of the next record.
    next: i64,
    /// The host's end and last leader epoch.
    sent: (i64, i32),
    sequences: BTreeMap<i64, i32>,
    batches: Vec<u8>,
}

impl Script {
    /// Creates an exact topic with these settings, and returns the writers of its partitions, whose logs begin at `start`.
    ///
    /// # Errors
    /// Fails if the topic exists.
    pub fn create(
        host: &Client,
        (topic, partitions): (&str, i32),
        start: i64,
        settings: &[(&str, &str)],
    ) -> anyhow::Result<Vec<Self>> {
        let own = [("produce.at.offset", "true"), ("retention.ms", "-1")];
        host.create_topic(topic, partitions, &[&own, settings].concat())?;
        let script = |index| Self {
            topic: topic.to_owned(),
            index,
            age_ms: 0,
            start,
            next: start,
            sent: (0, -1),
            sequences: BTreeMap::new(),
            batches: Vec::new(),
        };
        Ok((0..partitions).map(script).collect())
    }

    /// Returns the log start offset and the end that the host has.
    pub fn range(&self) -> (i64, i64) {
        (self.start, self.sent.0)
    }

    /// Leaves out offsets before the next batch, as compaction does.
    pub fn skip(&mut self, offsets: i64) {
        self.next += offsets;
    }

    /// Adds a batch whose offsets are `step` apart. With a producer id, it belongs to this producer's transaction.
    ///
    /// # Errors
    /// Fails if the batch is too large.
    pub fn add(&mut self, records: i32, step: i32, producer: Option<i64>) -> anyhow::Result<()> {
        let time = self.time()?;
        let deltas = (0..records).map(|number| number * step);
        let texts: Vec<(i32, String)> =
            deltas.map(|delta| (delta, format!("{:0100}", self.next + i64::from(delta)))).collect();
        let offsets = texts.last().map_or(0, |(delta, _)| delta + 1);
        let mut builder = BatchBuilder::new(self.next);
        if let Some(id) = producer {
            let sequence = self.sequences.entry(id).or_default();
            builder = builder.producer(id, 0, *sequence).transactional();
            *sequence += offsets;
        }
        for (delta, text) in &texts {
            let key = text.trim_start_matches('0').as_bytes();
            builder = builder.record(NewRecord::new(*delta, time).key(key).value(text.as_bytes()));
        }
        self.batches.extend(builder.build().map_err(|error| anyhow!("{error:?}"))?);
        self.next += i64::from(offsets);
        Ok(())
    }

    /// Adds the marker that ends a producer's transaction.
    ///
    /// # Errors
    /// Fails if the clock is wrong.
    pub fn end(&mut self, producer: i64, commits: bool) -> anyhow::Result<()> {
        let kind = if commits { ControlType::Commit } else { ControlType::Abort };
        let marker = BatchBuilder::marker(self.next, (producer, 0), self.time()?, kind, 0);
        self.batches.extend(marker.map_err(|error| anyhow!("{error:?}"))?);
        self.next += 1;
        Ok(())
    }

    /// Writes the added batches.
    ///
    /// # Errors
    /// Fails if the host refuses them.
    pub fn send(&mut self, host: &Client) -> anyhow::Result<()> {
        let tag = order(self.sent, (self.start, self.next), 0);
        let batches = std::mem::take(&mut self.batches);
        let response = host.produce((&self.topic, self.index), Some(&tag), &batches)?;
        ensure!(response.error_code == 0, "{}-{}: {response:?}", self.topic, self.index);
        self.sent = (self.next, 0);
        Ok(())
    }

    fn time(&self) -> anyhow::Result<i64> {
        Ok(i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())? - self.age_ms)
    }
}
