//! The staged results of a module. None of them takes effect before all are verified.

use std::collections::BTreeSet;

use verbatim_batch::Codec;
use verbatim_contract::{
    Callbacks, Comparison, CutPreview, MAX_TEXT_LEN, Placement, ProducerState, Refusal, Replica, Unreadable,
};

use crate::rewrite::{MAX_REWRITTEN_LEN, NotRewritten, Rewritten};
use crate::settlement::Settlement;
use crate::{Broken, Call, Denied, Failure, Incoming, Invariant, Judged, Partition, verify};

/// The maximum length of a trace line in bytes. Longer lines are truncated at a character boundary.
pub const MAX_TRACE_LEN: usize = 512;
/// The maximum number of trace lines that a judge forwards at once. It regains ten lines a second, measured
/// by the calls' own clock.
pub const MAX_TRACE_LINES: u32 = 100;
/// The maximum length of a piece of records in bytes.
pub const MAX_PIECE_LEN: u32 = 1 << 20;
/// The maximum length of a configuration key in bytes.
pub const MAX_KEY_LEN: usize = 255;

const TRACE_LINES_PER_SECOND: i64 = 10;
const SCHEMA_LEN_MIN: usize = 32 << 10;

/// The number of bytes that a module has requested during a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HandedOver {
    pub(crate) records: u64,
    /// Each setting counts once, so that a module cannot extend its deadline by reading it again.
    pub(crate) settings: u64,
}

impl HandedOver {
    pub(crate) fn add_records(&mut self, bytes: usize) {
        self.records = self.records.saturating_add(u64::try_from(bytes).unwrap_or(u64::MAX));
    }

    /// Adds the time for compiling a schema, which a call gets for each of them however short it is.
    pub(crate) fn add_schema(&mut self, bytes: usize) {
        self.add_settings(if bytes == 0 { 0 } else { bytes.max(SCHEMA_LEN_MIN) });
    }

    pub(crate) fn add_settings(&mut self, bytes: usize) {
        self.settings = self.settings.saturating_add(u64::try_from(bytes).unwrap_or(u64::MAX));
    }
}

/// The state of a call while it is judged: the call, the partition, and the staged results.
pub(crate) struct Stage {
    pub(crate) call: Call,
    pub(crate) partition: Box<dyn Partition>,
    settled: Vec<Option<Settlement>>,
    broken: Option<Broken>,
    /// The refusal of a batch that is too large for the module's request.
    too_large: Option<Refusal>,
    /// The total size of rewritten records in their stored form.
    rewritten: usize,
    /// Batches whose records are being decompressed.
    decompressing: BTreeSet<u32>,
    /// Batches that the module has read completely.
    read: BTreeSet<u32>,
    /// The topic's settings that the module has read.
    settings: BTreeSet<String>,
    handed_over: HandedOver,
    trace: TraceBudget,
}

impl Stage {
    pub(crate) fn new(call: Call, partition: Box<dyn Partition>, trace: TraceBudget) -> Self {
        let settled = vec![None; call.batches.len()];
        let trace = trace.refilled(call.request.now_ms);
        Self {
            call,
            partition,
            settled,
            broken: None,
            too_large: None,
            rewritten: 0,
            decompressing: BTreeSet::new(),
            read: BTreeSet::new(),
            settings: BTreeSet::new(),
            handed_over: HandedOver::default(),
            trace,
        }
    }

    /// Returns the current call.
    pub(crate) fn call(&self) -> &Call {
        &self.call
    }

    pub(crate) fn handed_over(&self) -> HandedOver {
        self.handed_over
    }

    /// Returns true if this is the first request for the records of batch `index`, which must then be
    /// decompressed.
    pub(crate) fn starts_decompressing(&mut self, index: u32) -> bool {
        let codec = self.incoming(index).map(|batch| batch.facts.header.attributes.codec());
        codec.is_some_and(|codec| codec != Ok(Codec::None)) && self.decompressing.insert(index)
    }

    /// Returns batch `index` if comparing it requires a digest that has not been computed yet.
    pub(crate) fn to_be_digested(&self, index: u32) -> Option<&Incoming> {
        let keeps = self.call.policy.exact && self.call.policy.may_rewrite;
        self.incoming(index).filter(|batch| keeps && !batch.is_digested())
    }

