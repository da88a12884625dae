//! Ends a migration: removes what it has left in both clusters. It never deletes a topic or a group of applications.
//!
//! Each removal can be repeated, and the plan lists only what still exists, so the next command continues a killed one.

mod plan;
mod remains;

use std::time::Duration;

use anyhow::{bail, ensure};
use futures_util::StreamExt as _;
use futures_util::stream::iter;
use tokio::time::{sleep, timeout};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, Topics};
use verbatim_mirror::are_one_cluster;
use verbatim_switch::Ignored as _;
use verbatim_switch::{pause_point, timings};

pub use self::plan::{EndPlan, Leftover, LeftoverKind};
use super::Migration;
use super::clusters::{Client, Clusters, named};

/// The number of groups that are deleted at the same time.
const DELETING_MAX: usize = 64;
/// The time in which brokers learn of a deletion, and the pause between two looks.
const SPREAD_MAX: Duration = Duration::from_secs(30);
const SPREAD_PAUSE: Duration = Duration::from_millis(100);

/// The end of a migration whose applications use its target.
#[derive(Debug)]
pub struct Ending<'a> {
    migration: &'a Migration,
    /// `None` if it is switched off.
    source: Option<&'a Client>,
    gateways: verbatim_switch::Ending,
}

impl Migration {
    /// Finds out whether the source still runs. Changes neither cluster.
    ///
    /// # Errors
    /// The target does not answer, or the source refuses the login.
    #[doc(hidden)]
    pub fn ending(&self) -> BoxFuture<'_, anyhow::Result<Ending<'_>>> {
        Box::pin(async {
            let Clusters { source, target } = &self.clusters;
            let (of_source, of_target) =
                tokio::join!(timeout(timings().silence_max, source.cluster.id()), target.cluster.id());
            let of_target = target.with_address(of_target)?;
            let source = match of_source {
                Err(_) => None,
                Ok(Err(error)) if error.is_temporary() && !error.is_denied() => None,
                Ok(id) => {
                    // Many installations take their cluster id from an example.
                    let has_same_id = source.with_address(id)? == of_target;
                    let is_same = has_same_id && are_one_cluster(&source.cluster, &target.cluster).await?;
                    ensure!(!is_same, "source and target are the same cluster; name two clusters");
                    Some(source)
                }
            };
            let former = source.map(|source| source.cluster.config());
            let gateways = verbatim_switch::Ending::new(former, target.cluster.config());
            Ok(Ending { migration: self, source, gateways })
        })
    }
}

impl Ending<'_> {
    /// Lists what would be removed and what would stay, with all reasons against that. Changes neither cluster.
    ///
    /// # Errors
    /// A cluster cannot be read.
    pub fn plan(&self) -> BoxFuture<'_, anyhow::Result<EndPlan>> {
        Box::pin(async {
            let Migration { config, clusters, .. } = self.migration;
            let (found, fates) =
                tokio::try_join!(remains::find(config, self.source, &clusters.target), self.gateways.look())?;
            Ok(plan::decide(config, clusters.source.address(), &found, &fates))
        })
    }

    /// Makes those removals of a plan that are still safe. Returns what it has removed, with a problem for each failure.
    ///
    /// # Errors
    /// A cluster cannot be read, or the plan has got problems meanwhile.
    pub fn run<'a>(&'a self, confirmed: &'a EndPlan) -> BoxFuture<'a, anyhow::Result<EndPlan>> {
        Box::pin(async move {
            let mut plan = self.safe_plan().await?;
            let records = plan.removals.iter().find(|one| one.kind == LeftoverKind::Records).cloned();
            if plan.releases_gateways {
                self.gateways.release().await?;
                pause_point("released");
                plan = self.safe_plan().await?;
            }
            let due = std::mem::take(&mut plan.removals);
            let (due, new): (Vec<_>, Vec<_>) =
                due.into_iter().partition(|one| confirmed.removals.contains(one));
            let new = Vec::from_iter(new.iter().map(|one| &one.name));
            plan.problems.extend(
                (!new.is_empty()).then(|| format!("{} was not in the plan; repeat the command", named(&new))),
            );
            plan.removals.extend(records);
            for same in due.chunk_by(|one, next| (&one.cluster, one.kind) == (&next.cluster, next.kind)) {
                self.remove_all(same, &mut plan).await;
            }
            Ok(plan)
        })
    }

    async fn safe_plan(&self) -> anyhow::Result<EndPlan> {
        let plan = self.plan().await?;
        if !plan.problems.is_empty() {
            bail!("nothing was deleted: {}", plan.problems.join("; "));
        }
        Ok(plan)
    }

    /// Removes things of one kind from one cluster, and adds the results to a report.
    async fn remove_all(&self, all: &[Leftover], report: &mut EndPlan) {
        let Some(first) = all.first() else { return };
        let Clusters { source, target } = &self.migration.clusters;
        let client = if first.cluster == target.address() { target } else { source };
        let removals = Vec::from_iter(all.iter().map(|one| remove(client, one)));
        let at_once = if first.kind == LeftoverKind::Group { DELETING_MAX } else { 1 };
        let results: Vec<_> = iter(removals).buffered(at_once).collect().await;
        let mut failed = Vec::new();
        let mut cause = None;
        for (one, result) in all.iter().zip(results) {
            match result {
                Ok(()) => report.removals.push(one.clone()),
                Err(error) => {
                    failed.push(&one.name);
                    cause = Some(error.cause());
                }
            }
        }
        report.problems.extend(cause.map(|cause| {
            format!(
                "{} keeps {}: {cause}; check that this user has Delete on it, and repeat the command",
                first.cluster,
                named(&failed)
            )
        }));
    }
}

fn remove<'a>(client: &'a Client, leftover: &'a Leftover) -> BoxFuture<'a, Result<(), ClusterError>> {
    Box::pin(async move {
        let Client { cluster, copies, .. } = client;
        let name = &leftover.name;
        match leftover.kind {
            LeftoverKind::Group => cluster.delete_group(cluster.coordinator(name).await?, name).await,
            LeftoverKind::Topic => {
                copies.remove_own_topic(name).await?;
                let is_listed = async || {
                    cluster
                        .topics(Topics::Named(std::slice::from_ref(name)))
                        .await
                        .is_ok_and(|all| !all.is_empty())
                };
                let spread = async {
                    while is_listed().await {
                        sleep(SPREAD_PAUSE).await;
                    }
                };
                // The controller has confirmed the deletion, so a broker that lags is no failure.
                timeout(SPREAD_MAX, spread).await.ignored("a broker still lists a deleted topic");
                pause_point("removed");
                Ok(())
            }
            LeftoverKind::Records | LeftoverKind::Fence => Ok(()),
        }
    })
}
