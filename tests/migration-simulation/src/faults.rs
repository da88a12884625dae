//! Chooses the faults, each at a request, and applies those that concern processes and clusters.

use verbatim_admin::migration::Phase;
use verbatim_fakes::Random;
use verbatim_protocol::names::{GATEWAYS_TOPIC, STATE_TOPIC};
use verbatim_switch::Stage;

use crate::kafka::Side;
use crate::kafka::wire::Call;
use crate::live::is_hurried;
use crate::process::{Action, Exit};
use crate::scenario::{Weather, pick, within};
use crate::sockets::{self, Packet};
use crate::system::{Ms, START, now};
use crate::world::{Event, World};

/// The time that a client may wait before it repeats a request.
const BACKOFF: Ms = 2_000;
/// No client gives up on a response earlier, and no undisturbed one takes longer.
const TIMEOUT_MIN: Ms = 9_000;
const ROUND_TRIP_MAX: Ms = 15;
/// The time in which a process notices that a request has got no response.
const UNANSWERED: Ms = 10_000;
/// Longer than a hold takes, so that a moving reader is ahead of its copy.
const MIRROR_LAG: Ms = 400;
const MIRROR_SLOW_FOR: Ms = 20_000;
/// The stages of a switch, each with a number of requests that a process may well make in it.
const STAGES: [(Stage, u64); 8] = [
    (Stage::Preparing, 15),
    (Stage::Draining, 6),
    (Stage::Holding, 8),
    (Stage::Holding, 60),
    (Stage::Promoting, 6),
    (Stage::Promoting, 12),
    (Stage::Promoting, 30),
    (Stage::Left, 40),
];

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
    /// The leader gets to the write of a client only at this time, or just after the promotion.
    SlowWrite {
        until: Ms,
        is_refused: bool,
    },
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
    /// For longer than a gateway's lease.
    LongPause,
    CutOff(Side),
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
    /// For some time, only the leaders are in sync.
    LostFollowers,
}

/// The signal that awaits a process.
#[derive(Clone, Copy)]
pub(crate) struct Strike {
    from: Phase,
    /// The only stage of the route in which it comes. Reads are then struck as often as changes.
    stage: Option<Stage>,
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
            stage: None,
            aim: None,
            rarity: pick(random, &[2, 4, 8]),
            fault: if random.one_in(2) { Fault::Before(signal) } else { Fault::After(signal) },
        }
    }

    pub(crate) fn in_switch(random: &mut Random, signals: &[Signal]) -> Self {
        let (stage, rarity) = pick(random, &STAGES);
        let signal = pick(random, signals);
        let fault = pick(random, &[Fault::Before(signal), Fault::After(signal)]);
        Self { from: Phase::Checking, stage: Some(stage), aim: None, rarity, fault }
    }

    pub(crate) fn of_gateway(random: &mut Random, may_suspend: bool) -> Self {
        use Signal::{CutOff, Kill, LongPause, Pause, Stop, Suspend};
        let longest = if may_suspend { Suspend } else { LongPause };
        let strike = Self::in_switch(
            random,
            &[Kill, Kill, Stop, Stop, Pause, longest, CutOff(Side::Old), CutOff(Side::New)],
        );
        if random.one_in(3) {
            Self {
                stage: Some(Stage::Left),
                aim: Some(pick(random, &["JoinGroup", "SyncGroup"])),
                rarity: 2,
                ..strike
            }
        } else {
            strike
        }
    }

    pub(crate) fn of_mirror(random: &mut Random) -> Self {
        use Signal::{CutOff, Kill, Pause, Stop, Suspend};
        let strike =
            Self::in_switch(random, &[Kill, Stop, Pause, Suspend, CutOff(Side::Old), CutOff(Side::New)]);
        let late = Self {
            stage: Some(pick(random, &[Stage::Preparing, Stage::Holding])),
            aim: Some(pick(random, &["Produce", "WriteTxnMarkers", "OffsetCommit", "State"])),
            rarity: 1,
            fault: Fault::Before(Suspend),
            ..strike
        };
        pick(random, &[strike, late])
    }

    pub(crate) const fn stranding() -> Self {
        Self::in_stage(Stage::Serving, "IdempotentWrite", Fault::Before(Signal::Suspend))
    }

    /// Strikes at the first request of this kind in this stage, also if it only reads.
    pub(crate) const fn in_stage(stage: Stage, aim: &'static str, fault: Fault) -> Self {
        Self { from: Phase::Checking, stage: Some(stage), aim: Some(aim), rarity: 1, fault }
    }

    /// Strikes at the first change of this kind.
    pub(crate) const fn at(from: Phase, aim: &'static str, fault: Fault) -> Self {
        Self { from, stage: None, aim: Some(aim), rarity: 1, fault }
    }

    pub(crate) fn desertion(random: &mut Random) -> Self {
        let fault = Fault::Before(pick(random, &[Signal::Kill, Signal::Suspend]));
        Self { from: Phase::Checking, stage: Some(Stage::Promoting), aim: Some("Proposal"), rarity: 1, fault }
    }

    fn hits(&self, call: &Call, stage: Stage, rarity: u64, random: &mut Random) -> bool {
        self.aim.is_none_or(|aim| aim == call.kind())
            && match self.stage {
                Some(meant) => meant == stage && random.one_in(self.rarity),
                None => (self.aim.is_none() || call.is_change()) && random.one_in(self.rarity * rarity),
            }
    }

    pub(crate) const fn kill(from: Phase) -> Self {
        Self { from, aim: None, stage: None, rarity: 1, fault: Fault::After(Signal::Kill) }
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
            _ => (
                Phase::CuttingOver,
                &["Proposal", "Proposal", "CreateAcls", "DeleteAcls", "IncrementalAlterConfigs"],
            ),
        };
        Self {
            from,
            stage: None,
            aim: Some(pick(random, aims)),
            rarity: pick(random, &[1, 2]),
            fault: Fault::Before(Signal::Suspend),
        }
    }
}

