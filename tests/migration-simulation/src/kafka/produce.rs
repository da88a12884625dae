//! The requests that change a log.

use verbatim_batch::Header;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use verbatim_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use verbatim_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use verbatim_protocol::messages::{
    DeleteRecordsRequest, DeleteRecordsResponse, ProduceRequest, ProduceResponse, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};

use super::clients::Effect;
use super::log::{self, Author, Marker};
use super::{Change, Cluster, Context, Operation, Partition, Restriction, code, message, require};
use crate::applications::APPLICATION;
use crate::system::START;

impl Cluster {
    pub(super) fn produce(&mut self, context: Context, request: &ProduceRequest) -> ProduceResponse {
        let topics = request.topic_data.iter().map(|topic| {
            let partitions = topic.partition_data.iter().map(|one| {
                let result = self.resolve(&topic.name, topic.topic_id).and_then(|topic| {
                    let partition = Partition { topic, index: one.index };
                    let batch = one.records.as_deref().unwrap_or_default();
                    match context.role {
                        Some(_) => self.append_for_client(context, partition, batch),
                        None => self.append(context, partition, batch, request.acks),
                    }
                });
                message!(PartitionProduceResponse {
                    index: one.index,
                    error_code: code(&result),
                    base_offset: result.unwrap_or(-1)
                })
            });
            message!(TopicProduceResponse {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partition_responses: partitions.collect()
            })
        });
        message!(ProduceResponse { responses: topics.collect() })
    }

    fn append(
        &mut self,
        context: Context,
        partition: Partition,
        batch: &[u8],
        acks: i16,
    ) -> Result<i64, ErrorCode> {
        let is_refused = self.refuses_writes;
        let lacks_replicas = acks == -1 && self.is_below_min_insync(&partition.topic);
        let log =
            self.permitted_log(Operation::Write, &partition.topic, partition.index)?.led(context.node, -1)?;
        if is_refused {
            log.expire_producers(START);
            return Err(ErrorCode::NotEnoughReplicas);
        }
        require(!lacks_replicas, ErrorCode::NotEnoughReplicas)?;
        let before = log.batches.len();
        let offset = log.append(batch.to_vec(), Author::Verbatim)?;
        let records = log.batches.get(before).map(|batch| batch.records.clone());
        if let Some(records) = records {
            self.roll(&partition);
            self.changes.push(Change::Records { partition, records });
        }
        Ok(offset)
    }

    fn append_for_client(
        &mut self,
        context: Context,
        partition: Partition,
        batch: &[u8],
    ) -> Result<i64, ErrorCode> {
        let values = Vec::from_iter(log::records(batch).into_iter().filter_map(|record| record.value));
        let end = self.log(&partition.topic, partition.index)?.end;
        let result = self.admit(context, &partition, &Header::read(batch).unwrap()).and_then(|()| {
            self.log(&partition.topic, partition.index)?.append(batch.to_vec(), Author::Application)
        });
        match result {
            Ok(offset) if offset < end => {}
            Ok(offset) => self.note_effect(
                context,
                Effect::Append {
                    topic: partition.topic.clone(),
                    text: format!("appends {values:?} to {partition} at {offset}"),
                },
            ),
            Err(_) => self.note_effect(context, Effect::RefusedWrite { values }),
        }
        result
    }

    fn admit(&mut self, context: Context, partition: &Partition, header: &Header) -> Result<(), ErrorCode> {
        require(
            self.allows(APPLICATION, Operation::Write, &partition.topic),
            ErrorCode::TopicAuthorizationFailed,
        )?;
        self.log(&partition.topic, partition.index)?.led(context.node, -1)?;
        if header.attributes.is_transactional() {
            self.verify(context, partition, (header.producer_id, header.producer_epoch))?;
        }
        require(!self.refuses_writes, ErrorCode::NotEnoughReplicas)
    }

    pub(super) fn write_txn_markers(
        &mut self,
        context: Context,
        request: &WriteTxnMarkersRequest,
    ) -> WriteTxnMarkersResponse {
        let markers = request.markers.iter().map(|one| {
            let marker = Marker {
                producer: one.producer_id.0,
                epoch: one.producer_epoch,
                coordinator_epoch: one.coordinator_epoch,
                commits: one.transaction_result,
            };
            let topics = one.topics.iter().map(|topic| {
                let partitions = topic.partition_indexes.iter().map(|&index| {
                    let result = require(self.setup.allows_markers, ErrorCode::ClusterAuthorizationFailed)
                        .and_then(|()| {
                            self.log(&topic.name, index)?.led(context.node, -1)?;
                            let is_refused = self.refuses_writes || self.is_below_min_insync(&topic.name);
                            require(!is_refused, ErrorCode::NotEnoughReplicas)?;
                            if self.has(Restriction::DroppedMarkers) {
                                return Ok(());
                            }
                            self.mark(Partition::new(&topic.name, index), marker)
                        });
                    message!(WritableTxnMarkerPartitionResult {
                        partition_index: index,
                        error_code: code(&result)
                    })
                });
                message!(WritableTxnMarkerTopicResult {
                    name: topic.name.clone(),
                    partitions: partitions.collect()
                })
            });
            message!(WritableTxnMarkerResult { producer_id: one.producer_id, topics: topics.collect() })
        });
        message!(WriteTxnMarkersResponse { markers: markers.collect() })
    }

    pub(super) fn mark(&mut self, partition: Partition, marker: Marker) -> Result<(), ErrorCode> {
        let offset = self.log(&partition.topic, partition.index)?.mark(marker, Author::Verbatim)?;
        self.roll(&partition);
        self.changes.push(Change::Marker { partition, offset });
        Ok(())
    }

    pub(super) fn delete_records(
        &mut self,
        context: Context,
        request: &DeleteRecordsRequest,
    ) -> DeleteRecordsResponse {
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|one| {
                let result =
                    self.raise_start(context, Partition::new(&topic.name, one.partition_index), one.offset);
                message!(DeleteRecordsPartitionResult {
                    partition_index: one.partition_index,
                    error_code: code(&result),
                    low_watermark: result.unwrap_or(-1)
                })
            });
            message!(DeleteRecordsTopicResult { name: topic.name.clone(), partitions: partitions.collect() })
        });
        message!(DeleteRecordsResponse { topics: topics.collect() })
    }

    fn raise_start(&mut self, context: Context, partition: Partition, offset: i64) -> Result<i64, ErrorCode> {
        let policy = self.topics.get(&partition.topic).and_then(|topic| topic.configs.get("cleanup.policy"));
        let may_delete =
            !self.has(Restriction::NoDeleteRecords) && policy.is_none_or(|policy| policy.contains("delete"));
        let log = self
            .permitted_log(Operation::Delete, &partition.topic, partition.index)?
            .led(context.node, -1)?;
        require(may_delete, ErrorCode::PolicyViolation)?;
        require((0..=log.end).contains(&offset), ErrorCode::OffsetOutOfRange)?;
        if offset <= log.start {
            return Ok(log.start);
        }
        log.stored_start.get_or_insert(log.start);
        log.start = offset;
        self.changes.push(Change::Start { partition, offset });
        Ok(offset)
    }
}
