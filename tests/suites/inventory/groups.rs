//! Committed offsets: lag, resets, deletions, moved groups, and failures of single groups and brokers.

use super::*;
use verbatim_tests::client::Client;

#[test]
fn groups_follow_their_source_until_they_are_used_at_the_target() -> anyhow::Result<()> {
    let Some(mut scene) = Scene::start(&[&AUTHORIZER[..], &SHARE].concat())? else { return Ok(()) };
    scene.old.run("create orders 2 1 \n write orders 0 100 \n write orders 1 10")?;
    let steps =
        [resets_and_deletions, moved_groups, failures_of_single_groups, a_deleted_topic, a_lagging_copy];
    steps.iter().try_for_each(|step| step(&mut scene))
}

fn resets_and_deletions(scene: &mut Scene) -> anyhow::Result<()> {
    let mirror = "mirror --once --topics orders --groups reset,gone,half";
    scene.old.run("commit reset orders 0 90 \n commit gone orders 0 5 \n commit half orders 0 5 \n commit half orders 1 6")?;
    scene.expect(mirror, 0, &["groups: 3 copied"])?;
    assert_eq!(scene.new.run("groups")?, "gone,half,reset", "receipts are not listed");
    scene.old.run("commit reset orders 0 20 \n forget gone \n forget half orders 1")?;
    scene.expect("verify --topics orders --groups reset,gone,half", 1, &["diverged", "missing"])?;
    scene.expect(&format!("{mirror} --dry-run"), 0, &["would be deleted", "would be copied"])?;
    scene.expect(mirror, 0, &[])?;
    let offsets = ["reset orders 0", "gone orders 0", "half orders 0", "half orders 1"]
        .map(|place| scene.new.number(&format!("offset {place}")).ok());
    assert_eq!(offsets, [20, -1, 5, -1].map(Some));
    assert_eq!(scene.new.run("groups")?, "half,reset");
    scene.expect("verify --topics orders --groups reset,half", 0, &[])?;
    scene.expect(mirror, 1, &["no consumer group of the source matches gone"])?;
    // A consumer reaches the offset from before the reset, which the mirror must not take for its own.
    scene.new.run("commit reset orders 0 90")?;
    has_items(&scene.json("mirror --once --topics orders --groups reset", 0)?, &["group reset moved"])?;
    assert_eq!(scene.new.number("offset reset orders 0")?, 90);
    Ok(())
}

fn moved_groups(scene: &mut Scene) -> anyhow::Result<()> {
    let options = "--topics orders --groups member,assigned";
    scene
        .old
        .run("commit member orders 0 50 \n commit assigned orders 0 50 \n commit assigned orders 1 5")?;
    scene.expect(&format!("mirror --once {options}"), 0, &[])?;
    scene.new.run("consume member orders \n commit assigned orders 0 70")?;
    scene.old.run("forget assigned orders 1")?;
    has_items(
        &scene.json(&format!("mirror --once {options}"), 0)?,
        &["group member moved", "group assigned moved"],
    )?;
    let offsets = ["member orders 0", "assigned orders 0", "assigned orders 1"]
        .map(|place| scene.new.number(&format!("offset {place}")).ok());
    assert_eq!(offsets, [100, 70, 5].map(Some));
    let verified = scene.json(&format!("verify {options}"), 0)?;
    assert_eq!(verified.pointer("/groups/0/verdict").and_then(Value::as_str), Some("moved"), "{verified}");
    // Nothing shows who has committed this offset.
    scene.old.run("commit foreign orders 0 10")?;
    scene.new.run("commit foreign orders 0 60")?;
    scene.expect(
        "mirror --once --topics orders --groups foreign",
        1,
        &["group foreign is failed", "delete its offsets for this topic at the target"],
    )?;
    Ok(())
}

