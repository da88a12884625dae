//! Retention on normal partitions, by Kafka's rules: removes whole segments, starting with the oldest, up to
//! the first one that must be kept.
//!
//! A segment that is not entirely below the high watermark is kept. First, segments are removed by size while
//! at least `retention.bytes` remain. Then segments are removed whose largest timestamp is more than
//! `retention.ms` old. The last segment can be removed after an empty one has been rolled. The new log start
//! is made durable before files are removed; the next start removes files that remain after a crash. The
//! state of producers, including open transactions, outlives their batches.

use crate::format::segment::Segment;
use crate::state::Log;
use crate::{ApplyError, Commit, LogError};

/// The retention settings of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// `retention.bytes`; `None` means unlimited.
    pub bytes: Option<u64>,
    /// `retention.ms`; `None` means unlimited.
    pub ms: Option<i64>,
    /// The maximum number of segments that one call removes, which limits the delay for waiting requests. At
    /// least one.
    pub segments_max: usize,
}

/// The reason for removing a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The segment is below the log start offset.
    Start,
    /// The log is larger than `retention.bytes`.
    Size,
    /// The segment's largest timestamp is older than `retention.ms`.
    Time,
}

/// A removed segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemovedSegment {
    /// The segment's base offset.
    pub base: i64,
    /// Its length in bytes.
    pub bytes: u64,
    /// Its largest timestamp, or the time of its last write; -1 if neither is known.
    pub largest_timestamp: i64,
    /// The reason for its removal.
    pub reason: Reason,
}

/// The result of [`Log::retain`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Removed {
    /// The removed segments, oldest first.
    pub segments: Vec<RemovedSegment>,
    /// The resulting log start offset.
    pub start: i64,
    /// Whether further segments are due because the call reached `segments_max`.
    pub more: bool,
}

impl Removed {
    /// Returns the total size of the removed segments in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).fold(0, u64::saturating_add)
    }
}

pub(crate) fn retain(log: &mut Log, now_ms: i64, retention: &Retention) -> Result<Removed, ApplyError> {
    if let Some(reason) = log.offline() {
        return Err(ApplyError::Offline { reason: reason.to_owned() });
    }
    if log.facts.exact {
        let detail = "retention does not apply to an exact log: its source deletes records".to_owned();
        return Err(ApplyError::Invalid { detail });
    }
    let dead = dead(log).map_err(|source| log.failure(None, source))?;
    if !dead.is_empty() {
        let deleted = log.delete_dead();
        log.relist();
        log.publish();
        deleted.map_err(|source| log.failure(None, source))?;
    }
    let expired = log.expired(now_ms, retention)?;
    if !expired.segments.is_empty() {
        log.apply(&Commit { start: Some(expired.start), ..Commit::default() })?;
    }
    Ok(Removed { segments: [dead, expired.segments].concat(), start: log.facts.start, more: expired.more })
}

impl Log {
    /// Returns the segments that retention would remove, and the log start after them, also for an exact log.
    ///
    /// # Errors
    /// Fails as [`Self::apply`] does.
    #[doc(hidden)]
    pub fn expired(&self, now_ms: i64, retention: &Retention) -> Result<Removed, ApplyError> {
        let most = retention.segments_max.max(1);
        let mut segments = due(self, now_ms, retention).map_err(|source| self.failure(None, source))?;
        let more = segments.len() > most;
        segments.truncate(most);
        let start = segments.len().checked_sub(1).map_or(self.facts.start, |last| upper_bound(self, last));
        Ok(Removed { segments, start, more })
    }
}

/// Returns segments below the start that still exist because their removal failed.
fn dead(log: &Log) -> Result<Vec<RemovedSegment>, LogError> {
    let dead = log.segments.iter().take(log.dead_count());
    dead.map(|segment| Ok(removed(segment, largest_timestamp(segment)?, Reason::Start))).collect()
}

/// Returns the leading segments that are due for removal.
fn due(log: &Log, now_ms: i64, retention: &Retention) -> Result<Vec<RemovedSegment>, LogError> {
    let total = log.segments.iter().map(|segment| segment.length()).fold(0, u64::saturating_add);
    let mut excess = retention.bytes.and_then(|bytes| total.checked_sub(bytes));
    let mut due = Vec::new();
    for (index, segment) in log.segments.iter().enumerate() {
        let is_last = index.saturating_add(1) == log.segments.len();
        if log.high_watermark < upper_bound(log, index) || (is_last && segment.length() == 0) {
            break;
        }
        excess = excess.and_then(|excess| excess.checked_sub(segment.length()));
        let largest = largest_timestamp(segment)?;
        let old = |ms| largest.is_some_and(|largest| now_ms.saturating_sub(largest) > ms);
        let reason = match retention.ms {
            _ if excess.is_some() => Reason::Size,
            Some(ms) if old(ms) => Reason::Time,
            _ => break,
        };
        due.push(removed(segment, largest, reason));
        if due.len() > retention.segments_max.max(1) {
            break;
        }
    }
    Ok(due)
}

/// Returns the offset after a segment: the base offset of the next one, or the log end.
fn upper_bound(log: &Log, index: usize) -> i64 {
    log.segments.get(index.saturating_add(1)).map_or(log.end, |next| next.base)
}

fn removed(segment: &Segment, largest: Option<i64>, reason: Reason) -> RemovedSegment {
    let base = segment.base;
    let bytes = segment.length();
    RemovedSegment { base, bytes, largest_timestamp: largest.unwrap_or(-1), reason }
}

/// Returns a segment's largest timestamp. Without timestamps, the time of the last write to the file counts.
fn largest_timestamp(segment: &Segment) -> Result<Option<i64>, LogError> {
    match segment.latest() {
        Some((latest, _)) => Ok(Some(latest)),
        None => segment.modified_ms(),
    }
}
