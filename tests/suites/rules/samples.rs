//! `verbatim module test` and `bench` with the author's records, and the budgets of modules.

use super::{FOREVER, Folder, KEY, fails, write};
use anyhow::ensure;
use std::fs;
use verbatim_tests::client::Client;
use verbatim_tests::host::Home;

#[test]
fn sample_records_come_from_a_file_or_a_topic() -> anyhow::Result<()> {
    let folder = Folder::new()?;
    fs::write(folder.0.path().join("records"), "\u{feff}a\r\n\r\ndrop\r\n\u{1b}[31m")?;
    let scenarios =
        verbatim_tests::workspace().join("tests/modules/rules/scenarios.toml").display().to_string();
    let test = ["test", "suffix.wasm", &scenarios, "--config", KEY];
    let shown = folder.module(&[&test[..], &["--records", "records"]].concat())?.success()?;
    for part in [
        "line 1: change `a` to `a!`",
        "line 3: drop `drop`",
        "0 refused, 2 changed, 1 dropped",
        "12 passed, 0 failed",
    ] {
        ensure!(shown.contains(part) && !shown.contains('\u{1b}'), "no {part:?} in {shown}");
    }
    fails(folder.module(&["test", "suffix.wasm", "--records", "records"]), "the key `suffix` is required")?;
    let bench =
        ["bench", "suffix.wasm", "--config", KEY, "--records", "records", "--seconds", "1", "--rounds", "1"];
    let measured = folder.module(&bench)?.success()?;
    ensure!(measured.contains("sample records") && measured.contains(" ns per record, "), "{measured}");

    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("orders", 2, &[FOREVER])?;
    write(&Client::connect(host.address())?, "orders", &["old", "boom", "drop"])?;
    let bootstrap = host.bootstrap();
    let failed = folder.module(
        &[&test[..], &["--topic", "orders", "--latest", "4", "--bootstrap-server", &bootstrap]].concat(),
    )?;
    for part in
        ["orders-0 offset 1: fail `boom`", "orders-0 offset 2: drop", "0 changed, 1 dropped, 1 failed"]
    {
        ensure!(failed.status.code() == Some(1) && failed.stdout.contains(part), "no {part:?} in {failed}");
    }
    host.stop()
}

#[test]
fn an_exceeded_budget_is_named() -> anyhow::Result<()> {
    let folder = Folder::new()?;
    for flag in ["--module-memory", "--module-compile-memory"] {
        fails(folder.module(&["inspect", "suffix.wasm", flag, "1MiB"]), flag)?;
    }
    fails(folder.module(&["inspect", "suffix.wasm", "--module-record-time", "5"]), "with a unit")?;
    fs::write(
        folder.0.path().join("verbatim.toml"),
        "[budgets]\nmodule-memory = '1MiB'\nmodule-record-time = '2ms'",
    )?;
    let configured = ["inspect", "suffix.wasm", "--config-file", "verbatim.toml"];
    fails(folder.module(&configured), "--module-memory")?;
    folder.module(&[&configured[..], &["--module-memory", "2MiB"]].concat())?.success()?;

    let home = Home::new()?.arguments(&["--module-memory", "1MiB"]);
    let host = home.start();
    ensure!(host.is_err() && home.log().contains("raise --module-memory"), "{}", home.log());
    Ok(())
}
