//! Situations that the plan must notice. Each remedy that it names is followed.

use super::Scenario;
use super::detours::create;
use super::interrupted::traces;
use crate::inventory::check;
use anyhow::ensure;
use rustix::process::Signal;
use serde_json::json;
use std::process::Command;
use verbatim_tests::kafka::target::{Target, User};
use verbatim_tests::migration::{Applications, Clusters, Ended, Ledger, Migrating, Mode, PATIENCE};
use verbatim_tests::{programs, run};

pub(super) const SKIPPED: Scenario = ("skipped", a_group_that_starts_too_early_is_no_success);
pub(super) const LEFT_BEHIND: Scenario = ("left", forgotten_copies_are_named_and_can_be_deleted);
pub(super) const ABORTED_RETURN: Scenario = ("undone", an_aborted_way_back_strands_nothing);
pub(super) const ALL: [Scenario; 10] = [
    ("members", obstacles_come_at_once_and_before_the_fence),
    SKIPPED,
    ("shown", changes_and_idle_options_are_shown),
    ("acls", acls_can_follow_later_but_only_once),
    ("rewound", a_group_that_moves_later_can_be_reset),
    ("swapped", swapped_addresses_are_noticed),
    ("expired", the_way_back_knows_of_retention),
    ABORTED_RETURN,
    LEFT_BEHIND,
    ("reverse", a_standby_is_checked_before_the_move),
];

const AT_ONCE: &str = "--yes --quiet-ms 500";

fn obstacles_come_at_once_and_before_the_fence(
    clusters: &Clusters,
    mode: Mode,
    topic: &str,
) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let other = format!("{topic}-other");
    let group = format!("{other}-classic");
    let changelog = format!("{topic}-group-store-changelog");
    create(old, topic)?;
    old.run(&format!(
        "commit {group} {topic} 0 4\n commit {topic}-far {topic} 0 500\n create {changelog} 1 1"
    ))?;
    new.run(&format!("create {other} 1 1"))?;
    let member = Applications::start(new, &other, "early", "classic")?;
    let refused = clusters.migrate(mode, topic, "--fence --yes")?.end(1)?;
    has(&refused, "problems", &[&format!("{group} has members"), "beyond the end", &changelog])?;
    ensure!(!exists(new, topic)?, "{refused}");

    old.run(&format!("commit {topic}-far {topic} 0 10"))?;
    let mut migration = clusters.migrate(mode, topic, "--fence --allow-split-groups --quiet-ms 500")?;
    let offer = migration.reaches("waiting")?;
    ensure!(offer.get("waits_for").is_some_and(|all| all.to_string().contains(&group)), "{offer}");
    migration.confirm()?;
    migration.until("wait for the member", |status| {
        status["phase"] == "cutting-over" && status["obstacle"].to_string().contains(&group)
    })?;
    Applications::start(old, topic, "unfenced", "idempotent")?.stop(&mut Ledger::default())?;
    member.stop(&mut Ledger::default())?;
    let ended = migration.end(0)?;
    has(&ended, "waits_for", &[&group])?;
    has(&ended, "notes", &[&changelog])?;
    ensure!(new.run(&format!("offset {group} {topic} 0"))? == "4", "{ended}");
    old.denies_writes(User::Limited, topic)
}

