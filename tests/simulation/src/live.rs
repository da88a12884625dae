//! The gateways of a live migration, and their part in the story of a seed.

mod clients;
pub(crate) mod gateway;
mod oracle;

use std::collections::{BTreeMap, BTreeSet};

use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_switch::Stage;

use crate::applications::GROUP;
use crate::faults::Strike;
use crate::kafka::clients::{Role, TIMEOUT};
use crate::kafka::{Both, Partition, Side};
use crate::oracle::Violation;
use crate::process::{Action, Command};
use crate::scenario::{Weather, within};
use crate::system::{Ms, now};
use crate::world::{Event, World};
use clients::Client;
use oracle::Route;

/// The ids of the members, which are also their assignments. The first one is the leader.
const MEMBERS: [&str; 2] = ["first", "second"];
const GENERATION: i32 = 7;
/// The time in which undisturbed gateways serve all clients.
const SERVED_WITHIN: Ms = 60_000;

#[derive(Default)]
pub(crate) struct Live {
    /// The last process of each gateway.
    gateways: [usize; 2],
    clients: BTreeMap<Role, Client>,
    /// True while they begin nothing new.
    are_resting: bool,
    /// True if a transaction is to hang when the next cut-over begins.
    will_hang: bool,
    last_request: u64,
    /// The offsets up to which the consumers may read, and their acknowledged commits.
    ends: BTreeMap<Partition, i64>,
    commits: BTreeMap<Partition, i64>,
    /// The numbers of the requests that have changed a source after its promotion.
    stranded: BTreeSet<u64>,
    routes: Both<Route>,
    /// The beginning of the last hold.
    held: Ms,
}

impl World {
    pub(crate) fn start_gateways(&mut self) {
        self.end_transactions(1);
        let old = &mut self.clusters[Side::Old];
        for (name, topic) in &mut old.topics {
            for (index, log) in (0..).zip(&mut topic.logs) {
                // They would count as producers without a gateway.
                log.expire_producers(i64::MAX);
                self.live.ends.insert(Partition::new(name, index), log.end);
            }
        }
        old.groups.get_mut(GROUP).unwrap().populate(&MEMBERS, GENERATION, TIMEOUT.into());
        for cluster in &mut self.clusters.0 {
            cluster.add_topic(
                GATEWAYS_TOPIC,
                1,
                [("cleanup.policy".to_owned(), "compact".to_owned())].into(),
            );
        }
        let roles = [Role::Idempotent, Role::Consumer]
            .into_iter()
            .chain(self.scenario.has_transactions.then_some(Role::Transactional));
        self.live.clients = roles.map(|role| (role, Client::default())).collect();
        (0..2).for_each(|number| self.start_gateway(number));
        self.pass(2_000);
    }

    pub(crate) fn start_gateway(&mut self, number: usize) {
        self.live.gateways[number] =
            self.start(Command { action: Action::Gateway(number), source: Side::Old, timeout: None });
    }

    pub(crate) fn restart_gateway(&mut self, number: usize) {
        let at = now() + within(&mut self.random, 100..10_000);
        self.schedule(at, Event::Restart { gateway: number });
    }

    /// Returns the stage of the source's route.
    pub(crate) fn stage(&self) -> Stage {
        self.live.routes[self.source].stage
    }

    pub(crate) fn disturb_gateways(&mut self) {
        (self.applications.stragglers, self.live.will_hang) = (0, self.random.one_in(4));
        for (number, id) in self.live.gateways.into_iter().enumerate() {
            // One of them must serve the clients in the end.
            self.processes[id].strike =
                self.random.one_in(3).then(|| Strike::of_gateway(&mut self.random, number == 0));
        }
        if self.scenario.weather == Weather::Stranding {
            self.processes[self.live.gateways[0]].strike = Some(Strike::stranding());
        }
    }

    pub(crate) fn calm_gateways(&mut self) {
        self.live.will_hang = false;
        self.live.gateways.into_iter().for_each(|id| self.processes[id].strike = None);
        self.live.clients.values_mut().for_each(|client| client.due = client.due.min(now() + 1_000));
        if self.random.one_in(2) {
            self.wake(self.live.gateways[0]);
        }
        if self.random.one_in(2) {
            // No further command helps them to end a hold.
            self.run_until(SERVED_WITHIN, |world| !(Stage::Draining..Stage::Left).contains(&world.stage()));
        }
    }

    /// Wakes a suspended gateway, lets the clients go on for a moment, and judges what they have stored.
    pub(crate) fn check_clients(&mut self) {
        self.live.gateways.into_iter().for_each(|id| self.wake(id));
        self.pass(1_500);
        self.live.are_resting = true;
        let are_idle = |world: &Self| world.live.clients.values().all(Client::is_idle);
        let have_arrived = |world: &Self| world.live.gateways.into_iter().all(|id| world.serves_home(id));
        if self.run_until(SERVED_WITHIN, |world| are_idle(world) && have_arrived(world)) {
            self.judge_records();
        } else if have_arrived(self) {
            self.journal.report(Violation::Hang, "a client gets no response".to_owned());
        } else {
            self.journal.report(
                Violation::WrongEra,
                "a gateway does not serve the cluster with the topics".to_owned(),
            );
        }
        self.live.are_resting = false;
    }
}
