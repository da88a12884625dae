//! Measures how long `verbatim mirror --once` needs for many groups of a distant source.
//!
//! A relay in front of the source adds a round-trip time to every connection. The groups are copied into a standalone
//! host and into a cluster: first all of them, then after each has committed again. Each result is checked by
//! `verbatim verify`, and compared with the time of one round trip for each group. `VERBATIM_BENCH_GROUPS` sets the
//! number of groups, and `VERBATIM_BENCH_RTT_MS` the round-trip time.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::task::JoinSet;
use tokio::time::Instant;
use verbatim_client::cluster::{Cluster, ClusterConfig, GroupOffset, Partition};
use verbatim_tests::distance::Line;
use verbatim_tests::host::{Home, free_address};
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::load::setting;
use verbatim_tests::{programs, run};

/// The number of connections that commit at the source.
const COMMITTERS: usize = 32;
const PATIENCE: Duration = Duration::from_secs(900);

fn main() -> anyhow::Result<()> {
    let groups = usize::try_from(setting("VERBATIM_BENCH_GROUPS", 10_000)?)?;
    let rtt = Duration::from_millis(setting("VERBATIM_BENCH_RTT_MS", 40)?);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let line = Line::bind(rtt)?;
    let near = free_address()?;
    let behind = free_address()?;
    let far = line.address();
    line.forward_to(behind);
    let listeners = [
        format!("listeners=NEAR://{near},FAR://{behind}"),
        format!("advertised.listeners=PLAINTEXT://{near},NEAR://{near},FAR://{far}"),
        "inter.broker.listener.name=NEAR".to_owned(),
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,NEAR:PLAINTEXT,FAR:PLAINTEXT".to_owned(),
    ];
    let coordinators = [STEADY, &["offsets.topic.num.partitions=50"]].concat();
    let settings: Vec<&str> =
        coordinators.iter().copied().chain(listeners.iter().map(String::as_str)).collect();
    let _source = Kafka::start_with(1, &settings)?.context("Kafka is not installed")?;
    Operator::start(&near.to_string())?
        .run("create orders 1 1 \n write orders 0 100 \n commit warm orders 0 1")?;
    let target = Kafka::start_with(1, &coordinators)?.context("Kafka is not installed")?;
    let joined = Home::new()?.arguments(&["--node-id", "100", "--join", &target.bootstrap()]);
    println!("{groups} groups, round-trip time {rtt:?}");
    let mut offset = 0;
    for (name, home) in [("standalone host", Home::new()?), ("cluster", joined)] {
        let host = home.start()?;
        for case in ["first copy", "new commits"] {
            offset += 10;
            runtime.block_on(commit(near, groups, offset))?;
            let mirrored = timed("mirror --once", far, host.address())?;
            let verified = timed("verify", far, host.address())?;
            let share = mirrored / (rtt.as_secs_f64() * groups as f64);
            println!(
                "{name}, {case}: mirror {mirrored:.1} s ({share:.3} round trips for each group), verify {verified:.1} s"
            );
        }
        host.kill()?;
    }
    Ok(())
}

/// Runs a command that must succeed, and returns its duration in seconds.
fn timed(line: &str, source: SocketAddr, target: SocketAddr) -> anyhow::Result<f64> {
    let mut command = Command::new(programs::verbatim()?);
    command.args(
        format!("{line} --source {source} --target {target} --topics orders --groups app-.*").split(' '),
    );
    let began = Instant::now();
    run::run_within(&mut command, b"", PATIENCE)?.success()?;
    Ok(began.elapsed().as_secs_f64())
}

async fn commit(source: SocketAddr, groups: usize, offset: i64) -> anyhow::Result<()> {
    let mut committers = JoinSet::new();
    for first in 0..COMMITTERS {
        committers.spawn(async move {
            let cluster = Cluster::new(ClusterConfig::new([source]));
            let partition = Partition { topic: "orders".to_owned(), index: 0 };
            let offsets = [GroupOffset { partition, offset, leader_epoch: 0, metadata: String::new() }];
            for number in (first..groups).step_by(COMMITTERS) {
                let codes = cluster.commit_group_offsets(1, &format!("app-{number}"), &offsets).await?;
                ensure!(codes == [0], "the source refuses a commit: {codes:?}");
            }
            Ok(())
        });
    }
    committers.join_all().await.into_iter().collect()
}
