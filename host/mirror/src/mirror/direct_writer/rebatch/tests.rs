//! Shapes random logs, and compares the result with the records that a consumer sees at the source.
#![expect(clippy::unwrap_used, reason = "tests")]

use proptest::prelude::*;
use verbatim_batch::{ControlType, crc_matches};

use super::*;
use crate::committed::{self, Visible};
use crate::direct::housekeeping::Cleaner;
use crate::mirror::gap_scan::GapScan;

/// The offsets before a batch, its kind, its codec, and for each record the offsets before it and its size.
type Described = (i64, u8, usize, Vec<(i32, usize)>);

const ABORTED: i64 = 7;
const WIDE: Limits = Limits {
    pass_min: 500,
    pass_max: 100_000,
    merge_max: 100_000,
    fillers_until: 0,
    merge_ms: i64::MAX,
    is_single: false,
    rolls_after: None,
};

fn log(described: &[Described]) -> (Bytes, Vec<(i64, i64)>, i64) {
    let mut bytes = Vec::new();
    let mut aborted = Vec::new();
    let mut end = 0;
    let value = [b'v'; 300];
    for (skipped, kind, codec, records) in described {
        let base = end + skipped;
        let mut delta = -1;
        let mut batch = BatchBuilder::new(base).leader_epoch(1);
        for (number, (skipped, size)) in (0..).zip(records) {
            delta += skipped + 1;
            let record = NewRecord::new(delta, base * 3 - number).key(b"key").header(b"h", None);
            batch = batch.record(record.value(value.get(..*size).unwrap()));
        }
        batch = match kind {
            0 => batch.log_append_time(5_000),
            1 => batch.delete_horizon(9_000),
            2 | 3 => batch.producer(ABORTED + i64::from(*kind) - 2, 0, 0).transactional(),
            _ => batch,
        };
        let codec = *Codec::ALL.get(*codec).unwrap();
        bytes.extend(
            batch.build_compressed(codec, &deflate(codec, &batch.plain_records().unwrap()).unwrap()).unwrap(),
        );
        end = base + i64::from(delta) + 1;
        if let 2 | 3 = kind {
            let (producer, result) =
                if *kind == 2 { (ABORTED, ControlType::Abort) } else { (ABORTED + 1, ControlType::Commit) };
            aborted.extend((*kind == 2).then_some((ABORTED, base)));
            bytes.extend(BatchBuilder::marker(end, (producer, 0), 1, result, 0).unwrap());
            end += 1;
        }
    }
    (bytes.into(), aborted, end)
}

fn records(batches: &Bytes, aborted: &[(i64, i64)]) -> Vec<Visible> {
    committed::batches(batches, aborted)
        .iter()
        .flat_map(|batch| batch.records().unwrap())
        .map(Result::unwrap)
        .collect()
}

fn described() -> impl Strategy<Value = Vec<Described>> {
    let gap = || prop_oneof![4 => Just(0), 1 => 1..40];
    let records = prop::collection::vec((prop_oneof![12 => Just(0), 1 => 1..5], 0..300_usize), 1..8);
    prop::collection::vec((gap().prop_map(i64::from), 0..8_u8, 0..5_usize, records), 1..20)
}

proptest! {
    #[test]
    fn each_record_gets_its_offset(
        described in described(), start in 0..12_i64, has_fillers: bool, sizes in (0..900_usize, 400..3_000_usize, 400..3_000_usize),
    ) {
        let (source, aborted, source_end) = log(&described);
        let mut gap_scan = GapScan::new(start, None);
        committed::batches(&source, &aborted).iter().for_each(|batch| gap_scan.add(batch));
        let fillers_until = if has_fillers { gap_scan.fillable(Cleaner::Prompt).end } else { 0 };
        let limits = Limits { pass_min: sizes.0, pass_max: sizes.1, merge_max: sizes.2, fillers_until, ..WIDE };
        let mut rebatcher = Rebatcher::new(committed::batches(&source, &aborted), source_end);
        let mut end = start;
        let mut copy = Vec::new();
        while let Some(step) = rebatcher.next(end, Limits { is_single: end == start, ..limits }).unwrap() {
            match step {
                Step::Gap(to) => {
                    prop_assert!(to > end && to >= fillers_until);
                    end = to;
                }
                Step::Append(append) => {
                    let mut batch = append.by(1, 0, 0).unwrap().to_vec();
                    prop_assert!(crc_matches(&batch) && !append.attributes.is_transactional());
                    let has_codec = |one: &Described| Codec::ALL.get(one.2).copied() == append.attributes.codec().ok();
                    prop_assert!(append.records == 0 || described.iter().any(has_codec), "the source lacks the codec");
                    verbatim_batch::place(&mut batch, end, 0).unwrap();
                    let stored = records(&batch.into(), &[]);
                    let next = end + i64::from(append.count);
                    prop_assert!(stored.iter().map(|record| record.offset).eq(end..next));
                    prop_assert!(next <= fillers_until || end >= fillers_until, "a batch contains the roll");
                    prop_assert_eq!(stored.iter().rfind(|one| one.is_filler()).map(|one| one.offset), append.last_filler);
                    copy.extend(stored);
                    end = next;
                }
            }
        }
        prop_assert_eq!(end, source_end.max(start));
        // The cleaner removes a filler only if its record comes before the roll.
        let real = copy.iter().filter(|one| !one.is_filler() && one.offset < fillers_until).map(|one| one.offset).max();
        prop_assert!(copy.iter().filter(|one| one.is_filler()).all(|one| Some(one.offset) < real && one.key() == Some(b"key")));
        copy.retain(|record| !record.is_filler());
        let expected: Vec<_> = records(&source, &aborted).into_iter().filter(|record| record.offset >= start).collect();
        prop_assert_eq!(copy.len(), expected.len());
        for (ours, theirs) in copy.iter().zip(&expected) {
            prop_assert!((ours.offset, ours.timestamp) == (theirs.offset, theirs.timestamp) && ours.has_contents_of(theirs));
        }
    }
}

