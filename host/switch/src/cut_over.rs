//! The command's part in a switch. Each step can be dropped at any time: the gateways then end the attempt by themselves.

mod abilities;
mod adoption;
mod findings;
mod forecast;
mod gap;
mod handing_over;
mod holding;
mod next_handover;
mod obstacles;
mod roll_call;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterConfig, Partition, Topics};
use verbatim_protocol::names::GATEWAYS_TOPIC;

use self::abilities::Abilities;
use self::adoption::Adoption;
pub use self::findings::Findings;
use self::forecast::Forecast;
use self::gap::Gap;
use crate::era::{Era, Settled};
use crate::gate::only_while;
use crate::report::Report;
use crate::route::{Route, Stage};
use crate::site::Site;
use crate::survey::{Scope, Survey};
use crate::usage::Resource;
use crate::waves::Waves;
use crate::{lock, named, settlement};

const PAUSE: Duration = Duration::from_millis(200);
/// The time in which an attempt must end despite errors, and in which gateways report a change.
const PATIENCE: Duration = Duration::from_secs(30);
const REPORTED_MAX: Duration = Duration::from_secs(6);
/// The time in which the gateways settle all groups.
const GROUPS_MAX: Duration = Duration::from_secs(330);

#[derive(Debug)]
pub struct CutOver {
    source: Arc<Site>,
    target: Arc<Site>,
    /// The longest hold that the operator accepts.
    hold: Duration,
    progress: Mutex<Progress>,
    adoption: Mutex<Adoption>,
}

#[derive(Debug, Default)]
struct Progress {
    /// The last step that this command has proposed, with the attempt as far as it is prepared.
    route: Route,
    /// The time at which it was stored, and that at which the first clients were delayed.
    advanced: Option<Instant>,
    held: Option<Instant>,
    waits_for: Option<String>,
    /// The last stable offsets of the selected partitions before the hold.
    ends: BTreeMap<Partition, i64>,
    /// The offset below which the source's uses are at the target.
    copied: i64,
    gap: Gap,
}

impl CutOver {
    pub fn new(source: &ClusterConfig, target: &ClusterConfig, hold: Duration) -> Self {
        let [source, target] = [source, target].map(|config| Arc::new(Site::new(config)));
        Self { source, target, hold, progress: Mutex::default(), adoption: Mutex::default() }
    }

    /// Returns the reason for which the running step waits.
    pub fn waits_for(&self) -> Option<String> {
        lock(&self.progress).waits_for.clone()
    }

    /// Returns the longest hold of this attempt.
    pub fn hold_max(&self) -> Duration {
        Duration::from_millis(lock(&self.progress).route.attempt.hold_ms)
    }

    /// Returns the time from the beginning of the hold to its limit.
    pub fn hold_time(&self) -> Option<std::ops::Range<Instant>> {
        let progress = lock(&self.progress);
        progress.held.map(|held| held..held + Duration::from_millis(progress.route.attempt.hold_ms))
    }

