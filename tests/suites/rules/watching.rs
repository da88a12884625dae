//! A watched module stores everything as it is, and shows what it would have done.

use anyhow::ensure;
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::run::Output;

use super::{FOREVER, Folder, INVALID_RECORD, KEY, PAGE, REWRITE, fails, values, write};
use crate::inventory::check;

pub(crate) const TOPICS: [&str; 3] = ["viewed", "viewed-too", "observed"];

#[test]
fn a_host_watches_and_enforces() -> anyhow::Result<()> {
    let folder = Folder::new()?;
    let home = Home::new()?.arguments(&PAGE);
    let host = home.start()?;
    TOPICS.iter().try_for_each(|topic| host.create_topic(topic, 1, &[REWRITE, FOREVER]))?;
    let module = |line: &str| folder.at(&host, &Vec::from_iter(line.split(' ')));
    watch_and_enforce(&module, &Client::connect(host.address())?, &|path| {
        crate::metrics::get(host.metrics_address()?, path)
    })?;
    overlaps_stay_enforced(&host, &module)?;
    host.stop()?;

    let host = home.start()?;
    host.create_topic("viewed-later", 1, &[FOREVER])?;
    let client = Client::connect(host.address())?;
    ensure!(stored(&client, "viewed", "a")? == "a" && stored(&client, "viewed-later", "a")? == "a");
    folder.at(&host, &["enforce", "watcher"])?.success()?;
    ensure!(stored(&client, "viewed-later", "a")? == "a!", "the topic lacks the permission for changes");
    host.stop()
}

fn overlaps_stay_enforced(
    host: &Host,
    module: &dyn Fn(&str) -> anyhow::Result<Output>,
) -> anyhow::Result<()> {
    for (topics, options) in [("pay.*", "? --watch"), ("pay-eu.*", "!"), ("pa.*", "? --watch")] {
        module(&format!(
            "deploy suffix.wasm --future-topics --topics {topics} --config suffix.suffix={options}"
        ))?
        .success()?;
    }
    ["pay-eu", "pay-us"].iter().try_for_each(|topic| host.create_topic(topic, 1, &[FOREVER]))?;
    fails(module("deploy suffix.wasm --name next --topics pay-eu --watch"), "share one mode")?;
    fails(module("enforce suffix --topics pay-us,pay-later"), "topics=`pay-later`")?;
    let client = Client::connect(host.address())?;
    ensure!(stored(&client, "pay-eu", "a")? == "a!" && stored(&client, "pay-us", "a")? == "a");
    Ok(())
}

/// Runs with the [`TOPICS`] of a host or gateway.
pub(crate) fn watch_and_enforce(
    module: &dyn Fn(&str) -> anyhow::Result<Output>,
    client: &Client,
    get: &dyn Fn(&str) -> anyhow::Result<String>,
) -> anyhow::Result<()> {
    let deploy =
        format!("deploy suffix.wasm --name watcher --topics viewed.* --future-topics --config {KEY}");
    fails(module(&format!("{deploy} --config suffix.verbatim.mode=look")), "must be watch or enforce")?;
    check(module(&format!("{deploy} --watch"))?, 0, &["it only watches viewed"])?;
    module("deploy bundled:redact --name observer --topics observed --mask $.card --watch")?.success()?;
    let card = r#"{"card":"secret"}"#;
    for (topic, all) in [("viewed", ["secret", "drop", "boom"]), ("observed", [card, "{}", "secret"])] {
        for value in all {
            ensure!(stored(client, topic, value)? == value);
        }
    }
    let status = module("status")?.success()?;
    let metrics = get("/metrics")?;
    let page = get("/status.json")?;
    for (topic, verdict) in [
        ("viewed", "change"),
        ("viewed", "drop"),
        ("viewed", "fail"),
        ("observed", "change"),
        ("observed", "refuse"),
    ] {
        let has = |text: &str, count| {
            text.lines()
                .any(|line| [topic, verdict, " at 127.0.0.1", count].iter().all(|part| line.contains(part)))
        };
        ensure!(
            has(&status, " 1 ") && has(&metrics, "} 1") && has(&page, r#""records":1"#),
            "{topic}, {verdict}: {status}"
        );
    }
    ensure!(status.contains("only watches observed; not yet masking $.card"), status);
    ensure!(
        [&status, &metrics, &page].iter().all(|text| !text.contains("secret") && !text.contains("boom")),
        status
    );

    // The trial would find the dropped record among the recent ones.
    ensure!(write(client, "viewed", &["a"; 20])?.error_code == 0);
    check(module("enforce watcher --dry-run")?, 0, &["it would have refused 1 record"])?;
    ensure!(stored(client, "viewed", "a")? == "a");
    module("enforce watcher --topics viewed")?.success()?;
    ensure!(stored(client, "viewed", "a")? == "a!" && stored(client, "viewed-too", "a")? == "a");
    module("watch watcher")?.success()?;
    ensure!(stored(client, "viewed", "a")? == "a");
    fails(module("enforce watcher --topics observed"), "not deployed to any of these topics")?;

    module("enforce observer")?.success()?;
    ensure!(
        stored(client, "observed", card)? == r#"{"card":"***"}"#
            && write(client, "observed", &["no"])?.error_code == INVALID_RECORD
    );
    check(module("watch observer")?, 0, &["warning: on observed, this ends", "masking $.card"]).map(drop)
}

/// Writes a value, and returns what is stored in its place.
pub(super) fn stored(client: &Client, topic: &str, value: &str) -> anyhow::Result<String> {
    let response = write(client, topic, &[value])?;
    ensure!(response.error_code == 0, "{value} to {topic}: {response:?}");
    Ok(values(client, topic)?.pop().unwrap_or_default().1)
}
