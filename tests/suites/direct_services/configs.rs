//! Targets that shorten, ignore, fix or reset configs, and clusters with other names or values for them.

use super::scene::{Kind, Scene};
use anyhow::ensure;
use std::sync::atomic::{AtomicBool, Ordering};
use verbatim_protocol::ErrorCode;
use verbatim_tests::kafka::target::User;
use verbatim_tests::migration::{Ended, Migrating};
use verbatim_tests::parts::Part;
use verbatim_tests::programs;
use verbatim_tests::service::{Profile, Relay, Verdict};

const REFUSED: Verdict = Verdict::Refuse(ErrorCode::PolicyViolation.number());
const POLICY: &str = "cleanup.policy";

type Rule = fn(&str, Option<&str>, Option<&str>) -> Verdict;

pub(super) fn parts(scene: &Scene) -> Vec<Part<'_>> {
    let all: [(_, fn(&Scene) -> _); _] = [
        ("clamped", a_shortened_value_is_refused_until_it_is_accepted),
        ("late", a_late_value_is_tried_before_the_cut_over),
        ("fixed", a_fixed_config_is_accepted_with_the_named_option),
        ("failing", a_step_that_keeps_failing_is_refused),
        ("large", a_record_above_the_limit_is_refused),
        ("one-way", a_policy_that_does_not_return_is_refused),
        ("segments", gaps_get_markers_if_segments_cannot_be_begun),
        ("retention", a_compacted_copy_never_has_retention),
        ("forced", a_promotion_ends_with_a_writable_topic),
        ("reset", a_reset_does_not_change_timestamps),
        ("tombstones", endless_tombstones_are_translated),
    ];
    all.into_iter().map(|(name, part)| -> Part<'_> { (name, Box::new(move || part(scene))) }).collect()
}

fn a_shortened_value_is_refused_until_it_is_accepted(scene: &Scene) -> anyhow::Result<()> {
    let relay = relay(scene, shortens)?;
    let topic = "fixed.clamped";
    scene.fill(topic, Kind::Plain)?;
    scene.old.run(&format!("set {topic} retention.ms 3000000000"))?;
    let remedy = "--target-config retention.ms=2000000000";
    migrate(scene, &relay, &format!("{topic} --fence"), 1)?
        .says(&["it reports 2000000000 instead", remedy])?;
    migrate(scene, &relay, &format!("{topic} --target-config retention.ms=3000000000"), 1)?
        .says(&[remedy])?;
    scene.check_untouched(topic)?;
    // Without scratch topics, the creation of the copy shows it.
    limited(scene, &relay, &format!("mirror --once --topics {topic}"))?.end(1)?.says(&[remedy])?;
    migrate(scene, &relay, &format!("{topic} {remedy}"), 0)?;
    has(scene, topic, "retention.ms", "2000000000")?;
    scene.check_same(&[topic])
}

fn a_late_value_is_tried_before_the_cut_over(scene: &Scene) -> anyhow::Result<()> {
    let relay = relay(scene, shortens)?;
    let topic = "configs.late";
    scene.fill(topic, Kind::Plain)?;
    let mut running = scene.migrate(&relay, &format!("--topics {topic} --quiet-ms 500"))?;
    running.reaches("waiting")?;
    scene.old.run(&format!("set {topic} retention.ms 3000000000"))?;
    running.confirm()?;
    running.end(1)?.says(&["nothing was promoted", "it reports 2000000000 instead"])?;
    let remedy = "--target-config retention.ms=604800000";
    migrate(scene, &relay, topic, 1)?.says(&[remedy])?;
    migrate(scene, &relay, &format!("{topic} {remedy}"), 0)?;
    has(scene, topic, "retention.ms", "604800000")
}

fn a_fixed_config_is_accepted_with_the_named_option(scene: &Scene) -> anyhow::Result<()> {
    let relay = scene.relay(Profile::msk_serverless())?;
    let topic = "configs.fixed";
    scene.fill(topic, Kind::Plain)?;
    scene.old.run(&format!("set {topic} delete.retention.ms 5000\nset {topic} min.compaction.lag.ms 0"))?;
    let remedy = "--target-config delete.retention.ms=86400000";
    let refused = scene.migrate(&relay, &format!("--topics {topic} --dry-run"))?.end(1)?;
    refused
        .says(&["delete.retention.ms=5000 is not allowed", remedy])?
        .never_says(&["min.compaction.lag.ms"])?;
    migrate(scene, &relay, &format!("{topic} {remedy}"), 0)?;
    scene.check_same(&[topic])
}

