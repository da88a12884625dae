//! Fetches from one partition.

use std::time::Duration;

use verbatim_client::cluster::{At, Cluster, ClusterError, Partition};
use verbatim_client::fetch::{FetchOnce, FetchPosition, Fetched, Leader, Stop};

use super::aborted::AbortedTransaction;
use super::logs::ReadError;
use super::report::Range;

/// The time for which a leader may wait for data at first. Below the end, there usually is some.
const WAIT: Duration = Duration::from_millis(100);
/// Number of empty responses after which a log that ends within the range cannot be read.
const EMPTY_MAX: u32 = 5;

/// Fetches from the first offset of a range on. An empty result means that there is no data in the range.
/// Retries if the leader's log ends within the range, which may happen briefly after an election.
pub(super) async fn fetch(
    cluster: &Cluster,
    partition: &Partition,
    range: Range,
    read_committed: bool,
    bytes_max: usize,
) -> Result<Fetched, ReadError> {
    let offset = range.from;
    let failed = |error: ClusterError| ReadError::Failed(error.cause());
    let place = FetchPosition { offset, last_epoch: -1 };
    let how = FetchOnce { wait: WAIT, bytes_max, read_committed };
    let mut empty = 0_u32;
    let mut leader_epoch = cluster.partition(partition, false).await.map_err(failed)?.leader_epoch;
    loop {
        match cluster.fetch_patiently(partition, place, leader_epoch, how).await {
            Ok(fetched)
                if !fetched.batches.is_empty() || reaches(fetched.leader, range.to, read_committed) =>
            {
                return Ok(fetched);
            }
            Ok(_) => {
                empty = empty.saturating_add(1);
                if empty >= EMPTY_MAX {
                    let what = format!("{partition} returned no data at offset {offset} in {empty} attempts");
                    return Err(ReadError::Failed(what));
                }
                tokio::time::sleep(WAIT).await;
            }
            Err(Stop::NewEpoch { epoch }) => leader_epoch = epoch,
            Err(Stop::OutOfRange) => return Err(out_of_range(cluster, partition, offset).await),
            Err(Stop::Corrupt(offset)) => return Err(ReadError::Damaged(offset)),
            Err(Stop::Gone(what)) => return Err(ReadError::Failed(what)),
            Err(Stop::Failed(error)) => return Err(failed(error)),
            // The request does not enable these results.
            Err(stop @ (Stop::Diverging { .. } | Stop::Interrupted)) => {
                return Err(ReadError::Failed(format!("{partition} reported a truncation: {stop:?}")));
            }
        }
    }
}

/// Returns true if the leader returns the data below `end`.
fn reaches(leader: Leader, end: i64, read_committed: bool) -> bool {
    leader.high_watermark >= end && (!read_committed || leader.last_stable_offset >= end)
}

/// Returns the reason why an offset below the end is out of range.
async fn out_of_range(cluster: &Cluster, partition: &Partition, offset: i64) -> ReadError {
    match cluster.list_offset(partition, At::Earliest, false).await {
        Ok(Some(start)) if start.offset > offset => ReadError::Moved(start.offset),
        Ok(_) => ReadError::Failed(format!(
            "{partition} was truncated below offset {offset} while it was verified"
        )),
        Err(error) => ReadError::Failed(error.cause()),
    }
}

/// Returns the aborted transactions in a response.
pub(super) fn aborted(fetched: &Fetched) -> Vec<AbortedTransaction> {
    let listed = fetched.aborted.iter();
    listed
        .map(|(producer_id, first)| AbortedTransaction { first: *first, producer_id: *producer_id })
        .collect()
}
