//! Moves topics of every kind through each profile.

use super::scene::{Kind, Scene};
use super::topics;
use crate::direct_readers::side::now;
use anyhow::ensure;
use verbatim_protocol::ApiKey;
use verbatim_tests::kafka::target::at_leader;
use verbatim_tests::migration::Migrating;
use verbatim_tests::parts::Part;
use verbatim_tests::service::{Configs, Profile, Relay};
use verbatim_tests::soak;

const CUT_OVER: &str = "--yes --fence --quiet-ms 200";
const WITHOUT_TRANSACTIONS: &[Kind] = &[Kind::Plain, Kind::Trimmed, Kind::Compacted, Kind::Windowed];

pub(super) fn parts(scene: &Scene) -> Vec<Part<'_>> {
    let plain = Profile::default;
    let starts = &[Kind::Trimmed, Kind::Windowed];
    // A short run has only the kinds that a restriction concerns.
    let some = |kinds: &'static [Kind]| if soak() { Kind::ALL } else { kinds };
    let moving: [(&str, Profile, &[Kind], &str); 6] = [
        ("confluent", Profile::confluent(), some(&[Kind::Windowed, Kind::Transactions]), "WriteTxnMarkers"),
        ("msk-serverless", Profile::msk_serverless(), some(&[Kind::Compacted]), "cleanup.policy"),
        ("warpstream", Profile::warpstream(), some(&[Kind::Compacted]), "cleanup.policy"),
        ("strimzi", Profile::strimzi(), &[Kind::Plain, Kind::Trimmed, Kind::Transactions], "changed configs"),
        (
            "refused-deletion",
            Profile {
                denied: &[ApiKey::DeleteRecords, ApiKey::WriteTxnMarkers],
                early_transactions: 3,
                ..plain()
            },
            starts,
            "NOT_COORDINATOR",
        ),
        (
            "dropped-markers",
            Profile { dropped: &[ApiKey::WriteTxnMarkers], ..plain() },
            &[Kind::Transactions],
            "WriteTxnMarkers",
        ),
    ];
    let mut parts: Vec<Part<'_>> = vec![
        ("redpanda", Box::new(|| redpanda(scene, "redpanda", Profile::redpanda()))),
        ("redpanda-24", Box::new(|| redpanda(scene, "redpanda-24", Profile::redpanda_24()))),
        ("from-redpanda", Box::new(|| from_redpanda(scene))),
        ("one-marker", Box::new(|| one_marker(scene))),
        ("two-offsets", Box::new(|| two_offsets(scene))),
        ("ydb", Box::new(move || moves(scene, &scene.relay(Profile::ydb())?, "ydb", some(&[Kind::Plain])))),
        ("no-deletion", Box::new(move || no_deletion(scene, starts))),
        ("no-acls", Box::new(|| no_acls(scene))),
        ("dropped-deletion", Box::new(|| dropped_deletion(scene))),
        ("no-means", Box::new(|| no_means(scene))),
        ("secret-brokers", Box::new(|| secret_brokers(scene))),
    ];
    for (name, profile, kinds, refusal) in moving {
        let part = move || {
            let relay = scene.relay(profile)?;
            moves(scene, &relay, name, kinds)?;
            ensure!(relay.refusals().concat().contains(refusal), "the restriction was never met: {refusal}");
            Ok(())
        };
        parts.push((name, Box::new(part)));
    }
    parts
}

fn moves(scene: &Scene, relay: &Relay, prefix: &str, kinds: &[Kind]) -> anyhow::Result<()> {
    let (names, selection) = topics::fill(&scene.old, prefix, kinds)?;
    scene.migrate(relay, &format!("{selection} {CUT_OVER} --replication-factor 2"))?.end(0)?;
    scene.check_same(&names)
}

fn is_refused(
    scene: &Scene,
    relay: &Relay,
    topic: &str,
    options: &str,
    words: &[&str],
) -> anyhow::Result<()> {
    scene
        .migrate(relay, &format!("--topics {topic} {options}"))?
        .end(1)?
        .says(words)?
        .never_says(&["Grant "])?;
    scene.check_untouched(topic)
}

fn redpanda(scene: &Scene, prefix: &str, profile: Profile) -> anyhow::Result<()> {
    let relay = scene.relay(profile)?;
    let topic = format!("{prefix}-transactions");
    moves(scene, &relay, prefix, WITHOUT_TRANSACTIONS)?;

    // The broker behind the relay does not begin segments by its clock, so only the config for this can be checked.
    let has = |configs: &Configs, name: &str, value: &str| configs.get(name) == Some(&Some(value.to_owned()));
    let mut cleaning = relay.history(&format!("{prefix}-compacted"));
    cleaning.retain(|configs| has(configs, "cleanup.policy", "compact,delete"));
    ensure!(
        !cleaning.is_empty() && cleaning.iter().all(|configs| has(configs, "segment.ms", "1")),
        "{cleaning:?}"
    );

    scene.fill(&topic, Kind::Transactions)?;
    let words = ["the transaction at offset 0 of partition 0", "Redpanda's transactions take 2 offsets"];
    ["--dry-run", CUT_OVER].iter().try_for_each(|options| is_refused(scene, &relay, &topic, options, &words))
}

