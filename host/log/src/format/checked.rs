//! Files with a checksum that are always replaced as a whole. Public through [`crate::folder`].

use std::io::IoSlice;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use verbatim_batch::{crc32c, crc32c_append};

use crate::io::{read_full, write_all};
use crate::{Io, LogError};

/// The maximum length of the first line.
const LINE_MAX: usize = 256;
/// The maximum length of a file in which a damaged byte is searched for. The search computes about a hundred
/// checksums per byte.
const RESTORED_LEN_MAX: usize = 8 * 1024;

/// Replaces a checked file atomically: after a crash, either the old or the new file exists.
///
/// # Errors
/// Returns the failure. Either the old or the new file exists then.
pub fn atomic_replace(
    io: &dyn Io,
    path: &Path,
    kind: &str,
    version: u32,
    content: &[u8],
) -> Result<(), LogError> {
    let checksum = checksum(kind, version, content);
    let line = format!("#verbatim {kind} version={version} length={} crc32c={checksum:08x}\n", content.len());
    let mut bytes = line.into_bytes();
    bytes.extend_from_slice(content);
    replace_file(io, path, &bytes)
}

/// Returns the version and content of a checked file, or `None` if it does not exist.
///
/// # Errors
/// Returns [`LogError::Corrupt`] if the first line, kind, length or checksum is invalid, and
/// [`LogError::Newer`] for versions above `newest`.
pub fn read_checked(
    io: &dyn Io,
    path: &Path,
    kind: &str,
    newest: u32,
) -> Result<Option<(u32, Vec<u8>)>, LogError> {
    read_whole(io, path)?.map(|bytes| decode(path, bytes, kind, newest)).transpose()
}

fn decode(path: &Path, mut bytes: Vec<u8>, kind: &str, newest: u32) -> Result<(u32, Vec<u8>), LogError> {
    let damaged = |detail: &str| LogError::corrupt(path, 0, detail);
    let line_len = bytes.iter().take(LINE_MAX).position(|byte| *byte == b'\n');
    let line_len = line_len.ok_or_else(|| damaged("the first line is missing"))?;
    let line = bytes.get(..line_len).and_then(|line| std::str::from_utf8(line).ok());
    let line = line.ok_or_else(|| damaged("the first line is not text"))?.to_owned();
    let content = bytes.split_off(line_len.saturating_add(1));
    let mut words = line.split(' ');
    if words.next() != Some("#verbatim") || words.next() != Some(kind) {
        return Err(LogError::corrupt(
            path,
            0,
            format!("expected a file of kind {kind}, first line=`{line}`"),
        ));
    }
    let number = |word: Option<&str>, name: &str, radix| {
        let value = word.and_then(|word| word.strip_prefix(name)).and_then(|word| word.strip_prefix('='));
        value
            .and_then(|value| u32::from_str_radix(value, radix).ok())
            .ok_or_else(|| damaged("the first line is damaged"))
    };
    let version = number(words.next(), "version", 10)?;
    let length = number(words.next(), "length", 10);
    let stored = number(words.next(), "crc32c", 16);
    let fits = |version| {
        let is_whole = length.as_ref().is_ok_and(|length| u32::try_from(content.len()) == Ok(*length));
        is_whole && stored.as_ref().is_ok_and(|stored| checksum(kind, version, &content) == *stored)
    };
    // The checksum covers the version. If it matches a known version, only the stated version number is
    // damaged.
    if version > newest && !(0..=newest).any(&fits) {
        return Err(LogError::Newer { kind: kind.to_owned(), version, newest, file: path.to_owned() });
    }
    if version > newest || !fits(version) {
        return Err(damaged("length or checksum of the content does not match the first line"));
    }
    Ok((version, content))
}

/// Restores the content of a checked text file with one damaged byte. Returns `None` if more bytes are
/// damaged or the correction is ambiguous.
pub(crate) fn restore_checked(
    io: &dyn Io,
    path: &Path,
    kind: &str,
    newest: u32,
) -> Result<Option<Vec<u8>>, LogError> {
    let bytes = read_whole(io, path)?.unwrap_or_default();
    if bytes.len() > RESTORED_LEN_MAX {
        return Ok(None);
    }
    let read = |bytes: &[u8]| decode(path, bytes.to_vec(), kind, newest).ok();
    Ok(one_byte_off(&bytes, b'\n'..=b'z', read).map(|(_, content)| content))
}

/// Returns the content that becomes readable by correcting one byte, if there is exactly one such correction.
pub(crate) fn one_byte_off<T: PartialEq>(
    bytes: &[u8],
    values: RangeInclusive<u8>,
    read: impl Fn(&[u8]) -> Option<T>,
) -> Option<T> {
    let mut tried = bytes.to_vec();
    let mut found = None;
    for index in 0..bytes.len() {
        for value in values.clone() {
            let Some(was) = tried.get_mut(index).map(|byte| std::mem::replace(byte, value)) else { continue };
            let read = read(&tried);
            if found.is_some() && read.is_some() && found != read {
                return None;
            }
            found = found.or(read);
            if let Some(byte) = tried.get_mut(index) {
                *byte = was;
            }
        }
    }
    found
}

/// Replaces a file atomically and durably.
pub(crate) fn replace_file(io: &dyn Io, path: &Path, bytes: &[u8]) -> Result<(), LogError> {
    let temporary = beside(path, ".tmp");
    let replaced = write_file(io, &temporary, bytes, true)
        .and_then(|()| io.rename(&temporary, path).map_err(LogError::io("rename", path)));
    if replaced.is_err() {
        // Remove the partial file, because the disk may be full.
        let _ = io.remove(&temporary);
    }
    replaced?;
    sync_parent(io, path)
}

/// Overwrites a file in place from its first byte. A crash in the middle leaves it torn.
pub(crate) fn write_file(io: &dyn Io, path: &Path, bytes: &[u8], durable: bool) -> Result<(), LogError> {
    let file = io.open(path, true).map_err(LogError::io("create", path))?;
    file.set_len(0).map_err(LogError::io("truncate", path))?;
    write_all(&*file, &mut [IoSlice::new(bytes)], 0).map_err(LogError::io("write", path))?;
    if durable { file.sync().map_err(LogError::io("sync", path)) } else { Ok(()) }
}

/// Returns all bytes of a file, or `None` if it does not exist.
pub(crate) fn read_whole(io: &dyn Io, path: &Path) -> Result<Option<Vec<u8>>, LogError> {
    let file = match io.open_read(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        file => file.map_err(LogError::io("open", path))?,
    };
    let length = file.len().map_err(LogError::io("read the length", path))?;
    let length = usize::try_from(length).map_err(|_| LogError::corrupt(path, 0, "the file is too large"))?;
    let mut bytes = vec![0; length];
    let filled = read_full(&*file, &mut bytes, 0).map_err(LogError::io("read", path))?;
    bytes.truncate(filled);
    Ok(Some(bytes))
}

/// Removes a file. Succeeds if the file does not exist.
pub(crate) fn remove_file(io: &dyn Io, path: &Path) -> Result<(), LogError> {
    match io.remove(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(LogError::io("remove", path)),
    }
}

/// Makes a file's name durable.
pub(crate) fn sync_parent(io: &dyn Io, path: &Path) -> Result<(), LogError> {
    let parent = path.parent().unwrap_or(Path::new("."));
    io.sync_folder(parent).map_err(LogError::io("sync the folder", parent))
}

fn checksum(kind: &str, version: u32, content: &[u8]) -> u32 {
    crc32c_append(crc32c(format!("{kind} {version}\n").as_bytes()), content)
}

fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}