fn a_group_that_starts_too_early_is_no_success(
    clusters: &Clusters,
    mode: Mode,
    topic: &str,
) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let early = format!("{topic}-early");
    create(old, topic)?;
    let mut migration = clusters.migrate(mode, topic, "--fence")?;
    migration.reaches("waiting")?;
    new.run(&format!("consume {early} {topic}"))?;
    old.run(&format!("commit {early} {topic} 0 4"))?;
    migration.until("withdrawn offer", |status| {
        status["phase"] == "copying" && status["obstacle"].to_string().contains("skipped")
    })?;
    migration.confirm()?;
    migration.end(1)?.says(&["nothing was promoted"])?.never_says(&[r#""is_fenced":true"#])?;
    has(&clusters.migrate(mode, topic, "--dry-run")?.end(1)?, "problems", &[&early, "--delete-offsets"])?;

    // The other group goes on from its copied offset, which is no fault.
    new.run(&format!("forget {early} {topic} 0\n consume {topic}-group {topic}"))?;
    let ended = clusters.migrate(mode, topic, AT_ONCE)?.end(0)?;
    ensure!(new.run(&format!("offset {early} {topic} 0"))? == "4", "{ended}");
    ended.says(&["has read further"]).map(drop)
}

fn changes_and_idle_options_are_shown(clusters: &Clusters, mode: Mode, topic: &str) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    create(old, topic)?;
    old.run(&format!("acl ALLOW alice READ TOPIC {topic}"))?;
    let before = traces(old, topic)?;
    let idle = [
        "--replace x",
        "--save-stranded x",
        "--continue-existing",
        "--allow-split-groups",
        "--metrics-listen 127.0.0.1:0",
    ];
    let options = format!("--topics {topic} --acls --fence --exclude a,b --dry-run {}", idle.join(" "));
    let warnings =
        idle.map(|option| format!("{} has no effect", option.split(' ').next().unwrap_or_default()));
    let changes = ["User:alice", &format!("fence {topic}"), &format!("create {topic}"), "__verbatim_direct"];
    let notes =
        ["--exclude a matches no", "--exclude b matches no", "--groups leaves out", "--rehearse tries"];
    let expected = [&changes[..], &notes, &warnings.each_ref().map(String::as_str)].concat();
    check(run::run_within(&mut clusters.command(mode, &options)?, b"", PATIENCE)?, 0, &expected)?;

    let rehearsed = clusters.migrate(mode, topic, "--acls --fence --yes --rehearse")?.end(0)?;
    has(&rehearsed, "changes", &changes)?;
    let plan = rehearsed.last("migration-plan")?;
    ensure!(plan.pointer("/rehearsed/0").is_some() && plan["unknown"] == json!([]), "{plan}");
    ensure!(traces(old, topic)? == before && traces(new, topic)?.is_empty(), "a cluster was changed");
    Ok(())
}

fn acls_can_follow_later_but_only_once(clusters: &Clusters, mode: Mode, topic: &str) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let migrate =
        |options: &str| clusters.migrate(mode, topic, &format!("{AT_ONCE} --fence {options}"))?.end(0);
    let acls =
        || traces(new, topic).map(|all| Vec::from_iter(all.into_iter().filter(|one| one.contains(' '))));
    create(old, topic)?;
    old.run(&format!("acl DENY bob READ TOPIC {topic}\n acl ALLOW alice READ GROUP {topic}-group"))?;
    migrate("")?.says(&["none were copied"])?;
    has(&migrate("--acls --dry-run")?, "changes", &["User:alice", "User:bob"])?;
    ensure!(acls()?.is_empty(), "the dry run has created {:?}", acls()?);
    migrate("--acls")?.says(&["now has the ACLs"])?;
    // The target looks the same if its operator has revoked a permission.
    old.run(&format!("acl ALLOW carol READ TOPIC {topic}"))?;
    has(&migrate("--acls")?, "notes", &["User:carol", "are not copied"])?;
    ensure!(acls()? == [format!("alice GROUP {topic}-group"), format!("bob TOPIC {topic}")], "{:?}", acls()?);
    Ok(())
}

fn a_group_that_moves_later_can_be_reset(clusters: &Clusters, mode: Mode, topic: &str) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let group = format!("{topic}-late {topic} 0");
    let migrate = |options: &str| clusters.migrate(mode, topic, &format!("{AT_ONCE} {options}"));
    create(old, topic)?;
    migrate("")?.end(0)?;
    old.run(&format!("commit {group} 8"))?;
    let ended = migrate("")?.end(0)?;
    ensure!(new.run(&format!("offset {group}"))? == "8", "{ended}");
    new.run(&format!("commit {group} 2"))?;
    let ended = migrate("")?.end(0)?;
    ensure!(new.run(&format!("offset {group}"))? == "2", "{ended}");

    let remedy = format!("at {} with kafka-consumer-groups.sh --delete-offsets", old.bootstrap());
    has(&migrate("--back")?.end(1)?, "problems", &[&remedy])?;
    old.run(&format!("forget {group}"))?;
    let ended = migrate("--back")?.end(0)?;
    ensure!(old.run(&format!("offset {group}"))? == "2", "{ended}");
    Ok(())
}

