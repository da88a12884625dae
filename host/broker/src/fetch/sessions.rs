//! Fetch sessions (KIP-227). A client names its partitions once and later sends only changes. The responses
//! contain only partitions with changes.
//!
//! - The number of sessions and the total number of their partitions are limited. If the limits are reached,
//!   clients are served without a session. A session that has not been used for two minutes can be evicted
//!   for any other session. One that was created more than two minutes ago can be evicted for a larger one,
//!   as in Kafka, but only if the number of sessions is exhausted, not the number of partitions.
//! - The id of a session is a random number of 31 bits from the operating system. As in Kafka, knowing the id
//!   is sufficient to use the session. Sessions end with the host.
//! - Locks: first a session's lock for its state, then the cache's lock for its size. No lock is held during
//!   a wait for data.

mod session;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;
use verbatim_protocol::error::ErrorCode;

use super::PartitionFetch;
use super::poll::Parts;
pub(crate) use session::{Key, Session};

/// The age at which a session can be evicted (Kafka's value, which is not configurable).
const EVICTION_AGE: Duration = Duration::from_secs(120);

/// All fetch sessions.
pub(crate) struct Sessions {
    slots_max: usize,
    partitions_max: usize,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    slots: HashMap<i32, Slot>,
    /// The sum of the sizes of all sessions.
    partitions: usize,
}

struct Slot {
    session: Arc<Mutex<Session>>,
    size: usize,
    created: Instant,
    used: Instant,
}

/// The changes in a request of a session.
pub(crate) struct Changes {
    pub(crate) session_id: i32,
    pub(crate) epoch: i32,
    /// Whether the request identifies topics by id.
    pub(crate) by_id: bool,
    /// Partitions to add or to read from another offset.
    pub(crate) asked: Vec<(Key, PartitionFetch)>,
    /// Partitions to remove.
    pub(crate) forgotten: Vec<Key>,
}

/// A request of a session that has not been answered yet.
pub(crate) struct Turn {
    session: Arc<Mutex<Session>>,
    id: i32,
    /// The epoch of the session, unless another request has arrived in the meantime.
    epoch: i32,
    overtaken: CancellationToken,
}

impl Sessions {
    pub(crate) fn new(slots_max: usize, partitions_max: usize) -> Self {
        Self { slots_max, partitions_max, cache: Mutex::default() }
    }

    /// Stores a new session of this size. Returns its id, or 0 if the limits are reached.
    pub(crate) fn open(&self, size: usize, now: Instant, session: impl FnOnce() -> Session) -> i32 {
        // Clients without a session repeat this request, so check the limits before creating the session.
        if !self.cache().has_room(self, size, now) {
            return 0;
        }
        let session = session();
        let mut cache = self.cache();
        if !cache.make_room(self, session.size(), now) {
            return 0;
        }
        cache.insert(session, now)
    }

    /// Ends a session if it exists.
    pub(crate) fn close(&self, id: i32) {
        if id != 0 {
            self.cache().remove(id);
        }
    }

    /// Begins the next request of a session. Applies the changes and returns the result of `each` for the
    /// session. Returns `None` if no partitions are left, which ends the session.
    ///
    /// # Errors
    /// Returns 70, 71 or 106. If the added partitions exceed the limit, the session ends and the error is 70.
    pub(crate) fn next<T>(
        &self,
        changes: Changes,
        now: Instant,
        each: impl FnOnce(&mut Session) -> T,
    ) -> Result<Option<(Turn, T)>, ErrorCode> {
        let id = changes.session_id;
        let found = self.cache().slots.get(&id).map(|slot| Arc::clone(&slot.session));
        let shared = found.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let mut session = shared.lock();
        if session.epoch() != changes.epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.by_id() != changes.by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        session.change(changes.asked, changes.forgotten);
        if session.is_empty() {
            self.cache().remove(id);
            return Ok(None);
        }
        if !self.cache().keep(self, id, &shared, session.size(), now) {
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        let epoch = session.advance();
        let overtaken = session.overtake();
        let made = each(&mut session);
        drop(session);
        Ok(Some((Turn { session: shared, id, epoch, overtaken }, made)))
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock()
    }
}

impl Turn {
    /// Returns the id of the session.
    pub(crate) fn id(&self) -> i32 {
        self.id
    }

    /// Completes when another request of the session arrives. Only one request per session may wait, because
    /// each holds references to all partitions.
    pub(crate) async fn overtaken(&self) {
        self.overtaken.cancelled().await;
    }

