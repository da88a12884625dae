//! The common parts of benchmarks with Apache Kafka: Java's options, and the topics that they copy.

use crate::client::Client;
use crate::kafka::Kafka;
use crate::{segments, tools, wait_for};
use anyhow::{Context as _, ensure};
use serde::Serialize;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};
use verbatim_batch::{BatchBuilder, Codec, Header, NewRecord, assemble};
use verbatim_fakes::Random;
use verbatim_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use verbatim_protocol::messages::delete_topics_request::DeleteTopicState;
use verbatim_protocol::messages::{DeleteRecordsRequest, DeleteTopicsRequest, TopicName};

/// The variable with options for Java that override its command line.
pub const JAVA_OPTIONS: &str = "_JAVA_OPTIONS";

/// Restarts this program so that all Java programs use this heap and the optimizing compiler, which the test tools disable.
/// Without it, Java does not use the processor's instructions for AES. Does nothing if [`JAVA_OPTIONS`] is set.
///
/// # Errors
/// Fails if the program cannot be restarted.
pub fn optimize_java(heap: &str) -> anyhow::Result<()> {
    if env::var_os(JAVA_OPTIONS).is_some() {
        return Ok(());
    }
    let options = format!("-XX:TieredStopAtLevel=4 -Xms{heap} -Xmx{heap}");
    Err(Command::new(env::current_exe()?).env(JAVA_OPTIONS, options).exec().into())
}

/// A topic that Kafka's producer writes. Its records are lines of JSON with random numbers.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Topic {
    /// The name.
    pub name: &'static str,
    /// The number of partitions.
    pub partitions: u32,
    /// The number of records in all partitions.
    pub records: u32,
    /// The size of each value.
    pub record_bytes: usize,
    /// The producer's `compression.type`.
    pub codec: &'static str,
    /// The producer's `batch.size`. With 0, each batch has one record.
    pub batch_bytes: u32,
    /// The log start offset of each partition.
    pub start: u32,
    /// The number of records in each transaction; 0 for none.
    pub transaction: u32,
    /// The age of the records.
    pub days: u32,
}

impl Topic {
    /// 512 MiB of records of 1 KiB, written with the producer's defaults.
    pub const UNCOMPRESSED: Self = Self {
        name: "uncompressed",
        partitions: 8,
        records: 524_288,
        record_bytes: 1_024,
        codec: "none",
        batch_bytes: 16_384,
        start: 0,
        transaction: 0,
        days: 0,
    };
    /// The same records, compressed.
    pub const LZ4: Self = Self { name: "lz4", codec: "lz4", ..Self::UNCOMPRESSED };
    /// Small records, each in its own batch.
    pub const SINGLE: Self =
        Self { name: "single", records: 1_000_000, record_bytes: 100, batch_bytes: 0, ..Self::UNCOMPRESSED };

    /// Creates the topic and writes its records. Returns the size of its logs.
    ///
    /// # Errors
    /// Fails if the topic exists or the producer fails.
    pub fn fill(&self, kafka: &Kafka) -> anyhow::Result<u64> {
        Ok(self.fill_timed(kafka)?.0)
    }

    /// Does the same, and also returns the seconds of the producer if it has transactions.
    ///
    /// # Errors
    /// As [`Topic::fill`].
    pub fn fill_timed(&self, kafka: &Kafka) -> anyhow::Result<(u64, Option<f64>)> {
        let client = client(kafka)?;
        create_topic(&client, self.name, self.partitions)?;
        if self.start > 0 {
            self.raise_start(&client)?;
        }
        let before = self.log_bytes(&kafka.data(), self.name)?;
        let seconds = match (self.transaction, self.days) {
            (0, 0) => self.produce(&kafka.bootstrap(), None).map(|()| None)?,
            _ => (self.transaction > 0).then_some(self.write_history(&kafka.bootstrap())?),
        };
        let bytes = self.log_bytes(&kafka.data(), self.name)?.saturating_sub(before);
        if self.start > 0 {
            self.delete_start(&client)?;
        }
        Ok((bytes, seconds))
    }

    /// Writes empty records up to the start.
    fn raise_start(&self, client: &Client) -> anyhow::Result<()> {
        let batch = |count: u32| {
            let now = verbatim_protocol::clock::now_ms();
            let all = (0..i32::try_from(count)?)
                .fold(BatchBuilder::new(0), |all, delta| all.record(NewRecord::new(delta, now)));
            let header = Header::read(&all.build()?).context("no header")?;
            let header = Header { attributes: header.attributes.with_codec(Codec::Zstd), ..header };
            anyhow::Ok(assemble(&header, &zstd::bulk::compress(&all.plain_records()?, 1)?)?)
        };
        for (count, times) in [(100_000, self.start / 100_000), (self.start % 100_000, 1)] {
            let Some(batch) = (count > 0).then(|| batch(count)).transpose()? else { continue };
            let partitions = 0..i32::try_from(self.partitions)?;
            for index in (0..times).flat_map(|_| partitions.clone()) {
                let response = client.produce((self.name, index), None, &batch)?;
                ensure!(response.error_code == 0, "{response:?}");
            }
        }
        Ok(())
    }

