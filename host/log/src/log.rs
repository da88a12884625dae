//! The interface of the log for its owner.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;
use verbatim_contract::{Comparison, CutPreview, EpochHistory, Position, ProducerState, SourcePosition};

use crate::format::checkpoint::{Checkpoint, PartitionCheckpoint};
use crate::format::flushed::Flushed;
use crate::format::producers::Producers;
use crate::format::received::Received;
use crate::format::segment::{Names, Segment};
use crate::format::source::SourceFile;
use crate::read::compare;
use crate::recover::open::{self, Recovery};
use crate::state::{Log, Progress};
use crate::view::Published;
use crate::{ApplyError, Commit, Config, Io, LogError, LogReader, Removed, Retention, View};

impl Log {
    /// Returns true if the folder contains a log that [`Self::open`] can open. An incomplete [`Self::create`]
    /// does not count.
    ///
    /// # Errors
    /// Fails if the folder cannot be read.
    pub fn exists(folder: &Path, io: &dyn Io) -> Result<bool, LogError> {
        open::exists(folder, io)
    }

    /// Creates an empty log in a folder that does not exist or is empty. It has no leader epochs.
    ///
    /// # Errors
    /// Returns [`LogError::Folder`] if the folder already contains a log.
    pub fn create(folder: &Path, config: Config, io: Arc<dyn Io>) -> Result<Self, LogError> {
        open::create(folder, config, io)
    }

    /// Opens a log and recovers it from its last checkpoint. The high watermark is the start until
    /// [`Self::set_high_watermark`] is called. Opening an exact partition as a normal one promotes it, like
    /// [`Self::promote`], but without a new leader epoch.
    ///
    /// # Errors
    /// Returns [`LogError::Corrupt`] with file and position if stored bytes have damage that no crash can
    /// cause, [`LogError::Newer`] if a file has an unknown version, and [`LogError::Folder`] if the folder
    /// belongs to another topic or the log was created with another [`Config::keeps_received`].
    pub fn open(folder: &Path, config: Config, io: Arc<dyn Io>) -> Result<(Self, Recovery), LogError> {
        open::open(folder, config, io).map_err(|error| error.repairable(folder))
    }

    /// Applies a judged request. Facts (end, start, shown epoch, entries) are durable when this function
    /// returns; batches are durable after [`Self::flush`].
    ///
    /// # Errors
    /// See [`ApplyError`]: the log is unchanged, in the state after the truncation, or offline.
    pub fn apply(&mut self, commit: &Commit<'_>) -> Result<(), ApplyError> {
        crate::write::append::apply(self, commit)
    }

    /// Makes everything that was applied durable. Does nothing if there are no pending changes.
    ///
    /// # Errors
    /// A failed flush takes the partition offline, because the state of the disk is unknown until the log is
    /// opened again.
    pub fn flush(&mut self) -> Result<(), LogError> {
        self.flush_unmarked()?;
        let last = self.segments.last().filter(|last| last.length() > 0);
        let mark = last.map(|last| Flushed { segment: last.base, length: last.length(), end: self.end });
        if let Some(mark) = mark.filter(|_| mark != self.flushed) {
            mark.write(&*self.io, &self.folder);
            self.flushed = Some(mark);
        }
        Ok(())
    }

    /// Performs [`Self::flush`] for a file system that may delay syncs.
    fn flush_unmarked(&mut self) -> Result<(), LogError> {
        self.check_online()?;
        self.sync_last()?;
        self.durable_end = self.end;
        Ok(())
    }

    /// Returns the log end offset.
    #[must_use]
    pub fn end(&self) -> i64 {
        self.end
    }

    /// Returns the end of the data that is known to be durable: the log end at the last flush or truncation.
    #[must_use]
    pub fn durable_end(&self) -> i64 {
        self.durable_end
    }

