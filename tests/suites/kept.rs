//! Compatibility with earlier releases. `tests/kept` contains their data, configuration files, command lines and
//! interfaces; today's program must serve them all.

pub(crate) mod archive;
mod commands;
mod flags;
mod gateways;
pub(crate) mod metrics;
mod migrations;
mod modules;
mod names;

use crate::groups::{committed, try_commit};
use anyhow::{Context, ensure};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use verbatim_client::cluster::{GroupOffset, Partition};
use verbatim_protocol::messages::IncrementalAlterConfigsRequest;
use verbatim_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::{BesideLog as _, programs, run, workspace};

const RELEASES: [&str; 7] = ["f03f8f7", "b022b56", "329cb8dd", "b0127c61", "4e9217dd", "0.6.0", "0.7.0"];
/// A topic whose batches begin at 100, with a gap and two leader epochs.
const COPY: (&str, i32) = ("orders", 0);
/// A topic that stores `***` instead of cards.
const MASKED: (&str, i32) = ("masked", 0);
const NORMAL: (&str, i32) = ("invoices", 1);
/// A topic of f03f8f7 that has a key of `redact` without selecting that module.
const STAGED: (&str, i32) = ("staged", 0);
/// The topics that get the rule `has-id` when they are created, in the data of 4e9217dd and later.
const FUTURE: &str = "later.*";
/// A topic that the rule `has-id` only watches, in the data of 0.6.0 and later.
const WATCHED: (&str, i32) = ("watched", 0);
const GROUP: &str = "billing";
const INVALID_CONFIG: i16 = 40;
const INVALID_RECORD: i16 = 87;
const KAFKA_STORAGE_ERROR: i16 = 56;
/// Files that belong to a running host, or that it creates again.
const LEFT_OUT: [&str; 3] = [".lock", "control.sock", "compiled"];

#[test]
fn a_host_opens_the_data_and_configuration_of_every_version() -> anyhow::Result<()> {
    for version in RELEASES.into_iter().chain(["0.1.0"]) {
        let home = home_with_data(version)?;
        let host = home.start()?;
        let used = check(&host).and_then(|()| go_on(&host));
        used.context(version).beside("the host", || host.log())?;
        host.stop()?;
    }
    Ok(())
}

#[test]
fn the_commands_of_every_release_print_what_they_did() -> anyhow::Result<()> {
    for release in RELEASES {
        let home = home_with_data(release)?;
        let host = home.start()?;
        let today = commands::run(&folder(release), programs::verbatim()?, (&home, &host))?;
        let kept: Vec<_> = serde_json::from_slice(&fs::read(folder(release).join("results.json"))?)?;
        commands::compare(&kept, &today).context(release)?;
        host.stop()?;
    }
    Ok(())
}

/// The file is valid if its host gets as far as connecting to the cluster, which does not exist.
#[test]
fn the_configuration_of_a_member_of_a_cluster_is_accepted() -> anyhow::Result<()> {
    // The first release could not join a cluster.
    for release in RELEASES.into_iter().skip(1) {
        let mut command = Command::new(programs::verbatim()?);
        command.args(["serve", "--dry-run", "--config-file"]).arg(folder(release).join("member.toml"));
        let output = run::run(&mut command, b"")?;
        ensure!(output.status.code() == Some(1) && output.stderr.contains("127.0.0.1:1"), "{output}");
    }
    Ok(())
}

