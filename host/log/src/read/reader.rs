//! Reads concurrently with the append thread.
//!
//! A read uses one published view. Appended bytes never change, and deleted files remain readable while they
//! are open. Only a truncation can replace stored data with different data. Before it modifies a file, it
//! publishes the shorter log under a new generation. If the generation is unchanged after a read, the bytes
//! belong to the view; otherwise the read is repeated. Compaction also publishes its segments under a new
//! generation before it replaces their files.

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use bytes::Bytes;
use verbatim_batch::{Codec, HEADER_LEN, Header, Records, TimestampType};
use verbatim_contract::EpochAnswer;

use crate::format::walk::{SMALL_WINDOW, Stored, disorder};
use crate::io::read_full;
use crate::view::Published;
use crate::{AbortedTransaction, LogError, ReadError, View};

/// Whole batches in their stored form.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// The batches. The first one contains the requested offset or is the first one after it. Empty if there
    /// is none below the bound.
    pub bytes: Bytes,
    /// The view used for the read. It provides start, high watermark and stable offset for the response.
    pub view: Arc<View>,
}

/// A record found by timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampHit {
    /// The record's offset.
    pub offset: i64,
    /// The record's timestamp in milliseconds since 1970.
    pub timestamp: i64,
    /// The leader epoch of its batch.
    pub leader_epoch: i32,
}

/// A function that decompresses a batch's payload. Its error explains the failure.
pub type Inflate<'a> = &'a dyn Fn(Codec, &[u8]) -> Result<Bytes, String>;

/// A handle for reading a log. Cheap to clone and can be sent to other threads.
#[derive(Clone)]
pub struct LogReader {
    shared: Arc<ArcSwap<Published>>,
}

/// The pause before a read is repeated during a truncation.
const PAUSE: std::time::Duration = std::time::Duration::from_millis(1);

impl LogReader {
    pub(crate) fn new(shared: Arc<ArcSwap<Published>>) -> Self {
        Self { shared }
    }

    /// Returns the current view of the log.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.shared.load().view)
    }

    /// Returns the total size of all published segments in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        let published = self.shared.load();
        published.sealed_bytes.saturating_add(published.last_length)
    }

    /// Returns the number of segments.
    #[must_use]
    pub fn segments(&self) -> usize {
        self.shared.load().segments.len()
    }

    /// Reads whole batches below `bound`, starting with the one that contains `offset` (R44). Returns at most
    /// `max_bytes`, except that a larger first batch is returned if `min_one` is set. `bound` can be any
    /// offset, such as the high watermark or the stable offset of a [`Self::view`], and is limited to the log
    /// end.
    ///
    /// # Errors
    /// Returns [`ReadError::OutOfRange`] if `offset` is below the start or above the end. Between the bound
    /// and the end, the result is empty and not an error.
    pub fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        bound: i64,
        min_one: bool,
    ) -> Result<Fetched, ReadError> {
        self.consistent(|published| {
            let view = &published.view;
            if offset < view.start || offset > view.end {
                return Err(ReadError::OutOfRange { offset, start: view.start, end: view.end });
            }
            let bytes = read_batches(published, offset, max_bytes, bound.min(view.end), min_one)?;
            Ok(Fetched { bytes, view: Arc::clone(view) })
        })
    }

    /// Returns the aborted transactions with records in `from..to`.
    #[must_use]
    pub fn aborted(&self, from: i64, to: i64) -> Vec<AbortedTransaction> {
        let published = self.shared.load();
        let mut found = Vec::new();
        for segment in published.segments.get(published.floor(from)..).unwrap_or_default() {
            for transaction in segment.aborted().iter().filter(|transaction| transaction.last_offset >= from)
            {
                if transaction.first_offset < to {
                    found.push(*transaction);
                }
                // Every later aborted transaction begins at or after this one's stable offset.
                if transaction.last_stable_offset >= to {
                    return found;
                }
            }
        }
        found
    }

    /// Returns the end offset of the requested leader epoch (R42). It is never above the high watermark or,
    /// on an exact partition, the source's declared end if that is larger.
    #[must_use]
    pub fn epoch_end(&self, asked: i32) -> EpochAnswer {
        let view = self.view();
        let end = view.high_watermark.max(view.source.map_or(-1, |source| source.end));
        let response = view.epochs.end_for(asked, view.shown_epoch, end);
        EpochAnswer { end: response.end.min(end), ..response }
    }

    /// Returns the first record at or after the start and below `bound` whose timestamp is at least
    /// `timestamp`.
    ///
    /// # Errors
    /// Fails if stored data cannot be read or decompressed.
    pub fn offset_for_timestamp(
        &self,
        timestamp: i64,
        bound: i64,
        inflate: Inflate<'_>,
    ) -> Result<Option<TimestampHit>, LogError> {
        self.consistent(|published| {
            let search = Search { published, bound, inflate };
            let first = published.first_reaching(timestamp);
            for (index, segment) in published.segments.iter().enumerate().skip(first) {
                if segment.latest().is_some_and(|(latest, _)| latest >= timestamp) {
                    let from = segment.offset_near_time(timestamp)?.max(published.view.start);
                    if let Some(hit) = search.first(index, from, timestamp)? {
                        return Ok(Some(hit));
                    }
                }
            }
            Ok(None)
        })
    }

    /// Returns the record with the largest timestamp below `bound`, or the first of several (KIP-734).
    ///
    /// # Errors
    /// Fails if stored data cannot be read or decompressed.
    pub fn max_timestamp(&self, bound: i64, inflate: Inflate<'_>) -> Result<Option<TimestampHit>, LogError> {
        self.consistent(|published| {
            let search = Search { published, bound, inflate };
            // Search the segments in the order of their largest timestamps. The first result is correct,
            // unless a batch lies beyond the bound or its header states a larger timestamp than its records
            // have.
            let mut order: Vec<_> = published
                .segments
                .iter()
                .enumerate()
                .filter_map(|(index, segment)| Some((segment.latest()?.0, index)))
                .collect();
            order.sort_unstable_by_key(|(latest, index)| (std::cmp::Reverse(*latest), *index));
            let mut best: Option<TimestampHit> = None;
            for (latest, index) in order {
                if best.is_some_and(|best| latest < best.timestamp) {
                    break;
                }
                let hit = search.largest(index)?;
                let beats = |hit: &TimestampHit| {
                    best.is_none_or(|best| (hit.timestamp, best.offset) > (best.timestamp, hit.offset))
                };
                best = hit.filter(beats).or(best);
            }
            Ok(best)
        })
    }

    /// Repeats a read that overlapped with a truncation, or that failed while files were truncated or the log start moved.
    fn consistent<T, E>(&self, read: impl Fn(&Published) -> Result<T, E>) -> Result<T, E> {
        loop {
            let published: Guard<Arc<Published>> = self.shared.load();
            let result = read(&published);
            let now = self.shared.load();
            // Retention may have removed a file needed by the read. The start has then moved.
            let overtaken = result.is_err() && now.view.start > published.view.start;
            let is_truncating = result.is_err() && now.generation % 2 == 1;
            if now.generation == published.generation && !overtaken && !is_truncating {
                return result;
            }
            if is_truncating {
                std::thread::sleep(PAUSE);
            }
        }
    }
}

