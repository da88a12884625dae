//! Shows how time and memory grow with ten times the partitions, groups and bytes. A mirror copies a topic between two standalone
//! hosts, the verifier compares it, and the target starts again after a kill. `VERBATIM_PARTS` selects `partitions`, `groups` or `gigabytes`.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::ensure;
use std::process::Command;
use std::time::{Duration, Instant};
use verbatim_client::cluster::{Cluster, ClusterConfig, GroupOffset, Partition};
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::run::{cpu_seconds, measure};
use verbatim_tests::{BesideLog as _, programs, wait_for};

const TOPIC: &str = "orders";

/// The content of the source.
#[derive(Clone, Copy)]
struct Size {
    partitions: u32,
    groups: u32,
    /// The number of batches in each partition, and of the records of 1,000 bytes in each batch.
    batches: u32,
    records: usize,
}

const LEAST: Size = Size { partitions: 1, groups: 1, batches: 1, records: 10 };

/// A dimension with its smaller number, and the content for a number.
type Dimension = (&'static str, u32, fn(u32) -> Size);

const DIMENSIONS: [Dimension; 3] = [
    ("partitions", 1_000, |partitions| Size { partitions, ..LEAST }),
    ("groups", 10_000, |groups| Size { groups, ..LEAST }),
    ("gigabytes", 2, |gigabytes| Size { partitions: 8, batches: gigabytes * 125, records: 1_000, ..LEAST }),
];

fn main() -> anyhow::Result<()> {
    let parts = std::env::var("VERBATIM_PARTS").ok();
    let is_selected = |name| parts.as_ref().is_none_or(|parts| parts.split(',').any(|part| part == name));
    for (name, number, size) in DIMENSIONS.into_iter().filter(|(name, ..)| is_selected(*name)) {
        let small = figures(size(number))?;
        let large = figures(size(number * 10))?;
        println!("\n{name:<32} {number:>9} {:>9} {:>7}", number * 10, "ratio");
        for ((name, small), (_, large)) in small.into_iter().zip(large) {
            println!("{name:<32} {small:>9.2} {large:>9.2} {:>7.1}", large / small);
        }
    }
    Ok(())
}

fn figures(size: Size) -> anyhow::Result<[(&'static str, f64); 8]> {
    let homes = (
        Home::new()?.arguments(&["--flush", "never"]),
        Home::new()?.arguments(&["--group-offsets-bytes-max", "256MiB"]),
    );
    let source = homes.0.start()?;
    let target = homes.1.start()?;
    fill(&source, size)?;
    rustix::fs::sync();
    let run = |command: &[&str]| {
        let sides = ["--source", &source.bootstrap(), "--target", &target.bootstrap(), "--topics", TOPIC];
        let mut program = Command::new(programs::verbatim()?);
        anyhow::Ok(measure(program.args(command).args(sides).args(["--groups", "app-.*"]))?.0)
    };
    let before = cpu_seconds(target.process())?;
    let mirrored = run(&["mirror", "--once"]).beside("the target", || target.log())?;
    let stored = cpu_seconds(target.process())? - before;
    let verified = run(&["verify"])?;
    let host_kib = target.status_kib("VmHWM")?;
    target.kill()?;
    let began = Instant::now();
    let target = homes.1.start()?;
    let last = (TOPIC, i32::try_from(size.partitions)? - 1);
    wait_for("response", Duration::from_secs(300), || {
        Ok(Client::connect(target.address()).and_then(|client| client.latest(last)).ok())
    })?;
    let mebibytes = |kib: u64| u32::try_from(kib).map(|kib| f64::from(kib) / 1_024.0);
    Ok([
        ("mirror, s", mirrored.seconds),
        ("mirror, processor s", mirrored.cpu_seconds),
        ("mirror, MiB", mebibytes(mirrored.peak_kib)?),
        ("host, processor s", stored),
        ("host, MiB", mebibytes(host_kib)?),
        ("host, start after a kill, s", began.elapsed().as_secs_f64()),
        ("verify, s", verified.seconds),
        ("verify, MiB", mebibytes(verified.peak_kib)?),
    ])
}

fn fill(source: &Host, size: Size) -> anyhow::Result<()> {
    // The records have old timestamps.
    source.create_topic(TOPIC, size.partitions, &["retention.ms=-1"])?;
    let client = Client::connect(source.address())?;
    let records = batch(0, -1, &vec!["x".repeat(1_000).as_str(); size.records])?;
    for index in 0..i32::try_from(size.partitions)? {
        for _ in 0..size.batches {
            let response = client.produce((TOPIC, index), None, &records)?;
            ensure!(response.error_code == 0, "{response:?}");
        }
    }
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let cluster = Cluster::new(ClusterConfig::new([source.address()]));
        let partition = Partition { topic: TOPIC.to_owned(), index: 0 };
        let offsets = [GroupOffset { partition, offset: 1, leader_epoch: 0, metadata: String::new() }];
        for number in 0..size.groups {
            let codes = cluster.commit_group_offsets(1, &format!("app-{number}"), &offsets).await?;
            ensure!(codes == [0], "the source refuses a commit: {codes:?}");
        }
        Ok(())
    })
}
