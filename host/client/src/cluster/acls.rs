//! Reads, creates and deletes access control lists (ACLs).

use std::collections::BTreeSet;

use verbatim_protocol::error::{ErrorCode, describe};
use verbatim_protocol::messages::create_acls_request::AclCreation;
use verbatim_protocol::messages::delete_acls_request::DeleteAclsFilter;
use verbatim_protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeClusterRequest, MetadataRequest,
};
use verbatim_protocol::protocol::StrBytes;

use super::groups::refuse;
use super::{Cluster, ClusterError, is_passing};

/// The number that matches every value in a filter.
const ANY: i8 = 1;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
const ALTER: i32 = 7;
/// The names of the operations by number.
const OPERATIONS: [&str; 13] = [
    "Unknown",
    "Any",
    "All",
    "Read",
    "Write",
    "Create",
    "Delete",
    "Alter",
    "Describe",
    "ClusterAction",
    "DescribeConfigs",
    "AlterConfigs",
    "IdempotentWrite",
];

/// The result of one change in a request, with the reason for a refusal.
pub type Outcome = Result<(), String>;

/// An entry that allows or denies an operation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// Kafka's number of the resource type, such as [`Acl::TOPIC`].
    pub resource: i8,
    /// The name of the resource, a prefix, or `*` for all.
    pub name: String,
    /// True if the name is a prefix.
    pub is_prefix: bool,
    /// The user, such as `User:alice`, or `User:*` for all.
    pub principal: String,
    /// The client's address, or `*` for all.
    pub host: String,
    /// Kafka's number of the operation, such as [`Acl::WRITE`].
    pub operation: i8,
    /// True if it allows the operation, and false if it denies it.
    pub allows: bool,
}

impl Acl {
    /// The resource type of topics.
    pub const TOPIC: i8 = 2;
    /// The resource type of consumer groups.
    pub const GROUP: i8 = 3;
    /// The resource type of the cluster itself.
    pub const CLUSTER: i8 = 4;
    /// The resource type of transactional ids.
    pub const TRANSACTIONAL_ID: i8 = 5;
    /// The operation of producers.
    pub const WRITE: i8 = 4;

    /// Returns Kafka's name of an operation.
    #[doc(hidden)]
    #[must_use]
    pub fn operation_name(number: i8) -> String {
        let known = usize::try_from(number).ok().and_then(|number| OPERATIONS.get(number));
        known.map_or_else(|| format!("operation {number}"), ToString::to_string)
    }

    /// Returns the words for a resource type.
    #[doc(hidden)]
    #[must_use]
    pub const fn resource_name(number: i8) -> &'static str {
        match number {
            Self::TOPIC => "topic",
            Self::GROUP => "group",
            Self::CLUSTER => "cluster",
            Self::TRANSACTIONAL_ID => "transactional id",
            _ => "resource",
        }
    }

    fn creation(&self) -> AclCreation {
        AclCreation::default()
            .with_resource_type(self.resource)
            .with_resource_name(self.name.clone().into())
            .with_resource_pattern_type(if self.is_prefix { PREFIXED } else { LITERAL })
            .with_principal(self.principal.clone().into())
            .with_host(self.host.clone().into())
            .with_operation(self.operation)
            .with_permission_type(if self.allows { ALLOW } else { DENY })
    }

    fn filter(&self) -> DeleteAclsFilter {
        let fields = self.creation();
        DeleteAclsFilter::default()
            .with_resource_type_filter(fields.resource_type)
            .with_resource_name_filter(Some(fields.resource_name))
            .with_pattern_type_filter(fields.resource_pattern_type)
            .with_principal_filter(Some(fields.principal))
            .with_host_filter(Some(fields.host))
            .with_operation(fields.operation)
            .with_permission_type(fields.permission_type)
    }
}

impl std::fmt::Display for Acl {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { name, principal, host, .. } = self;
        let permission = if self.allows { "Allow" } else { "Deny" };
        let operation = Self::operation_name(self.operation);
        let resource = Self::resource_name(self.resource);
        let prefix = if self.is_prefix { " prefix" } else { "" };
        write!(out, "{permission} {operation} for {principal} from {host} on {resource}{prefix} {name}")
    }
}

impl Cluster {
    /// Returns all ACLs from a single response (DescribeAcls).
    ///
    /// # Errors
    /// As [`Cluster::topics`], or the cluster has no authorizer, or an ACL has an unknown pattern type.
    pub async fn acls(&self) -> Result<BTreeSet<Acl>, ClusterError> {
        self.acls_of(None).await
    }

    /// Does the same with a filter for the principal.
    ///
    /// # Errors
    /// As [`Self::acls`].
    #[doc(hidden)]
    pub async fn acls_of(&self, principal: Option<&'static str>) -> Result<BTreeSet<Acl>, ClusterError> {
        let what = "DescribeAcls";
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(principal.map(StrBytes::from_static_str))
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let response = self.call_any(what, 1, &request, |response| response.error_code).await?;
        refuse(what, response.error_code)?;
        let mut acls = BTreeSet::new();
        for resource in response.resources {
            let pattern = resource.pattern_type;
            if ![LITERAL, PREFIXED].contains(&pattern) {
                let text = format!("{what}: pattern_type must be 3 or 4, pattern_type=`{pattern}`");
                return Err(ClusterError::Contradictory(text));
            }
            acls.extend(resource.acls.iter().map(|acl| Acl {
                resource: resource.resource_type,
                name: resource.resource_name.to_string(),
                is_prefix: pattern == PREFIXED,
                principal: acl.principal.to_string(),
                host: acl.host.to_string(),
                operation: acl.operation,
                allows: acl.permission_type == ALLOW,
            }));
        }
        Ok(acls)
    }

