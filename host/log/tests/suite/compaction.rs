//! Compaction keeps the last committed value of each key, also after failures, crashes and truncations.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use verbatim_batch::{BatchBuilder, Codec, HEADER_LEN, NewRecord, Records, frames};
use verbatim_contract::Comparison;
use verbatim_fakes::{Random, seeds};
use verbatim_log::{ApplyError, Commit, Compaction, Config, Log, LogReader, Pass};

use crate::batches::{header, marker_at, next};
use crate::cases::{FOLDER, append, create, exact, segments, try_open};
use crate::disk::{Disk, Fault, Loss};
use crate::leader::flush;
use crate::model::read_all;

/// A time after all timestamps, and the retention of tombstones.
const NOW: i64 = 1_000_000;
const RETENTION: i64 = 1_000;

/// The offset, timestamp and value of each key that a consumer of committed records knows.
type Table = BTreeMap<Vec<u8>, (i64, i64, Vec<u8>)>;

fn config() -> Config {
    Config { segment_bytes: 700, segment_ms: NOW / 2, index_interval_bytes: 100, ..exact() }
}

fn rules() -> Compaction {
    let mut rules = Compaction::default();
    rules.dirty_ratio = 0.0;
    rules.delete_retention_ms = RETENTION;
    rules
}

/// Replaces a codec. It is its own inverse.
fn reversed(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().rev().copied().collect()
}

fn work(pass: &mut Pass) {
    pass.work(&|_, payload| Ok(Bytes::from(reversed(payload))), &|_, plain| Ok(reversed(plain)), &|| false);
}

/// Runs one pass. Returns false if none is due.
fn compact(log: &mut Log, now_ms: i64, rules: &Compaction) -> Result<bool, ApplyError> {
    let Some(mut pass) = log.begin_compaction(now_ms, rules)? else { return Ok(false) };
    while log.continue_compaction(&mut pass)? {
        work(&mut pass);
    }
    Ok(true)
}

fn keyed(builder: BatchBuilder<'static>, base: i64, records: &[(u8, Option<u64>)], codec: Codec) -> Vec<u8> {
    let owned: Vec<_> = records.iter().map(|(key, value)| ([*key], value.map(u64::to_be_bytes))).collect();
    let mut builder: BatchBuilder<'_> = builder;
    for (delta, (key, value)) in (0..).zip(&owned) {
        let record = NewRecord::new(delta, 1_000 + base + i64::from(delta)).key(key).header(b"h", None);
        builder = builder.record(NewRecord { value: value.as_ref().map(|value| &value[..]), ..record });
    }
    let plain = builder.plain_records().unwrap();
    builder.build_compressed(codec, &if codec == Codec::None { plain } else { reversed(&plain) }).unwrap()
}

fn one(base: i64, key: u8, value: Option<u64>) -> Vec<u8> {
    keyed(BatchBuilder::new(base).leader_epoch(1), base, &[(key, value)], Codec::None)
}

/// Appends batches with tombstones, gaps, codecs, and transactions that all end.
fn write(log: &mut Log, rng: &mut Random, count: u64) {
    let mut open = [false; 3];
    for step in 0..count + 3 {
        let base = log.end() + i64::from(rng.one_in(8));
        let epoch = log.position().shown_epoch.max(1) + i32::from(rng.one_in(20));
        let id = step.checked_sub(count).unwrap_or_else(|| rng.below(3)) as usize;
        let batch = if open[id] && (step >= count || rng.one_in(2)) {
            open[id] = false;
            marker_at(base, epoch, (id as i64, 0), rng.one_in(2), 1_000 + base)
        } else {
            let mut builder = BatchBuilder::new(base).leader_epoch(epoch);
            if step < count && rng.one_in(2) {
                open[id] = true;
                builder = builder.producer(id as i64, 0, base as i32).transactional();
            }
            let records: Vec<_> = (0..=rng.below(3))
                .map(|_| (rng.below(10) as u8, (!rng.one_in(4)).then(|| rng.number())))
                .collect();
            keyed(builder, base, &records, if rng.one_in(3) { Codec::Gzip } else { Codec::None })
        };
        append(log, &[batch]);
    }
    flush(log).unwrap();
}

