//! A transactional producer, with either `transaction.version`.

use verbatim_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use verbatim_protocol::messages::{AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest};
use verbatim_switch::Stage;

use super::producer::Producer;
use super::{Client, wait};
use crate::kafka::clients::TRANSACTIONAL_ID;
use crate::kafka::transactions::{ADDING_PRODUCE, RAISING_END};
use crate::kafka::{Partition, message, text};
use crate::live::board::{Report, board};
use crate::scenario::pick;
use crate::system::Ms;

/// No fault lasts so long that a transaction times out.
const TIMEOUT: i32 = 900_000;
/// Longer than a hold.
const HANG: Ms = 14_000;

pub(super) async fn run(mut client: Client) {
    let raises_epoch = client.random.one_in(2);
    let (produce, end) = if raises_epoch { (ADDING_PRODUCE, RAISING_END) } else { (ADDING_PRODUCE - 1, 3) };
    let mut producer = Producer::new(client, produce);
    loop {
        producer.client.rest(1_500).await;
        if producer.identity.0 < 0 || producer.client.random.one_in(8) {
            producer.init().await;
        }
        let partitions = producer.client.partitions().await;
        let mut written = Vec::new();
        for _ in 0..=producer.client.random.below(2) {
            let partition = pick(&mut producer.client.random, &partitions);
            if !raises_epoch {
                producer.add(&partition).await;
            }
            written.extend(producer.write(&[partition]).await);
        }
        if board(|board| board.stage == Stage::Draining && std::mem::take(&mut board.will_hang)) {
            producer.client.report(Report::Count("faults: HangingTransaction"));
            wait(HANG).await;
        }
        let commits = !producer.client.random.one_in(4);
        producer.end(end, commits).await;
        if commits {
            producer.client.report(Report::Stored(written));
        }
    }
}

impl Producer {
    /// Starts as a new instance, or raises the epoch of this one.
    async fn init(&mut self) {
        let (id, epoch) = if self.client.random.one_in(2) { (-1, -1) } else { self.identity };
        let request = message!(InitProducerIdRequest {
            transactional_id: Some(text(TRANSACTIONAL_ID)),
            transaction_timeout_ms: TIMEOUT,
            producer_id: id.into(),
            producer_epoch: epoch
        });
        let response = self.client.ask_coordinator(4, &request, |response| response.error_code).await;
        self.client.expect_success(response.error_code, "InitProducerId").await;
        self.begin((response.producer_id.0, response.producer_epoch));
    }

    async fn add(&mut self, partition: &Partition) {
        let topic = message!(AddPartitionsToTxnTopic {
            name: text(&partition.topic),
            partitions: vec![partition.index]
        });
        let request = message!(AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: text(TRANSACTIONAL_ID),
            v3_and_below_producer_id: self.identity.0.into(),
            v3_and_below_producer_epoch: self.identity.1,
            v3_and_below_topics: vec![topic],
        });
        let code = |response: &verbatim_protocol::messages::AddPartitionsToTxnResponse| {
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        };
        let response = self.client.ask_coordinator(3, &request, code).await;
        self.client.expect_success(code(&response), "AddPartitionsToTxn").await;
    }

    async fn end(&mut self, version: i16, commits: bool) {
        let request = message!(EndTxnRequest {
            transactional_id: text(TRANSACTIONAL_ID),
            producer_id: self.identity.0.into(),
            producer_epoch: self.identity.1,
            committed: commits,
        });
        let response = self.client.ask_coordinator(version, &request, |response| response.error_code).await;
        self.client.expect_success(response.error_code, "EndTxn").await;
        if version >= RAISING_END {
            self.begin((response.producer_id.0, response.producer_epoch));
        }
    }
}
