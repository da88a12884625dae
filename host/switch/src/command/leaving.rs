//! What an attempt moves, with the eras that it leaves. Makes no request.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::cluster::link::ClusterLink;
use crate::gateway::era::Era;
use crate::records::moving_set::MovingSet;
use crate::records::placement::Placement;
use crate::records::route::Route;
use crate::records::usage::Resource;

pub(crate) struct Leaving<'a> {
    pub(crate) source: &'a ClusterLink,
    /// The cluster that has the route, and what the clients have used.
    pub(crate) home: &'a ClusterLink,
    pub(crate) moving_set: &'a MovingSet,
    /// Sorted by number.
    pub(crate) eras: Vec<Era>,
    placement: Placement,
    of_rest: u16,
}

impl<'a> Leaving<'a> {
    pub(crate) fn new(
        source: &'a Arc<ClusterLink>,
        home: &'a Arc<ClusterLink>,
        route: &Route,
        moving_set: &'a MovingSet,
    ) -> anyhow::Result<Self> {
        let placement = home.placement(route)?;
        let is_from_home = Arc::ptr_eq(source, home);
        let mut eras = Vec::from_iter(is_from_home.then(|| Era::of(source, route)).transpose()?);
        for moved_set in placement.moved_sets() {
            let owner = placement.owner_in(moved_set.era);
            let loses = |resource| {
                moved_set
                    .names(resource)
                    .iter()
                    .any(|name| home.is_taken(moving_set, (resource, name), owner))
            };
            if Resource::OWNED.into_iter().any(loses) {
                eras.push(Era::begun_by(source, moved_set.era, Some(&moved_set.arrival))?);
            }
        }
        eras.sort_by_key(|era| era.number);
        Ok(Self { source, home, moving_set, eras, placement, of_rest: route.era })
    }

    pub(crate) fn number_of(&self, resource: Resource, name: &str) -> u16 {
        self.placement.owner(resource, name).era.unwrap_or(self.of_rest)
    }

    pub(crate) fn era_of(&self, resource: Resource, name: &str) -> Option<&Era> {
        let number = self.number_of(resource, name);
        self.eras.iter().find(|era| era.number == number)
    }

    pub(crate) fn takes(&self, resource: Resource, name: &str) -> bool {
        self.home.is_taken(self.moving_set, (resource, name), self.placement.owner(resource, name))
    }

    pub(crate) fn used(&self, resource: Resource) -> BTreeSet<String> {
        self.home.used_by(self.moving_set, &self.placement, resource, 0)
    }
}
