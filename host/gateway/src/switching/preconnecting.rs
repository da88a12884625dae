//! Decides to which brokers of the next cluster each client will need a connection, and opens these before the hold.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_switch::{Resource, Spares};

use super::arrivals::{Arrival, Arrivals};
use crate::brokers::Brokers;
use crate::clusters::{Clusters, Side};
use crate::logins::Authentication;
use crate::upstream::opening::Spare;

#[derive(Clone, Copy)]
pub(crate) struct Preconnecting<'a> {
    pub(crate) clusters: &'a Clusters,
    pub(crate) brokers: &'a Brokers,
    pub(crate) authentication: &'a Authentication,
    pub(crate) arrivals: &'a Arrivals,
}

impl Preconnecting<'_> {
    pub(crate) async fn run(self, spares: &Spares<Spare>) {
        loop {
            spares.provide(&self.clusters.switch.gate, || Box::pin(self.wishes())).await;
            self.arrivals.clear();
        }
    }

    async fn wishes(self) -> Vec<Spare> {
        let mut all = Vec::new();
        for side in Vec::from_iter(self.clusters.sides()) {
            all.extend(self.wishes_at(side).await);
        }
        all
    }

    async fn wishes_at(self, side: &Side) -> Vec<Spare> {
        let arrivals = self.arrivals.of(side.role);
        let logins = self.authentication.at(side.role);
        let used = BTreeSet::from_iter(arrivals.iter().flat_map(|(_, one)| &one.names));
        let mut serving = BTreeMap::new();
        for resource in [Resource::Topic, Resource::Group, Resource::TransactionalId] {
            let names =
                Vec::from_iter(used.iter().filter(|(its, _)| *its == resource).map(|(_, name)| name.clone()));
            let found = side.link.brokers_of(resource, &names).await;
            serving.extend(found.into_iter().map(|(name, ids)| ((resource, name), ids)));
        }
        let running = BTreeSet::from_iter(self.brokers.in_turn(side.role).iter().map(|broker| broker.id));
        let mut all = Vec::new();
        for (number, Arrival { entrance, caller, names, .. }) in arrivals {
            let principal = caller.client.principal.name();
            let of_all = logins.of(principal, None);
            let is_shared = of_all.is_ok();
            let Ok(security) = of_all.or_else(|_| logins.of(principal, Some(&caller.client))) else {
                continue;
            };
            let mut ids =
                BTreeSet::from_iter(names.iter().filter_map(|name| serving.get(name)).flatten().copied());
            // Without a broker behind its port, a client takes one that has a spare.
            let any = || running.iter().nth(number.checked_rem(running.len())?).copied();
            ids.extend(self.brokers.behind(side.role, entrance).map(|own| own.id).or_else(any));
            let brokers = ids.into_iter().filter_map(|id| self.brokers.running(side.role, id));
            all.extend(brokers.map(|broker| Spare {
                address: broker.address,
                caller: caller.clone(),
                security: security.clone(),
                is_shared,
            }));
        }
        all
    }
}
