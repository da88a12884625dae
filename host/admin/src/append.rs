//! Writes lines of text to an exact topic, at a chosen offset and leader epoch.

use anyhow::Context as _;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_net::client::Connection;
use verbatim_protocol::messages::ProduceRequest;
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::produce_response::PartitionProduceResponse;
use verbatim_protocol::tag::{self, AnswerTag, RequestTag};
use verbatim_protocol::{ApiKey, ErrorCode};

use crate::connect::check;
use crate::topics::{metadata, topic_name};

const TIMEOUT_MS: i32 = 30_000;
/// The Produce versions that support the tag and identify topics by name.
const VERSIONS: (i16, i16) = (tag::PRODUCE_VERSION_MIN, 12);

/// The partition to write to, with the connection to its broker.
#[derive(Debug)]
pub struct Appender<'a> {
    broker: &'a Connection,
    topic: &'a str,
    partition: i32,
    epoch: i32,
    version: i16,
}

impl<'a> Appender<'a> {
    /// Checks that the partition exists. All records get this leader epoch.
    pub async fn find(
        broker: &'a Connection,
        topic: &'a str,
        partition: i32,
        epoch: i32,
    ) -> anyhow::Result<Self> {
        let known =
            metadata(broker, topic).await?.partitions.iter().any(|one| one.partition_index == partition);
        anyhow::ensure!(known, "topic `{topic}` does not have this partition, partition=`{partition}`");
        let version = broker.versions().highest(ApiKey::Produce, VERSIONS.0, VERSIONS.1)?;
        Ok(Self { broker, topic, partition, epoch, version })
    }

    /// Returns the end and the last epoch. They are in the refusal of a request that expects an impossible end.
    pub async fn position(&self) -> anyhow::Result<AnswerTag> {
        let order = self.order(i64::MAX, -1, 0);
        let response = self.send(&order, None).await?;
        if let Some(position) = tag::answer_tag(&response)? {
            return Ok(position);
        }
        check(response.error_code, response.error_message.as_ref())?;
        anyhow::bail!("the broker does not support exact writes: its response contains no exact-produce tag")
    }

    /// Checks that a batch at this offset can follow the end of the partition, without sending one.
    #[doc(hidden)]
    pub async fn check_write(&self, before: &AnswerTag, base: i64) -> anyhow::Result<()> {
        let response = self.send(&self.order(i64::MAX, -1, 0), None).await?;
        // A refusal for any other reason than the impossible end would also apply to the batch.
        if response.error_code != ErrorCode::OffsetOutOfRange.number() {
            check(response.error_code, response.error_message.as_ref())?;
        }
        let (AnswerTag { end, last_epoch, .. }, epoch) = (before, self.epoch);
        anyhow::ensure!(base >= *end, "the partition already ends at {end}, offset=`{base}`");
        anyhow::ensure!(
            epoch >= *last_epoch,
            "the partition already has epoch {last_epoch}, epoch=`{epoch}`"
        );
        Ok(())
    }

    /// Writes one batch at an offset, and returns the new position. An offset above the end declares the gap between them.
    pub async fn write(&self, before: &AnswerTag, base: i64, lines: &[String]) -> anyhow::Result<AnswerTag> {
        let now_ms = verbatim_protocol::clock::now_ms();
        let mut builder = BatchBuilder::new(base).leader_epoch(self.epoch);
        for (delta, line) in (0_i32..).zip(lines) {
            builder = builder.record(NewRecord::new(delta, now_ms).value(line.as_bytes()));
        }
        let batch = builder
            .build()
            .map_err(|error| anyhow::anyhow!("cannot encode the lines as a batch: {error}"))?;
        let end = base.saturating_add(i64::try_from(lines.len())?);
        let order = self.order(before.end, before.last_epoch, end.max(before.end));
        let response = self.send(&order, Some(batch)).await?;
        check(response.error_code, response.error_message.as_ref())?;
        tag::answer_tag(&response)?.context("the broker's response contains no exact-produce tag")
    }

    fn order(&self, expected_end: i64, epoch_before: i32, source_end: i64) -> RequestTag {
        RequestTag {
            source_topic_id: [0; 16],
            expected_end,
            epoch_before,
            source_start: 0,
            source_end,
            source_epoch: self.epoch,
            end_to: None,
            truncate_to: None,
            entries: Vec::new(),
        }
    }

    async fn send(
        &self,
        order: &RequestTag,
        records: Option<Vec<u8>>,
    ) -> anyhow::Result<PartitionProduceResponse> {
        let mut partition = PartitionProduceData::default()
            .with_index(self.partition)
            .with_records(records.map(bytes::Bytes::from));
        tag::set_request_tag(&mut partition, order)?;
        let topic = TopicProduceData::default()
            .with_name(topic_name(self.topic))
            .with_partition_data(vec![partition]);
        let request =
            ProduceRequest::default().with_acks(-1).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![topic]);
        let response = self.broker.send(self.version, &request).await?;
        let part = response
            .responses
            .into_iter()
            .next()
            .and_then(|topic| topic.partition_responses.into_iter().next());
        part.context("the broker's response names no partition")
    }
}
