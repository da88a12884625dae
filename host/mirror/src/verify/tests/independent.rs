//! Logs that were compacted independently, so that each may lack records that the other has.

use bytes::Bytes;
use proptest::prelude::*;
use verbatim_fakes::Random;

use super::super::compare::certain_difference;
use super::super::walk::Walked;
use super::model::Log;
use super::{differs_at, judge_both, planted};

/// Returns the log after one or two runs of a cleaner.
fn cleaned(full: &Log, random: &mut Random) -> Log {
    let once = full.cleaned(random);
    if random.one_in(2) { once.cleaned(random) } else { once }
}

proptest! {
    #![proptest_config(verbatim_fakes::cases(400))]

    #[test]
    fn independently_compacted_logs_are_equal(seed in any::<u64>()) {
        let mut random = Random::new(seed);
        let full = Log::random(&mut random);
        let source = cleaned(&full, &mut random);
        let mut target = cleaned(&full, &mut random);
        target.entries.iter_mut().for_each(|entry| entry.horizon = entry.horizon.map(|horizon| horizon + 1));
        prop_assert_eq!(judge_both(&source, &target), Walked::Equal);
        let [source, target] = [source, target].map(|log| Bytes::from(log.bytes().concat()));
        prop_assert_eq!(certain_difference(&source, &target, false), None);
    }

    #[test]
    fn a_lost_key_is_found_in_independently_compacted_logs(seed in any::<u64>(), kind in prop::sample::select(vec![3, 6])) {
        let mut random = Random::new(seed);
        let full = Log::random(&mut random);
        let source = cleaned(&full, &mut random);
        let target = cleaned(&full, &mut random);
        if let Some((spoiled, at)) = planted::plant(kind, &full, &target, &mut random) {
            // A lost tombstone in the same batch revives an earlier record.
            prop_assert!(differs_at(&judge_both(&source, &spoiled)).is_some_and(|found| found <= at));
        }
    }
}

#[test]
fn the_last_record_of_a_key_on_either_side_decides() {
    let mut random = Random::new(1);
    let mut full = Log::default();
    for record in [(1, Some(1)), (1, Some(2)), (1, None), (2, Some(3)), (2, Some(4)), (3, Some(5))] {
        full.data(&[record], None, &mut random);
    }
    let only = |offsets: &[i64]| {
        let mut log = full.clone();
        log.entries.retain(|entry| offsets.contains(&entry.base));
        log
    };
    for (source, target, expected) in [
        (&[1, 2, 4, 5][..], &[3, 4, 5][..], None),
        (&[0, 2, 4, 5], &[1, 2, 4, 5], None),
        // The last values differ.
        (&[3, 5], &[4, 5], Some(4)),
        // The key is alive on one side, which has missed the tombstone.
        (&[2, 4, 5], &[1, 3, 4, 5], Some(2)),
        (&[3, 4, 5], &[1, 4, 5], Some(1)),
    ] {
        assert_eq!(differs_at(&judge_both(&only(source), &only(target))), expected, "{source:?} {target:?}");
    }
}
