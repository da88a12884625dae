//! Each problem of a gateway's masks is on its status page, in its log and in an alert, and ends with the operator's answer.

use super::{CARD, RULE, avro, cards, says, send, value, verbatim};
use anyhow::{Context, ensure};
use serde_json::{Value, json};
use std::time::Duration;
use verbatim_tests::client::Client;
use verbatim_tests::compiled::SCHEMA_REGISTRY;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::host::Home;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::prometheus::Prometheus;
use verbatim_tests::registry::Imitation;
use verbatim_tests::run::Output;
use verbatim_tests::{BesideLog as _, bench, wait_for};

const PATIENCE: Duration = Duration::from_secs(120);
const HELD: i16 = 56;
const INVALID_RECORD: i16 = 87;

struct Desk<'a> {
    registry: Imitation,
    gateway: &'a Gateway,
    /// The connections to the broker, directly and through the gateway.
    broker: Client,
    producer: Client,
    prometheus: Prometheus,
}

#[test]
fn the_operator_learns_of_each_problem() -> anyhow::Result<()> {
    let Some(kafka) = Kafka::start_with(1, STEADY)? else { return Ok(()) };
    let broker = bench::client(&kafka)?;
    for topic in ["orders", "users", "consents", "old"] {
        bench::create_topic(&broker, topic, 1)?;
    }
    let mut gateway = Gateway::start(&kafka.bootstrap(), &[])?;
    SCHEMA_REGISTRY.provide_in_cache(gateway.cache())?;
    let desk = Desk {
        registry: Imitation::start()?,
        gateway: &gateway,
        broker,
        producer: Client::connect(gateway.broker(1)?)?,
        prometheus: Prometheus::watch(&[gateway.metrics_address()?])?,
    };
    let checked = (desk.a_rename_is_held_until_the_answer())
        .and_then(|()| desk.a_deleted_subject_is_remembered())
        .and_then(|()| desk.a_useless_mask_says_so())
        .and_then(|()| desk.many_versions_need_few_requests())
        .and_then(|()| desk.an_outage_holds_new_schemas_back())
        .and_then(|()| desk.no_message_has_the_key_of_a_map());
    checked.beside("the gateway", || gateway.log())?;
    gateway.stop()?;
    let home = Home::new()?;
    let target = home.start()?;
    let line = format!(
        "migrate --direct --source {} --target {} --topics orders --dry-run",
        kafka.bootstrap(),
        target.bootstrap()
    );
    says(
        verbatim(&format!("{line} --strict")),
        1,
        &["the gateways' masks (schema-registry) on orders stay behind"],
    )
    .map(drop)
}

