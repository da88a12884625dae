//! All groups that have members or had some recently, with their limits and timers.
//!
//! Requests for a group hold the group's lock. The table of all groups is locked only to find, add or remove
//! one. A thread that holds a group's lock may lock the table, but not the other way round.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use verbatim_protocol::error::ErrorCode;

use super::generation::{Generation, Ticket};
use super::group::{Group, Rules};
use super::messages::{Due, Join, Joined, Leaving, MemberIdentity, Response, Sync, Synced, Token};

/// The maximum length of a group id in bytes.
const ID_BYTES_MAX: usize = 1_000;

/// The limits for all groups together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The maximum number of groups with members, or that had some since unused groups were last removed.
    pub(crate) groups_max: usize,
    /// The maximum memory for names, metadata and assignments of members, including overhead.
    pub(crate) bytes_max: usize,
}

/// Stores a group's generation. It is called while the group is locked, so changes are stored in order, and
/// it must not block. [`Coordinator::kept`] receives the result.
pub(crate) type Keep = Box<dyn Fn(&Arc<str>, Ticket, Generation) + Send + std::marker::Sync>;

pub(crate) struct Coordinator {
    rules: Rules,
    bounds: Bounds,
    keep: Keep,
    table: Mutex<Table>,
    /// The memory of all groups, including reservations for requests in progress.
    bytes: AtomicUsize,
    tickets: AtomicU64,
    /// The latest time at which a group that was removed to make room had become empty.
    forgotten_since: AtomicU64,
    /// Notified if the next timeout becomes earlier.
    pub(super) earlier: Notify,
}

#[derive(Default)]
struct Table {
    groups: BTreeMap<Arc<str>, Arc<Slot>>,
    /// Groups without members, which may be removed to make room.
    unused: BTreeSet<Arc<str>>,
    timers: BTreeSet<(u64, Arc<str>)>,
}

struct Slot {
    id: Arc<str>,
    entry: Mutex<Entry>,
}

/// A group with its state in the table.
struct Entry {
    group: Group,
    bytes: usize,
    deadline: Option<u64>,
    is_unused: bool,
    /// Whether the group has been removed from the table.
    is_gone: bool,
}

/// Checks a group id.
pub(crate) fn check_id(id: &str) -> Result<(), ErrorCode> {
    if (1..=ID_BYTES_MAX).contains(&id.len()) { Ok(()) } else { Err(ErrorCode::InvalidGroupId) }
}

impl Coordinator {
    pub(crate) fn new(rules: Rules, bounds: Bounds, keep: Keep) -> Self {
        Self {
            rules,
            bounds,
            keep,
            table: Mutex::default(),
            bytes: AtomicUsize::new(0),
            tickets: AtomicU64::new(0),
            forgotten_since: AtomicU64::new(0),
            earlier: Notify::new(),
        }
    }

    /// Calls a function with a group if it exists.
    pub(crate) fn inspect<T>(&self, id: &str, look: impl FnOnce(&Group) -> T) -> Option<T> {
        let slot = self.find(id).ok()?;
        let entry = slot.entry.lock();
        (!entry.group.is_blank()).then(|| look(&entry.group))
    }

    /// Calls a function with each group.
    pub(crate) fn inspect_all<T>(&self, look: impl Fn(&Arc<str>, &Group) -> T) -> Vec<T> {
        let slots: Vec<Arc<Slot>> = self.table.lock().groups.values().cloned().collect();
        let one = |slot: &Arc<Slot>| {
            let entry = slot.entry.lock();
            (!entry.group.is_blank()).then(|| look(&slot.id, &entry.group))
        };
        slots.iter().filter_map(one).collect()
    }

    /// Returns the time at which [`Self::tick`] must be called next.
    pub(crate) fn deadline(&self) -> Option<u64> {
        self.table.lock().timers.first().map(|(at, _)| *at)
    }

    pub(crate) fn join(&self, now: u64, id: &str, join: &Join, token: Token, due: &mut Due) {
        let joined = check_id(id).and_then(|()| {
            self.with_room(join.bytes(), || {
                let find = || self.find_to_join(now, id, join);
                self.on(find, |group| group.join(now, &self.rules, join, token, due))
            })
        });
        if let Err(error) = joined {
            due.push((token, Response::Join(Joined::refused(&join.member_id, error))));
        }
    }

