//! The changes that a judged request makes to the log.

use verbatim_contract::{EpochEntry, SourcePosition};

/// A batch to store. Its two parts are written one after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placed<'a> {
    /// The 61-byte header with the final base offset, leader epoch and checksum.
    pub head: &'a [u8],
    /// Everything after the header.
    pub payload: &'a [u8],
    /// SHA-256 of the batch as received. Required by a log that keeps these digests
    /// ([`crate::Config::keeps_received`]) and ignored by others.
    pub received: Option<[u8; 32]>,
}

/// The effect of one request. The steps are applied in the order of the fields. Everything after the
/// truncation is applied completely or not at all (I4, I6).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Commit<'a> {
    /// The end to which the log is truncated first (R31). This step is durable on its own.
    pub cut: Option<i64>,
    /// Declared leader-epoch entries, in order. Entries that the history already contains have no effect.
    pub entries: &'a [EpochEntry],
    /// Batches in offset order. Each begins at or after the end reached so far; offsets between them are a gap
    /// that stays empty (R20). In an empty log, the first batch may begin below the end if it reaches the end
    /// (R25).
    pub batches: &'a [Placed<'a>],
    /// The log end to set after the batches. Has no effect at or below the current end (R26b).
    pub end: Option<i64>,
    /// The log start to set, limited to the log end. Has no effect at or below the current start.
    pub start: Option<i64>,
    /// The declared position of the source. It is written to a file without a sync; the README explains why.
    pub source: Option<SourcePosition>,
    /// The minimum epoch to report to readers. The epochs of entries and batches raise it automatically, so
    /// `None` is usually enough.
    pub shown_epoch: Option<i32>,
    /// The wall clock in milliseconds since 1970. `segment.ms` uses it for segments whose first batch has no
    /// timestamp. Without it, such segments are not rolled by age.
    pub now_ms: Option<i64>,
}
