//! The eras that a gateway serves at the same time: that of the rest, and one for each moved set. Makes no request.
//!
//! Tells the era of each topic, group, transactional id and application, and thus its cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context, ensure};

use crate::applications::stem;
use crate::cluster::link::ClusterLink;
use crate::gateway::era::Era;
use crate::records::accesses::Operation;
use crate::records::handover::Handover;
use crate::records::moving_set::{Location, Owner};
use crate::records::placement::{Division, MovedSet, Placement};
use crate::records::route::{Placed, Route, Summary};
use crate::records::usage::Resource;

#[derive(Debug)]
pub struct Eras {
    /// The era of all topics, groups and transactional ids that have not moved in a wave.
    pub rest: Arc<Era>,
    /// The other cluster, while it owns anything.
    pub away: Option<Arc<ClusterLink>>,
    pub(crate) placement: Placement,
    placed: Option<Placed>,
    of_moved_sets: BTreeMap<u16, Arc<Era>>,
    /// The owner of each family of transactional ids, unless it has ids in both clusters.
    families: BTreeMap<String, Option<Owner>>,
    /// The eras whose handover could not be read yet, and the reason. Only the requests for their names wait.
    pub(crate) unread: BTreeSet<u16>,
    pub failure: Option<String>,
}

/// The clusters of a gateway, and true if it has served clients.
#[derive(Clone, Copy)]
pub(crate) struct Links<'a> {
    pub(crate) home: &'a Arc<ClusterLink>,
    pub(crate) other: Option<&'a Arc<ClusterLink>>,
    pub(crate) has_served: bool,
}

impl Eras {
    pub(crate) fn new(rest: Arc<Era>) -> Self {
        Self {
            rest,
            away: None,
            placement: Placement::default(),
            placed: None,
            of_moved_sets: BTreeMap::new(),
            families: BTreeMap::new(),
            unread: BTreeSet::new(),
            failure: None,
        }
    }

    /// Returns the era of a topic, a group or a transactional id. A new one counts as part of the rest until it is claimed.
    pub fn of(&self, resource: Resource, name: &str) -> &Arc<Era> {
        self.numbered(self.owner(resource, name).era)
    }

    pub fn of_topic(&self, topic: &str) -> &Arc<Era> {
        self.of(Resource::Topic, topic)
    }

    pub fn of_application(&self, application: &str) -> &Arc<Era> {
        self.numbered(self.placement.moved_set_of(application).map(|moved_set| moved_set.era))
    }

    pub fn has_moved(&self, application: &str) -> bool {
        self.placement.moved_set_of(application).is_some()
    }

    /// Returns the era of the transactional ids that resemble this one, unless they are in both clusters.
    pub fn of_similar_ids(&self, transactional_id: &str) -> &Arc<Era> {
        self.numbered(self.families.get(&stem(transactional_id)).and_then(|owner| owner.as_ref()?.era))
    }

    /// Returns true if an application has used a transactional id within a week.
    pub fn is_transactional(&self, application: &str) -> bool {
        self.rest.link.has_any_access(application, Operation::Transaction)
    }

    fn numbered(&self, number: Option<u16>) -> &Arc<Era> {
        number.and_then(|number| self.of_moved_sets.get(&number)).unwrap_or(&self.rest)
    }

    pub(crate) fn owner(&self, resource: Resource, name: &str) -> Owner {
        if self.is_old_topic(resource, name) {
            self.placement.owner(resource, name)
        } else {
            self.rest.link.owner(&self.placement, resource, name)
        }
    }

    /// Returns false if a name may be claimed yet, or is claimed for an era that this gateway has not reached.
    pub fn is_known(&self, resource: Resource, name: &str) -> bool {
        if self.is_old_topic(resource, name) || self.placement.owner(resource, name).era.is_some() {
            return true;
        }
        // Look up the use first: a claim is written before the use, so the second lookup cannot miss it.
        let is_used = self.rest.link.store.age(&resource.key(name)).is_some();
        self.rest.link.claim_of(resource, name).map_or(is_used, |era| era <= self.latest())
    }

    fn is_old_topic(&self, resource: Resource, name: &str) -> bool {
        resource == Resource::Topic
            && self.placement.division.as_ref().is_some_and(|one| one.home.contains(name))
    }

    pub fn is_away(&self, era: &Era) -> bool {
        !Arc::ptr_eq(&era.link, &self.rest.link)
    }

    pub fn location(&self, era: &Era) -> Location {
        if self.is_away(era) { Location::Away } else { Location::Home }
    }

    pub fn all(&self) -> impl DoubleEndedIterator<Item = &Arc<Era>> {
        [&self.rest].into_iter().chain(self.of_moved_sets.values())
    }

    /// Returns true if names can differ in their eras.
    pub fn are_several(&self) -> bool {
        !self.of_moved_sets.is_empty()
    }

    /// Returns any era at the other cluster.
    pub fn any_away(&self) -> Option<&Arc<Era>> {
        self.all().rfind(|era| self.is_away(era))
    }

    /// Returns the names of one cluster that clients have used within a week.
    pub(crate) fn used(&self, resource: Resource, location: Location) -> BTreeSet<String> {
        let mut used = self.rest.link.used_since(resource, 0);
        used.retain(|name| self.owner(resource, name).location() == location);
        used
    }

    /// Returns the patterns of the last command, each with the name of its option.
    pub fn patterns(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let templates = self.placement.division.iter().map(|division| &division.template);
        let options = templates
            .flat_map(|one| [("topics", &one.topics), ("exclude", &one.exclude), ("groups", &one.groups)]);
        options.flat_map(|(option, all)| all.iter().map(move |pattern| (option, pattern)))
    }

