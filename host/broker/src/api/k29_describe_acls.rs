//! DescribeAcls, v1 to v3.
//!
//! - Returns the ACLs that a filter selects, grouped by resource. The pattern type 2 (match) selects all ACLs that
//!   apply to the named resource. An unknown number is 42.
//! - Without an authorizer, the error is 54, SECURITY_DISABLED.

use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use kafka_protocol::protocol::StrBytes;

use super::acl_fields;
use super::size::{Size, TooLarge};
use crate::access::Access;
use crate::acls::filter::{Asked, Filter};
use crate::acls::{Acl, Operation};
use crate::host::Host;

pub(super) fn handle(
    host: &Host,
    access: &Access,
    request: &DescribeAclsRequest,
) -> Result<DescribeAclsResponse, TooLarge> {
    let allowed = acl_fields::check(host, access, Operation::Describe);
    match allowed.and_then(|()| acl_fields::filter(asked(request))) {
        Ok(filter) => Ok(DescribeAclsResponse::default().with_resources(selected(host, &filter)?)),
        Err(error) => {
            let (code, text) = error.fields();
            Ok(DescribeAclsResponse::default().with_error_code(code).with_error_message(text))
        }
    }
}

fn asked(request: &DescribeAclsRequest) -> Asked<'_> {
    Asked {
        resource: request.resource_type_filter,
        name: request.resource_name_filter.as_deref(),
        pattern: request.pattern_type_filter,
        principal: request.principal_filter.as_deref(),
        host: request.host_filter.as_deref(),
        operation: request.operation,
        permission: request.permission_type,
    }
}

fn selected(host: &Host, filter: &Filter<'_>) -> Result<Vec<DescribeAclsResource>, TooLarge> {
    let mut size = Size::new(host);
    let snapshot = host.catalogue.snapshot();
    let mut resources: Vec<DescribeAclsResource> = Vec::new();
    for acl in snapshot.acls.iter().filter(|acl| filter.selects(acl)) {
        let Acl { resource, pattern, name, entry } = acl;
        size.add(1, [&name, &entry.principal, &entry.host].into_iter().map(String::len).sum())?;
        let is_same = |last: &DescribeAclsResource| {
            (last.resource_type, last.pattern_type) == (resource.number(), pattern.number())
                && *last.resource_name == *name
        };
        if !resources.last().is_some_and(is_same) {
            resources.push(
                DescribeAclsResource::default()
                    .with_resource_type(resource.number())
                    .with_resource_name(StrBytes::from_string(name))
                    .with_pattern_type(pattern.number()),
            );
        }
        let acl = AclDescription::default()
            .with_principal(StrBytes::from_string(entry.principal))
            .with_host(StrBytes::from_string(entry.host))
            .with_operation(entry.operation.number())
            .with_permission_type(entry.permission.number());
        if let Some(last) = resources.last_mut() {
            last.acls.push(acl);
        }
    }
    Ok(resources)
}
