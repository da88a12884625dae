//! Record batches with every codec.

use bytes::Bytes;
use verbatim_batch::{Batch, RecordScanner, Records, frames, reseal};

/// The limit for decompressed records, which keeps each run short.
const PLAIN_BYTES_MAX: usize = 1 << 18;

/// Returns batches with correct checksums.
pub(crate) fn sealed(input: &[u8]) -> Vec<u8> {
    let mut bytes = input.to_vec();
    for frame in frames(input) {
        // A frame that is too short has no checksum.
        let _ = reseal(&mut bytes[frame.range()]);
    }
    bytes
}

pub(crate) fn run(input: &[u8]) -> bool {
    frames(&sealed(input)).filter(|frame| is_valid(frame.bytes())).count() > 0
}

/// Reads the records of a batch both at once and in pieces.
fn is_valid(bytes: &[u8]) -> bool {
    let Ok(batch) = Batch::parse(bytes) else { return false };
    let header = batch.header();
    let payload = Bytes::copy_from_slice(batch.payload());
    let Ok(plain) = verbatim_compression::inflate(header.attributes, payload, PLAIN_BYTES_MAX) else {
        return false;
    };
    let whole: Result<Vec<_>, _> =
        Records::new(&plain, header.record_count).map(|record| Ok(record?.meta())).collect();
    let mut scanner = RecordScanner::new(header.record_count);
    let mut scanned = Vec::new();
    let mut pieces = plain.chunks(1 + bytes.len() % 61);
    let fed = pieces.try_for_each(|piece| scanner.feed(piece, |record| scanned.push(record)));
    let in_pieces = fed.and_then(|()| scanner.finish()).map(|()| scanned);
    assert_eq!(whole, in_pieces);
    whole.is_ok()
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let partitions =
        ["codecs-0", "codecs-1", "codecs-2", "codecs-3", "codecs-4", "transactions-0", "compacted-0"];
    let first = |log: Vec<u8>| frames(&log).take(8).map(|frame| frame.bytes().to_vec()).collect::<Vec<_>>();
    partitions.into_iter().map(crate::captured).flat_map(first).collect()
}
