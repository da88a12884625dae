//! Decides what a movement needs, and whether its order is safe. Makes no request.
//!
//! Afterwards, each topic must be in the cluster of its writers, and each group and transactional id must have its users in one cluster.
//! An application at home must read no topic that is away, because copies flow only from home.

use std::collections::BTreeSet;

use super::Movement;
use crate::accesses::{Access, Operation};
use crate::placement::{Cohort, Division, Placement, applications_of, topics_of};
use crate::waves;

/// The facts on which a movement depends.
#[derive(Debug, Default)]
pub(crate) struct Situation {
    pub(crate) placement: Placement,
    /// Where the topics belong now, also those that were created since the last wave. Without waves, none is away.
    pub(crate) division: Division,
    pub(crate) accesses: BTreeSet<Access>,
    /// The topics of the source, and those that any client has used.
    pub(crate) existing: BTreeSet<String>,
    pub(crate) used: BTreeSet<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Demands {
    /// The topics that must move, and the further ones that the moving applications read.
    pub(crate) topics: BTreeSet<String>,
    pub(crate) read: BTreeSet<String>,
    /// The topics that applications will read through a mirror.
    pub(crate) copies: BTreeSet<String>,
    /// The topics that would be missing at the target although all applications have moved.
    pub(crate) left_behind: BTreeSet<String>,
    pub(crate) problem: Option<String>,
}

impl Situation {
    pub(crate) fn demands(&self, movement: &Movement) -> Demands {
        let (party, local) = (&movement.party, self.at_source(movement));
        let names = |is_meant: &dyn Fn(&Access) -> bool| {
            BTreeSet::from_iter(
                local.iter().filter(|one| one.is_of_topic() && is_meant(one)).map(|one| one.name.clone()),
            )
        };
        let (own, others) =
            (names(&|one| party.has(&one.application)), names(&|one| !party.has(&one.application)));
        let mut topics = match movement.kept {
            None if !party.moves_route() => {
                &names(&|one| party.has(&one.application) && one.operation == Operation::Write)
                    | &movement.topics
            }
            _ if party.moves_route() => &own | &(&self.used - &others),
            // This includes the topics that were created there, and that no client has used for a week.
            None | Some(0) => &own | &self.division.away,
            Some(kept) => &own | &topics_of(self.placement.ahead.get(kept..).unwrap_or_default()),
        };
        let staying =
            movement.kept.map_or_else(|| self.division.away.clone(), |kept| self.staying_topics(kept));
        topics.retain(|topic| self.has_topic_at_source(movement, topic) && !staying.contains(topic));
        let reads = self
            .accesses
            .iter()
            .filter(|one| one.operation == Operation::Read && party.has(&one.application));
        let read = &(&reads.map(|one| one.name.clone()).collect::<BTreeSet<_>>() & &self.existing) - &topics;
        let (copies, problem) = match movement.kept {
            None => (&read - &staying, self.early(movement, &local, &topics)),
            Some(kept) => (
                // After the return, its topics are no longer at the source.
                if movement.is_done { self.used_away(&movement.topics) } else { &others & &topics },
                self.tied(movement, kept, &local, [&topics, &staying]),
            ),
        };
        let left_behind = if party.moves_route() { &self.existing - &staying } else { BTreeSet::new() };
        Demands { topics, read, copies, left_behind, problem }
    }

    /// Returns the topics of the last return that must be copies again before another movement replaces its record.
    pub(crate) fn needed_from_last_return(&self, next: &Movement) -> BTreeSet<String> {
        // No wave reads copies once all applications use one cluster.
        let ends_waves = next.kept == Some(0) || next.moves_route();
        let last = self.placement.last_return.as_ref().filter(|_| !next.is_done && !ends_waves);
        last.map(|last| &self.used_away(&last.topics) - &next.topics).unwrap_or_default()
    }

    /// Returns those of these topics that the moved waves use.
    fn used_away(&self, topics: &BTreeSet<String>) -> BTreeSet<String> {
        let away = applications_of(self.placement.away());
        let used = self.accesses.iter().filter(|one| one.is_of_topic() && away.contains(&one.application));
        used.map(|one| one.name.clone())
            .filter(|name| topics.contains(name) && self.existing.contains(name))
            .collect()
    }

