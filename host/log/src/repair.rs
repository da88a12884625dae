//! Repairs a partition that does not open because of damage. Undamaged data is kept, data that can be
//! restored with certainty is corrected, and the rest is removed and saved beside the log.
//!
//! [`Repair::examine`] changes nothing and reports what [`Repair::apply`] would do. If a repair is killed,
//! each file is either unchanged or completely repaired, and the repair can be repeated. A changed file is
//! written beside the old one and then replaces it atomically; removed data is saved first. The next start
//! rebuilds the indexes.

mod digests;
mod offsets;
mod segment_scan;

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::format::checked::{remove_file, replace_file, sync_parent, write_file};
use crate::format::checkpoint::{self, PartitionCheckpoint};
use crate::format::flushed::Flushed;
use crate::format::listing::offsets;
use crate::format::received;
use crate::format::seek::Seek;
use crate::format::segment::{Names, open_file};
use crate::format::walk::LARGE_WINDOW;
use crate::io::{read_full, write_all};
use crate::recover::missing;
use crate::{Io, Lock, LogError, folder};
use offsets::Bounds;
use segment_scan::{Change, Scanned};

/// The damage in a partition's files and its repair.
pub struct Repair {
    folder: PathBuf,
    io: Arc<dyn Io>,
    findings: Vec<Finding>,
    segments: Vec<Segment>,
    /// Segments of which only the indexes are left.
    missing: Vec<Names>,
    facts: PartitionCheckpoint,
    /// Whether the file of the facts must be written.
    writes_facts: bool,
    /// The lock of the data folder that contains the partition, held until the repair is done.
    _lock: Option<Lock>,
}

/// One instance of damage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The damaged file.
    pub file: PathBuf,
    /// Byte position in the file.
    pub position: u64,
    /// The number of bytes to remove; 0 if the damage can be corrected.
    pub removed: u64,
    /// The number of bytes that were flushed and are missing from the file. They cannot be recovered.
    pub lost: u64,
    /// Whether the repair removes a whole batch with a correct checksum because its offset cannot be
    /// determined.
    pub is_sound: bool,
    /// A description of the damage and its repair.
    pub detail: String,
}

/// A damaged segment.
struct Segment {
    names: Names,
    changes: Vec<Change>,
    /// The new content of the file of digests.
    digests: Option<Vec<u8>>,
}

impl Repair {
    /// Searches a partition's folder for damage, including checksum errors.
    ///
    /// # Errors
    /// Returns [`LogError::Locked`] if a host has the data folder open, [`LogError::Folder`] if the folder
    /// contains no log, and [`LogError::Corrupt`] if `verbatim.facts` cannot be restored, because a log
    /// cannot be opened without it.
    pub fn examine(folder: &Path, io: Arc<dyn Io>) -> Result<Self, LogError> {
        let lock = folder::lock_of(&*io, folder)?;
        let (facts, restored) =
            PartitionCheckpoint::read_or_restore(&*io, folder)?.ok_or_else(|| LogError::Folder {
                folder: folder.to_owned(),
                detail: format!(
                    "expected a partition's folder, such as DATA/orders-0, that holds {}",
                    checkpoint::FILE
                ),
            })?;
        let mut findings = Vec::new();
        if restored {
            let file = folder.join(checkpoint::FILE);
            let detail = "one byte is damaged: restored with the checksum".to_owned();
            findings.push(Finding::new(file, 0, detail));
        }
        let folder = folder.to_owned();
        let segments = Vec::new();
        let missing = Vec::new();
        let mut repair =
            Self { folder, io, findings, segments, missing, facts, writes_facts: restored, _lock: lock };
        repair.examine_segments()?;
        Ok(repair)
    }

