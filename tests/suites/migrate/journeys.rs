//! Migrations in which nothing goes wrong.

use anyhow::ensure;
use rustix::process::Signal;
use serde_json::json;
use verbatim_tests::client::Client;
use verbatim_tests::migration::{Applications, Clusters, Ended, Ledger, Migrating, Mode};

pub(super) fn there_and_back_and_there(clusters: &Clusters, mode: Mode, topic: &str) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let mut ledger = Ledger::default();
    old.run(&format!("create {topic} 3 1 retention.ms=86400000"))?;
    let applications = Applications::start(old, topic, "first", Applications::ALL)?;
    let mut there = clusters.migrate(mode, topic, "")?;
    let groups = json!([format!("{topic}-classic"), format!("{topic}-consumer")]);
    there.until("status with the applications", |status| {
        status["phase"] == "waiting"
            && status["written"] == json!([topic])
            && status["active_groups"] == groups
    })?;
    applications.stop(&mut ledger)?;
    there.confirm()?;
    let ended = there.end(0)?;
    ensure!(ended.last("migration")?["groups"] == groups, "{ended}");
    no_host_remains(clusters)?;

    for (name, cluster, option) in [("second", new, "--back"), ("third", old, "")] {
        let applications = Applications::start(cluster, topic, name, Applications::ALL)?;
        let mut migration = clusters.migrate(mode, topic, &format!("--yes {option}"))?;
        migration.reaches("cutting-over")?;
        let written = applications.stop(&mut ledger)?;
        let ended = migration.end(0)?;
        ensure!(copied(&ended)? == Some(written), "not only the {written} new records were copied: {ended}");
    }
    Applications::start(new, topic, "fourth", Applications::ALL)?.drain(&mut ledger)?;
    for cluster in [old, new] {
        ensure!(cluster.run(&format!("setting {topic} retention.ms"))?.contains("86400000"));
    }
    ledger.check()
}

pub(super) fn topics_move_in_waves(clusters: &Clusters, mode: Mode, prefix: &str) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let [first, second] = ["a", "b"].map(|end| format!("{prefix}-{end}"));
    let mut early = Ledger::default();
    let mut late = Ledger::default();
    old.run(&format!("create {first} 2 1\n create {second} 2 1"))?;
    let staying = Applications::start(old, &second, "old", Applications::ALL)?;
    Applications::start(old, &first, "old", Applications::ALL)?.stop(&mut early)?;
    clusters.migrate(mode, &first, "--yes")?.end(0)?;

    // The pattern of the second wave includes the first.
    let moved = Applications::start(new, &first, "new", Applications::ALL)?;
    staying.stop(&mut late)?;
    clusters.migrate(mode, &format!("{prefix}-."), "--yes")?.end(0)?;
    moved.drain(&mut early)?;
    Applications::start(new, &second, "new", Applications::ALL)?.drain(&mut late)?;
    early.check().and(late.check())
}

pub(super) fn a_standby_follows_the_new_cluster(
    clusters: &Clusters,
    mode: Mode,
    topic: &str,
) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let mut ledger = Ledger::default();
    let follows = |standby: &mut Migrating| {
        standby.until("standby", |status| status["is_standby"] == true && status["phase"] == "waiting")
    };
    old.run(&format!("create {topic} 2 1"))?;
    Applications::start(old, topic, "first", Applications::ALL)?.stop(&mut ledger)?;
    let mut standby = clusters.migrate(mode, topic, "--yes --keep-standby")?;
    standby.reaches("finishing")?;
    let applications = Applications::start(new, topic, "second", Applications::ALL)?;
    follows(&mut standby)?;
    drop(standby);

    let mut standby = clusters.migrate(mode, topic, "--yes --keep-standby")?;
    applications.stop(&mut ledger)?;
    follows(&mut standby)?;
    standby.signal(Signal::INT)?;
    standby.end(0)?;
    let ended = clusters.migrate(mode, topic, "--yes --back")?.end(0)?;
    ensure!(copied(&ended)? == Some(0), "the standby had not copied everything: {ended}");
    Applications::start(old, topic, "third", Applications::ALL)?.drain(&mut ledger)?;
    ledger.check()
}

/// Returns the number of records that a migration of one topic has copied.
fn copied(ended: &Ended) -> anyhow::Result<Option<usize>> {
    let count = ended.last("migration")?.pointer("/topics/0/records");
    Ok(count.and_then(|count| count.as_u64()?.try_into().ok()))
}

pub(super) fn no_host_remains(clusters: &Clusters) -> anyhow::Result<()> {
    let addresses = clusters.new.kafka.addresses();
    for address in &addresses {
        let has_left = || Ok((Client::connect(*address)?.brokers()? == addresses.len()).then_some(()));
        verbatim_tests::wait_for("cluster without a host", verbatim_tests::migration::PATIENCE, has_left)?;
    }
    for entry in clusters.folder().read_dir()? {
        let name = entry?.file_name();
        ensure!(!name.to_string_lossy().starts_with("verbatim-migration"), "{name:?} remains");
    }
    Ok(())
}
