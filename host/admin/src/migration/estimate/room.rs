//! Checks that the disks have room for the copies.

use std::collections::BTreeMap;

use verbatim_client::cluster::Cluster;
use verbatim_protocol::messages::DescribeLogDirsRequest;

use crate::migration::clusters::Client;
use crate::migration::plan::Plan;

/// The first version of DescribeLogDirs with the free space.
const WITH_SPACE: i16 = 4;

/// The size of the copies.
#[derive(Clone, Copy)]
pub(super) struct NeededBytes {
    pub(super) one_replica: u64,
    pub(super) all_replicas: u64,
}

/// Checks the room for one replica at the host, and for all others at the brokers.
pub(super) async fn check(
    target: &Client,
    NeededBytes { one_replica: one, all_replicas: all }: NeededBytes,
    plan: &mut Plan,
) -> anyhow::Result<()> {
    let megabytes = |bytes: u64| bytes / 1_000_000;
    if let Some((folder, free)) =
        plan.host_plan.as_ref().and_then(|host| host.free_bytes()).filter(|(_, free)| *free < one)
    {
        plan.problems.push(format!(
            "the host needs about {} MB in {}, which has {} MB free; choose another folder with --data, or add --direct",
            megabytes(one),
            folder.display(),
            megabytes(free)
        ));
    }
    match free_bytes(&target.cluster, plan.host.as_ref().map(|host| host.node_id)).await {
        Some(free) => anyhow::ensure!(
            free >= all,
            "the replicas need about {} MB, and the brokers of {} have {} MB free; add disks, or move fewer topics",
            megabytes(all),
            target.address(),
            megabytes(free)
        ),
        None => plan.notes.push(format!(
            "{} does not report its free disk space; the replicas need about {} MB",
            target.address(),
            megabytes(all).max(1)
        )),
    }
    Ok(())
}

/// Returns the free space of all brokers except this one, if all report it.
async fn free_bytes(cluster: &Cluster, except: Option<i32>) -> Option<u64> {
    let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
    let mut free = 0_u64;
    for broker in cluster.brokers().await.ok()?.into_iter().filter(|broker| Some(broker.id) != except) {
        let response =
            cluster.call_broker(broker.id, "DescribeLogDirs", WITH_SPACE, &request, |_| 0).await.ok()?;
        // Folders on the same disk report the same sizes.
        let disks: BTreeMap<_, _> = response
            .results
            .iter()
            .map(|one| ((one.total_bytes, one.usable_bytes), one.usable_bytes))
            .collect();
        let own = disks
            .into_values()
            .map(|bytes| u64::try_from(bytes).ok())
            .reduce(|sum, more| sum?.checked_add(more?));
        free = free.saturating_add(own??);
    }
    Some(free)
}
