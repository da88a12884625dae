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

use super::acls::MIGRATION;
use super::clients::{Effect, TRANSACTIONAL_ID};
use super::log::{Author, Marker};
use super::{Cluster, Context, Operation, Partition, Restriction, code, message, require};
use crate::applications::APPLICATION;
use crate::system::{Ms, now};

/// The time in which the coordinator completes a transaction.
const COMPLETION: Ms = 20;
const TRANSACTIONAL_ID_NOT_FOUND: i16 = 105;
/// The first versions of `transaction.version` 2, in which Produce adds its partitions, and EndTxn raises the epoch.
pub(crate) const ADDING_PRODUCE: i16 = 12;
pub(crate) const RAISING_END: i16 = 5;

/// The state of a transactional id.
#[derive(Default)]
pub(super) struct Transactor {
    producer: i64,
    epoch: i16,
    /// The previous epoch, if its own producer has raised it.
    last_epoch: Option<i16>,
    timeout: Ms,
    begun: Option<Ms>,
    /// The result of the last transaction of a client in this epoch.
    has_committed: Option<bool>,
    partitions: BTreeSet<Partition>,
    /// The markers of a commit that is not recorded as complete, with their time.
    unconfirmed: Vec<(Partition, Marker, Ms)>,
}

impl Transactor {
    /// Returns true if the partition is new to the transaction.
    fn add(&mut self, partition: Partition) -> bool {
        self.begun.get_or_insert(now());
        self.partitions.insert(partition)
    }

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
        let has_id = require(self.refused_ids == 0, ErrorCode::CoordinatorLoadInProgress);
        self.refused_ids = self.refused_ids.saturating_sub(1);
        if let Err(error) = allowed.and(has_id).and(self.check_coordinator(context)) {
            return message!(InitProducerIdResponse { error_code: error.number() });
        }
        match self.raise_epoch(context, id, producer, request) {
            Ok((id, epoch)) => {
                message!(InitProducerIdResponse { producer_id: id.into(), producer_epoch: epoch })
            }
            Err(error) => message!(InitProducerIdResponse { error_code: error.number() }),
        }
    }

    /// Answers InitProducerId. A producer that names its identity must be the latest one, and may repeat the request (KIP-360).
    fn raise_epoch(
        &mut self,
        context: Context,
        id: &str,
        unused: i64,
        request: &InitProducerIdRequest,
    ) -> Result<(i64, i16), ErrorCode> {
        let timeout = request.transaction_timeout_ms.into();
        let new = Transactor { producer: unused, epoch: -1, timeout, ..Transactor::default() };
        let transactor = self.transactors.entry(id.to_owned()).or_insert(new);
        let own = Some(request.producer_epoch).filter(|epoch| *epoch >= 0 && transactor.epoch >= 0);
        let is_retry = own.is_some() && own == transactor.last_epoch;
        let is_latest =
            |epoch| request.producer_id.0 == transactor.producer && (is_retry || epoch == transactor.epoch);
        require(own.is_none_or(is_latest), ErrorCode::InvalidProducerEpoch)?;
        transactor.last_epoch = own;
        transactor.has_committed = None;
        if !is_retry {
            self.fence_transactor(id);
            self.note_effect(context, Effect::Other("raises the epoch".to_owned()));
        }
        Ok((self.transactors[id].producer, self.transactors[id].epoch))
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

    /// Checks that a partition belongs to the transaction of a client's batch. Later versions of Produce add it.
    pub(super) fn verify(
        &mut self,
        context: Context,
        partition: &Partition,
        producer: (i64, i16),
    ) -> Result<(), ErrorCode> {
        let transactor = self.transactor(TRANSACTIONAL_ID, producer)?;
        if transactor.partitions.contains(partition) {
            return Ok(());
        }
        require(context.version >= ADDING_PRODUCE, ErrorCode::InvalidTxnState)?;
        transactor.add(partition.clone());
        self.note_effect(context, Effect::Other("adds a partition".to_owned()));
        Ok(())
    }

    pub(super) fn add_partitions_to_txn(
        &mut self,
        context: Context,
        request: &AddPartitionsToTxnRequest,
    ) -> AddPartitionsToTxnResponse {
        let mut add = |topic: &str, index| {
            let principal = if context.role.is_some() { APPLICATION } else { MIGRATION };
            require(self.allows(principal, Operation::Write, topic), ErrorCode::TopicAuthorizationFailed)?;
            self.log(topic, index)?;
            self.check_coordinator(context)?;
            let producer = request.v3_and_below_producer_id.0;
            let epoch = request.v3_and_below_producer_epoch;
            let is_new = self
                .transactor(&request.v3_and_below_transactional_id, (producer, epoch))?
                .add(Partition::new(topic, index));
            self.note_effect(context, Effect::Other("adds a partition".to_owned()));
            if is_new && self.has(Restriction::TwoOffsets) {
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
        match self.check_coordinator(context).and_then(|()| self.end(context, request)) {
            Ok(epoch) if context.version >= RAISING_END => {
                message!(EndTxnResponse { producer_id: request.producer_id, producer_epoch: epoch })
            }
            result => message!(EndTxnResponse { error_code: code(&result) }),
        }
    }

    /// Returns the epoch with which the producer goes on.
    fn end(&mut self, context: Context, request: &EndTxnRequest) -> Result<i16, ErrorCode> {
        let id = request.transactional_id.as_str();
        let commits = request.committed;
        let raises = context.version >= RAISING_END;
        let producer = request.producer_id.0;
        let next = request.producer_epoch + i16::from(raises);
        if let Ok(Transactor { begun: None, has_committed: Some(last), .. }) =
            self.transactor(id, (producer, next))
        {
            return require(*last == commits, ErrorCode::InvalidTxnState).map(|()| next);
        }
        let transactor = self.transactor(id, (producer, request.producer_epoch))?;
        if context.role.is_some() {
            require(transactor.begun.is_some() || raises && !commits, ErrorCode::InvalidTxnState)?;
            transactor.last_epoch = raises.then_some(transactor.epoch).or(transactor.last_epoch);
            transactor.epoch = next;
            transactor.has_committed = Some(commits);
        }
        self.end_transaction(id, commits);
        self.note_effect(context, Effect::Other(if commits { "commits" } else { "aborts" }.to_owned()));
        Ok(next)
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

    fn transactor(&mut self, id: &str, (producer, epoch): (i64, i16)) -> Result<&mut Transactor, ErrorCode> {
        let known = self.transactors.get_mut(id).filter(|one| one.producer == producer);
        let transactor = known.ok_or(ErrorCode::InvalidProducerIdMapping)?;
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
