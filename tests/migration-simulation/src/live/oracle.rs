//! Judges the routes and the gateways.

mod clients;

use serde::Deserialize;
use serde_json::Value;
use verbatim_admin::migration::LiveOptions;
use verbatim_switch::{Participant, Stage};

use super::board::board;
use crate::applications::GROUP;
use crate::kafka::Side;
use crate::kafka::clients::Role;
use crate::kafka::log::Record;
use crate::kafka::wire::Call;
use crate::ledger::{self, Ledger};
use crate::oracle::Violation;
use crate::scenario::Weather;
use crate::system::{Ms, now};
use crate::world::World;

/// The time in which a request gets from an undisturbed gateway to a broker.
const OVERTAKEN_MAX: Ms = 200;
/// The time after a step of the route for which the clients hurry.
const HURRIED: Ms = 1_500;
/// The time in which a command only waits for gateways without a registration.
const CALM: Ms = 2_800;
/// The time in which a gateway notices a step of the route, or completes a promotion.
const SLACK: Ms = 4_000;

/// Less than the time for which a seal waits for other mirrors.
const FAIR_HOLD: Ms = 2_000;

/// The parts of a route that the oracle needs.
#[derive(Debug, Default, Clone, Deserialize)]
pub(super) struct Route {
    pub(super) step: u64,
    era: u16,
    pub(super) stage: Stage,
    attempt: Attempt,
    placed: Option<Placed>,
}

#[derive(Debug, Default, Clone, Deserialize)]
struct Attempt {
    party: Option<MovingSet>,
    topics: Vec<String>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum MovingSet {
    Wave { applications: Vec<String> },
    Rest { applications: Vec<String> },
}

#[derive(Debug, Clone, Deserialize)]
struct Placed {
    era: u16,
}

impl Route {
    fn read(json: &str) -> Self {
        let mut value: Value = serde_json::from_str(json).unwrap();
        serde_json::from_value(value.get_mut("by_owner").map(Value::take).unwrap_or(value)).unwrap()
    }

    fn moves(&self, role: Role) -> bool {
        match &self.attempt.party {
            Some(MovingSet::Wave { applications: names }) => names.contains(&role.name()),
            Some(MovingSet::Rest { applications: names }) => !names.contains(&role.name()),
            None => true,
        }
    }

    fn latest_era(&self) -> u16 {
        self.placed.as_ref().map_or(self.era, |placed| placed.era)
    }
}

impl World {
    /// Follows the keys `switch/route/STEP/TRY`, of which the first one of the highest step counts.
    pub(crate) fn judge_route(&mut self, side: Side, id: usize, record: Record) {
        let (Some(key), Some(value)) = (record.key, record.value) else { return };
        if !key.starts_with("switch/route/") {
            return self.journal.note(format_args!("p{id} {} stores {key}", side.host()));
        }
        let last = self.live.routes[side].clone();
        let next = Route::read(&value);
        if next.step <= last.step {
            return;
        }
        self.live.routes[side] = next.clone();
        let text = format!("p{id} {} makes the {next:?}", side.host());
        self.journal.note(format_args!("{text}"));
        let from =
            now() + if (last.stage, next.stage) == (Stage::Serving, Stage::Preparing) { CALM } else { 0 };
        board(|board| (board.stage, board.hurried) = (next.stage, from..from + HURRIED));
        let has_switched = next.latest_era() > last.latest_era();
        match (last.stage, next.stage) {
            (_, Stage::Holding) => self.live.holding = now(),
            (_, Stage::Promoting) => self.announce(side, &next),
            _ if next.latest_era() > self.live.era => self.follow_switch(side, next.latest_era()),
            (Stage::Promoting, Stage::Serving) if !has_switched => self.judge_fall_back(&text),
            _ => {}
        }
        let route_side = match (last.stage, next.stage) {
            (Stage::Preparing, Stage::Draining | Stage::Holding) => return self.live.held = now(),
            (_, Stage::Serving) => side,
            (_, Stage::Left) => side.other(),
            _ => return,
        };
        if route_side != self.live.route_side() || !self.are_clients_with_their_topics() {
            self.journal.report(Violation::WrongEra, text);
        } else if !has_switched {
            let who = if self.processes[id].is_gateway() { "gateway" } else { "command" };
            self.journal.count(format!("ended by a {who}: {:?} as {:?}", last.stage, next.stage));
        }
    }

