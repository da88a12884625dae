//! Chooses the faults, each at a request, and applies those that concern processes and clusters.

use verbatim_admin::migration::Phase;
use verbatim_protocol::names::STATE_TOPIC;
use verbatim_sim::Random;

use crate::kafka::Side;
use crate::process::{Action, Exit};
use crate::scenario::{pick, within};
use crate::sockets::{self, Packet};
use crate::system::{Ms, START, now};
use crate::world::{Event, World};

/// The time that a client may wait before it repeats a request.
const BACKOFF: Ms = 2_000;
/// No client gives up on a response earlier, and no undisturbed one takes longer.
const TIMEOUT_MIN: Ms = 9_000;
const ROUND_TRIP_MAX: Ms = 15;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Fault {
    /// Between the last check and the write of the request.
    Before(Signal),
    /// Between the write and the response.
    After(Signal),
    LostRequest,
    /// It arrives after its connection was closed.
    LateRequest,
    LostResponse,
    LateResponse,
    /// The leader lacks replicas for this one write, and has just forgotten the producers of old records.
    RefusedWrite,
    Cluster(Mishap),
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Signal {
    Kill,
    Stop,
    /// For some seconds.
    Pause,
    /// Until other commands have finished.
    Suspend,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Mishap {
    NewLeaders,
    NewCoordinator,
    ExpiredProducers,
    Compaction,
    /// All brokers lose the log start offsets that they have not stored.
    Crash,
    Outage,
}

/// The signal that awaits a process.
#[derive(Clone, Copy)]
pub(crate) struct Strike {
    from: Phase,
    /// The only kind of change at which it comes.
    aim: Option<&'static str>,
    rarity: u64,
    fault: Fault,
}

impl Strike {
    pub(crate) fn new(random: &mut Random, action: Action) -> Self {
        use Phase::{Checking, Copying, CuttingOver, Finishing, Promoting};
        use Signal::{Kill, Pause, Stop, Suspend};
        let from = pick(
            random,
            &[
                Checking,
                Copying,
                Copying,
                CuttingOver,
                CuttingOver,
                CuttingOver,
                Promoting,
                Promoting,
                Finishing,
            ],
        );
        let signal = pick(random, &[Kill, Kill, Stop, Pause, Pause, Suspend, Suspend, Suspend]);
        Self {
            from: if action == Action::Abort { Checking } else { from },
            aim: None,
            rarity: pick(random, &[2, 4, 8]),
            fault: if random.one_in(2) { Fault::Before(signal) } else { Fault::After(signal) },
        }
    }

    pub(crate) const fn kill(from: Phase) -> Self {
        Self { from, aim: None, rarity: 1, fault: Fault::After(Signal::Kill) }
    }

    pub(crate) fn suspension(random: &mut Random, action: Action) -> Self {
        let early = [
            "Produce",
            "WriteTxnMarkers",
            "OffsetCommit",
            "CreateAcls",
            "IncrementalAlterConfigs",
            "Proposal",
        ];
        let (from, aims): (_, &[_]) = match action {
            Action::Abort => (Phase::Checking, &["DeleteTopics", "DeleteGroups", "DeleteAcls", "Proposal"]),
            Action::Run if random.one_in(2) => (Phase::Copying, &early),
            Action::Run => (
                Phase::CuttingOver,
                &["Proposal", "Proposal", "CreateAcls", "DeleteAcls", "IncrementalAlterConfigs"],
            ),
        };
        Self {
            from,
            aim: Some(pick(random, aims)),
            rarity: pick(random, &[1, 2]),
            fault: Fault::Before(Signal::Suspend),
        }
    }
}

impl World {
    pub(crate) fn draw_fault(&mut self, id: usize, packet: &Packet) -> Option<Fault> {
        let (process, random, call) = (&mut self.processes[id], &mut self.random, packet.calls.last()?);
        let rarity = match call.kind() {
            _ if !process.is_running() => return None,
            _ if !call.is_change() => 120,
            "State" => 5,
            _ => 1,
        };
        let fault = match process.strike.take_if(|strike| {
            process.phase >= strike.from
                && strike.aim.is_none_or(|aim| call.is_change() && aim == call.kind())
                && random.one_in(strike.rarity * rarity)
        }) {
            Some(strike) => strike.fault,
            None if self.failures > 0 && random.one_in(rarity * spacing(process.phase, call.kind())) => {
                self.failures -= 1;
                process.delays.push(now()..now() + BACKOFF);
                if call.kind() == "EndTxn" && random.one_in(2) {
                    Fault::Cluster(Mishap::NewCoordinator)
                } else if ["Produce", "WriteTxnMarkers"].contains(&call.kind()) && random.one_in(3) {
                    Fault::RefusedWrite
                } else {
                    failure(random)
                }
            }
            None => return None,
        };
        self.journal.note(format_args!("p{id} FAULT {fault:?} at {} {call}", packet.connection));
        self.journal.count(format!("faults: {fault:?}"));
        self.journal.count(format!("faults at: {}", if call.is_change() { call.kind() } else { "a read" }));
        self.journal.count(format!("faults in: {:?}", process.phase));
        Some(fault)
    }

    pub(crate) fn signal(&mut self, id: usize, signal: Signal) {
        match signal {
            Signal::Kill => self.end(id, Exit::Killed),
            Signal::Stop => self.processes[id].migration.stop(),
            Signal::Suspend => self.processes[id].is_paused = true,
            Signal::Pause => {
                self.processes[id].is_paused = true;
                let at = now() + within(&mut self.random, 100..12_000);
                self.schedule(at, Event::Wake { process: id });
            }
        }
    }

    pub(crate) fn wake(&mut self, id: usize) {
        let process = &mut self.processes[id];
        if !std::mem::take(&mut process.is_paused) {
            return;
        }
        let is_stopped = self.random.one_in(3);
        self.journal.note(format_args!("p{id} wakes{}", if is_stopped { " and is stopped" } else { "" }));
        process.delays.push(process.clock..now());
        if is_stopped {
            process.migration.stop();
        }
        process
            .sent_late
            .extend(process.held.iter().flat_map(|packet| &packet.calls).map(|call| call.kind().to_owned()));
        // A real process begins to wait for a response after its write. This one has begun before its pause, and must not time out.
        if now() - process.clock > TIMEOUT_MIN {
            process.resumes = now() + ROUND_TRIP_MAX;
        }
        std::mem::take(&mut process.held).into_iter().for_each(|packet| self.send(id, packet));
    }

    pub(crate) fn befall(&mut self, side: Side, mishap: Mishap) {
        let cluster = &mut self.clusters[side];
        let (brokers, mut until) = (cluster.setup.brokers, now());
        let logs = cluster.topics.values_mut().flat_map(|topic| &mut topic.logs);
        match mishap {
            Mishap::NewLeaders => logs.for_each(|log| log.elect((log.leader + 1) % brokers)),
            Mishap::NewCoordinator => cluster.coordinator = (cluster.coordinator + 1) % brokers,
            // Only the records from before the simulation are old enough.
            Mishap::ExpiredProducers => logs.for_each(|log| log.expire_producers(START)),
            Mishap::Compaction => {
                cluster.log(STATE_TOPIC, 0).into_iter().for_each(|log| log.compact(log.end))
            }
            Mishap::Crash => logs.for_each(|log| log.crash()),
            Mishap::Outage if sockets::is_down(side) => {}
            Mishap::Outage => {
                until += pick(&mut self.random, &[200, 2_500, 4_000, 8_000]);
                sockets::set_down(side, true);
                self.outages[side].push(now()..until);
                self.schedule(until, Event::Recovery(side));
            }
        }
        if matches!(mishap, Mishap::NewLeaders | Mishap::NewCoordinator) {
            let repeated = self.clusters[side].repeat_markers();
            self.judge_repeated(side, &repeated);
        }
        self.processes.iter_mut().for_each(|process| {
            process.delays.push(now()..until + BACKOFF * if until > now() { 2 } else { 1 })
        });
    }
}

/// Returns the average number of changes between two failures, so that some remain for the later phases.
fn spacing(phase: Phase, kind: &str) -> u64 {
    match phase {
        Phase::Checking | Phase::Preparing => 30,
        Phase::Copying | Phase::Waiting if kind != "EndTxn" => 7,
        _ => 3,
    }
}

fn failure(random: &mut Random) -> Fault {
    use Fault::{LateRequest, LateResponse, LostRequest, LostResponse};
    use Mishap::{Compaction, Crash, ExpiredProducers, NewCoordinator, NewLeaders, Outage};
    if random.one_in(2) {
        pick(random, &[LostRequest, LateRequest, LateRequest, LostResponse, LostResponse, LateResponse])
    } else {
        Fault::Cluster(pick(
            random,
            &[NewLeaders, NewLeaders, NewCoordinator, ExpiredProducers, Compaction, Crash, Outage, Outage],
        ))
    }
}
