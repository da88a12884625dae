//! Waits for the groups and the gateways after a switch, and reports those that do not arrive, or may have read records twice.
//!
//! It also removes the moved members at the source. After waves, it deletes the target's empty placeholders of topics that have stayed
//! behind.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};
use verbatim_client::BoxFuture;

use super::{CutOver, PATIENCE, PAUSE, REPORTED_MAX};
use crate::gateway::era::{Era, Settled};
use crate::gateway::gate::only_while;
use crate::listed;
use crate::records::handover::Group;
use crate::records::moving_set::MovingSet;
use crate::records::report::Report;
use crate::records::route::Arrival;
use crate::records::usage::Resource;

/// The time in which the gateways settle all groups.
const GROUPS_MAX: Duration = Duration::from_secs(330);

impl CutOver {
    /// Empties the groups at the source after a switch, and waits for them at the target. Returns their problems.
    pub fn follow_groups(&self) -> BoxFuture<'_, anyhow::Result<Vec<String>>> {
        Box::pin(async move {
            let begun = Instant::now();
            let present = self.present_era().await?;
            ensure!(
                self.has_moved(&self.home.read_route().await?)?,
                "the gateways serve {}",
                self.source.address()
            );
            let Some((number, arrival)) = &present else { return Ok(Vec::new()) };
            let era = Era::begun_by(&self.target, *number, arrival.as_ref())?;
            let placement = self.home.placement(&self.home.route()?)?;
            // Skip a group that has returned to the source since: its member ids now belong to running clients.
            let has_left = |group: &&Group| {
                self.moving_set.moves_route()
                    || placement.owner(Resource::Group, &group.id).era == Some(*number)
            };

            let removals = try_join_all(Vec::from_iter(
                era.handover.groups.iter().filter(has_left).map(|group| self.source.remove_members(group)),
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
            if self.home.route()?.placed.is_some() {
                // Clients would mistake these placeholders for the topics that have stayed behind.
                self.target.delete_placeholders(&era.handover.stayed).await?;
            }
            Ok(problems.into_iter().chain(self.await_gateways(*number).await?).collect())
        })
    }

    /// Returns the era that the switch has begun. Also reads the target's records about it.
    async fn present_era(&self) -> anyhow::Result<Option<(u16, Option<Arrival>)>> {
        let MovingSet::Wave(share) = &self.moving_set else {
            return self.target.read_route().await.map(|route| Some((route.era, route.arrival)));
        };
        let placement = self.home.placement(&self.home.read_route().await?)?;
        self.target.store.sync().await?;
        let moved_set = match placement.last_return.as_ref().filter(|last| last.moving_set == self.moving_set)
        {
            Some(last) => placement.moved_sets().find(|moved_set| moved_set.era == last.era),
            None => placement
                .moved_sets()
                .filter(|moved_set| share.meets(moved_set))
                .max_by_key(|moved_set| moved_set.era),
        };
        Ok(moved_set.map(|moved_set| (moved_set.era, Some(moved_set.arrival.clone()))))
    }

    /// Describes the gateways that have taken part in this command's hold, and do not arrive in this era.
    async fn await_gateways(&self, era: u16) -> anyhow::Result<Option<String>> {
        let begun = Instant::now();
        let own = self.progress.lock().route.clone();
        let mut awaited = BTreeSet::from_iter(
            self.reports(&own)?.into_iter().filter(|_| own.attempt.era == era).map(|report| report.address),
        );
        let (link, moves_route) =
            if self.moving_set.moves_route() { (&self.target, true) } else { (&self.home, false) };
        let has_arrived = |report: &Report| {
            !report.lacks_wave && if moves_route { report.era >= era } else { report.step > own.step }
        };
        while !awaited.is_empty() && begun.elapsed() < PATIENCE / 2 {
            sleep(PAUSE).await;
            link.store.sync().await?;
            for report in link.reports()?.into_values().filter(has_arrived) {
                awaited.remove(&report.address);
            }
        }
        Ok(listed(awaited).map(|late| format!(
            "gateway {late} has not switched; if it has ended, only make sure that clients reach another gateway, because it \
             switches when it starts again; if it runs, it forwards nothing that has moved: check its log, or restart it"
        )))
    }
}
