//! Decides whether a request in a version that its cluster lacks counts as a failure of its application. It does not if the client only has
//! to learn the versions again. `relearning` closes the connection.

use verbatim_switch::Pass;

use super::Forwarder;
use crate::clusters::Side;
use crate::messages::api::{Api, Destination};

impl Forwarder<'_> {
    /// Notes a request whose version this cluster lacks, unless a new connection will help its client.
    pub(super) fn note_lacking(&self, side: &Side, key: i16, version: i16, pass: Option<&Pass>) {
        let Some((api, Pass { eras, subject, .. })) = Api::of(key).zip(pass) else { return };
        let chosen = self.shared.clusters.side(self.session.chosen_era(eras));
        // Between waves, outdated metadata leads a client to a broker of the other cluster, with that one's versions.
        let is_misled = chosen.role != side.role
            && self.session.greeting.is_some()
            && matches!(api.destination, Destination::Leaders | Destination::Coordinator);
        let has_not_learned = self.session.opened_after == eras.latest() && !is_misled;
        // A member that learns of this gives up without another request.
        let lacks_protocol =
            api.destination == Destination::Coordinator && side.versions.highest(key).is_none();
        let has_worked = self.shared.clusters.sides().any(|any| !any.versions.lack(key, version));
        if has_worked && (has_not_learned || lacks_protocol) {
            self.shared.outcomes().note_lacking(&self.noted_as, (key, version), (eras, subject), side.role);
        }
    }
}
