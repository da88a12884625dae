//! The stories of races that random faults produce only once in thousands of seeds.

use verbatim_admin::migration::Phase;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_mirror::fence::MARKER;
use verbatim_protocol::names::{RECEIPT_PREFIX, STATE_TOPIC};
use verbatim_switch::Stage;

use crate::applications::{APPLICATION, GROUP, TOPICS};
use crate::faults::{Fault, Signal, Strike};
use crate::kafka::acls::{Acl, Operation};
use crate::kafka::log::Author;
use crate::kafka::wire::Call;
use crate::kafka::{Partition, Side};
use crate::ledger::{self, Ledger, Property};
use crate::network::LATE_REQUEST_MAX;
use crate::operator::PATIENCE;
use crate::oracle::Violation;
use crate::process::{Action, Command, Exit};
use crate::scenario::{pick, within};
use crate::sockets::Packet;
use crate::system::{Ms, START, now};
use crate::world::{Event, TICK, World};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trap {
    /// An abort of the way back is suspended before it restores the fence, and other commands complete the way back.
    LateFence,
    /// A command is killed while it fills a copy up to the log start offset, which then rises.
    RisingStart,
    /// A commit arrives after its connection has broken. After its repetition, it could overwrite the commit of a consumer.
    LateCommit,
    /// The return of a wave is killed, and the operator tries to move another wave.
    UnfinishedReturn,
    /// The checks of a busy cluster outlast a step, and must not be repeated. The adoption ends while the next step is being written,
    /// or waits for a block of producer ids.
    SlowPreparation,
    /// In such a preparation, the command is suspended before it writes a step, and another command takes that step.
    LostStep,
    /// An abort removes the intent of a suspended command, which then creates its topics and gets no response.
    LateCreation,
    /// The way back is aborted, and the source deletes or compacts away what it has copied.
    AbortedReturn,
    /// A mirror starts while the way back through gateways ends, and copies the topics that have just returned.
    MirroredReturn,
}

/// The moment at which the suspended abort wakes.
#[derive(Debug, Clone, Copy)]
enum Waking {
    AtRandom,
    /// The promotion has deleted the denials, but not yet the marker of the fence.
    WithinRemoval,
    AfterReturn,
    /// The topics have left the old cluster again, so its fence must stay.
    AfterNextMove,
}

impl Trap {
    pub(crate) const ALL: [Self; 9] = [
        Self::LateFence,
        Self::RisingStart,
        Self::LateCommit,
        Self::UnfinishedReturn,
        Self::SlowPreparation,
        Self::LostStep,
        Self::LateCreation,
        Self::AbortedReturn,
        Self::MirroredReturn,
    ];
}

impl World {
    pub(crate) fn play_trap(&mut self, trap: Trap) {
        match trap {
            Trap::LateFence => self.restore_fence_late(),
            Trap::RisingStart => self.interrupt_start(),
            Trap::LateCommit => self.commit_late(),
            Trap::UnfinishedReturn => self.interrupt_return(),
            Trap::SlowPreparation => self.prepare_slowly(),
            Trap::LostStep => self.lose_step(),
            Trap::LateCreation => self.create_late(),
            Trap::AbortedReturn => self.abort_return(),
            Trap::MirroredReturn => self.mirror_return(),
        }
    }

    fn restore_fence_late(&mut self) {
        use Waking::{AfterNextMove, AfterReturn, AtRandom, WithinRemoval};
        self.move_from(Side::Old);
        self.source = Side::New;
        let id = self.start(Command { action: Action::Run, source: Side::New, timeout: None, wave: None });
        self.run_until(PATIENCE, |world| world.processes[id].phase == Phase::Waiting);
        self.processes[id].stop();
        self.await_all();
        let strike = Strike::at(Phase::Checking, "CreateAcls", Fault::Before(Signal::Suspend));
        let late = self.launch(Action::Abort, None);
        self.spring(late, strike);
        self.launch(Action::Abort, None);
        self.await_all();
        let waking = pick(&mut self.random, &[AtRandom, WithinRemoval, AfterReturn, AfterNextMove]);
        self.journal.count(format!("wakes: {waking:?}"));
        match waking {
            AtRandom => {
                let id = self.launch(Action::Run, None);
                self.run_until(PATIENCE, |world| world.processes[id].phase >= Phase::CuttingOver);
                let time = within(&mut self.random, 0..self.scenario.quiet + 1_000);
                self.pass(time);
            }
            WithinRemoval => {
                self.launch(Action::Run, None);
                self.run_until(PATIENCE, |world| {
                    world.clusters[Side::Old].allows(APPLICATION, Operation::Write, TOPICS[0])
                });
            }
            AfterReturn => self.move_from(Side::New),
            AfterNextMove => [Side::New, Side::Old].into_iter().for_each(|side| self.move_from(side)),
        }
        let has_returned = self.ledgers.values().any(|ledger| ledger.home == Side::Old);
        self.wake(late);
        self.await_all();
        if has_returned && self.processes[late].exit == Some(Exit::Success) {
            self.journal.report(Violation::FalseSuccess, format!("p{late} claims to have undone the return"));
        }
        self.judge_rest();
    }

