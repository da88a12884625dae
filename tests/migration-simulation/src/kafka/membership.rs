//! A group of the classic protocol, with its rebalances and sessions.

use std::collections::BTreeMap;

use bytes::Bytes;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use verbatim_protocol::messages::join_group_response::JoinGroupResponseMember;
use verbatim_protocol::messages::{JoinGroupRequest, JoinGroupResponse, SyncGroupRequest, SyncGroupResponse};
use verbatim_protocol::protocol::StrBytes;

use super::clients::Share;
use super::offsets::Committed;
use super::{Partition, message, require};
use crate::system::{Ms, now};

#[derive(Default)]
pub(crate) struct Group {
    /// True while an application is a member.
    pub(crate) has_consumer: bool,
    pub(super) offsets: BTreeMap<Partition, Committed>,
    pub(crate) protocol_type: StrBytes,
    pub(super) protocol: StrBytes,
    /// The first one is the leader.
    pub(super) members: Vec<Member>,
    /// The ids that were handed out, and have not joined yet.
    pub(super) pending: Vec<StrBytes>,
    generation: i32,
    state: State,
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum State {
    #[default]
    Stable,
    Preparing {
        until: Ms,
    },
    Completing,
}

#[derive(Default)]
pub(super) struct Member {
    pub(super) id: StrBytes,
    /// Its assignors, each with the subscription.
    protocols: Vec<JoinGroupRequestProtocol>,
    pub(super) assignment: Bytes,
    session_timeout: Ms,
    rebalance_timeout: Ms,
    seen: Ms,
    is_joining: bool,
}

impl Member {
    pub(super) fn metadata(&self, protocol: &str) -> Option<Bytes> {
        Some(self.protocols.iter().find(|one| *one.name == *protocol)?.metadata.clone())
    }

    fn share(&self, protocol: &str) -> Share {
        (self.metadata(protocol).unwrap_or_default(), self.assignment.clone())
    }
}

impl Group {
    /// Returns the members in the order of their clients, unless there are none, or they rebalance.
    pub(crate) fn shares(&self) -> Option<Vec<Share>> {
        let mut shares = Vec::from_iter(self.members.iter().map(|one| one.share(&self.protocol)));
        shares.sort();
        (self.state() == "Stable").then_some(shares)
    }

    /// Returns the member that may commit. Anyone may without a generation, if the group is empty.
    pub(super) fn committer(&mut self, id: &StrBytes, generation: i32) -> Result<Option<Share>, ErrorCode> {
        if generation < 0 && self.is_empty() {
            return Ok(None);
        }
        let state = self.state;
        let protocol = self.protocol.clone();
        let share = self.current(id, generation)?.share(&protocol);
        require(state != State::Completing, ErrorCode::RebalanceInProgress).map(|()| Some(share))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty() && !self.has_consumer
    }

    pub(super) fn state(&self) -> &'static str {
        match self.state {
            _ if self.is_empty() => "Empty",
            State::Stable => "Stable",
            State::Preparing { .. } => "PreparingRebalance",
            State::Completing => "CompletingRebalance",
        }
    }

    pub(super) fn join(&mut self, request: &JoinGroupRequest) -> Result<(), ErrorCode> {
        let id = &request.member_id;
        let protocols = &request.protocols;
        require(protocols.iter().any(|one| self.supports(&one.name)), ErrorCode::InconsistentGroupProtocol)?;
        self.members.extend(
            self.pending.extract_if(.., |one| one == id).map(|id| Member { id, ..Member::default() }),
        );
        self.protocol_type = request.protocol_type.clone();
        let rebalances = match self.state {
            State::Stable => self.members.first().is_some_and(|leader| leader.id == *id),
            State::Preparing { .. } => true,
            State::Completing => false,
        };
        let member = self.member(id)?;
        if rebalances || member.protocols != *protocols {
            member.protocols = protocols.clone();
            member.is_joining = true;
            member.session_timeout = request.session_timeout_ms.into();
            member.rebalance_timeout = request.rebalance_timeout_ms.into();
            self.rebalance();
        }
        Ok(())
    }

