//! Makes one request of the jobs of several partitions, and reads the result of each from its response.

use std::collections::{BTreeMap, HashMap};

use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::Partition;
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::ApiKey;
use verbatim_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use verbatim_protocol::messages::{
    DeleteRecordsRequest, ListOffsetsRequest, ListOffsetsResponse, ProduceRequest, ProduceResponse,
    ProducerId, TopicName, WriteTxnMarkersRequest,
};
use verbatim_protocol::protocol::StrBytes;

use super::{Failure, Job, Markers, PartitionLeader, Request};
use crate::requests::{self, NOT_ANSWERED, REPLICATION_MS, by_topic, text};

/// The first version of ListOffsets with an isolation level.
const LIST_OFFSETS_FROM: i16 = 2;
const START: OffsetQuery = (-2, 0);
const END: OffsetQuery = (-1, 0);
const STABLE: OffsetQuery = (-1, 1);

/// A timestamp and an isolation level of ListOffsets.
type OffsetQuery = (i64, i8);

/// The requests of several partitions that travel together.
type Round<'a> = Vec<(&'a PartitionLeader, &'a Request)>;

/// The results of requests that have been written.
pub(super) type Pending = BoxFuture<'static, Result<Responses, ClientError>>;

/// The results by query, topic and index.
#[derive(Default)]
pub(super) struct Responses {
    results: HashMap<(OffsetQuery, StrBytes, i32), Result<i64, Failure>>,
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
        question: OffsetQuery,
        topic: &TopicName,
        index: i32,
        result: Result<i64, (i16, Option<StrBytes>)>,
    ) {
        let result = result.map_err(|(code, message)| Failure::Refused {
            code,
            message: message.unwrap_or_default().to_string(),
        });
        self.results.entry((question, topic.0.clone(), index)).or_insert(result);
    }

    /// Adds later results for the partitions that have no error.
    pub(super) fn extend(&mut self, later: Self) {
        later.results.into_iter().for_each(|(key, result)| _ = self.results.entry(key).or_insert(result));
    }

    fn listed(&mut self, question: OffsetQuery, response: &ListOffsetsResponse) {
        for topic in &response.topics {
            for one in &topic.partitions {
                self.add(question, &topic.name, one.partition_index, unless(one.error_code, one.offset));
            }
        }
    }
}

/// Returns the requests that have this position in their jobs.
pub(super) fn round(jobs: &[Job], position: usize) -> impl Iterator<Item = (&PartitionLeader, &Request)> {
    jobs.iter().filter_map(move |job| Some((&job.leader, job.requests.get(position)?)))
}

pub(super) async fn append_all(connection: &Connection, jobs: &[Job]) -> Result<Vec<Pending>, ClientError> {
    let mut sent = Vec::new();
    let last = jobs.iter().map(|job| job.requests.len()).max().unwrap_or(0).saturating_sub(1);
    for position in 0..=last {
        // The earlier requests share one timeout, so that together they delay the last one no longer than a single
        // request could.
        let timeout_ms =
            REPLICATION_MS / if position < last { i32::try_from(last).unwrap_or(i32::MAX) } else { 1 };
        let submitted = append(connection, round(jobs, position).collect(), timeout_ms).await;
        sent.push(submitted.map_err(|error| if position == 0 { error } else { after_write(&error) })?);
    }
    Ok(sent)
}

/// Turns an error into one that tells the caller that a write may have been sent.
pub(super) fn after_write(error: &ClientError) -> ClientError {
    ClientError::Closed { reason: error.to_string() }
}

pub(super) async fn append(
    connection: &Connection,
    round: Round<'_>,
    timeout_ms: i32,
) -> Result<Pending, ClientError> {
    let (version, request) = produce(connection, &round)?;
    let names = request.topic_data.iter().map(|topic| (topic.topic_id, topic.name.clone())).collect();
    let response = connection.submit_produce(version, request.with_timeout_ms(timeout_ms)).await?;
    Ok(Box::pin(async move { Ok(appended(response.await?, &names)) }))
}

/// Returns the request for the batches of a round, with its version.
pub(super) fn produce(
    connection: &Connection,
    round: &Round<'_>,
) -> Result<(i16, ProduceRequest), ClientError> {
    // With the topic id, a write that comes late cannot reach a later topic of the same name.
    let ids: HashMap<&str, _> =
        round.iter().map(|(leader, _)| (leader.partition.topic.as_str(), leader.topic_id)).collect();
    let version = match ids.values().any(Uuid::is_nil) {
        true => requests::produce_version(connection)?,
        false => connection.version_of(ApiKey::Produce)?,
    };
    let batches =
        round.iter().filter_map(|(leader, request)| Some((&*leader.partition, request.batch()?.clone())));
    let mut request = requests::produce(batches);
    for topic in &mut request.topic_data {
        topic.topic_id = ids.get(topic.name.as_str()).copied().unwrap_or_default();
    }
    Ok((version, request))
}

