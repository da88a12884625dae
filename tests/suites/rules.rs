//! Rules in a running host: their verdicts, their deployment and removal, and the commands for their authors.
//!
//! Most tests use the rule `suffix` of `tests/modules/rules`, which changes, drops and fails.

mod cluster;
mod crashes;
mod deployments;
mod effects;
mod files;
mod future;
mod json_schema;
mod languages;
mod samples;
pub(crate) mod watching;

use anyhow::{Context, ensure};
use std::fs;
use std::process::Command;
use tempfile::TempDir;
use verbatim_batch::{Batch, BatchBuilder, ControlType, NewRecord, Records, frames};
use verbatim_tests::client::{Client, Response};
use verbatim_tests::exact::{EXACT, TIMESTAMP_MS, batch, order, repeated, transactional};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::run::{self, Output};
use verbatim_tests::{BesideLog as _, programs};

const REWRITE: &str = "produce.at.offset.rewrite=allow";
/// The records of tests are old, so a host deletes them in its first check of retention, after 30 seconds.
pub(crate) const FOREVER: &str = "retention.ms=-1";
const KEY: &str = "suffix.suffix=!";
const PAGE: [&str; 2] = ["--metrics-listen", "127.0.0.1:0"];

const CORRUPT_MESSAGE: i16 = 2;
const POLICY_VIOLATION: i16 = 44;
const INVALID_RECORD: i16 = 87;

#[test]
fn rules_change_and_drop_only_new_data_records() -> anyhow::Result<()> {
    let folder = Folder::new()?;
    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("normal", 1, &[REWRITE, FOREVER])?;
    host.create_topic("exact", 1, &[REWRITE, EXACT])?;
    host.create_topic("fixed", 1, &[FOREVER])?;
    host.create_topic("other", 1, &[FOREVER])?;
    let deploy = ["deploy", "suffix.wasm", "--topics", "normal,exact|fixed", "--config", KEY, "--force"];
    let deployed = folder.at(&host, &deploy)?.success()?;
    ensure!(deployed.contains("it judges 3 topics (exact, fixed, normal)"), "{deployed}");
    folder.at(&host, &["deploy", "suffix.wasm", "--name", "again", "--topics", "normal"])?.success()?;
    let client = Client::connect(host.address())?;
    of_producers(&client).and_then(|()| of_mirrors(&client)).beside("the host", || host.log())?;

    ensure!(write(&client, "other", &["drop"])?.error_code == 0, "a topic without the rule");
    let refused = write(&client, "fixed", &["a", "drop"])?;
    ensure!(refused.error_code == POLICY_VIOLATION && refused.error_message.contains(REWRITE), "{refused:?}");
    ensure!(refused.record_errors.len() == 2 && client.latest(("fixed", 0))?.0 == 0, "{refused:?}");
    host.stop()
}

fn of_producers(client: &Client) -> anyhow::Result<()> {
    let produce = |bytes: &[u8]| client.produce(("normal", 0), None, bytes);
    let record = |delta, value| NewRecord::new(delta, TIMESTAMP_MS).value(value);
    let idempotent =
        BatchBuilder::new(0).producer(7, 0, 0).record(record(0, b"a")).record(record(1, b"drop"));
    // The second write is a retry.
    for _ in 0..2 {
        let response = produce(&idempotent.build()?)?;
        ensure!((response.error_code, response.base_offset) == (0, 0), "{response:?}");
    }
    ensure!(
        write(client, "normal", &["drop"])?.error_code == 0 && produce(&repeated("k", 2)?)?.error_code == 0
    );
    let mut damaged = batch(0, -1, &["boom"])?;
    *damaged.last_mut().context("no bytes")? ^= 1;
    ensure!(produce(&damaged)?.error_code == CORRUPT_MESSAGE, "a damaged batch");
    let failed = write(client, "normal", &["b", "boom"])?;
    ensure!(
        failed.error_code == INVALID_RECORD && failed.error_message.contains("rule.rs:15: *`"),
        "{failed:?}"
    );
    ensure!(matches!(failed.record_errors[..], [(1, _)]), "{failed:?}");
    ensure!(write(client, "normal", &["c"])?.error_code == 0, "after a failure");
    let expected =
        [(0, "a!!"), (3, "!!"), (4, "!!"), (5, "c!!")].map(|(offset, value)| (offset, value.to_owned()));
    assert_eq!(values(client, "normal")?, expected);
    Ok(())
}

fn of_mirrors(client: &Client) -> anyhow::Result<()> {
    let mut marker = BatchBuilder::marker(13, (9, 0), TIMESTAMP_MS, ControlType::Commit, 0)?;
    verbatim_batch::place(&mut marker, 13, 3)?;
    let batches = [batch(10, 3, &["drop", "a"])?, transactional(12, 3, 9)?, marker.clone()].concat();
    for _ in 0..2 {
        let response = client.produce(("exact", 0), Some(&order((0, -1), (0, 14), 3)), &batches)?;
        ensure!(response.error_code == 0, "{response:?}");
    }
    assert_eq!(values(client, "exact")?, [(11, "a!".to_owned()), (12, "transactional!".to_owned())]);
    ensure!(client.fetch_all(("exact", 0), 0)?.ends_with(&marker) && client.stable(("exact", 0))? == 14);
    Ok(())
}

