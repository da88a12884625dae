//! Settings, the selection of topics, missing permissions, tombstones, and changes during a run.

use super::*;

#[test]
fn every_requested_topic_and_setting_is_copied_or_named() -> anyhow::Result<()> {
    let cleaner = ["log.cleaner.backoff.ms=100", "log.initial.task.delay.ms=100"];
    let settings =
        [&AUTHORIZER[..], &cleaner, &["log.retention.hours=87600", "log.flush.interval.messages=7"]].concat();
    let Some(mut scene) = Scene::start(&settings)? else { return Ok(()) };
    let steps = [effective_settings, selections, missing_permissions, changes_during_a_run, tombstones];
    steps.iter().try_for_each(|step| step(&mut scene))
}

fn effective_settings(scene: &mut Scene) -> anyhow::Result<()> {
    scene.old.run("create kept 1 1 compression.type=gzip \n write kept 0 5")?;
    let different =
        ["setting compression.type of kept is different", "setting flush.messages of kept is different"];
    scene.expect(
        "mirror --dry-run --topics kept",
        0,
        &[&different[..], &["retention.ms=315360000000"]].concat(),
    )?;
    scene.expect("mirror --once --topics kept", 0, &different)?;
    scene.old.run("default message.max.bytes 2000000")?;
    scene.expect(
        "verify --topics kept",
        1,
        &["setting max.message.bytes of kept is pending: 2000000 at the source"],
    )?;
    scene.expect(
        "promote kept --source SOURCE --quiet-ms 0",
        1,
        &["max.message.bytes", "--allow-missing-records"],
    )?;
    scene.expect("mirror --once --topics kept", 0, &[])?;
    scene.expect("verify --topics kept", 0, &different)?;
    scene.expect("promote kept", 0, &different)?;
    assert_eq!(
        (scene.new.number("setting kept retention.ms")?, scene.new.number("setting kept max.message.bytes")?),
        (315_360_000_000, 2_000_000)
    );

    scene.old.run("create chosen 1 1")?;
    scene.expect(
        "mirror --once --topics chosen --target-config retention.ms=-1",
        0,
        &["no effect until the promotion"],
    )?;
    scene.expect("verify --topics chosen", 0, &["because of --target-config"]).map(drop)
}

fn selections(scene: &mut Scene) -> anyhow::Result<()> {
    for topic in ["__connect-offsets", "audit", "audit.eu", "audit-eu", "audit_us"] {
        scene.old.run(&format!("create {topic} 1 1 \n write {topic} 0 1"))?;
    }
    scene.old.run("commit any audit 0 1")?;
    let listed = ["topic __consumer_offsets is excluded", "topic audit_us is excluded"];
    for command in ["mirror --once --dry-run", "mirror --once", "verify"] {
        scene.expect(
            &format!("{command} --topics __.*,audit.* --exclude audit_us"),
            0,
            &[&listed[..], &["__connect-offsets"]].concat(),
        )?;
        scene.expect(
            &format!("{command} --topics audit*"),
            0,
            &["matches audit; as a glob, it would match audit, audit-eu, audit.eu, audit_us"],
        )?;
        scene.expect(
            &format!("{command} --topics audit,nope"),
            if command == "verify" { 2 } else { 1 },
            &["matches nope"],
        )?;
    }
    scene.expect("promote audit.us", 1, &["no topic matches audit.us"])?;
    scene.expect("promote __connect.offsets", 2, &["write `__connect-offsets` to promote that topic"])?;
    let promoted =
        scene.expect("promote audit.eu,__.*,audit --exclude audit", 0, &["topic audit-eu is excluded"])?;
    assert_eq!(promoted.stdout.matches("promoted").count(), 2, "{promoted}");
    assert_eq!(scene.new.run("setting audit-eu produce.at.offset")?, "true");
    Ok(())
}

fn missing_permissions(scene: &mut Scene) -> anyhow::Result<()> {
    ["plain", "hidden", "unread", "unset"].iter().try_for_each(|name| {
        scene.old.run(&format!("create p-{name} 1 1 \n write p-{name} 0 1")).map(drop)
    })?;
    scene.old.run("acl ALLOW other READ TOPIC p-hidden \n acl ALLOW ANONYMOUS READ TOPIC p-unset")?;
    scene.old.run("acl ALLOW ANONYMOUS ALL TOPIC p-unread \n acl DENY ANONYMOUS READ TOPIC p-unread")?;
    let denied = ["hidden", "unread", "unset"].map(|name| format!("topic p-{name} denied"));
    has_items(
        &scene.json("mirror --dry-run --topics p-.*", 1)?,
        &[&denied[0], &denied[1], &denied[2], "topic p-plain planned"],
    )?;
    has_items(
        &scene.json("mirror --once --topics p-plain,p-hidden", 1)?,
        &[&denied[0], "partition p-plain-0 copied"],
    )?;
    has_items(&scene.json("verify --topics p-(plain|h.*)", 2)?, &[&denied[0], "partition p-plain-0 copied"])?;
    scene.old.run("permit").map(drop)
}

