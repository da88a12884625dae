//! Migrates producers of small transactions live, to a distant cluster in which their topic has three replicas.
//!
//! All six brokers share this machine. So the topic has one replica at the source, and the brokers run without Java's
//! optimizing compiler, whose own work would take minutes. The log of the command is written to `target/bench`.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, ensure};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::kafka::target::at_leader;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::run::Killed;
use verbatim_tests::{tools, workspace};

const TOPIC: &str = "transactions";
/// Each transaction writes to all of them. With three, the brokers would need more than two cores.
const PARTITIONS: u32 = 1;
const PRODUCERS: u32 = 8;
/// The transactions of each producer in a second.
const RATE: u32 = 10;
const DISTANCE: Duration = Duration::from_millis(30);
const OPTIONS: &str = "--yes --replication-factor 3 --target-config min.insync.replicas=2";
/// The time for which the producers write before their rate is measured.
const HISTORY: Duration = Duration::from_secs(14);
const MEASURED: Duration = Duration::from_secs(6);

fn main() -> anyhow::Result<()> {
    let folder = workspace().join("target/bench");
    fs::create_dir_all(&folder)?;
    let mut site = Plain::start_with(3, [Duration::ZERO, DISTANCE], &[])?.context("Kafka is missing")?;
    Operator::start(&site.active().bootstrap())?.run(&format!("create {TOPIC} {PARTITIONS} 1"))?;
    let _producers = produce(&site)?;
    thread::sleep(HISTORY);
    let before = rate(&site)?;
    let began = Instant::now();
    let ended = site.end_switch(site.migrate(OPTIONS)?)?;
    let seconds = began.elapsed().as_secs();
    fs::write(folder.join("transactions.log"), ended.to_string())?;
    let after = rate(&site)?;
    ensure!(after > 0, "the producers have stopped");
    println!("{before} transactions a second at the source, and {after} at the target");
    let pause = ended.last("migration")?.get("pause_ms").cloned().context("the result names no pause")?;
    println!("the command took {seconds} s, and the pause {pause} ms");
    Ok(())
}

fn produce(site: &Plain) -> anyhow::Result<Killed> {
    let python = tools::python("committing.py")?.context("Python is missing")?;
    let mut command = Command::new(python.program());
    command.args(python.script()).args([&site.gateway.bootstrap(), TOPIC]);
    command.args([PARTITIONS, PRODUCERS, RATE].map(|number| number.to_string()));
    Ok(Killed(command.spawn()?))
}

/// Measures the transactions in a second, each of which has a record and a marker in the first partition.
fn rate(site: &Plain) -> anyhow::Result<i64> {
    let name = (TOPIC, 0);
    let end = || at_leader(&site.active().addresses(), name, |leader| Ok(leader.latest(name)?.0));
    let before = end()?;
    thread::sleep(MEASURED);
    Ok((end()? - before) / 2 / i64::try_from(MEASURED.as_secs())?)
}
