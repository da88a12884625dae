//! Fences the topics that have moved, and lifts the fence of those that have not.
//!
//! Kafka cannot make an ACL depend on another cluster, so both clusters are read again after each change, until nothing
//! is left to do. A promotion seals the copy and then checks the fence, while this module lifts the fence and then
//! unseals. So if they race, at least one notices the other.

use std::collections::BTreeSet;

use anyhow::ensure;
use verbatim_client::cluster::Acl;
use verbatim_mirror::fence;
use verbatim_mirror::mutant::Mutant;
use verbatim_net::backoff::Patience;

use super::clusters::Clusters;
use super::config::MigrationConfig;
use super::roles::{self, AsFound, Home, Role, Topic};

/// The maximum number of rounds that make changes.
const CHANGES_MAX: u32 = 20;

/// The topics whose fence may be set, and those whose fence may be lifted. A topic that was changed is among both.
#[derive(Default)]
struct Scope {
    set: BTreeSet<String>,
    lifted: BTreeSet<String>,
}

/// Fences those of these topics that have moved, if the operator has asked for it.
pub(super) async fn keep(
    config: &MigrationConfig,
    clusters: &Clusters,
    topics: &[&str],
) -> anyhow::Result<()> {
    if !config.fences || config.accepts_standby || topics.is_empty() {
        return Ok(());
    }
    settle(config, clusters, Scope { set: owned(topics), ..Scope::default() }).await.map(drop)
}

/// Lifts the fence of those of these topics that are known not to have moved. Returns those that remain fenced.
pub(super) async fn lift(
    config: &MigrationConfig,
    clusters: &Clusters,
    topics: &[&str],
) -> anyhow::Result<Vec<String>> {
    if Mutant::LiftedFence.is_active() {
        return clusters
            .source
            .with_address(fence::lift(&clusters.source.cluster, topics).await)
            .map(|()| Vec::new());
    }
    settle(config, clusters, Scope { lifted: owned(topics), ..Scope::default() }).await
}

async fn settle(
    config: &MigrationConfig,
    clusters: &Clusters,
    mut scope: Scope,
) -> anyhow::Result<Vec<String>> {
    let mut patience = Patience::default();
    let mut changes = 0..CHANGES_MAX;
    loop {
        match round(config, clusters, &mut scope).await {
            Ok(Some(fenced)) => return Ok(fenced),
            Ok(None) => {
                ensure!(changes.next().is_some(), "something else keeps changing the ACLs of the fence")
            }
            Err(error) => patience.wait(error).await?,
        }
    }
}

/// Looks at both clusters. Makes the changes that are due, or else returns the fences that it does not lift.
async fn round(
    config: &MigrationConfig,
    clusters: &Clusters,
    scope: &mut Scope,
) -> anyhow::Result<Option<Vec<String>>> {
    let Clusters { source, target } = clusters;
    let acls = source.with_address(source.cluster.acls().await)?;
    let marked = fence::marked(&acls);
    if scope.lifted.is_disjoint(&marked) && scope.set.iter().all(|topic| fence::denies(&acls, topic)) {
        return Ok(Some(Vec::new()));
    }
    let roles = roles::find(config, clusters).await?;
    let sealed = roles.names(|topic| topic.is_sealed() && scope.lifted.contains(topic.name()));
    if !sealed.is_empty() {
        return target.with_address(target.copies.withdraw_promotions(&sealed).await).map(|()| None);
    }
    let set = roles.names(|topic| scope.set.contains(topic.name()) && lacks_fence(topic, &acls, &marked));
    let staying = BTreeSet::from_iter(roles.names(|topic| topic.home != Home::Source));
    let (kept, lifted): (Vec<String>, Vec<String>) =
        scope.lifted.intersection(&marked).cloned().partition(|topic| staying.contains(topic.as_str()));
    if set.is_empty() && lifted.is_empty() {
        return Ok(Some(kept));
    }
    let lifted = Vec::from_iter(lifted.iter().map(String::as_str));
    scope.lifted.extend(owned(&set));
    scope.set.extend(owned(&lifted));
    let cluster =
        source.cluster.with_permit(AsFound::new(config, clusters, &roles, &[&set[..], &lifted].concat()));
    source.with_address(fence::set(&cluster, &set).await)?;
    source.with_address(fence::lift(&cluster, &lifted).await).map(|()| None)
}

fn lacks_fence(topic: &Topic, acls: &BTreeSet<Acl>, marked: &BTreeSet<String>) -> bool {
    // A mirror on the way back replaces the denial for all users by denials for all but its own.
    let is_adopted = matches!(topic.role, Role::SourceIsCopy(_)) && marked.contains(topic.name());
    topic.home == Home::Target && !fence::denies(acls, topic.name()) && !is_adopted
}

fn owned(topics: &[&str]) -> BTreeSet<String> {
    topics.iter().map(|topic| (*topic).to_owned()).collect()
}