impl World {
    pub(crate) fn draw_fault(&mut self, id: usize, packet: &Packet) -> Option<Fault> {
        if self.awaits_chain() {
            return None;
        }
        let stage = self.stage();
        let slowness = self.slowness(id, packet);
        let process = &mut self.processes[id];
        let random = &mut self.random;
        let call = packet.calls.last()?;
        let rarity = match call.kind() {
            _ if !process.is_running() => return None,
            _ if !call.is_change() => 120,
            "State" => 5,
            "Link" | "WriteTxnMarkers" if self.scenario.has_chains => 5,
            _ => 1,
        };
        let distance = match stage {
            Stage::Draining | Stage::Holding => rarity.min(8) * 12,
            Stage::Promoting => rarity.min(8) * 4,
            _ => rarity * spacing(process.phase, call.kind()) * if self.scenario.is_live { 4 } else { 1 },
        };
        let fault = match process
            .strike
            .take_if(|strike| process.phase >= strike.from && strike.hits(call, stage, rarity, random))
        {
            Some(strike) => strike.fault,
            None if self.live.lags > 0 && call.is_client_write() && lags(stage, random) => {
                self.live.lags -= 1;
                Fault::SlowWrite {
                    until: now() + pick(random, &[300, 2_500, 2_500, 2_500]),
                    is_refused: random.one_in(4),
                }
            }
            None if self.scenario.has_waves
                && self.scenario.weather == Weather::Lagging
                && (process.command.action, call.kind()) == (Action::Mirror, "Produce")
                && stage != Stage::Serving
                && now() < self.live.step_begun + MIRROR_SLOW_FOR =>
            {
                Fault::SlowWrite { until: now() + MIRROR_LAG, is_refused: false }
            }
            None if call.kind() == "IdempotentWrite"
                && packet.connection.side != self.source
                && std::mem::take(&mut self.live.refuses_first) =>
            {
                Fault::RefusedWrite
            }
            None if self.failures > 0 && random.one_in(distance) => {
                self.failures -= 1;
                process.delays.push(now()..now() + BACKOFF);
                if call.kind() == "EndTxn" && random.one_in(2) {
                    Fault::Cluster(Mishap::NewCoordinator)
                } else if self.scenario.has_chains && random.one_in(3) {
                    Fault::Cluster(Mishap::LostFollowers)
                } else if (["Produce", "Link", "WriteTxnMarkers"].contains(&call.kind())
                    || call.is_client_write())
                    && random.one_in(3)
                {
                    Fault::RefusedWrite
                } else {
                    failure(random)
                }
            }
            None => Fault::SlowWrite { until: now() + slowness?, is_refused: false },
        };
        self.journal.note(format_args!("p{id} FAULT {fault:?} at {} {call}", packet.connection));
        self.journal.count(format!("faults: {}", format!("{fault:?}").split(' ').next().unwrap()));
        self.journal.count(format!("faults at: {}", if call.is_change() { call.kind() } else { "a read" }));
        self.journal.count(match process.command.action {
            Action::Gateway(_) => format!("faults of gateways in: {stage:?}"),
            Action::Mirror => format!("faults of mirrors in: {stage:?}"),
            _ if self.scenario.is_live => format!("faults of commands in: {stage:?}"),
            _ => format!("faults in: {:?}", process.phase),
        });
        Some(fault)
    }