    fn interrupt_start(&mut self) {
        let partition = Partition::new(TOPICS[0], 0);
        self.delete_all_records(&partition);
        let id = self.launch(Action::Run, None);
        self.spring(id, Strike::at(Phase::Copying, "Produce", Fault::After(Signal::Kill)));
        self.delete_all_records(&partition);
        self.move_from(Side::Old);
    }

    fn commit_late(&mut self) {
        let id = self.launch(Action::Run, None);
        let receipts = format!("{RECEIPT_PREFIX}{GROUP}");
        self.run_until(PATIENCE, |world| world.clusters[Side::New].groups.contains_key(&receipts));
        self.spring(id, Strike::at(Phase::Copying, "OffsetCommit", Fault::LateRequest));
        let has_offsets = |world: &Self| {
            (0..2).any(|index| Property::Offset(index).read(&world.clusters[Side::New], TOPICS[0]).is_some())
        };
        if self.run_until(LATE_REQUEST_MAX - TICK, has_offsets) {
            self.journal.report(Violation::Reordered, "a commit has overtaken an earlier one".to_owned());
        }
        self.await_success(id);
    }

    fn create_late(&mut self) {
        let late = self.launch(Action::Run, None);
        self.run_until(PATIENCE, |world| {
            world.clusters[Side::New].topics.get(STATE_TOPIC).is_some_and(|state| state.logs[0].end > 0)
                || !world.processes[late].is_running()
        });
        self.spring(late, Strike::at(Phase::Copying, "CreateTopics", Fault::Before(Signal::Suspend)));
        let abort = self.launch(Action::Abort, None);
        self.await_success(abort);
        let fault = pick(&mut self.random, &[Fault::LostResponse, Fault::LateRequest]);
        self.processes[late].strike = Some(Strike::at(Phase::Copying, "CreateTopics", fault));
        self.resume(late, false);
        self.await_success(late);
    }

    fn abort_return(&mut self) {
        self.move_from(Side::Old);
        self.source = Side::New;
        let partition = Partition::new(TOPICS[0], 0);
        for _ in 0..=self.random.below(2) {
            self.write_same_key(&partition);
            let id =
                self.start(Command { action: Action::Run, source: Side::New, timeout: None, wave: None });
            self.run_until(PATIENCE, |world| world.processes[id].phase == Phase::Waiting);
            let signal = pick(&mut self.random, &[Signal::Kill, Signal::Stop]);
            self.signal(id, signal);
            self.await_all();
            let abort = self.launch(Action::Abort, None);
            self.await_success(abort);
            let copied = self.clusters[Side::Old].log(TOPICS[0], 0).unwrap().end;
            self.write_same_key(&partition);
            let topic = self.clusters[Side::New].topics.get_mut(TOPICS[0]).unwrap();
            let log = &mut topic.logs[0];
            if topic.configs.contains_key("cleanup.policy") {
                log.compact(log.end);
            } else {
                log.start = copied;
            }
        }
        self.move_from(Side::New);
    }

    fn mirror_return(&mut self) {
        let forward = self.launch(Action::Run, None);
        self.await_success(forward);
        self.source = Side::New;
        let back = self.launch(Action::Run, None);
        self.run_until(PATIENCE, |world| world.processes[back].phase == Phase::Finishing);
        self.scenario.has_mirror = true;
        match self.random.below(3) {
            0 => {
                self.processes[back].is_paused = true;
                self.mirror_beside(back);
            }
            1 => {
                // After its wait for slow producers, the command has just found that the topics are no copies.
                self.pass(3_000);
                self.spring(
                    back,
                    Strike::in_stage(Stage::Left, "DescribeConfigs", Fault::Before(Signal::Suspend)),
                );
                self.mirror_beside(back);
            }
            _ => {
                let at = now() + within(&mut self.random, 1..8_000);
                self.schedule(at, Event::MirrorRestart);
            }
        }
        self.await_success(back);
        self.repeat_return();
        self.await_copies();
        if self.scenario.fences {
            self.return_to_fence();
        }
        self.repeat_return();
        self.check_clients();
    }

    /// Lets a new mirror copy for a while, and then wakes this command.
    fn mirror_beside(&mut self, paused: usize) {
        self.start_mirror();
        self.await_copies();
        self.pass(2_000);
        self.resume(paused, false);
    }

