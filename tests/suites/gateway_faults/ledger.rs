//! Compares what the applications were told with what the brokers have stored.

use super::application::{ACKNOWLEDGED, Application};
use super::load::{Load, MAY_REPEAT, NEVER_REFUSED};
use super::rules::judged;
use super::site::{Site, eventually};
use super::{INPUT, OUTPUT};
use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use verbatim_tests::{BesideLog as _, announce};

const REFUSED: &str = "INVALID_RECORD";

/// The value of a record.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Sent {
    /// Without it, the record is refused.
    pub(super) id: Option<String>,
    pub(super) producer: String,
    pub(super) partition: u8,
    pub(super) number: usize,
    /// The last generation of the rule whose deployment had succeeded.
    pub(super) generation: u32,
}

impl Sent {
    /// Reads a value with or without the suffixes of the rule.
    pub(super) fn read(value: &str) -> anyhow::Result<Self> {
        serde_json::from_str(value.split('#').next().unwrap_or(value)).with_context(|| value.to_owned())
    }
}

pub(super) fn check(site: &Site, load: &Load) -> anyhow::Result<()> {
    load.wait_for_results()?;
    let input = site.read(INPUT)?;
    let stored = as_sent(&input)?;
    let checked = load
        .producers
        .iter()
        .map(|one| check_producer(one, &stored).context(one.name).beside(one.name, || one.log()));
    let failures = Vec::from_iter(checked.filter_map(Result::err).map(|error| format!("{error:#}")));
    let output = eventually("complete output", || {
        let output = site.read(OUTPUT)?;
        ensure!(output.len() >= input.len(), "{} of {} records", output.len(), input.len());
        Ok(output)
    })?;
    announce_results(&load.copier)?;
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    compare(input.iter().map(String::as_str).collect(), as_sent(&output)?).context(load.copier.name)
}

/// Checks that both rules have judged each value, in a generation that was not outdated, and removes the last suffix.
fn as_sent(stored: &[String]) -> anyhow::Result<Vec<&str>> {
    let checked = stored.iter().map(|stored| {
        let (value, generation) = judged(stored).with_context(|| format!("unjudged: {stored}"))?;
        let sent = Sent::read(value)?;
        ensure!(sent.id.is_some(), "stored although it is invalid: {stored}");
        ensure!(generation >= sent.generation, "judged by an outdated rule: {stored}");
        Ok(value)
    });
    checked.collect()
}

fn check_producer(producer: &Application, stored: &[&str]) -> anyhow::Result<()> {
    announce_results(producer)?;
    let (mut acknowledged, failed): (Vec<_>, Vec<_>) =
        producer.results()?.into_iter().partition(|(_, result)| result == ACKNOWLEDGED);
    ensure!(failed.is_empty() == (producer.name == NEVER_REFUSED), "the first failure: {:?}", failed.first());
    for (value, error) in &failed {
        ensure!(error == REFUSED && Sent::read(value)?.partition == 0, "{value} has failed with {error}");
    }
    acknowledged.sort_by_cached_key(|(value, _)| Sent::read(value).ok().map(|sent| sent.number));
    let mut own = Vec::from_iter(stored.iter().copied().filter(|value| value.contains(producer.name)));
    if producer.name == MAY_REPEAT {
        let all = own.len();
        let mut seen = BTreeSet::new();
        own.retain(|value| seen.insert(*value));
        announce(&format!("gateway_faults: {MAY_REPEAT} has repeated {} records", all - own.len()));
    }
    compare(acknowledged.iter().map(|(value, _)| value.as_str()).collect(), own)
}

/// Checks that each partition has exactly the expected values, in their order.
fn compare<'a>(mut expected: Vec<&'a str>, mut found: Vec<&'a str>) -> anyhow::Result<()> {
    for values in [&mut expected, &mut found] {
        values.sort_by_cached_key(|value| Sent::read(value).ok().map(|sent| sent.partition));
    }
    let known = BTreeSet::from_iter(&expected);
    let mut seen = BTreeSet::new();
    let repeated = Vec::from_iter(found.iter().filter(|value| !seen.insert(*value)));
    let sample = |values: Vec<&&str>| format!("{} {:?}", values.len(), Vec::from_iter(values.iter().take(3)));
    ensure!(
        expected == found,
        "lost {}, repeated {}, unexpected {}, first difference {:?}",
        sample(known.difference(&seen).copied().collect()),
        sample(repeated),
        sample(seen.difference(&known).copied().collect()),
        expected.iter().zip(&found).find(|(expected, found)| expected != found)
    );
    Ok(())
}

fn announce_results(application: &Application) -> anyhow::Result<()> {
    let mut counts = BTreeMap::<String, usize>::new();
    application.results()?.into_iter().for_each(|(_, result)| *counts.entry(result).or_default() += 1);
    announce(&format!("gateway_faults: {}: {counts:?}", application.name));
    Ok(())
}
