//! `module deploy --future-topics` means the same at a standalone host and at gateways, and covers the copies of joined hosts.

mod cluster;
mod gateways;

use super::{Folder, PAGE, REWRITE, fails, values, write};
use crate::gateway::wire::name;
use crate::inventory::check;
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::delete_topics_request::DeleteTopicState;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{DeleteTopicsRequest, MetadataRequest};
use verbatim_tests::client::Client;
use verbatim_tests::host::Home;
use verbatim_tests::run::{self, Output};
use verbatim_tests::{BesideLog as _, programs, wait_for, workspace};

const PATIENCE: Duration = Duration::from_secs(120);
const DEPLOY: &str = "deploy suffix.wasm --future-topics --topics orders.* --exclude orders.raw";
const KEY: &str = "--config suffix.suffix=!";

/// A host, or two gateways of which one gets the commands and the other one the records.
struct Place<'a> {
    folder: &'a Folder,
    option: String,
    broker: SocketAddr,
}

impl Place<'_> {
    fn module(&self, line: &str) -> anyhow::Result<Output> {
        self.folder.module(&Vec::from_iter(line.split(' ').chain(self.option.split(' '))))
    }

    fn says(&self, line: &str, expected: &str) -> anyhow::Result<()> {
        check(self.module(line)?, 0, &[expected]).map(drop)
    }

    /// Writes a value as a producer does, which lets the topic be created. Returns what is stored.
    fn stores(&self, topic: &str, value: &str) -> anyhow::Result<String> {
        let client = Client::connect(self.broker)?;
        let asked = vec![MetadataRequestTopic::default().with_name(Some(name(topic)))];
        let request =
            MetadataRequest::default().with_topics(Some(asked)).with_allow_auto_topic_creation(true);
        let batch =
            BatchBuilder::new(0).record(NewRecord::new(0, now_ms()).value(value.as_bytes())).build()?;
        wait_for(topic, PATIENCE, || {
            client.call(&request)?;
            let written = client.produce((topic, 0), None, &batch)?;
            // The topic or its leader may be missing for a moment.
            ensure!([0, 3, 5, 6].contains(&written.error_code), "{topic}: {written:?}");
            Ok((written.error_code == 0).then_some(()))
        })?;
        Ok(values(&client, topic)?.pop().context("no record")?.1)
    }

    /// Checks what topics make of the value `v`.
    fn judges(&self, expected: &[(&str, &str)]) -> anyhow::Result<()> {
        expected.iter().try_for_each(|(topic, expected)| {
            let stored = self.stores(topic, "v")?;
            ensure!(stored == *expected, "{topic} has {stored} instead of {expected}");
            Ok(())
        })
    }

    fn delete(&self, topic: &str) -> anyhow::Result<()> {
        let client = Client::connect(self.broker)?;
        let topics = vec![DeleteTopicState::default().with_name(Some(name(topic)))];
        let deleted =
            client.call(&DeleteTopicsRequest::default().with_topics(topics).with_timeout_ms(60_000))?;
        ensure!(deleted.responses.iter().map(|one| one.error_code).eq([0]), "{deleted:?}");
        wait_for("deletion", PATIENCE, || Ok(client.latest((topic, 0)).err().map(drop)))
    }

    fn covers_new_topics(&self) -> anyhow::Result<()> {
        for (line, expected) in [
            (DEPLOY, "the key `suffix` is required"),
            ("deploy suffix.wasm --future-topics", "--topics"),
            ("deploy suffix.wasm --future-topics --topics orders-*", "write `orders-.*`"),
            ("deploy suffix.wasm --future-topics --topics a --exclude .*", "leaves out all topics"),
            ("deploy bundled:exact-mirroring --future-topics --topics a", "choose another name"),
        ] {
            fails(self.module(line), expected)?;
        }
        self.says(&format!("{DEPLOY} {KEY} --dry-run"), "future topics that match `orders.*` except")?;
        ensure!(!self.module("status")?.success()?.contains("future"), "a dry run has kept the pattern");
        self.says(&format!("{DEPLOY} {KEY}"), "no topic matches `orders.*` yet")?;
        self.judges(&[("orders.a", "v!"), ("orders.raw", "v"), ("orders-raw", "v!"), ("other", "v")])?;
        fails(self.module("remove suffix"), "orders.* (future topics)")?;
        self.delete("orders.a")?;
        self.judges(&[("orders.a", "v!")])?;

        self.says(&format!("{DEPLOY},orders-raw --config suffix.suffix=?"), "it judges 2 topics")?;
        self.judges(&[("orders.a", "v?"), ("orders.b", "v?"), ("orders-raw", "v!")])?;
        self.says("deploy suffix.wasm --topics orders.b --config suffix.suffix=#", "add --future-topics")?;
        self.says("remove suffix --topics orders.a,orders.x.*", "but still covers future topics")?;
        self.says("status", "future topics: orders.* except orders.raw, orders-raw, orders.a, orders.x.*; keys: suffix.suffix")
    }

    fn keeps_them_until_their_removal(&self) -> anyhow::Result<()> {
        self.judges(&[("orders.a", "v"), ("orders.b", "v#"), ("orders.c", "v?"), ("orders.x1", "v")])?;
        fails(self.module("remove suffix --topics odrers.*"), "no topic matches")?;
        self.says("remove suffix --topics orders.* --dry-run", "nothing was changed")?;
        self.judges(&[("orders.d", "v?")])?;
        self.says("remove suffix --topics orders.*", "no longer judges")?;
        self.judges(&[("orders.b", "v"), ("orders.c", "v"), ("orders.e", "v"), ("orders-raw", "v")])?;
        self.says("remove suffix", "removed")
    }

    /// Checks that `has-id`, which would refuse the result of `suffix`, stays before it.
    fn keeps_the_order_of_rules(&self) -> anyhow::Result<()> {
        std::fs::copy(
            workspace().join("tests/modules/kept/has-id.wasm"),
            self.folder.0.path().join("id.wasm"),
        )?;
        let first = "deploy id.wasm --name z --future-topics --topics both.*";
        let second = format!("deploy suffix.wasm --future-topics --topics bo.*,_s.* {KEY}");
        for (line, topic) in [(first, ""), (&second, "both.a"), (first, "both.b"), (first, "both.a")] {
            self.module(line)?.success()?;
            ensure!(topic.is_empty() || self.stores(topic, r#"{"id":"1"}"#)? == r#"{"id":"1"}!"#);
        }
        fails_with(self.stores("both.c", "v"), "field id")?;
        self.judges(&[("_schemas", "v"), ("_sales", "v!")])?;
        self.says(&second, "_schemas is left out")?;
        self.judges(&[("_schemas", "v")])?;
        ["z", "suffix"]
            .iter()
            .try_for_each(|name| self.says(&format!("remove {name} --topics .*"), "no longer"))?;
        self.judges(&[("both.a", "v"), ("both.d", "v")])
    }

    fn masks_the_first_record(&self) -> anyhow::Result<()> {
        self.says(
            "deploy bundled:redact --future-topics --topics cards.* --config redact.mask.json=$.pin",
            "no topics yet",
        )?;
        fails(self.module("swap redact bundled:exact-mirroring"), "cards.* (future topics)")?;
        fails(
            self.module("deploy bundled:redact --name b --future-topics --topics cards.eu"),
            "one admission module",
        )?;
        let stored = self.stores("cards.eu", r#"{"pin":"1234"}"#)?;
        ensure!(stored.contains("pin") && !stored.contains("1234"), stored);
        let all = self.module("status --output json")?.success()?;
        ensure!(all.contains("redact.mask.json") && all.contains("masking $.pin"), all);
        Ok(())
    }
}

fn fails_with<T: std::fmt::Debug>(result: anyhow::Result<T>, expected: &str) -> anyhow::Result<()> {
    ensure!(result.as_ref().is_err_and(|error| format!("{error:#}").contains(expected)), "{result:?}");
    Ok(())
}

/// Checks that the data of a status page lists the pattern of the masks.
fn shows_masks(page: &str, section: &str) -> anyhow::Result<()> {
    let status: Value = serde_json::from_str(page.split_once("\r\n\r\n").map_or(page, |(_, body)| body))?;
    let expected =
        json!([{ "module": "redact", "topics": "cards.*", "except": [], "keys": ["redact.mask.json"] }]);
    ensure!(status.pointer(&format!("/{section}/patterns/first")) == Some(&expected), "{status}");
    Ok(())
}

#[test]
fn a_host_gives_new_topics_the_modules_of_its_patterns() -> anyhow::Result<()> {
    let folder = Folder::new()?;
    let home = Home::new()?.arguments(&PAGE).arguments(&["--auto-create-topics"]);
    let place = Place {
        folder: &folder,
        option: format!("--data {}", home.data().display()),
        broker: home.address(),
    };
    let version =
        || anyhow::Ok(std::fs::read_to_string(home.data().join("catalogue"))?.contains(" version=2 "));
    let host = home.start()?;
    place.covers_new_topics().beside("the host", || host.log())?;
    fails_with(
        host.create_topic("orders.own", 1, &["suffix.suffix="]),
        "suffix.suffix is set by a deployment",
    )?;
    host.create_topic("orders.fixed", 1, &[&REWRITE.replace("allow", "refuse")])?;
    fails_with(place.stores("orders.fixed", "v"), REWRITE)?;
    ensure!(version()?, "an earlier release would open the catalogue");
    host.kill()?;

    let host = home.start()?;
    place.keeps_them_until_their_removal()?;
    ensure!(!version()?, "an earlier release would refuse the catalogue");
    place.keeps_the_order_of_rules().and_then(|()| place.masks_the_first_record())?;
    shows_masks(&crate::metrics::get(host.metrics_address()?, "/status.json")?, "host")?;

    let source = Home::new()?;
    let source = source.start()?;
    source.create_topic("cards.us", 1, &[super::FOREVER])?;
    write(&Client::connect(source.address())?, "cards.us", &[r#"{"pin":"1234"}"#])?;
    let line =
        format!("mirror --once --topics cards.us --source {} --target {}", source.address(), host.address());
    run::run(Command::new(programs::verbatim()?).args(line.split(' ')), b"")?.success()?;
    let copied = values(&Client::connect(host.address())?, "cards.us")?;
    ensure!(matches!(&copied[..], [(0, value)] if !value.contains("1234")), "{copied:?}");
    host.stop()
}
