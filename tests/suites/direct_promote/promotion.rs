//! `verbatim promote` refuses what would lose or falsify records, restores the settings and removes the protection.

use super::{PATIENCE, Scene};
use anyhow::{Context, ensure};
use std::thread;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use verbatim_client::cluster::ClusterConfig;
use verbatim_mirror::direct::Promoter;
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::kafka::target::User::{Admin, Fixed, Limited};
use verbatim_tests::{announce, soak, wait_for};

/// TOPIC_AUTHORIZATION_FAILED.
const DENIED: i16 = 29;
const BYTES: (&str, &str) = ("max.message.bytes", "500000");

pub(super) fn only_a_complete_copy_is_promoted(scene: &Scene<'_>) -> anyhow::Result<()> {
    let mut script = scene.topic("orders", &[BYTES])?;
    Operator::start(&scene.host.bootstrap())?.run("commit billing orders 0 1003")?;
    scene.target.run("acl ALLOW limited WRITE TOPIC orders")?;
    script.add(2, 1, Some(2))?;
    script.send(&scene.source)?;
    scene.mirror(Admin, "orders")?;
    ensure!(scene.write(Limited, "orders")? == DENIED && scene.acls("orders")? == ["*", "limited"]);
    scene.verify("orders", ("behind", "a transaction is open at the source from offset 1020 on"))?;
    scene.is_refused("orders --open-transactions abort", &["behind"])?;

    script.end(2, true)?;
    script.send(&scene.source)?;
    scene.mirror(Admin, "orders --groups billing")?;
    scene.verify("orders --groups billing", ("same-records", ""))?;
    script.add(1, 1, None)?;
    script.send(&scene.source)?;
    scene.is_refused("orders --source SOURCE --quiet-ms 0", &["incomplete"])?;
    scene.mirror(Admin, "orders")?;
    scene.expect(Admin, "promote orders --dry-run", 0, &["can be promoted", "no running mirror confirms"])?;
    ensure!(scene.target.run("setting orders max.message.bytes")? != BYTES.1, "a dry run changes nothing");

    scene.expect(Admin, "promote orders --source SOURCE --groups billing --quiet-ms 0", 0, &["promoted"])?;
    ensure!(scene.target.run("setting orders max.message.bytes")? == BYTES.1);
    scene.verify("orders --groups billing", ("same-records", ""))?;
    ensure!(scene.acls("orders")? == ["limited"] && scene.write(Limited, "orders")? == 0);
    scene.until_end("orders", 1_025)?;
    scene.expect(Admin, "promote orders,ready", 0, &["already normal"])?;
    scene.verify("orders", ("diverged", "beyond the source"))?;
    scene.verify("orders --to-offset 1024", ("same-records", ""))?;
    Ok(())
}

/// Mirrors without a super user. The first promotion is that of a user who may not change settings.
pub(super) fn a_running_mirror_stops_and_a_failed_promotion_continues(
    scene: &Scene<'_>,
) -> anyhow::Result<()> {
    const COPY: &str = "limited.events";
    let mut script = scene.topic(COPY, &[BYTES])?;
    scene.target.run(&format!(
        "acl ALLOW limited ALTER CLUSTER kafka-cluster
         acl ALLOW fixed WRITE TOPIC {COPY}
         acl ALLOW fixed READ TOPIC {COPY}
         acl ALLOW fixed DESCRIBE_CONFIGS TOPIC {COPY}
         acl ALLOW former WRITE TOPIC limited.e+
         acl DENY former WRITE TOPIC {COPY}"
    ))?;
    let before = scene.acls(COPY)?;
    let mirror = scene.spawn(Limited, &format!("mirror --direct --source SOURCE --topics {COPY}"))?;
    scene.until_end(COPY, 1_020).with_context(|| mirror.texts().concat())?;
    ensure!(scene.write(Fixed, COPY)? == DENIED && scene.acls(COPY)?.len() == before.len() + 1);

    let growing =
        scene.spawn(Limited, &format!("promote {COPY} --quiet-ms 60000 --open-transactions wait"))?;
    wait_for("a refusal", PATIENCE, || {
        script.add(1, 1, None)?;
        script.send(&scene.source)?;
        thread::sleep(Duration::from_millis(100));
        Ok(growing.texts().concat().contains("cannot be promoted yet").then_some(()))
    })?;
    drop(growing);
    let line = format!("promote {COPY} --quiet-ms 0 --open-transactions wait");
    let end = script.range().1;
    scene.until_end(COPY, end)?;
    let command = format!("--alter --topic {COPY} --add-config");
    scene.expect(Fixed, &line, 1, &["refused", "kafka-configs.sh", &command, "max.message.bytes=500000"])?;
    // Without the validation, the promotion begins, but this user cannot remove the protection either.
    scene.expect(Fixed, &format!("promote {COPY} --force"), 1, &["in progress", "kafka-acls.sh"])?;
    ensure!(scene.write(Fixed, COPY)? == DENIED, "the copy stays protected");
    let is_protected = || {
        let config = ClusterConfig::new([scene.target.kafka.bootstrap()]);
        anyhow::Ok(Runtime::new()?.block_on(async { Promoter::new(&config).protects(&[COPY]).await })?)
    };
    ensure!(is_protected()?);

    script.add(1, 1, None)?;
    script.send(&scene.source)?;
    scene.expect(Limited, &line, 0, &["promoted"])?;
    let reports = || Ok(mirror.texts().concat().contains(&format!("{COPY}-0 is diverged")).then_some(()));
    wait_for("stranded records", PATIENCE, reports).with_context(|| mirror.texts().concat())?;
    scene.until_end(COPY, end)?;
    ensure!(scene.target.run(&format!("setting {COPY} max.message.bytes"))? == BYTES.1);
    ensure!(scene.acls(COPY)? == before && scene.write(Fixed, COPY)? == 0);
    ensure!(!is_protected()?, "an operator's denial must not keep the clients of gateways waiting");
    Ok(())
}

