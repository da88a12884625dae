//! Reads a placement of release 0.5.0, in which the application of a client chose the cluster and the era of each request. Makes no request.

use std::collections::BTreeSet;

use crate::cluster::link::ClusterLink;
use crate::records::accesses::Operation;
use crate::records::moving_set::{MovingSet, Share};
use crate::records::placement::{Placement, Template};
use crate::records::usage::Resource;

/// The registers that have `true` for a later topic of the cluster that is away.
const LATER_TOPICS: &str = "switch/owner/";

/// Gives each name the era of the applications that use it. Their clients know that era's leader epochs for all topics,
/// so `epoch_floor` raises the epochs above those of any earlier era.
pub(super) fn by_owner(mut placement: Placement, home: &ClusterLink, epoch_floor: u16) -> Placement {
    let away = topics_away(&placement, home);
    let accesses = home.observation().accesses;
    for later in Vec::from_iter(placement.moved_sets().cloned()) {
        placement.moved_sets_mut().filter(|one| one.era < later.era).for_each(|one| one.remove(&later));
    }
    for access in accesses.iter().filter(|one| one.operation != Operation::Read) {
        let (resource, name) = access.subject();
        let Some(era) = placement.moved_set_of(&access.application).map(|moved_set| moved_set.era) else {
            continue;
        };
        let is_local = resource != Resource::Topic || placement.owner_in(era).is_away == away.contains(name);
        if is_local {
            placement.list(era, resource, name);
        }
    }
    if let Some(era) = placement.away().last().map(|moved_set| moved_set.era) {
        away.iter().for_each(|topic| placement.list(era, Resource::Topic, topic));
    }
    if let Some(division) = &mut placement.division {
        // The operator's patterns are unknown until the next wave.
        let topics = home.used_since(Resource::Topic, 0).iter().map(|name| regex::escape(name)).collect();
        division.template = Template { topics, ..Template::default() };
    }
    if let Some(last) = &mut placement.last_return {
        last.number = placement.ahead.len() + 1;
        let share = |applications| Share { is_return: true, applications, ..Share::default() };
        last.moving_set = match std::mem::take(&mut last.moving_set) {
            MovingSet::Only(names) => MovingSet::Wave(share(names)),
            MovingSet::AllBut(names) => MovingSet::Rest(share(names)),
            other => other,
        };
    }
    Placement { epoch_floor, ..placement }
}

fn topics_away(placement: &Placement, home: &ClusterLink) -> BTreeSet<String> {
    let Some(division) = &placement.division else { return BTreeSet::new() };
    let is_away = |topic: &String| {
        let decided = home.store.current::<bool>(&format!("{LATER_TOPICS}{topic}/")).ok().flatten();
        !division.home.contains(topic) && decided.is_some_and(|current| current.value)
    };
    let keys = home.store.under(LATER_TOPICS).into_keys();
    let later = keys.filter_map(|key| Some(key.strip_prefix(LATER_TOPICS)?.split('/').next()?.to_owned()));
    later.filter(is_away).chain(division.away.iter().cloned()).collect()
}
