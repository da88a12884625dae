//! Asks for the connections that a client will need after a switch, and prefers the brokers that have one.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use verbatim_client::cluster::Broker;
use verbatim_switch::Pass;

use super::Session;
use crate::clusters::Role;
use crate::messages::split_header;
use crate::switching::arrivals::Arrival;
use crate::upstream::opening::Caller;

impl Session<'_> {
    pub(in crate::connection) fn book(&self, pass: &Pass) {
        if !pass.awaits_switch() {
            return;
        }
        let era = pass.subject.eras(&pass.eras).next().unwrap_or(&pass.eras.rest);
        if let Some(next) = self.shared.clusters.other_side(era) {
            let first = || Arrival {
                role: next.role,
                entrance: self.entrance,
                caller: self.caller(),
                names: BTreeSet::new(),
            };
            self.booking.note(&pass.subject, first);
        }
    }

    pub(super) fn caller(&self) -> Caller {
        let software = self.greeting.as_ref().and_then(|frame| Some(frame.slice_ref(split_header(frame)?.1)));
        Caller {
            client: Arc::clone(&self.client),
            greeting: self.greeting.clone(),
            software: software.unwrap_or_default(),
        }
    }

    /// Returns the running brokers in turns, except that those with more spares come first.
    pub(super) fn in_turn(&self, role: Role) -> Vec<Broker> {
        let mut all = self.shared.brokers.in_turn(role);
        let kind = self.caller().kind();
        all.sort_by_cached_key(|broker| Reverse(self.shared.spares.count(&broker.address, &kind)));
        all
    }
}
