//! Cases outside the model, which has only batches of up to two records, one mirror, and disks that do not fail.

use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_contract::{EpochEntry, Request};
use verbatim_engine::Incoming;
use verbatim_test_disk::{Fault, Loss};

use super::convert::{Reply, ask, request, served};
use super::host::{Content, Host};
use crate::fetch::PartitionFetch;
use crate::fetch::replica::Replica;
use crate::partition::{Assignment, Boundary, Folder, Replicated};

/// The first leader epoch of the partition.
const BOUNDARY: i32 = 12;
/// A response of a leader that has deleted the first offsets, and agrees up to offset 10.
const DIVERGING: Replicated = Replicated::Diverging { epoch: 1, end: 10, start: 3 };
/// More than any follower here needs to catch up.
const FETCHES: usize = 10;

/// Returns batches with `count` records each.
fn batches(bases: &[i64], count: i32, epoch: i32) -> Vec<Vec<u8>> {
    let batch = |base: &i64| {
        let empty = BatchBuilder::new(*base).leader_epoch(epoch);
        (0..count).fold(empty, |batch, delta| batch.record(NewRecord::new(delta, 0))).build().unwrap()
    };
    bases.iter().map(batch).collect()
}

/// Makes a host the leader and the only in-sync replica.
fn elect(host: &mut Host, leader_epoch: i32) {
    let assignment = Assignment {
        leader_epoch,
        partition_epoch: leader_epoch,
        replicas: vec![0, 1],
        isr: vec![host.node],
        offline: Vec::new(),
        hosts: vec![0, 1],
        epoch_boundary: BOUNDARY,
        min_insync: 1,
    };
    host.assign(Some(assignment)).unwrap();
}

fn accepts(host: &mut Host, request: Request, batches: &[Vec<u8>]) -> bool {
    let incoming = batches.iter().map(|bytes| Incoming::new(bytes.clone().into())).collect();
    let is_accepted = host.write(request, Vec::new(), incoming);
    host.flush();
    is_accepted
}

/// Requests a truncation after the other replica has reported a start of 0.
fn truncate(host: &mut Host, request: Request, to: i64) {
    host.leadership().unwrap().set_start(1 - host.node, Some(0));
    assert!(!accepts(host, Request { truncate_to: Some(to), ..request }, &[]));
    assert_eq!(host.leadership().unwrap().truncation(), Some(to));
}

/// Returns a leader with batches of epoch 1 up to `end`.
fn leader(node: i32, batches: &[Vec<u8>], end: i64) -> Host {
    let mut host = Host::new(node, 1);
    elect(&mut host, BOUNDARY);
    assert!(accepts(&mut host, request((0, -1), 0..end, 1), batches));
    host
}

/// Returns a former leader that has followed the source's start, and its successor, which has not learned that start.
fn failover(batches: &[Vec<u8>], start: i64, end: i64) -> (Host, Host) {
    let mut first = leader(0, batches, end);
    let mut second = Host::new(1, 1);
    follow(&mut second, &mut first);
    assert!(accepts(&mut first, request((end, 1), start..end, 1), &[]));
    assert_eq!(first.content().start, start);
    first.assign(None).unwrap();
    elect(&mut second, BOUNDARY + 1);
    (first, second)
}

/// Lets a host fetch one batch at a time, and checks that it becomes equal to its leader.
fn follow(follower: &mut Host, leader: &mut Host) {
    fetch(follower, leader);
    assert_eq!(follower.content(), leader.content());
}

fn fetch(follower: &mut Host, leader: &mut Host) {
    let replica = Some(Replica { node: follower.node, broker_epoch: 0 });
    let current_epoch = leader.leadership().unwrap().epoch();
    for _ in 0..FETCHES {
        let (offset, last_epoch) = follower.position(false);
        let start = follower.content().start;
        let answer = match served(
            leader,
            PartitionFetch { current_epoch, offset, start, ..ask(0, 0, last_epoch, replica) },
        )
        .unwrap()
        {
            Reply::OutOfRange => Replicated::Restart(leader.content().start),
            Reply::Diverging(epoch, end) => {
                Replicated::Diverging { epoch, end, start: leader.content().start }
            }
            Reply::Records { first, high_watermark, start } => {
                let boundary = Boundary { epoch: BOUNDARY, is_sealed: false };
                Replicated::Records { records: first.0.into(), high_watermark, start, boundary }
            }
        };
        follower.receive(current_epoch, answer).unwrap();
    }
}

