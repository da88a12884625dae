//! Causes the situations of `docs/runbooks/switch.md` under running applications, and follows it.

use super::ledger::{self, Judge, Verdict};
use crate::runbooks::page::{Page, run_shell};
use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::fs;
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_tests::browser::{Browser, Look};
use verbatim_tests::gateway::Timings;
use verbatim_tests::kafka::target::User;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::{EVERYTHING, Family, Fleet, INPUT, Pace, Site};
use verbatim_tests::prometheus::Prometheus;
use verbatim_tests::{run, tools, wait_for};

const ROLES: [(Family, &str); 3] = [
    (Family::Java, "produce transact eager"),
    (Family::Librdkafka, "produce"),
    (Family::FranzGo, "produce cooperative"),
];

/// Returns what the names in the manual stand for, and writes the file `gateway.toml`.
pub(super) fn replacements(site: &Site) -> anyhow::Result<Vec<(&'static str, String)>> {
    let clusters = &site.clusters;
    let folder = site.clusters.folder().display();
    let [old, new] =
        [&clusters.old, &clusters.new].map(|one| one.properties(User::Admin).display().to_string());
    let source = clusters.old.bootstrap();
    let target = clusters.new.bootstrap();
    let options = format!(
        "bootstrap-server = '{source}'\ncommand-config = '{old}'\n[gateway]\nlisten = 'SASL_PLAINTEXT://127.0.0.1:0'\n\
         listener-config = '{folder}/listener.properties'\ntarget = '{target}'\ntarget-command-config = '{new}'\n"
    );
    fs::write(clusters.folder().join("gateway.toml"), options)?;
    Ok(vec![
        ("/etc/verbatim/old.properties", old),
        ("/etc/verbatim/new.properties", new),
        ("/etc/verbatim/logins", folder.to_string()),
        ("/etc/verbatim", folder.to_string()),
        ("old:9092", source.to_owned()),
        ("new:9092", target.to_owned()),
        ("orders", INPUT.to_owned()),
        ("127.0.0.1:9404", site.gateways[0].metrics_address()?.to_string()),
    ])
}

/// Runs a fail-over with further options, and returns its output.
pub(super) fn fail_over(site: &Site, from: &str, options: &str) -> anyhow::Result<run::Output> {
    let file = site.clusters.folder().join("gateway.toml");
    run_shell(&format!("verbatim gateway --config-file {} --fail-over-from {from} {options}", file.display()))
}

pub(super) fn wait_for_status(site: &Site, field: &str, expected: &Value) -> anyhow::Result<()> {
    let has = || Ok(site.status(field).is_ok_and(|all| all.iter().all(|one| one == expected)).then_some(()));
    wait_for(&format!("{expected} as {field}"), PATIENCE, has)
}

#[test]
fn a_switch_that_fails_or_hangs_is_seen_and_ended() -> anyhow::Result<()> {
    let (Some(_), Some(site)) = (tools::find("curl")?, Site::start_timed(Timings::Short, 1, &[], &[])?)
    else {
        return Ok(());
    };
    site.run(|site| {
        let fleet = &mut Fleet::start(site, Pace { partitions: 2, interval_ms: 500 }, &ROLES)?;
        let page = Page::read("runbooks/switch", &replacements(site)?)?;
        let mut judge = Judge::default();
        let prometheus = Prometheus::watch(&[site.gateways[0].metrics_address()?])?;
        falls_back(site, fleet, &page)?;
        prometheus.fires("SwitchFellBack")?;
        fleet.errors = Some(Vec::new());
        loses_the_target(site, fleet, &page, &prometheus)?;
        drop(prometheus);
        // Clients wait as long as for a paused gateway.
        let Verdict { offences, .. } = ledger::close_window(site, fleet, &mut judge, Some("pause-gateway"))?;
        ensure!(offences.is_empty(), offences.join("\n"));
        fleet.errors = None;
        page.section("Before the next attempt")?.follow()?;
        for number in 0..2 {
            let gateway = site.gateways.get_mut(number).context("no gateway")?;
            gateway.stop().and_then(|()| gateway.start_again())?;
            fleet.wait_for_progress()?;
        }
        site.switch("")?;
        fleet.wait_for_progress()?;
        shows_the_switch(site)?;
        ledger::check_rest(site, fleet, judge)
    })
}

