//! The observable state of a running mirror: the status of each partition, notes, and events.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::sync::broadcast;
use verbatim_wire::exact_producer::SourcePosition;

use super::contact::Silence;
use super::sizes::{Offsets, Sizes};
use super::state::{BrokerStatus, Event, GroupStatus, PartitionStatus, Skipped, Snapshot, State, TopicNote};
use super::trouble::{Halt, Pass, remedy_of};
use crate::cluster::Partition;

/// Number of buffered events. A slower receiver loses the oldest ones.
const EVENTS_MAX: usize = 8_192;
/// Number of source positions that are remembered until the copy reaches them.
const AHEAD_MAX: usize = 64;
/// A copy that is behind for less than this time still counts as caught up.
const A_MOMENT: Duration = Duration::from_secs(1);

/// The status of all partitions, groups and brokers.
#[derive(Debug)]
pub(super) struct Board {
    partitions: Mutex<BTreeMap<Partition, Arc<Cell>>>,
    notes: Mutex<Vec<TopicNote>>,
    groups: Mutex<Vec<GroupStatus>>,
    brokers: Mutex<Vec<BrokerStatus>>,
    events: Arc<Events>,
}

/// The sender of events, or `None` once the mirror has ended.
#[derive(Debug)]
struct Events(Mutex<Option<broadcast::Sender<Event>>>);

/// The status of one partition.
#[derive(Debug)]
pub(super) struct Cell {
    inner: Mutex<Inner>,
    events: Arc<Events>,
}

#[derive(Debug)]
struct Inner {
    status: PartitionStatus,
    /// Ends of the source that the copy has not reached, in ascending order, and when each was first seen.
    ahead: VecDeque<(i64, Instant)>,
    /// True if the copy has reached an end of the source. From then on, it is known for how long the copy has
    /// been behind. Before, this is estimated from the timestamps of records.
    has_reached: bool,
    /// The time of the last copied record in milliseconds since 1970, until the copy reaches the source.
    copied_ms: Option<i64>,
    /// Replaces the state while the last known one may be outdated.
    silence: Option<Silence>,
    sizes: Sizes,
    /// True if a mirror with `once` has copied the partition, which then needs no broker any more.
    is_complete: bool,
}

/// The amount of data in an acknowledged write.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Amount {
    pub(super) batches: u64,
    pub(super) records: u64,
    pub(super) bytes: u64,
    /// The time of the last record in milliseconds since 1970; 0 if unknown.
    pub(super) last_ms: i64,
}

impl Board {
    /// Creates an empty board and a receiver of all events.
    pub(super) fn new() -> (Self, broadcast::Receiver<Event>) {
        let (sender, receiver) = broadcast::channel(EVENTS_MAX);
        let events = Arc::new(Events(Mutex::new(Some(sender))));
        (
            Self {
                partitions: Mutex::default(),
                notes: Mutex::default(),
                groups: Mutex::default(),
                brokers: Mutex::default(),
                events,
            },
            receiver,
        )
    }

    /// Returns the status of a partition whose topic has the name `copy` at the destination. Creates it on
    /// first use.
    pub(super) fn cell(&self, partition: &Partition, copy: &str) -> Arc<Cell> {
        let mut partitions = lock(&self.partitions);
        let cell = partitions.entry(partition.clone()).or_insert_with(|| {
            let inner = Inner {
                status: unknown(partition, copy),
                ahead: VecDeque::new(),
                silence: None,
                has_reached: false,
                copied_ms: None,
                is_complete: false,
                sizes: Sizes::default(),
            };
            Arc::new(Cell { inner: Mutex::new(inner), events: Arc::clone(&self.events) })
        });
        Arc::clone(cell)
    }

    /// Adds a note about a topic unless it already exists.
    pub(super) fn note(&self, topic: &str, text: impl Into<String>) {
        let note = TopicNote { topic: topic.to_owned(), text: text.into(), is_failure: false };
        let mut notes = lock(&self.notes);
        if !notes.contains(&note) {
            notes.push(note.clone());
            self.events.send(Event::Note(note));
        }
    }

    /// Adds a note about all topics, and removes earlier notes with the same beginning.
    pub(super) fn replace_note(&self, beginning: &str, text: Option<String>) {
        let is_known = |note: &TopicNote| note.topic.is_empty() && Some(&note.text) == text.as_ref();
        if !lock(&self.notes).iter().any(is_known) {
            self.forget_notes("", beginning);
            text.into_iter().for_each(|text| self.note("", text));
        }
    }

