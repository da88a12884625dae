//! The story of a mirror that creates, claims and fills the copies while a command makes its plan for them.

use verbatim_admin::migration::Phase;

use crate::kafka::Side;
use crate::operator::PATIENCE;
use crate::oracle::Violation;
use crate::process::{Action, Exit};
use crate::scenario::{Scenario, Weather, within};
use crate::system::now;
use crate::world::{Event, World};

impl Scenario {
    pub(crate) fn set_starting_mirror(&mut self) {
        self.weather = Weather::StartingMirror;
        [self.is_live, self.has_waves, self.grows, self.has_transactions] = [false; 4];
        self.has_mirror = true;
    }
}

impl World {
    pub(crate) fn play_starting_mirror(&mut self) {
        if !self.random.one_in(4) {
            // This leaves topics without a claim, like the placeholders of a wave.
            let name = self.any_topic();
            let id = self.launch(Action::Run, None);
            self.run_until(PATIENCE, |world| world.clusters[Side::New].topics.contains_key(name));
            self.end(id, Exit::Killed);
        }
        let span = 200 * self.scenario.setups[Side::New].latency;
        let at = now() + within(&mut self.random, 1..2 * span);
        self.schedule(at, Event::MirrorRestart);
        self.pass(span);
        let id = self.launch(Action::Run, None);
        self.run_until(PATIENCE, |world| {
            !world.processes[id].is_running() || world.processes[id].phase != Phase::Checking
        });
        if self.processes[id].phase == Phase::Checking {
            self.journal.report(Violation::Refusal, format!("{:?}", self.processes[id].exit));
        }
    }
}