    /// Looks at the gateways and their clients. Changes nothing.
    pub fn plan<'a>(&'a self, scope: &'a Scope) -> BoxFuture<'a, anyhow::Result<Findings>> {
        Box::pin(async move {
            let (Self { source, target, .. }, begun) = (self, Instant::now());
            let none = || {
                format!(
                    "no gateway serves {0}; start `verbatim gateway --bootstrap-server {0} --target {1}`, and let the applications use it",
                    source.address(),
                    target.address()
                )
            };
            ensure!(
                !source
                    .with_address(source.cluster.topics(Topics::Named(&[GATEWAYS_TOPIC.to_owned()])).await)?
                    .is_empty(),
                none()
            );
            loop {
                let route = source.read_route().await?;
                if scope.topics.is_empty() || route.stage >= Stage::Promoting {
                    return Ok(findings::of_earlier_run(&route, scope, target.id().await?));
                }
                let mut reports = self.reports(&route)?;
                // The last start of a gateway replaces those that were killed.
                reports.sort_by_key(|report| (report.address.clone(), std::cmp::Reverse(report.at_ms)));
                reports.dedup_by_key(|report| report.address.clone());
                ensure!(source.has_running(|report| report.era == route.era).await?, none());
                if reports.iter().any(Report::is_recent) {
                    reports.retain(Report::is_recent);
                }
                let (mut found, _) = self.examine(&Era::of(source, &route)?, &route, &reports, scope).await?;
                // The operator may just have removed a cause.
                let is_final = |report: &Report| {
                    report.checked.as_ref().is_some_and(|checked| checked.problems.is_empty())
                };
                if reports.iter().all(is_final) || begun.elapsed() > REPORTED_MAX {
                    let mut observation = source.observation();
                    observation.accesses.retain(|one| !one.is_of_topic() || scope.topics.contains(&one.name));
                    found.waves = Waves::new(&observation, &scope.topics, &found.clients);
                    return Ok(found);
                }
                sleep(PAUSE).await;
            }
        })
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
        let is_awaited = route.stage != Stage::Left && self.source.has_running(waits).await?;
        Ok(self.source.used_since(Resource::Topic, 0).into_iter().filter(|_| is_awaited).collect())
    }

    async fn examine(
        &self,
        era: &Era,
        route: &Route,
        reports: &[Report],
        scope: &Scope,
    ) -> anyhow::Result<(Findings, Survey)> {
        let ids = Vec::from_iter(self.source.used_since(Resource::TransactionalId, 0));
        let survey = Survey::read(era, scope, &ids).await?;
        let mut found = findings::of_clients(&survey, &era.handover, scope);
        let (ours, theirs) =
            tokio::join!(Abilities::read(&self.source, None), Abilities::read(&self.target, Some(&survey)));
        found.problems.extend(theirs.lacking(&ours, &survey, reports));
        found.notes.extend(theirs.differences(&ours));
        found.add_gateways(reports, self.target.id().await?);
        let moving = named(era.unsettled().iter().map(|moved| &moved.group.id));
        found
            .waits
            .extend(moving.map(|groups| format!("the group {groups} has not completed the last switch")));
        if found.problems.is_empty() {
            let theirs = self.target.read_route().await?;
            let has_gateways =
                !findings::is_left(route, &theirs) && self.target.has_running(|_| true).await?;
            found.add_target(route, &theirs, has_gateways);
            let forecast = Forecast::measure(&self.source, &self.target, scope).await?;
            found.problems.extend(forecast.problem(found.hold(self.hold), self.hold));
            found.pause = Some(forecast.pause());
        }
        Ok((found, survey))
    }

    /// Binds the gateways to the fate of the sealed copies. Only then may they be promoted.
    pub async fn announce_promotion(&self) -> anyhow::Result<()> {
        self.advance(Stage::Promoting).await
    }

    /// Releases the clients after this command has promoted all copies. Returns true if they have moved.
    pub async fn switch(&self) -> anyhow::Result<bool> {
        let attempt = lock(&self.progress).route.attempt.clone();
        // The settlement repeats this if it fails.
        _ = settlement::arrive(&self.target, &attempt).await;
        self.settle().await
    }