    /// Adds these notes about all topics, and removes earlier notes with the same beginning.
    pub(super) fn note_all(&self, beginning: &str, texts: Vec<String>) {
        let stays = |note: &TopicNote| {
            !note.topic.is_empty() || !note.text.starts_with(beginning) || texts.contains(&note.text)
        };
        lock(&self.notes).retain(stays);
        texts.into_iter().for_each(|text| self.note("", text));
    }

    /// Adds a note about an action that fails and is retried, unless there is an outage, which is already
    /// reported. An existing note is updated without an event.
    pub(super) fn fails(&self, what: &str, why: &dyn std::fmt::Display) {
        tracing::debug!(what, %why, "there will be another attempt");
        let is_outage = lock(&self.partitions).values().any(|cell| cell.state().is_outage());
        if is_outage {
            return;
        }
        let text = format!("{what} fails: {why}; there will be another attempt");
        let mut notes = lock(&self.notes);
        match notes.iter_mut().find(|note| note.is_failure && note.text.starts_with(what)) {
            Some(note) => note.text = text,
            None => {
                let note = TopicNote { topic: String::new(), text, is_failure: true };
                notes.push(note.clone());
                self.events.send(Event::Note(note));
            }
        }
    }

    /// Removes the note about a failed action once it succeeds.
    pub(super) fn works(&self, what: &str) {
        if lock(&self.notes).iter().any(|note| note.text.starts_with(what)) {
            self.forget_notes("", what);
            self.done("", format!("{what} works again"));
        }
    }

    /// Removes the notes about a topic that begin with this text.
    pub(super) fn forget_notes(&self, topic: &str, beginning: &str) {
        lock(&self.notes).retain(|note| note.topic != topic || !note.text.starts_with(beginning));
    }

    /// Sends an event about a change to a topic.
    pub(super) fn done(&self, topic: &str, text: impl Into<String>) {
        self.events.send(Event::Topic(TopicNote {
            topic: topic.to_owned(),
            text: text.into(),
            is_failure: false,
        }));
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        let partitions = lock(&self.partitions).values().map(|cell| cell.status()).collect();
        let mut notes = lock(&self.notes).clone();
        notes.sort_by(|a, b| a.topic.cmp(&b.topic));
        Snapshot {
            partitions,
            notes,
            groups: lock(&self.groups).clone(),
            brokers: lock(&self.brokers).clone(),
        }
    }

    /// Returns all partitions that are currently not copied, except for paused ones.
    pub(super) fn uncopied(&self) -> BTreeMap<Partition, PartitionStatus> {
        let cells = lock(&self.partitions);
        let is_copied = |state| matches!(state, State::Mirroring | State::CaughtUp | State::Paused);
        let found = cells.iter().filter(|(_, cell)| !is_copied(cell.state()));
        found.map(|(partition, cell)| (partition.clone(), cell.status())).collect()
    }

    /// Sends an event.
    pub(super) fn tell(&self, event: Event) {
        self.events.send(event);
    }

    /// Returns the status of a partition if it is mirrored.
    pub(super) fn find(&self, partition: &Partition) -> Option<PartitionStatus> {
        lock(&self.partitions).get(partition).map(|cell| cell.status())
    }

    /// Returns the statuses of all partitions.
    pub(super) fn cells(&self) -> Vec<(Partition, Arc<Cell>)> {
        lock(&self.partitions).iter().map(|(of, cell)| (of.clone(), Arc::clone(cell))).collect()
    }

    /// Replaces the status of the groups' offsets.
    pub(super) fn set_groups(&self, groups: Vec<GroupStatus>) {
        *lock(&self.groups) = groups;
    }

    /// Updates the partitions whose brokers do not answer.
    pub(super) fn set_silence(&self, mut of: impl FnMut(&Partition) -> Option<Silence>) {
        for (partition, cell) in self.cells() {
            cell.set_silence(of(&partition));
        }
    }

    /// Replaces the status of all brokers.
    pub(super) fn set_brokers(&self, brokers: Vec<BrokerStatus>) {
        *lock(&self.brokers) = brokers;
    }

    /// Ends the events.
    pub(super) fn close(&self) {
        lock(&self.events.0).take();
    }
}

