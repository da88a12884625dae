//! Creates and opens logs.

use std::path::Path;
use std::sync::Arc;

use super::{boot, missing};
use crate::format::checkpoint::{self, PartitionCheckpoint};
use crate::format::flushed::Flushed;
use crate::format::index::{Growing, OffsetEntry, Sealed};
use crate::format::lazy_file::LazyFile;
use crate::format::listing::offsets;
use crate::format::producers::Producers;
use crate::format::received::{self, Received};
use crate::format::segment::scan::{self, Known};
use crate::format::segment::{self, Index, Names, Segment, open_file, remove_segment};
use crate::format::source::SourceFile;
use crate::format::walk::SMALL_WINDOW;
use crate::format::{aborted, snapshot};
use crate::state::{Log, Progress};
use crate::write::replay::{ReplayBounds, replay};
use crate::write::roll::create_segment;
use crate::write::truncate;
use crate::{Config, Io, LogError};

/// The segments that contain batches.
struct Stored {
    segments: Vec<Arc<Segment>>,
    /// The offset after the last batch in the sealed segments.
    sealed_end: i64,
    /// Segments that were never used. They are removed only after the last segment with batches has been
    /// checked, because their existence proves that it was durable when they were created.
    unused: Vec<Names>,
    /// The offset of the first unused segment after the last one with batches.
    next: Option<i64>,
}

/// The end of the log according to its batches.
struct Tail {
    producers: Producers,
    end: i64,
    recovery: Recovery,
}

pub(crate) fn exists(folder: &Path, io: &dyn Io) -> Result<bool, LogError> {
    let path = folder.join(checkpoint::FILE);
    match io.open_read(&path) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(LogError::io("open", &path)(error)),
    }
}

pub(crate) fn create(folder: &Path, config: Config, io: Arc<dyn Io>) -> Result<Log, LogError> {
    io.create_folder(folder).map_err(LogError::io("create the folder", folder))?;
    for base in segment::list(&*io, folder)? {
        let names = Names::new(folder, base);
        let (_, length) = open_file(&*io, &names.log)?;
        if length > 0 || exists(folder, &*io)? {
            let detail = "folder already contains a log".to_owned();
            return Err(LogError::Folder { folder: folder.to_owned(), detail });
        }
        remove_segment(&*io, &names)?;
        received::remove(&*io, &names.log)?;
    }
    checkpoint::keep_metadata(&*io, folder, config.topic_id)?;
    let facts = PartitionCheckpoint::new(config.exact, config.keeps_received);
    let first = create_segment(&*io, folder, 0, facts.keeps_received)?;
    facts.write(&*io, folder)?;
    let source = SourceFile::read(&*io, folder)?;
    let log = Log::assemble(io, folder, config, (facts, source), vec![first], Producers::default(), 0);
    log.export_epochs();
    boot::keep(&*log.io, folder);
    Ok(log)
}

pub(crate) fn open(folder: &Path, config: Config, io: Arc<dyn Io>) -> Result<(Log, Recovery), LogError> {
    let mut facts = read_facts(folder, &config, &*io)?;
    let source = SourceFile::read(&*io, folder)?;
    let progress = Progress::recover(&*io, folder)?;
    if let Some(to) = facts.cut {
        truncate::truncate_files(&*io, folder, to, 0, facts.keeps_received)?;
    }
    let closed = facts.checkpoint.is_some();
    let mut stored = open_segments(&io, folder, &config, &facts, closed)?;
    let tail = match clean_tail(&*io, folder, &facts, &stored)? {
        Some(tail) => {
            // The facts will no longer contain the checkpoint of the last close.
            if let Some(last) = stored.segments.last() {
                Flushed { segment: last.base, length: last.length(), end: tail.end }.write(&*io, folder);
            }
            tail
        }
        None => {
            if closed {
                stored = open_segments(&io, folder, &config, &facts, false)?;
            }
            scanned_tail(&*io, folder, &config, &mut facts, &mut stored)?
        }
    };
    stored.unused.iter().try_for_each(|names| remove_segment(&*io, names))?;
    let exact = config.exact && facts.exact;
    let promoted = config.exact && !facts.exact;
    let end = tail.end.max(facts.end).max(facts.start);
    let recovery = Recovery { end, promoted, ..tail.recovery };
    let goes_on = tail.end == end && stored.segments.last().is_some_and(|last| last.is_growing());
    if let Some(last) = stored.segments.last().filter(|last| last.is_growing()) {
        last.find_age()?;
    }
    let parts = (facts, source);
    let mut log = Log::assemble(io, folder, config, parts, stored.segments, tail.producers, end);
    log.batches_end = tail.end.min(end);
    log.progress = progress;
    // A repair may have shortened the log.
    log.limit_progress(end)?;
    if !goes_on {
        log.roll(end)?;
    }
    log.settle(exact)?;
    log.relist();
    log.publish();
    log.export_epochs();
    boot::keep(&*log.io, folder);
    Ok((log, recovery))
}

