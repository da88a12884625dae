//! Finds the files of a folder that are named by an offset.

use crate::Io;
use crate::LogError;
use std::path::Path;

/// Returns the offsets of the files named `<20 digits><extension>` in a folder, sorted.
pub(crate) fn named(io: &dyn Io, folder: &Path, extension: &str) -> Result<Vec<i64>, LogError> {
    Ok(offsets(&io.list(folder).map_err(LogError::io("list", folder))?, extension))
}

/// Returns the sorted offsets of the matching file names in a list.
pub(crate) fn offsets(names: &[String], extension: &str) -> Vec<i64> {
    let offset = |name: &String| {
        let digits = name.strip_suffix(extension)?;
        (digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit()))
            .then(|| digits.parse().ok())?
    };
    let mut offsets: Vec<i64> = names.iter().filter_map(offset).collect();
    offsets.sort_unstable();
    offsets
}
