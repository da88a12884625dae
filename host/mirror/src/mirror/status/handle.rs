//! The status of one partition.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use verbatim_client::cluster::Partition;
use verbatim_client::exact_producer::SourcePosition;

use super::events::Events;
use super::sizes::{Offsets, Sizes};
use crate::inventory::{self, Item, Kind, ReasonCode, now_ms};
use crate::mirror::partition_error::{FatalError, RetriableError, remedy_of};
use crate::mirror::state::{Event, PartitionStatus, Skipped, State};

/// Number of source positions that are remembered until the copy reaches them.
const AHEAD_MAX: usize = 64;
/// A copy that is behind for less than this time still counts as caught up.
const A_MOMENT: Duration = Duration::from_secs(1);

/// The reason why the last known state of a partition is outdated.
#[derive(Debug, Clone)]
pub(in crate::mirror) struct Silence {
    /// [`State::SourceUnreachable`], [`State::TargetUnreachable`], or [`State::Waiting`] if the broker
    /// refuses the client.
    pub(in crate::mirror) state: State,
    /// True if the broker belongs to the source.
    pub(in crate::mirror) is_source: bool,
    pub(in crate::mirror) reason: String,
    pub(in crate::mirror) remedy: Option<String>,
    /// The time of the broker's last response.
    pub(in crate::mirror) since: Instant,
}

/// The status of one partition.
#[derive(Debug)]
pub(in crate::mirror) struct StatusHandle {
    inner: Mutex<Inner>,
    events: Arc<Events>,
}

#[derive(Debug)]
struct Inner {
    status: PartitionStatus,
    /// The source's end as the partition's task and as the monitor have last seen it; -1 if unknown. The higher one is shown.
    fetched_end: i64,
    listed_end: i64,
    /// Ends of the source that the copy has not reached, in ascending order, and when each was first seen.
    ahead: VecDeque<(i64, Instant)>,
    /// True if the copy has reached an end of the source. From then on, it is known for how long the copy has
    /// been behind. Before, this is estimated from the timestamps of records.
    has_reached: bool,
    /// The time of the last copied record in milliseconds since 1970, until the copy reaches the source.
    copied_ms: Option<i64>,
    /// The time at which the last copied record was probably written, in milliseconds since 1970.
    newest_ms: u64,
    /// Replaces the state while the last known one may be outdated.
    silence: Option<Silence>,
    sizes: Sizes,
    /// True if a mirror with `once` has copied the partition, which then needs no broker any more.
    is_complete: bool,
    is_promoted: bool,
    /// True if the partition waits or has stopped because of a permission.
    is_denied: bool,
    /// The code of the last permanent problem.
    code: Option<ReasonCode>,
    /// True if the partition waits for data that its leader withholds. Further attempts do not hide this.
    is_stalled: bool,
    /// A difference between a direct copy and its source that does not stop it.
    difference: Option<String>,
    /// True if this run has skipped records that an application may miss.
    has_lost: bool,
    /// The time at which the source last reported its position, in milliseconds since 1970.
    confirmed_ms: Option<u64>,
}

/// The amount of data in an acknowledged write.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::mirror) struct Amount {
    pub(in crate::mirror) batches: u64,
    pub(in crate::mirror) records: u64,
    pub(in crate::mirror) bytes: u64,
    /// The time of the last record in milliseconds since 1970; 0 if unknown.
    pub(in crate::mirror) last_ms: i64,
}

impl StatusHandle {
    /// Creates the status of a partition whose topic has the name `copy` at the target.
    pub(super) fn new(partition: &Partition, copy: &str, events: Arc<Events>) -> Self {
        let inner = Inner {
            status: unknown(partition, copy),
            fetched_end: -1,
            listed_end: -1,
            ahead: VecDeque::new(),
            silence: None,
            has_reached: false,
            copied_ms: None,
            newest_ms: 0,
            sizes: Sizes::default(),
            is_complete: false,
            is_promoted: false,
            is_denied: false,
            code: None,
            is_stalled: false,
            difference: None,
            has_lost: false,
            confirmed_ms: None,
        };
        Self { inner: Mutex::new(inner), events }
    }

    /// Makes the partition's item a danger.
    pub(in crate::mirror) fn note_loss(&self) {
        self.inner.lock().has_lost = true;
    }

