//! Follows `docs/getting-started.md`.

use crate::runbooks::page::{Page, run_shell, shell};
use anyhow::{Context as _, ensure};
use std::fs;
use std::time::Duration;
use tempfile::NamedTempFile;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::run::Killed;
use verbatim_tests::{BesideLog as _, tools, wait_for};

#[test]
fn a_consumer_and_a_rule_move() -> anyhow::Result<()> {
    let (Some(_), Some(site)) = (tools::find("kcat")?, Plain::start_with(1, [Duration::ZERO; 2], &[])?)
    else {
        return Ok(());
    };
    follow(&site).beside("the gateway", || site.gateway.log())
}

fn follow(Plain { gateway, clusters: [old, new], .. }: &Plain) -> anyhow::Result<()> {
    let address = gateway.bootstrap();
    let (_, port) = address.rsplit_once(':').context("no port")?;
    let names = [
        ("127.0.0.1:9192", address.clone()),
        ("--gateway 9192", format!("--gateway {port}")),
        ("old:9092", old.bootstrap()),
        ("new:9092", new.bootstrap()),
    ];
    let printed = NamedTempFile::new()?;
    let mut consumer = None;
    let has_printed = |records: &str| {
        wait_for(records, PATIENCE, || Ok((fs::read_to_string(&printed)? == records).then_some(())))
    };
    Page::read("getting-started", &names)?.follow_with(|command| {
        if command.contains("-G billing") {
            consumer = Some(Killed(shell(&format!("exec {command}"))?.stdout(printed.reopen()?).spawn()?));
            return Ok(true);
        } else if command.starts_with("verbatim migrate") && !command.ends_with("--finish") {
            has_printed("0 {\"id\": 1}\n")?;
        }
        // The site has started it with the same options.
        Ok(command.starts_with("verbatim gateway"))
    })?;
    has_printed("0 {\"id\": 1}\n1 {\"id\": 2}\n")?;
    ensure!(run_shell(&format!("echo '{{}}' | kcat -P -b {address} -t orders"))?.success().is_err());
    ensure!(!gateway.log().contains("a problem has begun"), "a healthy switch has caused a warning");
    Ok(())
}
