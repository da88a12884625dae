//! Finds the command that returns a failing application to the cluster that it has left. Makes no request.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use crate::cluster::link::ClusterLink;
use crate::command::movement::{Choice, Situation};
use crate::command::waves::Waves;
use crate::gateway::era::Era;
use crate::gateway::eras::Eras;
use crate::records::accesses::OTHERS;
use crate::records::failures::{INVOCATION, Invocation};
use crate::records::moving_set::Location;
use crate::records::usage::Resource;

/// The most topics and groups that a command names.
const NAMES_MAX: usize = 8;

/// What must leave a cluster, so that an application works again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Extent {
    Name(Resource, String),
    /// All that the application uses.
    Used,
    /// Between waves, each client needs both clusters.
    Everything,
}

#[derive(Debug, PartialEq, Eq)]
struct Way {
    is_back: bool,
    /// The values of `--wave`.
    wave: Vec<String>,
}

type Names = BTreeSet<(Resource, String)>;

impl Eras {
    /// Returns the arguments of `verbatim migrate` that move an application from the cluster of an era to the other one.
    pub fn way_back(
        &self,
        application: &str,
        extents: &[Extent],
        era: &Era,
        other: &ClusterLink,
    ) -> Vec<String> {
        let home = &self.rest.link;
        let placement = home.route().and_then(|route| home.placement(&route)).unwrap_or_default();
        let observation = home.observation();
        let accessed = observation.accesses.iter().filter(|one| one.is_of_topic());
        let existing = accessed.map(|one| one.name.clone()).collect();
        let mut situation = Situation { placement, observation, existing, used: BTreeSet::new() };
        situation.existing.extend(extents.iter().filter_map(|extent| match extent {
            Extent::Name(Resource::Topic, name) => Some(name.clone()),
            _ => None,
        }));
        let invocation = home.store.get::<Invocation>(INVOCATION);
        let is_at_old = invocation.as_ref().is_some_and(|last| era.link.id.get() == Some(&last.old_cluster));
        let way = situation.way_back(application, extents, self.location(era));
        let Way { is_back, wave } = way.unwrap_or(Way { is_back: !is_at_old, wave: Vec::new() });

        let mut arguments = Vec::from_iter(is_back.then(|| "--back".to_owned()));
        arguments.extend(wave.into_iter().flat_map(|value| ["--wave".to_owned(), value]));
        arguments.extend(match invocation {
            Some(last) => last.arguments,
            None if is_back => self.own_arguments(other, &era.link),
            None => self.own_arguments(&era.link, other),
        });
        arguments
    }

    /// Returns what a gateway knows of the options. A command of an earlier release has stored none.
    fn own_arguments(&self, old: &ClusterLink, new: &ClusterLink) -> Vec<String> {
        let mut options = vec![("source", old.address()), ("target", new.address())];
        options.extend(self.patterns().map(|(option, pattern)| (option, pattern.clone())));
        if self.patterns().next().is_none() {
            options.extend(["topics", "groups"].map(|option| (option, ".*".to_owned())));
        }
        options.into_iter().flat_map(|(option, value)| [format!("--{option}"), value]).collect()
    }
}

impl Situation {
    /// Chooses the smallest movement that a command accepts. Returns `None` if everything has moved at once.
    fn way_back(&self, application: &str, extents: &[Extent], location: Location) -> Option<Way> {
        let placement = &self.placement;
        let is_divided = placement.division.is_some();
        let is_complete = !is_divided && placement.last_return.is_none();
        if is_complete && placement.ahead.is_empty() {
            return None;
        }
        let mut names = self.needed(application, extents);
        names.retain(|(resource, name)| placement.owner(*resource, name).location() == location);
        let is_total = extents.contains(&Extent::Everything);
        let is_back = location == Location::Away || is_complete;
        // After the last wave, nothing returns by name.
        let named = (!is_complete && !is_total).then(|| self.by_name(application, &names, is_back));
        let wave = named.flatten().unwrap_or_else(|| match is_back {
            true if is_total => vec!["1".to_owned()],
            true => vec![self.first_wave(&names).to_string()],
            false => Vec::new(),
        });
        Some(Way { is_back, wave })
    }

    fn needed(&self, application: &str, extents: &[Extent]) -> Names {
        let mut names = Names::from_iter(extents.iter().filter_map(|extent| match extent {
            Extent::Name(resource, name) => Some((*resource, name.clone())),
            _ => None,
        }));
        if extents.contains(&Extent::Used) {
            let own = self.observation.accesses.iter().filter(|one| one.application == application);
            names.extend(own.map(|one| one.subject()).map(|(resource, name)| (resource, name.to_owned())));
        }
        names
    }

    /// Returns the number of the earliest wave that has moved any of these names.
    fn first_wave(&self, names: &Names) -> usize {
        let ahead = &self.placement.ahead;
        let numbers = names.iter().map(|(resource, name)| match self.placement.owner(*resource, name).era {
            // A name that is attached to the waves returns only with the first one.
            Some(era) => ahead.iter().position(|wave| wave.era == era).unwrap_or(0),
            None => ahead.len(),
        });
        numbers.min().unwrap_or(0) + 1
    }

    /// Returns the application, and the names that it does not take along, unless transactions tie them to others.
    fn by_name(&self, application: &str, names: &Names, is_back: bool) -> Option<Vec<String>> {
        let applications = BTreeSet::from_iter((application != OTHERS).then(|| application.to_owned()));
        let moving_set = |further: &Names| {
            let of = |kind| further.iter().filter(|one| one.0 == kind).map(|one| one.1.clone()).collect();
            let choice = Choice::Named {
                applications: applications.clone(),
                topics: of(Resource::Topic),
                groups: of(Resource::Group),
            };
            let movement = match is_back {
                true => self.retreat(Some(&choice), true),
                false => self.advance(Some(&choice), &Waves::default()),
            };
            movement.ok().flatten().filter(|one| !one.is_done).map(|one| one.moving_set)
        };
        let own = moving_set(&Names::new());
        let mut further = names.clone();
        further.retain(|(resource, name)| {
            *resource != Resource::TransactionalId
                && own.as_ref().is_none_or(|own| !self.takes(own, (*resource, name)))
        });
        let is_tied = self.broken_tie(&moving_set(&further)?).is_some();
        let members = applications.iter().map(|name| format!("application:{name}"));
        let others = further.iter().map(|(resource, name)| format!("{}:{name}", resource.word()));
        let values = Vec::from_iter(members.chain(others));
        let can_be_typed = further.len() <= NAMES_MAX && values.iter().all(|value| is_one_name(value));
        (!is_tied && can_be_typed).then_some(values)
    }
}

/// Returns true if `--wave` reads a value as one name, and if a page or a terminal shows it as it is.
fn is_one_name(value: &str) -> bool {
    let is_split = value.contains(',') && !value.contains('=');
    !is_split && value.trim() == value && !value.contains(|letter: char| letter == '`' || letter.is_control())
}