    /// Returns the damage in the order of the files. Empty if there is none.
    #[must_use]
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Performs the repair. Returns the files that contain the removed data.
    ///
    /// # Errors
    /// Fails if a disk operation fails. The repair can then be repeated.
    pub fn apply(self) -> Result<Vec<PathBuf>, LogError> {
        let io = &*self.io;
        let mut saved = Vec::new();
        if self.writes_facts {
            // Write the facts before removing the data that they replace.
            self.facts.write(io, &self.folder)?;
        }
        for segment in &self.segments {
            if !segment.changes.is_empty() {
                saved.extend(segment.save(io)?);
                segment.replace(io)?;
            }
            if let Some(digests) = &segment.digests {
                replace_file(io, &received::path(&segment.names.log), digests)?;
            }
        }
        for names in &self.missing {
            [&names.offsets, &names.times, &names.aborted]
                .into_iter()
                .try_for_each(|path| remove_file(io, path))?;
        }
        // A shortened segment matches neither of them. The next start scans the whole last segment.
        if self.facts.checkpoint.is_some() {
            PartitionCheckpoint { checkpoint: None, ..self.facts.clone() }.write(io, &self.folder)?;
        }
        Flushed::forget(io, &self.folder)?;
        io.sync_folder(&self.folder).map_err(LogError::io("sync the folder", &self.folder))?;
        Ok(saved)
    }

    fn examine_segments(&mut self) -> Result<(), LogError> {
        let io = Arc::clone(&self.io);
        let files = io.list(&self.folder).map_err(LogError::io("list", &self.folder))?;
        let bases = offsets(&files, ".log");
        let mut last = None;
        for missing in missing::find(&*io, &self.folder, &self.facts, &files)? {
            let finding = Finding::new(missing.names.log.clone(), 0, missing.detail());
            self.findings.push(Finding { lost: missing.length, ..finding });
            if let Some(end) = missing.end {
                self.keep_end(end);
                last = Some(missing.base).filter(|base| bases.iter().all(|other| other < base));
            }
            self.missing.push(missing.names);
        }
        let nexts = bases.iter().skip(1).map(|next| Some(*next)).chain([last]);
        let mut end = i64::MIN;
        for (base, next) in bases.iter().copied().zip(nexts) {
            let names = Names::new(&self.folder, base);
            let (file, length) = open_file(&*io, &names.log)?;
            let known = if next.is_none() { self.facts.flushed_of(base, &*io, &self.folder)? } else { None };
            let ends_there = known.is_some_and(|known| known.length == length);
            let bounds = Bounds {
                floor: base.max(end),
                ceiling: next.or(known.filter(|_| ends_there).map(|known| known.end)).unwrap_or(i64::MAX),
                ends_there,
                torn_from: if next.is_none() { known.map_or(0, |known| known.length) } else { u64::MAX },
                start: self.facts.start,
                epochs: &self.facts.epochs,
            };
            let scanned = segment_scan::scan(
                &Seek::new(&*file, &names.log, length),
                bounds,
                self.facts.keeps_received,
            )?;
            if length == 0 && next.is_none() && base > end {
                // If the batches before it are removed, only the name of this segment indicates the log end.
                self.keep_end(base);
            }
            end = scanned.end;
            if let Some(known) = known.filter(|known| known.length > length) {
                let lost = known.length - length;
                let detail = format!(
                    "the file ends before the {} bytes that were flushed: the last {lost} are lost",
                    known.length
                );
                let finding = Finding::new(names.log.clone(), length, detail);
                self.findings.push(Finding { lost, ..finding });
            }
            if let Some(known) = known.filter(|known| known.end > end) {
                self.keep_end(known.end);
            }
            self.take(names, scanned)?;
        }
        Ok(())
    }

    /// Preserves the log end on a normal partition, which must not assign offsets again that consumers may
    /// have seen. An exact partition ends with its last batch, so that the mirror copies the rest from its
    /// source again.
    fn keep_end(&mut self, end: i64) {
        if !self.facts.exact && end > self.facts.end {
            self.facts.end = end;
            self.writes_facts = true;
        }
    }

