//! SyncGroup, v0 to v5.
//!
//! - The leader sends the assignment, and then every member gets its part. The error is 27 during a
//!   rebalance, 22 for another generation, 25 for an id that is not in the group, 82 for an instance that
//!   another member has taken over, 23 if protocol type or name (v5) differ from the group's, and 81 if the
//!   assignment exceeds `group_members_bytes_max`.
//! - Assignments are durable before they are sent, so that the members can continue after a restart. A disk
//!   failure is 15, and the group is rebalanced.
//! - A member that does not request its assignment within the rebalance timeout is removed.
//! - Needs Read for the group. Otherwise, the error is 30.
//! - While the host shuts down, the error is 15.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};
use kafka_protocol::protocol::StrBytes;
use verbatim_net::server::{Reply, ReplyFuture};
use verbatim_protocol::error::ErrorCode;

use crate::access::Access;
use crate::acls::Operation;
use crate::groups::messages::{MemberIdentity, Response, Sync, Synced};
use crate::host::Host;

/// Registers the request immediately, in the order of the requests. The response waits for the leader's
/// assignment.
pub(super) fn admit(host: &Arc<Host>, access: &Access, request: &SyncGroupRequest) -> ReplyFuture {
    if let Err(error) = access.group(Operation::Read, &request.group_id) {
        return Box::pin(std::future::ready(Reply::Answer(response(Synced::refused(error.code)).into())));
    }
    let who = MemberIdentity {
        member_id: &request.member_id,
        instance: request.group_instance_id.as_deref(),
        generation: request.generation_id,
    };
    // Copy the assignments, because slices would keep the whole request in memory.
    let assignments = request.assignments.iter();
    let sync = Sync {
        protocol_type: request.protocol_type.as_ref().map(StrBytes::to_string),
        protocol: request.protocol_name.as_ref().map(StrBytes::to_string),
        assignments: assignments
            .map(|one| (one.member_id.to_string(), Bytes::copy_from_slice(&one.assignment)))
            .collect(),
    };
    let coming = host.groups.sync(&request.group_id, who, sync);
    let stopping = host.stopping.clone();
    Box::pin(async move {
        let synced = tokio::select! {
            Ok(Response::Sync(synced)) = coming => synced,
            () = stopping.cancelled() => Synced::refused(ErrorCode::CoordinatorNotAvailable),
        };
        Reply::Answer(response(synced).into())
    })
}

fn response(synced: Synced) -> SyncGroupResponse {
    SyncGroupResponse::default()
        .with_error_code(synced.error.number())
        .with_protocol_type(synced.protocol_type.map(StrBytes::from_string))
        .with_protocol_name(synced.protocol.map(StrBytes::from_string))
        .with_assignment(synced.assignment)
}
