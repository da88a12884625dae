//! Estimates the gaps of a topic from samples of its logs, and tells what they cost and what consumers can notice.

mod whole;

use std::mem::take;
use std::ops::Range;
use std::time::Duration;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Cluster, Partition, TopicSettings};
use verbatim_client::fetch::Stop;

use super::super::partitions::{ASKING_MAX, SourceLogs};
use super::super::types::DirectNote::{self, Caveat, Filling};
use super::super::types::{PlannedPartition, PlannedTopic, Step};
use super::TargetAbilities;
use super::chains::Chains;
use crate::committed::Scan;
use crate::direct::gap_method::{Cost, GapMethod, Gaps, scaled};
use crate::direct::held::CLEANUP_POLICY;
use crate::direct::housekeeping::{Cleaner, WAIT_MAX};
use crate::direct::permissions::Operation;
use crate::direct::records::Stage;
use crate::direct::{Effort, PartitionEffort};
use crate::mirror::gap_scan::{CLEANING, GapScan, prefers_fillers};
use crate::mirror::partition_error::{FatalError, PartitionError, Side};
use crate::mirror::target::DirectTarget;
use crate::times;
use crate::{concurrently, configs};

/// Number of places at which a log is read, and the bytes at each one.
const SAMPLES: i64 = 6;
const SAMPLE_BYTES: usize = 100_000;

const TRANSACTIONS: &str = "at the copy, aborted records are left out, and markers have the time of the copy: a search by time can \
    return an earlier offset, or none after the log start has moved, and retention keeps records longer";
const MARKERS: &str = "at the copy, some gaps get transaction markers, which kafka-go and kafka-python 2.0 deliver as messages; markers have \
    the time of the copy: a search by time can return an earlier offset, or none after the log start has moved, and retention keeps records longer";
const EARLIER: &str = "at the copy, release 0.3.0 may have left fillers and markers that disturb searches by time, retention and some \
    clients: run `verbatim verify` before the promotion";
const SEGMENTS: &str = "at the copy, segments are larger, so retention can keep the copied records until the latest of them expires";
const TIMED: &str = "at the copy, fillers remain until the broker begins a segment, so the copy takes at least log_segment_ms_min (10 minutes by default); \
    meanwhile, it also compacts records that the source has not compacted yet";
const SAMPLED: &str = "the target denies markers and transactions, so the copy stops at any transaction that the samples of the logs have missed";

/// The gaps of one or more partitions.
#[derive(Debug, Default)]
struct Estimate {
    before_start: u64,
    /// Those that get fillers, and the others.
    filled: Gaps,
    marked: Gaps,
    has_transactions: bool,
    /// The gaps of transactions in the latest sample, and its number of offsets.
    latest: (Gaps, u64),
}

/// The gaps of a topic, with the cost of each kind.
#[derive(Debug, Default)]
struct Total {
    gaps: Estimate,
    start: Cost,
    filled: Cost,
    marked: Cost,
    effort: Effort,
    chains: Chains,
}

impl Total {
    fn add(
        &mut self,
        partition: Partition,
        one: &Estimate,
        gap_method: Option<GapMethod>,
        round_trip: Duration,
    ) {
        let mark = |gaps| match gap_method {
            Some(_) if self.chains.are_possible() => GapMethod::cost_in_chains(gaps, round_trip),
            gap_method => gap_method.map(|method| method.cost_in_copy(gaps, round_trip)).unwrap_or_default(),
        };
        let start = Cost::of_fillers(one.before_start, false, round_trip);
        let filled = Cost::of_fillers(one.filled.offsets, true, round_trip);
        let marked = mark(one.marked);
        let effort = PartitionEffort {
            start: start.time,
            gaps: filled.time.saturating_add(marked.time),
            start_work: start.work,
            gaps_work: filled.work.saturating_add(marked.work),
            has_chains: self.chains.are_possible(),
            per_offset: scaled(mark(one.latest.0).time, 1, one.latest.1),
        };
        self.effort.partitions.insert(partition, effort);
        self.effort.lacks_markers |= one.marked.offsets > 0 && gap_method == Some(GapMethod::Transactions);
        self.start = self.start.beside(start);
        self.filled = self.filled.beside(filled);
        self.marked = self.marked.beside(marked);
        self.gaps.before_start = self.gaps.before_start.saturating_add(one.before_start);
        self.gaps.filled.merge(one.filled, 1);
        self.gaps.marked.merge(one.marked, 1);
        self.gaps.has_transactions |= one.has_transactions;
    }
}