    /// Returns the partition's item of the inventory.
    pub(in crate::mirror) fn item(&self) -> Item {
        let status = self.status();
        let inner = self.inner.lock();
        let state = match status.state {
            State::Paused if inner.is_promoted => inventory::State::Promoted,
            State::Diverged if inner.is_promoted => inventory::State::Stranded,
            State::Paused => inventory::State::Paused,
            State::CaughtUp if status.skipped.is_empty() && inner.difference.is_none() => {
                inventory::State::Copied
            }
            State::CaughtUp => inventory::State::Different,
            State::Aligning | State::Mirroring => inventory::State::Pending,
            State::Waiting | State::Failed if inner.is_denied => inventory::State::Denied,
            state if state.is_stopped() => inventory::State::Failed,
            _ => inventory::State::Unknown,
        };
        let skipped =
            status.skipped.first().map(|skipped| skipped.reason.clone()).or(inner.difference.clone());
        let mut item = Item::new(Kind::Partition, format!("{}-{}", status.topic, status.partition), state)
            .of(&status.topic);
        item.reason = status.reason.or(skipped);
        item.remedy = status.remedy;
        item.confirmed_ms = inner.confirmed_ms;
        item.code = inner.code.filter(|_| state == inventory::State::Failed);
        item.dangerous(inner.has_lost)
    }

    /// Returns the end of the copy if it was verified to contain the source's records, even during an outage.
    pub(in crate::mirror) fn verified_end(&self) -> Option<i64> {
        let inner = self.inner.lock();
        (inner.is_promoted || matches!(inner.status.state, State::Mirroring | State::CaughtUp))
            .then_some(inner.status.end)
    }

    pub(in crate::mirror) fn is_promoted(&self) -> bool {
        self.inner.lock().is_promoted
    }

    /// Records that the copy was promoted with this end. `stranded` describes records of the source that it lacks.
    pub(in crate::mirror) fn promoted(&self, end: i64, stranded: Option<FatalError>) {
        let mut inner = self.inner.lock();
        inner.is_promoted = true;
        inner.status.end = end;
        inner.listed_end = -1;
        inner.measure();
        inner.ahead.clear();
        drop(inner);
        match stranded {
            Some(fatal) => self.fatal(fatal),
            None => self.change(State::Paused, Some("the copy was promoted".to_owned()), None),
        }
    }

    pub(in crate::mirror) fn differs(&self, difference: Option<String>) {
        self.inner.lock().difference = difference;
    }

    /// Returns true if the partition is being copied or has caught up, even during an outage.
    pub(in crate::mirror) fn is_copying(&self) -> bool {
        matches!(self.inner.lock().status.state, State::Mirroring | State::CaughtUp)
    }

    /// Returns the same state as [`Self::status`].
    pub(in crate::mirror) fn state(&self) -> State {
        let inner = self.inner.lock();
        inner.shown_silence().map_or(inner.status.state, |silence| silence.state)
    }

