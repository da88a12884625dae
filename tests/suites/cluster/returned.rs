//! A host that returns without the data of a copy must not lead it, because the other replicas would remove their data.

use super::{NODE, PATIENCE, partitions, write};
use anyhow::{Context, ensure};
use rustix::process::Signal;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use verbatim_tests::BesideLog as _;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::{run, segments};

/// The broker with the other replica. Broker 1 is the controller.
const OTHER: usize = 2;

#[test]
#[ignore = "long: a host that returns without its data"]
fn a_host_without_its_data_removes_none_of_others() -> anyhow::Result<()> {
    let Some(mut kafka) = Kafka::start_with(2, LIVELY)? else { return Ok(()) };
    let home = Home::new()?.arguments(&["--join", &kafka.bootstrap(), "--node-id", &NODE.to_string()]);
    home.start()?.stop()?;
    let without_copy = copied(&home, "before")?;

    let host = home.start()?;
    let topic = with_other_replica(&kafka, &host)?;
    let kept = batch(0, 1, &["kept"])?;
    write(host.address(), &topic, &order((0, -1), (0, 1), 1), &kept)?;
    let has_replicas = |kafka: &Kafka, count| {
        verbatim_tests::wait_for("in-sync replicas", PATIENCE, || {
            let partitions = partitions(&Client::connect(first(kafka)?)?, &topic)?;
            Ok((partitions.first().context("no partition")?.isr_nodes.len() == count).then_some(()))
        })
    };
    has_replicas(&kafka, 2)?;
    host.stop()?;
    let with_less = copied(&home, "less")?;
    let host = home.start()?;
    has_replicas(&kafka, 2)?;
    let more = batch(1, 1, &["kept as well"])?;
    write(host.address(), &topic, &order((1, 1), (0, 2), 1), &more)?;
    let kept = [kept, more].concat();
    verbatim_tests::wait_for("replicated data", PATIENCE, || {
        Ok((segments::log_bytes(&kafka.data_of(OTHER), &topic, 0)? == kept).then_some(()))
    })?;
    kafka.kill(OTHER)?;
    has_replicas(&kafka, 1)?;
    write(host.address(), &topic, &order((2, 1), (0, 3), 1), &batch(2, 1, &["only on the host"])?)?;
    host.kill()?;
    kafka.start_again(OTHER)?;

    for folder in [Some(with_less), Some(without_copy), None] {
        fs::remove_dir_all(home.data())?;
        if let Some(folder) = &folder {
            fs::rename(folder, home.data())?;
        }
        let before = home.log().matches("has lost").count();
        let host = home.start()?;
        let lost = || Ok((home.log().matches("has lost").count() > before).then_some(()));
        verbatim_tests::wait_for("message", PATIENCE, lost).beside("the host", || host.log())?;
        // A follower would remove its data with the next response of its leader.
        std::thread::sleep(Duration::from_secs(2));
        let found = segments::log_bytes(&kafka.data_of(OTHER), &topic, 0)?;
        ensure!(found == kept, "{} bytes are left of {}", found.len(), kept.len());
        host.signal(Signal::KILL)?;
    }
    Ok(())
}

/// Copies the data folder of a host that does not run.
fn copied(home: &Home, name: &str) -> anyhow::Result<PathBuf> {
    let copy = home.data().with_extension(name);
    run::run(Command::new("cp").arg("-a").arg(home.data()).arg(&copy), b"")?.success()?;
    Ok(copy)
}

fn first(kafka: &Kafka) -> anyhow::Result<SocketAddr> {
    kafka.addresses().first().copied().context("no broker")
}

/// Creates copies with one stock replica each, and returns the first one on [`OTHER`].
fn with_other_replica(kafka: &Kafka, host: &Host) -> anyhow::Result<String> {
    for number in 0..32 {
        let topic = format!("copy-{number}");
        host.create_topic(&topic, 1, &[EXACT])?;
        let found = verbatim_tests::wait_for("replicas", PATIENCE, || {
            let partitions = partitions(&Client::connect(first(kafka)?)?, &topic)?;
            let in_sync = &partitions.first().context("no partition")?.isr_nodes;
            let has_other = || in_sync.iter().any(|node| usize::try_from(node.0) == Ok(OTHER));
            Ok((in_sync.len() == 2).then(has_other))
        })?;
        if found {
            return Ok(topic);
        }
    }
    anyhow::bail!("no copy has a replica on broker {OTHER}")
}
