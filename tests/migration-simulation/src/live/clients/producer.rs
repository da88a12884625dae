//! Writes batches, with several requests in flight.

use std::collections::BTreeMap;

use bytes::Bytes;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{InitProducerIdRequest, ProduceRequest, ProduceResponse};

use super::Client;
use crate::kafka::clients::{Role, TRANSACTIONAL_ID};
use crate::kafka::{Partition, message, text};
use crate::live::board::{Burst, Report, board};
use crate::live::gateways::BOOTSTRAP_PORT;
use crate::scenario::pick;
use crate::system::{START, now};

const IN_FLIGHT_MAX: u64 = 5;
const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;

pub(super) struct Producer {
    pub(super) client: Client,
    /// The version of Produce.
    version: i16,
    /// Its id and its epoch.
    pub(super) identity: (i64, i16),
    sequences: BTreeMap<Partition, i32>,
    /// The batches without an acknowledgement, in their order.
    open: Vec<Batch>,
    records: u64,
}

#[derive(Clone)]
struct Batch {
    partition: Partition,
    sequence: i32,
    values: Vec<String>,
    bytes: Bytes,
    was_sent: bool,
}

pub(super) async fn write_idempotently(client: Client) {
    let mut producer = Producer::new(client, 11);
    loop {
        producer.client.rest(1_500).await;
        if producer.identity.0 < 0
            || producer.client.random.one_in(if producer.client.has_waves { 10 } else { 40 })
        {
            let request = message!(InitProducerIdRequest { transactional_id: None });
            // Between waves, each cluster issues ids.
            let known = Vec::from_iter(
                producer
                    .client
                    .leaders
                    .values()
                    .filter(|_| producer.client.has_waves)
                    .map(|leader| leader.port),
            );
            let port =
                if known.is_empty() { BOOTSTRAP_PORT } else { pick(&mut producer.client.random, &known) };
            let Some(response) = producer.client.connections.call(port, 4, &request).await else {
                continue;
            };
            producer.client.expect_success(response.error_code, "InitProducerId").await;
            producer.begin((response.producer_id.0, response.producer_epoch));
        }
        let partitions = producer.client.partitions().await;
        let written = producer.write(&partitions).await;
        producer.client.report(Report::Stored(written));
    }
}

pub(super) async fn write_without_acks(client: Client) {
    let mut job = Producer::new(client, 9);
    loop {
        job.client.rest(5_000).await;
        job.client.has_old_leaders = true;
        let partitions = job.client.partitions().await;
        let partition = pick(&mut job.client.random, &partitions);
        let port = job.client.leader(&partition).await.port;
        let at = now();
        let mut values = Vec::new();
        job.client.connections.connect(port).await;
        for _ in 0..=job.client.random.below(IN_FLIGHT_MAX) {
            let batch = job.batch(partition.clone());
            let request = job.request(std::slice::from_ref(&batch)).with_acks(0);
            if job.client.connections.send(port, job.version, &request).await.is_some() {
                values.extend(batch.values);
            }
        }
        job.client.connections.close(port);
        job.client.report(Report::Sent(Burst { at, partition, values }));
    }
}

/// Sends each record once, and only while the gateways must hold or forward it.
pub(super) async fn stray(client: Client) {
    let mut stranger = Producer::new(client, 9);
    let partitions = stranger.client.partitions().await;
    loop {
        while !board(|board| board.is_tempted && !board.are_resting) {
            super::wait(10).await;
        }
        let partition = pick(&mut stranger.client.random, &partitions);
        let batch = stranger.batch(partition);
        let port = stranger.client.leader(&batch.partition).await.port;
        let request = stranger.request(std::slice::from_ref(&batch));
        let response = stranger.client.connections.call(port, stranger.version, &request).await;
        let Batch { partition, values, .. } = batch;
        match response.as_ref().map(|response| &response.responses[0].partition_responses[0]) {
            Some(result) if result.error_code == 0 => {
                stranger.client.report(Report::Acknowledged { partition, offset: result.base_offset, values })
            }
            Some(result) if !super::is_retriable(result.error_code) => {
                stranger.client.expect_success(result.error_code, "a write").await
            }
            _ => stranger.client.has_old_leaders = true,
        }
        stranger.client.partitions().await;
        stranger.client.pause(3_000).await;
    }
}

impl Producer {
    pub(super) const fn new(client: Client, version: i16) -> Self {
        Self { client, version, identity: (-1, -1), sequences: BTreeMap::new(), open: Vec::new(), records: 0 }
    }

    pub(super) fn begin(&mut self, identity: (i64, i16)) {
        self.identity = identity;
        self.sequences = BTreeMap::new();
    }

