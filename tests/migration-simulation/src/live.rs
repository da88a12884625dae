//! The gateways of a live migration, and their part in the story of a seed.

mod board;
pub(crate) mod clients;
pub(crate) mod gateways;
pub(crate) mod mirror;
mod oracle;
pub(crate) mod waves;

use std::collections::{BTreeMap, BTreeSet};

use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_switch::Stage;

use crate::applications::GROUP;
use crate::faults::Strike;
use crate::kafka::clients::{Role, Share};
use crate::kafka::{Both, Partition, Side};
use crate::ledger::Property;
use crate::oracle::Violation;
use crate::process::{Action, Command, RESTART_MAX};
use crate::scenario::{Weather, within};
use crate::system::{Ms, now};
use crate::world::{Event, World};
pub(crate) use board::is_hurried;
use board::{Burst, Reading, board};
use oracle::Route;

/// The time in which undisturbed gateways serve all clients. A rebalance may await a member that has gone.
const SERVED_WITHIN: Ms = 120_000;
const ARRIVAL: Ms = 3_000;

#[derive(Default)]
pub(crate) struct Live {
    /// The last process of each gateway.
    pub(crate) gateways: [usize; 2],
    mirror: Option<usize>,
    /// The number of writes that the source may still delay around a switch.
    pub(crate) lags: u64,
    /// The command whose preparation is slow, and the number of times that it has examined the clusters.
    pub(crate) slow_command: Option<usize>,
    pub(crate) examinations: u64,
    /// True if the target is to refuse the first write of the idempotent producer, which the next one could overtake.
    pub(crate) refuses_first: bool,
    /// The time at which each request of a client has reached a coordinator, by correlation id.
    arrivals: BTreeMap<Role, BTreeMap<i32, Ms>>,
    /// What the clients have reported, and the values that a broker has refused.
    stored: BTreeMap<Role, Vec<(Partition, String)>>,
    bursts: Vec<Burst>,
    readings: Vec<Reading>,
    commits: BTreeMap<Partition, i64>,
    refused: BTreeSet<String>,
    /// True if a request has changed a source after its promotion.
    has_stranded: bool,
    routes: Both<Route>,
    /// The number of switches, the time of the last one, and the route of the last attempt with its cluster.
    era: u16,
    switched: Option<Ms>,
    attempt: Option<(Side, Route)>,
    /// The clients of each wave at the new cluster, in their order.
    ahead: Vec<Vec<Role>>,
    has_route_moved: bool,

    /// The time at which the operator has begun to move the present waves.
    pub(crate) step_begun: Ms,
    /// The beginning of the last hold, and of its last stage `holding`.
    held: Ms,
    holding: Ms,
    /// From `promoting` on: the steps of the sealed copies, and the members that have no stand-ins yet.
    seals: BTreeMap<String, u64>,
    moving: Option<Vec<Share>>,
}

impl Live {
    fn side_of(&self, role: Role) -> Side {
        if self.ahead.iter().flatten().any(|one| *one == role) { Side::New } else { Side::Old }
    }

    const fn route_side(&self) -> Side {
        if self.has_route_moved { Side::New } else { Side::Old }
    }
}

impl World {
    pub(crate) fn start_gateways(&mut self) {
        self.end_transactions(1);
        let mut partitions = Vec::new();
        for (name, topic) in &mut self.clusters[Side::Old].topics {
            for (index, log) in (0..).zip(&mut topic.logs) {
                // They would count as producers without a gateway.
                log.expire_producers(i64::MAX);
                partitions.push((Partition::new(name, index), log.start));
            }
        }
        for (partition, start) in partitions {
            self.clusters[Side::Old].consume(GROUP, &partition, start);
            self.record(&partition.topic, Property::Offset(partition.index));
            self.live.commits.insert(partition, start);
        }
        board(|board| {
            board.offered = self.live.commits.clone();
            board.commits = self.live.commits.clone();
        });
        for cluster in &mut self.clusters.0 {
            cluster.add_topic(
                GATEWAYS_TOPIC,
                1,
                [("cleanup.policy".to_owned(), "compact".to_owned())].into(),
            );
        }
        (0..2).for_each(|number| self.start_gateway(number));
        self.start(Command { action: Action::Clients, source: Side::Old, timeout: None, wave: None });
        self.start_mirror();
        self.pass(3_000);
    }

