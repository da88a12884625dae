//! Misspelled and invalid rules are refused when they are set: no topic is created with them, and nothing is copied
//! unredacted.

use std::process::Command;

use anyhow::ensure;
use verbatim_tests::BesideLog as _;
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::{programs, run};

use super::{ALLOW, MODULE, home, module_file};

const SECRET: &str = "4111";
const VALUE: &str = r#"{"card":{"number":4111},"sum":2}"#;
const RULE: &str = "redact.mask.json=$.card.number";

/// Invalid rules that would not mask the intended data, each with a part of the error.
const WRONG: [(&str, &str); 16] = [
    ("redact.mask.jsn=$.card.number", "redact.mask.json"),
    ("redact.mask=$.card.number", "redact.mask.json"),
    ("redact.mask.json=", "at least one item"),
    ("redact.mask.json= , ", "at least one item"),
    ("redact.mask.json=$.*", "`$.*`"),
    ("redact.mask.json=$.a;$.card.number", "`$.a;$.card.number`"),
    ("redact.mask.json=card", "`card`"),
    ("redact.mask.json=$", "`$`"),
    ("redact.mask.json=$.a[0]", "`$.a[0]`"),
    ("redact.mask.json=$.a[*]b", "`$.a[*]b`"),
    ("redact.mask.json=$.a\u{7}b", "redact.mask.json"),
    ("redact.mask.json=$.a\u{200b}", "redact.mask.json"),
    ("redact.mask.keys=card*", "`card*`"),
    ("redact.drop.headers=*", "`*`"),
    ("redact.json.invalid=no", "`refuse`, `mask`, `drop` or `keep`"),
    ("redact.json.invalid=", "`refuse`, `mask`, `drop` or `keep`"),
];

#[test]
fn no_topic_is_created_with_an_invalid_rule() -> anyhow::Result<()> {
    let home = home()?;
    let host = home.start()?;
    let many = (0..65).map(|number| format!("$.a{number}")).collect::<Vec<_>>().join(",");
    let many = format!("redact.mask.json={many}");
    let is_refused = |rule: &str, parts: [&str; 2], module: &str| {
        let create = ["topic", "create", "t", "--config", module, "--config", ALLOW, "--config", rule];
        let refused = host.verbatim(&create, b"")?;
        let key = rule.split_once('=').map_or(rule, |(key, _)| key);
        for part in ["INVALID_CONFIG", key].into_iter().chain(parts) {
            ensure!(
                !refused.status.success() && refused.stderr.contains(part),
                "{rule}: no {part}: {refused}"
            );
        }
        ensure!(
            !host.verbatim(&["topic", "describe", "t"], b"")?.status.success(),
            "{rule}: there is a topic"
        );
        Ok(())
    };
    let all = || {
        for (rule, expected) in WRONG.into_iter().chain([(many.as_str(), "at most 64 paths")]) {
            is_refused(rule, ["the module `redact`", expected], MODULE)?;
        }
        // A valid rule has no effect while a different module is selected.
        let other = "produce.module=exact-mirroring";
        is_refused(RULE, ["has no effect with produce.module=`exact-mirroring`", "modules=`redact`"], other)
    };
    all().beside("the host", || host.log())?;
    host.stop()
}

#[test]
fn a_mirror_with_an_invalid_rule_copies_nothing() -> anyhow::Result<()> {
    let source_home = Home::new()?;
    let home = home()?;
    let source = source_home.start()?;
    let host = home.start()?;
    nothing_is_copied(&source, &host)
        .beside("the host", || host.log())
        .beside("the source", || source.log())?;
    source.stop()?;
    host.stop()
}

fn nothing_is_copied(source: &Host, host: &Host) -> anyhow::Result<()> {
    write(source, "orders", VALUE)?;
    for rule in ["redact.mask.jsn=$.card.number", "redact.mask.json=$.card.*"] {
        let refused = mirror((source, host), "orders", &[MODULE, ALLOW, rule])?;
        let output = refused.to_string();
        ensure!(!refused.status.success() && output.contains("redact.mask.json"), "{output}");
        ensure!(output.contains("Correct the --target-config"), "{output}");
        let there = host.verbatim(&["topic", "describe", "orders"], b"")?;
        ensure!(!there.status.success(), "{rule}: there is a copy: {there}");
    }
    mirror((source, host), "orders", &[MODULE, ALLOW, RULE])?.success()?;
    is_masked(host, "orders")
}

