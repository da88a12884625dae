//! The story of a seed: commands under faults, then a calm one that must succeed, and perhaps the same on the way back.

use verbatim_admin::migration::Phase;

use crate::chains;
use crate::faults::{Mishap, Signal, Strike};
use crate::kafka::Side;
use crate::ledger::Stage;
use crate::oracle::{Violation, difference};
use crate::process::{Action, Command, Exit, Process};
use crate::scenario::{Weather, pick, within};
use crate::system::{Ms, now};
use crate::world::{Event, World};

/// The time in which a command must end without faults.
pub(crate) const PATIENCE: Ms = 120_000;
/// The time in which a target stores and applies a log start, if it does not report its intervals.
const HOUSEKEEPING: Ms = 600_000;
/// The time in which the cut-over must be offered, and for which the offer is watched.
const OFFER_WITHIN: Ms = 15_000;
const OFFER_FOR: Ms = 3_000;

impl World {
    pub(crate) fn play(&mut self) {
        self.populate();
        if self.scenario.has_chains {
            self.prepare_chains();
        }
        if self.scenario.weather == Weather::LateChain {
            return self.play_late_chain();
        } else if self.scenario.weather == Weather::Restricted {
            return self.play_restricted();
        } else if self.scenario.is_live {
            self.start_gateways();
        }
        if let Weather::Trap(trap) = self.scenario.weather {
            return self.play_trap(trap);
        } else if self.scenario.weather == Weather::Distant {
            return self.play_distant();
        } else if self.scenario.weather == Weather::StartingMirror {
            return self.play_starting_mirror();
        } else if self.scenario.has_waves {
            self.play_waves();
            return self.excuse_limits();
        }
        self.migrate();
        if self.scenario.returns && self.can_return() {
            self.turn_back();
            self.migrate();
        }
        self.wake_all(|_| true);
        if !self.scenario.is_live {
            // The coordinator ends the transactions of killed commands.
            self.run_until(PATIENCE, |world| {
                world.clusters.0.iter().all(|cluster| !cluster.has_transactions())
            });
        }
        self.excuse_limits();
    }

    fn migrate(&mut self) {
        let weather = self.scenario.weather;
        self.applications.busy_until = now() + pick(&mut self.random, &[0, 500, 1_500, 3_000]);
        self.applications.busy_until += if self.scenario.has_chains { chains::BUSY } else { 0 };
        self.applications.stragglers = self.random.below(4);
        self.applications.may_move = false;
        self.applications.errands = 8;
        if matches!(weather, Weather::Failures | Weather::Storm) {
            self.failures = 1 + self.random.below(8);
        }
        if self.scenario.is_live {
            self.disturb_gateways();
        }
        match weather {
            Weather::Steady => self.watch_offer(),
            Weather::Signals | Weather::Storm => {
                (0..=self.random.below(3)).for_each(|round| self.disturb(round))
            }
            Weather::Overtaking => self.suspend(),
            Weather::Desertion => {
                let id = self.launch(Action::Run, None);
                self.processes[id].strike = Some(Strike::desertion(&mut self.random));
            }
            Weather::Intrusion if self.source == Side::Old => self.suffer_intrusion(),
            Weather::Failures if self.random.one_in(3) => self.lose_source(),
            _ => _ = self.launch(Action::Run, None),
        }
        self.await_all();
        self.settle();
    }

    pub(crate) fn launch(&mut self, action: Action, timeout: Option<Ms>) -> usize {
        let id = self.start(Command { action, source: self.source, timeout, wave: None });
        self.processes[id].confirm();
        id
    }

    fn watch_offer(&mut self) {
        self.applications.busy_until = Ms::MAX;
        let id = self.start(Command { action: Action::Run, source: self.source, timeout: None, wave: None });
        let is_offered = |world: &Self| world.processes[id].phase == Phase::Waiting;
        if !self.run_until(OFFER_WITHIN, is_offered) || self.run_until(OFFER_FOR, |world| !is_offered(world))
        {
            let Process { obstacle, exit, .. } = &self.processes[id];
            self.journal.report(
                Violation::NoOffer,
                format!("p{id} has the obstacle {obstacle:?} and the exit {exit:?}"),
            );
        }
        self.applications.busy_until = now() + within(&mut self.random, 0..500);
        self.processes[id].confirm();
    }

