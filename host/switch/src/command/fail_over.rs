//! Lets the gateways serve one of their clusters, because the other one is lost. It can be repeated after any interruption.
//!
//! If the clients have used the lost cluster, this is a switch without a handover of groups and producers. Consumers keep their positions,
//! so each log is first extended to the highest offset that a client may know. Between waves, all that the survivor owns keeps its era,
//! so its groups and transactions go on.
//!
//! It refuses while the lost cluster answers, or while copies that clients need are not promoted.

mod commits;
mod losses;
mod offsets;
mod placeholders;
mod reports;

use std::collections::BTreeMap;

use anyhow::{Context as _, bail, ensure};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::Topics;
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::names::GATEWAYS_TOPIC;

pub use self::losses::Losses;
use self::reports::Reports;
use crate::cluster::link::ClusterLink;
use crate::cluster::store::Entry;
use crate::cluster::stored::standby::{difference, with_origin};
use crate::command::remedy::Remedy;
use crate::gateway::producer_ids::ERA_MAX;
use crate::listed;
use crate::records::encoding::pieces;
use crate::records::handover::{ERAS, Handover};
use crate::records::placement::{MovedSet, Placement};
use crate::records::report::Report;
use crate::records::route::{Arrival, Placed, Route, Stage, Timeline};
use crate::records::usage::Resource;
use crate::timings::timings;

const IF_REUSED: &str = "if another server answers in its place, such as an ingress, add --address-reused";
const OVERTAKEN: &str = "another process has changed the route; repeat the command";

pub struct FailOver<'a> {
    pub lost: &'a ClusterLink,
    pub survivor: &'a ClusterLink,
    /// True if the survivor is the gateways' `--target`.
    pub is_to_target: bool,
    pub assurances: Assurances,
    pub is_dry_run: bool,
}

/// What the operator knows, and the command cannot find out.
#[derive(Clone, Copy, Debug)]
pub struct Assurances {
    /// The most records that a partition has lost, for gateways that cannot tell.
    pub lost_records_max: Option<u32>,
    /// True if another server, such as an ingress, answers at the address of the lost cluster.
    pub is_address_reused: bool,
    /// True if the operator has stopped the readers of partitions that have lost too many offsets to skip.
    pub reuses_offsets: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "outcome")]
pub enum FailedOver {
    /// No client has used the lost cluster, and all continue as before the hold.
    Resumed,
    Switched(Box<Losses>),
}

