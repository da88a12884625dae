//! Logs and leader epochs, small enough to be compared by the million.

use std::fmt;

use crate::rules::EpochEnd;

/// The largest number of offsets.
pub const OFFSETS: usize = 4;

/// Offsets and epochs of the model.
pub type Number = u8;

/// A batch of the source, as seen from one of its records. Its leader epoch and its offset at the source identify it: a source
/// never writes another batch with the same ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Batch(u8);

/// Marks the first record of a batch of two.
const FIRST: u8 = 4;
/// Marks the second one.
const SECOND: u8 = 8;

impl Batch {
    /// The batch of one record that the source wrote under `epoch` at `offset`.
    pub fn new(epoch: Number, offset: Number) -> Self {
        Self(epoch << 4 | offset)
    }

    /// The first record of a batch of two.
    pub fn long(epoch: Number, offset: Number) -> Self {
        Self(Self::new(epoch, offset).0 | FIRST)
    }

    /// The leader epoch.
    pub fn epoch(self) -> Number {
        self.0 >> 4
    }

    /// The offset of the record at the source.
    pub fn offset(self) -> Number {
        self.0 & 3
    }

    /// The number of records before this one.
    pub fn before(self) -> Number {
        Number::from(self.0 & SECOND != 0)
    }

    /// The number of all records.
    pub fn records(self) -> Number {
        1 + Number::from(self.0 & (FIRST | SECOND) != 0)
    }

    /// The batch as seen from its first record.
    #[must_use]
    pub fn first(self) -> Self {
        if self.before() == 0 { self } else { Self::long(self.epoch(), self.offset() - 1) }
    }
}

/// A partition's log.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Log {
    /// The batch at each offset; `None` is `Batch(0)`, since epochs begin at 1.
    batches: [Batch; OFFSETS],
    /// The first offset.
    pub start: Number,
    /// The offset behind the last one, whether there is a batch or not.
    pub end: Number,
}

impl Log {
    /// The batch at an offset.
    pub fn batch(&self, offset: Number) -> Option<Batch> {
        let batch = self.batches.get(usize::from(offset)).copied().filter(|batch| batch.0 != 0);
        batch.filter(|_| offset >= self.start && offset < self.end)
    }

    /// The first batch at or above an offset, with where it lies.
    pub fn next_batch(&self, offset: Number) -> Option<(Number, Batch)> {
        (offset..self.end).find_map(|at| Some((at, self.batch(at)?)))
    }

    /// The last batch below an offset.
    pub fn batch_before(&self, offset: Number) -> Option<Batch> {
        (self.start..offset.min(self.end)).rev().find_map(|at| self.batch(at))
    }

    /// The offset behind the last batch.
    pub fn batches_end(&self) -> Number {
        (self.start..self.end).rev().find(|at| self.batch(*at).is_some()).map_or(self.start, |last| last + 1)
    }

    /// The batch that a fetch from this offset begins with, also just below a start that lies inside it.
    pub fn whole_batch(&self, offset: Number) -> Option<Batch> {
        self.batch(offset).or(self.batch(offset + 1).filter(|next| next.before() > 0).map(Batch::first))
    }

    /// The first offset of the batch that contains this one.
    pub fn base(&self, offset: Number) -> Number {
        offset - self.batch(offset).map_or(0, Batch::before)
    }

    /// Appends the whole batch that has a record at this offset, or an offset without a batch.
    pub fn append(&mut self, offset: Number, batch: Option<Batch>) {
        self.batches[usize::from(offset)] = batch.unwrap_or_default();
        self.end = offset + 1;
        match batch {
            Some(batch) if batch.before() > 0 && offset > self.start => {
                self.batches[usize::from(offset - 1)] = batch.first();
            }
            Some(batch) if batch.0 & FIRST != 0 => {
                self.batches[usize::from(self.end)] = Batch(Batch::new(batch.epoch(), self.end).0 | SECOND);
                self.end += 1;
            }
            _ => {}
        }
    }

    /// Removes everything from `end` on, and the whole batch that contains it.
    pub fn truncate(&mut self, end: Number) {
        let base = self.base(end);
        self.end = self.end.min(end);
        self.start = self.start.min(self.end);
        self.batches[usize::from(base.min(self.end))..].fill(Batch::default());
    }