    pub(crate) fn signal(&mut self, id: usize, signal: Signal) {
        match signal {
            Signal::Kill => self.end(id, Exit::Killed),
            Signal::Stop => self.processes[id].stop(),
            Signal::Suspend => self.processes[id].is_paused = true,
            Signal::CutOff(side) => {
                let until = now() + pick(&mut self.random, &[2_000, 12_000, 40_000]);
                self.processes[id].cut_off = Some((side, until));
                self.processes[id].delays.push(now()..until + UNANSWERED);
                self.schedule(until, Event::Reconnection { process: id });
            }
            Signal::Pause | Signal::LongPause => {
                self.processes[id].is_paused = true;
                let at = now()
                    + within(
                        &mut self.random,
                        if matches!(signal, Signal::Pause) { 100..12_000 } else { 29_000..45_000 },
                    );
                self.schedule(at, Event::Wake { process: id });
            }
        }
    }

    pub(crate) fn wake(&mut self, id: usize) {
        if self.processes[id].is_paused {
            let is_stopped = !self.processes[id].is_gateway() && self.random.one_in(3);
            self.resume(id, is_stopped);
        }
    }

    pub(crate) fn resume(&mut self, id: usize, is_stopped: bool) {
        let process = &mut self.processes[id];
        process.is_paused = false;
        self.journal.note(format_args!("p{id} wakes{}", if is_stopped { " and is stopped" } else { "" }));
        process.delays.push(process.clock..now());
        if is_stopped {
            process.stop();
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
        let brokers = cluster.setup.brokers;
        let mut until = now();
        let logs = cluster.topics.values_mut().flat_map(|topic| &mut topic.logs);
        match mishap {
            Mishap::NewLeaders => logs.for_each(|log| log.elect((log.leader + 1) % brokers)),
            Mishap::NewCoordinator => cluster.coordinator = (cluster.coordinator + 1) % brokers,
            // Only the records from before the simulation are old enough.
            Mishap::ExpiredProducers => logs.for_each(|log| log.expire_producers(START)),
            Mishap::Compaction => {
                for topic in [STATE_TOPIC, GATEWAYS_TOPIC] {
                    cluster.log(topic, 0).into_iter().for_each(|log| log.compact(log.end));
                }
            }
            Mishap::Crash => logs.for_each(|log| log.crash()),
            Mishap::LostFollowers => {
                until += pick(&mut self.random, &[50, 1_000, 6_000]);
                cluster.lose_followers(until);
            }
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

/// Returns true if a write of a client in this stage is to be slow.
fn lags(stage: Stage, random: &mut Random) -> bool {
    match stage {
        Stage::Preparing => is_hurried() && random.one_in(8),
        Stage::Draining | Stage::Holding => true,
        _ => false,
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
