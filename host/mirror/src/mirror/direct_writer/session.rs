//! Copies an aligned partition: reads the source below its last stable offset, and writes its records and gaps.

mod writing;

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};
use verbatim_client::exact_producer::SourcePosition;
use verbatim_client::fetch::{FetchOnce, FetchPosition, FetchedBatches, Leader, PartitionStream, Stop};
use verbatim_client::membership::Lease;

use super::fetch_limit::FetchLimit;
use super::rebatch::Rebatcher;
use super::writer::{Aligned, Writer};
use super::{DirectTask, SessionCarryOver, SessionEnd, open_transaction, show_difference};
use crate::committed::{self, Batch};
use crate::direct::records::Fillers;
use crate::mirror::gap_scan::{GapScan, prefers_fillers};
use crate::mirror::partition_error::{FatalError, PartitionError};
use crate::mirror::retries::RetryState;
use crate::mirror::state::State;
use crate::mirror::task::Task;

/// The interval at which the copy's start and end are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The bytes without a gap after which the compacted part of a log is assumed to have ended.
const SCAN_BYTES: usize = 32 << 20;

pub(super) struct Session<'a> {
    task: &'a Task,
    retries: &'a mut RetryState,
    writer: Writer<'a>,
    source: SourcePosition,
    /// The position after the last piece. It is above the end of the copy while a gap waits for its next record.
    place: FetchPosition,
    /// The end that must be reached to have caught up once.
    goal: i64,
    /// The offsets from the beginning of the last scan to the end of the compacted part, and true once one has read the whole log.
    scanned: Range<i64>,
    has_scanned_all: bool,
    /// The offset up to which gaps get fillers.
    fillers_until: i64,
    /// True if the session ends only to compare the source again.
    is_interrupted: bool,
    fetch_limit: FetchLimit,
    /// The time of the next check of the bounds.
    due: Instant,
}

impl<'a> Session<'a> {
    pub(super) async fn run(
        job: DirectTask<'a>,
        lease: Lease,
        aligned: Aligned,
        retries: &'a mut RetryState,
        carry_over: &'a mut SessionCarryOver,
    ) -> SessionEnd {
        let task = job.task;
        let source = aligned.source;
        let compared = aligned.compared;
        let begun = aligned.checkpoint.end;
        retries.tombstones.begin(aligned.checkpoint.last_record.is_none(), compared.elapsed());
        let writer = Writer::new(job, lease, aligned, carry_over);
        let place = FetchPosition { offset: 0, last_epoch: -1 };
        let mut session = Self {
            task,
            retries,
            writer,
            source,
            place,
            goal: source.end,
            scanned: -1..0,
            has_scanned_all: false,
            fillers_until: 0,
            is_interrupted: false,
            fetch_limit: FetchLimit::default(),
            due: Instant::now(),
        };
        let mut stream = session.writer.carry_over.stream.take();
        let Err(ended) = session.copy(compared, &mut stream).await;
        session.writer.carry_over.stream = stream.filter(|_| session.is_interrupted);
        session.retries.progress |= session.writer.at.end > begun;
        if !matches!(ended, SessionEnd::Done) {
            // The last checkpoint takes a moment, in which the copy is not known to be right.
            task.handle.enter(State::Aligning, None);
        }
        session.writer.close().await;
        ended
    }

    async fn copy(
        &mut self,
        compared: Instant,
        stream: &mut Option<PartitionStream>,
    ) -> Result<!, SessionEnd> {
        let task = self.task;
        let writer = &mut self.writer;
        writer.seen(self.source.start, self.source.end);
        writer.at.has_begun |= self.source.start == 0;
        writer.save().await?;
        writer.confirm().await?;
        if writer.carry_over.doubts_configs {
            writer.hold().await?;
        }
        Box::pin(writer.complete_roll()).await?;
        writer.reach(self.source.start).await?;
        if writer.at.last_filler > writer.at.last_record {
            // The record of these fillers belongs into their segment.
            self.fillers_until = writer.at.end.saturating_add(1);
        }
        let last_epoch = writer
            .at
            .source_epoch
            .filter(|(_, reached)| *reached == writer.at.end)
            .map_or(-1, |known| known.0);
        self.place = FetchPosition { offset: writer.at.end, last_epoch };
        stream.iter_mut().for_each(|stream| stream.resume_since(self.place, self.source.epoch, compared));
        let followed = stream.get_or_insert_with(|| {
            task.context.from.follow_since(
                task.partition.clone(),
                task.topic.id,
                self.place,
                self.source.epoch,
                compared,
            )
        });
        followed.limit(usize::MAX);
        self.check_bounds().await?;
        loop {
            if self.writer.at.end >= self.goal && self.writer.is_readable() {
                self.retries.tombstones.caught_up();
                if task.context.config.once && !self.retries.tombstones.is_due() {
                    return self.complete().await;
                }
            }
            if self.retries.tombstones.is_due() {
                return Err(SessionEnd::Again);
            }
            let waits = self.writer.waits_for_cleaner();
            tokio::select! {
                biased;
                () = task.stop.cancelled() => return Err(SessionEnd::Done),
                () = sleep_until(self.due) => self.check_bounds().await?,
                piece = followed.next(), if !waits => {
                    let piece = self.check(piece).await?;
                    Box::pin(self.take(piece, followed)).await?;
                }
            }
        }
    }