fn swapped_addresses_are_noticed(clusters: &Clusters, mode: Mode, topic: &str) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let is_refused = |options: &str| {
        let ended =
            between((new, User::Admin), old, &format!("--topics {topic} {AT_ONCE} {options}"))?.end(1)?;
        has(ended.never_says(&["--replace", "--continue-existing"])?, "problems", &["swapped"])
    };
    let is_warned = || {
        let options = format!("--topics {topic} --back --dry-run");
        has(&between((new, User::Admin), old, &options)?.end(0)?, "notes", &["swapped"])
    };
    create(old, topic)?;
    is_warned()?;
    is_refused("")?;
    new.run(&format!("create {topic} 1 1"))?;
    is_refused("")?;
    is_refused("--continue-existing")?;
    clusters.migrate(mode, topic, &format!("{AT_ONCE} --continue-existing"))?.end(0)?;
    new.run(&format!("write {topic} 0 5"))?;
    is_refused("--back")?;
    for _ in 0..2 {
        clusters.migrate(mode, topic, &format!("{AT_ONCE} --back"))?.end(0)?.never_says(&["are swapped"])?;
    }
    is_warned()?;
    are_equal(clusters, topic)
}

fn the_way_back_knows_of_retention(clusters: &Clusters, mode: Mode, prefix: &str) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let all @ [purged, trimmed, emptied] = &["a", "b", "c"].map(|end| format!("{prefix}-{end}"));
    let migrate =
        |options: &str| clusters.migrate(mode, &format!("{prefix}-."), &format!("{AT_ONCE} {options}"));
    all.iter().try_for_each(|topic| create(old, topic))?;
    migrate("")?.end(0)?;
    all.iter().try_for_each(|topic| new.run(&format!("write {topic} 0 10")).map(drop))?;
    new.run(&format!("trim {purged} 0 15\n trim {trimmed} 0 7\n set {trimmed} retention.ms 86400000"))?;
    old.run(&format!("trim {emptied} 0 10"))?;

    let refused = migrate("--back --replace .*")?.end(1)?;
    has(&refused, "problems", &[purged, "--on-data-lost skip", "which begins at 10"])?;
    has(
        &refused,
        "changes",
        &[&format!("delete the records {trimmed}-0 [0, 7)"), "set retention.ms=86400000"],
    )?;
    has(&refused, "notes", &[&format!("{emptied}-0 [0, 10)"), &format!("--replace {emptied}")])?;
    let ended =
        migrate(&format!("--back --on-data-lost skip --replace {emptied} --replication-factor 1"))?.end(0)?;
    ended.says(&["--replication-factor has no effect", &format!("has deleted the records {trimmed}-0")])?;
    all.iter().try_for_each(|topic| are_equal(clusters, topic))
}

fn an_aborted_way_back_strands_nothing(clusters: &Clusters, mode: Mode, prefix: &str) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let both = format!("{prefix}-.");
    let all @ [trimmed, written] = &["a", "b"].map(|end| format!("{prefix}-{end}"));
    all.iter().try_for_each(|topic| create(old, topic))?;
    clusters.migrate(mode, &both, AT_ONCE)?.end(0)?;
    new.run(&format!("write {trimmed} 0 10\n write {written} 0 10"))?;
    let mut back = clusters.migrate(mode, &both, "--back")?;
    back.reaches("waiting")?;
    back.signal(Signal::INT)?;
    back.end(1)?;
    clusters.migrate(mode, &both, "--back --abort")?.end(0)?;

    // The records that the way back has copied cannot be compared any more. Those of a forgotten producer follow them.
    old.run(&format!("write {written} 0 3"))?;
    all.iter().try_for_each(|topic| new.run(&format!("write {topic} 0 5\n trim {topic} 0 20")).map(drop))?;
    let refused = clusters.migrate(mode, &both, "--back --dry-run")?.end(1)?;
    let stranded = json!([{ "topic": written, "partition": 0, "from": 20, "to": 23, "records": 3 }]);
    ensure!(refused.last("migration-plan")?["stranded"] == stranded, "not {stranded}: {refused}");
    clusters.migrate(mode, trimmed, &format!("{AT_ONCE} --back"))?.end(0)?;
    are_equal(clusters, trimmed)
}