/// Reads like Kafka's consumer with `read_committed`. Returns its table, and the number of records besides markers.
fn consume(reader: &LogReader) -> (Table, usize) {
    let mut table = Table::new();
    let mut count = 0;
    let view = reader.view();
    let mut at = view.start;
    while at < view.batches_end.min(view.stable_offset) {
        let bytes = reader.read(at, 300, view.stable_offset, true).unwrap().bytes;
        let end = next(frames(&bytes).last().expect("a batch at the end").bytes());
        let mut aborted = reader.aborted(at, end);
        for frame in frames(&bytes) {
            let head = frame.header().unwrap();
            assert!(verbatim_batch::crc_matches(frame.bytes()));
            let hides = |one: &verbatim_log::AbortedTransaction| {
                one.producer_id == head.producer_id && one.first_offset <= head.base_offset
            };
            if head.attributes.is_control() {
                aborted.retain(|one| !hides(one));
                continue;
            }
            count += head.record_count as usize;
            if aborted.iter().any(hides) {
                continue;
            }
            let payload = &frame.bytes()[HEADER_LEN..];
            let plain =
                if head.attributes.codec() == Ok(Codec::None) { payload.to_vec() } else { reversed(payload) };
            for record in Records::new(&plain, head.record_count).map(Result::unwrap) {
                let key = record.key.unwrap().to_vec();
                let offset = head.base_offset + i64::from(record.offset_delta);
                assert_eq!(record.headers.len(), 1);
                match record.value {
                    Some(value) => table
                        .insert(key, (offset, head.base_timestamp + record.timestamp_delta, value.to_vec())),
                    None => table.remove(&key),
                };
            }
        }
        at = end;
    }
    (table, count)
}

/// Returns everything that compaction must not change.
fn state(log: &Log) -> impl PartialEq + std::fmt::Debug + use<> {
    let last = |(id, state): (i64, &verbatim_contract::ProducerState)| {
        (
            id,
            (
                state.producer_epoch,
                state.open_transaction,
                state.batches.last().map(|last| last.last_sequence),
            ),
        )
    };
    let producers: BTreeMap<_, _> = log.producers().map(last).collect();
    (consume(&log.reader()).0, log.position(), log.epochs().clone(), producers)
}

fn restart(log: Log, disk: &Disk, rng: &mut Random) -> Log {
    match rng.below(3) {
        0 if log.offline().is_none() => log.close().unwrap(),
        1 => drop(log),
        _ => disk.power_loss(if rng.one_in(4) { Loss::Everything } else { Loss::Random }),
    }
    try_open(disk, &config()).unwrap().0
}

#[test]
fn only_the_last_values_remain_after_any_failures() {
    for seed in seeds(300) {
        println!("VERBATIM_SEED={seed}");
        let disk = Disk::new(seed);
        let mut rng = Random::new(seed);
        let mut now = NOW;
        let mut log = create(&disk, &config());
        let mut whole = create(&Disk::default(), &config());
        for _ in 0..12 {
            if rng.one_in(2) {
                let count = rng.below(30);
                write(&mut whole, &mut rng.clone(), count);
                write(&mut log, &mut rng, count);
            }
            let mut rules = rules();
            rules.keys_max = if rng.one_in(3) { 3 } else { 100 };
            now += rng.below(2 * RETENTION as u64) as i64;
            let after = rng.below(120);
            let kind = rng.below(8) as usize;
            let lives = disk.lives();
            match [Fault::Fail, Fault::Full, Fault::Tear, Fault::Late, Fault::Stop].get(kind) {
                Some(fault) => disk.set_fault(after, *fault),
                None if kind < 7 => disk.set_power_loss(after, Loss::Random),
                None => {}
            }
            let _ = compact(&mut log, now, &rules);
            disk.clear_faults();
            if disk.lives() != lives || kind == 4 {
                log = try_open(&disk, &config()).unwrap().0;
            } else if log.offline().is_some() || rng.one_in(3) {
                log = restart(log, &disk, &mut rng);
            }
            assert_eq!(state(&log), state(&whole));
        }
        for _ in 0..3 {
            now += RETENTION;
            compact(&mut log, now, &rules()).unwrap();
        }
        assert_eq!(state(&log), state(&whole));
        let (table, count) = consume(&log.reader());
        assert_eq!(count, table.len(), "superseded records, aborted ones and tombstones are gone");
        assert!(disk.files().iter().all(|file| !file.to_string_lossy().contains("compacted-")));
    }
}

