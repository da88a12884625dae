//! Gives the topics their history at a real broker. Its cleaner works only on request, so that the logs rest in between.

use super::side::{Side, both, now};
use super::topics::{HOUR, ROUNDS, SEGMENT_BYTES, Topic, pick};
use anyhow::{Context, ensure};
use verbatim_fakes::Random;

pub(super) fn fill(source: &Side, topics: &[Topic]) -> anyhow::Result<()> {
    let mut randoms: Vec<Random> = topics.iter().map(|topic| topic.random.clone()).collect();
    for Topic { name, partitions, segment_ms, .. } in topics {
        source.run(&format!(
            "create {name} {partitions} 1 segment.ms={segment_ms} segment.bytes={SEGMENT_BYTES} min.cleanable.dirty.ratio=1.0"
        ))?;
    }
    // The second compaction removes the tombstones of the first round.
    let names = compacted_names(topics);
    source.run(&format!("set {names} cleanup.policy compact,delete\nset {names} delete.retention.ms 0"))?;
    for round in 0..ROUNDS {
        for (topic, random) in topics.iter().zip(&mut randoms) {
            (0..topic.partitions).try_for_each(|index| write(source, topic, index, round, random))?;
        }
        if round < ROUNDS - 1 {
            compact(source, topics, round, now()?)?;
        }
    }
    for (topic, random) in topics.iter().zip(&mut randoms) {
        (0..topic.partitions).try_for_each(|index| trim(source, topic, index, random))?;
        source.run(&format!("set {} cleanup.policy {}", topic.name, topic.policy))?;
    }
    source.run(&format!("set {names} delete.retention.ms {}", 24 * HOUR)).map(drop)
}

fn write(source: &Side, topic: &Topic, index: i32, round: i64, random: &mut Random) -> anyhow::Result<()> {
    if (index, round) == (1, 0) && !topic.is_compacted() && random.one_in(2) {
        // This record will be deleted, and is newer than all that remain.
        source.run(&topic.single(index, topic.end_of(ROUNDS)))?;
    }
    if topic.is_compacted_further(index) {
        // No round is newer than the first record, so a segment of the copy may begin only after the repeated key.
        let time = if round == 0 { topic.end_of(ROUNDS) } else { topic.end_of(0) };
        source.run(&topic.single(index, time))?;
    }
    // Some compacted logs have nothing but a single record after their last gap.
    if round < ROUNDS - 1 || !topic.is_compacted() || topic.has_transactions || !random.one_in(3) {
        source.run(&topic.round(index, round, random))?;
    }
    source.ends((&topic.name, index)).map(drop)
}

/// Deletes the start of a log: maybe in the first partition, inside a batch in the second, and often everything in the third.
fn trim(source: &Side, topic: &Topic, index: i32, random: &mut Random) -> anyhow::Result<()> {
    let name = (topic.name.as_str(), index);
    let mut batches = source.batches(name)?;
    let (_, end) = source.ends(name)?;
    let stored: i64 = batches.iter().map(|batch| i64::from(batch.record_count)).sum();
    ensure!((stored < end) == topic.is_compacted(), "{name:?} has {stored} records before offset {end}");
    batches.retain(|batch| batch.last_offset_delta > 0);
    let early =
        batches.get(random.index(batches.len() / 3)).context("no batch with several records")?.base_offset;
    let start = match index {
        _ if topic.is_compacted_further(index) => 0,
        0 => pick(random, [0, early]),
        1 => early + 1,
        _ => pick(random, [end, end, end - 1, (early - 1).max(0)]),
    };
    source.run(&format!("trim {} {index} {start}", topic.name)).map(drop)
}

/// Appends the same record to the compacted partitions of both sides, and compacts everything before it.
pub(super) fn compact_both(sides: [&Side; 2], topics: &[Topic]) -> anyhow::Result<()> {
    let now = now()?;
    both(sides, |side| compact(side, topics, ROUNDS, now)).map(drop)
}

fn compact(side: &Side, topics: &[Topic], round: i64, now: i64) -> anyhow::Result<()> {
    let names = compacted_names(topics);
    let compacted = || topics.iter().filter(|topic| topic.is_compacted());
    // A broker shows a config before its logs use it, but it applies changes in order.
    side.run(&format!("set {names} segment.ms 2\nset {names} segment.ms 1"))?;
    for topic in compacted() {
        // A record begins a segment if it is newer than the first batch of the last one, which may be a marker.
        let time = if topic.has_transactions { now + 10 } else { topic.end_of(round) };
        (0..topic.partitions).try_for_each(|index| side.run(&topic.single(index, time)).map(drop))?;
    }
    side.run(&format!("set {names} min.cleanable.dirty.ratio 0.0"))?;
    compacted().flat_map(Topic::names).try_for_each(|name| side.wait_until_clean(name))?;
    side.run(&format!("set {names} min.cleanable.dirty.ratio 1.0"))?;
    compacted().try_for_each(|topic| {
        side.run(&format!("set {} segment.ms {}", topic.name, topic.segment_ms)).map(drop)
    })
}

fn compacted_names(topics: &[Topic]) -> String {
    let names = topics.iter().filter(|topic| topic.is_compacted()).map(|topic| topic.name.as_str());
    names.collect::<Vec<_>>().join(",")
}
