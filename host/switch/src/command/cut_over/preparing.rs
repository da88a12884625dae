//! Prepares an attempt while the clients still run: all gateways must answer, and nothing may be known that would make it fail.
//!
//! It leaves out the gateways without a lease, and waits for a moment without a long transaction or a rebalance. `obstacles` limits each
//! wait.

use std::time::Duration;

use anyhow::{bail, ensure};
use tokio::time::{Instant, sleep};
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::ClusterError;

use super::obstacles::{Obstacle, Patience};
use super::{CutOver, Findings, OVERTAKEN, PAUSE, Scope};
use crate::cluster::settlement;
use crate::command::survey;
use crate::records::report::Report;
use crate::records::route::{Attempt, Route, Stage};
use crate::timings::timings;
use crate::{ignored, named};

const ANSWER_AGE_MAX: Duration = Duration::from_secs(5);
/// A transaction counts as long if it takes more than this part of a hold.
const HOLD_PARTS: u32 = 4;

impl CutOver {
    /// Begins an attempt, and does all that can be done before the hold.
    pub fn prepare_switch<'a>(&'a self, scope: &'a Scope) -> BoxFuture<'a, anyhow::Result<()>> {
        Box::pin(async move {
            self.provide_placeholders().await?;
            self.begin_attempt(scope).await?;
            // Wait out provisional leases: an unregistered gateway may still serve, and an earlier command may still
            // adopt ids.
            sleep(timings().provisional_lease + timings().clock_margin / 5).await;
            self.overcome_obstacles(scope, false).await
        })
    }

    /// Waits for a moment without a long transaction and without a rebalance.
    pub fn await_gap<'a>(&'a self, scope: &'a Scope) -> BoxFuture<'a, anyhow::Result<()>> {
        Box::pin(async move {
            // The gateways end an attempt that takes no step for minutes, as while the command waits for its copies.
            let route = self.home.read_route().await?;
            if route.stage == Stage::Serving && route.attempt.id == self.progress.lock().route.attempt.id {
                *self.progress.lock() = Default::default();
                *self.adoption.lock() = Default::default();
                self.prepare_switch(scope).await?;
            }
            self.overcome_obstacles(scope, true).await
        })
    }

    async fn overcome_obstacles(&self, scope: &Scope, needs_gap: bool) -> anyhow::Result<()> {
        let mut patience = Patience::new(Instant::now());
        loop {
            let route = self.renewed_route().await?;
            let adopted = self.adoption.lock().adopted.len();
            let found = self.obstacle(&route, scope, needs_gap).await;
            if !needs_gap && self.adoption.lock().adopted.len() > adopted {
                patience.note_progress(Instant::now());
            }
            let Some(obstacle) = found.unwrap_or_else(|error| Some(Obstacle::Failed(error))) else {
                break;
            };
            match &obstacle {
                Obstacle::Failed(error) => ignored::log("a step of the preparation is repeated", error),
                _ => tracing::debug!(?obstacle, "the preparation waits"),
            }
            let reason = patience.tolerate(obstacle, Instant::now())?;
            // Healthy gateways need a moment to answer, and short transactions to end.
            if self.time_in_step().min(patience.begun.elapsed()) > ANSWER_AGE_MAX / 5 {
                self.set_waits_for(Some(reason));
            }
            sleep(PAUSE).await;
        }
        self.set_waits_for(None);
        Ok(())
    }

    /// Reads the route. If the gateways' reports are old, takes another step for them to confirm, because one may have
    /// been killed since.
    pub(super) async fn renewed_route(&self) -> anyhow::Result<Route> {
        let route = self.own_route().await?;
        if self.time_in_step() > ANSWER_AGE_MAX
            && self.reports(&route)?.iter().all(|report| report.step == route.step)
            && self.home.announced_gateways().is_empty()
        {
            self.advance(Stage::Preparing).await?;
            return self.home.route();
        }
        Ok(route)
    }

