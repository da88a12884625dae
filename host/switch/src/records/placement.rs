//! Which cluster owns each topic, group and transactional id during a migration in waves. Makes no request.
//!
//! The cluster with the route is *home*, and the other one is *away*. All that is in no moved set is the *rest*: it belongs to home,
//! in the era of the route. The rest moves last, and takes the route along.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;
use verbatim_client::table::Entry;

use super::encoding::pieces;
use crate::records::handover::ERAS;
use crate::records::moving_set::{MovingSet, Owner};
use crate::records::route::{Arrival, Placed, Route};
use crate::records::usage::Resource;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Placement {
    /// The waves that have moved before the rest, in their order. They are away until the rest has followed.
    pub(crate) ahead: Vec<MovedSet>,
    /// The names that those waves' applications first used after the rest had followed. They stay with the waves, but
    /// have no wave number.
    #[serde(default)]
    pub(crate) attached: Vec<MovedSet>,
    /// The waves that have returned, or that belong to an earlier migration.
    pub(crate) others: Vec<MovedSet>,
    /// It exists while waves are away.
    pub(crate) division: Option<Division>,
    /// It exists if the last switch was a return.
    pub(crate) last_return: Option<Return>,
    /// The lowest era whose leader epochs clients get.
    #[serde(default)]
    pub(crate) epoch_floor: u16,
}

/// The names that have switched together. They keep their era, because clients know its ids and epochs. No name is in
/// two moved sets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MovedSet {
    pub(crate) era: u16,
    pub(crate) arrival: Arrival,
    /// A new name joins this moved set if one of these applications is the first to use it.
    pub(crate) applications: BTreeSet<String>,
    pub(crate) topics: BTreeSet<String>,
    pub(crate) groups: BTreeSet<String>,
    #[serde(default)]
    pub(crate) transactional_ids: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Division {
    /// The id of the cluster that is away.
    pub(crate) cluster: String,
    /// The topics of that cluster in a placement of release 0.5.0.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) away: BTreeSet<String>,
    /// The topics that existed at home at the last switch. They need no claim.
    pub(crate) home: BTreeSet<String>,
    #[serde(default)]
    pub(crate) template: Template,
}

/// The operator's options for the copies, with which gateways create the placeholders of new topics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Template {
    pub(crate) topics: Vec<String>,
    pub(crate) exclude: Vec<String>,
    pub(crate) groups: Vec<String>,
    pub(crate) configs: BTreeMap<String, String>,
    pub(crate) replication_factor: Option<i16>,
}

/// What a repeated command needs to complete a return.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Return {
    pub(crate) era: u16,
    /// The id of the cluster that was left.
    pub(crate) from: String,
    #[serde(rename = "party")]
    pub(crate) moving_set: MovingSet,
    pub(crate) topics: BTreeSet<String>,
    /// The number that the wave had.
    #[serde(default)]
    pub(crate) number: usize,
}

impl MovedSet {
    pub(crate) const fn new(era: u16, arrival: Arrival) -> Self {
        Self {
            era,
            arrival,
            applications: BTreeSet::new(),
            topics: BTreeSet::new(),
            groups: BTreeSet::new(),
            transactional_ids: BTreeSet::new(),
        }
    }

    pub(crate) const fn names(&self, resource: Resource) -> &BTreeSet<String> {
        match resource {
            Resource::Topic => &self.topics,
            Resource::Group => &self.groups,
            _ => &self.transactional_ids,
        }
    }

    pub(crate) const fn names_mut(&mut self, resource: Resource) -> &mut BTreeSet<String> {
        match resource {
            Resource::Topic => &mut self.topics,
            Resource::Group => &mut self.groups,
            _ => &mut self.transactional_ids,
        }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.applications.extend(other.applications.iter().cloned());
        for resource in Resource::OWNED {
            self.names_mut(resource).extend(other.names(resource).iter().cloned());
        }
    }

    pub(crate) fn remove(&mut self, other: &Self) {
        self.applications.retain(|name| !other.applications.contains(name));
        for resource in Resource::OWNED {
            self.names_mut(resource).retain(|name| !other.names(resource).contains(name));
        }
    }

    fn is_empty(&self) -> bool {
        self.applications.is_empty() && Resource::OWNED.into_iter().all(|one| self.names(one).is_empty())
    }
}

impl Placement {
    pub(crate) fn moved_sets(&self) -> impl Iterator<Item = &MovedSet> {
        self.ahead.iter().chain(&self.attached).chain(&self.others)
    }

    pub(crate) fn moved_sets_mut(&mut self) -> impl Iterator<Item = &mut MovedSet> {
        self.ahead.iter_mut().chain(&mut self.attached).chain(&mut self.others)
    }

    /// Returns the arrival of the last switch. That of a wave is not in the route.
    pub(crate) fn last_arrival<'a>(&'a self, route: &'a Route) -> Option<&'a Arrival> {
        let latest = self.moved_sets().find(|moved_set| moved_set.era == route.latest_era());
        latest.map(|moved_set| &moved_set.arrival).or(route.arrival.as_ref())
    }

    pub(crate) fn moved_set_of(&self, application: &str) -> Option<&MovedSet> {
        self.moved_sets().find(|moved_set| moved_set.applications.contains(application))
    }

