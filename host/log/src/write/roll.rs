//! Begins new segments and removes unnecessary files.

use std::path::Path;
use std::sync::Arc;

use verbatim_batch::{crc32c, crc32c_append};

use crate::format::checked::{remove_file, sync_parent};
use crate::format::flushed::Flushed;
use crate::format::index::{Growing, Sealed};
use crate::format::listing::offsets;
use crate::format::received::{self, Received};
use crate::format::segment::{Index, Names, Segment, remove_segment};
use crate::format::snapshot;
use crate::state::Log;
use crate::{Io, LogError};

impl Log {
    /// Begins a new segment at `base`. The previous segment is made durable first, so only the last segment
    /// can ever be torn. A previous segment that was never used is removed.
    pub(crate) fn roll(&mut self, base: i64) -> Result<(), LogError> {
        if let Some(last) = self.segments.last().cloned() {
            if last.length() > 0 {
                self.sync_last()?;
                last.write_indexes(&*self.io)?;
            } else if last.base == base {
                return Ok(());
            } else {
                self.segments.pop();
                self.unused.push(last.base);
            }
        }
        let names = Names::new(&self.folder, base);
        self.write_snapshot(&names.producers)?;
        self.segments.push(create_segment(&*self.io, &self.folder, base, self.facts.keeps_received)?);
        self.dirty = false;
        self.flushed = None;
        Ok(())
    }

    /// Writes the current producers, with the checksums of the index files written before.
    pub(crate) fn write_snapshot(&self, path: &Path) -> Result<(), LogError> {
        let last = self.segments.iter().rev().find(|segment| segment.length() > 0);
        let sums = last.map(|last| last.sums(&*self.io)).transpose()?.unwrap_or_default();
        snapshot::write(&*self.io, path, self.producers.iter(), sums)
    }

    /// Returns the maximum age of the segment that begins at `base`: `segment.ms`, reduced by a part of
    /// `segment.jitter.ms` that stays the same after a restart.
    pub(crate) fn segment_ms(&self, base: i64) -> i64 {
        let longest = self.config.segment_ms;
        let jitter = self.config.segment_jitter_ms;
        let name = self.folder.file_name().unwrap_or_default().as_encoded_bytes();
        let chosen = i64::from(crc32c_append(crc32c(name), &base.to_be_bytes()));
        longest.saturating_sub(chosen.checked_rem(jitter.min(longest)).unwrap_or(0).max(0))
    }

    /// Cleans up after a commit has been published: releases the memory of sealed segments' indexes and
    /// removes unnecessary segments. After a failure, the next commit or start tries again.
    pub(crate) fn tidy(&mut self) {
        let before = self.segments.len();
        let sealed = self.seal();
        let deleted = self.delete_dead();
        if sealed || self.segments.len() != before {
            self.relist();
            self.publish();
        }
        if let Err(error) = deleted.and_then(|()| self.remove_unused()) {
            tracing::warn!(%error, "unnecessary segments could not be removed");
        }
    }

    /// Returns the number of segments entirely below the start.
    pub(crate) fn dead_count(&self) -> usize {
        self.segments.iter().skip(1).take_while(|next| next.base <= self.facts.start).count()
    }

    /// Removes segments that are entirely below the start.
    pub(crate) fn delete_dead(&mut self) -> Result<(), LogError> {
        let dead = self.dead_count();
        let mut gone = 0_usize;
        let deleted = self.segments.iter().take(dead).try_for_each(|segment| {
            remove_segment(&*self.io, &segment.names)?;
            remove_file(&*self.io, &segment.names.producers)?;
            if self.facts.keeps_received {
                received::remove(&*self.io, &segment.names.log)?;
            }
            gone = gone.saturating_add(1);
            Ok(())
        });
        self.segments.drain(..gone);
        deleted
    }

    /// Removes segments that were replaced before they were used. Their snapshots may still be needed.
    pub(crate) fn remove_unused(&mut self) -> Result<(), LogError> {
        while let Some(base) = self.unused.last().copied() {
            // A newer segment may have the same base offset, and thus the same files.
            if !self.segments.iter().any(|segment| segment.base == base) {
                let names = Names::new(&self.folder, base);
                remove_segment(&*self.io, &names)?;
                if self.facts.keeps_received {
                    received::remove(&*self.io, &names.log)?;
                }
            }
            self.unused.pop();
        }
        Ok(())
    }

    /// Removes remains of a crash: indexes and digests without a segment, digests that are no longer kept,
    /// and unnecessary snapshots. Truncations need only the snapshots of segments and the last one at or
    /// before the start.
    pub(crate) fn remove_strays(&self) -> Result<(), LogError> {
        let names = self.io.list(&self.folder).map_err(LogError::io("list", &self.folder))?;
        let is_stray =
            |offset: &i64| self.segments.binary_search_by_key(offset, |segment| segment.base).is_err();
        for extension in [".index", ".timeindex", ".txnindex"] {
            for offset in offsets(&names, extension).into_iter().filter(is_stray) {
                let names = Names::new(&self.folder, offset);
                [&names.offsets, &names.times, &names.aborted]
                    .into_iter()
                    .try_for_each(|path| remove_file(&*self.io, path))?;
            }
        }
        let digests = offsets(&names, ".received").into_iter();
        for offset in digests.filter(|offset| is_stray(offset) || !self.facts.keeps_received) {
            received::remove(&*self.io, &Names::new(&self.folder, offset).log)?;
        }
        let snapshots = offsets(&names, ".snapshot");
        let before_start = snapshots.iter().copied().filter(|offset| *offset <= self.facts.start).max();
        for offset in snapshots.into_iter().filter(is_stray).filter(|offset| Some(*offset) != before_start) {
            remove_file(&*self.io, &Names::new(&self.folder, offset).producers)?;
        }
        Ok(())
    }

    /// Replaces the in-memory indexes of segments before the last one by their files. Returns true if there
    /// were any.
    fn seal(&mut self) -> bool {
        let mut any = false;
        for segment in self.segments.iter_mut().rev().skip(1).take_while(|segment| segment.is_growing()) {
            let names = &segment.names;
            match Sealed::open(&self.io, &names.offsets, &names.times, segment.length()) {
                Ok(Some(sealed)) => *segment = Arc::new(segment.sealed(&self.io, sealed)),
                Ok(None) => {
                    tracing::warn!(file = %names.offsets.display(), "an index does not match its segment")
                }
                Err(error) => tracing::warn!(%error, "an index stays in memory"),
            }
            any = true;
        }
        any
    }
}

/// Creates an empty segment and makes its name durable.
pub(crate) fn create_segment(
    io: &dyn Io,
    folder: &Path,
    base: i64,
    keeps_received: bool,
) -> Result<Arc<Segment>, LogError> {
    let names = Names::new(folder, base);
    for stray in [&names.offsets, &names.times, &names.aborted] {
        remove_file(io, stray)?;
    }
    Flushed::forget(io, folder)?;
    let file = io.open(&names.log, true).map_err(LogError::io("create", &names.log))?;
    file.set_len(0).map_err(LogError::io("truncate", &names.log))?;
    let received = if keeps_received { Some(Received::create(io, &names.log)?) } else { None };
    sync_parent(io, &names.log)?;
    let segment = Segment::new(names, base, file, 0, Index::Growing(Growing::default()));
    Ok(Arc::new(segment.with_received(received)))
}
