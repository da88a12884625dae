//! Migrations that are stopped or killed, and then continued or undone.

use super::journeys::no_host_remains;
use anyhow::ensure;
use rustix::process::Signal;
use verbatim_tests::kafka::target::Target;
use verbatim_tests::migration::{Applications, Clusters, Ledger, Mode};

pub(super) fn a_kill_in_every_phase_loses_nothing(
    clusters: &Clusters,
    mode: Mode,
    topic: &str,
) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let mut ledger = Ledger::default();
    old.run(&format!("create {topic} 3 1"))?;
    for (name, cluster, option) in [("first", old, ""), ("second", new, "--back")] {
        let applications = Applications::start(cluster, topic, name, Applications::ALL)?;
        // Each folder stands for another machine.
        let start = |phase: &str, confirmation: &str| {
            let data = if mode == Mode::Exact { format!("--data {topic}/{phase}") } else { String::new() };
            clusters.migrate(mode, topic, &format!("{option} {confirmation} {data}"))
        };
        for phase in ["preparing", "copying", "waiting"] {
            start(phase, "")?.reaches_at_least(phase)?;
        }
        start("waiting", "--yes")?.reaches("cutting-over")?;
        applications.stop(&mut ledger)?;
        for phase in ["promoting", "finishing"] {
            start(phase, "--yes")?.reaches_at_least(phase)?;
        }
        start("end", "--yes")?.end(0)?;
        no_host_remains(clusters)?;
    }
    Applications::start(old, topic, "third", Applications::ALL)?.drain(&mut ledger)?;
    ledger.check()
}

pub(super) fn an_abort_undoes_everything(clusters: &Clusters, mode: Mode, topic: &str) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let mut ledger = Ledger::default();
    old.run(&format!("create {topic} 2 1\n acl ALLOW reader READ TOPIC {topic}"))?;
    let applications = Applications::start(old, topic, "first", "idempotent classic")?;
    let before = [traces(old, topic)?, traces(new, topic)?];
    let mut migration = clusters.migrate(mode, topic, "--acls --fence --yes")?;
    migration.until("fence", |status| status["is_fenced"] == true)?;
    ensure!(traces(old, topic)? != before[0] && traces(new, topic)?.len() >= 3, "nothing was changed");
    drop(migration);

    clusters.migrate(mode, topic, "--acls --abort")?.end(0)?;
    let after = [traces(old, topic)?, traces(new, topic)?];
    ensure!(after == before, "{before:?} has become {after:?}");
    no_host_remains(clusters)?;
    applications.stop(&mut ledger)?;

    let mut migration = clusters.migrate(mode, topic, "")?;
    migration.reaches("waiting")?;
    migration.signal(Signal::INT)?;
    migration.end(1)?.says(&["the same command continues"])?;
    clusters.migrate(mode, topic, "--yes --quiet-ms 1000")?.end(0)?;
    clusters.migrate(mode, topic, "--abort")?.end(1)?.says(&["cannot be undone"])?;
    // A repetition keeps a reset at the target.
    let group = format!("{topic}-classic");
    let again = "--yes --quiet-ms 1000";
    old.run(&format!("commit {topic}-idle {topic} 0 2"))?;
    clusters.migrate(mode, topic, again)?.end(0)?;
    ensure!(new.run(&format!("offset {topic}-idle {topic} 0"))? == "2", "a late commit was not moved");
    let copied = new.run(&format!("offset {group} {topic} 0"))?;
    new.run(&format!("commit {group} {topic} 0 0"))?;
    clusters.migrate(mode, topic, again)?.end(0)?;
    ensure!(new.run(&format!("offset {group} {topic} 0"))? == "0", "a reset was undone");
    new.run(&format!("commit {group} {topic} 0 {copied}"))?;
    Applications::start(new, topic, "second", "idempotent classic")?.drain(&mut ledger)?;
    ledger.check()
}

pub(super) fn an_abort_keeps_foreign_records(
    clusters: &Clusters,
    mode: Mode,
    topic: &str,
) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let mut ledger = Ledger::default();
    old.run(&format!("create {topic} 2 1"))?;
    Applications::start(old, topic, "first", "idempotent transactional classic")?.stop(&mut ledger)?;
    let mut migration = clusters.migrate(mode, topic, "--fence --yes --quiet-ms 600000")?;
    migration.until("fence", |status| status["is_fenced"] == true)?;
    drop(migration);

    // The operator is a super user, whom the protection of the copy does not stop.
    new.run(&format!("put {topic} only-here value"))?;
    for attempt in ["second", "third"] {
        let ended = clusters.migrate(mode, topic, "--abort")?.end(1)?;
        ended.says(&[topic, "record"])?;
        ensure!(new.run(&format!("keys {topic}"))?.contains("only-here"), "the record is lost: {ended}");
        Applications::start(old, topic, attempt, "idempotent classic")?.drain(&mut ledger)?;
    }
    ledger.check()
}

/// Lists the topic if it exists, and the ACLs and groups with its name.
pub(super) fn traces(cluster: &Target, topic: &str) -> anyhow::Result<Vec<String>> {
    let listed = [cluster.run("acls")?, cluster.run("groups")?].join(",");
    let mut found: Vec<String> = listed
        .split([',', ';', '[', ']'])
        .filter(|one| one.contains(topic))
        .map(|one| one.trim().to_owned())
        .collect();
    found.sort_unstable();
    let exists = verbatim_tests::responses::leader(&cluster.kafka.addresses(), (topic, 0)).is_ok();
    found.extend(exists.then(|| topic.to_owned()));
    Ok(found)
}
