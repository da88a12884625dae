//! An application of Kafka Streams with `exactly_once_v2` moves to direct copies of its topics and its group.

use super::compare::{COMMITTED, Range, Record, read};
use super::{PATIENCE, Scene};
use crate::inventory::Running;
use anyhow::{Context, ensure};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::kafka::target::User;
use verbatim_tests::tools::Tool;
use verbatim_tests::{run, wait_for};

const TOPICS: [&str; 4] = ["words", "counts", "counter-last-repartition", "counter-store-changelog"];
const WRITE: &str = "write words 0 300\nwrite words 1 200";
/// The number of records that [`WRITE`] adds.
const WRITTEN: usize = 500;

pub(super) fn counts_continue(scene: &Scene, source: &Kafka, application: &Tool) -> anyhow::Result<()> {
    let start = |kafka: &Kafka, folder: &TempDir| {
        let mut command = Command::new(application.program());
        command.arg(kafka.bootstrap()).arg(folder.path());
        Running::start(command)
    };
    let (mut operator, folder) = (Operator::start(&source.bootstrap())?, TempDir::new()?);
    operator.run("create words 2 1\ncreate counts 2 1")?;
    // The first process is killed while it counts, which usually leaves a transaction for the second one to abort.
    for (signal, counted) in [(Signal::KILL, WRITTEN), (Signal::TERM, 3 * WRITTEN)] {
        let running = start(source, &folder)?;
        operator.run(WRITE)?;
        wait_for_counts(scene, source, &running, counted)?;
        if signal == Signal::KILL {
            operator.run(WRITE)?;
        }
        running.end(Some(signal))?;
    }
    // These records are counted at the target.
    operator.run(WRITE)?;

    let (topics, bootstrap) = (TOPICS.join(","), source.bootstrap());
    scene.once(User::Admin, &bootstrap, &format!("--topics {topics} --groups counter"))?.with_code(0)?;
    let names: Vec<_> = TOPICS.iter().flat_map(|topic| [(*topic, 0), (*topic, 1)]).collect();
    scene.compare(&source.addresses(), User::Admin, &names)?;
    let promote = format!("promote {topics} --source {bootstrap} --groups counter --quiet-ms 500");
    run::run(&mut scene.target.verbatim(User::Admin, &promote)?, b"")?.success()?;
    let policy = scene.target.run("setting counter-store-changelog cleanup.policy")?;
    ensure!(policy == "compact", "the changelog has the policy {policy}");

    // With an empty folder, the state can only come from the changelog.
    let (target, folder) = (&scene.target.kafka, TempDir::new()?);
    let running = start(target, &folder)?;
    scene.target.run(WRITE)?;
    wait_for_counts(scene, target, &running, 5 * WRITTEN)?;
    running.end(Some(Signal::TERM))?;
    each_word_was_counted_once(scene, &target.addresses())
}

fn wait_for_counts(scene: &Scene, kafka: &Kafka, application: &Running, count: usize) -> anyhow::Result<()> {
    let counted = wait_for(&format!("{count} counts"), PATIENCE, || {
        std::thread::sleep(Duration::from_millis(500));
        Ok((records(scene, &kafka.addresses(), "counts")?.len() >= count).then_some(()))
    });
    counted.with_context(|| application.texts().concat())
}

/// Checks that the counts of each key are 1, 2 and so on, up to the number of its words.
fn each_word_was_counted_once(scene: &Scene, cluster: &[SocketAddr]) -> anyhow::Result<()> {
    let (mut expected, mut found) = (BTreeMap::<_, Vec<usize>>::new(), BTreeMap::<_, Vec<usize>>::new());
    for word in records(scene, cluster, "words")? {
        let counts = expected.entry(text(word.key)?.pop()).or_default();
        counts.push(counts.len() + 1);
    }
    for count in records(scene, cluster, "counts")? {
        found.entry(text(count.key)?.pop()).or_default().push(text(count.value)?.parse()?);
    }
    ensure!(expected.values().map(Vec::len).sum::<usize>() == 5 * WRITTEN, "words are missing: {expected:?}");
    ensure!(found == expected, "the counts are {found:?}");
    Ok(())
}

fn records(scene: &Scene, cluster: &[SocketAddr], topic: &str) -> anyhow::Result<Vec<Record>> {
    let ranges = [Range::of(cluster, (topic, 0), COMMITTED)?, Range::of(cluster, (topic, 1), COMMITTED)?];
    Ok(read(&scene.consumers.java, cluster, COMMITTED, &ranges)?.into_iter().flatten().collect())
}

fn text(hexadecimal: Option<String>) -> anyhow::Result<String> {
    let byte = |digits| Ok(char::from(u8::from_str_radix(str::from_utf8(digits)?, 16)?));
    hexadecimal.context("null")?.as_bytes().chunks(2).map(byte).collect()
}
