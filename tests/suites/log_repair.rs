//! `verbatim log repair` on the files of a stopped host.

use anyhow::{Context as _, ensure};
use std::fs;
use std::process::Command;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::Home;
use verbatim_tests::{programs, run, segments};

#[test]
fn valid_records_are_removed_only_on_request() -> anyhow::Result<()> {
    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("orders", 1, &[EXACT])?;
    let first = batch(0, 1, &["a", "b"])?;
    let last = batch(2, 1, &["c", "d"])?;
    let log = [first.as_slice(), &last].concat();
    let tag = order((0, -1), (0, 4), 1);
    ensure!(Client::connect(host.address())?.produce(("orders", 0), Some(&tag), &log)?.error_code == 0);
    host.stop()?;

    // No offset is free for this batch, although its checksum is right.
    let stray = batch(1, 1, &["x", "y", "z"])?;
    let damaged = [first, stray, last].concat();
    let file = segments::log_files(&home.data(), "orders", 0)?.pop().context("no segment")?;
    fs::write(&file, &damaged)?;
    let repair = |options: &[&str]| {
        let mut command = Command::new(programs::verbatim()?);
        command.args(["log", "repair"]).arg(segments::folder(&home.data(), "orders", 0)?).args(options);
        run::run(&mut command, b"")
    };
    let refused = repair(&["--apply"])?;
    ensure!(refused.status.code() == Some(1) && refused.stderr.contains("--remove-sound"), "{refused}");
    ensure!(fs::read(&file)? == damaged, "a refused repair has changed the segment");
    repair(&["--apply", "--remove-sound"])?.success()?;

    let host = home.start()?;
    ensure!(Client::connect(host.address())?.fetch_all(("orders", 0), 0)? == log);
    host.stop()
}