    /// Ends the request. Returns for each partition whether it has changes, and records them as sent.
    ///
    /// # Errors
    /// Returns 71 if another request of the session has arrived in the meantime.
    pub(crate) fn choose(&self, parts: &Parts) -> Result<Vec<bool>, ErrorCode> {
        self.with(|session| session.record(parts))
    }

    /// Calls a function with the session.
    ///
    /// # Errors
    /// As [`Self::choose`].
    pub(crate) fn with<T>(&self, call: impl FnOnce(&mut Session) -> T) -> Result<T, ErrorCode> {
        let mut session = self.session.lock();
        if session.epoch() != self.epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        Ok(call(&mut session))
    }
}

impl Cache {
    /// Returns true if [`Self::make_room`] would succeed.
    fn has_room(&self, bounds: &Sessions, size: usize, now: Instant) -> bool {
        let stale = || self.slots.values().filter(|slot| slot.is_stale(now));
        let freed: usize = stale().map(|slot| slot.size).sum();
        let held = self.partitions.saturating_sub(freed);
        held.saturating_add(size) <= bounds.partitions_max
            && bounds.slots_max > 0
            && (self.slots.len() < bounds.slots_max
                || stale().next().is_some()
                || self.smaller(size, now).is_some())
    }

    fn make_room(&mut self, bounds: &Sessions, size: usize, now: Instant) -> bool {
        if !self.has_room(bounds, size, now) {
            return false;
        }
        while self.partitions.saturating_add(size) > bounds.partitions_max
            || self.slots.len() >= bounds.slots_max
        {
            let Some(id) = self.stale(now).or_else(|| self.smaller(size, now)) else { return false };
            self.remove(id);
        }
        true
    }

    /// Returns the least recently used session if it can be evicted.
    fn stale(&self, now: Instant) -> Option<i32> {
        let stale = self.slots.iter().filter(|(_, slot)| slot.is_stale(now));
        stale.min_by_key(|(_, slot)| slot.used).map(|(id, _)| *id)
    }

    /// Returns the smallest session that can be evicted for a larger one of this size.
    fn smaller(&self, size: usize, now: Instant) -> Option<i32> {
        let smaller = |slot: &Slot| slot.size < size && now.duration_since(slot.created) > EVICTION_AGE;
        let smallest = self.slots.iter().filter(|(_, slot)| smaller(slot)).min_by_key(|(_, slot)| slot.size);
        smallest.map(|(id, _)| *id)
    }

    fn insert(&mut self, mut session: Session, now: Instant) -> i32 {
        let id = loop {
            let id = random_id();
            if id != 0 && !self.slots.contains_key(&id) {
                break id;
            }
        };
        let size = session.size();
        session.advance();
        self.partitions = self.partitions.saturating_add(size);
        let session = Arc::new(Mutex::new(session));
        self.slots.insert(id, Slot { session, size, created: now, used: now });
        id
    }

    /// Records the use and the new size of a session. Returns false if it no longer exists or has become too
    /// large.
    fn keep(
        &mut self,
        bounds: &Sessions,
        id: i32,
        session: &Arc<Mutex<Session>>,
        size: usize,
        now: Instant,
    ) -> bool {
        let Some(slot) = self.slots.get_mut(&id).filter(|slot| Arc::ptr_eq(&slot.session, session)) else {
            return false;
        };
        let grown = size > slot.size;
        self.partitions = self.partitions.saturating_sub(slot.size).saturating_add(size);
        slot.size = size;
        slot.used = now;
        while grown && self.partitions > bounds.partitions_max {
            let Some(stale) = self.stale(now) else {
                self.remove(id);
                return false;
            };
            self.remove(stale);
        }
        true
    }

    fn remove(&mut self, id: i32) {
        if let Some(slot) = self.slots.remove(&id) {
            self.partitions = self.partitions.saturating_sub(slot.size);
        }
    }
}

impl Slot {
    fn is_stale(&self, now: Instant) -> bool {
        now.duration_since(self.used) > EVICTION_AGE
    }
}

/// Returns a random number from 0 to 2147483647.
fn random_id() -> i32 {
    let low = Uuid::new_v4().as_u64_pair().1 & 0x7fff_ffff;
    i32::try_from(low).unwrap_or(0)
}

#[cfg(test)]
mod tests;