    /// Does the work of a tick.
    pub(crate) fn watch_clients(&mut self) {
        self.judge_reports();
        if self.scenario.has_waves {
            self.tempt_stranger();
        }
        self.live.gateways.into_iter().for_each(|id| self.judge_hold(id));
        for side in Side::ALL.into_iter().filter(|side| self.clusters[*side].has_transactions()) {
            self.applications.in_transaction[side] = Some(now());
        }
    }

    pub(crate) fn start_gateway(&mut self, number: usize) {
        self.live.gateways[number] = self.start(Command {
            action: Action::Gateway(number),
            source: Side::Old,
            timeout: None,
            wave: None,
        });
    }

    pub(crate) fn restart_gateway(&mut self, number: usize) {
        let at = now() + within(&mut self.random, 100..RESTART_MAX);
        self.schedule(at, Event::Restart { gateway: number });
    }

    /// Returns the stage of the source's route. That of a wave counts as `Left` while its groups arrive.
    pub(crate) fn stage(&self) -> Stage {
        if !self.scenario.has_waves {
            return self.live.routes[self.source].stage;
        }
        match self.live.routes[self.live.route_side()].stage {
            Stage::Serving if self.live.switched.is_some_and(|at| now() < at + ARRIVAL) => Stage::Left,
            stage => stage,
        }
    }

    pub(crate) fn route_step(&self) -> u64 {
        self.live.routes[self.live.route_side()].step
    }

    pub(crate) fn disturb_gateways(&mut self) {
        self.applications.stragglers = 0;
        board(|board| (board.will_hang, board.visits) = (self.random.one_in(3), self.random.below(3)));
        let lags = self.scenario.weather == Weather::Lagging
            || self.scenario.weather != Weather::Fair && self.random.one_in(4);
        self.live.lags = if lags { 3 } else { 0 };
        self.live.refuses_first = lags;
        for (number, id) in self.live.gateways.into_iter().enumerate() {
            // One of them must serve the clients in the end.
            let is_struck =
                ![Weather::Fair, Weather::Lagging].contains(&self.scenario.weather) && self.random.one_in(3);
            self.processes[id].strike = is_struck.then(|| Strike::of_gateway(&mut self.random, number == 0));
        }
        self.disturb_mirror();
        if self.scenario.weather == Weather::Stranding {
            self.processes[self.live.gateways[0]].strike = Some(Strike::stranding());
        }
    }

    pub(crate) fn calm_gateways(&mut self) {
        self.live.lags = 0;
        board(|board| (board.will_hang, board.visits) = (false, 0));
        self.live
            .gateways
            .into_iter()
            .chain(self.live.mirror)
            .for_each(|id| self.processes[id].strike = None);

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
        // The visitor makes the members take over from their stand-ins.
        board(|board| board.visits = self.random.below(2));
        self.pass(2_000);
        board(|board| board.are_resting = true);
        let are_idle = |_: &Self| board(|board| board.busy.is_empty() && board.reports.is_empty());
        let have_arrived = |world: &Self| world.live.gateways.into_iter().all(|id| world.serves_home(id));
        if self.run_until(SERVED_WITHIN, |world| are_idle(world) && have_arrived(world)) {
            // The last records with `acks=0` may still be on their way.
            self.pass(500);
            if !self.run_until(SERVED_WITHIN, Self::is_all_read) {
                self.journal.report(Violation::Hang, format!("the group remains at {:?}", self.live.commits));
            }
            self.judge_records();
        } else if have_arrived(self) {
            self.journal.report(Violation::Hang, "a client gets no response".to_owned());
        } else {
            self.journal.report(
                Violation::WrongEra,
                "a gateway does not serve the cluster with the topics".to_owned(),
            );
        }
        board(|board| board.are_resting = false);
    }
}