    pub(crate) fn sync(
        &self,
        now: u64,
        id: &str,
        who: MemberIdentity<'_>,
        sync: Sync,
        token: Token,
        due: &mut Due,
    ) {
        let bytes = sync.assignments.iter().map(|(_, bytes)| bytes.len()).fold(0, usize::saturating_add);
        let synced = self
            .with_room(bytes, || self.on(|| self.find(id), |group| group.sync(now, who, sync, token, due)));
        if let Err(error) = synced {
            due.push((token, Response::Sync(Synced::refused(error))));
        }
    }

    pub(crate) fn heartbeat(&self, now: u64, id: &str, who: MemberIdentity<'_>) -> Result<(), ErrorCode> {
        check_id(id)?;
        self.on(|| self.find(id), |group| group.heartbeat(now, who))?
    }

    pub(crate) fn leave(
        &self,
        now: u64,
        id: &str,
        members: &[Leaving<'_>],
        due: &mut Due,
    ) -> Vec<Result<(), ErrorCode>> {
        let mut leave = || self.on(|| self.find(id), |group| group.leave(now, &self.rules, members, due));
        let left = check_id(id).and_then(|()| leave());
        left.unwrap_or_else(|error| vec![Err(error); members.len()])
    }

    /// Receives the result of storing a generation with [`Keep`].
    pub(crate) fn kept(&self, now: u64, id: &str, outcome: (Ticket, bool), due: &mut Due) {
        // If the group no longer exists, no request is waiting.
        let _ = self.on(|| self.find(id), |group| group.kept(now, &self.rules, outcome, due));
    }

    /// Restores a group from its stored generation.
    pub(crate) fn restore(&self, now: u64, id: &str, generation: &Generation) {
        self.alone(now, id, |group| *group = Group::stored(now, generation));
    }

    /// Calls a function with a group, which is created if necessary. No member can join in the meantime.
    pub(crate) fn alone<T>(&self, now: u64, id: &str, act: impl FnOnce(&mut Group) -> T) -> T {
        let find = || Ok::<_, !>(self.table.lock().find_or_add(now, id));
        let Ok(outcome) = self.on(find, act);
        outcome
    }

    /// Processes the timeouts of all groups that are due.
    pub(crate) fn tick(&self, now: u64, due: &mut Due) {
        loop {
            let next = self.table.lock().due(now);
            let Some(id) = next else { return };
            // A group that was removed in the meantime has no timeouts.
            let _ = self.on(|| self.find(&id), |group| group.tick(now, &self.rules, due));
        }
    }

    /// Removes groups without members if `may` allows it.
    pub(crate) fn forget_unused(&self, may: impl Fn(&str) -> bool) {
        let unused: Vec<Arc<str>> = self.table.lock().unused.iter().cloned().collect();
        unused.iter().filter(|id| may(id)).for_each(|id| self.forget(id, |_| ()));
    }

    /// Returns the latest time, on the clock of [`Self::tick`], at which a group that is no longer known can
    /// have become empty.
    pub(crate) fn forgotten_since(&self) -> u64 {
        self.forgotten_since.load(Ordering::Relaxed)
    }

    /// Removes one group without members to make room. Returns false if there is none. Its offsets remain and
    /// expire relative to the recorded time.
    fn make_room(&self) -> bool {
        let unused = self.table.lock().unused.first().cloned();
        let note = |group: &Group| {
            self.forgotten_since.fetch_max(group.since(), Ordering::Relaxed);
        };
        unused.inspect(|id| self.forget(id, note)).is_some()
    }

    fn forget(&self, id: &str, note: impl Fn(&Group)) {
        // Skip the group if it has members again or no longer exists.
        let forget = |group: &mut Group| {
            if group.is_unused() && !group.has_changed {
                note(group);
                *group = Group::new(group.since());
            }
        };
        let _ = self.on(|| self.find(id), forget);
    }

    /// Calls a function while memory for the request is reserved. `bytes` is an upper bound of what the
    /// request adds.
    fn with_room<T>(&self, bytes: usize, act: impl FnOnce() -> Result<T, ErrorCode>) -> Result<T, ErrorCode> {
        // Do not remove groups for a request that can never fit.
        if bytes > self.bounds.bytes_max {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        let taken =
            |taken: usize| taken.checked_add(bytes).filter(|sum| bytes == 0 || *sum <= self.bounds.bytes_max);
        while self.bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, taken).is_err() {
            if !self.make_room() {
                return Err(ErrorCode::GroupMaxSizeReached);
            }
        }
        let outcome = act();
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        outcome
    }

    fn find(&self, id: &str) -> Result<Arc<Slot>, ErrorCode> {
        self.table.lock().groups.get(id).cloned().ok_or(ErrorCode::UnknownMemberId)
    }

    /// Finds the group for a JoinGroup request. Only a member without an id can create one.
    fn find_to_join(&self, now: u64, id: &str, join: &Join) -> Result<Arc<Slot>, ErrorCode> {
        loop {
            let mut table = self.table.lock();
            if !join.member_id.is_empty() || table.groups.contains_key(id) {
                return table.groups.get(id).cloned().ok_or(ErrorCode::UnknownMemberId);
            }
            if table.groups.len() < self.bounds.groups_max {
                return Ok(table.find_or_add(now, id));
            }
            drop(table);
            if !self.make_room() {
                return Err(ErrorCode::GroupMaxSizeReached);
            }
        }
    }

    /// Calls a function with the group that `find` returns, under the group's lock, and updates the table.
    fn on<T, E>(
        &self,
        find: impl Fn() -> Result<Arc<Slot>, E>,
        act: impl FnOnce(&mut Group) -> T,
    ) -> Result<T, E> {
        loop {
            let slot = find()?;
            let mut entry = slot.entry.lock();
            // The group was removed from the table after it was found, so search again.
            if entry.is_gone {
                continue;
            }
            let outcome = act(&mut entry.group);
            let ticket = self.tickets.fetch_add(1, Ordering::Relaxed);
            if let Some(generation) = entry.group.begin_keeping(ticket) {
                (self.keep)(&slot.id, ticket, generation);
            }
            self.settle(&slot.id, &mut entry);
            return Ok(outcome);
        }
    }

    fn settle(&self, id: &Arc<str>, entry: &mut Entry) {
        entry.is_gone = entry.group.is_blank();
        let bytes = if entry.is_gone { 0 } else { entry.group.bytes() };
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.bytes.fetch_sub(entry.bytes, Ordering::Relaxed);
        entry.bytes = bytes;
        // A group whose changes are not stored yet must remain, so that they are stored in order.
        let deadline = entry.group.deadline();
        let is_unused = entry.group.is_unused() && !entry.group.has_changed;
        if !entry.is_gone && (deadline, is_unused) == (entry.deadline, entry.is_unused) {
            return;
        }
        let mut table = self.table.lock();
        let before = table.timers.first().map(|(at, _)| *at);
        table.forget(id, entry);
        entry.deadline = deadline;
        entry.is_unused = is_unused;
        if entry.is_gone {
            table.groups.remove(id);
        } else {
            table.timers.extend(deadline.map(|at| (at, Arc::clone(id))));
            table.unused.extend(is_unused.then(|| Arc::clone(id)));
        }
        let after = table.timers.first().map(|(at, _)| *at);
        drop(table);
        if after.is_some_and(|after| before.is_none_or(|before| after < before)) {
            self.earlier.notify_one();
        }
    }
}

impl Table {
    fn find_or_add(&mut self, now: u64, id: &str) -> Arc<Slot> {
        if let Some(slot) = self.groups.get(id) {
            return Arc::clone(slot);
        }
        let id: Arc<str> = id.into();
        let entry =
            Entry { group: Group::new(now), bytes: 0, deadline: None, is_unused: false, is_gone: false };
        let slot = Arc::new(Slot { id: Arc::clone(&id), entry: Mutex::new(entry) });
        self.groups.insert(id, Arc::clone(&slot));
        slot
    }

    /// Returns a group with a due timeout.
    fn due(&self, now: u64) -> Option<Arc<str>> {
        self.timers.first().filter(|(at, _)| *at <= now).map(|(_, id)| Arc::clone(id))
    }

    /// Removes a group's timer and its entry in `unused`, but not the group.
    fn forget(&mut self, id: &Arc<str>, entry: &Entry) {
        if let Some(at) = entry.deadline {
            self.timers.remove(&(at, Arc::clone(id)));
        }
        if entry.is_unused {
            self.unused.remove(id);
        }
    }
}
