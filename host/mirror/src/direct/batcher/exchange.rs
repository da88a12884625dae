//! Sends the jobs of one kind to a broker, and reads its responses.

use std::collections::HashMap;

use uuid::Uuid;
use verbatim_client::cluster::Partition;
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::ApiKey;
use verbatim_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use verbatim_protocol::messages::{
    DeleteRecordsRequest, ListOffsetsRequest, ListOffsetsResponse, ProducerId, TopicName,
    WriteTxnMarkersRequest,
};
use verbatim_protocol::protocol::StrBytes;

use super::{Failure, Job, Kind, Request};
use crate::requests::{self, NOT_ANSWERED, REPLICATION_MS, by_topic, text};

/// The first version of ListOffsets with an isolation level.
const LIST_OFFSETS_FROM: i16 = 2;
const START: Question = (-2, 0);
const END: Question = (-1, 0);
const STABLE: Question = (-1, 1);

/// A timestamp and an isolation level of ListOffsets.
type Question = (i64, i8);

/// The results by question, topic and index.
#[derive(Default)]
pub(super) struct Responses {
    results: HashMap<(Question, StrBytes, i32), Result<i64, Failure>>,
}

impl Responses {
    pub(super) fn take(&mut self, partition: &Partition, request: &Request) -> Result<i64, Failure> {
        let key = (question(request), text(&partition.topic), partition.index);
        // Probes of several tasks ask for the same missing partition.
        let result = self
            .results
            .get(&key)
            .filter(|result| result.is_err())
            .cloned()
            .or_else(|| self.results.remove(&key));
        result.unwrap_or(Err(Failure::Refused {
            code: NOT_ANSWERED,
            message: "the response omits the partition".to_owned(),
        }))
    }

    /// Adds a result, unless the partition already has an error.
    fn add(
        &mut self,
        question: Question,
        (topic, index): (&TopicName, i32),
        result: Result<i64, (i16, Option<StrBytes>)>,
    ) {
        let result = result.map_err(|(code, message)| Failure::Refused {
            code,
            message: message.unwrap_or_default().to_string(),
        });
        self.results.entry((question, topic.0.clone(), index)).or_insert(result);
    }

    fn listed(&mut self, question: Question, response: &ListOffsetsResponse) {
        for topic in &response.topics {
            for one in &topic.partitions {
                self.add(question, (&topic.name, one.partition_index), unless(one.error_code, one.offset));
            }
        }
    }
}

pub(super) async fn exchange(
    connection: &Connection,
    kind: Kind,
    jobs: &[Job],
) -> Result<Responses, ClientError> {
    let mut responses = Responses::default();
    match kind {
        Kind::Append => append(connection, jobs, &mut responses).await?,
        Kind::Markers => markers(connection, jobs, &mut responses).await?,
        Kind::Delete => delete(connection, jobs, &mut responses).await?,
        Kind::Offsets => {
            for asked in [START, END, STABLE] {
                if jobs.iter().any(|job| question(&job.request) == asked) {
                    responses.listed(asked, &list(connection, jobs, asked).await?.await?);
                }
            }
        }
    }
    Ok(responses)
}

async fn append(connection: &Connection, jobs: &[Job], responses: &mut Responses) -> Result<(), ClientError> {
    let batches = jobs.iter().filter_map(|job| match &job.request {
        Request::Append(batch) => Some((&*job.led.partition, batch.clone())),
        _ => None,
    });
    // With its id, a write that comes late cannot reach a later topic of the same name.
    let ids: HashMap<&str, _> =
        jobs.iter().map(|job| (job.led.partition.topic.as_str(), job.led.topic_id)).collect();
    let version = match ids.values().any(Uuid::is_nil) {
        true => requests::produce_version(connection)?,
        false => connection.version_of(ApiKey::Produce)?,
    };
    let (mut request, mut names) = (requests::produce(batches), HashMap::new());
    for topic in &mut request.topic_data {
        topic.topic_id = ids.get(topic.name.as_str()).copied().unwrap_or_default();
        names.insert(topic.topic_id, topic.name.clone());
    }
    let response = connection.submit_produce(version, request).await?.await?;
    for topic in response.responses {
        let name = names.get(&topic.topic_id).filter(|_| topic.name.is_empty()).unwrap_or(&topic.name);
        for one in topic.partition_responses {
            let message = one.record_errors.into_iter().find_map(|error| error.batch_index_error_message);
            let result = match one.error_code {
                0 if one.log_append_time_ms >= 0 => Ok(super::RESTAMPED),
                0 => Ok(one.base_offset),
                code => Err((code, message.or(one.error_message))),
            };
            responses.add(END, (name, one.index), result);
        }
    }
    Ok(())
}

