//! The further work of a switch that moves only a wave.
//!
//! It gives the target a placeholder of each selected topic that stays, and waits for their logs. It finds the topics that the wave needs,
//! checks that its groups have no members at the target, and stores the next placement.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use tokio::time::{Instant, sleep};
use uuid::Uuid;
use verbatim_client::cluster::Topics;

use super::choosing::Look;
use super::obstacles::Obstacle;
use super::{CutOver, Scope};
use crate::cluster::placeholders::{Listing, described};
use crate::cluster::store::{ANNOUNCED, Entry, OTHER_ERA, REGISTRATIONS};
use crate::command::movement::{Movement, Situation};
use crate::command::remedy::{Remediable, Remedy};
use crate::command::survey::Survey;
use crate::listed;
use crate::records::encoding::entry;
use crate::records::moving_set::MovingSet;
use crate::records::placement::{Division, MovedSet, Placement, Return};
use crate::records::report::gateway_of;
use crate::records::route::{Placed, Route};
use crate::records::usage::{CLAIMS, Resource};

const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// The time without progress after which a wave moves anyway. No client needs the log of a placeholder.
const STANDSTILL_MAX: Duration = Duration::from_secs(60);

/// What the wave of a command needs at one moment.
pub(super) struct Needs {
    pub(super) look: Look,
    /// The topics that change their owner, and those among them that must be copied.
    taken: BTreeSet<String>,
    needed: BTreeSet<String>,
    pub(super) problem: Option<Remediable>,
}

impl Needs {
    /// Replaces what the survey knows about the topics of all clients.
    pub(super) fn restrict(&self, survey: &mut Survey, scope: &Scope) {
        survey.used_topics.clone_from(&self.needed);
        survey.idle_topics.clear();
        survey.unselected = &self.taken - &scope.topics;
    }
}

impl CutOver {
    /// Finds the topics that the wave needs. Returns `None` if everything moves at once.
    pub(super) async fn needs(&self, route: &Route, scope: &Scope) -> anyhow::Result<Option<Needs>> {
        if self.movement.is_none() {
            return Ok(None);
        }
        let look = self.look(route, &scope.excluded).await?;
        let situation = &look.situation;
        let taken = situation.taken(&self.moving_set, Resource::Topic, &situation.existing);
        let needed = if self.moving_set.moves_route() { &taken & &situation.used } else { taken.clone() };
        // The target owns such a topic already, and a copy of the source's placeholder would replace it.
        let foreign =
            listed(scope.topics.intersection(&situation.existing).filter(|topic| !taken.contains(*topic)));
        let foreign = foreign.map(|topics| {
            let address = self.target.address();
            Remedy::Repeat
                .with_text(format!("{topics} was created at {address} meanwhile; repeat the command"))
        });
        Ok(Some(Needs {
            problem: foreign.or_else(|| situation.broken_tie(&self.moving_set)),
            look,
            taken,
            needed,
        }))
    }

    /// Gives the target a placeholder of each selected topic that stays at the source.
    pub(super) async fn provide_placeholders(&self) -> anyhow::Result<()> {
        let Some(movement) = self.movement.as_ref().filter(|one| !one.staying_topics.is_empty()) else {
            return Ok(());
        };
        let Self { source, target, template, .. } = self;
        let (ours, theirs) = tokio::join!(Listing::of(source), Listing::of(target));
        let ours = ours?;
        let theirs = theirs?;
        let due =
            ours.beyond(&theirs).filter(|topic| movement.staying_topics.contains(&topic.name)).collect();
        let failures = target
            .provide_placeholders((source, due), &theirs, (!movement.is_return()).then_some(template))
            .await?;
        if let Some(failure) = described(&failures) {
            bail!("{} needs a placeholder of {failure}", target.address());
        }
        let mut staying = ours.topics;
        staying.retain(|name, _| movement.staying_topics.contains(name));
        self.await_placeholders(&Vec::from_iter(staying.into_keys())).await
    }

    /// Waits until the brokers have created the placeholders' logs. Otherwise that work would delay the config changes
    /// of the promotion, and lengthen the pause.
    async fn await_placeholders(&self, names: &[String]) -> anyhow::Result<()> {
        let target = &self.target;
        let mut last = (0, Instant::now());
        while last.1.elapsed() < STANDSTILL_MAX {
            let listed = target.with_address(target.cluster.topics(Topics::Named(names)).await)?;
            let led = listed.iter().flat_map(|topic| &topic.partitions).filter(|one| one.leader >= 0).count();
            let ready = target.ends(&listed, false).await.len();
            if listed.len() == names.len() && ready >= led {
                break;
            } else if ready > last.0 {
                last = (ready, Instant::now());
            }
            self.set_waits_for(Some(format!("{} is creating placeholders", target.address())));
            sleep(LOOK_INTERVAL).await;
        }
        self.set_waits_for(None);
        Ok(())
    }