    /// Moves the high watermark to `to`, at most to the end. It only moves back if the log is truncated.
    pub fn set_high_watermark(&mut self, to: i64) {
        let to = to.min(self.end);
        if self.high_watermark < to {
            self.high_watermark = to;
            self.publish();
        }
    }

    /// Begins a leader epoch on a normal partition: `epoch`, or the one after the highest known epoch. Its
    /// entry at the log end is durable when this function returns. Returns the epoch.
    ///
    /// # Errors
    /// Returns [`ApplyError::Invalid`] on an exact partition, which has the epochs of its source, and for an
    /// epoch below the highest known one. Otherwise fails as [`Self::apply`] does.
    pub fn begin_epoch(&mut self, epoch: Option<i32>) -> Result<i32, ApplyError> {
        crate::write::append::begin_epoch(self, epoch)
    }

    /// Returns the current position of the log.
    #[must_use]
    pub fn position(&self) -> Position {
        Position {
            start: self.facts.start,
            end: self.end,
            high_watermark: self.high_watermark,
            stable_offset: self.stable_offset(),
            last_entry: self.facts.epochs.last(),
            epoch_before_end: self.facts.epochs.before(self.end),
            shown_epoch: self.facts.shown_epoch,
        }
    }

    /// Returns the view that readers currently see.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.shared.load().view)
    }

    /// Creates a handle for concurrent reads.
    #[must_use]
    pub fn reader(&self) -> LogReader {
        LogReader::new(Arc::clone(&self.shared))
    }

    /// Compares a batch, including its header, with the data stored at `base`. All bytes except the base
    /// offset count. Gaps and offsets below the start contain nothing. Where the log was compacted, a batch also counts as
    /// stored if compaction can have removed it or left the stored one.
    ///
    /// # Errors
    /// Fails if stored data cannot be read.
    pub fn compare(&self, batch: &[u8], base: i64) -> Result<Comparison, LogError> {
        compare::compare(self, batch, &[], base)
    }

    /// Performs [`Self::compare`] for a batch in two parts. The first part must contain at least the header.
    ///
    /// # Errors
    /// Fails if stored data cannot be read.
    pub fn compare_parts(&self, head: &[u8], payload: &[u8], base: i64) -> Result<Comparison, LogError> {
        compare::compare(self, head, payload, base)
    }

    /// Performs [`Self::compare`] for a batch that may have been stored with different records. If a stored
    /// batch begins at `base`, the batches are the same if they end at the same offset and `digest`, the
    /// SHA-256 of the whole received batch, equals the stored digest. Otherwise they differ from `base` on. A
    /// log without digests compares bytes.
    ///
    /// # Errors
    /// Fails if stored data cannot be read. Returns [`LogError::Corrupt`] if the stored digest is damaged.
    pub fn compare_received(
        &self,
        batch: &[u8],
        digest: &[u8; 32],
        base: i64,
    ) -> Result<Comparison, LogError> {
        compare::compare_received(self, batch, digest, base)
    }

    /// Returns the state that a truncation to `to` would leave.
    ///
    /// # Errors
    /// Fails if stored data cannot be read.
    pub fn cut_preview(&self, to: i64) -> Result<CutPreview, LogError> {
        compare::cut_preview(self, to)
    }

    /// Returns the state of a producer.
    #[must_use]
    pub fn producer(&self, producer_id: i64) -> Option<&ProducerState> {
        self.producers.get(producer_id)
    }

    /// Returns all known producers, in no particular order.
    pub fn producers(&self) -> impl Iterator<Item = (i64, &ProducerState)> {
        self.producers.iter()
    }

    /// Returns the open transactions as first offset and producer id, in offset order.
    #[must_use]
    pub fn open_transactions(&self) -> Vec<(i64, i64)> {
        self.producers.open_transactions()
    }

    /// Forgets producers without an open transaction whose last batch is at least `expiration_ms` older than
    /// `now_ms`. Returns their number.
    pub fn expire_producers(&mut self, now_ms: i64, expiration_ms: i64) -> usize {
        self.producers.expire(now_ms, expiration_ms)
    }

    /// Returns the leader epochs by offset.
    #[must_use]
    pub fn epochs(&self) -> &EpochHistory {
        &self.facts.epochs
    }

    /// Returns the last declared position of the source.
    #[must_use]
    pub fn source(&self) -> Option<SourcePosition> {
        self.source.position()
    }

    /// Stores a declared position of the source without applying any other change.
    ///
    /// # Errors
    /// Fails if the position cannot be written. It is kept in memory nevertheless.
    pub fn declare_source(&mut self, source: SourcePosition) -> Result<(), LogError> {
        let kept = self.source.set(&*self.io, source);
        self.publish();
        kept
    }

    /// Returns true if the partition accepts exact writes.
    #[must_use]
    pub fn is_exact(&self) -> bool {
        self.facts.exact
    }

    /// Returns true if the log keeps the digest of each received batch: it was created with this setting and
    /// is still exact.
    #[must_use]
    pub fn keeps_received(&self) -> bool {
        self.facts.keeps_received
    }

    /// Moves the start durably to `to`, at most to the end, and then deletes whole segments below it.
    ///
    /// # Errors
    /// Fails as [`Self::apply`] does.
    pub fn advance_start(&mut self, to: i64) -> Result<(), ApplyError> {
        self.apply(&Commit { start: Some(to), ..Commit::default() })
    }

    /// Removes all batches and epochs durably. The empty log starts at `start`, which may lie below its former start.
    ///
    /// # Errors
    /// Fails as a truncation by [`Self::apply`] does.
    pub fn clear(&mut self, start: i64) -> Result<(), ApplyError> {
        crate::write::append::clear(self, start)
    }

    /// Removes old segments by size and by time, as Kafka does. If even the last segment is due, an empty one
    /// is rolled first, and the log is then empty at its end offset. Nothing above the high watermark is
    /// removed.
    ///
    /// # Errors
    /// Returns [`ApplyError::Invalid`] on an exact log, to which retention does not apply. Otherwise fails as
    /// [`Self::apply`] does.
    pub fn retain(&mut self, now_ms: i64, retention: &Retention) -> Result<Removed, ApplyError> {
        crate::write::retain::retain(self, now_ms, retention)
    }

    /// Turns an exact partition into a normal one. The new epoch is one above both the shown epoch and
    /// `epoch_floor` (the highest leader epoch of any mirrored committed offset, or -1), and has an entry at
    /// the log end. The declared source position is discarded. The change is durable when this function
    /// returns. Has no effect on a normal partition. The caller must handle open transactions. Returns the
    /// partition's epoch.
    ///
    /// # Errors
    /// Fails as [`Self::apply`] does.
    pub fn promote(&mut self, epoch_floor: i32) -> Result<i32, ApplyError> {
        crate::write::append::promote(self, epoch_floor)
    }

    /// Replaces all settings except `exact`, `keeps_received` and `topic_id`, which cannot change while the
    /// log is open.
    pub fn configure(&mut self, config: &Config) {
        let Config { exact, keeps_received, topic_id, .. } = self.config;
        self.config = Config { exact, keeps_received, topic_id, ..config.clone() };
    }

    /// Returns the reason why the partition is offline.
    #[must_use]
    pub fn offline(&self) -> Option<&str> {
        self.offline.as_deref()
    }

    /// Performs [`Self::close`], but writes the files through another file system, such as
    /// [`crate::DeferredSync`].
    ///
    /// # Errors
    /// Fails as [`Self::close`] does.
    pub fn close_through(self, io: Arc<dyn Io>) -> Result<(), LogError> {
        Self { io, ..self }.close()
    }

    /// Makes everything durable and writes a checkpoint, so that the next start needs no scan. Dropping a log
    /// without closing it has the same effect as a crash.
    ///
    /// # Errors
    /// Returns the failure. The next start recovers the log.
    pub fn close(mut self) -> Result<(), LogError> {
        self.flush_unmarked()?;
        let Some(last) = self.segments.last().cloned() else { return Ok(()) };
        if last.length() > 0 {
            last.write_indexes(&*self.io)?;
        }
        self.write_snapshot(&Names::new(&self.folder, self.end).producers)?;
        self.source.sync(&*self.io)?;
        let checkpoint = Checkpoint { end: self.end, segment: last.base, length: last.length() };
        let facts = PartitionCheckpoint { checkpoint: Some(checkpoint), ..self.facts.clone() };
        facts.write(&*self.io, &self.folder)?;
        self.export_epochs();
        Ok(())
    }
}

