//! Prepares an attempt while the clients still run: all gateways must answer, and nothing may be known that would make it fail.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{bail, ensure};
use tokio::time::{Instant, sleep, sleep_until};
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, Partition};
use verbatim_protocol::messages::InitProducerIdRequest;

use super::{CutOver, PAUSE, Scope};
use crate::gate::{LEASE, PROVISIONAL};
use crate::producer_ids::ASSIGNED_MAX;
use crate::report::Report;
use crate::route::{Attempt, Route, Stage};
use crate::usage::Resource;
use crate::{lock, named, settlement};

/// The time limits for all of this, and for an obstacle that needs the operator.
const CALL_MAX: Duration = Duration::from_secs(90);
const PROBLEM_MAX: Duration = Duration::from_secs(10);
const ANSWER_AGE_MAX: Duration = Duration::from_secs(5);
/// The clocks of two machines do not run equally fast.
const MARGIN: Duration = Duration::from_secs(1);

enum Obstacle {
    Passing(String),
    Lasting(String),
}

impl CutOver {
    /// Begins an attempt. `ends` has the last stable offset of each selected partition.
    pub fn call_roll<'a>(
        &'a self,
        scope: &'a Scope,
        ends: BTreeMap<Partition, i64>,
    ) -> BoxFuture<'a, anyhow::Result<()>> {
        Box::pin(async move {
            lock(&self.progress).ends = ends;
            self.begin_attempt(scope).await?;
            let (begun, mut called, mut lasting) = (Instant::now(), Instant::now(), None);
            loop {
                let has_expired = called.elapsed() > LEASE + MARGIN;
                // Until then, a gateway may serve without having registered.
                let are_all_known = begun.elapsed() > PROVISIONAL + MARGIN / 5;
                let route = self.own_route().await?;
                // A gateway may have been killed since it answered.
                if called.elapsed() > ANSWER_AGE_MAX
                    && begun.elapsed() < CALL_MAX
                    && self.reports(&route)?.iter().all(|report| report.step == route.step)
                {
                    self.advance(Stage::Preparing).await?;
                    called = Instant::now();
                    continue;
                }
                let (reason, is_final) = match self.prepare(&route, scope, has_expired).await {
                    Ok(None) if are_all_known => break,
                    Ok(None) => {
                        self.set_waits_for(None);
                        sleep_until(begun + PROVISIONAL + MARGIN / 4).await;
                        continue;
                    }
                    Ok(Some(Obstacle::Passing(reason))) => (reason, false),
                    Ok(Some(Obstacle::Lasting(reason))) => {
                        (reason, lasting.get_or_insert_with(Instant::now).elapsed() > PROBLEM_MAX)
                    }
                    Err(error) => (format!("{error:#}"), false),
                };
                ensure!(begun.elapsed() < CALL_MAX && !is_final, reason);
                // Healthy gateways need a moment to answer.
                if called.elapsed() > ANSWER_AGE_MAX / 5 {
                    self.set_waits_for(Some(reason));
                }
                sleep(PAUSE).await;
            }
            self.set_waits_for(None);
            Ok(())
        })
    }

    async fn begin_attempt(&self, scope: &Scope) -> anyhow::Result<()> {
        let topics = Vec::from_iter(scope.topics.iter().map(String::as_str));
        let protects = self.target.copies.promoter().protects(&topics).await;
        let attempt = Attempt {
            id: Uuid::new_v4().simple().to_string(),
            target: self.target.id().await?.clone(),
            address: self.target.address(),
            is_protected: self.target.with_address(unless_refused(protects))?,
            ..Attempt::default()
        };
        let begun = Instant::now();
        loop {
            let last = self.source.read_route().await?;
            match last.stage {
                Stage::Serving | Stage::Preparing => {
                    lock(&self.progress).route = Route { attempt, ..last };
                    return self.advance(Stage::Preparing).await;
                }
                Stage::Left => bail!("another command has moved the clients to {}", last.attempt.address),
                // The other command may act until its limit.
                _ if begun.elapsed() < Duration::from_millis(last.attempt.hold_ms) => {
                    self.set_waits_for(Some("another command holds the clients".to_owned()));
                    sleep(PAUSE).await;
                }
                _ => settlement::settle(&self.source, Some(&self.target), &last).await?,
            }
        }
    }

    /// Returns what stands in the way. `has_expired` is true if no gateway has a lease without having answered.
    async fn prepare(
        &self,
        route: &Route,
        scope: &Scope,
        has_expired: bool,
    ) -> anyhow::Result<Option<Obstacle>> {
        let mut gone = self.source.reports()?;
        gone.retain(|_, report| report.era < route.era || has_expired && report.step < route.step);
        self.source.store.write(&Vec::from_iter(gone.into_keys().map(|key| (key, None)))).await?;
        let reports = self.reports(route)?;
        let is_ready = |report: &Report| {
            report.step == route.step
                && report.checked.as_ref().is_some_and(|checked| {
                    checked.attempt.as_ref() == Some(&route.attempt.id) || !checked.problems.is_empty()
                })
        };
        if let Some(silent) =
            named(reports.iter().filter(|report| !is_ready(report)).map(|report| &report.address))
        {
            let reason = format!(
                "gateway {silent} is not ready; one that was killed is left out after {} seconds",
                LEASE.as_secs()
            );
            return Ok(Some(Obstacle::Passing(reason)));
        } else if reports.is_empty() {
            return Ok(Some(Obstacle::Lasting("no gateway runs".to_owned())));
        }
        let found = self.examine(route, &reports, scope).await?;
        if !found.problems.is_empty() {
            return Ok(Some(Obstacle::Lasting(found.problems.join("; "))));
        } else if !found.waits.is_empty() {
            return Ok(Some(Obstacle::Passing(found.waits.join("; "))));
        }
        // A member's last heartbeat may be a third of its session ago.
        let hold = found.shortest_session.map_or(self.hold, |session| self.hold.min(session / 5 * 3));
        lock(&self.progress).route.attempt.hold_ms = hold.as_millis().try_into()?;
        self.copy_records().await?;
        self.check_producers().await
    }

    /// Checks the range of producer ids. Also makes a new cluster load its transaction log before the clients wait for it.
    async fn check_producers(&self) -> anyhow::Result<Option<Obstacle>> {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        for site in [&self.source, &self.target] {
            let response = site.with_address(
                site.cluster.call_any("InitProducerId", 0, &request, |response| response.error_code).await,
            )?;
            if response.producer_id.0 > ASSIGNED_MAX / 2 {
                return Ok(Some(Obstacle::Lasting(format!(
                    "{} assigns producer ids above 2^39; migrate without --live",
                    site.address()
                ))));
            }
        }
        let there = self
            .target
            .transactions(&Vec::from_iter(self.source.used(Resource::TransactionalId).into_keys()))
            .await?;
        let open = named(there.iter().filter(|(_, found)| found.is_open()).map(|(id, _)| id));
        Ok(open.map(|ids| {
            Obstacle::Passing(format!(
                "another producer uses the transactional id {ids} at {}; stop it",
                self.target.address()
            ))
        }))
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
