//! The story of a seed that migrates in waves: each step under faults, then calm commands that must succeed.

use std::collections::BTreeSet;

use verbatim_admin::migration::{WaveChoice, WaveMember};

use crate::applications::TOPICS;
use crate::faults::{Signal, Strike};
use crate::kafka::Side;
use crate::kafka::clients::Role;
use crate::ledger::Stage;
use crate::oracle::{Violation, difference};
use crate::process::{Action, Command, Exit};
use crate::scenario::{Weather, pick, within};
use crate::system::{Ms, now};
use crate::world::{Event, World};

const PATIENCE: Ms = 180_000;
/// The time in which the gateways see each client at work, and a mirror that has started again takes its partitions.
const OBSERVATION: Ms = 12_000;
const READERS: [Role; 3] = [Role::First, Role::Second, Role::Visitor];

/// The value of `--wave`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wave {
    Readers,
    Orders,
    Payments,
    ReadersAndPayments,
    Rest,
    /// The waves from this number on return.
    Back(usize),
    /// This wave returns alone.
    Return(&'static Self),
}

/// The steps of a migration. The commands of one step run at the same time.
const PLANS: [&[&[Wave]]; 8] = {
    use Wave::{Orders, Payments, Readers, ReadersAndPayments, Rest};
    [
        &[&[Readers], &[Orders], &[Payments], &[Rest]],
        &[&[Orders], &[Payments], &[Readers], &[Rest]],
        &[&[Payments], &[Orders, Readers], &[Rest]],
        &[&[Readers, Orders], &[Rest]],
        &[&[Orders], &[Payments, Rest]],
        &[&[Orders], &[ReadersAndPayments], &[Rest]],
        &[&[Payments], &[Rest]],
        &[&[Readers], &[Rest]],
    ]
};

impl Wave {
    fn roles(self) -> Vec<Role> {
        match self {
            Self::Readers => READERS.into(),
            Self::Orders => vec![Role::Stranger],
            Self::Return(wave) => wave.roles(),
            Self::Payments => vec![Role::Transactional, Role::Unacknowledged],
            Self::ReadersAndPayments => [Self::Readers.roles(), Self::Payments.roles()].concat(),
            Self::Rest | Self::Back(_) => Role::ALL.into(),
        }
    }

    const fn is_return(self) -> bool {
        matches!(self, Self::Back(_) | Self::Return(_))
    }

    pub(crate) fn choice(self) -> Option<WaveChoice> {
        let members = self.roles().into_iter().flat_map(|role| {
            let topic = role.topic().map(|topic| WaveMember::Topic(topic.to_owned()));
            topic.into_iter().chain([WaveMember::Application(role.name())])
        });
        match self {
            Self::Rest => None,
            Self::Back(number) => Some(WaveChoice::Number(number)),
            _ => Some(WaveChoice::Named(members.collect())),
        }
    }
}

impl World {
    pub(crate) fn play_waves(&mut self) {
        self.pass(OBSERVATION);
        let plan = pick(&mut self.random, &PLANS);
        let mut returns = self.random.below(3);
        while let Some(step) = plan.iter().find(|step| !step.iter().all(|wave| self.has_arrived(*wave))) {
            if !self.take_step(step) {
                return;
            } else if returns > 0 && self.random.one_in(2) {
                let latest = self.live.ahead.len();
                let is_complete = self.has_arrived(Wave::Rest);
                let number = if self.random.one_in(4) { 1 + self.random.index(latest) } else { latest };
                let moved =
                    Vec::from_iter(plan.iter().copied().flatten().filter(|wave| self.has_arrived(**wave)));
                let back = match is_complete || self.random.one_in(2) {
                    true => Wave::Back(number),
                    false => Wave::Return(pick(&mut self.random, &moved)),
                };
                returns -= 1;
                // After that, the topics are no copies, and a new migration would have to continue them.
                if !self.take_step(&[back]) || is_complete && number == 1 {
                    break;
                }
            }
        }
        self.wake_commands(true);
        if self.can_go_on() {
            self.judge_rest();
            self.check_clients();
        }
    }

    /// Kills a return before it has made its topics copies again. Another wave moves, and then this one.
    pub(crate) fn interrupt_return(&mut self) {
        self.pass(OBSERVATION);
        if ![Wave::Readers, Wave::Payments].into_iter().all(|wave| self.move_calmly(wave)) {
            return self.journal.report(Violation::MissedTrap, "the first waves have not moved".to_owned());
        }
        self.source = Side::New;
        let id = self.launch_wave(Wave::Back(2));
        self.run_until(PATIENCE, |world| world.has_arrived(Wave::Back(2)));
        self.signal(id, Signal::Kill);
        self.pass(OBSERVATION);
        self.source = Side::Old;
        for wave in [Wave::Orders, Wave::Payments] {
            if !self.move_calmly(wave) {
                return self.journal.report(Violation::Refusal, format!("{wave:?} has not moved"));
            }
        }
        self.judge_rest();
        self.check_clients();
    }

