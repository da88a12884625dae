//! A minimal broker: the engine, the module `exact-mirroring`, and a log of its own in memory.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::Write;

use bytes::Bytes;
use verbatim_batch::{Attributes, BatchBuilder, Codec, Header, NewRecord, first_difference};
use verbatim_compression::{DEFAULT_LIMIT_BYTES, InflateError, Inflater, deflate};
use verbatim_engine::contract::{
    Comparison, CutPreview, EpochHistory, Framing, Policy, Position, ProducerState, Replica, Request,
    SourcePosition, Unreadable,
};
use verbatim_engine::{
    Call, Cause, Denied, Engine, Incoming, Inflated, Judge, Judged, Limits, Module, Partition, Plan,
    RecordReader, Slot, denied_code, plain_records,
};

/// One partition of an exact topic.
#[derive(Default)]
struct Log {
    batches: Vec<(Header, Vec<u8>)>,
    start: i64,
    end: i64,
    epochs: EpochHistory,
    /// The leader epoch that consumers see.
    shown_epoch: Option<i32>,
    /// What the writer has declared about the log that it copies.
    source: Option<SourcePosition>,
    /// The topic configs that belong to modules.
    configs: BTreeMap<String, String>,
    /// How far the module has read the records of the current request.
    reader: RecordReader,
}

impl Log {
    fn position(&self) -> Position {
        Position {
            start: self.start,
            end: self.end,
            high_watermark: self.end,
            stable_offset: self.end,
            last_entry: self.epochs.last(),
            epoch_before_end: self.epochs.before(self.end),
            shown_epoch: self.shown_epoch.unwrap_or(-1),
        }
    }

    fn apply(&mut self, plan: &Plan) {
        if let Some(to) = plan.cut() {
            self.batches.retain(|(header, _)| header.base_offset < to);
            self.epochs.truncate(to);
        }
        for entry in plan.entries() {
            self.epochs.assign(entry.epoch, entry.start);
        }
        for batch in plan.appends() {
            self.batches.push((batch.header, [batch.head.as_slice(), &batch.payload].concat()));
        }
        self.end = plan.end();
        self.shown_epoch = Some(plan.shown_epoch());
        let begins_below_start = plan.appends().iter().any(|batch| batch.header.base_offset < plan.start());
        if plan.start() > self.start || begins_below_start {
            self.start = plan.start();
            self.batches.retain(|(header, _)| last_offset(header) >= plan.start());
            self.epochs.advance_start(self.start);
        }
        self.source = plan.source(self.source).or(self.source);
    }
}

fn last_offset(header: &Header) -> i64 {
    header.base_offset.saturating_add(i64::from(header.last_offset_delta))
}

impl Partition for Log {
    fn compare(&mut self, batch: &Incoming, base_offset: i64) -> Comparison {
        let last = last_offset(&Header { base_offset, ..batch.facts.header });
        let overlaps = |header: &Header| header.base_offset <= last && last_offset(header) >= base_offset;
        match self.batches.iter().find(|(header, _)| last >= self.start && overlaps(header)) {
            None => Comparison::Absent,
            Some((_, stored)) if batch.bytes == *stored => Comparison::Same,
            Some((header, stored)) if header.base_offset == base_offset => {
                Comparison::Differs(first_difference(stored, &batch.bytes))
            }
            Some((header, _)) => Comparison::Overlaps(header.base_offset.max(base_offset)),
        }
    }

    fn cut(&mut self, to: i64) -> CutPreview {
        let headers = self.batches.iter().map(|(header, _)| header);
        let splits_batch = headers.clone().any(|header| header.base_offset < to && last_offset(header) >= to);
        let of_batches = headers.filter(|header| header.base_offset >= to).map(|header| header.leader_epoch);
        let entries = self.epochs.entries();
        let of_entries = entries.iter().filter(|entry| entry.start >= to).map(|entry| entry.epoch);
        CutPreview {
            at_boundary: (self.start..=self.end).contains(&to) && !splits_batch,
            last_entry: entries.iter().rfind(|entry| entry.start < to).copied(),
            highest_epoch_cut: of_batches.chain(of_entries).max(),
        }
    }

    fn producer(&mut self, _producer_id: i64) -> Option<ProducerState> {
        None
    }

    fn replicas(&mut self) -> Vec<Replica> {
        vec![Replica { id: 1, in_sync: true, online: true }]
    }

    fn config(&mut self, key: &str) -> Option<String> {
        self.configs.get(key).cloned()
    }

    fn trace(&mut self, line: &str) {
        eprintln!("module: {line}");
    }

