//! Flipped bytes in a log's files: undamaged data is never lost, and a repair restores everything that can be
//! determined.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_fakes::{Random, seeds};
use verbatim_log::repair::Repair;
use verbatim_log::{Commit, Config, Io, Log, LogError};

use crate::batches::{header, marker, next, plain, produced};
use crate::cases::{append, create, exact, try_open};
use crate::disk::{Disk, Fault};
use crate::leader::flush;
use crate::model::read_all;

const FOLDER: &str = "/data/topic-0";
const MARK: &str = "verbatim.flushed";

fn file(name: &str) -> PathBuf {
    Path::new(FOLDER).join(name)
}

fn flip(disk: &Disk, path: &Path, at: usize, by: u8) {
    let mut bytes = disk.bytes(path);
    bytes[at] ^= by;
    disk.set_bytes(path, bytes);
}

fn repair(disk: &Disk) -> Vec<PathBuf> {
    let repair = Repair::examine(Path::new(FOLDER), Arc::new(disk.clone())).unwrap();
    assert!(!repair.findings().is_empty());
    repair.apply().unwrap()
}

/// Returns the disk of a killed process with a log of several segments that was flushed after each batch.
fn killed(config: &Config, batches: &[Vec<u8>]) -> Disk {
    let disk = Disk::default();
    let mut log = create(&disk, config);
    for batch in batches {
        append(&mut log, std::slice::from_ref(batch));
        flush(&mut log).unwrap();
    }
    drop(log);
    disk.end_process();
    disk
}

#[test]
fn an_offset_that_is_too_high_removes_no_later_batch() {
    let batches: Vec<_> = (0..1_000).map(|base| plain(base, 0, 1)).collect();
    let config = Config { exact: false, ..exact() };
    let disk = killed(&config, &batches);
    let path = file("00000000000000000000.log");
    flip(&disk, &path, 100 * batches[0].len() + 5, 1);
    let damaged = disk.bytes(&path);
    let refused = try_open(&disk, &config).unwrap_err();
    assert!(
        matches!(&refused, LogError::Corrupt { detail, .. } if detail.contains("log repair")),
        "{refused}"
    );
    assert_eq!(disk.bytes(&path), damaged, "nothing is changed");
    // Also if there is no information about flushed data.
    disk.remove(&file(MARK)).unwrap();
    assert!(try_open(&disk, &config).is_err());
    assert_eq!(disk.bytes(&path), damaged, "nothing is changed");
    assert_eq!(repair(&disk), Vec::<PathBuf>::new());
    assert_eq!(read_all(&try_open(&disk, &config).unwrap().0), batches.concat());
}

/// Returns batches for a few segments, with gaps, epochs and a transaction.
fn some(random: &mut Random, is_exact: bool) -> Vec<Vec<u8>> {
    let mut batches = Vec::new();
    let mut base = 0;
    let mut epoch = 0;
    for index in 0..20 {
        if is_exact && random.one_in(4) {
            base += 1 + random.below(3) as i64;
            epoch += 1;
        }
        let batch = match index {
            7 | 9 => produced(base, epoch, 2, (5, 0, index), true),
            11 => marker(base, epoch, (5, 0), true),
            _ => plain(base, epoch, 1 + random.below(4) as i32),
        };
        base = next(&batch);
        batches.push(batch);
    }
    batches
}

/// Returns the index and the position of the batch at a position in the concatenated segments.
fn hit(batches: &[Vec<u8>], mut at: usize) -> (usize, usize) {
    for (index, batch) in batches.iter().enumerate() {
        if at < batch.len() {
            return (index, at);
        }
        at -= batch.len();
    }
    panic!("beyond the log")
}

/// Returns the bytes of all segments.
fn segments(disk: &Disk) -> Vec<Vec<u8>> {
    crate::cases::segments(disk).iter().map(|name| disk.bytes(&file(name))).collect()
}