    /// Returns the topics of the waves that do not return.
    pub(crate) fn staying_topics(&self, kept: usize) -> BTreeSet<String> {
        let (staying, leaving) = self.placement.ahead.split_at(kept.min(self.placement.ahead.len()));
        let writers = applications_of(staying);
        let written = self
            .accesses
            .iter()
            .filter(|one| one.operation == Operation::Write && writers.contains(&one.application));
        // A topic that has followed its writer in a later wave stays with it, unless nothing else would return.
        let taken = if applications_of(leaving).is_empty() { topics_of(leaving) } else { BTreeSet::new() };
        &(&written.map(|one| one.name.clone()).collect::<BTreeSet<_>>() - &taken) | &topics_of(staying)
    }

    /// Returns the accesses of the source's applications to its own topics, groups and transactional ids.
    fn at_source(&self, movement: &Movement) -> Vec<&Access> {
        let (away, is_from_away) = (applications_of(self.placement.away()), self.is_from_away(movement));
        let local = self.accesses.iter().filter(|one| {
            away.contains(&one.application) == is_from_away
                && (!one.is_of_topic() || self.has_topic_at_source(movement, &one.name))
        });
        local.collect()
    }

    const fn is_from_away(&self, movement: &Movement) -> bool {
        movement.is_return() && self.placement.division.is_some()
    }

    fn has_topic_at_source(&self, movement: &Movement, topic: &str) -> bool {
        let elsewhere = if self.is_from_away(movement) { &self.division.home } else { &self.division.away };
        self.existing.contains(topic) && !elsewhere.contains(topic)
    }

    /// Names the applications that must not stay behind.
    fn early(&self, movement: &Movement, local: &[&Access], topics: &BTreeSet<String>) -> Option<String> {
        let party = &movement.party;
        let first = Vec::from_iter(
            waves::not_after(local, party, topics).into_iter().filter(|name| !party.has(name)),
        );
        let cause = conflict(local, movement, |one| topics.contains(&one.name))?;
        Some(format!(
            "these applications must move first, or in the same wave: {}; {}; move the earlier waves of the plan, or add them to --wave",
            first.join(", "),
            describe(cause)
        ))
    }

    /// Describes what ties the returning waves to an earlier one.
    fn tied(
        &self,
        movement: &Movement,
        kept: usize,
        local: &[&Access],
        [topics, staying]: [&BTreeSet<String>; 2],
    ) -> Option<String> {
        let needs = |one: &&&Access| {
            movement.party.has(&one.application) && one.is_of_topic() && staying.contains(&one.name)
        };
        let writes = |one: &Access| one.operation == Operation::Write && topics.contains(&one.name);
        let cause = local.iter().find(needs).copied().or_else(|| conflict(local, movement, writes))?;
        let is_concerned = |cohort: &Cohort| {
            let has_user = |one: &&Access| {
                one.name == cause.name
                    && one.operation != Operation::Read
                    && cohort.applications.contains(&one.application)
            };
            cohort.topics.contains(&cause.name) || local.iter().any(has_user)
        };
        let earlier = self.placement.ahead.iter().take(kept).position(is_concerned).unwrap_or(0) + 1;
        Some(format!(
            "wave {} cannot return without wave {earlier}, because {}; to return all waves from that one on, pass --wave {earlier}",
            movement.number,
            describe(cause)
        ))
    }
}

/// Returns the access of a staying application to a group or transactional id that moves, or to a topic that `is_taken`.
fn conflict<'a>(
    local: &[&'a Access],
    movement: &Movement,
    is_taken: impl Fn(&Access) -> bool,
) -> Option<&'a Access> {
    let (moving, staying): (Vec<&Access>, Vec<&Access>) =
        local.iter().partition(|one| movement.party.has(&one.application));
    let shared = BTreeSet::from_iter(moving.iter().map(|one| (one.operation, &one.name)));
    let is_conflict = |one: &&Access| match one.is_of_topic() {
        true => is_taken(one),
        false => shared.contains(&(one.operation, &one.name)),
    };
    staying.into_iter().find(is_conflict)
}

fn describe(Access { application, operation, name }: &Access) -> String {
    match operation {
        Operation::Read => format!("{application} reads the topic {name}"),
        Operation::Write => format!("{application} writes to the topic {name}"),
        Operation::Group => format!("{application} uses the group {name}"),
        Operation::Transaction => format!("{application} uses the transactional id {name}"),
    }
}
