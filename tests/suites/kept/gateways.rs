//! Today's gateway replaces one of an earlier release after its switch. Clients go on with the ids and epochs that they have.

use super::archive::{Archive, start_pair};
use super::{FUTURE, WATCHED, copy, folder, given_release, metrics};
use crate::gateway::wire::{Wire, name};
use crate::gateway_faults::rules::{require_future_ids, require_ids};
use crate::gateway_outages::traffic::check_rule;
use crate::live::raw::{PRODUCER_FENCED, Producer, TIMEOUT_MS, TOPIC};
use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;
use verbatim_protocol::messages::{FindCoordinatorRequest, MetadataRequest};
use verbatim_tests::gateway::Gateway;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::migration::Migrating;
use verbatim_tests::{BesideLog as _, bench, programs, run, tools};

const CLIENTS: &str = "clients.json";
const TRANSACTIONAL_ID: Option<&str> = Some("shop");

/// The values that the clients have got from the gateway of the release.
#[derive(Serialize, Deserialize)]
struct Clients {
    topic_id: String,
    leader_epoch: i32,
    idempotent: (i64, i16),
    transactional: (i64, i16),
    zombie: (i64, i16),
}

#[test]
fn a_gateway_of_0_5_0_is_replaced_and_its_clients_return() -> anyhow::Result<()> {
    replace("4e9217dd", |_| Ok(()))
}

#[test]
fn a_gateway_of_0_6_0_is_replaced_and_its_clients_return() -> anyhow::Result<()> {
    replace("0.6.0", enforce_watched)
}

#[test]
fn a_gateway_of_0_7_0_is_replaced_and_its_clients_return() -> anyhow::Result<()> {
    replace("0.7.0", enforce_watched)
}

fn enforce_watched(gateway: &Gateway) -> anyhow::Result<()> {
    let Some(kcat) = tools::find("kcat")? else { return Ok(()) };
    kcat.succeed_with(&["-P", "-b", &gateway.bootstrap(), "-t", WATCHED.0], b"no id\n")?;
    gateway.module(&["enforce", "has-id", "--force"])?.success()?;
    check_rule(gateway, WATCHED.0)
}

fn replace(release: &str, check: fn(&Gateway) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let archive = Archive::unpack(release, "gateways")?;
    let (Some(kcat), Some(clusters)) = (tools::find("kcat")?, start_pair(&archive)?) else { return Ok(()) };
    let clients = serde_json::from_slice(&fs::read(archive.path(CLIENTS))?)?;
    let gateway = start(programs::verbatim()?, &clusters)?;
    go_on(&gateway, &clusters, &clients)
        .and_then(|()| check(&gateway))
        .beside("the gateway", || gateway.log())?;
    for (cluster, rounds) in [(&clusters.0, 3), (&clusters.1, 2)] {
        let stored = kcat.succeed(&["-C", "-e", "-b", &cluster.bootstrap(), "-t", TOPIC])?;
        ensure!(stored.lines().eq((0..rounds).flat_map(values)), stored);
    }
    metrics::are_served_by(&gateway)
}

fn go_on(gateway: &Gateway, clusters: &(Kafka, Kafka), clients: &Clients) -> anyhow::Result<()> {
    let check = |round| {
        let wire = &mut Wire::connect(gateway.broker(1)?)?;
        let (topic_id, leader_epoch) = metadata(wire)?;
        ensure!(
            topic_id == clients.topic_id && leader_epoch >= clients.leader_epoch,
            "{topic_id} {leader_epoch}"
        );
        ensure!(producer(TRANSACTIONAL_ID, clients.zombie).begin(wire, 0, "zombie")? == PRODUCER_FENCED);
        clients.write(wire, round)?;
        [TOPIC, "later-1"].into_iter().try_for_each(|topic| check_rule(gateway, topic))
    };
    bench::create_topic(&bench::client(&clusters.1)?, "later-1", 1)?;
    check(1).context("after the replacement")?;
    migrate(programs::verbatim()?, clusters, "--back")?;
    check(2).context("after the return")
}

