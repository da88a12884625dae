//! Records in files: length (u32), CRC-32C of length and content (u32), and content, which is a JSON object.
//!
//! After damage, the next intact record is searched for byte by byte. Text from clients cannot be mistaken
//! for a record, because JSON contains no bytes below 32, so a length read from it would be at least half a
//! gigabyte and exceed the maximum. If only the length of a record is damaged, the record can still be read,
//! because it ends where the next one begins.

use std::path::Path;

use serde::Serialize;
use verbatim_batch::{crc32c, crc32c_append};
use verbatim_log::LogError;

/// The size of the header of a record.
const HEAD: usize = 8;
/// The limit for the content of a record: the lowest length that four bytes of JSON text can represent.
const CONTENT_MAX: usize = 0x2020_2020;

/// A part of a file.
#[derive(Debug, PartialEq, Eq)]
enum Part<'a> {
    /// A record at this position with its content.
    Whole(usize, &'a [u8]),
    /// A record whose length field is damaged, at this position with its content.
    Recovered(usize, &'a [u8]),
    /// Damage: position and number of bytes.
    Damaged(usize, usize),
    /// An incomplete record from this position to the end, caused by a crash.
    Torn(usize),
}

/// The result of reading a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileContent {
    pub(super) is_damaged: bool,
    /// The position of an incomplete record at the end, or the length of the file.
    pub(super) end: usize,
}

/// Passes the content of each record after a position to `take`, and logs damage.
///
/// # Errors
/// Returns the error of `take` for a record with a valid checksum.
pub(super) fn read(
    file: &Path,
    bytes: &[u8],
    from: usize,
    mut take: impl FnMut(&[u8]) -> serde_json::Result<()>,
) -> Result<FileContent, LogError> {
    let mut found = FileContent { is_damaged: false, end: bytes.len() };
    for part in parts(bytes, from) {
        match part {
            Part::Whole(position, content) | Part::Recovered(position, content) => {
                if matches!(part, Part::Recovered(..)) {
                    found.is_damaged = true;
                    let file = file.display();
                    tracing::error!(position, %file, "the length of an entry is damaged; the entry itself is not");
                }
                take(content).map_err(|error| LogError::Corrupt {
                    file: file.to_owned(),
                    position: u64::try_from(position).unwrap_or(u64::MAX),
                    detail: error.to_string(),
                })?;
            }
            Part::Damaged(position, skipped) => {
                found.is_damaged = true;
                let file = file.display();
                tracing::error!(position, skipped, %file, "damaged bytes are skipped, and the commits in them are lost");
            }
            Part::Torn(end) => found.end = end,
        }
    }
    Ok(found)
}

/// Iterates over the parts of a file.
fn parts(bytes: &[u8], from: usize) -> impl Iterator<Item = Part<'_>> {
    let mut at = from;
    std::iter::from_fn(move || {
        let rest = bytes.get(at..).filter(|rest| !rest.is_empty())?;
        let begin = at;
        if let Some(content) = first(rest) {
            at = at.saturating_add(HEAD).saturating_add(content.len());
            return Some(Part::Whole(begin, content));
        }
        let next = (1..rest.len()).find(|skipped| rest.get(*skipped..).and_then(first).is_some());
        let gap = rest.get(..next.unwrap_or(rest.len())).unwrap_or(rest);
        at = at.saturating_add(gap.len());
        Some(match recovered(gap) {
            Some(content) => Part::Recovered(begin, content),
            None if next.is_some() || was_written(gap) => Part::Damaged(begin, gap.len()),
            None => Part::Torn(begin),
        })
    })
}

/// Splits a record into length, checksum and the remaining bytes.
fn split(bytes: &[u8]) -> Option<([u8; 4], u32, &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    let (checksum, rest) = rest.split_first_chunk::<4>()?;
    Some((*length, u32::from_be_bytes(*checksum), rest))
}

/// Returns true if the bytes begin with an intact record.
pub(super) fn begins(bytes: &[u8]) -> bool {
    first(bytes).is_some()
}

/// Returns the content of the record at the beginning, or `None` if it is not intact.
fn first(bytes: &[u8]) -> Option<&[u8]> {
    let (length, checksum, rest) = split(bytes)?;
    let content = rest.get(..usize::try_from(u32::from_be_bytes(length)).ok()?)?;
    // Checked before the checksum, which takes longer.
    let is_object = content.len() < CONTENT_MAX && content.starts_with(b"{") && content.ends_with(b"}");
    (is_object && crc32c_append(crc32c(&length), content) == checksum).then_some(content)
}

/// Returns the content if all bytes form one record, ignoring its length field.
fn recovered(bytes: &[u8]) -> Option<&[u8]> {
    let (_, checksum, content) = split(bytes)?;
    let length = u32::try_from(content.len()).ok()?.to_be_bytes();
    (crc32c_append(crc32c(&length), content) == checksum).then_some(content)
}

/// Returns true if the last record was completely written and later damaged. A crash leaves a file that is
/// too short or contains zeros.
fn was_written(bytes: &[u8]) -> bool {
    let Some((length, _, rest)) = split(bytes) else { return false };
    let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
    let ends_well = |content: &[u8]| content.last().is_some_and(|last| *last != 0);
    let has_no_gap = |content: &[u8]| !content.windows(2).any(|two| two == [0, 0]);
    length >= CONTENT_MAX
        || rest.get(..length).is_some_and(|content| ends_well(content) && has_no_gap(content))
}

/// Appends a record to a buffer.
pub(super) fn encode(content: &impl Serialize, out: &mut Vec<u8>) -> std::io::Result<()> {
    let start = out.len();
    out.extend_from_slice(&[0; HEAD]);
    serde_json::to_writer(&mut *out, content)?;
    let content = out.len().saturating_sub(start).saturating_sub(HEAD);
    let fitting = u32::try_from(content).ok().filter(|_| content < CONTENT_MAX);
    let length = fitting.ok_or_else(|| {
        std::io::Error::other(format!("an entry must be smaller than {CONTENT_MAX} bytes, bytes=`{content}`"))
    })?;
    let length = length.to_be_bytes();
    let Some(written) = out.get_mut(start..) else { return Ok(()) };
    let Some((head, content)) = written.split_at_mut_checked(HEAD) else { return Ok(()) };
    let checksum = crc32c_append(crc32c(&length), content).to_be_bytes();
    head.iter_mut().zip(length.into_iter().chain(checksum)).for_each(|(byte, value)| *byte = value);
    Ok(())
}
