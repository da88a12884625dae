//! A deployment says first what it would end, miss or destroy.

use std::process::Command;

use anyhow::ensure;
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::{programs, run};

use super::watching::stored;
use super::{FOREVER, Folder, KEY, REWRITE, write};
use crate::inventory::check;

const ORDER: &str = r#"{"card":1,"mail":2}"#;

#[test]
fn a_deployment_shows_its_effect() -> anyhow::Result<()> {
    let folder = Folder::new()?;
    let home = Home::new()?;
    let host = home.start()?;
    let client = Client::connect(host.address())?;
    for (topic, value) in
        [("pay", ORDER), ("avro", "\0\0\0\0\x01\x02a"), ("chain", "boo"), ("_schemas", "{}")]
    {
        host.create_topic(topic, 1, &[REWRITE, FOREVER])?;
        write(&client, topic, &[value])?;
    }
    let module = |line: &str| folder.at(&host, &Vec::from_iter(line.split(' ')));
    let redact = |options: &str| module(&format!("deploy bundled:redact --topics {options}"));
    for path in ["$.card", "$.mail"] {
        let output = redact(&format!("pay --mask {path}"))?;
        ensure!(
            !output.stderr.contains("warning") && output.stderr.contains("matches in 1 of 1"),
            "{output}"
        );
    }
    ensure!(stored(&client, "pay", ORDER)? == r#"{"card":"***","mail":"***"}"#);
    check(module("status")?, 0, &["is enforced on pay; masking $.card; masking $.mail"])?;
    redact("people.* --future-topics --mask $.card")?.success()?;
    for (options, expected) in [
        (
            "pa.* --config redact.mask.json=$.mail --output json",
            "warning: on pay, this ends what redact does now: masking $.card",
        ),
        (
            "people-eu.* --future-topics --mask $.mail",
            "both `people.*` and `people-eu.*`, this ends what redact does now: masking $.card",
        ),
        (
            "avro --config redact.mask.keys=a --config redact.mask.keys=b",
            "warning: --config sets redact.mask.keys more than once",
        ),
        ("pay --mask $.payload.card", "warning: $.payload.card matches nothing in 2 recent records of pay"),
        ("avro --mask $.card", "avro would lose all its records"),
        ("avro --mask $.card --config redact.json.invalid=mask", "avro would lose all its values"),
        ("avro --mask $.card --config redact.json.invalid=keep", "use bundled:schema-registry with --mask"),
        (".* --mask $.card", "_schemas is left out"),
    ] {
        check(redact(&format!("{options} --dry-run"))?, 0, &[expected])?;
    }
    // Each of the two rules works alone.
    module("deploy suffix.wasm --topics chain --config suffix.suffix=m")?.success()?;
    check(
        module("deploy suffix.wasm --name again --topics chain --dry-run")?,
        0,
        &["warning: together with suffix, 1 of 1"],
    )?;
    ensure!(
        !module(&format!("deploy suffix.wasm --name again --topics chain --config {KEY}"))?
            .stderr
            .contains("warning")
    );
    a_script_stops(&redact, &client)?;
    a_terminal_asks(&host, &client)?;
    host.stop()
}

fn a_script_stops(
    redact: &dyn Fn(&str) -> anyhow::Result<run::Output>,
    client: &Client,
) -> anyhow::Result<()> {
    for (options, danger) in [
        ("pay --unmask $.card --dry-run", "this ends what redact does now: masking $.card"),
        ("pay --unmask $.card", "this ends what redact does now: masking $.card"),
        ("avro --mask $.card", "avro would lose all its records"),
        ("avro --config redact.mask.keys=a --config redact.mask.keys=b", "more than once"),
    ] {
        check(redact(&format!("{options} --strict"))?, 1, &["--strict stops at this", danger])?;
    }
    ensure!(stored(client, "pay", ORDER)? == r#"{"card":"***","mail":"***"}"#);
    ensure!(stored(client, "avro", "no JSON")? == "no JSON");
    check(redact("pay --unmask $.card --strict --force")?, 2, &["cannot be used with"])?;
    // Neither a rule that only watches nor a needless pattern is a danger.
    check(redact("avro --exclude other --mask $.card --watch --strict")?, 0, &["only watches avro"]).map(drop)
}

fn a_terminal_asks(host: &Host, client: &Client) -> anyhow::Result<()> {
    let on_terminal = "import os, subprocess, sys; own, its = os.openpty(); os.write(own, sys.stdin.buffer.read()); \
                       sys.exit(subprocess.call(sys.argv[1:], stdin=its, stderr=its))";
    for (answer, card) in [("\n", r#""***""#), ("y\n", "1")] {
        let mut command = Command::new("python3");
        command.args(["-c", on_terminal]).arg(programs::verbatim()?);
        command
            .args("module deploy bundled:redact --topics pay --unmask $.card --data".split(' '))
            .arg(host.data());
        let output = run::run(&mut command, answer.as_bytes())?;
        ensure!(output.status.success() == (card == "1"), "{output}");
        ensure!(stored(client, "pay", ORDER)? == format!(r#"{{"card":{card},"mail":"***"}}"#));
    }
    Ok(())
}
