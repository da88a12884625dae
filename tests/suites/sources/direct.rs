//! Direct copies of real brokers of old versions.

use super::zookeeper::fill;
use anyhow::{Context, ensure};
use std::process::Command;
use verbatim_tests::host::Home;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::zookeeper::OldKafka;
use verbatim_tests::migration::Migrating;
use verbatim_tests::{programs, tools};

#[test]
#[ignore = "long: Kafka 2.1 and 2.4"]
fn topics_without_ids_are_migrated_directly() -> anyhow::Result<()> {
    ["2.1.1", "2.4.1"].into_iter().try_for_each(|version| is_migrated(version).context(version))
}

/// It has topic ids, but only one config for the limits of timestamps.
#[test]
fn topics_return_to_kafka_2_8() -> anyhow::Result<()> {
    is_migrated("2.8.2")
}

#[test]
#[ignore = "long: waits for a group coordinator that never comes"]
fn a_target_without_a_group_coordinator_is_refused() -> anyhow::Result<()> {
    let Some(mut target) = OldKafka::new("2.8.2")? else { return Ok(()) };
    target.start(&["offsets.topic.replication.factor=3"])?;
    let home = Home::new()?;
    let source = home.start()?;
    source.create_topic("orders", 1, &[])?;
    let mut command = Command::new(programs::verbatim()?);
    command.args(["migrate", "--direct", "--topics", "orders", "--yes"]);
    command.args(["--source", &source.bootstrap(), "--target", &target.bootstrap()]);
    Migrating::start(command)?.end(1)?.says(&["offsets.topic.replication.factor"]).map(drop)
}

/// Kills a first command while it waits, so that the second one must recognize the topic.
fn is_migrated(version: &str) -> anyhow::Result<()> {
    let (Some(mut old), Some(new), Some(kcat)) =
        (OldKafka::new(version)?, Kafka::shared()?, tools::find("kcat")?)
    else {
        return Ok(());
    };
    // On the way back, the mirror joins a group there.
    let groups = [
        "offsets.topic.replication.factor=1",
        "offsets.topic.num.partitions=1",
        "group.initial.rebalance.delay.ms=0",
    ];
    let client = old.start(&groups)?;
    let topic = format!("without-id-{}", version.replace('.', "-"));
    let source = old.bootstrap();
    let target = new.bootstrap();
    let migrate = |options: &[&str]| {
        let mut command = Command::new(programs::verbatim()?);
        command
            .args(["migrate", "--direct", "--source", &source, "--target", &target, "--topics", &topic])
            .args(options);
        Migrating::start(command)
    };
    client.create_topic(&topic, 1, &[("retention.ms", "-1")])?;
    fill(&client, &topic, 5, "first")?;
    migrate(&[])?.reaches("waiting")?;
    fill(&client, &topic, 5, "second")?;
    migrate(&["--yes", "--quiet-ms", "1000"])?.end(0)?;
    migrate(&["--abort"])?.end(1)?.says(&["cannot be undone"])?;
    let read = |broker| kcat.succeed(&["-C", "-e", "-b", broker, "-t", &topic, "-f", "%o %T %s\n"]);
    let written = read(&source)?;
    let copied = read(&target)?;
    ensure!(written.lines().count() == 20 && copied == written, "{written}has become\n{copied}");
    if version == "2.8.2" {
        kcat.output(&["-P", "-b", &target, "-t", &topic], b"new\n")?.success()?;
        migrate(&["--back", "--yes", "--quiet-ms", "1000"])?.end(0)?;
        let returned = read(&source)?;
        ensure!(
            returned.lines().count() == 21 && returned == read(&target)?,
            "the old cluster has {returned}"
        );
    }
    Ok(())
}
