//! Decides from the routes of both clusters whether the clients have left one for the other. Makes no request.
//!
//! It also keeps a gateway with two clusters from serving one whose topic is blank, unless the other one confirms a first start.

use anyhow::ensure;
use verbatim_protocol::names::GATEWAYS_TOPIC;

use crate::cluster::link::ClusterLink;
use crate::records::route::{Arrival, Route, Stage};

/// Returns true if the clients have moved from `here` to `there`.
pub(super) fn have_arrived(here: &ClusterLink, there: &ClusterLink) -> bool {
    let (Ok(ours), Ok(theirs)) = (here.route(), there.route()) else { return false };
    if theirs.has_abandoned(ours.arrival.as_ref()) {
        return true;
    }
    let Some(arrival) = later_arrival(&ours, &theirs) else { return false };
    let id = here.id.get().filter(|_| !arrival.source.is_empty());
    id.map_or_else(|| has_address(here, arrival), |id| *id == arrival.source)
}

/// Fails if the topic at `here` is blank, unless `there` confirms that this is the first start of a gateway.
pub(super) fn check_first_start(here: &ClusterLink, there: &ClusterLink) -> anyhow::Result<()> {
    if !here.store.content().is_blank() {
        return Ok(());
    }
    let from = here.address();
    let to = there.address();
    let remedy = "start the gateway once with only the cluster in use";
    ensure!(
        there.store.content().position.is_some(),
        "{GATEWAYS_TOPIC} is new at {from} and cannot be read at {to}, so it is unknown which of them the clients use; restore the access to {to}, or {remedy}"
    );
    ensure!(
        !there.has_had_loss(),
        there.loss().unwrap_or_else(|| format!("{GATEWAYS_TOPIC} is new at {from} and has lost records at {to}, so it is unknown which of them the clients use; {remedy}"))
    );
    // Another cluster may have been set up at the old address.
    let is_left =
        later_arrival(&Route::default(), &there.route()?).is_some_and(|arrival| has_address(here, arrival));
    ensure!(!is_left && !have_arrived(here, there), "the clients of {from} have moved to {to}; {remedy}");
    let has_had_rules = here.id.get().is_some_and(|id| !there.standby_of(id).is_empty());
    ensure!(!has_had_rules, here.explain_loss(&format!("it is empty, and {to} has a copy of its rules")));
    Ok(())
}

fn later_arrival<'a>(ours: &Route, theirs: &'a Route) -> Option<&'a Arrival> {
    let arrival = theirs.arrival.as_ref();
    arrival.filter(|_| theirs.era > ours.era && theirs.stage != Stage::Left && !ours.has_abandoned(arrival))
}

fn has_address(link: &ClusterLink, arrival: &Arrival) -> bool {
    link.cluster.config().bootstrap.iter().any(|address| arrival.addresses.contains(address))
}
