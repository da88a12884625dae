//! The further checks and records of a switch that moves only some applications.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::choosing::Look;
use super::obstacles::Obstacle;
use super::{CutOver, Scope};
use crate::era::ERAS;
use crate::movement::{Demands, Movement, Situation};
use crate::placement::{Cohort, Division};
use crate::report::gateway_of;
use crate::route::{Arrival, Placed, Route};
use crate::split::OWNERS;
use crate::store::{ANNOUNCED, Entry, OTHER_ERA, REGISTRATIONS, entry, pieces};
use crate::supply::{Lags, Supply};
use crate::survey::Survey;
use crate::usage::Resource;
use crate::{lock, named};

const MIRROR: &str = "the applications of this wave will read these topics there, so start `verbatim mirror --direct` for all topics and groups of the migration, and keep it running until the last wave";

/// What the wave of a command needs at one moment.
pub(super) struct Needs {
    pub(super) look: Look,
    pub(super) demands: Demands,
}

impl Needs {
    /// Replaces what the survey knows about the topics of all clients.
    pub(super) fn restrict(&self, survey: &mut Survey) {
        survey.used_topics.clone_from(&self.demands.topics);
        survey.idle_topics.clear();
        survey.unselected.retain(|topic| self.demands.left_behind.contains(topic));
    }
}

impl CutOver {
    /// Returns `None` if all applications move at once.
    pub(super) async fn needs(&self, route: &Route, scope: &Scope) -> anyhow::Result<Option<Needs>> {
        let Some(movement) = &self.movement else { return Ok(None) };
        let look = self.look(route, movement.is_return(), &scope.excluded).await?;
        Ok(Some(Needs { demands: look.situation.demands(movement), look }))
    }

    /// Describes an unsafe order, and a copy that the wave would read without a mirror.
    pub(super) async fn problem_of_wave(&self, needs: &Needs) -> anyhow::Result<Option<String>> {
        Ok(match &needs.demands.problem {
            Some(problem) => Some(problem.clone()),
            None => self.supply(needs, &mut Lags::default()).await?.failure,
        })
    }

    async fn supply(&self, needs: &Needs, lags: &mut Lags) -> anyhow::Result<Supply> {
        if needs.demands.copies.is_empty() || self.is_return() {
            return Ok(Supply::default());
        }
        let supply = lags.look(&self.source, &self.target, &needs.demands.copies).await?;
        Ok(Supply { failure: supply.failure.map(|failure| format!("{failure}; {MIRROR}")), ..supply })
    }

    /// Checks just before the hold that the wave would find its records and its groups at the target.
    pub(super) async fn obstacle_of_wave(
        &self,
        route: &Route,
        scope: &Scope,
    ) -> anyhow::Result<Option<Obstacle>> {
        let Some(needs) = self.needs(route, scope).await? else { return Ok(None) };
        let mut lags = std::mem::take(&mut lock(&self.progress).lags);
        let Supply { failure, slowest, unproven } = self.supply(&needs, &mut lags).await?;
        lock(&self.progress).lags = lags;
        if let Some(problem) = needs.demands.problem.or(failure) {
            return Ok(Some(Obstacle::Lasting(problem)));
        }
        let to = self.target.address();
        let slow = slowest.filter(|(_, lag)| *lag > self.hold_max()).map(|(topic, _)| topic);
        if let Some(topics) = named(BTreeSet::from_iter(unproven.into_iter().chain(slow))) {
            return Ok(Some(Obstacle::Slow(format!(
                "the mirror has not caught up with {topics} at {to}; check that it still runs"
            ))));
        }
        let (listed, groups) =
            (self.target.with_address(self.target.cluster.list_groups().await)?, self.groups());
        let busy = listed.groups.iter().filter(|(id, group)| group.has_members && groups.contains(*id));
        if let Some(busy) = crate::listed(busy.map(|(id, _)| id)) {
            return Ok(Some(Obstacle::Passing(format!(
                "the group {busy} has members at {to} already; stop them"
            ))));
        }
        let mut read = needs.look.at_source;
        read.retain(|topic| needs.demands.read.contains(&topic.name));
        let ends = self.source.ends(&read, true).await;
        lock(&self.progress).ends = ends;
        Ok(None)
    }

    /// Returns the groups that the moving applications have used.
    pub fn groups(&self) -> BTreeSet<String> {
        let mut groups = self.home.used_by(&self.party, Resource::Group, 0);
        groups.extend(self.movement.iter().flat_map(|movement| movement.groups.iter().cloned()));
        groups
    }

    /// Stores the placement that holds if this attempt succeeds, at the cluster that has the route then.
    pub(super) async fn place(
        &self,
        situation @ Situation { placement, division, .. }: &Situation,
        (era, arrival): (u16, &Arrival),
        scope: &Scope,
    ) -> anyhow::Result<Option<Placed>> {
        let Some(movement) = &self.movement else { return Ok(None) };
        let cohort = Cohort {
            era,
            arrival: arrival.clone(),
            applications: movement.applications.clone(),
            topics: scope.topics.clone(),
            groups: self.groups(),
        };
        let next = match (movement.kept, self.party.moves_route()) {
            (None, false) => placement.with_wave(cohort, division.clone()),
            (None, true) => placement.with_rest(),
            (Some(kept), false) => placement.with_return(kept, &self.party, cohort, division.clone()),
            (Some(kept), true) => {
                let away = situation.staying_topics(kept);
                let division =
                    Division { home: &division.home - &away, away, cluster: division.cluster.clone() };
                placement.with_return(kept, &self.party, cohort, division)
            }
        };
        let site = if self.party.moves_route() { &self.target } else { &self.home };
        let key = format!("{ERAS}{era}/placement/{}/", Uuid::new_v4().simple());
        // They are left over from an earlier migration.
        let owners = if placement.division.is_none() { site.store.removal(OWNERS) } else { Vec::new() };
        let records = [owners, self.announcements(), pieces(&key, &next)?].concat();
        // A fail-over at the other cluster must begin a later era.
        let (other, latest) =
            (if self.is_return() { &self.source } else { &self.target }, entry(OTHER_ERA.to_owned(), &era));
        tokio::try_join!(site.store.write(&records), other.store.write(std::slice::from_ref(&latest)))?;
        Ok(Some(Placed { era, key }))
    }

    /// Returns the records that make commands at the target wait for each gateway. It serves the earlier waves on its present lease.
    fn announcements(&self) -> Vec<Entry> {
        if !self.party.moves_route_past_others() {
            return Vec::new();
        }
        let running = self.home.reports().unwrap_or_default().into_keys();
        let running = BTreeSet::from_iter(running.filter_map(|key| Uuid::parse_str(gateway_of(&key)).ok()));
        let each = running.into_iter().map(|id| {
            let (_, report) =
                self.home.store.under(&format!("{REGISTRATIONS}{id}/")).pop_first().unwrap_or_default();
            (format!("{REGISTRATIONS}{id}{ANNOUNCED}"), Some(report))
        });
        each.collect()
    }

    pub(super) fn is_return(&self) -> bool {
        self.movement.as_ref().is_some_and(Movement::is_return)
    }
}
