//! The files of a partition: one of them is replaced, and the log is then listed, opened, read, changed and repaired.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use bytes::Bytes;
use verbatim_batch::{Codec, HEADER_LEN, crc32c, frames};
use verbatim_log::dump::Dump;
use verbatim_log::repair::Repair;
use verbatim_log::{Commit, Config, Log, Placed, Retention};
use verbatim_test_disk::SimDisk;

const FOLDER: &str = "/t-0";

/// The files of a log with transactions in several segments.
static FILES: LazyLock<Vec<(PathBuf, Vec<u8>)>> = LazyLock::new(|| {
    let disk = SimDisk::new(0);
    let mut log = Log::create(Path::new(FOLDER), config(), disk.process()).unwrap();
    for frame in frames(&crate::captured("transactions-0")).take(24) {
        append(&mut log, frame.bytes()).unwrap();
    }
    log.flush().unwrap();
    log.close().unwrap();
    disk.files().into_iter().map(|path| (path.clone(), disk.bytes(&path))).collect()
});

fn config() -> Config {
    Config {
        exact: true,
        keeps_received: true,
        segment_bytes: 1_500,
        index_interval_bytes: 200,
        ..Config::default()
    }
}

fn append(log: &mut Log, batch: &[u8]) -> Result<(), verbatim_log::ApplyError> {
    let (head, payload) = batch.split_at(HEADER_LEN);
    log.apply(&Commit { batches: &[Placed { head, payload, received: Some([1; 32]) }], ..Commit::default() })
}

/// Corrects the checksums of a segment or a snapshot. The facts get their first line with a checksum.
fn sealed(path: &Path, bytes: &[u8], is_damaged: bool) -> Vec<u8> {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("log") if !is_damaged => crate::batches::sealed(bytes),
        Some("snapshot") if !is_damaged && bytes.len() >= 6 => {
            [&bytes[..2], &crc32c(&bytes[6..]).to_be_bytes(), &bytes[6..]].concat()
        }
        Some("facts") if !is_damaged => {
            let content = bytes.splitn(2, |byte| *byte == b'\n').last().unwrap_or_default();
            let length = content.len();
            let crc = crc32c(&[b"partition-facts 2\n", content].concat());
            [
                format!("#verbatim partition-facts version=2 length={length} crc32c={crc:08x}\n").as_bytes(),
                content,
            ]
            .concat()
        }
        _ => bytes.to_vec(),
    }
}

/// Replaces the file that the first byte selects. The bits of the second byte switch the correction of checksums off, and omit
/// the files that a clean stop leaves.
pub(crate) fn run(input: &[u8]) -> bool {
    let [place, mode, replacement @ ..] = input else { return false };
    let disk = SimDisk::new(0);
    let folder = Path::new(FOLDER);
    let io = disk.process();
    io.create_folder(folder).unwrap();
    for (number, (path, bytes)) in FILES.iter().enumerate() {
        let is_of_stop = path.ends_with("verbatim.flushed") || path.ends_with("verbatim.boot");
        let bytes = match number == usize::from(*place) % FILES.len() {
            true => sealed(path, replacement, mode & 1 != 0),
            false if is_of_stop && mode & 2 != 0 => continue,
            false => bytes.clone(),
        };
        io.open(path, true).unwrap();
        disk.set_bytes(path, bytes);
    }
    Dump::open(folder, disk.process()).into_iter().flatten().for_each(drop);
    let opened = Log::open(folder, config(), disk.process()).map(|(log, _)| exercise(log));
    // A repair would search invalid facts for a damaged byte, which takes as long as hundreds of other runs.
    let is_slow = opened.is_err() && FILES[usize::from(*place) % FILES.len()].0.ends_with("verbatim.facts");
    if !is_slow && Repair::examine(folder, disk.process()).and_then(Repair::apply).is_ok() {
        Log::open(folder, config(), disk.process()).into_iter().for_each(|(log, _)| exercise(log));
    }
    opened.is_ok()
}

/// Uses everything that was read from the files. Errors are permitted.
fn exercise(mut log: Log) {
    let reader = log.reader();
    let view = log.view();
    let middle = view.start / 2 + view.end / 2;
    let plain = |_: Codec, payload: &[u8]| Ok(Bytes::copy_from_slice(payload));
    for offset in [view.start, middle, view.end] {
        drop(reader.read(offset, 4_000, view.end, true));
        drop((reader.aborted(offset, view.end), log.cut_preview(offset)));
    }
    drop((reader.offset_for_timestamp(1, view.end, &plain), reader.max_timestamp(view.end, &plain)));
    drop(([0, 1, i32::MAX].map(|epoch| reader.epoch_end(epoch)), log.open_transactions()));
    drop(log.apply(&Commit { cut: Some(middle), ..Commit::default() }));
    log.expire_producers(i64::MAX / 2, 1);
    drop(log.retain(i64::MAX / 2, &Retention { bytes: Some(1), ms: Some(1), segments_max: 2 }));
    drop((log.promote(0), log.close()));
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    (0..)
        .zip(&*FILES)
        .flat_map(|(place, (_, bytes))| [0, 2].map(|mode| [&[place, mode], &bytes[..]].concat()))
        .collect()
}
