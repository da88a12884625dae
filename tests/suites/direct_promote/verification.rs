//! `verbatim verify` finds each difference between the records of a direct copy and its source.

use super::{PATIENCE, Scene};
use anyhow::{Context, anyhow, ensure};
use verbatim_batch::{BatchBuilder, ControlType, NewRecord};
use verbatim_tests::exact::order;
use verbatim_tests::kafka::target::User;
use verbatim_tests::script::Script;
use verbatim_tests::wait_for;

const SAME: (&str, &str) = ("same-records", "");
const TIME: i64 = 1_700_000_000_000;

/// Writes a log with records at the offsets 0 to 2, 4 and 6, and an aborted one at 3. `change` names its difference.
fn write(scene: &Scene<'_>, topic: &str, change: &str) -> anyhow::Result<()> {
    scene.source.create_topic(topic, 1, &[("produce.at.offset", "true"), ("retention.ms", "-1")])?;
    let plain = |delta| NewRecord::new(delta, TIME).key(b"k").value(b"v");
    let second = match change {
        "key" => plain(1).key(b"other").header(b"h", None),
        "value" => plain(1).value(b"other").header(b"h", None),
        "headers" => plain(1),
        "timestamp" => NewRecord::new(1, TIME + 1).key(b"k").value(b"v").header(b"h", None),
        _ => plain(1).header(b"h", None),
    };
    let first = BatchBuilder::new(0).record(plain(0));
    let first = if change == "gap" { first } else { first.record(second) };
    let kind = if change == "committed" { ControlType::Commit } else { ControlType::Abort };
    let single = |offset| BatchBuilder::new(offset).record(plain(0));
    let fourth = if change == "aborted" { single(4).producer(1, 0, 1).transactional() } else { single(4) };
    let mut batches = vec![
        first.record(plain(2)).build(),
        single(3).producer(1, 0, 0).transactional().build(),
        fourth.build(),
        BatchBuilder::marker(5, (1, 0), TIME, kind, 0),
    ];
    let end = if change == "shorter" { 6 } else { 7 + i64::from(change == "longer") };
    batches.extend((6..end).map(|offset| single(offset).build()));
    let batches = batches.into_iter().collect::<Result<Vec<_>, _>>().map_err(|error| anyhow!("{error:?}"))?;
    let response = scene.source.produce((topic, 0), Some(&order((0, -1), (0, end), 0)), &batches.concat())?;
    ensure!(response.error_code == 0, "{change}: {response:?}");
    Ok(())
}

pub(super) fn each_difference_is_found(scene: &Scene<'_>) -> anyhow::Result<()> {
    write(scene, "planted", "")?;
    scene.mirror(User::Admin, "planted")?;
    let found = scene.verify("planted", SAME)?;
    ensure!(found.pointer("/partitions/0/range/to") == Some(&7.into()), "{found}");
    scene.expect(
        User::Admin,
        "verify --source SOURCE --topics planted --sample 0.5",
        0,
        &["1 same-records"],
    )?;
    for (change, verdict, reason) in [
        ("key", "diverged", "the record at offset 1 differs in key"),
        ("value", "diverged", "the record at offset 1 differs in value"),
        ("headers", "diverged", "the record at offset 1 differs in headers"),
        ("timestamp", "diverged", "the record at offset 1 differs in timestamp"),
        ("gap", "diverged", "the target has a record at offset 1, which the source does not have"),
        ("committed", "diverged", "the target lacks the record at offset 3"),
        ("aborted", "diverged", "the record at offset 4 is aborted only at the source"),
        ("shorter", "diverged", "the target ends at offset 7, beyond the source"),
        ("longer", "behind", "the target lacks the last 1 offsets"),
    ] {
        write(scene, change, change)?;
        scene.verify(&format!("{change} --rename {change}=planted"), (verdict, reason))?;
    }
    Ok(())
}

pub(super) fn any_topics_are_compared_by_records(scene: &Scene<'_>) -> anyhow::Result<()> {
    let name = "plain";
    let target = scene.client(User::Admin)?;
    let batch = |records| {
        let records = (0..records).map(|delta| NewRecord::new(delta, TIME).value(b"v"));
        records.fold(BatchBuilder::new(0), BatchBuilder::record).build().map_err(|error| anyhow!("{error:?}"))
    };
    scene.source.create_topic(name, 1, &[("retention.ms", "-1")])?;
    scene.target.run("create plain 1 1 retention.ms=-1")?;
    for (client, sizes) in [(&scene.source, [1, 3]), (&target, [2, 2])] {
        for size in sizes {
            let is_written =
                || Ok((client.produce((name, 0), None, &batch(size)?)?.error_code == 0).then_some(()));
            wait_for("a leader", PATIENCE, is_written)?;
        }
    }
    scene.verify(name, ("diverged", "recordCount 1 / 2"))?;
    scene.verify("plain --records", SAME)?;
    scene.expect(
        User::Admin,
        "verify --digest-only --records --topics plain",
        2,
        &["digests depend on batches"],
    )?;
    Ok(())
}

pub(super) fn fillers_are_neither_equal_nor_promoted(scene: &Scene<'_>) -> anyhow::Result<()> {
    let scripts = Script::create(&scene.source, ("sparse", 1), 0, &[("cleanup.policy", "compact")])?;
    let mut script = scripts.into_iter().next().context("no partition")?;
    // Only a later record can begin the segment after the fillers.
    for (age_ms, gap) in [(2_000, 1_000), (1_000, 0)] {
        script.age_ms = age_ms;
        script.add(2, 1, None)?;
        script.skip(gap);
    }
    script.send(&scene.source)?;
    let mirror =
        scene.spawn(User::Admin, "mirror --direct --source SOURCE --topics sparse --markers-max 100")?;
    scene.until_end("sparse", script.range().1).with_context(|| mirror.texts().concat())?;
    scene.verify("sparse", ("behind", "consumers can see fillers from offset 2 on"))?;
    scene.is_refused("sparse --allow-missing-records", &["fillers"])?;
    scene.target.run("default log.cleaner.backoff.ms 100")?;
    let waiting = "promote sparse --open-transactions wait --quiet-ms 0";
    scene.expect(User::Admin, waiting, 0, &["promoted"]).with_context(|| mirror.texts().concat())?;
    scene.verify("sparse", SAME)?;
    ensure!(scene.target.run("setting sparse cleanup.policy")? == "compact");
    Ok(())
}
