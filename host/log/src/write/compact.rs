//! Compaction by Kafka's rules: keeps the last committed record of each key.
//!
//! A [`Pass`] alternates between two threads, so that appends wait only for a few renames. The owner of the log plans it and
//! replaces segments ([`swap`]). Any other thread finds the last offset of each key and writes the remaining batches ([`pass`],
//! [`filter`]). Segments are replaced from the oldest on, so a tombstone or marker never disappears before the records that
//! depend on it.

mod filter;
mod pass;
pub(crate) mod progress;
mod swap;

use std::sync::Arc;

use bytes::Bytes;
use verbatim_batch::{Codec, HEADER_LEN};

pub use self::pass::Pass;
use super::mark::Mark;
use crate::format::segment::{Index, Segment};
use crate::{ApplyError, Inflate, Log, LogError};

/// The time after which a sealed segment is compacted regardless of the dirty ratio. Otherwise, a large log with few changes
/// would keep erased values for ever.
const WAIT_MS_MAX: i64 = 24 * 3_600 * 1_000;

/// The compaction settings of a log. The defaults are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Compaction {
    /// `min.compaction.lag.ms`.
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`.
    pub max_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`.
    pub dirty_ratio: f64,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// Whether tombstones and markers are kept beyond that time, because a replica may still need them.
    pub keeps_deletions: bool,
    /// The number of keys after which a pass reads no further batch. Each takes up to 50 bytes of memory.
    pub keys_max: usize,
}

impl Default for Compaction {
    fn default() -> Self {
        Self {
            min_lag_ms: 0,
            max_lag_ms: i64::MAX,
            dirty_ratio: 0.5,
            delete_retention_ms: 24 * 3_600 * 1_000,
            keeps_deletions: false,
            keys_max: 1_500_000,
        }
    }
}

/// A function that compresses records. Its error explains the failure.
pub type Deflate<'a> = &'a dyn Fn(Codec, &[u8]) -> Result<Vec<u8>, String>;

/// The functions for compressed batches.
#[derive(Clone, Copy)]
struct Codecs<'a> {
    inflate: Inflate<'a>,
    deflate: Deflate<'a>,
}

impl Codecs<'_> {
    fn inflated(self, codec: Codec, payload: &[u8]) -> Option<Bytes> {
        if codec == Codec::None {
            Some(Bytes::copy_from_slice(payload))
        } else {
            (self.inflate)(codec, payload).ok()
        }
    }
}

impl Log {
    /// Begins a new segment if the last one is too old, and returns a pass if compaction is due. The caller then alternates
    /// between [`Self::continue_compaction`] and [`Pass::work`], one pass at a time.
    ///
    /// # Errors
    /// Returns [`ApplyError::Invalid`] if the log keeps digests of received batches. Otherwise fails as [`Self::apply`] does.
    pub fn begin_compaction(&mut self, now_ms: i64, rules: &Compaction) -> Result<Option<Pass>, ApplyError> {
        if self.facts.keeps_received {
            let detail = "a log with digests of received batches cannot be compacted".to_owned();
            return Err(ApplyError::Invalid { detail });
        }
        let planned = self.check_online().and_then(|()| {
            self.roll_if_old(now_ms, rules)?;
            self.plan(now_ms, rules)
        });
        planned.map_err(|source| self.failure(None, source))
    }

    /// Seals the last segment by the wall clock, because no further batch may arrive.
    fn roll_if_old(&mut self, now_ms: i64, rules: &Compaction) -> Result<(), LogError> {
        let Some(last) = self.segments.last().filter(|last| last.length() > 0) else { return Ok(()) };
        let age = match &*last.index() {
            Index::Growing(index) => index.age().by_clock(now_ms),
            Index::Sealed(_) => None,
        };
        if age.is_none_or(|age| age <= self.segment_ms(last.base).min(rules.max_lag_ms)) {
            return Ok(());
        }
        self.write_owed_facts()?;
        let mark = Mark::take(self)?;
        if let Err(error) = self.roll(self.end) {
            if let Err(undo) = mark.undo_append(self) {
                self.go_offline(&undo);
            }
            return Err(error);
        }
        self.relist();
        self.publish();
        self.tidy();
        Ok(())
    }

    fn plan(&self, now_ms: i64, rules: &Compaction) -> Result<Option<Pass>, LogError> {
        let clean = self.progress.clean;
        let stable = self.stable_offset();
        let mut sealed = Vec::new();
        let mut total = 0.0;
        let mut dirty = 0.0;
        let mut is_overdue = false;
        for (segment, next) in self.listed.iter().zip(self.listed.iter().skip(1)) {
            if next.base > stable || segment.is_growing() {
                break;
            }
            let length = f64::from(u32::try_from(segment.length()).unwrap_or(u32::MAX));
            if next.base > clean {
                let written = segment.modified_ms()?;
                let largest = segment.latest().map(|(latest, _)| latest).or(written).unwrap_or(now_ms);
                if rules.min_lag_ms > 0 && now_ms.saturating_sub(largest) < rules.min_lag_ms {
                    break;
                }
                let is_older =
                    |time: Option<i64>, ms| time.is_some_and(|time| now_ms.saturating_sub(time) > ms);
                is_overdue |= is_older(written, WAIT_MS_MAX)
                    || dirty == 0.0 && is_older(first_timestamp(segment)?.or(written), rules.max_lag_ms);
                dirty += length;
            }
            total += length;
            sealed.push((Arc::clone(segment), next.base));
        }
        let has_expired =
            !rules.keeps_deletions && self.progress.horizon.is_some_and(|horizon| horizon <= now_ms);
        let is_due = is_overdue || has_expired || dirty > 0.0 && dirty >= total * rules.dirty_ratio;
        let is_possible = sealed.last().is_some_and(|(_, end)| *end >= clean);
        Ok((is_due && is_possible).then(|| Pass::new(self, sealed, now_ms, rules)))
    }
}

/// Returns the largest timestamp of a segment's first batch, if it has one.
fn first_timestamp(segment: &Segment) -> Result<Option<i64>, LogError> {
    let first = segment.walk(0, segment.length(), HEADER_LEN).next_batch()?;
    Ok(first.map(|first| first.header.max_timestamp).filter(|timestamp| *timestamp >= 0))
}