    /// Writes some batches to these partitions, until all are acknowledged. Returns their values.
    pub(super) async fn write(&mut self, partitions: &[Partition]) -> Vec<(Partition, String)> {
        let mut written = Vec::new();
        for _ in 0..=self.client.random.below(IN_FLIGHT_MAX) {
            let partition = pick(&mut self.client.random, partitions);
            let batch = self.batch(partition);
            written.extend(batch.values.iter().map(|value| (batch.partition.clone(), value.clone())));
            self.open.push(batch);
        }
        while let Some(first) = self.open.first() {
            let port = self.client.leader(&first.partition.clone()).await.port;
            if self.exchange(port).await != Some(true) {
                self.client.has_old_leaders = true;
                self.client.wait_for_retry().await;
            }
        }
        written
    }

    fn batch(&mut self, partition: Partition) -> Batch {
        let values = Vec::from_iter((0..=self.client.random.below(2)).map(|_| {
            self.records += 1;
            format!("{:?}.{}", self.client.role, self.records)
        }));
        let next = self.sequences.entry(partition.clone()).or_default();
        let sequence = *next;
        let (id, epoch) = self.identity;
        let mut batch = BatchBuilder::new(0);
        *next += i32::try_from(values.len()).unwrap();
        for (delta, value) in (0..).zip(&values) {
            batch = batch
                .record(NewRecord::new(delta, START + now()).key(value.as_bytes()).value(value.as_bytes()));
        }
        let batch = match self.client.role {
            Role::Unacknowledged | Role::Stranger => batch,
            Role::Transactional => batch.producer(id, epoch, sequence).transactional(),
            _ => batch.producer(id, epoch, sequence),
        };
        let bytes = batch.build().unwrap().into();
        Batch { partition, sequence, values, bytes, was_sent: false }
    }

    /// Returns the requests that may be in flight to a broker together.
    fn drain(&self, port: u16) -> Vec<Vec<Batch>> {
        let mut requests: Vec<Vec<Batch>> = Vec::new();
        for (partition, _) in self.client.leaders.iter().filter(|(_, leader)| leader.port == port) {
            let mut open = Vec::from_iter(self.open.iter().filter(|batch| batch.partition == *partition));
            // Java repeats one batch at a time. And as a leader accepts any first sequence, nothing may overtake that batch.
            if open.len() > 1 && (open[1].was_sent || open[0].sequence == 0) {
                open.truncate(1);
            }
            requests.resize(requests.len().max(open.len()), Vec::new());
            requests.iter_mut().zip(open).for_each(|(request, batch)| request.push(batch.clone()));
        }
        requests
    }

    fn request(&self, batches: &[Batch]) -> ProduceRequest {
        let topics = batches.chunk_by(|one, next| one.partition.topic == next.partition.topic).map(|some| {
            let partitions = some.iter().map(|batch| {
                message!(PartitionProduceData {
                    index: batch.partition.index,
                    records: Some(batch.bytes.clone())
                })
            });
            message!(TopicProduceData {
                name: text(&some[0].partition.topic),
                partition_data: partitions.collect()
            })
        });
        message!(ProduceRequest {
            transactional_id: (self.client.role == Role::Transactional).then(|| text(TRANSACTIONAL_ID)),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: topics.collect(),
        })
    }

    /// Sends all requests before it reads a response. Returns true if all batches are acknowledged, and `None` if the connection ends.
    async fn exchange(&mut self, port: u16) -> Option<bool> {
        self.client.connections.connect(port).await?;
        let mut in_flight = Vec::new();
        let mut are_stored = true;
        for batches in self.drain(port) {
            if !in_flight.is_empty() && self.client.random.one_in(2) {
                self.client.pause(100).await;
            }
            for open in &mut self.open {
                open.was_sent |= batches.iter().any(|batch| batch.values == open.values);
            }
            let request = self.request(&batches);
            in_flight.push((self.client.connections.send(port, self.version, &request).await?, batches));
        }
        for (id, batches) in in_flight {
            let response = self.client.connections.receive::<ProduceRequest>(port, self.version, id).await?;
            for batch in batches {
                are_stored &= self.complete(batch, &response).await;
            }
        }
        Some(are_stored)
    }

    /// Returns true if the response acknowledges the batch.
    async fn complete(&mut self, Batch { partition, values, .. }: Batch, response: &ProduceResponse) -> bool {
        let topics = response.responses.iter().filter(|topic| **topic.name == *partition.topic);
        let mut results = topics.flat_map(|topic| &topic.partition_responses);
        let result = results.find(|result| result.index == partition.index).unwrap();
        let is_next = self.open.iter().find(|open| open.partition == partition).unwrap().values == values;
        match result.error_code {
            0 | DUPLICATE_SEQUENCE_NUMBER => {
                self.open.retain(|open| open.values != values);
                let offset = if result.error_code == 0 { result.base_offset } else { -1 };
                self.client.report(Report::Acknowledged { partition, offset, values });
                return true;
            }
            // An earlier batch is missing, and will be repeated first.
            code if code == ErrorCode::OutOfOrderSequenceNumber.number() && !is_next => {}
            code if super::is_retriable(code) => {}
            code => self.client.expect_success(code, &format!("{values:?} in {partition}")).await,
        }
        false
    }
}
