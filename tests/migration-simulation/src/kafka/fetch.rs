//! The requests that read a log.

use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use verbatim_protocol::messages::fetch_request::FetchPartition;
use verbatim_protocol::messages::fetch_response::{
    AbortedTransaction, FetchableTopicResponse, PartitionData,
};
use verbatim_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use verbatim_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use verbatim_protocol::messages::{
    DescribeProducersRequest, DescribeProducersResponse, FetchRequest, FetchResponse, ListOffsetsRequest,
    ListOffsetsResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};

use super::log::Log;
use super::{Cluster, Context, Operation, Restriction, code, message, require};

const READ_COMMITTED: i8 = 1;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;

impl Cluster {
    /// Returns `None` while the request waits for records. It opens no fetch session.
    pub(super) fn fetch(&mut self, context: Context, request: &FetchRequest) -> Option<FetchResponse> {
        let needs_leader = self.has(Restriction::NoFollowers)
            || self.has(Restriction::FollowersNeedRack) && request.rack_id.is_empty();
        let mut is_due = request.min_bytes <= 0 || context.waited.unwrap_or(0) >= request.max_wait_ms.into();
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|one| {
                let result = self.resolve(&topic.topic, topic.topic_id).and_then(|name| {
                    let log = self.permitted_log(Operation::Read, &name, one.partition)?;
                    let node = if needs_leader { context.node } else { log.leader };
                    read(log.led(node, one.current_leader_epoch)?, one, request.isolation_level)
                });
                let data = result.unwrap_or_else(|error| {
                    message!(PartitionData { error_code: error.number(), high_watermark: -1 })
                });
                is_due |= data.error_code != 0
                    || data.diverging_epoch.epoch >= 0
                    || data.records.iter().any(|bytes| !bytes.is_empty());
                data.with_partition_index(one.partition)
            });
            message!(FetchableTopicResponse {
                topic: topic.topic.clone(),
                topic_id: topic.topic_id,
                partitions: partitions.collect()
            })
        });
        let response = message!(FetchResponse { responses: topics.collect() });
        is_due.then_some(response)
    }

    pub(super) fn list_offsets(
        &mut self,
        context: Context,
        request: &ListOffsetsRequest,
    ) -> ListOffsetsResponse {
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|one| {
                let log = self.permitted_log(Operation::Describe, &topic.name, one.partition_index);
                let listed = match log.and_then(|log| log.led(context.node, one.current_leader_epoch)) {
                    Ok(log) => list(log, one.timestamp, request.isolation_level).unwrap_or_default(),
                    Err(error) => message!(ListOffsetsPartitionResponse { error_code: error.number() }),
                };
                listed.with_partition_index(one.partition_index)
            });
            message!(ListOffsetsTopicResponse { name: topic.name.clone(), partitions: partitions.collect() })
        });
        message!(ListOffsetsResponse { topics: topics.collect() })
    }

    pub(super) fn offset_for_leader_epoch(
        &mut self,
        context: Context,
        request: &OffsetForLeaderEpochRequest,
    ) -> OffsetForLeaderEpochResponse {
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|one| {
                let log = self
                    .log(&topic.topic, one.partition)
                    .and_then(|log| log.led(context.node, one.current_leader_epoch));
                let end = log.as_ref().ok().and_then(|log| log.end_of_epoch(one.leader_epoch));
                message!(EpochEndOffset {
                    partition: one.partition,
                    error_code: code(&log),
                    leader_epoch: end.map_or(-1, |_| one.leader_epoch),
                    end_offset: end.unwrap_or(-1)
                })
            });
            message!(OffsetForLeaderTopicResult {
                topic: topic.topic.clone(),
                partitions: partitions.collect()
            })
        });
        message!(OffsetForLeaderEpochResponse { topics: topics.collect() })
    }

    pub(super) fn describe_producers(
        &mut self,
        request: &DescribeProducersRequest,
    ) -> DescribeProducersResponse {
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partition_indexes.iter().map(|&index| {
                let found = self.permitted_log(Operation::Read, &topic.name, index).map(|log| producers(log));
                message!(PartitionResponse {
                    partition_index: index,
                    error_code: code(&found),
                    active_producers: found.unwrap_or_default()
                })
            });
            message!(TopicResponse { name: topic.name.clone(), partitions: partitions.collect() })
        });
        message!(DescribeProducersResponse { topics: topics.collect() })
    }
}

fn visible_end(log: &Log, isolation: i8) -> i64 {
    if isolation == READ_COMMITTED { log.stable() } else { log.end }
}

fn read(log: &Log, asked: &FetchPartition, isolation: i8) -> Result<PartitionData, ErrorCode> {
    let from = asked.fetch_offset;
    let to = visible_end(log, isolation);
    let mut data = message!(PartitionData {
        high_watermark: log.end,
        last_stable_offset: log.stable(),
        log_start_offset: log.start
    });
    if asked.last_fetched_epoch >= 0 {
        let end = log.end_of_epoch(asked.last_fetched_epoch).ok_or(ErrorCode::OffsetOutOfRange)?;
        if end < from {
            data.diverging_epoch.epoch = asked.last_fetched_epoch;
            data.diverging_epoch.end_offset = end;
            return Ok(data);
        }
    }
    require((log.start..=log.end).contains(&from), ErrorCode::OffsetOutOfRange)?;
    let first = log.batches.partition_point(|batch| batch.header.next_offset() <= Some(from));
    let mut bytes = Vec::new();
    for batch in log.batches[first..].iter().take_while(|batch| batch.header.base_offset < to) {
        if !bytes.is_empty()
            && bytes.len() + batch.bytes.len() > asked.partition_max_bytes.try_into().unwrap()
        {
            break;
        }
        bytes.extend_from_slice(&batch.bytes);
    }
    let aborted = log.aborted.iter().filter(|one| one.offsets.end > from && one.offsets.start < to);
    let aborted = aborted.map(|one| {
        message!(AbortedTransaction { producer_id: one.producer.into(), first_offset: one.offsets.start })
    });
    Ok(data
        .with_records(Some(bytes.into()))
        .with_aborted_transactions((isolation == READ_COMMITTED).then(|| aborted.collect())))
}

fn list(log: &Log, asked: i64, isolation: i8) -> Option<ListOffsetsPartitionResponse> {
    let visible = log.start..visible_end(log, isolation);
    let mut records =
        log.batches.iter().flat_map(|batch| &batch.records).filter(|one| visible.contains(&one.offset));
    let (offset, timestamp) = match asked {
        LATEST => (visible.end, -1),
        EARLIEST | EARLIEST_LOCAL => (visible.start, -1),
        MAX_TIMESTAMP => records.min_by_key(|one| -one.timestamp).map(|one| (one.offset, one.timestamp))?,
        _ => records.find(|one| one.timestamp >= asked).map(|one| (one.offset, one.timestamp))?,
    };
    let epoch = if asked == LATEST { log.epoch() } else { log.epoch_at(offset) };
    Some(message!(ListOffsetsPartitionResponse { offset: offset, timestamp: timestamp, leader_epoch: epoch }))
}

fn producers(log: &Log) -> Vec<ProducerState> {
    let states = log.producers.iter().map(|(&id, producer)| {
        message!(ProducerState {
            producer_id: id.into(),
            producer_epoch: producer.epoch.into(),
            last_sequence: producer.batches.front().map_or(-1, |last| last.last_sequence()),
            last_timestamp: producer.timestamp,
            coordinator_epoch: producer.coordinator_epoch.unwrap_or(-1),
            current_txn_start_offset: log.open.get(&id).copied().unwrap_or(-1),
        })
    });
    states.collect()
}
