//! A member's task: joins the group when necessary, sends heartbeats, and leaves.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use verbatim_net::client::Connection;
use verbatim_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use verbatim_protocol::messages::join_group_response::JoinGroupResponseMember;
use verbatim_protocol::messages::leave_group_request::MemberIdentity;
use verbatim_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use verbatim_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::{ApiKey, ErrorCode};

use super::assign::assign;
use super::coordinator::{Coordinator, CoordinatorConnection};
use super::payload::{Assignment, PROTOCOL, PROTOCOL_TYPE, decode, encode};
use super::session::{MARGIN, SentHeartbeat};
use super::shared::{Shared, State};
use crate::cluster::{ClusterError, Fault};

/// The size of all subscriptions below which their assignment is not worth another thread.
const INLINE_BYTES: usize = 4096;
/// The interval between heartbeats. It is short because members learn of a rebalance from their responses.
const BEAT_EVERY: Duration = Duration::from_millis(300);
/// The time for which changes are collected for one rebalance.
const DEBOUNCE: Duration = Duration::from_millis(30);
/// The pauses before another attempt to join, after a retriable error and after any other.
const PAUSE: Duration = Duration::from_millis(200);
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(2);
/// The time after which retriable errors are reported.
const UNAVAILABLE_AFTER: Duration = Duration::from_secs(10);
/// The time limit for LeaveGroup. Without it, the others take over after the session timeout.
const LEAVE_MAX: Duration = Duration::from_secs(1);
/// The first version of LeaveGroup with a list of members.
const MEMBERS_FROM: i16 = 3;

struct Member {
    shared: Arc<Shared>,
    coordinator: Coordinator,
    /// Requests a heartbeat at once.
    beat_now: Notify,
    /// Signals that a heartbeat has shown that it is useless to wait for the responses of a rebalance.
    lost: Notify,
}

/// The reason why a round of JoinGroup and SyncGroup has brought no assignment.
enum RebalanceFailure {
    /// The protocol requires another round.
    Again,
    Fault(Fault),
}

impl From<Fault> for RebalanceFailure {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

/// Takes part in the group from the first wish until `leaving` is cancelled.
pub(super) async fn run(shared: Arc<Shared>, coordinator: Coordinator, leaving: CancellationToken) {
    let member = Member { shared, coordinator, beat_now: Notify::new(), lost: Notify::new() };
    let mut line = CoordinatorConnection::default();
    let take_part = async {
        member.rebalance_due().await;
        tokio::join!(member.coordinator.track(), member.rebalance(), member.beat(&mut line), member.expire())
    };
    leaving.run_until_cancelled(take_part).await;
    member.leave(&mut line).await;
}

impl Member {
    /// Waits until the member must join.
    async fn rebalance_due(&self) {
        loop {
            let now = Instant::now();
            let due = self.shared.update(|state| match state.session.must_join() {
                true => Some(now),
                false => state.ledger.rebalance_due(now),
            });
            match due {
                Some(due) if due <= now => return,
                Some(due) => drop(timeout(due - now, self.shared.wake.notified()).await),
                None => self.shared.wake.notified().await,
            }
            sleep(DEBOUNCE).await;
        }
    }

    /// Takes part in all rebalances. Never returns.
    async fn rebalance(&self) {
        let mut line = CoordinatorConnection::default();
        let mut failing = None;
        loop {
            self.rebalance_due().await;
            let begun = Instant::now();
            let result = tokio::select! {
                result = self.round(&mut line) => result,
                () = self.lost.notified() => Err(Fault::Passing("heartbeats are not confirmed".to_owned()).into()),
            };
            let (error, pause) = match result {
                Ok(()) | Err(RebalanceFailure::Again) => {
                    failing = None;
                    (None, DEBOUNCE)
                }
                Err(RebalanceFailure::Fault(Fault::Final(error))) => (Some(error), PAUSE_AFTER_REFUSAL),
                Err(RebalanceFailure::Fault(Fault::Passing(last) | Fault::Unknown(last))) => {
                    let (since, attempts) = failing.get_or_insert((begun, 0_u32));
                    *attempts = attempts.saturating_add(1);
                    let error = ClusterError::Unavailable { what: self.what(), attempts: *attempts, last };
                    ((since.elapsed() >= UNAVAILABLE_AFTER).then_some(error), PAUSE)
                }
            };
            if let Some(error) = error {
                tracing::debug!(%error, "cannot join the group");
                self.shared.update(|state| state.set_failure(Some(error)));
            }
            sleep(pause).await;
        }
    }

