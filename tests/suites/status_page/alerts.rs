//! Real causes make the alerts of the manual fire. Those that need Kafka or logins are in the tests of their features.

use super::fill;
use crate::rules::write;
use anyhow::ensure;
use rustix::process::{Pid, Resource, Rlimit, Signal, prlimit};
use std::fs;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use tempfile::NamedTempFile;
use verbatim_tests::client::Client;
use verbatim_tests::gateway::{Gateway, Timings};
use verbatim_tests::host::{Home, Host, free_address};
use verbatim_tests::prometheus::Prometheus;
use verbatim_tests::run::Killed;
use verbatim_tests::{BesideLog as _, programs, wait_for, workspace};

#[test]
fn each_alert_has_a_test_with_its_real_cause() -> anyhow::Result<()> {
    let rules = fs::read_to_string(workspace().join("docs/examples/alerts.yml"))?;
    let mut search = Command::new("grep");
    let calls =
        search.args(["-rhoE", r#"fires\("[A-Za-z]+"\)"#]).arg(workspace().join("tests/suites")).output()?;
    let calls = String::from_utf8(calls.stdout)?;
    let names = Vec::from_iter(rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")));
    let untested = Vec::from_iter(names.iter().filter(|name| !calls.contains(&format!("\"{name}\""))));
    ensure!(names.len() > 20 && untested.is_empty(), "no test waits for {untested:?}");
    Ok(())
}

#[test]
fn faults_of_a_host_a_mirror_and_a_gateway_raise_alerts() -> anyhow::Result<()> {
    let of_source = free_address()?;
    let of_mirror = free_address()?;
    let source_home = Home::new()?.arguments(&["--metrics-listen", &of_source.to_string()]);
    let target_home = Home::new()?;
    let source = source_home.start()?;
    let target = target_home.start()?;
    fill(&source, 1)?;
    source.create_topic("judged", 1, &[])?;
    let _mirror = mirror(&source, &target, of_mirror)?;
    let mut command = Timings::Short.of(Command::new(programs::verbatim()?));
    command.args(["gateway", "--bootstrap-server", &source.bootstrap(), "--connections-max", "5"]);
    command.args(["--listen", "127.0.0.1:0", "--metrics-listen", "127.0.0.1:0"]);
    let gateway = Gateway::start_command(command)?;
    let rule = NamedTempFile::with_suffix(".wasm")?;
    fs::write(&rule, verbatim_artifact::suffix_rule()?)?;
    gateway
        .module(&[
            "deploy",
            &rule.path().to_string_lossy(),
            "--topics",
            "judged",
            "--config",
            "suffix.suffix=!",
        ])?
        .success()?;
    let prometheus = Prometheus::watch(&[of_source, of_mirror, gateway.metrics_address()?])?;
    prometheus.is_quiet()?;
    of_a_gateway(&gateway, &prometheus).beside("the gateway", || gateway.log())?;

    source.signal(Signal::STOP)?;
    prometheus.fires("VerbatimDown")?;
    prometheus.fires("BrokerUnreachable")?;
    prometheus.fires("MirrorLag")?;
    source.kill()?;
    // The gateway's records were on that disk too.
    for folder in ["orders-1", "__verbatim_gateway-0"] {
        damage(&source_home, folder)?;
    }
    let source = source_home.start()?;
    prometheus.fires("PartitionOffline")?;
    prometheus.fires("GatewayStopped")?;
    target.verbatim(&["topic", "delete", "orders"], b"")?.success()?;
    target.create_topic("orders", 3, &[])?;
    fill(&source, 0)?;
    prometheus.fires("MirrorStopped")?;
    prometheus.forget_targets()?;
    prometheus.fires("VerbatimAbsent")?;
    prometheus.fires("GatewaysAbsent")
}

fn mirror(source: &Host, target: &Host, metrics: SocketAddr) -> anyhow::Result<Killed> {
    let mut command = Command::new(programs::verbatim()?);
    command.args(["mirror", "--source", &source.bootstrap(), "--target", &target.bootstrap()]);
    command.args(["--topics", "orders", "--metrics-listen", &metrics.to_string()]);
    Ok(Killed(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?))
}

fn of_a_gateway(gateway: &Gateway, prometheus: &Prometheus) -> anyhow::Result<()> {
    let address = gateway.ports().keys().next().map_or(Ok(gateway.address()), |id| gateway.broker(*id))?;
    ensure!(write(&Client::connect(address)?, "judged", &["boom"])?.error_code == 87);
    prometheus.fires("ModuleFails")?;
    let page = gateway.get("/status.json")?.1;
    ensure!(page.contains("module suffix") && page.contains("cannot judge the batch"), page);
    // The rule panics with the value.
    let log = gateway.logs("cannot judge the batch")?;
    ensure!(!log.contains("boom") && !page.contains("boom"), log);

    let connections = Vec::from_iter((0..8).map(|_| Client::connect(address)));
    prometheus.fires("GatewayRefusesConnections")?;
    drop(connections);

    let process = Pid::from_raw(gateway.process().cast_signed());
    let limit =
        |files| prlimit(process, Resource::Nofile, Rlimit { current: Some(files), maximum: Some(4_096) });
    wait_for("alert", super::PATIENCE, || {
        // One is left for the connection of Prometheus.
        let open = fs::read_dir(format!("/proc/{}/fd", gateway.process()))?.count();
        limit(u64::try_from(open)? + 2)?;
        Ok(prometheus.firing()?.contains("FilesRunOut").then_some(()))
    })?;
    prometheus.fires("FilesRunOut")?;
    Ok(limit(4_096).map(drop)?)
}

/// Puts a file in the place of a partition's folder.
fn damage(home: &Home, partition: &str) -> anyhow::Result<()> {
    let mut search = Command::new("find");
    let found = search.arg(home.data()).args(["-type", "d", "-name", partition]).output()?;
    let folder = String::from_utf8(found.stdout)?;
    fs::remove_dir_all(folder.trim())?;
    Ok(fs::write(folder.trim(), "")?)
}