    /// Ends this command's attempt, or one that awaits a promotion. Returns true if the clients have moved.
    pub fn settle(&self) -> BoxFuture<'_, anyhow::Result<bool>> {
        Box::pin(async move {
            let (own, begun) = (lock(&self.progress).route.attempt.id.clone(), Instant::now());
            let once = || async {
                let route = self.source.read_route().await?;
                let is_due = route.attempt.id == own || own.is_empty() && route.stage == Stage::Promoting;
                if !is_due || matches!(route.stage, Stage::Serving | Stage::Left) {
                    return Ok(Some(route.stage == Stage::Left));
                }
                settlement::settle(&self.source, Some(&self.target), &route).await.map(|()| None)
            };
            loop {
                match once().await {
                    Ok(Some(have_moved)) => return Ok(have_moved),
                    Ok(None) => {}
                    Err(error) if begun.elapsed() > PATIENCE => return Err(error),
                    Err(_) => sleep(PAUSE).await,
                }
            }
        })
    }

    /// Empties the groups at the source after a switch, and waits for them at the target. Returns their problems.
    pub fn follow_groups(&self) -> BoxFuture<'_, anyhow::Result<Vec<String>>> {
        Box::pin(async move {
            let (begun, route) = (Instant::now(), self.target.read_route().await?);
            let era = Era::of(&self.target, &route)?;
            ensure!(
                self.source.read_route().await?.stage == Stage::Left,
                "the gateways serve {}",
                self.source.address()
            );
            // After a return, the same ids would be those of real members.
            let removals = try_join_all(Vec::from_iter(
                era.handover.groups.iter().map(|group| self.source.remove_members(group)),
            ));
            only_while(|| begun.elapsed() < REPORTED_MAX, removals)
                .await
                .context("the members are still being removed at the source")??;
            while !era.unsettled().is_empty()
                && begun.elapsed() < GROUPS_MAX
                && self.target.read_route().await?.era == route.era
            {
                sleep(PAUSE).await;
            }
            let problems = era.groups().into_iter().filter_map(|moved| match (&moved.group.id, moved.settled()) {
                (id, None) => Some(format!("the group {id} has not moved yet; check that a gateway runs, and repeat the command")),
                (id, Some(Settled::Dissolved { problem: Some(why) })) => Some(format!("the group {id} has continued at its last commits, and may have read records twice, or skipped some in partitions without a commit: {why}")),
                _ => None,
            });
            let problems = Vec::from_iter(problems);
            Ok(problems.into_iter().chain(self.await_gateways(route.era).await?).collect())
        })
    }

    /// Describes the gateways that have taken part in this command's hold, and do not arrive in this era.
    async fn await_gateways(&self, era: u16) -> anyhow::Result<Option<String>> {
        let (begun, own) = (Instant::now(), lock(&self.progress).route.clone());
        let mut awaited = BTreeSet::from_iter(
            self.reports(&own)?.into_iter().filter(|_| own.attempt.era == era).map(|report| report.address),
        );
        while !awaited.is_empty() && begun.elapsed() < PATIENCE / 2 {
            sleep(PAUSE).await;
            self.target.store.sync().await?;
            self.target
                .reports()?
                .values()
                .filter(|report| report.era >= era)
                .for_each(|report| _ = awaited.remove(&report.address));
        }
        Ok(named(awaited).map(|late| format!("gateway {late} has not switched, and forwards nothing until it has; check its log, or restart it")))
    }

    /// Returns the reports of this era. A gateway of an earlier one forwards nothing before it has written another.
    fn reports(&self, route: &Route) -> anyhow::Result<Vec<Report>> {
        Ok(self.source.reports()?.into_values().filter(|report| report.era == route.era).collect())
    }

    async fn advance(&self, stage: Stage) -> anyhow::Result<()> {
        let next = lock(&self.progress).route.then(stage);
        lock(&self.progress).route = next.clone();
        ensure!(self.source.propose(&next).await?, "the gateways or another command have ended this attempt");
        lock(&self.progress).advanced = Some(Instant::now());
        Ok(())
    }

    /// Reads the route, which must still be the last step of this command.
    async fn own_route(&self) -> anyhow::Result<Route> {
        let route = self.source.read_route().await?;
        let progress = lock(&self.progress);
        let why = progress.waits_for.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
        ensure!(
            route.step == progress.route.step,
            "the gateways or another command have ended this attempt{why}"
        );
        Ok(route)
    }

    fn set_waits_for(&self, reason: Option<String>) {
        lock(&self.progress).waits_for = reason;
    }
}