/// Damages the byte at this position in the concatenated segments.
fn flip_in_segments(disk: &Disk, mut place: usize, by: u8) {
    for name in crate::cases::segments(disk) {
        let length = disk.bytes(&file(&name)).len();
        if place < length {
            return flip(disk, &file(&name), place, by);
        }
        place -= length;
    }
}

#[test]
fn a_damaged_byte_removes_no_other_batch() {
    for seed in seeds(400) {
        println!("VERBATIM_SEED={seed}");
        let mut random = Random::new(seed);
        let is_exact = random.one_in(2);
        let marked = !random.one_in(3);
        let clean = random.one_in(3);
        let segment_bytes = if random.one_in(2) { 1 << 20 } else { 700 };
        let config = Config { exact: is_exact, segment_bytes, index_interval_bytes: 200, ..exact() };
        let batches = some(&mut random, is_exact);
        let disk = killed(&config, &batches);
        if clean {
            try_open(&disk, &config).unwrap().0.close().unwrap();
        }
        if !marked {
            let _ = disk.remove(&file(MARK));
        }
        let mut place = random.below(batches.concat().len() as u64) as usize;
        if random.one_in(2) {
            // A field that the checksum does not cover.
            let index = random.below(batches.len() as u64) as usize;
            place = batches[..index].concat().len() + random.below(17) as usize;
        }
        let (index, at) = hit(&batches, place);
        if !marked && !clean && index + 1 == batches.len() && at < 8 {
            // No other data determines the offset of the last batch.
            continue;
        }
        let hint =
            format!("seed {seed}, batch {index} byte {at}, exact {is_exact}, marked {marked}, clean {clean}");
        flip_in_segments(&disk, place, 1 << random.below(8));
        let others = |log: &Log| {
            let bytes = read_all(log);
            let stored: Vec<_> = verbatim_batch::frames(&bytes).map(|frame| frame.bytes().to_vec()).collect();
            let kept = batches.iter().enumerate().filter(|(other, _)| *other != index);
            kept.for_each(|(other, batch)| assert!(stored.contains(batch), "batch {other} is lost, {hint}"));
            stored.contains(&batches[index])
        };
        let before = segments(&disk);
        let opened = try_open(&disk, &config);
        if let Ok((log, recovery)) = &opened {
            let last = index + 1 == batches.len();
            assert!(recovery.cut_bytes == 0 || (last && !marked), "cut {}, {hint}", recovery.cut_bytes);
            if recovery.cut_bytes > 0 {
                others(log);
                continue;
            }
        } else {
            assert!(segments(&disk) == before, "a start that fails changed something, {hint}");
        }
        drop(opened);
        disk.end_process();
        if is_exact && at < 8 {
            // Next to a gap, several offsets may be equally possible. The command removes such batches only
            // on request.
            continue;
        }
        repair(&disk);
        let (log, recovery) = try_open(&disk, &config).unwrap_or_else(|error| panic!("{error}, {hint}"));
        assert_eq!(recovery.cut_bytes, 0, "{hint}");
        let whole = others(&log);
        assert!(whole || is_exact || at >= 17, "a field outside the checksum is restored, {hint}");
        assert!(
            is_exact || log.position().end == next(batches.last().unwrap()),
            "no offset is assigned twice, {hint}"
        );
        drop(log);
        disk.end_process();
        let again = Repair::examine(Path::new(FOLDER), Arc::new(disk.clone())).unwrap();
        assert!(again.findings().is_empty(), "{:?}, {hint}", again.findings());
    }
}

