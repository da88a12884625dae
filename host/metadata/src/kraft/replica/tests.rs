#![expect(clippy::indexing_slicing, clippy::unwrap_used, reason = "tests")]

mod partitions;

use proptest::prelude::*;
use uuid::Uuid;
use verbatim_batch::{BatchBuilder, NewRecord};

use super::*;

const TOPIC: Uuid = Uuid::from_u128(7);

/// Creates the value of a record: format, type, version and fields.
fn record(kind: u8, version: u8, fields: &[&[u8]]) -> Vec<u8> {
    [&[1, kind, version], fields.concat().as_slice()].concat()
}

fn string(text: &str) -> Vec<u8> {
    [&[u8::try_from(text.len() + 1).unwrap()], text.as_bytes()].concat()
}

fn topic(name: &str) -> Vec<u8> {
    record(2, 0, &[&string(name), TOPIC.as_bytes(), &[0]])
}

/// Registers a host without listeners and rack.
fn host(node: i32) -> Vec<u8> {
    let features = [&[2], &string(crate::kraft::features::HOST)[..], &[0, 0, 0, 1, 0]].concat();
    record(0, 0, &[&node.to_be_bytes(), &[0; 16 + 8], &[1], &features, &[0, 1, 0]])
}

/// Creates a partition with replicas 1 and 2, led by 1 in epoch 5.
fn partition(index: i32) -> Vec<u8> {
    let nodes = [&[3][..], &1_i32.to_be_bytes(), &2_i32.to_be_bytes()].concat();
    let numbers = [1_i32, 5, 9].map(i32::to_be_bytes).concat();
    record(3, 0, &[&index.to_be_bytes(), TOPIC.as_bytes(), &nodes, &nodes, &[1], &[1], &numbers, &[0]])
}

/// Elects node 2 as leader of a partition.
fn elected(index: i32) -> Vec<u8> {
    record(5, 0, &[&index.to_be_bytes(), TOPIC.as_bytes(), &[1, 1, 4], &2_i32.to_be_bytes()])
}

/// Creates a batch of the metadata log.
fn batch(base: i64, epoch: i32, values: &[Vec<u8>]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(base).leader_epoch(epoch);
    for (delta, value) in values.iter().enumerate() {
        builder = builder.record(NewRecord::new(i32::try_from(delta).unwrap(), 0).value(value));
    }
    builder.build().unwrap()
}

#[test]
fn records_take_effect_when_they_are_committed() {
    let mut replica = Replica::default();
    let log = [batch(0, 1, &[topic("orders"), partition(1), partition(0)]), batch(3, 1, &[elected(1)])];
    replica.receive(&log.concat().into(), 3).unwrap();
    assert_eq!(replica.position(), Position { offset: 4, epoch: 1 });
    let leader = |replica: &Replica, index: usize| {
        let partition = replica.image().topic("orders").unwrap().partitions[index].clone();
        (partition.leader, partition.leader_epoch, partition.partition_epoch)
    };
    assert_eq!((leader(&replica, 0), leader(&replica, 1)), ((1, 5, 9), (1, 5, 9)));
    replica.receive(&Bytes::new(), 4).unwrap();
    assert_eq!((leader(&replica, 0), leader(&replica, 1)), ((1, 5, 9), (2, 6, 10)));
}

#[test]
fn only_uncommitted_records_can_be_withdrawn() {
    let mut replica = Replica::default();
    let log = [batch(0, 1, &[topic("orders")]), batch(1, 1, &[partition(0)]), batch(2, 2, &[elected(0)])];
    replica.receive(&log.concat().into(), 1).unwrap();
    replica.truncate(1, 2).unwrap();
    assert_eq!(replica.position(), Position { offset: 2, epoch: 1 });
    replica.receive(&batch(2, 3, &[partition(1)]).into(), 3).unwrap();
    assert_eq!(replica.image().topic("orders").unwrap().partitions.len(), 2);
    assert_eq!(replica.truncate(1, 2), Err(ReplayError::Withdrawn { end: 2, committed: 3 }));
}

#[test]
fn a_transaction_takes_effect_completely_or_not_at_all() {
    let begin = record(23, 0, &[&[0]]);
    let end = record(24, 0, &[&[0]]);
    let abort = record(25, 0, &[&[0]]);
    let mut replica = Replica::default();
    replica.receive(&batch(0, 1, &[host(1), begin.clone(), topic("a")]).into(), 3).unwrap();
    assert!(replica.image().topic("a").is_none(), "a part of a transaction is visible");
    assert!(replica.image().brokers.contains_key(&1), "a record before the transaction is missing");
    replica.receive(&batch(3, 1, &[abort]).into(), 4).unwrap();
    assert!(replica.image().topic("a").is_none());
    replica.receive(&batch(4, 1, &[begin, topic("b"), end]).into(), 7).unwrap();
    assert!(replica.image().topic("b").is_some());
}

#[test]
fn unknown_records_are_named_and_never_guessed() {
    let mut replica = Replica::default();
    let error = replica.receive(&batch(0, 1, &[record(5, 9, &[])]).into(), 1).unwrap_err();
    assert_eq!(
        error.to_string(),
        "at offset 0 of the metadata log: record type 5 version 9 is unknown; use a newer version of Verbatim"
    );
    let error = replica.receive(&batch(0, 1, &[elected(0)]).into(), 1).unwrap_err();
    assert!(error.to_string().contains("partition 0 of topic"), "{error}");
}

#[test]
fn a_damaged_batch_can_be_fetched_again() {
    let mut replica = Replica::default();
    let intact = batch(0, 1, &[topic("orders")]);
    let mut damaged = intact.clone();
    *damaged.last_mut().unwrap() ^= 1;
    assert_eq!(replica.receive(&damaged.into(), 1), Err(ReplayError::Garbled { offset: 0 }));
    replica.receive(&intact.into(), 1).unwrap();
    assert!(replica.image().topic("orders").is_some());
}

#[test]
fn control_records_name_the_voters() {
    let listener = [&string("CONTROLLER")[..], &string("kafka"), &9093_u16.to_be_bytes(), &[0]].concat();
    let voters = [&[0, 0, 2][..], &[7; 4 + 16], &[2], &listener, &[0, 0, 0, 1, 0, 0, 0]].concat();
    let control = BatchBuilder::new(0)
        .control()
        .record(NewRecord::new(0, 0).key(&[0, 0, 0, 5]).value(&[0, 0, 0, 1, 0]))
        .record(NewRecord::new(1, 0).key(&[0, 0, 0, 6]).value(&voters));
    let mut replica = Replica::default();
    replica.receive(&control.build().unwrap().into(), 2).unwrap();
    let quorum = &replica.image().quorum;
    assert_eq!(quorum.version, 1);
    assert_eq!(quorum.voters, [[("CONTROLLER".to_owned(), "kafka:9093".to_owned())]]);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn damaged_records_never_cause_a_panic(
        kind in 0_u8..31,
        version in 0_u8..5,
        fields in proptest::collection::vec(any::<u8>(), 0..200),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut replica = Replica::default();
        let _ = replica.receive(&batch(0, 1, &[topic("orders"), partition(0)]).into(), 2);
        let _ = replica.receive(&batch(2, 1, &[record(kind, version, &[&fields])]).into(), 3);
        let whole = partition(3);
        let cut = cut.index(whole.len());
        let _ = replica.receive(&batch(2, 1, &[whole[..cut].to_vec()]).into(), 3);
    }
}
