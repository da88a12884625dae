//! Finds the end of a partition, also while it has too few in-sync replicas.
//!
//! Such a leader does not raise its high watermark. If it was elected with later records, it refuses to name the latest offset.

use std::time::Duration;

use verbatim_client::cluster::{At, Cluster, ClusterError, Partition, PartitionInfo};
use verbatim_client::committed::failure;
use verbatim_client::fetch::{FetchOnce, FetchPosition};
use verbatim_client::table::offset;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse, TopicName};

const LATEST: i64 = -1;
const OFFSET_NOT_AVAILABLE: i16 = 78;
const LOOK: FetchOnce = FetchOnce { wait: Duration::ZERO, bytes_max: 1, read_committed: false };

pub(super) struct End {
    pub(super) offset: i64,
    /// True if records at or after it may have been acknowledged.
    pub(super) is_lagging: bool,
}

/// Returns the high watermark. A lagging one is at least the offset that is `known` to have been reached.
pub(super) async fn find(cluster: &Cluster, partition: &Partition, known: i64) -> Result<End, ClusterError> {
    let ask = |leader: &PartitionInfo, _| request(partition, leader.leader_epoch);
    let what = format!("ListOffsets of {partition}");
    if let Some(offset) = cluster.call_leader(&what, partition, 1, ask, latest).await? {
        return Ok(End { offset, is_lagging: false });
    }
    let from = known.max(offset(cluster, partition, At::Earliest).await?);
    let epoch = cluster.partition(partition, false).await?.leader_epoch;
    let fetched =
        cluster.fetch_once(partition, FetchPosition { offset: from, last_epoch: -1 }, epoch, LOOK).await;
    let leader = fetched.map_err(|stop| failure(partition, stop))?.leader;
    Ok(End { offset: leader.high_watermark.max(from), is_lagging: true })
}

fn request(partition: &Partition, leader_epoch: i32) -> ListOffsetsRequest {
    let asked = ListOffsetsPartition::default()
        .with_partition_index(partition.index)
        .with_current_leader_epoch(leader_epoch)
        .with_timestamp(LATEST);
    let topic = ListOffsetsTopic::default().with_name(TopicName(partition.topic.clone().into()));
    ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_topics(vec![topic.with_partitions(vec![asked])])
}

fn latest(response: ListOffsetsResponse) -> Result<Option<i64>, i16> {
    let found = response.topics.iter().flat_map(|topic| &topic.partitions).next();
    match found.map(|one| (one.error_code, one.offset)) {
        Some((0, offset)) => Ok(Some(offset.max(0))),
        Some((OFFSET_NOT_AVAILABLE, _)) => Ok(None),
        Some((code, _)) => Err(code),
        None => Err(ErrorCode::RequestTimedOut.number()),
    }
}
