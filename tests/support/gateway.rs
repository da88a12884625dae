//! The gateway under test: `verbatim gateway` on loopback ports.

use crate::programs;
use crate::run::{self, Output};
use anyhow::{Context, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tempfile::{NamedTempFile, TempDir};

/// The time limit for starting and stopping a gateway.
const PATIENCE: Duration = Duration::from_secs(240);
const ANY_PORT: &str = "127.0.0.1:0";

/// The lease and the other waits of gateways and commands. No command may have shorter ones than its gateways.
#[derive(Debug, Clone, Copy)]
pub enum Timings {
    /// Those that users have.
    Usual,
    /// Those for tests without elections. Benchmarks keep the usual ones.
    Short,
}

impl Timings {
    /// Returns the command with these timings.
    pub fn of(self, mut command: Command) -> Command {
        if let (Self::Short, Ok(false)) = (self, programs::is_benchmark()) {
            command.env("VERBATIM_TEST_TIMINGS", "short");
        }
        command
    }
}

/// A gateway, which is killed when it is dropped.
#[derive(Debug)]
pub struct Gateway {
    command: Command,
    process: Process,
    started: Started,
    log: NamedTempFile,
    cache: TempDir,
    has_tls_page: bool,
}

/// The line that a gateway prints when it serves clients.
#[derive(Debug, Deserialize)]
struct Started {
    listen: SocketAddr,
    brokers: BTreeMap<i32, u16>,
    metrics_listen: Option<SocketAddr>,
}

#[derive(Debug)]
struct Process(Child);

impl Gateway {
    /// Starts a gateway for these brokers, and waits until it serves clients. Unless the arguments have `--listen` and
    /// `--metrics-listen`, the system selects the ports.
    ///
    /// # Errors
    /// Fails with the gateway's log if it ends or does not start in time.
    pub fn start(cluster: &str, arguments: &[&str]) -> anyhow::Result<Self> {
        Self::start_with(Timings::Usual, cluster, arguments)
    }

    /// Starts a gateway on [`free_ports`] that can switch to a target.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_between(timings: Timings, source: &str, target: &str) -> anyhow::Result<Self> {
        Self::start_with(timings, source, &["--listen", &free_ports()?.to_string(), "--target", target])
    }

    fn start_with(timings: Timings, cluster: &str, arguments: &[&str]) -> anyhow::Result<Self> {
        let mut command = timings.of(Command::new(programs::verbatim()?));
        command.args(["gateway", "--bootstrap-server", cluster]).args(arguments);
        for option in ["--listen", "--metrics-listen"] {
            if !arguments.iter().any(|argument| argument.split('=').next() == Some(option)) {
                command.args([option, ANY_PORT]);
            }
        }
        Self::start_command(command)
    }

    /// Starts a gateway on [`free_ports`], so that its clients find it again after a restart.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_fixed(cluster: &str, arguments: &[&str]) -> anyhow::Result<Self> {
        Self::start(cluster, &[&["--listen", &free_ports()?.to_string()], arguments].concat())
    }

    /// Starts a complete command line, to which only `--output json` and an empty cache are added.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_command(mut command: Command) -> anyhow::Result<Self> {
        let cache = TempDir::with_prefix("verbatim-cache-")?;
        command.args(["--output", "json"]).env("XDG_CACHE_HOME", cache.path()).stdin(Stdio::null());
        let log = NamedTempFile::with_prefix("verbatim-gateway-")?;
        let (process, started) = spawn(&mut command, &log)?;
        Ok(Self { command, process, started, log, cache, has_tls_page: false })
    }

    /// Returns it for a gateway with `--metrics-config`, whose pages curl reads.
    #[must_use]
    pub fn with_tls_page(self) -> Self {
        Self { has_tls_page: true, ..self }
    }

    /// Starts a stopped or killed gateway with the same arguments.
    ///
    /// # Errors
    /// As [`Self::start`], or if it is still running.
    pub fn start_again(&mut self) -> anyhow::Result<()> {
        ensure!(!self.is_running(), "the gateway is still running");
        (self.process, self.started) = spawn(&mut self.command, &self.log)?;
        Ok(())
    }

    /// Returns the bootstrap address.
    pub fn address(&self) -> SocketAddr {
        self.started.listen
    }

    /// Returns the bootstrap address for command lines.
    pub fn bootstrap(&self) -> String {
        self.address().to_string()
    }

    /// Returns the port for each broker that was running when the gateway started.
    pub fn ports(&self) -> &BTreeMap<i32, u16> {
        &self.started.brokers
    }

    /// Returns the address at which the gateway stands for a broker.
    ///
    /// # Errors
    /// Fails if the broker was not running when the gateway started.
    pub fn broker(&self, id: i32) -> anyhow::Result<SocketAddr> {
        let port = self.ports().get(&id).with_context(|| format!("no port for broker {id}"))?;
        Ok(SocketAddr::new(self.address().ip(), *port))
    }

    /// Returns the address of the metrics and the status page.
    ///
    /// # Errors
    /// Fails if the gateway has none.
    pub fn metrics_address(&self) -> anyhow::Result<SocketAddr> {
        self.started.metrics_listen.context("the gateway serves no metrics")
    }

    /// Returns the HTTP status and the body of a page such as `/readyz`.
    ///
    /// # Errors
    /// Fails if the gateway does not respond.
    pub fn get(&self, path: &str) -> anyhow::Result<(u16, String)> {
        let address = self.metrics_address()?;
        let mut response = String::new();
        if self.has_tls_page {
            let url = format!("https://{address}{path}");
            response =
                run::run(Command::new("curl").args(["-ski", "--noproxy", "*", &url]), b"")?.success()?;
        } else {
            let mut stream = TcpStream::connect(address)?;
            stream.set_read_timeout(Some(PATIENCE))?;
            stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes())?;
            stream.read_to_string(&mut response)?;
        }
        let (head, body) = response.split_once("\r\n\r\n").with_context(|| format!("{path}: {response}"))?;
        Ok((head.split(' ').nth(1).context("no status")?.parse()?, body.to_owned()))
    }

    /// Returns the value of a series such as `verbatim_gateway_batches_total{verdict="refused"}`.
    ///
    /// # Errors
    /// Fails if there is no such series with an integer.
    pub fn metric(&self, series: &str) -> anyhow::Result<u64> {
        let (_, page) = self.get("/metrics")?;
        let value = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        Ok(value.with_context(|| format!("no {series} in\n{page}"))?.parse()?)
    }

    /// Runs `verbatim module` with these arguments and the `--gateway` of this one.
    ///
    /// # Errors
    /// Fails if the command cannot be started or does not end in time.
    pub fn module(&self, arguments: &[&str]) -> anyhow::Result<Output> {
        let gateway = ["--gateway", &self.address().port().to_string()];
        run::run(Command::new(programs::verbatim()?).arg("module").args(arguments).args(gateway), b"")
    }

    /// Returns the log of all its runs.
    pub fn log(&self) -> String {
        read(&self.log)
    }

    /// Waits until its log contains this text, and returns the log. Clients can see an event before its line is written.
    ///
    /// # Errors
    /// Fails if the text does not appear in time.
    pub fn logs(&self, text: &str) -> anyhow::Result<String> {
        crate::wait_for_line("the gateway", text, PATIENCE, || self.log())
    }

    /// Returns the folder that it uses instead of the user's cache.
    pub fn cache(&self) -> &Path {
        self.cache.path()
    }

    /// Returns the process id.
    pub fn process(&self) -> u32 {
        self.process.0.id()
    }

    /// Returns a value of `/proc/<pid>/status`, such as `VmRSS`, in KiB.
    ///
    /// # Errors
    /// Fails if the gateway is not running or if there is no such value.
    pub fn status_kib(&self, field: &str) -> anyhow::Result<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process()))?;
        run::kib_in(&status, field).with_context(|| format!("no {field}"))
    }

    /// Returns true while the gateway is running.
    pub fn is_running(&mut self) -> bool {
        matches!(self.process.0.try_wait(), Ok(None))
    }

    /// Sends a signal to a running gateway, for example to freeze it.
    ///
    /// # Errors
    /// Fails if there is no such process.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill_process(Pid::from_child(&self.process.0), signal)?)
    }

    /// Stops the gateway with SIGTERM. Unlike a killed or dropped one, it does not delay the next deployment.
    ///
    /// # Errors
    /// Fails if it had ended, does not end in time, or not with exit code 0.
    pub fn stop(&mut self) -> anyhow::Result<()> {
        ensure!(self.is_running(), "the gateway had ended before it was stopped\n{}", self.log());
        self.signal(Signal::TERM)?;
        let status = run::wait(&mut self.process.0, PATIENCE);
        ensure!(status.as_ref().is_ok_and(ExitStatus::success), "SIGTERM: {status:?}\n{}", self.log());
        Ok(())
    }

    /// Kills the gateway with SIGKILL.
    ///
    /// # Errors
    /// Fails if it had ended.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        ensure!(self.is_running(), "the gateway had ended before it was killed\n{}", self.log());
        self.process.0.kill()?;
        self.process.0.wait()?;
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The gateway may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn spawn(command: &mut Command, log: &NamedTempFile) -> anyhow::Result<(Process, Started)> {
    let output = NamedTempFile::new()?;
    command.stdout(output.reopen()?).stderr(File::options().append(true).open(log)?);
    let mut process = Process(command.spawn().with_context(|| format!("cannot start {command:?}"))?);
    let started = crate::wait_for("start of the gateway", PATIENCE, || {
        if let Some(status) = process.0.try_wait()? {
            bail!("the gateway ended: {status}");
        }
        Ok(read(&output).lines().find_map(|line| serde_json::from_str(line).ok()))
    });
    Ok((process, started.with_context(|| format!("{command:?}\n{}--- log\n{}", read(&output), read(log)))?))
}

fn read(file: &NamedTempFile) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

/// Returns the first of ten unused loopback ports in a row, different ones with each call. They are below those of
/// [`crate::host::free_address`].
///
/// # Errors
/// Fails if there are none.
pub fn free_ports() -> anyhow::Result<SocketAddr> {
    const FIRST: u16 = 12_000;
    const LENGTH: u16 = 10;
    const RANGES: u32 = 700;
    static USED: AtomicU32 = AtomicU32::new(0);
    let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
    // Test programs that run at the same time begin at different ports.
    let start = std::process::id().wrapping_mul(263);
    let ranges = (0..RANGES).map(|_| start.wrapping_add(USED.fetch_add(1, Ordering::Relaxed)) % RANGES);
    let mut firsts = ranges.filter_map(|range| Some(FIRST + u16::try_from(range).ok()? * LENGTH));
    let is_free =
        |first: &u16| (*first..first + LENGTH).all(|port| TcpStream::connect(address(port)).is_err());
    firsts.find(is_free).map(address).context("no free ports")
}
