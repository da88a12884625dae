//! Reads the records that a consumer sees at `read_committed`.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use verbatim_batch::{HEADER_LEN, Header, Record, Records, TimestampType, frames};
use verbatim_compression::{DEFAULT_LIMIT_BYTES, inflate};

use crate::cluster::{Cluster, ClusterError, Partition};
use crate::fetch::{FetchOnce, FetchPosition, Stop};
use crate::reader::visible_batches;

/// The sizes of the first response of a scan and of the largest one. Most scans need only one batch.
const FIRST_BYTES: usize = 16 * 1024;
pub(crate) const RESPONSE_BYTES: usize = 1024 * 1024;

/// The only header of a filler in a gap of a compacted topic.
pub const FILLER: &[u8] = b"__filler";

/// Returns true for a filler in a gap.
#[doc(hidden)]
pub fn is_filler(record: &Record<'_>) -> bool {
    record.value.is_none() && record.headers.map(|one| one.key).eq([FILLER])
}

/// A batch with a correct checksum.
#[derive(Debug, Clone)]
pub struct Batch {
    pub header: Header,
    /// The records, compressed as the header says.
    pub payload: Bytes,
    /// False for markers and aborted records.
    pub is_visible: bool,
}

/// Splits a fetch response with these aborted transactions.
pub fn batches(response: &Bytes, aborted: &[(i64, i64)]) -> VecDeque<Batch> {
    let all = frames(response).zip(visible_batches(response, aborted)).filter_map(|(frame, is_visible)| {
        let header = frame.header()?;
        Some(Batch { header, payload: response.slice_ref(frame.bytes().get(HEADER_LEN..)?), is_visible })
    });
    all.collect()
}

impl Batch {
    /// Returns the offset after this batch.
    pub fn end(&self) -> i64 {
        self.header.next_offset().unwrap_or(i64::MAX)
    }

    /// Returns true unless a cleaner has removed some of its records.
    pub fn is_whole(&self) -> bool {
        self.header.last_offset_delta.checked_add(1) == Some(self.header.record_count)
    }

    /// Returns the visible records, or the reason why they cannot be decompressed.
    pub fn records(&self) -> Result<Cursor, String> {
        let left = if self.is_visible { self.header.record_count } else { 0 };
        let plain = match left {
            ..=0 => Bytes::new(),
            _ => inflate(self.header.attributes, self.payload.clone(), DEFAULT_LIMIT_BYTES)
                .map_err(|error| format!("the batch at offset {}: {error}", self.header.base_offset))?,
        };
        Ok(Cursor { header: self.header, plain, left })
    }
}

/// The remaining records of a batch.
#[derive(Debug, Clone)]
pub struct Cursor {
    header: Header,
    plain: Bytes,
    left: i32,
}

/// A record as a consumer sees it.
#[derive(Debug, Clone)]
pub struct Visible {
    pub offset: i64,
    pub timestamp: i64,
    encoded: Bytes,
}

impl Cursor {
    /// Returns the next record with its offset and timestamp, without advancing.
    pub fn peek(&self) -> Option<Result<(Placed<'_>, usize), String>> {
        let mut records = Records::new(&self.plain, self.left);
        let record = records.next().filter(|_| self.left > 0)?;
        let Header { base_offset, base_timestamp, max_timestamp, attributes, .. } = self.header;
        let record = match record {
            Ok(record) => record,
            Err(error) => return Some(Err(format!("the batch at offset {base_offset}: {error}"))),
        };
        let timestamp = match attributes.timestamp_type() {
            TimestampType::LogAppendTime => max_timestamp,
            TimestampType::CreateTime => base_timestamp.wrapping_add(record.timestamp_delta),
        };
        let offset = base_offset.saturating_add(record.offset_delta.into());
        Some(Ok((
            Placed { offset, timestamp, record },
            self.plain.len().saturating_sub(records.rest().len()),
        )))
    }

    /// Passes the record of which [`Self::peek`] has returned this length.
    pub fn advance(&mut self, length: usize) {
        let length = length.min(self.plain.len());
        self.plain.advance(length);
        self.left = self.left.saturating_sub(1);
    }
}

/// A record with its absolute offset and timestamp.
pub struct Placed<'a> {
    pub offset: i64,
    pub timestamp: i64,
    pub record: Record<'a>,
}

