//! Reads and writes a compacted partition that a program uses as a table.

mod prefetch;
pub mod register;
mod turns;

pub use prefetch::{Position, Tail};
pub use turns::{Turn, Turns};

use bytes::Bytes;

use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::ErrorCode;
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{ProduceRequest, ProduceResponse, TopicName};

use crate::cluster::{At, Cluster, ClusterError, Partition, PartitionInfo};
use crate::committed::{self, Scan};
use crate::fetch::Stop;

/// The time that the leader has for replicating a write.
const REPLICATION_MS: i32 = 20_000;

/// A key and its value. `None` deletes the key.
pub type Entry = (String, Option<Bytes>);

/// Collects the records of one read.
pub trait Changes: Default {
    fn add(&mut self, offset: i64, key: String, value: Option<&[u8]>);
}

pub struct Read<T> {
    pub changes: T,
    /// True if the changes are the whole table, because the log does not continue at the earlier position.
    pub is_whole: bool,
    pub position: Position,
}

/// Reads all records from a position on that were acknowledged before this call.
pub async fn read<T: Changes>(
    cluster: &Cluster,
    partition: &Partition,
    from: Position,
) -> Result<Read<T>, ClusterError> {
    // Without this, a missing topic would count as a temporary error.
    cluster.partition(partition, false).await?;
    let tail =
        Tail::behind(Box::pin(offset(cluster, partition, At::Latest)), (cluster, partition), from).await?;
    read_to(cluster, partition, from, tail).await
}

/// Reads the records from a position up to the end of a tail.
pub async fn read_to<T: Changes>(
    cluster: &Cluster,
    partition: &Partition,
    from: Position,
    mut tail: Tail,
) -> Result<Read<T>, ClusterError> {
    let mut start = 0;
    loop {
        let stop = match read_above(cluster, partition, (start, &tail), from).await {
            Ok(read) => return Ok(read),
            Err(stop) => stop,
        };
        // The cleaner of some brokers raises the log start offset to the first record that it keeps.
        let present = if matches!(stop, Stop::OutOfRange) {
            offset(cluster, partition, At::Earliest).await?
        } else {
            start
        };
        if present <= start {
            return Err(committed::failure(partition, stop));
        }
        tail.end = tail.end.max(offset(cluster, partition, At::Latest).await?);
        start = present;
    }
}

/// Reads the new records of a log that begins at `start`, or all of them if some were missed.
async fn read_above<T: Changes>(
    cluster: &Cluster,
    partition: &Partition,
    (start, tail): (i64, &Tail),
    from: Position,
) -> Result<Read<T>, Stop> {
    let damaged =
        |reason| Stop::Failed(ClusterError::Contradictory(format!("topic {}: {reason}", partition.topic)));
    let topic_id = cluster.partition(partition, false).await.map_err(Stop::Failed)?.topic_id;
    let end = tail.end;
    let is_whole = topic_id != from.topic_id || !(start..=end).contains(&from.offset);
    let mut scan = Scan::new(cluster, partition, if is_whole { start } else { from.offset }..end);
    tail.continuing(from).filter(|_| !is_whole).inspect(|fetched| scan.begin_with(fetched));
    let mut changes = T::default();
    while let Some(batch) = scan.next().await? {
        for record in batch.records().map_err(damaged)? {
            let record = record.map_err(damaged)?;
            let key = String::from_utf8_lossy(record.key().unwrap_or_default()).into_owned();
            changes.add(record.offset, key, record.value());
        }
    }
    Ok(Read { changes, is_whole, position: Position { topic_id, offset: end } })
}

/// Returns the start or the high watermark of a partition.
pub async fn offset(cluster: &Cluster, partition: &Partition, at: At) -> Result<i64, ClusterError> {
    Ok(cluster.list_offset(partition, at, false).await?.map_or(0, |listed| listed.offset))
}

/// Writes records in their order, in batches of at most this size unless one record is larger. Completes the keys of [proposals](register).
/// Returns the offset after them.
pub async fn write_entries(
    cluster: &Cluster,
    partition: &Partition,
    mut entries: &[Entry],
    batch_bytes: usize,
) -> Result<i64, ClusterError> {
    let mut end = 0;
    while !entries.is_empty() {
        let mut bytes = 0_usize;
        let fitting = entries.iter().take_while(|(key, value)| {
            bytes = bytes.saturating_add(key.len()).saturating_add(value.as_ref().map_or(0, Bytes::len));
            bytes <= batch_bytes
        });
        let now;
        (now, entries) = entries.split_at(fitting.count().max(1));
        let encode = || {
            let keys = Vec::from_iter(now.iter().map(|(key, _)| register::key_of_try(key)));
            batch(now_ms(), keys.iter().zip(now).map(|(key, (_, value))| (key.as_ref(), value.as_deref())))
        };
        end = append(cluster, partition, encode).await?.saturating_add_unsigned(now.len() as u64);
    }
    Ok(end)
}

/// Writes a batch, which is built for each attempt, and waits for all in-sync replicas.
pub async fn write(
    cluster: &Cluster,
    partition: &Partition,
    batch: impl Fn() -> Bytes,
) -> Result<(), ClusterError> {
    append(cluster, partition, batch).await.map(drop)
}

/// Does the same, and returns the base offset.
async fn append(
    cluster: &Cluster,
    partition: &Partition,
    batch: impl Fn() -> Bytes,
) -> Result<i64, ClusterError> {
    let read = |response: ProduceResponse| {
        let mut results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let result = results.next().ok_or(ErrorCode::RequestTimedOut.number())?;
        match result.error_code {
            0 => Ok(result.base_offset),
            code => Err(code),
        }
    };
    let build = |leader: &PartitionInfo, _| {
        let data = PartitionProduceData::default().with_index(partition.index).with_records(Some(batch()));
        let topic = TopicProduceData::default()
            .with_name(TopicName(partition.topic.clone().into()))
            .with_topic_id(leader.topic_id)
            .with_partition_data(vec![data]);
        ProduceRequest::default().with_acks(-1).with_timeout_ms(REPLICATION_MS).with_topic_data(vec![topic])
    };
    cluster.call_leader(&format!("Produce to {}", partition.topic), partition, 3, build, read).await
}

/// Encodes keys and values as a batch. If they do not fit into one, the result is empty, which a leader refuses.
pub fn batch<'a>(now_ms: i64, records: impl IntoIterator<Item = (&'a str, Option<&'a [u8]>)>) -> Bytes {
    let batch = (0..).zip(records).fold(BatchBuilder::new(0), |batch, (delta, (key, value))| {
        batch.record(NewRecord { value, ..NewRecord::new(delta, now_ms).key(key.as_bytes()) })
    });
    batch.build().map(Bytes::from).unwrap_or_default()
}
