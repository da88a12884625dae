//! DescribeProducers, v0.
//!
//! - Returns the producers that a partition knows: id, epoch, last sequence number (-1 before the first
//!   batch), last timestamp, epoch of the coordinator that wrote the last marker, and first offset of the
//!   open transaction (-1 if there is none). They are sorted by id. On an exact topic, they are the source's
//!   producers.
//! - The partition's append thread collects them, so the response reflects every acknowledged write.
//! - Needs Read for the topic. Otherwise, the error is 29.
//! - Unknown topics and partitions are 3, invalid names are 17, and offline partitions are 56, each with a
//!   message. A partition that is named several times is listed once.

use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse, ProducerId};
use verbatim_contract::ProducerState as Remembered;

use super::names;
use super::size::{Size, TooLarge};
use crate::access::Access;
use crate::acls::Operation;
use crate::catalogue::{self, PartitionId, Snapshot};
use crate::errors::{self, ApiError};
use crate::host::{Caller, Host};
use crate::partition::Worker;

pub(super) async fn handle(
    host: &Host,
    access: &Access,
    request: DescribeProducersRequest,
) -> Result<DescribeProducersResponse, TooLarge> {
    let asked = request.topics.into_iter().map(|topic| (topic.name, topic.partition_indexes));
    let wanted = names::partitions(asked);
    // Limit concurrent requests, because each holds the results of some partitions while it waits for others.
    let _turn = host.connections.collecting.acquire().await;
    let mut size = Size::new(host);
    let snapshot = host.catalogue.snapshot();
    let mut topics = Vec::with_capacity(wanted.len());
    for (name, indices) in wanted {
        let mut partitions = Vec::with_capacity(indices.len());
        for index in indices {
            let producers = producers(Caller { host, access }, &snapshot, &name, index, &mut size).await?;
            let (code, text) = errors::fields(&producers);
            let response = PartitionResponse::default().with_partition_index(index);
            partitions.push(
                response
                    .with_error_code(code)
                    .with_error_message(text)
                    .with_active_producers(producers.unwrap_or_default()),
            );
        }
        topics.push(TopicResponse::default().with_name(name).with_partitions(partitions));
    }
    Ok(DescribeProducersResponse::default().with_topics(topics))
}

async fn producers(
    caller: Caller<'_>,
    snapshot: &Snapshot,
    name: &str,
    index: i32,
    size: &mut Size,
) -> Result<Result<Vec<ProducerState>, ApiError>, TooLarge> {
    let Caller { host, .. } = caller;
    let id = match find(caller, snapshot, name, index) {
        Ok(id) => id,
        Err(error) => return Ok(Err(error)),
    };
    let appender = host.partitions.appender(id);
    match appender.call(move |worker| worker.online(id).map(|found| found.log().producers().count())).await {
        Ok(Ok(count)) => size.add(count, 0)?,
        Ok(Err(error)) | Err(error) => return Ok(Err(error)),
    }
    Ok(appender.call(move |worker| worker.describe_producers(id)).await.flatten())
}

fn find(
    Caller { host, access }: Caller<'_>,
    snapshot: &Snapshot,
    name: &str,
    index: i32,
) -> Result<PartitionId, ApiError> {
    catalogue::check_name(name)?;
    access.topic(Operation::Read, name)?;
    let topic = snapshot.topic(name).ok_or_else(|| host.partitions.missing(name))?;
    host.partitions.find(topic, index)?;
    Ok(PartitionId { topic: topic.id, index: u32::try_from(index).unwrap_or(0) })
}

impl Worker {
    fn describe_producers(&mut self, id: PartitionId) -> Result<Vec<ProducerState>, ApiError> {
        let log = self.online(id)?.log();
        let mut producers: Vec<_> = log.producers().map(|(id, state)| producer_state(id, state)).collect();
        producers.sort_unstable_by_key(|producer| producer.producer_id);
        Ok(producers)
    }
}

fn producer_state(id: i64, state: &Remembered) -> ProducerState {
    ProducerState::default()
        .with_producer_id(ProducerId(id))
        .with_producer_epoch(i32::from(state.producer_epoch))
        .with_last_sequence(state.last().last_sequence)
        .with_last_timestamp(state.last_timestamp)
        .with_coordinator_epoch(state.coordinator_epoch)
        .with_current_txn_start_offset(state.open_transaction.unwrap_or(-1))
}
