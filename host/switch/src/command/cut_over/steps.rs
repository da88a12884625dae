//! Takes the steps of an attempt, and notices if the gateways or another command have taken one instead.

use std::time::Duration;

use anyhow::ensure;
use tokio::time::Instant;

use super::CutOver;
use crate::cluster::store::Pace;
use crate::records::route::{Route, Stage};

const ENDED: &str = "the gateways or another command have ended this attempt";

impl CutOver {
    pub(super) async fn advance(&self, stage: Stage) -> anyhow::Result<()> {
        let next = {
            let progress = &mut *self.progress.lock();
            progress.route = progress.route.then(stage);
            progress.advanced = None;
            progress.route.clone()
        };
        ensure!(self.home.propose(&next).await?, ENDED);
        self.progress.lock().advanced = Some(Instant::now());
        Ok(())
    }

    /// Reads the route, which must still be the last step of this command.
    pub(super) async fn own_route(&self) -> anyhow::Result<Route> {
        self.home.store.sync_in(Pace::Hurried).await?;
        let mut route = self.home.route()?;
        let own = self.progress.lock().route.clone();
        // A preparation goes on after the write of a step has failed or was dropped.
        if route.stage == Stage::Preparing && is_same_step(&route.then(Stage::Preparing), &own) {
            self.home.propose(&own).await?;
            route = self.home.route()?;
        }
        let mut progress = self.progress.lock();
        let why = progress.waits_for.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
        ensure!(is_same_step(&route, &own), "{ENDED}{why}");
        progress.advanced.get_or_insert_with(Instant::now);
        Ok(route)
    }

    pub(super) fn time_in_step(&self) -> Duration {
        self.progress.lock().advanced.map_or(Duration::ZERO, |at| at.elapsed())
    }
}

/// Compares more than the step numbers, because a proposal that lost the compare-and-set has the winner's number.
fn is_same_step(one: &Route, other: &Route) -> bool {
    (one.step, one.stage, &one.attempt.id) == (other.step, other.stage, &other.attempt.id)
}