#[test]
fn a_deployed_rule_stays_until_it_is_removed() -> anyhow::Result<()> {
    let folder = Folder::new()?;
    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("orders", 1, &[REWRITE, FOREVER])?;
    let deploy = ["deploy", "suffix.wasm", "--topics", "orders", "--config", KEY];
    let long = format!("{KEY}{}", "!".repeat(40_000));
    let dotted =
        regex::bytes::Regex::new("suffix")?.replace_all(verbatim_artifact::suffix_rule()?, b"suf.ix");
    fs::write(folder.0.path().join("dotted.wasm"), dotted)?;
    for (arguments, expected) in [
        (&deploy[..4], "the key `suffix` is required"),
        (&["deploy", "suffix.wasm", "--topics", "orders,order"], "no topic matches"),
        (&["deploy", "suffix.wasm", "--topics", "orders", "--config", "suffix=!"], "begin with `suffix.`"),
        (&["deploy", "suffix.wasm", "--name", "a,b"], "name=`a,b`"),
        (
            &["deploy", "suffix.wasm", "--topics", "orders", "--config", &long, "--dry-run"],
            "at most 32767 bytes",
        ),
        (&["deploy", "dotted.wasm"], "no dot in the name"),
        (&["swap", "exact-mirroring", "suffix.wasm"], "because it is a rule"),
        (&["remove", "exact-mirroring"], "given at the start"),
        (&["remove", "suffix"], "there is no module with this name"),
    ] {
        fails(folder.at(&host, arguments), expected)?;
    }
    folder.at(&host, &[&deploy[..], &["--dry-run"]].concat())?.success()?;
    ensure!(!folder.at(&host, &["status"])?.success()?.contains("suffix"), "something was deployed");
    for _ in 0..2 {
        folder.at(&host, &deploy)?.success()?;
    }
    for (config, expected) in [
        ("produce.module=suffix", "cannot name a rule"),
        ("produce.rules=exact-mirroring", "name only rules"),
        ("produce.rules=suffix,suffix", "each rule once"),
        ("produce.rules=missing", "verbatim module deploy"),
        ("produce.rules=suffix", "the key `suffix` is required"),
        (KEY, "has no effect"),
    ] {
        fails(host.verbatim(&["topic", "create", "wrong", "--config", config], b""), expected)?;
    }
    folder.at(&host, &["deploy", "second.wasm"])?.success()?;
    host.kill()?;

    let host = home.start()?;
    let client = Client::connect(host.address())?;
    write(&client, "orders", &["a"])?;
    folder.at(&host, &["rollback", "suffix"])?.success()?;
    fails(folder.at(&host, &["remove", "suffix"]), "topics=`orders`")?;
    folder.at(&host, &["remove", "suffix", "--topics", ".*"])?.success()?;
    folder.at(&host, &["remove", "suffix"])?.success()?;
    write(&client, "orders", &["b"])?;
    // No thread may keep its judge of the removed rule.
    folder.at(&host, &["deploy", "bundled:redact", "--name", "suffix", "--topics", "orders"])?.success()?;
    write(&client, "orders", &["c"])?;
    assert_eq!(values(&client, "orders")?, [(0, "a!".to_owned()), (1, "b".to_owned()), (2, "c".to_owned())]);
    host.stop()
}

#[test]
fn a_mirror_continues_with_further_rules_and_verify_names_them() -> anyhow::Result<()> {
    let folder = Folder::new()?;
    let homes = [Home::new()?, Home::new()?];
    let source = homes[0].start()?;
    let target = homes[1].start()?;
    source.create_topic("orders", 1, &[FOREVER])?;
    folder.at(&target, &["deploy", "suffix.wasm"])?.success()?;
    let client = Client::connect(source.address())?;
    let addresses = [source.address(), target.address()].map(|one| one.to_string());
    let run = |command: &[&str]| {
        let mut verbatim = Command::new(programs::verbatim()?);
        run::run(
            verbatim.args(command).args([
                "--source",
                &addresses[0],
                "--target",
                &addresses[1],
                "--topics",
                "orders",
            ]),
            b"",
        )
    };
    let configs = [REWRITE, KEY, "produce.rules=suffix"].map(|config| ["--target-config", config]).concat();
    let mirror = [&["mirror", "--once"], &configs[..]].concat();
    write(&client, "orders", &["a"])?;
    run(&mirror)?.success()?;
    folder.at(&target, &["deploy", "suffix.wasm", "--name", "again", "--topics", "orders"])?.success()?;
    write(&client, "orders", &["b"])?;
    run(&mirror)?.success()?;
    let copied = values(&Client::connect(target.address())?, "orders")?;
    assert_eq!(copied, [(0, "a!".to_owned()), (1, "b!!".to_owned())]);
    let verified = run(&["verify", "--allow-redacted"])?.success()?;
    ensure!(verified.contains("suffix, again") && !verified.contains("exact-mirroring"), "{verified}");
    folder.at(&target, &["remove", "suffix", "--topics", "orders"])?.success()?;
    fails(run(&mirror), "produce.rules")?;

    // The rules of a source are not copied.
    folder
        .at(&source, &["deploy", "suffix.wasm", "--topics", "orders", "--config", KEY, "--force"])?
        .success()?;
    let planned = run(&["mirror", "--dry-run"])?;
    ensure!(format!("{planned}").contains("suffix at the source, again at the"), "{planned}");
    Ok(())
}

