//! A direct copy with masks warns as a deployment does, gets past what it cannot copy, and can be proven to be masked.

use super::{CARD, RULE, avro, cards, says, send, value, verbatim};
use crate::metrics::get;
use crate::mirror_basic::pair::delete_records;
use anyhow::ensure;
use std::process::{Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;
use verbatim_tests::client::Client;
use verbatim_tests::compiled::SCHEMA_REGISTRY;
use verbatim_tests::exact::TIMESTAMP_MS;
use verbatim_tests::host::free_address;
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::registry::Imitation;
use verbatim_tests::run::{Killed, Output};
use verbatim_tests::{bench, programs, wait_for};

const PATIENCE: Duration = Duration::from_secs(120);
const KEY: &str = "--target-config schema-registry";

struct Copies {
    registry: Imitation,
    kafka: Kafka,
    source: Client,
    target: Client,
    /// The options that name both clusters.
    clusters: String,
    /// The mirrors share their compiled rule.
    data: TempDir,
}

#[test]
fn a_masked_copy_works_like_a_gateway() -> anyhow::Result<()> {
    let Some(kafka) = Kafka::start_with(1, STEADY)? else { return Ok(()) };
    let Some(target) = Kafka::start_with(1, STEADY)? else { return Ok(()) };
    let copies = Copies {
        registry: Imitation::start()?,
        source: bench::client(&kafka)?,
        target: bench::client(&target)?,
        clusters: format!("--source {} --target {}", kafka.bootstrap(), target.bootstrap()),
        data: TempDir::new()?,
        kafka,
    };
    SCHEMA_REGISTRY.provide_in_data(copies.data.path())?;
    copies.a_typo_is_named_and_fails_the_verification()?;
    copies.a_backlog_is_watched()?;
    copies.the_masks_of_redact_are_verified()?;
    copies.a_renamed_copy_gets_past_aborted_and_invalid_records()
}

impl Copies {
    /// Creates a topic with a card, and returns that value.
    fn topic(&self, name: &str) -> anyhow::Result<Vec<u8>> {
        bench::create_topic(&self.source, name, 1)?;
        let order = value(
            &self.registry.register(&format!("{name}-value"), &avro(&["shop", "card"])),
            &["north", CARD],
        );
        ensure!(send(&self.source, name, "1", &[&order])? == 0);
        Ok(order)
    }

    fn line(&self, options: &str) -> String {
        format!(
            "mirror --direct {} --module schema-registry={RULE} --target-config produce.rules=schema-registry \
             --target-config produce.at.offset.rewrite=allow {KEY}.registry={} --data {} {options}",
            self.clusters,
            self.registry.url,
            self.data.path().display()
        )
    }

    fn once(&self, options: &str) -> anyhow::Result<Output> {
        verbatim(&self.line(&format!("--once {options}")))
    }

    fn verify(&self, options: &str) -> anyhow::Result<Output> {
        verbatim(&format!("verify {} --require-masked {options}", self.clusters))
    }

    fn a_typo_is_named_and_fails_the_verification(&self) -> anyhow::Result<()> {
        self.topic("typo")?;
        let options = format!("--topics typo {KEY}.mask.$.crad=auto");
        says(
            self.once(&format!("{options} --strict")),
            1,
            &["nothing was changed", "$.crad matches nothing"],
        )?;
        says(self.once(&options), 0, &["warning: $.crad matches nothing"])?;
        says(self.verify("--topics typo"), 1, &["does not declare the masked field $.crad"])?;

        bench::create_topic(&self.source, "events", 1)?;
        let order = value(&self.registry.register("Order", &avro(&["shop", "card"])), &["north", CARD]);
        send(&self.source, "events", "1", &[&order])?;
        let strategy = format!("{KEY}.value.subject.name.strategy=RecordNameStrategy");
        says(self.once(&format!("--topics events {strategy} {KEY}.mask.$.crad=auto")), 0, &[])?;
        says(self.verify("--topics events"), 1, &["does not declare the masked field $.crad"]).map(drop)
    }

    fn the_masks_of_redact_are_verified(&self) -> anyhow::Result<()> {
        let redact = "--module redact=bundled:redact --target-config produce.module=redact \
                      --target-config produce.at.offset.rewrite=allow --target-config redact.mask.json=$.card";
        for (topic, options) in [("redacted", redact), ("plain", "")] {
            bench::create_topic(&self.source, topic, 1)?;
            send(&self.source, topic, "1", &[format!(r#"{{"card":"{CARD}"}}"#).as_bytes()])?;
            says(
                verbatim(&format!("mirror --direct --once {} --topics {topic} {options}", self.clusters)),
                0,
                &[],
            )?;
        }
        let expected = ["plain-0: diverged", "the copy has no mask", "1 redacted"];
        says(self.verify("--topics redacted,plain"), 1, &expected).map(drop)
    }

    fn a_backlog_is_watched(&self) -> anyhow::Result<()> {
        let order = self.topic("backlog")?;
        for _ in 0..3 {
            send(&self.source, "backlog", "1", &[&[order.as_slice(); 99][..], &[b"no schema"]].concat())?;
        }
        let address = free_address()?;
        let options = format!("--topics backlog {KEY}.mask.$.card=auto");
        let line = self.line(&format!("{options} {KEY}.verbatim.mode=watch --metrics-listen {address}"));
        let mut command = Command::new(programs::verbatim()?);
        let mirror = Killed(
            command.args(line.split_whitespace()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?,
        );
        wait_for("copy", PATIENCE, || {
            Ok(self.target.latest(("backlog", 0)).ok().filter(|(end, _)| *end == 301))
        })?;
        let metrics = get(address, "/metrics")?;
        let counted = |verdict: &str| {
            metrics.lines().find(|line| line.contains(&format!("verdict=\"{verdict}\"")))?.rsplit(' ').next()
        };
        ensure!(["refuse", "change", "skip"].map(counted) == [Some("3"), Some("298"), None], metrics);
        drop(mirror);
        let warning =
            "warning: schema-registry only watches this copy, so the masked fields are copied readable";
        says(self.once(&format!("{options} --strict")), 1, &[warning])?;
        send(&self.source, "backlog", "1", &[&order])?;
        says(self.once(&format!("{options} {KEY}.verbatim.mode=enforce")), 0, &[])?;
        // The copy keeps the readable records that its source no longer has.
        delete_records(&self.source, "backlog", 0, 301)?;
        says(self.verify("--topics backlog"), 1, &["offset 0 is not masked"]).map(drop)
    }

    fn a_renamed_copy_gets_past_aborted_and_invalid_records(&self) -> anyhow::Result<()> {
        let order = self.topic("orders")?;
        let mut java = Operator::start(&self.kafka.bootstrap())?;
        java.run(&format!("batch orders 0 lz4/masking {TIMESTAMP_MS}:k0:9\nend lz4/masking abort"))?;
        wait_for("marker", PATIENCE, || Ok((self.source.stable(("orders", 0))? == 3).then_some(())))?;
        send(&self.source, "orders", "1", &[&order])?;
        let topics = "--topics orders --rename (.*)=masked.$1";
        let options = format!("{topics} {KEY}.mask.$.card=auto");
        says(self.once(&format!("{options} --strict")), 0, &[])?;
        let renamed =
            value(&self.registry.register("orders-value", &avro(&["shop", "pan"])), &["north", CARD]);
        send(&self.source, "orders", "1", &[&renamed, b"no schema", &order])?;
        let answer = format!("{KEY}.mask.$.pan=$.card");
        says(
            self.once(&format!("{options} --dry-run")),
            0,
            &["--target-config 'schema-registry.mask.$.pan=$.card'"],
        )?;
        let way_past = format!("{KEY}.invalid=drop");
        says(self.once(&format!("{options} {answer}")), 1, &["offset 5", &way_past])?;
        says(self.once(&format!("{options} {way_past}")), 0, &["invalid records have been left out"])?;
        ensure!(
            self.target.latest(("masked.orders", 0))?.0 == 7 && cards(&self.target, "masked.orders")? == 0
        );
        says(self.verify(topics), 0, &["redacted by module schema-registry:", "1 record dropped, 4 changed"])
            .map(drop)
    }
}
