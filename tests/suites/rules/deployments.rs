//! The topics that a deployment selects or refuses, and the status of topics that a rule stops.

use super::{FOREVER, Folder, KEY, PAGE, POLICY_VIOLATION, REWRITE, fails, problem, write};
use anyhow::{Context, ensure};
use verbatim_tests::client::Client;
use verbatim_tests::host::Home;
use verbatim_tests::tools;

const MASKING: &str = r#"if (bytes_equal(record.value, "rare")) return verdict_drop();"#;

#[test]
fn topics_are_selected_as_by_a_mirror() -> anyhow::Result<()> {
    let folder = Folder::new()?;
    let home = Home::new()?;
    let host = home.start()?;
    for topic in ["audit.events", "audit-events", "pay-ments"] {
        host.create_topic(topic, 1, &[REWRITE])?;
    }
    let deploy = &["deploy", "suffix.wasm", "--config", KEY][..];
    let remove = &["remove", "suffix"][..];
    for (command, selection, expected) in [
        (deploy, &["audit.events"][..], "it judges 1 topic (audit.events)"),
        (deploy, &[".*", "--exclude", "pay.*"], "it judges 2 topics (audit-events, audit.events)"),
        (deploy, &["pay.ments"], "there is no pay.ments, but its dots also match pay-ments"),
        (remove, &["audit.events"], "it no longer judges audit.events\n"),
        (remove, &[".*", "--exclude", "audit.*"], "it no longer judges pay-ments\n"),
    ] {
        let output = folder.at(&host, &[command, &["--topics"], selection].concat())?;
        let shown = format!("{}{}", output.stderr, output.stdout);
        ensure!(output.status.success() && shown.contains(expected), "no {expected:?} in {output}");
    }
    fails(folder.at(&host, &["remove", "suffix", "--topics", ".*", "--exclude", ".*"]), "no topic matches")?;
    host.stop()
}

#[test]
fn a_rule_that_changes_records_needs_topics_that_allow_it() -> anyhow::Result<()> {
    if tools::find("clang-22")?.is_none() {
        return Ok(());
    }
    let folder = Folder::new()?;
    let home = Home::new()?.arguments(&PAGE);
    let host = home.start()?;
    host.create_topic("allowing", 1, &[REWRITE, FOREVER])?;
    host.create_topic("empty", 1, &[FOREVER])?;
    host.create_topic("used", 1, &[FOREVER])?;
    let client = Client::connect(host.address())?;
    write(&client, "used", &["a", "rare"])?;
    folder.build_in_c("silent.wasm", MASKING, &[])?;
    folder.build_in_c("declared.wasm", MASKING, &["--rewrites"])?;
    let suffix = ["suffix.wasm", "--config", KEY];
    for module in [&suffix[..], &["declared.wasm", "--dry-run"], &["silent.wasm"]] {
        let deployed = folder.at(&host, &[&["deploy", "--topics", ".*"], module].concat());
        fails(deployed, &format!("refuse such writes: used. Use topics that were created with {REWRITE}"))?;
    }
    // No record shows that the rule would stop this topic, and release 0.3.0 deployed it.
    let warns = |arguments: &[&str]| {
        let output = folder.at(&host, arguments)?;
        let is_warned = output.to_string().contains("these topics refuse such a record: empty.");
        ensure!(output.status.success() && is_warned, "{output}");
        anyhow::Ok(())
    };
    for module in
        [&suffix[..], &["bundled:redact", "--config", "redact.mask.json=$.iban"], &["declared.wasm"]]
    {
        warns(&[&["deploy", "--dry-run", "--topics", "empty"], module].concat())?;
    }
    assert_eq!(folder.at(&host, &["status"])?.success()?.lines().count(), 2, "something was deployed");

    // Nothing reveals this rule before the record arrives.
    folder.at(&host, &["deploy", "silent.wasm", "--topics", "empty,allowing"])?.success()?;
    assert_eq!(problem(&host, "empty")?, None);
    assert_eq!(write(&client, "empty", &["rare"])?.error_code, POLICY_VIOLATION);
    assert_eq!(write(&client, "empty", &["a"])?.error_code, 0);
    let shown = problem(&host, "empty")?.context("no problem")?;
    ensure!(
        shown.contains(REWRITE) && shown.contains("verbatim module remove check --topics empty --data"),
        "{shown}"
    );
    warns(&["deploy", "declared.wasm"])?;
    assert_eq!(problem(&host, "empty")?, None, "this version has refused nothing");
    write(&client, "empty", &["rare"])?;
    ensure!(problem(&host, "empty")?.is_some());
    folder.at(&host, &["remove", "check", "--topics", "empty"])?.success()?;
    assert_eq!(problem(&host, "empty")?, None);
    host.stop()
}
