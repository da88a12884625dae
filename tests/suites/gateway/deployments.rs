//! The `module` commands at two gateways. No step waits for a change to arrive.

use super::scene::{Scene, shows};
use crate::inventory::last_json;
use crate::rules::{fails, write};
use anyhow::{anyhow, ensure};
use regex::bytes::Regex;
use sha2::{Digest as _, Sha256};
use std::{fs, thread};
use verbatim_tests::BesideLog as _;
use verbatim_tests::client::Client;
use verbatim_tests::gateway::Gateway;

const TOPIC: &str = "deployed";
const DEPLOY: &str = "deploy suffix.wasm --topics deployed --config suffix.suffix=!";
/// The names of the header that the two versions of the rule add.
const FIRST: &str = "seen";
const NEXT: &str = "been";

pub(super) fn all_gateways_follow_each_command(scene: &Scene) -> anyhow::Result<()> {
    scene.create(TOPIC, &[1])?;
    let folder = scene.folder.0.path();
    let large = fs::read(folder.join("second.wasm"))?;
    let next = Regex::new(FIRST)?.replace_all(&large, NEXT.as_bytes());
    // The compiler may have turned the four letters into a number in LEB128.
    let next = Regex::new(r"(?-u)\xf3(\xca\x95\xf3\x06)")?.replace_all(&next, &b"\xe2$1"[..]);
    ensure!(*next != large, "the rule does not contain the name of its header");
    fs::write(folder.join("next.wasm"), &next)?;
    let digest = String::from_iter(Sha256::digest(&next).iter().take(4).map(|byte| format!("{byte:02x}")));
    let mut second = Gateway::start_fixed(&scene.kafka.bootstrap(), &[])?;
    commands(scene, &mut second, &digest).beside("the second gateway", || second.log())?;
    second.stop()
}

fn commands(scene: &Scene, second: &mut Gateway, digest: &str) -> anyhow::Result<()> {
    let step = |at: &Gateway, other: &Gateway, line: &str, expected: &[&str]| {
        let clients = [Client::connect(other.broker(1)?)?, Client::connect(at.broker(1)?)?];
        scene.module_at(at, line)?.success()?;
        for client in clients {
            let found = traces(&client)?;
            ensure!(found == expected, "after `{line}`, a record has {found:?} instead of {expected:?}");
        }
        Ok(())
    };
    let first = &scene.gateway;
    fails(scene.module("deploy suffix.wasm --topics deployed"), "the key `suffix` is required")?;
    fails(scene.module("deploy suffix.wasm --topics missing"), "no topic matches")?;
    step(first, second, &format!("{DEPLOY} --dry-run"), &[])?;
    step(first, second, DEPLOY, &["value!", FIRST])?;
    step(second, first, &DEPLOY.replace('!', "?"), &["value?", FIRST])?;
    shadow(scene)?;
    step(first, second, "swap suffix next.wasm --dry-run", &["value?", FIRST])?;
    step(first, second, "swap suffix next.wasm", &["value?", NEXT])?;
    for gateway in [first, second] {
        shows(gateway.module(&["status"]), digest)?;
        shows(gateway.module(&["history", "suffix"]), digest)?;
    }

    let ports = second.ports().clone();
    second.stop()?;
    second.start_again()?;
    ensure!(*second.ports() == ports);
    ensure!(traces(&Client::connect(second.broker(1)?)?)? == ["value?", NEXT]);
    // This process has never had the first version.
    step(second, first, "rollback suffix", &["value?", FIRST])?;
    fails(scene.module("remove suffix"), "topics=`deployed`")?;
    step(first, second, "remove suffix --topics deployed", &[])?;
    step(second, first, "remove suffix", &[])?;
    fails(scene.module("history suffix"), "there is no module with this name")
}

fn shadow(scene: &Scene) -> anyhow::Result<()> {
    let client = scene.client()?;
    let output = thread::scope(|scope| {
        let command =
            scope.spawn(|| scene.module("swap suffix next.wasm --shadow 5 --dry-run --output json"));
        while !command.is_finished() {
            ensure!(traces(&client)? == ["value?", FIRST], "the candidate has changed a record");
            thread::sleep(std::time::Duration::from_millis(50));
        }
        command.join().map_err(|_| anyhow!("panicked"))?
    })?;
    let different = last_json(&output)?.pointer("/shadow/different").and_then(serde_json::Value::as_u64);
    ensure!(output.status.success() && different >= Some(1), "{output}");
    Ok(())
}

/// Writes a record, and returns what rules have left in it.
fn traces(client: &Client) -> anyhow::Result<Vec<&'static str>> {
    let written = write(client, TOPIC, &["value"])?;
    ensure!(written.error_code == 0, "{written:?}");
    let stored =
        String::from_utf8_lossy(&client.fetch((TOPIC, 0), written.base_offset)?.records).into_owned();
    ensure!(stored.contains("value"), "{stored:?}");
    Ok(["value!", "value?", FIRST, NEXT].into_iter().filter(|trace| stored.contains(trace)).collect())
}