#[test]
fn a_follower_whose_start_lies_inside_a_batch_catches_up() {
    let (mut first, mut second) = failover(&batches(&[0], 10, 1), 5, 10);
    assert!(accepts(&mut second, request((10, 1), 5..30, 1), &batches(&[10, 20], 10, 1)));
    assert!(accepts(&mut second, request((30, 1), 25..30, 1), &[]));
    follow(&mut first, &mut second);
}

#[test]
fn a_follower_catches_up_if_its_leader_starts_inside_a_diverged_batch() {
    let (mut first, mut second) = failover(&batches(&[0, 10, 20], 10, 1), 0, 30);
    truncate(&mut second, request((30, 1), 0..20, 2), 20);
    elect(&mut second, BOUNDARY + 2);
    assert!(accepts(&mut second, request((20, 1), 0..35, 2), &batches(&[20, 25, 30], 5, 2)));
    assert!(accepts(&mut second, request((35, 2), 25..35, 2), &[]));
    follow(&mut first, &mut second);
}

#[test]
fn a_follower_ignores_a_late_answer_of_a_former_leader() {
    let (mut first, mut second) = failover(&batches(&[0, 10], 10, 1), 0, 20);
    first.receive(BOUNDARY - 1, DIVERGING).unwrap();
    assert_eq!(first.content().end, 20);
    follow(&mut first, &mut second);
    first.receive(BOUNDARY, DIVERGING).unwrap();
    assert_eq!(first.content(), second.content());
}

/// The source elects a replica that has only the first batch, and has not deleted it.
#[test]
fn a_follower_fetches_what_its_leader_has_below_its_start() {
    // The start lies inside a batch, between batches, or at the end.
    for (start, waits) in [(5, false), (5, true), (6, false), (6, true), (8, false), (8, true)] {
        println!("start {start}, waits {waits}");
        let (mut first, mut second) = failover(&batches(&[0, 2, 4, 6], 2, 1), start, 8);
        truncate(&mut second, request((8, 1), 0..2, 2), 2);
        elect(&mut second, BOUNDARY + 2);
        if !waits {
            follow(&mut first, &mut second);
        }
        assert!(accepts(&mut second, request((2, 1), 0..10, 2), &batches(&[2, 4, 6, 8], 2, 2)));
        follow(&mut first, &mut second);
        elect(&mut first, BOUNDARY + 3);
        assert_eq!(first.content(), second.content());
    }
}

#[test]
fn a_truncation_waits_for_all_starts_and_is_refused_below_one() {
    // With a start of 8, the follower has no batch, and fetches all of them again.
    for (start, expected) in [(2, Some(2)), (5, None), (8, Some(2))] {
        let (mut first, mut second) = failover(&batches(&[0, 2, 4, 6], 2, 1), start, 8);
        let truncates = |host: &mut Host| {
            assert!(!accepts(host, Request { truncate_to: Some(2), ..request((8, 1), 0..2, 2) }, &[]));
            host.leadership().unwrap().truncation()
        };
        assert_eq!(truncates(&mut second), None, "start {start} is unknown");
        fetch(&mut first, &mut second);
        assert_eq!(truncates(&mut second), expected, "start {start}");
    }
}

#[test]
fn a_stalled_follower_gets_a_new_leader_epoch_that_removes_nothing() {
    let mut first = leader(0, &batches(&[0], 10, 1), 10);
    let mut second = Host::new(1, 1);
    follow(&mut second, &mut first);
    let is_stalled = |host: &Host| {
        host.leadership().unwrap().has_stalled_follower(host.content().end, std::time::Instant::now())
    };
    assert!(!is_stalled(&first), "the follower has everything");
    assert!(accepts(&mut first, request((10, 1), 0..20, 1), &batches(&[10], 10, 1)));
    assert!(is_stalled(&first));
    let before = first.content();
    first.renew_epoch();
    assert_eq!(first.leadership().unwrap().truncation(), Some(20));
    elect(&mut first, BOUNDARY + 1);
    assert_eq!((first.content(), first.leadership().unwrap().truncation()), (before, None));
}

