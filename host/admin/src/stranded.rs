//! Saves the records that only a former source has, and produces them again.
//!
//! The file has one JSON object per line, with `topic`, `partition`, `offset`, `timestamp`, `key`, `value` and `headers`. A
//! key or value is a string, `null`, or `{"base64":"…"}` if it is not UTF-8.

mod file;
mod line;
mod replay;

use std::collections::HashSet;
use std::io::{BufWriter, Write as _};
use std::path::Path;

use anyhow::{Context as _, ensure};
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;
use verbatim_mirror::mirror::stranded::{Finder, Stranded, StrandedRecord};

use file::RecordFile;
use line::Line;
pub use replay::{Replayed, check_replay, replay};

/// Counts the stranded records, and adds those to the file that it lacks. The file is replaced atomically and durably.
///
/// # Errors
/// A cluster does not answer, or the file cannot be written or has other contents.
pub async fn save(finder: &Finder, stranded: &mut [Stranded], file: Option<&Path>) -> anyhow::Result<()> {
    let mut saving = file.filter(|_| !stranded.is_empty()).map(Saving::open).transpose()?;
    for one in stranded {
        let topic = one.topic.clone();
        let partition = one.partition;
        let mut each = |record: StrandedRecord<'_>| match &mut saving {
            Some(saving) => {
                saving.add(&Line::of(&topic, partition, &record)).map_err(|error| format!("{error:#}"))
            }
            None => Ok(()),
        };
        finder
            .read(one, &mut each)
            .await
            .map_err(anyhow::Error::msg)
            .context("the stranded records cannot be saved")?;
    }
    saving.map_or(Ok(()), Saving::close)
}

/// The next version of a file.
struct Saving<'a> {
    path: &'a Path,
    next: BufWriter<NamedTempFile>,
    /// The digests of its lines.
    known: HashSet<[u8; 32]>,
}

impl<'a> Saving<'a> {
    fn open(path: &'a Path) -> anyhow::Result<Self> {
        let next = NamedTempFile::new_in(folder(path)).with_context(|| unwritable(path))?;
        let mut saving = Self { path, next: BufWriter::new(next), known: HashSet::new() };
        if path.symlink_metadata().is_ok() {
            ensure!(path.is_file(), "--save-stranded must be a regular file, file=`{}`", path.display());
            // The topics of an earlier run may have been replaced since.
            let other = "--save-stranded does not overwrite a file with other contents";
            let earlier = RecordFile::open(path).context(other)?;
            for line in earlier.lines()? {
                saving.add(&line.context(other)?.1)?;
            }
        }
        Ok(saving)
    }

    fn add(&mut self, line: &Line) -> anyhow::Result<()> {
        let text = serde_json::to_string(line)?;
        if self.known.insert(Sha256::digest(&text).into()) {
            writeln!(self.next, "{text}").with_context(|| unwritable(self.path))?;
        }
        Ok(())
    }

    fn close(self) -> anyhow::Result<()> {
        let closed = || {
            let next = self.next.into_inner().map_err(std::io::IntoInnerError::into_error)?;
            next.as_file().sync_all()?;
            next.persist(self.path)?;
            std::fs::File::open(folder(self.path))?.sync_all()
        };
        closed().with_context(|| unwritable(self.path))
    }
}

fn folder(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn unwritable(path: &Path) -> String {
    format!(
        "cannot write the stranded records; choose another file for --save-stranded, file=`{}`",
        path.display()
    )
}
