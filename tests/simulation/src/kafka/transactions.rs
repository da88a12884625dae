//! The transaction coordinator. It writes each marker before it responds, and again if it or the leader moves just afterwards.

use std::collections::BTreeSet;

use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use verbatim_protocol::messages::describe_transactions_response::TransactionState;
use verbatim_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, DescribeTransactionsRequest,
    DescribeTransactionsResponse, EndTxnRequest, EndTxnResponse, InitProducerIdRequest,
    InitProducerIdResponse,
};
use verbatim_switch::Identity;

use super::clients::TRANSACTIONAL_ID;
use super::log::{Author, Marker};
use super::{Cluster, Context, Operation, Partition, Restriction, code, message, require};
use crate::system::{Ms, now};

/// The time in which the coordinator completes a transaction.
const COMPLETION: Ms = 20;
const TRANSACTIONAL_ID_NOT_FOUND: i16 = 105;

/// The state of a transactional id.
#[derive(Default)]
pub(super) struct Transactor {
    producer: i64,
    epoch: i16,
    timeout: Ms,
    begun: Option<Ms>,
    /// The result of the last transaction of a client in this epoch.
    has_committed: Option<bool>,
    partitions: BTreeSet<Partition>,
    /// The markers of a commit that is not recorded as complete, with their time.
    unconfirmed: Vec<(Partition, Marker, Ms)>,
}

impl Transactor {
    const fn state(&self) -> &'static str {
        match self.has_committed {
            _ if self.begun.is_some() => "Ongoing",
            Some(true) => "CompleteCommit",
            Some(false) => "CompleteAbort",
            None => "Empty",
        }
    }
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
        let Identity { id, epoch } =
            self.init_transactor(id, producer, request.transaction_timeout_ms.into());
        message!(InitProducerIdResponse { producer_id: id.into(), producer_epoch: epoch })
    }

    pub(super) fn init_transactor(&mut self, id: &str, producer: i64, timeout: Ms) -> Identity {
        let new = Transactor { producer, epoch: -1, timeout, ..Transactor::default() };
        self.transactors.entry(id.to_owned()).or_insert(new).has_committed = None;
        self.fence_transactor(id);
        let Transactor { producer, epoch, .. } = self.transactors[id];
        Identity { id: producer, epoch }
    }

    pub(super) fn describe_transactions(
        &self,
        context: Context,
        request: &DescribeTransactionsRequest,
    ) -> DescribeTransactionsResponse {
        let states = request.transactional_ids.iter().map(|id| {
            let state = match (self.check_coordinator(context), self.transactors.get(id.as_str())) {
                (Err(error), _) => message!(TransactionState { error_code: error.number() }),
                (_, None) => message!(TransactionState { error_code: TRANSACTIONAL_ID_NOT_FOUND }),
                (_, Some(one)) => message!(TransactionState {
                    transaction_state: one.state().into(),
                    transaction_timeout_ms: one.timeout.try_into().unwrap(),
                    producer_id: one.producer.into(),
                    producer_epoch: one.epoch
                }),
            };
            state.with_transactional_id(id.clone())
        });
        message!(DescribeTransactionsResponse { transaction_states: states.collect() })
    }

    pub(super) fn add_for_client(
        &mut self,
        producer: Identity,
        partition: &Partition,
    ) -> Result<(), ErrorCode> {
        let transactor = self.client(producer)?;
        transactor.begun.get_or_insert(now());
        transactor.partitions.insert(partition.clone());
        Ok(())
    }

    pub(super) fn end_for_client(&mut self, producer: Identity, commits: bool) -> Result<(), ErrorCode> {
        let transactor = self.client(producer)?;
        require(
            transactor.begun.is_some() || transactor.has_committed == Some(commits),
            ErrorCode::InvalidTxnState,
        )?;
        transactor.has_committed = Some(commits);
        self.end_transaction(TRANSACTIONAL_ID, commits);
        Ok(())
    }

    fn client(&mut self, producer: Identity) -> Result<&mut Transactor, ErrorCode> {
        let known = self.transactors.get_mut(TRANSACTIONAL_ID).filter(|one| one.producer == producer.id);
        let transactor = known.ok_or(ErrorCode::InvalidProducerIdMapping)?;
        require(transactor.epoch == producer.epoch, ErrorCode::InvalidProducerEpoch).map(|()| transactor)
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
            .filter(|_| commits && id != TRANSACTIONAL_ID)
            .map(|one| (one.clone(), marker, now()))
            .collect();
        for partition in std::mem::take(&mut transactor.partitions) {
            // The topic may have been deleted.
            let _ = match id {
                TRANSACTIONAL_ID => self
                    .log(&partition.topic, partition.index)
                    .and_then(|log| log.mark(marker, Author::Application))
                    .map(drop),
                _ => self.mark(partition, marker),
            };
        }
    }
}
