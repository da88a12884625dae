//! Turns the operator's choice of a wave into the applications, topics and groups that move. Makes no request.

#[cfg(test)]
mod tests;
mod transactions;

use std::collections::BTreeSet;

use anyhow::{Context, bail, ensure};

use crate::command::waves::Waves;
use crate::listed;
use crate::records::accesses::{Access, OTHERS, Observation, Operation};
use crate::records::moving_set::{MovingSet, Owner, Share};
use crate::records::placement::{MovedSet, Placement, Return, applications_of};
use crate::records::usage::Resource;

/// The wave that the operator names.
#[derive(Clone, Debug)]
pub enum Choice {
    Number(usize),
    Named { applications: BTreeSet<String>, topics: BTreeSet<String>, groups: BTreeSet<String> },
}

/// The work of one command, unless it moves everything at once.
#[derive(Clone, Debug, Default)]
pub struct Movement {
    pub(crate) moving_set: MovingSet,
    /// The number of the wave, or of the earliest one that returns.
    pub number: usize,
    /// True if an earlier command has switched it.
    pub is_done: bool,
    /// Its known applications, and those among them that no gateway has seen.
    pub applications: BTreeSet<String>,
    pub unseen: BTreeSet<String>,
    pub topics: BTreeSet<String>,
    /// What the target owns already, and the selected topics that stay at the source.
    pub target_topics: BTreeSet<String>,
    pub target_groups: BTreeSet<String>,
    pub staying_topics: BTreeSet<String>,
    pub groups: BTreeSet<String>,
    pub other_groups: BTreeSet<String>,
}

/// The facts on which a movement depends.
#[derive(Debug, Default)]
pub(crate) struct Situation {
    pub(crate) placement: Placement,
    pub(crate) observation: Observation,
    /// The topics of the source with its placeholders, and those that any client has used.
    pub(crate) existing: BTreeSet<String>,
    pub(crate) used: BTreeSet<String>,
}

impl Movement {
    pub const fn is_return(&self) -> bool {
        self.moving_set.is_return()
    }

    /// Returns true if the route and the rules change their cluster with it.
    pub const fn moves_route(&self) -> bool {
        self.moving_set.moves_route()
    }

    /// Returns true if it is the last wave, and so takes all selected topics that have not moved.
    pub const fn is_last(&self) -> bool {
        self.moving_set.moves_route() && !self.is_return()
    }

    fn new(moving_set: MovingSet, number: usize) -> Self {
        Self { moving_set, number, ..Self::default() }
    }

    fn of_moved_set(number: usize, moved_set: &MovedSet) -> Self {
        let MovedSet { applications, topics, groups, .. } = moved_set.clone();
        let moving_set = MovingSet::Wave(Share {
            applications,
            topics: topics.clone(),
            groups: groups.clone(),
            ..Share::default()
        });
        Self { is_done: true, topics, groups, ..Self::new(moving_set, number) }
    }

    fn of_return(Return { moving_set, topics, number, .. }: &Return) -> Self {
        Self { is_done: true, topics: topics.clone(), ..Self::new(moving_set.clone(), *number) }
    }
}

impl Share {
    /// Returns what has yet to move.
    pub(crate) fn pending(&self, placement: &Placement) -> Self {
        let mut rest = self.clone();
        let away = applications_of(placement.away());
        rest.eras.retain(|era| placement.owner_in(*era).is_away);
        rest.applications.retain(|name| away.contains(name) == self.is_return);
        rest.topics.retain(|name| placement.owner(Resource::Topic, name).is_away == self.is_return);
        rest.groups.retain(|name| placement.owner(Resource::Group, name).is_away == self.is_return);
        rest
    }

    pub(crate) fn meets(&self, moved_set: &MovedSet) -> bool {
        !self.applications.is_disjoint(&moved_set.applications)
            || self.names().any(|(resource, name)| moved_set.names(resource).contains(name))
    }
}

impl Situation {
    /// Chooses what leaves the cluster with the route. Returns `None` if that is everything at once.
    pub(crate) fn advance(&self, choice: Option<&Choice>, order: &Waves) -> anyhow::Result<Option<Movement>> {
        let away = self.placement.away();
        let last = order.waves.len().max(1);
        let next = away.len() + 1;
        let named = match choice.cloned() {
            Some(Choice::Number(number)) if (1..next).contains(&number) => {
                return Ok(away.get(number - 1).map(|moved_set| Movement::of_moved_set(number, moved_set)));
            }
            Some(Choice::Number(number)) if number != last || last > next => {
                let wave = order.waves.get(number.wrapping_sub(1));
                let wave =
                    wave.with_context(|| format!("the plan has no wave {number}; the last one is {last}"))?;
                Share {
                    applications: wave.applications.iter().map(|one| one.name.clone()).collect(),
                    topics: wave.topics.clone(),
                    ..Share::default()
                }
            }
            Some(Choice::Named { applications, topics, groups }) => {
                Share { applications, topics, groups, ..Share::default() }
            }
            _ if away.is_empty() => return Ok(None),
            _ => {
                let eras = self.placement.all_away().map(|moved_set| moved_set.era).collect();
                let staying = Share { eras, applications: applications_of(away), ..Share::default() };
                return Ok(Some(Movement::new(MovingSet::Rest(staying), next)));
            }
        };
        let share = named.pending(&self.placement);
        if let Some(unknown) = listed(&share.topics - &self.existing) {
            bail!("--wave names the topic {unknown}, which does not exist");
        } else if share.is_empty() {
            let (number, moved_set) = (1..)
                .zip(away)
                .find(|(_, one)| named.meets(one))
                .context("--wave names nothing that has yet to move")?;
            return Ok(Some(Movement::of_moved_set(number, moved_set)));
        }
        ensure!(
            !share.applications.contains(OTHERS),
            "{OTHERS} stands for many applications, which can only move with the last wave; omit --wave"
        );
        Ok(Some(Movement::new(
            MovingSet::Wave(self.with_own(self.with_producers(share, &named), |owner| !owner.is_away)),
            next,
        )))
    }

