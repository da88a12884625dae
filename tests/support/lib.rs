//! Support for the whole-system tests: a host under test, tools of other projects, and a client that writes exactly.
//!
//! All errors contain what is needed to understand a failure: the command, its output, and the host's log.

pub mod bench;
pub mod browser;
pub mod captures;
pub mod client;
pub mod comparison;
pub mod compiled;
pub mod connect;
pub mod distance;
pub mod exact;
pub mod gateway;
pub mod host;
mod java;
pub mod kafka;
pub mod load;
pub mod migration;
pub mod parts;
pub mod programs;
pub mod prometheus;
pub mod proxy;
pub mod registry;
pub mod relay;
pub mod responses;
pub mod run;
pub mod script;
pub mod secured_host;
pub mod segments;
pub mod service;
pub mod tools;

// Only benchmarks use it, but a development dependency cannot be optional.
#[cfg(feature = "criterion")]
use criterion as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Returns the root folder of the repository.
pub fn workspace() -> PathBuf {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    tests.parent().unwrap_or(tests).to_path_buf()
}

/// Returns true for long runs (`make soak`). A test that only they run has `#[ignore = "long: ..."]` instead.
pub fn soak() -> bool {
    std::env::var_os("VERBATIM_SOAK").is_some()
}

/// Prints a line that is visible even if the test passes, because the test runner captures only the print macros.
pub fn announce(line: &str) {
    // A single write keeps the line in one piece. A closed stderr is not a reason to fail a test.
    let _ = std::io::stderr().write_all(format!("{line}\n").as_bytes());
}

/// Announces that the test returns without its checks. Only the test's own thread knows its name.
pub fn skipped(why: &str) {
    announce(&format!("SKIPPED {}: {why}", test_name()));
}

/// Announces that the test omits a part of its checks. Only the test's own thread knows its name.
pub fn not_run(what_and_why: &str) {
    announce(&format!("NOT RUN {}: {what_and_why}", test_name()));
}

fn test_name() -> String {
    std::thread::current().name().unwrap_or("a test").to_owned()
}

/// Adds a log to the output of a failed test. The cause is printed before and after the log, because reports often show
/// only one end of long output.
pub trait BesideLog<T> {
    /// Returns the same result. If it is an error, prints the last lines of this log first.
    ///
    /// # Errors
    /// Returns the same error.
    fn beside(self, whose: &str, log: impl FnOnce() -> String) -> anyhow::Result<T>;
}

impl<T> BesideLog<T> for anyhow::Result<T> {
    fn beside(self, whose: &str, log: impl FnOnce() -> String) -> Self {
        if let Err(error) = &self {
            eprintln!("failed: {}", shortened(error));
            let log = log();
            let lines: Vec<&str> = log.lines().collect();
            let shown = lines.len().saturating_sub(LOG_LINES);
            eprintln!("the last lines of {whose}'s log ({shown} more before)");
            lines.iter().skip(shown).for_each(|line| eprintln!("{line}"));
        }
        self
    }
}

/// Leaves out the middle of a long error, because a command names its cause at the end of its output.
fn shortened(error: &anyhow::Error) -> String {
    let text = Vec::from_iter(format!("{error:#}").chars());
    match text.split_first_chunk::<600>().and_then(|(start, rest)| Some((start, rest.last_chunk::<1500>()?)))
    {
        Some((start, end)) => format!("{} [...] {}", String::from_iter(start), String::from_iter(end)),
        None => String::from_iter(text),
    }
}

/// The number of lines that are printed of a log.
const LOG_LINES: usize = 100;

/// The limits of the time between two probes.
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(300);

/// Calls `probe` repeatedly until it returns a value, for at most `patience`. In a long wait, a costly probe is called less
/// often, because it delays what it waits for.
///
/// # Errors
/// Returns the error of `probe`, or an error that names `what` after the time limit.
pub fn wait_for<T>(
    what: &str,
    patience: Duration,
    probe: impl FnMut() -> anyhow::Result<Option<T>>,
) -> anyhow::Result<T> {
    // Benchmarks measure their waits.
    poll(what, patience, if programs::is_benchmark()? { SHORTEST_PAUSE } else { LONGEST_PAUSE }, probe)
}

/// Works like [`wait_for`], but never slows down, for a state that passes quickly.
///
/// # Errors
/// As [`wait_for`].
pub fn watch_for<T>(
    what: &str,
    patience: Duration,
    probe: impl FnMut() -> anyhow::Result<Option<T>>,
) -> anyhow::Result<T> {
    poll(what, patience, SHORTEST_PAUSE, probe)
}

fn wait_for_line(
    whose: &str,
    text: &str,
    patience: Duration,
    log: impl Fn() -> String,
) -> anyhow::Result<String> {
    let probe = || Ok(Some(log()).filter(|log| log.contains(text)));
    wait_for(&format!("line with {text:?}"), patience, probe).beside(whose, &log)
}

fn poll<T>(
    what: &str,
    patience: Duration,
    longest_pause: Duration,
    mut probe: impl FnMut() -> anyhow::Result<Option<T>>,
) -> anyhow::Result<T> {
    let start = Instant::now();
    loop {
        let probed = Instant::now();
        if let Some(found) = probe()? {
            return Ok(found);
        }
        anyhow::ensure!(start.elapsed() < patience, "no {what} within {patience:?}");
        let pause = (probed.elapsed() * 30).min(start.elapsed() / 10);
        std::thread::sleep(pause.clamp(SHORTEST_PAUSE, longest_pause));
    }
}
