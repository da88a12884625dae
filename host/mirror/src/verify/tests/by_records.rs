//! Tests the comparison of records with random logs and their direct copies, whose batches begin at other offsets.

use proptest::prelude::*;
use verbatim_batch::{BatchBuilder, Codec, NewRecord};
use verbatim_fakes::Random;

use super::model::{Entry, Kept, Log};
use super::*;
use crate::committed::FILLER;

/// Returns the offset below which no transaction is open.
fn stable(log: &Log) -> i64 {
    log.entries.iter().find(|entry| entry.unstable).map_or(log.end(), |entry| entry.base)
}

/// Returns the visible records below the last stable offset in other batches, with markers in some gaps.
fn copied(source: &Log, random: &mut Random) -> Log {
    let mut copy = source.clone();
    copy.entries.clear();
    for entry in source.entries.iter().filter(|entry| entry.base < stable(source)) {
        let plain = Entry {
            epoch: 0,
            producer: Some((77, 0)),
            transactional: false,
            stamped: false,
            horizon: None,
            ..entry.clone()
        };
        if entry.marker.is_some() && !entry.records.is_empty() {
            copy.entries.push(Entry { transactional: true, marker: Some(false), ..plain });
            continue;
        }
        for record in entry.records.iter().filter(|_| !entry.aborted) {
            let offset = entry.offset(record);
            let timestamp = if entry.stamped { entry.max_timestamp } else { record.timestamp };
            let continues = |last: &Entry| last.marker.is_none() && last.last() + 1 == offset;
            if !copy.entries.last().is_some_and(continues) || random.one_in(4) {
                let codec = Codec::ALL[random.index(5)];
                copy.entries.push(Entry { base: offset, codec, records: Vec::new(), ..plain.clone() });
            }
            let last = copy.entries.last_mut().unwrap();
            last.last_delta = i32::try_from(offset - last.base).unwrap();
            last.records.push(Kept { delta: last.last_delta, timestamp, ..*record });
        }
    }
    copy
}

const STRICT: Rules = Rules { may_compact: false, ..RULES };

fn by_records(source: &Log, target: &Log, rules: Rules) -> (Walked, Comparison) {
    let range = Range { from: rules.from, to: rules.records_to.unwrap_or(stable(source)) };
    compared(heads(source), heads(target), range, Rules { records_to: Some(range.to), ..rules })
}

/// Plants a difference, and returns its offset.
fn plant(kind: usize, source: &Log, copy: &mut Log, random: &mut Random) -> Option<i64> {
    let offsets = copy.offsets();
    let index = random.index(copy.entries.len().max(1));
    let entry = copy.entries.get_mut(index).filter(|entry| entry.marker.is_some() == (kind == 5))?;
    let at = random.index(entry.records.len());
    let offset = entry.offset(&entry.records[at]);
    match kind {
        0 => entry.records[at].value = Some(2_000_000),
        1 => entry.records[at].key = Some(99),
        2 => entry.records[at].timestamp += 1,
        3 => drop(entry.records.remove(at)),
        4 => {
            entry.aborted = true;
            return Some(entry.base);
        }
        5 => {
            entry.marker = None;
            entry.transactional = false;
            entry.aborted = random.one_in(2);
        }
        _ => {
            let gap = Some(entry.last() + 1).filter(|gap| *gap < stable(source) && !offsets.contains(gap))?;
            entry.last_delta += 1;
            entry.records.push(Kept { delta: entry.last_delta, timestamp: 5, key: Some(99), value: Some(1) });
            return Some(gap);
        }
    }
    Some(offset)
}