    pub(in crate::mirror) fn status(&self) -> PartitionStatus {
        let inner = self.inner.lock();
        let mut status = inner.status.clone();
        let mut behind = inner.behind();
        if let Some(silence) = inner.shown_silence() {
            status.state = silence.state;
            status.reason = Some(silence.reason.clone());
            status.remedy.clone_from(&silence.remedy);
            behind = behind.max(silence.since.elapsed());
        }
        if !matches!(status.state, State::Mirroring | State::CaughtUp | State::Paused) && !inner.is_promoted {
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
    pub(in crate::mirror) fn enter(&self, state: State, reason: Option<String>) {
        let is_retry = state == State::Aligning || (state == State::Mirroring && self.is_behind());
        if !(is_retry && self.inner.lock().is_stalled) {
            self.change(state, reason, remedy_of(state));
        }
    }

    /// Ends a failure after progress that does not make the copy usable yet.
    pub(in crate::mirror) fn resume_aligning(&self) {
        if self.inner.lock().is_stalled {
            self.change(State::Aligning, None, None);
        }
    }

    /// Records that a mirror with `once` copies the partition again.
    pub(in crate::mirror) fn reopen(&self) {
        self.inner.lock().is_complete = false;
        self.enter(State::Aligning, None);
    }

    /// Records that a mirror with `once` has copied the partition.
    pub(in crate::mirror) fn complete(&self) {
        self.enter(State::CaughtUp, None);
        self.inner.lock().is_complete = true;
        self.set_silence(None);
    }

    /// Returns true from [`Self::complete`] until [`Self::reopen`].
    pub(in crate::mirror) fn is_complete(&self) -> bool {
        self.inner.lock().is_complete
    }

    /// Records a temporary failure.
    pub(in crate::mirror) fn wait(&self, pass: RetriableError) {
        self.inner.lock().is_denied = pass.is_denied;
        let remedy = pass.remedy.or_else(|| remedy_of(State::Waiting));
        self.change(State::Waiting, Some(pass.reason), remedy);
        self.inner.lock().is_stalled = pass.is_stall;
    }

    pub(in crate::mirror) fn fatal(&self, fatal: FatalError) {
        self.inner.lock().is_denied = fatal.is_denied;
        self.inner.lock().code = fatal.code;
        self.change(fatal.state, Some(fatal.reason), Some(fatal.remedy.to_owned()));
    }

    pub(super) fn set_silence(&self, silence: Option<Silence>) {
        let mut inner = self.inner.lock();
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
    pub(in crate::mirror) fn source(&self, source: SourcePosition) {
        let mut inner = self.inner.lock();
        inner.confirmed_ms = Some(now_ms());
        if source.epoch != inner.status.source_epoch || source.end < inner.fetched_end {
            // The source may have lost records.
            inner.listed_end = -1;
        }
        inner.status.source_start = source.start;
        inner.fetched_end = source.end;
        inner.status.source_epoch = source.epoch;
        inner.measure();
        self.behind(inner);
    }

    /// Returns the source's leader epoch while the copy works off a backlog.
    pub(in crate::mirror) fn epoch_if_catching_up(&self) -> Option<i32> {
        self.inner.lock().epoch_if_catching_up()
    }

    /// Updates the end of the source with a response under that epoch.
    pub(in crate::mirror) fn listed(&self, epoch: i32, end: i64) {
        let mut inner = self.inner.lock();
        if inner.epoch_if_catching_up() == Some(epoch) {
            // The copy would never reach an end that the source has lost.
            let highest = end.max(inner.fetched_end);
            inner.ahead.retain(|(seen, _)| *seen <= highest);
            inner.listed_end = end;
            inner.measure();
            self.behind(inner);
        }
    }

    /// Takes note of the size and the offsets of the source's batches that a direct copy writes next.
    pub(in crate::mirror) fn rewrites(&self, bytes: usize, offsets: u64) {
        self.inner.lock().sizes.rewrites(bytes as u64, offsets);
    }

    /// Updates the end of the copy after an alignment or truncation.
    pub(in crate::mirror) fn end(&self, end: i64) {
        let mut inner = self.inner.lock();
        inner.status.end = end;
        inner.listed_end = -1;
        inner.sizes.found(end);
        inner.ahead.clear();
        inner.has_reached = false;
        inner.measure();
    }

    /// Records an acknowledged write.
    pub(in crate::mirror) fn acknowledged(&self, end: i64, amount: Amount) {
        let mut inner = self.inner.lock();
        if inner.is_stalled && end > inner.status.end {
            drop(inner);
            self.change(State::Mirroring, None, None);
            inner = self.inner.lock();
        }
        let moved = end.saturating_sub(inner.status.end);
        let above_start = moved.min(end.saturating_sub(inner.status.source_start));
        inner.sizes.copied(amount.bytes, above_start);
        if amount.last_ms > 0 {
            inner.copied_ms = Some(amount.last_ms);
        }
        if amount.records > 0 {
            // Producers may choose any timestamp, but a record after the copy has reached its source is new.
            inner.newest_ms =
                if inner.has_reached { now_ms() } else { u64::try_from(amount.last_ms).unwrap_or(0) };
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
    pub(in crate::mirror) fn copy_is(&self, bytes: u64) {
        self.inner.lock().sizes.copy_is(bytes);
    }

    /// Updates the size of the source's log in bytes.
    pub(in crate::mirror) fn source_is(&self, bytes: u64) {
        let mut inner = self.inner.lock();
        let offsets = inner.offsets();
        inner.sizes.source_is(bytes, offsets);
    }

    pub(in crate::mirror) fn sizes(&self) -> Sizes {
        self.inner.lock().sizes
    }

    /// Returns true if the source does not answer or refuses the mirror, so that its last known state may be outdated.
    pub(in crate::mirror) fn is_source_silent(&self) -> bool {
        self.inner.lock().silence.as_ref().is_some_and(|silence| silence.is_source)
    }

    /// Returns true if this mirror has copied a record that is at most this old.
    pub(in crate::mirror) fn has_copied_within(&self, age: Duration) -> bool {
        Duration::from_millis(now_ms().saturating_sub(self.inner.lock().newest_ms)) <= age
    }

    pub(in crate::mirror) fn is_behind(&self) -> bool {
        self.inner.lock().offsets().behind() > 0
    }

    /// Returns true from the first alignment on until the partition stops.
    pub(in crate::mirror) fn is_active(&self) -> bool {
        let status = &self.inner.lock().status;
        status.source_end >= 0 && !status.state.is_stopped()
    }

    /// Records skipped offsets. Replaces an earlier entry with the same start, which was retried.
    pub(in crate::mirror) fn skipped(&self, skipped: Skipped) {
        let all = &mut self.inner.lock().status.skipped;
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
        let mut inner = self.inner.lock();
        inner.is_stalled = false;
        let status = &mut inner.status;
        if status.state == state && status.reason == reason {
            return;
        }
        status.state = state;
        status.reason = reason;
        status.remedy = remedy;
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

    fn epoch_if_catching_up(&self) -> Option<i32> {
        let is_going =
            matches!(self.status.state, State::Aligning | State::Mirroring) && self.silence.is_none();
        (is_going && !self.ahead.is_empty()).then_some(self.status.source_epoch)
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
        self.status.source_end = self.fetched_end.max(self.listed_end);
        let end = self.status.end;
        let source_end = self.status.source_end;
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

#[cfg(test)]
mod tests;
