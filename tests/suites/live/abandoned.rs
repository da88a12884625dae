//! After a switch, a gateway repeats at the coordinator what another broker refuses, but not once the client has given up.
//! A coordinator that hangs, and is replaced meanwhile, refuses its requests only when it wakes up.

use crate::gateway::wire::{Wire, name};
use anyhow::{Context as _, ensure};
use std::net::SocketAddr;
use std::time::Duration;
use verbatim_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use verbatim_protocol::messages::{
    FindCoordinatorRequest, GroupId, MetadataRequest, OffsetCommitRequest, OffsetFetchRequest,
};
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::{BesideLog as _, bench, wait_for};

const TOPIC: &str = "orders";
const VERSION: i16 = 7;
const COORDINATOR: i32 = 1;
/// The node id of the new cluster's other broker, and its place there. It is not the controller, so its pause delays nothing else.
const OTHER: i32 = 3;
const SECOND: usize = 2;

#[test]
fn a_commit_that_its_client_has_given_up_does_not_undo_a_later_one() -> anyhow::Result<()> {
    let Some(mut site) = Plain::start(2, [Duration::ZERO; 2])? else { return Ok(()) };
    bench::client(site.active())?.create_topic(TOPIC, 1, &[])?;
    site.switch()?;
    give_up_a_commit(&mut site).beside("the gateway", || site.gateway.log())
}

fn give_up_a_commit(site: &mut Plain) -> anyhow::Result<()> {
    let coordinator = &mut Wire::connect(site.gateway.broker(COORDINATOR)?)?;
    let group = &find_group(coordinator)?;
    wait_for("first commit", PATIENCE, || Ok(is_accepted(coordinator, group, 1)?.then_some(())))?;
    let address = find_broker(coordinator, OTHER)?;
    let mut other = Wire::connect(address)?;
    ensure!(is_accepted(&mut other, group, 2)?, "the commit of a waiting client was not repeated");

    // The gateway remembers the coordinator for each connection, so this needs a new one.
    let mut leaving = Wire::connect(address)?;
    committed(&mut leaving, &GroupId("another".into()))?;
    site.clusters[1].freeze(SECOND, true)?;
    leaving.send(VERSION, &commit(group, 3))?;
    leaving.stop_sending()?;
    ensure!(is_accepted(coordinator, group, 4)?, "the later commit was refused");
    site.clusters[1].freeze(SECOND, false)?;

    let is_unanswered = leaving.ends();
    let offsets = committed(coordinator, group)?;
    ensure!(offsets == [4], "the group continues at {offsets:?}");
    ensure!(is_unanswered, "the client has got a response");
    Ok(())
}

fn find_broker(wire: &mut Wire, id: i32) -> anyhow::Result<SocketAddr> {
    let brokers = wire.call(9, &MetadataRequest::default())?.brokers;
    let broker = brokers
        .iter()
        .find(|one| one.node_id == id)
        .with_context(|| format!("no broker {id} in {brokers:?}"))?;
    Ok(format!("{}:{}", broker.host, broker.port).parse()?)
}

/// Returns a group of the coordinator.
fn find_group(wire: &mut Wire) -> anyhow::Result<GroupId> {
    let keys = (0..10).map(|number| format!("billing-{number}").into());
    let request = FindCoordinatorRequest::default().with_coordinator_keys(keys.collect());
    wait_for("coordinator", PATIENCE, || {
        let mut found = wire.call(4, &request)?.coordinators.into_iter();
        Ok(found.find(|one| one.error_code == 0 && one.node_id == COORDINATOR).map(|one| GroupId(one.key)))
    })
}

fn commit(group: &GroupId, offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(name(TOPIC)).with_partitions(vec![partition]);
    OffsetCommitRequest::default().with_group_id(group.clone()).with_topics(vec![topic])
}

fn is_accepted(wire: &mut Wire, group: &GroupId, offset: i64) -> anyhow::Result<bool> {
    let topics = wire.call(VERSION, &commit(group, offset))?.topics;
    Ok(topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code).eq([0]))
}

fn committed(wire: &mut Wire, group: &GroupId) -> anyhow::Result<Vec<i64>> {
    let request = OffsetFetchRequest::default().with_group_id(group.clone()).with_topics(None);
    let topics = wire.call(VERSION, &request)?.topics;
    Ok(topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.committed_offset).collect())
}
