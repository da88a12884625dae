//! The Grafana dashboard and the alert rules in `docs/examples`, with a real Prometheus that scrapes a host, a
//! mirror and a gateway.

use super::{PATIENCE, fill, status};
use crate::gateway_faults::rules::require_ids;
use anyhow::{Context, ensure};
use regex::Regex;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use tempfile::TempDir;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::host::{Home, free_address};
use verbatim_tests::kafka::secured::make_authority;
use verbatim_tests::prometheus::Prometheus;
use verbatim_tests::run::{Killed, run};
use verbatim_tests::{programs, tools, wait_for, workspace};

#[test]
fn alert_rules_pass_their_tests() -> anyhow::Result<()> {
    let Some(promtool) = tools::find("promtool")? else { return Ok(()) };
    let tests = examples().join("alerts-test.yml");
    run(Command::new(promtool.program()).args(["test", "rules"]).arg(tests), b"")?.success()?;
    Ok(())
}

#[test]
fn every_query_of_the_dashboard_returns_data() -> anyhow::Result<()> {
    let addresses = [free_address()?, free_address()?];
    let [of_host, of_mirror] = addresses.map(|address| address.to_string());
    let source_home = Home::new()?;
    let home = Home::new()?.arguments(&["--metrics-listen", &of_host]);
    let source = source_home.start()?;
    let host = home.start()?;
    fill(&source, 1)?;
    let mut mirror = Command::new(programs::verbatim()?);
    mirror.args(["mirror", "--source", &source.bootstrap(), "--target", &host.bootstrap()]);
    mirror.args(["--topics", "orders", "--metrics-listen", &of_mirror]);
    let _mirror = start(&mut mirror)?;
    let folder = TempDir::new()?;
    make_authority(folder.path())?;
    let listener = format!("{}/listener.properties", folder.path().display());
    fs::write(&listener, format!("ssl.keystore.location={}/server.pem", folder.path().display()))?;
    let gateway = Gateway::start(
        &source.bootstrap(),
        &["--listen", "SSL://127.0.0.1:0", "--listener-config", &listener],
    )?;
    require_ids(&gateway, &["orders"])?;
    let prometheus = Prometheus::watch(&[addresses[0], addresses[1], gateway.metrics_address()?])?;
    let query = |query: &str| prometheus.has_data(query);
    let rules = examples().join("alerts.yml");
    let dashboard: Value =
        serde_json::from_str(&fs::read_to_string(examples().join("grafana-dashboard.json"))?)?;
    let mut queries = metrics_in(&fs::read_to_string(rules)?)?;
    add_queries(&dashboard, &mut queries);
    ensure!(queries.len() > 30, "{queries:?}");
    for one in &queries {
        let one = one.replace("$__rate_interval", "1m").replace("$job", ".*");
        wait_for(&format!("data for {one}"), PATIENCE, || Ok(query(&one)?.then_some(())))?;
    }
    let status = status(addresses[1])?;
    ensure!(status.pointer("/mirrors/0/totals/percent") == Some(&100.into()), "{status}");
    Ok(())
}

fn examples() -> PathBuf {
    workspace().join("docs/examples")
}

/// Adds all expressions of a dashboard.
fn add_queries(value: &Value, queries: &mut BTreeSet<String>) {
    match value {
        Value::Array(values) => values.iter().for_each(|value| add_queries(value, queries)),
        Value::Object(fields) => {
            queries.extend(fields.get("expr").and_then(Value::as_str).map(str::to_owned));
            fields.values().for_each(|value| add_queries(value, queries));
        }
        _ => {}
    }
}

/// Returns the names of the metrics in the expressions of alert rules. The expressions themselves return no data while
/// there is no problem.
fn metrics_in(rules: &str) -> anyhow::Result<BTreeSet<String>> {
    let name = Regex::new(r"\b(?:verbatim|process)_[a-z_]+")?;
    let names: BTreeSet<String> = name.find_iter(rules).map(|found| found.as_str().to_owned()).collect();
    names.first().context("no metrics")?;
    Ok(names)
}

fn start(command: &mut Command) -> anyhow::Result<Killed> {
    let quiet = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Ok(Killed(quiet.spawn().with_context(|| format!("cannot start {command:?}"))?))
}
