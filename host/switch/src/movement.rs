//! Turns the operator's choice of a wave into the applications and topics that move. Makes no request.

mod demands;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use anyhow::{Context as _, bail, ensure};

pub(crate) use self::demands::{Demands, Situation};
use crate::accesses::OTHERS;
use crate::listed;
use crate::party::Party;
use crate::placement::{Cohort, Placement, Return, applications_of};
use crate::waves::Waves;

/// The wave that the operator names.
#[derive(Clone, Debug)]
pub enum Choice {
    Number(usize),
    Named { applications: BTreeSet<String>, topics: BTreeSet<String> },
}

/// The work of one command, unless it moves all applications at once.
#[derive(Clone, Debug, Default)]
pub struct Movement {
    pub(crate) party: Party,
    /// For a return, the number of waves that stay ahead.
    pub(crate) kept: Option<usize>,
    /// The number of the wave, or of the earliest one that returns.
    pub number: usize,
    /// True if an earlier command has switched it.
    pub is_done: bool,
    /// Its known applications, and those among them that no gateway has seen.
    pub applications: BTreeSet<String>,
    pub unseen: BTreeSet<String>,
    pub topics: BTreeSet<String>,
    /// The topics of the waves before it, and the selected ones without a known writer that it leaves behind.
    pub earlier_topics: BTreeSet<String>,
    pub unwritten: BTreeSet<String>,
    /// The topics whose copies it leaves with readers.
    pub copies: BTreeSet<String>,
    /// The groups of its applications, and those of all others.
    pub groups: BTreeSet<String>,
    pub other_groups: BTreeSet<String>,
}

impl Movement {
    pub const fn is_return(&self) -> bool {
        self.kept.is_some()
    }

    /// Returns true if the route and the rules change their cluster with it.
    pub const fn moves_route(&self) -> bool {
        self.party.moves_route()
    }

    /// Returns true if it is the last wave, and so takes all selected topics that have not moved.
    pub const fn is_last(&self) -> bool {
        self.party.moves_route() && !self.is_return()
    }

    /// Returns true if a placement at home shows the result of a movement that leaves the route there.
    pub(crate) fn is_in(&self, placement: &Placement) -> bool {
        let away = applications_of(placement.away());
        match (self.kept, &self.party) {
            (Some(kept), _) => placement.away().len() <= kept,
            (None, Party::Only(names)) if !names.is_empty() => names.is_subset(&away),
            (None, _) => {
                placement.division.is_some() && self.topics.iter().all(|one| placement.has_topic_away(one))
            }
        }
    }

    fn of_cohort(number: usize, cohort: &Cohort) -> Self {
        let (party, topics) = (Party::Only(cohort.applications.clone()), cohort.topics.clone());
        Self { party, number, is_done: true, topics, ..Self::default() }
    }

    fn of_return(placement: &Placement, Return { party, topics, .. }: &Return) -> Self {
        let (party, topics, kept) = (party.clone(), topics.clone(), placement.ahead.len());
        Self { party, kept: Some(kept), number: kept + 1, is_done: true, topics, ..Self::default() }
    }
}

