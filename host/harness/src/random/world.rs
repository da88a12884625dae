//! Generates topics, logs and requests.

use bytes::Bytes;
use verbatim_batch::{Attributes, BatchBuilder, Codec, HEADER_LEN, Header, NewRecord, OVERHEAD_LEN, reseal};
use verbatim_engine::contract::{EpochEntry, Framing, Policy, Replica, Request};
use verbatim_engine::{Memory, Stored};

use super::choices::Choices;

const NOW_MS: i64 = 1_700_000_000_000;

/// A request with the tag's entries and the concatenated batches.
pub type Sent = (Request, Vec<EpochEntry>, Bytes);

/// Generates a topic of either mode with a possible log.
#[must_use]
pub fn log(choices: &mut Choices<'_>) -> Memory {
    let mut log = Memory::new(policy(choices));
    log.inflate = crate::inflate;
    log.compress = crate::compress;
    for _ in 0..choices.below(5) {
        append(choices, &mut log);
    }
    if log.policy.exact {
        log.end = log.end.saturating_add(choices.one(&[0, 0, 2]));
        if choices.rarely(4) {
            let last = log.epochs.last().map_or(0, |entry| entry.epoch);
            log.epochs.assign(last.saturating_add(1), log.end);
        }
        let last = log.epochs.last().map_or(-1, |entry| entry.epoch);
        log.shown_epoch = last.saturating_add(choices.one(&[0, 0, 1]));
    }
    if choices.rarely(4) {
        log.start = choices.one(&[log.end, log.end / 2]);
        log.stored.advance_start(log.start);
        log.epochs.advance_start(log.start);
    }
    if choices.rarely(8) {
        // Truncated to the start, and therefore empty.
        log.end = log.start;
        log.epochs.truncate(log.end);
        log.stored = Stored::default();
    }
    log.high_watermark = log.end;
    log.replicas =
        (1..=3).map(|id| Replica { id, in_sync: !choices.rarely(8), online: !choices.rarely(8) }).collect();
    log
}

/// Generates an almost valid request for this log, or repeats an earlier one, possibly out of order.
#[must_use]
pub fn request(choices: &mut Choices<'_>, log: &Memory, sent: &[Sent]) -> Sent {
    let rewinds = sent.iter().rfind(|sent| sent.0.truncate_to.is_some());
    let again = sent.len().saturating_sub(usize::from(choices.below(3)).saturating_add(1));
    let again = rewinds.filter(|_| choices.rarely(2)).or(sent.get(again));
    match again.filter(|_| choices.rarely(3)) {
        Some(sent) if choices.rarely(2) => with_one_more(choices, sent),
        Some(sent) => sent.clone(),
        None => new_request(choices, log),
    }
}

/// Returns the request of which a crash has left all batches but the last one.
fn with_one_more(choices: &mut Choices<'_>, (request, entries, records): &Sent) -> Sent {
    let last = verbatim_batch::frames(records).last().and_then(|frame| Header::read(frame.bytes()));
    let mut records = records.to_vec();
    if let Some((last, next)) = last.and_then(|last| Some((last, last.next_offset()?))) {
        records.extend(batch(choices, next.max(0), last.leader_epoch));
    }
    (*request, entries.clone(), Bytes::from(records))
}

fn new_request(choices: &mut Choices<'_>, log: &Memory) -> Sent {
    let exact = log.policy.exact;
    let position = log.position();
    let truncate_to = (exact && choices.rarely(4)).then(|| boundary(choices, log));
    let from = truncate_to.unwrap_or(position.end);
    let (records, end) = if exact { exact_records(choices, log, from) } else { (normal_records(choices), 0) };
    let last = position.last_entry.map_or(-1, |entry| entry.epoch);
    let before = truncate_to.map_or(position.epoch_before_end, |to| log.epochs.before(to));
    let usual_acks = if exact { -1 } else { choices.one(&[-1, 1, 0]) };
    let further = end.saturating_add(3);
    let usual_source_epoch = last.saturating_add(1).max(position.shown_epoch);
    let source_start = choices.mostly(
        0,
        3,
        &[
            position.start,
            position.end / 2,
            from.saturating_add(1),
            from,
            end.saturating_sub(1),
            end,
            further,
        ],
    );
    let request = Request {
        now_ms: NOW_MS,
        acks: choices.mostly(usual_acks, 32, &[1, 5]),
        api_version: choices.mostly(13, 8, &[9, 7, 3]),
        transactional: choices.rarely(8),
        framing: Framing::Complete,
        has_tag: exact != choices.rarely(48),
        source_topic_matches: !choices.rarely(48),
        expected_end: choices.mostly(position.end, 4, &[0, position.end.saturating_add(1), end]),
        epoch_before: choices.mostly(before, 6, &[-1, -1, last, before.saturating_add(1)]),
        source_start: source_start.max(0),
        source_end: choices.mostly(1000, 24, &[2, -1]),
        source_epoch: choices.mostly(
            usual_source_epoch,
            6,
            &[last, position.shown_epoch, usual_source_epoch.saturating_add(1), 0, -1, i32::MAX],
        ),
        end_to: choices.rarely(4).then(|| choices.mostly(end, 2, &[further, further, position.end, 0])),
        truncate_to,
    };
    let entries = match choices.below(6) {
        0..3 => Vec::new(),
        3 => clamped(log, &records, request.source_start, from),
        _ => entries(choices, log, (from, end)),
    };
    (request, entries, Bytes::from(records))
}

