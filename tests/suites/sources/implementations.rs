//! Simulated sources: Redpanda's responses about epochs, remote storage that is slow, and missing parts of the protocol.

use super::config;
use super::disguise::{Scene, versions};
use crate::mirror_basic::pair::{EXACT, PATIENCE, Running, Step, only, produce, write};
use verbatim_mirror::mirror::state::State;
use verbatim_protocol::ApiKey;
use verbatim_tests::wait_for;

const ID: (&str, i32) = ("t", 0);
const TWO: &[&str] = &["a", "b"];

#[test]
fn terms_of_redpanda_without_records_or_without_a_leader_are_no_epochs_of_the_copy() -> anyhow::Result<()> {
    let histories: [&[(i32, i64)]; 4] = [
        &[(1, 2), (2, 2), (3, 4)],
        &[(1, 2), (3, 4)],
        &[(1, 0), (4, 2), (90, 2), (91, 2), (95, 4)],
        &[(2, 2), (5, 4), (7, 4), (9, 4)],
    ];
    for terms in histories {
        let scene = Scene::new(versions(7))?;
        scene.manners().terms = terms.iter().copied().collect();
        let first_to = |end| terms.iter().find(|term| term.1 == end).map_or(-1, |term| term.0);
        let first = first_to(2);
        let second = first_to(4);
        let epoch = terms.last().map_or(-1, |term| term.0);
        let batches = [(0, first, TWO), (2, second, TWO)];
        let entries = Vec::from_iter((epoch > second).then_some((epoch, 4)));
        scene.source.create_topic("t", 1, EXACT)?;
        let step =
            Step { at: (0, -1), batches: &batches, entries: &entries, epoch, end: 4, ..Step::default() };
        write(&scene.source, ID, &step)?;
        for _ in 0..2 {
            scene.expect("mirror --topics t --once", 0, &[])?;
        }
        scene.expect("verify --topics t", 0, &["identical"])?;
        assert_eq!(scene.copy.fetch_all(ID, 0)?, scene.source.fetch_all(ID, 0)?);
        for asked in first..=epoch {
            assert_eq!(
                scene.copy.epoch_end(ID, asked)?,
                scene.source.epoch_end(ID, asked)?,
                "{terms:?}: {asked}"
            );
        }
    }
    Ok(())
}

#[test]
fn slow_and_failing_remote_storage_is_copied_compared_and_verified() -> anyhow::Result<()> {
    let scene = Scene::new(versions(7))?;
    scene.source.create_topic("t", 1, &[("retention.ms", "-1")])?;
    produce(&scene.source, ID, 5)?;
    scene.manners().remote = (15, 1_500);
    for command in ["mirror --topics t --once", "mirror --topics t --once", "verify --topics t"] {
        scene.manners().failures = 2;
        scene.expect(command, 0, &[])?;
        assert_eq!(scene.manners().failures, 0, "{command}");
        let listing = std::mem::take(&mut scene.manners().listing);
        let waiting = std::mem::take(&mut scene.manners().waiting);
        assert!(!waiting.is_empty() && waiting.is_disjoint(&listing), "{command}: {waiting:?}, {listing:?}");
        assert_eq!(scene.copy.fetch_all(ID, 0)?, scene.source.fetch_all(ID, 0)?);
    }
    Ok(())
}

#[test]
fn offsets_without_data_are_a_gap_only_in_a_compacted_topic() -> anyhow::Result<()> {
    let scene = Scene::new(versions(7))?;
    scene.source.create_topic("compacted", 1, &[EXACT, &[("cleanup.policy", "compact")]].concat())?;
    let step = Step { at: (0, -1), batches: &[(0, 0, TWO)], end_to: Some(9), end: 9, ..Step::default() };
    write(&scene.source, ("compacted", 0), &step)?;
    let mirror = Running::start(config(&scene.address, &scene.target, "compacted")?)?;
    mirror.until_end(("compacted", 0), 9)?;
    mirror.stop();
    scene.source.create_topic("t", 1, &[("retention.ms", "-1")])?;
    produce(&scene.source, ID, 5)?;
    scene.manners().remote = (15, i32::MAX);
    let mirror = Running::start(config(&scene.address, &scene.target, "t")?)?;
    let reason = mirror.until_state(ID, State::Waiting)?.reason.unwrap_or_default();
    assert!(reason.contains("no data from offset 0 on") && reason.contains("is not compacted"), "{reason}");
    assert_eq!(scene.copy.latest(ID)?.0, 0);
    let before = scene.manners().fetches;
    wait_for("next attempt", PATIENCE, || Ok((scene.manners().fetches > before + 2).then_some(())))?;
    let shown = mirror.until("a snapshot", |_| true)?;
    assert_eq!((only(&shown)?.state, &only(&shown)?.reason), (State::Waiting, &Some(reason)));
    scene.manners().remote = (0, 0);
    mirror.until_end(ID, 15)
}

#[test]
fn the_dry_run_names_a_source_that_cannot_be_mirrored() -> anyhow::Result<()> {
    let mut without_ends = versions(7);
    without_ends.retain(|(key, _)| *key != ApiKey::OffsetForLeaderEpoch);
    for (versions, reason) in
        [(versions(5), "reports no leader epoch"), (without_ends, "not support OffsetForLeaderEpoch")]
    {
        let scene = Scene::new(versions)?;
        scene.source.create_topic("t", 1, &[("retention.ms", "-1")])?;
        scene.expect("mirror --topics t --dry-run", 1, &[reason, "Kafka 2.1 or later"])?;
        produce(&scene.source, ID, 1)?;
        scene.expect("mirror --topics t --once", 1, &[reason])?;
    }
    Ok(())
}
