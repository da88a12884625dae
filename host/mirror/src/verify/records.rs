//! Decompresses the records of batches and compares them.

use std::iter::Peekable;

use bytes::Bytes;
use verbatim_batch::{HEADER_LEN, Header, Record, Records, TimestampType};
use verbatim_compression::InflateError;

/// The reason why a batch's records cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unreadable {
    /// They exceed the size limit.
    #[error("{0}")]
    TooLarge(String),
    /// They are malformed.
    #[error("{0}")]
    Malformed(String),
}

/// A whole, unchanged batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Batch {
    pub(super) bytes: Bytes,
    pub(super) header: Header,
}

impl Batch {
    /// Returns the last offset, or the base offset if the header's delta is invalid.
    pub(super) fn last(&self) -> i64 {
        self.header.last_offset().unwrap_or(self.header.base_offset)
    }

    /// Returns the uncompressed records.
    pub(super) fn inflated(&self, inflate_bytes_max: usize) -> Result<Inflated, Unreadable> {
        let payload = self.bytes.slice(HEADER_LEN.min(self.bytes.len())..);
        let base = self.header.base_offset;
        let said =
            |error: &dyn std::error::Error| format!("the records of batch {base} cannot be read: {error}");
        let plain = verbatim_compression::inflate(self.header.attributes, payload, inflate_bytes_max);
        let plain = plain.map_err(|error| match error {
            InflateError::TooLarge { .. } => Unreadable::TooLarge(said(&error)),
            _ => Unreadable::Malformed(said(&error)),
        })?;
        if let Some(error) = Records::new(&plain, self.header.record_count).find_map(Result::err) {
            return Err(Unreadable::Malformed(said(&error)));
        }
        Ok(Inflated { plain, header: Some(self.header) })
    }
}

/// Validated records.
#[derive(Debug)]
pub(super) struct Inflated {
    plain: Bytes,
    /// `None` if there are no records.
    header: Option<Header>,
}

/// A record with its offset, and the timestamp that consumers see.
#[derive(Debug, Clone)]
pub(super) struct Placed<'a> {
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) record: Record<'a>,
}

impl Inflated {
    pub(super) fn none() -> Self {
        Self { plain: Bytes::new(), header: None }
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Placed<'_>> {
        let header = self.header.as_ref();
        let records = Records::new(&self.plain, header.map_or(0, |header| header.record_count));
        records.filter_map(move |record| Some(Placed::new(header?, record.ok()?)))
    }

    /// Removes the records below an offset, and returns them.
    pub(super) fn split_below(&mut self, end: i64) -> Self {
        let Some(header) = self.header.as_mut().filter(|header| header.base_offset < end) else {
            return Self::none();
        };
        if header.next_offset().is_none_or(|next| next <= end) {
            return std::mem::replace(self, Self::none());
        }
        let mut records = Records::new(&self.plain, header.record_count);
        let mut record_count = 0;
        let mut length = 0;
        while records
            .next()
            .and_then(Result::ok)
            .is_some_and(|record| Placed::new(header, record).offset < end)
        {
            record_count += 1;
            length = self.plain.len().saturating_sub(records.rest().len());
        }
        header.record_count = header.record_count.saturating_sub(record_count);
        Self { plain: self.plain.split_to(length), header: Some(Header { record_count, ..*header }) }
    }
}

impl<'a> Placed<'a> {
    fn new(header: &Header, record: Record<'a>) -> Self {
        Self {
            offset: header.base_offset.saturating_add(i64::from(record.offset_delta)),
            timestamp: match header.attributes.timestamp_type() {
                TimestampType::CreateTime => header.base_timestamp.saturating_add(record.timestamp_delta),
                TimestampType::LogAppendTime => header.max_timestamp,
            },
            record,
        }
    }
}

/// The records of two batches at the same offset.
#[derive(Debug)]
pub(super) enum Pair<'a> {
    Both(Placed<'a>, Placed<'a>),
    Left(Placed<'a>),
    Right(Placed<'a>),
}

impl Pair<'_> {
    pub(super) fn offset(&self) -> i64 {
        let (Self::Both(placed, _) | Self::Left(placed) | Self::Right(placed)) = self;
        placed.offset
    }
}

/// Iterates over the records of two batches in the order of their offsets.
pub(super) fn pairs<'a>(left: &'a Inflated, right: &'a Inflated) -> impl Iterator<Item = Pair<'a>> {
    let mut left = left.records().peekable();
    let mut right = right.records().peekable();
    std::iter::from_fn(move || next_pair(&mut left, &mut right))
}

fn next_pair<'a>(
    left: &mut Peekable<impl Iterator<Item = Placed<'a>>>,
    right: &mut Peekable<impl Iterator<Item = Placed<'a>>>,
) -> Option<Pair<'a>> {
    let at_left = left.peek().map(|placed| placed.offset);
    let at_right = right.peek().map(|placed| placed.offset);
    match (at_left, at_right) {
        (Some(l), Some(r)) if l == r => left.next().zip(right.next()).map(|(l, r)| Pair::Both(l, r)),
        (Some(l), r) if r.is_none_or(|r| l < r) => left.next().map(Pair::Left),
        _ => right.next().map(Pair::Right),
    }
}

/// Returns the fields in which two records at the same offset differ.
pub(super) fn differing(source: &Placed<'_>, target: &Placed<'_>) -> Vec<&'static str> {
    let s = &source.record;
    let t = &target.record;
    let fields = [
        ("attributes", s.attributes != t.attributes),
        ("timestamp", source.timestamp != target.timestamp),
        ("key", s.key != t.key),
        ("value", s.value != t.value),
        ("headers", !s.headers.eq(t.headers)),
    ];
    fields.into_iter().filter(|(_, differs)| *differs).map(|(name, _)| name).collect()
}
