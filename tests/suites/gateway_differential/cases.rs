//! Situations that no sequence of requests leads to.

use super::client::{Client, To};
use super::producer::{Identity, Producer};
use super::rig::{MOVED, Rig};
use super::steps::PARTITIONS;
use super::topics::{LATEST, commit, committed, produce, produced, records};
use crate::gateway::wire::{Wire, fetch};
use anyhow::{Context as _, ensure};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_client::table;
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::{ApiVersionsRequest, FetchRequest, MetadataRequest, ProduceRequest};
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_tests::gateway::{Gateway, Timings};
use verbatim_tests::kafka::Kafka;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::wait_for;

const HOUR_MS: i64 = 3_600_000;

pub(super) fn run(rig: &mut Rig) -> anyhow::Result<()> {
    the_oldest_versions_are_offered(rig).context("old versions")?;
    held_requests_end_with_their_connection(rig).context("held requests")?;
    a_failed_write_leaves_none_in_flight(rig).context("a failed write")?;
    guards_need_no_common_time(rig).context("different clocks")
}

/// The retry of a batch behind more bytes than a gateway reads, although they have few offsets.
pub(super) struct BehindLargeRecords(ProduceRequest);

impl BehindLargeRecords {
    const COUNT: i64 = 70;

    pub(super) fn write(rig: &Rig) -> anyhow::Result<Self> {
        let client = &mut Client::new(rig.addresses()[0], MOVED);
        let mut producer = Producer::default();
        let topic = client.name("large");
        let large = vec![b'x'; 1_000_000];
        client.create(&topic)?;
        producer.init(client, false)?;
        let Identity { id, epoch } = producer.identity;
        let now = now_ms();
        let filler = BatchBuilder::new(0).record(NewRecord::new(0, now).value(&large)).build()?;
        // With a later timestamp than the last batch, a retry looks like new records.
        let own = |sequence| {
            BatchBuilder::new(0)
                .producer(id, epoch, sequence)
                .record(NewRecord::new(0, now - i64::from(sequence)))
                .build()
        };
        for batch in (0..Self::COUNT).map(|_| filler.clone()).chain([own(0)?, own(1)?]) {
            Self(produce(&topic, 0, -1, batch)?).send(client)?;
        }
        Ok(Self(produce(&topic, 0, -1, own(0)?)?))
    }

    pub(super) fn is_acknowledged(&self, rig: &Rig) -> anyhow::Result<()> {
        let offset =
            self.send(&mut Client::new(rig.addresses()[1], MOVED)).context("a retry behind large records")?;
        ensure!(offset == Self::COUNT, "a retry has the offset {offset}");
        Ok(())
    }

    fn send(&self, client: &mut Client) -> anyhow::Result<i64> {
        let to = To::Leader(client.name("large"), 0);
        let (code, offset) = produced(&client.call(&to, (9, &self.0), |response| produced(response).0)?);
        ensure!(code == 0, "error {code}");
        Ok(offset)
    }
}

fn the_oldest_versions_are_offered(rig: &Rig) -> anyhow::Result<()> {
    let oldest = |address| {
        let response = Wire::connect(address)?.call(
            3,
            &ApiVersionsRequest::default()
                .with_client_software_name("a".into())
                .with_client_software_version("1".into()),
        )?;
        anyhow::Ok(BTreeMap::from_iter(response.api_keys.iter().map(|api| (api.api_key, api.min_version))))
    };
    let direct = oldest(rig.old.addresses()[0])?;
    let offered = oldest(rig.addresses()[0])?;
    ensure!(
        offered.len() > 60 && offered.iter().all(|(key, min)| direct.get(key) == Some(min)),
        "{offered:?}"
    );
    Ok(())
}

