//! JoinGroup, v2 to v9.
//!
//! - Implements Kafka's classic protocol. The response is sent when the new generation begins. Since v4, a
//!   member without an id gets one with error 79 and joins again with it (KIP-394). Static members keep their
//!   place by `group_instance_id` (KIP-345). They get a new id each time they join without one, which fences
//!   the previous one (82). An empty group waits for `group_initial_rebalance_delay` before its first
//!   generation.
//! - Session timeouts outside the limits are 26, no common protocol is 23, and unknown ids are 25. The error
//!   is 81 if the group would exceed `group_members_max` or 4 MiB for its members, or if all groups would
//!   exceed `groups_max` or `group_members_bytes_max`. A group id that is empty or longer than 1,000 bytes is
//!   24. Names of protocols and instances above 255 bytes are 42, as are more than 100 protocols.
//! - The generation is stored with the committed offsets. After a restart of the host, the members continue
//!   in it, as in Apache Kafka. An interrupted rebalance begins again.
//! - Needs Read for the group. Otherwise, the error is 30.
//! - While the host shuts down, the error is 15.
//!
//! Not supported: the newer protocol (KIP-848).

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;
use verbatim_net::server::{Reply, ReplyFuture, RequestContext};
use verbatim_protocol::error::ErrorCode;

use super::group_fields;
use crate::access::Access;
use crate::acls::Operation;
use crate::groups::messages::{Join, Joined, Response};
use crate::host::Host;

/// The first version in which a member needs an id before it joins.
const KNOWN_ID_FROM: i16 = 4;
/// The first version in which names may be null.
const NULL_FROM: i16 = 7;
/// The first version in which the leader can be instructed to skip the assignment.
const SKIP_FROM: i16 = 9;
/// The maximum number of protocols of a member. Clients send one per supported assignment strategy, which is
/// only a few.
const PROTOCOLS_MAX: usize = 100;
/// The maximum length in bytes of the client id at the beginning of a member id.
const CLIENT_ID_BYTES_MAX: usize = 255;

/// Joins immediately, in the order of the requests. The response waits for the new generation.
pub(super) fn admit(
    host: &Arc<Host>,
    access: &Access,
    context: &RequestContext,
    request: JoinGroupRequest,
) -> ReplyFuture {
    let version = context.head.version;
    let refused = |code| Reply::Answer(response(version, Joined::refused(&request.member_id, code)).into());
    if let Err(error) = access.group(Operation::Read, &request.group_id) {
        return Box::pin(std::future::ready(refused(error.code)));
    }
    let names = request.protocols.iter().map(|protocol| &protocol.name);
    let names = names.chain([&request.protocol_type]).chain(&request.group_instance_id);
    if !group_fields::are_short(names) || request.protocols.len() > PROTOCOLS_MAX {
        return Box::pin(std::future::ready(refused(ErrorCode::InvalidRequest)));
    }
    let ended = refused(ErrorCode::CoordinatorNotAvailable);
    let coming = host.groups.join(&request.group_id, &join(context, &request));
    let stopping = host.stopping.clone();
    Box::pin(async move {
        tokio::select! {
            Ok(Response::Join(joined)) = coming => Reply::Answer(response(version, joined).into()),
            () = stopping.cancelled() => ended,
        }
    })
}

/// Copies the fields that the group keeps, because slices would keep the whole request in memory.
fn join(context: &RequestContext, request: &JoinGroupRequest) -> Join {
    let client_id = context.head.client_id.as_deref().unwrap_or_default();
    let instance = request.group_instance_id.as_ref().map(StrBytes::to_string);
    let begin = instance.as_deref().unwrap_or(client_id);
    let begin = begin.get(..begin.floor_char_boundary(CLIENT_ID_BYTES_MAX)).unwrap_or_default();
    let millis = |value: i32| u64::try_from(value).unwrap_or(0);
    let protocols = request.protocols.iter();
    Join {
        member_id: request.member_id.to_string(),
        fresh_id: format!("{begin}-{}", Uuid::new_v4()),
        client_id: client_id.to_owned(),
        client_host: format!("/{}", context.peer.ip()),
        session_ms: millis(request.session_timeout_ms),
        rebalance_ms: millis(request.rebalance_timeout_ms),
        protocol_type: request.protocol_type.to_string(),
        protocols: protocols
            .map(|protocol| (protocol.name.to_string(), Bytes::copy_from_slice(&protocol.metadata)))
            .collect(),
        needs_known_id: context.head.version >= KNOWN_ID_FROM,
        may_skip: context.head.version >= SKIP_FROM,
        instance,
    }
}

fn response(version: i16, joined: Joined) -> JoinGroupResponse {
    let protocol =
        if version < NULL_FROM { joined.protocol.or_else(|| Some(String::new())) } else { joined.protocol };
    let member = |(id, instance, metadata): (String, Option<String>, Bytes)| {
        JoinGroupResponseMember::default()
            .with_member_id(StrBytes::from_string(id))
            .with_group_instance_id(instance.map(StrBytes::from_string))
            .with_metadata(metadata)
    };
    JoinGroupResponse::default()
        .with_error_code(joined.error.number())
        .with_generation_id(joined.generation)
        .with_protocol_type(joined.protocol_type.map(StrBytes::from_string))
        .with_protocol_name(protocol.map(StrBytes::from_string))
        .with_leader(StrBytes::from_string(joined.leader))
        .with_skip_assignment(joined.skip_assignment)
        .with_member_id(StrBytes::from_string(joined.member_id))
        .with_members(joined.members.into_iter().map(member).collect())
}