fn forgotten_copies_are_named_and_can_be_deleted(
    clusters: &Clusters,
    mode: Mode,
    prefix: &str,
) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let all @ [kept, dropped, deleted] = &["a", "b", "c"].map(|end| format!("{prefix}-{end}"));
    all.iter().try_for_each(|topic| create(old, topic))?;
    let mut first = clusters.migrate(mode, &format!("{prefix}-."), "")?;
    first.reaches("waiting")?;
    first.signal(Signal::INT)?;
    first.end(1)?;
    if matches!(mode, Mode::Direct) {
        between((new, User::Admin), old, &format!("--topics {kept} --abort"))?.end(1)?.says(&["swapped"])?;
    }
    old.run(&format!("delete {deleted}"))?;

    let narrower = clusters.migrate(mode, kept, "--dry-run")?.end(0)?;
    let listed = narrower.last("migration-plan")?["left_behind"].as_array();
    for left in
        [json!({ "topic": dropped, "has_source": true }), json!({ "topic": deleted, "has_source": false })]
    {
        ensure!(listed.is_some_and(|all| all.contains(&left)), "no {left}: {narrower}");
    }
    clusters.migrate(mode, &format!("{deleted}.*"), "--abort")?.end(1)?.says(&["the last one"])?;
    ensure!(exists(new, deleted)?, "a wildcard has deleted the last copy");
    let options = format!("--topics {prefix}-.,{deleted} --groups {prefix}-.* --abort");
    let ended = Migrating::start(clusters.command(mode, &options)?)?.end(0)?;
    for topic in all {
        ensure!(traces(new, topic)?.is_empty(), "{:?} remains: {ended}", traces(new, topic)?);
    }
    Ok(())
}

fn a_standby_is_checked_before_the_move(clusters: &Clusters, mode: Mode, topic: &str) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let as_reader = |options: &str| {
        between((old, User::Limited), new, &format!("--topics {topic} --groups {topic}-group {options}"))
    };
    create(old, topic)?;
    old.run(&format!("acl DENY limited WRITE TOPIC {topic}\n acl DENY limited READ GROUP {topic}-group"))?;
    as_reader("--dry-run")?.end(0)?;
    has(
        &as_reader("--yes --keep-standby")?.end(1)?,
        "problems",
        &["cannot keep a standby", "Write", "Read on the group"],
    )?;
    ensure!(!exists(new, topic)?, "the topic has moved");
    let mut standby = clusters.migrate(mode, topic, &format!("{AT_ONCE} --keep-standby"))?;
    standby.until("standby", |status| status["is_standby"] == true && status["phase"] == "waiting")?;
    standby.signal(Signal::INT)?;
    let ended = standby.end(0)?;
    has(&ended, "changes", &["as a standby"]).and(has(&ended, "rehearsed", &["--keep-standby"]))
}

/// Starts a direct migration with this user at the source.
fn between((source, user): (&Target, User), target: &Target, options: &str) -> anyhow::Result<Migrating> {
    let mut command = Command::new(programs::verbatim()?);
    command.args(["migrate", "--direct", "--source", source.bootstrap(), "--target", target.bootstrap()]);
    command.arg("--source-command-config").arg(source.properties(user));
    command.arg("--command-config").arg(target.properties(User::Admin)).args(options.split_whitespace());
    Migrating::start(command)
}

/// Checks that a field of the plan contains these texts.
pub(super) fn has(ended: &Ended, field: &str, parts: &[&str]) -> anyhow::Result<()> {
    let text = ended.last("migration-plan")?[field].to_string();
    for part in parts {
        ensure!(text.contains(part), "no `{part}` in {field}: {ended}");
    }
    Ok(())
}

pub(super) fn exists(cluster: &Target, topic: &str) -> anyhow::Result<bool> {
    Ok(traces(cluster, topic)?.iter().any(|one| one == topic))
}

fn are_equal(Clusters { old, new, .. }: &Clusters, topic: &str) -> anyhow::Result<()> {
    for question in [format!("keys {topic}"), format!("offset {topic}-group {topic} 0")] {
        ensure!(old.run(&question)? == new.run(&question)?, "the clusters differ in `{question}`");
    }
    Ok(())
}
