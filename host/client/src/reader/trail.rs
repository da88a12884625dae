//! The leader epochs of the data that a reader has read, and the search for the point at which a leader's log
//! diverges from them.
//!
//! KIP-320 requires the reader to keep the epochs that it fetched. KIP-279 describes how to find the largest
//! common offset of two histories with OffsetForLeaderEpoch. This module sends no requests: [`Search`]
//! returns the next epoch to request.

use std::collections::VecDeque;

use super::Position;
use crate::exact_producer::EpochEnd;

/// Maximum number of epochs per partition. Older ones are dropped, as if reading had begun after them.
const ENTRIES_MAX: usize = 64;

/// The next offset, and the known epochs of the offsets below it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Trail {
    next: i64,
    /// In ascending order of epochs and offsets.
    entries: VecDeque<Entry>,
}

/// All data from `from` on, up to the next entry or the next offset, has this epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Entry {
    epoch: i32,
    from: i64,
    /// True if data below `from` was read whose epoch is not known.
    read_below: bool,
}

/// The result of a [`Search`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SearchResult {
    /// The leader's log contains all data that is known to have been read.
    Agreed,
    /// The same, but the leader does not have the epoch of the position. It has this epoch instead, which
    /// ends here.
    AgreedAs(EpochEnd),
    /// Some of the data that was read was truncated.
    Truncated(Truncation),
}

/// The point at which a leader's log diverges from the data that was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Truncation {
    /// The first truncated offset, or `None` if it is unknown.
    pub(super) first: Option<EpochEnd>,
    /// The first offset of the leader's next larger epoch, or `None` if there is none.
    pub(super) next_larger: Option<EpochEnd>,
}

impl Trail {
    /// Creates a trail without known epochs, so that no truncation can be detected.
    pub(super) fn unknown(next: i64) -> Self {
        Self { next, entries: VecDeque::new() }
    }

    /// Creates a trail for a stored position: data up to the offset was read, and the last record had the
    /// position's epoch.
    pub(super) fn read_before(position: Position) -> Self {
        let mut trail = Self::unknown(position.offset);
        if let Some(epoch) = position.leader_epoch {
            let from = position.offset.saturating_sub(1);
            trail.entries.push_back(Entry { epoch, from, read_below: true });
        }
        trail
    }

    /// Creates a trail for a position that a leader returned. No data below it was read.
    pub(super) fn begins_at(position: Position) -> Self {
        let mut trail = Self::unknown(position.offset);
        if let Some(epoch) = position.leader_epoch {
            trail.entries.push_back(Entry { epoch, from: position.offset, read_below: false });
        }
        trail
    }

    /// Returns the next offset and the last known epoch.
    pub(super) fn position(&self) -> Position {
        Position { offset: self.next, leader_epoch: self.entries.back().map(|entry| entry.epoch) }
    }

    /// Adds a batch: its base offset, the offset after it, and its leader epoch (negative if there is none).
    pub(super) fn read(&mut self, base: i64, next: i64, epoch: i32) {
        let from = base.max(self.next);
        self.next = self.next.max(next);
        if epoch < 0 {
            self.entries.clear();
        } else if self.entries.back().is_none_or(|last| last.epoch != epoch) {
            // A decreasing epoch removes the later ones. The leader's own epoch may be larger than that of
            // the data that it still copies.
            self.put(epoch, from);
        }
    }

    /// Truncates the trail to `at`, up to which both sides agree. The leader has this epoch, which ends at
    /// this offset or later.
    pub(super) fn cut(&mut self, at: EpochEnd) {
        self.next = at.end;
        let kept = |entry: &Entry| entry.from < at.end && entry.epoch <= at.epoch;
        let of_it = self.entries.iter().rfind(|entry| kept(entry)).is_some_and(|last| last.epoch == at.epoch);
        if of_it {
            self.entries.retain(kept);
        } else {
            self.put(at.epoch, at.end);
        }
    }

