//! A source with a random log, and the writes that copy it.

use std::ops::RangeInclusive;

use bytes::Bytes;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_client::exact_producer::{SourcePosition, Write};
use verbatim_fakes::Random;
use verbatim_protocol::tag::EpochEntry;

use crate::model::Log;

/// Creates a batch with this number of records. `salt` makes its bytes unique.
pub(crate) fn batch(base: i64, epoch: i32, records: i32, salt: &str) -> Bytes {
    let mut builder = BatchBuilder::new(base).leader_epoch(epoch);
    for delta in 0..records {
        builder = builder.record(NewRecord::new(delta, 1_000).value(salt.as_bytes()));
    }
    builder.build().unwrap().into()
}

/// Returns the position of a source whose end is also the copy's end.
pub(crate) fn at(end: i64, epoch: i32) -> SourcePosition {
    SourcePosition { start: 0, end, epoch }
}

/// Creates a write with only these batches.
pub(crate) fn write(from: i64, batches: &[Bytes], source: SourcePosition) -> Write {
    Write { from, batches: batches.concat().into(), entries: Vec::new(), end_to: None, source }
}

/// The expected final state of the copy, and the calls that lead to it.
pub(crate) struct History {
    pub(crate) log: Log,
    pub(crate) calls: Vec<Call>,
}

#[derive(Debug, Clone)]
pub(crate) enum Call {
    Write(Write),
    Source(SourcePosition),
}

impl History {
    pub(crate) fn random(random: &mut Random, calls: usize) -> Self {
        let mut history = Self { log: Log::default(), calls: Vec::new() };
        for _ in 0..calls {
            let call = match random.index(10) {
                0 => Call::Source(at(history.log.end, history.epoch().max(0))),
                1 => history.without_data(random),
                _ => history.with_data(random),
            };
            history.calls.push(call);
        }
        history
    }

    fn epoch(&self) -> i32 {
        self.log.entries.last().map_or(-1, |entry| entry.epoch)
    }

    /// Moves the end, begins an epoch at the end, or does both.
    fn without_data(&mut self, random: &mut Random) -> Call {
        let from = self.log.end;
        self.log.end += i64::try_from(random.index(3)).unwrap();
        let entries = self.declare(random, from..=self.log.end, 2);
        Call::Write(Write {
            from,
            batches: Bytes::new(),
            entries,
            end_to: Some(self.log.end),
            source: at(self.log.end, self.epoch().max(0)),
        })
    }

    fn with_data(&mut self, random: &mut Random) -> Call {
        let from = self.log.end;
        let mut entries = Vec::new();
        let mut batches = Vec::new();
        for _ in 0..=random.index(6) {
            let gap = if random.one_in(5) { i64::try_from(random.index(9)).unwrap() } else { 0 };
            let base = self.log.end + gap;
            entries.extend(self.declare(random, self.log.end..=base, 6));
            if self.epoch() < 0 || random.one_in(9) {
                let epoch = self.epoch() + 1;
                self.log.begin(EpochEntry { epoch, start: base });
            }
            let records = 1 + i32::try_from(random.index(3)).unwrap();
            let batch = batch(base, self.epoch(), records, &"x".repeat(random.index(40)));
            self.log.end = base + i64::from(records);
            self.log.batches.push(batch.clone());
            batches.push(batch);
        }
        let mut end_to = None;
        if random.one_in(8) {
            let batches_end = self.log.end;
            self.log.end += 1 + i64::try_from(random.index(3)).unwrap();
            end_to = Some(self.log.end);
            entries.extend(self.declare(random, batches_end..=self.log.end, 3));
        }
        let source = at(self.log.end, self.epoch());
        Call::Write(Write { from, batches: batches.concat().into(), entries, end_to, source })
    }

    /// Declares an epoch without data now and then, within or at the end of a gap, but not at the start of
    /// another epoch.
    fn declare(&mut self, random: &mut Random, gap: RangeInclusive<i64>, one_in: u64) -> Vec<EpochEntry> {
        let begun = self.log.entries.last().map_or(0, |entry| entry.start + 1);
        let from = begun.max(*gap.start());
        let to = *gap.end();
        if !random.one_in(one_in) || from > to {
            return Vec::new();
        }
        let start = from + i64::try_from(random.index(usize::try_from(to - from + 1).unwrap())).unwrap();
        let entry = EpochEntry { epoch: self.epoch() + 1 + i32::from(random.one_in(2)), start };
        self.log.begin(entry);
        vec![entry]
    }
}