/// A folder with the rule as `suffix.wasm`, and with another digest as `second.wasm`.
pub(super) struct Folder(pub(super) TempDir);

impl Folder {
    pub(super) fn new() -> anyhow::Result<Self> {
        let folder = TempDir::new()?;
        let rule = verbatim_artifact::suffix_rule()?;
        fs::write(folder.path().join("suffix.wasm"), rule)?;
        // A custom section with the name `n`, large enough for several records of `__verbatim`.
        fs::write(
            folder.path().join("second.wasm"),
            [rule, &[0, 0x80, 0x80, 0x20, 1, b'n'], &vec![0; (1 << 19) - 2]].concat(),
        )?;
        Ok(Self(folder))
    }

    /// Returns `verbatim module` with these arguments, to run in this folder.
    fn command(&self, arguments: &[&str]) -> anyhow::Result<Command> {
        let mut command = Command::new(programs::verbatim()?);
        command.arg("module").args(arguments).current_dir(self.0.path()).env("XDG_CACHE_HOME", self.0.path());
        Ok(command)
    }

    pub(super) fn module(&self, arguments: &[&str]) -> anyhow::Result<Output> {
        run::run_within(&mut self.command(arguments)?, b"", languages::PATIENCE)
    }

    /// Builds the rule `check` from the body of its function in C. `options` are those of `module build`.
    pub(super) fn build_in_c(&self, file: &str, body: &str, options: &[&str]) -> anyhow::Result<()> {
        let dir = format!("{file}.project");
        self.module(&["new", "check", "--language", "c", "--dir", &dir])?.success()?;
        let head = "#include \"glue.h\"\nverdict judge(struct record record, int64_t time) { (void)record; (void)time;";
        fs::write(
            self.0.path().join(&dir).join("rule.c"),
            format!("{head}\n{body}\nreturn verdict_accept(); }}\n"),
        )?;
        self.module(&[&["build", &dir, "--out", file], options].concat())?.success().map(drop)
    }

    /// Runs `verbatim module` for a host.
    fn at(&self, host: &Host, arguments: &[&str]) -> anyhow::Result<Output> {
        run::run_within(self.command(arguments)?.arg("--data").arg(host.data()), b"", languages::PATIENCE)
    }
}

pub(super) fn fails(output: anyhow::Result<Output>, expected: &str) -> anyhow::Result<()> {
    let output = output?;
    ensure!(
        !output.status.success() && format!("{output}").contains(expected),
        "no {expected:?} in {output}"
    );
    Ok(())
}

/// Returns the problem that the status page shows for a topic, with its remedy.
fn problem(host: &Host, topic: &str) -> anyhow::Result<Option<String>> {
    let response = super::metrics::get(host.metrics_address()?, "/status.json")?;
    let status: serde_json::Value =
        serde_json::from_str(response.split_once("\r\n\r\n").context("no body")?.1)?;
    let problems =
        status.pointer("/problems/first").and_then(|all| all.as_array()).context("no list of problems")?;
    Ok(problems
        .iter()
        .map(ToString::to_string)
        .find(|one| one.contains(&format!(r#""subject":"topic {topic}""#))))
}

pub(super) fn write(client: &Client, topic: &str, values: &[&str]) -> anyhow::Result<Response> {
    client.produce((topic, 0), None, &batch(0, -1, values)?)
}

/// Returns the offsets and values of the data records in batches that are uncompressed or have zstd.
fn values(client: &Client, topic: &str) -> anyhow::Result<Vec<(i64, String)>> {
    let log = client.fetch_all((topic, 0), 0)?;
    let mut values = Vec::new();
    for frame in frames(&log) {
        let batch = Batch::parse(frame.bytes())?;
        ensure!(verbatim_batch::crc_matches(frame.bytes()), "a wrong checksum");
        let header = batch.header();
        let payload = batch.payload();
        let plain =
            if batch.plain_records().is_some() { payload.to_vec() } else { zstd::decode_all(payload)? };
        for record in Records::new(&plain, header.record_count).filter(|_| !header.attributes.is_control()) {
            let record = record?;
            let value = String::from_utf8(record.value.unwrap_or_default().to_vec())?;
            values.push((header.base_offset + i64::from(record.offset_delta), value));
        }
    }
    Ok(values)
}
