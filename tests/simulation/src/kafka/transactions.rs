//! The transaction coordinator. It writes each marker before it responds, and again if it or the leader moves just afterwards.

use std::collections::BTreeSet;

use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use verbatim_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, EndTxnRequest, EndTxnResponse,
    InitProducerIdRequest, InitProducerIdResponse,
};

use super::log::Marker;
use super::{Cluster, Context, Operation, Partition, Restriction, code, message, require};
use crate::system::{Ms, now};

/// The time in which the coordinator completes a transaction.
const COMPLETION: Ms = 20;

/// The state of a transactional id.
#[derive(Default)]
pub(super) struct Transactor {
    producer: i64,
    epoch: i16,
    timeout: Ms,
    begun: Option<Ms>,
    partitions: BTreeSet<Partition>,
    /// The markers of a commit that is not recorded as complete, with their time.
    unconfirmed: Vec<(Partition, Marker, Ms)>,
}

impl Cluster {
    pub(super) fn init_producer_id(
        &mut self,
        context: Context,
        request: &InitProducerIdRequest,
    ) -> InitProducerIdResponse {
        let producer = self.new_id();
        let Some(id) = &request.transactional_id else {
            return message!(InitProducerIdResponse { producer_id: producer.into() });
        };
        let allowed =
            require(!self.has(Restriction::NoTransactions), ErrorCode::TransactionalIdAuthorizationFailed);
        if let Err(error) = allowed.and(self.check_coordinator(context)) {
            return message!(InitProducerIdResponse { error_code: error.number() });
        }
        let new = Transactor {
            producer,
            epoch: -1,
            timeout: request.transaction_timeout_ms.into(),
            ..Transactor::default()
        };
        self.transactors.entry(id.to_string()).or_insert(new);
        self.fence_transactor(id);
        let Transactor { producer, epoch, .. } = self.transactors[id.as_str()];
        message!(InitProducerIdResponse { producer_id: producer.into(), producer_epoch: epoch })
    }

    pub(super) fn add_partitions_to_txn(
        &mut self,
        context: Context,
        request: &AddPartitionsToTxnRequest,
    ) -> AddPartitionsToTxnResponse {
        let mut add = |topic: &str, index| {
            self.permitted_log(Operation::Write, topic, index)?;
            let transactor = self.transactor(
                context,
                &request.v3_and_below_transactional_id,
                request.v3_and_below_producer_epoch,
            )?;
            transactor.begun.get_or_insert(now());
            let (producer, epoch) = (transactor.producer, transactor.epoch);
            if transactor.partitions.insert(Partition::new(topic, index)) && self.has(Restriction::TwoOffsets)
            {
                self.mark(
                    Partition::new(topic, index),
                    Marker { producer, epoch, coordinator_epoch: 0, commits: false },
                )?;
            }
            Ok(())
        };
        let topics = request.v3_and_below_topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|&index| {
                message!(AddPartitionsToTxnPartitionResult {
                    partition_index: index,
                    partition_error_code: code(&add(&topic.name, index))
                })
            });
            message!(AddPartitionsToTxnTopicResult {
                name: topic.name.clone(),
                results_by_partition: partitions.collect()
            })
        });
        message!(AddPartitionsToTxnResponse { results_by_topic_v3_and_below: topics.collect() })
    }

    pub(super) fn end_txn(&mut self, context: Context, request: &EndTxnRequest) -> EndTxnResponse {
        let error = code(&self.transactor(context, &request.transactional_id, request.producer_epoch));
        if error == 0 {
            self.end_transaction(&request.transactional_id, request.committed);
        }
        message!(EndTxnResponse { error_code: error })
    }

    pub(super) fn expire_transactions(&mut self) {
        let late = self
            .transactors
            .iter()
            .filter(|(_, one)| one.begun.is_some_and(|begun| begun + one.timeout < now()));
        for id in late.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.fence_transactor(&id);
        }
    }

    /// Writes the markers of incomplete transactions again, and returns the partition of each.
    pub(crate) fn repeat_markers(&mut self) -> Vec<Partition> {
        let mut all = Vec::from_iter(self.transactors.values_mut().flat_map(|one| one.unconfirmed.drain(..)));
        all.retain(|(partition, marker, at)| {
            at + COMPLETION >= now() && self.mark(partition.clone(), *marker).is_ok()
        });
        all.into_iter().map(|(partition, ..)| partition).collect()
    }

    pub(crate) fn has_transactions(&self) -> bool {
        self.transactors.values().any(|one| one.begun.is_some())
    }

    fn transactor(&mut self, context: Context, id: &str, epoch: i16) -> Result<&mut Transactor, ErrorCode> {
        self.check_coordinator(context)?;
        let transactor = self.transactors.get_mut(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        require(transactor.epoch == epoch, ErrorCode::InvalidProducerEpoch)?;
        Ok(transactor)
    }

    fn fence_transactor(&mut self, id: &str) {
        self.transactors.get_mut(id).unwrap().epoch += 1;
        self.end_transaction(id, false);
    }

    fn end_transaction(&mut self, id: &str, commits: bool) {
        let transactor = self.transactors.get_mut(id).unwrap();
        let marker =
            Marker { producer: transactor.producer, epoch: transactor.epoch, coordinator_epoch: 0, commits };
        transactor.begun = None;
        // A response to the next request proves the completion.
        transactor.unconfirmed = transactor
            .partitions
            .iter()
            .filter(|_| commits)
            .map(|one| (one.clone(), marker, now()))
            .collect();
        for partition in std::mem::take(&mut transactor.partitions) {
            // The topic may have been deleted.
            let _ = self.mark(partition, marker);
        }
    }
}