    pub(crate) fn has_arrived(&self, wave: Wave) -> bool {
        match wave {
            Wave::Back(number) => self.live.ahead.len() < number,
            Wave::Return(wave) => !self.has_arrived(*wave),
            Wave::Rest => self.live.route_side() == Side::New,
            _ => wave.roles().iter().all(|role| self.live.side_of(*role) == Side::New),
        }
    }

    /// Returns false if the story ends here.
    fn take_step(&mut self, waves: &[Wave]) -> bool {
        self.journal.note(format_args!("the operator moves {waves:?}"));
        self.source = if waves.iter().any(|wave| wave.is_return()) { Side::New } else { Side::Old };
        self.live.step_begun = now();

        self.disturb_step(waves);
        self.await_all();
        self.failures = 0;
        self.calm_gateways();
        self.run_until(PATIENCE, Self::is_undisturbed);
        self.await_all();
        self.pass(if self.scenario.weather == Weather::Fair { 500 } else { OBSERVATION });
        self.journal.note(format_args!("all is calm"));
        if !waves.iter().all(|wave| self.can_go_on() && self.move_calmly(*wave)) {
            return false;
        }
        self.wake_commands(false);
        self.judge_rest();
        self.check_clients();
        self.can_go_on()
    }

    fn disturb_step(&mut self, waves: &[Wave]) {
        use Signal::{CutOff, Kill, Pause, Stop, Suspend};
        let weather = self.scenario.weather;
        if matches!(weather, Weather::Failures | Weather::Storm) {
            self.failures = 1 + self.random.below(8);
        }
        self.disturb_gateways();
        for process in 0..self.processes.len() {
            if self.processes[process].is_paused
                && !self.processes[process].is_gateway()
                && self.random.one_in(2)
            {
                let at = now() + within(&mut self.random, 1..8_000);
                self.schedule(at, Event::Wake { process });
            }
        }
        for wave in waves {
            let id = self.launch_wave(*wave);
            let side = pick(&mut self.random, &Side::ALL);
            self.processes[id].strike = match weather {
                Weather::Signals | Weather::Storm => Some(Strike::in_switch(
                    &mut self.random,
                    &[Kill, Kill, Stop, Pause, Suspend, CutOff(side)],
                )),
                Weather::Overtaking => Some(Strike::in_switch(&mut self.random, &[Suspend])),
                Weather::Desertion => Some(Strike::desertion(&mut self.random)),
                _ => None,
            };
            let delay = pick(&mut self.random, &[1, 1_000, 4_000, 7_000]);
            let delay = within(&mut self.random, 0..delay);
            self.pass(delay);
        }
    }

    fn launch_wave(&mut self, wave: Wave) -> usize {
        let command = Command { action: Action::Run, source: self.source, timeout: None, wave: Some(wave) };
        let id = self.start(command);
        self.processes[id].confirm();
        id
    }

    fn move_calmly(&mut self, wave: Wave) -> bool {
        // Once the last wave has moved, the others have no command of their own.
        let is_overtaken = !wave.is_return() && self.has_arrived(Wave::Rest);
        let chosen = if is_overtaken { Wave::Rest } else { wave };
        let id = self.launch_wave(chosen);
        self.await_all();
        match &self.processes[id].exit {
            Some(Exit::Success) => {
                self.journal.count(format!("calm: {}", format!("{wave:?}").split('(').next().unwrap()))
            }
            Some(exit) if self.can_go_on() => {
                self.journal.report(Violation::Refusal, format!("p{id} ({wave:?}) ends with {exit:?}"))
            }
            _ => self.journal.count("calm: late changes reported".to_owned()),
        }
        self.can_go_on()
    }

    /// Wakes all suspended commands, or those without a plan. They are like new ones, and would rightly undo a later step.
    fn wake_commands(&mut self, are_all: bool) {
        for id in 0..self.processes.len() {
            let process = &self.processes[id];
            if process.is_paused && process.command.wave.is_some() && (are_all || process.planned.is_none()) {
                self.wake(id);
                self.await_all();
            }
        }
    }

    /// Returns false after a violation, and after a fault that only the operator can repair.
    fn can_go_on(&self) -> bool {
        let is_spoiled = |name: &&str| {
            let home = self.ledgers[*name].home;
            let ledger = &self.ledgers[*name];
            let Some(copy) = self.clusters[home.other()].topics.get(*name) else { return false };
            let mut logs = self.clusters[home].topics[*name].logs.iter().zip(&copy.logs);
            *ledger.stage(home.other()) == Stage::Copy
                && logs.any(|(source, copy)| difference(source, copy, source.start.max(copy.start)).is_some())
        };
        self.journal.finding.is_none() && !self.has_stranded_requests() && !TOPICS.iter().any(is_spoiled)
    }

    /// Returns the topics that a command must have moved when it succeeds.
    pub(crate) fn topics_of(&self, wave: Wave) -> BTreeSet<&'static str> {
        match wave {
            Wave::Rest => TOPICS.into(),
            // The route shows where their writers are.
            Wave::Back(_) | Wave::Return(_) => BTreeSet::new(),
            _ => wave.roles().iter().filter_map(|role| role.topic()).collect(),
        }
    }
}