fn from_redpanda(scene: &Scene) -> anyhow::Result<()> {
    let relay = scene.source_relay(Profile::redpanda_24())?;
    let (names, selection) = topics::fill(&scene.old, "out-of-24", Kind::ALL)?;
    let line = format!("migrate --direct {selection} {CUT_OVER}");
    Migrating::start(scene.command((&relay.bootstrap(), scene.new.bootstrap()), &line)?)?.end(0)?;
    scene.check_same(&names)
}

/// Hides a transaction between the samples of a log, and follows the remedy.
fn one_marker(scene: &Scene) -> anyhow::Result<()> {
    let relay = scene.relay(Profile::redpanda())?;
    let topic = "one-marker";
    let now = now()?;
    let large = format!("batch {topic} 0 none {now}:k:110000\n");
    let transaction = format!("batch {topic} 0 none/t {now}:k:1\nend none/t commit\n");
    scene.old.run(&format!("create {topic} 1 1\n{large}{transaction}{}", large.repeat(39)))?;
    is_refused(scene, &relay, topic, "--dry-run", &["the transaction at offset 1 of partition 0"])?;
    scene.old.run(&format!("batch {topic} 0 none {now}:k:1\ntrim {topic} 0 42"))?;
    scene.migrate(&relay, &format!("--topics {topic} {CUT_OVER}"))?.end(0)?;
    scene.check_same(&[topic])
}

/// Checks that the rehearsal measures the transactions of a target that is not known for them.
fn two_offsets(scene: &Scene) -> anyhow::Result<()> {
    let absent = vec![ApiKey::WriteTxnMarkers.number()];
    let relay = scene.relay(Profile { absent, opens_transactions: true, ..Profile::default() })?;
    scene.fill("two-offsets", Kind::Transactions)?;
    is_refused(scene, &relay, "two-offsets", CUT_OVER, &["a transaction takes 2 offsets instead of 1"])
}

/// Checks a target without DeleteRecords, AddPartitionsToTxn, WriteTxnMarkers and the configs for its cleaner.
fn no_means(scene: &Scene) -> anyhow::Result<()> {
    let relay = scene.relay(Profile { absent: vec![21, 24, 27], ..Profile::msk_serverless() })?;
    topics::fill(&scene.old, "no-means", &[Kind::Trimmed, Kind::Compacted])?;
    is_refused(scene, &relay, "no-means-trimmed", "--dry-run", &["before the start of partition 0"])?;
    is_refused(scene, &relay, "no-means-compacted", CUT_OVER, &["no cleaner would remove fillers"])?;
    moves(scene, &relay, "no-means", &[Kind::Plain])
}

fn no_deletion(scene: &Scene, kinds: &[Kind]) -> anyhow::Result<()> {
    let relay =
        scene.relay(Profile { absent: vec![ApiKey::DeleteRecords.number()], ..Profile::default() })?;
    moves(scene, &relay, "no-deletion", kinds)?;
    let copy = ("no-deletion-trimmed", 0);
    let (start, _) = at_leader(&scene.new.kafka.addresses(), copy, |leader| leader.earliest(copy))?;
    ensure!(start == 0, "the restriction was never met: the copy begins at {start}");
    Ok(())
}

fn dropped_deletion(scene: &Scene) -> anyhow::Result<()> {
    let relay = scene.relay(Profile { dropped: &[ApiKey::DeleteRecords], ..Profile::default() })?;
    scene.fill("dropped-deletion", Kind::Trimmed)?;
    is_refused(scene, &relay, "dropped-deletion", CUT_OVER, &["accepts DeleteRecords, but keeps the fillers"])
}

/// Checks the options that need ACLs, at each side.
fn no_acls(scene: &Scene) -> anyhow::Result<()> {
    let topic = "no-acls";
    let source = scene.source_relay(Profile::ydb())?;
    scene.fill(topic, Kind::Plain)?;
    let line = format!("migrate --direct --topics {topic} {CUT_OVER}");
    Migrating::start(scene.command((&source.bootstrap(), scene.new.bootstrap()), &line)?)?
        .end(1)?
        .says(&["DescribeAcls"])?;
    is_refused(scene, &scene.relay(Profile::ydb())?, topic, &format!("--acls {CUT_OVER}"), &["DescribeAcls"])
}

/// Checks that Kafka's defaults are assumed for brokers whose configs are secret.
fn secret_brokers(scene: &Scene) -> anyhow::Result<()> {
    let relay = scene.relay(Profile { denied: &[ApiKey::DescribeConfigs], ..Profile::default() })?;
    let (_, selection) = topics::fill(&scene.old, "secret-brokers", &[Kind::Windowed])?;
    let planned = scene.migrate(&relay, &format!("{selection} --dry-run"))?.end(0)?;
    planned.says(&["safe from a crash only after 1m"])?.never_says(&["get transaction markers"])?;
    moves(scene, &relay, "secret-brokers", &[Kind::Compacted])
}