impl Iterator for Cursor {
    type Item = Result<Visible, String>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.peek()?.map(|(placed, length)| (placed.offset, placed.timestamp, length)) {
            Ok((offset, timestamp, length)) => {
                let encoded = self.plain.slice(..length);
                self.advance(length);
                Some(Ok(Visible { offset, timestamp, encoded }))
            }
            Err(reason) => {
                self.left = 0;
                Some(Err(reason))
            }
        }
    }
}

impl Visible {
    pub fn record(&self) -> Option<Record<'_>> {
        Records::new(&self.encoded, 1).next()?.ok()
    }

    pub fn key(&self) -> Option<&[u8]> {
        self.record()?.key
    }

    pub fn value(&self) -> Option<&[u8]> {
        self.record()?.value
    }

    pub fn is_filler(&self) -> bool {
        self.record().is_some_and(|record| is_filler(&record))
    }

    /// Returns true if both have the same key, value and headers.
    pub fn has_contents_of(&self, other: &Self) -> bool {
        let Some((one, other)) = self.record().zip(other.record()) else { return false };
        (one.key, one.value) == (other.key, other.value) && one.headers.eq(other.headers)
    }
}

/// Reads the batches in a range of offsets, which must be below the last stable offset.
pub struct Scan<'a> {
    cluster: &'a Cluster,
    partition: &'a Partition,
    /// The offsets that remain to be fetched.
    range: Range<i64>,
    fetched: VecDeque<Batch>,
    bytes_max: usize,
}

impl<'a> Scan<'a> {
    pub fn new(cluster: &'a Cluster, partition: &'a Partition, range: Range<i64>) -> Self {
        Self { cluster, partition, range, fetched: VecDeque::new(), bytes_max: FIRST_BYTES }
    }

    /// Takes the first batches from a response that begins at or below the range.
    pub(crate) fn begin_with(&mut self, fetched: &crate::fetch::Fetched) {
        self.fetched = batches(&fetched.batches, &fetched.aborted);
        self.fetched.retain(|batch| batch.end() > self.range.start);
        self.range.start = self.range.start.max(fetched.next.offset);
        self.bytes_max = RESPONSE_BYTES;
    }

    /// Returns the next batch. The first may begin below the range, and the last may end above it.
    pub async fn next(&mut self) -> Result<Option<Batch>, Stop> {
        if self.fetched.is_empty() && !self.range.is_empty() {
            self.fetch().await?;
        }
        Ok(self.fetched.pop_front().filter(|batch| batch.header.base_offset < self.range.end))
    }

    async fn fetch(&mut self) -> Result<(), Stop> {
        let how = FetchOnce { wait: Duration::ZERO, bytes_max: self.bytes_max, read_committed: true };
        let place = FetchPosition { offset: self.range.start, last_epoch: -1 };
        let mut epoch =
            self.cluster.partition(self.partition, false).await.map_err(Stop::Failed)?.leader_epoch;
        let fetched = loop {
            match self.cluster.fetch_patiently(self.partition, place, epoch, how).await {
                Err(Stop::NewEpoch { epoch: new }) => epoch = new,
                fetched => break fetched?,
            }
        };
        if fetched.batches.is_empty() && fetched.leader.last_stable_offset.max(place.offset) < self.range.end
        {
            // The range must not seem shorter than it is, as it does at a new leader.
            let leader = fetched.leader;
            if leader.last_stable_offset >= 0 || leader.high_watermark < self.range.end {
                return Err(Stop::OutOfRange);
            }
        }
        self.fetched = batches(&fetched.batches, &fetched.aborted);
        self.range.start = if self.fetched.is_empty() { self.range.end } else { fetched.next.offset };
        self.bytes_max = self.bytes_max.saturating_mul(8).min(RESPONSE_BYTES);
        Ok(())
    }
}

/// Describes the reason why a scan has ended early.
pub fn failure(partition: &Partition, stop: Stop) -> ClusterError {
    let last = match stop {
        Stop::Failed(error) => return error,
        stop => format!("{partition} has changed while it was read: {stop:?}"),
    };
    ClusterError::Unavailable { what: format!("Fetch of {partition}"), attempts: 1, last }
}
