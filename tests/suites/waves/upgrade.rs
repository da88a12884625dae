//! A migration that 4e9217dd has left between two waves goes on after the upgrade, with its running applications.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use verbatim_tests::gateway::{Gateway, free_ports};
use verbatim_tests::migration::Migrating;
use verbatim_tests::migration::live::{Pipeline, Plain};
use verbatim_tests::{BesideLog as _, programs, tools};

use super::mirror::Mirror;

#[test]
#[ignore = "long: needs a build of that release"]
fn a_pipeline_outlasts_the_upgrade() -> anyhow::Result<()> {
    let Some(release) = tools::find("verbatim-4e9217dd")? else { return Ok(()) };
    let Some(mut site) = Plain::start_with(1, [Duration::ZERO; 2], &[])? else { return Ok(()) };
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

    let refusal = gateway(today, free_ports()?).err().context("a mixed set serves")?;
    ensure!(format!("{refusal:#}").contains("stop all such gateways"), refusal);
    drop(mirror);
    site.gateway.stop()?;
    site.gateway = gateway(today, front)?;
    ensure!(gateway(release.program(), free_ports()?).is_err(), "the earlier release serves again");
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

fn command(program: &Path, line: &str) -> Command {
    let mut command = Command::new(program);
    command.args(line.split(' '));
    command
}