#[test]
fn a_mirror_that_cannot_redact_reports_the_remedy() -> anyhow::Result<()> {
    let source_home = Home::new()?;
    let home = home()?;
    let source = source_home.start()?;
    let host = home.start()?;
    let ways_out = || {
        write(&source, "without-leave", VALUE)?;
        let refused = mirror((&source, &host), "without-leave", &[MODULE, RULE])?;
        let output = refused.to_string();
        let remedy = "Delete the copy, then start again with --target-config produce.at.offset.rewrite=allow";
        ensure!(!refused.status.success() && output.contains(remedy), "{output}");

        write(&source, "plain", "no JSON")?;
        let refused = mirror((&source, &host), "plain", &[MODULE, ALLOW, RULE])?;
        let output = refused.to_string();
        let reason = "redact.json.invalid=mask or, except at a gateway, drop; both lose the whole value, \
                      so mask Avro and Protobuf with schema-registry instead, baseOffset=0, offsetDelta=0";
        ensure!(!refused.status.success() && output.contains(reason), "{output}");
        for topic in ["without-leave", "plain"] {
            let end = Client::connect(host.address())?.latest((topic, 0))?.0;
            ensure!(end == 0, "{topic} ends at {end}");
        }
        Ok(())
    };
    ways_out().beside("the host", || host.log()).beside("the source", || source.log())?;
    source.stop()?;
    host.stop()
}

/// Mirrors a topic once, with these configs for the copy.
fn mirror((source, host): (&Host, &Host), topic: &str, properties: &[&str]) -> anyhow::Result<run::Output> {
    let sides = ["mirror", "--source", &source.bootstrap(), "--target", &host.bootstrap()];
    let wanted = properties.iter().flat_map(|property| ["--target-config", property]);
    let mut command = Command::new(programs::verbatim()?);
    run::run(command.args(sides).args(["--topics", topic, "--once"]).args(wanted), b"")
}

#[test]
fn the_prefix_of_keys_is_the_name_in_the_modules_description() -> anyhow::Result<()> {
    let home = Home::new()?;
    let module = format!("privacy={}", module_file(&home)?);
    let home = home.arguments(&["--module", &module]);
    let host = home.start()?;
    let works = || {
        let create =
            ["topic", "create", "t", "--config", "produce.module=privacy", "--config", ALLOW, "--config"];
        let refused = host.verbatim(&[&create[..], &["privacy.mask.json=$.card.number"]].concat(), b"")?;
        for part in ["INVALID_CONFIG", "privacy.mask.json", "begin with `redact.`"] {
            ensure!(!refused.status.success() && refused.stderr.contains(part), "no {part}: {refused}");
        }
        let refused = host.verbatim(&[&create[..], &["redact.mask.jsn=$.card.number"]].concat(), b"")?;
        ensure!(!refused.status.success() && refused.stderr.contains("the module `privacy`"), "{refused}");
        host.verbatim(&[&create[..], &[RULE]].concat(), b"")?.success()?;
        write(&host, "t", VALUE)?;
        is_masked(&host, "t")
    };
    works().beside("the host", || host.log())?;
    host.stop()
}

/// Writes a value to a topic, which is created if necessary.
fn write(host: &Host, topic: &str, value: &str) -> anyhow::Result<()> {
    if !host.verbatim(&["topic", "describe", topic], b"")?.status.success() {
        host.create_topic(topic, 1, &[])?;
    }
    let response = Client::connect(host.address())?.produce((topic, 0), None, &batch(0, 0, &[value])?)?;
    ensure!(response.error_code == 0, "{response:?}");
    Ok(())
}

fn is_masked(host: &Host, topic: &str) -> anyhow::Result<()> {
    let bytes = Client::connect(host.address())?.fetch_all((topic, 0), 0)?;
    let text = String::from_utf8_lossy(&bytes);
    ensure!(text.contains(r#""number":"***""#) && !text.contains(SECRET), "{text}");
    Ok(())
}
