//! Denies all producers to write to topics, reversibly. Super users are exempt from ACLs, and can still write.
//!
//! A fence consists of two ACLs that deny Write: one for `User:*`, and one for [`MARKER`], which shows that the first is not
//! the operator's own. A mirror does not copy them. If it continues a fenced topic, the promotion lifts the fence.

use std::collections::BTreeSet;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Acl, Cluster, ClusterError};

use crate::denials::{self, EVERYONE, change, probe};

/// The principal of the ACL that marks a fence.
pub const MARKER: &str = "User:__verbatim_fence";

/// Returns those of these topics whose fence would also lock out their readers: they have no ACL, and the cluster may have
/// `allow.everyone.if.no.acl.found`.
///
/// # Errors
/// The cluster has no authorizer, or this user may not change ACLs.
pub fn check<'a>(
    cluster: &'a Cluster,
    topics: &'a [&'a str],
) -> BoxFuture<'a, Result<Vec<String>, ClusterError>> {
    Box::pin(async move {
        let mut acls = cluster.acls().await?;
        cluster.check_may_change_acls().await?;
        acls.retain(|acl| acl.resource == Acl::TOPIC);
        let names = |is_prefix| {
            acls.iter().filter(|acl| acl.is_prefix == is_prefix).map(|acl| acl.name.as_str()).collect()
        };
        let literal: BTreeSet<&str> = names(false);
        let prefixes: BTreeSet<&str> = names(true);
        let has_acl = |topic: &str| {
            literal.contains("*")
                || literal.contains(topic)
                || prefixes.iter().any(|prefix| topic.starts_with(prefix))
        };
        let open: Vec<String> =
            topics.iter().filter(|topic| !has_acl(topic)).map(ToString::to_string).collect();
        Ok(if !open.is_empty() && probe::may_be_open(cluster).await? { open } else { Vec::new() })
    })
}

/// Returns the fenced topics.
///
/// # Errors
/// The ACLs cannot be read.
pub fn fenced(cluster: &Cluster) -> BoxFuture<'_, Result<BTreeSet<String>, ClusterError>> {
    Box::pin(async { Ok(marked(&cluster.acls().await?)) })
}

/// Fences these topics, and waits until the brokers refuse writes.
///
/// # Errors
/// The ACLs cannot be changed.
pub fn set<'a>(cluster: &'a Cluster, topics: &'a [&'a str]) -> BoxFuture<'a, Result<(), ClusterError>> {
    Box::pin(async move {
        let found = cluster.acls().await?;
        let open = topics.iter().filter(|topic| !found.contains(&denial(topic)));
        let acls: Vec<Acl> = open.flat_map(|topic| [marker(topic), denial(topic)]).collect();
        change(cluster, true, &acls).await?;
        probe::await_change(cluster, &acls, true).await;
        Ok(())
    })
}

/// Lifts the fences of these topics.
///
/// # Errors
/// The ACLs cannot be changed.
pub fn lift<'a>(cluster: &'a Cluster, topics: &'a [&'a str]) -> BoxFuture<'a, Result<(), ClusterError>> {
    Box::pin(async move {
        let all = fenced(cluster).await?;
        let fenced = topics.iter().filter(|topic| all.contains(**topic));
        let acls: Vec<Acl> = fenced.flat_map(|topic| [denial(topic), marker(topic)]).collect();
        change(cluster, false, &acls).await?;
        probe::await_change(cluster, &acls, false).await;
        Ok(())
    })
}

/// Returns true if these ACLs deny all producers to write to a topic, by a fence or otherwise.
#[doc(hidden)]
pub fn denies(acls: &BTreeSet<Acl>, topic: &str) -> bool {
    acls.contains(&denial(topic))
}

/// Removes all fences from a list of ACLs.
pub(crate) fn hide(acls: &mut BTreeSet<Acl>) {
    for topic in marked(acls) {
        acls.remove(&marker(&topic));
        acls.remove(&denial(&topic));
    }
}

pub(crate) fn marker(topic: &str) -> Acl {
    denials::denial(topic, MARKER)
}

pub(crate) fn denial(topic: &str) -> Acl {
    denials::denial(topic, EVERYONE)
}

/// Returns the topics that these ACLs mark as fenced.
#[doc(hidden)]
pub fn marked(acls: &BTreeSet<Acl>) -> BTreeSet<String> {
    acls.iter()
        .filter(|acl| acl.principal == MARKER && **acl == marker(&acl.name))
        .map(|acl| acl.name.clone())
        .collect()
}