#[test]
fn a_key_of_the_first_release_is_inactive_until_its_module_is_selected() -> anyhow::Result<()> {
    let home = home_with_data("f03f8f7")?;
    let stored = |host: &Host| {
        let client = Client::connect(host.address())?;
        let response = client.produce(STAGED, None, &batch(0, 0, &[r#"{"card":1}"#])?)?;
        ensure!(response.error_code == 0, "{response:?}");
        Ok(String::from_utf8_lossy(&client.fetch_all(STAGED, response.base_offset)?).into_owned())
    };
    // The new topic replaces the catalogue of the release, so the second start reads today's.
    for topic in ["new", "newer"] {
        let host = home.start()?;
        ensure!(stored(&host)?.contains(r#"{"card":1}"#));
        host.create_topic(topic, 1, &[])?;
        host.stop()?;
    }
    let log = home.log();
    ensure!(log.matches("a key has no effect").count() == 2 && !log.contains("ERROR"), "{log}");
    let host = home.start()?;
    ensure!(
        set(&host, STAGED, ("redact.mask.json", "$..card"))? == 0
            && set(&host, STAGED, ("produce.module", "redact"))? == 0
    );
    ensure!(stored(&host)?.contains(r#"{"card":"***"}"#));
    ensure!(
        set(&host, STAGED, ("produce.module", "exact-mirroring"))? == INVALID_CONFIG,
        "the key is active"
    );
    host.stop()
}

#[test]
fn an_active_key_of_the_first_release_protects_its_topic_from_another_module() -> anyhow::Result<()> {
    let home = home_with_data("f03f8f7")?.arguments(&["--module", "redact=bundled:exact-mirroring"]);
    let host = home.start()?;
    let tag = order((1, 1), (0, 2), 1);
    let secret = batch(1, 1, &[r#"{"card":2}"#])?;
    let response = Client::connect(host.address())?.produce(MASKED, Some(&tag), &secret)?;
    ensure!(response.error_code == KAFKA_STORAGE_ERROR, "{response:?}");
    host.stop()?;
    let without_modules = Home::new()?;
    copy(&folder("f03f8f7").join("data"), &without_modules.data())?;
    let host = without_modules.start()?;
    ensure!(set(&host, MASKED, ("produce.module", "exact-mirroring"))? == INVALID_CONFIG);
    host.stop()
}

#[test]
fn a_pattern_in_catalogue_2_covers_new_topics() -> anyhow::Result<()> {
    let home = home_with_data("4e9217dd")?;
    ensure!(fs::read_to_string(home.data().join("catalogue"))?.starts_with("#verbatim catalogue version=2 "));
    // The second start reads the catalogue that today's program has written.
    for (topic, code) in [("later-1", INVALID_RECORD), ("later-2", INVALID_RECORD), ("other", 0)] {
        let host = home.start()?;
        host.create_topic(topic, 1, &[])?;
        let client = Client::connect(host.address())?;
        let write = |value| anyhow::Ok(client.produce((topic, 0), None, &batch(0, 0, &[value])?)?.error_code);
        ensure!((write("{}")?, write(r#"{"id":"a"}"#)?) == (code, 0), topic);
        host.stop()?;
    }
    Ok(())
}

#[test]
fn a_watched_rule_refuses_nothing_until_it_is_enforced() -> anyhow::Result<()> {
    let home = home_with_data("0.6.0")?;
    let host = home.start()?;
    let data = home.data().display().to_string();
    let client = Client::connect(host.address())?;
    let write = || anyhow::Ok(client.produce(WATCHED, None, &batch(0, 0, &["{}"])?)?.error_code);
    ensure!(write()? == 0);
    host.verbatim(&["module", "enforce", "has-id", "--force", "--data", &data], b"")?.success()?;
    ensure!(write()? == INVALID_RECORD);
    host.stop()
}

#[test]
#[ignore = "manual: writes the files of a release; see tests/kept/README.md"]
fn manual_write_kept_files() -> anyhow::Result<()> {
    let (release, program) = given_release()?;
    let data = folder(&release).join("data");
    ensure!(!data.exists(), "{} exists, and is never changed", data.display());
    let home = home(&release)?.program(&program);
    let host = home.start()?;
    write(&host, &home.data()).and_then(|()| check(&host)).beside("the host", || host.log())?;
    let mut deploy = Command::new(&program);
    deploy.args(["module", "deploy", "modules/kept/has-id.wasm", "--future-topics", "--topics", FUTURE]);
    run::run(deploy.arg("--data").arg(home.data()), b"")?.success()?;
    watch(&host, &home.data())?;
    host.stop()?;
    copy(&home.data(), &data)?;
    let host = home.start()?;
    let results = commands::run(&folder(&release), &program, (&home, &host))?;
    fs::write(folder(&release).join("results.json"), serde_json::to_string_pretty(&results)? + "\n")?;
    host.stop()
}

/// Returns the release whose files are to be written, and its program.
fn given_release() -> anyhow::Result<(String, PathBuf)> {
    let variable = |name| std::env::var(name).context(name);
    Ok((variable("VERBATIM_KEPT_RELEASE")?, variable("VERBATIM_KEPT_PROGRAM")?.into()))
}

fn folder(version: &str) -> PathBuf {
    workspace().join("tests/kept").join(version)
}

/// Checks each line that a list of any release has, and reports all failures together.
fn check_lines(list: &str, check: impl Fn(&str) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let mut lines = BTreeMap::new();
    for release in RELEASES {
        let text = fs::read_to_string(folder(release).join(list))?;
        ensure!(text.lines().count() > 50, "{release}/{list} is incomplete");
        lines.extend(text.lines().map(|line| (line.to_owned(), release)));
    }
    let broken: Vec<String> = lines
        .iter()
        .filter_map(|(line, release)| Some(format!("{release} has `{line}`, but {:#}", check(line).err()?)))
        .collect();
    ensure!(broken.is_empty(), "{}", broken.join("\n"));
    Ok(())
}

/// Creates a home whose hosts use the version's configuration file. Paths in that file are relative to `tests`.
fn home(version: &str) -> anyhow::Result<Home> {
    let home = Home::new()?;
    let config = folder(version).join("verbatim.toml").display().to_string();
    let advertise = home.address().to_string();
    Ok(home.arguments(&["--config-file", &config, "--advertise", &advertise]))
}

fn home_with_data(version: &str) -> anyhow::Result<Home> {
    let home = home(version)?;
    copy(&folder(version).join("data"), &home.data())?;
    Ok(home)
}

/// Sets a config of a partition's topic, and returns the error code.
fn set(
    host: &Host,
    (topic, _): (&'static str, i32),
    (name, value): (&'static str, &'static str),
) -> anyhow::Result<i16> {
    let config = AlterableConfig::default().with_name(name.into()).with_value(Some(value.into()));
    let topic = AlterConfigsResource::default().with_resource_type(2).with_resource_name(topic.into());
    let request =
        IncrementalAlterConfigsRequest::default().with_resources(vec![topic.with_configs(vec![config])]);
    let response = Client::connect(host.address())?.call(&request)?;
    Ok(response.responses.first().context("no result")?.error_code)
}

fn copied() -> anyhow::Result<Vec<u8>> {
    Ok([batch(100, 5, &["one", "two"])?, batch(110, 7, &["three"])?].concat())
}

fn offset() -> GroupOffset {
    let partition = Partition { topic: COPY.0.to_owned(), index: COPY.1 };
    GroupOffset { partition, offset: 101, leader_epoch: 5, metadata: "kept".to_owned() }
}

fn write(host: &Host, data: &Path) -> anyhow::Result<()> {
    let rules = ["produce.at.offset.rewrite=allow", "produce.module=redact", "redact.mask.json=$.card"];
    host.create_topic(COPY.0, 1, &[EXACT])?;
    host.create_topic(MASKED.0, 1, &[&[EXACT], &rules[..]].concat())?;
    host.create_topic(NORMAL.0, 2, &["retention.ms=-1"])?;
    let client = Client::connect(host.address())?;
    for (partition, tag, batches) in [
        (COPY, Some(order((0, -1), (100, 111), 7)), copied()?),
        (MASKED, Some(order((0, -1), (0, 1), 1)), batch(0, 1, &[r#"{"card":1}"#])?),
        (NORMAL, None, batch(0, 0, &["a", "b"])?),
    ] {
        let response = client.produce(partition, tag.as_ref(), &batches)?;
        ensure!(response.error_code == 0, "{partition:?}: {response:?}");
    }
    ensure!(try_commit(host, &offset(), GROUP)? == [0], "the offset is not committed");
    let module = workspace().join("tests/modules/c/checksum.wasm").display().to_string();
    let swap = ["module", "swap", "other", &module, "--data", &data.display().to_string()];
    host.verbatim(&swap, b"")?.success().map(drop)
}

fn watch(host: &Host, data: &Path) -> anyhow::Result<()> {
    host.create_topic(WATCHED.0, 1, &[])?;
    let rule = workspace().join("tests/modules/kept/has-id.wasm");
    let data = data.to_string_lossy();
    let deploy =
        ["module", "deploy", &rule.to_string_lossy(), "--topics", WATCHED.0, "--watch", "--data", &data];
    host.verbatim(&deploy, b"")?.success().map(drop)
}

/// Checks everything that [`write`] has written.
fn check(host: &Host) -> anyhow::Result<()> {
    let client = Client::connect(host.address())?;
    ensure!(client.fetch_all(COPY, 100)? == copied()?, "the copy has other bytes");
    let positions = (client.earliest(COPY)?, client.latest(COPY)?, client.epoch_end(COPY, 5)?);
    assert_eq!(positions, ((100, 5), (111, 7), (5, 110)), "start, end, and the end of an epoch");
    let masked = client.fetch_all(MASKED, 0)?;
    ensure!(String::from_utf8_lossy(&masked).contains(r#"{"card":"***"}"#), "{masked:?}");
    ensure!(client.latest(NORMAL)?.0 == 2, "the normal topic has another end");
    assert_eq!(committed(host, GROUP)?, [offset()]);
    Ok(())
}

/// Writes to every topic. The swapped module serves, and a batch that was masked is recognized.
fn go_on(host: &Host) -> anyhow::Result<()> {
    let client = Client::connect(host.address())?;
    for (partition, tag, batches, base) in [
        (COPY, Some(order((111, 7), (100, 112), 7)), batch(111, 7, &["four"])?, 111),
        (MASKED, Some(order((0, -1), (0, 1), 1)), batch(0, 1, &[r#"{"card":1}"#])?, 0),
        (NORMAL, None, batch(0, 0, &["c"])?, 2),
    ] {
        let response = client.produce(partition, tag.as_ref(), &batches)?;
        ensure!((response.error_code, response.base_offset) == (0, base), "{partition:?}: {response:?}");
    }
    Ok(())
}

/// Copies a folder, except [`LEFT_OUT`].
pub(crate) fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from).with_context(|| from.display().to_string())? {
        let entry = entry?;
        let target: PathBuf = to.join(entry.file_name());
        if LEFT_OUT.iter().any(|name| entry.file_name() == *name) {
            continue;
        } else if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