    /// Removes everything below `start`.
    pub fn advance_start(&mut self, start: Number) {
        self.start = self.start.max(start);
        self.end = self.end.max(start);
        self.batches[..usize::from(self.start)].fill(Batch::default());
    }

    /// The end of the part that two logs have in common, as far as neither has deleted it. Like a comparison of leader epochs,
    /// this finds no difference below a batch that both have.
    pub fn common_end(&self, other: &Self) -> Number {
        let start = self.start.max(other.start);
        let end = self.end.min(other.end);
        let is_same = |at: &Number| self.batch(*at) == other.batch(*at);
        let shared = (start..end).rev().find(|at| self.batch(*at).is_some() && is_same(at));
        (shared.unwrap_or(start)..end).find(|at| !is_same(at)).unwrap_or(end)
    }

    /// The epochs that have batches, and where their first ones lie.
    pub fn epochs(&self) -> Epochs {
        let mut epochs = Epochs::default();
        for offset in self.start..self.end {
            if let Some(batch) = self.batch(offset) {
                epochs.assign(batch.epoch(), offset);
            }
        }
        epochs
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}[", self.start)?;
        for offset in self.start..self.end {
            let separator = match self.base(offset) < offset {
                true => "+",
                false if offset == self.start => "",
                false => " ",
            };
            match self.batch(offset) {
                Some(batch) if batch.offset() == offset => write!(out, "{separator}{}", batch.epoch())?,
                Some(batch) => write!(out, "{separator}{}@{}", batch.epoch(), batch.offset())?,
                None => write!(out, "{separator}-")?,
            }
        }
        write!(out, "]{}", self.end)
    }
}

/// The leader epochs of a log: Kafka's `LeaderEpochFileCache`.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Epochs {
    /// Epoch and first offset, packed; unused places are 0.
    entries: [u8; OFFSETS + 1],
}

impl Epochs {
    /// All entries as (epoch, first offset), oldest first.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = (Number, Number)> + '_ {
        self.entries.iter().filter(|entry| **entry != 0).map(|entry| (entry >> 3, entry & 7))
    }

    fn retain(&mut self, keep: impl Fn(Number, Number) -> bool) {
        let mut kept = [0; OFFSETS + 1];
        let entries = self.entries().filter(|(epoch, start)| keep(*epoch, *start));
        for (place, (epoch, start)) in kept.iter_mut().zip(entries) {
            *place = epoch << 3 | start;
        }
        self.entries = kept;
    }

    /// The latest epoch.
    pub fn latest(&self) -> Option<Number> {
        self.entries().next_back().map(|(epoch, _)| epoch)
    }

    /// An epoch begins. Entries that are not below the new one in both epoch and offset are removed.
    pub fn assign(&mut self, epoch: Number, start: Number) {
        if self.entries().next_back().is_some_and(|last| last.0 == epoch && start >= last.1) {
            return;
        }
        self.retain(|known, known_start| known < epoch && known_start < start);
        let free = self.entries.iter_mut().find(|entry| **entry == 0);
        *free.expect("entries begin at different offsets") = epoch << 3 | start;
    }

    /// The log was truncated to `end`.
    pub fn truncate(&mut self, end: Number) {
        self.retain(|_, start| start < end);
    }

    /// The log now begins at `start`: the entry that covers it begins there.
    pub fn advance_start(&mut self, start: Number) {
        let covering = self.entries().rfind(|(_, first)| *first <= start);
        self.retain(|_, first| first > start);
        if let Some((epoch, _)) = covering {
            self.entries.rotate_right(1);
            self.entries[0] = epoch << 3 | start;
        }
    }

    /// Kafka's `endOffsetFor`: the largest epoch that is not above `asked`, and where it ends. `None` if `asked` is later
    /// than every known epoch.
    pub fn end_of(&self, asked: Number, log_end: Number) -> Option<EpochEnd<Number, Number>> {
        if self.latest() == Some(asked) {
            return Some(EpochEnd { epoch: asked, end: log_end });
        }
        let (_, end) = self.entries().find(|(epoch, _)| *epoch > asked)?;
        let floor = self.entries().rfind(|(epoch, _)| *epoch <= asked);
        Some(EpochEnd { epoch: floor.map_or(asked, |(epoch, _)| epoch), end })
    }
}

impl fmt::Debug for Epochs {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries: Vec<String> = self.entries().map(|(epoch, start)| format!("{epoch}@{start}")).collect();
        write!(out, "{}", entries.join(","))
    }
}
