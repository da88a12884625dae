//! Today's gateway continues with the records that a real switch has left in both clusters.

use super::producers::{Producers, TRANSACTIONAL_ID};
use super::raw::{self, INVALID_PRODUCER_EPOCH, OUT_OF_ORDER_SEQUENCE_NUMBER, Producer};
use crate::gateway::wire::Wire;
use crate::runbooks::page::run_shell;
use anyhow::{Context as _, ensure};
use std::fs;
use std::path::PathBuf;
use verbatim_protocol::messages::{GroupId, LeaveGroupRequest, MetadataRequest};
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::host::free_address;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::migration::live::{Family, Fleet, Pace, Site};
use verbatim_tests::{bench, tools, workspace};

/// The id of a copy in the files of each format. With another one, the topic would count as created after the switch.
const COPY_IDS: [(u8, &str); 2] =
    [(1, "2588020221609136898574295633424028240"), (2, "120623131201674426189678275184421370797")];
/// The producers in the files, each of which has stored the sequence 0.
const IDEMPOTENT: Producer =
    Producer { transactional_id: None, id: 500, epoch: 0, raises_epoch: false, age_ms: 0 };
const LATEST: Producer =
    Producer { transactional_id: Some(TRANSACTIONAL_ID), id: 501, epoch: 2, ..IDEMPOTENT };

#[test]
fn the_records_of_an_earlier_switch_are_understood() -> anyhow::Result<()> {
    COPY_IDS
        .into_iter()
        .try_for_each(|(format, id)| understand(format, id).with_context(|| format!("format {format}")))
}

fn understand(format: u8, copy_id: &str) -> anyhow::Result<()> {
    let Some(kcat) = tools::find("kcat")? else { return Ok(()) };
    let Some(kafka) = Kafka::start()? else { return Ok(()) };
    let bootstrap = kafka.bootstrap();
    let client = bench::client(&kafka)?;
    bench::create_topic(&client, raw::TOPIC, 1)?;
    let topics = client.call(&MetadataRequest::default().with_topics(None))?.topics;
    let id = topics.first().context("no topic")?.topic_id.as_u128().to_string();
    let restore = |side| {
        kcat.succeed_with(
            &["-P", "-b", &bootstrap, "-t", GATEWAYS_TOPIC, "-Z", "-K", " "],
            fs::read_to_string(file(format, side))?.replace(copy_id, &id).as_bytes(),
        )
    };
    Gateway::start(&bootstrap, &[])?.stop()?;
    restore("target")?;
    let mut gateway = Gateway::start(&bootstrap, &[])?;
    let wire = &mut Wire::connect(gateway.broker(1)?)?;
    // A leader would accept any first sequence.
    ensure!(IDEMPOTENT.write(wire, 0, "again")? == OUT_OF_ORDER_SEQUENCE_NUMBER);
    ensure!(IDEMPOTENT.write(wire, 1, "next")? == 0);
    ensure!(LATEST.write(wire, 0, "again")? == OUT_OF_ORDER_SEQUENCE_NUMBER);
    ensure!(Producer { epoch: 0, ..LATEST }.write(wire, 1, "zombie")? == INVALID_PRODUCER_EPOCH);
    // This is answered only once the gateway knows that the group has arrived.
    for role in ["static", "consumer"] {
        wire.call(
            1,
            &LeaveGroupRequest::default().with_group_id(GroupId(Fleet::name(Family::Java, role).into())),
        )?;
    }
    gateway.stop()?;
    // Its route has the later step.
    restore("source")?;
    let refusal =
        gateway.start_again().err().context("a gateway serves a cluster that its clients have left")?;
    ensure!(format!("{refusal:#}").contains("have moved to"), "{refusal:#}");
    Ok(())
}

#[test]
fn the_records_of_an_earlier_fail_over_are_understood() -> anyhow::Result<()> {
    let (Some(kcat), Some(kafka)) = (tools::find("kcat")?, Kafka::start()?) else { return Ok(()) };
    let bootstrap = kafka.bootstrap();
    let records = fs::read(workspace().join("tests/kept/fail-over-1.txt"))?;
    Gateway::start(&bootstrap, &[])?.stop()?;
    kcat.succeed_with(&["-P", "-b", &bootstrap, "-t", GATEWAYS_TOPIC, "-K", " "], &records)?;
    // Nothing listens at the address of the lost cluster.
    let lost = free_address()?;
    let repeated = run_shell(&format!(
        "verbatim gateway --bootstrap-server {lost} --target {bootstrap} --fail-over-from {lost}"
    ))?;
    ensure!(repeated.clone().success()?.contains("orders-0   3 to 4"), "{repeated}");
    let (_, status) = Gateway::start(&bootstrap, &[])?.get("/status.json")?;
    ensure!(status.contains(r#""outcome":"failed-over""#) && status.contains(r#""switches":1"#), status);
    Ok(())
}

#[test]
#[ignore = "manual: writes the files for a new format"]
fn manual_keep_a_switch() -> anyhow::Result<()> {
    Site::start(1, &[], &[])?.context("a tool is missing")?.run(|site| {
        let _fleet = Fleet::start(
            site,
            Pace { partitions: 1, interval_ms: 500 },
            &[(Family::Java, "produce copy static consumer")],
        )?;
        site.active().run(&format!("create {} 1 1", raw::TOPIC))?;
        Producers::before_switch(site, false)?;
        site.switch("")?;
        let kcat = tools::find("kcat")?.context("no kcat")?;
        let machine = fs::read_to_string("/proc/sys/kernel/hostname")?;
        for (side, cluster) in [("source", &site.clusters.old), ("target", &site.clusters.new)] {
            let all = kcat.succeed(&[
                "-C",
                "-e",
                "-b",
                &cluster.kafka.bootstrap(),
                "-t",
                GATEWAYS_TOPIC,
                "-K",
                " ",
            ])?;
            let kept =
                String::from_iter(all.split_inclusive('\n').filter(|line| line.starts_with("switch/")));
            fs::write(file(2, side), kept.replace(&format!("\"{}:", machine.trim()), "\"gateway:"))?;
        }
        Ok(())
    })
}

fn file(format: u8, side: &str) -> PathBuf {
    workspace().join(format!("tests/kept/switch-{format}-{side}.txt"))
}
