//! Two hosts that have joined a cluster.

use super::super::cluster::joined;
use super::super::{Folder, INVALID_RECORD, fails};
use super::{PATIENCE, Place};
use anyhow::ensure;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::{BesideLog as _, wait_for, workspace};

#[test]
fn each_host_applies_the_patterns_to_the_copies_that_it_creates() -> anyhow::Result<()> {
    let Some(kafka) = Kafka::start_with(1, LIVELY)? else { return Ok(()) };
    let home = |node| anyhow::Ok(Home::new()?.arguments(&["--join", &kafka.bootstrap(), "--node-id", node]));
    let folder = Folder::new()?;
    let homes = [home("100")?, home("101")?];
    std::fs::copy(workspace().join("tests/modules/kept/has-id.wasm"), folder.0.path().join("id.wasm"))?;
    let first = joined(&homes[0], &folder)?;
    let place = Place {
        folder: &folder,
        option: format!("--data {}", first.data().display()),
        broker: first.address(),
    };
    fails(place.module(&format!("{} {}", super::DEPLOY, super::KEY)), "which copies in a cluster cannot be")?;
    place.says("deploy id.wasm --future-topics --topics orders.*", "modules judge only copies")?;
    // This host learns the pattern from the cluster.
    let second = joined(&homes[1], &folder)?;
    new_copy_answers(&first, "orders.a", INVALID_RECORD)?;
    new_copy_answers(&second, "orders.b", INVALID_RECORD)?;
    place.says("remove has-id --topics orders.c", "but still covers")?;
    new_copy_answers(&second, "orders.c", 0)?;
    // An ordinary topic is created at the stock brokers, without the configs of hosts.
    Client::connect(second.address())?.create_topic("orders.ordinary", 1, &[])?;
    let status = second.verbatim(&["cluster", "status"], b"")?;
    ensure!(status.stdout.contains("orders.b"), "{status}");
    place.says("remove has-id --topics orders.*", "no longer judges orders.a, orders.b")?;
    new_copy_answers(&second, "orders.d", 0)?;
    place.says("remove has-id", "removed")
}

/// Creates a copy, and checks the first verdict on a record without an id.
fn new_copy_answers(host: &Host, topic: &str, expected: i16) -> anyhow::Result<()> {
    host.create_topic(topic, 1, &[EXACT])?;
    let client = Client::connect(host.address())?;
    let tag = order((0, -1), (0, 1), 1);
    let records = batch(0, 1, &["v"])?;
    let verdict = || {
        Ok(Some(client.produce((topic, 0), Some(&tag), &records)?.error_code)
            .filter(|code| [0, INVALID_RECORD].contains(code)))
    };
    let code = wait_for("verdict", PATIENCE, verdict).beside("the host", || host.log())?;
    ensure!(code == expected, "{topic} answers {code}");
    Ok(())
}
