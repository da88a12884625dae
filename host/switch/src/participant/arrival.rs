//! Decides from the routes of both clusters whether the clients have left one for the other. Makes no request.

use anyhow::ensure;
use verbatim_protocol::names::GATEWAYS_TOPIC;

use crate::route::{Route, Stage};
use crate::site::Site;

/// Returns true if the clients have moved from `here` to `there`.
pub(super) fn have_arrived(here: &Site, there: &Site) -> bool {
    let (Ok(ours), Ok(Route { era, stage, arrival: Some(arrival), .. })) = (here.route(), there.route())
    else {
        return false;
    };
    let has_address =
        || here.cluster.config().bootstrap.iter().any(|address| arrival.addresses.contains(address));
    let is_from_here = here.id.get().map_or_else(has_address, |id| *id == arrival.source);
    era > ours.era && stage != Stage::Left && is_from_here
}

/// Fails if `here` has lost the route that says that the clients have left, or may have: that looks like a first start.
pub(super) fn check_not_left(here: &Site, there: &Site) -> anyhow::Result<()> {
    if here.store.is_blank() {
        let (from, to) = (here.address(), there.address());
        ensure!(
            there.store.was_read(),
            "{GATEWAYS_TOPIC} is new at {from} and cannot be read at {to}, so it is unknown which of them the clients use; restore the access to {to}, or start the gateway once with only the cluster in use"
        );
        ensure!(!have_arrived(here, there), "the clients of {from} have moved to {to}");
    }
    Ok(())
}
