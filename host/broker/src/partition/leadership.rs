//! The state of a partition that this host leads in a cluster: its followers and in-sync replicas.
//!
//! Requests of followers update it concurrently with the append thread. The rules are those of
//! [`verbatim_metadata::rules`], which an exhaustive model has checked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;
use verbatim_contract::Replica;
use verbatim_metadata::rules;

/// The state of a partition as the controller knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Assignment {
    /// The leader epoch.
    pub(crate) leader_epoch: i32,
    /// The number of changes.
    pub(crate) partition_epoch: i32,
    /// All replicas in the order of preference.
    pub(crate) replicas: Vec<i32>,
    /// The in-sync replicas.
    pub(crate) isr: Vec<i32>,
    /// The replicas whose broker is not running.
    pub(crate) offline: Vec<i32>,
    /// The replicas that are hosts.
    pub(crate) hosts: Vec<i32>,
    /// The lowest leader epoch of the cluster. Those of the source's batches are below it.
    pub(crate) epoch_boundary: i32,
    /// The value of `min.insync.replicas`, at most the number of replicas.
    pub(crate) min_insync: usize,
}

/// The leadership of this host for one partition.
#[derive(Debug)]
pub(crate) struct Leadership {
    node: i32,
    began: Instant,
    /// Wakes the task that sends requests to the controller.
    hurry: Arc<Notify>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    assignment: Assignment,
    /// The end of the log when this leader epoch began.
    start: i64,
    followers: BTreeMap<i32, Follower>,
    /// The log starts that followers have reported, also with fetches that diverge.
    starts: BTreeMap<i32, i64>,
    /// The stock replicas that may start above the end of the log, since this host has taken over.
    awaited: BTreeSet<i32>,
    /// The followers that the module permits to join the in-sync replicas.
    admitted: BTreeSet<i32>,
    /// The followers that the module keeps out of them, with its reasons.
    excluded: BTreeMap<i32, String>,
    /// In-sync replicas that have been proposed, until the controller has decided.
    proposed: Option<Vec<i32>>,
    /// Whether the response to the last proposal is missing, so that it must be repeated.
    repeats: bool,
    /// The end to which the log is truncated when the next leader epoch begins.
    truncation: Option<i64>,
    /// The durable end of this host's log.
    own: i64,
    high_watermark: i64,
}

/// The last position of a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Follower {
    /// Its log end. Offsets without batches count as replicated.
    position: i64,
    /// The end of its last batch.
    offset: i64,
    /// The number of its registration.
    broker_epoch: i64,
    /// The last time at which it had everything.
    caught_up: Instant,
    /// The time of its last fetch, and the end of this host's log at that time.
    fetched: (Instant, i64),
}

/// A fetch of a follower.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fetched {
    pub(crate) node: i32,
    pub(crate) broker_epoch: i64,
    pub(crate) offset: i64,
    /// The end of the last batch in this host's log.
    pub(crate) batches_end: i64,
    /// The end of this host's log.
    pub(crate) log_end: i64,
}

impl Leadership {
    /// Begins a leadership with a log that ends at `end` and is durable. Nothing is known about followers.
    pub(crate) fn new(
        node: i32,
        assignment: Assignment,
        end: i64,
        high_watermark: i64,
        hurry: Arc<Notify>,
    ) -> Self {
        let is_stock = |id: &i32| *id != node && !assignment.hosts.contains(id);
        let state = State {
            awaited: assignment.replicas.iter().copied().filter(is_stock).collect(),
            assignment,
            start: end,
            followers: BTreeMap::new(),
            starts: BTreeMap::new(),
            admitted: BTreeSet::new(),
            excluded: BTreeMap::new(),
            proposed: None,
            repeats: false,
            truncation: None,
            own: end,
            high_watermark,
        };
        Self { node, began: Instant::now(), hurry, state: Mutex::new(state) }
    }

    /// Adopts what this host knew about the starts of stock replicas in its previous leader epoch, unless this is a takeover.
    pub(crate) fn succeed(&self, before: &Self) {
        let known = before.assignment();
        let awaited = before.awaited();
        let mut state = self.state.lock();
        let Assignment { isr, hosts, .. } = &state.assignment;
        let has_other_hosts = hosts.iter().chain(&known.hosts).any(|id| *id != self.node);
        if !rules::is_takeover(true, isr.len(), has_other_hosts) {
            state.awaited.retain(|id| awaited.contains(id));
        }
    }