/// Damaged indexes never change the log's responses, because the batches contain the same information.
#[test]
fn damaged_indexes_hide_nothing() {
    for seed in seeds(150) {
        println!("VERBATIM_SEED={seed}");
        let mut random = Random::new(seed);
        let config = Config { segment_bytes: 900, index_interval_bytes: 0, keeps_received: false, ..exact() };
        let batches = some(&mut random, true);
        let disk = killed(&config, &batches);
        let (log, _) = try_open(&disk, &config).unwrap();
        let aborted = log.reader().aborted(0, i64::MAX);
        assert_eq!(aborted.len(), 1);
        if random.one_in(2) {
            log.close().unwrap();
        } else {
            drop(log);
        }
        disk.end_process();
        let mut names = disk.list(Path::new(FOLDER)).unwrap();
        let derived =
            [".index", ".timeindex", ".txnindex", ".snapshot", "checkpoint", "flushed", ".metadata"];
        names.retain(|name| derived.iter().any(|end| name.ends_with(end)));
        names.retain(|name| !disk.bytes(&file(name)).is_empty());
        names.sort();
        let name = &names[random.below(names.len() as u64) as usize];
        let at = random.below(disk.bytes(&file(name)).len() as u64) as usize;
        flip(&disk, &file(name), at, 1 + random.below(255) as u8);
        let hint = format!("seed {seed}, {name} byte {at}");
        let (log, recovery) = try_open(&disk, &config).unwrap_or_else(|error| panic!("{error}, {hint}"));
        assert_eq!(recovery.cut_bytes, 0, "{hint}");
        let reader = log.reader();
        for batch in &batches {
            let found = reader.read(header(batch).base_offset, 1, i64::MAX, true);
            let found = found.unwrap_or_else(|error| panic!("{error}, {hint}"));
            assert!(found.bytes == batch[..], "offset {}, {hint}", header(batch).base_offset);
        }
        for batch in &batches {
            let timestamp = header(batch).max_timestamp;
            let no_codec = |_, _: &[u8]| Err("unexpected codec".to_owned());
            let found = reader.offset_for_timestamp(timestamp, i64::MAX, &no_codec).unwrap().unwrap();
            let first = batches.iter().find(|other| header(other).max_timestamp >= timestamp).unwrap();
            assert!((header(first).base_offset..next(first)).contains(&found.offset), "{timestamp}, {hint}");
        }
        assert_eq!(reader.aborted(0, i64::MAX), aborted, "{hint}");
    }
}

#[test]
fn a_repair_may_be_killed_anywhere() {
    let config = Config { exact: false, segment_bytes: 700, ..exact() };
    let batches: Vec<_> = (0..12).map(|base| plain(base, 0, 1)).collect();
    let damaged = || {
        let disk = killed(&config, &batches);
        // An offset, the records of another batch, and those of the last one.
        let length = batches[0].len();
        flip(&disk, &file("00000000000000000000.log"), length + 6, 8);
        flip(&disk, &file("00000000000000000000.log"), 3 * length + 70, 8);
        let last = crate::cases::segments(&disk).pop().unwrap();
        let end = disk.bytes(&file(&last)).len();
        flip(&disk, &file(&last), end - 1, 8);
        disk
    };
    let kept = [&batches[..3], &batches[4..11]].concat().concat();
    for operation in 0.. {
        let disk = damaged();
        let plan = Repair::examine(Path::new(FOLDER), disk.process()).unwrap();
        assert_eq!(plan.findings().len(), 3);
        disk.set_fault(operation, Fault::Stop);
        let done = plan.apply().is_ok();
        disk.clear_faults();
        disk.end_process();
        if !done {
            // A host may be started in between.
            if operation % 2 == 0 {
                drop(try_open(&disk, &config));
                disk.end_process();
            }
            Repair::examine(Path::new(FOLDER), disk.process()).unwrap().apply().unwrap();
        }
        let (log, _) = try_open(&disk, &config).unwrap();
        assert_eq!(read_all(&log), kept, "operation {operation}");
        assert_eq!(log.position().end, 12, "operation {operation}");
        let saved = disk.files().into_iter().filter(|path| path.to_string_lossy().contains(".removed-"));
        let saved: Vec<_> = saved.map(|path| disk.bytes(&path)).collect();
        let mut lost = [batches[3].clone(), batches[11].clone()];
        lost[0][70] ^= 8;
        *lost[1].last_mut().unwrap() ^= 8;
        assert!(lost.iter().all(|lost| saved.contains(lost)), "operation {operation}");
        if done {
            assert!(operation > 10);
            return;
        }
    }
}

