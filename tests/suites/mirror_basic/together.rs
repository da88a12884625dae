//! Two mirrors that copy the same topics into one target by mistake do not damage the copy.

use super::follows::add_partitions;
use super::pair::{EXACT, Pair, Running, Step, delete_records, once, produce, states, status, write};
use anyhow::{Context, ensure};
use std::thread;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_client::cluster::ClusterConfig;
use verbatim_mirror::mirror::state::State;
use verbatim_tests::exact::{TIMESTAMP_MS, order};
use verbatim_tests::host::Home;
use verbatim_tests::proxy::{Faults, Proxy};

const TOPIC: &str = "shared";

/// Checks that every partition has caught up and equals the source.
fn check(pair: &Pair, partitions: u32) -> anyhow::Result<()> {
    (0..partitions).try_for_each(|partition| pair.check_same(TOPIC, partition))
}

#[test]
fn two_running_mirrors_create_one_exact_copy() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    pair.source.create_topic(TOPIC, 2, &[])?;
    produce(&pair.source, (TOPIC, 0), 50)?;
    let mirrors = [Running::start(pair.config(&[TOPIC])?)?, Running::start(pair.config(&[TOPIC])?)?];
    let mut end = 150;
    for partitions in 3..=6 {
        add_partitions(&pair.source, TOPIC, partitions)?;
        produce(&pair.source, (TOPIC, partitions - 1), 20)?;
        produce(&pair.source, (TOPIC, 0), 20)?;
        end += 60;
        for mirror in &mirrors {
            mirror.until_end((TOPIC, 0), end)?;
            mirror.until_end((TOPIC, partitions - 1), 60)?;
        }
    }
    delete_records(&pair.source, TOPIC, 0, 100)?;
    verbatim_tests::wait_for("the copy's start", super::pair::PATIENCE, || {
        Ok((pair.copy.earliest((TOPIC, 0))?.0 == 100).then_some(()))
    })?;
    for mirror in mirrors {
        let last = mirror.stop();
        ensure!(states(&last) == caught_up(6), "{last:#?}");
    }
    check(&pair, 6)?;
    pair.stop()
}

#[test]
fn two_mirrors_with_once_create_one_exact_copy() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    pair.source.create_topic(TOPIC, 3, &[])?;
    for round in 1..=5 {
        (0..3).try_for_each(|partition| produce(&pair.source, (TOPIC, partition), 40))?;
        let configs = [pair.config(&[TOPIC])?, pair.config(&[TOPIC])?];
        let running = configs.map(|config| thread::spawn(|| once(config)));
        for ended in running {
            let last = ended.join().map_err(|_| anyhow::anyhow!("a mirror panicked"))??;
            ensure!(states(&last) == caught_up(3), "round {round}: {last:#?}");
        }
        check(&pair, 3)?;
    }
    pair.stop()
}

/// A mirror has read a batch but cannot write it. Meanwhile, another mirror copies the batch after the source was
/// compacted.
#[test]
fn data_copied_by_another_mirror_after_a_compaction_is_no_divergence() -> anyhow::Result<()> {
    let proxy = Proxy::bind(0, Faults::NONE)?;
    let to = Home::new()?.arguments(&["--advertise", &proxy.address().to_string()]);
    let pair = Pair::of(Home::new()?, to)?;
    proxy.forward_to(pair.to.1.address());
    let id = ("keyed", 0);
    pair.source.create_topic(id.0, 1, EXACT)?;
    pair.copy.create_topic(id.0, 1, EXACT)?;
    let grow =
        |at, end, batches| write(&pair.source, id, &Step { at, batches, epoch: 1, end, ..Step::default() });
    grow((0, -1), 2, &[(0, 1, &["a", "b"])])?;
    let mut config = pair.config(&[id.0])?;
    config.target = ClusterConfig::new([proxy.address()]);
    let mirror = Running::start(config)?;
    mirror.until("the first batch", |snapshot| status(snapshot, id).is_some_and(|found| found.end == 2))?;

    proxy.go_down();
    grow((2, 1), 4, &[(2, 1, &["c", "d"])])?;
    mirror.until("the second batch", |snapshot| {
        status(snapshot, id).is_some_and(|found| found.source_end == 4)
    })?;
    let left = NewRecord::new(1, TIMESTAMP_MS + 1).key(b"k1").value(b"d");
    let left = BatchBuilder::new(2).leader_epoch(1).last_offset_delta(1).record(left).build();
    let response = pair.copy.produce(id, Some(&order((2, 1), (0, 4), 1)), &left.context("a batch")?)?;
    ensure!(response.error_code == 0, "{response:?}");
    proxy.forward_to(pair.to.1.address());
    grow((4, 1), 5, &[(4, 1, &["e"])])?;
    mirror.until("the third batch", |snapshot| status(snapshot, id).is_some_and(|found| found.end == 5))?;
    mirror.stop();
    pair.stop()
}

fn caught_up(partitions: i32) -> Vec<(&'static str, i32, State)> {
    (0..partitions).map(|partition| (TOPIC, partition, State::CaughtUp)).collect()
}
