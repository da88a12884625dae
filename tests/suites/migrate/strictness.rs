//! `--strict` stops a migration or a mirror at a danger, and only then.

use std::process::Command;

use anyhow::ensure;
use rustix::process::Signal;
use serde_json::json;
use verbatim_tests::kafka::target::User;
use verbatim_tests::migration::{Clusters, Mode};
use verbatim_tests::{programs, run};

use super::Scenario;
use super::detours::create;
use super::situations::{exists, has};
use crate::inventory::{Running, check};

pub(super) const MIGRATION: Scenario = ("strict", dangers_stop_a_migration_in_both_directions);
pub(super) const LATE: Scenario = ("endangered", a_danger_that_appears_during_the_copy_prevents_the_cut_over);
pub(super) const MIRROR: Scenario = ("lossy", dangers_stop_a_mirror);

const AT_ONCE: &str = "--yes --quiet-ms 500";
const STOPS: &str = "--strict stops at this";

fn dangers_stop_a_migration_in_both_directions(
    clusters: &Clusters,
    mode: Mode,
    topic: &str,
) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let migrate = |options: &str| clusters.migrate(mode, topic, &format!("{AT_ONCE} {options}"));
    create(old, topic)?;
    let forgotten = format!("forgotten-{topic}");
    old.run(&format!("commit {forgotten} {topic} 0 3"))?;
    has(&migrate("--dry-run")?.end(0)?, "dangers", &[&forgotten])?;
    for options in ["--strict --dry-run", "--strict"] {
        has(&migrate(options)?.end(1)?, "problems", &[STOPS, &forgotten])?;
    }
    ensure!(!exists(new, topic)?);
    migrate("--strict --abort")?.end(0)?;
    old.run(&format!("forget {forgotten}"))?;
    let healthy = migrate("--strict")?.end(0)?;
    ensure!(healthy.last("migration-plan")?["dangers"] == json!([]), "{healthy}");

    new.run(&format!("write {topic} 0 5\n trim {topic} 0 7"))?;
    let before = old.run(&format!("keys {topic}"))?;
    has(&migrate("--strict --back")?.end(1)?, "problems", &[STOPS, &format!("{topic}-0 [0, 7)")])?;
    ensure!(old.run(&format!("keys {topic}"))? == before, "the old topic has changed");
    Ok(())
}

fn a_danger_that_appears_during_the_copy_prevents_the_cut_over(
    clusters: &Clusters,
    mode: Mode,
    topic: &str,
) -> anyhow::Result<()> {
    let old = &clusters.old;
    create(old, topic)?;
    old.run(&format!("set {topic} retention.ms 86400000"))?;
    let options = "--target-config retention.ms=86400000 --quiet-ms 500";
    let mut migration = clusters.migrate(mode, topic, &format!("--strict {options}"))?;
    migration.reaches("waiting")?;
    old.run(&format!("set {topic} retention.ms -1"))?;
    migration.confirm()?;
    migration.end(1)?.says(&["nothing was promoted", STOPS, "can delete copied records"])?;

    // Without the option, the same migration continues, and its question names the danger.
    let command = clusters.command(mode, &format!("--topics {topic} --groups {topic}-.* {options}"))?;
    let asking = Running::start(command)?;
    asking.says("- warning: setting retention.ms")?;
    asking.end(Some(Signal::INT)).map(drop)
}

fn dangers_stop_a_mirror(Clusters { old, new, .. }: &Clusters, _: Mode, topic: &str) -> anyhow::Result<()> {
    let mirror = |options: &str| {
        let mut command = Command::new(programs::verbatim()?);
        command.args(["mirror", "--direct", "--once", "--on-data-lost", "skip", "--topics", topic]);
        command.args(["--source", old.bootstrap(), "--target", new.bootstrap()]);
        command.arg("--source-command-config").arg(old.properties(User::Admin));
        command.arg("--command-config").arg(new.properties(User::Admin));
        run::run(command.args(options.split_whitespace()), b"")
    };
    create(old, topic)?;
    mirror("--strict")?.success()?;
    let before = new.run(&format!("keys {topic}"))?;
    old.run(&format!("write {topic} 0 10\n trim {topic} 0 15"))?;
    check(mirror("--dry-run")?, 0, &["would be skipped, and the copy would lose its older records"])?;
    for options in ["--strict --dry-run", "--strict"] {
        check(mirror(options)?, 1, &[STOPS, "offsets 10 to 15"])?;
    }
    ensure!(new.run(&format!("keys {topic}"))? == before, "the copy has changed");
    // A loss that was accepted once does not stop later runs.
    mirror("")?.success()?;
    mirror("--strict")?.success().map(drop)
}
