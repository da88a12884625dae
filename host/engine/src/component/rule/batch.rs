//! Shows the records of a batch to a rule, and builds the batch that results from its verdicts.

use bytes::Bytes;
use verbatim_batch::{BatchBuilder, Codec, Header, NewRecord, Record, Records, TimestampType};
use verbatim_contract::{Reason, Refusal, Unreadable};

use super::super::bindings::rule::exports::verbatim::produce::record_path::{
    HeaderParam, RecordParam, RecordResult, Verdict,
};
use super::super::store::bounded;
use super::live::Live;
use crate::guarded::STORAGE_ERROR;
use crate::hidden::{POLICY_VIOLATION, may_not_compress};
use crate::registry::Awaited;
use crate::review::{MAX_REFUSED_RECORDS, RefusedRecord, by_offset, unchanged};
use crate::rewrite::{MAX_REWRITTEN_LEN, NotRewritten, Rewritten, sealed, too_large};
use crate::watch::{Data, Findings, Outcome};
use crate::{Call, Denied, Failure, Incoming, MAX_PIECE_LEN, Partition, Placed};

/// Kafka's error code for a record that a broker does not accept.
const INVALID_RECORD: u16 = 87;

/// The review of one request by one rule.
pub(super) struct Review<'a> {
    live: &'a mut Live,
    call: &'a Call,
    partition: &'a mut dyn Partition,
    refused: &'a mut Vec<RefusedRecord>,
    /// The rule's name in its description, and its keys.
    described: &'a str,
    keys: &'a [(String, String)],
    /// The text of the refusal without data.
    pub(super) shown_refusal: Option<String>,
    /// The bytes that further rewritten batches may have (I7).
    room: usize,
    /// The offset delta of the record on which the rule has trapped.
    pub(super) trapped_on: Option<i32>,
    pub(super) awaited: Option<Awaited>,
    pub(super) watched: Option<Watched<'a>>,
}

/// A rule whose verdicts are only counted.
pub(super) struct Watched<'a> {
    pub(super) findings: &'a mut Findings,
    /// True once an answer was missing. The rule may refuse further records for that without asking again.
    pub(super) lacks_schema: bool,
    /// True if the caller judges the request again once a missing answer is there.
    pub(super) may_wait: bool,
}

/// The effect of a verdict.
enum Effect {
    Keeps,
    /// Replaces the record by these bytes, which are empty if it is dropped.
    Replaces(Vec<u8>),
    Refuses(u16, String),
}

impl<'a> Review<'a> {
    pub(super) fn new(
        live: &'a mut Live,
        call: &'a Call,
        partition: &'a mut dyn Partition,
        refused: &'a mut Vec<RefusedRecord>,
        (described, keys): (&'a str, &'a [(String, String)]),
    ) -> Self {
        let received = usize::try_from(call.len_bytes()).unwrap_or(usize::MAX);
        let room = received.saturating_mul(2).saturating_add(MAX_REWRITTEN_LEN);
        Self {
            live,
            call,
            partition,
            refused,
            described,
            keys,
            shown_refusal: None,
            room,
            trapped_on: None,
            awaited: None,
            watched: None,
        }
    }

    /// Returns the batch to store.
    pub(super) fn batch(&mut self, index: u32, batch: &Incoming) -> Result<Placed, Denied> {
        let header = batch.facts.header;
        let unchanged = unchanged(index, batch);
        if header.attributes.is_control() {
            return Ok(unchanged);
        }
        let is_compressed = header.attributes.codec() != Ok(Codec::None);
        let plain = if is_compressed {
            self.live.pause(|| read(index, batch, self.partition))?
        } else {
            unchanged.payload.clone()
        };
        if self.watched.is_some() {
            return self.watch(index, &header, &plain).map(|()| unchanged);
        }
        let changed = self.records(index, &header, &plain)?;
        if changed.is_none() && !(is_compressed && self.partition.has_hidden_bytes(index, batch)) {
            return Ok(unchanged);
        }
        if !self.call.policy.may_rewrite {
            return Err(Denied::Refused(may_not_compress(index)));
        }
        let records = changed.as_deref().unwrap_or(&plain);
        let rewritten = self.live.pause(|| Rewritten::of(index, batch, &plain, records, self.partition))?;
        let len = rewritten.payload().len();
        self.room = self.room.checked_sub(len).ok_or_else(|| too_large(index, Some(len)))?;
        let header = sealed(rewritten.header(), rewritten.payload());
        Ok(Placed { header, head: header.to_bytes(), payload: rewritten.payload().clone(), ..unchanged })
    }