    /// Joins the group, and applies the new assignment.
    async fn round(&self, line: &mut CoordinatorConnection) -> Result<(), RebalanceFailure> {
        let (joined, patience) = self.join(line).await?;
        let JoinGroupResponse { member_id, generation_id, members, .. } = joined;
        let assignments = match members.iter().map(|member| member.metadata.len()).sum::<usize>() {
            ..INLINE_BYTES => Ok(assignments(members)),
            _ => tokio::task::spawn_blocking(|| assignments(members)).await,
        };
        let request = SyncGroupRequest::default()
            .with_group_id(self.coordinator.group.clone())
            .with_generation_id(generation_id)
            .with_member_id(member_id.clone())
            .with_protocol_type(Some(PROTOCOL_TYPE.into()))
            .with_protocol_name(Some(PROTOCOL.into()))
            .with_assignments(assignments.map_err(|error| Fault::Passing(error.to_string()))?);
        let sent = Instant::now();
        let response = self.coordinator.call(line, patience, |_| request).await?;
        self.shared.update(|state| self.check(state, &member_id, response.error_code))?;
        let assignment = decode::<Assignment>(response.assignment);
        self.shared.update(|state| {
            self.check(state, &member_id, 0)?;
            // The partitions of an unreadable assignment may be about to move.
            state.ledger.adopt(assignment.as_ref().unwrap_or(&Assignment::default()));
            assignment.map_err(|problem| {
                let what = format!("{}: the assignment from its leader is malformed: {problem}", self.what());
                Fault::Final(ClusterError::Contradictory(what))
            })?;
            state.session.synced(sent);
            state.set_failure(None);
            self.beat_now.notify_one();
            Ok(())
        })
    }

    /// Sends JoinGroup. Returns its response, and the time limit for the requests of a rebalance.
    async fn join(
        &self,
        line: &mut CoordinatorConnection,
    ) -> Result<(JoinGroupResponse, Duration), RebalanceFailure> {
        let (subscription, member, session_timeout, rebalance_timeout) = self.shared.update(|state| {
            let State { ledger, session, .. } = state;
            session.begin_round();
            (
                ledger.subscribe(Instant::now()),
                session.member.clone(),
                session.timeout(),
                session.rebalance_timeout(),
            )
        });
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(PROTOCOL.into())
            .with_metadata(encode(&subscription));
        let millis = |time: Duration| i32::try_from(time.as_millis()).unwrap_or(i32::MAX);
        let request = JoinGroupRequest::default()
            .with_group_id(self.coordinator.group.clone())
            .with_session_timeout_ms(millis(session_timeout))
            .with_rebalance_timeout_ms(millis(rebalance_timeout))
            .with_member_id(member.clone())
            .with_protocol_type(PROTOCOL_TYPE.into())
            .with_protocols(vec![protocol]);
        let patience = rebalance_timeout + session_timeout;
        let response = self.coordinator.call(line, patience, |_| request).await?;
        self.shared.update(|state| {
            if response.error_code == ErrorCode::MemberIdRequired.number() {
                state.session.member = response.member_id.clone();
                return Err(RebalanceFailure::Again);
            }
            self.check(state, &member, response.error_code)?;
            state.session.member = response.member_id.clone();
            state.session.generation = Some(response.generation_id);
            Ok(())
        })?;
        Ok((response, patience))
    }