/// Returns the history of a source whose first epoch begins at its log start.
fn clamped(log: &Memory, records: &[u8], source_start: i64, from: i64) -> Vec<EpochEntry> {
    let mut history = log.epochs.clone();
    history.truncate(from);
    for frame in verbatim_batch::frames(records) {
        if let Some(header) = Header::read(frame.bytes()) {
            history.assign(header.leader_epoch, header.base_offset);
        }
    }
    history.advance_start(source_start);
    history.entries().to_vec()
}

fn policy(choices: &mut Choices<'_>) -> Policy {
    let exact = !choices.rarely(3);
    Policy {
        exact,
        rewind_truncate: !choices.rarely(4),
        validate_records: !exact || choices.rarely(3),
        may_rewrite: choices.rarely(4),
        compacted: choices.rarely(4),
        log_append_time: choices.rarely(3),
        max_message_bytes: choices.mostly(1000, 16, &[90]),
        segment_bytes: choices.mostly(1000, 16, &[85]),
        before_max_ms: choices.one(&[i64::MAX, i64::MAX, 10, 0]),
        after_max_ms: choices.one(&[3_600_000, 3_600_000, i64::MAX, 0]),
        min_insync: choices.one(&[1, 2, 3]),
        topic_id: (1, 2),
        partition: 0,
        config_generation: 0,
    }
}

/// Stores another valid batch.
fn append(choices: &mut Choices<'_>, log: &mut Memory) {
    let last = log.epochs.last().map_or(0, |entry| entry.epoch);
    let (gap, rise) =
        if log.policy.exact { (choices.one(&[0, 0, 1, 4]), choices.one(&[0, 0, 1])) } else { (0, 0) };
    let base = log.end.saturating_add(gap);
    let epoch = last.saturating_add(rise);
    let bytes = batch(choices, base, epoch);
    let Some(header) = Header::read(&bytes) else { return };
    log.epochs.assign(epoch, base);
    log.end = header.next_offset().unwrap_or(base);
    log.stored.push(header, Bytes::from(bytes));
}

/// Returns batches for an exact topic, and the offset after them.
fn exact_records(choices: &mut Choices<'_>, log: &Memory, from: i64) -> (Vec<u8>, i64) {
    let mut records = Vec::new();
    let mut base = from;
    // A sequence of stored batches, one of which may be damaged.
    if choices.rarely(3) {
        let stored = log.stored.batches();
        let first = usize::from(choices.below(4));
        let many = usize::from(choices.below(4));
        for (header, bytes) in stored.iter().skip(first).take(many) {
            records.extend(damaged(choices, bytes.to_vec(), 24));
            base = header.next_offset().unwrap_or(base);
        }
    }
    let last = log.epochs.last().map_or(0, |entry| entry.epoch);
    let mut epoch = last;
    if from == log.start && choices.rarely(3) {
        // An empty log may restart below its end (R25).
        base = base.saturating_sub(choices.one(&[1, 2]));
    }
    for _ in 0..choices.below(4) {
        epoch = epoch.saturating_add(choices.mostly(0, 4, &[1, 1, -1]));
        let at = base.saturating_add(choices.mostly(0, 4, &[2, 2, 2, -1]));
        let one = batch(choices, at.max(0), epoch);
        base = Header::read(&one).and_then(|header| header.next_offset()).unwrap_or(base);
        records.extend(damaged(choices, one, 24));
    }
    tail(choices, &mut records);
    (records, base)
}

/// Returns a valid or almost valid batch for a normal topic.
fn normal_records(choices: &mut Choices<'_>) -> Vec<u8> {
    let mut records = Vec::new();
    for _ in 0..choices.mostly(1, 12, &[0, 2]) {
        let base = choices.mostly(0, 24, &[5]);
        let one = batch(choices, base, -1);
        records.extend(damaged(choices, one, 4));
    }
    tail(choices, &mut records);
    records
}

fn tail(choices: &mut Choices<'_>, records: &mut Vec<u8>) {
    match choices.below(64) {
        63 => records.extend([0; 20]),
        62 => records.extend([0; 30]),
        _ => {}
    }
}

