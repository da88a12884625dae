//! Reads a few batches and offsets of one partition for comparisons.

use std::time::Duration;

use bytes::Bytes;
use verbatim_batch::{Header, frames};
use verbatim_client::cluster::{At, Cluster, ClusterError, Partition};
use verbatim_client::fetch::{FetchOnce, FetchPosition, Stop};

use super::partition_error::{PartitionError, Side};

/// The first batch is always returned whole (KIP-74), and is sufficient.
const BYTES: usize = 1;

/// Returns the batch that contains an offset, or the next one, or `None` if there is none below the high
/// watermark.
pub(super) async fn batch_at(
    side: Side,
    cluster: &Cluster,
    partition: &Partition,
    offset: i64,
) -> Result<Option<Header>, PartitionError> {
    let batches = batches_from(side, cluster, partition, offset, BYTES).await?;
    Ok(frames(&batches).next().and_then(|frame| frame.header()))
}

/// Returns the same batch and the following ones, up to this number of bytes. The first one is returned in
/// any case.
pub(super) async fn batches_from(
    side: Side,
    cluster: &Cluster,
    partition: &Partition,
    offset: i64,
    bytes_max: usize,
) -> Result<Bytes, PartitionError> {
    let read = read(cluster, partition, offset, bytes_max).await;
    read.map_err(|stop| PartitionError::of_stop(side, partition, stop))
}

/// Does the same as [`batches_from`], without classifying a failure.
pub(super) async fn read(
    cluster: &Cluster,
    partition: &Partition,
    offset: i64,
    bytes_max: usize,
) -> Result<Bytes, Stop> {
    let how = FetchOnce { wait: Duration::ZERO, bytes_max, read_committed: false };
    let epoch = cluster.partition(partition, false).await.map_err(Stop::Failed)?.leader_epoch;
    Ok(cluster
        .fetch_patiently(partition, FetchPosition { offset, last_epoch: -1 }, epoch, how)
        .await?
        .batches)
}

/// Returns an offset that every log has.
pub(super) async fn offset(
    side: Side,
    cluster: &Cluster,
    partition: &Partition,
    at: At,
) -> Result<i64, PartitionError> {
    let listed = question(side, cluster.list_offset(partition, at, false)).await?;
    listed
        .map(|listed| listed.offset)
        .ok_or_else(|| PartitionError::retriable(format!("{partition}: no offset {at:?}")))
}

/// Waits for the response of a side, and classifies its failure.
pub(super) async fn question<T>(
    side: Side,
    asked: impl Future<Output = Result<T, ClusterError>>,
) -> Result<T, PartitionError> {
    asked.await.map_err(|error| PartitionError::of_cluster(side, &error))
}