/// Gives up a commit, which could overwrite a later one, and a write. Records with `acks=0` must arrive nevertheless.
fn held_requests_end_with_their_connection(rig: &Rig) -> anyhow::Result<()> {
    let client = &mut Client::new(rig.addresses()[0], MOVED);
    let topic = client.name("held");
    let group = client.name("held");
    let coordinator = To::Group(group.clone());
    let leader = To::Leader(topic.clone(), 0);
    client.create(&topic)?;
    client.write_plain((&topic, 0), -1, "before", 2)?;
    let commit = |offset| {
        Ok::<_, anyhow::Error>(commit(&group, &topic, 0, offset)?.with_generation_id_or_member_epoch(-1))
    };
    ensure!(committed(&client.call(&coordinator, (8, &commit(2)?), committed)?) == 0);
    let mut committer = client.connect(&coordinator)?;
    let mut producer = client.connect(&leader)?;

    set_stage(rig, 1, "holding")?;
    committer.send(8, &commit(1)?)?;
    producer.send(9, &MetadataRequest::default())?;
    for (label, acks) in [("given-up", -1), ("unacknowledged", 0)] {
        producer.send(9, &produce(&topic, 0, acks, records(BatchBuilder::new(0), label, 1)?)?)?;
    }
    for wire in [&committer, &producer] {
        wire.stream.shutdown(std::net::Shutdown::Write)?;
    }
    ensure!(committer.ends(), "the commit was answered");
    set_stage(rig, 2, "serving")?;
    ensure!(producer.ends(), "a request was answered");

    wait_for("record", PATIENCE, || Ok((client.offset(&topic, 0, LATEST)? > 2).then_some(())))?;
    let stored = client.read(&topic, 0, 2)?.0;
    let commits = client.commits(&group)?;
    ensure!(
        stored == [(2, "unacknowledged.0".to_owned())] && commits == [("held".to_owned(), 0, 2)],
        "{stored:?}, {commits:?}"
    );
    Ok(())
}

/// Lets a write with `acks=0` fail while the next one waits at the broker, behind a fetch. A switch would not wait for it after the close.
fn a_failed_write_leaves_none_in_flight(rig: &Rig) -> anyhow::Result<()> {
    let gateway = &rig.gateways[0];
    let client = &mut Client::new(rig.old.addresses()[0], MOVED);
    let [topic, first, second] = ["failing", "first", "second"].map(|own| client.name(own));
    [&topic, &first, &second].into_iter().try_for_each(|topic| client.create(topic))?;
    let write = |partition| produce(&topic, partition, 0, records(BatchBuilder::new(0), "late", 1)?);
    let forwarded = || gateway.metric("verbatim_gateway_requests_total");
    let before = forwarded()?;
    let mut wire = Wire::connect(gateway.broker(1)?)?;
    let id = wire.send(12, &fetch(&first).with_min_bytes(1).with_max_wait_ms(i32::MAX))?;
    wire.send(9, &write(PARTITIONS)?)?;
    wire.send(12, &fetch(&second).with_min_bytes(1).with_max_wait_ms(2_000))?;
    wire.send(9, &write(0)?)?;
    wait_for("requests", PATIENCE, || Ok((forwarded()? >= before + 4).then_some(())))?;
    client.write_plain((&first, 0), -1, "awaited", 1)?;
    wire.receive::<FetchRequest>(12, id)?;
    ensure!(wire.ends(), "the producer has not learned of the failure");
    ensure!(client.offset(&topic, 0, LATEST)? == 1, "a write is still on its way");
    Ok(())
}