impl std::fmt::Debug for LogReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogReader").field("view", &self.view()).finish()
    }
}

fn read_batches(
    published: &Published,
    offset: i64,
    max_bytes: usize,
    bound: i64,
    min_one: bool,
) -> Result<Bytes, LogError> {
    if offset >= bound {
        return Ok(Bytes::new());
    }
    for (index, segment) in published.segments.iter().enumerate().skip(published.floor(offset)) {
        let limit = published.limit(index);
        let Some(first) = segment.find(offset, limit)? else { continue };
        if let Some(detail) = published.contradiction(index, &first.header) {
            return Err(LogError::corrupt(&segment.names.log, first.position, detail));
        }
        let first_len = usize::try_from(first.length).unwrap_or(usize::MAX);
        if first.next_offset() > bound || (first_len > max_bytes && !min_one) {
            return Ok(Bytes::new());
        }
        let left = usize::try_from(limit.saturating_sub(first.position)).unwrap_or(usize::MAX);
        let wanted = max_bytes.max(first_len);
        // Includes the header after the last batch, which is needed to check that batch.
        let mut bytes = vec![0; wanted.saturating_add(HEADER_LEN).min(left)];
        let path = &segment.names.log;
        let filled =
            read_full(&*segment.file, &mut bytes, first.position).map_err(LogError::io("read", path))?;
        bytes.truncate(filled);
        bytes.truncate(whole_below(&bytes, (first_len, wanted), |header| {
            header.next_offset().is_some_and(|next| next <= bound)
                && published.contradiction(index, header).is_none()
        }));
        // The requested size may be much larger than the result, and a slow reader must not keep that memory.
        bytes.shrink_to_fit();
        return Ok(Bytes::from(bytes));
    }
    Ok(Bytes::new())
}

/// Returns the length of the leading whole batches within `most` bytes that are accepted and consistent with
/// the header after them. The first batch has been checked before. If a batch is inconsistent, the result
/// ends before it, and a read that starts there reports the damage.
fn whole_below(bytes: &[u8], (first, most): (usize, usize), accept: impl Fn(&Header) -> bool) -> usize {
    let mut frames = verbatim_batch::frames(bytes);
    let mut length = 0;
    while let Some(header) = frames.next().and_then(|frame| frame.header()) {
        let end = frames.framed_len();
        let next = bytes.get(end..).and_then(Header::read);
        let before = (header.next_offset().unwrap_or(i64::MAX), header.leader_epoch);
        let contradicted = || next.is_some_and(|next| disorder(before, &next).is_some());
        if end > first && (end > most || !accept(&header) || contradicted()) {
            break;
        }
        length = end;
    }
    length
}