#[test]
#[ignore = "manual: writes the archive of a release; see tests/kept/README.md"]
fn manual_write_kept_gateways() -> anyhow::Result<()> {
    let (release, program) = given_release()?;
    let work = TempDir::new()?;
    let archive = folder(&release).join("gateways.tar.gz");
    ensure!(!archive.exists(), "{} exists, and is never changed", archive.display());
    let settings = fs::read_to_string(folder(&release).join("broker.properties"))?;
    let cluster = |own| Kafka::start_with(1, &[STEADY, &[&settings, own]].concat())?.context("no Kafka");
    let clusters = (cluster("")?, cluster("cluster.id=dGhlLW5ldy1jbHVzdGVyIQ")?);
    for topic in [TOPIC, WATCHED.0] {
        bench::create_topic(&bench::client(&clusters.0)?, topic, 1)?;
    }
    let mut gateway = start(&program, &clusters)?;
    require_ids(&gateway, &[TOPIC]).and_then(|()| require_future_ids(&gateway, FUTURE))?;
    gateway.module(&["deploy", "modules/kept/has-id.wasm", "--topics", WATCHED.0, "--watch"])?.success()?;
    let wire = &mut Wire::connect(gateway.broker(1)?)?;
    // The first search creates the coordinators' topic.
    wire.call(3, &FindCoordinatorRequest::default().with_key("shop".into()).with_key_type(1))?;
    let mut init = |id| Producer::start(wire, id, TIMEOUT_MS).map(|new| (new.id, new.epoch));
    let idempotent = init(None)?;
    let zombie = init(TRANSACTIONAL_ID)?;
    let transactional = init(TRANSACTIONAL_ID)?;
    let (topic_id, leader_epoch) = metadata(wire)?;
    let mut clients = Clients { topic_id, leader_epoch, idempotent, transactional, zombie };
    clients.write(wire, 0)?;
    migrate(&program, &clusters, "")?;
    (_, clients.leader_epoch) = metadata(wire)?;
    gateway.stop()?;
    fs::write(work.path().join(CLIENTS), serde_json::to_vec(&clients)?)?;
    for (name, mut cluster) in [("source", clusters.0), ("target", clusters.1)] {
        cluster.stop(1).and_then(|()| copy(&cluster.data(), &work.path().join(name)))?;
    }
    let mut tar = Command::new("tar");
    tar.args(["--numeric-owner", "--exclude=*-delete", "-czf"]).arg(archive).arg(".");
    run::run(tar.current_dir(&work), b"")?.success().map(drop)
}

impl Clients {
    /// Lets both producers write the record with this sequence.
    fn write(&self, wire: &mut Wire, sequence: i32) -> anyhow::Result<()> {
        let [first, second] = values(sequence);
        let mut shop = producer(TRANSACTIONAL_ID, self.transactional);
        ensure!(producer(None, self.idempotent).write(wire, sequence, &first)? == 0);
        ensure!(shop.begin(wire, sequence, &second)? == 0);
        ensure!(shop.end(wire, true)? == 0);
        Ok(())
    }
}

fn producer(transactional_id: Option<&'static str>, (id, epoch): (i64, i16)) -> Producer {
    Producer { transactional_id, id, epoch, ..Producer::default() }
}

fn values(sequence: i32) -> [String; 2] {
    ["idempotent", "transactional"].map(|kind| format!(r#"{{"id":"{kind}-{sequence}"}}"#))
}

/// Returns the topic's id and its leader epoch.
fn metadata(wire: &mut Wire) -> anyhow::Result<(String, i32)> {
    let topics = wire.call(12, &MetadataRequest::default().with_topics(None))?.topics;
    let topic = topics.iter().find(|one| one.name == Some(name(TOPIC))).context("no topic")?;
    Ok((topic.topic_id.to_string(), topic.partitions.first().context("no partition")?.leader_epoch))
}

fn start(program: &Path, (source, target): &(Kafka, Kafka)) -> anyhow::Result<Gateway> {
    let mut command = Command::new(program);
    command.args(["gateway", "--bootstrap-server", &source.bootstrap(), "--target", &target.bootstrap()]);
    command.args(["--listen", "127.0.0.1:0", "--metrics-listen", "127.0.0.1:0"]);
    Gateway::start_command(command)
}

fn migrate(program: &Path, (source, target): &(Kafka, Kafka), option: &str) -> anyhow::Result<()> {
    let mut command = Command::new(program);
    command.args(format!("migrate --direct --live --topics .* --yes {option}").split_whitespace());
    command.args(["--source", &source.bootstrap(), "--target", &target.bootstrap()]);
    Migrating::start(command)?.end(0).map(drop)
}
