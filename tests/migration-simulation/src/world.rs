//! The scheduler, which steps the processes, the network and the applications through one simulated time.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use verbatim_fakes::Random;

use crate::applications::Applications;
use crate::journal::Journal;
use crate::kafka::{Both, Cluster, Side};
use crate::ledger::Ledger;
use crate::live::Live;
use crate::network::{Link, Sent};
use crate::oracle::limits::Culprit;
use crate::process::{Action, Command, Exit, Process};
use crate::scenario::Scenario;
use crate::sockets::{self, Connection, Packet};
use crate::system::{Ms, now, set_now};

/// The interval at which applications act and brokers check their timers. No process is further ahead of another.
pub(crate) const TICK: Ms = 25;

pub(crate) struct World {
    pub(crate) scenario: Scenario,
    pub(crate) random: Random,
    pub(crate) journal: Journal,
    pub(crate) clusters: Both<Cluster>,
    pub(crate) processes: Vec<Process>,
    pub(crate) links: BTreeMap<Connection, Link>,
    pub(crate) applications: Applications,
    pub(crate) live: Live,
    pub(crate) ledgers: BTreeMap<String, Ledger>,
    pub(crate) outages: Both<Vec<Range<Ms>>>,
    /// The cluster that the operator wants to leave.
    pub(crate) source: Side,
    /// The number of failures of the network and the clusters that may still happen.
    pub(crate) failures: u64,
    /// The requests that brokers have received and not answered.
    pub(crate) waiting: BTreeMap<Connection, VecDeque<Sent>>,
    pub(crate) culprit: Option<Culprit>,
    events: BTreeMap<Ms, Vec<Event>>,
}

pub(crate) enum Event {
    Tick,
    Write { process: usize, packet: Packet },
    Arrival { connection: Connection, requests: Vec<Sent> },
    Response { connection: Connection, frame: Bytes },
    Wake { process: usize },
    Recovery(Side),
    Restart { gateway: usize },
    MirrorRestart,
    Reconnection { process: usize },
}

impl World {
    pub(crate) fn new(seed: u64, mut journal: Journal) -> Self {
        let mut random = Random::new(seed);
        let scenario = Scenario::new(seed, &mut random);
        journal.note(format_args!("{scenario:?}"));
        journal.count(format!("weather: {:?}", scenario.weather));
        let clusters = Both(Side::ALL.map(|side| Cluster::new(side, scenario.setups[side])));
        let processes = Default::default();
        let links = Default::default();
        let applications = Default::default();
        let ledgers = Default::default();
        let outages = Default::default();
        let failures = Default::default();
        let waiting = Default::default();
        let source = Side::Old;
        let events = [(TICK, vec![Event::Tick])].into();
        Self {
            scenario,
            random,
            journal,
            clusters,
            processes,
            links,
            applications,
            ledgers,
            outages,
            source,
            failures,
            waiting,
            culprit: None,
            live: Live::default(),
            events,
        }
    }

    pub(crate) fn schedule(&mut self, at: Ms, event: Event) {
        self.events.entry(at).or_default().push(event);
    }

    /// Returns true if no fault is pending, and no request is on its way.
    pub(crate) fn is_undisturbed(&self) -> bool {
        self.events.values().flatten().all(|event| matches!(event, Event::Tick | Event::Response { .. }))
            && self.processes.iter().all(|process| process.is_serving() == process.is_running())
    }

    pub(crate) fn start(&mut self, command: Command) -> usize {
        let id = self.processes.len();
        self.journal.note(format_args!("p{id} starts {command:?}"));
        self.processes.push(Process::start(&self.scenario, command, &mut self.random));
        id
    }

    pub(crate) fn end(&mut self, id: usize, exit: Exit) {
        let action = self.processes[id].command.action;
        self.journal.note(format_args!("p{id} ends: {exit:?}"));
        if !self.processes[id].is_gateway() {
            self.journal.count(format!("{action:?}: {}", format!("{exit:?}").split('(').next().unwrap()));
        }
        self.processes[id].end(exit);
        match action {
            Action::Gateway(number) => self.restart_gateway(number),
            Action::Mirror => self.restart_mirror(),
            _ => self.judge_exit(id),
        }
    }

    pub(crate) fn pass(&mut self, time: Ms) {
        self.run_until(time, |_| false);
    }

    /// Returns false if the condition is not met within this time, or after a violation.
    pub(crate) fn run_until(&mut self, limit: Ms, is_met: impl Fn(&Self) -> bool) -> bool {
        let deadline = now() + limit;
        while !is_met(self) {
            if now() >= deadline || self.journal.finding.is_some() {
                return false;
            }
            (0..self.processes.len()).for_each(|id| self.step(id));
            let (at, events) = self.events.pop_first().unwrap();
            set_now(at);
            events.into_iter().for_each(|event| self.happen(event));
            (0..self.processes.len()).for_each(|id| self.observe(id));
        }
        true
    }

    fn step(&mut self, id: usize) {
        let process = &mut self.processes[id];
        let next = *self.events.keys().next().unwrap();
        if process.is_running() && process.resumes <= now() && process.clock.max(now()) < next {
            let packets = process.step(next);
            let at = process.clock;
            packets.into_iter().for_each(|packet| self.schedule(at, Event::Write { process: id, packet }));
        }
    }

    fn observe(&mut self, id: usize) {
        let process = &mut self.processes[id];
        if !process.is_running() || process.clock > now() {
            return;
        }
        if process.read_status() {
            self.journal.note(format_args!(
                "p{id} is {:?} {}",
                process.phase,
                process.obstacle.as_deref().unwrap_or_default()
            ));
            self.judge_status(id);
        }
        if let Some(exit) = self.processes[id].result() {
            self.end(id, exit);
        }
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Tick => {
                self.schedule(now() + TICK, Event::Tick);
                if self.scenario.is_live {
                    self.watch_clients();
                } else {
                    self.run_applications();
                }
                for side in Side::ALL {
                    self.clusters[side].expire();
                    self.judge_changes(side, None);
                }
                self.serve_all();
            }
            Event::Write { process, packet } => self.send(process, packet),
            Event::Arrival { connection, requests } => self.receive(connection, requests),
            Event::Response { connection, frame } => connection.deliver(&frame),
            Event::Wake { process } => self.wake(process),
            Event::Restart { gateway } => self.start_gateway(gateway),
            Event::MirrorRestart => self.start_mirror(),
            Event::Reconnection { process } => self.processes[process].cut_off = None,
            Event::Recovery(side) => {
                self.journal.note(format_args!("{} is back", side.host()));
                sockets::set_down(side, false);
            }
        }
    }
}
