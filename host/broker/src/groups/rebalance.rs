//! The transition to the next generation: members join, a protocol is chosen, and the leader sends the
//! assignment.

use std::collections::BTreeMap;

use bytes::Bytes;
use verbatim_protocol::error::ErrorCode;

use super::group::{Group, JoinTimer, Rules, State};
use super::messages::{Due, Joined, Response, Synced};

/// The session timeout of a member that has not been in a generation yet, in milliseconds, as in Kafka.
pub(super) const NEW_MEMBER_MS: u64 = 300_000;

impl Group {
    /// Starts a rebalance. Completes it if all members have joined.
    pub(super) fn rebalance(&mut self, now: u64, rules: &Rules, due: &mut Due) {
        if self.state != State::PreparingRebalance {
            self.prepare(now, rules, due);
        }
        self.complete_if_all_joined(now, due);
    }

    /// Handles the removal of members.
    pub(super) fn rebalance_without(&mut self, now: u64, rules: &Rules, due: &mut Due) {
        match self.state {
            State::Empty => {}
            State::PreparingRebalance => self.complete_if_all_joined(now, due),
            State::CompletingRebalance | State::Stable => self.rebalance(now, rules, due),
        }
    }

    fn prepare(&mut self, now: u64, rules: &Rules, due: &mut Due) {
        self.sync_until = None;
        let again = Synced::refused(ErrorCode::RebalanceInProgress);
        let is_unassigned = self.state == State::CompletingRebalance;
        for member in self.members.values_mut() {
            // The session timeout did not run while the member waited.
            if is_unassigned || member.is_waiting() {
                member.heard(now);
            }
            due.extend(member.syncing.take().map(|token| (token, Response::Sync(again.clone()))));
            if let Some((token, _)) = member.returning.take() {
                member.joining = Some(token);
            }
        }
        if is_unassigned {
            self.members.clear_assignments();
        }
        let wait = self.rebalance_ms();
        self.join_timer = Some(if self.state == State::Empty {
            let delay = rules.initial_delay_ms.min(wait);
            JoinTimer { at: now.saturating_add(delay), more: Some(wait.saturating_sub(delay)) }
        } else {
            JoinTimer { at: now.saturating_add(wait), more: None }
        });
        self.grew = false;
        self.enter(now, State::PreparingRebalance);
    }

    /// Returns the longest rebalance timeout of the members.
    fn rebalance_ms(&self) -> u64 {
        self.members.values().map(|member| member.rebalance_ms).max().unwrap_or(0)
    }

    /// Completes the rebalance if all members have joined. The first generation always waits for its timer,
    /// because more members may be starting.
    fn complete_if_all_joined(&mut self, now: u64, due: &mut Due) {
        let is_first = self.join_timer.is_some_and(|timer| timer.more.is_some()) && !self.members.is_empty();
        let all = self.pending.is_empty() && self.members.values().all(|member| member.joining.is_some());
        if self.state == State::PreparingRebalance && all && !is_first {
            self.complete(now, due);
        }
    }

    /// Handles the end of the timeout for joining.
    pub(super) fn stop_waiting(&mut self, now: u64, rules: &Rules, due: &mut Due) {
        if let Some(more) = self.join_timer.and_then(|timer| timer.more)
            && self.grew
            && more > 0
        {
            let delay = rules.initial_delay_ms.min(more).max(1);
            self.grew = false;
            self.join_timer =
                Some(JoinTimer { at: now.saturating_add(delay), more: Some(more.saturating_sub(delay)) });
            return;
        }
        let absent = |(id, member): (&String, &super::member::Member)| {
            (member.joining.is_none() && member.instance.is_none()).then(|| id.clone())
        };
        let absent: Vec<String> = self.members.iter().filter_map(absent).collect();
        absent.iter().for_each(|id| self.remove(id, due));
        let none_joined = self.members.values().all(|member| member.joining.is_none());
        if none_joined && !self.members.is_empty() {
            // Only absent static members remain. They stay until their sessions expire.
            let wait = self.rebalance_ms().max(1);
            self.join_timer = Some(JoinTimer { at: now.saturating_add(wait), more: None });
            return;
        }
        self.complete(now, due);
    }

