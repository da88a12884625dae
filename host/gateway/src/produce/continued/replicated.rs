//! Asks a leader which producers it knows, and believes it only once all in-sync replicas have their batches.
//!
//! DescribeProducers also shows batches that are not replicated, even at a broker that no longer leads. The next leader may lack
//! them, and would accept a later batch as its producer's first.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use verbatim_client::cluster::{Cluster, ClusterError, Partition, Producer};
use verbatim_switch::Era;

use super::Key;
use crate::produce::log_ends::{self, End, POLL};

/// Returns the producer of each key, or `None` if the leader does not know it. A key is missing if this broker does not lead its
/// partition, or if `patience` ends before its batches are replicated.
pub(crate) async fn producers(
    era: &Era,
    leader: i32,
    keys: BTreeSet<Key>,
    patience: Duration,
) -> anyhow::Result<BTreeMap<Key, Option<Producer>>> {
    let cluster = &era.link.cluster;
    let mut epochs = epochs_at(cluster, leader, &keys).await;
    let described = era.link.producers_at(leader, epochs.keys().cloned().collect()).await?;
    let answered = keys.into_iter().filter_map(|key| {
        let (_, all) = described.get(&key.partition).filter(|(code, _)| *code == 0)?;
        let own = all.iter().find(|one| one.id == key.producer).copied();
        Some((key, own))
    });
    let mut found = BTreeMap::from_iter(answered);
    let written = found.iter().filter(|(_, own)| own.is_some()).map(|(key, _)| &key.partition);
    let written = BTreeSet::from_iter(written);
    epochs.retain(|partition, _| written.contains(partition));
    let replicated = await_replicas(cluster, leader, epochs, patience).await?;
    found.retain(|key, own| own.is_none() || replicated.contains(&key.partition));
    Ok(found)
}

/// Returns the leader epochs of the partitions that this broker is known to lead.
async fn epochs_at(cluster: &Cluster, leader: i32, keys: &BTreeSet<Key>) -> BTreeMap<Partition, i32> {
    let mut epochs = BTreeMap::new();
    for Key { partition, .. } in keys {
        let known = cluster.partition(partition, false).await.ok().filter(|known| known.leader == leader);
        epochs.extend(known.map(|known| (partition.clone(), known.leader_epoch)));
    }
    epochs
}

/// Returns the partitions whose high watermark reaches the present end of their log, within their leader epoch.
async fn await_replicas(
    cluster: &Cluster,
    leader: i32,
    mut awaited: BTreeMap<Partition, i32>,
    patience: Duration,
) -> Result<BTreeSet<Partition>, ClusterError> {
    let began = Instant::now();
    let ends = log_ends::at(cluster, leader, &awaited, End::Log).await?;
    let mut replicated = BTreeSet::new();
    loop {
        let high_watermarks = log_ends::at(cluster, leader, &awaited, End::HighWatermark).await?;
        awaited
            .retain(|partition, _| ends.contains_key(partition) && high_watermarks.contains_key(partition));
        let reached =
            awaited.extract_if(.., |partition, _| high_watermarks.get(partition) >= ends.get(partition));
        replicated.extend(reached.map(|(partition, _)| partition));
        if awaited.is_empty() || began.elapsed() >= patience {
            return Ok(replicated);
        }
        sleep(POLL).await;
    }
}
