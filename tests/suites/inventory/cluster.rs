//! A host in a cluster: replicas, share groups, the expiry of offsets, and promoted topics.

use super::*;
use std::time::Instant;

#[test]
#[ignore = "long: the inventory of copies in a cluster"]
fn copies_in_a_cluster_get_the_replicas_and_groups_of_their_source() -> anyhow::Result<()> {
    let Some(source) = Kafka::start_with(3, &[STEADY, &SHARE].concat())? else { return Ok(()) };
    let expiry = ["offsets.retention.minutes=1", "offsets.retention.check.interval.ms=500"];
    let target = Kafka::start_with(2, &[STEADY, &SHARE, &expiry].concat())?.context("no Kafka")?;
    let mut scene =
        Scene::with(source, Home::new()?.arguments(&["--node-id", "100", "--join", &target.bootstrap()]))?;
    scene.old.run(
        "create two 1 2 min.insync.replicas=2
         create three 1 3 min.insync.replicas=3
         write two 0 10
         commit idle two 0 9
         share queue two 6",
    )?;
    let different = [
        "replication.factor of three is different: 3 at the source, 2 at",
        "min.insync.replicas of three is different",
    ];
    let options = "--topics two,three --groups idle,queue";
    scene.expect(&format!("mirror --dry-run {options}"), 0, &different)?;
    scene.expect(
        &format!("mirror --once {options}"),
        0,
        &[&different[..], &["offsets.retention.minutes is 10080 at the source and 1"]].concat(),
    )?;
    assert_eq!(scene.new.number("share queue two")?, 6);
    scene.old.run("commit idle two 0 3 \n share queue two 2")?;
    scene.expect(&format!("mirror --once {options}"), 0, &[])?;
    let committed = Instant::now();
    let mirror = scene.spawn(&format!("mirror {options}"))?;
    assert_eq!((scene.new.number("offset idle two 0")?, scene.new.number("share queue two")?), (3, 2));
    scene.expect(&format!("verify {options}"), 0, &different)?;

    scene.expect("promote two,three", 0, &different)?;
    mirror.says("two-0 is promoted")?;
    for topic in ["two", "three"] {
        let found = (
            scene.new.number(&format!("replicas {topic}"))?,
            scene.new.number(&format!("setting {topic} min.insync.replicas"))?,
        );
        assert_eq!(found, (2, 2), "{topic}");
    }
    while committed.elapsed() < Duration::from_secs(70) {
        assert_eq!(scene.new.number("offset idle two 0")?, 3, "the offset has expired");
        std::thread::sleep(Duration::from_millis(250));
    }
    check(mirror.end(Some(Signal::TERM))?, 0, &["partitions: 2 promoted"])?;
    scene.old.run("write two 0 1")?;
    has_items(
        &scene.json("mirror --once --topics two,three", 1)?,
        &["partition two-0 stranded", "topic three promoted"],
    )
}