#[test]
fn two_neighbours_with_damaged_offsets_are_restored() {
    let config = Config { exact: false, ..exact() };
    let batches: Vec<_> = (0..100).map(|base| plain(base, 0, 1)).collect();
    for (at, bit) in [(10, 16), (10, 3), (10, 40), (97, 16), (98, 16)] {
        let disk = killed(&config, &batches);
        let path = file("00000000000000000000.log");
        for batch in [at, at + 1] {
            flip(&disk, &path, batch * batches[0].len() + 7 - bit / 8, 1 << (bit % 8));
        }
        assert!(try_open(&disk, &config).is_err());
        assert_eq!(repair(&disk), Vec::<PathBuf>::new(), "batch {at}, bit {bit}");
        assert_eq!(read_all(&try_open(&disk, &config).unwrap().0), batches.concat(), "batch {at}, bit {bit}");
    }
}

#[test]
fn a_missing_segment_file_is_reported_and_its_offsets_are_not_reused() {
    let config = Config { exact: false, segment_bytes: 700, ..exact() };
    let batches: Vec<_> = (0..40).map(|base| plain(base, 0, 1)).collect();
    for closed in [false, true] {
        let count = crate::cases::segments(&killed(&config, &batches)).len();
        assert!(count > 3);
        for index in 0..count {
            let disk = killed(&config, &batches);
            if closed {
                try_open(&disk, &config).unwrap().0.close().unwrap();
            }
            let names = crate::cases::segments(&disk);
            let gone = file(&names[index]);
            let hint = format!("closed {closed}, segment {index}");
            let lost = disk.bytes(&gone);
            disk.remove(&gone).unwrap();
            for _ in 0..2 {
                let refused = try_open(&disk, &config).map(|_| ()).unwrap_err();
                assert!(
                    matches!(&refused, LogError::Corrupt { file, .. } if *file == gone),
                    "{refused}, {hint}"
                );
            }
            let plan = Repair::examine(Path::new(FOLDER), Arc::new(disk.clone())).unwrap();
            let found: Vec<_> = plan.findings().iter().map(|finding| (&finding.file, finding.lost)).collect();
            let last = index + 1 == count;
            assert_eq!(found, [(&gone, if last { lost.len() as u64 } else { 0 })], "{hint}");
            plan.apply().unwrap();
            let (log, _) = try_open(&disk, &config).unwrap();
            let kept =
                batches.iter().filter(|batch| !lost.windows(batch.len()).any(|part| part == &batch[..]));
            assert_eq!(read_all(&log), kept.flatten().copied().collect::<Vec<_>>(), "{hint}");
            assert_eq!(log.position().end, 40, "{hint}");
        }
    }
}

#[test]
fn a_leader_epoch_changed_to_its_neighbours_is_detected() {
    let batches = [plain(0, 2, 1), plain(1, 2, 1), plain(2, 3, 1), plain(3, 3, 1)];
    let disk = killed(&exact(), &batches);
    // The second batch then also has epoch 3.
    flip(&disk, &file("00000000000000000000.log"), batches[0].len() + 15, 1);
    assert!(matches!(try_open(&disk, &exact()), Err(LogError::Corrupt { .. })));
    assert_eq!(repair(&disk), Vec::<PathBuf>::new());
    assert_eq!(read_all(&try_open(&disk, &exact()).unwrap().0), batches.concat());
}

#[test]
fn a_batch_before_a_gap_at_the_end_is_never_truncated() {
    let batches: Vec<_> = (0..9).map(|index| plain(index * 3, 1, 3)).collect();
    for (closed, bit) in [(false, 4), (true, 4), (false, 0), (true, 0)] {
        let disk = killed(&exact(), &batches);
        let (mut log, _) = try_open(&disk, &exact()).unwrap();
        log.apply(&Commit { end: Some(500), ..Commit::default() }).unwrap();
        if closed {
            log.close().unwrap();
        } else {
            drop(log);
        }
        let path = file("00000000000000000000.log");
        let last = disk.bytes(&path).len() - batches[8].len();
        // Damage to its records, or to its offset, which is then beyond the end.
        flip(&disk, &path, if bit == 4 { last + 70 } else { last + 5 }, 1 << bit);
        let damaged = disk.bytes(&path);
        for start in 0..3 {
            let opened = try_open(&disk, &exact());
            // The first start after a clean close reads no records.
            let unread = closed && bit == 4 && start == 0 && opened.is_ok();
            assert!(unread || matches!(opened, Err(LogError::Corrupt { .. })), "closed {closed}, bit {bit}");
            assert_eq!(disk.bytes(&path), damaged, "nothing is changed");
        }
        repair(&disk);
        assert!(read_all(&try_open(&disk, &exact()).unwrap().0).starts_with(&batches[..8].concat()));
    }
}

