//! Libraries that cannot hide a new leader or coordinator move between clusters of several brokers, with their default settings.

mod connect;
mod routing;

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use verbatim_protocol::messages::{GroupId, OffsetFetchRequest};
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::tools::Tool;
use verbatim_tests::{BesideLog as _, announce, bench, soak, tools, wait_for};

use self::connect::Connect;
use super::secured::{Secured, on_site};
use crate::gateway_faults::application::Application;

/// The programs of `tools/defaults`.
const LIBRARIES: [&str; 7] =
    ["sarama", "kafka-go", "kafkajs", "kafka-python-2.0", "kafka-python", "aiokafka", "java-2.4"];
pub(super) const PARTITIONS: i32 = 4;

/// Returns the programs of the libraries and of Connect.
fn programs() -> anyhow::Result<Option<(Vec<Tool>, Tool)>> {
    let found = LIBRARIES.map(|name| tools::find(&format!("defaults-{name}")));
    let Some(programs) = found.into_iter().collect::<anyhow::Result<Option<Vec<_>>>>()? else {
        return Ok(None);
    };
    Ok(tools::find("connect-worker")?.map(|worker| (programs, worker)))
}

/// Returns clusters without security, with their topics.
fn prepare() -> anyhow::Result<Option<Plain>> {
    let Some(site) = Plain::start(2, [Duration::ZERO; 2])? else { return Ok(None) };
    let broker = bench::client(site.active())?;
    for topic in LIBRARIES.into_iter().chain([connect::TOPIC]) {
        broker.create_topic(topic, PARTITIONS, &[])?;
    }
    // Its records have an old timestamp.
    broker.create_topic(routing::TOPIC, PARTITIONS, &[("retention.ms", "-1")])?;
    Ok(Some(site))
}

fn start(
    bootstrap: &str,
    programs: &[Tool],
    adapt: impl Fn(Command) -> Command,
) -> anyhow::Result<Vec<Application>> {
    let started = LIBRARIES.iter().zip(programs).map(|(name, tool)| {
        Application::start(name, adapt(Command::new(tool.program())).args([bootstrap, name]))
    });
    started.collect()
}

/// Allows KafkaJS to join its group again, as it does after any change of leader.
fn announce_waves(all: &[Application]) -> anyhow::Result<()> {
    all.iter().filter(|one| one.name == "kafkajs").try_for_each(|one| one.send(0, "waves"))
}

/// Returns the option that names the topics or the groups of all libraries.
fn wave(kind: &str) -> String {
    format!("--wave {}", LIBRARIES.map(|name| format!("{kind}:{name}")).join(","))
}

#[test]
#[ignore = "long: waits for a session at each restart"]
fn all_libraries_restart_between_waves() -> anyhow::Result<()> {
    let Some((programs, worker)) = programs()? else { return Ok(()) };
    on_site(3, |site| {
        let topics = [&LIBRARIES[..], &[connect::TOPIC]].concat();
        restart_between_waves(
            &Secured::prepare(site, &topics, PARTITIONS, &["worker", "connect-"])?,
            &programs,
            &worker,
        )
    })
}

fn restart_between_waves(secured: &Secured<'_>, programs: &[Tool], worker: &Tool) -> anyhow::Result<()> {
    let mut connect = Connect::start_secured(worker, secured)?;
    let mut read = [0; LIBRARIES.len()];
    let topics = format!("{},topic:{}", wave("topic"), connect::TOPIC);
    let groups = format!("{},{}", wave("group"), connect::GROUPS);
    for options in [&topics, &groups, &format!("--back {topics}"), ""] {
        let all = start(&secured.site.bootstrap, programs, |command| secured.logged_in(command))?;
        announce_waves(&all)?;
        all.iter().try_for_each(wait_for_progress).with_context(|| format!("before `{options}`"))?;
        connect.feed_during(|| secured.move_wave(options))?;
        all.iter().try_for_each(wait_for_progress).with_context(|| format!("after `{options}`"))?;
        all.iter().try_for_each(|one| one.send(0, "stop"))?;
        for (one, read) in all.iter().zip(&mut read) {
            check(one).beside(one.name, || one.log())?;
            *read += i64::try_from(lines(one, "read")?.len())?;
            wait_for("last commit", PATIENCE, || Ok((committed(secured, one.name)? == *read).then_some(())))
                .context(one.name)?;
        }
        drop(all);
        connect = connect.restart(worker, secured)?;
    }
    connect.check()
}

