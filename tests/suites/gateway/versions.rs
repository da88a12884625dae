//! A gateway with a rule in front of older brokers.

use super::scene::{PATIENCE, produce_lines, words};
use crate::rules::Folder;
use anyhow::{Context, ensure};
use verbatim_tests::client::Client;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::kafka::zookeeper::OldKafka;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::{BesideLog as _, tools, wait_for};

#[test]
#[ignore = "long: another version of Kafka"]
fn a_rule_protects_kafka_3_7() -> anyhow::Result<()> {
    let Some(kafka) = Kafka::start_with(1, &[STEADY, &["version=3.7.2"]].concat())? else { return Ok(()) };
    in_front_of(&kafka.bootstrap())
}

#[test]
#[ignore = "long: another version of Kafka"]
fn a_rule_protects_kafka_2_8_with_zookeeper() -> anyhow::Result<()> {
    let Some(mut kafka) = OldKafka::new("2.8.2")? else { return Ok(()) };
    kafka.start(&["offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1"])?;
    in_front_of(&kafka.bootstrap())
}

fn in_front_of(broker: &str) -> anyhow::Result<()> {
    let mut gateway = Gateway::start(broker, &[])?;
    use_rule(&mut gateway).beside("the gateway", || gateway.log())?;
    gateway.stop()
}

fn use_rule(gateway: &mut Gateway) -> anyhow::Result<()> {
    let client = Client::connect(gateway.address())?;
    client.create_topic("orders", 1, &[])?;
    wait_for("leader", PATIENCE, || Ok(client.latest(("orders", 0)).ok()))?;
    let port = gateway.address().port();
    let deploy = format!("deploy suffix.wasm --topics orders --config suffix.suffix=! --gateway {port}");
    Folder::new()?.module(&words(&deploy))?.success()?;
    gateway.stop()?;
    gateway.start_again()?;
    let written = produce_lines(gateway, "orders", "a\ndrop\nb\n")?;
    ensure!(
        written.stderr.contains("InvalidRecordException") && written.stderr.contains("drops records"),
        "{written}"
    );
    let line = format!(
        "--bootstrap-server {} --topic orders --group readers --from-beginning --max-messages 2",
        gateway.bootstrap()
    );
    let read = tools::find("kafka-console-consumer")?.context("no Kafka")?.output(&words(&line), b"")?;
    ensure!(read.stdout == "a!\nb!\n", "{read}");
    Ok(())
}
