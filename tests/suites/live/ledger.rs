//! Compares what the applications have reported with the records of a cluster, which are read without a gateway.

mod permitted;
mod records;
mod tests;
mod windows;

pub(super) use self::permitted::KILL_CLUSTER;
pub(super) use self::records::Stored;
pub(super) use self::windows::{Judge, Verdict};

use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::{Application, Fleet, INPUT, Site};
use verbatim_tests::{announce, tools};

/// Stops the producers, and checks all records of a run without faults.
pub(super) fn check(site: &Site, fleet: &mut Fleet) -> anyhow::Result<()> {
    check_rest(site, fleet, Judge::default())
}

/// Stops the producers, and checks all records. Nothing is excused after the judge's last window.
pub(super) fn check_rest(site: &Site, fleet: &mut Fleet, mut judge: Judge) -> anyhow::Result<()> {
    fleet.stop(&fleet.instances(Application::is_producer))?;
    let input = read(site, INPUT, |input| records::check_input(input, &fleet.applications))?;
    let last = BTreeMap::from_iter(input.iter().map(|one| (one.key, &one.value)));
    fleet.wait_for("last record", |one| {
        let has = |(key, value): (&usize, &&String)| {
            one.records.iter().rev().any(|seen| (seen.partition, &seen.value) == (*key, *value))
        };
        one.is_producer() || last.iter().all(has)
    })?;
    let Verdict { offences, .. } = close_window(site, fleet, &mut judge, None)?;
    ensure!(offences.is_empty(), "without a fault:\n{}", offences.join("\n"));
    announce(&format!(
        "live: {} applications agree on {} records after {} switches",
        fleet.applications.len(),
        input.len(),
        site.switches
    ));
    Ok(())
}

/// Judges what the applications have reported since the last window. Fails if any topic is damaged, which no fault excuses.
pub(super) fn close_window(
    site: &Site,
    fleet: &mut Fleet,
    judge: &mut Judge,
    fault: Option<&str>,
) -> anyhow::Result<Verdict> {
    let mut outputs = Vec::new();
    for (name, application) in fleet.applications.iter().filter(|(_, one)| one.has_output()) {
        let output = read(site, name, |output| records::check_reported(output, application))?;
        outputs.push((name, application, output));
    }
    // The input grows meanwhile, so it is read last.
    let input = read(site, INPUT, |input| {
        records::check_input(input, &fleet.applications)?;
        outputs.iter().try_for_each(|(name, application, output)| {
            records::check_output(input, output, application).with_context(|| format!("its copy {name}"))
        })
    })?;
    let errors = fleet.errors.as_mut().map(std::mem::take).unwrap_or_default();
    judge.close_window(fault, &input, &fleet.applications, &errors)
}

/// Returns the committed records by key and offset, once they pass a check: an open transaction hides later ones for a moment.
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
