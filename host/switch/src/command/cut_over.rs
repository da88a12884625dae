//! The command's part in a switch. Each step can be dropped at any time: the gateways then end the attempt by themselves.
//!
//! This file makes the plan from the checks of its submodules, announces the promotion, and ends the attempt. The caller in `host/admin`
//! orders the steps, and seals and promotes the copies.

mod abilities;
mod adoption;
mod arrival;
mod assessment;
mod choosing;
mod failing;
mod findings;
mod forecast;
mod gap;
mod handing_over;
mod holding;
mod monitors;
mod next_handover;
mod obstacles;
mod old_clusters;
mod permissions;
mod preparing;
mod quotas;
mod renewing;
mod steps;
mod suspending;
mod trials;
mod wave;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterConfig, Partition, Topics};
use verbatim_mirror::direct::Copies;
use verbatim_protocol::names::GATEWAYS_TOPIC;

use self::abilities::Abilities;
use self::adoption::Adoption;
pub use self::choosing::WaveRequest;
pub use self::findings::Findings;
use self::forecast::Forecast;
use self::gap::Gap;
use self::trials::Affected;
pub use self::trials::Tried;
use crate::cluster::link::ClusterLink;
use crate::cluster::settlement;
use crate::command::given_up::GivenUp;
use crate::command::leaving::Leaving;
use crate::command::movement::Movement;
use crate::command::survey::{Scope, Survey};
use crate::command::waves::Waves;
use crate::gateway::gate::only_while;
use crate::ignored::{self, Ignored as _};
use crate::named;
use crate::records::moving_set::MovingSet;
use crate::records::placement::{Placement, Template};
use crate::records::report::Report;
use crate::records::route::{Placed, Route, Stage};
use crate::records::usage::Resource;
use crate::verdicts::Clusters;

const PAUSE: Duration = Duration::from_millis(200);
/// The time in which an attempt must end despite errors, and in which gateways report a change.
const PATIENCE: Duration = Duration::from_secs(30);
const REPORTED_MAX: Duration = Duration::from_secs(6);
const OVERTAKEN: &str =
    "another command has moved a wave meanwhile; check the new plan, and repeat this command";

#[derive(Debug)]
pub struct CutOver {
    source: Arc<ClusterLink>,
    target: Arc<ClusterLink>,
    /// The cluster that stores the route. This is the source, unless a wave returns to a target that still has the
    /// route.
    home: Arc<ClusterLink>,
    /// What [`Self::choose`] has found, and the placement for which that holds.
    moving_set: MovingSet,
    movement: Option<Movement>,
    order: Waves,
    placed: Option<Placed>,
    placement: Placement,
    template: Template,
    /// The longest hold that the operator accepts.
    hold: Duration,
    progress: Mutex<Progress>,
    adoption: Mutex<Adoption>,
    clusters: Mutex<Clusters>,
}

#[derive(Debug, Default)]
struct Progress {
    /// The last step that this command has proposed, with the attempt as far as it is prepared.
    route: Route,
    /// The time at which that step was known to be stored, and the time at which the hold began.
    advanced: Option<Instant>,
    held: Option<Instant>,
    waits_for: Option<String>,
    /// The last stable offsets of the partitions that the moving applications use, before the hold.
    ends: BTreeMap<Partition, i64>,
    /// The offset in the source's topic of the gateways up to which usage records have been copied to the target.
    copied: i64,
    gap: Gap,
    /// The applications with idempotent producers, as the plan has found them.
    idempotent: Affected,
}

impl CutOver {
    pub fn new(source: &ClusterConfig, target: &ClusterConfig, hold: Duration) -> Self {
        let [source, target] = [source, target].map(|config| Arc::new(ClusterLink::new(config)));

        Self {
            home: Arc::clone(&source),
            source,
            target,
            moving_set: MovingSet::default(),
            movement: None,
            order: Waves::default(),
            placed: None,
            placement: Placement::default(),
            template: Template::default(),
            hold,
            progress: Mutex::default(),
            adoption: Mutex::default(),
            clusters: Mutex::default(),
        }
    }