    /// Checks just before the hold that the target can take the groups of the wave.
    pub(super) async fn obstacle_of_wave(
        &self,
        route: &Route,
        scope: &Scope,
    ) -> anyhow::Result<Option<Obstacle>> {
        let Some(needs) = self.needs(route, scope).await? else { return Ok(None) };
        if let Some(problem) = needs.problem {
            return Ok(Some(Obstacle::Lasting(problem.text)));
        }
        if let Some(occupied) = self.occupied_groups().await? {
            return Ok(Some(Obstacle::Passing(occupied)));
        }
        let groups = self.groups();
        let Look { situation, at_source, at_target } = needs.look;
        let read = situation.observation.read_by(&groups);
        let mut ends = BTreeMap::new();
        for (link, mut topics) in [(&self.source, at_source), (&self.target, at_target)] {
            let is_owner = |topic| {
                situation.placement.owner(Resource::Topic, topic).is_away != Arc::ptr_eq(link, &self.home)
            };
            let own = BTreeSet::from_iter(read.iter().filter(|topic| is_owner(topic)));
            topics.retain(|topic| own.contains(&topic.name));
            ends.extend(link.ends(&topics, true).await);
        }
        self.progress.lock().ends = ends;
        Ok(None)
    }

    pub(super) async fn occupied_groups(&self) -> anyhow::Result<Option<String>> {
        let there = self.target.with_address(self.target.cluster.list_groups().await)?;
        let moving = self.groups();
        let busy = there.groups.iter().filter(|(id, group)| group.has_members && moving.contains(*id));
        let to = self.target.address();
        Ok(listed(busy.map(|(id, _)| id))
            .map(|busy| format!("the group {busy} has members at {to} already; stop them")))
    }

    /// Returns the groups that move.
    pub fn groups(&self) -> BTreeSet<String> {
        let mut groups = self.used(Resource::Group, 0);
        groups.extend(self.movement.iter().flat_map(|movement| movement.groups.iter().cloned()));
        groups
    }

    /// Stores the placement that holds if this attempt succeeds, at the cluster that has the route then.
    pub(super) async fn place(
        &self,
        look: &Look,
        route: &Route,
        empty: MovedSet,
    ) -> anyhow::Result<Option<Placed>> {
        let link = if self.moving_set.moves_route() { &self.target } else { &self.home };
        let era = empty.era;
        let (other, at_home) = if self.moving_set.is_return() {
            (&self.source, &look.at_target)
        } else {
            (&self.target, &look.at_source)
        };
        let home = at_home.iter().map(|topic| topic.name.clone()).collect();
        let division = Division {
            cluster: other.id().await?.clone(),
            home,
            template: self.template.clone(),
            ..Division::default()
        };
        let (placed, pieces) =
            Placed::new(era, &self.next_placement(&look.situation, route, empty, division))?;
        // Before the first wave, any claims are left over from an earlier migration.
        let claims = if self.placement.division.is_none() { link.store.removal(CLAIMS) } else { Vec::new() };
        // A fail-over at the other cluster must begin a later era.
        let records = [claims, self.announcements(), pieces].concat();
        let latest = [entry(OTHER_ERA.to_owned(), &era)];
        tokio::try_join!(link.store.write(&records), other.store.write(&latest))?;
        Ok(Some(placed))
    }

    fn next_placement(
        &self,
        situation: &Situation,
        route: &Route,
        mut moved_set: MovedSet,
        division: Division,
    ) -> Placement {
        let (MovingSet::Wave(share) | MovingSet::Rest(share)) = &self.moving_set else {
            return Placement::default();
        };
        let last = &situation.placement;
        let Movement { topics, number, .. } = self.movement.clone().unwrap_or_default();
        let last_return = Some(Return {
            era: moved_set.era,
            from: division.cluster.clone(),
            moving_set: self.moving_set.clone(),
            topics,
            number,
        });
        moved_set.topics = share.topics.clone();
        moved_set.groups = share.groups.clone();
        let moving_ids = self.used(Resource::TransactionalId, 0);
        if !self.moving_set.moves_route() {
            moved_set.applications = share.applications.clone();
            moved_set.transactional_ids = moving_ids;
            last.moved_sets().filter(|one| share.eras.contains(&one.era)).for_each(|one| moved_set.add(one));
            return if share.is_return {
                Placement { last_return, ..last.with_return(moved_set) }
            } else {
                last.with_wave(moved_set, division)
            };
        } else if !share.is_return {
            return last.with_rest(&share.eras, None);
        }
        let mut transactional_ids = &self.home.used_since(Resource::TransactionalId, 0) - &moving_ids;
        transactional_ids.retain(|id| last.owner(Resource::TransactionalId, id).era.is_none());
        let attached = route.arrival.clone().map(|arrival| MovedSet {
            era: route.era,
            arrival,
            transactional_ids,
            ..moved_set
        });
        Placement { division: Some(division), last_return, ..last.with_rest(&share.eras, attached) }
    }

    /// Returns the records that make commands at the target wait for each gateway. Until it registers there, a gateway
    /// serves the earlier waves on its lease from the source.
    fn announcements(&self) -> Vec<Entry> {
        if !self.moving_set.moves_route_past_others() {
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
}
