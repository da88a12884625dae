//! After a switch, it does not matter which broker a client takes for the leader or the coordinator.

use crate::gateway::wire::{Wire, codes, fetch, name, produce};
use crate::gateway_differential::client::Client;
use crate::gateway_differential::topics::{self, LATEST};
use anyhow::{Context as _, ensure};
use std::net::SocketAddr;
use verbatim_batch::{BatchBuilder, OVERHEAD_LEN, Prefix};
use verbatim_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, FetchRequest, GroupId, HeartbeatRequest,
    ListOffsetsRequest, MetadataRequest, ProduceRequest, ProduceResponse,
};
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::wait_for;

pub(super) const TOPIC: &str = "routed";
const UNKNOWN_MEMBER_ID: i16 = 25;
const FENCED_LEADER_EPOCH: i16 = 74;
const IN_FLIGHT: usize = 20;
const LARGE_BATCHES: usize = 30;

pub(super) fn any_broker_serves_any_request(site: &Plain, partitions: i32) -> anyhow::Result<()> {
    let metadata = Wire::connect(site.gateway.address())?.call(12, &MetadataRequest::default())?;
    ensure!(metadata.brokers.len() == 3, "the brokers of both clusters are not listed: {metadata:?}");
    for broker in &metadata.brokers {
        let wire = &mut connect(site, broker.node_id.0)?;
        let value = format!("via-{}", broker.node_id.0);
        let ends = ends(wire, partitions)?;
        let written = wire.call(9, &produce(TOPIC, &vec![value.as_str(); ends.len()])?)?;
        ensure!(codes(&written).into_iter().eq((0..partitions).map(|index| (index, 0))), "{written:?}");

        // No cluster has had this leader epoch since the switch.
        let asked = ends.into_iter().map(|(index, end)| {
            let one = FetchPartition::default().with_partition(index).with_current_leader_epoch(0);
            one.with_fetch_offset(end).with_partition_max_bytes(1 << 20)
        });
        let topic = FetchTopic::default().with_topic(name(TOPIC)).with_partitions(asked.collect());
        let fetched =
            wire.call(12, &FetchRequest::default().with_session_epoch(0).with_topics(vec![topic]))?;
        let read = fetched.responses.iter().flat_map(|topic| &topic.partitions).filter(|one| {
            one.records.as_ref().is_some_and(|records| String::from_utf8_lossy(records).contains(&value))
        });
        ensure!(fetched.responses.len() == 1 && i32::try_from(read.count())? == partitions, "{fetched:?}");

        for group in ["a", "b", "c", "d"] {
            let request =
                HeartbeatRequest::default().with_group_id(GroupId(group.into())).with_member_id("x".into());
            let code = wire.call(4, &request)?.error_code;
            ensure!(code == UNKNOWN_MEMBER_ID, "a heartbeat {value} has the error {code}");
        }
    }
    no_write_overtakes(site)
}

/// Reads a response that the gateway passes on in pieces. It may differ from the broker's only by the epochs of the batches.
pub(super) fn a_large_fetch_has_no_epochs(site: &Plain) -> anyhow::Result<()> {
    let wire = &mut connect(site, leader_and_other(site, 0)?.0)?;
    let end = ends(wire, 1)?.first().context("no end")?.1;
    for size in (0..LARGE_BATCHES).map(|number| 40_000 + number) {
        ensure!(
            codes(&wire.call(9, &produce(TOPIC, &[&"x".repeat(size)])?)?) == [(0, 0)],
            "a write has failed"
        );
    }
    let one = FetchPartition::default().with_fetch_offset(end).with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(name(TOPIC)).with_partitions(vec![one]);
    let request = FetchRequest::default().with_topics(vec![topic]);
    for version in [4, 11, 12] {
        let records = |wire: &mut Wire| {
            let all = wire.call(version, &request)?.responses.into_iter().flat_map(|topic| topic.partitions);
            anyhow::Ok(Vec::from_iter(all.filter_map(|one| one.records).flatten()))
        };
        let mut stored = Vec::new();
        for address in site.active().bootstrap().split(',') {
            stored.extend(records(&mut Wire::connect(address.parse()?)?)?);
        }
        ensure!(stored.len() == 1 << 20, "the leader has sent {} bytes", stored.len());
        let mut rest = stored.as_mut_slice();
        while let Some(prefix) = Prefix::read(rest) {
            ensure!(prefix.leader_epoch >= 0, "{prefix:?}");
            rest.get_mut(OVERHEAD_LEN..OVERHEAD_LEN + 4).context("no epoch")?.fill(0xff);
            rest = rest.get_mut(OVERHEAD_LEN + usize::try_from(prefix.batch_length)?..).unwrap_or_default();
        }
        ensure!(records(wire)? == stored, "the records of version {version} differ");
    }
    Ok(())
}

/// Does what a producer does that learns of the new leader while its writes are in flight.
fn no_write_overtakes(site: &Plain) -> anyhow::Result<()> {
    let (leader, other) = leader_and_other(site, 0)?;
    let stale = &mut connect(site, other)?;
    let fresh = &mut connect(site, leader)?;
    let request = produce(TOPIC, &["next"])?;
    let offset = |response: ProduceResponse| {
        response
            .responses
            .iter()
            .flat_map(|topic| &topic.partition_responses)
            .map(|one| one.base_offset)
            .next()
    };
    fresh.call(9, &request)?;
    // A gateway can order only the writes that it has received. The first response must show that it has all of them.
    let ids = stale.send_together(9, &request, IN_FLIGHT)?;
    let mut offsets = Vec::new();
    for id in ids {
        offsets.push(offset(stale.receive::<ProduceRequest>(9, id)?));
        if offsets.len() == 1 {
            offsets.insert(0, offset(fresh.call(9, &request)?));
        }
    }
    offsets.rotate_left(1);
    ensure!(
        offsets.is_sorted() && offsets.first() > Some(&Some(0)),
        "the writes have these offsets: {offsets:?}"
    );
    Ok(())
}

