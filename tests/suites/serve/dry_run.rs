//! `verbatim serve --dry-run` finds what a start would find, changes nothing, and works beside a running host.

use anyhow::{Context, ensure};
use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::Home;
use verbatim_tests::run::{Output, run};
use verbatim_tests::{programs, workspace};

use crate::kept::copy;

const SEGMENT: &str = "orders-0/00000000000000000000.log";

fn dry_run(data: &Path, arguments: &[&str]) -> anyhow::Result<Output> {
    let mut command = Command::new(programs::verbatim()?);
    command.args(["serve", "--dry-run", "--data"]).arg(data).args(arguments);
    run(command.env("VERBATIM_LISTEN", "127.0.0.1:0"), b"")
}

/// Returns the content of all files below a folder.
fn files(folder: &Path) -> anyhow::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let content = if path.is_dir() { Vec::new() } else { fs::read(&path)? };
        all.extend(path.is_dir().then(|| files(&path)).transpose()?.unwrap_or_default());
        all.insert(path, content);
    }
    Ok(all)
}

fn flip_last_byte(file: &Path) -> anyhow::Result<()> {
    let mut bytes = fs::read(file)?;
    *bytes.last_mut().context("the file is empty")? ^= 1;
    Ok(fs::write(file, bytes)?)
}

#[test]
fn damage_in_a_data_folder_is_found_and_nothing_is_changed() -> anyhow::Result<()> {
    type Damage = fn(&Path) -> anyhow::Result<()>;
    let cases: [(Damage, i32, &str); 9] = [
        (|_| Ok(()), 0, "would start; nothing was changed"),
        (|data| flip_last_byte(&data.join(SEGMENT)), 1, "problem: partition orders-0: damaged data"),
        (|data| Ok(fs::remove_file(data.join(SEGMENT))?), 1, "problem: partition orders-0"),
        (|data| Ok(fs::remove_dir_all(data.join("invoices-1"))?), 1, "problem: partition invoices-1"),
        (|data| flip_last_byte(&data.join("group-offsets")), 1, "would not start: damaged data"),
        (|data| flip_last_byte(&data.join("catalogue")), 1, "the host would not start: damaged data"),
        (|data| Ok(fs::remove_file(data.join("catalogue"))?), 1, "the catalogue lacks its topic"),
        (|data| Ok(fs::write(data.join("meta.properties"), "")?), 1, "a broker of Apache Kafka"),
        (
            |data| {
                files(&data.join("modules"))?
                    .keys()
                    .filter(|file| !file.ends_with("chosen"))
                    .try_for_each(|file| flip_last_byte(file))
            },
            1,
            "the stored module is modified",
        ),
    ];
    let release = workspace().join("tests/kept/f03f8f7");
    let config = release.join("verbatim.toml").display().to_string();
    for (damage, code, expected) in cases {
        let data = tempfile::tempdir()?;
        let data = data.path();
        copy(&release.join("data"), data)?;
        damage(data)?;
        let before = files(data)?;
        let output = dry_run(data, &["--config-file", &config])?;
        ensure!(output.status.code() == Some(code) && output.to_string().contains(expected), "{output}");
        ensure!(files(data)? == before, "the folder was changed: {output}");
    }
    Ok(())
}

#[test]
fn a_configuration_that_does_not_fit_is_found() -> anyhow::Result<()> {
    let home = Home::new()?;
    copy(&workspace().join("tests/kept/b022b56/data"), &home.data())?;
    let taken = TcpListener::bind("127.0.0.1:0")?;
    let taken = taken.local_addr()?.to_string();
    let free = home.address().to_string();
    for (arguments, code, expected) in [
        (&[][..], 1, "topic masked would refuse writes"),
        (&["--module", "redact=bundled:exact-mirroring"], 1, "does not support its key redact.mask.json"),
        (&["--module", "redact=missing.wasm"], 1, "cannot read the module"),
        (&["--listen", &taken], 1, "stop the program that uses this port"),
        (&["--listen", &free, "--metrics-listen", &free], 1, "another option has the same port"),
        (&["--flush-interval-ms", "0"], 2, "must be 1 or more"),
    ] {
        let output = dry_run(&home.data(), arguments)?;
        ensure!(output.status.code() == Some(code) && output.to_string().contains(expected), "{output}");
    }
    flip_last_byte(&home.data().join("group-offsets"))?;
    let output = dry_run(&home.data(), &["--module", "redact=bundled:redact"])?;
    ensure!(output.status.code() == Some(1) && output.stdout.contains("offsets are damaged"), "{output}");
    let new = home.data().join("new");
    ensure!(dry_run(&new, &[])?.success()?.contains("(new): topics 0") && !new.exists());
    Ok(())
}

#[test]
fn the_folder_of_a_running_host_is_checked_while_it_writes() -> anyhow::Result<()> {
    let home = Home::new()?.arguments(&["--retention-check-interval-ms", "50"]);
    let host = home.start()?;
    host.create_topic("busy", 1, &["segment.bytes=1048576", "retention.bytes=4000000"])?;
    let client = Client::connect(host.address())?;
    let records = batch(0, 0, &[&"v".repeat(10_000)])?;
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let checking = scope.spawn(|| {
            let checked = (0..5).try_for_each(|_| {
                let printed = dry_run(&home.data(), &["--listen", &host.bootstrap()])?.success()?;
                ensure!(
                    printed.contains("(in use by a running host): topics 1, intact partitions 1"),
                    "{printed}"
                );
                ensure!(printed.contains(&format!("{} is in use", host.address())), "{printed}");
                Ok(())
            });
            is_done.store(true, Ordering::Relaxed);
            checked
        });
        while !is_done.load(Ordering::Relaxed) {
            ensure!(client.produce(("busy", 0), None, &records)?.error_code == 0, "a write was refused");
        }
        checking.join().ok().context("the checks panicked")?
    })?;
    host.stop()
}