#[test]
fn a_power_loss_at_each_operation_of_a_pass_loses_nothing() {
    for seed in seeds(5) {
        println!("VERBATIM_SEED={seed}");
        for operation in 0.. {
            let disk = Disk::new(seed.wrapping_add(operation));
            let mut rng = Random::new(seed);
            let mut log = create(&disk, &config());
            write(&mut log, &mut rng, 30);
            compact(&mut log, NOW, &rules()).unwrap();
            write(&mut log, &mut rng, 20);
            let before = state(&log);
            let lives = disk.lives();
            disk.set_power_loss(operation, Loss::Random);
            let _ = compact(&mut log, NOW + RETENTION, &rules());
            disk.clear_faults();
            if disk.lives() == lives {
                assert!(operation > 20);
                break;
            }
            let log = try_open(&disk, &config()).unwrap().0;
            assert_eq!(state(&log), before, "operation {operation}");
            log.check_batches().unwrap();
        }
    }
}

#[test]
fn segments_and_markers_do_not_accumulate() {
    let disk = Disk::default();
    let mut rng = Random::new(1);
    let mut log = create(&disk, &Config { segment_bytes: 1 << 20, ..config() });
    for round in 0..100 {
        write(&mut log, &mut rng, 20);
        assert!(compact(&mut log, NOW + round * RETENTION, &rules()).unwrap());
        assert!(segments(&disk).len() == 2 && log.reader().size() < 6_000, "{}", log.reader().size());
    }
}

#[test]
fn the_settings_determine_when_records_are_removed() {
    let disk = Disk::default();
    let mut log = create(&disk, &config());
    let offsets = |log: &Log| -> Vec<i64> {
        let all = read_all(log);
        let headers = frames(&all).map(|frame| frame.header().unwrap());
        headers.filter(|one| one.record_count > 0).map(|one| one.base_offset).collect()
    };
    append(&mut log, &[one(0, 1, Some(1)), one(1, 1, None), one(2, 2, Some(2)), one(3, 3, Some(3))]);
    assert!(!compact(&mut log, NOW, &rules()).unwrap(), "above the high watermark");
    flush(&mut log).unwrap();
    let mut other = rules();
    other.min_lag_ms = NOW;
    assert!(!compact(&mut log, NOW, &other).unwrap());
    assert!(compact(&mut log, NOW, &rules()).unwrap());
    assert!(!compact(&mut log, NOW + RETENTION - 1, &rules()).unwrap());
    other.min_lag_ms = 0;
    other.keeps_deletions = true;
    assert!(!compact(&mut log, NOW + RETENTION, &other).unwrap());
    assert_eq!(offsets(&log), [1, 2, 3]);
    assert!(compact(&mut log, NOW + RETENTION, &rules()).unwrap());
    assert_eq!(offsets(&log), [2, 3]);

    append(&mut log, &[one(4, 2, Some(4))]);
    flush(&mut log).unwrap();
    other.dirty_ratio = 0.5;
    assert!(!compact(&mut log, 2_000, &rules()).unwrap(), "in the last segment");
    assert!(!compact(&mut log, NOW, &other).unwrap(), "below the ratio");
    other.max_lag_ms = 10;
    assert!(compact(&mut log, NOW, &other).unwrap());
    assert_eq!(offsets(&log), [3, 4]);

    let open = BatchBuilder::new(5).leader_epoch(1).producer(7, 0, 0).transactional();
    append(&mut log, &[keyed(open, 5, &[(3, Some(5))], Codec::None)]);
    flush(&mut log).unwrap();
    assert!(!compact(&mut log, NOW, &rules()).unwrap(), "an open transaction supersedes nothing");
}

#[test]
fn a_truncation_ends_a_pass_and_resets_the_progress() {
    let disk = Disk::default();
    let mut log = create(&disk, &config());
    let cut = |log: &mut Log, to| log.apply(&Commit { cut: Some(to), ..Commit::default() }).unwrap();
    append(&mut log, &[one(0, 1, Some(0)), one(1, 2, Some(1)), one(2, 1, Some(2))]);
    flush(&mut log).unwrap();
    let mut pass = log.begin_compaction(NOW, &rules()).unwrap().unwrap();
    assert!(log.continue_compaction(&mut pass).unwrap());
    work(&mut pass);
    cut(&mut log, 2);
    assert!(!log.continue_compaction(&mut pass).unwrap());
    assert_eq!(consume(&log.reader()).0.len(), 2);

    assert!(compact(&mut log, NOW, &rules()).unwrap());
    cut(&mut log, 1);
    append(&mut log, &[one(1, 1, Some(7))]);
    flush(&mut log).unwrap();
    let mut log = try_open(&disk, &config()).unwrap().0;
    assert!(compact(&mut log, NOW, &rules()).unwrap());
    assert_eq!(read_all(&log), one(1, 1, Some(7)));
}

