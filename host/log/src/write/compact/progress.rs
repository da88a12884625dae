//! The progress of compaction, stored in the checked file `verbatim.compacted`. A log that was never compacted has none.

use std::path::Path;

use crate::format::checked::{atomic_replace, read_checked, remove_file};
use crate::format::listing::offsets;
use crate::format::segment::{Names, open_file, remove_segment};
use crate::format::walk::{LARGE_WINDOW, Step, Walk};
use crate::state::Progress;
use crate::{Io, Log, LogError};

const FILE: &str = "verbatim.compacted";
const KIND: &str = "compaction";
const VERSION: u32 = 1;
/// The files that a pass writes: batches, offset index and time index.
pub(super) const TEMPORARY: [&str; 3] =
    ["compacted-log.tmp", "compacted-index.tmp", "compacted-timeindex.tmp"];

impl Progress {
    /// Reads the progress, and removes what an interrupted pass has left. This needs no order of durability, because the next
    /// start would repeat it.
    pub(crate) fn recover(io: &dyn Io, folder: &Path) -> Result<Self, LogError> {
        let path = folder.join(FILE);
        let content = match read_checked(io, &path, KIND, VERSION) {
            Ok(None) => return Ok(Self::default()),
            Ok(Some((_, content))) => content,
            Err(LogError::Corrupt { .. }) => Vec::new(),
            Err(error) => return Err(error),
        };
        let progress = Self::parse(&String::from_utf8_lossy(&content)).unwrap_or_else(|| {
            tracing::warn!(file = %path.display(), "the progress of compaction is damaged; the next pass reads the whole log");
            Self::default()
        });
        remove_temporary(io, folder)?;
        progress.merged.map_or(Ok(()), |base| remove_absorbed(io, folder, base, progress.reach))?;
        Ok(progress)
    }

    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let mut value = |name: &str| match lines.next()?.strip_prefix(name)? {
            " none" => Some(None),
            number => number.trim().parse().ok().map(Some),
        };
        Some(Self {
            clean: value("clean")??,
            reach: value("reach")??,
            horizon: value("horizon")?,
            merged: value("merged")?,
            has_skipped: false,
        })
    }

    fn to_text(self) -> String {
        let text = |value: Option<i64>| value.map_or_else(|| "none".to_owned(), |value| value.to_string());
        let Self { clean, reach, horizon, merged, has_skipped } = self;
        let clean = if has_skipped { 0 } else { clean };
        format!("clean {clean}\nreach {reach}\nhorizon {}\nmerged {}\n", text(horizon), text(merged))
    }
}

impl Log {
    /// Replaces the progress durably. After a failure, the file may contain either state.
    pub(super) fn store_progress(&mut self, progress: Progress) -> Result<(), LogError> {
        // A later truncation must replace the file in both cases.
        self.progress.reach = self.progress.reach.max(progress.reach);
        atomic_replace(&*self.io, &self.folder.join(FILE), KIND, VERSION, progress.to_text().as_bytes())?;
        self.progress = progress;
        Ok(())
    }

    /// Forgets the progress from `to` on, before other batches are stored there.
    pub(crate) fn limit_progress(&mut self, to: i64) -> Result<(), LogError> {
        if self.progress.reach <= to {
            return Ok(());
        }
        self.store_progress(Progress {
            clean: self.progress.clean.min(to),
            reach: to,
            merged: None,
            ..self.progress
        })
    }
}

pub(super) fn remove_temporary(io: &dyn Io, folder: &Path) -> Result<(), LogError> {
    TEMPORARY.iter().try_for_each(|name| remove_file(io, &folder.join(name)))
}

/// Removes the segments that begin within the batches of the one at `base`. A merged segment ends with the last batch of its
/// last part, so these are all other parts, or none if it has not replaced the first one.
fn remove_absorbed(io: &dyn Io, folder: &Path, base: i64, reach: i64) -> Result<(), LogError> {
    let files = io.list(folder).map_err(LogError::io("list", folder))?;
    let logs = offsets(&files, ".log");
    let mut parts = [logs.clone(), offsets(&files, ".index")].concat();
    parts.retain(|part| base < *part && *part < reach);
    if parts.is_empty() || !logs.contains(&base) {
        return Ok(());
    }
    let path = Names::new(folder, base).log;
    let (file, length) = open_file(io, &path)?;
    let mut walk = Walk::new(&*file, &path, 0, length, LARGE_WINDOW);
    let mut end = base;
    while let Step::Batch(stored) = walk.step()? {
        end = stored.next_offset();
    }
    // The start reports damage, which must not cause a removal.
    if walk.at() != length || end > reach {
        return Ok(());
    }
    parts
        .into_iter()
        .filter(|part| *part < end)
        .try_for_each(|part| remove_segment(io, &Names::new(folder, part)))
}
