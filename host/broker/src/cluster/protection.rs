//! ACLs that protect copies and the topic `__verbatim` in a cluster with an authorizer.
//!
//! They deny operations to all users. Hosts are super users, to whom no ACL applies.

use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::create_acls_request::AclCreation;
use verbatim_protocol::messages::delete_acls_request::DeleteAclsFilter;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
    MetadataRequest, TopicName,
};

use super::Cluster;
use super::placement::{code, confirmed, text, unavailable};
use super::records::{TOPIC, repeated};
use crate::acls::{Acl, Acls, Entry, Operation, Pattern, Resource};
use crate::errors::ApiError;

/// The operations with which a user could change the records about copies.
const CHANGES: [Operation; 4] =
    [Operation::Write, Operation::Delete, Operation::Alter, Operation::AlterConfigs];
/// The maximum number of ACLs in a request.
const ACLS_MAX: usize = 1_000;

fn denial(topic: &str, operation: Operation) -> Acl {
    let name = topic.to_owned();
    let entry = Entry::denial(operation);
    Acl { resource: Resource::Topic, pattern: Pattern::Literal, name, entry }
}

/// Returns the ACL that protects a copy.
pub(crate) fn of_copy(topic: &str) -> Acl {
    denial(topic, Operation::Write)
}

/// Returns the ACLs that protect the records about copies.
pub(super) fn of_records() -> [Acl; 4] {
    CHANGES.map(|operation| denial(TOPIC, operation))
}

impl Cluster {
    /// Protects the records about copies, and checks that this host can still write them.
    pub(super) async fn protect_records(&self) -> Result<(), ApiError> {
        if self.authorizer.is_none() {
            return Ok(());
        }
        self.add_acls(&of_records()).await?;
        if repeated(|| self.is_super_user()).await? {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::TopicAuthorizationFailed,
            format!(
                "this host must be a super user, because no other user may write to the topic {TOPIC}; add its principal to \
                 super.users of all brokers and controllers, or use the brokers' own login in --join-config"
            ),
        ))
    }

    /// Returns true if a broker lets this host write records although an ACL denies it.
    async fn is_super_user(&self) -> Result<bool, ApiError> {
        let (node, _) = self.peers.any().await?;
        let is_protected = self.protected_at(node).await?.iter().any(|topic| topic == TOPIC);
        let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(TOPIC))));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(false)
            .with_include_topic_authorized_operations(true);
        let response = self.peers.ask(node, &request).await?;
        let topic = response.topics.first().filter(|_| is_protected);
        let topic =
            topic.ok_or_else(|| ApiError::storage(format!("broker {node} does not apply new ACLs")))?;
        Ok(topic.topic_authorized_operations & 1 << Operation::Write.number() != 0)
    }

    /// Returns the ACLs that a topic lacks, or must not have. `acls` are those of the cluster.
    pub(crate) fn wrong_acls(&self, topic: &str, acls: &Acls) -> Vec<Acl> {
        let Some(authorizer) = &self.authorizer else { return Vec::new() };
        if topic == TOPIC {
            return of_records().into_iter().filter(|acl| !acls.contains(acl)).collect();
        }
        // The first ACL of a topic would take all permissions from its consumers.
        let is_open = |acl: &Acl| authorizer.allow_everyone_if_no_acl_found && !acls.has_others(acl);
        Some(of_copy(topic)).into_iter().filter(|acl| acls.contains(acl) == is_open(acl)).collect()
    }

    /// Corrects the [wrong ACLs](Self::wrong_acls) of these topics.
    pub(crate) async fn protect(&self, topics: &[String], acls: &Acls) -> Result<(), ApiError> {
        let wrong = topics.iter().flat_map(|topic| self.wrong_acls(topic, acls));
        let (surplus, missing): (Vec<_>, Vec<_>) = wrong.partition(|acl| acls.contains(acl));
        self.add_acls(&missing).await?;
        self.remove_acls(&surplus).await
    }

    async fn add_acls(&self, acls: &[Acl]) -> Result<(), ApiError> {
        let creation = |acl: &Acl| {
            AclCreation::default()
                .with_resource_type(acl.resource.number())
                .with_resource_name(text(&acl.name))
                .with_resource_pattern_type(acl.pattern.number())
                .with_principal(text(&acl.entry.principal))
                .with_host(text(&acl.entry.host))
                .with_operation(acl.entry.operation.number())
                .with_permission_type(acl.entry.permission.number())
        };
        let code = |response: &CreateAclsResponse| code(response.results.iter().map(|one| one.error_code));
        for acls in acls.chunks(ACLS_MAX) {
            let request = CreateAclsRequest::default().with_creations(acls.iter().map(creation).collect());
            let response = self.member.call(&request, code).await.map_err(|error| unavailable(&error))?;
            confirmed("to add ACLs", code(&response))?;
        }
        Ok(())
    }

    /// Removes ACLs if the cluster has an authorizer.
    pub(crate) async fn remove_acls(&self, acls: &[Acl]) -> Result<(), ApiError> {
        let filter = |acl: &Acl| {
            DeleteAclsFilter::default()
                .with_resource_type_filter(acl.resource.number())
                .with_resource_name_filter(Some(text(&acl.name)))
                .with_pattern_type_filter(acl.pattern.number())
                .with_principal_filter(Some(text(&acl.entry.principal)))
                .with_host_filter(Some(text(&acl.entry.host)))
                .with_operation(acl.entry.operation.number())
                .with_permission_type(acl.entry.permission.number())
        };
        let code =
            |response: &DeleteAclsResponse| code(response.filter_results.iter().map(|one| one.error_code));
        for acls in acls.chunks(ACLS_MAX).filter(|_| self.authorizer.is_some()) {
            let request = DeleteAclsRequest::default().with_filters(acls.iter().map(filter).collect());
            let response = self.member.call(&request, code).await.map_err(|error| unavailable(&error))?;
            confirmed("to remove ACLs", code(&response))?;
        }
        Ok(())
    }

    /// Returns the topics to which a broker denies all writes.
    pub(crate) async fn protected_at(&self, node: i32) -> Result<Vec<String>, ApiError> {
        if self.authorizer.is_none() {
            return Ok(Vec::new());
        }
        let Acl { resource, pattern, entry, .. } = of_copy("");
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(resource.number())
            .with_resource_name_filter(None)
            .with_pattern_type_filter(pattern.number())
            .with_principal_filter(Some(text(&entry.principal)))
            .with_host_filter(Some(text(&entry.host)))
            .with_operation(entry.operation.number())
            .with_permission_type(entry.permission.number());
        let response = self.peers.ask(node, &request).await?;
        confirmed("to describe ACLs", response.error_code)?;
        Ok(response.resources.iter().map(|one| one.resource_name.to_string()).collect())
    }
}