/// Reads the facts and combines them with the configuration where that may change.
fn read_facts(folder: &Path, config: &Config, io: &dyn Io) -> Result<PartitionCheckpoint, LogError> {
    let refused = |detail| LogError::Folder { folder: folder.to_owned(), detail };
    let facts = PartitionCheckpoint::read(io, folder)?;
    let mut facts = facts.ok_or_else(|| refused(format!("folder holds no {}", checkpoint::FILE)))?;
    checkpoint::keep_metadata(io, folder, config.topic_id)?;
    if config.exact && facts.exact && config.keeps_received != facts.keeps_received {
        let expected = facts.keeps_received;
        let found = config.keeps_received;
        let detail = format!(
            "the setting for digests of received batches cannot change after the log was created, expected {expected}, \
             keeps_received=`{found}`"
        );
        return Err(refused(detail));
    }
    // Opening the log as a normal one promotes it, and it no longer needs digests.
    facts.keeps_received &= config.exact;
    Ok(facts)
}

/// Opens all segments with batches. Checks those before the last against their indexes and, unless the log
/// was closed cleanly, against each other.
fn open_segments(
    io: &Arc<dyn Io>,
    folder: &Path,
    config: &Config,
    facts: &PartitionCheckpoint,
    closed: bool,
) -> Result<Stored, LogError> {
    let keeps = facts.keeps_received;
    let mut stored = Stored { segments: Vec::new(), sealed_end: i64::MIN, unused: Vec::new(), next: None };
    let files = io.list(folder).map_err(LogError::io("list", folder))?;
    if let Some(missing) = missing::find(&**io, folder, facts, &files)?.first() {
        return Err(LogError::corrupt(&missing.names.log, 0, missing.detail()));
    }
    for base in offsets(&files, ".log") {
        let names = Names::new(folder, base);
        let (_, length) = open_file(&**io, &names.log)?;
        if length == 0 {
            // Only sealed segments have an index file. Other empty segments were never used.
            if io.open_read(&names.offsets).is_ok() {
                return Err(LogError::corrupt(&names.log, 0, "a sealed segment is empty"));
            }
            if let Some(flushed) = facts.flushed_of(base, &**io, folder)? {
                return Err(flushed.missing(&names.log, 0));
            }
            // An unused segment at the start can be older than the last one, because an emptied log may
            // continue below its end.
            stored.next = stored.next.or(Some(base).filter(|base| *base > facts.start));
            stored.unused.push(names);
            continue;
        }
        stored.next = None;
        let file = LazyFile::park(io, &names.log);
        let index = Index::Growing(Growing::default());
        let received = if keeps { Received::open_parked(io, &names.log)? } else { None };
        let segment = Segment::new(names, base, file, length, index).with_received(received);
        stored.segments.push(Arc::new(segment));
    }
    if let Some(last) = stored.segments.last_mut() {
        let (file, length) = open_file(&**io, &last.names.log)?;
        let index = Index::Growing(Growing::default());
        let received = if keeps { Received::open(&**io, &last.names.log)? } else { None };
        let segment = Segment::new(last.names.clone(), last.base, file, length, index);
        *last = Arc::new(segment.with_received(received));
    }
    let nexts = stored.segments.iter().skip(1).map(|next| Some(next.base)).chain([None]);
    for (segment, next) in stored.segments.iter().zip(nexts) {
        if segment.base < stored.sealed_end {
            let detail =
                format!("a segment begins below the end {} of the previous segment", stored.sealed_end);
            return Err(LogError::corrupt(&segment.names.log, 0, detail));
        }
        if let Some(next) = next {
            let needs_received = keeps && next > facts.start;
            stored.sealed_end = open_sealed(io, segment, config, closed, needs_received)?;
        }
    }
    for (index, next) in stored.segments.iter().enumerate().skip(1) {
        read_aborted(&**io, folder, stored.segments.get(..index).unwrap_or_default(), next.base)?;
    }
    Ok(stored)
}