fn committed(secured: &Secured<'_>, group: &'static str) -> anyhow::Result<i64> {
    let request = OffsetFetchRequest::default().with_group_id(GroupId(group.into())).with_topics(None);
    let found = secured.client()?.send((5, 5), &request)?;
    Ok(found.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.committed_offset).sum())
}

#[test]
fn no_library_notices_a_round_trip() -> anyhow::Result<()> {
    let Some((programs, worker)) = programs()? else { return Ok(()) };
    let Some(mut site) = prepare()? else { return Ok(()) };
    let all = start(&site.gateway.bootstrap(), &programs, |command| command)?;
    let connect = Connect::start(&worker, &site.gateway.bootstrap())?;
    all.iter().try_for_each(wait_for_progress).context("before the first switch")?;
    for number in 1..=if soak() { 8 } else { 2 } {
        let command = site.migrate("--groups .* --yes")?;
        let ended = connect.feed_during(|| site.end_switch(command))?;
        announce(&format!("live: switch {number} has taken {} ms", ended.last("migration")?["pause_ms"]));
        all.iter().try_for_each(wait_for_progress).with_context(|| format!("after switch {number}"))?;
        routing::any_broker_serves_any_request(&site, PARTITIONS)?;
        routing::a_large_fetch_has_no_epochs(&site)?;
    }
    announce_waves(&all)?;
    for options in [&wave("topic"), "--back"] {
        connect.feed_during(|| site.move_wave(options))?;
        all.iter().try_for_each(wait_for_progress).with_context(|| format!("after `{options}`"))?;
    }
    all.iter().try_for_each(|one| one.send(0, "stop"))?;
    connect.check()?;
    routing::a_former_leader_gets_no_fetch(&site)?;
    routing::a_former_leader_gets_no_unacknowledged_write(&site)?;
    routing::an_elected_leader_keeps_its_writes(&site)?;
    let faults = Vec::from_iter(all.iter().filter_map(|one| check(one).beside(one.name, || one.log()).err()));
    ensure!(faults.is_empty(), "{faults:#?}");
    Ok(())
}

/// Returns the rest of the lines that begin with this word.
fn lines(application: &Application, kind: &str) -> anyhow::Result<Vec<String>> {
    Ok(application.results()?.into_iter().filter(|(its, _)| its == kind).map(|(_, rest)| rest).collect())
}

/// Waits for further records of all partitions.
pub(super) fn wait_for_progress(application: &Application) -> anyhow::Result<()> {
    let before = lines(application, "read")?.len();
    let waited = wait_for("records", PATIENCE, || {
        let errors = lines(application, "error")?;
        ensure!(errors.is_empty(), "{errors:?}");
        let read = lines(application, "read")?;
        numbers(&read)?;
        let has = |partition| read.iter().skip(before).any(|line| line.starts_with(&format!("{partition} ")));
        Ok((0..PARTITIONS).all(has).then_some(()))
    });
    waited.context(application.name).beside(application.name, || application.log())
}

/// Checks that the only member of its group has read each record once and in order, without an error.
pub(super) fn check(application: &Application) -> anyhow::Result<()> {
    let name = application.name;
    let (written, read) = wait_for(&format!("last records of {name}"), PATIENCE, || {
        let written = lines(application, "wrote")?.pop();
        let read = lines(application, "read")?;
        let written = written.map(|count| count.parse::<usize>()).transpose()?;
        Ok(written.filter(|written| read.len() >= *written).map(|written| (written, read)))
    })?;
    let errors = lines(application, "error")?;
    ensure!(errors.is_empty(), "{name}: {errors:?}");
    let mut numbers = numbers(&read).context(name)?;
    numbers.sort_unstable();
    ensure!(numbers.into_iter().eq(0..written), "{name} has not read each of {written} records once");
    announce(&format!("live: {name} has read {written} records once and in order"));
    Ok(())
}

/// Returns the numbers that were read, which must rise in each partition.
fn numbers(read: &[String]) -> anyhow::Result<Vec<usize>> {
    let mut last = BTreeMap::new();
    let mut numbers = Vec::new();
    for line in read {
        let (partition, number) = line.split_once(' ').context("no number")?;
        let number: usize = number.parse()?;
        if let Some(earlier) = last.insert(partition, number).filter(|earlier| *earlier >= number) {
            let how = if numbers.contains(&number) { "again" } else { "for the first time" };
            bail!("{number} was read {how} after {earlier} in partition {partition}");
        }
        numbers.push(number);
    }
    Ok(numbers)
}
