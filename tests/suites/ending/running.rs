//! Applications run through waves, the end of their migration, and the next migration to a third cluster.

use super::{problems, traces, wait_until_healthy};
use crate::runbooks::page::run_shell;
use anyhow::{Context as _, ensure};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_tests::compiled::JSON_SCHEMA;
use verbatim_tests::gateway::{Gateway, Timings};
use verbatim_tests::kafka::{Kafka, PROMPT_RETENTION, QUIET, STEADY};
use verbatim_tests::migration::Migrating;
use verbatim_tests::migration::live::{Pipeline, Plain};
use verbatim_tests::{BesideLog as _, bench, programs, tools};

const FINISH: &str = "--groups .* --finish --strict";

#[test]
fn the_same_gateway_serves_the_next_migration() -> anyhow::Result<()> {
    let Some(_) = tools::find("kcat")? else { return Ok(()) };
    let Some(mut site) = Plain::start_timed(Timings::Short, 1, [Duration::ZERO; 2], &[PROMPT_RETENTION])?
    else {
        return Ok(());
    };
    migrate_twice(&mut site).beside("the gateway", || site.gateway.log())
}

fn migrate_twice(site: &mut Plain) -> anyhow::Result<()> {
    let folder = TempDir::new()?;
    let mut pipeline = Pipeline::start(site.active(), &site.gateway.bootstrap(), &[], folder.path())?;
    bench::client(site.active())?.create_topic("checked", 1, &[])?;
    JSON_SCHEMA.provide_in_cache(site.gateway.cache())?;
    let deploy = format!(
        r#"echo '{{"type": "object"}}' | verbatim module deploy bundled:json-schema --schema - --topics checked --gateway {}"#,
        site.gateway.address().port()
    );
    run_shell(&deploy)?.success()?;
    pipeline.wait_for_progress()?;

    site.migrate(&format!("{FINISH} --yes"))?.end(1)?.says(&["still serve"])?;
    site.move_wave("--wave lake,shop")?;
    site.migrate(&format!("{FINISH} --yes"))?.end(1)?.says(&["the rest has not"])?;
    site.move_wave("")?;
    pipeline.wait_for_progress()?;
    finish(site)?;
    pipeline.wait_for_progress()?;

    site.gateway.stop()?;
    site.gateway.start_again()?;
    pipeline.wait_for_progress()?;
    the_rule_applies(&site.gateway)?;
    wait_until_healthy(&site.gateway)?;
    ensure!(traces(&site.clusters[0])?.is_empty(), "the restarted gateway has used the old cluster");

    site.clusters[0].kill(1)?;
    let settings = [STEADY, &[QUIET, PROMPT_RETENTION, "cluster.id=dGhlLXRoaXJkLWNsdXN0ZQ"]].concat();
    let third = Kafka::start_with(1, &settings)?.context("no Kafka")?;
    move_on(site, &third, &mut pipeline)?;
    pipeline.compare(&third, folder.path()).map(drop)
}

/// Ends the first migration with a dry run, two killed commands, and one that asks.
fn finish(site: &Plain) -> anyhow::Result<()> {
    let [old, new] = &site.clusters;
    let before = [traces(old)?, traces(new)?];
    site.migrate(&format!("{FINISH} --back --yes"))?.end(1)?.says(&["needs --back exactly if"])?;
    let plan = site.migrate(&format!("{FINISH} --dry-run"))?.end(0)?;
    plan.says(&["__verbatim_direct", "__verbatim.limited-", "gateways run on it"])?;
    ensure!([traces(old)?, traces(new)?] == before, "something was removed");

    for step in ["released", "removed"] {
        drop(Migrating::start_until(site.command(&format!("{FINISH} --yes"))?, step)?);
    }
    let mut asking = site.migrate(FINISH)?;
    asking.confirm()?;
    asking.end(0)?.says(&["Type yes"])?;
    let after = [traces(old)?, traces(new)?];
    ensure!(after == [[].into(), [GATEWAYS_TOPIC.to_owned()].into()], "{after:?}");
    let repeated = site.migrate(FINISH)?.end(0)?;
    ensure!(repeated.last("migration-end")?["removals"] == serde_json::json!([]), "{repeated}");
    ensure!(problems(&site.gateway)? == "[]", problems(&site.gateway)?);
    Ok(())
}

fn move_on(site: &mut Plain, third: &Kafka, pipeline: &mut Pipeline) -> anyhow::Result<()> {
    let source = site.clusters[1].bootstrap();
    let target = third.bootstrap();
    let verbatim = |line: String| {
        let mut command = Timings::Short.of(Command::new(programs::verbatim()?));
        command.args(line.split(' '));
        anyhow::Ok(command)
    };
    let migrate = |options: &str| {
        let selection = format!("--source {source} --target {target} --topics .* --groups .*");
        Migrating::start(verbatim(format!("migrate --direct --live {selection} --yes {options}"))?)
    };
    migrate("--dry-run")?.end(1)?.says(&["its migration is finished; restart it"])?;
    site.gateway.stop()?;
    site.gateway = Gateway::start_command(verbatim(format!(
        "gateway --bootstrap-server {source} --target {target} --listen {} --metrics-listen 127.0.0.1:0",
        site.gateway.address()
    ))?)?;
    pipeline.wait_for_progress()?;
    for options in ["--wave lake", "--strict", "--finish"] {
        migrate(options)?.end(0)?;
        pipeline.wait_for_progress()?;
    }
    ensure!(traces(&site.clusters[1])?.is_empty() && traces(third)?.len() == 1);
    the_rule_applies(&site.gateway)
}

fn the_rule_applies(gateway: &Gateway) -> anyhow::Result<()> {
    let write =
        |value: &str| run_shell(&format!("echo '{value}' | kcat -P -b {} -t checked", gateway.bootstrap()));
    write("{}")?.success()?;
    ensure!(write("7")?.success().is_err(), "the rule is gone");
    Ok(())
}