    fn await_copies(&mut self) {
        let is_copy = |ledger: &Ledger| *ledger.stage(Side::New) == ledger::Stage::Copy;
        if !self.run_until(PATIENCE, |world| world.ledgers.values().all(is_copy)) {
            self.journal.report(Violation::MissedTrap, "the mirror copies nothing".to_owned());
        }
    }

    fn repeat_return(&mut self) {
        let id = self.launch(Action::Run, None);
        self.await_success(id);
    }

    /// Repeats the way back while the old cluster has the fence of a further migration.
    fn return_to_fence(&mut self) {
        let marker = Acl::deny(MARKER, Operation::Write, TOPICS[0]);
        self.clusters[Side::Old].acls.insert(marker.clone());
        let id = self.launch(Action::Run, None);
        self.await_all();
        if !matches!(&self.processes[id].exit, Some(Exit::Failure(text)) if text.contains("other direction"))
        {
            self.journal.report(Violation::FalseSuccess, format!("p{id} ignores a further migration"));
        }
        self.clusters[Side::Old].acls.remove(&marker);
    }

    fn write_same_key(&mut self, partition: &Partition) {
        let log = self.clusters[self.source].log(&partition.topic, partition.index).unwrap();
        let value = log.end.to_string();
        let record = NewRecord::new(0, START + now()).key(b"same").value(value.as_bytes());
        log.append(BatchBuilder::new(0).record(record).build().unwrap(), Author::Application).unwrap();
    }

    fn prepare_slowly(&mut self) {
        let id = self.begin_slow_preparation();
        self.clusters[Side::New].refused_ids = pick(&mut self.random, &[0, 8]);
        self.await_success(id);
        if self.live.examinations != 1 {
            let count = self.live.examinations;
            self.journal.report(Violation::Hang, format!("p{id} has examined the clusters {count} times"));
        }
        self.check_clients();
    }

    fn lose_step(&mut self) {
        let late = self.begin_slow_preparation();
        self.spring(late, Strike::at(Phase::Checking, "Route", Fault::Before(Signal::Suspend)));
        self.live.slow_command = None;
        let step = self.route_step();
        let id = self.launch(Action::Run, None);
        self.run_until(PATIENCE, |world| world.route_step() > step);
        // Otherwise the winner's next step would end the late command anyway.
        self.processes[id].is_paused = true;
        self.wake(late);
        self.await_all();
        if self.route_step() != step + 1 {
            return self
                .journal
                .report(Violation::FalseSuccess, format!("p{late} has gone on after losing a step"));
        }
        self.processes[id].is_paused = false;
        self.await_success(id);
        self.check_clients();
    }

    fn begin_slow_preparation(&mut self) -> usize {
        let id = self.launch(Action::Run, None);
        self.live.slow_command = Some(id);
        self.run_until(PATIENCE, |world| world.stage() == Stage::Preparing);
        id
    }

    /// Returns the time that a broker takes for this request during a slow preparation.
    pub(crate) fn slowness(&mut self, id: usize, packet: &Packet) -> Option<Ms> {
        let command = self.live.slow_command?;
        match (packet.calls.last()?.kind(), packet.connection.side) {
            // Such a write is often still in flight when the examination is due.
            ("IdempotentWrite", _) if self.live.examinations == 0 => Some(7_000),
            _ if id != command || self.stage() != Stage::Preparing => None,
            ("DescribeProducers", Side::Old) => Some(3_000),
            ("DescribeConfigs", Side::New) if packet.calls.iter().any(Call::describes_broker) => {
                self.live.examinations += 1;
                Some(3_000)
            }
            ("InitProducerId", Side::New) => Some(600),
            ("Route", _) => Some(1_200),
            _ => None,
        }
    }

    /// Writes a batch, and moves the source's log start offset behind it.
    fn delete_all_records(&mut self, partition: &Partition) {
        self.end_transactions(1);
        self.write(Side::Old, partition, false);
        let log = self.clusters[Side::Old].log(&partition.topic, partition.index).unwrap();
        log.start = log.end;
    }

    fn move_from(&mut self, side: Side) {
        self.source = side;
        let id = self.launch(Action::Run, None);
        self.await_success(id);
        self.use_target();
    }

    pub(crate) fn await_success(&mut self, id: usize) {
        self.await_all();
        if let Some(exit) = self.processes[id].exit.as_ref().filter(|exit| **exit != Exit::Success) {
            self.journal.report(Violation::Refusal, format!("p{id} ends with {exit:?}"));
        }
        self.judge_rest();
    }

    /// Runs a command until it meets this fault. A story must not pass without its race.
    fn spring(&mut self, id: usize, strike: Strike) {
        self.processes[id].strike = Some(strike);
        if !self.run_until(PATIENCE, |world| world.processes[id].strike.is_none()) {
            self.journal.report(Violation::MissedTrap, format!("p{id} has not sent the request"));
        }
    }
}
