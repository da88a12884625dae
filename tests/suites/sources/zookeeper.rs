//! Real brokers with ZooKeeper.

use super::{config, expect};
use crate::mirror_basic::pair::{PATIENCE, Running};
use anyhow::Context;
use verbatim_mirror::mirror::state::State;
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::zookeeper::{OldKafka, produce, recreate};
use verbatim_tests::{segments, wait_for};

/// The setting for record batches at a broker whose default is an old format.
const BATCHES: &[(&str, &str)] = &[("message.format.version", "2.1")];

#[test]
fn kafka_2_8_is_mirrored_through_an_upgrade() -> anyhow::Result<()> {
    through_an_upgrade("2.8.2", "2.7")
}

#[test]
#[ignore = "long: Kafka 2.1, 2.4 and 3.6"]
fn other_versions_are_mirrored_through_an_upgrade() -> anyhow::Result<()> {
    [("2.1.1", "2.1"), ("2.4.1", "2.4"), ("3.6.2", "2.7")]
        .into_iter()
        .try_for_each(|(version, protocol)| through_an_upgrade(version, protocol).context(version))
}

/// Writes this number of batches with two records each.
pub(super) fn fill(client: &Client, topic: &str, batches: usize, value: &str) -> anyhow::Result<()> {
    (0..batches).try_for_each(|number| produce(client, topic, &batch(0, 0, &[value, &number.to_string()])?))
}

/// Starts a broker with an earlier protocol, which has no topic ids, and with the old message format 1 as its default.
/// Restarts it without these settings while a mirror runs.
fn through_an_upgrade(version: &str, protocol: &str) -> anyhow::Result<()> {
    let Some(mut kafka) = OldKafka::new(version)? else { return Ok(()) };
    let protocol = format!("inter.broker.protocol.version={protocol}");
    let client = kafka.start(&[&protocol, "log.message.format.version=0.10.2"])?;
    let source = kafka.bootstrap();
    let home = Home::new()?;
    let host = home.start()?;
    let format_0 = [("message.format.version", "0.9.0")];
    for (topic, settings) in [
        ("stays", BATCHES),
        ("early", BATCHES),
        ("downgraded", BATCHES),
        ("late", BATCHES),
        ("mixed", &[]),
        ("old", &format_0),
    ] {
        client.create_topic(topic, 1, settings)?;
        fill(&client, topic, 5, "first")?;
    }
    let mirror = Running::start(config(&source, &host, "stays|early|downgraded|late")?)?;
    let replace = |client: &Client, topic, settings| {
        mirror.until_end((topic, 0), 10)?;
        recreate(client, topic, settings)?;
        fill(client, topic, 9, "other")?;
        mirror.until_state((topic, 0), State::SourceRecreated).map(drop)
    };
    replace(&client, "early", BATCHES)?;
    replace(&client, "downgraded", &[])?;
    mirror.until_end(("stays", 0), 10)?;
    kafka.stop()?;
    let client = kafka.start(&[])?;
    fill(&client, "stays", 5, "second")?;
    mirror.until_end(("stays", 0), 20)?;
    replace(&client, "late", BATCHES)?;
    let epochs = || segments::leader_epochs(&segments::folder(&kafka.data(), "stays", 0)?);
    let before = epochs()?;
    kafka.reassign("stays")?;
    wait_for("new leader epoch", PATIENCE, || {
        fill(&client, "stays", 1, "third")?;
        Ok((epochs()? != before).then_some(()))
    })?;
    mirror.until_end(("stays", 0), client.latest(("stays", 0))?.0)?;
    mirror.stop();
    let copy = Client::connect(host.address())?;
    assert_eq!((copy.latest(("early", 0))?.0, copy.latest(("late", 0))?.0), (10, 10));
    assert_eq!(copy.fetch_all(("stays", 0), 0)?, segments::log_bytes(&kafka.data(), "stays", 0)?);
    expect((&source, &host), "mirror --topics stays --once", 0, &[])?;
    expect((&source, &host), "verify --topics stays", 0, &["identical"])?;
    fill(&client, "mixed", 3, "second")?;
    old_formats(&client, (&source, &host))?;
    assert_eq!((copy.earliest(("mixed", 0))?.0, copy.latest(("mixed", 0))?.0), (10, 18));
    host.stop()
}