    /// Returns the state of the partition as the controller last reported it.
    pub(crate) fn assignment(&self) -> Assignment {
        self.state.lock().assignment.clone()
    }

    /// Returns the leader epoch.
    pub(crate) fn epoch(&self) -> i32 {
        self.state.lock().assignment.leader_epoch
    }

    /// Returns the end of the log when this leader epoch began.
    pub(crate) fn start(&self) -> i64 {
        self.state.lock().start
    }

    /// Applies a decision of the controller within the same leader epoch.
    pub(crate) fn assign(&self, assignment: Assignment) {
        let mut state = self.state.lock();
        if assignment.partition_epoch <= state.assignment.partition_epoch {
            // The response to a proposal may arrive before or after the same change in the metadata.
            state.assignment.offline = assignment.offline;
            state.assignment.hosts = assignment.hosts;
            state.assignment.min_insync = assignment.min_insync;
            state.assignment.epoch_boundary = assignment.epoch_boundary;
            return;
        }
        state.proposed = None;
        state.followers.retain(|node, _| assignment.replicas.contains(node));
        state.starts.retain(|node, _| assignment.replicas.contains(node));
        state.awaited.retain(|node| assignment.replicas.contains(node));
        state.excluded.retain(|node, _| assignment.replicas.contains(node));
        state.assignment = assignment;
    }

    /// Returns all replicas for the module.
    pub(crate) fn replicas(&self) -> Vec<Replica> {
        let state = self.state.lock();
        let Assignment { replicas, isr, offline, .. } = &state.assignment;
        let replica =
            |id: &i32| Replica { id: *id, in_sync: isr.contains(id), online: !offline.contains(id) };
        replicas.iter().map(replica).collect()
    }

    /// Returns true if this node is a replica, so that its fetches may count.
    pub(crate) fn has_replica(&self, node: i32) -> bool {
        node != self.node && self.state.lock().assignment.replicas.contains(&node)
    }

    /// Records a fetch that does not diverge. Returns true if the high watermark can advance.
    pub(crate) fn fetched(&self, fetched: Fetched, now: Instant) -> bool {
        let Fetched { node, broker_epoch, offset, batches_end, log_end } = fetched;
        let position = rules::position(offset, &batches_end, log_end);
        let mut state = self.state.lock();
        let before = state.followers.get(&node).copied();
        let caught_up = match before {
            Some(known) if position < log_end => {
                // While data is written all the time, a follower only ever reaches the end of its previous fetch.
                let (time, end) = known.fetched;
                if position >= end { time } else { known.caught_up }
            }
            Some(_) | None => now,
        };
        let fetched = (now, log_end);
        state.followers.insert(node, Follower { position, offset, broker_epoch, caught_up, fetched });
        state.awaited.remove(&node);
        let is_in_sync = state.assignment.isr.contains(&node);
        if !is_in_sync && state.proposed.is_none() && state.may_join(position) {
            self.hurry.notify_one();
        }
        state.next_high_watermark(self.node) > state.high_watermark
    }

    /// Records the log start of a follower. `None` means that it is about to change.
    pub(crate) fn set_start(&self, node: i32, start: Option<i64>) {
        let starts = &mut self.state.lock().starts;
        match start {
            Some(start) => starts.insert(node, start),
            None => starts.remove(&node),
        };
    }

    /// Returns the other replicas with their log starts, as far as they have reported them in this leader epoch.
    pub(crate) fn starts(&self) -> Vec<(i32, Option<i64>)> {
        let state = self.state.lock();
        let others = state.assignment.replicas.iter().filter(|id| **id != self.node);
        others.map(|id| (*id, state.starts.get(id).copied())).collect()
    }

    /// Returns the stock replicas that may start above the end of the log.
    pub(crate) fn awaited(&self) -> Vec<i32> {
        self.state.lock().awaited.iter().copied().collect()
    }

    /// Records that no replica starts above the end of the log.
    pub(crate) fn cover_starts(&self) {
        self.state.lock().awaited.clear();
    }

