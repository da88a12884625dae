//! Judges the routes and the gateways.

mod clients;

use serde::Deserialize;
use verbatim_admin::migration::LiveOptions;
use verbatim_switch::{Participant, Stage};

use super::board::board;
use crate::applications::GROUP;
use crate::kafka::Side;
use crate::kafka::log::Record;
use crate::kafka::wire::Call;
use crate::ledger;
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
#[derive(Debug, Default, Clone, Copy, Deserialize)]
pub(super) struct Route {
    step: u64,
    era: u16,
    pub(super) stage: Stage,
}

impl World {
    /// Follows the keys `switch/route/STEP/TRY`, of which the first one of the highest step counts.
    pub(crate) fn judge_route(&mut self, side: Side, id: usize, record: Record) {
        let (Some(key), Some(value)) = (record.key, record.value) else { return };
        if !key.starts_with("switch/route/") {
            return self.journal.note(format_args!("p{id} {} stores {key}", side.host()));
        }
        let (last, next): (_, Route) = (self.live.routes[side], serde_json::from_str(&value).unwrap());
        if next.step <= last.step {
            return;
        }
        self.live.routes[side] = next;
        let text = format!("p{id} {} makes the {next:?}", side.host());
        self.journal.note(format_args!("{text}"));
        let from =
            now() + if (last.stage, next.stage) == (Stage::Serving, Stage::Preparing) { CALM } else { 0 };
        board(|board| (board.stage, board.hurried) = (next.stage, from..from + HURRIED));
        match (last.stage, next.stage) {
            (_, Stage::Holding) => self.live.holding = now(),
            (_, Stage::Promoting) => self.announce(side),
            (Stage::Promoting, Stage::Serving) if next.era == last.era => self.judge_fall_back(side, &text),
            _ => {}
        }
        let home = match (last.stage, next.stage) {
            (Stage::Preparing, Stage::Draining | Stage::Holding) => return self.live.held = now(),
            (_, Stage::Serving) => side,
            (_, Stage::Left) => side.other(),
            _ => return,
        };
        if !self.is_home_of_all(home) {
            self.journal.report(Violation::WrongEra, text);
        } else if next.era == last.era {
            let who = if self.processes[id].is_gateway() { "gateway" } else { "command" };
            self.journal.count(format!("ended by a {who}: {:?} as {:?}", last.stage, next.stage));
        }
    }

    /// Notes what the promotion is about to move.
    fn announce(&mut self, source: Side) {
        let held = now() - self.live.holding;
        if self.scenario.weather == Weather::Fair && held > FAIR_HOLD {
            self.journal
                .report(Violation::LongHold, format!("the clients have waited {held} ms without a fault"));
        }
        let states = self
            .ledgers
            .iter()
            .filter_map(|(name, ledger)| Some((name, ledger.states[source.other()].as_ref()?)));
        let sealed = states.filter(|(_, state)| state.stage == ledger::Stage::Sealed);
        self.live.seals = sealed.map(|(name, state)| (name.clone(), state.step)).collect();
        self.live.moving = self.clusters[source].groups[GROUP].shares();
    }

    /// Checks that a command which wakes after a fall-back cannot promote the copies.
    fn judge_fall_back(&mut self, source: Side, text: &str) {
        self.live.moving = None;
        for (name, step) in std::mem::take(&mut self.live.seals) {
            if self.ledgers[&name].states[source.other()].as_ref().is_some_and(|state| state.step == step) {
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
            let state = process.gateway.look(|gateway| (gateway.gate.stage(), gateway.troubles()));
            self.journal.report(Violation::LongHold, format!("p{id} remains {state:?}"));
        }
    }

    /// Checks that the clients are at the target after a command's success.
    pub(crate) fn judge_arrival(&mut self, id: usize) {
        let is_behind = |id: usize| self.processes[id].undisturbed_for() > SLACK && !self.serves_home(id);

        if self.stage() != Stage::Left || self.live.gateways.into_iter().any(is_behind) {
            self.journal
                .report(Violation::FalseSuccess, format!("p{id} succeeds, but a gateway has not moved"));
        } else if let Some(moving) = &self.live.moving {
            self.journal
                .report(Violation::FalseSuccess, format!("p{id} succeeds, but {moving:?} have not arrived"));
        }
    }

    /// Returns true if a request of a client has reached the source too late for the copies.
    pub(crate) fn has_stranded_requests(&self) -> bool {
        self.live.has_stranded || self.ledgers.iter().any(|(name, ledger)| {
            let present = self.clusters[self.source].topics[name].logs.iter().map(|log| &log.end);
            ledger.home != self.source && matches!(ledger.stage(ledger.home), ledger::Stage::Promoted { ends, .. } if present.ne(ends))
        })
    }

    pub(crate) fn is_home_of_all(&self, side: Side) -> bool {
        self.ledgers.values().all(|ledger| ledger.home == side)
    }

    pub(super) fn serves_home(&self, id: usize) -> bool {
        let is_at_home = |gateway: &Participant| {
            let era = gateway.gate.era();
            let side = if gateway.is_second(&era) { Side::New } else { Side::Old };
            is_open(gateway) && era.number == self.live.routes[side].era && self.is_home_of_all(side)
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
