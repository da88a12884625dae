//! The rules for one group and one partition, which ends at 100.

use verbatim_client::cluster::GroupOffset;

use super::*;
use crate::offsets::End;

fn partition() -> Partition {
    Partition { topic: "t".to_owned(), index: 0 }
}

/// Returns a group that has had members. -1 stands for no offset.
fn group(offset: i64, has_members: bool) -> Groups {
    let commit = GroupOffset { partition: partition(), offset, leader_epoch: -1, metadata: String::new() };
    let offsets = Vec::from_iter((offset >= 0).then_some(commit));
    [("g".to_owned(), Group { coordinator: 1, has_members, is_used: true, is_share: false, offsets })].into()
}

fn positions(source: Groups, target: Groups) -> Positions {
    let ends = [(partition(), End { written: 100, stable: 90 })].into();
    Positions { source, target, ends, ..Positions::default() }
}

#[track_caller]
fn has(positions: &Positions, expected: &[(&str, bool)]) {
    let found = positions.obstacles();
    let fits = |(one, (text, is_lasting)): (&Obstacle, &(&str, bool))| {
        one.text.contains(text) && one.is_lasting == *is_lasting
    };
    assert!(found.len() == expected.len() && found.iter().zip(expected).all(fits), "{found:?}");
}

#[test]
fn members_at_the_target_matter_only_while_an_offset_is_missing() {
    let waiting = positions(group(500, false), group(-1, true));
    has(&waiting, &[("has members", false), ("beyond the end", true)]);
    has(
        &Positions { refuses_early_members: true, ..waiting },
        &[("already", true), ("beyond the end", true)],
    );
    has(&positions(group(40, false), group(40, true)), &[]);
    has(&positions(group(100, true), group(10, false)), &[]);
}

#[test]
fn a_group_has_moved_only_after_a_copied_offset() {
    has(&positions(group(40, false), group(100, false)), &[("skipped", true)]);
    let mut copied = positions(group(40, true), group(30, false));
    copied.remember();
    has(&Positions { target: group(100, true), ..copied }, &[]);
    let mut moved = positions(group(40, false), group(100, true));
    moved
        .target
        .extend(group(40, false).into_values().map(|receipt| (format!("{RECEIPT_PREFIX}g"), receipt)));
    has(&moved, &[]);
}

#[test]
fn a_group_that_still_reads_may_overcome_the_past_of_a_continued_topic() {
    for (found, text) in [(70, "but at 70"), (10, "begins at 50")] {
        for is_active in [false, true] {
            let continued = [(partition(), 50..80)].into();
            has(
                &Positions { continued, ..positions(group(40, is_active), group(found, false)) },
                &[(text, !is_active)],
            );
        }
    }
}

#[test]
fn a_hanging_transaction_counts_until_it_ends() {
    let from = |first| Positions {
        hanging: [(partition(), first)].into(),
        ..positions(Groups::new(), Groups::new())
    };
    has(&from(90), &[("t-0 at offset 90", false)]);
    has(&from(80), &[]);
}

#[test]
fn members_that_begin_without_an_offset_are_remembered() {
    let mut first = Positions {
        continued: [(partition(), 0..20)].into(),
        ..positions(group(40, false), group(-1, true))
    };
    first.remember();
    let mut second = Positions { target: group(100, true), ..first };
    second.remember();
    has(&second, &[("skipped", true)]);
    assert!(second.memory.early.contains("g"));
}
