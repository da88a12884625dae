//! A copy with many partitions, whose writes all begin a leader epoch. The host applies them at the same time.

use verbatim_fakes::Random;
use verbatim_protocol::messages::ProduceRequest;
use verbatim_protocol::messages::produce_request::PartitionProduceData;
use verbatim_protocol::tag::{EpochEntry, RequestTag, set_request_tag};
use verbatim_test_disk::SimDisk;

use crate::support::{Host, answer_tag, batch, order, produce_request};

const PARTITIONS: i32 = 40;
const WRITES: i32 = 3;

/// Creates a request with one record for each partition. Its offset is its epoch.
fn request(epoch: i32) -> ProduceRequest {
    let start = i64::from(epoch);
    let part = |index: i32| {
        let records = batch(start, epoch, &[&index.to_string()]);
        let mut part = PartitionProduceData::default().with_index(index).with_records(Some(records.into()));
        // With an entry, the batch is durable before the group's flush.
        let entries = Vec::from_iter((index % 3 == 0).then_some(EpochEntry { epoch, start }));
        let tag = RequestTag { entries, ..order((start, epoch - 1), (start + 1, epoch)) };
        set_request_tag(&mut part, &tag).unwrap();
        part
    };
    let mut request = produce_request("wide", Vec::new());
    request.topic_data[0].partition_data = (0..PARTITIONS).map(part).collect();
    request
}

/// Sends all writes without waiting, and returns the acknowledged end of each partition.
async fn write(host: &Host) -> Vec<i64> {
    let connection = host.connect().await;
    let mut responses = Vec::new();
    for epoch in 0..WRITES {
        responses.push(connection.submit_produce(12, request(epoch)).await.unwrap());
    }
    let mut ends = Vec::from_iter((0..PARTITIONS).map(|_| 0));
    for (written, response) in (1..).zip(responses) {
        for (end, part) in ends.iter_mut().zip(&response.await.unwrap().responses[0].partition_responses) {
            if part.error_code == 0 {
                *end = written;
            }
        }
    }
    ends
}

#[tokio::test(flavor = "multi_thread")]
async fn overlapping_writes_keep_their_order_and_survive_once_acknowledged() {
    let seed = verbatim_fakes::given_seed().unwrap_or_else(|| u64::from(uuid::Uuid::new_v4().as_fields().0));
    println!("VERBATIM_SEED={seed}");
    let mut random = Random::new(seed);
    let mut operations = None;
    for _ in 0..12 {
        let disk = SimDisk::new(random.number());
        let host = Host::on(disk.process()).await;
        host.create("wide", PARTITIONS, &[("produce.at.offset", "true")]).await;
        let before = disk.operations();
        // The first round counts the operations, and loses its power after the last one.
        if let Some(operations) = operations {
            disk.set_power_loss(random.below(operations), super::loss(&mut random));
        }
        let acknowledged = write(&host).await;
        operations.get_or_insert(disk.operations() - before);
        disk.power_loss(super::loss(&mut random));

        let host = host.crash(disk.process()).await;
        // The refusal of a write beyond the end tells the state of its partition.
        let refusal = host.connect().await.send(12, &request(WRITES + 1)).await.unwrap();
        for (part, end) in refusal.responses[0].partition_responses.iter().zip(acknowledged) {
            let found = answer_tag(part);
            assert!(found.end >= end && i64::from(found.last_epoch) >= end - 1, "{end}, {part:?}");
        }
        // A repeated write succeeds only if the stored batch is the same.
        let ends = write(&host).await;
        assert!(ends.iter().all(|end| *end == i64::from(WRITES)), "{ends:?}");
    }
}
