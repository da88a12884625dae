//! CreateAcls, v1 to v3.
//!
//! - Adds ACLs, durably before the response. All ACLs of a request are stored in one step and answered separately.
//!   Adding an existing one succeeds. They apply from the next request on.
//! - Invalid ACLs are 42 with a message. The name of the cluster is `kafka-cluster`. A host stores at most 10,000
//!   ACLs, whose texts have at most 1,000 bytes.
//! - Without an authorizer, the error is 54, SECURITY_DISABLED.

use std::sync::Arc;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::{CreateAclsRequest, CreateAclsResponse};
use verbatim_protocol::error::ErrorCode;

use super::acl_fields::{self, unknown};
use crate::access::Access;
use crate::acls::{Acl, CLUSTER, Entry, Operation, Pattern, Permission, Resource};
use crate::errors::{self, ApiError};
use crate::host::Host;

const ACLS_MAX: usize = 10_000;
const TEXT_BYTES_MAX: usize = 1_000;

pub(super) fn handle(host: &Host, access: &Access, request: &CreateAclsRequest) -> CreateAclsResponse {
    let allowed = acl_fields::check(host, access, Operation::Alter);
    let read = |asked: &AclCreation| allowed.clone().and_then(|()| read(asked));
    let acls: Vec<Result<Acl, ApiError>> = request.creations.iter().map(read).collect();
    let kept = keep(host, acls.iter().flatten());
    let result = |acl: Result<Acl, ApiError>| {
        let (code, text) = errors::fields(&acl.and_then(|_| kept.clone()));
        AclCreationResult::default().with_error_code(code).with_error_message(text)
    };
    CreateAclsResponse::default().with_results(acls.into_iter().map(result).collect())
}

fn keep<'a>(host: &Host, acls: impl Iterator<Item = &'a Acl>) -> Result<(), ApiError> {
    let mut acls = acls.peekable();
    if acls.peek().is_none() {
        return Ok(());
    }
    host.catalogue.update(|draft| {
        let all = Arc::make_mut(&mut draft.acls);
        acls.for_each(|acl| all.add(acl.clone()));
        match all.count() {
            0..=ACLS_MAX => Ok(()),
            count => Err(invalid(format!("a host must have at most {ACLS_MAX} ACLs, ACLs=`{count}`"))),
        }
    })
}

fn read(asked: &AclCreation) -> Result<Acl, ApiError> {
    let texts = [
        ("resource_name", asked.resource_name.as_str()),
        ("principal", asked.principal.as_str()),
        ("host", asked.host.as_str()),
    ];
    if let Some((field, text)) = texts.iter().find(|(_, text)| !(1..=TEXT_BYTES_MAX).contains(&text.len())) {
        let text = format!("{field} must have 1 to {TEXT_BYTES_MAX} bytes, length=`{}`", text.len());
        return Err(invalid(text));
    }
    let [(_, name), (_, principal), (_, host)] = texts.map(|(field, text)| (field, text.to_owned()));
    if !principal.contains(':') {
        return Err(invalid(format!(
            "principal must be TYPE:NAME, such as User:alice, principal=`{principal}`"
        )));
    }
    let wrong = |field, number| move || unknown(field, number);
    let resource =
        Resource::from_number(asked.resource_type).ok_or_else(wrong("resource_type", asked.resource_type))?;
    if resource == Resource::Cluster && name != CLUSTER {
        let text = format!("the resource_name of the cluster must be {CLUSTER}, resource_name=`{name}`");
        return Err(invalid(text));
    }
    Ok(Acl {
        resource,
        pattern: Pattern::from_number(asked.resource_pattern_type)
            .ok_or_else(wrong("resource_pattern_type", asked.resource_pattern_type))?,
        name,
        entry: Entry {
            principal,
            host,
            operation: Operation::from_number(asked.operation)
                .ok_or_else(wrong("operation", asked.operation))?,
            permission: Permission::from_number(asked.permission_type)
                .ok_or_else(wrong("permission_type", asked.permission_type))?,
        },
    })
}

fn invalid(text: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, text)
}
