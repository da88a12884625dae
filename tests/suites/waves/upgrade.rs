//! A migration that an earlier release has left between two waves goes on after the upgrade, with its running applications.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use tempfile::TempDir;
use verbatim_tests::gateway::{Gateway, free_ports};
use verbatim_tests::kafka::PROMPT_RETENTION;
use verbatim_tests::migration::Migrating;
use verbatim_tests::migration::live::{Pipeline, Plain};
use verbatim_tests::{BesideLog as _, programs, tools};

use super::mirror::Mirror;

/// What happens if gateways of the earlier release and of today's run at the same time.
#[derive(Clone, Copy, PartialEq)]
enum Mixture {
    Refused,
    Served,
}

#[test]
#[ignore = "long: needs a build of that release"]
fn a_pipeline_outlasts_the_upgrade_from_0_5_0() -> anyhow::Result<()> {
    upgrade("verbatim-4e9217dd", Mixture::Refused)
}

#[test]
#[ignore = "long: needs a build of that release"]
fn a_pipeline_outlasts_the_upgrade_from_0_6_0() -> anyhow::Result<()> {
    upgrade("verbatim-7eb439ad", Mixture::Served)
}

fn upgrade(program: &str, mixture: Mixture) -> anyhow::Result<()> {
    let Some(release) = tools::find(program)? else { return Ok(()) };
    let Some(mut site) = Plain::start_with(1, [Duration::ZERO; 2], &[PROMPT_RETENTION])? else {
        return Ok(());
    };
    let [source, target] = site.clusters.each_ref().map(|one| one.bootstrap());
    let today = programs::verbatim()?;
    let front = site.gateway.address();
    let folder = TempDir::new()?;
    let gateway = |program: &Path, address| {
        Gateway::start_command(command(
            program,
            &format!("gateway --bootstrap-server {source} --target {target} --listen {address}"),
        ))
    };
    let earlier = |line: &str| {
        let selection = format!("--direct --source {source} --target {target} --topics .* --groups .*");
        command(release.program(), &format!("{line} {selection}"))
    };
    site.gateway.stop()?;
    site.gateway = gateway(release.program(), front)?;
    let mut pipeline = Pipeline::start(site.active(), &front.to_string(), &[], folder.path())?;
    let mirror = Mirror::start(earlier("mirror --exclude .*-repartition"))?;
    for wave in ["lake", "count,mail"] {
        pipeline.wait_for_progress()?;
        Migrating::start(earlier(&format!("migrate --live --yes --wave {wave}")))?.end(0)?;
    }
    pipeline.wait_for_progress()?;

    match (gateway(today, free_ports()?), mixture) {
        (Ok(beside), Mixture::Served) => serves_both_clusters(beside)?,
        (Ok(_), Mixture::Refused) => bail!("a mixed set serves"),
        (Err(error), _) => ensure!(
            mixture == Mixture::Refused && format!("{error:#}").contains("stop all such gateways"),
            error
        ),
    }
    drop(mirror);
    site.gateway.stop()?;
    site.gateway = gateway(today, front)?;
    match mixture {
        Mixture::Refused => {
            ensure!(gateway(release.program(), free_ports()?).is_err(), "the earlier release serves again")
        }
        Mixture::Served => serves_both_clusters(gateway(release.program(), free_ports()?)?)?,
    }
    for options in ["--wave shop", "--back --wave count,mail", ""] {
        pipeline
            .wait_for_progress()
            .with_context(|| format!("before `{options}`"))
            .beside("the gateway", || site.gateway.log())?;
        site.move_wave(options)?;
    }
    pipeline.wait_for_progress()?;
    pipeline.compare(&site.clusters[1], folder.path()).map(drop)
}

/// Reads a record from each cluster through a gateway, and stops the gateway.
fn serves_both_clusters(mut gateway: Gateway) -> anyhow::Result<()> {
    let kcat = tools::find("kcat")?.context("no kcat")?;
    // The first has stayed at the old cluster, and the second has moved with `count`.
    for topic in ["limited-orders", "limited-totals"] {
        let read = kcat.succeed(&[
            "-C",
            "-b",
            &gateway.bootstrap(),
            "-t",
            topic,
            "-o",
            "beginning",
            "-c",
            "1",
            "-e",
            "-f",
            "%o",
        ])?;
        ensure!(!read.is_empty(), "{topic} has no record at the gateway {}", gateway.bootstrap());
    }
    gateway.stop()
}

fn command(program: &Path, line: &str) -> Command {
    let mut command = Command::new(program);
    command.args(line.split(' '));
    command
}
