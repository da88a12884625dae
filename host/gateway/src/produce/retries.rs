//! Recognizes the retry of a batch that the leader has stored, but that a newer rule refuses.
//!
//! Its producer must learn that it is stored. Otherwise it may use the sequence numbers again, and the broker would acknowledge other
//! records as duplicates without storing them.

use std::time::Duration;

use verbatim_batch::{Header, frames};
use verbatim_client::cluster::{At, Cluster, ClusterError, Partition, Producer};
use verbatim_client::committed::failure;
use verbatim_client::fetch::{FetchOnce, FetchPosition};
use verbatim_client::table::offset;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse, TopicName};

/// The replica ids with which ListOffsets returns the high watermark, and the end of the leader's log.
const CONSUMER: i32 = -1;
const DEBUGGER: i32 = -2;
const LATEST: i64 = -1;
const SEARCH_BYTES_MAX: usize = 64 << 20;
const SEARCH: FetchOnce = FetchOnce { wait: Duration::ZERO, bytes_max: 1 << 20, read_committed: false };

/// Returns true once all in-sync replicas have the batch, or false if the leader does not. The caller limits the time.
pub(super) async fn is_stored(
    cluster: &Cluster,
    partition: &Partition,
    batch: &Header,
) -> Result<bool, ClusterError> {
    let beyond = async || {
        Ok::<_, ClusterError>(
            cluster.producers(partition).await?.into_iter().find(|producer| covers(producer, batch)),
        )
    };
    if beyond().await?.is_none() {
        return Ok(false);
    }
    // All further answers must come from one leader.
    let epoch = cluster.partition(partition, true).await?.leader_epoch;
    let Some(producer) = beyond().await? else { return Ok(false) };
    let end = latest(cluster, partition, epoch, DEBUGGER).await?;
    while latest(cluster, partition, epoch, CONSUMER).await? < end {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // A later batch proves nothing, because a broker accepts any first sequence of a producer.
    Ok(producer.last_sequence == batch.last_sequence()
        || search(cluster, partition, (epoch, end), batch).await?)
}

/// Looks for a batch in growing steps backwards from the end.
async fn search(
    cluster: &Cluster,
    partition: &Partition,
    (epoch, mut end): (i32, i64),
    batch: &Header,
) -> Result<bool, ClusterError> {
    let sequences = |header: &Header| {
        (header.producer_id, header.producer_epoch, header.base_sequence, header.last_offset_delta)
    };
    let (start, mut step, mut bytes) = (offset(cluster, partition, At::Earliest).await?, 1_024_i64, 0);
    while end > start && bytes < SEARCH_BYTES_MAX {
        let from = end.saturating_sub(step).max(start);
        let mut next = FetchPosition { offset: from, last_epoch: -1 };
        while next.offset < end && bytes < SEARCH_BYTES_MAX {
            let fetched = cluster
                .fetch_once(partition, next, epoch, SEARCH)
                .await
                .map_err(|stop| failure(partition, stop))?;
            if frames(&fetched.batches)
                .filter_map(|frame| frame.header())
                .any(|found| sequences(&found) == sequences(batch))
            {
                return Ok(true);
            }
            next.offset = if fetched.batches.is_empty() { end } else { fetched.next.offset };
            bytes += fetched.batches.len();
        }
        (end, step) = (from, step.saturating_mul(2));
    }
    Ok(false)
}

/// Returns true if the producer's last sequence is not before that of the batch. Sequences wrap around.
fn covers(producer: &Producer, batch: &Header) -> bool {
    let ahead = producer.last_sequence.wrapping_sub(batch.last_sequence()) & i32::MAX;
    (producer.id, producer.epoch) == (batch.producer_id, batch.producer_epoch.into())
        && producer.last_sequence >= 0
        && ahead < i32::MAX / 2
}

async fn latest(
    cluster: &Cluster,
    partition: &Partition,
    epoch: i32,
    replica: i32,
) -> Result<i64, ClusterError> {
    let asked = ListOffsetsPartition::default()
        .with_partition_index(partition.index)
        .with_current_leader_epoch(epoch)
        .with_timestamp(LATEST);
    let topic = ListOffsetsTopic::default()
        .with_name(TopicName(partition.topic.clone().into()))
        .with_partitions(vec![asked]);
    let request = ListOffsetsRequest::default().with_replica_id(replica.into()).with_topics(vec![topic]);
    let read = |response: ListOffsetsResponse| {
        let found = response
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .next()
            .ok_or(ErrorCode::RequestTimedOut.number())?;
        if found.error_code == 0 { Ok(found.offset) } else { Err(found.error_code) }
    };
    cluster.call_leader("ListOffsets", partition, 4, |_, _| request.clone(), read).await
}