/// Makes the copy a second time, so that it has the protection of a deleted one.
pub(super) fn a_foreign_record_must_be_accepted(scene: &Scene<'_>) -> anyhow::Result<()> {
    let mut script = scene.topic("spoiled", &[])?;
    scene.target.run("acl ALLOW limited WRITE TOPIC spoiled")?;
    scene.mirror(Admin, "spoiled")?;
    scene.target.run("delete spoiled")?;
    scene.mirror(Admin, "spoiled")?;
    ensure!(scene.write(Admin, "spoiled")? == 0);
    scene.is_refused("spoiled", &["diverged"])?;
    script.add(2, 1, None)?;
    script.send(&scene.source)?;
    scene.expect(Admin, "mirror --direct --source SOURCE --once --topics spoiled", 1, &["diverged"])?;
    scene.verify("spoiled --to-offset 1010", ("diverged", "the mirror has stopped for good"))?;
    scene.is_refused("spoiled --allow-missing-records", &["diverged"])?;
    scene.expect(Admin, "promote spoiled --force", 0, &["promoted"])?;
    ensure!(scene.acls("spoiled")? == ["limited"] && scene.write(Limited, "spoiled")? == 0);
    Ok(())
}

pub(super) fn copied_acls_outlast_the_protection(scene: &Scene<'_>) -> anyhow::Result<()> {
    const COPY: &str = "limited.shared";
    scene.topic(COPY, &[])?;
    scene.target.run("acl ALLOW limited ALTER CLUSTER kafka-cluster")?;
    let mut source = Operator::start(&scene.host.bootstrap())?;
    source.run(&format!("acl ALLOW fixed WRITE TOPIC {COPY}\nacl ALLOW former WRITE TOPIC {COPY}"))?;
    scene.mirror(Limited, &format!("{COPY} --acls"))?;
    ensure!(
        scene.acls(COPY)? == ["fixed", "fixed", "former", "former"] && scene.write(Fixed, COPY)? == DENIED
    );
    source.run(&format!("acl DENY former WRITE TOPIC {COPY}"))?;
    let again = scene.mirror(Limited, &format!("{COPY} --acls"))?;
    ensure!(!format!("{again}").contains("Deny Write for User:fixed"), "{again}");
    scene.expect(Limited, &format!("promote {COPY}"), 0, &["promoted"])?;
    ensure!(scene.acls(COPY)? == ["fixed", "former", "former"] && scene.write(Fixed, COPY)? == 0);
    Ok(())
}

/// Kills each promotion later than the one before, until one succeeds.
pub(super) fn many_topics_are_promoted_despite_kills(scene: &Scene<'_>) -> anyhow::Result<()> {
    let count = if soak() { 300 } else { 8 };
    scene.target.run("acl ALLOW limited WRITE TOPIC many-+")?;
    (0..count).try_for_each(|number| scene.topic(&format!("many-{number}"), &[BYTES]).map(drop))?;
    scene.mirror(Admin, "many-.*")?;
    for delay_ms in [30, 100, 300, 2_600, 2_700] {
        let _killed = scene.spawn(Admin, "promote many-.*[0-4]")?;
        thread::sleep(Duration::from_millis(delay_ms));
    }
    let began = Instant::now();
    scene.expect(Admin, "promote many-.*", 0, &[])?;
    announce(&format!("the promotion of {count} direct copies took {:?}", began.elapsed()));
    for topic in (0..count).map(|number| format!("many-{number}")) {
        ensure!(scene.target.run(&format!("setting {topic} max.message.bytes"))? == BYTES.1, "{topic}");
        ensure!(scene.write(Limited, &topic)? == 0, "{topic}");
    }
    Ok(())
}
