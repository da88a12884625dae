//! The instances of a transactional producer, with either version of transactions.

use super::client::{Client, Seen, To};
use super::producer::{Delivery, Identity, Producer};
use super::steps::{Instance, Transaction, Write};
use super::topics::{COMMITTED, WRITTEN};
use crate::gateway::wire::name;
use anyhow::Context as _;
use verbatim_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use verbatim_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use verbatim_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    DescribeTransactionsRequest, EndTxnRequest, GroupId, TransactionalId, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::wait_for;

/// The group whose offsets it commits.
pub(super) const GROUP: &str = "transactional";

pub(super) struct Transactor {
    id: String,
    raises_epoch: bool,
    latest: Producer,
    has_started: bool,
    repeating: Option<Producer>,
    fenced: Option<Producer>,
}

impl Transactor {
    pub(super) fn new(client: &Client, raises_epoch: bool) -> Self {
        let id = client.name("transactor");
        let mut latest = Producer::default();
        latest.transactional_id = Some(id.clone());
        Self { id, raises_epoch, latest, has_started: false, repeating: None, fenced: None }
    }

    /// Takes a step. Its number is the offset of a commit, and names records.
    pub(super) fn take(
        &mut self,
        client: &mut Client,
        instance: Instance,
        step: Transaction,
        number: i64,
    ) -> anyhow::Result<Vec<Seen>> {
        let chosen = match instance {
            Instance::Latest => Some(&self.latest),
            Instance::Repeating => self.repeating.as_ref(),
            Instance::Fenced => self.fenced.as_ref(),
        };
        let Some(mut producer) = chosen.cloned() else { return Ok(Vec::new()) };
        // A broker would abort the open transaction of the latest instance, which a gateway spares.
        if (instance, step) == (Instance::Fenced, Transaction::Resume) && self.is_open(client)? {
            return Ok(Vec::new());
        }
        let seen = match step {
            Transaction::Start | Transaction::Resume => {
                vec![producer.init(client, step == Transaction::Resume)?]
            }
            Transaction::Write { write, adds } => self.write(client, &mut producer, write, adds, number)?,
            Transaction::CommitOffset => self.commit_offset(client, producer.identity, number)?,
            Transaction::End { commits } => vec![self.end(client, &mut producer, commits)?],
        };
        let is_accepted = seen.iter().all(|one| one.code == 0);
        match (instance, step) {
            (Instance::Latest, Transaction::Start) => {
                let last = std::mem::replace(&mut self.latest, producer);
                self.fenced = self.has_started.then_some(last);
                self.repeating = None;
                self.has_started = true;
            }
            (Instance::Latest, Transaction::Resume | Transaction::End { .. }) if is_accepted => {
                self.repeating = Some(std::mem::replace(&mut self.latest, producer));
            }
            (Instance::Latest, _) => self.latest = producer,
            _ => {}
        }
        // The offsets of later records depend on the markers.
        self.is_open(client).map(|_| seen)
    }

    pub(super) fn end_any(&mut self, client: &mut Client, number: i64) -> anyhow::Result<Vec<Seen>> {
        if !self.is_open(client)? {
            return Ok(Vec::new());
        }
        self.take(client, Instance::Latest, Transaction::End { commits: number % 3 > 0 }, number)
    }

    pub(super) fn restart_sequences(&mut self) {
        self.latest.continue_as(self.latest.identity);
    }

    /// Waits until no transaction is being completed.
    fn is_open(&self, client: &mut Client) -> anyhow::Result<bool> {
        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![self.name()]);
        wait_for("markers", PATIENCE, || {
            let response = client.call(&self.coordinator(), (0, &request), |response| {
                response.transaction_states.first().map_or(-1, |state| state.error_code)
            })?;
            let state = &response.transaction_states.first().context("no state")?.transaction_state;
            Ok((!state.starts_with("Prepare")).then_some(state.as_str() == "Ongoing"))
        })
    }

    fn write(
        &self,
        client: &mut Client,
        producer: &mut Producer,
        write: Write,
        adds: bool,
        number: i64,
    ) -> anyhow::Result<Vec<Seen>> {
        let mut seen = Vec::new();
        if adds && !self.raises_epoch {
            let topic = AddPartitionsToTxnTopic::default().with_name(name(&client.name(WRITTEN)));
            let request = AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(self.name())
                .with_v3_and_below_producer_id(producer.identity.id.into())
                .with_v3_and_below_producer_epoch(producer.identity.epoch)
                .with_v3_and_below_topics(vec![topic.with_partitions(vec![write.partition.try_into()?])]);
            let code = |response: &AddPartitionsToTxnResponse| {
                let mut results = response
                    .results_by_topic_v3_and_below
                    .iter()
                    .flat_map(|topic| &topic.results_by_partition);
                results.next().map_or(-1, |result| result.partition_error_code)
            };
            seen.push(Seen::new(code(&client.call(&self.coordinator(), (3, &request), code)?), ()));
        }
        let delivery = Delivery {
            version: if self.raises_epoch { 12 } else { 9 },
            acks: -1,
            batches: 1,
            is_abandoned: false,
        };
        seen.extend(producer.write(client, write, delivery, &format!("t{number}"))?);
        Ok(seen)
    }

    fn commit_offset(&self, client: &mut Client, own: Identity, offset: i64) -> anyhow::Result<Vec<Seen>> {
        let group = client.name(GROUP);
        let mut seen = Vec::new();
        if !self.raises_epoch {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.name())
                .with_group_id(GroupId(group.clone().into()))
                .with_producer_id(own.id.into())
                .with_producer_epoch(own.epoch);
            seen.push(Seen::new(
                client.call(&self.coordinator(), (3, &request), |response| response.error_code)?.error_code,
                (),
            ));
        }
        let partitions = vec![TxnOffsetCommitRequestPartition::default().with_committed_offset(offset)];
        let topic = TxnOffsetCommitRequestTopic::default().with_name(name(&client.name(COMMITTED)));
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.name())
            .with_group_id(GroupId(group.clone().into()))
            .with_producer_id(own.id.into())
            .with_producer_epoch(own.epoch)
            .with_topics(vec![topic.with_partitions(partitions)]);
        let code = |response: &TxnOffsetCommitResponse| {
            response
                .topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .next()
                .map_or(-1, |result| result.error_code)
        };
        let version = if self.raises_epoch { 5 } else { 3 };
        seen.push(Seen::new(code(&client.call(&To::Group(group), (version, &request), code)?), ()));
        Ok(seen)
    }

    fn end(&self, client: &mut Client, producer: &mut Producer, commits: bool) -> anyhow::Result<Seen> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.name())
            .with_committed(commits)
            .with_producer_id(producer.identity.id.into())
            .with_producer_epoch(producer.identity.epoch);
        let version = if self.raises_epoch { 5 } else { 3 };
        let response =
            client.call(&self.coordinator(), (version, &request), |response| response.error_code)?;
        if self.raises_epoch && response.error_code == 0 {
            producer.continue_as(Identity { id: response.producer_id.0, epoch: response.producer_epoch });
            // A repeated response must have the identity of the first one.
            return Ok(Seen::new(0, producer.identity == self.latest.identity));
        }
        Ok(Seen::new(response.error_code, ()))
    }

    fn name(&self) -> TransactionalId {
        TransactionalId(self.id.clone().into())
    }

    fn coordinator(&self) -> To {
        To::Transaction(self.id.clone())
    }
}
