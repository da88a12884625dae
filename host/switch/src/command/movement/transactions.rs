//! Keeps a wave from separating a transactional id from the topics and groups of its transactions. Makes no request.

use std::collections::{BTreeMap, BTreeSet};

use super::Situation;
use crate::applications::streams_group;
use crate::command::remedy::{Remediable, Remedy};
use crate::listed;
use crate::records::accesses::{Access, Operation};
use crate::records::moving_set::{MovingSet, Share};
use crate::records::usage::Resource;

type Names<'a> = BTreeSet<(Resource, &'a str)>;

impl Situation {
    /// Names all that transactions tie to a moving set, and that it would leave behind.
    pub(crate) fn broken_tie(&self, moving_set: &MovingSet) -> Option<Remediable> {
        let mut open = self.ties(moving_set);
        let mut lacking = BTreeSet::new();
        let taken =
            Names::from_iter(open.values().flatten().copied().filter(|name| self.takes(moving_set, *name)));
        let mut tied = taken.clone();
        let mut causes = BTreeSet::new();
        while let Some((application, names)) =
            { open.extract_if(.., |_, names| !names.is_disjoint(&tied)).next() }
        {
            for (resource, name) in names.difference(&taken) {
                causes.insert(application);
                lacking.insert(match resource {
                    Resource::TransactionalId => format!("application:{application}"),
                    _ => format!("{}:{name}", resource.word()),
                });
            }
            tied.extend(names);
        }
        let remedy = match moving_set.is_return() {
            true => "return it too, by names or by the number of an earlier wave",
            false => "name it in --wave too",
        };
        let lacking = Vec::from_iter(lacking);
        let text = format!(
            "the transactions of {} tie this wave to {}; {remedy}",
            listed(causes)?,
            lacking.join(",")
        );
        Some(Remedy::Add("wave", lacking).with_text(text))
    }

    /// Adds what the transactions of waves that stay have begun to use since the last wave.
    pub(super) fn with_tied(&self, mut staying: Share) -> Share {
        let mut ties = self.ties(&MovingSet::Rest(staying.clone()));
        ties.retain(|application, _| staying.applications.contains(*application));
        for (resource, name) in ties.into_values().flatten() {
            match resource {
                _ if self.placement.owner(resource, name).era.is_some() => {}
                Resource::Topic => _ = staying.topics.insert(name.to_owned()),
                Resource::Group => _ = staying.groups.insert(name.to_owned()),
                _ => {}
            }
        }
        staying
    }

    /// Returns what the transactions of each application use at the source of a moving set.
    fn ties(&self, moving_set: &MovingSet) -> BTreeMap<&str, Names<'_>> {
        let is_from_away = moving_set.is_return() && !moving_set.moves_route();
        let mut all = BTreeMap::<_, Vec<_>>::new();
        let accesses = self.observation.accesses.iter();
        for access in accesses.filter(|one| one.operation != Operation::Read) {
            all.entry(access.application.as_str()).or_default().push(access);
        }
        let is_local = |(resource, name): &(Resource, &str)| {
            self.placement.owner(*resource, name).is_away == is_from_away
                && (*resource != Resource::Topic || self.existing.contains(*name))
        };
        let each = all.into_iter().map(|(application, accesses)| {
            // Earlier releases have not noted which writes were transactional.
            let is_detailed = accesses
                .iter()
                .any(|one| matches!(one.operation, Operation::TransactedWrite | Operation::TransactedCommit));
            let is_internal =
                |one: &Access| one.is_of_topic() && streams_group(&one.name, |_| true).is_some();
            let is_tied = |one: &&Access| {
                !is_detailed
                    || is_internal(one)
                    || !matches!(one.operation, Operation::Write | Operation::Group)
            };
            (
                application,
                Names::from_iter(accesses.into_iter().filter(is_tied).map(Access::subject).filter(is_local)),
            )
        });
        each.filter(|(_, names)| names.iter().any(|(resource, _)| *resource == Resource::TransactionalId))
            .collect()
    }
}