    /// Starts a command that gets a signal. Sometimes, the next one does not wait for that.
    fn disturb(&mut self, round: u64) {
        let action = if round > 0 && self.random.one_in(3) { Action::Abort } else { Action::Run };
        let timeout = self.random.one_in(5).then(|| within(&mut self.random, 100..5_000));
        let id = self.launch(action, timeout);
        self.processes[id].strike = Some(if self.strikes_in_switch(action) {
            use Signal::{CutOff, Kill, Pause, Stop, Suspend};
            let side = pick(&mut self.random, &Side::ALL);
            Strike::in_switch(&mut self.random, &[Kill, Kill, Stop, Pause, Suspend, CutOff(side)])
        } else {
            Strike::new(&mut self.random, action)
        });
        let limit = if self.random.one_in(4) { within(&mut self.random, 0..4_000) } else { PATIENCE };
        self.run_until(limit, |world| !world.processes[id].is_running());
    }

    fn strikes_in_switch(&mut self, action: Action) -> bool {
        self.scenario.is_live && action == Action::Run && !self.random.one_in(6)
    }

    /// Lets an intruder come early, because no command could notice a record between its last check and its deletion or promotion.
    fn suffer_intrusion(&mut self) {
        let id = self.launch(Action::Run, None);
        let mut limit = within(&mut self.random, 300..3_000);
        if self.random.one_in(2) {
            self.processes[id].strike = Some(Strike::kill(Phase::CuttingOver));
            limit = PATIENCE;
        }
        self.run_until(limit, |world| {
            !world.processes[id].is_running()
                || world.ledgers.values().any(|ledger| *ledger.stage(Side::New) == Stage::Sealed)
        });
        if !self.processes[id].is_running() {
            self.run_until(PATIENCE, Self::is_undisturbed);
        }
        self.intrude();
        self.await_all();
        self.launch(Action::Abort, None);
    }

    fn suspend(&mut self) {
        let action = if self.random.one_in(4) { Action::Abort } else { Action::Run };
        if action == Action::Abort {
            let id = self.launch(Action::Run, None);
            self.processes[id].strike = Some(Strike::kill(Phase::CuttingOver));
            self.await_all();
        }
        let id = self.launch(action, None);
        self.processes[id].strike = Some(if self.strikes_in_switch(action) {
            Strike::in_switch(&mut self.random, &[Signal::Suspend])
        } else {
            Strike::suspension(&mut self.random, action)
        });
        self.await_all();
        // Otherwise, the calm command would have to abort too.
        if action == Action::Abort {
            self.launch(action, None);
        }
    }

    /// Takes the source away while the command waits for its silence.
    fn lose_source(&mut self) {
        let id = self.launch(Action::Run, None);
        self.run_until(PATIENCE, |world| {
            let process = &world.processes[id];
            !process.is_running()
                || process.phase >= Phase::CuttingOver && now() >= world.applications.busy_until
        });
        self.journal.note(format_args!("FAULT Outage of the source"));
        self.befall(self.source, Mishap::Outage);
    }

    pub(crate) fn await_all(&mut self) {
        let limit = PATIENCE + if self.scenario.weather == Weather::Restricted { HOUSEKEEPING } else { 0 };
        if !self.run_until(limit, |world| !world.processes.iter().any(Process::is_running_command))
            && self.journal.finding.is_none()
        {
            let id = self.processes.iter().position(Process::is_running_command).unwrap();
            let Process { command, phase, obstacle, .. } = &self.processes[id];
            self.journal.report(
                Violation::Hang,
                format!("p{id} ({:?}) remains {phase:?}: {obstacle:?}", command.action),
            );
        }
    }

    /// Ends the faults, and completes or aborts the migration. Suspended commands sleep on.
    fn settle(&mut self) {
        self.failures = 0;
        self.applications.stragglers = 0;
        self.applications.busy_until = 0;
        if self.scenario.is_live {
            self.calm_gateways();
        }
        self.run_until(PATIENCE, Self::is_undisturbed);
        self.await_all();
        let Some(action) = self.choose().filter(|_| self.journal.finding.is_none()) else { return };
        self.journal.note(format_args!("all is calm"));
        if self.random.one_in(3) {
            self.store_in_format_1();
        }
        if action == Action::Abort {
            self.dismiss_mirror();
        }
        let mut id = self.launch(action, None);
        self.await_all();
        if self.has_met_sleeping_gateway(id) {
            self.journal.count("calm: repeated because of a suspended gateway".to_owned());
            id = self.launch(action, None);
            self.await_all();
        }
        match &self.processes[id].exit {
            None => return,
            Some(Exit::Success) => self.journal.count(format!("calm: {action:?} from {:?}", self.source)),
            Some(Exit::Problems(_)) if self.has_late_changes() => {
                self.journal.count("calm: late changes reported".to_owned())
            }
            Some(exit) => {
                return self
                    .journal
                    .report(Violation::Refusal, format!("p{id} ({action:?}) ends with {exit:?}"));
            }
        }
        for (name, ledger) in self.ledgers.iter().filter(|_| action == Action::Abort) {
            if ledger.promotion.is_none() && self.clusters[self.source.other()].topics.contains_key(name) {
                self.journal.report(
                    Violation::FalseSuccess,
                    format!("p{id} has aborted, but the copy of {name} remains"),
                );
            }
        }
        self.judge_rest();
        if self.scenario.is_live { self.check_clients() } else { self.use_target() }
    }

