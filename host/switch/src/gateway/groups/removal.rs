//! Removes group members that no longer have a client, so that the group need not wait for their session timeouts.

use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::leave_group_request::MemberIdentity;
use verbatim_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, GroupId, LeaveGroupRequest,
};
use verbatim_protocol::shape::consumer_groups::{CONSUMER_GROUP_HEARTBEAT, HEARTBEAT_RESPONSE};

use crate::cluster::link::ClusterLink;
use crate::records::handover::Group;

const LEAVING: i32 = -1;
const GONE: [ErrorCode; 2] = [ErrorCode::UnknownMemberId, ErrorCode::GroupIdNotFound];

impl ClusterLink {
    pub(crate) async fn remove_members(&self, group: &Group) -> anyhow::Result<()> {
        if group.members.is_empty() {
            return Ok(());
        }
        let id = GroupId(group.id.clone().into());
        let node = self.with_address(self.cluster.coordinator(&group.id).await)?;
        let accepted = |code| {
            if GONE.map(ErrorCode::number).contains(&code) {
                Ok(())
            } else {
                self.accepted(code, "group", &group.id)
            }
        };
        if group.protocol.is_some() {
            let members = group
                .members
                .iter()
                .map(|one| MemberIdentity::default().with_member_id(one.former_id.clone().into()));
            let request = LeaveGroupRequest::default().with_group_id(id).with_members(members.collect());
            return accepted(
                self.with_address(self.cluster.call_broker(node, "LeaveGroup", 3, &request, |_| 0).await)?
                    .error_code,
            );
        }
        for member in &group.members {
            let request = ConsumerGroupHeartbeatRequest::default()
                .with_group_id(id.clone())
                .with_member_id(member.former_id.clone().into())
                .with_member_epoch(LEAVING);
            let response: ConsumerGroupHeartbeatResponse =
                self.call_unlisted(node, CONSUMER_GROUP_HEARTBEAT, &request, HEARTBEAT_RESPONSE).await?;
            accepted(response.error_code)?;
        }
        Ok(())
    }
}
