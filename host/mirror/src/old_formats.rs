//! Finds the messages of the formats 0 and 1 at the beginning of a log. They have no leader epochs, and cannot be copied.

use std::ops::Range;
use std::time::Duration;

use verbatim_client::cluster::{Cluster, Partition};
use verbatim_client::fetch::{FetchOnce, FetchPosition, Stop};

/// The smallest fetch that shares its request with those of other partitions.
const FETCH_BYTES: usize = 16 << 10;

/// Returns the offset after the old messages with which this range of a log begins, or its start if there are none. Reads
/// one batch, and one more for each halving of the range if that one is old. So if the formats alternate, the result is the
/// end of any run of old messages, and newer records may be below it.
pub(crate) async fn end(cluster: &Cluster, partition: &Partition, log: Range<i64>) -> Result<i64, Stop> {
    if log.is_empty() || !is_old(cluster, partition, log.start).await? {
        return Ok(log.start);
    }
    let mut old = log.start;
    let mut new = log.end;
    while new.abs_diff(old) > 1 {
        let middle = old.midpoint(new);
        if is_old(cluster, partition, middle).await? { old = middle } else { new = middle }
    }
    Ok(new)
}

/// Describes a range of old messages.
pub(crate) fn describe(Range { start, end }: Range<i64>) -> String {
    format!(
        "the source has messages in the old formats 0 or 1 from offset {start}, which end before offset {end}"
    )
}

async fn is_old(cluster: &Cluster, partition: &Partition, offset: i64) -> Result<bool, Stop> {
    let how = FetchOnce { wait: Duration::ZERO, bytes_max: FETCH_BYTES, read_committed: false };
    let mut epoch = cluster.partition(partition, false).await.map_err(Stop::Failed)?.leader_epoch;
    loop {
        match cluster.fetch_patiently(partition, FetchPosition { offset, last_epoch: -1 }, epoch, how).await {
            Err(Stop::NewEpoch { epoch: new }) => epoch = new,
            Err(stop) if stop.is_old_format() => return Ok(true),
            // A damaged batch is reported when it is copied.
            Ok(_) | Err(Stop::Corrupt(_)) => return Ok(false),
            Err(stop) => return Err(stop),
        }
    }
}
