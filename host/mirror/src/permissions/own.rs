//! Asks a cluster which permissions this user lacks, without using them.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Acl, Cluster, ClusterError};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::{GroupId, HeartbeatRequest};

use super::commands::commands;
use crate::authorizer::{self, CLUSTER};
use crate::denials::{denial, probe};
use crate::requests::text;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Operation {
    Read = authorizer::READ,
    Write = authorizer::WRITE,
    Create = authorizer::CREATE,
    Alter = authorizer::ALTER,
    Describe = authorizer::DESCRIBE,
    DescribeConfigs = authorizer::DESCRIBE_CONFIGS,
    AlterConfigs = authorizer::ALTER_CONFIGS,
}

/// The permissions that a command needs at one cluster.
#[derive(Debug, Default)]
pub struct Needs<'a> {
    pub topics: BTreeMap<&'a str, &'a [Operation]>,
    /// It needs Read on them.
    pub groups: BTreeSet<&'a str>,
    pub cluster: Vec<Operation>,
}

impl Needs<'_> {
    /// Returns the commands that grant the missing ones.
    ///
    /// # Errors
    /// The cluster does not answer.
    pub fn commands<'a>(&'a self, cluster: &'a Cluster) -> BoxFuture<'a, Result<Vec<String>, ClusterError>> {
        Box::pin(async move {
            // Brokers derive the principal of a certificate or a token by rules that clients cannot see.
            let principal =
                format!("User:{}", cluster.config().client.security.user().as_deref().unwrap_or("NAME"));
            let acls = Vec::from_iter(self.lacking(cluster).await?.into_iter().map(
                |(resource, name, operation)| Acl {
                    resource,
                    operation: operation as i8,
                    allows: true,
                    ..denial(name, &principal)
                },
            ));
            Ok(commands(&cluster.config().bootstrap.join(","), "--add", acls.iter()))
        })
    }

    async fn lacking(&self, cluster: &Cluster) -> Result<Vec<(i8, &str, Operation)>, ClusterError> {
        let lacks = |allowed: Option<u32>, operation: Operation| {
            allowed.is_some_and(|bits| bits & (1 << operation as i8) == 0)
        };
        let on_cluster = cluster.cluster_operations().await?;
        let mut all = Vec::from_iter(
            self.cluster
                .iter()
                .filter(|one| lacks(on_cluster, **one))
                .map(|one| (Acl::CLUSTER, CLUSTER, *one)),
        );
        let on_topics = probe::operations(cluster, self.topics.keys().copied().collect()).await?;
        for (topic, needed) in &self.topics {
            let lacking = needed.iter().filter(|one| lacks(on_topics.get(*topic).copied(), **one));
            let lacking = lacking.filter(|one| **one != Operation::Create || lacks(on_cluster, **one));
            all.extend(lacking.map(|one| (Acl::TOPIC, *topic, *one)));
        }
        for group in &self.groups {
            // Any broker checks the permission before it looks for the member.
            let request = HeartbeatRequest::default().with_group_id(GroupId(text(group)));
            let code = cluster.call_any("Heartbeat", 0, &request, |_| 0).await?.error_code;
            all.extend((code == ErrorCode::GroupAuthorizationFailed.number()).then_some((
                Acl::GROUP,
                *group,
                Operation::Read,
            )));
        }
        Ok(all)
    }
}
