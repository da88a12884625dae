//! Measures the pause of a migration: from the last acknowledged write at the source to the first one at the target.
//!
//! A topic has 100 partitions and a group. A producer writes to all partitions ten times a second, and stops during the cut-over.
//! A new one starts when the command says so. The pause ends when each partition of the target has acknowledged its record.
//! `VERBATIM_BENCH_ROUNDS` sets the number of migrations for each size and kind of copies.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::Context;
use std::io::Write;
use std::process::{Command, Stdio};
use verbatim_tests::bench::{self, Topic};
use verbatim_tests::load::setting;
use verbatim_tests::migration::{Clusters, Layout, Mode};
use verbatim_tests::tools;

/// The numbers of records of 1 KiB.
const SIZES: [u32; 2] = [10_000, 1_000_000];

fn main() -> anyhow::Result<()> {
    let rounds = setting("VERBATIM_BENCH_ROUNDS", 3)?;
    bench::optimize_java("1g")?;
    let clusters = Clusters::start(Layout::SMALL)?.context("Kafka is not installed")?;
    println!(
        "| copies | topic | median pause | longest | beside the smallest topic |\n|---|---|---|---|---|"
    );
    for mode in [Mode::Direct, Mode::Exact] {
        let mut first = None;
        for records in SIZES {
            let mut pauses = Vec::new();
            let mut bytes = 0;
            for round in 0..rounds {
                let name = format!("limited-{mode:?}-{records}-{round}").leak();
                bytes = Topic { name, partitions: 100, records, ..Topic::UNCOMPRESSED }
                    .fill(&clusters.old.kafka)?;
                pauses.push(pause(&clusters, mode, name)?);
                for cluster in [&clusters.old, &clusters.new] {
                    cluster.run(&format!("delete {name}"))?;
                }
            }
            let longest = pauses.iter().copied().fold(0.0, f64::max);
            let median = bench::median(pauses);
            let ratio = median / *first.get_or_insert(median);
            let size = bench::megabytes(bytes);
            println!("| {mode:?} | {size:.0} MB | {median:.2} s | {longest:.2} s | {ratio:.2} |");
        }
    }
    Ok(())
}

/// Migrates a topic, and returns the pause in seconds.
fn pause(clusters: &Clusters, mode: Mode, topic: &str) -> anyhow::Result<f64> {
    (0..100).try_for_each(|index| {
        clusters.old.run(&format!("commit {topic}-group {topic} {index} 1")).map(drop)
    })?;
    let python = tools::python("pause.py")?.context("no Python")?;
    let mut producer = Command::new(python.program());
    producer.args(python.script()).args([clusters.old.bootstrap(), clusters.new.bootstrap(), topic]);
    let mut producer = producer.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut migration = clusters.migrate(mode, topic, "")?;
    migration.reaches("waiting")?;
    migration.confirm()?;
    migration.until("cut-over that waits", |status| {
        status["phase"] == "cutting-over" && status["obstacle"].is_string()
    })?;
    let mut input = producer.stdin.take().context("no standard input")?;
    writeln!(input, "stop")?;
    migration.reaches("finishing")?;
    writeln!(input, "start")?;
    let printed = producer.wait_with_output()?.stdout;
    migration.end(0)?;
    Ok(String::from_utf8(printed)?.trim().parse()?)
}
