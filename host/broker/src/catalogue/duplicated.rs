//! Stores essential files in two copies, so that damage to one of them is harmless.

use std::path::{Path, PathBuf};

use verbatim_log::folder::{atomic_replace, read_checked};
use verbatim_log::{Io, LogError};

/// The kind in the file's first line, and the newest supported version.
pub(crate) type Format = (&'static str, u32);

/// Reads a file, or its copy if the file is damaged or missing. Returns `None` if neither exists. Afterwards,
/// both have the same content.
///
/// # Errors
/// Fails if neither is usable, if a file cannot be read or written, or if it was written by a newer version.
pub(crate) fn read(io: &dyn Io, path: &Path, format: Format) -> Result<Option<Vec<u8>>, LogError> {
    let read = |path: &Path| read_checked(io, path, format.0, format.1);
    let (version, content) = match (read(path), read(&copy_of(path))) {
        (Ok(Some(content)), Ok(Some(copy))) if content == copy => return Ok(Some(content.1)),
        // After a crash between the two writes, the copy contains a change that was never acknowledged.
        (Ok(Some(content)), _) => content,
        (first @ (Ok(None) | Err(LogError::Corrupt { .. })), Ok(Some(copy))) => {
            let problem =
                first.err().map_or_else(|| "the file is missing".to_owned(), |error| error.to_string());
            tracing::error!(problem, file = %path.display(), "a file is restored from its copy");
            copy
        }
        (Ok(None), copy) => return copy.map(|_| None),
        (Err(error), _) => return Err(error),
    };
    replace(io, path, (format.0, version), &content)?;
    Ok(Some(content))
}

/// Replaces both files. The copy is written first, so that it always contains all acknowledged changes.
///
/// # Errors
/// Returns the failed operation. Each file then has either the old or the new content.
pub(crate) fn replace(io: &dyn Io, path: &Path, format: Format, content: &[u8]) -> Result<(), LogError> {
    atomic_replace(io, &copy_of(path), format.0, format.1, content)?;
    atomic_replace(io, path, format.0, format.1, content)
}

/// Returns true if both files have this content.
pub(crate) fn holds(io: &dyn Io, path: &Path, format: Format, content: &[u8]) -> bool {
    [path, &copy_of(path)].into_iter().all(|path| {
        read_checked(io, path, format.0, format.1)
            .is_ok_and(|read| read.is_some_and(|(_, read)| read == content))
    })
}

fn copy_of(path: &Path) -> PathBuf {
    path.with_added_extension("copy")
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use verbatim_log::DiskIo;

    use super::*;

    const FORMAT: Format = ("notes", 1);

    #[test]
    fn one_of_the_two_copies_may_be_damaged_or_missing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notes");
        assert_eq!(read(&DiskIo, &path, FORMAT).unwrap(), None);
        replace(&DiskIo, &path, FORMAT, b"kept").unwrap();
        for hit in [&path, &copy_of(&path)] {
            let mut bytes = std::fs::read(hit).unwrap();
            *bytes.last_mut().unwrap() ^= 1;
            std::fs::write(hit, bytes).unwrap();
            assert_eq!(read(&DiskIo, &path, FORMAT).unwrap().unwrap(), b"kept");
            assert!(holds(&DiskIo, &path, FORMAT, b"kept"), "both are the same again");
            std::fs::remove_file(hit).unwrap();
            assert_eq!(read(&DiskIo, &path, FORMAT).unwrap().unwrap(), b"kept");
            assert!(holds(&DiskIo, &path, FORMAT, b"kept"));
        }
        for hit in [&path, &copy_of(&path)] {
            std::fs::write(hit, "nothing").unwrap();
        }
        let refused = read(&DiskIo, &path, FORMAT).unwrap_err();
        assert!(matches!(&refused, LogError::Corrupt { file, .. } if *file == path), "{refused}");
    }
}