fn a_step_that_keeps_failing_is_refused(scene: &Scene) -> anyhow::Result<()> {
    let relay = relay(scene, |name, value, _| match (name, value) {
        ("max.message.bytes", None) => Verdict::Refuse(ErrorCode::UnknownServerError.number()),
        _ => Verdict::Accept,
    })?;
    scene.fill("configs.failing", Kind::Plain)?;
    migrate(scene, &relay, "configs.failing --fence", 1)?
        .says(&["a step has failed", "UNKNOWN_SERVER_ERROR"])?;
    scene.check_untouched("configs.failing")
}

fn a_record_above_the_limit_is_refused(scene: &Scene) -> anyhow::Result<()> {
    let topic = "configs.large";
    let relay = relay(scene, |name, value, _| {
        if name == "max.message.bytes" && value != Some("5000") { REFUSED } else { Verdict::Accept }
    })?;
    scene.fill(topic, Kind::Plain)?;
    scene.old.run(&format!("write {topic} 0 1 6000"))?;
    migrate(scene, &relay, &format!("{topic} --target-config max.message.bytes=5000"), 1)?
        .says(&["offset 10", "limit of 5000 bytes"])?;
    scene.check_untouched(topic)
}

fn a_policy_that_does_not_return_is_refused(scene: &Scene) -> anyhow::Result<()> {
    let topic = "configs.one-way";
    let relay =
        relay(
            scene,
            |name, _, old| if (name, old) == (POLICY, Some("delete")) { REFUSED } else { Verdict::Accept },
        )?;
    scene.old.run(&format!(
        "create {topic} 1 1 {POLICY}=compact\nwrite {topic} 0 5\ncommit {topic} {topic} 0 1"
    ))?;
    migrate(scene, &relay, &format!("{topic} --fence"), 1)?
        .says(&["does not store cleanup.policy=compact", "--exclude"])?;
    scene.check_untouched(topic)?;
    mirror(scene, &relay, topic)?;
    promote(scene, &relay, topic)?.end(1)?.says(&["does not accept its settings"])?;
    migrate(scene, &relay, &format!("{topic} --abort"), 0).map(drop)
}

fn gaps_get_markers_if_segments_cannot_be_begun(scene: &Scene) -> anyhow::Result<()> {
    let raises = relay(scene, |name, value, _| match (name, value) {
        ("segment.ms", Some("1")) => Verdict::Store("600000".to_owned()),
        _ => Verdict::Accept,
    })?;
    let ignores =
        relay(scene, |name, _, _| if name == "segment.ms" { Verdict::Ignore } else { Verdict::Accept })?;
    let topics = ["configs.segments", "fixed.segments"];
    topics.iter().try_for_each(|topic| scene.fill(topic, Kind::Compacted))?;
    let second = limited(
        scene,
        &ignores,
        "migrate --yes --quiet-ms 500 --topics fixed.segments --groups fixed.segments",
    )?;
    migrate(scene, &raises, "configs.segments", 0)?
        .says(&["does not store segment.ms=1 (it reports 600000 instead)"])?;
    second.end(0)?.says(&["not rehearsed", "__verbatim_direct.rehearsal."])?;
    scene.check_same(&topics)
}

fn a_compacted_copy_never_has_retention(scene: &Scene) -> anyhow::Result<()> {
    let topic = "configs.retention";
    let relay =
        relay(scene, |name, _, _| if name == "retention.ms" { Verdict::Ignore } else { Verdict::Accept })?;
    scene.fill(topic, Kind::Compacted)?;
    migrate(scene, &relay, topic, 0)?;
    let policies =
        Vec::from_iter(relay.history(topic).into_iter().map(|mut all| all.remove(POLICY).flatten()));
    ensure!(
        policies.len() > 1 && policies.iter().all(|one| one.as_deref() == Some("compact")),
        "{policies:?}"
    );
    scene.check_same(&[topic])
}