fn falls_back(site: &Site, fleet: &mut Fleet, page: &Page) -> anyhow::Result<()> {
    let refused = fail_over(site, site.clusters.new.bootstrap(), "")?;
    ensure!(refused.status.code() == Some(1) && refused.stderr.contains("nothing to fail over"), "{refused}");
    let refused = fail_over(site, site.clusters.old.bootstrap(), "")?;
    ensure!(refused.status.code() == Some(1) && refused.stderr.contains("is not lost"), "{refused}");
    let file = site.clusters.folder().join("wrong.properties");
    let wrong = fs::read_to_string(site.clusters.old.properties(User::Admin))?;
    fs::write(&file, wrong.replace("secret", "wrong"))?;
    let refused = fail_over(
        site,
        site.clusters.old.bootstrap(),
        &format!("--lost-records-max 1 --command-config {}", file.display()),
    )?;
    ensure!(refused.status.code() == Some(1) && refused.stderr.contains("refuses this login"), "{refused}");
    drop(site.migrate_until("copy-rest")?);
    wait_for_status(site, "last_attempt/outcome", &json!("fell-back"))?;
    fleet.wait_for_progress()?;
    for gateway in &site.gateways {
        let fell_back = || gateway.metric(r#"verbatim_gateway_holds_total{outcome="fell-back"}"#);
        wait_for("count of the fall-back", PATIENCE, || Ok((fell_back()? == 1).then_some(())))?;
        gateway.logs("the switch has fallen back")?;
    }
    page.section("The clients are at the old cluster")?.follow().map(drop)
}

/// Gives the target up, and then lets it and the command return.
fn loses_the_target(
    site: &mut Site,
    fleet: &mut Fleet,
    page: &Page,
    prometheus: &Prometheus,
) -> anyhow::Result<()> {
    let command = site.migrate_until("announce")?;
    site.clusters.new.kafka.freeze(1, true)?;
    command.signal(Signal::CONT)?;
    wait_for_status(site, "stage", &json!("promoting"))?;
    command.signal(Signal::STOP)?;
    let gateway = &site.gateways[0];
    wait_for("remedy on the status page", PATIENCE, || {
        Ok(gateway.get("/status.json")?.1.contains("--fail-over-from").then_some(()))
    })?;
    let (_, metrics) = gateway.get("/metrics")?;
    let held = metrics
        .lines()
        .find_map(|line| line.strip_prefix("verbatim_gateway_hold_seconds ")?.parse::<f64>().ok());
    ensure!(held > Some(1.0), metrics);
    prometheus.fires("SwitchHangs")?;
    ensure!(gateway.get("/readyz")?.0 == 200, "a gateway that holds is not ready");
    page.section("The new cluster does not answer")?.follow()?;
    fleet.wait_for_progress().context("after the fail-over")?;
    ensure!(fail_over(site, site.clusters.new.bootstrap(), "")?.success()?.contains("nothing is lost"));

    site.clusters.new.kafka.freeze(1, false)?;
    command.signal(Signal::CONT)?;
    command.end(1)?;
    promote_at_target(site)?;
    fleet.wait_for_progress().context("after the return of the target")?;
    let [first, _] = &mut site.gateways;
    first.stop().and_then(|()| first.start_again())?;
    fleet.wait_for_progress().context("after a restart")?;
    site.migrate(&format!("{EVERYTHING} --yes"))?.end(1)?.says(&["__verbatim_gateway there"])?;
    ensure!(site.status("switches")? == [0, 0]);
    Ok(())
}

/// Gives the target the state that it has if it was lost just after its promotion, and waits until the gateways have voided that.
fn promote_at_target(site: &Site) -> anyhow::Result<()> {
    let promote = format!("promote {INPUT} --allow-missing-records");
    run::run(&mut site.clusters.new.verbatim(User::Admin, &promote)?, b"")?.success()?;
    let kcat = tools::find("kcat")?.context("no kcat")?;
    let [old, new] = [&site.clusters.old, &site.clusters.new].map(|one| one.kafka.bootstrap());
    let records = kcat.succeed(&["-C", "-e", "-q", "-b", &old, "-t", GATEWAYS_TOPIC, "-f", "%s\\n"])?;
    let route =
        records.lines().rfind(|line| line.contains(r#""abandoned""#)).context("no mark in the route")?;
    let mut route: Value = serde_json::from_str(route)?;
    let arrival =
        route.pointer("/attempt/arrival").cloned().filter(Value::is_object).context("no arrival")?;
    let fields = route.as_object_mut().context("no route")?;
    fields.extend(
        [("step", json!(1)), ("era", json!(1)), ("arrival", arrival), ("abandoned", Value::Null)]
            .map(|(name, value)| (name.to_owned(), value)),
    );
    let record = format!("switch/route/1/late {route}\n");
    kcat.succeed_with(&["-P", "-b", &new, "-t", GATEWAYS_TOPIC, "-K", " "], record.as_bytes())?;
    wait_for("mark at the target", PATIENCE, || {
        Ok(kcat
            .succeed(&["-C", "-e", "-q", "-b", &new, "-t", GATEWAYS_TOPIC])?
            .contains(r#""stage":"left""#)
            .then_some(()))
    })
}

fn shows_the_switch(site: &mut Site) -> anyhow::Result<()> {
    let target = site.clusters.new.bootstrap().to_owned();
    for gateway in &site.gateways {
        for (series, expected) in [
            ("switches".to_owned(), 1),
            (r#"holds_total{outcome="switched"}"#.to_owned(), 1),
            (r#"stage{stage="serving"}"#.to_owned(), 1),
            (format!(r#"cluster{{option="target",cluster="{target}"}}"#), 1),
        ] {
            ensure!(gateway.metric(&format!("verbatim_gateway_{series}"))? == expected, "{series}");
        }
        let log = gateway.log();
        let mut rest = log.lines().skip_while(|line| !line.contains("shutting down"));
        for part in ["\"preparing\"", "\"draining\"", "\"holding\"", "the switch is complete"] {
            ensure!(rest.any(|line| line.contains(part)), "no {part} in {log}");
        }
    }
    let clients = site.gateways.iter().map(|gateway| gateway.metric("verbatim_gateway_clients"));
    ensure!(clients.sum::<anyhow::Result<u64>>()? >= 6);
    let [first, _] = &mut site.gateways;
    first.stop().and_then(|()| first.start_again())?;
    let shown = site.status("last_switch")?;
    let last = shown
        .first()
        .filter(|first| shown.iter().all(|one| one == *first))
        .with_context(|| format!("{shown:?}"))?;
    let stages =
        Vec::from_iter((0..4).filter_map(|step| last.pointer(&format!("/steps/{step}/stage"))?.as_str()));
    ensure!(stages == ["preparing", "draining", "holding", "promoting"], "{last}");
    ensure!(
        last.get("outcome") == Some(&json!("switched"))
            && last.get("hold_ms").and_then(Value::as_u64) > Some(0),
        "{last}"
    );
    let Some(mut browser) = Browser::start()? else { return Ok(()) };
    for width in [1_200, 360] {
        let url = format!("http://{}/", site.gateways[0].metrics_address()?);
        let seen =
            browser.look(&Look { url: Some(url), until: Some("Last switch"), width, ..Look::default() })?;
        let has_all =
            ["Cluster in use", &target, "switched", "promoting"].iter().all(|text| seen.text.contains(text));
        ensure!(has_all && seen.errors.is_empty() && seen.content_width <= width, "{seen:?}");
    }
    Ok(())
}
