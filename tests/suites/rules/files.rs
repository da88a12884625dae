//! The size limits of files and pipes that users pass.

use super::{FOREVER, Folder, fails, values};
use std::fs::{self, File};
use std::io::Write as _;
use std::process::Command;
use verbatim_tests::client::Client;
use verbatim_tests::exact::EXACT;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::programs;
use verbatim_tests::run::{Output, run};

/// Runs a line of the shell in the folder, with the program as `verbatim` and the host's address as `$1`.
fn shell(folder: &Folder, host: &Host, line: &str) -> anyhow::Result<Output> {
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(line.replace("verbatim", "\"$0\"")).arg(programs::verbatim()?).arg(host.bootstrap());
    run(shell.current_dir(folder.0.path()), b"")
}

#[test]
fn large_and_endless_inputs_are_refused() -> anyhow::Result<()> {
    let folder = Folder::new()?;
    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("exact", 1, &[EXACT])?;
    File::create(folder.0.path().join("large"))?.set_len(2 << 30)?;
    let refuses = |line: &str, expected: &str| fails(shell(&folder, &host, line), expected);
    for (command, mib) in [
        ("topic list --bootstrap-server $1 --config-file", 16),
        ("topic list --bootstrap-server $1 --command-config", 16),
        ("module status --control $1 --control-token-file", 16),
        ("module test suffix.wasm", 16),
        ("verify --source $1 --target $1 --topics exact --rename exact=copy --state", 1024),
    ] {
        File::create(folder.0.path().join("data"))?.set_len((mib << 20) + 1)?;
        refuses(&format!("verbatim {command} data"), &format!("larger than the limit of {mib} MiB"))?;
        refuses(&format!("verbatim {command} /dev/zero"), "not a text")?;
        refuses(&format!("yes | verbatim {command} /dev/stdin"), "larger than the limit of 16 MiB")?;
    }
    for (command, mib) in [
        ("module test suffix.wasm --records", 256),
        ("module deploy bundled:json-schema --data . --schema", 1),
        ("replay --bootstrap-server $1", 1024),
    ] {
        let limit = format!("larger than the limit of {mib} MiB");
        refuses(&format!("verbatim {command} large"), &limit)?;
        refuses(&format!("verbatim {command} /dev/zero"), "not a text")?;
        if mib <= 16 {
            refuses(&format!("yes | verbatim {command} /dev/stdin"), &limit)?;
        }
    }
    let produce = "verbatim produce --bootstrap-server $1 --topic exact --offset 0 --epoch 0 </dev/zero";
    refuses(produce, "a line is larger than the limit of 128 MiB")?;
    host.stop()
}

#[test]
fn a_file_just_below_the_limit_is_read_to_its_end() -> anyhow::Result<()> {
    let folder = Folder::new()?;
    let home = Home::new()?;
    let host = home.start()?;
    // Only the last line names the host.
    let comments = format!("{:1023}\n", "#").repeat((16 << 10) - 1);
    fs::write(folder.0.path().join("long"), format!("{comments}bootstrap-server = '{}'\n", host.address()))?;
    host.create_topic("orders", 1, &[])?;
    let listed = shell(&folder, &host, "verbatim topic list --config-file long")?.success()?;
    assert_eq!(listed.trim(), "orders");
    host.stop()
}

#[test]
fn records_are_replayed_line_by_line_after_all_were_checked() -> anyhow::Result<()> {
    let folder = Folder::new()?;
    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("orders", 1, &[FOREVER])?;
    let sent = Vec::from_iter((0..1_000).map(|number| format!("{number:100}")));
    let line =
        |value| format!("{{\"topic\":\"orders\",\"partition\":0,\"timestamp\":5,\"value\":\"{value}\"}}\n");
    let text = String::from_iter(sent.iter().map(line));
    fs::write(folder.0.path().join("plain"), &text)?;
    fs::write(folder.0.path().join("wide"), Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes)))?;
    // Its size is no obstacle, but its first invalid line is.
    let mut large = File::create(folder.0.path().join("large"))?;
    writeln!(large, "{text}invalid")?;
    large.set_len(2 << 30)?;
    fails(shell(&folder, &host, "verbatim replay large --bootstrap-server $1"), "line=`1001`")?;
    for replay in ["verbatim replay plain", "verbatim replay wide", "cat plain | verbatim replay /dev/stdin"]
    {
        shell(&folder, &host, &format!("{replay} --bootstrap-server $1"))?.success()?;
    }
    let expected = Vec::from_iter((0..3_000).zip(sent.into_iter().cycle()));
    assert!(values(&Client::connect(host.address())?, "orders")? == expected, "other records were stored");
    host.stop()
}
