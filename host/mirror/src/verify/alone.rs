//! Computes the digests of a single cluster's partitions.

use verbatim_client::cluster::Partition;

use super::digest::Digest;
use super::head::Head;
use super::logs::{Feed as _, Logs as _, ReadError};
use super::noted::ProgressRecorder;
use super::options::Options;
use super::pair::Pair;
use super::report::{Both, Bounds, Count, PartitionReport, Range, Verdict};
use super::shared::Shared;
use crate::identity::Side;

/// Computes the digest of the requested range of a partition.
pub(super) async fn digest(shared: &Shared, partition: &Partition, bounds: Bounds) -> PartitionReport {
    let mut report = PartitionReport::new(&partition.topic, partition.index);
    report.bounds = Both { source: Some(bounds), target: None };
    let mut range = range(bounds, &shared.options);
    if range.from == range.to && bounds.start < bounds.end {
        let Bounds { start, end, .. } = bounds;
        let why =
            format!("there is no data in the requested range: the log contains offsets {start} to {end}");
        return report.with_verdict(Verdict::Undecided, why);
    }
    let (digest, count) = loop {
        match read(shared, partition, bounds, range).await {
            Ok(read) => break read,
            Err(ReadError::Moved(start)) if start < range.to => {
                report.notes.push(format!("the log start moved to offset {start} meanwhile"));
                range.from = start;
            }
            Err(error) => {
                let why = match error {
                    ReadError::Moved(start) => {
                        format!("the log start moved to offset {start}, past the range")
                    }
                    ReadError::Damaged(offset) => format!("the batch at offset {offset} is damaged"),
                    ReadError::Failed(why) => why,
                };
                return report.with_verdict(Verdict::Undecided, why);
            }
        }
    };
    report.range = Some(range);
    report.digest.source = Some(digest);
    report.count.source = count;
    report.with_verdict(Verdict::Digest, "")
}

fn range(bounds: Bounds, options: &Options) -> Range {
    let from = options.from_offset.map_or(bounds.start, |from| bounds.start.max(from));
    let to = options.to_offset.map_or(bounds.end, |to| bounds.end.min(to));
    Range { from, to: to.max(from) }
}

async fn read(
    shared: &Shared,
    partition: &Partition,
    bounds: Bounds,
    range: Range,
) -> Result<(Digest, Count), ReadError> {
    let mut feed = Pair::alone(shared, partition).open(Side::Source, range, bounds.last_stable_offset);
    let mut digest = Digest::default();
    let mut count = Count::default();
    let mut noted = ProgressRecorder::new(shared, partition, range, range.from);
    loop {
        feed.load().await?;
        let Some(Head { batch, .. }) = feed.head() else { return Ok((digest, count)) };
        digest.add(&batch.bytes);
        count.add(&batch.header, batch.bytes.len());
        noted.come_to(batch.last().saturating_add(1), count.bytes);
        feed.pass();
    }
}
