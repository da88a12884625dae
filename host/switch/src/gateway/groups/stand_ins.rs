//! Rebuilds a classic group at its new coordinator: joins with one *stand-in* for each member, and assigns it that
//! member's partitions. The clients see no rebalance.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use tokio::time::sleep;
use verbatim_net::client::Connection;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use verbatim_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use verbatim_protocol::messages::{GroupId, JoinGroupRequest, JoinGroupResponse, SyncGroupRequest};

use super::{CONSUMER, Seat, Settled};
use crate::cluster::link::ClusterLink;
use crate::gateway::spares::{Spares, Wish as _};
use crate::records::handover::{Group, Member};

/// A further assignor, which no client has. It makes a client's own JoinGroup differ, so that it always begins a rebalance.
const MARK: &str = "verbatim-stand-in";
const PAUSE: Duration = Duration::from_millis(30);

struct StandIn<'a> {
    link: &'a ClusterLink,
    member: &'a Member,
    connection: Connection,
    request: JoinGroupRequest,
}

pub(super) async fn rebuild(
    link: &ClusterLink,
    group: &Group,
    seats: &Spares<Seat>,
) -> anyhow::Result<Settled> {
    let node = link.with_address(link.cluster.coordinator(&group.id).await)?;
    if let Some(left) = link.describe_classic(node, &[&group.id]).await?.remove(&group.id) {
        link.remove_members(&left.group).await?;
    }
    let brokers = link.with_address(link.cluster.brokers().await)?;
    let address =
        &brokers.iter().find(|broker| broker.id == node).context("its coordinator has gone")?.address;
    let mut all = try_join_all(Vec::from_iter(
        group.members.iter().map(|member| StandIn::connect(link, address, seats, group, member)),
    ))
    .await?;
    // Keep the same leader: only the client that believes it leads the group watches the topics for new partitions.
    all.sort_by_key(|one| !one.member.classic.as_ref().is_some_and(|classic| classic.is_leader));
    let Some((leader, others)) = all.split_first_mut() else {
        return Ok(Settled::Dissolved { problem: None });
    };
    // The leader joins alone, because further members would prolong the coordinator's initial rebalance delay.
    leader.join().await?;
    let joined = tokio::select! {
        joined = leader.gather(group.members.len()) => joined?,
        Err(error) = try_join_all(Vec::from_iter(others.iter_mut().map(StandIn::keep_joining))) => return Err(error),
    };
    let mut assignments = Vec::new();
    for StandIn { request, member, .. } in &mut all {
        let found = joined.members.iter().find(|one| {
            one.member_id == request.member_id
                || one.group_instance_id.is_some() && one.group_instance_id == request.group_instance_id
        });
        request.member_id = found.context("another client has joined")?.member_id.clone();
        assignments.push(
            SyncGroupRequestAssignment::default()
                .with_member_id(request.member_id.clone())
                .with_assignment(member.assignment.clone().into()),
        );
    }
    try_join_all(Vec::from_iter(all.iter().map(|one| one.sync(&joined, std::mem::take(&mut assignments)))))
        .await?;
    let members =
        BTreeMap::from_iter(all.iter().map(|one| (one.member.id.clone(), one.request.member_id.to_string())));
    Ok(Settled::Rebuilt { generation: joined.generation_id, members })
}

impl<'a> StandIn<'a> {
    async fn connect(
        link: &'a ClusterLink,
        address: &str,
        seats: &Spares<Seat>,
        group: &Group,
        member: &'a Member,
    ) -> anyhow::Result<Self> {
        let connection = match seats.take(address, &member.client_id) {
            Some(spare) => spare,
            None => Seat::new(link, address, &member.client_id).open().await?,
        };
        let classic = member.classic.clone().unwrap_or_default();
        // A new member must share an assignor with all others. The present one is listed first, to win the vote.
        let chosen = group.protocol.clone().unwrap_or_default();
        let others = classic.assignors.iter().filter(|name| **name != chosen).cloned();
        let protocols = [chosen.clone()].into_iter().chain(others).chain([MARK.to_owned()]).map(|name| {
            JoinGroupRequestProtocol::default()
                .with_name(name.into())
                .with_metadata(member.subscription.clone().into())
        });
        let request = JoinGroupRequest::default()
            .with_group_id(GroupId(group.id.clone().into()))
            .with_group_instance_id(member.instance_id.clone().map(Into::into))
            .with_session_timeout_ms(classic.session_ms)
            .with_rebalance_timeout_ms(classic.rebalance_ms)
            .with_protocol_type(group.protocol_type.as_deref().unwrap_or(CONSUMER).to_owned().into())
            .with_protocols(protocols.collect());
        Ok(Self { link, member, connection, request })
    }

    async fn join(&mut self) -> anyhow::Result<JoinGroupResponse> {
        let mut response = self.connection.call(&self.request).await?;
        if response.error_code == ErrorCode::MemberIdRequired.number() {
            self.request.member_id = response.member_id;
            response = self.connection.call(&self.request).await?;
        }
        self.link.accepted(response.error_code, "group", &self.request.group_id)?;
        self.request.member_id = response.member_id.clone();
        Ok(response)
    }

    /// Takes part in each rebalance. The coordinator answers at once while there is none.
    async fn keep_joining(&mut self) -> anyhow::Result<!> {
        loop {
            self.join().await?;
            sleep(PAUSE).await;
        }
    }

    /// Rejoins as the group's leader until a generation has all members.
    async fn gather(&mut self, members: usize) -> anyhow::Result<JoinGroupResponse> {
        loop {
            sleep(PAUSE).await;
            let joined = self.join().await?;
            ensure!((1..=members).contains(&joined.members.len()), "another client has joined");
            if joined.members.len() == members {
                return Ok(joined);
            }
        }
    }

    async fn sync(
        &self,
        joined: &JoinGroupResponse,
        assignments: Vec<SyncGroupRequestAssignment>,
    ) -> anyhow::Result<()> {
        let request = SyncGroupRequest::default()
            .with_group_id(self.request.group_id.clone())
            .with_member_id(self.request.member_id.clone())
            .with_group_instance_id(self.request.group_instance_id.clone())
            .with_generation_id(joined.generation_id)
            .with_protocol_type(Some(self.request.protocol_type.clone()))
            .with_protocol_name(joined.protocol_name.clone())
            .with_assignments(assignments);
        self.link.accepted(self.connection.call(&request).await?.error_code, "group", &request.group_id)
    }
}