#[test]
fn a_follower_that_fails_while_it_clears_its_log_has_all_or_nothing() {
    let cleared = Content { start: 3, end: 3, high_watermark: 3, ..Content::default() };
    let faults = [Fault::Fail, Fault::Full, Fault::Tear, Fault::Late, Fault::Stop].map(Ok);
    for failure in faults.into_iter().chain([Loss::Everything, Loss::Random].map(Err)) {
        for at in 0.. {
            println!("{failure:?} at {at}");
            let (mut first, mut second) = failover(&batches(&[0, 10], 10, 1), 15, 20);
            assert!(accepts(&mut second, request((20, 1), 3..20, 1), &[]));
            let before = first.content();
            let operations = first.disk.operations();
            let lives = first.disk.lives();
            match failure {
                Ok(fault) => first.disk.set_fault(at, fault),
                Err(loss) => first.disk.set_power_loss(at, loss),
            }
            let result = first.receive(BOUNDARY + 1, DIVERGING);
            if first.disk.lives() == lives && first.disk.operations() - operations <= at {
                assert!(at > 0 && result.is_ok() && first.content() == cleared);
                break;
            }
            first.kill();
            first.start();
            first.open(Folder::Present).unwrap();
            let after = Content { high_watermark: before.high_watermark, ..first.content() };
            if after == before {
                first.receive(BOUNDARY + 1, DIVERGING).unwrap();
            }
            assert_eq!(first.content(), cleared);
            follow(&mut first, &mut second);
        }
    }
}

#[test]
fn a_leader_accepts_no_write_and_no_promotion_while_a_truncation_waits() {
    let stored = batches(&[0, 10], 10, 1);
    let mut host = leader(0, &stored, 20);
    truncate(&mut host, request((20, 1), 0..10, 2), 10);
    assert!(host.behind().is_err());
    // Another mirror still copies from the source's former leader.
    assert!(!accepts(&mut host, request((20, 1), 0..30, 1), &batches(&[20], 10, 1)));
    // That leader is elected again with both batches, and deletes records.
    assert!(!accepts(&mut host, request((10, 1), 0..20, 3), &stored[1..]));
    assert!(!host.declare(request((20, 1), 0..20, 3), vec![EpochEntry { epoch: 3, start: 20 }]));
    assert!(!accepts(&mut host, request((20, 1), 15..20, 3), &[]));
    elect(&mut host, BOUNDARY + 1);
    assert_eq!(host.content().records.0, stored[0]);
    assert_eq!(host.behind().unwrap(), None, "a promotion cannot know what is missing");
    assert!(accepts(&mut host, request((10, 1), 0..20, 3), &stored[1..]));
    assert_eq!((host.content().records.0, host.behind().unwrap()), (stored.concat(), Some(0)));
}

/// Makes host 0 the only in-sync replica, beside these others. Node 1 is a host, and the others are stock brokers.
fn elect_beside(host: &mut Host, leader_epoch: i32, others: &[i32]) {
    let replicas = [&[0], others].concat();
    let assignment = Assignment {
        leader_epoch,
        partition_epoch: leader_epoch,
        isr: vec![0],
        offline: others.to_vec(),
        hosts: replicas.iter().copied().filter(|node| *node <= 1).collect(),
        replicas,
        epoch_boundary: BOUNDARY,
        min_insync: 1,
    };
    host.assign(Some(assignment)).unwrap();
}

#[test]
fn a_later_epoch_of_the_source_only_waits_for_stock_replicas_from_before_a_takeover() {
    // The replicas at the takeover, those in the next leader epoch, and whether the host then waits.
    let cases: [(&[i32], &[i32], bool); 5] = [
        (&[2], &[2], true),
        (&[2], &[3], false),
        (&[], &[2], false),
        (&[1], &[1], false),
        (&[1], &[1, 2], true),
    ];
    for (before, after, waits) in cases {
        println!("{before:?}, then {after:?}");
        let mut host = leader(0, &batches(&[0], 10, 1), 10);
        host.assign(None).unwrap();
        elect_beside(&mut host, BOUNDARY + 1, before);
        elect_beside(&mut host, BOUNDARY + 2, after);
        assert!(accepts(&mut host, request((10, 1), 0..30, 2), &batches(&[10], 10, 1)), "the epoch is known");
        let entry = EpochEntry { epoch: 2, start: 20 };
        assert_eq!(host.declare(request((20, 1), 0..30, 2), vec![entry]), !waits);
        assert_eq!(accepts(&mut host, request((20, 1), 0..30, 2), &batches(&[20], 10, 2)), !waits);
    }
}