    /// Returns `None` while other members have not joined.
    pub(super) fn joined(&mut self, id: &StrBytes) -> Result<Option<JoinGroupResponse>, ErrorCode> {
        if self.member(id)?.is_joining {
            return Ok(None);
        }
        let leader = &self.members[0].id;
        let members = self.members.iter().filter(|_| leader == id);
        let members = members.map(|one| {
            message!(JoinGroupResponseMember {
                member_id: one.id.clone(),
                metadata: one.metadata(&self.protocol).unwrap_or_default()
            })
        });
        Ok(Some(message!(JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: Some(self.protocol_type.clone()),
            protocol_name: Some(self.protocol.clone()),
            leader: leader.clone(),
            member_id: id.clone(),
            members: members.collect(),
        })))
    }

    /// Returns `None` until the leader has sent the assignments.
    pub(super) fn sync(
        &mut self,
        request: &SyncGroupRequest,
    ) -> Result<Option<SyncGroupResponse>, ErrorCode> {
        self.heartbeat(&request.member_id, request.generation_id)?;
        if self.state == State::Completing && self.members[0].id == request.member_id {
            for member in &mut self.members {
                let given = request.assignments.iter().find(|one| one.member_id == member.id);
                member.assignment = given.map(|one| one.assignment.clone()).unwrap_or_default();
            }
            self.state = State::Stable;
        }
        let response = message!(SyncGroupResponse {
            protocol_type: Some(self.protocol_type.clone()),
            protocol_name: Some(self.protocol.clone()),
            assignment: self.member(&request.member_id)?.assignment.clone(),
        });
        Ok((self.state == State::Stable).then_some(response))
    }

    pub(super) fn heartbeat(&mut self, id: &StrBytes, generation: i32) -> Result<(), ErrorCode> {
        self.current(id, generation)?;
        require(!matches!(self.state, State::Preparing { .. }), ErrorCode::RebalanceInProgress)
    }

    /// Returns a member of the present generation, and renews its session.
    fn current(&mut self, id: &StrBytes, generation: i32) -> Result<&mut Member, ErrorCode> {
        let is_current = generation == self.generation;
        let member = self.member(id)?;
        require(is_current, ErrorCode::IllegalGeneration)?;
        member.seen = now();
        Ok(member)
    }

    fn supports(&self, protocol: &str) -> bool {
        self.members.iter().all(|member| member.metadata(protocol).is_some())
    }

    pub(super) fn expire(&mut self) {
        let is_overdue = matches!(self.state, State::Preparing { until } if until < now());
        self.remove(|member| {
            !member.is_joining && (is_overdue || member.seen + member.session_timeout < now())
        });
    }

    pub(super) fn remove(&mut self, is_meant: impl Fn(&Member) -> bool) {
        if self.members.extract_if(.., |member| is_meant(member)).count() > 0 {
            self.rebalance();
        }
    }

    fn rebalance(&mut self) {
        if self.members.iter().all(|member| member.is_joining) {
            self.generation += 1;
            self.state = State::Completing;
            // The members of the simulation never differ in their order of the assignors that all have.
            let preferred = self
                .members
                .first()
                .and_then(|leader| leader.protocols.iter().find(|one| self.supports(&one.name)));
            self.protocol = preferred.map_or(self.protocol.clone(), |one| one.name.clone());
            self.members.iter_mut().for_each(|member| (member.is_joining, member.seen) = (false, now()));
        } else if !matches!(self.state, State::Preparing { .. }) {
            let timeout = self.members.iter().map(|member| member.rebalance_timeout).max().unwrap();
            self.state = State::Preparing { until: now() + timeout };
        }
    }

    fn member(&mut self, id: &StrBytes) -> Result<&mut Member, ErrorCode> {
        self.members.iter_mut().find(|member| member.id == *id).ok_or(ErrorCode::UnknownMemberId)
    }
}