#[test]
fn repeated_batches_are_recognized_after_their_compaction() {
    let mut log = create(&Disk::default(), &config());
    let two = keyed(BatchBuilder::new(1).leader_epoch(1), 1, &[(1, Some(1)), (2, Some(2))], Codec::None);
    let batches = [one(0, 1, Some(0)), two, one(3, 1, Some(3))];
    append(&mut log, &batches);
    flush(&mut log).unwrap();
    assert!(compact(&mut log, NOW, &rules()).unwrap());
    for batch in &batches {
        assert_eq!(log.compare(batch, header(batch).base_offset).unwrap(), Comparison::Same);
    }
    assert_eq!(log.compare(&one(3, 1, Some(4)), 3).unwrap(), Comparison::Differs(3));
    let other_epoch = keyed(BatchBuilder::new(0).leader_epoch(2), 0, &[(1, Some(0))], Codec::None);
    assert_eq!(log.compare(&other_epoch, 0).unwrap(), Comparison::Absent);
}

#[test]
fn malformed_batches_remain_and_damage_is_reported() {
    let disk = Disk::default();
    let mut log = create(&disk, &config());
    let malformed =
        keyed(BatchBuilder::new(0).leader_epoch(1).record_count(9), 0, &[(1, Some(0))], Codec::None);
    append(&mut log, &[malformed.clone(), one(1, 1, None), one(2, 2, Some(2))]);
    flush(&mut log).unwrap();
    assert!(compact(&mut log, NOW, &rules()).unwrap());
    append(&mut log, &[one(3, 2, Some(3))]);
    flush(&mut log).unwrap();
    assert!(compact(&mut log, NOW + RETENTION, &rules()).unwrap());
    let mut all = read_all(&log);
    let bases: Vec<i64> = frames(&all).map(|frame| frame.header().unwrap().base_offset).collect();
    assert!(all.starts_with(&malformed) && bases == [0, 1, 3], "the tombstone may be needed: {bases:?}");

    *all.last_mut().unwrap() ^= 1;
    let file = std::path::Path::new(FOLDER).join(&segments(&disk)[0]);
    disk.set_bytes(&file, all.clone());
    append(&mut log, &[one(4, 2, Some(4))]);
    flush(&mut log).unwrap();
    let error = compact(&mut log, NOW + RETENTION, &rules()).unwrap_err();
    assert!(error.to_string().contains("wrong checksum") && disk.bytes(&file) == all, "{error}");
}

#[test]
fn a_batch_that_becomes_readable_does_not_outlive_its_tombstone() {
    let disk = Disk::default();
    let mut log = create(&disk, &config());
    let large = keyed(BatchBuilder::new(0).leader_epoch(1), 0, &[(1, Some(0))], Codec::Lz4);
    append(&mut log, &[large, one(1, 1, None), one(2, 2, Some(2))]);
    flush(&mut log).unwrap();
    let mut pass = log.begin_compaction(NOW, &rules()).unwrap().unwrap();
    while log.continue_compaction(&mut pass).unwrap() {
        pass.work(&|_, _| Err("too large".to_owned()), &|_, plain| Ok(reversed(plain)), &|| false);
    }
    let mut log = restart(log, &disk, &mut Random::new(0));
    for round in 1..=3 {
        append(&mut log, &[one(2 + round, 2, Some(3))]);
        flush(&mut log).unwrap();
        assert!(compact(&mut log, NOW + round * RETENTION, &rules()).unwrap());
    }
    assert_eq!(Vec::from_iter(consume(&log.reader()).0.into_keys()), [[2]]);
}

#[test]
fn readers_see_the_same_values_during_a_compaction() {
    for seed in seeds(30) {
        println!("VERBATIM_SEED={seed}");
        let disk = Disk::new(seed);
        let mut rng = Random::new(seed);
        let mut log = create(&disk, &config());
        write(&mut log, &mut rng, 300);
        let reader = log.reader();
        let is_done = AtomicBool::new(false);
        let expected = consume(&reader).0;
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    assert_eq!(consume(&reader).0, expected);
                }
            });
            let compacted = compact(&mut log, NOW, &rules());
            is_done.store(true, Ordering::Relaxed);
            assert!(compacted.unwrap());
        });
    }
}