/// Writes markers, and asks for the ends without waiting in between. Kafka reports only one result for many markers.
async fn markers(
    connection: &Connection,
    jobs: &[Job],
    responses: &mut Responses,
) -> Result<(), ClientError> {
    let markers = jobs.iter().flat_map(|job| {
        let Request::Markers { producer, generation, count } = job.request else { return Vec::new() };
        let Partition { topic, index } = &*job.led.partition;
        let topic = WritableTxnMarkerTopic::default()
            .with_name(TopicName(text(topic)))
            .with_partition_indexes(vec![*index]);
        let marker =
            WritableTxnMarker::default().with_producer_id(ProducerId(producer)).with_transaction_result(true);
        vec![marker.with_coordinator_epoch(generation).with_topics(vec![topic]); count]
    });
    let request = WriteTxnMarkersRequest::default().with_markers(markers.collect());
    let written = connection.submit(connection.version_of(ApiKey::WriteTxnMarkers)?, &request).await?;
    let listed = list(connection, jobs, END)
        .await
        .map_err(|error| ClientError::Closed { reason: error.to_string() })?;
    for topic in written.await?.markers.into_iter().flat_map(|marker| marker.topics) {
        for one in topic.partitions.iter().filter(|one| one.error_code != 0) {
            responses.add(END, (&topic.name, one.partition_index), Err((one.error_code, None)));
        }
    }
    responses.listed(END, &listed.await?);
    Ok(())
}

async fn delete(connection: &Connection, jobs: &[Job], responses: &mut Responses) -> Result<(), ClientError> {
    let parts = jobs.iter().filter_map(|job| {
        let Request::Delete(offset) = job.request else { return None };
        let partition = &*job.led.partition;
        Some((
            partition,
            DeleteRecordsPartition::default().with_partition_index(partition.index).with_offset(offset),
        ))
    });
    let topics = by_topic(parts)
        .map(|(name, parts)| DeleteRecordsTopic::default().with_name(name).with_partitions(parts));
    let request =
        DeleteRecordsRequest::default().with_timeout_ms(REPLICATION_MS).with_topics(topics.collect());
    for topic in connection.call(&request).await?.topics {
        for one in topic.partitions {
            responses.add(END, (&topic.name, one.partition_index), unless(one.error_code, one.low_watermark));
        }
    }
    Ok(())
}

async fn list(
    connection: &Connection,
    jobs: &[Job],
    asked: Question,
) -> Result<impl Future<Output = Result<ListOffsetsResponse, ClientError>> + use<>, ClientError> {
    let version = connection.versions().highest(
        ApiKey::ListOffsets,
        LIST_OFFSETS_FROM,
        ApiKey::ListOffsets.api().max,
    )?;
    let parts = jobs.iter().filter(|job| question(&job.request) == asked).map(|Job { led, .. }| {
        let part =
            ListOffsetsPartition::default().with_partition_index(led.partition.index).with_timestamp(asked.0);
        (&*led.partition, part.with_current_leader_epoch(led.epoch))
    });
    let topics = by_topic(parts)
        .map(|(name, parts)| ListOffsetsTopic::default().with_name(name).with_partitions(parts));
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_isolation_level(asked.1);
    connection.submit(version, &request.with_topics(topics.collect())).await
}

fn question(request: &Request) -> Question {
    match request {
        Request::Start => START,
        Request::Stable => STABLE,
        _ => END,
    }
}

fn unless(code: i16, offset: i64) -> Result<i64, (i16, Option<StrBytes>)> {
    if code == 0 { Ok(offset) } else { Err((code, None)) }
}
