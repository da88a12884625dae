//! The log of a partition, with its leader epochs, producers and transactions.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use verbatim_batch::{BatchBuilder, ControlType, HEADER_LEN, Header, NewRecord, Records, place};
use verbatim_compression::{DEFAULT_LIMIT_BYTES, inflate};
use verbatim_protocol::ErrorCode;

use super::require;
use crate::system::{Ms, START, now};

/// The number of batches of a producer whose repetition a broker recognizes.
const REMEMBERED: usize = 5;

#[derive(Default)]
pub(crate) struct Log {
    pub(crate) leader: i32,
    pub(crate) start: i64,
    /// The start after a crash, while a deletion by Verbatim is only in memory.
    pub(crate) stored_start: Option<i64>,
    /// Its base offset and the timestamp of its first batch.
    pub(super) active_segment: Option<(i64, i64)>,
    pub(crate) end: i64,
    /// Includes those below the start, for the oracles.
    pub(crate) batches: Vec<Batch>,
    /// The records that compaction has removed, for the oracles.
    pub(crate) cleaned: Vec<Record>,
    /// The first offset of each open transaction, by producer id.
    pub(crate) open: BTreeMap<i64, i64>,
    pub(super) aborted: Vec<Aborted>,
    pub(super) producers: BTreeMap<i64, Producer>,
    /// The end offset of each earlier leader epoch.
    epoch_ends: Vec<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Author {
    Application,
    Verbatim,
}

pub(crate) struct Batch {
    pub(crate) header: Header,
    pub(crate) author: Author,
    pub(crate) written: Ms,
    /// Empty for a marker.
    pub(crate) records: Vec<Record>,
    pub(super) bytes: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Record {
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) key: Option<String>,
    pub(crate) value: Option<String>,
}

#[derive(Clone, Copy)]
pub(crate) struct Marker {
    pub(crate) producer: i64,
    pub(crate) epoch: i16,
    pub(crate) coordinator_epoch: i32,
    pub(crate) commits: bool,
}

pub(super) struct Aborted {
    pub(super) producer: i64,
    pub(super) offsets: Range<i64>,
}

#[derive(Default)]
pub(super) struct Producer {
    pub(super) epoch: i16,
    pub(super) coordinator_epoch: Option<i32>,
    pub(super) timestamp: i64,
    /// The newest first.
    pub(super) batches: VecDeque<Header>,
}

impl Log {
    pub(super) fn new(leader: i32) -> Self {
        Self { leader, ..Self::default() }
    }

    pub(super) fn epoch(&self) -> i32 {
        self.epoch_at(self.end)
    }

    pub(super) fn epoch_at(&self, offset: i64) -> i32 {
        self.epoch_ends.partition_point(|end| *end <= offset).try_into().unwrap()
    }

    pub(super) fn end_of_epoch(&self, epoch: i32) -> Option<i64> {
        let end = self.epoch_ends.iter().chain([&self.end]).nth(epoch.try_into().ok()?)?;
        Some(self.start.max(*end))
    }

    pub(crate) fn elect(&mut self, leader: i32) {
        self.leader = leader;
        self.epoch_ends.push(self.end);
    }

    /// Checks that this broker is the leader, in this epoch unless that is -1.
    pub(super) fn led(&mut self, node: i32, epoch: i32) -> Result<&mut Self, ErrorCode> {
        require(epoch < 0 || epoch >= self.epoch(), ErrorCode::FencedLeaderEpoch)?;
        require(epoch <= self.epoch(), ErrorCode::UnknownLeaderEpoch)?;
        require(node == self.leader, ErrorCode::NotLeaderOrFollower)?;
        Ok(self)
    }

    pub(crate) fn stable(&self) -> i64 {
        self.open.values().copied().min().unwrap_or(self.end)
    }

    /// Appends a batch unless it is a repetition, and returns its base offset.
    pub(crate) fn append(&mut self, bytes: Vec<u8>, author: Author) -> Result<i64, ErrorCode> {
        let header =
            Header { base_offset: self.end, ..Header::read(&bytes).ok_or(ErrorCode::InvalidRecord)? };
        let is_whole =
            header.total_len() == Some(bytes.len()) && header.record_count == header.last_offset_delta + 1;
        require(is_whole && !header.attributes.is_control(), ErrorCode::InvalidRecord)?;
        if header.has_producer() {
            if let Some(earlier) = self.check_sequence(&header)? {
                return Ok(earlier);
            }
            let producer = self.producers.entry(header.producer_id).or_default();
            producer.enter(header.producer_epoch, header.max_timestamp);
            producer.batches.push_front(header);
            producer.batches.truncate(REMEMBERED);
        }
        if header.attributes.is_transactional() {
            self.open.entry(header.producer_id).or_insert(self.end);
        }
        Ok(self.push(bytes, author))
    }

