//! Deletes the groups, ACLs and quotas that exist only because of the copies.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use regex::Regex;
use tokio::sync::Mutex;
use tokio::time::Instant;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Cluster, ClusterError, Outcome, Permit};
use verbatim_mirror::direct::Additions;
use verbatim_protocol::names::all_of;

use crate::migration::clusters::Client;
use crate::migration::config::MigrationConfig;
use crate::migration::groups::{self, Groups};
use crate::migration::report::Report;
use crate::migration::roles::AsFound;

/// The maximum number of ACLs in one request.
const CHANGES_MAX: usize = 500;

/// A check of the roles stays valid for `RECENT`, unless it took longer than `CHECK_MAX`, in which time another command
/// could have taken over.
const RECENT: Duration = Duration::from_secs(1);
const CHECK_MAX: Duration = Duration::from_secs(5);

/// A permit that is checked at most once in a while.
#[derive(Debug, Clone)]
pub(super) struct CachedPermit {
    found: Arc<AsFound>,
    checked: Arc<Mutex<Option<Instant>>>,
}

impl CachedPermit {
    pub(super) fn new(found: &AsFound) -> Self {
        Self { found: Arc::new(found.clone()), checked: Arc::default() }
    }
}

impl Permit for CachedPermit {
    fn check(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async {
            let mut checked = self.checked.lock().await;
            let begun = Instant::now();
            if checked.is_none_or(|at| at.elapsed() > RECENT) {
                self.found.check().await?;
                *checked = (begun.elapsed() < CHECK_MAX).then(Instant::now);
            }
            Ok(())
        })
    }
}

/// Returns the selected groups with offsets for these copies, unless a consumer reads them.
pub(super) async fn idle_groups(
    config: &MigrationConfig,
    target: &Client,
    copies: &[&str],
) -> anyhow::Result<Groups> {
    let copies: BTreeSet<&str> = copies.iter().copied().collect();
    let mut all = target.with_address(groups::read(&target.cluster, &config.mirror.groups, true).await)?;
    all.retain(|_, group| group.reads(|topic| copies.contains(topic)));
    // Groups that are not selected may be hidden from this user.
    let others = groups::read(&target.cluster, &[Regex::new(".*")?], false).await.unwrap_or_default();
    let readers = others
        .iter()
        .filter(|(id, group)| !all.contains_key(*id) && group.reads(|topic| copies.contains(topic)));
    let active: Vec<&String> =
        all.iter().chain(readers).filter(|(_, group)| group.has_members).map(|(id, _)| id).collect();
    ensure!(
        active.is_empty(),
        "nothing was changed: consumers of {} read the copies; stop them first",
        all_of(&active)
    );
    Ok(all)
}

/// Deletes those of these groups that have offsets only for these copies, through a client with a permit.
pub(super) async fn delete_groups(
    target: &Client,
    all: &Groups,
    copies: &[&str],
    report: &mut Report,
) -> anyhow::Result<()> {
    let copies: BTreeSet<&str> = copies.iter().copied().collect();
    for (id, group) in all {
        if group.is_used {
            report.tasks.push(format!(
                "Group {id} has been used at {}: set its offsets at the source, or it reads records again.",
                target.address()
            ));
        } else if !group.reads(|topic| !copies.contains(topic)) {
            match target.cluster.delete_group(group.coordinator, id).await {
                // The group expires anyway, because its offsets are deleted with their topics.
                Err(error) if error.is_unauthorized() => {}
                deleted => target.with_address(deleted)?,
            }
        }
    }
    Ok(())
}

/// Deletes ACLs and quotas. If another migration has begun by then, it may need them, so they are restored.
pub(super) async fn delete_additions(found: &AsFound, additions: Additions) -> anyhow::Result<()> {
    let target = &found.clusters.target;
    let mut acls = Vec::new();
    let mut quotas = Vec::new();
    if !additions.acls.is_empty() {
        acls.extend(&target.with_address(target.cluster.acls().await)? & &additions.acls);
    }
    if !additions.quotas.is_empty() {
        quotas.extend(
            target
                .with_address(target.cluster.quotas().await)?
                .into_iter()
                .filter(|(quota, _)| additions.quotas.contains(quota)),
        );
    }
    let permitted: Cluster = target.cluster.with_permit(found.clone());
    for acls in acls.chunks(CHANGES_MAX) {
        let (outcomes, deleted) = target.with_address(permitted.take_acls(acls).await)?;
        let is_current = found.check().await;
        if is_current.is_err() && !deleted.is_empty() {
            check(target, target.cluster.create_acls(&deleted).await)?;
            return target.with_address(is_current).map_err(|error| restored(&error, &deleted));
        }
        check(target, is_current.map(|()| outcomes))?;
    }
    let found = CachedPermit::new(found);
    let permitted = target.cluster.with_permit(found.clone());
    for (quota, value) in quotas {
        let deleted = permitted.alter_quotas(&[(quota.clone(), None)], false).await;
        if let (Ok(_), Err(error)) = (&deleted, found.check().await) {
            check(target, target.cluster.alter_quotas(&[(quota.clone(), Some(value))], false).await)?;
            let owners = quota
                .entity
                .iter()
                .map(|(kind, name)| format!("{kind} {}", name.as_deref().unwrap_or("<default>")));
            let entry = format!("{} for {}", quota.key, Vec::from_iter(owners).join(" with "));
            return target.with_address(Err(error)).map_err(|error| restored(&error, &[entry]));
        }
        check(target, deleted)?;
    }
    Ok(())
}

/// Names restored entries. Kafka does not tell whether their deletion came before the other migration, or after it.
fn restored(error: &anyhow::Error, entries: &[impl ToString]) -> anyhow::Error {
    let entries = Vec::from_iter(entries.iter().map(ToString::to_string));
    anyhow!(
        "{error:#}; the abort has restored {}, so check that this undoes no change of yours",
        entries.join(", ")
    )
}

fn check(target: &Client, outcomes: Result<Vec<Outcome>, ClusterError>) -> anyhow::Result<()> {
    match target.with_address(outcomes)?.into_iter().find_map(Result::err) {
        Some(reason) => {
            bail!("{} keeps a copied ACL or quota: {reason}; repeat the command", target.address())
        }
        None => Ok(()),
    }
}
