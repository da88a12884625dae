//! Replaces segments by their compacted form, in steps after which a start finds either the old or the new batches:
//!
//! 1. Record in the progress which segment absorbs the following ones.
//! 2. Publish the new segment with its open file, under a new generation.
//! 3. Remove the indexes of the first segment, and rename the new file over it. From now on, a start removes the others.
//! 4. Rename the new indexes, and remove the other segments and the transaction indexes.

use std::sync::Arc;

use super::pass::{Output, Pass, Written};
use super::progress::{TEMPORARY, remove_temporary};
use crate::format::checked::{remove_file, sync_parent};
use crate::format::index::Sealed;
use crate::format::segment::{Index, Segment, remove_segment};
use crate::state::Progress;
use crate::{ApplyError, Log, LogError};

impl Log {
    /// Applies the result of [`Pass::work`]. Returns true if the pass has more work. It ends early if the log was truncated or
    /// has lost its segments in the meantime.
    ///
    /// # Errors
    /// Returns the failure of the pass. The log has the same keys and values as before, or is offline.
    pub fn continue_compaction(&mut self, pass: &mut Pass) -> Result<bool, ApplyError> {
        let continued = self.check_online().and_then(|()| self.advance_pass(pass));
        if !matches!(continued, Ok(true))
            && let Err(error) = remove_temporary(&*self.io, &self.folder)
        {
            tracing::warn!(%error, "temporary files of a compaction could not be removed");
        }
        continued.map_err(|source| self.failure(None, source))
    }

    fn advance_pass(&mut self, pass: &mut Pass) -> Result<bool, LogError> {
        let place = pass.sealed.front().and_then(|(first, _)| {
            let place = self.segments.binary_search_by_key(&first.base, |segment| segment.base).ok()?;
            self.segments.get(place).filter(|own| Arc::ptr_eq(own, first)).map(|_| place)
        });
        // A failure is expected then, because files have changed.
        let Some(place) =
            place.filter(|place| pass.generation == self.generation && *place >= self.dead_count())
        else {
            return Ok(false);
        };
        match pass.written.take().transpose()? {
            Some(written) => {
                let parts: Vec<_> = pass.sealed.drain(..written.parts.min(pass.sealed.len())).collect();
                if written.is_changed {
                    self.swap(place, &parts, written)?;
                    pass.generation = self.generation;
                }
            }
            // The file exists before the temporary ones, so that a start looks for them.
            None if self.progress == Progress::default() => self.store_progress(self.progress)?,
            None => {}
        }
        if pass.sealed.is_empty() {
            let (clean, horizon) = pass.result();
            let reach = clean.max(self.progress.reach);
            let clean = clean.max(self.progress.clean);
            let has_skipped = pass.skipped_batches() > 0;
            self.store_progress(Progress { clean, reach, horizon, merged: None, has_skipped })?;
            return Ok(false);
        }
        // Only this thread creates files, so that none appears while the partition is removed.
        remove_temporary(&*self.io, &self.folder)?;
        let [log, offsets, times] = TEMPORARY.map(|name| {
            let path = self.folder.join(name);
            self.io.open(&path, true).map_err(LogError::io("create", &path)).map(|file| (file, path))
        });
        pass.output = Some(Output { log: log?, offsets: offsets?, times: times? });
        Ok(true)
    }

    fn swap(
        &mut self,
        place: usize,
        parts: &[(Arc<Segment>, i64)],
        written: Written,
    ) -> Result<(), LogError> {
        let (Some((first, _)), Some((_, end))) = (parts.first(), parts.last()) else { return Ok(()) };
        let reach = self.progress.reach.max(*end);
        self.store_progress(Progress { reach, merged: Some(first.base), ..self.progress })?;
        let Written { output, length, index, aborted, .. } = written;
        let file = Arc::clone(&output.log.0);
        let merged =
            Arc::new(Segment::new(first.names.clone(), first.base, file, length, Index::Growing(index)));
        // A reader may have fetched the aborted records just before, and asks for their transactions next.
        *merged.aborted_mut() = aborted;
        self.segments.splice(place..place.saturating_add(parts.len()), [Arc::clone(&merged)]);
        self.generation = self.generation.wrapping_add(2);
        self.relist();
        self.publish();
        parts.iter().for_each(|(part, _)| part.retire());
        if let Err(error) = self.replace_files(&merged, parts, &output) {
            self.go_offline(&error);
            return Err(error);
        }
        let names = &merged.names;
        if let Some(index) = Sealed::open(&self.io, &names.offsets, &names.times, length)?
            && let Some(segment) = self.segments.get_mut(place)
        {
            *segment = Arc::new(merged.sealed(&self.io, index));
            self.relist();
            self.publish();
        }
        Ok(())
    }

    fn replace_files(
        &self,
        merged: &Segment,
        parts: &[(Arc<Segment>, i64)],
        output: &Output,
    ) -> Result<(), LogError> {
        let io = &*self.io;
        let names = &merged.names;
        let rename =
            |(_, from): &(_, std::path::PathBuf), to| io.rename(from, to).map_err(LogError::io("rename", to));
        remove_file(io, &names.offsets)?;
        remove_file(io, &names.times)?;
        sync_parent(io, &names.log)?;
        rename(&output.log, &names.log)?;
        sync_parent(io, &names.log)?;
        rename(&output.times, &names.times)?;
        rename(&output.offsets, &names.offsets)?;
        remove_file(io, &names.aborted)?;
        for (part, _) in parts.iter().skip(1) {
            remove_segment(io, &part.names)?;
            remove_file(io, &part.names.producers)?;
        }
        sync_parent(io, &names.log)
    }
}
