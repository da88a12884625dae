//! The authorizer. It enforces the ACLs of topics, and allows everything on other resources.

use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::create_acls_response::AclCreationResult;
use verbatim_protocol::messages::delete_acls_request::DeleteAclsFilter;
use verbatim_protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use verbatim_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use verbatim_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
    DescribeAclsResponse,
};

use super::{Change, Cluster, code, message, require, text};

/// The principal of all connections.
pub(crate) const MIGRATION: &str = "User:migration";
const ANY: i8 = 1;
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    All = 2,
    Read = 3,
    Write = 4,
    Delete = 6,
    Describe = 8,
}

/// An ACL for all hosts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Acl {
    resource: i8,
    name: String,
    pattern: i8,
    principal: String,
    operation: i8,
    permission: i8,
}

impl Acl {
    pub(crate) fn allow(principal: &str, operation: Operation, topic: &str) -> Self {
        Self {
            resource: TOPIC,
            name: topic.to_owned(),
            pattern: LITERAL,
            principal: principal.to_owned(),
            operation: operation as i8,
            permission: ALLOW,
        }
    }

    pub(crate) fn deny(principal: &str, operation: Operation, topic: &str) -> Self {
        Self { permission: DENY, ..Self::allow(principal, operation, topic) }
    }

    pub(crate) fn is_denial_of(&self, topic: &str) -> bool {
        self.covers(topic) && self.permission != ALLOW
    }

    fn covers(&self, topic: &str) -> bool {
        self.resource == TOPIC
            && (self.name == topic
                || self.name == "*"
                || self.pattern == PREFIXED && topic.starts_with(&self.name))
    }

    fn matches(&self, filter: &DeleteAclsFilter) -> bool {
        [ANY, self.resource].contains(&filter.resource_type_filter)
            && [ANY, self.pattern].contains(&filter.pattern_type_filter)
            && [ANY, self.operation].contains(&filter.operation)
            && [ANY, self.permission].contains(&filter.permission_type)
            && filter.resource_name_filter.as_deref().is_none_or(|name| name == self.name)
            && filter.principal_filter.as_deref().is_none_or(|principal| principal == self.principal)
    }
}

impl std::fmt::Display for Acl {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kind = if self.permission == ALLOW { "permission" } else { "denial" };
        write!(out, "the {kind} of operation {} on {} for {}", self.operation, self.name, self.principal)
    }
}

impl Cluster {
    pub(crate) fn allows(&self, principal: &str, operation: Operation, topic: &str) -> bool {
        if !self.setup.has_authorizer || self.setup.is_super_user && principal == MIGRATION {
            return true;
        }
        let applying = || {
            self.acls.iter().filter(|acl| {
                [operation as i8, Operation::All as i8].contains(&acl.operation)
                    && [principal, "User:*"].contains(&&*acl.principal)
                    && acl.covers(topic)
            })
        };
        applying().next().is_some() && applying().all(|acl| acl.permission == ALLOW)
    }

    pub(super) fn authorize(&self, operation: Operation, topic: &str) -> Result<(), ErrorCode> {
        require(self.allows(MIGRATION, operation, topic), ErrorCode::TopicAuthorizationFailed)
    }

    fn authorizer_code(&self) -> i16 {
        code(&require(self.setup.has_authorizer, ErrorCode::SecurityDisabled))
    }

    pub(super) fn describe_acls(&self, request: &DescribeAclsRequest) -> DescribeAclsResponse {
        let filter = message!(DeleteAclsFilter {
            resource_type_filter: request.resource_type_filter,
            resource_name_filter: request.resource_name_filter.clone(),
            pattern_type_filter: request.pattern_type_filter,
            principal_filter: request.principal_filter.clone(),
            operation: request.operation,
            permission_type: request.permission_type,
        });
        let resources = self.acls.iter().filter(|acl| acl.matches(&filter)).map(|acl| {
            let entry = message!(AclDescription {
                principal: text(&acl.principal),
                host: text("*"),
                operation: acl.operation,
                permission_type: acl.permission
            });
            message!(DescribeAclsResource {
                resource_type: acl.resource,
                resource_name: text(&acl.name),
                pattern_type: acl.pattern,
                acls: vec![entry]
            })
        });
        message!(DescribeAclsResponse { error_code: self.authorizer_code(), resources: resources.collect() })
    }

    pub(super) fn create_acls(&mut self, request: &CreateAclsRequest) -> CreateAclsResponse {
        let results = request.creations.iter().map(|one| {
            let acl = Acl {
                resource: one.resource_type,
                name: one.resource_name.to_string(),
                pattern: one.resource_pattern_type,
                principal: one.principal.to_string(),
                operation: one.operation,
                permission: one.permission_type,
            };
            if self.setup.has_authorizer && self.acls.insert(acl.clone()) {
                self.changes.push(Change::Other(format!("creates {acl}")));
            }
            message!(AclCreationResult { error_code: self.authorizer_code() })
        });
        message!(CreateAclsResponse { results: results.collect() })
    }

    pub(super) fn delete_acls(&mut self, request: &DeleteAclsRequest) -> DeleteAclsResponse {
        let results = request.filters.iter().map(|filter| {
            let deleted = self.acls.extract_if(.., |acl| acl.matches(filter)).map(|acl| {
                self.changes.push(Change::Other(format!("deletes {acl}")));
                message!(DeleteAclsMatchingAcl {
                    resource_type: acl.resource,
                    resource_name: text(&acl.name),
                    pattern_type: acl.pattern,
                    principal: text(&acl.principal),
                    host: text("*"),
                    operation: acl.operation,
                    permission_type: acl.permission
                })
            });
            message!(DeleteAclsFilterResult {
                matching_acls: deleted.collect(),
                error_code: self.authorizer_code()
            })
        });
        message!(DeleteAclsResponse { filter_results: results.collect() })
    }
}
