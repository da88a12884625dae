//! Creates, writes and reads topics, and commits offsets for them.

use super::client::{Client, Seen, To};
use super::steps::PARTITIONS;
use crate::gateway::wire::name;
use anyhow::{Context as _, ensure};
use std::time::Duration;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_client::committed::batches;
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{
    CreateTopicsRequest, DeleteRecordsRequest, DeleteRecordsResponse, DeleteTopicsRequest, FetchRequest,
    GroupId, ListOffsetsRequest, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest,
    ProduceRequest, ProduceResponse,
};
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::wait_for;

/// The topics of the producers, of the member that reads, and of all other commits.
pub(crate) const WRITTEN: &str = "written";
pub(crate) const FED: &str = "fed";
pub(crate) const COMMITTED: &str = "committed";
pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;
const TOPIC_ALREADY_EXISTS: i16 = 36;
/// The time in which the records of `acks=0` must arrive.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(60);

pub(crate) fn records(builder: BatchBuilder<'_>, label: &str, count: i32) -> anyhow::Result<Vec<u8>> {
    let values = Vec::from_iter((0..count).map(|delta| format!("{label}.{delta}")));
    let records =
        (0..).zip(&values).map(|(delta, value)| NewRecord::new(delta, now_ms()).value(value.as_bytes()));
    Ok(records.fold(builder, BatchBuilder::record).build()?)
}

pub(crate) fn produce(
    topic: &str,
    partition: usize,
    acks: i16,
    batch: Vec<u8>,
) -> anyhow::Result<ProduceRequest> {
    let data =
        PartitionProduceData::default().with_index(partition.try_into()?).with_records(Some(batch.into()));
    let topic = TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![data]);
    Ok(ProduceRequest::default().with_acks(acks).with_timeout_ms(120_000).with_topic_data(vec![topic]))
}

/// Returns the code and the offset of the only partition.
pub(crate) fn produced(response: &ProduceResponse) -> (i16, i64) {
    let mut results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    results.next().map_or((-1, -1), |result| (result.error_code, result.base_offset))
}

pub(crate) fn commit(
    group: &str,
    topic: &str,
    partition: usize,
    offset: i64,
) -> anyhow::Result<OffsetCommitRequest> {
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(partition.try_into()?)
        .with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(name(topic)).with_partitions(vec![partition]);
    Ok(OffsetCommitRequest::default()
        .with_group_id(GroupId(group.to_owned().into()))
        .with_topics(vec![topic]))
}

pub(crate) fn committed(response: &OffsetCommitResponse) -> i16 {
    response.topics.iter().flat_map(|topic| &topic.partitions).next().map_or(-1, |result| result.error_code)
}

impl Client {
    pub(crate) fn create(&mut self, topic: &str) -> anyhow::Result<()> {
        let new =
            CreatableTopic::default().with_name(name(topic)).with_num_partitions(PARTITIONS.try_into()?);
        let request = CreateTopicsRequest::default().with_topics(vec![new.with_replication_factor(1)]);
        wait_for("creation", PATIENCE, || {
            let response = self.call(&To::Any, (7, &request), |_| 0)?.topics.pop().context("no topic")?;
            ensure!([0, TOPIC_ALREADY_EXISTS].contains(&response.error_code), "{response:?}");
            Ok((response.error_code == 0).then_some(()))
        })?;
        (0..PARTITIONS).try_for_each(|partition| self.offset(topic, partition, LATEST).map(drop))
    }

    pub(crate) fn recreate(&mut self, topic: &str) -> anyhow::Result<()> {
        // A record tells the old log from the new one at a leader that lags behind the controller.
        (0..PARTITIONS)
            .try_for_each(|partition| self.write_plain((topic, partition), -1, "last", 1).map(drop))?;
        self.delete(topic)?;
        self.create(topic)?;
        (0..PARTITIONS).try_for_each(|partition| {
            wait_for(
                "empty log",
                PATIENCE,
                || Ok((self.offset(topic, partition, LATEST)? == 0).then_some(())),
            )
        })
    }

    pub(crate) fn delete(&mut self, topic: &str) -> anyhow::Result<()> {
        let request =
            DeleteTopicsRequest::default().with_topic_names(vec![name(topic)]).with_timeout_ms(120_000);
        let response = self.call(&To::Any, (5, &request), |_| 0)?;
        ensure!(response.responses.iter().all(|one| one.error_code == 0), "{response:?}");
        Ok(())
    }

    pub(crate) fn purge(&mut self, topic: &str, partition: usize) -> anyhow::Result<Seen> {
        let asked =
            DeleteRecordsPartition::default().with_partition_index(partition.try_into()?).with_offset(LATEST);
        let asked = DeleteRecordsTopic::default().with_name(name(topic)).with_partitions(vec![asked]);
        let request = DeleteRecordsRequest::default().with_topics(vec![asked]).with_timeout_ms(120_000);
        let code = |response: &DeleteRecordsResponse| {
            response.topics.iter().flat_map(|topic| &topic.partitions).next().map_or(-1, |one| one.error_code)
        };
        let response = self.call(&To::Leader(topic.to_owned(), partition), (2, &request), code)?;
        Ok(Seen::new(code(&response), self.offset(topic, partition, EARLIEST)?))
    }