/// The places at which a target removes the fillers of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::mirror::plan) struct Fillable {
    pub(super) start: bool,
    pub(super) gaps: bool,
}

impl Fillable {
    /// Returns what the permissions allow. Only a rehearsal shows the policies of the target.
    pub(in crate::mirror::plan) fn assumed(topic: &TopicSettings, denied: &[Operation]) -> Self {
        let is_compacted = configs::is_compacted(topic);
        let may_change = !denied.contains(&Operation::AlterConfigs);
        let has_delete = topic.value(CLEANUP_POLICY).is_none_or(|policy| policy.contains("delete"));
        Self {
            start: !denied.contains(&Operation::Delete) && (may_change || has_delete),
            gaps: is_compacted && may_change,
        }
    }
}

impl TargetAbilities {
    /// Notes the cost of a topic's gaps and returns their time, or the reason why they cannot be filled.
    pub(in crate::mirror::plan) async fn check_gaps(
        &self,
        source: &SourceLogs<'_>,
        direct: &DirectTarget,
        planned: &PlannedTopic,
        topic: &TopicSettings,
        fillable: Fillable,
        notes: &mut Vec<DirectNote>,
    ) -> Result<Effort, PartitionError> {
        let is_compacted = configs::is_compacted(topic);
        let total = self.estimate(source, direct, planned, topic, fillable).await?;
        let Estimate { before_start, filled, marked, has_transactions, .. } = total.gaps;
        let has_fillers = before_start > 0 || filled.offsets > 0;
        let mut effort = total.effort;
        if before_start > 0 {
            let cost = total.start;
            let interval = direct.housekeeping().await?.start_interval;
            effort.storing = interval.unwrap_or_default();
            notes.push(Filling(format!(
                "{before_start} offsets before the start get fillers, which are deleted at once: {cost}"
            )));
            notes.extend(interval.map(|interval| {
                Caveat(format!("at the copy, the log start offset is safe from a crash only after {}, so the copy takes at least that long", times::exact(interval)))
            }));
        }
        if filled.offsets > 0 {
            let is_timed = direct.housekeeping().await?.cleaner == Cleaner::Timed;
            notes.extend(is_timed.then(|| Caveat(TIMED.to_owned())));
            effort.cleaning = if is_timed { WAIT_MAX } else { CLEANING };
            let cost = Cost { time: total.filled.time.saturating_add(effort.cleaning), ..total.filled };
            notes.push(Filling(format!(
                "about {} offsets in gaps get fillers, which the target's cleaner removes: {cost}",
                filled.offsets
            )));
        }
        if is_compacted && has_fillers && planned.step == Step::Create {
            notes.push(Filling("these fillers need a change of cleanup.policy, which a policy of the target may still refuse".to_owned()));
        }
        if marked.offsets > 0 {
            let what = format!("about {} offsets in gaps", marked.offsets);
            let gap_method = FatalError::check_gaps(&what, marked, self.gap_method.clone(), direct)
                .map_err(PartitionError::Fatal)?;
            notes.push(Filling(format!("{what} are filled with {}: {}", gap_method.name(), total.marked)));
            notes.extend(total.chains.note().map(Caveat));
        } else if !has_fillers {
            notes.push(Filling("no gaps were found".to_owned()));
        }
        let is_earlier = planned.step != Step::Create
            && direct
                .claims
                .store
                .state(&planned.target_topic)
                .is_ok_and(|state| state.stage == Stage::Copy && state.claim.producers.is_none());
        let differences = [
            (is_earlier, EARLIER),
            (self.gap_method.as_ref().is_err_and(|reasons| reasons.is_denial), SAMPLED),
            (has_transactions, TRANSACTIONS),
            (!has_transactions && marked.offsets > 0, MARKERS),
            (
                is_compacted && topic.value(CLEANUP_POLICY).is_some_and(|policy| policy.contains("delete")),
                SEGMENTS,
            ),
        ];
        notes.extend(
            differences.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| Caveat(note.to_owned())),
        );
        Ok(effort)
    }

    async fn estimate(
        &self,
        source: &SourceLogs<'_>,
        direct: &DirectTarget,
        planned: &PlannedTopic,
        topic: &TopicSettings,
        Fillable { start: may_delete, gaps: may_clean }: Fillable,
    ) -> Result<Total, PartitionError> {
        let cleaner = match may_clean {
            true => direct.housekeeping().await?.cleaner,
            false => Cleaner::Disabled,
        };
        let mut reading: Vec<BoxFuture<'_, _>> = Vec::new();
        for one in &planned.partitions {
            reading.push(match &self.gap_method {
                Err(reasons) if !reasons.is_denial => Box::pin(async move {
                    let target = whole::Target { reasons, may_delete, cleaner };
                    let _turn = source.turn_to_scan().await;
                    whole::read(source.cluster, &direct.pace, &planned.topic, one, target).await
                }),
                // A permission can still be granted during the copy.
                _ => Box::pin(async move {
                    let _turn = source.turn_to_sample().await;
                    sample(source.cluster, &planned.topic, one, cleaner).await
                }),
            });
        }
        let sampled = concurrently(ASKING_MAX, reading).await;
        let mut all = Total::default();
        let gap_method = self.gap_method.clone().ok();
        let sampled: Vec<Estimate> = sampled.into_iter().collect::<Result<_, _>>()?;
        if gap_method == Some(GapMethod::Markers)
            && sampled.iter().any(|one| one.has_transactions || one.marked.count > 0)
        {
            all.chains = self.foresee_chains(direct, planned, topic).await?;
        }
        for (of, mut one) in planned.partitions.iter().zip(sampled) {
            if !may_delete {
                one.marked.add(take(&mut one.before_start));
            }
            if !prefers_fillers(one.filled, gap_method, cleaner, direct) {
                one.marked.merge(take(&mut one.filled), 1);
            }
            let partition = Partition { topic: planned.topic.clone(), index: of.partition };
            all.add(partition, &one, gap_method, self.round_trip);
        }
        Ok(all)
    }
}