    /// Returns true if a transaction has outlasted the hold while a gateway was suspended. Its producer loses a second
    /// each time that it chooses this gateway.
    fn has_met_sleeping_gateway(&self, id: usize) -> bool {
        self.scenario.is_live
            && self.live.gateways.iter().any(|gateway| self.processes[*gateway].is_paused)
            && matches!(&self.processes[id].exit, Some(Exit::Failure(text))
                if text.contains("nothing was promoted within the hold") && text.contains("has an open transaction"))
    }

    /// Returns the command that must succeed. First deletes the copies that only the operator can give up.
    fn choose(&mut self) -> Option<Action> {
        let target = self.source.other();
        let mut must_abort = false;
        let must_run = self.ledgers.values().any(|ledger| ledger.home == target);
        for (name, ledger) in self.ledgers.iter().filter(|(_, ledger)| ledger.home != target) {
            must_abort |= *ledger.stage(target) == Stage::Aborted;
            let Some(copy) = self.clusters[target].topics.get(name) else { continue };
            let mut logs = self.clusters[self.source].topics.get(name)?.logs.iter().zip(&copy.logs);
            let is_foreign = ledger.promotion.is_none() && copy.has_foreign_records();
            let is_spoiled =
                logs.any(|(source, copy)| difference(source, copy, source.start.max(copy.start)).is_some());
            if is_foreign || is_spoiled && must_run {
                self.journal.note(format_args!("the operator deletes the copy of {name}"));
                self.clusters[target].remove_topic(name);
            } else if is_spoiled {
                self.journal.count(format!("spoiled copies in: {:?}", self.scenario.weather));
                must_abort = true;
            }
        }
        Some(if !must_run && (must_abort || self.random.one_in(4)) { Action::Abort } else { Action::Run })
    }

    fn has_late_changes(&self) -> bool {
        if self.scenario.is_live {
            return self.has_stranded_requests();
        }

        self.ledgers.values().any(|ledger| ledger.promotion.is_some_and(|last| ledger.changed >= last.look))
    }

    fn has_moved(&self) -> bool {
        self.ledgers.values().all(|ledger| ledger.is_complete_at(self.source.other()))
    }

    fn can_return(&self) -> bool {
        self.journal.finding.is_none() && self.has_moved() && !self.has_late_changes()
    }

    pub(crate) fn turn_back(&mut self) {
        // A command without a plan is like a new one, which would rightly move the topics forward again.
        self.wake_all(|process| process.command.action == Action::Run && process.planned.is_none());
        self.pass(500);
        self.journal.note(format_args!("the operator turns back"));
        self.source = Side::New;
        for process in 0..self.processes.len() {
            if self.processes[process].is_paused && self.random.one_in(2) {
                let at = now() + within(&mut self.random, 1..5_000);
                self.schedule(at, Event::Wake { process });
            }
        }
    }

    fn wake_all(&mut self, is_meant: fn(&Process) -> bool) {
        let has_moved = self.has_moved();
        while let Some(id) = self.processes.iter().position(|process| process.is_paused && is_meant(process))
        {
            if self.journal.finding.is_some() {
                return;
            }
            // Much may have happened during a long pause.
            if matches!(self.scenario.weather, Weather::Storm | Weather::Overtaking) {
                let mishap = pick(&mut self.random, &[Mishap::ExpiredProducers, Mishap::Compaction]);
                self.journal.note(format_args!("FAULT {mishap:?} in both clusters"));
                Side::ALL.into_iter().for_each(|side| self.befall(side, mishap));
            }
            self.wake(id);
            self.await_all();
            // Only a promotion is final. After an abort, a woken command may have begun a new migration.
            if has_moved { self.check_finality() } else { self.settle() }
        }
    }

    /// Checks that the topics are unharmed, and that a new command knows of their promotion.
    fn check_finality(&mut self) {
        self.judge_rest();
        let action = pick(&mut self.random, &[Action::Run, Action::Abort]);
        self.launch(action, None);
        self.await_all();
        self.judge_rest();
        if self.scenario.is_live {
            self.check_clients();
        }
    }
}
