//! Finds out whether an existing partition has a prefix of its source's records, and where they differ.
//!
//! If the source was once a copy of this partition, they are the same up to its promotion, or as far as an aborted way back
//! has copied, and only the end is compared.

use std::ops::Range;

use verbatim_client::cluster::{At, Cluster, Partition};

use super::audit::{Audit, Audited, stable};
use super::partition_error::{PartitionError, Side};
use super::peek::{batch_at, offset};
use crate::rename::Renames;
use crate::requests::PartitionAt;
use crate::verify::{Both, Verdict, compare_partition};

/// The number of offsets that are compared before the common end.
const LAST: i64 = 1_000;
/// Retention or an application may delete records while they are compared.
const REPETITIONS_MAX: u32 = 3;

/// A partition of the source, and the existing one that could become its copy.
pub(super) struct Candidate<'a> {
    pub(super) clusters: Both<&'a Cluster>,
    pub(super) rename: &'a Renames,
    pub(super) partition: Partition,
    pub(super) is_compacted: bool,
    /// The recorded offset up to which both agree, if the source was a copy of the existing partition.
    pub(super) common_end: Option<i64>,
}

/// The result of a comparison.
#[derive(Debug)]
pub(super) struct Overlap {
    /// The offsets of the existing partition and of the source.
    pub(super) ours: Range<i64>,
    pub(super) theirs: Range<i64>,
    /// The first offset that is not the source's, with a description.
    pub(super) difference: Option<(i64, String)>,
    /// True if the source is known to have been a copy of the existing partition.
    pub(super) was_source: bool,
    /// True if both have a record in common.
    pub(super) has_match: bool,
    pub(super) last_record: Option<i64>,
}

impl Candidate<'_> {
    pub(super) async fn compare(&self) -> Result<Overlap, PartitionError> {
        let mut repetitions = 0..REPETITIONS_MAX;
        loop {
            match self.compare_once().await {
                Err(PartitionError::Realign(_)) if repetitions.next().is_some() => {}
                result => return result,
            }
        }
    }

    async fn compare_once(&self) -> Result<Overlap, PartitionError> {
        let Both { source, target } = self.clusters;
        let copy = self.rename.target(&self.partition);
        let ours = stable(Side::Target, target, &copy).await?;
        let theirs = stable(Side::Source, source, &self.partition).await?;
        if offset(Side::Target, target, &copy, At::Latest).await? != ours.end {
            return Err(PartitionError::retriable(format!(
                "{copy} has an open transaction, or is still written to"
            )));
        }
        let common_end = match self.common_end {
            Some(end) => Some(end.clamp(ours.start, ours.end)),
            None => {
                self.is_exact_copy(&copy, Both { source: &theirs, target: &ours }).await?.then_some(ours.end)
            }
        };
        let near = common_end.map_or(ours.start, |end| end.saturating_sub(LAST).max(ours.start));
        let mut found = self.audit(&copy, &theirs, near..ours.end, common_end).await?;
        if found.difference.is_some() && near > ours.start {
            found = self.audit(&copy, &theirs, ours.start..ours.end, common_end).await?;
        }
        let beyond = || (theirs.end, format!("it ends at {}, the source at {}", ours.end, theirs.end));
        let mut difference = found
            .difference
            .filter(|(offset, _)| *offset < theirs.end)
            .or_else(|| (ours.end > theirs.end).then(beyond));
        if common_end.is_none() && self.is_compacted && !ours.is_empty() {
            // The source may have compacted away its own records at the first offsets that differ.
            let unmatched = found.last_match.map_or(ours.start, |last| last.saturating_add(1));
            difference = match difference {
                Some((offset, text)) => Some((offset.min(unmatched), text)),
                None => self.other_keys(ours.start).await?,
            };
        }
        // Markers may fill the compared offsets.
        let last_record = found.last_record.or((near > ours.start).then(|| ours.end.saturating_sub(1)));
        Ok(Overlap {
            ours,
            theirs,
            difference,
            was_source: common_end.is_some(),
            has_match: found.has_match,
            last_record,
        })
    }

    /// Compares a range of offsets. Compaction excuses no difference after the common end.
    async fn audit(
        &self,
        copy: &Partition,
        theirs: &Range<i64>,
        range: Range<i64>,
        common_end: Option<i64>,
    ) -> Result<Audited, PartitionError> {
        let source = PartitionAt { cluster: self.clusters.source, partition: &self.partition };
        let copy = PartitionAt { cluster: self.clusters.target, partition: copy };
        let mut audit = Audit {
            source,
            copy,
            stable: theirs.clone(),
            is_compacted: self.is_compacted,
            rewriting: None,
            producer: None,
        };
        let common_end = common_end.unwrap_or(range.end);
        let before = audit.compare(range.start..common_end).await?;
        if before.difference.is_some() || common_end == range.end {
            return Ok(before);
        } else if common_end < theirs.start {
            let text = format!(
                "the source has deleted the offsets from {common_end} on, which it got after its promotion"
            );
            return Ok(Audited { difference: Some((common_end, text)), ..before });
        }
        audit.is_compacted = false;
        let after = audit.compare(common_end..range.end).await?;
        Ok(Audited {
            has_match: before.has_match || after.has_match,
            last_record: after.last_record.or(before.last_record),
            ..after
        })
    }

    /// Returns true if the source has the same last batch, and this cannot be a coincidence.
    async fn is_exact_copy(
        &self,
        copy: &Partition,
        Both { source: theirs, target: ours }: Both<&Range<i64>>,
    ) -> Result<bool, PartitionError> {
        let Both { source, target } = self.clusters;
        let last = ours.end.saturating_sub(1);
        if !ours.contains(&last) || !theirs.contains(&last) {
            return Ok(false);
        }
        let Some(batch) = batch_at(Side::Target, target, copy, last).await? else { return Ok(false) };
        if batch.leader_epoch < 0
            || batch_at(Side::Source, source, &self.partition, last).await? != Some(batch)
        {
            return Ok(false);
        }
        // A promotion ends the leader epoch.
        let ended = source.epoch_end(&self.partition, batch.leader_epoch).await;
        let current = source.partition(&self.partition, false).await;
        let has_ended = ended.is_ok_and(|ended| ended.end == ours.end)
            && current.is_ok_and(|info| info.leader_epoch > batch.leader_epoch);
        Ok(batch.has_producer() || has_ended)
    }

    /// Returns the first record that only one side has, although no later one replaces it.
    async fn other_keys(&self, start: i64) -> Result<Option<(i64, String)>, PartitionError> {
        let undecided =
            |why: String| PartitionError::retriable(format!("the keys cannot be compared: {why}"));
        let compared = compare_partition(self.clusters, self.rename, true, &self.partition, None).await;
        let report = compared.map_err(|error| undecided(error.cause()))?;
        match report.verdict {
            Verdict::Diverged => {
                let offset = report.difference.and_then(|difference| difference.offset).unwrap_or(start);
                Ok(Some((offset.max(start), report.reason)))
            }
            Verdict::Undecided => Err(undecided(report.reason)),
            _ => Ok(None),
        }
    }
}