/// Loads the aborted transactions of the last of these sealed segments, or rebuilds them.
fn read_aborted(io: &dyn Io, folder: &Path, segments: &[Arc<Segment>], next: i64) -> Result<(), LogError> {
    let Some(last) = segments.last() else { return Ok(()) };
    let path = &last.names.aborted;
    let sum = || {
        let snapshot = snapshot::read(io, &Names::new(folder, next).producers)?;
        Ok(snapshot.and_then(|snapshot| snapshot.sums).map(|sums| sums.aborted))
    };
    if let Some(aborted) = aborted::read(io, path, sum)? {
        *last.aborted_mut() = aborted;
        return Ok(());
    }
    tracing::warn!(file = %path.display(), "a damaged transaction index is rebuilt");
    replay(io, folder, segments, ReplayBounds { start: i64::MIN, last_end: i64::MAX, end: i64::MAX })?;
    let found = last.aborted().clone();
    aborted::write(io, path, &found)
}

/// Opens a sealed segment and loads its indexes, or rebuilds them. Returns the offset after its last batch,
/// which is not determined if the log was closed cleanly.
fn open_sealed(
    io: &Arc<dyn Io>,
    segment: &Segment,
    config: &Config,
    closed: bool,
    needs_received: bool,
) -> Result<i64, LogError> {
    let names = &segment.names;
    let length = segment.length();
    let sealed = Sealed::open(io, &names.offsets, &names.times, length)?;
    let mut fits = sealed.is_some();
    if let Some(sealed) = sealed {
        *segment.index_mut() = Index::Sealed(sealed);
        fits = segment.is_dated()?;
    }
    if !fits {
        if needs_received {
            segment.received()?.check_all(&mut segment.walk(0, length, SMALL_WINDOW))?;
        }
        let sealed = scan::index(io, segment, config.index_interval_bytes, true)?;
        *segment.index_mut() = Index::Sealed(sealed);
    }
    let mut last = None;
    if !closed {
        let mut walk = segment.walk(segment.position_near(i64::MAX)?, length, SMALL_WINDOW);
        while let Some(stored) = walk.next_batch()? {
            last = Some(stored);
        }
    }
    if needs_received {
        segment.received()?.check_end(last.as_ref())?;
    }
    Ok(last.map_or(segment.base, |last| last.next_offset()))
}

/// Returns the tail as left by a clean close. `None` if there was none or anything differs.
fn clean_tail(
    io: &dyn Io,
    folder: &Path,
    facts: &PartitionCheckpoint,
    stored: &Stored,
) -> Result<Option<Tail>, LogError> {
    let Some(checkpoint) = facts.checkpoint else { return Ok(None) };
    let mut end = i64::MIN;
    if let Some(last) = stored.segments.last() {
        let names = &last.names;
        let length = last.length();
        let fits = checkpoint.length == 0 || (checkpoint.segment, checkpoint.length) == (last.base, length);
        let index = Growing::read(io, &names.offsets, &names.times, length)?;
        let Some(index) = index.filter(|_| fits) else { return Ok(None) };
        let from = index.before(i32::MAX).as_ref().map_or(0, OffsetEntry::position);
        let mut walk = last.walk(from, length, SMALL_WINDOW);
        let mut last_batch = None;
        while let crate::format::walk::Step::Batch(stored) = walk.step()? {
            last_batch = Some(stored);
            end = stored.next_offset();
        }
        if walk.at() != length {
            return Ok(None);
        }
        if facts.keeps_received && end > facts.start {
            last.received()?.check_end(last_batch.as_ref())?;
        }
        *last.index_mut() = Index::Growing(index);
        let Some(aborted) = aborted::read(io, &names.aborted, || Ok(None))? else { return Ok(None) };
        *last.aborted_mut() = aborted;
    }
    if end.max(facts.end).max(facts.start) != checkpoint.end {
        return Ok(None);
    }
    let Some(snapshot) = snapshot::read(io, &Names::new(folder, checkpoint.end).producers)? else {
        return Ok(None);
    };
    if let (Some(last), Some(sums)) = (stored.segments.last(), snapshot.sums)
        && last.sums(io)? != sums
    {
        return Ok(None);
    }
    let recovery =
        Recovery { clean: true, scanned_bytes: 0, cut_bytes: 0, end: checkpoint.end, promoted: false };
    Ok(Some(Tail { producers: Producers::from_states(snapshot.states), end, recovery }))
}

