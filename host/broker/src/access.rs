//! The permissions of the client that sent a request.
//!
//! Every API asks [`Access`] before it reads or changes a resource, with the operation and the error of Apache Kafka.
//! Kafka has no operations for copies, so these need an additional permission on the cluster:
//!
//! - `ClusterAction`, as for replicas, to write to an exact topic and to make the changes that only a mirror may make
//! - `Alter` to promote an exact topic
//! - `AlterConfigs` to select a topic's module and to change its keys

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use verbatim_net::server::Principal;
use verbatim_protocol::error::ErrorCode;

use crate::acls::{Acl, Acls, CLUSTER, Client, Operation, Resource};
use crate::config::Authorizer;
use crate::errors::ApiError;

/// The permissions of a client at the time of its request.
#[derive(Clone, Debug)]
pub(crate) struct Access(Option<Limited>);

#[derive(Clone, Debug)]
struct Limited {
    principal: Principal,
    address: IpAddr,
    acls: Arc<Acls>,
    without_acls: bool,
}

impl Access {
    /// The permissions of all clients of a host without an authorizer, and of super users.
    pub(crate) const FULL: Self = Self(None);

    /// Returns the permissions of a client according to these ACLs.
    pub(crate) fn new(
        authorizer: &Authorizer,
        acls: Arc<Acls>,
        principal: &Principal,
        peer: SocketAddr,
    ) -> Self {
        let principal = principal.clone();
        if authorizer
            .super_users
            .iter()
            .any(|user| user == principal.as_str() || principal.alias() == Some(user.as_str()))
        {
            return Self::FULL;
        }
        // A listener for IPv6 also reports IPv4 addresses, in another form.
        let address = peer.ip().to_canonical();
        let without_acls = authorizer.allow_everyone_if_no_acl_found;
        Self(Some(Limited { principal, address, acls, without_acls }))
    }

    /// Returns true if the client could perform the operation that an ACL denies if this ACL did not exist.
    pub(crate) fn may_without(&self, acl: &Acl) -> bool {
        self.0
            .as_ref()
            .is_none_or(|limited| limited.acls.permit_without(limited.client(), acl, limited.without_acls))
    }

    /// Returns true if the client may perform the operation.
    pub(crate) fn may(&self, operation: Operation, resource: Resource, name: &str) -> bool {
        self.0.as_ref().is_none_or(|limited| {
            limited.acls.permit(limited.client(), operation, resource, name, limited.without_acls)
        })
    }

    /// Returns true if the client may write to any topic, which need not exist.
    pub(crate) fn may_write_anywhere(&self) -> bool {
        self.0.as_ref().is_none_or(|limited| {
            let client = limited.client();
            let otherwise = limited.without_acls;
            limited.acls.permit_any(client, Operation::Write, Resource::Topic, otherwise)
        })
    }

    /// Checks an operation on a topic.
    ///
    /// # Errors
    /// Returns TOPIC_AUTHORIZATION_FAILED.
    pub(crate) fn topic(&self, operation: Operation, name: &str) -> Result<(), ApiError> {
        self.check(operation, Resource::Topic, name, ErrorCode::TopicAuthorizationFailed)
    }

    /// Checks an operation on a group.
    ///
    /// # Errors
    /// Returns GROUP_AUTHORIZATION_FAILED.
    pub(crate) fn group(&self, operation: Operation, id: &str) -> Result<(), ApiError> {
        self.check(operation, Resource::Group, id, ErrorCode::GroupAuthorizationFailed)
    }

    /// Checks an operation on a transactional id.
    ///
    /// # Errors
    /// Returns TRANSACTIONAL_ID_AUTHORIZATION_FAILED.
    pub(crate) fn transaction(&self, operation: Operation, id: &str) -> Result<(), ApiError> {
        let code = ErrorCode::TransactionalIdAuthorizationFailed;
        self.check(operation, Resource::TransactionalId, id, code)
    }

    /// Checks an operation on the cluster.
    ///
    /// # Errors
    /// Returns CLUSTER_AUTHORIZATION_FAILED.
    pub(crate) fn cluster(&self, operation: Operation) -> Result<(), ApiError> {
        self.check(operation, Resource::Cluster, CLUSTER, ErrorCode::ClusterAuthorizationFailed)
    }

    /// Checks the permission of mirrors and followers.
    ///
    /// # Errors
    /// Returns TOPIC_AUTHORIZATION_FAILED, because producers explain error 31 as a missing permission for idempotent writes.
    pub(crate) fn replication(&self) -> Result<(), ApiError> {
        self.check(Operation::ClusterAction, Resource::Cluster, CLUSTER, ErrorCode::TopicAuthorizationFailed)
    }

    fn check(
        &self,
        operation: Operation,
        resource: Resource,
        name: &str,
        code: ErrorCode,
    ) -> Result<(), ApiError> {
        let Some(limited) = self.0.as_ref().filter(|_| !self.may(operation, resource, name)) else {
            return Ok(());
        };
        let principal = &limited.principal;
        let address = limited.address;
        tracing::debug!(%principal, %address, ?operation, ?resource, name, "operation denied");
        let text = format!("{principal} needs the permission {operation:?} for {resource:?} `{name}`");
        Err(ApiError::new(code, text))
    }
}

impl Limited {
    fn client(&self) -> Client<'_> {
        Client { principal: self.principal.as_str(), alias: self.principal.alias(), address: self.address }
    }
}
