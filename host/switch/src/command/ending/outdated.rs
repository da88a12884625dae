//! Selects the records that no gateway needs after a migration. Makes no request.

use std::collections::BTreeSet;

use crate::cluster::placeholders::PLACEHOLDERS;
use crate::cluster::store::{LAST_REPORTS, STANDBY};
use crate::records::failures::INVOCATION;
use crate::records::handover::ERAS;
use crate::records::placement::Placement;
use crate::records::route::Route;
use crate::records::usage::CLAIMS;

/// What only the time between two waves, a return or a fail-over needs.
const OF_MIGRATIONS: [&str; 5] = [CLAIMS, PLACEHOLDERS, STANDBY, LAST_REPORTS, INVOCATION];

/// Returns a function that is true for their keys.
pub(super) fn test(route: &Route, placement: &Placement) -> impl Fn(&str) -> bool + use<> {
    let arrivals = placement.moved_sets().map(|moved_set| &moved_set.arrival).chain(&route.arrival);
    let mut in_use = BTreeSet::from_iter(arrivals.filter_map(|arrival| Some(split(&arrival.handover)?.0)));
    in_use.extend(placement.moved_sets().map(|moved_set| moved_set.era));
    in_use.insert(route.era);
    let latest = route.latest_era();
    let placed = route.placed.as_ref().map(|placed| placed.key.clone());
    move |key| match split(key) {
        None => OF_MIGRATIONS.iter().any(|prefix| key.starts_with(prefix)),
        // A command may be preparing a later era.
        Some((era, _)) if era > latest => false,
        Some((_, rest)) if rest.starts_with("placement/") => {
            placed.as_ref().is_none_or(|placed| !key.starts_with(placed))
        }
        Some((era, _)) => era < latest && !in_use.contains(&era),
    }
}

/// Returns the era of a key, and what follows it.
fn split(key: &str) -> Option<(u16, &str)> {
    let (era, rest) = key.strip_prefix(ERAS)?.split_once('/')?;
    Some((era.parse().ok()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::placement::MovedSet;
    use crate::records::route::{Arrival, Placed};

    fn arrival(era: u16) -> Arrival {
        let handover = format!("{ERAS}{era}/handover/a/");
        Arrival { source: String::new(), addresses: BTreeSet::new(), handover, is_forced: false }
    }

    #[test]
    fn the_rules_and_the_eras_of_running_clients_stay() {
        let placed = Placed { era: 4, key: format!("{ERAS}4/placement/new/"), is_by_owner: true };
        let route = Route { era: 4, arrival: Some(arrival(4)), placed: Some(placed), ..Route::default() };
        let placement = Placement { others: vec![MovedSet::new(3, arrival(3))], ..Placement::default() };
        let is_outdated = test(&route, &placement);
        for (key, expected) in [
            ("rule/orders/mask", false),
            ("slot/1", false),
            ("switch/route/7/a", false),
            ("switch/used/topic/orders", false),
            ("switch/era/3/handover/a/000000", false),
            ("switch/era/3/idle/a/billing", false),
            ("switch/era/4/retired/shop", false),
            ("switch/era/4/placement/new/000000", false),
            ("switch/era/5/placement/next/000000", false),
            ("switch/era/4/placement/old/000000", true),
            ("switch/era/1/handover/a/000000", true),
            ("switch/claim/topic/orders/1/a", true),
            ("switch/standby/old/rule/orders/mask", true),
            ("switch/used/command", true),
        ] {
            assert_eq!(is_outdated(key), expected, "{key}");
        }
    }
}