impl Log {
    pub(crate) fn assemble(
        io: Arc<dyn Io>,
        folder: &Path,
        config: Config,
        (facts, source): (PartitionCheckpoint, SourceFile),
        segments: Vec<Arc<Segment>>,
        producers: Producers,
        end: i64,
    ) -> Self {
        let listed: Arc<[_]> = segments.as_slice().into();
        let view = View {
            start: facts.start,
            end,
            batches_end: end,
            high_watermark: facts.start,
            stable_offset: facts.start,
            shown_epoch: facts.shown_epoch,
            exact: facts.exact,
            epochs: Arc::clone(&facts.epochs),
            source: source.position(),
            offline: None,
        };
        let segments_seen = Arc::clone(&listed);
        let published = Published {
            view: Arc::new(view),
            generation: 0,
            segments: segments_seen,
            largest: [].into(),
            sealed_bytes: 0,
            last_length: 0,
        };
        let high_watermark = facts.start;
        let mut log = Self {
            io,
            folder: folder.to_owned(),
            config,
            facts,
            owed: false,
            source,
            segments,
            listed,
            listed_bytes: 0,
            largest: [].into(),
            unused: Vec::new(),
            producers,
            end,
            batches_end: end,
            durable_end: end,
            high_watermark,
            dirty: false,
            flushed: None,
            progress: Progress::default(),
            generation: 0,
            offline: None,
            shared: Arc::new(ArcSwap::from_pointee(published)),
        };
        log.relist();
        log.publish();
        log
    }

