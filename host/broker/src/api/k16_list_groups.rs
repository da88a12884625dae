//! ListGroups, v0 to v5.
//!
//! - Returns groups with members and groups that only have committed offsets, sorted by id. Groups can be
//!   filtered by state since v4 and by type since v5. Filters are case-insensitive. The type of all groups is
//!   `Classic`.
//! - The receipts of mirrors are not listed, so that the groups are those of the source.
//! - Clients without Describe for the cluster only see the groups for which they have Describe.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{GroupId, ListGroupsRequest, ListGroupsResponse};
use kafka_protocol::protocol::StrBytes;
use verbatim_protocol::names::RECEIPT_PREFIX;

use super::size::{Size, TooLarge};
use crate::access::Access;
use crate::acls::{CLUSTER, Operation, Resource};
use crate::groups::group::State;
use crate::host::Host;

const TYPE: &str = "Classic";

pub(super) fn handle(
    host: &Host,
    access: &Access,
    request: &ListGroupsRequest,
) -> Result<ListGroupsResponse, TooLarge> {
    let mut groups = BTreeMap::new();
    if is_selected(&request.types_filter, TYPE) {
        let offsets = host.groups.offset_store().offsets();
        groups.extend(offsets.groups().map(|(id, _)| (Arc::clone(id), (State::Empty, String::new()))));
        drop(offsets);
        groups
            .extend(host.groups.inspect_all(|id, group| {
                (Arc::clone(id), (group.state(), group.protocol_type().to_owned()))
            }));
    }
    // Evaluate a long filter once and not for every group.
    let wanted = State::ALL.map(|state| (state, is_selected(&request.states_filter, state.name())));
    groups.retain(|id, (state, _)| wanted.contains(&(*state, true)) && !id.starts_with(RECEIPT_PREFIX));
    if !access.may(Operation::Describe, Resource::Cluster, CLUSTER) {
        groups.retain(|id, _| access.may(Operation::Describe, Resource::Group, id));
    }
    let mut size = Size::new(host);
    groups.iter().try_for_each(|(id, (_, kind))| size.add(1, id.len().saturating_add(kind.len())))?;
    let listed = groups.into_iter().map(|(id, (state, protocol_type))| {
        ListedGroup::default()
            .with_group_id(GroupId(StrBytes::from_string(id.to_string())))
            .with_protocol_type(StrBytes::from_string(protocol_type))
            .with_group_state(StrBytes::from_static_str(state.name()))
            .with_group_type(StrBytes::from_static_str(TYPE))
    });
    Ok(ListGroupsResponse::default().with_groups(listed.collect()))
}

/// Returns true if a filter contains the name or is empty.
fn is_selected(filter: &[StrBytes], name: &str) -> bool {
    filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(name))
}