impl FailOver<'_> {
    pub fn run(&self) -> BoxFuture<'_, anyhow::Result<FailedOver>> {
        Box::pin(async move {
            self.survivor.prepare().await?;
            if let Some(loss) = self.survivor.loss() {
                bail!(loss);
            }
            loop {
                let route = self.survivor.read_route().await?;
                let placement = self.survivor.placement(&route)?;
                let has_waves = placement.division.is_some();
                if route.stage < Stage::Promoting && !has_waves && self.is_in_use(&route).await? {
                    return self.earlier_result(&route, &placement);
                }
                self.ensure_lost().await?;
                let called = Reports::collect(self, &route).await?;
                let silent = listed(called.silent.iter().flatten());
                tracing::info!(reports = called.reports.len(), silent, "the gateways' last reports are read");
                // A wave's clients use the target only after the survivor's route has left `Promoting`.
                let is_unused = called.is_complete() && called.reports.is_empty()
                    || route.stage == Stage::Promoting && !route.attempt.moving_set.moves_route();
                if !is_unused {
                    ensure!(
                        called.is_complete() || self.assurances.lost_records_max.is_some(),
                        called.refusal()
                    );
                    let waves = (has_waves && route.stage < Stage::Promoting).then_some(&placement);
                    return self.switch(&route, waves, &called).await.map(Box::new).map(FailedOver::Switched);
                }
                self.resume(&route).await?;
                if !has_waves || self.is_dry_run {
                    return Ok(FailedOver::Resumed);
                }
            }
        })
    }

    async fn is_in_use(&self, route: &Route) -> anyhow::Result<bool> {
        Ok(route.latest_era() > 0 || !self.is_to_target || self.survivor.has_running(|_| true).await?)
    }

    fn earlier_result(&self, route: &Route, placement: &Placement) -> anyhow::Result<FailedOver> {
        match placement.last_arrival(route) {
            _ if route.has_abandoned(route.attempt.arrival.as_ref()) => Ok(FailedOver::Resumed),
            Some(Arrival { is_forced: true, .. }) => {
                self.survivor.store.whole(&losses_prefix(route.latest_era())).map(FailedOver::Switched)
            }
            _ => bail!(
                "gateways serve {} already, so there is nothing to fail over; name the cluster that is lost",
                self.survivor.address()
            ),
        }
    }

    /// Fails unless the cluster is silent, or its topic of the gateways is offline. A refusal is a response too.
    async fn ensure_lost(&self) -> anyhow::Result<()> {
        let lost = self.lost;
        let address = self.lost.address();
        let is_reused = self.assurances.is_address_reused;
        let answers = async {
            match lost.cluster.topics(Topics::Named(&[GATEWAYS_TOPIC.to_owned()])).await {
                Err(error) if !is_reused && (error.is_denied() || !error.is_temporary()) => {
                    bail!("{address} refuses this login, so it is not lost: {}; {IF_REUSED}", error.cause())
                }
                Err(_) => Ok(false),
                Ok(found) if found.is_empty() => {
                    ensure!(
                        is_reused,
                        "{address} answers, so it is not lost, but it lacks the topic {GATEWAYS_TOPIC}; {IF_REUSED}"
                    );
                    Ok(false)
                }
                Ok(_) => Ok(lost.store.sync().await.is_ok() || lost.store.is_denied().await),
            }
        };
        ensure!(
            !timeout(timings().silence_max, answers).await.unwrap_or(Ok(false))?,
            "{address} answers, so it is not lost; if gateways cannot use it, restore their access, or stop its brokers and repeat the command"
        );
        Ok(())
    }

    /// Writes changes, unless another command has completed the fail-over since they were computed.
    async fn write(&self, route: &Route, changes: &[Entry]) -> anyhow::Result<()> {
        ensure!(self.survivor.read_route().await? == *route, OVERTAKEN);
        self.survivor.store.write(changes).await
    }

    /// Returns true once a gateway serves the survivor, and false if none does so within a few seconds.
    pub async fn is_followed(&self) -> bool {
        let followed = async {
            loop {
                let route = self.survivor.read_route().await?;
                let is_current = |report: &Report| {
                    report.era == route.era && (route.placed.is_none() || report.step >= route.step)
                };
                if self.survivor.reports()?.values().any(is_current) {
                    return anyhow::Ok(());
                }
                sleep(timings().silence_max / 40).await;
            }
        };
        matches!(timeout(timings().silence_max, followed).await, Ok(Ok(())))
    }

    /// Ends the hold of an attempt whose copies may have been promoted. `abandoned` makes gateways ignore that
    /// promotion if the lost cluster returns.
    async fn resume(&self, route: &Route) -> anyhow::Result<()> {
        let abandoned = route.attempt.arrival.as_ref().map(|arrival| arrival.handover.clone());
        self.decide(&Route { abandoned, ..route.then(Stage::Serving) }).await
    }

    /// Begins a forced era: for the `waves` that are away, or else for all applications.
    async fn switch(
        &self,
        route: &Route,
        waves: Option<&Placement>,
        called: &Reports,
    ) -> anyhow::Result<Losses> {
        let eras = called.reports.iter().map(|report| report.era).chain([
            route.latest_era(),
            route.attempt.era,
            self.survivor.era_of_other(),
        ]);
        let era = eras.max().unwrap_or(0).saturating_add(1);
        let store = &self.survivor.store;
        ensure!(era <= ERA_MAX, "gateways can switch {ERA_MAX} times");
        let division = waves.and_then(|placement| placement.division.as_ref());
        let source =
            division.map_or_else(|| self.lost_id(route, called), |division| Ok(division.cluster.clone()))?;
        let only = waves.map(|placement| placement.names_away(Resource::Topic));
        let earlier = store.whole(&losses_prefix(era)).unwrap_or_default();
        let (mut losses, topic_ids) = Losses::find(self, route, called, only.as_ref(), &earlier).await?;
        if self.is_dry_run {
            return Ok(losses);
        }
        if let Some(names) = listed(&losses.unpromoted) {
            bail!(Remedy::Promote(Vec::from_iter(losses.unpromoted)).with_text(format!(
                "these copies are not promoted: {names}; run `verbatim promote --allow-missing-records` for them first"
            )));
        }
        // Store the losses first: once offsets are skipped, a repeated command cannot find the original log ends.
        self.store_losses(route, era, &losses).await?;
        let skipped = self.survivor.copies.skip_to(&losses.ends()).await;
        skipped.map_err(anyhow::Error::msg).context("cannot use up the lost offsets")?;
        tracing::info!(era, partitions = losses.ends().len(), "the lost offsets are used up");
        let restored = commits::restore(self.survivor, &losses, self.assurances.reuses_offsets).await;
        losses.groups_ahead = restored.context("cannot restore the saved commits")?;
        if !losses.groups_ahead.is_empty() {
            self.store_losses(route, era, &losses).await?;
        }
        placeholders::make_ordinary(self.survivor, &losses.empty_topics).await?;
        tracing::info!(era, "the saved commits are restored, and the placeholders are ordinary topics");
        let copy = Some(self.survivor.standby_of(&source)).filter(|rules| !rules.is_empty());
        if let Some(rules) = called.newer_rules().or(copy).filter(|_| waves.is_none()) {
            self.write(route, &with_origin(&source, difference(self.survivor.rules(), rules))).await?;
        }
        let handover = self.hand_over(era, topic_ids).await?;
        let addresses = called.reports.iter().flat_map(|report| &report.bootstrap);
        let addresses = addresses.chain(&self.lost.cluster.config().bootstrap).cloned().collect();
        ensure!(
            called.reports == self.last_reports(route),
            "a gateway has changed its report meanwhile; repeat the command"
        );
        let arrival = Arrival { source, addresses, handover, is_forced: true };
        let attempt = Default::default();
        let switched = Timeline::default().after(Stage::Serving, now_ms());
        let next = Route { attempt, switched, ..route.then(Stage::Serving) };
        let next = match waves {
            Some(last) => {
                let mut returned = MovedSet::new(era, arrival);
                last.all_away().for_each(|lost| returned.add(lost));
                Route { placed: self.place(era, Some(last.with_return(returned))).await?, ..next }
            }
            None => {
                let placed = self.place(era, called.surviving_waves(self.survivor)).await?;
                Route { era, arrival: Some(arrival), placed, ..next }
            }
        };
        self.decide(&next).await.map(|()| losses)
    }

    async fn store_losses(&self, route: &Route, era: u16, losses: &Losses) -> anyhow::Result<()> {
        let prefix = losses_prefix(era);
        let due = pieces(&prefix, losses)?.into_iter().filter_map(|(key, value)| Some((key, value?)));
        self.write(route, &difference(self.survivor.store.under(&prefix), due.collect())).await
    }

    /// Stores the placement with which an era begins, if it has one.
    async fn place(&self, era: u16, placement: Option<Placement>) -> anyhow::Result<Option<Placed>> {
        let Some(placement) = placement else { return Ok(None) };
        let (placed, records) = Placed::new(era, &placement)?;
        self.survivor.store.write(&records).await.map(|()| Some(placed))
    }

    /// Stores a handover that fences the lost cluster's transactional producers, and returns the beginning of its keys.
    async fn hand_over(&self, era: u16, topic_ids: BTreeMap<u128, u128>) -> anyhow::Result<String> {
        let prefix = format!("{ERAS}{era}/handover/{}/", Uuid::new_v4().simple());
        let handover = Handover { at_ms: now_ms(), topic_ids, ..Handover::default() };
        self.survivor.store.write(&pieces(&prefix, &handover)?).await.map(|()| prefix)
    }

    /// Returns the id of the lost cluster, which is empty if nothing tells it.
    fn lost_id(&self, route: &Route, called: &Reports) -> anyhow::Result<String> {
        if route.stage >= Stage::Promoting {
            return Ok(route.attempt.target.clone());
        } else if let Some(report) = called.reports.first() {
            return Ok(report.cluster.clone());
        }
        let mut clusters = self.survivor.copied_clusters()?;
        ensure!(
            clusters.len() < 2,
            "{} has the rules of several clusters, and no gateway tells which of them is lost; restart the gateways with it as --bootstrap-server instead",
            self.survivor.address()
        );
        Ok(clusters.pop_first().unwrap_or_default())
    }

    async fn decide(&self, next: &Route) -> anyhow::Result<()> {
        if self.is_dry_run {
            return Ok(());
        }
        self.ensure_lost().await?;
        ensure!(self.survivor.propose(next).await?, OVERTAKEN);
        Ok(())
    }
}

fn losses_prefix(era: u16) -> String {
    format!("{ERAS}{era}/lost/")
}