    /// Writes each record in a request of its own. Returns the end of the partition.
    pub(crate) fn write_plain(
        &mut self,
        (topic, partition): (&str, usize),
        acks: i16,
        label: &str,
        count: i32,
    ) -> anyhow::Result<Seen> {
        let to = To::Leader(topic.to_owned(), partition);
        let end = self.offset(topic, partition, LATEST)? + i64::from(count);
        let request = |number| {
            produce(topic, partition, acks, records(BatchBuilder::new(0), &format!("{label}.{number}"), 1)?)
        };
        let requests = (0..count).map(request).collect::<anyhow::Result<Vec<_>>>()?;
        if acks == 0 {
            let mut wire = self.connect(&to)?;
            requests.iter().try_for_each(|request| wire.send(9, request).map(drop))?;
        } else {
            for request in &requests {
                self.call(&to, (9, request), |response| produced(response).0)?;
            }
        }
        // The caller compares the result, also if it is too low.
        _ = wait_for("records", UNACKNOWLEDGED_MAX, || {
            Ok((self.offset(topic, partition, LATEST)? >= end).then_some(()))
        });
        Ok(Seen::new(0, self.offset(topic, partition, LATEST)?))
    }

    pub(crate) fn offset(&mut self, topic: &str, partition: usize, time: i64) -> anyhow::Result<i64> {
        let asked =
            ListOffsetsPartition::default().with_partition_index(partition.try_into()?).with_timestamp(time);
        let asked = ListOffsetsTopic::default().with_name(name(topic)).with_partitions(vec![asked]);
        let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![asked]);
        let response = self.call(&To::Leader(topic.to_owned(), partition), (7, &request), |response| {
            response.topics.iter().flat_map(|topic| &topic.partitions).next().map_or(-1, |one| one.error_code)
        })?;
        let found = response.topics.iter().flat_map(|topic| &topic.partitions).next();
        Ok(found.filter(|one| one.error_code == 0).with_context(|| format!("{response:?}"))?.offset)
    }

    /// Returns the committed records from this offset on, and the offset after them.
    pub(crate) fn read(
        &mut self,
        topic: &str,
        partition: usize,
        mut from: i64,
    ) -> anyhow::Result<(Vec<(i64, String)>, i64)> {
        let mut all = Vec::new();
        loop {
            let asked =
                FetchPartition::default().with_partition(partition.try_into()?).with_fetch_offset(from);
            let asked = FetchTopic::default()
                .with_topic(name(topic))
                .with_partitions(vec![asked.with_partition_max_bytes(1 << 20)]);
            let request = FetchRequest::default().with_isolation_level(1).with_topics(vec![asked]);
            let response =
                self.call(&To::Leader(topic.to_owned(), partition), (12, &request), |response| {
                    response
                        .responses
                        .iter()
                        .flat_map(|topic| &topic.partitions)
                        .next()
                        .map_or(-1, |one| one.error_code)
                })?;
            let found = response
                .responses
                .into_iter()
                .flat_map(|topic| topic.partitions)
                .next()
                .context("no partition")?;
            ensure!(found.error_code == 0, "{found:?}");
            let aborted =
                found.aborted_transactions.iter().flatten().map(|one| (one.producer_id.0, one.first_offset));
            let first = from;
            for batch in batches(&found.records.clone().unwrap_or_default(), &Vec::from_iter(aborted)) {
                for record in batch.records().map_err(anyhow::Error::msg)? {
                    let record = record.map_err(anyhow::Error::msg)?;
                    let value = String::from_utf8_lossy(record.value().unwrap_or_default()).into_owned();
                    all.extend((record.offset >= first).then_some((record.offset, value)));
                }
                from = batch.end();
            }
            if from >= found.last_stable_offset {
                return Ok((all, from));
            }
        }
    }

    /// Returns the offsets of a group by the last part of the topic's name, and the partition.
    pub(crate) fn commits(&mut self, group: &str) -> anyhow::Result<Vec<(String, usize, i64)>> {
        let request =
            OffsetFetchRequest::default().with_group_id(GroupId(group.to_owned().into())).with_topics(None);
        let response =
            self.call(&To::Group(group.to_owned()), (7, &request), |response| response.error_code)?;
        ensure!(response.error_code == 0, "{response:?}");
        let mut all = Vec::new();
        for topic in &response.topics {
            let own = topic.name.rsplit('-').next().unwrap_or_default();
            for one in &topic.partitions {
                all.push((own.to_owned(), one.partition_index.try_into()?, one.committed_offset));
            }
        }
        all.sort();
        Ok(all)
    }
}
