//! Requests the state of partitions for a dry run.

use std::time::Duration;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{At, Cluster, ClusterError, Partition, TopicInfo};
use verbatim_client::fetch::{FetchOnce, FetchPosition, Stop};

use super::types::{OpenTransaction, PlannedPartition, PlannedTopic};
use crate::mirror::partition_error::{FatalError, PartitionError, Side};
use crate::verify::Both;
use crate::{concurrently, old_formats};

/// Number of partitions that are queried at the same time.
const ASKING_MAX: usize = 64;

/// Returns the current state of all partitions of a topic.
pub(super) async fn of(
    Both { source, target }: Both<&Cluster>,
    info: &TopicInfo,
    planned: &PlannedTopic,
) -> Result<Vec<PlannedPartition>, PartitionError> {
    let copied = planned.copy.map_or(0, |copy| copy.partitions);
    let mut asking: Vec<BoxFuture<'_, _>> = Vec::new();
    for (place, index) in info.partitions.iter().map(|partition| partition.index).enumerate() {
        let partition = Partition { topic: info.name.clone(), index };
        let target =
            (place < copied).then(|| (target, Partition { topic: planned.target_topic.clone(), index }));
        asking.push(Box::pin(look(source, partition, target)));
    }
    concurrently(ASKING_MAX, asking).await.into_iter().collect()
}

/// Returns an error if this user may not read the records of a topic.
pub(super) async fn check_readable(source: &Cluster, planned: &PlannedTopic) -> Result<(), PartitionError> {
    let Some(first) = planned.partitions.first() else { return Ok(()) };
    let partition = Partition { topic: planned.topic.clone(), index: first.partition };
    let how = FetchOnce { wait: Duration::ZERO, bytes_max: 1, read_committed: false };
    let info = source.partition(&partition, false).await.map_err(PartitionError::of_source)?;
    match source
        .fetch_once(
            &partition,
            FetchPosition { offset: first.source_end, last_epoch: -1 },
            info.leader_epoch,
            how,
        )
        .await
    {
        Err(Stop::Failed(error)) if error.is_unauthorized() => {
            Err(PartitionError::of_cluster(Side::Source, &error))
        }
        _ => Ok(()),
    }
}

/// Returns an error if the source lacks a part of Kafka's protocol that a copy needs. A source that is a copy has no leader
/// epoch until it has data.
pub(super) async fn check_epochs(
    source: &Cluster,
    planned: &PlannedTopic,
    is_copy: bool,
) -> Result<(), PartitionError> {
    let Some(first) = planned.partitions.first() else { return Ok(()) };
    let partition = Partition { topic: planned.topic.clone(), index: first.partition };
    let mut epoch =
        source.partition(&partition, false).await.map_err(PartitionError::of_source)?.leader_epoch;
    if epoch < 0 {
        epoch = source.partition(&partition, true).await.map_err(PartitionError::of_source)?.leader_epoch;
    }
    if epoch < 0 && !is_copy {
        return Err(PartitionError::Fatal(FatalError::no_epochs()));
    }
    match source.epoch_end(&partition, epoch.max(0)).await {
        Err(ClusterError::Unsupported(_)) => Err(PartitionError::Fatal(FatalError::no_epoch_ends())),
        ended => ended.map(drop).map_err(PartitionError::of_source),
    }
}

/// Returns for each partition the offset after the old messages with which it begins, or else its start.
pub(super) async fn starts(source: &Cluster, planned: &PlannedTopic) -> Result<Vec<i64>, PartitionError> {
    let mut asking: Vec<BoxFuture<'_, _>> = Vec::new();
    for one in &planned.partitions {
        asking.push(Box::pin(async move {
            let partition = Partition { topic: planned.topic.clone(), index: one.partition };
            match old_formats::end(source, &partition, one.source_start..one.source_end).await {
                // The source has deleted its first messages meanwhile.
                Err(Stop::OutOfRange) => Ok(one.source_start),
                end => end.map_err(|stop| PartitionError::of_stop(Side::Source, &partition, stop)),
            }
        }));
    }
    concurrently(ASKING_MAX, asking).await.into_iter().collect()
}

async fn look(
    source: &Cluster,
    partition: Partition,
    target: Option<(&Cluster, Partition)>,
) -> Result<PlannedPartition, PartitionError> {
    let source_start = offset(source, &partition, At::Earliest).await.map_err(PartitionError::of_source)?;
    let source_end = offset(source, &partition, At::Latest).await.map_err(PartitionError::of_source)?;
    let end = match target {
        Some((target, copy)) => offset(target, &copy, At::Latest)
            .await
            .map_err(|error| PartitionError::of_cluster(Side::Target, &error))?,
        None => -1,
    };
    let open_transactions = open(source, &partition, source_end).await.map_err(PartitionError::of_source)?;
    Ok(PlannedPartition { partition: partition.index, source_start, source_end, end, open_transactions })
}

/// Returns the open transactions of a partition whose high watermark was `end` a moment ago. Most partitions
/// have none, which the last stable offset shows without a request for all producers.
async fn open(
    source: &Cluster,
    partition: &Partition,
    end: i64,
) -> Result<Vec<OpenTransaction>, ClusterError> {
    let stable = match source.list_offset(partition, At::Latest, true).await {
        Ok(listed) => listed.map_or(end, |listed| listed.offset),
        // This version does not support transactions yet.
        Err(ClusterError::Unsupported(_)) => end,
        Err(error) => return Err(error),
    };
    if stable >= end {
        return Ok(Vec::new());
    }
    let producers = match source.producers(partition).await {
        Err(ClusterError::Unsupported(_)) => {
            return Ok(vec![OpenTransaction { first_offset: stable, producer_id: -1, last_timestamp: -1 }]);
        }
        producers => producers?,
    };
    let open = producers.iter().filter(|producer| producer.transaction_start >= 0);
    let mut open: Vec<_> = open
        .map(|producer| OpenTransaction {
            first_offset: producer.transaction_start,
            producer_id: producer.id,
            last_timestamp: producer.last_timestamp,
        })
        .collect();
    open.sort_unstable();
    Ok(open)
}

async fn offset(cluster: &Cluster, partition: &Partition, at: At) -> Result<i64, ClusterError> {
    Ok(cluster.list_offset(partition, at, false).await?.map_or(-1, |listed| listed.offset))
}