    pub(crate) fn trace_budget(&self) -> TraceBudget {
        self.trace
    }

    /// Ends the call. After a refusal or failure, the staged results are discarded; otherwise they are
    /// verified.
    pub(crate) fn finish(
        mut self,
        answer: Result<Result<(), Refusal>, Failure>,
    ) -> Judged<Box<dyn Partition>> {
        let verdict = match answer {
            Err(failure) => Err(Denied::Failed(failure)),
            Ok(Err(refusal)) => Err(Denied::Refused(bounded(refusal))),
            Ok(Ok(())) => match (self.broken.take(), self.too_large.take()) {
                (Some(broken), _) => Err(Denied::Failed(Failure::Invariant(broken))),
                (None, Some(refusal)) => Err(Denied::Refused(refusal)),
                (None, None) => self.drop_hidden_bytes().map_err(Denied::Refused).and_then(|()| {
                    verify::plan(&self.call, &self.settled, &mut *self.partition)
                        .map_err(|broken| Denied::Failed(Failure::Invariant(broken)))
                }),
            },
        };
        Judged { call: self.call, partition: self.partition, verdict }
    }

    fn settle(&mut self, index: u32, settlement: Settlement) {
        let place = usize::try_from(index).ok().and_then(|index| self.settled.get_mut(index));
        match place {
            Some(place @ None) => *place = Some(settlement),
            Some(Some(_)) => {
                self.break_with(Invariant::Settled, || format!("batch {index} is settled twice"))
            }
            None => self.out_of_range(index),
        }
    }

    /// Returns how batch `index` was settled.
    pub(crate) fn settlement(&self, index: u32) -> Option<&Settlement> {
        usize::try_from(index).ok().and_then(|index| self.settled.get(index))?.as_ref()
    }

    /// Replaces the settlement of batch `index`.
    pub(crate) fn replace(&mut self, index: u32, settlement: Settlement) {
        let place = usize::try_from(index).ok().and_then(|index| self.settled.get_mut(index));
        if let Some(place) = place {
            *place = Some(settlement);
        }
    }

    /// Returns the batches whose content the module has judged, as far as the host can tell: it has read them
    /// completely, and the topic allows rewriting or has settings for the module.
    pub(crate) fn read_for_content(&mut self) -> BTreeSet<u32> {
        let judges_content = self.call.policy.may_rewrite || !self.settings.is_empty();
        if judges_content { std::mem::take(&mut self.read) } else { BTreeSet::new() }
    }

    /// Checks I7: the rewritten records of all batches must not be much larger than the received ones.
    pub(crate) fn count_rewritten(&mut self, rewritten: &Rewritten) -> Result<(), Broken> {
        self.rewritten = self.rewritten.saturating_add(rewritten.payload().len());
        let received = usize::try_from(self.call.len_bytes()).unwrap_or(usize::MAX);
        let most = received.saturating_mul(2).saturating_add(MAX_REWRITTEN_LEN);
        let len = self.rewritten;
        if len <= most {
            return Ok(());
        }
        let text = format!(
            "the rewritten records of a request with {received} bytes may have at most {most} bytes, length=`{len}`"
        );
        Err(Broken::new(Invariant::Limits, text))
    }

    fn out_of_range(&mut self, index: u32) {
        let count = self.settled.len();
        self.break_with(Invariant::Settled, || format!("there are {count} batches, index=`{index}`"));
    }

    fn break_with(&mut self, which: Invariant, text: impl FnOnce() -> String) {
        // The first violation is the cause; later ones may be consequences.
        self.broken.get_or_insert_with(|| Broken::new(which, text()));
    }

    pub(crate) fn incoming(&self, index: u32) -> Option<&Incoming> {
        usize::try_from(index).ok().and_then(|index| self.call.batches.get(index))
    }
}

impl Callbacks for Stage {
    fn append(&mut self, index: u32, placement: Placement) {
        self.settle(index, Settlement::Append(placement));
    }

    fn duplicate(&mut self, index: u32, base_offset: i64) {
        self.settle(index, Settlement::Duplicate(base_offset));
    }

