//! The state of a log, which the files in `write` and `recover` change.

use std::path::PathBuf;
use std::sync::Arc;

use arc_swap::ArcSwap;

use crate::format::checkpoint::PartitionCheckpoint;
use crate::format::flushed::Flushed;
use crate::format::producers::Producers;
use crate::format::segment::Segment;
use crate::format::source::SourceFile;
use crate::view::Published;
use crate::{Config, Io};

/// One partition's log, owned by one thread.
pub struct Log {
    pub(crate) io: Arc<dyn Io>,
    pub(crate) folder: PathBuf,
    pub(crate) config: Config,
    pub(crate) facts: PartitionCheckpoint,
    /// Whether the file of the facts differs from `facts`. No other write is allowed until it has been
    /// replaced.
    pub(crate) owed: bool,
    pub(crate) source: SourceFile,
    /// The segments in offset order. There is always at least one, and the last one grows.
    pub(crate) segments: Vec<Arc<Segment>>,
    /// The published form of `segments`.
    pub(crate) listed: Arc<[Arc<Segment>]>,
    /// The total size of the published segments except the last one.
    pub(crate) listed_bytes: u64,
    /// See [`Published::largest`].
    pub(crate) largest: Arc<[i64]>,
    /// Base offsets of unused segments that are removed after the commit.
    pub(crate) unused: Vec<i64>,
    pub(crate) producers: Producers,
    pub(crate) end: i64,
    /// The end of the last batch. Lower than the start if there is none.
    pub(crate) batches_end: i64,
    /// The end at the last flush or truncation.
    pub(crate) durable_end: i64,
    pub(crate) high_watermark: i64,
    /// Whether the last segment contains data that is not durable.
    pub(crate) dirty: bool,
    /// The mark of flushed bytes, as last written since the log was opened.
    pub(crate) flushed: Option<Flushed>,
    pub(crate) progress: Progress,
    pub(crate) generation: u64,
    pub(crate) offline: Option<Arc<str>>,
    pub(crate) shared: Arc<ArcSwap<Published>>,
}

/// The progress of compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The end of the last complete pass. Below it, each key occurs once.
    pub(crate) clean: i64,
    /// The offset from which on no batch has been changed or removed.
    pub(crate) reach: i64,
    /// The time at which all remaining tombstones and markers below `clean` may be removed.
    pub(crate) horizon: Option<i64>,
    /// The base offset of a segment that may have absorbed the following ones.
    pub(crate) merged: Option<i64>,
    /// Whether the last pass has kept unreadable batches. Another limit may make them readable after a start, so the
    /// file calls nothing clean.
    pub(crate) has_skipped: bool,
}
