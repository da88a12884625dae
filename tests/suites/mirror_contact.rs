//! A mirror detects sources that do not respond, whether they are dead or frozen with open connections. It reports
//! each outage once, and its end once, independently of the number of partitions.

#![expect(clippy::indexing_slicing, reason = "indexing a missing JSON field returns null")]

use anyhow::{Context, ensure};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::maker::Maker;
use verbatim_tests::{programs, run, wait_for};

/// The time limit for detecting a change.
const PATIENCE: Duration = Duration::from_secs(120);
const PARTITIONS: usize = 50;

#[test]
fn a_frozen_and_a_dead_source_are_reported_once() -> anyhow::Result<()> {
    let Some(mut kafka) = Kafka::start()? else { return Ok(()) };
    let Some(mut maker) = Maker::start(&kafka.bootstrap(), 1)? else { return Ok(()) };
    maker.run_all(&format!("create orders {PARTITIONS} 1\nwrite orders 0 1 4 5"))?;
    let home = Home::new()?;
    let host = home.start()?;
    let start = |output: &str| -> anyhow::Result<Command> {
        let mut mirror = Command::new(programs::verbatim()?);
        mirror.args(["--output", output, "mirror", "--source", &kafka.bootstrap(), "--topics", "orders"]);
        mirror.args(["--target", &host.bootstrap(), "--report-interval-ms", "500"]);
        mirror.stdin(Stdio::null());
        Ok(mirror)
    };
    let mut programs = Mirror::for_programs(start("json")?)?;
    let folder = tempfile::tempdir()?;
    programs.until("caught-up")?;
    let mut verify = Command::new(programs::verbatim()?);
    verify.args(["verify", "--source", &kafka.bootstrap(), "--target", &host.bootstrap()]);
    // Limit the rate, so that the verifier is still running during the outages.
    verify.args(["--topics", "orders", "--bytes-per-second", "1"]).stdin(Stdio::null());
    let verify = Mirror::for_people(verify, &folder.path().join("verify"))?;
    // While this mirror starts and catches up, the verifier connects, too.
    let people = Mirror::for_people(start("text")?, &folder.path().join("log"))?;
    people.until_lines(0, 0)?;
    kafka.freeze(1, true)?;
    unreachable(&programs.until("source-unreachable")?, &kafka.bootstrap())?;
    people.until_lines(1, 0)?;
    programs.until_events(&["problem"], &kafka.bootstrap())?;
    commands_do_not_wait_for(&kafka.bootstrap(), &host)?;
    kafka.freeze(1, false)?;
    programs.until("caught-up")?;
    people.until_lines(1, 1)?;
    // A mirror looks for problems once per second. If the next outage began earlier, both would be reported as one.
    programs.until_events(&["problem", "solved"], &kafka.bootstrap())?;
    verify.until_logged(&[" has not answered since 20", "source: all brokers answer again"])?;
    drop(verify);
    kafka.kill(1)?;
    unreachable(&programs.until("source-unreachable")?, &kafka.bootstrap())?;
    people.until_lines(2, 1)?;
    programs.until_events(&["problem", "solved", "problem"], &kafka.bootstrap())?;
    drop((programs, people));
    host.stop()
}

/// Checks that commands report a frozen broker, or use another one that responds.
fn commands_do_not_wait_for(frozen: &str, host: &Host) -> anyhow::Result<()> {
    let both = format!("{frozen},{}", host.bootstrap());
    let list = ["topic", "list", "--bootstrap-server", &both];
    let listed = run::run(Command::new(programs::verbatim()?).args(list), b"")?.success()?;
    ensure!(listed.contains("orders"), "{listed}");
    let dry = ["mirror", "--source", frozen, "--topics", "orders", "--dry-run"];
    let refused = host.verbatim(&dry, b"")?;
    let expected = format!("{frozen} accepts connections but did not respond within 5s: restart the broker");
    ensure!(refused.status.code() == Some(1) && refused.stderr.contains(&expected), "{refused}");
    Ok(())
}

/// A running mirror or verifier.
struct Mirror {
    child: Child,
    lines: Receiver<String>,
    log: std::path::PathBuf,
    /// The events since all partitions had caught up for the first time, except those about states.
    events: Vec<Value>,
    /// The state of each partition in its last event.
    states: BTreeMap<String, Value>,
    has_caught_up: bool,
}

