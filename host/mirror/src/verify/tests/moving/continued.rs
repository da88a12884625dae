//! Tests comparisons that continue between a record and its tombstone.

use super::*;
use crate::verify::aborted::Aborted;
use crate::verify::state::Saved;
use crate::verify::tests::{RULES, compared};

const DELETED: i64 = 1;
const TOMBSTONE: i64 = 2;

/// Returns logs at rest, whose copy lacks these offsets.
fn without(lacking: &[i64]) -> State {
    let mut log = Log::default();
    let mut random = Random::new(1);
    for record in [(2, Some(2)), (1, Some(1)), (1, None), (3, Some(3))] {
        log.data(&[record], None, &mut random);
    }
    let source = Stand { heads: heads(&log), end: log.end(), ..Stand::default() };
    let mut target = source.clone();
    target.heads.retain(|head| !lacking.contains(&head.batch.last()));
    let sides = Both { source, target };
    State { log, sides, cleanup: Cleanup::Compacts, pace: 1, by_records: true, ..State::new(1) }
}

#[test]
fn a_later_round_finds_a_key_whose_tombstone_is_lost() {
    let round = |state| verified_as(state, |job| job.from = Some(TOMBSTONE));
    assert_eq!(round(without(&[DELETED, TOMBSTONE])).verdict, Verdict::CompactedEqual);
    assert_eq!(round(without(&[TOMBSTONE])).difference.unwrap().offset, Some(TOMBSTONE));
}

#[test]
fn a_resumed_run_finds_a_key_whose_tombstone_is_lost() {
    let state = without(&[TOMBSTONE]);
    let (_, earlier) =
        compared(heads(&state.log), heads(&state.log), Range { from: 0, to: TOMBSTONE }, RULES);
    let saved = Saved::of(&earlier, &Aborted::default(), Range { from: 0, to: state.log.end() }, TOMBSTONE);
    let report = verified_as(state, |job| job.saved = saved);
    assert_eq!(report.difference.unwrap().offset, Some(TOMBSTONE));
}

#[test]
fn a_deletion_below_a_round_does_not_widen_it() {
    let mut state = without(&[DELETED, TOMBSTONE]);
    state.sides.target.start = DELETED;
    let report = verified_as(state, |job| (job.from, job.stood.target.bounds.start) = (Some(TOMBSTONE), 0));
    assert_eq!((report.verdict, report.range.unwrap().from), (Verdict::CompactedEqual, TOMBSTONE));
}
