//! What clients meet at the port of a lost broker. Each must fare no worse than with a refused connection.

use crate::gateway::wire::{Wire, greeting, name, produce};
use crate::gateway_differential::client::Client;
use crate::gateway_differential::topics::LATEST;
use crate::gateway_faults::site::eventually;
use anyhow::ensure;
use std::net::SocketAddr;
use verbatim_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use verbatim_protocol::messages::{CreateTopicsRequest, DescribeLogDirsRequest, ListGroupsRequest};

/// A topic that only the lost broker has.
pub(super) const UNREPLICATED: &str = "unreplicated";
const COORDINATOR_NOT_AVAILABLE: i16 = 15;

/// Checks that a release of franz-go which ignores errors gets the real versions or nothing. It would keep any others.
pub(super) fn gives_no_false_versions(port: SocketAddr) -> anyhow::Result<()> {
    let response = Wire::connect(port)?.call(3, &greeting("kgo", "v1.20.7")).ok();
    ensure!(response.as_ref().is_none_or(|response| response.error_code == 0), "{response:?}");
    Ok(())
}

/// Checks that the substitute serves only franz-go, loses no write with `acks=0`, and does not describe itself. `first` is broker 1.
pub(super) fn has_a_harmless_substitute(port: SocketAddr, first: SocketAddr) -> anyhow::Result<()> {
    let topic = &format!("unacknowledged-{}", port.port());
    let direct = &mut Client::new(first, "");
    // No substitute leads both partitions.
    create(first, topic, &[&[1, 2], &[2, 1]])?;
    (0..2).try_for_each(|partition| direct.offset(topic, partition, LATEST).map(drop))?;
    let mut wire = substituted(port)?;
    wire.send(9, &produce(topic, &["first", "second"])?.with_acks(0))?;
    eventually("records at both leaders", || {
        ensure!([direct.offset(topic, 0, LATEST)?, direct.offset(topic, 1, LATEST)?] == [1, 1]);
        Ok(())
    })?;
    wire.send(4, &DescribeLogDirsRequest::default().with_topics(None))?;
    ensure!(wire.ends(), "the substitute has described its own folders");
    let mut wire = substituted(port)?;
    wire.send(4, &ListGroupsRequest::default())?;
    ensure!(wire.ends(), "the substitute has listed its own groups");
    let mut wire = Wire::connect(port)?;
    wire.send(3, &greeting("apache-kafka-java", "4.3.0"))?;
    ensure!(wire.ends(), "a client that needs no substitute has got a response");
    Ok(())
}

/// Checks that a producer with `acks=0` cannot go on losing the writes for a partition without a leader.
pub(super) fn has_no_substitute_after_a_lost_write(port: SocketAddr) -> anyhow::Result<()> {
    let mut wire = substituted(port)?;
    wire.send(9, &produce(UNREPLICATED, &["lost"])?.with_acks(0))?;
    ensure!(wire.ends());
    let code = Wire::connect(port)?.call(3, &greeting("kgo", "v1.22.3"))?.error_code;
    ensure!(code == COORDINATOR_NOT_AVAILABLE, "the next connection gets {code}");
    Ok(())
}

fn substituted(port: SocketAddr) -> anyhow::Result<Wire> {
    eventually("substitute", || {
        let mut wire = Wire::connect(port)?;
        ensure!(wire.call(3, &greeting("kgo", "v1.22.3"))?.error_code == 0);
        Ok(wire)
    })
}

/// Creates a topic whose partitions have these replicas.
pub(super) fn create(broker: SocketAddr, topic: &str, replicas: &[&[i32]]) -> anyhow::Result<()> {
    let assignments = (0..).zip(replicas).map(|(index, ids)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(ids.iter().copied().map(Into::into).collect())
    });
    let topic = CreatableTopic::default().with_name(name(topic)).with_assignments(assignments.collect());
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic.with_num_partitions(-1).with_replication_factor(-1)]);
    let response = Wire::connect(broker)?.call(7, &request)?;
    ensure!(response.topics.iter().all(|one| one.error_code == 0), "{response:?}");
    Ok(())
}