    /// Returns the next multiple of the interval, so that the questions of many partitions share requests.
    fn next_check(&self) -> Instant {
        let begun = self.task.context.begun;
        begun + Duration::from_secs(begun.elapsed().as_secs()) + CHECK_INTERVAL
    }

    /// Checks the start and the end of the copy, and shows its state.
    async fn check_bounds(&mut self) -> Result<(), SessionEnd> {
        let task = self.task;
        let writer = &mut self.writer;
        writer.ready().await?;
        writer.set_fillers(writer.fillers).await?;
        writer.start = writer.confirm().await?;
        Box::pin(writer.settle_start()).await?;
        writer.at.difference = writer.follow_start(self.source.start).await?;
        show_difference(task, writer.at.difference.clone());
        if writer.carry_over.cleaning.lacks_replica {
            Box::pin(writer.check_replicas()).await?;
        } else if writer.fillers == Some(Fillers::Cleaning)
            || (writer.fillers.is_some() && writer.at.end >= self.source.end)
        {
            writer.enter(Some(Fillers::Cleaning)).await?;
            Box::pin(writer.check_cleaned()).await?;
        }
        if writer.is_readable() && !task.handle.is_copying() {
            task.handle.enter(State::Mirroring, None);
            task.handle.acknowledged(writer.at.end, Default::default());
        }
        writer.save_if_due().await?;
        self.due = self.next_check();
        Ok(())
    }

    async fn complete(&mut self) -> Result<!, SessionEnd> {
        self.check_bounds().await?;
        if !self.writer.is_readable() {
            return Err(SessionEnd::Again);
        }
        let at = &mut self.writer.at;
        at.has_begun = true;
        if let Some(open) = open_transaction(at.end, at.source_end).filter(|_| at.end >= self.source.end) {
            show_difference(self.task, Some(open));
        }
        self.task.handle.complete();
        Err(SessionEnd::Done)
    }

    /// Takes note of the state of the source, unless the response ends the session.
    async fn check(&mut self, piece: Result<FetchedBatches, Stop>) -> Result<FetchedBatches, SessionEnd> {
        let piece = match piece {
            Ok(piece) if piece.leader.epoch == self.source.epoch => piece,
            Ok(_) => return Err(SessionEnd::Again),
            Err(stop) => return Err(self.stopped(stop).await),
        };
        let Leader { log_start, high_watermark, last_stable_offset, .. } = piece.leader;
        let stable = if last_stable_offset < 0 { high_watermark } else { last_stable_offset };
        self.source = SourcePosition {
            start: self.source.start.max(log_start),
            end: self.source.end.max(stable),
            ..self.source
        };
        self.retries.damaged = 0;
        self.writer.seen(log_start, high_watermark);
        self.task.handle.source(self.source);
        self.writer.begin().await?;
        Ok(piece)
    }

    async fn stopped(&mut self, stop: Stop) -> SessionEnd {
        self.is_interrupted = matches!(stop, Stop::Interrupted);
        match stop {
            Stop::NewEpoch { .. } | Stop::Interrupted => SessionEnd::Again,
            stop => self.retries.stopped(self.task, stop, self.place.offset).await.into(),
        }
    }

    async fn take(
        &mut self,
        piece: FetchedBatches,
        followed: &mut PartitionStream,
    ) -> Result<(), SessionEnd> {
        let mut batches = committed::batches(&piece.batches, &piece.aborted);
        let Some(next) = batches
            .back()
            .map(|last| FetchPosition { offset: last.end(), last_epoch: last.header.leader_epoch })
        else {
            return self.without_data(followed).await;
        };
        let retention =
            self.task.topic.tombstone_retention().filter(|_| is_cleaned(&batches, self.place.offset));
        if self.writer.at.last_record.is_some()
            && retention.is_some_and(|time| !self.retries.tombstones.may_skip(time))
        {
            return Err(SessionEnd::Again);
        } else if (retention.is_some() && self.has_new_gaps(&batches))
            || (self.writer.carry_over.cleaning.is_kept_new && !self.has_scanned_all)
        {
            drop((piece, batches));
            return self.scan_gaps(followed).await;
        }
        if let Some(bytes) = self.fetch_limit.wanted(&batches)
            && self.fetch_limit.shrinks(followed.limit(bytes), piece.batches.len())
        {
            followed.resume(self.place, self.source.epoch);
            return Ok(());
        }
        if let Some(admission) = self.writer.direct.config.admission() {
            let names = (self.task.partition.topic.as_str(), &self.task.copy);
            let mut remote = self.writer.configured.remote(names, self.writer.at.end, self.source);
            remote.aborted.extend_from_slice(&piece.aborted);
            let judged = admission
                .judge(&remote, piece.batches.clone())
                .await
                .map_err(|refusal| SessionEnd::Error(refusal.into()))?;
            if judged.as_ptr_range() != piece.batches.as_ptr_range() {
                batches = committed::batches(&judged, &piece.aborted);
            }
        }
        self.task.handle.rewrites(piece.batches.len(), next.offset.abs_diff(self.writer.at.end));
        self.write(Rebatcher::new(batches, next.offset)).await?;
        self.place = next;
        if self.writer.at.end == next.offset {
            self.writer.at.source_epoch = (next.last_epoch >= 0).then_some((next.last_epoch, next.offset));
        }
        Ok(())
    }