impl Events {
    fn send(&self, event: Event) {
        if let Some(sender) = lock(&self.0).as_ref() {
            // There may be no receiver.
            let _ = sender.send(event);
        }
    }
}

impl Cell {
    /// Returns the same state as [`Self::status`].
    fn state(&self) -> State {
        let inner = lock(&self.inner);
        inner.shown_silence().map_or(inner.status.state, |silence| silence.state)
    }

    pub(super) fn status(&self) -> PartitionStatus {
        let inner = lock(&self.inner);
        let mut status = inner.status.clone();
        let mut behind = inner.behind();
        if let Some(silence) = inner.shown_silence() {
            (status.state, status.reason) = (silence.state, Some(silence.reason.clone()));
            status.remedy.clone_from(&silence.remedy);
            behind = behind.max(silence.since.elapsed());
        }
        if !matches!(status.state, State::Mirroring | State::CaughtUp | State::Paused) {
            // The source may have grown since.
            status.lag_records = -1;
        }
        status.lag_ms = i64::try_from(behind.as_millis()).unwrap_or(i64::MAX);
        let bytes = |bytes: Option<u64>| bytes.and_then(|bytes| i64::try_from(bytes).ok()).unwrap_or(-1);
        status.copied_bytes = bytes(inner.sizes.copy_bytes());
        status.remaining_bytes = bytes(inner.sizes.lacking_bytes(inner.offsets()));
        status
    }

    /// Changes the state and sends an event about a new one.
    pub(super) fn enter(&self, state: State, reason: Option<String>) {
        self.change(state, reason, remedy_of(state));
    }

    /// Records that a mirror with `once` has copied the partition.
    pub(super) fn complete(&self) {
        self.enter(State::CaughtUp, None);
        lock(&self.inner).is_complete = true;
        self.set_silence(None);
    }

    /// Records a temporary failure.
    pub(super) fn wait(&self, pass: Pass) {
        let remedy = pass.remedy.or_else(|| remedy_of(State::Waiting));
        self.change(State::Waiting, Some(pass.reason), remedy);
    }

    pub(super) fn halt(&self, halt: Halt) {
        self.change(halt.state, Some(halt.reason), Some(halt.remedy.to_owned()));
    }

    fn set_silence(&self, silence: Option<Silence>) {
        let mut inner = lock(&self.inner);
        let hidden_by = |inner: &Inner| inner.shown_silence().map(|silence| silence.state);
        let before = hidden_by(&inner);
        inner.silence = silence.filter(|_| !inner.is_complete);
        if hidden_by(&inner) != before {
            drop(inner);
            self.tell();
        }
    }

    fn tell(&self) {
        self.events.send(Event::State(self.status()));
    }

    /// Updates the state of the source.
    pub(super) fn source(&self, source: SourcePosition) {
        let mut inner = lock(&self.inner);
        inner.status.source_start = source.start;
        inner.status.source_end = source.end;
        inner.status.source_epoch = source.epoch;
        inner.measure();
        self.behind(inner);
    }

    /// Updates the end of the copy after an alignment or truncation.
    pub(super) fn end(&self, end: i64) {
        let mut inner = lock(&self.inner);
        inner.status.end = end;
        inner.sizes.found(end);
        inner.ahead.clear();
        inner.has_reached = false;
        inner.measure();
    }

    /// Records an acknowledged write.
    pub(super) fn acknowledged(&self, end: i64, amount: Amount) {
        let mut inner = lock(&self.inner);
        let moved = end.saturating_sub(inner.status.end);
        inner.sizes.copied(amount.bytes, moved);
        if amount.last_ms > 0 {
            inner.copied_ms = Some(amount.last_ms);
        }
        let status = &mut inner.status;
        status.end = status.end.max(end);
        status.batches = status.batches.saturating_add(amount.batches);
        status.records = status.records.saturating_add(amount.records);
        status.bytes = status.bytes.saturating_add(amount.bytes);
        inner.measure();
        self.behind(inner);
    }

    /// Updates the size of the copy in bytes.
    pub(super) fn copy_is(&self, bytes: u64) {
        lock(&self.inner).sizes.copy_is(bytes);
    }

    /// Updates the size of the source's log in bytes.
    pub(super) fn source_is(&self, bytes: u64) {
        let mut inner = lock(&self.inner);
        let offsets = inner.offsets();
        inner.sizes.source_is(bytes, offsets);
    }

