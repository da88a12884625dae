//! DescribeGroups, v0 to v6.
//!
//! - Returns state, protocol and members, with subscriptions and assignments while the group is stable. A
//!   group that only has committed offsets is `Empty`. An unknown group is `Dead`, since v6 with error 69. A
//!   group id that is empty or longer than 1,000 bytes is 24.
//! - A group that is named several times is described once.
//! - Needs Describe for the group. Otherwise, the error is 30.
//! - Authorized operations (since v3) are included on request.

use bytes::Bytes;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse, GroupId};
use kafka_protocol::protocol::StrBytes;
use verbatim_protocol::error::ErrorCode;

use super::size::{Size, TooLarge};
use super::{names, operations};
use crate::access::Access;
use crate::acls::{Operation, Resource};
use crate::errors::ApiError;
use crate::groups::coordinator::check_id;
use crate::groups::group::{Group, State};
use crate::host::Host;

/// The first version in which an unknown group is an error.
const NOT_FOUND_FROM: i16 = 6;

pub(super) fn handle(
    host: &Host,
    access: &Access,
    version: i16,
    request: DescribeGroupsRequest,
) -> Result<DescribeGroupsResponse, TooLarge> {
    let asked = request.include_authorized_operations;
    let mut size = Size::new(host);
    let groups = names::once(request.groups, GroupId::clone).map(|id| {
        if let Err(error) = access.group(Operation::Describe, &id) {
            return Ok(DescribedGroup::default().with_group_id(id).with_error_code(error.code.number()));
        }
        let group = one(host, version, id, &mut size)?;
        if !asked || group.error_code != 0 {
            return Ok(group);
        }
        let operations = operations::on(access, Resource::Group, &group.group_id);
        Ok(group.with_authorized_operations(operations))
    });
    Ok(DescribeGroupsResponse::default().with_groups(groups.collect::<Result<_, _>>()?))
}

fn one(host: &Host, version: i16, id: GroupId, size: &mut Size) -> Result<DescribedGroup, TooLarge> {
    if let Err(code) = check_id(&id) {
        return Ok(dead(id).with_error_code(code.number()));
    }
    if let Some(found) = host.groups.inspect(&id, |group| described(group, size)) {
        return Ok(found?.with_group_id(id));
    }
    Ok(describe_without_members(host, version, id))
}

fn describe_without_members(host: &Host, version: i16, id: GroupId) -> DescribedGroup {
    if host.groups.offset_store().offsets().group(&id).is_some() {
        return dead(id).with_group_state(StrBytes::from_static_str(State::Empty.name()));
    }
    if version < NOT_FOUND_FROM {
        return dead(id);
    }
    let error = ApiError::new(ErrorCode::GroupIdNotFound, format!("unknown group, group=`{}`", id.0));
    let (code, text) = error.fields();
    dead(id).with_error_code(code).with_error_message(text)
}

fn dead(id: GroupId) -> DescribedGroup {
    DescribedGroup::default().with_group_id(id).with_group_state(StrBytes::from_static_str("Dead"))
}

fn described(group: &Group, size: &mut Size) -> Result<DescribedGroup, TooLarge> {
    // The metadata is copied only when the response is encoded, so it counts once.
    group.members().try_for_each(|(_, member)| size.add(1, member.bytes().div_ceil(2)))?;
    let is_stable = group.state() == State::Stable;
    let protocol = if is_stable { group.protocol() } else { "" };
    let members = group.members().map(|(id, member)| {
        let shown = |bytes: Bytes| if is_stable { bytes } else { Bytes::new() };
        DescribedGroupMember::default()
            .with_member_id(text(id))
            .with_group_instance_id(member.instance.as_deref().map(text))
            .with_client_id(text(&member.client_id))
            .with_client_host(text(&member.client_host))
            .with_member_metadata(shown(member.metadata(protocol)))
            .with_member_assignment(shown(member.assignment()))
    });
    Ok(DescribedGroup::default()
        .with_group_state(StrBytes::from_static_str(group.state().name()))
        .with_protocol_type(text(group.protocol_type()))
        .with_protocol_data(text(protocol))
        .with_members(members.collect()))
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