    fn take(&mut self, names: Names, scanned: Scanned) -> Result<(), LogError> {
        for change in &scanned.changes {
            let finding = Finding::new(names.log.clone(), change.position, change.detail.clone());
            self.findings.push(Finding { removed: change.removed, is_sound: change.is_sound, ..finding });
        }
        let mut digests = None;
        if self.facts.keeps_received && scanned.end > self.facts.start {
            let path = received::path(&names.log);
            if let Some((bytes, detail)) = digests::restored(&*self.io, &path, &scanned.kept)? {
                self.findings.push(Finding::new(path, 0, detail));
                digests = Some(bytes);
            }
        }
        if !scanned.changes.is_empty() || digests.is_some() {
            self.segments.push(Segment { names, changes: scanned.changes, digests });
        }
        Ok(())
    }
}

impl Finding {
    fn new(file: PathBuf, position: u64, detail: String) -> Self {
        Self { file, position, removed: 0, lost: 0, is_sound: false, detail }
    }
}

impl Segment {
    /// Saves each removed piece in a file named after the segment and the position.
    fn save(&self, io: &dyn Io) -> Result<Vec<PathBuf>, LogError> {
        let (file, _) = open_file(io, &self.names.log)?;
        let mut saved = Vec::new();
        for change in self.changes.iter().filter(|change| change.removed > 0) {
            let path = free_name(io, &self.names.log, change.position);
            let copy = io.open(&path, true).map_err(LogError::io("create", &path))?;
            copy_range(&*file, &self.names.log, change.position..change.end(), &*copy, &path, 0)?;
            copy.sync().map_err(LogError::io("sync", &path))?;
            saved.push(path);
        }
        sync_parent(io, &self.names.log)?;
        Ok(saved)
    }

    /// Replaces a segment's file with the repaired one.
    fn replace(&self, io: &dyn Io) -> Result<(), LogError> {
        let path = &self.names.log;
        let (file, length) = open_file(io, path)?;
        let new = path.with_extension("log.tmp");
        write_file(io, &new, &[], false)?;
        let (copy, _) = open_file(io, &new)?;
        let mut from = 0;
        let mut to = 0;
        for change in &self.changes {
            to = copy_range(&*file, path, from..change.position, &*copy, &new, to)?;
            write_all(&*copy, &mut [IoSlice::new(&change.instead)], to)
                .map_err(LogError::io("write", &new))?;
            to += u64::try_from(change.instead.len()).unwrap_or(0);
            from = change.end();
        }
        copy_range(&*file, path, from..length, &*copy, &new, to)?;
        copy.sync().map_err(LogError::io("sync", &new))?;
        for index in [&self.names.offsets, &self.names.times] {
            remove_file(io, index)?;
        }
        sync_parent(io, path)?;
        io.rename(&new, path).map_err(LogError::io("rename", &new))?;
        sync_parent(io, path)
    }
}

/// Returns a file name that no earlier repair has used.
fn free_name(io: &dyn Io, log: &Path, position: u64) -> PathBuf {
    let name = |number: u32| log.with_extension(format!("removed-{position}.{number}"));
    (1..).map(&name).find(|path| io.open_read(path).is_err()).unwrap_or_else(|| name(0))
}

/// Copies a part of a file to a position in another one. Returns the position after it.
fn copy_range(
    from: &dyn crate::File,
    from_path: &Path,
    range: std::ops::Range<u64>,
    to: &dyn crate::File,
    to_path: &Path,
    mut place: u64,
) -> Result<u64, LogError> {
    let mut at = range.start;
    let mut window = vec![0; LARGE_WINDOW];
    while at < range.end {
        let left = usize::try_from(range.end - at).unwrap_or(usize::MAX).min(LARGE_WINDOW);
        let part = window.get_mut(..left).unwrap_or_default();
        let filled = read_full(from, part, at).map_err(LogError::io("read", from_path))?;
        if filled == 0 {
            break;
        }
        let part = part.get(..filled).unwrap_or_default();
        write_all(to, &mut [IoSlice::new(part)], place).map_err(LogError::io("write", to_path))?;
        let filled = u64::try_from(filled).unwrap_or(0);
        at += filled;
        place += filled;
    }
    Ok(place)
}
