//! Mirroring from a source that is itself a copy, and lags behind what its own source has declared.

use super::pair::{Pair, Running, Step, states, write};
use std::thread;
use verbatim_fakes::Random;
use verbatim_mirror::mirror::state::State;

const EXACT: &[(&str, &str)] = &[("produce.at.offset", "true")];

/// Creates a source with epoch 3 up to offset 10. Its own source has epoch 7 and ends at `end`.
fn lagging(pair: &Pair, topic: &str, end: i64) -> anyhow::Result<()> {
    pair.source.create_topic(topic, 1, EXACT)?;
    let batches: &[(i64, i32, &[&str])] = &[(0, 3, &["a", "b"]), (9, 3, &["c"])];
    write(&pair.source, (topic, 0), &Step { at: (0, -1), batches, epoch: 7, end, ..Step::default() })
}

/// Writes the remaining data: epoch 4 without data from offset 12 on, epoch 5 from 14 on with data from 17 on, and
/// finally epoch 7.
fn the_rest(pair: &Pair, topic: &str) -> anyhow::Result<()> {
    let entries: &[(i32, i64)] = &[(4, 12), (5, 14)];
    let batches: &[_] = &[(17, 5, &["d"] as &[&str])];
    let more = Step { at: (10, 3), batches, entries, epoch: 7, end: 100, ..Step::default() };
    write(&pair.source, (topic, 0), &more)?;
    let entries: &[(i32, i64)] = &[(6, 20), (7, 25)];
    let batches: &[_] = &[(30, 7, &["e", "f"] as &[&str])];
    let more = Step { at: (18, 5), batches, entries, epoch: 7, end: 100, ..Step::default() };
    write(&pair.source, (topic, 0), &more)?;
    let gap =
        Step { at: (32, 7), entries: &[(9, 33)], end_to: Some(40), epoch: 9, end: 40, ..Step::default() };
    write(&pair.source, (topic, 0), &gap)
}

#[test]
fn epochs_below_the_declared_one_keep_their_start_offsets() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    lagging(&pair, "live", 100)?;
    let mirror = Running::start(pair.config(&["live"])?)?;
    mirror.until("the existing data", |snapshot| snapshot.partitions.iter().any(|one| one.end == 10))?;
    the_rest(&pair, "live")?;
    mirror.until_end(("live", 0), 40)?;
    mirror.stop();
    pair.check_whole("live", 0)?;

    lagging(&pair, "stepwise", 100)?;
    pair.once(&["stepwise"])?;
    the_rest(&pair, "stepwise")?;
    let snapshot = pair.once(&["stepwise"])?;
    assert_eq!(states(&snapshot), [("stepwise", 0, State::CaughtUp)], "{snapshot:#?}");
    pair.check_whole("stepwise", 0)?;
    pair.stop()
}

#[test]
fn an_epoch_that_is_only_declared_has_no_entry() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    lagging(&pair, "shown", 10)?;
    let mirror = Running::start(pair.config(&["shown"])?)?;
    mirror.until_end(("shown", 0), 10)?;
    the_rest(&pair, "shown")?;
    mirror.until_end(("shown", 0), 40)?;
    mirror.stop();
    pair.check_whole("shown", 0)?;
    pair.stop()
}

/// The mirror's information about the leader may be older than the first batch, which begins the first leader epoch.
#[test]
fn a_source_that_receives_its_first_batch_during_mirroring_is_copied() -> anyhow::Result<()> {
    let mut random = Random::announced("a_source_that_receives_its_first_batch_during_mirroring_is_copied");
    let pair = Pair::new()?;
    for round in 0..20 {
        let topic = format!("new-{round}");
        pair.source.create_topic(&topic, 1, EXACT)?;
        let mirror = Running::start(pair.config(&[&topic])?)?;
        thread::sleep(random.millis(0, 40));
        let batches: &[(i64, i32, &[&str])] = &[(0, 3, &["a", "b"])];
        write(
            &pair.source,
            (&topic, 0),
            &Step { at: (0, -1), batches, epoch: 3, end: 2, ..Step::default() },
        )?;
        mirror.until_end((&topic, 0), 2)?;
        mirror.stop();
        pair.check_whole(&topic, 0)?;
    }
    pair.stop()
}
