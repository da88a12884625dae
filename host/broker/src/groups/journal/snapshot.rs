//! The snapshot, a checked file that contains records.
//!
//! The first and the last record contain the number of the corresponding journal, as in `{"journal":7}`. The
//! records in between are changes that rebuild the state: for each group, one with its offsets and one with
//! its generation. Damage therefore only affects individual records. Version 1 was a single JSON text without
//! separate checksums. It can still be read and is replaced by the next change.

use std::path::Path;

use serde::{Deserialize, Serialize};
use verbatim_log::folder::{self, atomic_replace, read_checked};
use verbatim_log::{Io, LogError};

use super::super::offsets::{Change, Offsets};
use super::records;

const KIND: &str = "group-offsets";
const FORMAT: u32 = 2;
/// The beginning of the record with the journal's number. Changes begin differently.
const NAMES_JOURNAL: &[u8] = b"{\"journal\":";

#[derive(Serialize, Deserialize)]
struct Journal {
    journal: u64,
}

/// The content of version 1.
#[derive(Deserialize)]
struct Old {
    journal: u64,
    changes: Vec<Change>,
}

/// The intact part of a snapshot.
#[derive(Default)]
pub(super) struct Snapshot {
    /// The number of the corresponding journal. `None` if it is damaged.
    pub(super) journal: Option<u64>,
    pub(super) offsets: Offsets,
    /// The length of the content, or 0 if the next change should replace the snapshot.
    pub(super) length: usize,
    /// The bytes of the file if it is damaged.
    pub(super) damaged: Option<Vec<u8>>,
}

/// Reads the intact part of a snapshot. Returns `None` if there is no file.
///
/// # Errors
/// Fails if the file cannot be read, has a newer version, or is a damaged file of version 1.
pub(super) fn read(io: &dyn Io, path: &Path) -> Result<Option<Snapshot>, LogError> {
    let error = match read_checked(io, path, KIND, FORMAT) {
        Ok(None) => return Ok(None),
        Ok(Some((1, content))) => return old(path, &content).map(Some),
        Ok(Some((_, content))) => return records_of(path, &content, 0).map(Some),
        Err(error) => error,
    };
    let is_damaged = match error {
        LogError::Corrupt { .. } => true,
        // The version number itself may be damaged.
        LogError::Newer { .. } => read_checked(io, path, KIND, u32::MAX).is_err(),
        _ => false,
    };
    if !is_damaged {
        return Err(error);
    }
    let bytes = folder::read(io, path)?.unwrap_or_default();
    let content = bytes.iter().position(|byte| *byte == b'\n').map_or(0, |end| end.saturating_add(1));
    let behind_line = bytes.get(content..).unwrap_or_default();
    let from = if records::begins(behind_line) { content } else { 0 };
    let snapshot = records_of(path, &bytes, from)?;
    if snapshot.journal.is_none() && behind_line.starts_with(NAMES_JOURNAL) {
        let detail = "the file is damaged, and its old format does not allow a partial recovery; restore the file, or move it away \
                      to start without the offsets in it";
        return Err(LogError::Corrupt { file: path.to_owned(), position: 0, detail: detail.to_owned() });
    }
    tracing::error!(file = %path.display(), %error, "the file of committed offsets is damaged; its intact entries are used");
    Ok(Some(Snapshot { damaged: Some(bytes), ..snapshot }))
}

fn old(path: &Path, content: &[u8]) -> Result<Snapshot, LogError> {
    let old: Old = serde_json::from_slice(content).map_err(|error| LogError::Corrupt {
        file: path.to_owned(),
        position: 0,
        detail: error.to_string(),
    })?;
    let mut offsets = Offsets::default();
    old.changes.into_iter().for_each(|change| offsets.apply(change));
    Ok(Snapshot { journal: Some(old.journal), offsets, length: 0, damaged: None })
}

fn records_of(path: &Path, bytes: &[u8], from: usize) -> Result<Snapshot, LogError> {
    let mut snapshot = Snapshot { length: bytes.len(), ..Snapshot::default() };
    records::read(path, bytes, from, |content| {
        if content.starts_with(NAMES_JOURNAL) {
            snapshot.journal = Some(serde_json::from_slice::<Journal>(content)?.journal);
        } else {
            snapshot.offsets.apply(serde_json::from_slice(content)?);
        }
        Ok(())
    })?;
    Ok(snapshot)
}

/// Replaces the snapshot and returns the length of its content.
///
/// # Errors
/// Returns the failed operation. Either the old or the new file exists then.
pub(super) fn replace(io: &dyn Io, path: &Path, journal: u64, offsets: &Offsets) -> Result<usize, LogError> {
    let encode = || {
        let mut content = Vec::new();
        records::encode(&Journal { journal }, &mut content)?;
        offsets.to_changes().try_for_each(|change| records::encode(&change, &mut content))?;
        records::encode(&Journal { journal }, &mut content)?;
        Ok(content)
    };
    let failed = |source| LogError::Io { what: "encode", file: path.to_owned(), source };
    let content = encode().map_err(failed)?;
    atomic_replace(io, path, KIND, FORMAT, &content)?;
    Ok(content.len())
}
