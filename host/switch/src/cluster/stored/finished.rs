//! The sign that the migration which has brought the clients to a cluster has ended. The next switch makes it void.

use verbatim_protocol::clock::now_ms;

use crate::cluster::link::ClusterLink;
use crate::cluster::store::Entry;
use crate::records::encoding::entry;
use crate::records::handover::ERAS;
use crate::records::route::{Route, Stage};

fn key(route: &Route) -> String {
    format!("{ERAS}{}/finished", route.latest_era())
}

pub(crate) fn sign(route: &Route) -> Entry {
    entry(key(route), &now_ms())
}

impl ClusterLink {
    /// Returns true if it has the sign, and no further switch has begun.
    pub(crate) fn is_finished(&self) -> bool {
        self.route()
            .is_ok_and(|route| route.stage == Stage::Serving && self.store.age(&key(&route)).is_some())
    }
}