    /// Chooses what returns. `is_complete` is false if a command has left the last return unfinished.
    pub(crate) fn retreat(
        &self,
        choice: Option<&Choice>,
        is_complete: bool,
    ) -> anyhow::Result<Option<Movement>> {
        let Placement { ahead, attached, division, last_return, .. } = &self.placement;
        let has_rest = division.is_none() && last_return.is_none();
        let latest = ahead.len() + usize::from(has_rest);
        let number = match choice.cloned() {
            None if last_return.is_some() && (!is_complete || latest == 0) => latest + 1,
            None => latest,
            Some(Choice::Number(number)) => number,
            Some(Choice::Named { applications, topics, groups }) => {
                ensure!(
                    !has_rest,
                    "the last wave has moved the gateways' own state, and returns first; omit --wave, or give it the number of the earliest wave that is to return"
                );
                return self
                    .retreat_by_name(&Share {
                        is_return: true,
                        eras: BTreeSet::new(),
                        applications,
                        topics,
                        groups,
                    })
                    .map(Some);
            }
        };
        let (staying, leaving) = match (number.checked_sub(1), last_return) {
            (Some(kept), _) if number <= latest => ahead.split_at(kept),
            (Some(kept), Some(last)) if kept == latest => return Ok(Some(Movement::of_return(last))),
            _ => bail!("wave {number} has not moved; the latest one that has is {latest}"),
        };
        let moving_set = match (has_rest, staying.is_empty()) {
            (true, true) => return Ok(None),
            (true, false) => MovingSet::Rest(self.with_tied(whole(&[staying, attached].concat()))),
            (false, true) => MovingSet::Wave(whole(&[leaving, attached].concat())),
            (false, false) => MovingSet::Wave(
                self.with_own(whole(leaving), |owner| attached.iter().any(|one| Some(one.era) == owner.era)),
            ),
        };
        Ok(Some(Movement::new(moving_set, number)))
    }

    fn retreat_by_name(&self, named: &Share) -> anyhow::Result<Movement> {
        let mut share = named.pending(&self.placement);
        let away = self.placement.away();
        if share.is_empty() {
            let is_meant = |last: &&Return| {
                let has_groups = matches!(&last.moving_set, MovingSet::Wave(own) if !own.groups.is_disjoint(&named.groups));
                has_groups
                    || named.applications.iter().any(|name| last.moving_set.has(name))
                    || !named.topics.is_disjoint(&last.topics)
            };
            let last = self.placement.last_return.as_ref().filter(is_meant);
            return last
                .map(Movement::of_return)
                .context("--wave names nothing that has moved; --dry-run without --back lists the waves");
        }
        // A wave whose applications all return leaves nothing behind.
        let is_emptied =
            |one: &&MovedSet| !one.applications.is_empty() && one.applications.is_subset(&share.applications);
        share.eras = away.iter().filter(is_emptied).map(|one| one.era).collect();
        let number = away.iter().position(|one| share.meets(one)).unwrap_or(0) + 1;
        Ok(Movement::new(
            MovingSet::Wave(self.with_own(self.with_producers(share, named), |owner| owner.is_away)),
            number,
        ))
    }

    /// Adds the named applications that have transactional ids at the source, although they count as being at the target.
    fn with_producers(&self, mut share: Share, named: &Share) -> Share {
        let ids = self.observation.accesses.iter().filter(|one| {
            one.operation == Operation::Transaction && named.applications.contains(&one.application)
        });
        let left = ids.filter(|one| {
            self.placement.owner(Resource::TransactionalId, &one.name).is_away == named.is_return
        });
        share.applications.extend(left.map(|one| one.application.clone()));
        share
    }

    /// Adds the topics that the share's applications write and the groups that they use, if `is_meant` accepts the
    /// owner.
    fn with_own(&self, mut share: Share, is_meant: impl Fn(Owner) -> bool) -> Share {
        for access in
            self.observation.accesses.iter().filter(|one| share.applications.contains(&one.application))
        {
            let (resource, name) = access.subject();
            match access.operation {
                _ if !is_meant(self.placement.owner(resource, name)) => {}
                Operation::Write if self.existing.contains(name) => _ = share.topics.insert(name.to_owned()),
                Operation::Group => _ = share.groups.insert(name.to_owned()),
                _ => {}
            }
        }
        share
    }

    /// Returns those of these names that a moving set takes.
    pub(crate) fn taken(
        &self,
        moving_set: &MovingSet,
        resource: Resource,
        names: &BTreeSet<String>,
    ) -> BTreeSet<String> {
        names.iter().filter(|name| self.takes(moving_set, (resource, name))).cloned().collect()
    }

    pub(crate) fn takes(&self, moving_set: &MovingSet, (resource, name): (Resource, &str)) -> bool {
        moving_set.takes((resource, name), self.placement.owner(resource, name), |application| {
            let access = Access {
                application: application.to_owned(),
                operation: Operation::Transaction,
                name: name.to_owned(),
            };
            self.observation.accesses.contains(&access)
        })
    }
}

fn whole(moved_sets: &[MovedSet]) -> Share {
    Share {
        is_return: true,
        eras: moved_sets.iter().map(|one| one.era).collect(),
        applications: applications_of(moved_sets),
        ..Share::default()
    }
}
