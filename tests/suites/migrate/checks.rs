//! Migrations that are refused before anything is changed.

use super::interrupted::traces;
use crate::inventory::check;
use anyhow::ensure;
use verbatim_tests::kafka::target::User;
use verbatim_tests::migration::{Clusters, Migrating, Mode, PATIENCE};
use verbatim_tests::run;

pub(super) fn all_problems_are_reported_at_once(
    clusters: &Clusters,
    mode: Mode,
    prefix: &str,
) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let [good, taken, outside] = ["good", "taken", "outside"].map(|end| format!("{prefix}-{end}"));
    for topic in [&good, &taken, &outside] {
        old.run(&format!("create {topic} 1 1\n write {topic} 0 10\n commit {prefix}-group {topic} 0 5"))?;
    }
    new.run(&format!("create {taken} 1 1\n put {taken} key value"))?;
    let empty = format!("{prefix}-empty");
    for cluster in [old, new] {
        cluster.run(&format!("create {empty} 1 1"))?;
    }
    clusters.migrate(mode, &empty, "--yes")?.end(1)?.says(&["with this name already"])?;
    let before = traces(new, prefix)?;
    let options =
        format!("--topics {good},{taken},missing --groups {prefix}-group --replication-factor 5 --yes");
    let ended = Migrating::start(clusters.command(mode, &options)?)?.end(1)?;
    let problems = ended.says(&["nothing was changed"])?.last("migration-plan")?["problems"].to_string();
    for part in [&taken, "matches missing", &outside, "--allow-split-groups", "5"] {
        ensure!(problems.contains(part), "no `{part}`: {ended}");
    }

    let options = format!("--topics {good} --groups {prefix}-group --allow-split-groups --dry-run");
    let output = run::run_within(&mut clusters.command(mode, &options)?, b"", PATIENCE)?;
    let output = check(output, 0, &[&format!("copy {good}"), "about ", "also reads"])?;
    ensure!(output.stdout.lines().count() <= 24, "the plan does not fit a screen: {output}");
    ensure!(traces(new, prefix)? == before && !traces(new, &good)?.contains(&good), "the target was changed");
    Ok(())
}

pub(super) fn loops_are_refused(clusters: &Clusters, mode: Mode, topic: &str) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    old.run(&format!("create {topic} 1 1\n write {topic} 0 10\n commit {topic}-group {topic} 0 5"))?;
    let mut there = clusters.migrate(mode, topic, "--quiet-ms 1000")?;
    there.reaches("waiting")?;
    clusters.migrate(mode, topic, "--back --yes")?.end(1)?.says(&["nothing was changed", topic, "loop"])?;
    let line = format!("--topics {topic} --continue-existing --once");
    let output =
        run::run_within(&mut old.mirror(User::Admin, &new.kafka.bootstrap(), &line)?, b"", PATIENCE)?;
    check(output, 1, &[topic, "loop"])?;
    there.confirm()?;
    there.end(0).map(drop)
}
