//! Stream processors run while their input and their output are in different clusters, and restart between the waves.

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::{Plain, java};
use verbatim_tests::{BesideLog as _, announce, bench, tools, wait_for};

use crate::gateway::wire::{Wire, codes, produce};
use crate::gateway_faults::application::Application;
use crate::gateway_faults::repeat_during;

const INPUTS: [&str; 2] = ["in", "other"];

#[test]
#[ignore = "long: waits for a session at each restart"]
fn a_join_of_kafka_streams_has_all_results() -> anyhow::Result<()> {
    run("join", || java("Join"))
}

#[test]
#[ignore = "long: needs Flink"]
fn flink_copies_each_record_once() -> anyhow::Result<()> {
    let Some(flink) = tools::find("flink-copy")? else { return Ok(()) };
    run("producer-copy", || Ok(Command::new(flink.program())))
}

#[test]
#[ignore = "long: needs Spark"]
fn spark_copies_each_record_once() -> anyhow::Result<()> {
    let Some(spark) = tools::find("spark-copy")? else { return Ok(()) };
    run("producer", || Ok(Command::new(spark.program())))
}

/// Moves a job in waves. `writer` is the application that writes to the topic `out`.
fn run(writer: &'static str, program: impl Fn() -> anyhow::Result<Command>) -> anyhow::Result<()> {
    let Some(kcat) = tools::find("kcat")? else { return Ok(()) };
    let Some(site) = Plain::start(1, [Duration::ZERO; 2])? else { return Ok(()) };
    for topic in INPUTS.into_iter().chain(["out"]) {
        // The records have an old timestamp.
        bench::client(site.active())?.create_topic(topic, 1, &[("retention.ms", "-1")])?;
    }
    let (folder, front, broker) = (TempDir::new()?, site.gateway.bootstrap(), site.gateway.broker(1)?);
    let fed = AtomicUsize::new(0);
    let feed = || {
        let (mut wire, number) = (Wire::connect(broker)?, fed.fetch_add(1, Ordering::SeqCst).to_string());
        for topic in INPUTS {
            ensure!(codes(&wire.call(9, &produce(topic, &[&number])?)?) == [(0, 0)]);
        }
        Ok(())
    };
    let catch_up = || {
        feed()?;
        let count = fed.load(Ordering::SeqCst);
        let read = wait_for(&format!("{count} results"), 2 * PATIENCE, || {
            std::thread::sleep(Duration::from_millis(500));
            let read = kcat.succeed(&["-C", "-b", &front, "-t", "out", "-e", "-Xfetch.wait.max.ms=10"])?;
            Ok((read.lines().count() >= count).then_some(read))
        })?;
        ensure!(read.lines().map(str::parse).eq((0..count).map(Ok)), "instead of {count} numbers: {read:?}");
        Ok(())
    };
    let mut savepoint = None;
    for options in ["--wave topic:in", &format!("--wave {writer}"), "--back --wave topic:in", ""] {
        // Only Flink takes the last two arguments: the seconds between checkpoints, and where to begin.
        let job =
            Application::start(writer, program()?.arg(&front).arg(folder.path()).arg("2").args(&savepoint))?;
        let stopped = catch_up()
            .and_then(|()| repeat_during(Duration::from_millis(100), feed, || site.move_wave(options)))
            .and_then(|()| catch_up())
            .and_then(|()| job.send(0, "stop"))
            .and_then(|()| wait_for("end of the job", PATIENCE, || Ok(job.results()?.pop())));
        savepoint =
            Some(stopped.with_context(|| format!("with `{options}`")).beside("the job", || job.log())?.1);
    }
    announce(&format!("waves: {writer} has written {} results once and in order", fed.into_inner()));
    Ok(())
}