    /// Returns true if a follower of a running broker lacks batches up to `end`, and has stopped fetching before `since`.
    pub(crate) fn has_stalled_follower(&self, end: i64, since: Instant) -> bool {
        let state = self.state.lock();
        state.followers.iter().any(|(id, follower)| {
            !state.assignment.offline.contains(id) && follower.offset < end && follower.fetched.0 < since
        })
    }

    /// Returns the end to which the log must be truncated when the next leader epoch begins.
    pub(crate) fn truncation(&self) -> Option<i64> {
        self.state.lock().truncation
    }

    /// Requests a truncation. Returns false if it can take place at once, because there are no other replicas. Otherwise a
    /// new leader epoch has to begin first: consumers check their positions only then.
    pub(crate) fn delays_truncation(&self, to: i64) -> bool {
        let mut state = self.state.lock();
        if state.assignment.replicas.len() <= 1 {
            // The leader epoch continues with a shorter log.
            state.start = to.min(state.start);
            state.own = to.min(state.own);
            state.high_watermark = to.min(state.high_watermark);
            return false;
        }
        state.truncation = Some(to);
        self.hurry.notify_one();
        true
    }

    /// Records that this host's log is durable up to `end`, and returns the new high watermark.
    pub(crate) fn advance(&self, end: i64) -> i64 {
        let mut state = self.state.lock();
        state.own = end;
        state.high_watermark = state.next_high_watermark(self.node);
        state.high_watermark
    }

    /// Returns the followers that could join the in-sync replicas if the module permits it, with the ends of their logs.
    pub(crate) fn candidates(&self) -> Vec<(Replica, i64)> {
        let state = self.state.lock();
        let Assignment { isr, offline, .. } = &state.assignment;
        let is_candidate = |(id, follower): &(&i32, &Follower)| {
            let is_known = isr.contains(id) || offline.contains(id) || state.admitted.contains(id);
            !is_known && state.proposed.is_none() && state.may_join(follower.position)
        };
        let candidates = state.followers.iter().filter(is_candidate);
        let replica = |id: &i32| Replica { id: *id, in_sync: false, online: true };
        candidates.map(|(id, follower)| (replica(id), follower.position)).collect()
    }

    /// Permits a follower to join the in-sync replicas with the next proposal.
    pub(crate) fn admit(&self, node: i32) {
        let mut state = self.state.lock();
        state.admitted.insert(node);
        state.excluded.remove(&node);
    }

    /// Records why the module keeps a follower out of the in-sync replicas.
    pub(crate) fn exclude(&self, node: i32, reason: String) {
        self.state.lock().excluded.insert(node, reason);
    }

    /// Returns the running followers that the module keeps out of the in-sync replicas, with its reasons.
    pub(crate) fn excluded(&self) -> Vec<(i32, String)> {
        let state = self.state.lock();
        let running = state.excluded.iter().filter(|(id, _)| !state.assignment.offline.contains(id));
        running.map(|(id, reason)| (*id, reason.clone())).collect()
    }

    /// Returns the replicas whose logs have not been compared with this one since the leader epoch began.
    pub(crate) fn unverified(&self) -> Vec<i32> {
        let state = self.state.lock();
        let is_unverified = |id: &i32| *id != self.node && !state.followers.contains_key(id);
        state.assignment.replicas.iter().copied().filter(is_unverified).collect()
    }

    /// Returns the followers in sync that have batches up to this end.
    pub(crate) fn followers_at(&self, end: i64) -> Vec<i32> {
        let state = self.state.lock();
        let has_all = |id: &i32| state.followers.get(id).is_some_and(|follower| follower.offset >= end);
        state.assignment.isr.iter().copied().filter(has_all).collect()
    }

    /// Returns the in-sync replicas to propose, if they should change. A follower that has not caught up for `lag_max` leaves
    /// them. The proposal counts for the high watermark until the controller has decided.
    pub(crate) fn propose(&self, now: Instant, lag_max: Duration) -> Option<Proposal> {
        self.propose_with(|_, caught_up| now.duration_since(caught_up) < lag_max)
    }