    /// Notes that the clients of the last attempt have changed their cluster, and that the route is at this one now.
    fn follow_switch(&mut self, side: Side, era: u16) {
        let live = &mut self.live;
        let (from, route) = live.attempt.take().unwrap();
        let moved = Vec::from_iter(Role::ALL.into_iter().filter(|role| route.moves(*role)));
        let is_return = from == Side::New || moved.iter().any(|role| live.side_of(*role) == Side::New);
        if is_return {
            live.ahead.retain(|wave| !wave.iter().all(|role| moved.contains(role)));
        } else {
            live.ahead.push(moved);
        }
        live.era = era;
        live.switched = Some(now());
        live.has_route_moved = side == Side::New;
        self.ledgers.values_mut().for_each(|ledger| ledger.used_at = ledger.home);
    }

    /// Returns true if each topic is in the cluster of its wave.
    fn are_clients_with_their_topics(&self) -> bool {
        if !self.scenario.has_waves {
            return self.is_home_of_all(self.live.route_side());
        }
        Role::ALL
            .into_iter()
            .all(|role| role.topic().is_none_or(|name| self.ledgers[name].home == self.live.side_of(role)))
    }

    /// Returns true if a client may write to this topic in this cluster, or else to its group or transaction.
    pub(crate) fn belongs(&self, role: Role, topic: Option<&str>, side: Side) -> bool {
        match topic {
            _ if !self.scenario.has_waves => self.is_home_of_all(side),
            Some(topic) => self.ledgers[topic].home == side,
            None => self.live.side_of(role) == side,
        }
    }

    /// Returns true if the clients of another wave are held.
    pub(super) fn is_hold_of_others(&self, role: Role) -> bool {
        let route = &self.live.routes[self.live.route_side()];
        route.stage >= Stage::Holding && !route.moves(role)
    }

    pub(super) fn tempt_stranger(&mut self) {
        let route = &self.live.routes[Side::Old];
        let topic = Role::Stranger.topic().unwrap();
        let is_leaving =
            route.stage == Stage::Promoting && route.attempt.topics.iter().any(|one| one == topic);
        let is_tempted = is_leaving || self.ledgers[topic].home == Side::New;
        board(|board| board.is_tempted = is_tempted);
    }

    /// Notes what the promotion is about to move.
    fn announce(&mut self, side: Side, route: &Route) {
        self.live.attempt = Some((side, route.clone()));
        let held = now() - self.live.holding;
        if self.scenario.weather == Weather::Fair && held > FAIR_HOLD {
            self.journal
                .report(Violation::LongHold, format!("the clients have waited {held} ms without a fault"));
        }
        let states = self
            .ledgers
            .iter()
            .filter(|(name, _)| route.attempt.topics.contains(name))
            .filter_map(|(name, ledger)| Some((name, ledger.states[ledger.home.other()].as_ref()?)));
        let sealed = states.filter(|(_, state)| state.stage == ledger::Stage::Sealed);
        self.live.seals = sealed.map(|(name, state)| (name.clone(), state.step)).collect();
        if route.moves(Role::First) {
            self.live.moving = self.clusters[self.live.side_of(Role::First)].groups[GROUP].shares();
        }
    }

    /// Checks that a command which wakes after a fall-back cannot promote the copies.
    fn judge_fall_back(&mut self, text: &str) {
        if self.live.attempt.take().is_some_and(|(_, route)| route.moves(Role::First)) {
            self.live.moving = None;
        }
        for (name, step) in std::mem::take(&mut self.live.seals) {
            let ledger = &self.ledgers[&name];
            if ledger.states[ledger.home.other()].as_ref().is_some_and(|state| state.step == step) {
                self.journal
                    .report(Violation::StaleSeal, format!("{text}, although {name} can still be promoted"));
            }
        }
    }