    /// Returns the offset of a repeated batch. An unknown producer may begin with any sequence number.
    fn check_sequence(&self, header: &Header) -> Result<Option<i64>, ErrorCode> {
        let Some(producer) = self.producers.get(&header.producer_id) else { return Ok(None) };
        require(header.producer_epoch >= producer.epoch, ErrorCode::InvalidProducerEpoch)?;
        let known = || producer.batches.iter().filter(|one| one.producer_epoch == header.producer_epoch);
        let repeated = known().find(|one| {
            one.base_sequence == header.base_sequence && one.last_sequence() == header.last_sequence()
        });
        let next = known().next().map_or(0, |last| last.last_sequence() + 1);
        require(repeated.is_some() || header.base_sequence == next, ErrorCode::OutOfOrderSequenceNumber)?;
        Ok(repeated.map(|one| one.base_offset))
    }

    pub(crate) fn mark(&mut self, marker: Marker, author: Author) -> Result<i64, ErrorCode> {
        let Marker { producer, epoch, coordinator_epoch, commits } = marker;
        let known = self.producers.entry(producer).or_default();
        require(epoch >= known.epoch, ErrorCode::InvalidProducerEpoch)?;
        require(Some(coordinator_epoch) >= known.coordinator_epoch, ErrorCode::TransactionCoordinatorFenced)?;
        known.enter(epoch, START + now());
        known.coordinator_epoch = Some(coordinator_epoch);
        if let Some(first) = self.open.remove(&producer).filter(|_| !commits) {
            self.aborted.push(Aborted { producer, offsets: first..self.end + 1 });
        }
        let key = verbatim_batch::marker_key(if commits { ControlType::Commit } else { ControlType::Abort });
        let value = verbatim_batch::marker_value(coordinator_epoch);
        let batch = BatchBuilder::new(0).producer(producer, epoch, -1).transactional().control();
        Ok(self.push(
            batch.record(NewRecord::new(0, START + now()).key(&key).value(&value)).build().unwrap(),
            author,
        ))
    }

    fn push(&mut self, mut bytes: Vec<u8>, author: Author) -> i64 {
        place(&mut bytes, self.end, self.epoch()).unwrap();
        let header = Header::read(&bytes).unwrap();
        self.batches.push(Batch { header, author, written: now(), records: records(&bytes), bytes });
        std::mem::replace(&mut self.end, header.next_offset().unwrap())
    }

    /// Forgets the producers whose last batch has a timestamp before this one.
    pub(crate) fn expire_producers(&mut self, before: i64) {
        self.producers.retain(|id, producer| producer.timestamp >= before || self.open.contains_key(id));
    }

    /// Keeps only the last record of each key below an offset, and all tombstones among these.
    pub(crate) fn compact(&mut self, below: i64) {
        let all = self.records().filter(|record| record.offset < below);
        let last: BTreeMap<_, _> = all.map(|record| (record.key.clone(), record.offset)).collect();
        self.batches.retain_mut(|Batch { header, records, bytes, .. }| {
            let before = records.len();
            let is_replaced =
                |record: &mut Record| last.get(&record.key).is_some_and(|last| *last > record.offset);
            self.cleaned.extend(records.extract_if(.., is_replaced));
            if records.len() == before {
                return true;
            }
            let mut batch = BatchBuilder::new(header.base_offset).leader_epoch(header.leader_epoch).producer(
                header.producer_id,
                header.producer_epoch,
                header.base_sequence,
            );
            for record in &*records {
                batch = batch.record(NewRecord {
                    key: record.key.as_deref().map(str::as_bytes),
                    value: record.value.as_deref().map(str::as_bytes),
                    ..NewRecord::new(
                        (record.offset - header.base_offset).try_into().unwrap(),
                        record.timestamp,
                    )
                });
            }
            *bytes = batch.last_offset_delta(header.last_offset_delta).build().unwrap();
            !records.is_empty()
        });
    }

    /// Returns the batches that are not aborted.
    pub(crate) fn valid(&self) -> impl Iterator<Item = &Batch> {
        self.batches.iter().filter(|Batch { header, .. }| {
            !self
                .aborted
                .iter()
                .any(|one| one.producer == header.producer_id && one.offsets.contains(&header.base_offset))
        })
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = &Record> {
        self.valid().flat_map(|batch| &batch.records)
    }
}

impl Record {
    /// Applications write no tombstones.
    pub(crate) const fn is_filler(&self) -> bool {
        self.value.is_none()
    }
}

impl Producer {
    fn enter(&mut self, epoch: i16, timestamp: i64) {
        self.batches.retain(|batch| batch.producer_epoch == epoch);
        self.epoch = epoch;
        self.timestamp = timestamp;
    }
}

pub(crate) fn records(batch: &[u8]) -> Vec<Record> {
    let Some(header) = Header::read(batch).filter(|header| !header.attributes.is_control()) else {
        return Vec::new();
    };
    let plain = inflate(header.attributes, batch[HEADER_LEN..].to_vec().into(), DEFAULT_LIMIT_BYTES).unwrap();
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    let records = Records::new(&plain, header.record_count).map(Result::unwrap).map(|record| Record {
        offset: header.base_offset + i64::from(record.offset_delta),
        timestamp: header.base_timestamp + record.timestamp_delta,
        key: record.key.map(text),
        value: record.value.map(text),
    });
    records.collect()
}
