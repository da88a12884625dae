//! The gateways' part in the end of a migration. The *current* cluster is the one that applications use, and they have left the *former*
//! one.
//!
//! The current cluster keeps the eras of all names, because running clients know their producer ids and leader epochs.
//!
//! This file reads both clusters for `fates`, deletes the outdated records, and waits until no gateway uses the former cluster.

mod fates;
mod outdated;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use tokio::time::{Instant, sleep};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterConfig, Topics};
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::names::GATEWAYS_TOPIC;

use self::fates::Side;
pub use self::fates::{Fate, Fates};
use crate::cluster::link::ClusterLink;
use crate::cluster::store::STANDBY;
use crate::cluster::stored::finished;
use crate::gateway::era::Era;
use crate::records::handover::ERAS;
use crate::records::placement::Placement;
use crate::records::report::Report;
use crate::records::route::{Placed, Route, Stage};
use crate::records::usage::Resource;
use crate::timings::timings;

const PAUSE: Duration = Duration::from_millis(200);
const OVERTAKEN: &str = "another command has begun a switch; wait for its end, and repeat this one";

#[derive(Debug)]
pub struct Ending {
    /// `None` if it is switched off.
    former: Option<Arc<ClusterLink>>,
    current: Arc<ClusterLink>,
}

impl Ending {
    pub fn new(former: Option<&ClusterConfig>, current: &ClusterConfig) -> Self {
        let link = |config| Arc::new(ClusterLink::new(config));
        Self { former: former.map(link), current: link(current) }
    }

    /// Decides what becomes of the topic of the gateways in both clusters. Changes nothing.
    pub fn look(&self) -> BoxFuture<'_, anyhow::Result<Fates>> {
        Box::pin(async {
            let Some(former) = &self.former else {
                return Ok(fates::decide(None, &read(&self.current, None).await?));
            };
            let of_former = read(former, Some(&self.current));
            let of_current = read(&self.current, Some(former));
            let (of_former, of_current) = tokio::try_join!(of_former, of_current)?;
            Ok(fates::decide(Some(&of_former), &of_current))
        })
    }

    /// Forgets the waves, and waits until no gateway uses the former cluster. Needs [`Fates::releases`].
    pub fn release(&self) -> BoxFuture<'_, anyhow::Result<()>> {
        Box::pin(async {
            let current = &self.current;
            let route = self.without_waves().await?;
            if !current.is_finished() {
                let mut changes = current.store.removal("");
                let is_outdated = outdated::test(&route, &current.placement(&route)?);
                changes.retain(|(key, _)| is_outdated(key));
                changes.push(finished::sign(&route));
                current.store.write(&changes).await?;
            }
            let Some(former) = &self.former else { return Ok(()) };
            let id = former.id().await?;
            // The report of a killed gateway looks recent for some time.
            let deadline = Instant::now() + 3 * timings().report_interval + timings().lease_expiry();
            while current.has_running(|report| report.era == route.era && has_other(report, id)).await? {
                ensure!(
                    Instant::now() < deadline,
                    "a gateway still uses {}; restart it with only --bootstrap-server {}, and repeat the command",
                    former.address(),
                    current.address()
                );
                sleep(PAUSE).await;
                ensure!(current.read_route().await? == route, OVERTAKEN);
            }
            Ok(())
        })
    }

    /// Lets the waves count as those of an earlier migration, and returns the route.
    async fn without_waves(&self) -> anyhow::Result<Route> {
        let route = self.current.read_route().await?;
        let mut placement = self.current.placement(&route)?;
        ensure!(route.stage == Stage::Serving && placement.division.is_none(), OVERTAKEN);
        if placement.ahead.is_empty() || route.needs_conversion() {
            return Ok(route);
        }
        placement.others.append(&mut placement.ahead);
        placement.others.append(&mut placement.attached);
        let (placed, records) = Placed::new(route.latest_era(), &placement)?;
        self.current.store.write(&records).await?;
        let next = Route { placed: Some(placed), ..route.then(Stage::Serving) };
        ensure!(self.current.propose(&next).await?, OVERTAKEN);
        Ok(next)
    }
}

fn has_other(report: &Report, cluster: &String) -> bool {
    report.checked.as_ref().is_some_and(|checked| checked.target.as_ref() == Some(cluster))
}

async fn read(link: &Arc<ClusterLink>, other: Option<&Arc<ClusterLink>>) -> anyhow::Result<Side> {
    let id = link.with_address(link.cluster.id().await)?.unwrap_or_default();
    let mut side = Side { address: link.address(), id, ..Side::default() };
    side.has_topic = match link.cluster.topics(Topics::Named(&[GATEWAYS_TOPIC.to_owned()])).await {
        // A cluster answers like this whether or not the topic exists.
        Err(error) if error.is_unauthorized() => false,
        listed => !link.with_address(listed)?.is_empty(),
    };
    if !side.has_topic {
        return Ok(side);
    }
    side.route = link.read_route().await?;
    side.has_rules = !link.rules().is_empty() || link.loss().is_some();
    if side.route.stage == Stage::Left {
        return Ok(side);
    }
    let placement = link.placement(&side.route)?;
    side.away = placement.division.as_ref().map(|division| division.cluster.clone());
    side.partners = partners(&side.route, &placement);
    let standbys = link.store.under(STANDBY).into_keys();
    side.standbys =
        standbys.filter_map(|key| Some(key.strip_prefix(STANDBY)?.split('/').next()?.to_owned())).collect();
    side.has_handovers = link.store.content().under(ERAS).next().is_some();
    side.is_finished = link.is_finished();
    let last_use = link.used(Resource::Topic).into_values().map(|used| used.at_ms).max();
    side.was_used_lately =
        last_use.is_some_and(|at_ms| Duration::from_millis(now_ms().abs_diff(at_ms)) < timings().idle_min);
    side.has_gateways = link.has_running(|_| true).await?;
    let era = Era::of(link, &side.route)?;
    side.is_recent = era.number > 0 && era.is_recent();
    side.has_moving_groups = side.is_recent && side.has_gateways && !era.unsettled().is_empty();
    if let Some(other) = other.filter(|_| side.has_gateways) {
        let id = other.id().await?;
        let reports = link.reports()?.into_values();
        let linked = reports.filter(|one| one.is_recent() && one.era == era.number && has_other(one, id));
        side.linked_gateways = linked.map(|report| (report.address, report.can_release)).collect();
    }
    Ok(side)
}

/// Returns the ids of the clusters that the gateways have switched from, or have tried to switch to.
fn partners(route: &Route, placement: &Placement) -> BTreeSet<String> {
    let arrivals = placement.moved_sets().map(|moved_set| &moved_set.arrival).chain(&route.arrival);
    let sources = arrivals.map(|arrival| arrival.source.clone());
    sources.chain([route.attempt.target.clone()]).filter(|id| !id.is_empty()).collect()
}