/// Changes the source while a slow topic is still being copied.
fn changes_during_a_run(scene: &mut Scene) -> anyhow::Result<()> {
    scene.old.run(
        "create run-slow 1 1 \n write run-slow 0 600 1000 \n create run-quick 1 1 \n write run-quick 0 1",
    )?;
    let line =
        "mirror --once --topics run-.* --groups late --bytes-per-second 50kB --buffered-bytes-max 1048576";
    let stopped = scene.spawn(line)?;
    stopped.says("run-slow-0 is mirroring")?;
    check(stopped.end(Some(Signal::TERM))?, 1, &["are not copied"])?;
    let mirror = scene.spawn(line)?;
    mirror.says("run-quick-0 is caught-up")?;
    let pid = Pid::from_child(&mirror.child);
    kill_process(pid, Signal::STOP)?;
    scene
        .old
        .run("write run-quick 0 2 \n commit late run-quick 0 3 \n grow run-quick 2 \n write run-quick 1 1")?;
    scene.old.run("set run-quick retention.ms 86400001 \n create run-new 1 1 \n write run-new 0 1")?;
    check(mirror.end(Some(Signal::CONT))?, 0, &[])?;
    scene.expect("verify --topics run-.* --groups late", 0, &["5 identical"]).map(drop)
}

fn tombstones(scene: &mut Scene) -> anyhow::Result<()> {
    let compacted =
        "cleanup.policy=compact segment.ms=100 min.cleanable.dirty.ratio=0.01 delete.retention.ms=100";
    scene.old.run(&format!("create users 1 1 {compacted} \n put users kept 1 \n put users deleted 2"))?;
    let clean = |scene: &mut Scene, key: &str| {
        wait_for("cleaned key", PATIENCE, || {
            Ok((!scene.old.run("put users tick 1 \n keys users")?.contains(key)).then_some(()))
        })
    };
    scene.expect("mirror --once --topics users", 0, &[])?;
    // The copy has never had this key, so its tombstone does not matter.
    scene.old.run("put users kept 2 \n put users passing 1 \n put users passing")?;
    clean(scene, "passing")?;
    scene.expect("mirror --once --topics users", 0, &[])?;
    scene.old.run("put users deleted")?;
    clean(scene, "deleted")?;
    for _ in 0..2 {
        scene.expect("mirror --once --topics users", 1, &["source-data-lost", "cleaned away tombstones"])?;
    }
    scene.expect("promote users", 1, &["cleaned away tombstones"])?;
    scene.expect("mirror --once --topics users --on-data-lost skip", 0, &["cleaned away tombstones"])?;
    scene.expect("promote users --dry-run", 0, &[]).map(drop)
}

#[test]
#[ignore = "long: prefixed ACLs and those of transactional ids"]
fn acls_keep_their_prefixes_and_include_transactional_ids() -> anyhow::Result<()> {
    let Some(kafka) = Kafka::start_with(1, &[STEADY, &AUTHORIZER, &["super.users=User:ANONYMOUS"]].concat())?
    else {
        return Ok(());
    };
    let mut scene =
        Scene::with(kafka, Home::new()?.arguments(&["--authorizer", "--super-users", "User:ANONYMOUS"]))?;
    scene.old.run(
        "create orders.eu 1 1
         acl ALLOW shop WRITE TOPIC orders.+
         acl ALLOW shop WRITE TRANSACTIONAL_ID shop-+
         acl ALLOW reader READ TOPIC *
         acl ALLOW reader READ GROUP billing-+
         acl ALLOW stranger WRITE TRANSACTIONAL_ID other
         acl ALLOW stranger WRITE TOPIC other+
         commit billing-1 orders.eu 0 0",
    )?;
    scene.expect(
        "mirror --once --topics orders.* --groups billing-.* --acls",
        0,
        &["transactional id other is excluded"],
    )?;
    assert_eq!(
        scene.new.run("acls")?,
        "[reader GROUP billing-+, reader TOPIC orders.eu, shop TOPIC orders.+, shop TRANSACTIONAL_ID shop-+]"
    );
    Ok(())
}
