//! A command, a gateway, a mirror or all clients, with a runtime and a clock of its own.

use std::future::poll_fn;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use regex::Regex;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, advance, timeout};
use verbatim_admin::connect::{self, Bootstrap};
use verbatim_admin::migration::{LiveOptions, Migration, MigrationConfig, Phase, Status};

use verbatim_fakes::Random;
use verbatim_mirror::direct::DirectConfig;
use verbatim_mirror::mirror::MirrorConfig;
use verbatim_net::client::Security;

use crate::applications::{GROUP, TOPICS};
use crate::faults::Strike;
use crate::kafka::{FIRST_PORT, Side};
use crate::live::gateways::{self, Handle};
use crate::live::waves::Wave;
use crate::live::{clients, mirror};
use crate::scenario::{Scenario, Weather};
use crate::sockets::{self, Packet};
use crate::system::{Ms, duration, now, set_now};

/// The undisturbed time that a command may need from a look at the source to the step that depends on it.
const LOOK: Ms = 400;
/// The time after which a gateway that has ended is started again.
pub(crate) const RESTART_MAX: Ms = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Run,
    Abort,
    /// Runs the gateway with this number.
    Gateway(usize),
    Clients,
    Mirror,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Command {
    pub(crate) action: Action,
    pub(crate) source: Side,
    pub(crate) timeout: Option<Ms>,
    pub(crate) wave: Option<Wave>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Exit {
    Success,
    Problems(String),
    Failure(String),
    Killed,
}

pub(crate) struct Process {
    pub(crate) command: Command,
    migration: Option<Arc<Migration>>,
    pub(crate) gateway: Arc<Handle>,
    /// The cluster that its requests do not reach, and the time until which this lasts.
    pub(crate) cut_off: Option<(Side, Ms)>,
    pub(crate) phase: Phase,
    pub(crate) obstacle: Option<String>,
    pub(crate) started: Ms,
    /// The time at which it had its plan.
    pub(crate) planned: Option<Ms>,
    /// The notes of its plan, if that has passed a rehearsal before the run.
    pub(crate) approval: Arc<OnceLock<Vec<String>>>,
    pub(crate) exit: Option<Exit>,
    /// May be a little ahead of the scheduler.
    pub(crate) clock: Ms,
    pub(crate) strike: Option<Strike>,
    pub(crate) is_paused: bool,
    /// The requests that it was about to write when it was paused.
    pub(crate) held: Vec<Packet>,
    /// The kinds of those that it has written after a pause, and the time from which it runs again.
    pub(crate) sent_late: Vec<String>,
    pub(crate) resumes: Ms,
    /// The times in which a change of configs was still in the network, although its connection had ended.
    pub(crate) stray_configs: Vec<Range<Ms>>,
    /// The times in which a fault has held it up.
    pub(crate) delays: Vec<Range<Ms>>,
    status: Option<watch::Receiver<Status>>,
    result: oneshot::Receiver<Exit>,
    runtime: Option<Runtime>,
}

impl Process {
    pub(crate) fn start(scenario: &Scenario, command: Command, random: &mut Random) -> Self {
        let begun = Instant::now();
        let clock = now();
        let follow = move || set_now(clock + Ms::try_from(begun.elapsed().as_millis()).unwrap());
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .on_thread_unpark(follow)
            .on_thread_start(|| panic!("a blocking task would leave the simulation"))
            .build()
            .unwrap();
        let (sender, result) = oneshot::channel();
        let mut migration = Default::default();
        let gateway = Default::default();
        let approval = Default::default();
        runtime.block_on(async {
            match command.action {
                Action::Gateway(number) => {
                    let running = gateways::run(number, Arc::clone(&gateway));
                    tokio::spawn(async move { sender.send(running.await) });
                }
                Action::Mirror => {
                    let running = mirror::run(config(scenario, command).mirror, Arc::clone(&gateway));
                    tokio::spawn(async move { sender.send(running.await) });
                }
                Action::Clients => clients::start(scenario, random),
                Action::Run | Action::Abort => {
                    let running = Arc::new(Migration::new(config(scenario, command)));
                    let asked = (scenario.weather == Weather::Restricted).then(|| Arc::clone(&approval));
                    migration = Some(Arc::clone(&running));
                    tokio::spawn(async move {
                        sender.send(execute(&running, command.action, asked.as_deref()).await)
                    });
                }
            }
        });
        let obstacle = Default::default();
        let planned = Default::default();
        let exit = Default::default();
        let strike = Default::default();
        let is_paused = Default::default();
        let held = Default::default();
        let delays = Default::default();
        let status = migration.as_deref().map(Migration::status);
        let phase = Phase::Checking;
        let runtime = Some(runtime);
        Self {
            started: clock,
            command,
            migration,
            gateway,
            cut_off: None,
            phase,
            obstacle,
            planned,
            approval,
            exit,
            clock,
            strike,
            is_paused,
            held,
            sent_late: Vec::new(),
            resumes: 0,
            stray_configs: Vec::new(),
            delays,
            status,
            result,
            runtime,
        }
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.exit.is_none() && !self.is_paused
    }

    /// Returns true if it runs, and is no gateway that shuts down.
    pub(crate) fn is_serving(&self) -> bool {
        self.is_running() && self.gateway.stopped().is_none()
    }

    pub(crate) const fn is_running_command(&self) -> bool {
        self.is_running() && self.migration.is_some()
    }

    pub(crate) const fn is_gateway(&self) -> bool {
        matches!(self.command.action, Action::Gateway(_))
    }

    pub(crate) fn confirm(&self) {
        self.migration.iter().for_each(|migration| migration.confirm());
    }

    pub(crate) fn stop(&self) {
        match &self.migration {
            Some(migration) => migration.stop(),
            None => self.gateway.stop(),
        }
    }

    /// Returns the time since a fault has last held it up.
    pub(crate) fn undisturbed_for(&self) -> Ms {
        let since = self.delays.iter().map(|delay| delay.end).max().unwrap_or(self.started);
        if self.is_serving() { now() - since } else { 0 }
    }

    /// Returns true if a fault has held it up or ended it in this time.
    pub(crate) fn was_disturbed(&self, time: &Range<Ms>) -> bool {
        let is_meant = |delay: &Range<Ms>| delay.start <= time.end && time.start <= delay.end;
        let absence = self.gateway.stopped().unwrap_or(self.clock)..if self.is_paused {
            now()
        } else {
            self.clock + RESTART_MAX
        };
        self.delays.iter().any(is_meant) || !self.is_serving() && is_meant(&absence)
    }

    /// Runs until it writes a request, or until this time.
    pub(crate) fn step(&mut self, until: Ms) -> Vec<Packet> {
        let outside = now();
        set_now(outside.max(self.clock));
        self.runtime.as_ref().unwrap().block_on(async {
            if self.clock < outside {
                advance(duration(outside - self.clock)).await;
            }
            let _ = timeout(duration(until - now()), poll_fn(sockets::poll_written)).await;
        });
        self.clock = now();
        set_now(outside);
        sockets::take_written()
    }

    /// Returns true if the phase or the obstacle has changed.
    pub(crate) fn read_status(&mut self) -> bool {
        let Some(status) = self.status.as_ref().map(watch::Receiver::borrow) else { return false };
        let has_changed = (status.phase, &status.obstacle) != (self.phase, &self.obstacle);
        if has_changed {
            self.phase = status.phase;
            self.obstacle = status.obstacle.clone();
            self.planned.get_or_insert(now());
        }
        has_changed
    }

    pub(crate) fn result(&mut self) -> Option<Exit> {
        self.result.try_recv().ok()
    }

    pub(crate) fn end(&mut self, exit: Exit) {
        self.exit = Some(exit);
        self.runtime = None;
    }

    /// Returns a time whose changes at the source it must know by now.
    pub(crate) fn last_look(&self) -> Ms {
        let undisturbed =
            (0..now()).rev().filter(|time| !self.delays.iter().any(|delay| delay.contains(time)));
        undisturbed.zip(0..LOOK).last().map_or(0, |(time, _)| time)
    }
}

async fn execute(migration: &Migration, action: Action, approval: Option<&OnceLock<Vec<String>>>) -> Exit {
    let result = match action {
        Action::Run => {
            let mut plan = migration.check().await;
            if let Some(approval) = approval {
                migration.rehearse(&mut plan).await;
                if plan.problems.is_empty() {
                    approval.set(plan.notes.clone()).unwrap();
                }
            }
            migration.run(plan).await
        }
        _ => migration.abort().await,
    };
    match result {
        Ok(report) if report.problems.is_empty() => Exit::Success,
        Ok(report) => Exit::Problems(report.problems.join("; ")),
        Err(error) => Exit::Failure(format!("{error:#}")),
    }
}

pub(crate) fn bootstrap(side: Side) -> Bootstrap {
    Bootstrap::new(format!("{}:{FIRST_PORT}", side.host()), Security::default(), connect::Side::CLUSTER)
}

fn config(scenario: &Scenario, command: Command) -> MigrationConfig {
    let [old, new] = Side::ALL.map(|side| bootstrap(side).cluster());
    let mut mirror = MirrorConfig::new(old, new);
    mirror.topics = vec![Regex::new(&TOPICS.join("|")).unwrap()];
    mirror.groups = vec![Regex::new(GROUP).unwrap()];
    mirror.acls = scenario.copies_acls;
    mirror.target_config.set_direct(DirectConfig::default());
    let mut config = MigrationConfig::new(mirror);
    config.is_back = command.source == Side::New;
    config.fences = scenario.fences;
    config.quiet = Some(duration(scenario.quiet));
    config.timeout = command.timeout.map(duration);
    if scenario.is_live {
        config.live = Some(LiveOptions::default());
        config.quiet = None;
    }
    config.wave = command.wave.and_then(Wave::choice);
    config
}
