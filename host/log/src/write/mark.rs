//! The state of a log before a write, to which a failed write returns.

use std::sync::Arc;

use crate::LogError;
use crate::format::checked::{remove_file, sync_parent};
use crate::format::checkpoint::PartitionCheckpoint;
use crate::format::index::Mark as IndexMark;
use crate::format::received::{self, Received};
use crate::format::segment::{self, Index, Names, Segment, remove_segment, remove_snapshots_above};
use crate::state::Log;

/// The state of the log to which a failed append returns.
pub(crate) struct Mark {
    pub(super) count: usize,
    pub(super) last: Arc<Segment>,
    length: u64,
    index: Option<IndexMark>,
    aborted: usize,
    /// The size of the digests of received batches, in bytes.
    received: u64,
    end: i64,
    batches_end: i64,
    dirty: bool,
    facts: PartitionCheckpoint,
}

impl Mark {
    pub(crate) fn take(log: &Log) -> Result<Self, LogError> {
        let offline = || LogError::Offline { reason: "the log has no segment".to_owned() };
        let last = Arc::clone(log.segments.last().ok_or_else(offline)?);
        let index = match &*last.index() {
            Index::Growing(index) => Some(index.mark()),
            Index::Sealed(_) => None,
        };
        let aborted = last.aborted().len();
        let received = if log.facts.keeps_received { last.received()?.length() } else { 0 };
        Ok(Self {
            count: log.segments.len(),
            length: last.length(),
            index,
            aborted,
            received,
            end: log.end,
            batches_end: log.batches_end,
            dirty: log.dirty,
            facts: log.facts.clone(),
            last,
        })
    }

    /// Undoes a failed append (I6). If this fails too, the state of the partition is unknown.
    pub(crate) fn undo_append(self, log: &mut Log) -> Result<(), LogError> {
        log.check_online()?;
        log.producers.rollback();
        log.unused.clear();
        log.end = self.end;
        log.batches_end = self.batches_end;
        let kept = self.count.saturating_sub(1);
        log.segments.truncate(kept);
        log.segments.push(Arc::clone(&self.last));
        // A segment whose creation failed is not in the list yet.
        let mut made = segment::list(&*log.io, &log.folder)?;
        made.retain(|base| !log.segments.iter().any(|segment| segment.base == *base));
        remove_snapshots_above(&*log.io, &log.folder, self.end)?;
        // Remove the last segment first and sync each removal. Otherwise a power loss could restore a part of
        // the refused data.
        for base in made.iter().rev() {
            remove_segment(&*log.io, &Names::new(&log.folder, *base))?;
            sync_parent(&*log.io, &self.last.names.log)?;
        }
        if log.facts.keeps_received {
            for base in &made {
                received::remove(&*log.io, &Names::new(&log.folder, *base).log)?;
            }
        }
        let last = &self.last;
        if let (Index::Growing(index), Some(mark)) = (&mut *last.index_mut(), &self.index) {
            index.reset_to(mark);
        }
        last.aborted_mut().truncate(self.aborted);
        last.set_length(self.length);
        self.shorten(log)?;
        log.settle_facts(self.facts);
        Ok(())
    }

    /// Truncates the last segment's files to their previous length.
    fn shorten(&self, log: &mut Log) -> Result<(), LogError> {
        let last = &self.last;
        let received = if log.facts.keeps_received { Some(last.received()?) } else { None };
        let length = last.file.len().map_err(LogError::io("read the length", &last.names.log))?;
        let entries = received.map(Received::stored).transpose()?.unwrap_or(self.received);
        if (length, entries) == (self.length, self.received) {
            log.dirty |= self.dirty;
            return Ok(());
        }
        if self.length == 0 {
            // The segment may have been sealed in the meantime, and an empty segment with an index counts as
            // damaged.
            remove_file(&*log.io, &last.names.offsets)?;
            sync_parent(&*log.io, &last.names.log)?;
        }
        last.file.set_len(self.length).map_err(LogError::io("truncate", &last.names.log))?;
        // Otherwise a power loss could restore refused data here too.
        last.file.sync().map_err(LogError::io("sync", &last.names.log))?;
        received.map_or(Ok(()), |received| received.truncate(self.received))?;
        log.dirty = false;
        Ok(())
    }
}
