//! Clients of a cluster with one broker that send single requests, and so can stop or repeat at any point.

use crate::gateway::wire::{Wire, codes, name};
use anyhow::{Context as _, ensure};
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use verbatim_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, GroupId, InitProducerIdRequest, JoinGroupRequest,
    LeaveGroupRequest, ProduceRequest, SaslAuthenticateRequest, SaslHandshakeRequest, TransactionalId,
};
use verbatim_tests::gateway::Gateway;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::wait_for;

/// The topic of these producers.
pub(crate) const TOPIC: &str = "limited-raw";
/// The longest sessions and transactions that the new cluster allows.
pub(crate) const TIMEOUT_MS: i32 = 900_000;
/// The age of timestamps at which an open transaction seems abandoned.
pub(crate) const OLD_MS: i64 = 3_600_000;
pub(crate) const NOT_LEADER_OR_FOLLOWER: i16 = 6;
pub(crate) const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
pub(crate) const INVALID_PRODUCER_EPOCH: i16 = 47;
pub(crate) const PRODUCER_FENCED: i16 = 90;
/// The errors of a coordinator that is loading, or completing a transaction.
const PASSING: [i16; 5] = [14, 15, 16, 19, 51];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Producer {
    pub(crate) transactional_id: Option<&'static str>,
    pub(crate) id: i64,
    pub(crate) epoch: i16,
    /// True for version 2 of transactions, in which each has its own epoch (KIP-890).
    pub(crate) raises_epoch: bool,
    /// The age of its records' timestamps.
    pub(crate) age_ms: i64,
}

pub(crate) fn connect(gateway: &Gateway) -> anyhow::Result<Wire> {
    connect_to(gateway, 1)
}

pub(crate) fn connect_to(gateway: &Gateway, broker: i32) -> anyhow::Result<Wire> {
    let mut wire = Wire::connect(gateway.broker(broker)?)?;
    wire.call(1, &SaslHandshakeRequest::default().with_mechanism("PLAIN".into()))?;
    let response =
        wire.call(1, &SaslAuthenticateRequest::default().with_auth_bytes("\0limited\0secret".into()))?;
    ensure!(response.error_code == 0, "{response:?}");
    Ok(wire)
}

/// Joins a group, and returns the request that leaves it.
pub(crate) fn join(
    wire: &mut Wire,
    group: &'static str,
    kind: &'static str,
    session_ms: i32,
) -> anyhow::Result<LeaveGroupRequest> {
    // A subscription to no topics.
    let protocol =
        JoinGroupRequestProtocol::default().with_name("range".into()).with_metadata(vec![0; 10].into());
    let request =
        JoinGroupRequest::default().with_group_id(GroupId(group.into())).with_protocol_type(kind.into());
    let request = request
        .with_session_timeout_ms(session_ms)
        .with_rebalance_timeout_ms(session_ms)
        .with_protocols(vec![protocol]);
    let response = wire.call(3, &request)?;
    ensure!(response.error_code == 0, "{response:?}");
    Ok(LeaveGroupRequest::default().with_group_id(request.group_id).with_member_id(response.member_id))
}

impl Producer {
    pub(crate) fn start(
        wire: &mut Wire,
        transactional_id: Option<&'static str>,
        timeout_ms: i32,
    ) -> anyhow::Result<Self> {
        let mut new = Self { transactional_id, ..Self::default() };
        let request = InitProducerIdRequest::default()
            .with_transactional_id(new.name())
            .with_transaction_timeout_ms(timeout_ms);
        let code = patiently(|| {
            let response = wire.call(4, &request)?;
            new.id = response.producer_id.0;
            new.epoch = response.producer_epoch;
            Ok(response.error_code)
        })?;
        ensure!(code == 0);
        Ok(new)
    }

    /// Writes a batch with one record. Like all further requests, it returns the error code.
    pub(crate) fn write(&self, wire: &mut Wire, sequence: i32, value: &str) -> anyhow::Result<i16> {
        let record = NewRecord::new(0, now_ms() - self.age_ms).key(b"0").value(value.as_bytes());
        let batch = BatchBuilder::new(0).producer(self.id, self.epoch, sequence).record(record);
        let batch = if self.transactional_id.is_some() { batch.transactional() } else { batch }.build()?;
        let data = vec![PartitionProduceData::default().with_records(Some(batch.into()))];
        let topics = vec![TopicProduceData::default().with_name(name(TOPIC)).with_partition_data(data)];
        let request = ProduceRequest::default()
            .with_transactional_id(self.name())
            .with_acks(-1)
            .with_timeout_ms(120_000)
            .with_topic_data(topics);
        patiently(|| {
            Ok(codes(&wire.call(if self.raises_epoch { 12 } else { 9 }, &request)?)
                .pop()
                .context("no partition")?
                .1)
        })
    }

    /// Begins a transaction with one record.
    pub(crate) fn begin(&self, wire: &mut Wire, sequence: i32, value: &str) -> anyhow::Result<i16> {
        if self.raises_epoch {
            return self.write(wire, 0, value);
        }
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.name().unwrap_or_default())
            .with_v3_and_below_producer_id(self.id.into())
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![
                AddPartitionsToTxnTopic::default().with_name(name(TOPIC)).with_partitions(vec![0]),
            ]);
        let code = patiently(|| {
            let mut topic =
                wire.call(3, &request)?.results_by_topic_v3_and_below.pop().context("no topic")?;
            Ok(topic.results_by_partition.pop().context("no partition")?.partition_error_code)
        })?;
        if code == 0 { self.write(wire, sequence, value) } else { Ok(code) }
    }

    pub(crate) fn end(&mut self, wire: &mut Wire, commits: bool) -> anyhow::Result<i16> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.name().unwrap_or_default())
            .with_committed(commits);
        let request = request.with_producer_id(self.id.into()).with_producer_epoch(self.epoch);
        patiently(|| {
            let response = wire.call(if self.raises_epoch { 5 } else { 3 }, &request)?;
            if self.raises_epoch && response.error_code == 0 {
                self.id = response.producer_id.0;
                self.epoch = response.producer_epoch;
            }
            Ok(response.error_code)
        })
    }

    fn name(&self) -> Option<TransactionalId> {
        self.transactional_id.map(|id| TransactionalId(id.into()))
    }
}

fn patiently(mut ask: impl FnMut() -> anyhow::Result<i16>) -> anyhow::Result<i16> {
    wait_for("final response", PATIENCE, || Ok(Some(ask()?).filter(|code| !PASSING.contains(code))))
}
