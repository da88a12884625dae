//! Finds out which cluster has the route, and what the operator's choice of a wave means there.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{bail, ensure};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{TopicInfo, Topics};
use verbatim_mirror::selection::Selection;

use super::CutOver;
use crate::accesses::{Observation, Operation};
use crate::era::ERAS;
use crate::listed;
use crate::movement::{Choice, Movement, Situation};
use crate::party::Party;
use crate::placement::{Division, Placement, groups_of};
use crate::route::{Route, Stage};
use crate::stayed::of_applications;
use crate::store::entry;
use crate::usage::Resource;
use crate::waves::Waves;

/// What the operator asks for.
pub struct Wish<'a> {
    pub wave: Option<Choice>,
    pub is_back: bool,
    /// Selects the topics of the whole migration, and those that are excluded from it.
    pub topics: &'a Selection,
    pub excluded: &'a Selection,
}

/// A situation, with the responses from which it was derived.
pub(super) struct Look {
    pub(super) situation: Situation,
    pub(super) at_source: Vec<TopicInfo>,
    pub(super) at_target: Vec<TopicInfo>,
    observed_time: std::time::Duration,
}

impl CutOver {
    /// Decides what this command moves. Returns `None` if that is all applications at once. Changes nothing.
    pub fn choose<'a>(&'a mut self, wish: &'a Wish<'a>) -> BoxFuture<'a, anyhow::Result<Option<Movement>>> {
        Box::pin(async move {
            let mut route = self.first_route().await?;
            if let Some(theirs) = self.leading_target(&route).await? {
                ensure!(
                    wish.is_back,
                    "the gateways move waves from {} to {}; swap --source and --target, and add --back to return a wave",
                    self.target.address(),
                    self.source.address()
                );
                (self.home, route) = (Arc::clone(&self.target), theirs);
            } else if route.stage == Stage::Left {
                return Ok(None);
            }
            let look = self.look(&route, wish.is_back, wish.excluded).await?;
            let listed = look.at_source.iter().map(|topic| (topic.name.as_str(), topic.internal));
            let selected = wish.topics.select(listed).topics;
            (self.order, self.placed) =
                (self.order(&route, &look, &selected, wish.is_back)?, route.placed.clone());
            let Some(mut movement) = self.movement_of(wish, &look.situation).await? else { return Ok(None) };
            self.describe(&mut movement, &look.situation, &selected);
            check_selection(wish, &movement, &selected)?;
            self.check_last_return(&movement, &look.situation).await?;
            if movement.party.moves_route() {
                self.home = Arc::clone(&self.source);
            }
            (self.party, self.movement) = (movement.party.clone(), Some(movement.clone()));
            Ok(Some(movement))
        })
    }

    /// Returns the route of the target if it is in force, and the source has or just had waves of it.
    async fn leading_target(&self, ours: &Route) -> anyhow::Result<Option<Route>> {
        // Other checks report a target without the topic.
        let theirs = self.target.read_route().await.ok();
        let Some(theirs) =
            theirs.filter(|theirs| theirs.stage != Stage::Left && theirs.latest_era() > ours.era)
        else {
            return Ok(None);
        };
        let (Placement { division, last_return, .. }, id) =
            (self.target.placement(&theirs)?, self.source.id().await?);
        let other = division.map(|division| division.cluster).or(last_return.map(|last| last.from));
        Ok((other.as_ref() == Some(id)).then_some(theirs))
    }

    async fn movement_of(&self, wish: &Wish<'_>, situation: &Situation) -> anyhow::Result<Option<Movement>> {
        let (Placement { ahead, division, .. }, choice) = (&situation.placement, wish.wave.as_ref());
        let (target, from) = (self.target.id().await?, self.source.address());
        if Arc::ptr_eq(&self.home, &self.target) {
            return situation.retreat(choice, self.is_return_complete(&situation.placement));
        }
        match division {
            Some(_) if wish.is_back => bail!(
                "the rest of the applications use {from}, and waves have moved away from it; with --back, --source still names the old cluster"
            ),
            Some(division) if division.cluster != *target => bail!(
                "waves of {from} have moved to another cluster than {}; name that one, or return them first",
                self.target.address()
            ),
            _ if !wish.is_back => situation.advance(choice, &self.order),
            _ if ahead.first().is_some_and(|first| first.arrival.source == *target) => {
                situation.retreat(choice, true)
            }
            _ if matches!(choice, None | Some(Choice::Number(1))) => Ok(None),
            _ => bail!("all applications have moved to {from} as one wave, and return together; omit --wave"),
        }
    }

    fn is_return_complete(&self, Placement { last_return, .. }: &Placement) -> bool {
        last_return.as_ref().is_none_or(|last| self.home.store.age(&complete_key(last.era)).is_some())
    }

    /// Fails if an interrupted return has left readers without copies. After this movement, no command would repair that.
    async fn check_last_return(&self, movement: &Movement, situation: &Situation) -> anyhow::Result<()> {
        let needed = situation.needed_from_last_return(movement);
        if needed.is_empty() || self.is_return_complete(&situation.placement) {
            return Ok(());
        }
        let away = if Arc::ptr_eq(&self.home, &self.target) { &self.source } else { &self.target };
        let names = Vec::from_iter(needed.iter().map(String::as_str));
        let mut copies = away.with_address(away.copies.describe(&names).await)?;
        copies.retain(|_, copy| copy.promoted_at.is_none());
        match listed(&needed - &copies.into_keys().collect()) {
            Some(topics) => bail!(
                "the last return is unfinished, so the moved waves get no new records of {topics}; first repeat it, with --back --wave {}",
                situation.placement.ahead.len() + 1
            ),
            None => Ok(()),
        }
    }

    /// Reads the facts for a movement in this direction.
    pub(super) async fn look(
        &self,
        route: &Route,
        is_return: bool,
        excluded: &Selection,
    ) -> anyhow::Result<Look> {
        let Self { source, target, home, .. } = self;
        let (at_source, at_target) =
            tokio::join!(source.cluster.topics(Topics::All), target.cluster.topics(Topics::All));
        let (at_source, at_target) = (source.with_address(at_source)?, target.with_address(at_target)?);
        let (placement, existing) = (home.placement(route)?, of_applications(&at_source));
        let away = placement.division.as_ref().map(|division| home.topics_away(division)).unwrap_or_default();
        let (listed, other) =
            if is_return { (of_applications(&at_target), source) } else { (existing.clone(), target) };
        let division = Division { cluster: other.id().await?.clone(), home: &listed - &away, away };
        let mut used = home.used_topics()?;
        let idle = used.iter().filter(|(_, is_idle)| **is_idle).map(|(name, _)| (name.as_str(), false));
        let dropped = excluded.select(idle).topics;
        used.retain(|name, _| !dropped.contains(name));
        let Observation { mut accesses, time } = home.observation().with_internal_topics(&existing);
        accesses.retain(|one| !one.is_of_topic() || !dropped.contains(&one.name));
        let situation =
            Situation { placement, division, accesses, existing, used: used.into_keys().collect() };
        Ok(Look { situation, at_source, at_target, observed_time: time })
    }

    fn order(
        &self,
        route: &Route,
        look: &Look,
        selected: &BTreeSet<String>,
        is_back: bool,
    ) -> anyhow::Result<Waves> {
        let Situation { placement, division, accesses, .. } = &look.situation;
        let accesses = accesses.iter().filter(|one| !one.is_of_topic() || selected.contains(&one.name));
        let observation = Observation { accesses: accesses.cloned().collect(), time: look.observed_time };
        let reports = self.home.reports()?.into_values().filter(|report| report.era == route.era);
        let clients = reports.flat_map(|report| report.clients).collect();
        Ok(match is_back && placement.division.is_none() && !placement.ahead.is_empty() {
            true => Waves::completed(&placement.ahead, &observation, selected),
            false => Waves::after(placement.away(), &division.away, &observation, selected, &clients),
        })
    }

    /// Adds what the command and the operator need to know.
    fn describe(&self, movement: &mut Movement, situation: &Situation, selected: &BTreeSet<String>) {
        let Situation { placement, division, accesses, .. } = situation;
        movement.copies = situation.demands(movement).copies;
        movement.topics.retain(|topic| selected.contains(topic));
        movement.earlier_topics = &division.away & &situation.existing;
        movement.unwritten = &(selected - &division.away) - &movement.topics;
        for written in accesses.iter().filter(|one| one.operation == Operation::Write) {
            movement.unwritten.remove(&written.name);
        }
        let seen = BTreeSet::from_iter(accesses.iter().map(|one| one.application.clone()));
        (movement.applications, movement.unseen) = match &movement.party {
            Party::Only(names) => (names.clone(), names - &seen),
            Party::AllBut(names) => (&seen - names, BTreeSet::new()),
        };
        movement.groups = self.home.used_by(&movement.party, Resource::Group, 0);
        let (used, returning) = (
            self.home.used_since(Resource::Group, 0),
            movement.kept.and_then(|kept| placement.ahead.get(kept..)),
        );
        // The gateways have forgotten a group that has been idle since its wave.
        movement.groups.extend(&groups_of(returning.unwrap_or_default()) - &used);
        let staying =
            movement.kept.map_or(placement.away(), |kept| placement.ahead.get(..kept).unwrap_or_default());
        movement.other_groups = &(&used | &groups_of(staying)) - &movement.groups;
    }

    /// Records that nothing remains to be done for the return, so that the next command returns the wave before it.
    pub async fn complete_return(&self) -> anyhow::Result<()> {
        let Placement { last_return, .. } = self.target.placement(&self.target.read_route().await?)?;
        let own = last_return.filter(|last| last.party == self.party);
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
        let division = placement.and_then(|placement| placement.division);
        Ok(division.map(|division| self.target.topics_away(&division)).unwrap_or_default())
    }
}

/// Fails if a wave names or will read a topic that is not part of the migration. Its records or commits would stay behind.
fn check_selection(wish: &Wish<'_>, movement: &Movement, selected: &BTreeSet<String>) -> anyhow::Result<()> {
    // A return has yet to make its topics copies again when it is done.
    if movement.is_done != movement.is_return() {
        return Ok(());
    }
    let mut needed = movement.copies.clone();
    if let Some(Choice::Named { topics, .. }) = &wish.wave {
        needed.extend(topics - &movement.earlier_topics);
    }
    match listed(&needed - selected) {
        Some(topics) => bail!(
            "this wave needs {topics}, which --topics and --exclude leave out; select all topics of the migration for each wave"
        ),
        None => Ok(()),
    }
}

fn complete_key(era: u16) -> String {
    format!("{ERAS}{era}/complete")
}
