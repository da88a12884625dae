//! A source whose Fetch has no topic ids: a copy never continues with another topic of the same name.

use super::config;
use super::disguise::{Scene, versions};
use crate::mirror_basic::pair::{
    EXACT, PATIENCE, Running, Step, delete_records, delete_topic, once, produce, write,
};
use anyhow::ensure;
use std::time::Duration;
use verbatim_mirror::mirror::MirrorConfig;
use verbatim_mirror::mirror::state::State;
use verbatim_tests::exact::batch;
use verbatim_tests::wait_for;

const ID: (&str, i32) = ("t", 0);
const KEPT: &[(&str, &str)] = &[("retention.ms", "-1")];
/// The versions of Metadata without and with topic ids.
const NO_IDS: i16 = 9;
const IDS: i16 = 11;

/// Returns a source with nine records in the first of two partitions, and a mirror that has copied them.
fn mirrored(metadata: i16) -> anyhow::Result<(Scene, Running)> {
    let scene = Scene::new(versions(metadata))?;
    scene.source.create_topic("t", 2, KEPT)?;
    produce(&scene.source, ID, 3)?;
    let mirror = Running::start(config(&scene.address, &scene.target, "t")?)?;
    mirror.until_end(ID, 9)?;
    mirror.until_end(("t", 1), 0)?;
    Ok((scene, mirror))
}

/// Replaces the topic by one with this number of batches in each partition, which have the same size as the earlier ones.
fn recreate(scene: &Scene, batches: [usize; 2]) -> anyhow::Result<()> {
    delete_topic(&scene.source, "t")?;
    scene.source.create_topic("t", 2, KEPT)?;
    for (index, count) in (0..).zip(batches) {
        for _ in 0..count {
            let answer =
                scene.source.produce(("t", index), None, &batch(0, 0, &["other 0", "b", "other 0"])?)?;
            ensure!(answer.error_code == 0, "{answer:?}");
        }
    }
    Ok(())
}

/// Checks that this mirror and a later one stop with this state, and that the copy has not grown.
fn check_stops(scene: &Scene, mirror: Running, state: State) -> anyhow::Result<()> {
    mirror.until_state(ID, state)?;
    mirror.stop();
    let snapshot = once(config(&scene.address, &scene.target, "t")?)?;
    ensure!(snapshot.partitions.first().is_some_and(|first| first.state == state), "{snapshot:#?}");
    assert_eq!((scene.copy.latest(ID)?.0, scene.copy.latest(("t", 1))?.0), (9, 0));
    Ok(())
}

#[test]
fn a_topic_that_is_replaced_between_two_fetches_stops_all_its_partitions() -> anyhow::Result<()> {
    for (metadata, batches) in
        [(NO_IDS, [7, 2]), (NO_IDS, [0, 2]), (NO_IDS, [1, 0]), (NO_IDS, [3, 2]), (IDS, [7, 2])]
    {
        let (scene, mirror) = mirrored(metadata)?;
        scene.between_fetches(|| recreate(&scene, batches))?;
        check_stops(&scene, mirror, State::SourceRecreated)?;
    }
    Ok(())
}

#[test]
fn deleted_records_do_not_stop_a_copy_but_records_below_an_empty_copy_do() -> anyhow::Result<()> {
    let scene = Scene::new(versions(NO_IDS))?;
    scene.source.create_topic("t", 2, KEPT)?;
    let mirror = Running::start(config(&scene.address, &scene.target, "t")?)?;
    for end in [3, 6, 9] {
        produce(&scene.source, ID, 1)?;
        mirror.until_end(ID, end)?;
        delete_records(&scene.source, "t", 0, end)?;
        wait_for("empty copy", PATIENCE, || Ok((scene.copy.earliest(ID)?.0 == end).then_some(())))?;
    }
    scene.between_fetches(|| recreate(&scene, [7, 0]))?;
    check_stops(&scene, mirror, State::SourceRecreated)
}

/// The new topic has records only in the partition that was written last, at the offset where its emptied copy ends.
#[test]
fn a_partition_without_batches_relies_on_another_one() -> anyhow::Result<()> {
    let ((scene, mirror), other) = (mirrored(NO_IDS)?, ("t", 1));
    produce(&scene.source, other, 1)?;
    mirror.until_end(other, 3)?;
    delete_records(&scene.source, "t", 1, 3)?;
    wait_for("empty copy", PATIENCE, || Ok((scene.copy.earliest(other)?.0 == 3).then_some(())))?;
    scene.between_fetches(|| {
        recreate(&scene, [3, 2]).and_then(|()| delete_records(&scene.source, "t", 1, 3))
    })?;
    mirror.until_state(other, State::SourceRecreated)?;
    assert_eq!(scene.copy.latest(other)?.0, 3);
    Ok(())
}

#[test]
fn keys_decide_if_compaction_has_removed_all_copied_batches() -> anyhow::Result<()> {
    for (values, is_continued) in [(&["x"][..], false), (&["x", "y", "z"], true)] {
        let (scene, mirror) = mirrored(NO_IDS)?;
        let end = 9 + i64::try_from(values.len())?;
        scene.between_fetches(|| {
            delete_topic(&scene.source, "t")?;
            scene.source.create_topic("t", 2, &[EXACT, &[("cleanup.policy", "compact")]].concat())?;
            let step =
                Step { at: (0, -1), batches: &[(9, 0, values)], entries: &[(0, 0)], end, ..Step::default() };
            write(&scene.source, ID, &step)?;
            write(&scene.source, ("t", 1), &Step { at: (0, -1), entries: &[(0, 0)], ..Step::default() })
        })?;
        match is_continued {
            true => mirror.until_end(ID, end)?,
            false => check_stops(&scene, mirror, State::SourceDataLost)?,
        }
    }
    Ok(())
}

#[test]
fn a_topic_that_seemed_deleted_continues_if_it_has_the_copied_batches() -> anyhow::Result<()> {
    let (scene, mirror) = mirrored(NO_IDS)?;
    mirror.stop();
    let config =
        MirrorConfig { refresh: Duration::from_millis(200), ..config(&scene.address, &scene.target, "t")? };
    let mirror = Running::start(config)?;
    mirror.until_end(ID, 9)?;
    let since = std::time::Instant::now();
    scene.manners().knows_no_topics = true;
    mirror.until_state(ID, State::SourceRecreated)?;
    assert!(since.elapsed() >= Duration::from_secs(4), "deleted after {:?}", since.elapsed());
    produce(&scene.source, ID, 1)?;
    scene.manners().knows_no_topics = false;
    mirror.until_end(ID, 12)
}

#[test]
fn a_verification_does_not_resume_in_another_topic() -> anyhow::Result<()> {
    let (scene, mirror) = mirrored(NO_IDS)?;
    mirror.stop();
    let folder = tempfile::tempdir()?;
    let verify = format!("verify --topics t --state {}", folder.path().join("state").display());
    scene.expect(&verify, 0, &["identical"])?;
    recreate(&scene, [3, 0])?;
    scene.expect(&verify, 1, &["diverged"])
}
