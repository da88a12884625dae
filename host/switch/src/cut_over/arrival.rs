//! Follows the groups and the gateways after a switch.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};
use verbatim_client::BoxFuture;

use super::{CutOver, PATIENCE, PAUSE, REPORTED_MAX};
use crate::era::{Era, Settled};
use crate::gate::only_while;
use crate::party::Party;
use crate::report::Report;
use crate::route::Arrival;
use crate::{listed, lock};

/// The time in which the gateways settle all groups.
const GROUPS_MAX: Duration = Duration::from_secs(330);

impl CutOver {
    /// Empties the groups at the source after a switch, and waits for them at the target. Returns their problems.
    pub fn follow_groups(&self) -> BoxFuture<'_, anyhow::Result<Vec<String>>> {
        Box::pin(async move {
            let (begun, present) = (Instant::now(), self.present_era().await?);
            ensure!(
                self.has_moved(&self.home.read_route().await?)?,
                "the gateways serve {}",
                self.source.address()
            );
            let Some((number, arrival)) = &present else { return Ok(Vec::new()) };
            let era = Era::begun_by(&self.target, *number, arrival.as_ref())?;
            // After a return, the same ids would be those of real members.
            let removals = try_join_all(Vec::from_iter(
                era.handover.groups.iter().map(|group| self.source.remove_members(group)),
            ));
            only_while(|| begun.elapsed() < REPORTED_MAX, removals)
                .await
                .context("the members are still being removed at the source")??;
            while !era.unsettled().is_empty()
                && begun.elapsed() < GROUPS_MAX
                && self.present_era().await? == present
            {
                sleep(PAUSE).await;
            }
            let problems = era.groups().into_iter().filter_map(|moved| match (&moved.group.id, moved.settled()) {
                (id, None) => Some(format!("the group {id} has not moved yet; check that a gateway runs, and repeat the command")),
                (id, Some(Settled::Dissolved { problem: Some(why) })) => Some(format!("the group {id} has continued at its last commits, and may have read records twice, or skipped some in partitions without a commit: {why}")),
                _ => None,
            });
            let problems = Vec::from_iter(problems);
            Ok(problems.into_iter().chain(self.await_gateways(*number).await?).collect())
        })
    }

    /// Returns the era of the moved applications, unless the wave has none. Also reads the target's records about it.
    async fn present_era(&self) -> anyhow::Result<Option<(u16, Option<Arrival>)>> {
        let Party::Only(names) = &self.party else {
            return self.target.read_route().await.map(|route| Some((route.era, route.arrival)));
        };
        let placement = self.home.placement(&self.home.read_route().await?)?;
        self.target.store.sync().await?;
        let cohort = names.first().and_then(|name| placement.cohort_of(name));
        Ok(cohort.map(|cohort| (cohort.era, Some(cohort.arrival.clone()))))
    }

    /// Describes the gateways that have taken part in this command's hold, and do not arrive in this era.
    async fn await_gateways(&self, era: u16) -> anyhow::Result<Option<String>> {
        let (begun, own) = (Instant::now(), lock(&self.progress).route.clone());
        let mut awaited = BTreeSet::from_iter(
            self.reports(&own)?.into_iter().filter(|_| own.attempt.era == era).map(|report| report.address),
        );
        let (site, moves_route) =
            if self.party.moves_route() { (&self.target, true) } else { (&self.home, false) };
        let has_arrived = |report: &Report| {
            !report.lacks_wave && if moves_route { report.era >= era } else { report.step > own.step }
        };
        while !awaited.is_empty() && begun.elapsed() < PATIENCE / 2 {
            sleep(PAUSE).await;
            site.store.sync().await?;
            for report in site.reports()?.into_values().filter(has_arrived) {
                awaited.remove(&report.address);
            }
        }
        Ok(listed(awaited).map(|late| format!("gateway {late} has not switched, and forwards nothing until it has; check its log, or restart it")))
    }
}
