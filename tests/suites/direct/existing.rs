//! Targets and topics that a mirror may only write to on request.

use super::{PATIENCE, Scene};
use crate::inventory::check;
use anyhow::ensure;
use std::net::SocketAddr;
use verbatim_tests::exact::batch;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::target::{User, at_leader};
use verbatim_tests::{bench, responses, run};

/// The values of each topic at the source, in batches.
const SOURCE: &[&[&str]] = &[&["a", "b"], &["c"], &["d", "e"]];
/// Topics of the target with their batches. The first two are prefixes of the source.
const TARGET: [(&str, &[&[&str]]); 4] = [
    ("existing-empty", &[]),
    ("existing-prefix", &[&["a", "b"], &["c"]]),
    ("existing-other", &[&["a", "x"], &["c"]]),
    ("existing-longer", &[&["a", "b"], &["c"], &["d", "e"], &["f"]]),
];

pub(super) fn only_prefixes_are_continued(scene: &Scene, source: &Kafka) -> anyhow::Result<()> {
    for (topic, batches) in TARGET {
        bench::client(source)?.create_topic(topic, 1, &[("retention.ms", "-1")])?;
        write(&source.addresses(), topic, SOURCE)?;
        scene.target.run(&format!(
            "create {topic} 1 3 retention.ms=-1 retention.bytes=1000000 compression.type=gzip"
        ))?;
        write(&scene.target.kafka.addresses(), topic, batches)?;
    }
    let [(empty, _), (prefix, _), (other, _), (longer, _)] = TARGET;
    let facts =
        |topics: &[&str]| topics.iter().map(|topic| facts(scene, topic)).collect::<anyhow::Result<Vec<_>>>();
    let bootstrap = source.bootstrap();
    let before = facts(&[prefix, other, longer])?;
    stock_brokers_need_the_option(scene, source)?;

    let refused = scene.once(User::Admin, &bootstrap, &format!("--topics {prefix},{other}"))?;
    refused.stopped(prefix).and(refused.stopped(other))?;
    check(refused.output, 1, &["--continue-existing"])?;
    ensure!(facts(&[prefix, other, longer])? == before, "refused topics have changed from {before:?}");

    let continued = scene.once(User::Admin, &bootstrap, "--topics existing-.* --continue-existing")?;
    continued.stopped(other).and(continued.stopped(longer))?;
    for (topic, records) in [(empty, 5), (prefix, 2)] {
        let status = super::mirror::status(&continued.partitions, (topic, 0));
        ensure!(
            status.is_some_and(|one| one.is_caught_up_at(5) && one.records == records),
            "{topic}: {continued}"
        );
    }
    let after = facts(&[other, longer])?;
    ensure!(before.ends_with(&after), "refused topics have changed from {before:?} to {after:?}");
    scene.compare(&source.addresses(), User::Admin, &[(empty, 0), (prefix, 0)]).map(drop)
}

fn stock_brokers_need_the_option(scene: &Scene, source: &Kafka) -> anyhow::Result<()> {
    let topic = "unwanted";
    bench::create_topic(&bench::client(source)?, topic, 1)?;
    let line = format!("mirror --source {} --topics {topic} --once", source.bootstrap());
    let output = run::run_within(&mut scene.target.verbatim(User::Admin, &line)?, b"", PATIENCE)?;
    let output = check(output, 1, &["--direct"])?;
    ensure!(
        responses::leader(&scene.target.kafka.addresses(), (topic, 0)).is_err(),
        "a copy was created: {output}"
    );
    Ok(())
}

fn write(cluster: &[SocketAddr], topic: &str, batches: &[&[&str]]) -> anyhow::Result<()> {
    batches.iter().try_for_each(|values| {
        at_leader(cluster, (topic, 0), |leader| {
            let response = leader.produce((topic, 0), None, &batch(0, 0, values)?)?;
            ensure!(response.error_code == 0, "{response:?}");
            Ok(())
        })
    })
}

/// Describes what a mirror could change in a topic of the target: its offsets, its settings, and its protection.
fn facts(scene: &Scene, topic: &str) -> anyhow::Result<String> {
    let range =
        super::compare::Range::of(&scene.target.kafka.addresses(), (topic, 0), super::compare::UNCOMMITTED)?;
    let setting = |key| scene.target.run(&format!("setting {topic} {key}"));
    let settings = [setting("retention.bytes")?, setting("compression.type")?, setting("max.message.bytes")?];
    Ok(format!("{range:?}, settings {settings:?}, ACLs {}", scene.target.run("acls")?.contains(topic)))
}
