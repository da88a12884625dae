//! Tracks the confirmations of the coordinator, and for how long the member therefore cannot be expelled.
//!
//! The coordinator expels a member that sends no heartbeat for the session timeout, or that does not complete a rebalance
//! within the rebalance timeout. Both times count from when a request was sent, because it was handled later.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use verbatim_protocol::protocol::StrBytes;

/// The time between the end of a lease and the earliest moment at which another member can get the partition.
pub(super) const MARGIN: Duration = Duration::from_secs(2);
/// The session timeouts to try, in seconds. The first one is the lowest that Apache Kafka allows by default.
const TIMEOUTS: [u64; 8] = [6, 10, 15, 30, 45, 60, 120, 300];
/// The rebalance timeout, in session timeouts. A rebalance waits up to one of them for a dead member.
const REBALANCE_SESSIONS: u32 = 5;

/// A period in which the member certainly belongs to the group. It cannot be extended after its end.
#[derive(Debug)]
pub(super) struct Term {
    end: Mutex<Instant>,
}

impl Term {
    pub(super) fn is_running(&self) -> bool {
        let end = self.end();
        Instant::now() < *end
    }

    fn end(&self) -> MutexGuard<'_, Instant> {
        self.end.lock()
    }

    fn extend(&self, until: Instant) {
        let mut end = self.end();
        if Instant::now() < *end {
            *end = until.max(*end);
        }
    }
}

/// The member's state in the group.
#[derive(Debug, Default)]
pub(super) struct Session {
    /// The id that the coordinator has given to the member; empty if there is none.
    pub(super) member: StrBytes,
    /// The generation that it last joined.
    pub(super) generation: Option<i32>,
    /// The number of its attempts to join.
    round: u64,
    /// True if it has the assignment of this generation, and knows of no later rebalance.
    is_synced: bool,
    /// The index of the session timeout in `TIMEOUTS`.
    timeout: usize,
    tenure: Option<Tenure>,
}

#[derive(Debug)]
struct Tenure {
    term: Arc<Term>,
    /// The last time at which no rebalance was waiting for the member.
    settled: Instant,
    /// True once a heartbeat was confirmed. SyncGroup does not always restart the session timeout.
    is_confirmed: bool,
}

/// The circumstances in which a heartbeat was sent.
#[derive(Debug, Clone)]
pub(super) struct SentHeartbeat {
    pub(super) member: StrBytes,
    pub(super) generation: i32,
    round: u64,
    is_synced: bool,
    sent: Instant,
}

impl Session {
    pub(super) fn timeout(&self) -> Duration {
        Duration::from_secs(TIMEOUTS.get(self.timeout).copied().unwrap_or_default())
    }

    pub(super) fn rebalance_timeout(&self) -> Duration {
        self.timeout() * REBALANCE_SESSIONS
    }

    /// Selects the next session timeout. Returns false if all have been tried.
    pub(super) fn try_next_timeout(&mut self) -> bool {
        self.end_term();
        self.timeout = (self.timeout + 1) % TIMEOUTS.len();
        self.timeout != 0
    }

    /// Returns the term for new leases.
    pub(super) fn term(&self) -> Option<&Arc<Term>> {
        let tenure = self.tenure.as_ref().filter(|tenure| tenure.is_confirmed && tenure.term.is_running());
        tenure.map(|tenure| &tenure.term)
    }

    /// Returns the time at which the term ends unless it is extended.
    pub(super) fn term_end(&self) -> Option<Instant> {
        self.tenure.as_ref().map(|tenure| *tenure.term.end())
    }

    /// Ends all leases. Only a new assignment starts another term: a coordinator that is loading its groups confirms the
    /// heartbeats of members that were expelled long ago.
    pub(super) fn end_term(&mut self) {
        if let Some(tenure) = self.tenure.take() {
            *tenure.term.end() = Instant::now();
        }
        self.is_synced = false;
    }

    /// Notices that the term is over.
    pub(super) fn expire(&mut self) {
        if self.tenure.as_ref().is_some_and(|tenure| !tenure.term.is_running()) {
            self.end_term();
        }
    }

    /// Forgets the member's id after the coordinator has done so.
    pub(super) fn forget(&mut self) {
        self.end_term();
        self.member = StrBytes::default();
        self.generation = None;
    }

    /// Returns true if the member is in the group and must join it again.
    pub(super) fn must_join(&self) -> bool {
        self.generation.is_some() && !self.is_synced
    }

    pub(super) fn begin_round(&mut self) {
        self.round += 1;
        self.is_synced = false;
    }

    /// Records an assignment that was requested at this time.
    pub(super) fn synced(&mut self, sent: Instant) {
        self.expire();
        let end = Mutex::new(sent + self.timeout().saturating_sub(MARGIN));
        let first = || Tenure { term: Arc::new(Term { end }), settled: sent, is_confirmed: false };
        self.tenure.get_or_insert_with(first).settled = sent;
        self.is_synced = true;
    }

    /// Returns the circumstances of a heartbeat that is sent now, or `None` if the member has not joined.
    pub(super) fn beat(&self) -> Option<SentHeartbeat> {
        let member = self.member.clone();
        let round = self.round;
        let is_synced = self.is_synced;
        Some(SentHeartbeat { member, generation: self.generation?, round, is_synced, sent: Instant::now() })
    }

    /// Returns true if a heartbeat was sent with the assignment that the member still considers the latest.
    pub(super) fn is_current(&self, beat: &SentHeartbeat) -> bool {
        beat.is_synced && self.is_synced && beat.round == self.round
    }

    /// Extends the term after the coordinator has accepted a heartbeat.
    pub(super) fn heard(&mut self, beat: &SentHeartbeat, is_rebalancing: bool) {
        let timeout = self.timeout();
        let rebalance_timeout = self.rebalance_timeout();
        let is_current = self.is_current(beat);
        self.is_synced &= !(is_current && is_rebalancing);
        let Some(tenure) =
            self.tenure.as_mut().filter(|tenure| tenure.is_confirmed || beat.sent >= tenure.settled)
        else {
            return;
        };
        if is_current && !is_rebalancing {
            tenure.settled = beat.sent;
        }
        tenure.term.extend((beat.sent + timeout).min(tenure.settled + rebalance_timeout) - MARGIN);
        tenure.is_confirmed = true;
    }
}
