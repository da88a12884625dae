//! Migrations whose operator changes the plan on the way.

use super::Scenario;
use anyhow::ensure;
use rustix::process::Signal;
use verbatim_tests::kafka::target::{Target, User};
use verbatim_tests::migration::{Applications, Clusters, Ledger, Migrating, Mode, PATIENCE};
use verbatim_tests::wait_for;

pub(super) const ALL: [Scenario; 3] = [
    ("undeletable", a_denied_abort_can_be_completed),
    ("switched", a_deleted_copy_does_not_hide_a_later_promotion),
    ("returned", a_standby_outlasts_the_return_of_one_topic),
];

const AT_ONCE: &str = "--yes --quiet-ms 1000";

fn a_denied_abort_can_be_completed(clusters: &Clusters, mode: Mode, topic: &str) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let mut ledger = Ledger::default();
    let migrate = |options: &str| {
        let options = format!("--topics {topic} --groups {topic}-.* --fence {options}");
        Migrating::start(clusters.command_as(User::Limited, mode, &options)?)
    };
    old.run(&format!("create {topic} 2 1"))?;
    new.run(&format!("acl DENY limited DELETE TOPIC {topic}\n acl ALLOW limited ALL GROUP {topic}+"))?;
    Applications::start(old, topic, "first", "idempotent classic")?.drain(&mut ledger)?;
    migrate("--yes --quiet-ms 600000")?.until("fence", |status| status["is_fenced"] == true)?;
    migrate("--abort")?.end(1)?.says(&["does not delete", topic])?;
    Applications::start(old, topic, "second", "idempotent classic")?.stop(&mut ledger)?;
    migrate(AT_ONCE)?.end(0)?;
    Applications::start(new, topic, "third", "idempotent classic")?.drain(&mut ledger)?;
    ledger.check()
}

fn a_deleted_copy_does_not_hide_a_later_promotion(
    clusters: &Clusters,
    mode: Mode,
    topic: &str,
) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    create(old, topic)?;
    let mut direct = clusters.migrate(mode, topic, "")?;
    direct.reaches("waiting")?;
    direct.signal(Signal::INT)?;
    direct.end(1)?;
    new.run(&format!("delete {topic}"))?;
    clusters.migrate(Mode::Exact, topic, &format!("--fence {AT_ONCE}"))?.end(0)?;
    for mode in [Mode::Direct, Mode::Exact] {
        clusters.migrate(mode, topic, "--abort")?.end(1)?.says(&["cannot be undone"])?;
        old.denies_writes(User::Limited, topic)?;
    }
    let keys = format!("keys {topic}");
    ensure!(new.run(&keys)? == old.run(&keys)?, "the records differ");
    Ok(())
}

fn a_standby_outlasts_the_return_of_one_topic(
    clusters: &Clusters,
    mode: Mode,
    prefix: &str,
) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let [returning, staying] = ["a", "b"].map(|end| format!("{prefix}-{end}"));
    create(old, &returning)?;
    create(old, &staying)?;
    let mut standby = clusters.migrate(mode, &format!("{prefix}-."), &format!("--keep-standby {AT_ONCE}"))?;
    standby.until("standby", |status| status["is_standby"] == true && status["phase"] == "waiting")?;
    clusters.migrate(mode, &returning, &format!("--back {AT_ONCE}"))?.end(0)?;
    Applications::start(old, &returning, "returned", "idempotent")?.stop(&mut Ledger::default())?;
    new.run(&format!("put {staying} later value"))?;
    let has_followed = || Ok(old.run(&format!("keys {staying}"))?.contains("later").then_some(()));
    let followed = wait_for("record at the standby", PATIENCE / 3, has_followed);
    standby.signal(Signal::INT)?;
    standby.end(0).and(followed)
}

/// Creates a topic with ten records, and a group that has read five.
pub(super) fn create(cluster: &Target, topic: &str) -> anyhow::Result<()> {
    cluster
        .run(&format!("create {topic} 1 1\n write {topic} 0 10\n commit {topic}-group {topic} 0 5"))
        .map(drop)
}
