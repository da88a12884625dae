//! A module is put into service only if it accepts the keys of the topics that select it. Whichever module is in
//! service, data that is protected by a rule is never stored unprotected.

use super::*;
use verbatim_tests::client::{Client, Response};
use verbatim_tests::exact::batch;

/// The error code for writes to a topic that is not protected at the moment. The client can retry.
const NOT_STORED: i16 = 56;
const SECRET: &str = "4111";
const OF_REDACT: &str = "produce.module=redact";
const ALLOW: &str = "produce.at.offset.rewrite=allow";

#[test]
fn no_module_stores_what_it_does_not_protect() -> anyhow::Result<()> {
    let files = Files::new()?;
    let redact = verbatim_artifact::redact()?;
    let checking = files.write("checking.wasm", redact)?;
    // A module with the same rules that accepts any key, because the host does not know the name of its configuration
    // export.
    let careless = files
        .write("careless.wasm", &renamed(redact, b"produce/configuration@", b"produce/konfiguration@"))?;
    let home = Home::new()?.arguments(&["--module", &format!("redact={}", careless.display())]);
    let host = serving(&home)?;
    host.create_topic("right", 1, &[OF_REDACT, ALLOW, FOREVER, "redact.mask.json=$.card"])?;
    host.create_topic("wrong", 1, &[OF_REDACT, ALLOW, FOREVER, "redact.mask.jsn=$.card"])?;
    let swaps = || {
        refuses_a_module_that_checks(&home, &host, &checking)?;
        refuses_a_module_without_rules(&home, &host)
    };
    swaps().beside("the host", || host.log())?;
    host.stop()?;

    // The next host is started with the module that refuses the misspelled rule.
    let home = home.without_arguments().arguments(&["--module", &format!("redact={}", checking.display())]);
    let host = serving(&home)?;
    let starts = || {
        host.logs("the module does not support the topics that select it")?;
        is_masked(&host, "right")?;
        is_not_stored(&host, "wrong", "redact.mask.jsn")?;
        host.verbatim(&["topic", "delete", "wrong"], b"")?.success()
    };
    starts().beside("the host", || host.log())?;
    host.stop()
}

fn refuses_a_module_that_checks(home: &Home, host: &Host, checking: &std::path::Path) -> anyhow::Result<()> {
    let output = swap(home, host, "redact", checking, &[])?;
    let why = "does not accept the keys of a topic that selects it, name=`redact`, topic=`wrong`";
    ensure!(refused(&output, why) && output.stderr.contains("redact.mask.jsn=`$.card`"), "{output}");
    let history = json(home, host, &["history", "redact"])?;
    ensure!(history[0]["outcome"] == "refused", "{history}");
    Ok(())
}

fn refuses_a_module_without_rules(home: &Home, host: &Host) -> anyhow::Result<()> {
    let other = std::path::Path::new("bundled:exact-mirroring");
    let before = of(home, host, "redact")?["sha256"].clone();
    let output = swap(home, host, "redact", other, &[])?;
    let why = "does not read the key redact.mask.js";
    ensure!(
        refused(&output, why) && output.stderr.contains("right, wrong") && output.stderr.contains("--force"),
        "{output}"
    );
    ensure!(of(home, host, "redact")?["sha256"] == before, "nothing changed");
    is_masked(host, "right")?;

    // With --force, the module is put into service, and the topics refuse writes until a module protects them.
    swap(home, host, "redact", other, &["--force"])?.success()?;
    is_not_stored(host, "right", "redact.mask.json")?;
    ask(home, host, &["rollback", "redact"])?.success()?;
    is_masked(host, "right")
}

fn write(host: &Host, topic: &str) -> anyhow::Result<Response> {
    let value = format!(r#"{{"card":{SECRET}}}"#);
    Client::connect(host.address())?.produce((topic, 0), None, &batch(0, 0, &[&value])?)
}

fn stored(host: &Host, topic: &str) -> anyhow::Result<String> {
    Ok(String::from_utf8_lossy(&Client::connect(host.address())?.fetch_all((topic, 0), 0)?).into_owned())
}

fn is_masked(host: &Host, topic: &str) -> anyhow::Result<()> {
    let response = write(host, topic)?;
    let stored = stored(host, topic)?;
    ensure!(
        response.error_code == 0 && stored.contains("***") && !stored.contains(SECRET),
        "{response:?}: {stored}"
    );
    Ok(())
}

fn is_not_stored(host: &Host, topic: &str, key: &str) -> anyhow::Result<()> {
    let response = write(host, topic)?;
    let stored = stored(host, topic)?;
    ensure!(response.error_code == NOT_STORED && !stored.contains(SECRET), "{response:?}: {stored}");
    host.logs(key)?;
    Ok(())
}
