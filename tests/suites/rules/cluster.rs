//! A rule that is deployed to one host of a cluster reaches all of them.

use super::{Folder, PAGE, POLICY_VIOLATION, fails, problem};
use anyhow::ensure;
use rustix::process::Signal;
use std::time::Duration;
use verbatim_tests::client::{Client, Response};
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::{BesideLog as _, wait_for};

const PATIENCE: Duration = Duration::from_secs(120);
const NOT_LEADER: i16 = 6;

#[test]
fn all_hosts_get_a_deployed_rule_before_they_accept_writes() -> anyhow::Result<()> {
    let Some(kafka) = Kafka::start_with(1, &[LIVELY, &["broker.session.timeout.ms=6000"]].concat())? else {
        return Ok(());
    };
    let home = |node, more: &[&str]| {
        anyhow::Ok(Home::new()?.arguments(&["--join", &kafka.bootstrap(), "--node-id", node]).arguments(more))
    };
    let folder = Folder::new()?;
    let homes = [home("100", &PAGE)?, home("101", &[])?];
    let first = joined(&homes[0], &folder)?;
    let second = joined(&homes[1], &folder)?;
    first.create_topic("orders", 1, &[EXACT])?;
    let deploy = ["deploy", "suffix.wasm", "--topics", "orders", "--config", super::KEY];
    wait_for("deployment", PATIENCE, || Ok(folder.at(&second, &deploy)?.status.success().then_some(())))
        .beside("the host", || second.log())?;
    // A record that is stored without the rule would be acknowledged from then on.
    is_answered(&first, (POLICY_VIOLATION, "the rule changes or drops"))?;
    ensure!(problem(&first, "orders")?.is_some(), "the copy is not shown as a problem");
    let digest = |host: &Host| {
        let status = folder.at(host, &["status"])?.success()?;
        let row = status.lines().find(|line| line.starts_with("suffix")).unwrap_or_default();
        anyhow::Ok(row.split_whitespace().find(|cell| cell.len() == 64).map(str::to_owned))
    };
    let original = digest(&first)?;
    ensure!(original.is_some() && digest(&second)? == original);

    // The other host can only take over from a stock broker that is in sync.
    has_follower_in_sync(&second)?;

    // A frozen host is fenced, and follows later.
    first.signal(Signal::STOP)?;
    let deployed = folder.at(&second, &["deploy", "second.wasm", "--force"])?;
    ensure!(deployed.status.success() && deployed.stderr.contains("host 100 is not running"), "{deployed}");
    is_answered(&second, (POLICY_VIOLATION, "the rule changes or drops"))?;
    first.kill()?;
    let first = joined(&homes[0], &folder)?;
    ensure!(digest(&first)? == digest(&second)? && digest(&first)? != original, "{}", first.log());
    wait_for("rollback", PATIENCE, || {
        Ok(folder.at(&first, &["rollback", "suffix"])?.status.success().then_some(()))
    })?;
    ensure!(digest(&first)? == original && digest(&second)? == original, "{}", second.log());
    for host in [&first, &second] {
        fails(folder.at(host, &["rollback", "suffix"]), "was rolled back itself")?;
    }
    only_a_host_with_the_version_leads(&folder, homes, [first, second])
}

/// Checks that a host that cannot load the next version neither judges with the previous one nor leads.
fn only_a_host_with_the_version_leads(
    folder: &Folder,
    homes: [Home; 2],
    hosts: [Host; 2],
) -> anyhow::Result<()> {
    hosts.into_iter().try_for_each(Host::stop)?;
    let [first, second] = homes;
    // Its earlier modules are compiled already.
    let limited = second.arguments(&["--module-compile-memory", "1MiB"]);
    let second = joined(&limited, folder)?;
    let other = joined(&first, folder)?;
    let third = [verbatim_artifact::suffix_rule()?, &[0, 2, 1, b'm']].concat();
    std::fs::write(folder.0.path().join("third.wasm"), third)?;
    // It may take a moment until the cluster counts that host as running.
    let is_reported = || {
        Ok(fails(
            folder.at(&other, &["deploy", "third.wasm", "--force"]),
            "host 101: the module cannot be compiled",
        )
        .ok())
    };
    wait_for("report of the other host", PATIENCE, is_reported).beside("the host", || second.log())?;
    other.stop()?;
    is_answered(&second, (NOT_LEADER, ""))?;
    second.logs("not leading the copies that it judges")?;

    folder.at(&second, &["remove", "suffix", "--topics", "orders"])?.success()?;
    folder.at(&second, &["remove", "suffix"])?.success()?;
    is_answered(&second, (0, ""))?;
    let first = joined(&first, folder)?;
    for host in [&first, &second] {
        ensure!(!folder.at(host, &["status"])?.success()?.contains("suffix"), "the rule is still there");
    }
    Ok(())
}

/// Starts a host, and waits until it has joined the cluster.
pub(super) fn joined(home: &Home, folder: &Folder) -> anyhow::Result<Host> {
    let host = home.start()?;
    wait_for("control socket", PATIENCE, || {
        Ok(folder.at(&host, &["status"])?.status.success().then_some(()))
    })
    .beside("the host", || host.log())?;
    Ok(host)
}

/// Waits until the copy has a second replica in sync.
fn has_follower_in_sync(host: &Host) -> anyhow::Result<()> {
    wait_for("replica in sync", PATIENCE, || {
        let status = host.verbatim(&["cluster", "status"], b"")?;
        ensure!(!status.stderr.contains("cannot read"), "{status}");
        let is_in_sync = |line: &str| line.starts_with("orders") && line.contains(',');
        Ok((status.status.success() && status.stdout.lines().any(is_in_sync)).then_some(()))
    })
}

/// Waits until a host answers a write with this code and text.
fn is_answered(host: &Host, (code, text): (i16, &str)) -> anyhow::Result<()> {
    let mut last = None;
    let found = wait_for("answer", PATIENCE, || {
        let response = last.insert(write(host)?);
        Ok((response.error_code == code && response.error_message.contains(text)).then_some(()))
    });
    found
        .map_err(|error| error.context(format!("expected {code}, got {last:?}")))
        .beside("the host", || host.log())
}

fn write(host: &Host) -> anyhow::Result<Response> {
    Client::connect(host.address())?.produce(
        ("orders", 0),
        Some(&order((0, -1), (0, 1), 1)),
        &batch(0, 1, &["a"])?,
    )
}
