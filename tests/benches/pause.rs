//! Measures the longest wait of a write in a live migration of many small applications, between single brokers.
//!
//! `VERBATIM_PARTS` selects among the cases, and `VERBATIM_BENCH_ROUNDS` sets the number of switches of each. The logs of the
//! commands are written to `target/bench`.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::Context as _;
use serde_json::Value;
use std::time::Duration;
use std::{fs, thread};
use verbatim_tests::load::setting;
use verbatim_tests::migration::live::{Crowd, Plain, Size};
use verbatim_tests::parts::is_selected;
use verbatim_tests::{bench, workspace};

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
    Ok(())
}