    fn rewrite(&mut self, index: u32, placement: Placement, records: Vec<u8>) {
        // Each batch is decompressed and compressed at most once, however often a module asks for it.
        let is_settled = usize::try_from(index)
            .ok()
            .and_then(|index| self.settled.get(index))
            .is_some_and(Option::is_some);
        let Some(batch) = self.incoming(index).filter(|_| !is_settled).cloned() else {
            return self.settle(index, Settlement::Append(placement));
        };
        if !self.call.policy.may_rewrite {
            let text = || format!("the topic does not allow rewriting, batch {index}");
            return self.break_with(Invariant::Bytes, text);
        }
        if self.broken.is_some() || self.too_large.is_some() {
            return;
        }
        let rewritten = Rewritten::new(index, &batch, &records, &mut *self.partition);
        let counted = rewritten.and_then(|rewritten| {
            self.count_rewritten(&rewritten)?;
            Ok(rewritten)
        });
        match counted {
            Ok(rewritten) => self.settle(index, Settlement::Rewrite(placement, Box::new(rewritten))),
            Err(NotRewritten::Broken(broken)) => self.broken = Some(broken),
            Err(NotRewritten::Refused(refusal)) => self.too_large = Some(refusal),
        }
    }

    fn compare(&mut self, index: u32, base_offset: i64) -> Comparison {
        let batch = usize::try_from(index).ok().and_then(|index| self.call.batches.get(index));
        match batch {
            Some(batch) => self.partition.compare(batch, base_offset),
            None => {
                self.out_of_range(index);
                Comparison::Absent
            }
        }
    }

    fn cut(&mut self, to: i64) -> CutPreview {
        self.partition.cut(to)
    }

    fn producer(&mut self, producer_id: i64) -> Option<ProducerState> {
        self.partition.producer(producer_id)
    }

    fn replicas(&mut self) -> Vec<Replica> {
        self.partition.replicas()
    }

    fn records(&mut self, index: u32, max: u32) -> Result<Vec<u8>, Unreadable> {
        let Some(batch) = self.incoming(index).cloned() else {
            self.out_of_range(index);
            return Err(Unreadable::Corrupt);
        };
        let piece = self.partition.records(index, &batch, max.min(MAX_PIECE_LEN))?;
        self.handed_over.add_records(piece.len());
        if piece.is_empty() && max > 0 {
            self.read.insert(index);
        }
        Ok(piece)
    }

    fn config(&mut self, key: &str) -> Option<String> {
        let value = if key.len() > MAX_KEY_LEN { None } else { self.partition.config(key) };
        if let Some(value) = &value
            && self.settings.insert(key.to_owned())
        {
            self.handed_over.add_settings(value.len());
        }
        value
    }

    fn trace(&mut self, line: &str) {
        if self.trace.take() {
            self.partition.trace(cut_text(line, MAX_TRACE_LEN));
        }
    }
}

/// The number of trace lines that a judge may still forward. It uses the clock of the calls.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TraceBudget {
    lines: u32,
    refilled_ms: i64,
}

impl Default for TraceBudget {
    fn default() -> Self {
        Self { lines: MAX_TRACE_LINES, refilled_ms: i64::MIN }
    }
}

impl TraceBudget {
    pub(crate) fn refilled(self, now_ms: i64) -> Self {
        let elapsed_ms = now_ms.saturating_sub(self.refilled_ms).max(0);
        let gained = elapsed_ms.saturating_mul(TRACE_LINES_PER_SECOND) / 1000;
        if gained == 0 {
            return self;
        }
        let lines = self.lines.saturating_add(u32::try_from(gained).unwrap_or(u32::MAX)).min(MAX_TRACE_LINES);
        Self { lines, refilled_ms: now_ms }
    }

    pub(crate) fn take(&mut self) -> bool {
        let left = self.lines.checked_sub(1);
        self.lines = left.unwrap_or(0);
        left.is_some()
    }
}

fn bounded(mut refusal: Refusal) -> Refusal {
    let len = cut_text(&refusal.text, MAX_TEXT_LEN).len();
    refusal.text.truncate(len);
    refusal.text.shrink_to_fit();
    refusal
}

/// Truncates `text` to at most `max` bytes at a character boundary.
pub(crate) fn cut_text(text: &str, max: usize) -> &str {
    text.get(..text.floor_char_boundary(max)).unwrap_or_default()
}
