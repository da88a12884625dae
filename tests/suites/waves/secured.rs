//! A pipeline moves in a random order between secured clusters, through two gateways on one port that restart in between.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use verbatim_fakes::Random;
use verbatim_tests::kafka::target::User;
use verbatim_tests::migration::live::{Pipeline, Site};
use verbatim_tests::migration::{Migrating, Mode, PATIENCE};
use verbatim_tests::{announce, soak, wait_for};

use super::mirror::Mirror;
use crate::live::secured::on_site;

const SELECTION: &str = "--topics limited-.* --groups limited-.* --acls";

#[test]
fn a_pipeline_moves_in_waves_and_has_the_same_results() -> anyhow::Result<()> {
    on_site(if soak() { 3 } else { 1 }, |site| {
        let folder = site.clusters.folder().to_owned();
        let mut pipeline =
            Pipeline::start(&site.clusters.old.kafka, &site.bootstrap, &site.variables, &folder)?;
        pipeline.wait_for_progress()?;
        the_plan_has_four_waves(site)?;
        let mut random = Random::announced("waves");
        let mut waves = vec!["lake", "count mail", "check risk", "shop"];
        let [first, second, third, last] = [(); 4].map(|()| waves.remove(random.index(waves.len())));
        let named = |wave: &str| format!("--wave {}", wave.replace(' ', ","));
        move_wave(site, &mut pipeline, &named(first), first)?;
        let mirror = start_mirror(site)?;
        for (options, applications) in [(named(second), second), (named(first) + " --back", first)] {
            move_wave(site, &mut pipeline, &options, applications).with_context(|| mirror.log())?;
        }
        ensure!(!mirror.log().contains("diverged"), mirror.log());
        // Weeks may pass between two waves.
        drop(mirror);
        for gateway in &mut site.gateways {
            gateway.stop().and_then(|()| gateway.start_again())?;
        }
        for (options, applications) in [(named(third), third), (named(first), first), (String::new(), last)] {
            move_wave(site, &mut pipeline, &options, applications)?;
        }
        pipeline.wait_for_progress()?;
        let records = pipeline.compare(&site.clusters.new.kafka, &folder)?;
        announce(&format!("waves: all {records} records equal those of a run that has not moved"));
        Ok(())
    })
}

fn start_mirror(site: &Site) -> anyhow::Result<Mirror> {
    let old = &site.clusters.old;
    let options = format!("{SELECTION} --exclude .*-repartition");
    let mut command = site.clusters.new.mirror(User::Admin, old.bootstrap(), &options)?;
    command.arg("--source-command-config").arg(old.properties(User::Admin));
    Mirror::start(command)
}

fn migrate(site: &Site, options: &str) -> anyhow::Result<Migrating> {
    Migrating::start(
        site.timings.of(site.clusters.command(Mode::Direct, &format!("{SELECTION} --live {options}"))?),
    )
}

fn the_plan_has_four_waves(site: &Site) -> anyhow::Result<()> {
    let expected = json!([["lake"], ["count", "mail"], ["check", "risk"], ["shop"]]);
    let mut last = Value::Null;
    // The gateways store what they see with a delay.
    let planned = wait_for("plan", PATIENCE, || {
        last = migrate(site, "--wave 1 --dry-run")?.end_with_any(&[0, 1])?.last("migration-plan")?.clone();
        let waves = super::each(&last, "/live/waves").map(|wave| {
            Value::from_iter(super::each(wave, "/applications").filter_map(|one| one.get("name").cloned()))
        });
        Ok((Value::from_iter(waves) == expected && super::each(&last, "/problems").count() == 0)
            .then_some(()))
    });
    planned.with_context(|| format!("{last:#}"))?;
    ensure!(super::each(&last, "/live/waves").all(|wave| wave["pause_ms"].is_u64()), "{last:#}");
    ensure!(last.to_string().contains("all clients must also reach"), "{last:#}");
    Ok(())
}

fn move_wave(
    site: &mut Site,
    pipeline: &mut Pipeline,
    options: &str,
    applications: &str,
) -> anyhow::Result<()> {
    let ended =
        migrate(site, &format!("{options} --yes"))?.end(0).with_context(|| format!("with `{options}`"))?;
    let plan = ended.last("migration-plan")?;
    let report = ended.last("migration")?;
    ensure!(super::each(report, "/wave/applications").eq(applications.split(' ')), "{ended}");
    site.count_switch(&ended)?;
    announce(&format!(
        "waves: `{options}` has paused {applications} for {} ms instead of the predicted {}; the longest write of shop took {} ms",
        report["pause_ms"],
        plan.pointer("/live/pause_ms").context("no pause")?,
        pipeline.wait_for_progress().with_context(|| format!("after `{options}`"))?
    ));
    Ok(())
}
