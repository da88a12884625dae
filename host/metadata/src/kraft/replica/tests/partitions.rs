//! Eligible leader replicas, and the periods in which a host is alone.

use std::time::Duration;

use super::*;

/// The tags of a change of a partition.
const ISR: u8 = 0;
const LEADER: u8 = 1;
const ELR: u8 = 6;
const LAST_KNOWN_ELR: u8 = 7;

/// Encodes tagged fields with lists of nodes. The leader is a single one.
fn tags(fields: &[(u8, &[i32])], leader: Option<u8>) -> Vec<u8> {
    let mut bytes = vec![u8::try_from(fields.len()).unwrap()];
    for (tag, nodes) in fields {
        let length = (Some(*tag) != leader).then(|| u8::try_from(nodes.len() + 1).unwrap());
        let value: Vec<u8> =
            length.into_iter().chain(nodes.iter().flat_map(|node| node.to_be_bytes())).collect();
        bytes.extend([*tag, u8::try_from(value.len()).unwrap()].into_iter().chain(value));
    }
    bytes
}

fn change(index: i32, fields: &[(u8, &[i32])]) -> Vec<u8> {
    record(5, 2, &[&index.to_be_bytes(), TOPIC.as_bytes(), &tags(fields, Some(LEADER))])
}

fn clear_elr(topic: &str) -> Vec<u8> {
    record(28, 0, &[&string(topic), &[0]])
}

/// Commits a batch that the controller wrote at this time.
fn commit(replica: &mut Replica, time_ms: i64, values: &[Vec<u8>]) {
    let mut builder = BatchBuilder::new(replica.committed());
    for (delta, value) in (0..).zip(values) {
        builder = builder.record(NewRecord::new(delta, time_ms).value(value));
    }
    replica.receive(&builder.build().unwrap().into(), i64::MAX).unwrap();
}

/// Returns metadata with three partitions, which host 1 leads and broker 2 follows.
fn cluster() -> Replica {
    let mut replica = Replica::default();
    commit(&mut replica, 0, &[host(1), topic("orders"), partition(0), partition(1), partition(2)]);
    replica
}

fn epochs(replica: &Replica) -> Vec<i32> {
    replica.image().topic("orders").unwrap().partitions.iter().map(|one| one.partition_epoch).collect()
}

/// Returns the host that is alone with the first partition, and the length of the period once it has ended.
fn alone(replica: &Replica) -> Option<(i32, Option<Duration>)> {
    replica.image().alone(TOPIC, 0).map(|alone| (alone.node, alone.lasted))
}

#[test]
fn clearing_eligible_replicas_raises_the_epochs_of_partitions_that_have_some() {
    for name in ["orders", ""] {
        let mut replica = cluster();
        let emptied = [change(2, &[(ELR, &[2])]), change(2, &[(ELR, &[])])];
        commit(&mut replica, 0, &[change(0, &[(ELR, &[2])]), change(1, &[(LAST_KNOWN_ELR, &[2])])]);
        commit(&mut replica, 0, &emptied);
        commit(&mut replica, 0, &[change(1, &[(ELR, &[])]), clear_elr("other")]);
        assert_eq!(epochs(&replica), [10, 11, 11]);
        commit(&mut replica, 0, &[clear_elr(name), clear_elr(name)]);
        assert_eq!(epochs(&replica), [11, 12, 11]);
    }
}

#[test]
fn a_snapshot_has_eligible_replicas_but_no_periods() {
    let mut replica = cluster();
    commit(&mut replica, 0, &[change(0, &[(ISR, &[1])])]);
    let with = |index, fields: &[(u8, &[i32])]| {
        let old = partition(index);
        // Version 2 ends with the log directories and the tagged fields.
        record(3, 2, &[&old[3..old.len() - 1], &[3], &[9; 32], &tags(fields, None)])
    };
    let snapshot = [host(1), topic("orders"), with(0, &[(1, &[2])]), with(1, &[(2, &[2])]), with(2, &[])];
    replica.load(&batch(0, 1, &snapshot), Position { offset: 50, epoch: 1 }).unwrap();
    assert_eq!(alone(&replica), None);
    commit(&mut replica, 0, &[clear_elr("")]);
    assert_eq!(epochs(&replica), [10, 10, 9]);
}

#[test]
fn a_period_lasts_until_the_partition_loses_its_leader() {
    let mut replica = cluster();
    commit(&mut replica, 1000, &[change(0, &[(ISR, &[1]), (ELR, &[2])])]);
    commit(&mut replica, 2000, &[change(0, &[(LEADER, &[1])])]);
    assert_eq!(alone(&replica), Some((1, None)));
    commit(&mut replica, 3500, &[change(0, &[(ISR, &[]), (LEADER, &[-1]), (ELR, &[1, 2])])]);
    let ended = Some((1, Some(Duration::from_millis(2500))));
    assert_eq!(alone(&replica), ended);
    commit(&mut replica, 9000, &[change(0, &[(ELR, &[2]), (LAST_KNOWN_ELR, &[1])]), host(1), clear_elr("")]);
    assert_eq!(alone(&replica), ended);
    commit(&mut replica, 9500, &[change(0, &[(ISR, &[1]), (LEADER, &[1])])]);
    assert_eq!(alone(&replica), None);
}

#[test]
fn only_a_host_that_was_in_sync_is_alone() {
    let shrink = change(0, &[(ISR, &[1])]);
    let lose = change(0, &[(LEADER, &[-1])]);
    let stock_leads = change(0, &[(ISR, &[2]), (LEADER, &[2])]);
    let host_leads = change(0, &[(ISR, &[1]), (LEADER, &[1])]);
    let deletion = record(9, 0, &[TOPIC.as_bytes(), &[0]]);
    for (changes, expected) in [
        (vec![shrink.clone(), lose.clone()], Some((1, Some(Duration::ZERO)))),
        (vec![elected(0), host_leads.clone()], Some((1, None))),
        (vec![stock_leads.clone()], None),
        (vec![stock_leads.clone(), lose.clone(), host_leads], None),
        (vec![shrink.clone(), change(0, &[(ISR, &[1, 2])])], None),
        (vec![shrink.clone(), stock_leads], None),
        (vec![shrink.clone(), lose, change(0, &[(LEADER, &[1])])], None),
        (vec![shrink, deletion], None),
    ] {
        let mut replica = cluster();
        commit(&mut replica, 1000, &changes);
        assert_eq!(alone(&replica), expected, "{changes:?}");
    }
}

#[test]
fn a_period_is_unknown_if_the_clock_goes_back() {
    let mut replica = cluster();
    commit(&mut replica, 5000, &[change(0, &[(ISR, &[1])])]);
    commit(&mut replica, 4000, &[change(0, &[(LEADER, &[-1])])]);
    assert_eq!(alone(&replica), None);
}
