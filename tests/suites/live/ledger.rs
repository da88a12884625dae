//! Compares what the applications have reported with the records of a cluster, which are read without a gateway.

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::{Application, Fleet, INPUT, Site};
use verbatim_tests::{announce, tools};

/// A committed record. Its key is the partition to which its producer wrote it.
pub(super) struct Stored {
    key: usize,
    offset: u64,
    pub(super) value: String,
}

#[derive(Deserialize)]
struct Sent {
    id: String,
    round: u64,
}

/// Stops the producers, and checks all records. Only if errors are tolerated may a group without transactions read one twice.
pub(super) fn check(site: &Site, fleet: &mut Fleet) -> anyhow::Result<()> {
    fleet.stop(&fleet.instances(Application::is_producer))?;
    let (input, is_strict) = (check_so_far(site, fleet)?, fleet.tolerated.is_none());
    let acknowledged: usize =
        fleet.applications.values().filter(|one| one.is_producer()).map(|one| one.records.len()).sum();
    let last = BTreeMap::from_iter(input.iter().map(|one| (one.key, &one.value)));
    fleet.wait_for("last record", |one| {
        let has = |(key, value): (&usize, &&String)| {
            one.records.iter().rev().any(|seen| (seen.partition, &seen.value) == (*key, *value))
        };
        one.is_producer() || last.iter().all(has)
    })?;
    for (name, application) in &fleet.applications {
        if application.has_output() {
            read(site, name, |output| check_output(&input, output, application))?;
        }
        if !application.is_producer() && (is_strict || !application.has_output()) {
            let (all, mut known) = (
                application.records.iter().map(|seen| (seen.partition, seen.value.as_str())),
                BTreeSet::new(),
            );
            compare(&input, all.filter(|one| is_strict || known.insert(*one)).collect())
                .with_context(|| format!("the group {name}"))?;
            if application.records.len() > input.len() {
                announce(&format!(
                    "live: {name} has read {} records again",
                    application.records.len() - input.len()
                ));
            }
        }
    }
    ensure!(
        !is_strict || input.len() == acknowledged,
        "{} records are stored, and {acknowledged} acknowledged",
        input.len()
    );
    announce(&format!(
        "live: {} applications agree on {acknowledged} records after {} switches",
        fleet.applications.len(),
        site.switches
    ));
    Ok(())
}

/// Checks that the input has each record that was acknowledged or read until now once, in order and at its offset, and returns it.
pub(super) fn check_so_far(site: &Site, fleet: &Fleet) -> anyhow::Result<Vec<Stored>> {
    // An open transaction hides later records for a moment.
    read(site, INPUT, |input| {
        check_order(input)?;
        let offsets = BTreeMap::from_iter(input.iter().map(|one| ((one.key, &one.value), one.offset)));
        for (name, application) in &fleet.applications {
            for seen in &application.records {
                let stored = offsets
                    .get(&(seen.partition, &seen.value))
                    .with_context(|| format!("{name}: lost {seen:?}"))?;
                ensure!(
                    seen.offset.is_none_or(|offset| offset == *stored),
                    "{name}: {seen:?} is stored at {stored}"
                );
            }
        }
        Ok(())
    })
}

/// Returns the committed records by key and offset, once they pass a check.
pub(super) fn read(
    site: &Site,
    topic: &str,
    check: impl Fn(&[Stored]) -> anyhow::Result<()>,
) -> anyhow::Result<Vec<Stored>> {
    let began = Instant::now();
    loop {
        match read_once(site, topic).and_then(|all| check(&all).map(|()| all)) {
            Err(_) if began.elapsed() < PATIENCE / 2 => std::thread::sleep(Duration::from_millis(500)),
            result => return result.with_context(|| format!("the topic {topic}")),
        }
    }
}

fn read_once(site: &Site, topic: &str) -> anyhow::Result<Vec<Stored>> {
    let line = format!(
        "-C -e -b {} -t {topic} -X isolation.level=read_committed -X fetch.wait.max.ms=10 -f %k|%o|%s\n",
        site.active().kafka.bootstrap()
    );
    let printed = tools::find("kcat")?.context("no kcat")?.succeed(&Vec::from_iter(line.split(' ')))?;
    let parse = |line: &str| {
        let mut fields = line.split('|');
        Some(Stored {
            key: fields.next()?.parse().ok()?,
            offset: fields.next()?.parse().ok()?,
            value: fields.next()?.to_owned(),
        })
    };
    let mut all = printed
        .lines()
        .map(|line| parse(line).context(line.to_owned()))
        .collect::<anyhow::Result<Vec<_>>>()?;
    all.sort_by_key(|one| one.key);
    Ok(all)
}

fn check_order(input: &[Stored]) -> anyhow::Result<()> {
    let mut last = BTreeMap::new();
    for Stored { key, offset, value } in input {
        let Sent { id, round } = serde_json::from_str(value)?;
        ensure!(id != "aborted", "{value} is committed at {offset} of partition {key}");
        let before = last.insert((key, id), round);
        ensure!(before < Some(round), "{value} at {offset} of partition {key} follows the round {before:?}");
    }
    Ok(())
}

fn check_output(input: &[Stored], output: &[Stored], application: &Application) -> anyhow::Result<()> {
    let mut values = Vec::new();
    for (count, one) in output.chunk_by(|one, next| one.key == next.key).flat_map(|same| (1..).zip(same)) {
        let prefix = if application.role == "stream" { format!("{count}#") } else { String::new() };
        values.push((
            one.key,
            one.value
                .strip_prefix(&prefix)
                .with_context(|| format!("{} is record {count} of its key", one.value))?,
        ));
    }
    compare(input, values)
}

fn compare(input: &[Stored], mut found: Vec<(usize, &str)>) -> anyhow::Result<()> {
    found.sort_by_key(|(key, _)| *key);
    let counts = format!("{} records instead of {}", found.len(), input.len());
    for (Stored { key, offset, value }, found) in input.iter().zip(&found) {
        ensure!(
            (*key, value.as_str()) == *found,
            "{found:?} in the place of {value} at {offset} of partition {key}; {counts}"
        );
    }
    ensure!(found.len() == input.len(), counts);
    Ok(())
}
