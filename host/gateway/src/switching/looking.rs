//! Looks at the clusters of a gateway: at its start to find the route, and later to know the one that is not in use.
//!
//! It also keeps the copy of the rules at that cluster and the verdicts on the status page current, and shows a problem if it cannot use
//! that cluster.

use anyhow::{Context as _, anyhow, bail};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use verbatim_switch::{Ignored as _, Stage, timings};

use super::{INTERVAL, OTHER_CLUSTER, SILENCE_MAX};
use crate::brokers::Brokers;
use crate::clusters::{Clusters, Role, Side};
use crate::reports::Problems;

const UNKNOWN_VERSIONS: &str = "the versions of the cluster in use are still unknown";

#[derive(Clone, Copy)]
pub(crate) struct Looking<'a> {
    pub(crate) clusters: &'a Clusters,
    pub(crate) brokers: &'a Brokers,
    pub(crate) is_serving: &'a watch::Sender<bool>,
}

impl Looking<'_> {
    /// Prepares the topic of the gateways. With two clusters, one may be missing: the new one before a migration, or the old one after it.
    pub(crate) async fn prepare(self) -> anyhow::Result<()> {
        let Some(target) = &self.clusters.target else { return self.clusters.bootstrap.link.prepare().await };
        let unless_silent = async |side: &Side| {
            timeout(SILENCE_MAX, side.cluster.brokers()).await.ok()?.ok()?;
            self.look_at(side).await.ok()
        };
        if tokio::join!(unless_silent(&self.clusters.bootstrap), unless_silent(target)) != (None, None) {
            return Ok(());
        }
        self.look_at_both(target).await
    }

    async fn look_at_both(self, target: &Side) -> anyhow::Result<()> {
        let (first, second) = tokio::join!(self.look_at(&self.clusters.bootstrap), self.look_at(target));
        second.or(first)
    }

    /// Waits until the gateway knows where the clients belong, and has loaded its rules.
    pub(crate) async fn until_routed(self) -> anyhow::Result<()> {
        let begun = Instant::now();
        let mut prepared = Instant::now();
        let mut limit = timings().start_max;
        while !self.clusters.switch.gate.has_lease() {
            // A conversion waits for the lease of each gateway that was killed.
            let converts = self.clusters.sides().any(|side| {
                side.link.route().is_ok_and(|route| route.needs_conversion() && route.stage != Stage::Left)
            });
            if converts {
                limit = timings().start_max + timings().lease_expiry();
            }
            match (self.clusters.switch.task_errors().failure, &self.clusters.target) {
                (Some(failure), target)
                    if target.is_none() && limit == timings().start_max || begun.elapsed() > limit =>
                {
                    bail!(failure)
                }
                // A cluster that was missing at the start may lack the topic.
                (Some(_), Some(target)) if prepared.elapsed() > 4 * INTERVAL => {
                    let looked = timeout(timings().start_max / 3, self.look_at_both(target)).await;
                    looked.map_err(Into::into).flatten().ignored("not both clusters have answered yet");
                    prepared = Instant::now();
                }
                _ => sleep(INTERVAL / 20).await,
            }
        }
        // Only the other cluster may have been examined so far.
        self.clusters.active().link.prepare().await
    }

    /// Learns the brokers and the versions of a cluster.
    async fn look_at(self, side: &Side) -> anyhow::Result<()> {
        let looked = async {
            let running = side.cluster.brokers().await.map_err(|error| anyhow!(error.cause()))?;
            self.brokers.update(side.role, running);
            side.versions.ask_any(&side.cluster).await.map_err(|error| anyhow!(error.cause()))?;
            if side.role == Role::Bootstrap
                && !*self.is_serving.borrow()
                && timeout(SILENCE_MAX, self.clusters.switch.is_first_cleared()).await.unwrap_or(false)
            {
                return Ok(());
            }
            side.link.prepare().await
        };
        looked.await.with_context(|| format!("cannot use {}", side.address()))
    }

    pub(crate) async fn keep_looking(self, problems: &Problems) {
        while let Some(other) = self.clusters.other_side(&self.clusters.switch.gate.era()) {
            // The cluster in use may have been down at the start, and its versions are needed as soon as the clients have left it.
            let active = self.clusters.active();
            if active.versions.last().is_none() {
                let asked = timeout(SILENCE_MAX, active.versions.ask_any(&active.cluster)).await;
                asked.map(|result| result.ignored(UNKNOWN_VERSIONS)).ignored(UNKNOWN_VERSIONS);
            }
            let looked = async {
                self.look_at(other).await?;
                self.clusters
                    .switch
                    .copy_rules()
                    .await
                    .context("the copy of the rules at the other cluster is not current")
            };
            let problem = looked.await.err();
            if problem.is_none() {
                timeout(SILENCE_MAX, self.clusters.switch.renew_outlook())
                    .await
                    .ignored("the verdicts on the status page are not renewed");
            }
            let remedy = match self.clusters.switch.gate.eras().away {
                None if self.clusters.active().role == Role::Target => {
                    "Clients do not need it, but a return does. Restore it, or end the migration: repeat its `verbatim migrate` with --finish."
                }
                Some(_) => {
                    "The waves that have moved need it. Restore it, or run `verbatim gateway --fail-over-from` with its address."
                }
                None => {
                    "Clients do not need it, but a live migration does. Correct its options, or restart the gateway with only the cluster in use, once all SCRAM clients have their passwords of that cluster."
                }
            };
            problems.set(OTHER_CLUSTER, problem.filter(|_| !self.clusters.switch.has_released()), remedy);
            sleep(4 * INTERVAL).await;
        }
    }
}