    /// Makes the last segment durable. The segments before it already are.
    pub(crate) fn sync_last(&mut self) -> Result<(), LogError> {
        let Some(last) = self.segments.last().filter(|_| self.dirty) else { return Ok(()) };
        let synced =
            if self.facts.keeps_received { last.received().and_then(Received::sync) } else { Ok(()) };
        let synced = synced.and_then(|()| last.file.sync().map_err(LogError::io("sync", &last.names.log)));
        if let Err(error) = synced {
            // The system may have dropped the data that it could not write, and a second attempt would not
            // report that.
            self.go_offline(&error);
            return Err(error);
        }
        self.dirty = false;
        Ok(())
    }

    pub(crate) fn check_online(&self) -> Result<(), LogError> {
        match &self.offline {
            Some(reason) => Err(LogError::Offline { reason: reason.as_ref().to_owned() }),
            None => Ok(()),
        }
    }

    /// Creates the error for a failure: undone, unless the partition is offline now.
    pub(crate) fn failure(&self, cut: Option<i64>, source: LogError) -> ApplyError {
        match &self.offline {
            Some(reason) => ApplyError::Offline { reason: reason.as_ref().to_owned() },
            None => ApplyError::Failed { cut, source },
        }
    }

    pub(crate) fn go_offline(&mut self, error: &LogError) {
        if self.offline.is_none() {
            tracing::error!(folder = %self.folder.display(), %error, "partition is offline until restart");
            self.offline = Some(error.to_string().into());
            self.publish();
        }
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log")
            .field("folder", &self.folder)
            .field("position", &self.position())
            .finish_non_exhaustive()
    }
}
