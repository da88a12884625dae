//! Finds out which cluster has the route, and what the operator's choice of a wave means there.
//!
//! `command::movement` decides what moves. This file refuses a wrong direction or target, and a wave that needs topics or groups outside
//! the selection.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{bail, ensure};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{TopicInfo, Topics};
use verbatim_mirror::mirror::MirrorConfig;
use verbatim_mirror::selection::Selection;
use verbatim_protocol::names::RECEIPT_PREFIX;

use super::CutOver;
use crate::cluster::link::of_applications;
use crate::command::movement::{Choice, Movement, Situation};
use crate::command::waves::Waves;
use crate::listed;
use crate::records::encoding::entry;
use crate::records::handover::ERAS;
use crate::records::moving_set::MovingSet;
use crate::records::placement::{Placement, Template};
use crate::records::route::{Route, Stage};
use crate::records::usage::Resource;

/// What the operator asks for.
pub struct WaveRequest<'a> {
    pub wave: Option<Choice>,
    pub is_back: bool,
    /// The mirror of the whole migration.
    pub mirror: &'a MirrorConfig,
}

/// A situation, with the responses from which it was derived.
pub(super) struct Look {
    pub(super) situation: Situation,
    pub(super) at_source: Vec<TopicInfo>,
    pub(super) at_target: Vec<TopicInfo>,
}

