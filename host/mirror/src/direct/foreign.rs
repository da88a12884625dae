//! Finds the batches of a copy that no mirror has meant to write.

use verbatim_batch::Header;
use verbatim_client::cluster::{At, Cluster, ClusterError, Partition};
use verbatim_client::fetch::Stop;

use super::records::Checkpoint;
use crate::committed::Scan;
use crate::requests::PartitionAt;

/// A batch that does not belong into a copy, with its offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unexpected {
    #[error("another client has written to it at offset {0}")]
    Foreign(i64),
    #[error("another client has an open transaction from offset {0} on")]
    Open(i64),
    #[error("a batch was stored a second time at offset {0}")]
    Repeated(i64),
    #[error("a chain of transactions has stored a batch at the wrong offset {0}")]
    Misplaced(i64),
}

impl Unexpected {
    pub(super) const fn offset(self) -> i64 {
        let (Self::Foreign(offset) | Self::Open(offset) | Self::Repeated(offset) | Self::Misplaced(offset)) =
            self;
        offset
    }
}

/// Returns the first such batch between a checkpoint and `end`. Only other clients count unless `counts_repeats`.
pub(super) async fn after(
    PartitionAt { cluster, partition }: PartitionAt<'_>,
    checkpoint: &Checkpoint,
    end: i64,
    counts_repeats: bool,
) -> Result<Option<Unexpected>, ClusterError> {
    let stable = offset(cluster, partition, At::Latest, true).await?;
    if stable < end {
        return Ok(Some(Unexpected::Open(stable)));
    }
    let mut from = checkpoint.end;
    let mut sequence = (checkpoint.epoch, checkpoint.sequence);
    let mut scan = Scan::new(cluster, partition, from..end);
    loop {
        match scan.next().await {
            Ok(None) => return Ok(None),
            Ok(Some(batch)) => match unexpected(&batch.header, checkpoint, &mut sequence) {
                Some(found) if counts_repeats || matches!(found, Unexpected::Foreign(_)) => {
                    return Ok(Some(found));
                }
                _ => from = batch.end(),
            },
            Err(Stop::Failed(error)) => return Err(error),
            Err(stop) => {
                let start = offset(cluster, partition, At::Earliest, false).await?;
                if start <= from {
                    let last = format!("{partition} has changed while it was read: {stop:?}");
                    return Err(ClusterError::Unavailable { what: partition.to_string(), attempts: 1, last });
                }
                from = start;
                scan = Scan::new(cluster, partition, start..end);
            }
        }
    }
}

/// Checks a batch after a checkpoint, and advances the producer's epoch and next sequence number.
fn unexpected(header: &Header, checkpoint: &Checkpoint, next: &mut (i16, i32)) -> Option<Unexpected> {
    let offset = header.base_offset;
    let is_marker = header.attributes.is_control();
    // Markers of empty transactions have producer ids of their own.
    if offset < checkpoint.end {
        return None;
    } else if !is_marker && header.producer_id != checkpoint.producer {
        return Some(Unexpected::Foreign(offset));
    } else if checkpoint.chain.contradicts(checkpoint.end, header) {
        return Some(Unexpected::Misplaced(offset));
    } else if is_marker {
        return None;
    }
    let (epoch, sequence) = *next;
    // Sequence numbers wrap around. They skip the batches that were deleted or cleaned away.
    let is_behind = header.base_sequence.wrapping_sub(sequence) & i32::MAX > i32::MAX / 2;
    let is_repeated = header.producer_epoch < epoch || header.producer_epoch == epoch && is_behind;
    *next = (header.producer_epoch, header.last_sequence().checked_add(1).unwrap_or(0));
    is_repeated.then_some(Unexpected::Repeated(offset))
}

pub(super) async fn offset(
    cluster: &Cluster,
    partition: &Partition,
    at: At,
    is_stable: bool,
) -> Result<i64, ClusterError> {
    let listed = cluster.list_offset(partition, at, is_stable).await?;
    listed
        .map(|listed| listed.offset)
        .ok_or_else(|| ClusterError::Contradictory(format!("{partition} has no offsets")))
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use verbatim_batch::{BatchBuilder, NewRecord};

    use super::*;

    #[test]
    fn only_the_producer_of_the_copy_may_follow_a_checkpoint_and_never_twice() {
        let first = |start: i32, batches: &[(i64, i32)]| {
            let checkpoint = Checkpoint { producer: 7, end: 10, ..Checkpoint::default() };
            let mut sequence = (0, start);
            (10..).zip(batches).find_map(|(offset, (producer, number))| {
                let batch =
                    BatchBuilder::new(offset).producer(*producer, 0, *number).record(NewRecord::new(0, 1));
                unexpected(&Header::read(&batch.build().unwrap()).unwrap(), &checkpoint, &mut sequence)
            })
        };
        assert_eq!(first(5, &[(7, 5), (7, 6), (7, 900)]), None);
        assert_eq!(first(i32::MAX, &[(7, i32::MAX), (7, 0)]), None);
        assert_eq!(first(5, &[(7, 5), (8, 6)]), Some(Unexpected::Foreign(11)));
        assert_eq!(first(5, &[(7, 5), (7, 5)]), Some(Unexpected::Repeated(11)));
        assert!(first(0, &[(7, i32::MAX)]).is_some());
    }

    #[test]
    fn sequence_numbers_begin_again_after_a_fence() {
        let checkpoint = Checkpoint { producer: 7, ..Checkpoint::default() };
        let is_expected = |epoch| {
            let batch = BatchBuilder::new(0).producer(7, epoch, 0).record(NewRecord::new(0, 1));
            unexpected(&Header::read(&batch.build().unwrap()).unwrap(), &checkpoint, &mut (1, 5)).is_none()
        };
        assert_eq!([0, 1, 2].map(is_expected), [false, false, true]);
    }
}
