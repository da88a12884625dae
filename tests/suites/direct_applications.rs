//! Applications that keep their state in Kafka move with `migrate --direct`.
//!
//! After the migration, each one continues on both sides with the same input. The run at the source has never moved, and the
//! one at the target must have the same results.

pub(crate) mod connect;
mod streams;

use crate::direct_readers::side::{Name, PATIENCE, Side};
use std::thread;
use std::time::Duration;
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::{parts, wait_for};

#[test]
fn moved_applications_have_the_results_of_those_that_stayed() -> anyhow::Result<()> {
    let (Some(counter), Some(worker), Some(kcat)) =
        (tools::find("streams-count")?, tools::find("connect-worker")?, tools::find("kcat")?)
    else {
        return Ok(());
    };
    let Some([source, target]) = Side::pair()? else { return Ok(()) };
    let sides = [&source, &target];
    parts::together(
        "direct_applications",
        vec![
            ("streams", Box::new(|| streams::counts_continue(sides, &counter, &kcat))),
            ("connect", Box::new(|| connect::connectors_continue(sides, &worker, &kcat))),
        ],
    )
}

/// Returns the committed records of a topic in a format of kcat.
fn read(kcat: &Tool, side: &Side, topic: &str, format: &str) -> anyhow::Result<String> {
    let options = ["-X", "isolation.level=read_committed", "-X", "fetch.wait.max.ms=20"];
    kcat.succeed(
        &[&["-C", "-e", "-b", &side.kafka.bootstrap(), "-t", topic, "-f", format], &options[..]].concat(),
    )
}

/// Lets the cleaner compact these topics whenever they have grown.
fn compact_eagerly(side: &Side, topics: &str) -> anyhow::Result<()> {
    side.run(&format!("set {topics} segment.ms 1\nset {topics} min.cleanable.dirty.ratio 0.0")).map(drop)
}

/// Waits until the cleaner has removed records from a partition.
fn wait_for_gaps(side: &Side, name: Name<'_>) -> anyhow::Result<()> {
    until(&format!("compaction of {name:?}"), || {
        let batches = side.batches(name)?;
        let records: i64 = batches.iter().map(|batch| i64::from(batch.record_count)).sum();
        Ok(batches.last().is_some_and(|last| Some(records) < last.next_offset()))
    })
}

/// Waits for a condition that is expensive to check.
fn until(what: &str, mut holds: impl FnMut() -> anyhow::Result<bool>) -> anyhow::Result<()> {
    wait_for(what, PATIENCE, || {
        thread::sleep(Duration::from_millis(200));
        Ok(holds()?.then_some(()))
    })
}