/// Receives a record and returns true to continue.
type Visit<'a> = &'a mut dyn FnMut(TimestampHit) -> bool;

/// Keeps the record if its timestamp is larger than all previous ones. Always continues.
fn larger(record: TimestampHit, best: &mut Option<TimestampHit>) -> bool {
    if best.is_none_or(|best| record.timestamp > best.timestamp) {
        *best = Some(record);
    }
    true
}

/// A search for records by timestamp.
struct Search<'a> {
    published: &'a Published,
    bound: i64,
    inflate: Inflate<'a>,
}

impl Search<'_> {
    /// Returns the first record of a segment at or after `from` whose timestamp is at least `timestamp`.
    fn first(&self, index: usize, from: i64, timestamp: i64) -> Result<Option<TimestampHit>, LogError> {
        let mut hit = None;
        self.batches(index, from, |stored, records| {
            if stored.header.max_timestamp >= timestamp {
                records(&mut |record| {
                    hit = Some(record).filter(|record| record.timestamp >= timestamp);
                    hit.is_none()
                })?;
            }
            Ok(hit.is_none())
        })?;
        Ok(hit)
    }

    /// Returns the first record of a segment with the largest timestamp. Headers identify its batch, so
    /// usually only one batch is decompressed. More are needed only if the record lies below the start or a
    /// header states a timestamp that is too large.
    fn largest(&self, index: usize) -> Result<Option<TimestampHit>, LogError> {
        let start = self.published.view.start;
        let mut promised: Option<(i64, i64)> = None;
        self.batches(index, start, |stored, _| {
            let header = &stored.header;
            if promised.is_none_or(|(timestamp, _)| header.max_timestamp > timestamp) {
                promised = Some((header.max_timestamp, header.base_offset));
            }
            Ok(true)
        })?;
        let Some((timestamp, base)) = promised else { return Ok(None) };
        let mut best = None;
        self.batches(index, base.max(start), |_, records| {
            records(&mut |record| larger(record, &mut best))?;
            Ok(false)
        })?;
        if best.is_some_and(|best| best.timestamp == timestamp) {
            return Ok(best);
        }
        best = None;
        self.batches(index, start, |stored, records| {
            if best.is_none_or(|best| stored.header.max_timestamp > best.timestamp) {
                records(&mut |record| larger(record, &mut best))?;
            }
            Ok(true)
        })?;
        Ok(best)
    }

    /// Calls `visit` with each batch of a segment below the bound until it returns false. `visit` can request
    /// the batch's records.
    fn batches(
        &self,
        index: usize,
        from: i64,
        mut visit: impl FnMut(
            &Stored,
            &mut dyn FnMut(Visit<'_>) -> Result<(), LogError>,
        ) -> Result<bool, LogError>,
    ) -> Result<(), LogError> {
        let Some(segment) = self.published.segments.get(index) else { return Ok(()) };
        let limit = self.published.limit(index);
        let mut walk = segment.walk(segment.position_near(from)?, limit, SMALL_WINDOW);
        while let Some(stored) = walk.next_batch()? {
            if stored.next_offset() > self.bound {
                break;
            }
            if stored.last_offset() < from {
                continue;
            }
            let mut records = |record: Visit<'_>| {
                let payload = walk.bytes(&stored)?.get(HEADER_LEN..).unwrap_or_default();
                self.records(&stored.header, payload, record).map_err(|detail| {
                    LogError::corrupt(
                        &segment.names.log,
                        stored.position,
                        format!("records cannot be read: {detail}"),
                    )
                })
            };
            if !visit(&stored, &mut records)? {
                break;
            }
        }
        Ok(())
    }

    /// Calls `visit` with offset and timestamp of each record at or after the start until it returns false.
    fn records(&self, header: &Header, payload: &[u8], visit: Visit<'_>) -> Result<(), String> {
        let codec = header.attributes.codec().map_err(|codec| format!("unknown codec, codec=`{codec}`"))?;
        let inflated = if codec == Codec::None { None } else { Some((self.inflate)(codec, payload)?) };
        let plain = inflated.as_deref().unwrap_or(payload);
        for record in Records::new(plain, header.record_count) {
            let record = record.map_err(|error| error.to_string())?;
            let created = header.base_timestamp.saturating_add(record.timestamp_delta);
            let appended = header.attributes.timestamp_type() == TimestampType::LogAppendTime;
            let hit = TimestampHit {
                offset: header.base_offset.saturating_add(i64::from(record.offset_delta)),
                timestamp: if appended { header.max_timestamp } else { created },
                leader_epoch: header.leader_epoch,
            };
            if hit.offset >= self.published.view.start && !visit(hit) {
                break;
            }
        }
        Ok(())
    }
}
