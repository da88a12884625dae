//! Plans and cut-overs that leave the clients where they are, and name the cause.

use super::raw::{self, Producer, TIMEOUT_MS};
use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use std::fs;
use std::time::Instant;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_tests::bench;
use verbatim_tests::kafka::target::User;
use verbatim_tests::migration::live::{EVERYTHING, Family, Fleet, INPUT, Site};
use verbatim_tests::migration::{Ended, Migrating, Mode, PATIENCE};

pub(super) fn the_plan_lists_the_clients(site: &Site, fleet: &Fleet) -> anyhow::Result<()> {
    let ports = site.gateways.iter().map(|gateway| format!(":{}\"", gateway.address().port()));
    let listed = Vec::from_iter(fleet.instances(|_| true).into_iter().chain(ports));
    plan(site, EVERYTHING, 0, &Vec::from_iter(listed.iter().map(String::as_str)))?
        .says(&[r#""bypassing":[]"#, r#""applications":[{"name":"limited","#, "share the login limited"])
        .map(drop)
}

pub(super) fn the_plan_names_all_obstacles(site: &Site, fleet: &mut Fleet) -> anyhow::Result<()> {
    let front = std::mem::replace(&mut fleet.bootstrap, site.active().bootstrap().to_owned());
    let group = Fleet::name(Family::Java, "eager");
    let left_out = Fleet::name(Family::FranzGo, "copy");
    let member = fleet.add(&group)?;
    let producer = fleet.add(&Fleet::name(Family::Java, "produce"))?;
    fleet.bootstrap = front;
    // The new cluster does not have this user.
    let logins = ["old", "new"].map(|side| site.clusters.folder().join(side).join("fixed.properties"));
    fs::write(&logins[1], fs::read_to_string(site.new_login())?.replace("\"limited\"", "\"fixed\""))?;
    fs::copy(site.active().properties(User::Fixed), &logins[0])?;
    let mut unprepared = site.gateway_without_target()?;
    let wire = &mut raw::connect(&site.gateways[0])?;
    let leave = raw::join(wire, "limited-long-session", "consumer", TIMEOUT_MS + 1)?;
    Producer::start(wire, Some("limited-long-transaction"), TIMEOUT_MS + 1)?;
    fleet.wait_for_instances()?;
    let expected = [
        &format!("{member} of the group {group} reads without a gateway"),
        &format!("writes to {INPUT} without a gateway"),
        &format!("they also use {left_out}"),
        &format!("they also use the group {left_out}"),
        &format!("{}: it has no --target", unprepared.address().port()),
        "fixed cannot log in at",
        "group.max.session.timeout.ms",
        "transaction.max.timeout.ms",
    ];
    plan(site, "--topics limited-[^F].* --groups limited-[^F].* --acls", 1, &expected)?
        .never_says(&["secret"])?;

    fleet.stop(&[member, producer])?;
    logins.iter().try_for_each(fs::remove_file)?;
    unprepared.stop()?;
    ensure!(wire.call(1, &leave)?.error_code == 0);
    Producer::start(wire, Some("limited-long-transaction"), TIMEOUT_MS)?;
    plan(site, EVERYTHING, 0, &[]).map(drop)
}

pub(super) fn a_migration_without_live_is_refused(site: &Site) -> anyhow::Result<()> {
    let is_refused = |text| {
        let command = site.clusters.command(Mode::Direct, "--topics limited.* --groups limited.* --yes")?;
        Migrating::start(command)?.end(1)?.says(&[text, "nothing was changed"]).map(drop)
    };
    is_refused("add --direct --live, or stop the gateways")?;
    let report = |value: Option<&[u8]>| {
        let record = NewRecord { value, ..NewRecord::new(0, now_ms()).key(b"switch/gateway/other/0") };
        let batch = BatchBuilder::new(0).record(record).build()?;
        ensure!(
            bench::client(&site.active().kafka)?.produce((GATEWAYS_TOPIC, 0), None, &batch)?.error_code == 0
        );
        Ok(())
    };
    report(Some(b"damaged"))?;
    is_refused("it is unknown whether clients of gateways use")?;
    report(None)
}

/// Checks a cut-over without `--acls`. No earlier one must have copied them.
pub(super) fn a_missing_permission_is_named(site: &Site) -> anyhow::Result<()> {
    let ended = site.migrate(&EVERYTHING.replace("--acls", "--yes"))?.end(1)?;
    ended.says(&["limited would lose Write on the transactional id", "the clients continue at"]).map(drop)
}

pub(super) fn a_hanging_transaction_is_named(site: &Site, fleet: &mut Fleet) -> anyhow::Result<()> {
    // Its name comes first among any open transactions.
    let wire = &mut raw::connect(&site.gateways[1])?;
    let name = "limited-0-hanging";
    let mut producer = Producer::start(wire, Some(name), TIMEOUT_MS)?;
    ensure!(producer.begin(wire, 0, "hanging")? == 0);
    let mut command = site.migrate(&format!("{EVERYTHING} --yes"))?;
    command.until("wait", |status| status.to_string().contains(&format!("the transactions of {name}")))?;
    fleet.wait_for_progress().context("while the command waits")?;
    command.signal(Signal::TERM)?;
    command
        .end_with_any(&[1, 143])?
        .says(&["the clients continue at"])?
        .never_says(&["action=\"hold\""])?
        .says(&["action=\"await-gap\""])?;
    ensure!(producer.end(wire, false)? == 0);
    ensure!(site.status("switches")? == [0, 0]);
    fleet.wait_for_progress()
}

/// Repeats a dry run until it has this exit code and these texts, because gateways take some seconds to report a change.
fn plan(site: &Site, options: &str, code: i32, texts: &[&str]) -> anyhow::Result<Ended> {
    let began = Instant::now();
    loop {
        match site
            .migrate(&format!("{options} --dry-run"))?
            .end(code)
            .and_then(|ended| ended.says(texts).map(drop).map(|()| ended))
        {
            Err(_) if began.elapsed() < PATIENCE / 2 => std::thread::sleep(began.elapsed() / 4),
            result => return result,
        }
    }
}