    /// Adds an entry, and removes later ones and those with a larger epoch.
    fn put(&mut self, epoch: i32, from: i64) {
        let read_below = self.entries.front().is_some_and(|first| first.read_below || first.from < from);
        self.entries.retain(|entry| entry.epoch < epoch && entry.from < from);
        let read_below = read_below && self.entries.is_empty() && from > 0;
        self.entries.push_back(Entry { epoch, from, read_below });
        if self.entries.len() > ENTRIES_MAX {
            self.entries.pop_front();
            if let Some(first) = self.entries.front_mut() {
                first.read_below = true;
            }
        }
    }

    /// Returns the end of the epoch of entry `index` in the data that was read.
    fn end_of(&self, index: usize) -> i64 {
        index.checked_add(1).and_then(|next| self.entries.get(next)).map_or(self.next, |entry| entry.from)
    }
}

/// The search for the point at which a leader's log diverges from a trail.
#[derive(Debug)]
pub(super) struct Search<'a> {
    trail: &'a Trail,
    /// The entry whose epoch is requested next.
    index: usize,
    /// The end of the first response if its epoch is smaller than the requested one: the next larger epoch
    /// begins there.
    next_larger: Option<EpochEnd>,
}

impl<'a> Search<'a> {
    /// Creates a search, or returns `None` if no epoch is known and therefore no request is needed.
    pub(super) fn new(trail: &'a Trail) -> Option<Self> {
        Some(Self { trail, index: trail.entries.len().checked_sub(1)?, next_larger: None })
    }

    /// Returns the epoch to request with OffsetForLeaderEpoch.
    pub(super) fn question(&self) -> i32 {
        self.trail.entries.get(self.index).map_or(-1, |entry| entry.epoch)
    }

    /// Evaluates a response. Returns `None` if another request is needed.
    pub(super) fn response(&mut self, response: EpochEnd) -> Option<SearchResult> {
        let asked = self.question();
        if response.epoch < 0 || response.end < 0 || response.epoch > asked {
            // The leader's own epoch is smaller than the requested one, or it has none. This is another
            // history, about which the response contains no information.
            return Some(self.truncated(None));
        }
        if response.epoch == asked {
            return Some(self.common(self.index, response));
        }
        self.next_larger.get_or_insert(response);
        let Some(index) = self.trail.entries.iter().rposition(|entry| entry.epoch <= response.epoch) else {
            return Some(self.nothing_in_common(response));
        };
        self.index = index;
        if self.question() == response.epoch { Some(self.common(index, response)) } else { None }
    }

    /// Handles an epoch that both sides have, that of entry `index`. They agree up to the smaller of its two
    /// ends.
    fn common(&self, index: usize, response: EpochEnd) -> SearchResult {
        let end = response.end.min(self.trail.end_of(index));
        if end >= self.trail.next && response.epoch == self.trail.position().leader_epoch.unwrap_or(-1) {
            return SearchResult::Agreed;
        }
        self.agreed_up_to(EpochEnd { epoch: response.epoch, end })
    }

    /// Handles histories without a common epoch. Below `answer.end`, the leader's epochs are smaller than any
    /// that is known to have been read. From there on, they are larger than the one that was requested first.
    fn nothing_in_common(&self, response: EpochEnd) -> SearchResult {
        let next = self.trail.next;
        let (from, unsure) =
            self.trail.entries.front().map_or((next, false), |entry| (entry.from, entry.read_below));
        if unsure && response.end > from {
            return self.truncated(None);
        }
        self.agreed_up_to(EpochEnd { epoch: response.epoch, end: response.end.min(from) })
    }

    fn agreed_up_to(&self, at: EpochEnd) -> SearchResult {
        if at.end >= self.trail.next {
            return SearchResult::AgreedAs(EpochEnd { end: self.trail.next, ..at });
        }
        self.truncated(Some(at))
    }

    fn truncated(&self, first: Option<EpochEnd>) -> SearchResult {
        SearchResult::Truncated(Truncation { first, next_larger: self.next_larger })
    }
}