    /// Returns true if a piece has gaps that no scan has seen. The source's cleaner goes on during the copy.
    fn has_new_gaps(&self, batches: &VecDeque<Batch>) -> bool {
        self.scanned.start != self.place.offset
            && is_cleaned(batches, self.place.offset.max(self.scanned.end))
    }

    /// Fills the gap at the end of a compacted source, if a response proves that there is one.
    async fn without_data(&mut self, followed: &mut PartitionStream) -> Result<(), SessionEnd> {
        let task = self.task;
        let end = self.source.end;
        if self.place.offset < end {
            let how = FetchOnce { wait: Duration::ZERO, bytes_max: 1, read_committed: false };
            let fetched =
                task.context.source.fetch_patiently(&task.partition, self.place, self.source.epoch, how);
            match task.stop.run_until_cancelled(fetched).await.ok_or(SessionEnd::Done)? {
                Ok(fetched)
                    if fetched.batches.is_empty()
                        && fetched.proves_end
                        && fetched.leader.high_watermark >= end => {}
                Ok(_) => return Ok(()),
                Err(stop) => return Err(self.stopped(stop).await),
            }
            let retention = task.topic.tombstone_retention().filter(|_| self.writer.at.last_record.is_some());
            if retention.is_some_and(|retention| !self.retries.tombstones.may_skip(retention)) {
                return Err(SessionEnd::Again);
            }
            self.place = FetchPosition { offset: end, last_epoch: -1 };
            followed.resume(self.place, self.source.epoch);
        }
        self.fillers_until = self.fillers_until.min(if self.place.offset >= end { end } else { i64::MAX });
        self.write(Rebatcher::new(VecDeque::new(), self.place.offset)).await
    }

    /// Reads ahead to the end of the compacted part of the source, and chooses the method for its gaps.
    async fn scan_gaps(&mut self, followed: &mut PartitionStream) -> Result<(), SessionEnd> {
        let mut gap_scan = GapScan::new(self.writer.at.end, self.writer.assume_segment());
        let end = self.source.end;
        // The record that removes a kept filler may be anywhere.
        let needs_all = self.writer.carry_over.cleaning.is_kept_new;
        self.fetch_limit = FetchLimit::default();
        followed.limit(usize::MAX);
        followed.resume(self.place, self.source.epoch);
        while gap_scan.end < end && (needs_all || gap_scan.bytes_since < SCAN_BYTES || !gap_scan.has_roll()) {
            let piece = self.task.stop.run_until_cancelled(followed.next()).await.ok_or(SessionEnd::Done)?;
            let piece = self.check(piece).await?;
            self.writer.ready().await?;
            if piece.batches.is_empty() && gap_scan.end > self.place.offset {
                break;
            }
            committed::batches(&piece.batches, &piece.aborted).iter().for_each(|batch| gap_scan.add(batch));
        }
        followed.resume(self.place, self.source.epoch);
        self.scanned = self.place.offset..gap_scan.cleaned().end;
        self.has_scanned_all |= needs_all;
        self.fillers_until = self.fillers_until.max(gap_scan.last_roll.filter(|_| needs_all).unwrap_or(0));
        self.choose_gap_method(&gap_scan).await
    }

    async fn choose_gap_method(&mut self, gap_scan: &GapScan) -> Result<(), SessionEnd> {
        let direct = self.writer.direct;
        let mut marked = gap_scan.cleaned().gaps;
        let gap_method = direct.gap_method(false).await?;
        let cleaner = direct.housekeeping().await?.cleaner;
        let part = gap_scan.fillable(cleaner);
        if part.gaps.offsets > 0
            && (self.writer.fillers.is_some()
                || prefers_fillers(marked, gap_method.clone().ok(), cleaner, direct))
            && direct.may_clean(&self.task.topic).await?
        {
            self.fillers_until = self.fillers_until.max(part.end);
            marked = marked.without(part.gaps);
        }
        if marked.offsets > 0 {
            // A partition that cannot be completed stops before its first record.
            let what = format!("the {} offsets in the gaps of the compacted part", marked.offsets);
            FatalError::check_gaps(&what, marked, gap_method, direct).map_err(PartitionError::Fatal)?;
        }
        Ok(())
    }
}

/// Returns true if the source lacks an offset from `from` on, which only its cleaner removes.
fn is_cleaned(batches: &VecDeque<Batch>, from: i64) -> bool {
    let next =
        |end: i64, batch: &Batch| (batch.header.base_offset <= end && batch.is_whole()).then(|| batch.end());
    batches.iter().filter(|batch| batch.end() > from).try_fold(from, next).is_none()
}
