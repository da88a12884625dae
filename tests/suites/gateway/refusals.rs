//! A refused batch is never stored, and nothing else is held up by it.

use std::fs;

use anyhow::ensure;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::messages::ProduceRequest;
use verbatim_tests::client::{Response, Write};
use verbatim_tests::exact::batch;
use verbatim_tests::wait_for;

use super::scene::{INVALID_RECORD, PATIENCE, Scene, produce_lines, shows};
use super::wire::{Wire, codes, produce};
use crate::rules::{fails, watching, write};

const VALID: &str = r#"{"id":1}"#;
const INVALID: &str = "{}";
/// A part of the message for [`INVALID`].
const REASON: &str = "`required`";
const DROPS: &str = "drops records";

pub(super) fn only_invalid_batches_fail(scene: &Scene) -> anyhow::Result<()> {
    for topic in ["orders", "orders-versions", "orders-unanswered", "orders-new", "free"] {
        scene.create(topic, &[1, 1])?;
    }
    scene.create("orders-java", &[2])?;
    fs::write(scene.folder.0.path().join("order.json"), r#"{"required": ["id"]}"#)?;
    shows(scene.module("deploy bundled:json-schema --schema order.json --topics orders.*"), "5 topics")?;

    let client = scene.client()?;
    let mixed = batch(0, -1, &[VALID, INVALID])?;
    let valid = batch(0, -1, &[VALID])?;
    let writes = [(("orders", 0), &mixed), (("orders", 1), &valid), (("free", 0), &mixed)];
    let responses = client.produce_together(&writes.map(|(partition, batches)| Write {
        partition,
        tag: None,
        batches,
    }))?;
    ensure!(responses.iter().map(|one| one.error_code).eq([INVALID_RECORD, 0, 0]), "{responses:?}");
    let refused = client.produce(("orders", 0), None, &mixed)?;
    is_refused(&refused, REASON)?;
    ensure!(matches!(refused.record_errors[..], [(1, _)]), "{refused:?}");
    // Only the first batch of these is valid.
    is_refused(&client.produce(("orders", 0), None, &[valid, mixed].concat())?, "")?;
    write(&client, "orders", &[VALID])?;
    (0..2).try_for_each(|index| scene.has(("orders", index), &[VALID]))?;
    scene.has(("free", 0), &[VALID, INVALID])?;
    in_each_version(scene)?;
    without_acknowledgements(scene)?;
    of_a_new_producer(scene)?;
    of_java(scene)
}

/// Sends further batches before the first one is refused. The leader would accept any of them.
fn of_a_new_producer(scene: &Scene) -> anyhow::Result<()> {
    const AGAIN: i16 = 56;
    let client = scene.client()?;
    let partition = ("orders-new", 0);
    let writes = [
        (0, 0, INVALID, INVALID_RECORD),
        (0, 1, INVALID, AGAIN),
        (0, 2, VALID, AGAIN),
        (1, 2, VALID, AGAIN),
        (1, 0, INVALID, INVALID_RECORD),
        (1, 1, VALID, AGAIN),
        // Some clients go on without a new epoch.
        (1, 1, VALID, 0),
        (2, 0, VALID, 0),
        (2, 1, INVALID, INVALID_RECORD),
    ];
    for (epoch, sequence, value, code) in writes {
        let record = NewRecord::new(0, 0).value(value.as_bytes());
        let batch = BatchBuilder::new(0).producer(1 << 40, epoch, sequence).record(record).build()?;
        let response = client.produce(partition, None, &batch)?;
        ensure!(response.error_code == code, "sequence {sequence} of epoch {epoch}: {response:?}");
    }
    scene.has(partition, &[VALID; 2])
}

/// Sends all requests before it reads a response.
fn in_each_version(scene: &Scene) -> anyhow::Result<()> {
    let mut wire = Wire::connect(scene.gateway.broker(1)?)?;
    let mut sent = Vec::new();
    for version in 3..=12 {
        for values in [[INVALID, VALID], [INVALID, INVALID], [VALID, VALID]] {
            sent.push((version, values, wire.send(version, &produce("orders-versions", &values)?)?));
        }
    }
    for (version, values, id) in sent {
        let response = wire.receive::<ProduceRequest>(version, id)?;
        let expected = (0..).zip(values.map(|value| if value == VALID { 0 } else { INVALID_RECORD }));
        ensure!(expected.eq(codes(&response)), "version {version}, {values:?}: {response:?}");
        let has_message = version >= 8 && values.contains(&INVALID);
        ensure!(format!("{response:?}").contains(REASON) == has_message, "version {version}: {response:?}");
    }
    scene.has(("orders-versions", 0), &[VALID; 10])?;
    scene.has(("orders-versions", 1), &[VALID; 20])
}

fn without_acknowledgements(scene: &Scene) -> anyhow::Result<()> {
    let mut wire = Wire::connect(scene.gateway.broker(1)?)?;
    let topic = "orders-unanswered";
    for version in [3, 12] {
        for values in [[INVALID, VALID], [INVALID, INVALID], [VALID, VALID]] {
            wire.send(version, &produce(topic, &values)?.with_acks(0))?;
        }
    }
    ensure!(codes(&wire.call(12, &produce(topic, &[VALID, VALID])?)?) == [(0, 0), (1, 0)]);
    scene.has((topic, 1), &[VALID; 5])?;
    // Such a producer may leave without waiting for anything.
    for _ in 0..50 {
        wire.send(12, &produce(topic, &[VALID, INVALID])?.with_acks(0))?;
    }
    drop(wire);
    scene.has((topic, 0), &[VALID; 53])?;
    wait_for("refusal in the log", PATIENCE, || {
        Ok(scene
            .gateway
            .log()
            .lines()
            .any(|line| line.contains(topic) && line.contains(REASON))
            .then_some(()))
    })
}

fn of_java(scene: &Scene) -> anyhow::Result<()> {
    let value = |id| if id % 7 == 0 { INVALID.to_owned() } else { format!(r#"{{"id":{id}}}"#) };
    let values = Vec::from_iter((0..20).map(value));
    let output = produce_lines(&scene.gateway, "orders-java", &values.join("\n"))?;
    let errors =
        output.stderr.lines().filter(|line| line.contains("InvalidRecordException") && line.contains(REASON));
    ensure!(errors.count() == 3, "{output}");
    scene.has(
        ("orders-java", 0),
        &Vec::from_iter(values.iter().map(String::as_str).filter(|one| *one != INVALID)),
    )
}

pub(super) fn no_record_is_dropped(scene: &Scene) -> anyhow::Result<()> {
    ["dropping", "dropping-later"].iter().try_for_each(|topic| scene.create(topic, &[1]))?;
    let client = scene.client()?;
    write(&client, "dropping", &["drop"])?;
    for module in [
        "suffix.wasm --config suffix.suffix=!",
        "suffix.wasm --config suffix.suffix=! --dry-run",
        "bundled:redact --config redact.drop.keys=rare",
    ] {
        fails(scene.module(&format!("deploy {module} --name dropping --topics dropping")), DROPS)?;
    }
    write(&client, "dropping", &["a"])?;
    scene.has(("dropping", 0), &["drop", "a"])?;

    scene.deploy_suffix("dropping-later")?.success()?;
    for values in [&["drop"][..], &["a", "drop"], &["drop", "a"]] {
        is_refused(&write(&client, "dropping-later", values)?, DROPS)?;
    }
    write(&client, "dropping-later", &["b"])?;
    scene.has(("dropping-later", 0), &["b!"])
}

pub(super) fn a_failing_rule_lets_nothing_pass(scene: &Scene) -> anyhow::Result<()> {
    let body = r#"if (bytes_equal(record.value, "trap")) __builtin_trap();
                  for (volatile int loops = bytes_equal(record.value, "loop"); loops;) {}"#;
    scene.folder.build_in_c("failing.wasm", body, &[])?;
    scene.folder.build_in_c("lenient.wasm", "", &[])?;
    scene.create("failing", &[1, 1])?;
    scene.module("deploy lenient.wasm --topics failing")?.success()?;
    scene.module("swap check failing.wasm")?.success()?;
    let client = scene.client()?;
    // After these failures, a host would return to the lenient version.
    for round in 0..6 {
        for value in ["trap", "loop"] {
            let failing = batch(0, -1, &[&round.to_string(), value])?;
            is_refused(&client.produce(("failing", round % 2), None, &failing)?, "cannot judge")?;
        }
        ensure!(write(&client, "failing", &["a"])?.error_code == 0);
    }
    scene.has(("failing", 0), &["a"; 6])?;
    scene.has(("failing", 1), &[])?;
    scene.module("watch check")?.success()?;
    ensure!(
        write(&client, "failing", &["loop"])?.error_code == 0,
        "a watched rule that hangs has refused a batch"
    );
    scene.module("enforce check --force")?.success()?;
    scene.module("rollback check")?.success()?;
    ensure!(write(&client, "failing", &["trap", "loop"])?.error_code == 0);
    Ok(())
}

pub(super) fn a_watched_module_refuses_nothing(scene: &Scene) -> anyhow::Result<()> {
    watching::TOPICS.iter().try_for_each(|topic| scene.create(topic, &[1]))?;
    watching::watch_and_enforce(&|line| scene.module(line), &scene.client()?, &|path| {
        Ok(scene.gateway.get(path)?.1)
    })
}

fn is_refused(response: &Response, reason: &str) -> anyhow::Result<()> {
    ensure!(
        response.error_code == INVALID_RECORD && response.error_message.contains(reason),
        "no {reason}: {response:?}"
    );
    Ok(())
}
