//! The transaction index in Kafka's format: one entry of 34 bytes per aborted transaction, in the order of
//! the markers.

use std::path::Path;

use verbatim_batch::crc32c;

use super::checked::{read_whole, remove_file, write_file};
use crate::{Io, LogError};

const ENTRY_LEN: usize = 34;
const VERSION: i16 = 0;

/// Writes a segment's transaction index durably. Without aborted transactions there is no file.
pub(crate) fn write(io: &dyn Io, path: &Path, aborted: &[AbortedTransaction]) -> Result<(), LogError> {
    if aborted.is_empty() {
        return remove_file(io, path);
    }
    let mut bytes = Vec::with_capacity(aborted.len().saturating_mul(ENTRY_LEN));
    for transaction in aborted {
        bytes.extend(VERSION.to_be_bytes());
        bytes.extend(transaction.producer_id.to_be_bytes());
        bytes.extend(transaction.first_offset.to_be_bytes());
        bytes.extend(transaction.last_offset.to_be_bytes());
        bytes.extend(transaction.last_stable_offset.to_be_bytes());
    }
    write_file(io, path, &bytes, true)
}

/// Reads a segment's transaction index. Returns `None` if it is damaged, because it can be rebuilt from the
/// log. `sum` is its expected checksum, if known.
pub(crate) fn read(
    io: &dyn Io,
    path: &Path,
    sum: impl FnOnce() -> Result<Option<u32>, LogError>,
) -> Result<Option<Vec<AbortedTransaction>>, LogError> {
    let bytes = read_whole(io, path)?.unwrap_or_default();
    if bytes.is_empty() {
        return Ok(Some(Vec::new()));
    }
    let (entries, rest) = bytes.as_chunks::<ENTRY_LEN>();
    let damaged = !rest.is_empty() || sum()?.is_some_and(|sum| sum != crc32c(&bytes));
    Ok(if damaged { None } else { entries.iter().map(read_entry).collect() })
}

fn read_entry(entry: &[u8; ENTRY_LEN]) -> Option<AbortedTransaction> {
    let (version, rest) = entry.split_first_chunk()?;
    let (fields, _) = rest.as_chunks::<8>();
    let [producer_id, first_offset, last_offset, last_stable_offset] = *fields else { return None };
    (i16::from_be_bytes(*version) == VERSION).then_some(AbortedTransaction {
        producer_id: i64::from_be_bytes(producer_id),
        first_offset: i64::from_be_bytes(first_offset),
        last_offset: i64::from_be_bytes(last_offset),
        last_stable_offset: i64::from_be_bytes(last_stable_offset),
    })
}

/// An aborted transaction, as stored in Kafka's transaction index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The producer.
    pub producer_id: i64,
    /// First offset of the transaction.
    pub first_offset: i64,
    /// Offset of its abort marker.
    pub last_offset: i64,
    /// The last stable offset immediately after the marker.
    pub last_stable_offset: i64,
}