fn batch(choices: &mut Choices<'_>, base: i64, epoch: i32) -> Vec<u8> {
    let key = choices.one(&[&[0, 0, 0, 1][..], &[0, 0, 0, 0], &[0, 0, 0, 9], &[1, 2]]);
    let mut builder = BatchBuilder::new(base).leader_epoch(epoch);
    let count = choices.one(&[1, 1, 1, 2, 2, 3, 3, 0]);
    for index in 0..count {
        let timestamp = NOW_MS.saturating_add(choices.one(&[0, 0, -1, -11, 1]));
        let mut record = NewRecord::new(index, timestamp).value(b"v");
        if !choices.rarely(8) {
            record = record.key(key);
        }
        builder = builder.record(record);
    }
    if choices.rarely(3) {
        builder = builder.producer(
            choices.one(&[7, 8]),
            choices.one(&[0, 0, 1, -1]),
            choices.one(&[0, 1, 2, i32::MAX, -1]),
        );
    }
    if choices.rarely(12) {
        builder = builder.transactional();
    }
    if choices.rarely(16) {
        builder = builder.control();
    }
    if choices.rarely(16) {
        builder = builder.log_append_time(choices.one(&[NOW_MS, -1]));
    }
    if choices.rarely(16) {
        builder = builder.last_offset_delta(4);
    }
    let codec = if count > 0 {
        choices.one(&[Codec::None, Codec::None, Codec::Lz4, Codec::Zstd])
    } else {
        Codec::None
    };
    // A few small records always fit into a batch. Otherwise the batch is empty.
    let plain = builder.plain_records().unwrap_or_default();
    let payload = verbatim_compression::deflate(codec, &plain).unwrap_or_default();
    builder.build_compressed(codec, &payload).unwrap_or_default()
}

/// Damages the batch once in `times`.
fn damaged(choices: &mut Choices<'_>, mut bytes: Vec<u8>, times: u16) -> Vec<u8> {
    if !choices.rarely(times) {
        return bytes;
    }
    let Some(before) = Header::read(&bytes) else { return bytes };
    let mut header = before;
    match choices.below(12) {
        0 => header.crc ^= 1,
        1 => header.magic = choices.one(&[0, 1, 3, -1]),
        2 => header.attributes = Attributes::from_bits(before.attributes.bits() ^ (1 << choices.below(15))),
        3 => {
            header.last_offset_delta =
                choices.one(&[-1, i32::MIN, i32::MAX, before.last_offset_delta.saturating_add(1)])
        }
        4 => header.record_count = choices.one(&[0, -1, before.record_count.saturating_add(1), i32::MAX]),
        5 => {
            header.base_offset = choices.one(&[-1, i64::MAX, i64::MIN, before.base_offset.saturating_add(1)])
        }
        6 => header.leader_epoch = choices.one(&[-1, i32::MAX, i32::MAX - 1]),
        7 => header.base_timestamp = choices.one(&[i64::MAX, i64::MIN, -1]),
        8 => header.max_timestamp = -1,
        9 => header.base_sequence = choices.one(&[-1, i32::MAX, 3]),
        10 => {
            bytes.truncate(choices.one(&[40, 60]));
            header.batch_length = i32::try_from(bytes.len().saturating_sub(OVERHEAD_LEN)).unwrap_or(0);
        }
        _ => {
            if let Some(byte) = bytes.get_mut(HEADER_LEN.saturating_add(usize::from(choices.below(8)))) {
                *byte ^= 1;
            }
        }
    }
    for (byte, new) in bytes.iter_mut().zip(header.to_bytes()) {
        *byte = new;
    }
    if header.crc == before.crc && !choices.rarely(4) && reseal(&mut bytes).is_err() {
        // The batch has been made too short for a checksum.
    }
    bytes
}

/// Returns an offset at or near a possible truncation point of the log.
fn boundary(choices: &mut Choices<'_>, log: &Memory) -> i64 {
    let starts: Vec<_> = log.stored.batches().iter().map(|(header, _)| header.base_offset).collect();
    let offset = if starts.is_empty() { log.end } else { choices.one(&starts) };
    choices.one(&[offset, offset, offset, log.end, log.start, offset.saturating_add(1)])
}

/// Returns leader-epoch entries, some of which are in the log's history and some of which belong to the
/// batches.
fn entries(choices: &mut Choices<'_>, log: &Memory, (from, end): (i64, i64)) -> Vec<EpochEntry> {
    let known = log.epochs.entries();
    let mut entries = known.iter().skip(usize::from(choices.below(4))).copied().collect::<Vec<_>>();
    entries.retain(|entry| entry.start < from);
    let mut epoch = log.epochs.last().map_or(0, |entry| entry.epoch);
    for _ in 0..choices.below(3) {
        epoch = epoch.saturating_add(choices.one(&[1, 1, 0, -1]));
        entries.push(EpochEntry {
            epoch,
            start: choices.one(&[
                from,
                end,
                from.saturating_add(1),
                end.saturating_add(1),
                from.saturating_sub(1),
            ]),
        });
    }
    entries
}