/// Returns the leader of a partition, and another broker.
fn leader_and_other(site: &Plain, index: i32) -> anyhow::Result<(i32, i32)> {
    let metadata =
        Wire::connect(site.gateway.address())?.call(12, &MetadataRequest::default().with_topics(None))?;
    let topic = metadata.topics.iter().find(|topic| topic.name == Some(name(TOPIC))).context("no topic")?;
    let leader =
        topic.partitions.iter().find(|one| one.partition_index == index).context("no partition")?.leader_id.0;
    let mut leaders = metadata.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.leader_id.0);
    Ok((leader, leaders.find(|id| *id != leader).context("no other broker")?))
}

/// Elects another leader and returns it. The one from the switch becomes a follower.
fn elect(site: &Plain, index: i32) -> anyhow::Result<i32> {
    let (former, next) = leader_and_other(site, index)?;
    let direct = &mut Wire::connect(first_broker(site)?)?;
    let replicas = ReassignablePartition::default()
        .with_partition_index(index)
        .with_replicas(Some(vec![next.into(), former.into()]));
    let topic = ReassignableTopic::default().with_name(name(TOPIC)).with_partitions(vec![replicas]);
    direct.call(0, &AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]))?;
    wait_for("new leader", PATIENCE, || {
        direct.call(2, &ElectLeadersRequest::default().with_topic_partitions(None))?;
        let known = connect(site, next)?.call(12, &MetadataRequest::default().with_topics(None))?.topics;
        let mut partitions =
            known.iter().filter(|topic| topic.name == Some(name(TOPIC))).flat_map(|topic| &topic.partitions);
        Ok(partitions.any(|one| (one.partition_index, one.leader_id.0) == (index, next)).then_some(next))
    })
}

/// Writes with `acks=0` after elections. A producer would not repeat a write that the former leader refuses.
pub(super) fn a_former_leader_gets_no_unacknowledged_write(site: &Plain) -> anyhow::Result<()> {
    // The gateway already knows that the first partition has lost its leader, but nothing has told it about the second.
    for (partition, broker) in [(0, leader_and_other(site, 0)?.1), (1, elect(site, 1)?)] {
        let wire = &mut connect(site, broker)?;
        let direct = &mut Client::new(first_broker(site)?, "");
        let before = direct.offset(TOPIC, partition, LATEST)?;
        let batch = topics::records(BatchBuilder::new(0), "unacknowledged", 1)?;
        wire.send(9, &topics::produce(TOPIC, partition, 0, batch)?)?;
        wait_for("record", PATIENCE, || {
            Ok((direct.offset(TOPIC, partition, LATEST)? == before + 1).then_some(()))
        })?;
    }
    Ok(())
}

/// Writes at the leader of an election that the gateway has not noticed. After a refusal, the next writes would overtake this one.
pub(super) fn an_elected_leader_keeps_its_writes(site: &Plain) -> anyhow::Result<()> {
    let index = 2;
    let partition = usize::try_from(index)?;
    let wire = &mut connect(site, elect(site, index)?)?;
    let direct = &mut Client::new(first_broker(site)?, "");
    // A broker's metadata can name it as the leader before it serves the partition.
    wait_for("serving leader", PATIENCE, || Ok(direct.offset(TOPIC, partition, LATEST).ok()))?;
    let batch = topics::records(BatchBuilder::new(0), "elected", 1)?;
    let written = wire.call(9, &topics::produce(TOPIC, partition, -1, batch)?)?;
    ensure!(codes(&written) == [(index, 0)], "{written:?}");
    Ok(())
}

/// Fetches after an election. As a follower, the former leader would answer a fetch without an epoch.
pub(super) fn a_former_leader_gets_no_fetch(site: &Plain) -> anyhow::Result<()> {
    let wire = &mut connect(site, elect(site, 0)?)?;
    let mut errors = Vec::new();
    wait_for("fetch at the new leader", PATIENCE, || {
        let fetched = wire.call(12, &fetch(TOPIC).with_max_wait_ms(0))?;
        let code =
            fetched.responses.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code).next();
        errors.extend(code.filter(|code| *code != 0));
        Ok((code == Some(0) && !errors.is_empty()).then_some(()))
    })?;
    ensure!(errors == [FENCED_LEADER_EPOCH], "the fetches have these errors: {errors:?}");
    Ok(())
}

fn first_broker(site: &Plain) -> anyhow::Result<SocketAddr> {
    Ok(site.active().bootstrap().split(',').next().context("no address")?.parse()?)
}

fn connect(site: &Plain, id: i32) -> anyhow::Result<Wire> {
    let metadata = Wire::connect(site.gateway.address())?.call(12, &MetadataRequest::default())?;
    let broker = metadata.brokers.iter().find(|broker| broker.node_id.0 == id).context("no such broker")?;
    Wire::connect(format!("{}:{}", broker.host, broker.port).parse()?)
}

fn ends(wire: &mut Wire, partitions: i32) -> anyhow::Result<Vec<(i32, i64)>> {
    let asked = (0..partitions)
        .map(|index| ListOffsetsPartition::default().with_partition_index(index).with_timestamp(-1));
    let topic = ListOffsetsTopic::default().with_name(name(TOPIC)).with_partitions(asked.collect());
    let response =
        wire.call(7, &ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]))?;
    let all = response.topics.iter().flat_map(|topic| &topic.partitions);
    ensure!(all.clone().all(|one| one.error_code == 0), "{response:?}");
    Ok(all.map(|one| (one.partition_index, one.offset)).collect())
}
