//! A source whose Fetch has no topic ids: a copy never continues with another topic of the same name.

use super::config;
use super::disguise::{Scene, versions};
use crate::mirror_basic::pair::{
    EXACT, PATIENCE, Running, Step, alter, delete_records, delete_topic, name, once, produce, text, write,
};
use anyhow::{Context, ensure};
use std::time::Duration;
use verbatim_mirror::mirror::MirrorConfig;
use verbatim_mirror::mirror::state::{PartitionStatus, State};
use verbatim_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::{CreatePartitionsRequest, DescribeConfigsRequest};
use verbatim_tests::exact::batch;
use verbatim_tests::wait_for;

const ID: (&str, i32) = ("t", 0);
const KEPT: &[(&str, &str)] = &[("retention.ms", "-1")];
/// A century, so that the records with the helpers' timestamps remain.
const OTHER_RETENTION: &str = "3153600000000";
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

/// Does the same without topic ids, with a mirror that checks its topics five times a second.
fn checked_often() -> anyhow::Result<(Scene, Running)> {
    let (scene, mirror) = mirrored(NO_IDS)?;
    mirror.stop();
    let config =
        MirrorConfig { refresh: Duration::from_millis(200), ..config(&scene.address, &scene.target, "t")? };
    let mirror = Running::start(config)?;
    mirror.until_end(ID, 9)?;
    Ok((scene, mirror))
}

/// Replaces the topic by one with another retention, a third partition, and this number of batches in the first two. They
/// have the same size as the earlier ones.
fn recreate(scene: &Scene, batches: [usize; 2]) -> anyhow::Result<()> {
    delete_topic(&scene.source, "t")?;
    scene.source.create_topic("t", 3, &[("retention.ms", OTHER_RETENTION)])?;
    for (index, count) in (0..).zip(batches) {
        for _ in 0..count {
            let response =
                scene.source.produce(("t", index), None, &batch(0, 0, &["other 0", "b", "other 0"])?)?;
            ensure!(response.error_code == 0, "{response:?}");
        }
    }
    Ok(())
}

/// Returns the value of `retention.ms` of the copy.
fn retention(scene: &Scene) -> anyhow::Result<String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text("t"))
        .with_configuration_keys(Some(vec![text("retention.ms")]));
    let response = scene.copy.call(&DescribeConfigsRequest::default().with_resources(vec![resource]))?;
    let found =
        response.results.iter().flat_map(|topic| &topic.configs).find_map(|config| config.value.as_ref());
    Ok(found.context("no retention")?.to_string())
}

/// Checks that this mirror and a later one stop with this state, and that the copy has not grown.
fn check_stops(scene: &Scene, mirror: Running, state: State) -> anyhow::Result<()> {
    mirror.until_state(ID, state)?;
    mirror.stop();
    check_next_stops(scene, state)
}

fn check_next_stops(scene: &Scene, state: State) -> anyhow::Result<()> {
    let snapshot = once(config(&scene.address, &scene.target, "t")?)?;
    ensure!(snapshot.partitions.first().is_some_and(|first| first.state == state), "{snapshot:#?}");
    assert_eq!((scene.copy.latest(ID)?.0, scene.copy.latest(("t", 1))?.0), (9, 0));
    Ok(())
}

/// Checks that the copy has the settings and partitions of the first topic.
fn check_kept(scene: &Scene) -> anyhow::Result<()> {
    assert_eq!(retention(scene)?, "-1");
    ensure!(scene.copy.latest(("t", 2)).is_err(), "the copy has a third partition");
    Ok(())
}

#[test]
fn a_topic_that_is_replaced_between_two_fetches_stops_all_its_partitions() -> anyhow::Result<()> {
    for (metadata, batches) in
        [(NO_IDS, [7, 2]), (NO_IDS, [0, 2]), (NO_IDS, [1, 0]), (NO_IDS, [3, 2]), (IDS, [7, 2])]
    {
        let (scene, mirror) = mirrored(metadata)?;
        scene.between_fetches(|| recreate(&scene, batches))?;
        // Only a check of the whole topic finds the third partition.
        if batches == [7, 2] {
            mirror.until_state(("t", 2), State::SourceRecreated)?;
        }
        check_stops(&scene, mirror, State::SourceRecreated)?;
        check_kept(&scene)?;
    }
    Ok(())
}

#[test]
fn dry_runs_and_later_mirrors_do_not_take_a_new_topic_for_the_copied_one() -> anyhow::Result<()> {
    let (scene, mirror) = mirrored(NO_IDS)?;
    mirror.stop();
    scene.expect("mirror --topics t --dry-run", 0, &[])?;
    // Both topics have the same ends.
    recreate(&scene, [3, 0])?;
    scene.expect("mirror --topics t --dry-run", 1, &["deleted and created again"])?;
    scene.expect(&format!("promote t --source {}", scene.address), 1, &["deleted and created again"])?;
    let both = r#""state":"source-recreated","former_state":"diverged""#;
    scene.expect("mirror --topics t --once --output json", 1, &[both])?;
    // No batch contradicts the copy any longer.
    produce(&scene.source, ID, 2)?;
    delete_records(&scene.source, "t", 0, 9)?;
    for command in ["--dry-run", "--once", "--once --on-data-lost skip"] {
        scene.expect(&format!("mirror --topics t {command}"), 1, &["an earlier mirror has found this"])?;
    }
    assert_eq!((scene.copy.earliest(ID)?.0, scene.copy.latest(ID)?.0), (0, 9));
    check_kept(&scene)
}