/// Changes the route as a command does, and waits for both gateways.
fn set_stage(rig: &Rig, step: u64, stage: &str) -> anyhow::Result<()> {
    let attempt = json!({ "id": "test", "target": "", "address": "", "hold_ms": HOUR_MS, "is_protected": false, "topics": [], "era": 0 });
    let route = json!({ "step": step, "era": 0, "stage": stage, "attempt": attempt });
    let offset = store(&rig.old, &format!("switch/route/{step}/test"), Some(&route.to_string()))?;
    let client = &mut Client::new(rig.old.addresses()[0], "");
    wait_for("reports", PATIENCE, || {
        let (reports, _) = client.read(GATEWAYS_TOPIC, 0, offset + 1)?;
        let follows = |port| {
            reports.iter().any(|(_, one)| {
                one.contains(&format!(":{port}\"")) && one.contains(&format!(r#""step":{step},"#))
            })
        };
        Ok(rig.addresses().iter().all(|address| follows(address.port())).then_some(()))
    })
}

/// Checks that a gateway whose clock is an hour behind does not look like one that has ended.
fn guards_need_no_common_time(rig: &mut Rig) -> anyhow::Result<()> {
    beside_late_gateway(&rig.new, || {
        rig.migrate("--live --dry-run")?.end(1)?.says(&["the target has gateways of its own"]).map(drop)
    })?;
    rig.gateways.iter_mut().try_for_each(Gateway::stop)?;
    beside_late_gateway(&rig.old, || {
        rig.migrate("--dry-run")?.end(1)?.says(&["add --direct --live, or stop the gateways"]).map(drop)
    })?;
    rig.gateways.iter_mut().try_for_each(Gateway::start_again)
}

fn beside_late_gateway(cluster: &Kafka, check: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
    const KEY: &str = "switch/gateway/late/0";
    let report = || {
        let checked = json!({ "target": "dGhlLW5ldy1jbHVzdGVyIQ", "problems": [] });
        let report = json!({
            "address": "late:9192", "bootstrap": [], "era": 0, "step": 0, "is_drained": true, "checked": checked, "clients": [],
            "level": 1, "at_ms": now_ms() - HOUR_MS,
        });
        store(cluster, KEY, Some(&report.to_string()))
    };
    report()?;
    let (end, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        scope.spawn(move || {
            while ended.recv_timeout(Duration::from_secs(1)) == Err(mpsc::RecvTimeoutError::Timeout)
                && report().is_ok()
            {}
        });
        let result = check();
        drop(end);
        result
    })?;
    store(cluster, KEY, None).map(drop)
}

/// Empties the cluster that the clients have left, which is the new one after the way back, and stops the other one.
pub(super) fn after_switches(rig: &mut Rig) -> anyhow::Result<()> {
    rig.gateways.iter_mut().try_for_each(Gateway::stop)?;
    Client::new(rig.new.addresses()[0], "").delete(GATEWAYS_TOPIC)?;
    let left = rig.new.bootstrap();
    let used = rig.old.bootstrap();
    let start = || Gateway::start_between(Timings::Short, &left, &used);
    rig.old.freeze(1, true)?;
    let refusal = start().err();
    rig.old.freeze(1, false)?;
    let refusal =
        format!("{:#}", refusal.context("a gateway serves the cluster that the clients have left")?);
    ensure!(refusal.contains("it is unknown which of them the clients use"), "{refusal}");
    let gateway = start()?;
    let client = &mut Client::new(gateway.address(), MOVED);
    let end = client.write_plain((&client.name("held"), 1), -1, "home", 1)?;
    ensure!(
        end.detail == "1"
            && Client::new(rig.old.addresses()[0], "").offset(&client.name("held"), 1, LATEST)? == 1
    );
    Ok(())
}

/// Writes a record of the gateways, and returns its offset.
pub(crate) fn store(cluster: &Kafka, key: &str, value: Option<&str>) -> anyhow::Result<i64> {
    let request =
        produce(GATEWAYS_TOPIC, 0, -1, table::batch(now_ms(), [(key, value.map(str::as_bytes))]).to_vec())?;
    let to = To::Leader(GATEWAYS_TOPIC.to_owned(), 0);
    let (code, offset) = produced(&Client::new(cluster.addresses()[0], "").call(
        &to,
        (9, &request),
        |response| produced(response).0,
    )?);
    ensure!(code == 0);
    Ok(offset)
}