    pub(super) fn sizes(&self) -> Sizes {
        lock(&self.inner).sizes
    }

    /// Returns true if the source does not answer or refuses the mirror, so that its last known state may be outdated.
    pub(super) fn is_source_silent(&self) -> bool {
        lock(&self.inner).silence.as_ref().is_some_and(|silence| silence.is_source)
    }

    pub(super) fn is_behind(&self) -> bool {
        lock(&self.inner).offsets().behind() > 0
    }

    /// Returns true from the first alignment on until the partition stops.
    pub(super) fn is_active(&self) -> bool {
        let status = &lock(&self.inner).status;
        status.source_end >= 0 && !status.state.is_stopped()
    }

    /// Records skipped offsets. Replaces an earlier entry with the same start, which was retried.
    pub(super) fn skipped(&self, skipped: Skipped) {
        let all = &mut lock(&self.inner).status.skipped;
        all.retain(|before| before.from != skipped.from);
        all.push(skipped);
    }

    /// Updates the state to mirroring or caught up.
    fn behind(&self, inner: MutexGuard<'_, Inner>) {
        let late = inner.ahead.front().is_some_and(|(_, seen)| seen.elapsed() >= A_MOMENT);
        let state = match inner.status.state {
            State::Mirroring if inner.ahead.is_empty() => State::CaughtUp,
            State::CaughtUp if late => State::Mirroring,
            _ => return,
        };
        drop(inner);
        self.enter(state, None);
    }

    fn change(&self, state: State, reason: Option<String>, remedy: Option<String>) {
        let mut inner = lock(&self.inner);
        let status = &mut inner.status;
        if status.state == state && status.reason == reason {
            return;
        }
        (status.state, status.reason, status.remedy) = (state, reason, remedy);
        let is_shown = inner.shown_silence().is_none();
        drop(inner);
        if is_shown {
            self.tell();
        }
    }
}

impl Inner {
    /// Returns the outage that hides the current state. States that do not depend on a broker are never
    /// hidden.
    fn shown_silence(&self) -> Option<&Silence> {
        let state = self.status.state;
        self.silence.as_ref().filter(|_| !state.is_stopped() && state != State::Paused)
    }

    fn offsets(&self) -> Offsets {
        let PartitionStatus { end, source_start, source_end, .. } = self.status;
        Offsets { end, source_start, source_end }
    }

    /// Returns the age of the oldest record that is not copied. While the copy catches up, this is almost the
    /// age of the last copied record. Otherwise, it is the time since the record was first seen.
    fn behind(&self) -> Duration {
        let Some((_, seen)) = self.ahead.front() else { return Duration::ZERO };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let copied = self.copied_ms.and_then(|copied| u64::try_from(copied).ok()).map(Duration::from_millis);
        let age = copied.map_or(Duration::ZERO, |copied| now.saturating_sub(copied));
        seen.elapsed().max(age)
    }

    fn measure(&mut self) {
        let (end, source_end) = (self.status.end, self.status.source_end);
        self.status.lag_records = if source_end < 0 { -1 } else { source_end.saturating_sub(end).max(0) };
        self.has_reached |= (0..=end).contains(&source_end);
        while self.ahead.pop_front_if(|(seen, _)| *seen <= end).is_some() {
            self.has_reached = true;
        }
        if self.has_reached {
            self.copied_ms = None;
        }
        if source_end > end && self.ahead.back().is_none_or(|(seen, _)| *seen < source_end) {
            let full = self.ahead.len() >= AHEAD_MAX;
            match self.ahead.back_mut().filter(|_| full) {
                // The reported lag is rather too long than too short.
                Some(last) => last.0 = source_end,
                None => self.ahead.push_back((source_end, Instant::now())),
            }
        }
    }
}

pub(super) fn unknown(partition: &Partition, copy: &str) -> PartitionStatus {
    PartitionStatus {
        topic: partition.topic.clone(),
        target_topic: copy.to_owned(),
        partition: partition.index,
        state: State::Aligning,
        reason: None,
        remedy: None,
        end: 0,
        source_start: 0,
        source_end: -1,
        source_epoch: -1,
        lag_records: -1,
        lag_ms: 0,
        batches: 0,
        records: 0,
        bytes: 0,
        copied_bytes: -1,
        remaining_bytes: -1,
        skipped: Vec::new(),
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
