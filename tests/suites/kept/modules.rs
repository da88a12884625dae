//! Rules that 329cb8dd has deployed in two versions: `suffix` to a standalone host, and `has-id` to a cluster.

use super::archive::Archive;
use super::{COPY, copy};
use anyhow::{Context, ensure};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::fs;
use std::time::Duration;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{batch, order};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::{BesideLog as _, wait_for, workspace};

const PATIENCE: Duration = Duration::from_secs(120);
const INVALID_RECORD: i16 = 87;

#[test]
fn a_rule_of_a_standalone_host_judges_and_can_be_rolled_back() -> anyhow::Result<()> {
    let home = Home::new()?;
    copy(&Archive::unpack("329cb8dd", "modules")?.path("standalone"), &home.data())?;
    let host = home.start()?;
    changes(&host, 1)
        .and_then(|()| rolls_back(&host, "suffix"))
        .and_then(|()| changes(&host, 2))
        .beside("the host", || host.log())?;
    host.stop()
}

#[test]
fn a_rule_of_a_cluster_reaches_an_upgraded_host_and_a_new_one() -> anyhow::Result<()> {
    let archive = Archive::unpack("329cb8dd", "modules")?;
    let Some(kafka) = archive.start("broker")? else { return Ok(()) };
    let access = ["--authorizer", "--super-users", "User:ANONYMOUS"];
    let home = |node| {
        anyhow::Ok(
            Home::new()?.arguments(&["--join", &kafka.bootstrap(), "--node-id", node]).arguments(&access),
        )
    };
    let kept = home("100")?;
    let empty = home("101")?;
    copy(&archive.path("member"), &kept.data())?;
    let upgraded = kept.start()?;
    refuses(&upgraded, 1).beside("the upgraded host", || upgraded.log())?;
    // This host knows both versions only from the records in `__verbatim`.
    let new = empty.start()?;
    ensure!(
        in_service(&new, "has-id")? == in_service(&upgraded, "has-id")?,
        "the hosts have different rules"
    );
    // The command succeeds once the stock broker is in sync, from which the new host takes over.
    eventually(|| upgraded.verbatim(&["cluster", "status"], b"")?.success())?;
    upgraded.stop()?;
    refuses(&new, 2)
        .and_then(|()| rolls_back(&new, "has-id"))
        .and_then(|()| refuses(&new, 3))
        .beside("the new host", || new.log())?;
    new.stop()
}

/// Checks that `suffix` changes a new record like the kept one.
fn changes(host: &Host, end: i64) -> anyhow::Result<()> {
    write(host, end, &record(end), 0)?;
    has(host, [0, end].map(|offset| record(offset) + "!"))
}

/// Checks that `has-id` accepts only a record with an id.
fn refuses(host: &Host, end: i64) -> anyhow::Result<()> {
    write(host, end, "{}", INVALID_RECORD)?;
    write(host, end, &record(end), 0)?;
    has(host, [0, end].map(record))
}

fn record(offset: i64) -> String {
    format!(r#"{{"id":"{offset}"}}"#)
}

/// Writes a value at the end of the copy until it is judged, and checks the error code.
fn write(host: &Host, end: i64, value: &str, code: i16) -> anyhow::Result<()> {
    let tag = order((end, 1), (0, end + 1), 1);
    let bytes = batch(end, 1, &[value])?;
    let response = eventually(|| {
        let response = Client::connect(host.address())?.produce(COPY, Some(&tag), &bytes)?;
        ensure!([0, INVALID_RECORD].contains(&response.error_code), "{response:?}");
        Ok(response)
    })?;
    ensure!(response.error_code == code, "{value}: {response:?}");
    Ok(())
}

fn has(host: &Host, values: [String; 2]) -> anyhow::Result<()> {
    let stored = eventually(|| Client::connect(host.address())?.fetch_all(COPY, 0))?;
    let stored = String::from_utf8_lossy(&stored);
    ensure!(values.iter().all(|value| stored.contains(value)), "no {values:?} in {stored:?}");
    Ok(())
}

fn rolls_back(host: &Host, name: &str) -> anyhow::Result<()> {
    let digest = Sha256::digest(fs::read(workspace().join(format!("tests/modules/kept/{name}.wasm")))?);
    let first: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
    ensure!(in_service(host, name)? != first, "the second version is not in service");
    eventually(|| module(host, &["rollback", name]))?;
    ensure!(in_service(host, name)? == first, "the first version is not in service");
    Ok(())
}

/// Returns the digest of the rule.
fn in_service(host: &Host, name: &str) -> anyhow::Result<String> {
    eventually(|| {
        let all: Vec<Value> = serde_json::from_str(&module(host, &["status"])?)?;
        let rule = all.iter().find(|one| one["name"] == name).and_then(|one| one["sha256"].as_str());
        Ok(rule.with_context(|| format!("no rule in {all:?}"))?.to_owned())
    })
}

fn module(host: &Host, words: &[&str]) -> anyhow::Result<String> {
    let data = host.data().display().to_string();
    host.verbatim(&[&["module"], words, &["--data", &data, "--output", "json"]].concat(), b"")?.success()
}

/// Repeats a request that fails while a host joins its cluster or takes over.
fn eventually<T>(request: impl Fn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let mut last = None;
    let result = wait_for("success", PATIENCE, || Ok(request().map_err(|error| last = Some(error)).ok()));
    result.map_err(|late| last.unwrap_or(late))
}
