//! Detects missing segment files that contained batches.

use std::path::Path;

use crate::format::checkpoint::PartitionCheckpoint;
use crate::format::listing::offsets;
use crate::format::segment::{Names, open_file};
use crate::{Io, LogError};

pub(crate) struct Missing {
    pub(crate) base: i64,
    pub(crate) names: Names,
    /// The known length of the file in bytes.
    pub(crate) length: u64,
    /// The offset after the last batch, if known.
    pub(crate) end: Option<i64>,
}

impl Missing {
    pub(crate) fn detail(&self) -> String {
        match self.length {
            0 => "the file is missing, but its index and later segments are there".to_owned(),
            length => format!("the file is missing, of which {length} bytes were flushed"),
        }
    }
}

/// Finds missing segments among the files of a folder, given by their offsets. The last segment is known from
/// its flushed mark, others from their index files. An index below the start may remain from an incomplete
/// removal, and so may one after all batches.
pub(crate) fn find(
    io: &dyn Io,
    folder: &Path,
    facts: &PartitionCheckpoint,
    files: &[String],
) -> Result<Vec<Missing>, LogError> {
    let logs = offsets(files, ".log");
    let is_gone = |base: &i64| logs.binary_search(base).is_err();
    let flushed = facts.flushed(io, folder)?.filter(|flushed| is_gone(&flushed.segment));
    let mut missing = Vec::new();
    for base in offsets(files, ".index").into_iter().filter(is_gone) {
        let mut next = None;
        for later in logs.iter().copied().filter(|later| *later > base) {
            if open_file(io, &Names::new(folder, later).log)?.1 > 0 {
                next = Some(later);
                break;
            }
        }
        if next.is_some_and(|next| next > facts.start) && flushed.is_none_or(|last| last.segment != base) {
            missing.push(Missing { base, names: Names::new(folder, base), length: 0, end: None });
        }
    }
    missing.extend(flushed.map(|flushed| Missing {
        base: flushed.segment,
        names: Names::new(folder, flushed.segment),
        length: flushed.length,
        end: Some(flushed.end),
    }));
    Ok(missing)
}
