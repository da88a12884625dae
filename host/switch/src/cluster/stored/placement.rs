//! Reads the placement of a route.

mod conversion;

use crate::cluster::link::ClusterLink;
use crate::records::placement::Placement;
use crate::records::route::Route;

impl ClusterLink {
    /// Returns the placement of one of its routes, with the claims that were read so far.
    pub(crate) fn placement(&self, route: &Route) -> anyhow::Result<Placement> {
        let Some(placed) = &route.placed else { return Ok(Placement::default()) };
        let mut placement: Placement = self.store.whole(&placed.key)?;
        if !placed.is_by_owner {
            placement = conversion::by_owner(placement, self, route.latest_era());
        }
        self.add_claims(&mut placement);
        Ok(placement)
    }
}