fn a_promotion_ends_with_a_writable_topic(scene: &Scene) -> anyhow::Result<()> {
    static IS_STRICT: AtomicBool = AtomicBool::new(false);
    let topic = "configs.forced";
    let relay = relay(scene, |name, value, old| {
        if IS_STRICT.load(Ordering::Relaxed) { shortens(name, value, old) } else { Verdict::Accept }
    })?;
    let is_protected = || anyhow::Ok(scene.new.run("acls")?.contains(&format!("* TOPIC {topic}")));
    scene.new.run(&format!("acl ALLOW limited WRITE TOPIC {topic}"))?;
    scene.old.run(&format!("create {topic} 1 1 retention.ms=3000000000\nwrite {topic} 0 5"))?;
    mirror(scene, &relay, topic)?;
    ensure!(is_protected()?, "the copy is not protected");
    IS_STRICT.store(true, Ordering::Relaxed);
    promote(scene, &relay, topic)?.end(1)?.says(&["producers can write", "promote --force"])?;
    ensure!(!is_protected()?, "the topic is still protected");
    promote(scene, &relay, &format!("{topic} --force"))?
        .end(0)?
        .says(&["is promoted, but", "it reports 2000000000 instead"])?;
    promote(scene, &relay, topic)?.end(0).map(drop)
}

fn a_reset_does_not_change_timestamps(scene: &Scene) -> anyhow::Result<()> {
    let relay = scene.relay(Profile::default())?;
    let topic = "configs.reset";
    scene.old.run(&format!("create {topic} 1 1 message.timestamp.type=LogAppendTime\nwrite {topic} 0 5"))?;
    let mut running = scene.migrate(&relay, &format!("--topics {topic} --quiet-ms 500"))?;
    running.reaches("waiting")?;
    scene.new.run(&format!("set {topic} message.timestamp.type LogAppendTime"))?;
    scene.old.run(&format!("write {topic} 0 5"))?;
    running.confirm()?;
    // The migration compares the timestamps.
    running.end(0)?;
    has(scene, topic, "message.timestamp.type", "LogAppendTime")
}

fn endless_tombstones_are_translated(scene: &Scene) -> anyhow::Result<()> {
    let topic = "configs.tombstones";
    let source =
        scene.source_relay(Profile { defaults: &[("delete.retention.ms", "-1")], ..Profile::default() })?;
    scene.fill(topic, Kind::Compacted)?;
    // Only a topic that counts as compacted gets fillers instead of markers.
    let line =
        format!("migrate --direct --yes --quiet-ms 500 --markers-max 1 --topics {topic} --groups {topic}");
    Migrating::start(scene.command((&source.bootstrap(), scene.new.bootstrap()), &line)?)?.end(0)?;
    has(scene, topic, "delete.retention.ms", "9223372036854")?;
    scene.check_same(&[topic])
}

fn shortens(name: &str, value: Option<&str>, _: Option<&str>) -> Verdict {
    match (name, value) {
        ("retention.ms", Some("3000000000")) => Verdict::Store("2000000000".to_owned()),
        _ => Verdict::Accept,
    }
}

fn relay(scene: &Scene, rule: Rule) -> anyhow::Result<Relay> {
    scene.relay(Profile { rule, ..Profile::default() })
}

fn migrate(scene: &Scene, relay: &Relay, options: &str, code: i32) -> anyhow::Result<Ended> {
    let group = options.split(' ').next().unwrap_or_default();
    scene.migrate(relay, &format!("--yes --quiet-ms 500 --groups {group} --topics {options}"))?.end(code)
}

fn mirror(scene: &Scene, relay: &Relay, topic: &str) -> anyhow::Result<Ended> {
    let line = format!("mirror --direct --once --topics {topic}");
    Migrating::start(scene.command((scene.old.bootstrap(), &relay.bootstrap()), &line)?)?.end(0)
}

/// Starts a command of a user who may not have scratch topics.
fn limited(scene: &Scene, relay: &Relay, line: &str) -> anyhow::Result<Migrating> {
    scene.new.run("acl ALLOW fixed ALTER_CONFIGS TOPIC fixed.+")?;
    Migrating::start(scene.command_as(
        User::Fixed,
        (scene.old.bootstrap(), &relay.bootstrap()),
        &format!("{line} --direct"),
    )?)
}

fn promote(scene: &Scene, relay: &Relay, options: &str) -> anyhow::Result<Migrating> {
    let mut command = std::process::Command::new(programs::verbatim()?);
    command.args(format!("promote --bootstrap-server {} --topics {options}", relay.bootstrap()).split(' '));
    command.arg("--command-config").arg(scene.new.properties(User::Admin));
    Migrating::start(command)
}

fn has(scene: &Scene, topic: &str, name: &str, value: &str) -> anyhow::Result<()> {
    let found = scene.new.run(&format!("setting {topic} {name}"))?;
    ensure!(found == value, "{topic} has {name}={found}");
    Ok(())
}
