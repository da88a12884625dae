//! A promotion while the source still grows, and a mirror that continues after it.

use super::*;
use verbatim_tests::kafka::maker::Maker;

#[test]
fn a_promotion_waits_for_a_quiet_source_and_later_records_raise_an_alarm() -> anyhow::Result<()> {
    let Some(mut scene) = Scene::start(&[])? else { return Ok(()) };
    let mut producer = Maker::start(&scene.kafka.bootstrap(), 1)?.context("no Kafka")?;
    scene.old.run("create orders 2 1 \n write orders 0 5")?;
    let mirror = scene.spawn("mirror --topics orders --groups late")?;
    mirror.says("orders-0 is caught-up")?;
    producer.run("stream orders 2")?;
    for options in ["", " --dry-run", " --allow-unresponsive-brokers", " --source SOURCE --quiet-ms 2000"] {
        let refused = scene.json(&format!("promote orders{options}"), 1)?;
        let token = refused.pointer("/0/reasons/0").and_then(Value::as_str);
        ensure!(matches!(token, Some("source-grows" | "behind")), "{refused}");
    }
    let waiting = scene.spawn("promote orders --open-transactions wait")?;
    waiting.says("cannot be promoted yet")?;
    producer.run("halt")?;
    check(waiting.end(None)?, 0, &["promoted"])?;
    mirror.says("orders-1 is promoted")?;
    // Consumers may move after the producers.
    scene.old.run("commit late orders 0 4")?;
    scene.wait_until("offset late orders 0", 4)?;
    scene.new.run("write orders 0 7")?;
    check(mirror.end(Some(Signal::INT))?, 0, &["partitions: 2 promoted"])?;
    let again = scene.json("mirror --once --topics orders", 0)?;
    assert_eq!(again.pointer("/totals/states/promoted"), Some(&2.into()), "{again}");

    let mirror = scene.spawn("mirror --topics orders")?;
    mirror.says("orders-1 is promoted")?;
    let end = scene.old.number("write orders 0 3")?;
    let alarm = format!("records from offset {} on have reached the source", end - 3);
    mirror.says(&alarm)?;
    check(mirror.end(Some(Signal::INT))?, 1, &[])?;
    for command in ["mirror --dry-run", "mirror --once"] {
        has_items(
            &scene.json(&format!("{command} --topics orders"), 1)?,
            &["partition orders-0 stranded", "partition orders-1 promoted"],
        )?;
    }

    scene.old.run("create forced 1 1")?;
    producer.run("stream forced 1")?;
    scene.expect("mirror --once --topics forced", 0, &["producers still write to the source"])?;
    scene.expect("promote forced", 1, &["producers still wrote to the source"])?;
    let mirror = scene.spawn("mirror --topics forced")?;
    mirror.says("forced-0 is caught-up")?;
    check(mirror.end(Some(Signal::TERM))?, 0, &["producers still write to the source"])?;
    scene.expect("promote forced", 1, &[])?;
    scene.expect("promote forced --allow-missing-records", 0, &["promoted"]).map(drop)
}

#[test]
fn a_promotion_sees_what_the_mirror_cannot_copy() -> anyhow::Result<()> {
    let Some(mut scene) = Scene::start(&AUTHORIZER)? else { return Ok(()) };
    scene.old.run(
        "create orders 1 1 \n write orders 0 100 \n commit replay orders 0 10 \n commit secret orders 0 1",
    )?;
    scene.old.run("acl ALLOW other READ GROUP secret")?;
    scene.expect("mirror --once --topics orders --groups replay,secret", 1, &[])?;
    scene.expect("promote orders", 1, &["group secret is denied"])?;

    // The offset lies between two commits of the mirror.
    let mirror = "mirror --once --topics orders --groups replay";
    scene.old.run("commit replay orders 0 100")?;
    scene.expect(mirror, 0, &["groups: 1 copied"])?;
    scene.new.run("commit replay orders 0 50")?;
    scene.expect(mirror, 0, &["groups: 1 moved"])?;
    assert_eq!(scene.new.number("offset replay orders 0")?, 50);

    let running = scene.spawn("mirror --topics orders --refresh-ms 600000")?;
    running.says("orders-0 is caught-up")?;
    scene.old.run("grow orders 2 \n write orders 1 3")?;
    running.says("orders-1 is caught-up at 3")?;
    scene.old.run("set orders retention.ms -1")?;
    scene.wait_until("setting orders retention.ms", -1)?;
    scene.old.run("acl ALLOW ANONYMOUS ALL TOPIC orders \n acl DENY ANONYMOUS READ TOPIC orders")?;
    wait_for("a report", PATIENCE, || {
        Ok(scene.new.run("setting orders produce.at.offset.report")?.contains("denied").then_some(()))
    })?;
    // The report may name only one partition yet.
    scene.expect("promote orders", 1, &["its copy is incomplete: partition", " denied: source"])?;
    drop(running);
    scene.old.run("permit")?;
    scene.expect("mirror --once --topics orders", 0, &[])?;

    scene.old.run("acl ALLOW ANONYMOUS READ TOPIC orders")?;
    scene.expect("mirror --once --topics orders", 1, &["partitions: 2 denied", "DescribeConfigs"])?;
    scene.expect("promote orders", 1, &["orders-1 are denied"])?;
    scene.old.run("permit \n create orders-eu 1 1")?;
    scene.expect("mirror --once --topics orders", 0, &[])?;
    scene.expect("promote orders.* --source SOURCE", 1, &["orders-eu matches and exists at the source"])?;
    scene.expect("promote orders", 0, &["promoted"])?;

    let mirror = "mirror --once --topics orders-eu";
    scene.expect(
        &format!("{mirror} --target-config min.insync.replicas=2"),
        1,
        &["not possible at a standalone host"],
    )?;
    scene.expect(&format!("{mirror} --target-config retention.ms=-1"), 0, &[])?;
    scene.expect(mirror, 0, &["-1 at the copy because of --target-config"])?;
    assert_eq!(scene.new.number("setting orders-eu retention.ms")?, -1);
    Ok(())
}
