//! Tells the `Participant` about the clients of the gateway, and shows what it has against a switch.

use std::collections::BTreeSet;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use verbatim_switch::{Aliases, Era, Login, Presence, Spares, Stage};

use super::{INTERVAL, LIVE_MIGRATION, OTHER_CLUSTER, task_errors};
use crate::brokers::Brokers;
use crate::clients::Clients;
use crate::clusters::{Clusters, Role};
use crate::logins::Authentication;
use crate::produce::continued::Continued;
use crate::reports::{Counters, Problems};
use crate::upstream::opening::Spare;
use crate::waves::misplaced;

pub(crate) struct Describing<'a> {
    pub(crate) clusters: &'a Clusters,
    pub(crate) brokers: &'a Brokers,
    pub(crate) authentication: &'a Authentication,
    pub(crate) clients: &'a Clients,
    pub(crate) counters: &'a Counters,
    pub(crate) spares: &'a Spares<Spare>,
}

impl Describing<'_> {
    /// Runs for ever, and after each switch forgets what has only concerned the eras before it.
    pub(crate) async fn keep_describing(
        self,
        problems: &Problems,
        continued: &Continued,
        is_serving: &watch::Sender<bool>,
    ) {
        let mut switches = 0;
        let mut served = Instant::now();
        loop {
            if self.clusters.switch.gate.has_lease() {
                served = Instant::now();
            }
            task_errors::report(self.clusters, problems, *is_serving.borrow(), served.elapsed());

            let eras = self.clusters.switch.gate.eras();
            let era = &eras.rest;
            if std::mem::replace(&mut switches, eras.latest()) != switches {
                continued.keep_only(&eras);
                misplaced::forget(problems);
            }
            self.clusters.switch.usage.review_needs();
            self.clusters.switch.describe(self.presence(era));
            if self.clusters.switch.has_released() {
                problems.set(OTHER_CLUSTER, None::<&str>, "");
                problems.set(LIVE_MIGRATION, None::<&str>, "");
            } else if self.clusters.target.is_some() {
                let found =
                    self.clusters.switch.problems().into_iter().reduce(|all, one| format!("{all}; {one}"));
                let remedy = match era.number == 0
                    || eras.away.is_some()
                    || self.clusters.switch.gate.stage() != Stage::Serving
                {
                    true => "Correct this before the cut-over. The gateway checks it again by itself.",
                    false if self.clusters.active().role == Role::Target => {
                        "Only a return needs this. If none is planned, end the migration: repeat its `verbatim migrate` with --finish."
                    }
                    false => {
                        "Only a further switch needs this. If none is planned, restart the gateway with only the cluster in use, once all SCRAM clients have their passwords of that cluster."
                    }
                };
                problems.set(LIVE_MIGRATION, found, remedy);
            }
            sleep(INTERVAL).await;
        }
    }

    fn presence(&self, era: &Era) -> Presence {
        let of_clients = Presence {
            era: era.number,
            clients: self.clients.all(),
            fragile_applications: self.clients.fragile_applications(),
            connections: self.counters.connections(),
            is_connecting: self.spares.is_awaited(),
            ..Presence::default()
        };
        let Some(there) = self.clusters.other_side(era) else { return of_clients };
        let here = self.authentication.at(self.clusters.side(era).role);
        let connected = self.clients.identities();
        let names = BTreeSet::from_iter(here.names().into_iter().chain(connected.keys().cloned()));
        let logins = names.into_iter().map(|principal| {
            let [here, there] = [here, self.authentication.at(there.role)]
                .map(|logins| logins.of(&principal, connected.get(&principal).map(AsRef::as_ref)));
            Login { principal, here, there }
        });
        Presence {
            logins: logins.collect(),
            aliases: match self.clusters.switch.gate.eras().away {
                None => self.brokers.foresee_aliases(there.role, &self.authentication.listener),
                Some(_) => Aliases::default(),
            },
            problems: Vec::from_iter(
                self.brokers.open_ports(there.role).err().map(|error| format!("{error:#}")),
            ),
            ..of_clients
        }
    }
}