/// Checks the commands for the topic `mixed`, whose first ten offsets have format 1, and `old`, which has only format 0.
fn old_formats(client: &Client, sides: (&str, &Host)) -> anyhow::Result<()> {
    let old = "old formats 0 or 1 from offset 0, which end before offset 10";
    for topic in ["mixed", "old"] {
        let mirror = |options: &str| format!("mirror --topics {topic} {options}");
        expect(sides, &mirror("--dry-run"), 1, &[old, "--on-old-format skip"])?;
        expect(sides, &mirror("--dry-run --on-old-format skip"), 0, &[old, "left out"])?;
        expect(sides, &mirror("--once"), 1, &[old, "--on-old-format skip"])?;
        expect(sides, &mirror("--once --on-old-format skip"), 0, &[old, "left out"])?;
        expect(sides, &mirror("--once"), 0, &[old, "left out"])?;
        expect(sides, &format!("verify --topics {topic}"), 1, &[old, "--from-offset 10"])?;
    }
    expect(sides, "verify --topics mixed --from-offset 10", 0, &["identical"])?;
    let promote = format!("promote mixed --source {} --quiet-ms 1", sides.0);
    fill(client, "mixed", 1, "third")?;
    expect(sides, &promote, 1, &["the source ends at 18, the copy at 16"])?;
    expect(sides, "mirror --topics mixed --once", 0, &[])?;
    expect(sides, &promote, 0, &[old, "left out"])?;
    skips_further_old_messages(client, sides)
}

/// Writes to the topic `old` while a mirror skips its messages.
fn skips_further_old_messages(client: &Client, (source, host): (&str, &Host)) -> anyhow::Result<()> {
    let mut config = config(source, host, "old")?;
    config.target_config.skip_old_formats(true);
    let mirror = Running::start(config)?;
    mirror.until_end(("old", 0), 10)?;
    for end in [12, 14] {
        fill(client, "old", 1, "later")?;
        mirror.until_end(("old", 0), end)?;
    }
    Ok(())
}

#[test]
#[ignore = "long: Kafka 3.6"]
fn tiered_storage_of_kafka_3_6_is_mirrored_and_verified() -> anyhow::Result<()> {
    let Some(mut kafka) = OldKafka::new("3.6.2")? else { return Ok(()) };
    let remote = tempfile::tempdir()?;
    let client = kafka.start(&[
        "remote.log.storage.system.enable=true",
        "remote.log.storage.manager.class.name=SlowFolder",
        &format!("rsm.config.folder={}", remote.path().display()),
        "remote.log.metadata.manager.listener.name=PLAINTEXT",
        "rlmm.config.remote.log.metadata.topic.replication.factor=1",
        "rlmm.config.remote.log.metadata.topic.num.partitions=1",
        "remote.log.manager.task.interval.ms=500",
        "log.retention.check.interval.ms=500",
    ])?;
    let settings =
        [("remote.storage.enable", "true"), ("local.retention.ms", "1000"), ("segment.bytes", "1048576")];
    client.create_topic("tiered", 1, &settings)?;
    fill(&client, "tiered", 40, &"x".repeat(100_000))?;
    let first = segments::folder(&kafka.data(), "tiered", 0)?.join(format!("{:020}.log", 0));
    wait_for("end of local retention", PATIENCE * 3, || Ok((!first.exists()).then_some(())))
        .with_context(|| kafka.log())?;
    let source = kafka.bootstrap();
    let home = Home::new()?;
    let host = home.start()?;
    for command in
        ["mirror --topics tiered --dry-run", "mirror --topics tiered --once", "verify --topics tiered"]
    {
        expect((&source, &host), command, 0, &[])?;
    }
    let copied = Client::connect(host.address())?.fetch_all(("tiered", 0), 0)?;
    assert_eq!(segments::headers(&copied)?.len(), 40);
    host.stop()
}