/// Zeros are lost writes only if the system was restarted. Otherwise they are the data that was sent.
#[test]
fn a_damaged_batch_of_zeros_truncates_nothing_unless_the_system_was_restarted() {
    let system = Path::new("/proc/sys/kernel/random/boot_id");
    let config = Config { exact: false, ..exact() };
    let disk = Disk::default();
    disk.create_folder(system.parent().unwrap()).unwrap();
    drop(disk.open(system, true).unwrap());
    disk.set_bytes(system, b"8d3f6a52-0000-4000-8000-000000000001\n".to_vec());
    let zeros = BatchBuilder::new(1).leader_epoch(0).record(NewRecord::new(0, 1).value(&[0; 2_000]));
    let mut batches = vec![plain(0, 0, 1), zeros.build().unwrap()];
    batches.extend((2..50).map(|base| plain(base, 0, 1)));
    let mut log = create(&disk, &config);
    append(&mut log, &batches);
    drop(log);
    let path = file("00000000000000000000.log");
    flip(&disk, &path, batches[0].len() + 70, 1);
    let damaged = disk.bytes(&path);
    assert!(matches!(try_open(&disk, &config), Err(LogError::Corrupt { .. })));
    assert_eq!(disk.bytes(&path), damaged, "nothing is changed");
    disk.set_bytes(system, b"8d3f6a52-0000-4000-8000-000000000002\n".to_vec());
    assert_eq!(read_all(&try_open(&disk, &config).unwrap().0), batches[0]);
}

/// Records can contain whole batches, for example in an archive of logs. They must not be mistaken for
/// batches of the log, wherever a write ends.
#[test]
fn batches_within_records_are_ignored() {
    let config = exact();
    let inner: Vec<u8> = (50..60).flat_map(|base| plain(base, 0, 1)).collect();
    let outer =
        BatchBuilder::new(1).leader_epoch(0).record(NewRecord::new(0, 1).value(&inner)).build().unwrap();
    for left in [100, outer.len() / 2, outer.len() - 1] {
        let disk = Disk::default();
        let mut log = create(&disk, &config);
        append(&mut log, &[plain(0, 0, 1)]);
        flush(&mut log).unwrap();
        append(&mut log, std::slice::from_ref(&outer));
        drop(log);
        let path = file("00000000000000000000.log");
        let whole = disk.bytes(&path);
        disk.set_bytes(&path, whole[..plain(0, 0, 1).len() + left].to_vec());
        let (log, recovery) = try_open(&disk, &config).unwrap();
        assert_eq!((read_all(&log), recovery.cut_bytes), (plain(0, 0, 1), left as u64));
    }
}

#[test]
fn facts_with_a_damaged_byte_are_restored() {
    let config = exact();
    let batches: Vec<_> = (0..5).map(|base| plain(base, base as i32, 1)).collect();
    let disk = killed(&config, &batches);
    let path = file("verbatim.facts");
    let whole = disk.bytes(&path);
    for at in (0..whole.len()).step_by(7) {
        flip(&disk, &path, at, 0x11);
        assert!(try_open(&disk, &config).is_err(), "byte {at}");
        disk.end_process();
        repair(&disk);
        assert!(disk.bytes(&path) == whole, "byte {at}");
    }
    assert_eq!(read_all(&try_open(&disk, &config).unwrap().0), batches.concat());
}
