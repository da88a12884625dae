//! An application of Kafka Streams with `exactly_once_v2` restores its state from the copy of a compacted changelog.

use super::{compact_eagerly, read, until, wait_for_gaps};
use crate::direct_readers::side::{Side, both, now};
use crate::inventory::Running;
use anyhow::{Context, ensure};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::process::Command;
use tempfile::TempDir;
use verbatim_tests::tools::Tool;

const CHANGELOG: &str = "counter-store-changelog";
/// The keys of the input. Those that are not frequent have their state in the compacted part of the changelog.
const ALL: &str = "abcdefghijklmnopqrst";
const FREQUENT: &str = "abcdefghij";
/// The number of records that [`write`] adds.
const WRITTEN: usize = 400;

/// The counts that were published for each key, in their order.
type Counts = BTreeMap<String, Vec<usize>>;

pub(super) fn counts_continue(
    [source, target]: [&Side; 2],
    application: &Tool,
    kcat: &Tool,
) -> anyhow::Result<()> {
    let start = |side: &Side, folder: &TempDir| {
        let mut command = Command::new(application.program());
        command.arg(side.kafka.bootstrap()).arg(folder.path());
        Running::start(command)
    };
    let count = |side: &Side, running: &Running, keys: &str, writes: usize| {
        write(side, keys)?;
        until("counts", || Ok(read(kcat, side, "counts", ".")?.len() >= writes * WRITTEN))
            .with_context(|| running.texts().concat())
    };
    source.run("create words 2 1\ncreate counts 2 1")?;
    let kept = TempDir::new()?;
    let empty = TempDir::new()?;

    // The first process is killed while it counts, which usually leaves a transaction for the second one to abort.
    let running = start(source, &kept)?;
    count(source, &running, ALL, 1)?;
    compact_eagerly(source, CHANGELOG)?;
    write(source, FREQUENT)?;
    running.end(Some(Signal::KILL))?;
    let running = start(source, &kept)?;
    count(source, &running, FREQUENT, 3)?;
    running.end(Some(Signal::TERM))?;
    (0..2).try_for_each(|index| wait_for_gaps(source, (CHANGELOG, index)))?;

    // These records are counted after the migration.
    write(source, FREQUENT)?;
    source.migrate(target, "--topics words,counts,counter-.* --groups counter")?;
    let policy = target.run(&format!("setting {CHANGELOG} cleanup.policy"))?;
    ensure!(policy == "compact", "the changelog has the policy {policy}");

    let [stayed, moved] = both([(source, &kept), (target, &empty)], |(side, folder)| {
        let running = start(side, folder)?;
        count(side, &running, ALL, 5)?;
        running.end(Some(Signal::TERM))?;
        counts(&read(kcat, side, "counts", "%k %s\n")?)
    })?;
    ensure!(moved == stayed, "the counts are {moved:?} instead of {stayed:?}");
    let words = read(kcat, source, "words", "%k")?;
    let expected = ALL.chars().map(|key| (key.to_string(), (1..=words.matches(key).count()).collect()));
    ensure!(moved == expected.collect(), "not every word was counted once: {moved:?}");
    Ok(())
}

fn write(side: &Side, keys: &str) -> anyhow::Result<()> {
    let now = now()?;
    let records: Vec<_> =
        keys.chars().cycle().take(WRITTEN / 2).map(|key| format!("{now}:{key}:10")).collect();
    (0..2)
        .try_for_each(|index| side.run(&format!("batch words {index} none {}", records.join(" "))).map(drop))
}

fn counts(lines: &str) -> anyhow::Result<Counts> {
    let mut counts = Counts::new();
    for line in lines.lines() {
        let (key, count) = line.split_once(' ').context("no count")?;
        counts.entry(key.to_owned()).or_default().push(count.parse()?);
    }
    Ok(counts)
}