fn failures_of_single_groups(scene: &mut Scene) -> anyhow::Result<()> {
    scene.old.run("commit a-secret orders 0 1 \n commit a-plain orders 0 2 \n commit a-beyond orders 0 999 \n share a-share orders 3")?;
    scene.old.run("acl ALLOW other READ GROUP a-secret")?;
    let expected = ["group a-secret denied", "group a-beyond pending", "group a-share unsupported"];
    for (command, state) in [("mirror --dry-run", "planned"), ("mirror --once", "copied")] {
        let result = scene.json(&format!("{command} --topics orders --groups a-.*"), 1)?;
        has_items(&result, &[&expected[..], &[&format!("group a-plain {state}")]].concat())?;
    }
    let verified = scene.json("verify --topics orders --groups a-plain,a-secret", 2)?;
    has_items(&verified, &["group a-plain copied", "group a-secret denied"])?;
    scene.old.run("permit").map(drop)
}

/// Checks a topic that the source deletes together with its offsets.
fn a_deleted_topic(scene: &mut Scene) -> anyhow::Result<()> {
    scene.old.run(
        "create doomed 1 1 \n write doomed 0 10 \n commit reader doomed 0 7 \n commit reader orders 0 1",
    )?;
    let mirror = scene.spawn("mirror --topics doomed,orders --groups reader")?;
    scene.wait_until("offset reader doomed 0", 7)?;
    scene.old.run("delete doomed \n commit reader orders 0 2")?;
    scene.wait_until("offset reader orders 0", 2)?;
    check(mirror.end(Some(Signal::TERM))?, 1, &["is deleted"])?;
    assert_eq!(scene.new.number("offset reader doomed 0")?, 7);
    Ok(())
}

fn a_lagging_copy(scene: &mut Scene) -> anyhow::Result<()> {
    let mut end = scene.old.number("create busy 1 1 \n write busy 0 200 1000")?;
    scene.old.run(&format!("commit fast busy 0 {end}"))?;
    let mirror = scene
        .spawn("mirror --topics busy --groups fast --bytes-per-second 40kB --buffered-bytes-max 1048576")?;
    let copy = Client::connect(scene.host.address())?;
    let offset = wait_for("offset at a copy that lags", PATIENCE, || {
        let copied = copy.latest(("busy", 0)).map_or(0, |(end, _)| end);
        if end < copied + 200 {
            end = scene.old.number("write busy 0 40 1000")?;
            scene.old.run(&format!("commit fast busy 0 {end}"))?;
        }
        Ok(Some(scene.new.number("offset fast busy 0")?).filter(|offset| *offset > 0))
    })?;
    ensure!((200..=copy.latest(("busy", 0))?.0).contains(&offset) && offset < end, "{offset} of {end}");
    check(mirror.end(Some(Signal::TERM))?, 0, &["stopped before everything was copied"]).map(drop)
}

#[test]
#[ignore = "long: a frozen coordinator"]
fn a_frozen_coordinator_affects_only_its_own_groups() -> anyhow::Result<()> {
    let settings =
        [STEADY, &["offsets.topic.num.partitions=8", "offsets.topic.replication.factor=1"]].concat();
    let Some(kafka) = Kafka::start_with(2, &settings)? else { return Ok(()) };
    let mut scene = Scene::with(kafka, Home::new()?)?;
    scene.old.run("create orders 1 2")?;
    verbatim_tests::kafka::maker::Maker::start(&scene.kafka.bootstrap(), 1)?
        .context("no Kafka")?
        .run("lead orders 0 1")?;
    scene.old.run("write orders 0 10")?;
    (0..8).try_for_each(|number| scene.old.run(&format!("commit g{number} orders 0 5")).map(drop))?;
    scene.kafka.freeze(2, true)?;
    let mirror = scene.spawn("mirror --topics orders --groups g. --output json --report-interval-ms 500")?;
    mirror.says(r#"{"type":"group","topic":null,"name":"*","state":"unknown","reason":"source"#)?;
    let copied = wait_for("group of the running broker", PATIENCE, || {
        Ok(Some(scene.new.run("groups")?).filter(|groups| !groups.is_empty()))
    })?;
    ensure!(copied.split(',').count() < 8, "{copied}");
    scene.kafka.freeze(2, false)?;
    wait_for(
        "other groups",
        PATIENCE,
        || Ok((scene.new.run("groups")?.split(',').count() == 8).then_some(())),
    )
}