impl Desk<'_> {
    fn deploy(&self, line: &str) -> anyhow::Result<Output> {
        self.gateway.module(&Vec::from_iter(
            ["deploy", RULE, "--registry", &self.registry.url].into_iter().chain(line.split(' ')),
        ))
    }

    fn sends(&self, topic: &str, value: &[u8], code: i16) -> anyhow::Result<()> {
        // A loaded machine may not fetch a schema within one request.
        wait_for(&format!("error code {code} on {topic}"), PATIENCE, || {
            Ok((send(&self.producer, topic, "1", &[value])? == code).then_some(()))
        })
    }

    /// Returns the problem with this text, which the metric and the log must have too.
    fn problem(&self, part: &str) -> anyhow::Result<String> {
        let status: Value = serde_json::from_str(&self.gateway.get("/status.json")?.1)?;
        let all = status.pointer("/problems/first").and_then(Value::as_array).context("no problems")?;
        let texts = all.iter().filter_map(|one| one.get("problem")?.as_str());
        let text = texts
            .into_iter()
            .find(|text| text.contains(part))
            .with_context(|| format!("no `{part}` in {all:?}"))?;
        ensure!(self.gateway.metric("verbatim_problems")? == u64::try_from(all.len())?);
        let log = self.gateway.logs(part)?;
        ensure!(log.lines().any(|line| line.contains("WARN")
            && line.contains("a problem has begun")
            && line.contains(part)));
        Ok(text.to_owned())
    }

    /// Deploys the first option that a problem offers.
    fn follow(&self, topic: &str, problem: &str) -> anyhow::Result<()> {
        let option = problem
            .split('`')
            .find(|part| part.starts_with("--") && part.contains('\''))
            .context("no option")?;
        self.deploy(&format!("--topics {topic} --strict {}", option.replace('\'', "")))?.success().map(drop)
    }

    fn a_rename_is_held_until_the_answer(&self) -> anyhow::Result<()> {
        let first =
            value(&self.registry.register("orders-value", &avro(&["shop", "card"])), &["north", CARD]);
        self.deploy("--topics orders --mask $.card --strict")?.success()?;
        self.sends("orders", &first, 0)?;
        self.prometheus.is_quiet()?;
        let renamed =
            value(&self.registry.register("orders-value", &avro(&["shop", "pan"])), &["north", CARD]);
        wait_for("problem", PATIENCE, || {
            self.sends("orders", &renamed, HELD).map(|()| self.problem("$.pan").ok())
        })?;
        self.prometheus.fires("RecordsHeldBack")?;
        self.prometheus.fires("ProblemsReported")?;
        self.follow("orders", &self.problem("$.pan")?)?;
        self.sends("orders", &renamed, 0)?;
        ensure!(self.gateway.metric("verbatim_problems")? == 0 && cards(&self.broker, "orders")? == 0);
        Ok(())
    }

    fn a_deleted_subject_is_remembered(&self) -> anyhow::Result<()> {
        self.registry.delete("orders-value");
        let again =
            value(&self.registry.register("orders-value", &avro(&["shop", "number"])), &["north", CARD]);
        let problem = wait_for("problem", PATIENCE, || {
            self.sends("orders", &again, HELD).map(|()| self.problem("$.number").ok())
        })?;
        self.follow("orders", &problem)?;
        self.sends("orders", &again, 0)?;
        ensure!(cards(&self.broker, "orders")? == 0);
        Ok(())
    }

    fn a_useless_mask_says_so(&self) -> anyhow::Result<()> {
        let user = value(
            &self.registry.register("users-value", &avro(&["email", "note"])),
            &["ann@shop.example", "***"],
        );
        send(&self.broker, "users", "ann@shop.example", &[&user])?;
        let warnings = ["$.note matches nothing in 1 recent records", "have masked data in their key too"];
        says(self.deploy("--topics users --mask $.email --mask $.note --dry-run"), 0, &warnings)?;
        self.registry.register("users-key", &avro(&["email"]));
        says(
            self.deploy("--topics users --config schema-registry.readable=$.note --strict"),
            1,
            &["has the masked field email too"],
        )?;
        says(self.deploy("--topics users --mask $.mail"), 0, &["warning: $.mail matches nothing on users"])?;
        self.sends("users", &user, 0)?;
        self.prometheus.fires("RuleReportsProblem")?;
        self.follow("users", &self.problem("does not declare the masked field $.mail")?)?;
        self.sends("users", &user, 0)?;
        ensure!(self.gateway.metric("verbatim_problems")? == 0);
        Ok(())
    }

    fn many_versions_need_few_requests(&self) -> anyhow::Result<()> {
        const VERSIONS: usize = 60;
        let register =
            |number: usize| self.registry.register("old-value", &avro(&["card", &format!("note{number}")]));
        (0..VERSIONS).for_each(|number| drop(register(number)));
        let before = self.registry.requests();
        self.deploy("--topics old --mask $..card --strict")?.success()?;
        let deployed = self.registry.requests();
        self.sends("old", &value(&register(VERSIONS), &[CARD, ""]), 0)?;
        let counts = [deployed - before, self.registry.requests() - deployed];
        ensure!(counts[0] < 2 * VERSIONS && counts[1] < VERSIONS / 3, "{counts:?} requests");
        Ok(())
    }

    fn an_outage_holds_new_schemas_back(&self) -> anyhow::Result<()> {
        let held = || self.gateway.metric(r#"verbatim_rule_problems{records="held"}"#);
        let new = value(&self.registry.register("old-value", &avro(&["card"])), &[CARD]);
        ensure!(held()? == 0);
        self.registry.set_down(true);
        self.sends("old", &new, HELD)?;
        self.problem("cannot ask the schema registry")?;
        ensure!(held()? == 1);
        self.registry.set_down(false);
        self.sends("old", &new, 0)?;
        ensure!(held()? == 0 && cards(&self.broker, "old")? == 0);
        Ok(())
    }

    fn no_message_has_the_key_of_a_map(&self) -> anyhow::Result<()> {
        let schema =
            json!({ "properties": { "by_user": { "additionalProperties": { "type": "boolean" } } } });
        let invalid = [
            self.registry.register("consents-value", &schema),
            br#"{"by_user":{"bob@private.org":1}}"#.into(),
        ]
        .concat();
        send(&self.broker, "consents", "1", &[&invalid])?;
        let printed = says(self.deploy("--topics consents --mask $.by_user"), 0, &["/by_user/*@*.*"])?;
        self.sends("consents", &invalid, INVALID_RECORD)?;
        let log = self.gateway.logs("/by_user/*@*.*")?;
        ensure!(!log.contains("bob@") && !printed.contains("bob@") && !log.contains(CARD));
        self.prometheus.fires("RuleRefuses")
    }
}
