//! A consumer group with its members and generation (Kafka's classic protocol).
//!
//! Nothing in this file blocks or reads a clock. The current time is a parameter in milliseconds, and due
//! responses are returned as [`Due`]. `rebalance` implements the transition to the next generation.

mod state;

use std::collections::BTreeMap;

use verbatim_protocol::error::ErrorCode;

use super::generation::Ticket;
use super::member::{Member, Members};
use super::messages::{Due, Join, Joined, Leaving, MemberIdentity, Response, Sync, Synced, Token};
pub(crate) use state::State;

/// The limits for groups and members.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// The maximum number of members (Kafka's `group.max.size`).
    pub(crate) members_max: usize,
    /// The time that an empty group waits for more members before its first generation.
    pub(crate) initial_delay_ms: u64,
    /// The minimum and the maximum session timeout.
    pub(crate) session_ms: (u64, u64),
}

/// The timeout for joining members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct JoinTimer {
    pub(super) at: u64,
    /// The time by which the first generation may still be delayed, or `None` for later generations.
    pub(super) more: Option<u64>,
}

/// A consumer group.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(super) state: State,
    /// The time at which the group entered its state.
    pub(super) since: u64,
    pub(super) generation: i32,
    pub(super) protocol_type: Option<String>,
    pub(super) protocol: Option<String>,
    pub(super) leader: Option<String>,
    pub(super) members: Members,
    /// Ids of static members by instance id.
    pub(super) statics: BTreeMap<String, String>,
    /// Assigned ids that have not joined yet, each with its expiration time.
    pub(super) pending: BTreeMap<String, u64>,
    pub(super) join_timer: Option<JoinTimer>,
    pub(super) sync_until: Option<u64>,
    /// Whether a member joined during the delay before the first generation.
    pub(super) grew: bool,
    /// Whether the generation or its members have changed since they were last submitted for storage.
    pub(super) has_changed: bool,
    /// The write in progress.
    pub(super) keeping: Option<Ticket>,
}

impl Group {
    pub(crate) fn new(now: u64) -> Self {
        Self {
            state: State::Empty,
            since: now,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: Members::default(),
            statics: BTreeMap::new(),
            pending: BTreeMap::new(),
            join_timer: None,
            sync_until: None,
            grew: false,
            has_changed: false,
            keeping: None,
        }
    }

    pub(crate) const fn state(&self) -> State {
        self.state
    }

    pub(crate) const fn since(&self) -> u64 {
        self.since
    }

    pub(crate) fn protocol_type(&self) -> &str {
        self.protocol_type.as_deref().unwrap_or_default()
    }

    pub(crate) fn protocol(&self) -> &str {
        self.protocol.as_deref().unwrap_or_default()
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.members.iter()
    }

    /// Returns true if the group has no members and no assigned ids that may join.
    pub(crate) fn is_unused(&self) -> bool {
        self.state == State::Empty && self.pending.is_empty()
    }

    /// Returns true if the group never had members, so that it need not be kept.
    pub(crate) fn is_blank(&self) -> bool {
        self.is_unused() && self.generation == 0
    }

    /// Resets a group without members. Returns true if it had any state.
    pub(crate) fn clear(&mut self) -> Result<bool, ErrorCode> {
        if !self.is_unused() {
            return Err(ErrorCode::NonEmptyGroup);
        }
        let was_there = !self.is_blank();
        *self = Self::new(self.since);
        Ok(was_there)
    }

    pub(crate) fn bytes(&self) -> usize {
        let pending = self.pending.keys().map(|id| id.len().saturating_add(100));
        pending.fold(self.members.bytes().saturating_add(200), usize::saturating_add)
    }

    /// Returns the time at which [`Self::tick`] must be called next.
    pub(crate) fn deadline(&self) -> Option<u64> {
        let members = self.members.values().filter_map(Member::expires);
        let timers = self.join_timer.map(|timer| timer.at).into_iter().chain(self.sync_until);
        members.chain(self.pending.values().copied()).chain(timers).min()
    }

    /// Handles JoinGroup. The response is added to `due` by this call or a later one.
    pub(crate) fn join(&mut self, now: u64, rules: &Rules, join: &Join, token: Token, due: &mut Due) {
        let refused = match self.admit(rules, join) {
            Err(error) if error == ErrorCode::GroupMaxSizeReached => Joined::refused("", error),
            Err(error) => Joined::refused(&join.member_id, error),
            Ok(()) if join.member_id.is_empty() => match self.join_new(now, rules, join, token, due) {
                Some(refused) => refused,
                None => return,
            },
            Ok(()) => match self.rejoin(now, rules, join, token, due) {
                Err(error) => Joined::refused(&join.member_id, error),
                Ok(()) => return,
            },
        };
        due.push((token, Response::Join(refused)));
    }

