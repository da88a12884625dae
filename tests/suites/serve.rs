//! Warnings of a host about its environment: too few open files, and an address that its own mirrors cannot connect
//! to.

mod dry_run;

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use anyhow::Context;
use tempfile::TempDir;
use verbatim_tests::BesideLog as _;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::{Home, Host, free_address};

/// The time limit for a line in the log.
const PATIENCE: Duration = Duration::from_secs(120);

/// Waits for a line in the host's log that contains all of these texts.
fn logged(host: &Host, parts: &[&str]) -> anyhow::Result<()> {
    let has_all = |line: &str| parts.iter().all(|part| line.contains(part));
    let found = verbatim_tests::wait_for("line in the log", PATIENCE, || {
        Ok(host.log().lines().any(has_all).then_some(()))
    });
    found.with_context(|| format!("{parts:?}")).beside("the host", || host.log())
}

#[test]
fn a_host_with_too_few_open_files_logs_the_remedy() -> anyhow::Result<()> {
    let home = Home::new()?.open_files(100, 200);
    let host = home.start()?;
    // The soft limit was raised. 1,000 connections and 600 other files are needed, without any partitions.
    logged(&host, &["WARN", "soft=200", "hard=\"200\"", "needed=1600", "raise the hard limit"])?;
    // The result of the command does not matter; the log must contain the reason.
    host.verbatim(&["topic", "create", "wide", "--partitions", "300"], b"")?;
    logged(&host, &["Too many open files", "raise the process's hard limit of open files"])?;
    Ok(())
}

#[test]
fn a_copied_partition_keeps_one_file_open() -> anyhow::Result<()> {
    let home = Home::new()?.open_files(250, 250).arguments(&["--flush", "never"]);
    let host = home.start()?;
    host.create_topic("wide", 150, &[EXACT])?;
    let client = Client::connect(host.address())?;
    let records = batch(0, 0, &["a"])?;
    for index in 0..150 {
        let response = client.produce(("wide", index), Some(&order((0, -1), (0, 1), 0)), &records)?;
        anyhow::ensure!(response.error_code == 0, "{response:?}");
    }
    anyhow::ensure!(!host.log().contains("Too many open files"), "{}", host.log());
    Ok(())
}

#[test]
fn an_unreachable_advertised_address_is_reported_once() -> anyhow::Result<()> {
    let folder = TempDir::new()?;
    let advertised = free_address()?;
    let file = folder.path().join("verbatim.toml");
    fs::write(&file, "[[serve.mirror]]\nname = 'eu'\nsource = '127.0.0.1:1'\ntopics = ['orders']\n")?;
    let file = file.to_str().context("the path is not valid UTF-8")?;
    let home = Home::new()?.arguments(&["--config-file", file, "--advertise", &advertised.to_string()]);
    let host = home.start()?;
    let address = format!("advertise=\"{advertised}\"");
    let unreachable =
        ["WARN", "cannot connect to their own host", &address, "advertise an address that is also reachable"];
    logged(&host, &unreachable)?;
    let listener = TcpListener::bind(advertised)?;
    logged(&host, &["INFO", "mirrors can connect to their own host again", &address])?;
    let log = host.log();
    let count = log.lines().filter(|line| line.contains("cannot connect to their own host")).count();
    anyhow::ensure!(count == 1, "logged {count} times: {log}");
    drop(listener);
    host.stop()
}
