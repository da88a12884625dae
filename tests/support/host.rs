//! The host under test: `verbatim serve` on a free loopback port.

use crate::run::{self, Output};
use crate::{compiled, programs};
use anyhow::{Context, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tempfile::TempDir;

/// The time limit for starting and stopping a host.
const PATIENCE: Duration = Duration::from_secs(180);
/// The file that fills a disk.
const FILLER: &str = "filler";

/// A running host, which is killed when it is dropped.
#[derive(Debug)]
pub struct Host {
    child: Child,
    address: SocketAddr,
    log: PathBuf,
    data: PathBuf,
}

/// A temporary data folder, and the settings with which hosts are started in it.
#[derive(Debug)]
pub struct Home {
    folder: TempDir,
    address: SocketAddr,
    limits: Vec<String>,
    arguments: Vec<String>,
    environment: Option<(&'static str, &'static str)>,
    program: PathBuf,
    disk_bytes: Option<u64>,
}

impl Home {
    /// Creates an empty data folder and selects a free port, which all hosts in this folder listen on.
    ///
    /// # Errors
    /// Fails if the folder cannot be created, if there is no free port, or if the command has not been built.
    pub fn new() -> anyhow::Result<Self> {
        let folder = tempfile::Builder::new().prefix("verbatim-test-").tempdir()?;
        let address = free_address()?;
        let program = programs::verbatim()?.to_owned();
        Ok(Self {
            folder,
            address,
            limits: Vec::new(),
            arguments: Vec::new(),
            environment: None,
            program,
            disk_bytes: None,
        })
    }

    /// Starts hosts with another build of the command.
    pub fn program(mut self, program: &Path) -> Self {
        program.clone_into(&mut self.program);
        self
    }

    /// Limits the address space of hosts, in bytes.
    pub fn address_space(mut self, bytes: u64) -> Self {
        self.limits.push(format!("--as={bytes}"));
        self
    }

    /// Sets the soft and hard limits for open files of hosts.
    pub fn open_files(mut self, soft: u64, hard: u64) -> Self {
        self.limits.push(format!("--nofile={soft}:{hard}"));
        self
    }

    /// Gives each host an empty disk of this size, which ends with its process; see [`Host::fill_disk`]. Returns `None` if this user
    /// cannot create mounts.
    ///
    /// # Errors
    /// Fails if the data folder cannot be created.
    pub fn small_disk(self, bytes: u64) -> anyhow::Result<Option<Self>> {
        fs::create_dir_all(self.data())?;
        let tried = run::run(self.on_own_disk(bytes).arg("true"), b"");
        if !tried.is_ok_and(|output| output.status.success()) {
            crate::skipped("this user cannot create mounts");
            return Ok(None);
        }
        Ok(Some(Self { disk_bytes: Some(bytes), ..self }))
    }

    /// Returns a command that mounts a disk on the data folder, visible only to itself, and then executes its arguments.
    fn on_own_disk(&self, bytes: u64) -> Command {
        let script = format!("mount -t tmpfs -o size={bytes} tmpfs \"$0\" && exec \"$@\"");
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount", "sh", "-c", &script]).arg(self.data());
        command
    }

    /// Adds an environment variable for hosts.
    pub fn environment(mut self, variable: (&'static str, &'static str)) -> Self {
        self.environment = Some(variable);
        self
    }

    /// Adds arguments for `verbatim serve`.
    pub fn arguments(mut self, arguments: &[&str]) -> Self {
        self.arguments.extend(arguments.iter().map(ToString::to_string));
        self
    }

    /// Removes all additional arguments.
    pub fn without_arguments(mut self) -> Self {
        self.arguments.clear();
        self
    }

    /// Returns the address of its hosts.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the data folder of the host.
    pub fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// Returns the output of all hosts that were started in this folder.
    pub fn log(&self) -> String {
        read_log(&self.log_file())
    }

    fn log_file(&self) -> PathBuf {
        self.folder.path().join("host.log")
    }

    /// Starts a host and waits until it accepts connections.
    ///
    /// # Errors
    /// Fails with the host's log if the host ends or does not start in time.
    pub fn start(&self) -> anyhow::Result<Host> {
        let log = self.log_file();
        let is_ordinary = self.limits.is_empty() && self.program == programs::verbatim()?;
        if is_ordinary && !log.exists() && !self.data().exists() {
            compiled::provide(&self.data())?;
        }
        let mut command = if let Some(bytes) = self.disk_bytes {
            let mut command = self.on_own_disk(bytes);
            command.arg("prlimit").args(&self.limits).arg(&self.program);
            command
        } else if self.limits.is_empty() {
            Command::new(&self.program)
        } else {
            // `prlimit` sets the limits and then executes the host.
            let mut command = Command::new("prlimit");
            command.args(&self.limits).arg(&self.program);
            command
        };
        command.arg("serve").arg("--data").arg(self.data()).envs(self.environment);
        command.args(["--listen", &self.address.to_string()]).args(&self.arguments);
        let output = File::options().append(true).create(true).open(&log)?;
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        // A host opens its port before its control socket. One that joins a cluster may wait for it in between.
        let is_joined = self.arguments.iter().any(|argument| argument.starts_with("--join"));
        let earlier_bytes = (is_ordinary && !is_joined).then(|| read_log(&log).len());
        let child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
        let mut host = Host { child, address: self.address, log, data: self.data() };
        match host.wait_until_ready(earlier_bytes) {
            Ok(()) => {
                if is_ordinary {
                    compiled::keep(&host.data);
                }
                Ok(host)
            }
            Err(error) => Err(error.context(format!("{command:?}\n--- log\n{}", host.log()))),
        }
    }
}

impl Host {
    /// Returns the address of the host.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the address of the host for command lines.
    pub fn bootstrap(&self) -> String {
        self.address.to_string()
    }

    /// Returns the output of all hosts that were started in this folder.
    pub fn log(&self) -> String {
        read_log(&self.log)
    }

    /// Waits until its log contains this text, and returns the log. Clients can see an event before its line is written.
    ///
    /// # Errors
    /// Fails if the text does not appear in time.
    pub fn logs(&self, text: &str) -> anyhow::Result<String> {
        crate::wait_for_line("the host", text, PATIENCE, || self.log())
    }

    /// Returns the address of the metrics that the host printed. Requires `--metrics-listen`.
    ///
    /// # Errors
    /// Fails if the host does not print the address in time.
    pub fn metrics_address(&self) -> anyhow::Result<SocketAddr> {
        crate::wait_for("address of the metrics", PATIENCE, || {
            let log = self.log();
            let address = log.lines().rev().find_map(|line| line.rsplit_once(", metrics "));
            Ok(address.and_then(|(_, address)| address.parse().ok()))
        })
    }

    /// Returns the process id of the host.
    pub fn process(&self) -> u32 {
        self.child.id()
    }

    /// Returns the data folder as the running host sees it, also on a [`Home::small_disk`].
    pub fn data(&self) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root{}", self.child.id(), self.data.display()))
    }

    /// Takes all free space of a [`Home::small_disk`]. The last block of a file may still have room for a small write.
    ///
    /// # Errors
    /// Fails if the host has no such disk.
    pub fn fill_disk(&self) -> anyhow::Result<()> {
        let device = |folder: &Path| fs::metadata(folder).map(|found| found.dev());
        ensure!(device(&self.data())? != device(&self.data)?, "the host has no disk of its own");
        let mut filler = File::options().append(true).create(true).open(self.data().join(FILLER))?;
        match io::copy(&mut io::repeat(0), &mut filler) {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
            other => bail!("the disk is not full: {other:?}"),
        }
    }

    /// Frees the space that [`Self::fill_disk`] has taken.
    ///
    /// # Errors
    /// Fails if the disk was not filled.
    pub fn free_disk(&self) -> anyhow::Result<()> {
        Ok(fs::remove_file(self.data().join(FILLER))?)
    }

    /// Returns true while the host is running.
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Returns a value of `/proc/<pid>/status`, such as `VmRSS`, in KiB.
    ///
    /// # Errors
    /// Fails if the host is not running or if there is no such value.
    pub fn status_kib(&self, field: &str) -> anyhow::Result<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        run::kib_in(&status, field).with_context(|| format!("no {field}"))
    }

    /// Stops the host with SIGTERM.
    ///
    /// # Errors
    /// Fails if the host does not end in time, or not with exit code 0.
    pub fn stop(mut self) -> anyhow::Result<()> {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, Signal::TERM)?;
        let status = run::wait(&mut self.child, PATIENCE);
        ensure!(status.as_ref().is_ok_and(ExitStatus::success), "SIGTERM: {status:?}\n{}", self.log());
        Ok(())
    }

    /// Kills the host with SIGKILL.
    ///
    /// # Errors
    /// Fails if the host was no longer running.
    pub fn kill(mut self) -> anyhow::Result<()> {
        ensure!(self.is_running(), "the host had ended before it was killed\n{}", self.log());
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Sends a signal to the host, for example to freeze it.
    ///
    /// # Errors
    /// Fails if the host is not running.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Runs a subcommand of `verbatim` with the `--bootstrap-server` of this host.
    ///
    /// # Errors
    /// Fails if the command cannot be started or does not end in time.
    pub fn verbatim(&self, arguments: &[&str], input: &[u8]) -> anyhow::Result<Output> {
        let bootstrap = ["--bootstrap-server", &self.bootstrap()];
        run::run(Command::new(programs::verbatim()?).args(arguments).args(bootstrap), input)
    }

    /// Creates a topic with `verbatim topic create`.
    ///
    /// # Errors
    /// Fails if the command fails.
    pub fn create_topic(&self, name: &str, partitions: u32, configs: &[&str]) -> anyhow::Result<()> {
        let partitions = partitions.to_string();
        let mut arguments = vec!["topic", "create", name, "--partitions", &partitions];
        arguments.extend(configs.iter().flat_map(|config| ["--config", config]));
        // A host listens before it has joined its cluster, and the command waits only a few seconds for a first response.
        crate::wait_for("answer of the host", PATIENCE, || {
            let output = self.verbatim(&arguments, b"")?;
            if output.stderr.contains("accepts connections but did not respond") {
                return Ok(None);
            }
            output.success().map(|_| Some(()))
        })
    }

    /// Waits for the port, and with the length of the earlier log also for the line that ends the start.
    fn wait_until_ready(&mut self, earlier_bytes: Option<usize>) -> anyhow::Result<()> {
        let address = self.address;
        crate::wait_for("answer of the host", PATIENCE, || {
            if let Some(status) = self.child.try_wait()? {
                bail!("the host ended: {status}");
            }
            let has_started = |begin| {
                let log = self.log();
                log.get(begin..)
                    .is_some_and(|new| new.contains(" serves on ") || new.contains(r#""listeners":{"#))
            };
            Ok(earlier_bytes
                .is_none_or(has_started)
                .then(|| TcpStream::connect(address).ok())
                .flatten()
                .map(drop))
        })
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // The host may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn read_log(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// Returns an unused loopback address, a different one with each call.
///
/// The port is below those that the system assigns. Otherwise any connection could take it while its server is not running.
///
/// # Errors
/// Fails if there is none.
pub fn free_address() -> anyhow::Result<SocketAddr> {
    const FIRST: u32 = 20_000;
    const COUNT: u32 = 9_000;
    static USED: AtomicU32 = AtomicU32::new(0);
    // Test programs that run at the same time begin at different ports.
    let start = std::process::id().wrapping_mul(3_433);
    let ports = (0..COUNT).map(|_| FIRST + start.wrapping_add(USED.fetch_add(1, Ordering::Relaxed)) % COUNT);
    let mut addresses =
        ports.filter_map(|port| Some(SocketAddr::from(([127, 0, 0, 1], u16::try_from(port).ok()?))));
    // A listener as a probe could be inherited by a process that another test is starting.
    addresses.find(|address| TcpStream::connect(address).is_err()).context("no free port")
}
