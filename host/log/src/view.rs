//! The state of a log that readers see at one moment.

use std::sync::Arc;

use verbatim_batch::Header;
use verbatim_contract::{EpochHistory, SourcePosition};

use crate::format::segment::Segment;

/// The positions of a log at one moment. Published after every change.
#[derive(Clone, Debug)]
pub struct View {
    /// Log start offset.
    pub start: i64,
    /// Log end offset, whether durable or not.
    pub end: i64,
    /// The end of the last batch, or the start if there is none. The log end lies above it if the last offsets have no batch.
    pub batches_end: i64,
    /// High watermark: the end of the data that clients may read.
    pub high_watermark: i64,
    /// Last stable offset.
    pub stable_offset: i64,
    /// The leader epoch reported to readers and used for fencing; -1 if there is none.
    pub shown_epoch: i32,
    /// Whether the partition accepts exact writes.
    pub exact: bool,
    /// Leader epochs by offset.
    pub epochs: Arc<EpochHistory>,
    /// The last declared position of the source. `None` on a normal partition.
    pub source: Option<SourcePosition>,
    /// The reason why the partition is offline.
    pub offline: Option<Arc<str>>,
}

/// A view with the files that it refers to.
pub(crate) struct Published {
    pub(crate) view: Arc<View>,
    /// Increases before stored bytes are truncated. Data read under another generation may belong to another
    /// history. It is odd while files are truncated: indexes may then be missing.
    pub(crate) generation: u64,
    /// The segments in offset order.
    pub(crate) segments: Arc<[Arc<Segment>]>,
    /// The largest timestamp up to the end of each segment except the last one.
    pub(crate) largest: Arc<[i64]>,
    /// The total size of all segments except the last one.
    pub(crate) sealed_bytes: u64,
    /// The length of the last segment in this view.
    pub(crate) last_length: u64,
}

impl Published {
    /// Returns the length of a segment in this view.
    pub(crate) fn limit(&self, index: usize) -> u64 {
        let last = index.saturating_add(1) == self.segments.len();
        if last { self.last_length } else { self.segments.get(index).map_or(0, |segment| segment.length()) }
    }

    /// Returns a description if fields that the checksum does not cover contradict the log: the batch
    /// overlaps the next segment, or its leader epoch is not in the history.
    pub(crate) fn contradiction(&self, index: usize, header: &Header) -> Option<String> {
        let view = &self.view;
        let base = header.base_offset;
        let epoch = header.leader_epoch;
        let end = self.segments.get(index.saturating_add(1)).map_or(view.end, |next| next.base);
        if header.next_offset().is_none_or(|next| next > end) {
            return Some(format!("a batch reaches beyond the end {end}, baseOffset=`{base}`"));
        }
        let known = view.epochs.entries().binary_search_by_key(&epoch, |entry| entry.epoch);
        (base >= view.start && known.is_err()).then(|| {
            format!(
                "a batch's leader epoch is not in the log's history, partitionLeaderEpoch=`{epoch}`, \
                 baseOffset=`{base}`"
            )
        })
    }

    /// Returns the first segment that may contain a record with this timestamp or a later one, or the last
    /// segment if there is none.
    pub(crate) fn first_reaching(&self, timestamp: i64) -> usize {
        self.largest.partition_point(|largest| *largest < timestamp)
    }

    /// Returns the segment that contains `offset` if any does: the last one that begins at or before it, or
    /// the first one.
    pub(crate) fn floor(&self, offset: i64) -> usize {
        floor(&self.segments, offset)
    }
}

/// Returns the index of the last segment that begins at or before `offset`, or 0.
pub(crate) fn floor(segments: &[Arc<Segment>], offset: i64) -> usize {
    segments.partition_point(|segment| segment.base <= offset).saturating_sub(1)
}
