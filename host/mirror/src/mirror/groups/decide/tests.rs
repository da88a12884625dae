//! Tests of the decisions about one group.
#![expect(clippy::unwrap_used, reason = "tests")]

use verbatim_client::cluster::ListedGroup;

use super::*;

/// Returns a group with an offset for each of its partitions; -1 stands for none.
fn found(topic: &str, offsets: &[i64]) -> GroupState {
    let commit = |(index, offset): (i32, &i64)| {
        let partition = Partition { topic: topic.to_owned(), index };
        (
            partition.clone(),
            GroupOffset { partition, offset: *offset, leader_epoch: 3, metadata: String::new() },
        )
    };
    GroupState {
        offsets: (0..).zip(offsets).filter(|(_, offset)| **offset >= 0).map(commit).collect(),
        ..GroupState::default()
    }
}

fn listed(found: GroupState, protocol: &str, has_members: bool) -> GroupState {
    let mut listed = ListedGroup::default();
    listed.protocol = protocol.to_owned();
    listed.has_members = has_members;
    GroupState { listed: Some(listed), ..found }
}

/// Returns the state of a group and its changes, given its commits at the source in each round. -1 is a deletion.
fn decide(rounds: &[&[i64]], target: GroupState, receipts: &[i64], reach: CommitLimit) -> (State, Vec<i64>) {
    let mut copies = Copies::default();
    let mut memory = GroupSyncState { renewed: Some(Instant::now()), ..GroupSyncState::default() };
    (0..2).for_each(|index| copies.add(&Partition { topic: "t".to_owned(), index }, "copy", reach));
    rounds.iter().for_each(|offsets| memory.history.observe(&found("t", offsets).offsets));
    let source = &Ok(found("t", rounds.last().unwrap()));
    let target = &Ok(target);
    let receipts = &Ok(found("copy", receipts));
    let facts = Facts { group: "g", is_requested: true, source, target, receipts, copies: &copies };
    let decision = facts.decide(&mut memory, Duration::MAX).unwrap();
    let change = |row: &Row| match row.action.as_ref()? {
        Action::Commit(commit) => (commit.partition.topic == "copy").then_some(commit.offset),
        Action::Delete(_) => Some(-1),
        Action::Adopt(_) => None,
    };
    (decision.item().state, decision.rows.iter().filter_map(change).collect())
}

const END: CommitLimit = CommitLimit::To(100);

#[test]
fn a_copy_gets_the_newest_commit_that_it_has_reached() {
    let at = |offset| found("copy", &[offset]);
    assert_eq!(decide(&[&[100]], at(-1), &[], END), (State::Copied, vec![100]));
    assert_eq!(decide(&[&[101]], at(-1), &[], END), (State::Pending, vec![]));
    assert_eq!(decide(&[&[60], &[90], &[120], &[150]], at(10), &[10], END), (State::Pending, vec![90]));
    assert_eq!(decide(&[&[90], &[120]], at(95), &[95], END), (State::Pending, vec![]));
    assert_eq!(decide(&[&[50]], at(-1), &[], CommitLimit::Unknown), (State::Pending, vec![]));
    assert_eq!(decide(&[&[50]], at(-1), &[], CommitLimit::Paused), (State::Paused, vec![]));
    assert_eq!(decide(&[&[50]], listed(at(10), "consumer", true), &[10], END), (State::Pending, vec![]));
    assert_eq!(decide(&[&[50]], at(10), &[10], CommitLimit::Promoted(100)), (State::Copied, vec![50]));
}

#[test]
fn resets_and_deletions_are_followed_unless_the_group_has_been_used() {
    let unused = || found("copy", &[90, 40]);
    assert_eq!(decide(&[&[20, -1]], unused(), &[90, 40], END), (State::Copied, vec![20, -1]));
    assert_eq!(decide(&[&[20, -1]], unused(), &[80, 40], END), (State::Moved, vec![]));
    // The group would skip the records that it was meant to read again.
    assert_eq!(decide(&[&[20, -1]], unused(), &[90, 30], END), (State::Failed, vec![]));
    assert_eq!(
        decide(&[&[20, -1]], listed(unused(), "consumer", false), &[90, 40], END),
        (State::Failed, vec![])
    );
    assert_eq!(
        decide(&[&[20, -1]], unused(), &[90, 40], CommitLimit::Promoted(100)),
        (State::Different, vec![20])
    );
    assert_eq!(decide(&[&[90, 40]], found("copy", &[5, 40]), &[90, 40], END), (State::Moved, vec![]));
}

#[test]
fn a_larger_offset_without_a_receipt_is_no_success() {
    assert_eq!(decide(&[&[20]], found("copy", &[90]), &[], END), (State::Failed, vec![]));
}
