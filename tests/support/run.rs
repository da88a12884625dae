//! Runs other programs with given input and a time limit, and returns their output.

use anyhow::{Context, ensure};
use std::fs;
use std::io::{Read, Write};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// The time limit for a program. A Java tool needs about a second if the machine is otherwise idle.
const PATIENCE: Duration = Duration::from_secs(240);

/// The result of a program.
#[derive(Debug, Clone)]
pub struct Output {
    /// The command line.
    pub command: String,
    /// The exit status.
    pub status: ExitStatus,
    /// The standard output.
    pub stdout: String,
    /// The standard error.
    pub stderr: String,
}

impl Output {
    /// Returns the standard output of a program that succeeded.
    ///
    /// # Errors
    /// Fails with command, status and output if the program failed.
    pub fn success(self) -> anyhow::Result<String> {
        ensure!(self.status.success(), "{self}");
        Ok(self.stdout)
    }
}

impl std::fmt::Display for Output {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { command, status, stdout, stderr } = self;
        write!(formatter, "{command}: {status}\n--- stdout\n{stdout}\n--- stderr\n{stderr}")
    }
}

/// The number of ticks per second in `/proc/<pid>/stat`, which is the same on every Linux.
const TICKS_PER_SECOND: f64 = 100.0;

/// Returns the processor time that a process and its finished children have used, also if it has ended but was not waited
/// for.
///
/// # Errors
/// Fails if there is no such process.
pub fn cpu_seconds(process: u32) -> anyhow::Result<f64> {
    let text = fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The fields after the name in parentheses begin with the state, followed by ten others and the four times.
    let fields: Vec<&str> = text.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks = fields.get(11..15).context("no times")?.iter().map(|ticks| ticks.parse::<f64>());
    Ok(ticks.sum::<Result<f64, _>>()? / TICKS_PER_SECOND)
}

/// Returns a size in the text of `/proc/<pid>/status`.
pub(crate) fn kib_in(status: &str, field: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    line.split_whitespace().next()?.parse().ok()
}

/// The time and memory that a program has needed.
#[derive(Debug, Clone, Copy)]
pub struct Cost {
    /// The time from its start to its end.
    pub seconds: f64,
    /// The processor time of all its threads.
    pub cpu_seconds: f64,
    /// The maximum of its resident memory, until a few milliseconds before its end.
    pub peak_kib: u64,
}

/// Runs a program to its end, and returns its cost and its standard output.
///
/// # Errors
/// Fails with the output of the program if it cannot be started or fails.
pub fn measure(command: &mut Command) -> anyhow::Result<(Cost, String)> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let began = Instant::now();
    let mut child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
    let stdout = drain(child.stdout.take());
    let stderr = drain(child.stderr.take());
    let cost = cost_until_end(&child, began)?;
    let command = format!("{command:?}");
    let status = child.wait()?;
    Ok((cost, Output { command, status, stdout: text(stdout), stderr: text(stderr) }.success()?))
}

/// Runs a program to its end, and kills it after four minutes.
///
/// # Errors
/// Fails if the program cannot be started or does not end in time.
pub fn run(command: &mut Command, input: &[u8]) -> anyhow::Result<Output> {
    run_within(command, input, PATIENCE)
}

/// Runs a program with a different time limit, for whole test suites.
///
/// # Errors
/// Fails if the program cannot be started or does not end in time.
pub fn run_within(command: &mut Command, input: &[u8], patience: Duration) -> anyhow::Result<Output> {
    let line = format!("{command:?}");
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot start {line}"))?;
    let stdout = drain(child.stdout.take());
    let stderr = drain(child.stderr.take());
    let stdin = child.stdin.take();
    let input = input.to_vec();
    let writer = thread::spawn(move || {
        // A program may end without reading all of its input.
        let _ = stdin.map(|mut stdin| stdin.write_all(&input));
    });
    let status = wait(&mut child, patience);
    let _ = writer.join();
    let stdout = text(stdout);
    let stderr = text(stderr);
    let status = status.with_context(|| format!("{line}\n--- stdout\n{stdout}\n--- stderr\n{stderr}"))?;
    Ok(Output { command: line, status, stdout, stderr })
}

/// Waits for a program to end, and kills it after this time.
///
/// # Errors
/// Fails if the program had to be killed.
pub fn wait(child: &mut Child, patience: Duration) -> anyhow::Result<ExitStatus> {
    let ended = crate::wait_for("end of the program", patience, || Ok(child.try_wait()?));
    if ended.is_err() {
        child.kill().context("cannot kill")?;
        child.wait().context("cannot wait")?;
    }
    ended
}

fn drain(source: Option<impl Read + Send + 'static>) -> JoinHandle<Vec<u8>> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        // Output that was read before an error is still useful.
        let _ = source.map(|mut source| source.read_to_end(&mut bytes));
        bytes
    })
}

fn text(output: JoinHandle<Vec<u8>>) -> String {
    String::from_utf8_lossy(&output.join().unwrap_or_default()).into_owned()
}

/// A program that is killed when it is dropped.
#[derive(Debug)]
pub struct Killed(pub Child);

impl Drop for Killed {
    fn drop(&mut self) {
        // The program may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Waits for the end of a process, without reaping it.
pub(crate) fn cost_until_end(child: &Child, began: Instant) -> anyhow::Result<Cost> {
    // The system keeps the processor time only until the process is reaped.
    let mut peak_kib = 0;
    loop {
        let status = fs::read_to_string(format!("/proc/{}/status", child.id()))?;
        if status.contains("State:\tZ") {
            break;
        }
        peak_kib = kib_in(&status, "VmHWM").unwrap_or(peak_kib);
        thread::sleep(Duration::from_millis(5));
    }
    Ok(Cost { cpu_seconds: cpu_seconds(child.id())?, seconds: began.elapsed().as_secs_f64(), peak_kib })
}
