//! Today's gateway continues with the records that a real migration has left in both clusters between two waves.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use verbatim_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::{
    AddPartitionsToTxnRequest, CreateTopicsRequest, FetchRequest, MetadataRequest, TransactionalId,
};
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::run::Output;
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::{BesideLog as _, bench, wait_for, workspace};

use super::call_as;
use crate::gateway::wire::{Wire, name};

const LATEST_FORMAT: u8 = 2;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const INVALID_FETCH_SESSION_EPOCH: i16 = 71;
/// The applications with their topics. `clerk` has moved, `post` has moved and returned, and `shop` has stayed.
const WRITERS: [(&str, &str); 4] =
    [("clerk", "notes"), ("clerk", "later"), ("post", "letters"), ("shop", "orders")];

#[test]
fn the_records_of_earlier_waves_are_understood() -> anyhow::Result<()> {
    continue_with(1, epochs_exceed_all_that_clients_know)
}

#[test]
fn the_records_of_owners_are_understood() -> anyhow::Result<()> {
    continue_with(LATEST_FORMAT, |_| Ok(()))
}

fn continue_with(format: u8, check: fn(&Plain) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let (Some(kcat), Some(mut site)) = (tools::find("kcat")?, Plain::start(1, [Duration::ZERO; 2])?) else {
        return Ok(());
    };
    site.gateway.stop()?;
    for (cluster, file) in site.clusters.iter().zip(files(format)) {
        let client = bench::client(cluster)?;
        WRITERS.iter().try_for_each(|(_, topic)| bench::create_topic(&client, topic, 1))?;
        kcat.succeed_with(
            &["-P", "-b", &cluster.bootstrap(), "-t", GATEWAYS_TOPIC, "-Z", "-K", " "],
            &fs::read(file)?,
        )?;
    }
    // The records have the report of a running gateway, which counts as killed after its lease.
    site.gateway.start_again()?;
    let checked = WRITERS.into_iter().try_for_each(|(writer, topic)| {
        for client_id in ["shop", "clerk"] {
            write(&site, &kcat, (client_id, topic))?.success()?;
        }
        let [old, new] = site.clusters.each_ref().map(|cluster| bench::client(cluster)?.latest((topic, 0)));
        ensure!((old?.0, new?.0) == if writer == "clerk" { (0, 2) } else { (2, 0) }, topic);
        Ok(())
    });
    let checked = checked
        .and_then(|()| no_marker_reaches_a_copy(&site))
        .and_then(|()| no_fetch_reaches_a_placeholder(&site, &kcat))
        .and_then(|()| check(&site));
    checked.beside("the gateway", || site.gateway.log())
}

fn no_marker_reaches_a_copy(site: &Plain) -> anyhow::Result<()> {
    for (topic, is_forwarded) in [("notes", true), ("orders", false)] {
        let added = AddPartitionsToTxnTopic::default().with_name(name(topic)).with_partitions(vec![0]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(TransactionalId("checkout".into()))
            .with_v3_and_below_topics(vec![added]);
        ensure!(call_as(&site.gateway, "clerk", 3, &request).is_ok() == is_forwarded, topic);
    }
    Ok(())
}

fn no_fetch_reaches_a_placeholder(site: &Plain, kcat: &Tool) -> anyhow::Result<()> {
    let [old, _] = &site.clusters;
    kcat.succeed_with(&["-P", "-b", &old.bootstrap(), "-t", "notes"], b"outdated\n")?;
    let fetch = |topics: &[&str]| {
        let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
        let each = topics.iter().map(|topic| {
            FetchTopic::default().with_topic(name(topic)).with_partitions(vec![partition.clone()])
        });
        FetchRequest::default().with_session_epoch(0).with_topics(each.collect())
    };
    let mut wire = Wire::connect(site.gateway.broker(1)?)?;
    let mixed = wire.call(11, &fetch(&["orders", "notes"]))?;
    let codes = mixed.responses.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code);
    ensure!(codes.eq([0, NOT_LEADER_OR_FOLLOWER]), "{mixed:?}");
    let session = wire.call(11, &fetch(&["orders"]))?.session_id;
    let added = wire.call(11, &fetch(&["notes"]).with_session_id(session).with_session_epoch(1))?;
    ensure!(added.error_code == INVALID_FETCH_SESSION_EPOCH, "{added:?}");
    Ok(())
}

/// Checks this for `post`, which has got the epochs of the third switch for all topics.
fn epochs_exceed_all_that_clients_know(site: &Plain) -> anyhow::Result<()> {
    let topics = call_as(&site.gateway, "post", 12, &MetadataRequest::default().with_topics(None))?.topics;
    let lowest = topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.leader_epoch).min();
    ensure!(lowest >= Some(4 << 20), "{topics:?}");
    Ok(())
}

#[test]
#[ignore = "manual: writes the files for a new format"]
fn manual_keep_waves() -> anyhow::Result<()> {
    let (kcat, site) =
        tools::find("kcat")?.zip(Plain::start(1, [Duration::ZERO; 2])?).context("a tool is missing")?;
    let [first, later, others @ ..] = WRITERS;
    for writer in others.into_iter().chain([first]) {
        write(&site, &kcat, writer)?.success()?;
    }
    wait_for("last writer", PATIENCE, || {
        Ok(site.gateway.get("/status.json")?.1.contains("notes").then_some(()))
    })?;
    for options in ["--wave clerk", "--wave post", "--back"] {
        site.migrate(&format!("{options} --yes"))?.end(0)?;
    }
    let new =
        CreatableTopic::default().with_name(name(later.1)).with_num_partitions(1).with_replication_factor(1);
    call_as(&site.gateway, later.0, 7, &CreateTopicsRequest::default().with_topics(vec![new]))?;
    write(&site, &kcat, later)?.success()?;
    let machine = format!("\"{}:", fs::read_to_string("/proc/sys/kernel/hostname")?.trim());
    site.clusters.iter().zip(files(LATEST_FORMAT)).try_for_each(|(cluster, file)| {
        let all = kcat.succeed(&["-C", "-e", "-b", &cluster.bootstrap(), "-t", GATEWAYS_TOPIC, "-K", " "])?;
        let kept = String::from_iter(all.split_inclusive('\n').filter(|line| line.starts_with("switch/")));
        Ok(fs::write(file, kept.replace(&machine, "\"gateway:"))?)
    })
}

fn write(site: &Plain, kcat: &Tool, (client_id, topic): (&str, &str)) -> anyhow::Result<Output> {
    let line = format!("-b {} -X client.id={client_id} -P -t {topic}", site.gateway.bootstrap());
    kcat.output(&Vec::from_iter(line.split(' ')), b"record\n")
}

fn files(format: u8) -> [PathBuf; 2] {
    ["source", "target"].map(|side| workspace().join(format!("tests/kept/waves-{format}-{side}.txt")))
}
