//! DeleteAcls, v1 to v3.
//!
//! - Deletes the ACLs that filters select, durably before the response, and returns them by filter. All filters of a
//!   request apply to the same ACLs, and all deletions are stored in one step.
//! - An unknown number is 42, and so is a filter if a request would return more than 10,000 ACLs.
//! - Without an authorizer, the error is 54, SECURITY_DISABLED.

use std::sync::Arc;

use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use kafka_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use kafka_protocol::protocol::StrBytes;
use verbatim_protocol::error::ErrorCode;

use super::acl_fields;
use crate::access::Access;
use crate::acls::filter::Asked;
use crate::acls::{Acl, Acls, Operation};
use crate::errors::{self, ApiError};
use crate::host::Host;

const DELETED_MAX: usize = 10_000;

/// The ACLs that a filter selects.
type Selected = Result<Vec<Acl>, ApiError>;

pub(super) fn handle(host: &Host, access: &Access, request: &DeleteAclsRequest) -> DeleteAclsResponse {
    let deleted = acl_fields::check(host, access, Operation::Alter).and_then(|()| delete(host, request));
    let results = match deleted {
        Ok(selected) => selected.into_iter().map(result).collect(),
        Err(error) => request.filters.iter().map(|_| result(Err(error.clone()))).collect(),
    };
    DeleteAclsResponse::default().with_filter_results(results)
}

fn delete(host: &Host, request: &DeleteAclsRequest) -> Result<Vec<Selected>, ApiError> {
    host.catalogue.update(|draft| {
        let selected = select(&draft.acls, request);
        let all = Arc::make_mut(&mut draft.acls);
        selected.iter().flatten().flatten().for_each(|acl| all.remove(acl));
        Ok(selected)
    })
}

fn select(acls: &Acls, request: &DeleteAclsRequest) -> Vec<Selected> {
    let mut left = DELETED_MAX;
    let by_filter = |asked: &DeleteAclsFilter| -> Selected {
        let filter = acl_fields::filter(Asked {
            resource: asked.resource_type_filter,
            name: asked.resource_name_filter.as_deref(),
            pattern: asked.pattern_type_filter,
            principal: asked.principal_filter.as_deref(),
            host: asked.host_filter.as_deref(),
            operation: asked.operation,
            permission: asked.permission_type,
        })?;
        let selected: Vec<Acl> = acls.iter().filter(|acl| filter.selects(acl)).collect();
        left = left.checked_sub(selected.len()).ok_or_else(|| {
            let text = format!("a request must select at most {DELETED_MAX} ACLs; use fewer filters");
            ApiError::new(ErrorCode::InvalidRequest, text)
        })?;
        Ok(selected)
    };
    request.filters.iter().map(by_filter).collect()
}

fn result(selected: Selected) -> DeleteAclsFilterResult {
    let (code, text) = errors::fields(&selected);
    let acls = selected.unwrap_or_default().into_iter().map(|Acl { resource, pattern, name, entry }| {
        DeleteAclsMatchingAcl::default()
            .with_resource_type(resource.number())
            .with_resource_name(StrBytes::from_string(name))
            .with_pattern_type(pattern.number())
            .with_principal(StrBytes::from_string(entry.principal))
            .with_host(StrBytes::from_string(entry.host))
            .with_operation(entry.operation.number())
            .with_permission_type(entry.permission.number())
    });
    DeleteAclsFilterResult::default()
        .with_error_code(code)
        .with_error_message(text)
        .with_matching_acls(acls.collect())
}
