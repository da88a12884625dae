//! Stream processors run while their input and their output are in different secured clusters, and restart between the waves.

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::{Site, java};
use verbatim_tests::{BesideLog as _, announce, tools, wait_for};

use crate::gateway_faults::application::Application;
use crate::gateway_faults::repeat_during;
use crate::live::secured::{Secured, USER, on_site};

#[test]
#[ignore = "long: waits for a session at each restart"]
fn a_join_of_kafka_streams_has_all_results() -> anyhow::Result<()> {
    on_site(3, |site| run(site, "join", || java("Join")))
}

#[test]
#[ignore = "long: needs Flink"]
fn flink_copies_each_record_once() -> anyhow::Result<()> {
    let Some(flink) = tools::find("flink-copy")? else { return Ok(()) };
    on_site(3, |site| run(site, "copy", || Ok(Command::new(flink.program()))))
}

#[test]
#[ignore = "long: needs Spark"]
fn spark_copies_each_record_once() -> anyhow::Result<()> {
    let Some(spark) = tools::find("spark-copy")? else { return Ok(()) };
    on_site(3, |site| run(site, "spark", || Ok(Command::new(spark.program()))))
}

/// Moves a job in waves. Its groups, transactional ids and internal topics begin with its name.
fn run(site: &Site, name: &'static str, program: impl Fn() -> anyhow::Result<Command>) -> anyhow::Result<()> {
    let secured = Secured::prepare(site, &["in", "other", "out"], 1, &[name])?;
    let folder = TempDir::new()?;
    let fed = AtomicUsize::new(0);
    let feed = || {
        let line = format!("{}\n", fed.fetch_add(1, Ordering::SeqCst));
        for topic in ["in", "other"] {
            // A retry would hide an error.
            secured.kcat(&format!("-P -t {topic} -Xretries=0"), &line)?;
        }
        Ok(())
    };
    let catch_up = || {
        feed()?;
        let count = fed.load(Ordering::SeqCst);
        let read = wait_for(&format!("{count} results"), 2 * PATIENCE, || {
            std::thread::sleep(Duration::from_millis(500));
            let read = secured.kcat("-C -t out -e -Xfetch.wait.max.ms=10", "")?;
            Ok((read.lines().count() >= count).then_some(read))
        })?;
        ensure!(read.lines().map(str::parse).eq((0..count).map(Ok)), "instead of {count} numbers: {read:?}");
        Ok(())
    };
    let mut savepoint = None;
    for options in ["--wave topic:in", &format!("--wave {USER}"), "--back --wave topic:in", ""] {
        let mut command = secured.logged_in(program()?);
        // Only Flink takes the last two arguments: the seconds between checkpoints, and where to begin.
        let job = Application::start(
            name,
            command.arg(&site.bootstrap).arg(folder.path()).arg("2").args(&savepoint),
        )?;
        let stopped = catch_up()
            .and_then(|()| repeat_during(Duration::from_millis(100), feed, || secured.move_wave(options)))
            .and_then(|()| catch_up())
            .and_then(|()| job.send(0, "stop"))
            .and_then(|()| wait_for("end of the job", PATIENCE, || Ok(job.results()?.pop())));
        savepoint =
            Some(stopped.with_context(|| format!("with `{options}`")).beside("the job", || job.log())?.1);
    }
    announce(&format!("waves: {name} has written {} results once and in order", fed.into_inner()));
    Ok(())
}
