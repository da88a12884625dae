//! Gives each broker that a cluster names its port, and stores the ports for all gateways.
//!
//! It also shows a problem if the topic of the gateways has too few replicas for the number of brokers.

use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use tokio::time::sleep;
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_switch::{Ignored as _, Location};

use super::Brokers;
use crate::clusters::table::Table;
use crate::clusters::{Clusters, Side};
use crate::reports::Problems;

const INTERVAL: Duration = Duration::from_secs(1);

/// Gives each broker of the cluster its port.
pub(crate) async fn follow(
    clusters: &Clusters,
    brokers: &Brokers,
    problems: &Problems,
) -> anyhow::Result<()> {
    let side = clusters.active();
    let running = side
        .cluster
        .brokers()
        .await
        .map_err(|error| anyhow!("the cluster does not name its brokers: {}", error.cause()))?;
    let few = side.link.too_few_replicas(running.len()).map(|replicas| {
        format!("the topic {GATEWAYS_TOPIC} has a replication factor of {replicas}, and all writes stop while it is offline")
    });
    problems.set("replicas", few, "Add replicas with kafka-reassign-partitions.sh.");
    brokers.update(side.role, running);
    let is_at = |one: &Side, location| (one.role == side.role) == (location == Location::Home);
    let next_away = clusters.switch.gate.next_away();
    let away = next_away.and_then(|location| clusters.sides().find(|one| is_at(one, location)));
    brokers.give_aliases(away.map(|away| away.role));
    brokers.assign(&side.table().slots());
    brokers.open_ports(side.role)
}

pub(crate) async fn keep_following(clusters: &Clusters, brokers: &Brokers, problems: &Problems) {
    loop {
        sleep(INTERVAL).await;
        problems.set(
            "brokers",
            follow(clusters, brokers, problems).await.err(),
            "Check that the cluster runs, and that the ports are free. The gateway keeps trying.",
        );
    }
}

/// Stores the ports of new brokers. Until then, each gateway chooses the same ones by itself.
pub(crate) async fn keep_storing_ports(clusters: &Clusters, brokers: &Brokers) {
    loop {
        let side = clusters.active();
        let changes = |table: Arc<Table>| table.changing_slots(&brokers.assign(&table.slots()));
        // Another gateway may have been faster. After a loss, these records would hide it.
        if !changes(side.table()).is_empty()
            && let Ok(table) = side.read_table().await
            && clusters.switch.gate.has_lease()
            && clusters.switch.task_errors().failure.is_none()
        {
            // The registration reports the same errors.
            side.link.write(&changes(table)).await.ignored("the ports of new brokers are not stored yet");
        }
        sleep(INTERVAL).await;
    }
}
