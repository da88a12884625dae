//! Repairs the digests of received batches for the remaining batches of a segment.

use std::path::Path;

use crate::format::checked::read_whole;
use crate::format::received::{ENTRY_LEN, Entry};
use crate::{Io, LogError};

/// The placeholder for a lost digest. A repeated batch then counts as different from the stored one.
const UNKNOWN: [u8; 32] = [255; 32];

/// Returns the new content of the file for these batches, and a description of the changes. `None` if the
/// file is correct.
pub(super) fn restored(
    io: &dyn Io,
    path: &Path,
    batches: &[(i64, u32)],
) -> Result<Option<(Vec<u8>, String)>, LogError> {
    let stored = read_whole(io, path)?.unwrap_or_default();
    let mut entries = stored.chunks(ENTRY_LEN).peekable();
    let mut bytes = Vec::with_capacity(stored.len());
    let mut lost = 0_u64;
    for (base_offset, batch_crc) in batches.iter().copied() {
        let is_own = |entry: &Entry| (entry.base_offset, entry.batch_crc) == (base_offset, batch_crc);
        // Entries of removed batches may come in between.
        let passed = |entry: &&[u8]| Entry::read(entry).is_some_and(|entry| entry.base_offset < base_offset);
        while entries.next_if(passed).is_some() {}
        let found = entries.next_if(|entry| correct_entry(entry, is_own).is_some());
        let entry = found.and_then(|entry| correct_entry(entry, is_own)).unwrap_or_else(|| {
            lost += 1;
            Entry { digest: UNKNOWN, base_offset, batch_crc }
        });
        bytes.extend(entry.to_bytes());
    }
    let detail =
        format!("digests of received batches do not match the batches: rebuilt, {lost} of them are lost");
    Ok((bytes != stored).then_some((bytes, detail)))
}

/// Returns the matching entry, either unchanged or after correcting one byte.
fn correct_entry(bytes: &[u8], is_own: impl Fn(&Entry) -> bool) -> Option<Entry> {
    if let Some(entry) = Entry::read(bytes) {
        return Some(entry).filter(is_own);
    }
    crate::format::checked::one_byte_off(bytes, 0..=255, |bytes| {
        Entry::read(bytes).filter(|entry| is_own(entry))
    })
}