    fn delete_start(&self, client: &Client) -> anyhow::Result<()> {
        let partitions = (0..i32::try_from(self.partitions)?).map(|index| {
            DeleteRecordsPartition::default().with_partition_index(index).with_offset(self.start.into())
        });
        let topic = DeleteRecordsTopic::default()
            .with_name(TopicName(self.name.into()))
            .with_partitions(partitions.collect());
        let response =
            client.call(&DeleteRecordsRequest::default().with_timeout_ms(30_000).with_topics(vec![topic]))?;
        ensure!(
            response.topics.iter().flat_map(|topic| &topic.partitions).all(|one| one.error_code == 0),
            "{response:?}"
        );
        Ok(())
    }

    /// Writes the records with librdkafka, which can choose their transactions and timestamps. Returns its seconds.
    fn write_history(&self, bootstrap: &str) -> anyhow::Result<f64> {
        let values = tempfile::NamedTempFile::new()?;
        fs::write(&values, self.values())?;
        let [partitions, records, transaction, days] =
            [self.partitions, self.records, self.transaction, self.days].map(|number| number.to_string());
        let file = values.path().display().to_string();
        let arguments = [bootstrap, self.name, &partitions, &records, &file, self.codec, &transaction, &days];
        Ok(tools::python("history.py")?.context("no Python")?.succeed(&arguments)?.trim().parse()?)
    }

    /// Writes the records with Kafka's producer, at this number per second or as fast as possible.
    ///
    /// # Errors
    /// Fails if the producer fails.
    pub fn produce(&self, bootstrap: &str, rate: Option<u32>) -> anyhow::Result<()> {
        let producer = tools::find("kafka-producer-perf-test")?.context("no kafka-producer-perf-test")?;
        let payloads = tempfile::NamedTempFile::new()?;
        fs::write(&payloads, self.values())?;
        producer.succeed(&[
            "--topic",
            self.name,
            "--num-records",
            &self.records.to_string(),
            "--throughput",
            &rate.map_or(-1, i64::from).to_string(),
            "--payload-file",
            &payloads.path().display().to_string(),
            "--bootstrap-server",
            bootstrap,
            "--command-property",
            &format!("compression.type={}", self.codec),
            &format!("batch.size={}", self.batch_bytes),
        ])?;
        Ok(())
    }

    /// Returns the size of the logs of the topic, or of a copy with another name, in a data folder.
    ///
    /// # Errors
    /// Fails if a partition is missing.
    pub fn log_bytes(&self, data: &Path, name: &str) -> anyhow::Result<u64> {
        let mut bytes = 0_u64;
        for partition in 0..self.partitions {
            for file in segments::log_files(data, name, partition)? {
                bytes = bytes.saturating_add(fs::metadata(file)?.len());
            }
        }
        Ok(bytes)
    }

    /// Creates the lines from which the producer chooses its values.
    fn values(&self) -> String {
        let mut random = Random::new(1);
        let mut text = String::new();
        for _ in 0..5_000 {
            let mut line = String::from("{");
            while line.len() < self.record_bytes.saturating_sub(60) {
                let field = random.below(40);
                let number = random.number();
                line += &format!("\"field_{field}\":\"{number:x}\",");
            }
            text += &format!("{line:width$}}}\n", width = self.record_bytes.saturating_sub(1));
        }
        text
    }
}

/// Connects to the first broker.
///
/// # Errors
/// Fails if the broker does not respond.
pub fn client(kafka: &Kafka) -> anyhow::Result<Client> {
    Client::connect(*kafka.addresses().first().context("no broker")?)
}

/// Creates a topic on a single broker, and waits until it leads all partitions.
///
/// # Errors
/// Fails if the topic exists.
pub fn create_topic(client: &Client, topic: &str, partitions: u32) -> anyhow::Result<()> {
    let partitions = i32::try_from(partitions)?;
    client.create_topic(topic, partitions, &[])?;
    let has_leader = |index| Ok(client.latest((topic, index)).ok().map(drop));
    (0..partitions).try_for_each(|index| wait_for("leader", Duration::from_secs(60), || has_leader(index)))
}

/// Deletes a topic.
///
/// # Errors
/// Fails if there is no response, or one with an error.
pub fn delete_topic(client: &Client, topic: &str) -> anyhow::Result<()> {
    let deleted = DeleteTopicState::default().with_name(Some(TopicName(topic.to_owned().into())));
    let response =
        client.call(&DeleteTopicsRequest::default().with_timeout_ms(30_000).with_topics(vec![deleted]))?;
    ensure!(response.responses.iter().all(|topic| topic.error_code == 0), "{response:?}");
    Ok(())
}

/// Converts a size to megabytes, rounded down to kilobytes.
pub fn megabytes(bytes: u64) -> f64 {
    f64::from(u32::try_from(bytes / 1_000).unwrap_or(u32::MAX)) / 1_000.0
}

/// Returns the middle value, or the mean of two; NaN if there are none.
pub fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    let middle = values.get(values.len().saturating_sub(1) / 2).zip(values.get(values.len() / 2));
    middle.map_or(f64::NAN, |(lower, upper)| lower.midpoint(*upper))
}
