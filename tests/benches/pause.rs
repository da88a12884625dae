//! Measures the longest wait of a write in a live migration of many small applications, between single brokers.
//!
//! The case `transactions` has three brokers in each cluster, and producers with small transactions instead.
//!
//! `VERBATIM_PARTS` selects among the cases, and `VERBATIM_BENCH_ROUNDS` sets the number of switches of each. The logs of the
//! commands are written to `target/bench`.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::kafka::target::at_leader;
use verbatim_tests::load::setting;
use verbatim_tests::migration::live::{Crowd, Plain, Size};
use verbatim_tests::parts::is_selected;
use verbatim_tests::run::Killed;
use verbatim_tests::{bench, tools, workspace};

const SMALL: Size = Size { applications: 20, partitions: 10, idle_ids: 0 };
const LARGE: Size = Size { applications: 200, ..SMALL };
/// Each with the round-trip times of the old and the new cluster, in milliseconds.
const CASES: [(&str, Size, [u64; 2]); 9] = [
    ("200", SMALL, [0, 0]),
    ("far-old", SMALL, [40, 0]),
    ("far-new", SMALL, [0, 40]),
    ("very-far-new", SMALL, [0, 100]),
    ("2000", LARGE, [0, 0]),
    ("idle-ids", Size { idle_ids: 100_000, ..LARGE }, [0, 0]),
    ("10000", Size { partitions: 500, ..SMALL }, [0, 0]),
    ("wave", SMALL, [0, 0]),
    ("wave-of-10000", SMALL, [0, 0]),
];
/// The name of a case and its topic, and its partitions, its producers, and the transactions of each producer in a second.
const TRANSACTIONS: &str = "transactions";
const TRAFFIC: [u32; 3] = [3, 8, 10];
/// The time for which they write before the migration.
const HISTORY: Duration = Duration::from_secs(34);
/// The time for automatic commits, and for the writes without a switch.
const CALM: Duration = Duration::from_secs(6);

fn main() -> anyhow::Result<()> {
    bench::optimize_java("3g")?;
    let folder = workspace().join("target/bench");
    fs::create_dir_all(&folder)?;
    println!(
        "| case | direction | without a switch | predicted | longest write | command | its processor time | its memory |\n|---|---|---|---|---|---|---|---|"
    );
    for (name, size, distances) in CASES.into_iter().filter(|(name, ..)| is_selected(name)) {
        let mut site = Plain::start(1, distances.map(Duration::from_millis))?.context("Kafka is missing")?;
        for number in 0..if name == "wave-of-10000" { 98 } else { 0 } {
            bench::create_topic(&bench::client(site.active())?, &format!("staying-{number}"), 100)?;
        }
        let wave = if name.starts_with("wave") { "--wave crowd" } else { "" };
        let mut crowd = Crowd::start(&site, size)?.context("Python is missing")?;
        for (round, direction) in
            (0..setting("VERBATIM_BENCH_ROUNDS", 2)?).zip(["forward", "back"].iter().cycle())
        {
            thread::sleep(CALM);
            let calm = crowd.longest_write()?.as_secs_f64();
            // The plan may refuse the default hold for this size on a small machine.
            let hold = if size.partitions > LARGE.partitions { "--hold-ms 25000" } else { "" };
            let command = site.migrate(&format!("--groups .* --yes {hold} {wave}"))?;
            let verbatim_tests::run::Cost { seconds, cpu_seconds, peak_kib } = command.measure()?;
            let ended = site.end_switch(command)?;
            fs::write(folder.join(format!("pause-{name}-{round}.log")), ended.to_string())?;
            let predicted = ended
                .last("migration-plan")?
                .pointer("/live/pause_ms")
                .and_then(Value::as_f64)
                .context("no prediction")?
                / 1_000.0;
            let longest = crowd.longest_write()?.as_secs_f64();
            println!(
                "| {name} | {direction} | {calm:.1} s | {predicted:.1} s | {longest:.1} s | {seconds:.0} s | {cpu_seconds:.1} s | {} MiB |",
                peak_kib >> 10
            );
        }
    }
    if is_selected(TRANSACTIONS) { with_transactions() } else { Ok(()) }
}

/// Migrates a topic with three replicas to a distant cluster, while each transaction writes to all its partitions.
fn with_transactions() -> anyhow::Result<()> {
    let distances = [Duration::ZERO, Duration::from_millis(30)];
    let mut site = Plain::start_with(3, distances, &[])?.context("Kafka is missing")?;
    let [partitions, ..] = TRAFFIC;
    Operator::start(&site.active().bootstrap())?
        .run(&format!("create {TRANSACTIONS} {partitions} 3 min.insync.replicas=2"))?;
    let python = tools::python("committing.py")?.context("Python is missing")?;
    let mut command = Command::new(python.program());
    command.args(python.script()).args([&site.gateway.bootstrap(), TRANSACTIONS]);
    let _producers = Killed(command.args(TRAFFIC.map(|number| number.to_string())).spawn()?);
    thread::sleep(HISTORY);
    let before = end(&site)?;
    thread::sleep(CALM);
    // Each transaction has a record and a marker in the partition.
    let rate = (end(&site)? - before) / 2 / i64::try_from(CALM.as_secs())?;
    let began = Instant::now();
    let ended = site.switch()?;
    let seconds = began.elapsed().as_secs();
    fs::write(workspace().join("target/bench/pause-transactions.log"), ended.to_string())?;
    let moved = end(&site)?;
    thread::sleep(CALM);
    ensure!(end(&site)? > moved, "the producers have stopped");
    println!("\n{rate} transactions a second, 30 ms away: {seconds} s, {}", ended.last("migration-end")?);
    Ok(())
}

fn end(site: &Plain) -> anyhow::Result<i64> {
    let name = (TRANSACTIONS, 0);
    at_leader(&site.active().addresses(), name, |leader| Ok(leader.latest(name)?.0))
}
