//! DeleteGroups, v0 to v2.
//!
//! - Deletes a group without members and its offsets, durably before the response. A group with members is
//!   68, an unknown group is 69, and a group id that is empty or longer than 1,000 bytes is 24. A group that
//!   is named several times is answered once.
//! - Needs Delete for the group. Otherwise, the error is 30.

use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use super::{group_fields, names};
use crate::access::Access;
use crate::acls::Operation;
use crate::groups::offset_store;
use crate::host::Host;

pub(super) async fn handle(
    host: &Host,
    access: &Access,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    // Submit all deletions before waiting for the first one, so that they share a few flushes.
    let mut deletions = Vec::with_capacity(request.groups_names.len());
    for group in names::once(request.groups_names, Clone::clone) {
        let pending = match access.group(Operation::Delete, &group) {
            Ok(()) => host.groups.delete(&group).await,
            Err(error) => Err(error.code),
        };
        deletions.push((group, pending));
    }
    let mut results = Vec::with_capacity(deletions.len());
    for (group, pending) in deletions {
        let outcome = match pending {
            Ok(Some(pending)) => offset_store::kept(pending).await.map_err(|error| error.code),
            other => other.map(|_| ()),
        };
        if outcome.is_ok() {
            tracing::info!(group = group.as_str(), "group deleted");
        }
        let code = group_fields::code(outcome);
        results.push(DeletableGroupResult::default().with_group_id(group).with_error_code(code));
    }
    DeleteGroupsResponse::default().with_results(results)
}