    /// Returns the waves that use the other cluster.
    pub(crate) fn away(&self) -> &[MovedSet] {
        if self.division.is_some() { &self.ahead } else { &[] }
    }

    pub(crate) fn all_away(&self) -> impl Iterator<Item = &MovedSet> {
        self.ahead.iter().chain(&self.attached).filter(|_| self.division.is_some())
    }

    pub(crate) fn names_away(&self, resource: Resource) -> BTreeSet<String> {
        self.all_away().flat_map(|moved_set| moved_set.names(resource).iter().cloned()).collect()
    }

    pub(crate) fn owner(&self, resource: Resource, name: &str) -> Owner {
        let moved_set = self.moved_sets().find(|moved_set| moved_set.names(resource).contains(name));
        moved_set.map(|moved_set| self.owner_in(moved_set.era)).unwrap_or_default()
    }

    pub(crate) fn owner_in(&self, era: u16) -> Owner {
        Owner {
            era: self.moved_sets().map(|moved_set| moved_set.era).find(|its| *its == era),
            is_away: self.all_away().any(|moved_set| moved_set.era == era),
        }
    }

    /// Adds a name to the moved set of an era, unless any has it.
    pub(crate) fn list(&mut self, era: u16, resource: Resource, name: &str) {
        if self.owner(resource, name).era.is_none()
            && let Some(moved_set) = self.moved_sets_mut().find(|one| one.era == era)
        {
            moved_set.names_mut(resource).insert(name.to_owned());
        }
    }

    /// Returns the placement after a moved set has left the cluster with the route.
    pub(crate) fn with_wave(&self, moved_set: MovedSet, division: Division) -> Self {
        let mut next = self.without(&moved_set);
        if self.division.is_none() {
            next.others.extend(next.ahead.drain(..).chain(next.attached.drain(..)));
        }
        next.ahead.push(moved_set);
        Self { division: Some(division), ..next }
    }

    /// Returns the placement after a moved set has returned to the cluster with the route.
    pub(crate) fn with_return(&self, moved_set: MovedSet) -> Self {
        let mut next = self.without(&moved_set);
        if next.ahead.is_empty() {
            next.ahead.append(&mut next.attached);
        }
        next.others.push(moved_set);
        Self { division: next.division.filter(|_| !next.ahead.is_empty()), ..next }
    }

    /// Returns the placement after the route has moved to the other cluster, with everything except the `staying` eras.
    pub(crate) fn with_rest(&self, staying: &BTreeSet<u16>, attached: Option<MovedSet>) -> Self {
        let kept =
            |all: &[MovedSet]| Vec::from_iter(all.iter().filter(|one| staying.contains(&one.era)).cloned());
        let attached =
            kept(&self.attached).into_iter().chain(attached.filter(|one| !one.is_empty())).collect();
        Self { ahead: kept(&self.ahead), attached, epoch_floor: self.epoch_floor, ..Self::default() }
    }

    fn without(&self, moved: &MovedSet) -> Self {
        let mut next = Self { last_return: None, ..self.clone() };
        next.moved_sets_mut().for_each(|moved_set| moved_set.remove(moved));
        for all in [&mut next.ahead, &mut next.attached, &mut next.others] {
            all.retain(|moved_set| !moved_set.is_empty());
        }
        next
    }
}

pub(crate) fn applications_of(moved_sets: &[MovedSet]) -> BTreeSet<String> {
    moved_sets.iter().flat_map(|moved_set| moved_set.applications.iter().cloned()).collect()
}

pub(crate) fn topics_of(moved_sets: &[MovedSet]) -> BTreeSet<String> {
    moved_sets.iter().flat_map(|moved_set| moved_set.topics.iter().cloned()).collect()
}

impl Placed {
    /// Returns a new reference to a placement, and the records with it.
    pub(crate) fn new(era: u16, placement: &Placement) -> anyhow::Result<(Self, Vec<Entry>)> {
        let key = format!("{ERAS}{era}/placement/{}/", Uuid::new_v4().simple());
        let records = pieces(&key, placement)?;
        Ok((Self { era, key, is_by_owner: true }, records))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arrival(is_forced: bool) -> Arrival {
        Arrival { source: "old".to_owned(), addresses: BTreeSet::new(), handover: String::new(), is_forced }
    }

    #[test]
    fn the_last_switch_is_that_of_the_latest_era() -> anyhow::Result<()> {
        // The era of the route, whether it began with a fail-over, and the same for a wave.
        let cases = [(1, true, 2, false), (1, false, 2, true), (3, true, 2, false), (3, false, 2, true)];
        for (era, is_forced, era_of_wave, is_wave_forced) in cases {
            let others = vec![MovedSet::new(era_of_wave, arrival(is_wave_forced))];
            let placement = Placement { others, ..Placement::default() };
            let (placed, _) = Placed::new(era.max(era_of_wave), &placement)?;
            let route =
                Route { era, arrival: Some(arrival(is_forced)), placed: Some(placed), ..Route::default() };
            let expected = if era > era_of_wave { is_forced } else { is_wave_forced };
            assert_eq!(placement.last_arrival(&route), Some(&arrival(expected)), "{route:?}");
        }
        Ok(())
    }
}