impl CutOver {
    /// Decides what this command moves. Returns `None` if that is all applications at once. Changes nothing.
    pub fn choose<'a>(
        &'a mut self,
        request: &'a WaveRequest<'a>,
    ) -> BoxFuture<'a, anyhow::Result<Option<Movement>>> {
        Box::pin(async move {
            let mut route = self.first_route().await?;
            if let Some(theirs) = self.leading_target(&route).await? {
                ensure!(
                    request.is_back,
                    "the gateways move waves from {} to {}; swap --source and --target, and add --back to return a wave",
                    self.target.address(),
                    self.source.address()
                );
                self.home = Arc::clone(&self.target);
                route = theirs;
            } else if route.stage == Stage::Left {
                return Ok(None);
            }
            ensure!(
                !route.needs_conversion(),
                "an earlier release has moved waves of these gateways; stop all gateways, start them with this release, and repeat the command"
            );
            let mirror = request.mirror;
            let look = self.look(&route, &Selection::new(&mirror.exclude, &[])).await?;
            let listed = look.at_source.iter().map(|topic| (topic.name.as_str(), topic.internal));
            let selected = Selection::new(&mirror.topics, &mirror.exclude).select(listed).topics;
            self.order = self.order(&route, &look, &selected, request.is_back)?;
            self.placed = route.placed.clone();
            self.placement = look.situation.placement.clone();
            self.template = Template::of(mirror);
            let Some(mut movement) = self.movement_of(request, &look.situation).await? else {
                return Ok(None);
            };
            let groups = self.known_groups(request).await?;
            describe(&mut movement, &look.situation, &selected, &groups);
            check_selection(&movement, &look.situation, &selected, &groups)?;
            if movement.is_done {
                self.leave_out_new_topics(&mut movement).await?;
            }
            if movement.moving_set.moves_route() {
                self.home = Arc::clone(&self.source);
            }
            self.moving_set = movement.moving_set.clone();
            self.movement = Some(movement.clone());
            Ok(Some(movement))
        })
    }

    /// Returns the selected and the used groups. Includes those deleted after a move, because the cluster that they
    /// left still has their commits.
    async fn known_groups(&self, request: &WaveRequest<'_>) -> anyhow::Result<BTreeSet<String>> {
        let listed = self.source.with_address(self.source.cluster.groups().await)?;
        let ids = listed.iter().filter_map(|(id, _)| match id.strip_prefix(RECEIPT_PREFIX) {
            Some(copied) => request.is_back.then_some(copied),
            None => Some(id.as_str()),
        });
        let moved = self.placement.moved_sets().flat_map(|one| &one.groups).map(String::as_str);
        let selected =
            Selection::new(&request.mirror.groups, &[]).select(ids.chain(moved).map(|id| (id, false)));
        Ok(&selected.topics | &self.home.used_since(Resource::Group, 0))
    }

    /// Returns the target's route if the gateways follow it, and its waves are at the source or have just returned from
    /// there.
    async fn leading_target(&self, ours: &Route) -> anyhow::Result<Option<Route>> {
        // Other checks report a target without the topic.
        let theirs = self.target.read_route().await.ok();
        let Some(theirs) =
            theirs.filter(|theirs| theirs.stage != Stage::Left && theirs.latest_era() > ours.era)
        else {
            return Ok(None);
        };
        let Placement { division, last_return, .. } = self.target.placement(&theirs)?;
        let id = self.source.id().await?;
        let other = division.map(|division| division.cluster).or(last_return.map(|last| last.from));
        Ok((other.as_ref() == Some(id)).then_some(theirs))
    }

    async fn movement_of(
        &self,
        request: &WaveRequest<'_>,
        situation: &Situation,
    ) -> anyhow::Result<Option<Movement>> {
        let Placement { ahead, division, .. } = &situation.placement;
        let choice = request.wave.as_ref();
        let target = self.target.id().await?;
        let from = self.source.address();
        if Arc::ptr_eq(&self.home, &self.target) {
            return situation.retreat(choice, self.is_return_complete(&situation.placement));
        }
        match division {
            Some(_) if request.is_back => bail!(
                "the rest of the applications use {from}, and waves have moved away from it; with --back, --source still names the old cluster"
            ),
            Some(division) if division.cluster != *target => bail!(
                "waves of {from} have moved to another cluster than {}; name that one, or return them first",
                self.target.address()
            ),
            _ if !request.is_back => situation.advance(choice, &self.order),
            _ if ahead.first().is_some_and(|first| first.arrival.source == *target) => {
                situation.retreat(choice, true)
            }
            _ if matches!(choice, None | Some(Choice::Number(1))) => Ok(None),
            _ => bail!(
                "no wave has moved to {from}; if everything has moved at once, omit --wave to return it"
            ),
        }
    }

    fn is_return_complete(&self, Placement { last_return, .. }: &Placement) -> bool {
        last_return.as_ref().is_none_or(|last| self.home.store.age(&complete_key(last.era)).is_some())
    }

    /// Keeps only the topics that were copied, because a command has nothing to complete for those that were created since.
    async fn leave_out_new_topics(&self, movement: &mut Movement) -> anyhow::Result<()> {
        let names = Vec::from_iter(movement.topics.iter().map(String::as_str));
        movement.topics =
            self.target.with_address(self.target.copies.describe(&names).await)?.into_keys().collect();
        Ok(())
    }

    /// Reads the facts for a movement.
    pub(super) async fn look(&self, route: &Route, excluded: &Selection) -> anyhow::Result<Look> {
        let Self { source, target, home, .. } = self;
        let (at_source, at_target) =
            tokio::join!(source.cluster.topics(Topics::All), target.cluster.topics(Topics::All));
        let at_source = source.with_address(at_source)?;
        let at_target = target.with_address(at_target)?;
        let placement = home.placement(route)?;
        let existing = of_applications(&at_source);
        let mut used = home.used_topics()?;
        let idle = used.iter().filter(|(_, is_idle)| **is_idle).map(|(name, _)| (name.as_str(), false));
        let dropped = excluded.select(idle).topics;
        used.retain(|name, _| !dropped.contains(name));
        let mut observation = home.observation().without_resets().with_internal_topics(&existing);
        observation.accesses.retain(|one| !one.is_of_topic() || !dropped.contains(&one.name));
        let situation = Situation { placement, observation, existing, used: used.into_keys().collect() };
        Ok(Look { situation, at_source, at_target })
    }

    fn order(
        &self,
        route: &Route,
        look: &Look,
        selected: &BTreeSet<String>,
        is_back: bool,
    ) -> anyhow::Result<Waves> {
        let placement = &look.situation.placement;
        let mut observation = look.situation.observation.clone();
        observation.accesses.retain(|one| !one.is_of_topic() || selected.contains(&one.name));
        let reports = self.home.reports()?.into_values().filter(|report| report.era == route.era);
        let clients = reports.flat_map(|report| report.clients).collect();
        Ok(match is_back && placement.division.is_none() && !placement.ahead.is_empty() {
            true => Waves::completed(&placement.ahead, &observation, selected),
            false => Waves::after(
                placement.away(),
                &placement.names_away(Resource::Topic),
                &observation,
                selected,
                &clients,
            ),
        })
    }

    /// Records that nothing remains to be done for the return, so that the next command returns the wave before it.
    pub async fn complete_return(&self) -> anyhow::Result<()> {
        let Placement { last_return, .. } = self.target.placement(&self.target.read_route().await?)?;
        let own = last_return.filter(|last| last.moving_set == self.moving_set);
        self.target.store.write(&Vec::from_iter(own.map(|last| entry(complete_key(last.era), &true)))).await
    }

    /// Returns true if waves have moved to the target, and the rest has not followed.
    pub async fn has_waves_at_target(&self) -> anyhow::Result<bool> {
        if self.source.store.is_missing().await.unwrap_or(true) || self.source.store.is_denied().await {
            return Ok(false);
        }
        let route = self.source.read_route().await?;
        let division = self.source.placement(&route)?.division.filter(|_| route.stage != Stage::Left);
        Ok(match division {
            Some(division) => division.cluster == *self.target.id().await?,
            None => false,
        })
    }

    /// Returns the topics that waves of the target's gateways use at the source.
    pub(super) async fn topics_of_waves(&self, ours: &Route) -> anyhow::Result<BTreeSet<String>> {
        let placement =
            self.leading_target(ours).await?.map(|theirs| self.target.placement(&theirs)).transpose()?;
        Ok(placement.unwrap_or_default().names_away(Resource::Topic))
    }
}