    fn records(&mut self, index: u32, batch: &Incoming, max: u32) -> Result<Vec<u8>, Unreadable> {
        self.reader.next(index, batch, max, inflate)
    }

    fn inflated(&mut self, _index: u32, batch: &Incoming) -> Result<Bytes, Unreadable> {
        plain_records(batch, inflate)
    }

    fn compress(&mut self, codec: Codec, plain: &[u8]) -> Result<Vec<u8>, String> {
        deflate(codec, plain).map_err(|error| error.to_string())
    }

    fn start_over(&mut self) {
        self.reader.clear();
    }
}

fn inflate(codec: Codec, payload: &[u8]) -> Result<Inflated, Unreadable> {
    let unreadable = |error: InflateError| match error {
        InflateError::Corrupt { .. } => Unreadable::Corrupt,
        InflateError::TooLarge { .. } => Unreadable::TooLarge,
        InflateError::UnknownCodec { .. } => Unreadable::UnknownCodec,
    };
    let (attributes, payload) = (Attributes::default().with_codec(codec), Bytes::copy_from_slice(payload));
    let mut inflater = Inflater::new(attributes, payload, DEFAULT_LIMIT_BYTES).map_err(unreadable)?;
    let records = inflater.rest().map_err(unreadable)?;
    Ok(Inflated { records, has_hidden_bytes: inflater.has_hidden_bytes() })
}

const TOPIC: Policy = Policy {
    exact: true,
    rewind_truncate: false,
    validate_records: true,
    may_rewrite: false,
    compacted: false,
    log_append_time: false,
    max_message_bytes: 1 << 20,
    segment_bytes: 1 << 30,
    before_max_ms: i64::MAX,
    after_max_ms: i64::MAX,
    min_insync: 1,
    topic_id: (0, 1),
    partition: 0,
    config_generation: 0,
};

/// Handles one partition's part of a Produce request. `records` are its batches, as they were received.
fn produce(
    log: &mut Log,
    judge: &mut dyn Judge<Log>,
    request: Request,
    records: &Bytes,
) -> Result<Plan, Denied> {
    let epoch_entries = Vec::new();
    let producer = |_id: i64| None;
    let call = Call::new(TOPIC, log.position(), request, epoch_entries, records, producer);
    let Judged { partition, verdict, .. } = judge.judge(call, std::mem::take(log));
    *log = partition;
    log.reader.clear();
    let plan = verdict?;
    log.apply(&plan);
    Ok(plan)
}

fn main() -> Result<(), Box<dyn Error>> {
    run(&mut std::io::stdout())
}

pub(crate) fn run(out: &mut dyn Write) -> Result<(), Box<dyn Error>> {
    let engine = Engine::new(Limits::default())?;
    let slot = Slot::new("admission", Module::load(&engine, verbatim_artifact::exact_mirroring()?)?);
    let mut judge = slot.follower::<Log>();
    let mut log = Log::default();
    for (offset, epoch) in [(100, 5), (100, 5), (5000, 7), (5001, 6)] {
        writeln!(out, "{}", send(&mut log, &mut judge, offset, epoch)?)?;
    }

    let generation = slot.switch(Module::load(&engine, verbatim_artifact::redact()?)?, Cause::Swap);
    writeln!(out, "{}", send(&mut log, &mut judge, 5001, 7)?)?;
    writeln!(out, "requests that the second module has judged: {}", generation.counts().calls)?;
    Ok(())
}

/// Acts as a client that writes one record, and describes the response.
fn send(
    log: &mut Log,
    judge: &mut dyn Judge<Log>,
    offset: i64,
    epoch: i32,
) -> Result<String, Box<dyn Error>> {
    let now_ms = 1_700_000_000_000;
    let record = NewRecord::new(0, now_ms).value(b"hello");
    let batch = BatchBuilder::new(offset).leader_epoch(epoch).record(record).build()?;
    let request = Request {
        now_ms,
        acks: -1,
        api_version: 9,
        transactional: false,
        framing: Framing::Complete,
        // A broker takes the remaining fields from the request's exact-produce tag, never from its own log.
        has_tag: true,
        source_topic_matches: true,
        expected_end: log.end,
        epoch_before: log.epochs.before(log.end),
        source_start: 0,
        source_end: offset.saturating_add(1),
        source_epoch: epoch,
        end_to: None,
        truncate_to: None,
    };
    let response = match produce(log, judge, request, &Bytes::from(batch)) {
        Ok(plan) if plan.appends().is_empty() => "stored before".to_owned(),
        Ok(_) => "appended".to_owned(),
        Err(denied) => format!("error {}", denied_code(&denied).number),
    };
    Ok(format!("offset {offset}, epoch {epoch}: {response}, the log ends at {}", log.end))
}
