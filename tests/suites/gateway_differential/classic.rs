//! The members of a group with the classic protocol.

use super::client::{Client, Seen, To};
use super::steps::{Generation, MEMBERS_MAX};
use super::topics::{COMMITTED, commit, committed};
use crate::gateway::wire::Wire;
use anyhow::{Context as _, ensure};
use verbatim_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use verbatim_protocol::messages::leave_group_request::MemberIdentity;
use verbatim_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use verbatim_protocol::messages::{
    GroupId, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::wait_for;

pub(super) const GROUP: &str = "classic";
const REBALANCE_IN_PROGRESS: i16 = 27;
const MEMBER_ID_REQUIRED: i16 = 79;
/// A subscription or an assignment without topics.
const NO_TOPICS: [u8; 10] = [0; 10];

pub(super) struct Group {
    id: String,
    generation: i32,
    /// The request with which each member joins, and its version.
    members: Vec<(i16, JoinGroupRequest)>,
}

/// A JoinGroup request that waits for the other members.
struct Joining {
    wire: Wire,
    id: i32,
}

impl Group {
    pub(super) fn new(client: &Client) -> Self {
        Self { id: client.name(GROUP), generation: 0, members: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn join(
        &mut self,
        client: &mut Client,
        assignors: &[&'static str],
        version: i16,
    ) -> anyhow::Result<Vec<Seen>> {
        if self.members.len() == MEMBERS_MAX {
            return Ok(Vec::new());
        }
        let protocols = assignors.iter().map(|name| {
            JoinGroupRequestProtocol::default()
                .with_name((*name).into())
                .with_metadata(NO_TOPICS.to_vec().into())
        });
        let mut request = JoinGroupRequest::default()
            .with_group_id(GroupId(self.id.clone().into()))
            .with_protocol_type("consumer".into())
            .with_session_timeout_ms(900_000)
            .with_rebalance_timeout_ms(if version > 0 { 900_000 } else { -1 })
            .with_protocols(protocols.collect());
        // This waits for the coordinator.
        client.commits(&self.id)?;
        if version >= 4 {
            let response =
                client.call(&self.coordinator(), (version, &request), |response| response.error_code)?;
            if response.error_code != MEMBER_ID_REQUIRED {
                return Ok(vec![Seen::new(response.error_code, ())]);
            }
            request.member_id = response.member_id;
        }
        let mut joining = self.begin_join(client, version, &request)?;
        let is_rebalancing = wait_for("rebalance", PATIENCE, || {
            let has_begun = self.members.is_empty()
                || self.heartbeat(client, 0, Generation::Current)?[0].code == REBALANCE_IN_PROGRESS;
            Ok((has_begun || joining.is_answered()?).then_some(has_begun))
        })?;
        if !is_rebalancing {
            return Ok(vec![Seen::new(
                joining.wire.receive::<JoinGroupRequest>(version, joining.id)?.error_code,
                (),
            )]);
        }
        self.members.push((version, request));
        self.rebalance(client, Some(joining))
    }

    pub(super) fn heartbeat(
        &self,
        client: &mut Client,
        member: usize,
        generation: Generation,
    ) -> anyhow::Result<Vec<Seen>> {
        let Some((_, own)) = self.member(member) else { return Ok(Vec::new()) };
        let request = HeartbeatRequest::default()
            .with_group_id(own.group_id.clone())
            .with_member_id(own.member_id.clone())
            .with_generation_id(self.generation(generation));
        Ok(vec![Seen::new(
            client.call(&self.coordinator(), (4, &request), |response| response.error_code)?.error_code,
            (),
        )])
    }

    pub(super) fn commit(
        &self,
        client: &mut Client,
        member: usize,
        generation: Generation,
        offset: i64,
    ) -> anyhow::Result<Vec<Seen>> {
        let Some((_, own)) = self.member(member) else { return Ok(Vec::new()) };
        let request = commit(&self.id, &client.name(COMMITTED), 0, offset)?
            .with_member_id(own.member_id.clone())
            .with_generation_id_or_member_epoch(self.generation(generation));
        Ok(vec![Seen::new(committed(&client.call(&self.coordinator(), (8, &request), committed)?), ())])
    }

    pub(super) fn leave(&mut self, client: &mut Client, member: usize) -> anyhow::Result<Vec<Seen>> {
        let Some(place) = member.checked_rem(self.members.len()) else { return Ok(Vec::new()) };
        let (_, own) = self.members.remove(place);
        let members = vec![MemberIdentity::default().with_member_id(own.member_id.clone())];
        let request = LeaveGroupRequest::default().with_group_id(own.group_id).with_members(members);
        let response = client.call(&self.coordinator(), (5, &request), |response| response.error_code)?;
        let results = Vec::from_iter(
            response.members.iter().map(|one| (one.error_code, one.member_id == own.member_id)),
        );
        let mut seen = vec![Seen::new(response.error_code, results)];
        seen.extend(self.heartbeat(client, 0, Generation::Current)?);
        seen.extend(self.rebalance(client, None)?);
        Ok(seen)
    }

    /// Lets all members join, of which the last one may have begun, and gives each its place as the assignment.
    fn rebalance(&mut self, client: &mut Client, last: Option<Joining>) -> anyhow::Result<Vec<Seen>> {
        let others = self.members.iter().take(self.members.len() - usize::from(last.is_some()));
        let all = others.map(|(version, own)| self.begin_join(client, *version, own)).chain(last.map(Ok));
        let all = all.collect::<anyhow::Result<Vec<_>>>()?;
        let mut joined = Vec::new();
        let mut seen = Vec::new();
        for (mut joining, (version, own)) in all.into_iter().zip(&mut self.members) {
            let response = joining.wire.receive::<JoinGroupRequest>(*version, joining.id)?;
            ensure!(response.error_code == 0, "{response:?}");
            own.member_id = response.member_id.clone();
            self.generation = response.generation_id;
            seen.push(Seen::new(0, &response.protocol_name));
            joined.push(response);
        }
        let assignments = Vec::from_iter((0..).zip(&joined).map(|(place, one)| {
            let assignment = [&NO_TOPICS[..9], &[1, place]].concat();
            SyncGroupRequestAssignment::default()
                .with_member_id(one.member_id.clone())
                .with_assignment(assignment.into())
        }));
        // The others get their assignments at once after the leader's request.
        joined.sort_by_key(|one| one.leader != one.member_id);
        let mut synced = Vec::new();
        for one in &joined {
            ensure!([0, joined.len()].contains(&one.members.len()), "the group has other members: {one:?}");
            let request = SyncGroupRequest::default()
                .with_group_id(GroupId(self.id.clone().into()))
                .with_member_id(one.member_id.clone())
                .with_generation_id(self.generation)
                .with_assignments(if one.leader == one.member_id { assignments.clone() } else { Vec::new() });
            let response = client.call(&self.coordinator(), (3, &request), |response| response.error_code)?;
            let own =
                assignments.iter().find(|own| own.member_id == one.member_id).context("no assignment")?;
            synced.push(Seen::new(response.error_code, response.assignment == own.assignment));
        }
        Ok([seen, synced].concat())
    }

    fn begin_join(
        &self,
        client: &mut Client,
        version: i16,
        request: &JoinGroupRequest,
    ) -> anyhow::Result<Joining> {
        let mut wire = client.connect(&self.coordinator())?;
        Ok(Joining { id: wire.send(version, request)?, wire })
    }

    fn member(&self, number: usize) -> Option<&(i16, JoinGroupRequest)> {
        self.members.get(number.checked_rem(self.members.len())?)
    }

    fn generation(&self, which: Generation) -> i32 {
        self.generation - i32::from(which == Generation::Wrong)
    }

    fn coordinator(&self) -> To {
        To::Group(self.id.clone())
    }
}

impl Joining {
    fn is_answered(&mut self) -> anyhow::Result<bool> {
        self.wire.stream.set_nonblocking(true)?;
        let is_answered = self.wire.stream.peek(&mut [0]).is_ok();
        self.wire.stream.set_nonblocking(false)?;
        Ok(is_answered)
    }
}