    /// Counts the verdicts on all records of a batch.
    fn watch(&mut self, index: u32, header: &Header, plain: &[u8]) -> Result<(), Denied> {
        for (record, (_, bytes)) in Records::new(plain, header.record_count).zip(by_offset(plain)) {
            let record = record.map_err(|error| malformed(index, &error))?;
            let verdict = self.ask(&record, timestamp(header, &record), bytes)?;
            let awaited = self.live.take_awaited();
            let blocking = self.live.take_blocking();
            let effect = blocking.map_or_else(
                || self.effect(verdict, &record, bytes),
                |text| Effect::Refuses(STORAGE_ERROR, text),
            );
            let Some(watched) = &mut self.watched else { break };
            let is_open = awaited.is_some() || watched.lacks_schema && matches!(effect, Effect::Refuses(..));
            if let Some(awaited) = awaited.filter(|_| !watched.lacks_schema) {
                watched.lacks_schema = true;
                if watched.may_wait {
                    return Err(self.wait_for(awaited));
                }
                awaited.prefetch();
            }
            let (outcome, reason) = match effect {
                _ if is_open => (Outcome::Skip, "a schema had not been fetched yet".to_owned()),
                Effect::Keeps => (Outcome::Accept, String::new()),
                Effect::Replaces(new) => {
                    (if new.is_empty() { Outcome::Drop } else { Outcome::Change }, String::new())
                }
                Effect::Refuses(_, message) => (
                    Outcome::Refuse,
                    Data::of(bytes).reason(self.described, &message, |word| self.is_declared(word)),
                ),
            };
            if let Some(watched) = &mut self.watched {
                watched.findings.count(outcome, reason, 1);
            }
        }
        Ok(())
    }

    fn is_declared(&self, word: &str) -> bool {
        self.keys.iter().any(|(_, value)| value.contains(word)) || self.live.has_in_schemas(word)
    }

    fn wait_for(&mut self, awaited: Awaited) -> Denied {
        let text = format!("{} has not been fetched yet", awaited.question);
        self.awaited = Some(awaited);
        Denied::Refused(Refusal::new(Reason::Other(STORAGE_ERROR), text))
    }

    /// Judges the records of a batch. Returns those to store, unless they are the same.
    fn records(&mut self, index: u32, header: &Header, plain: &[u8]) -> Result<Option<Vec<u8>>, Denied> {
        let mut records = Records::new(plain, header.record_count);
        let mut changed = None;
        let mut code = None;
        while self.refused.len() < MAX_REFUSED_RECORDS {
            let before = records.rest();
            let Some(record) = records.next() else { break };
            let record = record.map_err(|error| malformed(index, &error))?;
            let bytes = before.get(..before.len().saturating_sub(records.rest().len())).unwrap_or_default();
            let verdict = self.ask(&record, timestamp(header, &record), bytes);
            if let Some(awaited) = self.live.take_awaited().filter(|_| verdict.is_ok()) {
                // The batch is lost anyway if an earlier record is invalid.
                if code.is_some() {
                    break;
                }
                return Err(self.wait_for(awaited));
            }
            if let Some(text) = self.live.take_blocking().filter(|_| verdict.is_ok()) {
                if code.is_some() {
                    break;
                }
                return Err(Denied::Refused(Refusal::new(Reason::Other(STORAGE_ERROR), text)));
            }
            if matches!(verdict, Err(Failure::Trap { .. })) {
                self.trapped_on = Some(record.offset_delta);
            }
            match self.effect(verdict?, &record, bytes) {
                Effect::Keeps => {
                    changed.iter_mut().for_each(|changed: &mut Vec<u8>| changed.extend_from_slice(bytes))
                }
                Effect::Replaces(new) => {
                    let kept =
                        || plain.get(..plain.len().saturating_sub(before.len())).unwrap_or_default().to_vec();
                    let changed = changed.get_or_insert_with(kept);
                    changed.reserve(new.len() + records.rest().len());
                    changed.extend(new);
                    if changed.len() > MAX_REWRITTEN_LEN {
                        return Err(too_large(index, None).into());
                    }
                }
                Effect::Refuses(refused_as, message) => {
                    if code.is_none() {
                        let shown = Data::of(bytes)
                            .hidden_in(self.described, &message, |word| self.is_declared(word));
                        self.shown_refusal = Some(self.placed(header, record.offset_delta, &shown));
                    }
                    code.get_or_insert(refused_as);
                    self.refused.push(RefusedRecord { offset_delta: record.offset_delta, message });
                }
            }
        }
        match code {
            Some(code) => Err(Denied::Refused(self.refusal(code, header).of_batch(index))),
            None => Ok(changed),
        }
    }

    fn ask(&mut self, record: &Record<'_>, timestamp: i64, bytes: &[u8]) -> Result<Verdict, Failure> {
        let headers = Vec::from_iter(record.headers.map(|one| (String::from_utf8_lossy(one.key), one.value)));
        let headers = Vec::from_iter(headers.iter().map(|(key, value)| HeaderParam { key, value: *value }));
        let shown = RecordParam { key: record.key, value: record.value, headers: &headers };
        match self.live.judge(shown, timestamp, bytes.len()) {
            // The author of a rule sees all of a panic in tests.
            Err(Failure::Trap { text }) if self.partition.has_real_records() => {
                Err(self.live.hide_in_panic(&text, &Data::of(bytes)))
            }
            verdict => verdict,
        }
    }