    /// Checks that this user may create and delete ACLs, without changing any (DescribeCluster).
    ///
    /// # Errors
    /// As [`Cluster::create_acls`].
    pub async fn check_may_change_acls(&self) -> Result<(), ClusterError> {
        if self.cluster_operations().await?.is_none_or(|operations| operations & (1 << ALTER) != 0) {
            return Ok(());
        }
        refuse("CreateAcls", ErrorCode::ClusterAuthorizationFailed.number())
    }

    /// Returns a bit for each operation that this user may perform on the cluster, if the cluster reports them.
    ///
    /// # Errors
    /// As [`Cluster::topics`].
    #[doc(hidden)]
    pub async fn cluster_operations(&self) -> Result<Option<u32>, ClusterError> {
        let what = "DescribeCluster";
        let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        let operations = match self.call_any(what, 0, &request, |response| response.error_code).await {
            Ok(response) => {
                refuse(what, response.error_code).map(|()| response.cluster_authorized_operations)?
            }
            // Kafka 2.3 to 2.7 and Redpanda 24 have the field in Metadata.
            Err(ClusterError::Unsupported(_)) => {
                let request = MetadataRequest::default()
                    .with_topics(Some(Vec::new()))
                    .with_include_cluster_authorized_operations(true);
                self.call_any("Metadata", 8, &request, |_| 0).await?.cluster_authorized_operations
            }
            Err(error) => return Err(error),
        };
        Ok(operations.try_into().ok())
    }

    /// Creates ACLs in one request, and returns the result for each.
    ///
    /// # Errors
    /// As [`Cluster::topics`], or this user lacks the permission.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<Vec<Outcome>, ClusterError> {
        let what = "CreateAcls";
        let request = CreateAclsRequest::default().with_creations(acls.iter().map(Acl::creation).collect());
        let call =
            self.call_any(what, 1, &request, |all| retriable(all.results.iter().map(|one| one.error_code)));
        let results = call.await?.results.into_iter();
        outcomes(what, acls.len(), results.map(|one| (one.error_code, one.error_message)).collect())
    }

    /// Deletes exactly these ACLs in one request, and returns the result for each.
    ///
    /// # Errors
    /// As [`Cluster::create_acls`].
    pub async fn delete_acls(&self, acls: &[Acl]) -> Result<Vec<Outcome>, ClusterError> {
        Ok(self.take_acls(acls).await?.0)
    }

    /// Does the same, and also returns those that have existed.
    ///
    /// # Errors
    /// As [`Self::delete_acls`].
    #[doc(hidden)]
    pub async fn take_acls(&self, acls: &[Acl]) -> Result<(Vec<Outcome>, Vec<Acl>), ClusterError> {
        let what = "DeleteAcls";
        let request = DeleteAclsRequest::default().with_filters(acls.iter().map(Acl::filter).collect());
        let call = self.call_any(what, 1, &request, |all| {
            retriable(all.filter_results.iter().map(|one| one.error_code))
        });
        let results = call.await?.filter_results;
        let found = acls.iter().zip(&results).filter(|(_, one)| !one.matching_acls.is_empty());
        let found = found.map(|(acl, _)| acl.clone()).collect();
        let results = results.into_iter().map(|one| {
            let failed = one.matching_acls.into_iter().find(|acl| acl.error_code != 0);
            failed.map_or((one.error_code, one.error_message), |acl| (acl.error_code, acl.error_message))
        });
        Ok((outcomes(what, acls.len(), results.collect())?, found))
    }
}

/// Returns the first retriable error code, or 0.
pub(super) fn retriable(mut codes: impl Iterator<Item = i16>) -> i16 {
    codes.find(|code| is_passing(*code)).unwrap_or(0)
}

/// Converts the error codes and messages of changes. A missing permission is an error of the whole request.
pub(super) fn outcomes(
    what: &str,
    expected: usize,
    results: Vec<(i16, Option<StrBytes>)>,
) -> Result<Vec<Outcome>, ClusterError> {
    if results.len() != expected {
        let text = format!("{what}: the response must have {expected} results, results=`{}`", results.len());
        return Err(ClusterError::Contradictory(text));
    }
    let outcome = |(code, message): (i16, Option<StrBytes>)| match message.filter(|text| !text.is_empty()) {
        _ if code == 0 || code == ErrorCode::ClusterAuthorizationFailed.number() => {
            refuse(what, code).map(Ok)
        }
        Some(message) => Ok(Err(message.to_string())),
        None => Ok(Err(describe(code))),
    };
    results.into_iter().map(outcome).collect()
}