    async fn begin_attempt(&self, scope: &Scope) -> anyhow::Result<()> {
        let topics = Vec::from_iter(scope.topics.iter().map(String::as_str));
        let protects =
            if topics.is_empty() { Ok(false) } else { self.target.copies.promoter().protects(&topics).await };

        let attempt = Attempt {
            id: Uuid::new_v4().simple().to_string(),
            target: self.target.id().await?.clone(),
            address: self.target.address(),
            is_protected: self.target.with_address(unless_refused(protects))?,
            moving_set: self.moving_set.clone(),

            ..Attempt::default()
        };
        let begun = Instant::now();
        loop {
            let last = self.home.read_route().await?;
            match last.stage {
                Stage::Serving | Stage::Preparing => {
                    ensure!(last.placed == self.placed, OVERTAKEN);
                    let since = self.home.store.content().end();
                    self.progress.lock().route = Route { attempt: Attempt { since, ..attempt }, ..last };
                    return self.advance(Stage::Preparing).await;
                }
                Stage::Left => bail!("another command has moved the clients to {}", last.attempt.address),
                // The other command may act until the time limit of its hold.
                _ if begun.elapsed() < Duration::from_millis(last.attempt.hold_ms) => {
                    self.set_waits_for(Some("another command holds the clients".to_owned()));
                    sleep(PAUSE).await;
                }
                _ => settlement::settle(&self.home, Some(self.other()), &last).await?,
            }
        }
    }

    async fn obstacle(
        &self,
        route: &Route,
        scope: &Scope,
        needs_gap: bool,
    ) -> anyhow::Result<Option<Obstacle>> {
        let mut found = self.absent_gateways(route).await?;
        if found.is_none() && self.adoption.lock().idle.is_none() {
            found = self.check_and_hand_over_idle(route, scope).await?;
        }
        if found.is_none() {
            found = self.connecting_gateways(route)?;
        }
        if found.is_none() && needs_gap {
            found = self.seek_gap(route, scope).await?;
        }
        Ok(found)
    }

    /// Leaves out the gateways that no longer have a lease, and names those that have not answered.
    async fn absent_gateways(&self, route: &Route) -> anyhow::Result<Option<Obstacle>> {
        let has_expired = self.time_in_step() > timings().lease_expiry();
        let mut gone = self.home.reports()?;
        gone.retain(|_, report| report.era < route.era || has_expired && report.step < route.step);
        if !gone.is_empty() {
            // They may have forwarded requests without noting their transactional ids.
            self.adoption.lock().idle = None;
        }
        let left_out = named(gone.values().map(|report| &report.address));
        let announced = self.home.announced_gateways();
        let gone = gone.into_keys().chain(announced.iter().filter(|_| has_expired).cloned());
        self.home.store.write(&Vec::from_iter(gone.map(|key| (key, None)))).await?;
        if let Some(gateways) = left_out {
            tracing::info!(gateways, "these gateways have no lease, and are left out of the switch");
        }
        if !announced.is_empty() && !has_expired {
            return Ok(Some(Obstacle::Silence("a gateway has not followed the last switch yet".to_owned())));
        }
        let reports = self.reports(route)?;
        let has_checked = |report: &Report| {
            report.checked.as_ref().is_some_and(|checked| {
                checked.attempt.as_ref() == Some(&route.attempt.id) || !checked.problems.is_empty()
            })
        };
        let unless = |is_ready: &dyn Fn(&Report) -> bool| {
            named(reports.iter().filter(|report| !is_ready(report)).map(|report| &report.address))
        };
        if let Some(silent) = unless(&|report| report.step == route.step) {
            let reason = format!(
                "gateway {silent} is not ready; one that was killed is left out after {} seconds",
                timings().lease.as_secs()
            );
            return Ok(Some(Obstacle::Silence(reason)));
        } else if let Some(busy) = unless(&has_checked) {
            return Ok(Some(Obstacle::Slow(format!(
                "gateway {busy} is checking the permissions of its clients"
            ))));
        }
        Ok(reports.is_empty().then(|| Obstacle::Lasting("no gateway runs".to_owned())))
    }

    fn connecting_gateways(&self, route: &Route) -> anyhow::Result<Option<Obstacle>> {
        let reports = self.reports(route)?;
        let busy = named(reports.iter().filter(|report| report.is_connecting).map(|report| &report.address));
        let to = self.target.address();
        Ok(busy.map(|busy| Obstacle::Slow(format!("gateway {busy} is opening its connections to {to}"))))
    }