    /// Performs [`Self::propose`] with another condition for followers to stay. It gets the last time at which a follower had
    /// everything.
    pub(crate) fn propose_with(&self, stays: impl Fn(i32, Instant) -> bool) -> Option<Proposal> {
        let mut state = self.state.lock();
        let isr = match &state.proposed {
            None => self.due(&state, stays)?,
            Some(isr) if state.repeats => isr.clone(),
            Some(_) => return None,
        };
        let epoch_of = |id: &i32| (*id, state.followers.get(id).map_or(-1, |known| known.broker_epoch));
        let proposal = Proposal {
            isr: isr.iter().map(epoch_of).collect(),
            leader_epoch: state.assignment.leader_epoch,
            partition_epoch: state.assignment.partition_epoch,
        };
        state.proposed = Some(isr);
        state.repeats = false;
        // The module is asked again when a replica returns.
        state.admitted.clear();
        Some(proposal)
    }

    /// Returns the in-sync replicas according to the last fetches, if they differ from the current ones.
    fn due(&self, state: &State, stays: impl Fn(i32, Instant) -> bool) -> Option<Vec<i32>> {
        let Assignment { isr, offline, .. } = &state.assignment;
        let keeps = |id: &i32| {
            let caught_up = state.followers.get(id).map_or(self.began, |follower| follower.caught_up);
            *id == self.node || stays(*id, caught_up)
        };
        let joins = |(id, follower): &(&i32, &Follower)| {
            let is_permitted = state.admitted.contains(id) && !offline.contains(id);
            is_permitted && !isr.contains(id) && state.may_join(follower.position)
        };
        let joining = state.followers.iter().filter(joins).map(|(id, _)| *id);
        let due: Vec<i32> = isr.iter().copied().filter(keeps).chain(joining).collect();
        (due != *isr).then_some(due)
    }

    /// Requests that the last proposal is sent again, because its response is missing.
    pub(crate) fn repeat(&self) {
        self.state.lock().repeats = true;
    }

    /// Discards a proposal that the controller has refused.
    pub(crate) fn withdraw(&self) {
        self.state.lock().proposed = None;
    }
}

impl State {
    fn may_join(&self, position: i64) -> bool {
        rules::may_join(&position, &self.high_watermark, &self.start)
    }

    /// Returns the high watermark that the known positions allow.
    fn next_high_watermark(&self, leader: i32) -> i64 {
        let isr = &self.assignment.isr;
        let proposed = self.proposed.iter().flatten();
        let position = |id: &i32| {
            if *id == leader {
                return self.own;
            }
            // An unknown position does not permit any progress.
            self.followers.get(id).map_or(self.high_watermark, |follower| follower.position)
        };
        let positions = isr.iter().chain(proposed).map(position);
        rules::high_watermark(self.high_watermark, positions, isr.len(), self.assignment.min_insync)
    }
}

/// Proposed in-sync replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Proposal {
    /// The replicas with the epochs of their registrations; -1 if unknown.
    pub(crate) isr: Vec<(i32, i64)>,
    pub(crate) leader_epoch: i32,
    pub(crate) partition_epoch: i32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn followers_replicate_what_the_only_replica_writes_after_a_truncation() {
        let alone = Assignment {
            leader_epoch: 9,
            partition_epoch: 0,
            replicas: vec![1],
            isr: vec![1],
            offline: Vec::new(),
            hosts: vec![1],
            epoch_boundary: 9,
            min_insync: 1,
        };
        let leadership = Leadership::new(1, alone.clone(), 100, 100, Arc::default());
        assert!(!leadership.delays_truncation(50));
        assert_eq!(leadership.advance(60), 60);
        let both = vec![1, 2];
        leadership.assign(Assignment { partition_epoch: 1, replicas: both.clone(), ..alone.clone() });
        let fetched = Fetched { node: 2, broker_epoch: 1, offset: 60, batches_end: 60, log_end: 60 };
        leadership.fetched(fetched, Instant::now());
        assert_eq!(leadership.candidates().len(), 1, "the follower has everything");
        let joined = Assignment { partition_epoch: 2, replicas: both.clone(), isr: both, ..alone };
        leadership.assign(joined);
        assert_eq!(leadership.advance(70), 60, "the follower lacks data");
    }
}