proptest! {
    #![proptest_config(verbatim_fakes::cases(400))]

    #[test]
    fn a_direct_copy_has_the_same_records_in_any_range(seed in any::<u64>(), from in 0_i64..20, less in 0_i64..9) {
        let mut random = Random::new(seed);
        let source = Log::random(&mut random);
        let copy = copied(&source, &mut random);
        let to = (stable(&source) - less).max(0);
        let rules = Rules { from: from.min(to), records_to: Some(to), ..STRICT };
        for target in [&copy, &source] {
            let (walked, comparison) = by_records(&source, target, rules);
            prop_assert_eq!((walked, comparison.is_whole()), (Walked::Equal, true));
        }
    }

    #[test]
    fn either_side_of_a_direct_copy_may_be_compacted(seed in any::<u64>()) {
        let mut random = Random::new(seed);
        let full = Log::random(&mut random);
        let copy = copied(&full, &mut random);
        let cleaned = full.cleaned(&mut random);
        prop_assert_eq!(by_records(&cleaned, &copy, Rules { records_to: Some(stable(&full)), ..RULES }).0, Walked::Equal);
        prop_assert_eq!(by_records(&full, &copied(&cleaned, &mut random), RULES).0, Walked::Equal);
    }

    #[test]
    fn each_difference_of_records_is_found_where_it_is(seed in any::<u64>(), kind in 0..7_usize) {
        let mut random = Random::new(seed);
        let source = Log::random(&mut random);
        let mut copy = copied(&source, &mut random);
        let Some(at) = plant(kind, &source, &mut copy, &mut random) else { return Ok(()) };
        prop_assert_eq!(differs_at(&by_records(&source, &copy, STRICT).0), Some(at), "kind {}", kind);
        // Compaction explains only a missing record.
        prop_assert!(kind == 3 || by_records(&source, &copy, RULES).0 != Walked::Equal, "kind {}", kind);
    }

    #[test]
    fn a_module_may_change_and_drop_records_but_not_their_timestamps(seed in any::<u64>(), kind in 0..7_usize) {
        let mut random = Random::new(seed);
        let source = Log::random(&mut random);
        let mut copy = copied(&source, &mut random);
        let Some(at) = plant(kind, &source, &mut copy, &mut random) else { return Ok(()) };
        let (walked, comparison) = by_records(&source, &copy, Rules { rewriting: Rewriting::Accepted, ..STRICT });
        let found = comparison.redaction;
        match kind {
            0 | 1 | 3 => prop_assert_eq!(
                (walked, found.batches, found.records_changed, found.records_dropped),
                (Walked::Equal, 1, u64::from(kind < 3), u64::from(kind == 3))
            ),
            _ => prop_assert_eq!(differs_at(&walked), Some(at)),
        }
        prop_assert_eq!(differs_at(&by_records(&source, &copy, Rules { rewriting: Rewriting::Allowed, ..STRICT }).0), Some(at));
    }
}

#[test]
fn every_difference_of_records_is_planted_often_enough() {
    for kind in 0..7 {
        let planted = (0..500).filter_map(|seed| {
            let mut random = Random::new(seed);
            let source = Log::random(&mut random);
            plant(kind, &source, &mut copied(&source, &mut random), &mut random)
        });
        assert!(planted.count() > 10, "{kind}");
    }
}

#[test]
fn a_filler_is_noted_and_hides_no_key_whose_tombstone_was_missed() {
    let mut random = Random::new(1);
    let mut source = Log::default();
    for record in [(1, Some(1)), (1, None), (2, Some(2))] {
        source.data(&[record], None, &mut random);
    }
    let mut target = heads(&source);
    let filler = BatchBuilder::new(1).record(NewRecord::new(0, 1).key(b"text-2").header(FILLER, None));
    let bytes = Bytes::from(filler.build().unwrap());
    target[1].batch = Batch { header: Header::read(&bytes).unwrap(), bytes };
    let mut aborted = heads(&source);
    aborted[1].aborted = true;
    let (walked, comparison) =
        compared(aborted, target.clone(), Range { from: 0, to: 3 }, Rules { records_to: Some(3), ..RULES });
    assert_eq!((differs_at(&walked), comparison.position.filler), (None, Some(1)), "for an aborted record");
    source.entries.drain(..2);
    let judged = |target: &[Head], rules| {
        let (walked, comparison) = compared(
            heads(&source),
            target.to_vec(),
            Range { from: 0, to: 3 },
            Rules { records_to: Some(3), ..rules },
        );
        (differs_at(&walked), comparison.position.filler)
    };
    assert_eq!(judged(&target[1..], RULES), (None, Some(1)));
    assert_eq!(judged(&target, RULES), (Some(0), Some(1)));
    assert_eq!(judged(&target[1..], STRICT), (Some(1), None));
}
