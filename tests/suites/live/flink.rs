//! A Flink job with an exactly-once sink moves between two checkpoints that are further apart than a hold, and leaves the gateway.

use crate::gateway::wire::{Wire, codes, produce};
use crate::gateway_faults::application::Application;
use crate::gateway_faults::repeat_during;
use anyhow::{Context as _, ensure};
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;
use tempfile::TempDir;
use verbatim_tests::load::setting;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::{BesideLog as _, announce, bench, tools, wait_for};

#[test]
#[ignore = "long: needs Flink"]
fn a_job_moves_and_leaves_the_gateway() -> anyhow::Result<()> {
    let Some((flink, kcat)) = tools::find("flink-copy")?.zip(tools::find("kcat")?) else { return Ok(()) };
    let Some(mut site) = Plain::start(1, [Duration::ZERO; 2])? else { return Ok(()) };
    for topic in ["in", "out"] {
        // The records have an old timestamp.
        bench::client(site.active())?.create_topic(topic, 1, &[("retention.ms", "-1")])?;
    }
    let folder = TempDir::new()?;
    let seconds = setting("VERBATIM_CHECKPOINT_SECONDS", 20)?;
    let start = |bootstrap: &str, seconds: u64, savepoint: Option<&str>| {
        let mut command = Command::new(flink.program());
        Application::start(
            "flink",
            command.arg(bootstrap).arg(folder.path()).arg(seconds.to_string()).args(savepoint),
        )
    };
    let front = site.gateway.bootstrap();
    let input = Mutex::new((Wire::connect(site.gateway.broker(1)?)?, 0_usize));
    let feed = || {
        let (wire, number) = &mut *input.lock().map_err(|_| anyhow::anyhow!("a panic"))?;
        ensure!(codes(&wire.call(9, &produce("in", &[&number.to_string()])?)?) == [(0, 0)]);
        *number += 1;
        Ok(())
    };
    let committed = || -> anyhow::Result<Vec<usize>> {
        let read = kcat.succeed(&["-C", "-b", &front, "-t", "out", "-e", "-Xfetch.wait.max.ms=10"])?;
        Ok(read.lines().map(str::parse).collect::<Result<_, _>>()?)
    };
    let wait_for_more = |job: &Application, count: usize| {
        let more = wait_for("checkpoint", PATIENCE + Duration::from_secs(2 * seconds), || {
            std::thread::sleep(Duration::from_secs(1));
            Ok(Some(committed()?).filter(|all| all.len() > count))
        });
        let found = || committed().map(|all| format!("{} are committed, up to {:?}", all.len(), all.last()));
        more.with_context(|| format!("after {count} records, {:?}", found())).beside("the job", || job.log())
    };
    let moving = start(&front, seconds, None)?;
    let left = repeat_during(Duration::from_millis(100), feed, || {
        // The group has no commit before the second checkpoint if its coordinator was not ready at the first.
        wait_for_more(&moving, wait_for_more(&moving, 0)?.len())?;
        announce(&format!("live: Flink has moved in {} ms", site.switch()?.last("migration")?["pause_ms"]));
        wait_for_more(&moving, committed()?.len())?;
        moving.send(0, "stop")?;
        let savepoint = wait_for("savepoint", PATIENCE, || Ok(moving.results()?.pop()))
            .beside("the job", || moving.log())?
            .1;
        let left = start(&site.active().bootstrap(), 1, Some(&savepoint))?;
        wait_for_more(&left, committed()?.len()).map(|_| left)
    })?;
    let count = input.lock().ok().context("a panic")?.1;
    ensure!(
        wait_for_more(&left, count - 1)?.into_iter().eq(0..count),
        "not each of {count} records is committed once"
    );
    announce(&format!("live: Flink has copied {count} records once and in order"));
    Ok(())
}