    pub fn waves_away(&self) -> usize {
        self.placement.away().len()
    }

    /// Returns the number of switches so far.
    pub fn latest(&self) -> u16 {
        self.placed.as_ref().map_or(self.rest.number, |placed| placed.era)
    }

    /// Describes the last switch on a route, whether that of a wave or of the rest.
    pub fn last_switch(&self, route: &Route) -> Option<Summary> {
        route.last_switch(self.placement.last_arrival(route))
    }

    /// Returns the era whose leader epochs clients get for a topic.
    pub fn of_epochs(&self, topic: &str) -> u16 {
        self.of_topic(topic).number.max(self.placement.epoch_floor)
    }

    /// Returns the id that clients know for one that a topic has at its owner.
    pub fn known_topic_id(&self, id: u128) -> u128 {
        self.all().rev().find_map(|era| era.handover.topic_ids.get(&id).copied()).unwrap_or(id)
    }

    /// Returns true while any group is still moving to its new coordinator.
    pub(crate) fn are_settling(&self) -> bool {
        self.all().any(|era| !era.unsettled().is_empty())
    }

    /// Returns true if both have an era in common.
    pub(crate) fn overlap(&self, other: &Self) -> bool {
        self.all().any(|ours| other.all().any(|theirs| Arc::ptr_eq(ours, theirs)))
    }

    /// Returns the eras of a route, or `None` if they equal the present ones.
    pub(crate) fn following(&self, route: &Route, links: Links<'_>) -> anyhow::Result<Option<Self>> {
        let is_same_route = (route.era, &route.placed) == (self.rest.number, &self.placed);
        if is_same_route && self.failure.is_none() {
            return Ok(None);
        }
        let home = links.home;
        let placement = links.home.placement(route)?;
        let lacking =
            || format!("waves of {} have moved to another cluster; name it in --target", home.address());
        let kept = self
            .all()
            .filter(|era| placement.owner_in(era.number).era.is_some() && !self.unread.contains(&era.number));
        let mut next = Self {
            placed: route.placed.clone(),
            away: placement
                .division
                .as_ref()
                .map(|_| links.other.cloned().with_context(lacking))
                .transpose()?,
            of_moved_sets: kept.map(|era| (era.number, Arc::clone(era))).collect(),
            families: families(home, &placement),
            ..Self::new(Arc::clone(&self.rest))
        };
        if route.era != self.rest.number {
            let rest = Era { is_witnessed: links.has_served, ..Era::of(home, route)? };
            next.rest = Arc::new(sharing_ends(rest, next.of_moved_sets.values()));
        }
        placement.moved_sets().for_each(|moved_set| next.add(&placement, moved_set, links));
        let is_same = is_same_route && (&next.unread, &next.failure) == (&self.unread, &self.failure);
        Ok((!is_same).then_some(Self { placement, ..next }))
    }

    fn add(&mut self, placement: &Placement, moved_set: &MovedSet, links: Links<'_>) {
        if self.of_moved_sets.contains_key(&moved_set.era) {
            return;
        }
        let away = self
            .away
            .as_ref()
            .zip(placement.division.as_ref())
            .filter(|_| placement.owner_in(moved_set.era).is_away);
        let link = away.map_or(links.home, |(link, _)| link);
        let checked = away.map_or(Ok(()), |(link, division)| check_read(link, division, moved_set));
        let era = checked
            .and_then(|()| Era::begun_by(link, moved_set.era, Some(&moved_set.arrival)))
            .unwrap_or_else(|error| {
                self.failure = Some(format!("{error:#}"));
                self.unread.insert(moved_set.era);
                Era::new(link, moved_set.era, Handover::default())
            });
        let era = sharing_ends(Era { is_witnessed: links.has_served, ..era }, self.all());
        self.of_moved_sets.insert(moved_set.era, Arc::new(era));
    }
}

fn check_read(link: &ClusterLink, division: &Division, moved_set: &MovedSet) -> anyhow::Result<()> {
    ensure!(link.store.content().position.is_some(), "{} does not answer", link.address());
    let is_other = link.id.get().is_some_and(|id| *id != division.cluster);
    ensure!(!is_other, "they use another cluster than {}", link.address());
    let is_read = link.store.content().under(&moved_set.arrival.handover).next().is_some();
    ensure!(is_read, "the gateway has not yet read their handover at {}", link.address());
    Ok(())
}

fn families(home: &ClusterLink, placement: &Placement) -> BTreeMap<String, Option<Owner>> {
    let mut all = BTreeMap::new();
    for id in placement.division.iter().flat_map(|_| home.used_since(Resource::TransactionalId, 0)) {
        let owner = placement.owner(Resource::TransactionalId, &id);
        all.entry(stem(&id)).or_insert(Some(owner)).take_if(|known| known.is_away != owner.is_away);
    }
    // Ids that are only numbers have nothing in common.
    all.retain(|family, _| family.contains(char::is_alphabetic));
    all
}

/// Lets all eras at a cluster note its offsets in one place, because a fail-over needs the highest.
fn sharing_ends<'a>(era: Era, mut others: impl Iterator<Item = &'a Arc<Era>>) -> Era {
    match others.find(|other| Arc::ptr_eq(&other.link, &era.link)) {
        Some(other) => Era { ends: Arc::clone(&other.ends), ..era },
        None => era,
    }
}