    /// Checks the clients and the target, and hands over all that is idle.
    async fn check_and_hand_over_idle(
        &self,
        route: &Route,
        scope: &Scope,
    ) -> anyhow::Result<Option<Obstacle>> {
        let leaving = self.leaving(route)?;
        let busy = self.await_drained(route).await?;
        let (mut found, survey) = self.examine(&leaving, route, &self.reports(route)?, scope).await?;
        found.problems.extend(self.immovable_producers(route));
        if !found.problems.is_empty() {
            return Ok(Some(Obstacle::Lasting(found.problems.join("; "))));
        } else if let Some(waits) = (!found.waits.is_empty()).then(|| found.waits.join("; ")).or(busy) {
            return Ok(Some(Obstacle::Passing(waits)));
        } else if let Some(obstacle) = self.check_producers().await? {
            return Ok(Some(obstacle));
        }
        self.progress.lock().route.attempt.hold_ms = found.hold(self.hold).as_millis().try_into()?;
        self.copy_records().await?;
        self.hand_over_idle(&leaving, &survey).await.map(|()| None)
    }

    /// Gives the requests from before this step a moment to end, and describes the gateways that still wait for some.
    ///
    /// Without this wait, a busy gateway might never count as drained: its first report of a step rarely is, and
    /// examining a large cluster takes so long that each retry has a new step.
    async fn await_drained(&self, route: &Route) -> anyhow::Result<Option<String>> {
        let begun = Instant::now();
        while self.busy(route)?.is_some() && begun.elapsed() < ANSWER_AGE_MAX {
            sleep(PAUSE).await;
            self.own_route().await?;
        }
        self.busy(route)
    }

    async fn seek_gap(&self, route: &Route, scope: &Scope) -> anyhow::Result<Option<Obstacle>> {
        // Clients and gateways come and go during a long wait.
        let mut found = Findings::default();
        found.add_gateways(&self.reports(route)?, self.other().id().await?, self.movement.is_some());
        found.problems.extend(self.immovable_producers(route));
        if !found.problems.is_empty() {
            return Ok(Some(Obstacle::Lasting(found.problems.join("; "))));
        } else if let Some(obstacle) = self.obstacle_of_wave(route, scope).await? {
            return Ok(Some(obstacle));
        }
        let transactions = self.source.transactions(&self.active_ids(route)).await?;
        let (open, is_new) = {
            let progress = &mut *self.progress.lock();
            let long = Duration::from_millis(progress.route.attempt.hold_ms) / HOLD_PARTS;
            let open = progress.gap.obstacles(&transactions, Instant::now(), long);
            let before = std::mem::replace(&mut progress.route.attempt.awaited, progress.gap.awaited.clone());
            (named(open), before != progress.gap.awaited)
        };
        if is_new {
            self.advance(Stage::Preparing).await?;
        }
        self.adopt_before_hold(&transactions).await?;
        if let Some(ids) = open {
            return Ok(Some(Obstacle::Slow(format!(
                "the transactions of {ids} have left no gap; if they never do, let their applications commit more often or faster (in Flink, trigger a checkpoint), or stop them"
            ))));
        }
        let leaving = self.leaving(route)?;
        let ((groups, _), ()) =
            tokio::try_join!(survey::groups(&leaving, &scope.readers), self.copy_records())?;
        found.add_groups(&groups);
        Ok((!found.waits.is_empty()).then(|| Obstacle::Passing(found.waits.join("; "))))
    }

    /// Checks the range of producer ids. Also makes a new cluster load its transaction log before the clients wait for it.
    async fn check_producers(&self) -> anyhow::Result<Option<Obstacle>> {
        if let Some(problem) = self.unfit_producer_ids().await? {
            return Ok(Some(Obstacle::Lasting(problem)));
        }
        Ok(self.occupied_transactional_ids().await?.map(Obstacle::Passing))
    }
}

/// Returns false for a refusal, because a user who may not read ACLs has created none. Other failures prove nothing.
fn unless_refused(protects: Result<bool, ClusterError>) -> Result<bool, ClusterError> {
    match protects {
        Err(ClusterError::Refused { .. }) => Ok(false),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_target_does_not_count_as_unprotected() {
        let what = || "DescribeAcls".to_owned();
        let silence = ClusterError::Unavailable { what: what(), attempts: 3, last: "timed out".to_owned() };
        assert!(unless_refused(Err(silence)).is_err());
        assert!(matches!(unless_refused(Err(ClusterError::Refused { what: what(), code: 31 })), Ok(false)));
        assert!(matches!(unless_refused(Ok(true)), Ok(true)));
    }
}
