//! Decides whether a log can be copied to a target that has only fillers. A single marker prevents it, so samples are not enough.

use std::ops::Range;

use verbatim_client::cluster::{Cluster, Partition};
use verbatim_client::fetch::{RateLimiter, Stop};

use super::super::super::types::PlannedPartition;
use super::Estimate;
use crate::committed::{Batch, Scan};
use crate::direct::gap_method::{Gaps, MethodRefusal};
use crate::direct::housekeeping::Cleaner;
use crate::mirror::audit::stable;
use crate::mirror::gap_scan::{EXCLUDE, GapScan};
use crate::mirror::partition_error::{FatalError, PartitionError, Side};

/// The number of offsets whose reading takes a noticeable time.
const ANNOUNCED_FROM: i64 = 1_000_000;
const WITHOUT_TRANSACTIONS: &str = "No permission changes this. Exclude the topic (--exclude), or write it without transactions until the source has deleted its last marker.";
const MORE_RECORDS: &str =
    "Produce two records with new keys to this partition, or exclude the topic (--exclude).";

/// The fillers that a target can remove from a topic, and the reasons why it has no other method.
#[derive(Debug, Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) reasons: &'a MethodRefusal,
    pub(super) may_delete: bool,
    pub(super) cleaner: Cleaner,
}

/// The reason why a log needs a marker, with its offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    Start(i64),
    Transaction(i64),
    Gap(i64),
    /// No record after the last gap lets the cleaner remove its fillers.
    LastGap,
}

/// Returns the gaps in the part of a partition that remains to be copied. Fails at the first one that cannot get fillers.
pub(super) async fn read(
    source: &Cluster,
    pace: &RateLimiter,
    topic: &str,
    planned: &PlannedPartition,
    target: Target<'_>,
) -> Result<Estimate, PartitionError> {
    let partition = Partition { topic: topic.to_owned(), index: planned.partition };
    let copied = planned.end.max(0);
    let mut log = stable(Side::Source, source, &partition).await?;
    let offsets = log.end.saturating_sub(copied.max(log.start));
    if offsets > ANNOUNCED_FROM {
        tracing::warn!(%partition, offsets, "reading the whole log, because the target could not fill the gap of a single marker");
    }
    let found = loop {
        if log.end < planned.source_end {
            break Err(Obstacle::Transaction(log.end));
        } else if log.start > copied && !target.may_delete {
            break Err(Obstacle::Start(log.start));
        }
        let stop = match scan(source, pace, &partition, copied.max(log.start)..log.end, target.cleaner).await
        {
            Ok(found) => break found,
            Err(stop) => stop,
        };
        // The source may have deleted these offsets meanwhile.
        let earlier = std::mem::replace(&mut log, stable(Side::Source, source, &partition).await?);
        if log.start <= earlier.start {
            return Err(PartitionError::of_stop(Side::Source, &partition, stop));
        }
    };
    Ok(Estimate {
        before_start: u64::try_from(log.start.saturating_sub(copied)).unwrap_or(0),
        filled: found.map_err(|obstacle| obstacle.error(planned.partition, target.reasons))?,
        ..Estimate::default()
    })
}

async fn scan(
    source: &Cluster,
    pace: &RateLimiter,
    partition: &Partition,
    range: Range<i64>,
    cleaner: Cleaner,
) -> Result<Result<Gaps, Obstacle>, Stop> {
    let mut gap_scan = GapScan::new(range.start, (range.start > 0).then_some(0));
    let mut scan = Scan::new(source, partition, range.clone());
    while let Some(batch) = scan.next().await? {
        pace.pay(batch.header.total_len().unwrap_or(0)).await;
        if let Err(obstacle) = add(&mut gap_scan, &batch, cleaner) {
            return Ok(Err(obstacle));
        }
    }
    let gaps = gap_scan.gaps_until(range.end);
    Ok(match cleaner {
        _ if gaps.offsets == gap_scan.fillable(cleaner).gaps.offsets => Ok(gaps),
        Cleaner::Disabled => Err(Obstacle::Gap(range.end)),
        _ => Err(Obstacle::LastGap),
    })
}

fn add(gap_scan: &mut GapScan, batch: &Batch, cleaner: Cleaner) -> Result<(), Obstacle> {
    gap_scan.add(batch);
    if gap_scan.has_transactions {
        Err(Obstacle::Transaction(batch.header.base_offset))
    } else if cleaner == Cleaner::Disabled && gap_scan.cleaned().gaps.offsets > 0 {
        Err(Obstacle::Gap(gap_scan.cleaned().end.saturating_sub(1)))
    } else {
        Ok(())
    }
}

impl Obstacle {
    fn error(self, index: i32, reasons: &MethodRefusal) -> PartitionError {
        let (what, remedy) = match self {
            Self::Start(start) => (
                format!(
                    "the {start} offsets before the start of partition {index}, for it would not delete fillers"
                ),
                EXCLUDE,
            ),
            Self::Transaction(offset) => (
                format!("the gap that the transaction at offset {offset} of partition {index} leaves"),
                WITHOUT_TRANSACTIONS,
            ),
            Self::Gap(offset) => (
                format!(
                    "the gap before offset {offset} of partition {index}, for no cleaner would remove fillers"
                ),
                EXCLUDE,
            ),
            Self::LastGap => {
                (format!("the last gap of partition {index}, which too few records follow"), MORE_RECORDS)
            }
        };
        PartitionError::Fatal(FatalError::unfillable(&what, reasons, remedy))
    }
}