/// Recovers the tail after a crash: scans it including checksums, truncates it after the last whole batch,
/// and replays its producers.
fn scanned_tail(
    io: &dyn Io,
    folder: &Path,
    config: &Config,
    facts: &mut PartitionCheckpoint,
    stored: &mut Stored,
) -> Result<Tail, LogError> {
    let mut recovery = Recovery { clean: false, scanned_bytes: 0, cut_bytes: 0, end: 0, promoted: false };
    let mut end = stored.sealed_end;
    if let Some(last) = stored.segments.last().cloned() {
        let found = scan_last(io, folder, &last, stored.next, facts, config, &mut recovery)?;
        for entry in found.epochs.entries() {
            facts.shown_epoch = facts.shown_epoch.max(entry.epoch);
            if facts.epochs.last().is_none_or(|last| entry.epoch > last.epoch) {
                facts.epochs_mut().assign(entry.epoch, entry.start);
            }
        }
        if found.length == 0 {
            remove_segment(io, &last.names)?;
            stored.segments.pop();
        } else {
            end = found.end;
            *last.index_mut() = Index::Growing(found.index);
        }
    }
    let end_stated = end.max(facts.end).max(facts.start);
    let producers = replay(
        io,
        folder,
        &stored.segments,
        ReplayBounds { start: facts.start, last_end: end, end: end_stated },
    )?;
    Ok(Tail { producers, end, recovery })
}

/// Scans the last segment and truncates it after the last whole batch. If the log keeps digests of received
/// batches, truncates it after the last batch with a digest.
fn scan_last(
    io: &dyn Io,
    folder: &Path,
    last: &Segment,
    next: Option<i64>,
    facts: &PartitionCheckpoint,
    config: &Config,
    recovery: &mut Recovery,
) -> Result<scan::Scan, LogError> {
    let path = &last.names.log;
    let length = last.length();
    let interval = config.index_interval_bytes;
    let epochs = Arc::clone(&facts.epochs);
    let flushed = facts.flushed_of(last.base, io, folder)?;
    let loses_writes = !boot::is_same(io, folder);
    let known = Known { start: facts.start, epochs: Some(&epochs), flushed, next, loses_writes };
    if let Some(flushed) = flushed.filter(|flushed| flushed.length > length) {
        return Err(flushed.missing(path, length));
    }
    let mut found = scan::scan(last, length, &known, interval, true)?;
    if let Some(bad) = &found.bad
        && !scan::is_torn(last, &found, bad, &known, length)?
    {
        let detail = format!("{}, and no crash explains it", bad.detail);
        return Err(LogError::corrupt(path, found.length, detail));
    }
    let mut detail = found.bad.take().map(|bad| bad.detail);
    let mut entries = 0;
    if facts.keeps_received && found.length > 0 && found.end > facts.start {
        let checked = last.received()?.check(&mut last.walk(0, found.length, SMALL_WINDOW))?;
        entries = checked.length;
        if let Some(lacking) = checked.lacking {
            if next.is_some() || flushed.is_some_and(|flushed| lacking.position < flushed.length) {
                return Err(LogError::corrupt(path, lacking.position, lacking.detail));
            }
            found = scan::scan(last, lacking.position, &known, interval, false)?;
            detail = Some(lacking.detail);
        }
    }
    if let Some(detail) = detail {
        let position = found.length;
        let cut_bytes = length.saturating_sub(found.length);
        tracing::warn!(file = %path.display(), position, cut_bytes, %detail, "a torn tail was truncated");
        last.file.set_len(position).map_err(LogError::io("truncate", path))?;
        last.set_length(position);
        recovery.cut_bytes = cut_bytes;
    }
    // Data written by a killed process may still be only in the system's memory, but readers are told that it
    // is durable.
    last.file.sync().map_err(LogError::io("sync", path))?;
    if facts.keeps_received && found.end > facts.start {
        last.received()?.truncate(entries)?;
    }
    if found.length > 0 {
        Flushed { segment: last.base, length: found.length, end: found.end }.write(io, folder);
    }
    recovery.scanned_bytes = length;
    Ok(found)
}

/// The result of opening a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// Whether the log was closed cleanly, so that no scan was necessary.
    pub clean: bool,
    /// The number of scanned segment bytes. The scan includes checksums.
    pub scanned_bytes: u64,
    /// The number of bytes truncated from a torn tail.
    pub cut_bytes: u64,
    /// The resulting log end offset.
    pub end: i64,
    /// Whether the partition had been promoted earlier. It is then opened as a normal partition, although the
    /// configuration says that it is exact.
    pub promoted: bool,
}