#[test]
fn large_batches_keep_their_bytes_and_small_ones_are_merged() {
    let small = (0, 7, 0, vec![(0, 1)]);
    let large = (0, 7, 3, (0..300).map(|size| (0, size)).collect());
    let (source, _, end) = log(&[small.clone(), small.clone(), large, small]);
    let batches = committed::batches(&source, &[]);
    let mut at = 0;
    let mut steps = Vec::new();

    let mut rebatcher = Rebatcher::new(batches.clone(), end);
    while let Some(Step::Append(append)) = rebatcher.next(at, WIDE).unwrap() {
        at += i64::from(append.count);
        steps.push((
            append.count,
            batches.iter().any(|batch| batch.payload.as_ptr() == append.payload.as_ptr()),
        ));
    }
    assert_eq!(steps, [(2, false), (300, true), (1, true)]);
}

#[test]
fn fillers_before_the_start_fit_their_limit() {
    for (offsets, bytes_max, count) in
        [(1, 1_000_000, 1), (1 << 40, 1_000_000, 100_000), (1 << 40, 1_000, 100), (5, 0, 1)]
    {
        let fillers = Append::before_start(offsets, bytes_max, 123).unwrap();
        let stored = records(&fillers.by(1, 0, 0).unwrap(), &[]);
        assert_eq!(
            (fillers.count, stored.len(), fillers.real),
            (count, usize::try_from(count).unwrap(), None)
        );
        assert!(stored.iter().all(|record| record.timestamp == 123 && record.key() == Some(b"")));
    }
}

/// Returns batches with these offsets and timestamps of records. Each reaches up to the next one.
fn timed(batches: &[&[(i32, i64)]]) -> VecDeque<Batch> {
    let mut bytes = Vec::new();
    for (index, records) in batches.iter().enumerate() {
        let base = records.first().unwrap().0;
        let end =
            batches.get(index + 1).map_or(records.last().unwrap().0 + 1, |next| next.first().unwrap().0);
        let batch = records.iter().fold(BatchBuilder::new(base.into()), |batch, (offset, time)| {
            batch.record(NewRecord::new(offset - base, *time).key(b"key"))
        });
        bytes.extend(batch.last_offset_delta(end - 1 - base).build().unwrap());
    }
    committed::batches(&bytes.into(), &[])
}

#[test]
fn a_gap_gets_fillers_if_a_later_record_can_begin_a_segment() {
    let filled = |batches: &[&[(i32, i64)]]| {
        let mut gap_scan = GapScan::new(0, None);
        timed(batches).iter().for_each(|batch| gap_scan.add(batch));
        (gap_scan.fillable(Cleaner::Prompt).end, gap_scan.fillable(Cleaner::Prompt).gaps.offsets)
    };
    assert_eq!(filled(&[&[(0, 50)], &[(4, 99), (5, 10), (6, 52)]]), (5, 3));
    assert_eq!(filled(&[&[(2, 50), (3, 50)]]), (3, 2), "the first filler has the time 0");
    assert_eq!(filled(&[&[(0, 50), (2, 50), (9, 99)], &[(10, 51)]]), (3, 1), "the last gap needs markers");
    assert_eq!(filled(&[&[(0, 1 << 50), (2, 50), (9, 99)]]), (0, 0), "not even a marker is later");
}

#[test]
fn a_broker_that_begins_segments_by_its_clock_needs_no_later_record() {
    let mut gap_scan = GapScan::new(0, None);
    timed(&[&[(0, 50), (9, 50)]]).iter().for_each(|batch| gap_scan.add(batch));
    assert_eq!(
        [Cleaner::Prompt, Cleaner::Timed].map(|cleaner| gap_scan.fillable(cleaner).gaps.offsets),
        [0, 8]
    );
}

#[test]
fn batches_end_where_segments_should() {
    let first = |limits| {
        let mut rebatcher = Rebatcher::new(timed(&[&[(0, 50)], &[(1, 40), (2, 60), (3, 0)], &[(4, 900)]]), 5);
        let Some(Step::Append(append)) = rebatcher.next(0, limits).unwrap() else { return 0 };
        append.count
    };
    assert_eq!(first(WIDE), 5);
    assert_eq!(first(Limits { merge_ms: 100, ..WIDE }), 4);
    assert_eq!(first(Limits { rolls_after: Some(50), ..WIDE }), 3);
    assert_eq!(first(Limits { fillers_until: 2, ..WIDE }), 2);
    assert_eq!(first(Limits { is_single: true, ..WIDE }), 1);
}