    /// Returns the reason for which the running step waits.
    pub fn waits_for(&self) -> Option<String> {
        self.progress.lock().waits_for.clone()
    }

    /// Returns the longest hold of this attempt.
    pub fn hold_max(&self) -> Duration {
        Duration::from_millis(self.progress.lock().route.attempt.hold_ms)
    }

    /// Returns the time from the beginning of the hold to its limit.
    pub fn hold_time(&self) -> Option<std::ops::Range<Instant>> {
        let progress = self.progress.lock();
        progress.held.map(|held| held..held + Duration::from_millis(progress.route.attempt.hold_ms))
    }

    /// Runs `work` only until the time limit of the hold. After that, another command may have moved the same clients.
    pub async fn while_held<T>(&self, work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
        let is_held = || self.hold_time().is_some_and(|time| Instant::now() < time.end);
        only_while(is_held, work).await.context("the hold has ended")?
    }

    /// Looks at the gateways and their clients. Changes nothing.
    pub fn plan<'a>(&'a self, scope: &'a Scope) -> BoxFuture<'a, anyhow::Result<Findings>> {
        Box::pin(async move {
            let begun = Instant::now();
            self.first_route().await?;
            loop {
                let route = self.home.read_route().await?;
                let has_moved = self.has_moved(&route)?;
                let needs_topics = self.movement.as_ref().is_none_or(|wave| !wave.topics.is_empty());
                if has_moved || route.stage >= Stage::Promoting || needs_topics && scope.topics.is_empty() {
                    let placement = &self.home.placement(&route)?;
                    let given_up = GivenUp { cluster: self.target.id().await?, route: &route, placement };
                    let found = findings::of_earlier_run(&given_up, scope, &self.moving_set, has_moved);
                    let waves = self.movement.as_ref().map(|_| self.order.clone()).unwrap_or_default();
                    return Ok(found.with_waves(waves));
                }
                ensure!(route.placed == self.placed, OVERTAKEN);
                let mut reports = self.reports(&route)?;
                // A killed gateway leaves its report behind, so keep only the latest report for each address.
                reports.sort_by_key(|report| (report.address.clone(), std::cmp::Reverse(report.at_ms)));
                reports.dedup_by_key(|report| report.address.clone());
                ensure!(self.home.has_running(|report| report.era == route.era).await?, self.no_gateway());
                if reports.iter().any(Report::is_recent) {
                    reports.retain(Report::is_recent);
                }
                let leaving = self.leaving(&route)?;
                let (mut found, survey) = self.examine(&leaving, &route, &reports, scope).await?;
                // Wait for new reports if any has a problem: the operator may just have solved it.
                let is_final = |report: &Report| {
                    report.checked.as_ref().is_some_and(|checked| checked.problems.is_empty())
                };
                if reports.iter().all(is_final) || begun.elapsed() > REPORTED_MAX {
                    self.foresee(&leaving, (&survey, &reports), &mut found).await?;
                    return Ok(found);
                }
                sleep(PAUSE).await;
            }
        })
    }

    /// Reads the source's route, unless no gateway has ever known that cluster.
    async fn first_route(&self) -> anyhow::Result<Route> {
        let listed = self.source.cluster.topics(Topics::Named(&[GATEWAYS_TOPIC.to_owned()])).await;
        ensure!(!self.source.with_address(listed)?.is_empty(), self.no_gateway());
        self.source.read_route().await
    }

    fn no_gateway(&self) -> String {
        format!(
            "no gateway serves {0}; start `verbatim gateway --bootstrap-server {0} --target {1}`, and let the applications use it",
            self.home.address(),
            self.other().address()
        )
    }

    /// Returns the cluster without the route.
    fn other(&self) -> &ClusterLink {
        if Arc::ptr_eq(&self.home, &self.source) { &self.target } else { &self.source }
    }