impl Mirror {
    fn for_programs(mut command: Command) -> anyhow::Result<Self> {
        let mut child = command.stdout(Stdio::piped()).spawn()?;
        let lines = BufReader::new(child.stdout.take().context("no output")?).lines();
        let (sender, printed) = mpsc::channel();
        thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line)));
        let log = Default::default();
        let events = Default::default();
        Ok(Self { child, lines: printed, log, events, states: BTreeMap::new(), has_caught_up: false })
    }

    /// Starts a command whose output and logs are written to the same file, as on a terminal.
    fn for_people(mut command: Command, log: &Path) -> anyhow::Result<Self> {
        let file = File::create(log)?;
        let child = command.stdout(file.try_clone()?).stderr(file).spawn()?;
        let lines = mpsc::channel().1;
        let events = Vec::new();
        Ok(Self { child, lines, log: log.to_owned(), events, states: BTreeMap::new(), has_caught_up: false })
    }

    /// Returns the next line that is not about a state. The time limit applies to the whole wait, because snapshots keep arriving.
    fn next_line(&mut self, began: Instant) -> anyhow::Result<Value> {
        loop {
            let left = PATIENCE.checked_sub(began.elapsed()).context("the time limit has passed")?;
            let line = self.lines.recv_timeout(left)?;
            let line: Value = serde_json::from_str(&line).context(line)?;
            if line["event"] != "state" {
                return Ok(line);
            }
            self.states.insert(line["partition"].to_string(), line["state"].clone());
        }
    }

    /// Waits for a snapshot in which all partitions are in this state, and for an event about each of them.
    fn until(&mut self, state: &str) -> anyhow::Result<Value> {
        let mut last = Value::Null;
        let began = Instant::now();
        loop {
            let line = self.next_line(began).with_context(|| format!("never {state}, at last {last}"))?;
            if line["event"] != "snapshot" {
                self.events.extend(self.has_caught_up.then_some(line));
                continue;
            }
            let partitions = line["partitions"].as_array().context("no partitions")?;
            // A snapshot can overtake the events about the states in it.
            let reported = self.states.values().filter(|reported| *reported == state).count();
            if (partitions.len(), reported) == (PARTITIONS, PARTITIONS)
                && partitions.iter().all(|partition| partition["state"] == state)
            {
                self.has_caught_up = true;
                return Ok(line);
            }
            last = line;
        }
    }

    /// Waits for these events, each of which must apply to all partitions.
    fn until_events(&mut self, expected: &[&str], address: &str) -> anyhow::Result<()> {
        let began = Instant::now();
        while self.events.len() < expected.len() {
            let line =
                self.next_line(began).with_context(|| format!("not {expected:?}: {:#?}", self.events))?;
            self.events.extend((line["event"] != "snapshot").then_some(line));
        }
        let kinds: Vec<&str> = self.events.iter().filter_map(|event| event["event"].as_str()).collect();
        ensure!(kinds == expected, "{:#?}", self.events);
        for event in &self.events {
            let reason = event["reason"].as_str().unwrap_or_default();
            ensure!(event["partitions"] == PARTITIONS && reason.contains(address), "{event}");
        }
        Ok(())
    }

    /// Waits until the log has one line for each of these texts, in this order, and no others.
    fn until_logged(&self, parts: &[&str]) -> anyhow::Result<()> {
        let log = || -> anyhow::Result<String> {
            let all = fs::read_to_string(&self.log)?;
            Ok(all.split_inclusive('\n').filter(|line| !line.contains("verbatim_cli::progress")).collect())
        };
        let text = wait_for("lines of the log", PATIENCE, || {
            Ok(Some(log()?).filter(|text| text.lines().count() >= parts.len()))
        });
        let text = text.with_context(|| log().unwrap_or_default())?;
        let is_reported = text.lines().zip(parts).all(|(line, part)| line.contains(part));
        ensure!(is_reported && text.lines().count() == parts.len(), "{text}");
        Ok(())
    }

    /// Waits until the output contains this number of outages and recoveries, with one line for each.
    fn until_lines(&self, begun: usize, ended: usize) -> anyhow::Result<()> {
        let log = || fs::read_to_string(&self.log);
        let text = wait_for("line about the outage", PATIENCE, || {
            let text = log()?;
            let count = |part: &str| text.matches(part).count();
            let is_reported =
                count(" are source-unreachable: ") == begun && count(" are copied again") == ended;
            Ok((text.contains(&format!("{PARTITIONS} caught-up")) && is_reported).then_some(text))
        });
        let text = text.with_context(|| log().unwrap_or_default())?;
        let is_summary = |line: &&str| line.starts_with(&format!("{PARTITIONS} partitions: "));
        let last = text.lines().position(|line| line.contains(&format!(" {PARTITIONS} caught-up")));
        let after = text.lines().skip(last.unwrap_or(0)).filter(|line| !is_summary(line));
        // The first summary can overtake the lines about single partitions.
        let after = after.skip_while(|line| line.contains(" is caught-up at "));
        ensure!(after.clone().count() == begun + ended, "{:#?}", after.collect::<Vec<_>>());
        Ok(())
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn unreachable(snapshot: &Value, address: &str) -> anyhow::Result<()> {
    for partition in snapshot["partitions"].as_array().into_iter().flatten() {
        let reason = partition["reason"].as_str().unwrap_or_default();
        ensure!(reason.contains(address) && reason.contains("since 20"), "{partition}");
        ensure!(partition["lag_records"] == -1 && partition["lag_ms"].as_i64() > Some(0), "{partition}");
        ensure!(partition["remedy"].is_string(), "{partition}");
    }
    let brokers = snapshot["brokers"].as_array().context("no brokers")?;
    let source = brokers.iter().find(|broker| broker["cluster"] == "source").context("no source")?;
    ensure!(source["address"] == address && source["reachable"] == false, "{source}");
    Ok(())
}
