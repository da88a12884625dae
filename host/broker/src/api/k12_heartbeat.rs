//! Heartbeat, v0 to v4.
//!
//! - Every request restarts the member's session timeout. During a rebalance the error is 27, for another
//!   generation 22, for an id that is not in the group 25, and for an instance that another member has taken
//!   over 82.
//! - Needs Read for the group. Otherwise, the error is 30.

use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use super::group_fields;
use crate::access::Access;
use crate::acls::Operation;
use crate::groups::messages::MemberIdentity;
use crate::host::Host;

pub(super) fn handle(host: &Host, access: &Access, request: &HeartbeatRequest) -> HeartbeatResponse {
    let who = MemberIdentity {
        member_id: &request.member_id,
        instance: request.group_instance_id.as_deref(),
        generation: request.generation_id,
    };
    let allowed = access.group(Operation::Read, &request.group_id).map_err(|error| error.code);
    let outcome = allowed.and_then(|()| host.groups.heartbeat(&request.group_id, who));
    HeartbeatResponse::default().with_error_code(group_fields::code(outcome))
}