    fn leaving(&self, route: &Route) -> anyhow::Result<Leaving<'_>> {
        Leaving::new(&self.source, &self.home, route, &self.moving_set)
    }

    /// Returns the moving names whose latest usage record is at or after this offset.
    fn used(&self, resource: Resource, offset: i64) -> BTreeSet<String> {
        self.home.used_by(&self.moving_set, &self.placement, resource, offset)
    }

    /// Returns true if, according to this route, everything that this command moves is at the target already.
    fn has_moved(&self, route: &Route) -> anyhow::Result<bool> {
        Ok(match &self.moving_set {
            MovingSet::Wave(share) => share.pending(&self.home.placement(route)?).is_empty(),
            _ => route.stage == Stage::Left,
        })
    }

    /// Returns the records about rules that the gateways of the source have and those of the target lack, if this user may know them.
    pub async fn rules_left_behind(&self) -> anyhow::Result<Vec<(String, Bytes)>> {
        if let Err(error) = self.source.read_route().await {
            return if self.source.store.is_denied().await { Ok(Vec::new()) } else { Err(error) };
        }
        // The target has no such topic unless a gateway has served it.
        _ = self.target.read_route().await;
        let theirs = self.target.rules();
        Ok(self.source.rules().into_iter().filter(|(key, _)| !theirs.contains_key(key)).collect())
    }

    /// Returns the topics whose clients wait at running gateways for a switch to the target, if this user may know them.
    pub async fn awaiting_switch(&self) -> anyhow::Result<BTreeSet<String>> {
        let route = match self.source.read_route().await {
            Err(_) if self.source.store.is_denied().await => return Ok(BTreeSet::new()),
            route => route?,
        };
        let target = self.target.with_address(self.target.cluster.id().await)?;
        let waits = |report: &Report| {
            report.era == route.era
                && report.checked.as_ref().is_some_and(|checked| target.is_some() && checked.target == target)
        };
        if route.stage != Stage::Left && self.source.has_running(waits).await? {
            return Ok(self.source.used_since(Resource::Topic, 0));
        }
        if target.is_some() { self.topics_of_waves(&route).await } else { Ok(BTreeSet::new()) }
    }

    /// Fails if a fail-over has taken one of these topics from the target, running gateways still serve it at the
    /// source, and this user may know that.
    pub async fn check_not_given_up(&self, topics: &[&str]) -> anyhow::Result<()> {
        let route = match self.source.read_route().await {
            Err(_) if self.source.store.is_denied().await => return Ok(()),
            route => route?,
        };
        if route.latest_era() == 0 && route.abandoned.is_none() {
            return Ok(());
        }
        let placement = &self.source.placement(&route)?;
        let given_up = GivenUp { cluster: self.target.id().await?, route: &route, placement };
        let is_taken = topics.iter().any(|topic| given_up.has(topic));
        let is_served = is_taken && self.source.has_running(|report| report.era == route.era).await?;
        ensure!(!is_served, GivenUp::problem());
        Ok(())
    }

    async fn examine(
        &self,
        leaving: &Leaving<'_>,
        route: &Route,
        reports: &[Report],
        scope: &Scope,
    ) -> anyhow::Result<(Findings, Survey)> {
        if !Arc::ptr_eq(&self.home, &self.source) {
            // The source's topic records which groups have completed the last switch.
            self.source.store.sync().await?;
        }
        let of_versions = self.check_versions().await?;
        let ids = self.moving_ids();
        let (mut survey, needs) = tokio::try_join!(
            Survey::read(leaving, scope, &ids, self.movement.is_some()),
            self.needs(route, scope)
        )?;
        needs.iter().for_each(|needs| needs.restrict(&mut survey, scope));
        let mut found = findings::of_clients(&survey, leaving, scope).with_waves(self.order.clone());
        found.refusals.extend(needs.and_then(|needs| needs.problem));
        found.problems.extend(found.refusals.iter().map(ToString::to_string));
        let (ours, theirs) =
            tokio::join!(Abilities::read(&self.source, None), Abilities::read(&self.target, Some(&survey)));
        found.problems.extend(theirs.lacking(&ours, &survey, reports));
        found.concerns.extend(theirs.concerns(&ours, &survey, &self.home));
        found.notes.extend(theirs.differences(&ours).into_iter().chain(of_versions));
        found.add_gateways(reports, self.other().id().await?, self.movement.is_some());
        let unsettled = leaving.eras.iter().flat_map(|era| era.unsettled());
        let moving = named(unsettled.map(|moved| &moved.group.id));
        found
            .waits
            .extend(moving.map(|groups| format!("the group {groups} has not completed the last switch")));
        if found.problems.is_empty() {
            let other = self.other();
            let theirs = self.other().read_route().await?;
            let has_gateways = !findings::is_left(route, &theirs) && other.has_running(|_| true).await?;
            found.add_target(route, &theirs, has_gateways);
            let forecast = Forecast::measure(&self.source, &self.target, scope, (&survey, reports)).await?;
            found.problems.extend(forecast.problem(found.hold(self.hold), self.hold));
            found.pause = Some(forecast.pause(scope.topics.len()));
            for wave in found.waves.waves.iter_mut().filter(|wave| !wave.has_moved) {
                wave.pause = Some(forecast.pause(wave.topics.len()));
            }
        }
        Ok((found, survey))
    }

    /// Enters the stage `Promoting`, in which the gateways follow a promotion even if this command dies. The sealed
    /// copies must not be promoted earlier.
    pub async fn announce_promotion(&self) -> anyhow::Result<()> {
        self.advance(Stage::Promoting).await
    }

    /// Ends the hold after this command has promoted all copies through `copies`, which has read their states. Returns
    /// true if the clients have moved.
    pub async fn switch(&self, copies: &Copies) -> anyhow::Result<bool> {
        let route = self.progress.lock().route.clone();
        // `settle` repeats this if it fails.
        settlement::conclude(&self.home, (&self.target, copies), &route)
            .await
            .ignored("the hold has not ended at the first try");
        self.settle().await
    }

    /// Ends this command's attempt, or one of the same applications that awaits a promotion. Returns true if they have moved.
    pub fn settle(&self) -> BoxFuture<'_, anyhow::Result<bool>> {
        Box::pin(async move {
            let own = self.progress.lock().route.attempt.id.clone();
            let begun = Instant::now();
            let once = || async {
                let route = self.home.read_route().await?;
                let is_inherited = own.is_empty()
                    && route.stage == Stage::Promoting
                    && route.attempt.moving_set == self.moving_set;
                if route.attempt.id != own && !is_inherited
                    || matches!(route.stage, Stage::Serving | Stage::Left)
                {
                    return self.has_moved(&route).map(Some);
                }
                settlement::settle(&self.home, Some(self.other()), &route).await.map(|()| None)
            };
            loop {
                match once().await {
                    Ok(Some(have_moved)) => return Ok(have_moved),
                    Ok(None) => {}
                    Err(error) if begun.elapsed() > PATIENCE => return Err(error),
                    Err(error) => {
                        ignored::log("the attempt has not ended yet", &error);
                        sleep(PAUSE).await;
                    }
                }
            }
        })
    }

    /// Returns the gateways' reports of this era. A gateway of an earlier era forwards nothing until it has reported
    /// again.
    fn reports(&self, route: &Route) -> anyhow::Result<Vec<Report>> {
        let own = self.home.reports()?.into_values().filter(|report| report.era == route.era);
        Ok(own.map(|report| report.restricted_to(&self.moving_set)).collect())
    }

    pub fn set_waits_for(&self, reason: Option<String>) {
        self.progress.lock().waits_for = reason;
    }
}