    pub(super) fn judge_hold(&mut self, id: usize) {
        let limit = Ms::try_from(LiveOptions::default().hold.as_millis()).unwrap() + SLACK;
        let process = &self.processes[id];
        if process.gateway.look(is_open) != Some(true)
            && process.undisturbed_for().min(now() - self.live.held) > limit
        {
            let state = process.gateway.look(|gateway| (gateway.gate.stage(), gateway.task_errors()));
            self.journal.report(Violation::LongHold, format!("p{id} remains {state:?}"));
        }
    }

    /// Checks that the clients are at the target after a command's success.
    pub(crate) fn judge_arrival(&mut self, id: usize) {
        let is_behind = |id: usize| self.processes[id].undisturbed_for() > SLACK && !self.serves_home(id);
        let has_arrived = match self.processes[id].command.wave {
            Some(wave) => self.has_arrived(wave),
            None => self.stage() == Stage::Left,
        };
        // Another command may be moving the next wave by now.
        if self.processes.iter().any(|other| self.scenario.has_waves && other.is_running_command())
            && has_arrived
        {
            return;
        }
        if !has_arrived || self.live.gateways.into_iter().any(is_behind) {
            self.journal
                .report(Violation::FalseSuccess, format!("p{id} succeeds, but a gateway has not moved"));
        } else if let Some(moving) = &self.live.moving {
            self.journal
                .report(Violation::FalseSuccess, format!("p{id} succeeds, but {moving:?} have not arrived"));
        }
    }

    /// Returns true if a request of a client has reached the source too late for the copies.
    pub(crate) fn has_stranded_requests(&self) -> bool {
        let has_grown = |(name, ledger): (&String, &Ledger)| match ledger.stage(ledger.home) {
            ledger::Stage::Promoted { ends, .. } if ledger.home != self.source => {
                let left = &self.clusters[self.source].topics[name];
                // After the return of a wave, a mirror writes to it.
                *ledger.stage(self.source) != ledger::Stage::Copy
                    && left.logs.iter().map(|log| &log.end).ne(ends)
            }
            _ => false,
        };
        self.live.has_stranded || self.ledgers.iter().any(has_grown)
    }

    pub(crate) fn is_home_of_all(&self, side: Side) -> bool {
        self.ledgers.values().all(|ledger| ledger.home == side)
    }

    pub(super) fn serves_home(&self, id: usize) -> bool {
        let is_at_home = |gateway: &Participant| {
            let eras = gateway.gate.eras();
            let has_side = |role: Role| {
                gateway.is_second(eras.of_application(&role.name())) == (self.live.side_of(role) == Side::New)
            };
            is_open(gateway)
                && eras.failure.is_none()
                && eras.latest() == self.live.era
                && Role::ALL.into_iter().all(has_side)
                && self.are_clients_with_their_topics()
        };
        self.processes[id].gateway.look(is_at_home) == Some(true)
    }

    /// Returns true if a coordinator has seen a later request of this client. The earlier one could do harm without any gateway, but an
    /// undisturbed one must not make that likely.
    pub(crate) fn is_overtaken(&mut self, id: usize, call: &Call) -> bool {
        let Some(role) = call.role.filter(|_| call.is_ordered() && !call.has_begun()) else { return false };
        let arrivals = self.live.arrivals.entry(role).or_default();
        let Some((_, &later)) = arrivals.range(call.correlation_id + 1..).next() else {
            arrivals.insert(call.correlation_id, now());
            return false;
        };
        self.journal.count("clients: overtaken requests".to_owned());
        if now() - later > OVERTAKEN_MAX && !self.processes[id].was_disturbed(&(later..now())) {
            self.journal.report(
                Violation::StaleRequest,
                format!("p{id} forwards {call}, which was overtaken at {later}"),
            );
        }
        true
    }
}

fn is_open(gateway: &Participant) -> bool {
    gateway.gate.stage() < Stage::Draining && gateway.gate.has_lease()
}