    fn complete(&mut self, now: u64, due: &mut Due) {
        self.join_timer = None;
        self.grew = false;
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        if self.members.is_empty() {
            self.protocol = None;
            self.leader = None;
            self.enter(now, State::Empty);
            self.has_changed = true;
            return;
        }
        self.elect();
        self.protocol = self.choose();
        self.enter(now, State::CompletingRebalance);
        self.sync_until = Some(now.saturating_add(self.rebalance_ms()));
        self.members.clear_assignments();
        let ids: Vec<String> = self.members.keys().cloned().collect();
        for id in ids {
            let response = self.joined(&id);
            let Some(member) = self.members.get_mut(&id) else { continue };
            member.synced = false;
            if let Some(token) = member.joining.take() {
                member.is_new = false;
                member.heard(now);
                due.push((token, Response::Join(response)));
            }
        }
    }

    /// Replaces the leader if it has not joined.
    fn elect(&mut self) {
        let joined = |id: &String| self.members.get(id).is_some_and(|member| member.joining.is_some());
        if !self.leader.as_ref().is_some_and(joined) {
            let other = self.members.iter().find(|(_, member)| member.joining.is_some());
            self.leader = other.map(|(id, _)| id.clone()).or_else(|| self.leader.take());
        }
    }

    /// Returns the protocol that all members support and most prefer. If several are equally preferred,
    /// returns the first by name.
    pub(super) fn choose(&self) -> Option<String> {
        let mut votes = BTreeMap::<&str, usize>::new();
        for member in self.members.values() {
            let wanted = member.protocols().iter().find(|(name, _)| self.members.all_support(name));
            if let Some((name, _)) = wanted {
                let count = votes.entry(name).or_default();
                *count = count.saturating_add(1);
            }
        }
        let best = votes.iter().max_by(|(a, x), (b, y)| x.cmp(y).then(b.cmp(a)));
        best.map(|(name, _)| (*name).to_owned())
    }

    /// Returns true if all members support one of these protocols.
    pub(super) fn has_common(&self, protocols: &[(String, Bytes)]) -> bool {
        protocols.iter().any(|(name, _)| self.members.all_support(name))
    }

    /// Returns the JoinGroup response for a member of the current generation.
    pub(super) fn joined(&self, id: &str) -> Joined {
        let leader = self.leader.clone().unwrap_or_default();
        let protocol = self.protocol();
        let members = if leader == id {
            let one = |(id, member): (&String, &super::member::Member)| {
                (id.clone(), member.instance.clone(), member.metadata(protocol))
            };
            self.members.iter().map(one).collect()
        } else {
            Vec::new()
        };
        Joined {
            error: ErrorCode::None,
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader,
            member_id: id.to_owned(),
            skip_assignment: false,
            members,
        }
    }

    /// Stores the leader's assignment. Members that it omits get an empty one.
    pub(super) fn assign(&mut self, assignments: Vec<(String, Bytes)>) {
        self.members.clear_assignments();
        assignments.into_iter().for_each(|(id, assignment)| self.members.assign(&id, assignment));
    }

    /// Sends the responses to all members that wait for their assignment or for confirmation of their new id.
    pub(super) fn send_assignments(&mut self, now: u64, due: &mut Due) {
        for member in self.members.values_mut() {
            if let Some((token, response)) = member.returning.take() {
                member.heard(now);
                due.push((token, Response::Join(response)));
            }
            let Some(token) = member.syncing.take() else { continue };
            member.heard(now);
            let response = Synced {
                error: ErrorCode::None,
                protocol_type: self.protocol_type.clone(),
                protocol: self.protocol.clone(),
                assignment: member.assignment(),
            };
            due.push((token, Response::Sync(response)));
        }
        if self.members.values().all(|member| member.synced) {
            self.sync_until = None;
        }
    }
}