/// Adds what the command and the operator need to know about the selected topics and groups.
fn describe(
    movement: &mut Movement,
    situation: &Situation,
    topics: &BTreeSet<String>,
    groups: &BTreeSet<String>,
) {
    if movement.is_done {
        movement.topics.retain(|topic| topics.contains(topic));
    } else {
        movement.topics = situation.taken(&movement.moving_set, Resource::Topic, topics);
        movement.groups = situation.taken(&movement.moving_set, Resource::Group, groups);
    }
    movement.other_groups = groups - &movement.groups;
    let placement = &situation.placement;
    let is_return = movement.is_return();
    let at_target = |resource, all: &BTreeSet<String>| match is_return {
        false => placement.names_away(resource),
        true if placement.division.is_none() => BTreeSet::new(),
        true => all - &placement.names_away(resource),
    };
    movement.target_topics = at_target(Resource::Topic, &situation.existing);
    movement.target_groups = at_target(Resource::Group, groups);
    movement.staying_topics = &(topics - &movement.target_topics) - &movement.topics;
    let seen = BTreeSet::from_iter(situation.observation.accesses.iter().map(|one| one.application.clone()));
    (movement.applications, movement.unseen) = match &movement.moving_set {
        MovingSet::Wave(share) => (share.applications.clone(), &share.applications - &seen),
        rest => (seen.into_iter().filter(|name| rest.has(name)).collect(), BTreeSet::new()),
    };
}

/// Fails if a wave takes or reads what is not part of the migration. Its records or commits would stay behind.
fn check_selection(
    movement: &Movement,
    situation: &Situation,
    topics: &BTreeSet<String>,
    groups: &BTreeSet<String>,
) -> anyhow::Result<()> {
    let (MovingSet::Wave(share), false) = (&movement.moving_set, movement.is_done) else { return Ok(()) };
    let read = &situation.observation.read_by(&movement.groups) & &situation.existing;
    let needed = &situation.taken(&movement.moving_set, Resource::Topic, &situation.existing) | &read;
    if let Some(lacking) = listed(&needed - topics) {
        bail!(
            "this wave needs {lacking}, which --topics and --exclude leave out; select all topics of the migration for each wave"
        );
    } else if let Some(lacking) = listed(&share.groups - groups).filter(|_| !share.is_return) {
        bail!("--wave names the group {lacking}, which does not exist or is not in --groups");
    }
    Ok(())
}

fn complete_key(era: u16) -> String {
    format!("{ERAS}{era}/complete")
}