    fn admit(&self, rules: &Rules, join: &Join) -> Result<(), ErrorCode> {
        if !(rules.session_ms.0..=rules.session_ms.1).contains(&join.session_ms) {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        let fits = match self.state {
            State::Empty => !join.protocol_type.is_empty() && !join.protocols.is_empty(),
            _ => self.protocol_type() == join.protocol_type && self.has_common(&join.protocols),
        };
        if !fits {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let known = self.members.get(&join.member_id);
        let replaced = join.instance.as_ref().and_then(|instance| self.statics.get(instance));
        if !self.members.has_room(join.bytes(), replaced.unwrap_or(&join.member_id)) {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        let has_room = match self.state {
            State::Empty => {
                self.pending.len() < rules.members_max || self.pending.contains_key(&join.member_id)
            }
            State::PreparingRebalance => {
                let waiting = self.members.values().filter(|member| member.joining.is_some()).count();
                known.is_some_and(|member| member.joining.is_some()) || waiting < rules.members_max
            }
            _ => known.is_some() || self.members.len() < rules.members_max,
        };
        if has_room || replaced.is_some() { Ok(()) } else { Err(ErrorCode::GroupMaxSizeReached) }
    }

    /// Adds a member without an id. Returns a response if the member cannot join yet.
    fn join_new(
        &mut self,
        now: u64,
        rules: &Rules,
        join: &Join,
        token: Token,
        due: &mut Due,
    ) -> Option<Joined> {
        let id = join.fresh_id.as_str();
        if let Some(instance) = &join.instance {
            match self.statics.get(instance).cloned() {
                Some(old) => self.replace(now, rules, (&old, id), join, token, due),
                None => self.add(now, rules, id, join, token, due),
            }
            return None;
        }
        if !join.needs_known_id {
            self.add(now, rules, id, join, token, due);
            return None;
        }
        if self.pending.len() >= rules.members_max {
            return Some(Joined::refused("", ErrorCode::GroupMaxSizeReached));
        }
        self.pending.insert(id.to_owned(), now.saturating_add(join.session_ms));
        Some(Joined::refused(id, ErrorCode::MemberIdRequired))
    }

    fn rejoin(
        &mut self,
        now: u64,
        rules: &Rules,
        join: &Join,
        token: Token,
        due: &mut Due,
    ) -> Result<(), ErrorCode> {
        let id = join.member_id.as_str();
        if self.pending.contains_key(id) && join.instance.is_none() {
            self.add(now, rules, id, join, token, due);
            return Ok(());
        }
        let member = self.known(id, join.instance.as_deref())?;
        let is_same = member.protocols() == join.protocols;
        let is_repeated = match self.state {
            State::Empty => return Err(ErrorCode::UnknownMemberId),
            State::CompletingRebalance => is_same,
            // A JoinGroup request of the leader always starts a rebalance.
            State::Stable => is_same && self.leader.as_deref() != Some(id),
            State::PreparingRebalance => false,
        };
        if is_repeated {
            // The member did not receive the response for this generation.
            let response = self.joined(id);
            self.members.get_mut(id).into_iter().for_each(|member| member.heard(now));
            due.push((token, Response::Join(response)));
            return Ok(());
        }
        self.members.update(id, join);
        if let Some(member) = self.members.get_mut(id) {
            let before = member.joining.replace(token);
            due.extend(before.map(|token| (token, replaced_join(id))));
        }
        self.rebalance(now, rules, due);
        Ok(())
    }

    fn add(&mut self, now: u64, rules: &Rules, id: &str, join: &Join, token: Token, due: &mut Due) {
        let mut member = Member::new(join);
        member.joining = Some(token);
        member.deadline = now.saturating_add(super::rebalance::NEW_MEMBER_MS);
        self.pending.remove(id);
        if let Some(instance) = &join.instance {
            self.statics.insert(instance.clone(), id.to_owned());
        }
        if self.state == State::Empty {
            self.protocol_type = Some(join.protocol_type.clone());
        }
        self.grew |= self.state == State::PreparingRebalance && self.generation == 0;
        self.leader.get_or_insert_with(|| id.to_owned());
        self.members.insert(id.to_owned(), member);
        self.rebalance(now, rules, due);
    }

    /// Replaces a static member that returned with a new id.
    fn replace(
        &mut self,
        now: u64,
        rules: &Rules,
        (old, new): (&str, &str),
        join: &Join,
        token: Token,
        due: &mut Due,
    ) {
        let Some(mut member) = self.members.remove(old) else { return };
        let leader = self.leader.clone();
        if leader.as_deref() == Some(old) {
            self.leader = Some(new.to_owned());
        }
        if let Some(instance) = &join.instance {
            self.statics.insert(instance.clone(), new.to_owned());
        }
        let fenced = ErrorCode::FencedInstanceId;
        let waiting =
            member.joining.take().map(|token| (token, Response::Join(Joined::refused(old, fenced))));
        due.extend(waiting);
        due.extend(member.syncing.take().map(|token| (token, Response::Sync(Synced::refused(fenced)))));
        let returning = member.returning.take();
        due.extend(returning.map(|(token, _)| (token, Response::Join(Joined::refused(old, fenced)))));
        member.heard(now);
        self.members.insert(new.to_owned(), member);
        self.members.update(new, join);
        if self.state == State::Stable && self.choose() == self.protocol {
            let mut response = self.joined(new);
            if join.may_skip {
                response.skip_assignment = !response.members.is_empty();
            } else {
                // The previous leader is returned, so that the member does not send an assignment.
                response.leader = leader.unwrap_or_default();
                response.members = Vec::new();
            }
            if let Some(member) = self.members.get_mut(new) {
                member.returning = Some((token, response));
            }
            self.has_changed = true;
            return;
        }
        self.members.get_mut(new).into_iter().for_each(|member| member.joining = Some(token));
        self.rebalance(now, rules, due);
    }

    /// Handles SyncGroup. The response is added to `due` by this call or a later one.
    pub(crate) fn sync(
        &mut self,
        now: u64,
        who: MemberIdentity<'_>,
        sync: Sync,
        token: Token,
        due: &mut Due,
    ) {
        let is_time = match self.state {
            State::Empty => Err(ErrorCode::UnknownMemberId),
            State::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            State::CompletingRebalance | State::Stable => Ok(()),
        };
        let bytes = sync.assignments.iter().map(|(_, bytes)| bytes.len()).fold(0, usize::saturating_add);
        let fits = self.state != State::CompletingRebalance || self.members.has_room(bytes, "");
        let fits = if fits { Ok(()) } else { Err(ErrorCode::GroupMaxSizeReached) };
        let checked = self.check(who).and_then(|()| self.check_protocol(&sync)).and(is_time).and(fits);
        if let Err(error) = checked {
            due.push((token, Response::Sync(Synced::refused(error))));
            return;
        }
        let Some(member) = self.members.get_mut(who.member_id) else { return };
        member.synced = true;
        member.heard(now);
        let before = member.syncing.replace(token);
        due.extend(
            before.map(|token| (token, Response::Sync(Synced::refused(ErrorCode::RebalanceInProgress)))),
        );
        let leads = self.leader.as_deref() == Some(who.member_id);
        if self.state == State::CompletingRebalance && leads {
            self.assign(sync.assignments);
            self.enter(now, State::Stable);
            self.has_changed = true;
        }
        if self.state == State::Stable && self.is_kept() {
            self.send_assignments(now, due);
        }
    }

    fn check_protocol(&self, sync: &Sync) -> Result<(), ErrorCode> {
        let same_type = sync.protocol_type.is_none() || sync.protocol_type == self.protocol_type;
        let same = sync.protocol.is_none() || sync.protocol == self.protocol;
        if same_type && same { Ok(()) } else { Err(ErrorCode::InconsistentGroupProtocol) }
    }

    /// Handles Heartbeat.
    pub(crate) fn heartbeat(&mut self, now: u64, who: MemberIdentity<'_>) -> Result<(), ErrorCode> {
        self.check(who)?;
        if let Some(member) = self.members.get_mut(who.member_id) {
            member.heard(now);
        }
        match self.state {
            State::Empty => Err(ErrorCode::UnknownMemberId),
            State::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            State::CompletingRebalance | State::Stable => Ok(()),
        }
    }

    /// Handles LeaveGroup. The remaining members are rebalanced once.
    pub(crate) fn leave(
        &mut self,
        now: u64,
        rules: &Rules,
        members: &[Leaving<'_>],
        due: &mut Due,
    ) -> Vec<Result<(), ErrorCode>> {
        let left: Vec<_> = members.iter().map(|member| self.leave_one(*member, due)).collect();
        if left.iter().any(Result::is_ok) {
            self.rebalance_without(now, rules, due);
        }
        left
    }

    /// Removes a member by id, or by instance id alone.
    fn leave_one(&mut self, (id, instance): Leaving<'_>, due: &mut Due) -> Result<(), ErrorCode> {
        let id = match instance {
            Some(instance) if id.is_empty() => {
                self.statics.get(instance).cloned().ok_or(ErrorCode::UnknownMemberId)?
            }
            _ => id.to_owned(),
        };
        if self.pending.remove(&id).is_none() {
            self.known(&id, instance)?;
            self.remove(&id, due);
        }
        Ok(())
    }

    /// Checks whether a client may commit offsets. A commit by a member restarts its session timeout.
    pub(crate) fn commit(&mut self, now: u64, who: MemberIdentity<'_>) -> Result<(), ErrorCode> {
        if who.generation < 0 && self.state == State::Empty {
            return Ok(());
        }
        if self.is_blank() {
            return Err(ErrorCode::IllegalGeneration);
        }
        if who.generation < 0 && who.member_id.is_empty() && who.instance.is_none() {
            // Clients that are not members may commit only if the group has none.
            return Err(ErrorCode::UnknownMemberId);
        }
        self.check(who)?;
        if self.state == State::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        if let Some(member) = self.members.get_mut(who.member_id) {
            member.heard(now);
        }
        Ok(())
    }

    /// Checks that the member is in the group with this instance id and generation.
    fn check(&self, who: MemberIdentity<'_>) -> Result<(), ErrorCode> {
        self.known(who.member_id, who.instance)?;
        if who.generation == self.generation { Ok(()) } else { Err(ErrorCode::IllegalGeneration) }
    }

    fn known(&self, id: &str, instance: Option<&str>) -> Result<&Member, ErrorCode> {
        if let Some(instance) = instance {
            let holder = self.statics.get(instance).ok_or(ErrorCode::UnknownMemberId)?;
            if holder != id {
                return Err(ErrorCode::FencedInstanceId);
            }
        }
        self.members.get(id).ok_or(ErrorCode::UnknownMemberId)
    }

    /// Processes due timeouts and removes members whose session has expired.
    pub(crate) fn tick(&mut self, now: u64, rules: &Rules, due: &mut Due) {
        let late = self.late(now);
        let pending = self.pending.len();
        self.pending.retain(|_, until| *until > now);
        late.iter().for_each(|id| self.remove(id, due));
        self.sync_until = self.sync_until.filter(|until| *until > now);
        if !late.is_empty() || self.pending.len() < pending {
            self.rebalance_without(now, rules, due);
        }
        if self.join_timer.is_some_and(|timer| timer.at <= now) {
            self.stop_waiting(now, rules, due);
        }
    }

    fn late(&self, now: u64) -> Vec<String> {
        let is_sync_late = self.sync_until.is_some_and(|until| until <= now);
        let is_late =
            |member: &Member| member.expires().is_some_and(|at| at <= now) || is_sync_late && !member.synced;
        self.members.iter().filter(|(_, member)| is_late(member)).map(|(id, _)| id.clone()).collect()
    }

    pub(super) fn remove(&mut self, id: &str, due: &mut Due) {
        let Some(mut member) = self.members.remove(id) else { return };
        let unknown = ErrorCode::UnknownMemberId;
        due.extend(member.joining.take().map(|token| (token, Response::Join(Joined::refused(id, unknown)))));
        due.extend(member.syncing.take().map(|token| (token, Response::Sync(Synced::refused(unknown)))));
        let returning = member.returning.take();
        due.extend(returning.map(|(token, _)| (token, Response::Join(Joined::refused(id, unknown)))));
        if let Some(instance) = member.instance {
            self.statics.remove(&instance);
        }
        if self.leader.as_deref() == Some(id) {
            self.leader = self.members.keys().next().cloned();
        }
    }

    pub(super) fn enter(&mut self, now: u64, state: State) {
        self.state = state;
        self.since = now;
    }
}

/// Creates the response to a JoinGroup request that a newer one of the same member replaces.
fn replaced_join(id: &str) -> Response {
    Response::Join(Joined::refused(id, ErrorCode::RebalanceInProgress))
}
