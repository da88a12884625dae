//! The process of a broker. A start in a new process costs many times as much as one in a process that has run a broker
//! before, so tests borrow processes. Each broker still has a process to itself, and its own data, ports and settings.

use super::{PATIENCE, STRONG};
use crate::bench::JAVA_OPTIONS;
use crate::java::{Dialogue, Pool};
use crate::run::{self, Killed};
use crate::{programs, tools};
use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// The processes of `tests/tools/broker/ReusableBroker.java` that run no broker at the moment.
static IDLE: Pool = Pool::new();

/// A running broker, which is killed when it is dropped.
#[derive(Debug)]
pub(super) enum Process {
    Borrowed(Dialogue),
    /// For other versions of Kafka, other options of Java, and benchmarks, which must not depend on earlier brokers.
    Own(Killed),
}

impl Process {
    /// Begins to start a broker with a file of properties. Its log has the same name with the extension `log`.
    pub(super) fn spawn(server: &Path, properties: &Path) -> anyhow::Result<Self> {
        let mut command = Command::new(server);
        let settings = fs::read_to_string(properties)?;
        // A setting such as `-Dname=value` is a system property of Java.
        command.envs(
            settings.lines().find(|line| line.starts_with("-D")).map(|line| ("JDK_JAVA_OPTIONS", line)),
        );
        command.envs(
            settings.contains(STRONG).then_some((JAVA_OPTIONS, "-XX:TieredStopAtLevel=4 -Xms2g -Xmx2g")),
        );
        if server.ends_with("kafka-server") && command.get_envs().len() == 0 && !programs::is_benchmark()? {
            return Self::borrow(properties);
        }
        count_start("new")?;
        let log = File::options().append(true).create(true).open(properties.with_extension("log"))?;
        command.arg(properties).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        Ok(Self::Own(Killed(command.spawn().with_context(|| format!("cannot start {command:?}"))?)))
    }

    fn borrow(properties: &Path) -> anyhow::Result<Self> {
        let mut kind = "reused";
        let mut process = IDLE.take_or(|| {
            kind = "new";
            Ok(Command::new(tools::find("java-reusable-broker")?.context("run `make tools`")?.program()))
        })?;
        count_start(kind)?;
        process.ask(&format!("start {}", properties.with_extension("").display()))?;
        Ok(Self::Borrowed(process))
    }

    pub(super) fn child(&self) -> &Child {
        let (Self::Borrowed(Dialogue { child, .. }) | Self::Own(Killed(child))) = self;
        child
    }

    pub(super) fn has_ended(&mut self) -> anyhow::Result<bool> {
        let (Self::Borrowed(Dialogue { child, .. }) | Self::Own(Killed(child))) = self;
        Ok(child.try_wait()?.is_some())
    }

    pub(super) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill_process(Pid::from_child(self.child()), signal)?)
    }

    /// Shuts the broker down after it has handed over its partitions.
    pub(super) fn stop(self) -> anyhow::Result<()> {
        match self {
            Self::Borrowed(process) => IDLE.put_after("stop", process),
            Self::Own(mut process) => {
                kill_process(Pid::from_child(&process.0), Signal::TERM)?;
                run::wait(&mut process.0, PATIENCE).map(drop)
            }
        }
    }

    /// Ends a broker that is no longer needed, also a frozen one. If that fails, the process is killed.
    pub(super) fn discard(mut self) {
        let runs = matches!(self.has_ended(), Ok(false)) && self.signal(Signal::CONT).is_ok();
        if let (Self::Borrowed(process), true) = (self, runs) {
            _ = IDLE.put_after("discard", process);
        }
    }
}

/// Notes the start of a broker in a `new` or a `reused` process, for the summary of `tests/tools/count.sh`.
pub(super) fn count_start(kind: &str) -> anyhow::Result<()> {
    let Some(file) = std::env::var_os("VERBATIM_BROKER_STARTS") else { return Ok(()) };
    Ok(File::options().append(true).open(file)?.write_all(format!("{kind}\n").as_bytes())?)
}