    /// Handles the error code of a response to JoinGroup or SyncGroup for this member id.
    fn check(&self, state: &mut State, member: &StrBytes, code: i16) -> Result<(), RebalanceFailure> {
        match ErrorCode::from_number(code) {
            _ if state.session.member != *member => {}
            Some(ErrorCode::None) => return Ok(()),
            Some(ErrorCode::UnknownMemberId) => state.forget(),
            Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {}
            Some(ErrorCode::InvalidSessionTimeout) if state.session.try_next_timeout() => {}
            _ => return Err(Fault::of_code(&self.what(), code).into()),
        }
        Err(RebalanceFailure::Again)
    }

    /// Sends heartbeats, also during a rebalance, so that leases continue. Never returns.
    async fn beat(&self, line: &mut CoordinatorConnection) {
        loop {
            drop(timeout(BEAT_EVERY, self.beat_now.notified()).await);
            let (beat, patience) =
                self.shared.update(|state| (state.session.beat(), state.session.timeout() / 2));
            let Some(beat) = beat else { continue };
            let request = HeartbeatRequest::default()
                .with_group_id(self.coordinator.group.clone())
                .with_generation_id(beat.generation)
                .with_member_id(beat.member.clone());
            match self.coordinator.call(line, patience, |_| request).await {
                Ok(response) => self.shared.update(|state| self.heard(state, &beat, response.error_code)),
                Err(_) => self.lost.notify_waiters(),
            }
        }
    }

    /// Handles the response to a heartbeat. After other errors, the term ends by itself, and JoinGroup reports them.
    fn heard(&self, state: &mut State, beat: &SentHeartbeat, code: i16) {
        match ErrorCode::from_number(code) {
            _ if state.session.member != beat.member => {}
            Some(ErrorCode::None) => state.session.heard(beat, false),
            Some(ErrorCode::RebalanceInProgress) => state.session.heard(beat, true),
            Some(ErrorCode::IllegalGeneration) if state.session.is_current(beat) => state.session.end_term(),
            Some(ErrorCode::UnknownMemberId) => {
                state.forget();
                self.shared.wake.notify_one();
                self.lost.notify_waiters();
            }
            _ => {}
        }
    }

    /// Tells the interests when the term ends. Never returns.
    async fn expire(&self) {
        loop {
            let end = self.shared.update(|state| state.session.term_end());
            sleep_until(end.unwrap_or_else(|| Instant::now() + BEAT_EVERY)).await;
        }
    }

    async fn leave(&self, line: &mut CoordinatorConnection) {
        let member = self.shared.update(|state| {
            let member = state.session.member.clone();
            state.forget();
            state.set_failure(None);
            member
        });
        let dropped = async {
            while self.shared.update(|state| state.ledger.has_loans()) {
                self.shared.wake.notified().await;
                sleep(DEBOUNCE).await;
            }
        };
        drop(timeout(MARGIN, dropped).await);
        if member.is_empty() {
            return;
        }
        let request = |connection: &Connection| {
            let request = LeaveGroupRequest::default().with_group_id(self.coordinator.group.clone());
            match connection.version_of(ApiKey::LeaveGroup) {
                Ok(MEMBERS_FROM..) => {
                    request.with_members(vec![MemberIdentity::default().with_member_id(member)])
                }
                _ => request.with_member_id(member),
            }
        };
        drop(timeout(LEAVE_MAX, self.coordinator.call(line, LEAVE_MAX, request)).await);
    }

    fn what(&self) -> String {
        format!("membership in group {}", self.coordinator.group.as_str())
    }
}

/// Creates the assignments for the members that the group's leader receives. A member with a malformed subscription gets
/// nothing.
fn assignments(members: Vec<JoinGroupResponseMember>) -> Vec<SyncGroupRequestAssignment> {
    let read = |metadata: &Bytes| {
        let subscription = decode(metadata.clone());
        subscription
            .inspect_err(|problem| tracing::warn!(problem, "ignoring a malformed member of the group"))
    };
    let subscriptions: Vec<_> =
        members.iter().map(|member| read(&member.metadata).unwrap_or_default()).collect();
    let message = |(member, assignment): (JoinGroupResponseMember, Assignment)| {
        SyncGroupRequestAssignment::default()
            .with_member_id(member.member_id)
            .with_assignment(encode(&assignment))
    };
    members.into_iter().zip(assign(&subscriptions)).map(message).collect()
}