fn appended(response: ProduceResponse, names: &HashMap<Uuid, TopicName>) -> Responses {
    let mut responses = Responses::default();
    for topic in response.responses {
        let name = names.get(&topic.topic_id).filter(|_| topic.name.is_empty()).unwrap_or(&topic.name);
        for one in topic.partition_responses {
            let message = one.record_errors.into_iter().find_map(|error| error.batch_index_error_message);
            let result = match one.error_code {
                0 if one.log_append_time_ms >= 0 => Ok(super::RESTAMPED),
                0 => Ok(one.base_offset),
                code => Err((code, message.or(one.error_message))),
            };
            responses.add(END, name, one.index, result);
        }
    }
    responses
}

/// Writes markers, and asks for the ends without waiting in between. Kafka reports only one result for many markers.
pub(super) async fn markers(connection: &Connection, jobs: &[Job]) -> Result<Pending, ClientError> {
    let written = write_markers(connection, round(jobs, 0).collect()).await?;
    let listed = list(connection, jobs, END).await.map_err(|error| after_write(&error))?;
    Ok(Box::pin(async move {
        let mut responses = written.await?;
        responses.listed(END, &listed.await?);
        Ok(responses)
    }))
}

/// Writes the markers of a round. Only partitions with an error have a result.
pub(super) async fn write_markers(connection: &Connection, round: Round<'_>) -> Result<Pending, ClientError> {
    // A broker appends to all partitions of an entry at once.
    let mut entries: BTreeMap<Markers, Vec<_>> = BTreeMap::new();
    for (leader, request) in round {
        if let Some(markers) = request.markers() {
            entries.entry(markers).or_default().push((&*leader.partition, leader.partition.index));
        }
    }
    let markers =
        entries.into_iter().flat_map(|(Markers { producer, epoch, generation, count }, partitions)| {
            let topics = by_topic(partitions).map(|(name, mut indexes)| {
                // Probes of several tasks name the same partition, and Kafka would wait for a result of each.
                indexes.sort_unstable();
                indexes.dedup();
                WritableTxnMarkerTopic::default().with_name(name).with_partition_indexes(indexes)
            });
            let marker = WritableTxnMarker::default()
                .with_producer_id(ProducerId(producer))
                .with_producer_epoch(epoch)
                .with_transaction_result(true);
            vec![marker.with_coordinator_epoch(generation).with_topics(topics.collect()); count]
        });
    let request = WriteTxnMarkersRequest::default().with_markers(markers.collect());
    let written = connection.submit(connection.version_of(ApiKey::WriteTxnMarkers)?, &request).await?;
    Ok(Box::pin(async move {
        let mut responses = Responses::default();
        for topic in written.await?.markers.into_iter().flat_map(|marker| marker.topics) {
            for one in topic.partitions.iter().filter(|one| one.error_code != 0) {
                responses.add(END, &topic.name, one.partition_index, Err((one.error_code, None)));
            }
        }
        Ok(responses)
    }))
}

pub(super) async fn offsets(connection: &Connection, jobs: &[Job]) -> Result<Responses, ClientError> {
    let mut responses = Responses::default();
    let mut sent = Vec::new();
    for asked in [START, END, STABLE] {
        if round(jobs, 0).any(|(_, request)| question(request) == asked) {
            sent.push((asked, list(connection, jobs, asked).await?));
        }
    }
    for (asked, response) in sent {
        responses.listed(asked, &response.await?);
    }
    Ok(responses)
}

pub(super) async fn delete(connection: &Connection, jobs: &[Job]) -> Result<Responses, ClientError> {
    let mut responses = Responses::default();
    let parts = round(jobs, 0).filter_map(|(leader, request)| {
        let Request::Delete(offset) = *request else { return None };
        let partition = &*leader.partition;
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
            responses.add(END, &topic.name, one.partition_index, unless(one.error_code, one.low_watermark));
        }
    }
    Ok(responses)
}

async fn list(
    connection: &Connection,
    jobs: &[Job],
    asked: OffsetQuery,
) -> Result<impl Future<Output = Result<ListOffsetsResponse, ClientError>> + use<>, ClientError> {
    let version = connection.versions().highest(
        ApiKey::ListOffsets,
        LIST_OFFSETS_FROM,
        ApiKey::ListOffsets.api().max,
    )?;
    let parts = round(jobs, 0).filter(|(_, request)| question(request) == asked).map(|(leader, _)| {
        let part = ListOffsetsPartition::default()
            .with_partition_index(leader.partition.index)
            .with_timestamp(asked.0);
        (&*leader.partition, part.with_current_leader_epoch(leader.epoch))
    });
    let topics = by_topic(parts)
        .map(|(name, parts)| ListOffsetsTopic::default().with_name(name).with_partitions(parts));
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_isolation_level(asked.1);
    connection.submit(version, &request.with_topics(topics.collect())).await
}

fn question(request: &Request) -> OffsetQuery {
    match request {
        Request::Start => START,
        Request::Stable => STABLE,
        _ => END,
    }
}

fn unless(code: i16, offset: i64) -> Result<i64, (i16, Option<StrBytes>)> {
    if code == 0 { Ok(offset) } else { Err((code, None)) }
}