#[test]
fn a_shorter_new_topic_also_has_the_former_state_of_a_truncation() -> anyhow::Result<()> {
    let (scene, mirror) = mirrored(NO_IDS)?;
    mirror.stop();
    recreate(&scene, [0, 0])?;
    let both = r#""state":"source-recreated","former_state":"source-truncated""#;
    scene.expect("mirror --topics t --once --output json", 1, &[both])?;
    check_kept(&scene)
}

#[test]
fn an_empty_partition_waits_while_another_one_looks_like_an_unclean_election() -> anyhow::Result<()> {
    let (scene, mirror) = mirrored(NO_IDS)?;
    let other = ("t", 1);
    mirror.stop();
    delete_topic(&scene.source, "t")?;
    scene.source.create_topic("t", 2, &[EXACT, KEPT].concat())?;
    for index in 0..2 {
        let step = Step { at: (0, -1), batches: &[(0, 4, &["x"])], epoch: 4, end: 1, ..Step::default() };
        write(&scene.source, ("t", index), &step)?;
    }
    let mirror = Running::start(config(&scene.address, &scene.target, "t")?)?;
    let waits =
        |one: &PartitionStatus| one.reason.as_ref().is_some_and(|why| why.contains("partition 0 has none"));
    mirror.until("doubt", |all| all.partitions.iter().any(waits))?;
    assert_eq!(scene.copy.latest(other)?.0, 0);
    Ok(())
}

#[test]
fn a_copy_without_an_id_is_protected_after_its_source_has_got_one() -> anyhow::Result<()> {
    for is_emptied in [false, true] {
        let (scene, mirror) = mirrored(NO_IDS)?;
        if is_emptied {
            delete_records(&scene.source, "t", 0, 9)?;
            wait_for("empty copy", PATIENCE, || Ok((scene.copy.earliest(ID)?.0 == 9).then_some(())))?;
        }
        mirror.stop();
        scene.manners().versions = versions(IDS);
        recreate(&scene, [7, if is_emptied { 0 } else { 2 }])?;
        check_next_stops(&scene, State::SourceRecreated)?;
        if !is_emptied {
            check_kept(&scene)?;
        }
    }
    Ok(())
}

#[test]
fn a_copy_without_an_id_follows_the_settings_and_partitions_of_its_own_topic() -> anyhow::Result<()> {
    let scene = Scene::new(versions(NO_IDS))?;
    scene.source.create_topic("t", 2, KEPT)?;
    let mirror = || once(config(&scene.address, &scene.target, "t")?);
    mirror()?;
    // The copy is empty at first, and then has batches in its last partition.
    for wanted in [OTHER_RETENTION, "-1"] {
        alter(&scene.source, "t", ("retention.ms", Some(wanted)), false)?;
        produce(&scene.source, ("t", 1), 1)?;
        mirror()?;
        assert_eq!(retention(&scene)?, wanted);
    }
    let third = CreatePartitionsTopic::default().with_name(name("t")).with_count(3).with_assignments(None);
    scene.source.call(&CreatePartitionsRequest::default().with_topics(vec![third]))?;
    produce(&scene.source, ("t", 2), 1)?;
    mirror()?;
    assert_eq!(scene.copy.latest(("t", 2))?.0, 3);
    Ok(())
}

#[test]
fn a_copy_without_an_id_is_not_promoted_before_a_mirror_has_reported_its_source() -> anyhow::Result<()> {
    let scene = Scene::new(versions(NO_IDS))?;
    let no_id = [("produce.at.offset.source.topic.id", "AAAAAAAAAAAAAAAAAAAAAA")];
    scene.copy.create_topic("t", 1, &[EXACT, &no_id].concat())?;
    scene.expect("promote t --output json", 1, &["source-unknown"])?;
    scene.copy.create_topic("unmirrored", 1, EXACT)?;
    scene.expect("promote unmirrored", 0, &[])?;
    scene.source.create_topic("t", 1, KEPT)?;
    once(config(&scene.address, &scene.target, "t")?)?;
    scene.expect("promote t", 0, &[])
}

/// The new topic has a later leader epoch, so that its batches do not contradict those of the copy.
#[test]
fn an_empty_partition_of_a_topic_that_was_missing_needs_a_copied_batch() -> anyhow::Result<()> {
    let (scene, mirror) = checked_often()?;
    scene.manners().knows_no_topics = true;
    mirror.until_state(ID, State::SourceRecreated)?;
    delete_topic(&scene.source, "t")?;
    scene.source.create_topic("t", 2, &[EXACT, KEPT].concat())?;
    for index in 0..2 {
        let step = Step { at: (0, -1), batches: &[(0, 4, &["x"])], epoch: 4, end: 1, ..Step::default() };
        write(&scene.source, ("t", index), &step)?;
    }
    scene.manners().knows_no_topics = false;
    let is_replaced =
        |one: &PartitionStatus| one.reason.as_ref().is_some_and(|why| why.contains("it was missing"));
    mirror.until("two stops", |all| all.partitions.iter().all(is_replaced))?;
    assert_eq!(scene.copy.latest(("t", 1))?.0, 0);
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
    let (scene, mirror) = mirrored(NO_IDS)?;
    let other = ("t", 1);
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
            false => check_stops(&scene, mirror, State::SourceDataLost).and_then(|()| check_kept(&scene))?,
        }
    }
    Ok(())
}

#[test]
fn a_topic_that_seemed_deleted_continues_if_it_has_the_copied_batches() -> anyhow::Result<()> {
    let (scene, mirror) = checked_often()?;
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
    // An empty partition is at its end before it has its leader epoch.
    once(config(&scene.address, &scene.target, "t")?)?;
    let folder = tempfile::tempdir()?;
    let verify = format!("verify --topics t --state {}", folder.path().join("state").display());
    scene.expect(&verify, 0, &["identical"])?;
    recreate(&scene, [3, 0])?;
    scene.expect(&verify, 1, &["diverged"])
}