    fn effect(&self, verdict: Verdict, record: &Record<'_>, bytes: &[u8]) -> Effect {
        let refuses = |text: &str| Effect::Refuses(INVALID_RECORD, text.to_owned());
        let new = match verdict {
            Verdict::Accept => return Effect::Keeps,
            Verdict::Refuse(message) if message.trim().is_empty() => {
                return refuses("the rule gives no reason");
            }
            Verdict::Refuse(message) => return refuses(&bounded(message)),
            Verdict::Change(new)
                if new.key.is_none() && record.key.is_some() && self.call.policy.compacted =>
            {
                return refuses("the rule removes the key, which a compacted topic needs");
            }
            Verdict::Change(new) => match encoded(record, &new) {
                Some(new) if new == bytes => return Effect::Keeps,
                Some(new) => new,
                None => return refuses("the changed record is too large"),
            },
            Verdict::Drop => Vec::new(),
        };
        if self.call.policy.may_rewrite {
            return Effect::Replaces(new);
        }
        let text = "the rule changes or drops this record, which requires a topic created with produce.at.offset.rewrite=allow";
        Effect::Refuses(POLICY_VIOLATION, text.to_owned())
    }

    /// Describes the refused records by the first one.
    fn refusal(&self, code: u16, header: &Header) -> Refusal {
        let first = self.refused.first().map(|first| self.placed(header, first.offset_delta, &first.message));
        Refusal::new(Reason::Other(code), first.unwrap_or_default())
    }

    fn placed(&self, header: &Header, offset_delta: i32, message: &str) -> String {
        let offset = header.base_offset.saturating_add(offset_delta.into());
        bounded(match self.call.policy.exact {
            true => format!("the record at offset {offset}: {message}"),
            false => format!("record {offset_delta} of the batch: {message}"),
        })
    }
}

impl From<NotRewritten> for Denied {
    fn from(why: NotRewritten) -> Self {
        match why {
            NotRewritten::Broken(broken) => Self::Failed(Failure::Invariant(broken)),
            NotRewritten::Refused(refusal) => Self::Refused(refusal),
        }
    }
}

/// Reads all records of a batch in pieces, which lets the partition find hidden bytes and a shadow run repeat the call.
fn read(index: u32, batch: &Incoming, partition: &mut dyn Partition) -> Result<Bytes, Denied> {
    let mut plain = Vec::new();
    loop {
        match partition.records(index, batch, MAX_PIECE_LEN) {
            Ok(piece) if piece.is_empty() => return Ok(plain.into()),
            Ok(piece) if plain.is_empty() => plain = piece,
            Ok(piece) => plain.extend(piece),
            Err(Unreadable::TooLarge) => {
                let text = format!("batch {index}: its records decompress to more than the host's limit");
                return Err(Denied::Refused(Refusal::new(Reason::BatchTooLarge, text).of_batch(index)));
            }
            Err(Unreadable::Corrupt | Unreadable::UnknownCodec) => {
                return Err(malformed(index, &"they cannot be decompressed"));
            }
        }
    }
}

/// Refuses records that the rule cannot judge. An exact topic would store them unseen otherwise.
fn malformed(index: u32, cause: &dyn std::fmt::Display) -> Denied {
    let text = format!("batch {index}: a rule cannot judge its records: {cause}");
    Denied::Refused(Refusal::new(Reason::MalformedRecords, text).of_batch(index))
}

/// Returns the timestamp that consumers will see.
fn timestamp(header: &Header, record: &Record<'_>) -> i64 {
    match header.attributes.timestamp_type() {
        TimestampType::LogAppendTime => header.max_timestamp,
        TimestampType::CreateTime => header.base_timestamp.saturating_add(record.timestamp_delta),
    }
}

/// Encodes a changed record with the offset, timestamp and attributes of the original one.
fn encoded(original: &Record<'_>, new: &RecordResult) -> Option<Vec<u8>> {
    let record = NewRecord {
        key: new.key.as_deref(),
        value: new.value.as_deref(),
        headers: new.headers.iter().map(|header| (header.key.as_bytes(), header.value.as_deref())).collect(),
        ..NewRecord::new(original.offset_delta, original.timestamp_delta)
    };
    let mut bytes = BatchBuilder::new(0).base_timestamp(0).record(record).plain_records().ok()?;
    // The attributes follow the length, whose last byte is the first one below 128.
    *bytes.iter_mut().skip_while(|byte| **byte >= 0x80).nth(1)? = original.attributes.cast_unsigned();
    Some(bytes)
}