impl Situation {
    /// Chooses what leaves the cluster with the route. Returns `None` if that is everything at once.
    pub(crate) fn advance(&self, choice: Option<&Choice>, order: &Waves) -> anyhow::Result<Option<Movement>> {
        let (away, last) = (self.placement.away(), order.waves.len().max(1));
        let (moved, number) = (applications_of(away), away.len() + 1);
        let (names, topics) = match choice {
            Some(&Choice::Number(number)) if (1..=away.len()).contains(&number) => {
                return Ok(away.get(number - 1).map(|cohort| Movement::of_cohort(number, cohort)));
            }
            Some(&Choice::Number(number)) if number != last => {
                let wave = order.waves.get(number.wrapping_sub(1));
                let wave =
                    wave.with_context(|| format!("the plan has no wave {number}; the last one is {last}"))?;
                (BTreeSet::from_iter(wave.applications.iter().map(|one| one.name.clone())), BTreeSet::new())
            }
            Some(Choice::Number(_)) if last > number => {
                let earlier = order.waves.iter().take(last - 1).flat_map(|wave| &wave.applications);
                let earlier = Vec::from_iter(
                    earlier.map(|one| one.name.as_str()).filter(|name| !moved.contains(*name)),
                );
                bail!(
                    "these applications must move before wave {last}: {}; move the earlier waves of the plan, or omit --wave to move all of them at once",
                    earlier.join(", ")
                )
            }
            Some(Choice::Named { applications, topics }) => {
                let unknown = listed(topics - &(&self.existing | &self.division.away));
                ensure!(
                    unknown.is_none(),
                    "--wave names the topic {}, which does not exist",
                    unknown.unwrap_or_default()
                );
                let rest = (applications - &moved, topics - &self.division.away);
                if rest.0.is_empty() && rest.1.is_empty() {
                    let is_meant = |one: &Cohort| {
                        !one.applications.is_disjoint(applications) || !one.topics.is_disjoint(topics)
                    };
                    let (number, cohort) = (1..)
                        .zip(away)
                        .find(|(_, one)| is_meant(one))
                        .context("--wave names nothing that has yet to move")?;
                    return Ok(Some(Movement::of_cohort(number, cohort)));
                }
                rest
            }
            _ if away.is_empty() => return Ok(None),
            _ => {
                let topics = &self.existing - &self.division.away;
                return Ok(Some(Movement {
                    party: Party::AllBut(moved),
                    number,
                    topics,
                    ..Movement::default()
                }));
            }
        };
        ensure!(
            !names.contains(OTHERS),
            "{OTHERS} stands for many applications, which can only move with the last wave; omit --wave"
        );
        let mut movement = Movement { party: Party::Only(names), number, topics, ..Movement::default() };
        movement.topics = self.demands(&movement).topics;
        Ok(Some(movement))
    }

    /// Chooses the waves that return. `is_complete` is false if a command has left the last return unfinished.
    pub(crate) fn retreat(
        &self,
        choice: Option<&Choice>,
        is_complete: bool,
    ) -> anyhow::Result<Option<Movement>> {
        let Placement { ahead, division, last_return, .. } = &self.placement;
        let has_rest = division.is_none() && last_return.is_none();
        let latest = ahead.len() + usize::from(has_rest);
        let number = match choice {
            None if last_return.is_some() && (!is_complete || latest == 0) => latest + 1,
            None => latest,
            Some(Choice::Number(number)) => *number,
            Some(Choice::Named { applications, topics }) => {
                let is_named =
                    |one: &Cohort| one.applications == *applications && topics.is_subset(&one.topics);
                let has_returned = |last: &Return| {
                    applications.iter().all(|name| last.party.has(name)) && topics.is_subset(&last.topics)
                };
                match ahead.last() {
                    Some(last) if !has_rest && is_named(last) => latest,
                    _ if last_return.as_ref().is_some_and(has_returned) => latest + 1,
                    _ => bail!(
                        "waves return whole and in reverse order, and wave {latest} is next; omit --wave, or give it the number of the earliest wave that is to return"
                    ),
                }
            }
        };
        let (kept, (staying, leaving)) = match (number.checked_sub(1), last_return) {
            (Some(kept), _) if number <= latest => (kept, ahead.split_at(kept)),
            (Some(kept), Some(last)) if kept == latest => {
                return Ok(Some(Movement::of_return(&self.placement, last)));
            }
            _ => bail!("wave {number} has not moved; the latest one that has is {latest}"),
        };
        let party = match has_rest {
            true if kept == 0 => return Ok(None),
            true => Party::AllBut(applications_of(staying)),
            false => Party::Only(applications_of(leaving)),
        };
        let mut movement = Movement { party, kept: Some(kept), number, ..Movement::default() };
        movement.topics = if has_rest {
            &self.existing - &self.staying_topics(kept)
        } else {
            self.demands(&movement).topics
        };
        Ok(Some(movement))
    }
}
