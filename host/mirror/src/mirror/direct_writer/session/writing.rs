//! Writes the records and gaps of one fetch response.

use tokio::time::Instant;

use super::Session;
use crate::direct::chains::GAPS_MIN;
use crate::direct::records::Fillers;
use crate::mirror::audit::unreadable;
use crate::mirror::direct_writer::SessionEnd;
use crate::mirror::direct_writer::chaining::Chain;
use crate::mirror::direct_writer::rebatch::{Append, Limits, Rebatcher, Step};
use crate::mirror::direct_writer::writer::Writer;
use crate::mirror::gap_scan::is_later;
use crate::mirror::partition_error::PartitionError;
use crate::mirror::target::DirectTarget;

/// The smallest batch that is not merged with others, and the bytes that can be merged in a microsecond. Over a long distance,
/// merging costs less than a request.
const PASS_MIN: usize = 48 * 1024;
const MERGED_PER_MICRO: usize = 50;
/// A merged batch spans at most this part of `segment.ms`.
const SEGMENT_PARTS: i64 = 8;
/// The largest gap in a chain, whose markers share one request.
const GAP_MAX: u64 = 1_000;

impl Session<'_> {
    pub(super) async fn write(&mut self, mut rebatcher: Rebatcher) -> Result<(), SessionEnd> {
        let is_compacted = self.task.topic.tombstone_retention().is_some();
        let direct = self.writer.direct;
        let mut prepared = None;
        loop {
            // The gaps of one response can take minutes.
            if self.due <= Instant::now() && self.writer.fillers.is_none() {
                Box::pin(self.check_bounds()).await?;
            }
            let limits = self.limits(is_compacted);
            let step = match prepared.take() {
                Some(step) => step,
                None => rebatch(direct, &mut rebatcher, self.writer.at.end, limits).await,
            };
            let Some(step) = step? else {
                return Ok(());
            };
            let writer = &mut self.writer;
            let rolls = match &step {
                Step::Gap(to) => *to >= limits.fillers_until && writer.needs_roll(),
                // The last record is worth a try, because the segment of a follower may have begun earlier.
                Step::Append(append) => limits.rolls_after.is_some_and(|segment_ms| {
                    is_later(append.max_timestamp, segment_ms)
                        || writer.at.end.saturating_add(append.count.into()) >= self.source.end
                }),
            };
            if rolls {
                Box::pin(writer.roll(&step)).await?;
                // Other partitions need the memory of this response while the cleaner runs.
                return Err(SessionEnd::Again);
            } else if matches!(&step, Step::Append(append) if append.last_filler.is_some()) {
                writer.enter(Some(Fillers::Writing)).await?;
                if !Box::pin(writer.may_write_fillers()).await? {
                    return Err(SessionEnd::Again);
                }
            }
            if is_compacted {
                writer.wait_for_rolls().await?;
            }
            let is_chained = matches!(&step, Step::Append(first) if self.is_worth_a_chain(first, &rebatcher, limits))
                && Box::pin(self.writer.may_chain()).await;
            let writer = &mut self.writer;
            match step {
                Step::Gap(to) => writer.fill(to).await?,
                Step::Append(first) if is_chained => {
                    let chain = Box::pin(self.link(first, &mut rebatcher, limits)).await?;
                    let _appending = self.task.topic.appending.read().await;
                    Box::pin(self.writer.chain(chain)).await?;
                }
                // The next write depends on the result of this one.
                Step::Append(append)
                    if is_compacted
                        || limits.is_single
                        || writer.at.end < limits.fillers_until
                        || writer.fillers.is_some() =>
                {
                    let _appending = self.task.topic.appending.read().await;
                    writer.append(&append).await?;
                }
                Step::Append(append) => {
                    let mut appends = vec![append];
                    self.extend(&mut appends, &mut rebatcher, limits).await?;
                    let next =
                        rebatch(direct, &mut rebatcher, end_after(self.writer.at.end, &appends), limits);
                    let _appending = self.task.topic.appending.read().await;
                    let (appended, next) = tokio::join!(biased; self.writer.append_all(&appends), next);
                    appended?;
                    prepared = Some(next);
                }
            }
        }
    }

    /// Returns true if enough gaps follow this append, and none of them gets fillers.
    fn is_worth_a_chain(&self, first: &Append, rebatcher: &Rebatcher, limits: Limits) -> bool {
        let Writer { at, fillers, carry_over, .. } = &self.writer;
        let end = at.end.saturating_add(first.count.into());
        fillers.is_none()
            && at.end >= limits.fillers_until
            && !limits.is_single
            && rebatcher.has_gaps(GAPS_MIN, end, carry_over.chain_length.bytes())
    }

    /// Builds the chain that begins with this append. A gap at its end is left to the next step.
    async fn link(
        &self,
        first: Append,
        rebatcher: &mut Rebatcher,
        limits: Limits,
    ) -> Result<Chain, SessionEnd> {
        let Writer { at, direct, carry_over, .. } = &self.writer;
        let length = carry_over.chain_length;
        let mut chain = Chain::new(at.end, first);
        let mut markers = 0;
        while chain.appends() < length.appends() && chain.bytes < length.bytes() {
            match rebatch(direct, rebatcher, chain.end.saturating_add(markers.into()), limits).await? {
                Some(Step::Append(append)) => chain.push(std::mem::take(&mut markers), append),
                Some(Step::Gap(to)) if to.abs_diff(chain.end) <= GAP_MAX.min(direct.config.markers_max) => {
                    markers = u32::try_from(to.abs_diff(chain.end)).unwrap_or(u32::MAX);
                }
                _ => break,
            }
        }
        Ok(chain)
    }

    /// Adds the next appends, as far as they may be in flight together. A gap ends them, because markers have no sequence numbers.
    async fn extend(
        &self,
        appends: &mut Vec<Append>,
        rebatcher: &mut Rebatcher,
        limits: Limits,
    ) -> Result<(), SessionEnd> {
        let end = |appends: &[Append]| end_after(self.writer.at.end, appends);
        if rebatcher.continues_at(end(appends))
            && let Some(pipeline) = Box::pin(self.writer.pipeline()).await
        {
            while pipeline.admits(appends.iter().map(|one| one.max_timestamp))
                && let Some(Step::Append(next)) =
                    rebatch(self.writer.direct, rebatcher, end(appends), limits).await?
            {
                appends.push(next);
            }
        }
        Ok(())
    }

    fn limits(&mut self, is_compacted: bool) -> Limits {
        let must_roll = self.writer.at.end >= self.fillers_until && self.writer.needs_roll();
        let Writer { configured, carry_over, direct, at, .. } = &self.writer;
        let refused = carry_over.bytes_max.unwrap_or(usize::MAX);
        let merge_max = configured.merge_max.min(refused);
        let micros = direct.batcher.round_trip().as_micros();
        let pass_min =
            usize::try_from(micros).unwrap_or(usize::MAX).saturating_mul(MERGED_PER_MICRO).max(PASS_MIN);
        Limits {
            pass_min: pass_min.min(merge_max / 2),
            pass_max: configured.pass_max.min(refused),
            merge_max,
            fillers_until: self.fillers_until,
            merge_ms: if is_compacted { i64::MAX } else { configured.segment_ms / SEGMENT_PARTS },
            is_single: (is_compacted && at.segment_ms.is_none()) || (at.end > 0 && at.end == at.filled_start),
            rolls_after: must_roll.then_some(at.segment_ms.unwrap_or(0)),
        }
    }
}

/// Returns the next write. Compressing much on the runtime's threads would hold up the requests of all partitions.
async fn rebatch(
    direct: &DirectTarget,
    rebatcher: &mut Rebatcher,
    end: i64,
    limits: Limits,
) -> Result<Option<Step>, PartitionError> {
    if !rebatcher.compresses_much(limits) {
        return rebatcher.next(end, limits).map_err(unreadable);
    }
    // The semaphore is never closed.
    let _core = direct.compressing.acquire().await;
    let mut moved = std::mem::take(rebatcher);
    let shaped = tokio::task::spawn_blocking(move || (moved.next(end, limits), moved)).await;
    let (step, rest) = shaped.map_err(|error| PartitionError::retriable(error.to_string()))?;
    *rebatcher = rest;
    step.map_err(unreadable)
}

fn end_after(end: i64, appends: &[Append]) -> i64 {
    appends.iter().fold(end, |end, one| end.saturating_add(one.count.into()))
}