/// Estimates the gaps in the part of a partition that remains to be copied, for a target that can remove fillers.
async fn sample(
    source: &Cluster,
    topic: &str,
    planned: &PlannedPartition,
    cleaner: Cleaner,
) -> Result<Estimate, PartitionError> {
    let partition = Partition { topic: topic.to_owned(), index: planned.partition };
    let end = planned.open_transactions.first().map_or(planned.source_end, |open| open.first_offset);
    let mut found = Estimate {
        before_start: u64::try_from(planned.source_start.saturating_sub(planned.end.max(0))).unwrap_or(0),
        has_transactions: !planned.open_transactions.is_empty(),
        ..Estimate::default()
    };
    let mut from = planned.end.max(planned.source_start);
    let stride = (end.saturating_sub(from) / SAMPLES).max(1);
    while from < end {
        let (read_to, gap_scan) = match read(source, &partition, from..end).await {
            // The source has deleted these offsets meanwhile.
            Err(Stop::OutOfRange) => {
                from = from.saturating_add(stride);
                continue;
            }
            read => read.map_err(|stop| PartitionError::of_stop(Side::Source, &partition, stop))?,
        };
        let read = read_to.saturating_sub(from).max(1);
        let times = (stride.min(end.saturating_sub(from)) / read).max(1);
        let gaps = gap_scan.gaps_until(read_to);
        let filled = match gap_scan.has_transactions {
            _ if read_to >= end => gap_scan.fillable(cleaner).gaps,
            true => gap_scan.cleaned().gaps,
            false => gaps,
        };
        found.filled.merge(filled, times.unsigned_abs());
        found.marked.merge(gaps.without(filled), times.unsigned_abs());
        found.has_transactions |= gap_scan.has_transactions;
        // The rest after the last whole sample is too short to tell.
        if read_to < end || found.latest.1 == 0 {
            found.latest = (
                if gap_scan.has_transactions {
                    gaps.without(gap_scan.cleaned().gaps)
                } else {
                    Gaps::default()
                },
                read.unsigned_abs(),
            );
        }
        from = from.saturating_add(read.saturating_mul(times));
    }
    Ok(found)
}

/// Reads the beginning of a range. Returns the offset after it, and its gaps.
async fn read(source: &Cluster, partition: &Partition, range: Range<i64>) -> Result<(i64, GapScan), Stop> {
    // Whatever precedes these records is taken to be older.
    let mut gap_scan = GapScan::new(range.start, (range.start > 0).then_some(0));
    let mut scan = Scan::new(source, partition, range.clone());
    let mut bytes = 0_usize;
    while bytes < SAMPLE_BYTES {
        let Some(batch) = scan.next().await? else { return Ok((range.end, gap_scan)) };
        bytes = bytes.saturating_add(batch.header.total_len().unwrap_or(0));
        gap_scan.add(&batch);
    }
    Ok((gap_scan.end, gap_scan))
}
