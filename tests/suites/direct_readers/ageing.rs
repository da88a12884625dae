//! Compares what remains on both sides after compaction and retention.

use super::readers::{Readers, Record, View, same_records};
use super::side::{PATIENCE, Side, both, now};
use super::topics::{HOUR, ROUNDS, SEGMENT_BYTES, Topic};
use super::{Findings, source};
use anyhow::ensure;
use std::collections::BTreeSet;
use verbatim_tests::wait_for;

/// Topics whose records expire at once. A broker has one thread for the retention of each of these policies.
const PROBES: [(&str, &str); 2] = [("probe", "delete"), ("compacted-probe", "compact,delete")];

pub(super) fn compare(
    readers: &Readers,
    sides: [&Side; 2],
    topics: &[Topic],
    findings: &mut Findings,
) -> anyhow::Result<()> {
    let partitions = || topics.iter().flat_map(|topic| topic.names().map(move |name| (topic, name)));
    source::compact_both(sides, topics)?;
    let [sources, copies] = both(sides, |side| {
        for (name, policy) in PROBES {
            side.run(&format!("create {name} 1 1 cleanup.policy={policy} retention.ms=1"))?;
        }
        readers.committed(side, topics)
    })?;
    for ((topic, name), (source, copy)) in partitions().zip(sources.iter().zip(&copies)) {
        findings.add("compaction", name, check_compaction(topic, source, copy));
    }
    for round in 0..=ROUNDS {
        let [sources_left, copies_left] = both(sides, |side| {
            expire(side, topics, round)?;
            readers.committed(side, topics)
        })?;
        let views = sources.iter().zip(&sources_left).zip(copies.iter().zip(&copies_left));
        for ((topic, name), (source, copy)) in partitions().zip(views) {
            let check = format!("retention of round {round}");
            let limit = limit(topic, round);
            findings.add(&format!("{check} at the source"), name, check_kept(limit, source));
            findings.add(&check, name, check_kept(limit, copy));
            if !topic.has_transactions && topic.policy.contains("delete") {
                findings.add(&check, name, check_removed(topic, limit, copy.1));
            }
        }
    }
    Ok(())
}

fn check_compaction(topic: &Topic, source: &View, copy: &View) -> anyhow::Result<()> {
    let keys: BTreeSet<_> = source.records.iter().map(|record| &record.key).collect();
    ensure!(!topic.is_compacted() || keys.len() == source.records.len(), "the source has replaced records");
    // Tombstones may stay longer at the copy.
    let counts =
        |record: &&Record| !topic.is_compacted() || record.value.is_some() || keys.contains(&record.key);
    same_records(&source.records, copy.records.iter().filter(counts))
}

/// Returns the time before which records expire with this round.
fn limit(topic: &Topic, round: i64) -> i64 {
    if topic.policy.contains("delete") { topic.end_of(round) + 1000 } else { 0 }
}

/// Lets the records up to this round expire, and waits until the broker has looked at all logs.
fn expire(side: &Side, topics: &[Topic], round: i64) -> anyhow::Result<()> {
    for topic in topics.iter().filter(|topic| topic.policy.contains("delete")) {
        side.run(&format!("set {} retention.ms {}", topic.name, now()? - limit(topic, round)))?;
    }
    // The second deletion belongs to a pass that began after the change, and the third shows that this pass has ended.
    for (probe, _) in PROBES.repeat(3) {
        side.run(&format!("batch {probe} 0 none {}:key:1", now()? - 1000))?;
        wait_for("deletion of an expired record", PATIENCE, || {
            side.ends((probe, 0)).map(|(start, end)| (start == end).then_some(()))
        })?;
    }
    Ok(())
}

/// Checks that only expired records at the start of a log have gone.
fn check_kept(limit: i64, (before, after): (&View, &View)) -> anyhow::Result<()> {
    ensure!(before.end == after.end, "the end has moved from {} to {}", before.end, after.end);
    let expected = before.records.iter().skip_while(|one| one.offset < after.start && one.timestamp < limit);
    same_records(expected, &after.records)
}

/// Checks that the expired records before the first other one fit into its segment and one more.
fn check_removed(topic: &Topic, limit: i64, View { start, end, records, .. }: &View) -> anyhow::Result<()> {
    let expired: Vec<&Record> = records.iter().take_while(|record| record.timestamp < limit).collect();
    if expired.len() == records.len() {
        ensure!(start == end, "everything has expired, but the offsets {start} to {end} remain");
    } else if let Some(first) = expired.first().filter(|_| !topic.is_compacted()) {
        let hours =
            expired.iter().map(|record| record.timestamp / HOUR - first.timestamp / HOUR).max().unwrap_or(0);
        let bytes: usize = expired.iter().map(|record| record.bytes).sum();
        let segment = topic.segment_ms / HOUR;
        let disorder = topic.disorder;
        ensure!(
            hours <= 2 * segment + disorder && bytes <= 2 * SEGMENT_BYTES,
            "expired records of {hours} h and {bytes} bytes remain from offset {start} on, with segments of {segment} h and a disorder of {disorder} h"
        );
    }
    Ok(())
}
