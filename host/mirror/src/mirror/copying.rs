//! Copies an aligned partition: reads ahead, writes the batches, and sends the state of the source to the
//! copy.

mod flight;
mod history;
mod run;
mod source_end;

use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};
use verbatim_batch::frames;
use verbatim_client::cluster::ClusterError;
use verbatim_client::exact_producer::{
    ExactError, ExactPartition, Receipt, SourcePosition, TargetState, Write,
};
use verbatim_client::fetch::{FetchPosition, FetchedBatches, PartitionStream, Stop};
use verbatim_net::client::ClientError;

use super::aligning::{self, Aligned};
use super::partition_error::{FatalError, PartitionError, Side};
use super::retries::RetryState;
use super::state::State;
use super::task::Task;
use super::{left_out, lineage};
use crate::mirror::peek::question;
use flight::{InFlightWrite, InFlightWrites};
use history::History;
use run::{Run, Selected, Start};
use source_end::{Announced, End};

/// The maximum interval at which the state of the source is sent to the copy.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// After this time without a response to a fetch, the end of the source is requested separately.
const SILENT_MAX: Duration = Duration::from_secs(5);
/// Heartbeats are sent at multiples of this interval, so that those of many partitions share requests.
const BEAT: Duration = Duration::from_millis(250);

/// The pause before batches above the high watermark are fetched again.
const BEYOND_PAUSE: Duration = Duration::from_millis(10);

/// The state of copying one partition.
pub(super) struct Copying<'a> {
    task: &'a Task,
    retries: &'a mut RetryState,
    writer: ExactPartition,
    followed: PartitionStream,
    /// The offset of the next write, after all queued writes.
    end: i64,
    /// The next offset to read. It is larger than `end` if the source has no data in between.
    read_from: i64,
    /// The source's log start offset at the time of the alignment.
    source_start: i64,
    /// The offset after the messages that are left out; 0 if there are none.
    floor: i64,
    /// True if there is no stored or queued data, so that the first batch may begin below `end`.
    empty: bool,
    history: History,
    /// The end that must be acknowledged to have caught up once.
    goal: i64,
    acknowledged: i64,
    flights: InFlightWrites,
    /// The last known state of the source, the last state that was sent to the copy, and when it was sent.
    source: Option<SourcePosition>,
    /// When the source last reported its end. A rate limit or quota can delay the data and its end.
    heard_at: Instant,
    announced: Announced,
    reported: Option<SourcePosition>,
    reported_at: Instant,
}

impl<'a> Copying<'a> {
    /// Requests the source's leader epochs above those of the copy, and starts to read under the current one.
    pub(super) async fn begin(
        task: &'a Task,
        retries: &'a mut RetryState,
        aligned: Aligned,
    ) -> Result<Self, PartitionError> {
        let floor = if aligned.leaves_out { aligned.source.start } else { 0 };
        let mut history = History::new(aligned.last_epoch, aligned.epoch_before);
        learn(task, &mut history, aligned.end).await?;
        let last_epoch = if aligned.read_from > aligned.end { -1 } else { history.before() };
        let place = FetchPosition { offset: aligned.read_from, last_epoch };
        let followed = task.context.from.follow_since(
            task.partition.clone(),
            task.topic.id,
            place,
            history.leader_epoch(),
            aligned.compared,
        );
        task.handle.enter(State::Mirroring, None);
        retries.tombstones.begin(aligned.empty, aligned.compared.elapsed());
        Ok(Self {
            followed,
            writer: aligned.writer,
            end: aligned.end,
            read_from: aligned.read_from,
            source_start: aligned.source.start,
            floor,
            empty: aligned.empty,
            history,
            goal: aligned.source.end,
            acknowledged: aligned.end,
            flights: InFlightWrites::default(),
            // The first heartbeat tells the copy how much it lacks, even if no data arrives.
            source: Some(aligned.source),
            heard_at: Instant::now(),
            announced: Announced::default(),
            reported: None,
            reported_at: Instant::now(),
            task,
            retries,
        })
    }

    /// Copies until the mirror stops, the tombstones must be checked or, with `once`, the partition has caught up.
    pub(super) async fn run(mut self) -> Result<(), PartitionError> {
        let task = self.task;
        let begun = tokio::select! {
            biased;
            () = task.stop.cancelled() => Ok(()),
            ended = self.copy() => ended,
        };
        // The results of writes in flight may explain the failure better.
        self.drain().await.and(begun)
    }

    async fn copy(&mut self) -> Result<(), PartitionError> {
        loop {
            let has_caught_up = self.has_caught_up();
            if self.acknowledged >= self.goal {
                self.retries.tombstones.caught_up();
            }
            if self.retries.tombstones.is_due() {
                return Ok(());
            } else if has_caught_up && self.task.context.config.once {
                break;
            }
            tokio::select! {
                (flight, settled) = self.flights.settled() => self.settle(&flight, settled)?,
                piece = self.followed.next() => match piece {
                    Ok(piece) => self.take(piece).await?,
                    Err(stop) => self.stopped(stop).await?,
                },
                () = sleep_until(heartbeat_due(self.task.context.begun, self.reported_at)) => self.send_heartbeat().await?,
            }
        }
        self.task.handle.complete();
        Ok(())
    }

    fn has_caught_up(&self) -> bool {
        let reached = self.acknowledged >= self.goal && self.flights.is_empty();
        reached && self.reported.is_some() && !self.history.begins_at(self.end)
    }

    /// Queues the new data of a fetched piece.
    async fn take(&mut self, piece: FetchedBatches) -> Result<(), PartitionError> {
        let leader = piece.leader;
        if leader.epoch != self.history.leader_epoch() {
            return self.new_epoch().await;
        }
        self.retries.damaged = 0;
        // Older versions of Fetch do not return the log start offset, so use the one from the alignment.
        let start = if leader.log_start < 0 { self.source_start } else { leader.log_start.max(self.floor) };
        let source = SourcePosition { start, end: leader.high_watermark.max(start), epoch: leader.epoch };
        self.heard(source);
        self.check_history()?;
        let start = Start { end: self.end, empty: self.empty };
        let Selected { run, leaves_some } = run::select(&piece.batches, start, leader.high_watermark)?;
        if run.as_ref().is_some_and(|run| run.has_gaps(self.end)) && !self.may_skip() {
            return Ok(());
        }
        match run {
            Some(run) => self.append(piece, run, source).await?,
            None if leaves_some => sleep(BEYOND_PAUSE).await,
            None => self.without_data(&piece, source).await?,
        }
        if leaves_some {
            self.resume();
        }
        Ok(())
    }

    /// Returns false if the offsets that the source lacks may have been tombstones for records of the copy.
    fn may_skip(&mut self) -> bool {
        self.empty
            || self
                .task
                .topic
                .tombstone_retention()
                .is_none_or(|retention| self.retries.tombstones.may_skip(retention))
    }

    /// Handles a piece without new data.
    async fn without_data(
        &mut self,
        piece: &FetchedBatches,
        source: SourcePosition,
    ) -> Result<(), PartitionError> {
        if source.end > self.end && (piece.proves_end || source.end <= self.read_from) {
            return if self.may_skip() { self.gap(source).await } else { Ok(()) };
        }
        if self.history.begins_at(self.end) {
            let from = self.end;
            let entries = self.history.take(self.end);
            let nothing = Write { from, batches: Default::default(), entries, end_to: None, source };
            return self.queue(nothing, InFlightWrite::to(from)).await;
        }
        if self.reported == self.source { Ok(()) } else { self.send_heartbeat().await }
    }

    async fn append(
        &mut self,
        piece: FetchedBatches,
        run: Run,
        source: SourcePosition,
    ) -> Result<(), PartitionError> {
        let batches = piece.batches.slice(run.bytes.clone());
        let mut prefixes = frames(&batches).map(|frame| frame.prefix());
        let is_unknown = prefixes.any(|prefix| self.history.lacks(prefix.leader_epoch, prefix.base_offset));
        if is_unknown && !self.refresh_history().await? {
            return Ok(());
        }
        let entries = self.history.take(run.end);
        for frame in frames(&batches) {
            self.history.append(frame.prefix().leader_epoch);
        }
        let write = Write { from: self.end, batches, entries, end_to: None, source };
        self.empty = false;
        let flight = InFlightWrite { end: run.end, amount: run.amount, _room: Some(piece) };
        self.queue(write, flight).await?;
        self.move_to(run.end);
        Ok(())
    }

    /// Moves the end of the copy to the end of the source, because there is no data in between.
    async fn gap(&mut self, source: SourcePosition) -> Result<(), PartitionError> {
        // The epochs of a source that is a copy itself may also change under the same leader epoch.
        if self.task.topic.is_copy() && !self.refresh_history().await? {
            return Ok(());
        }
        let entries = self.history.take(source.end);
        let from = self.end;
        let batches = Default::default();
        let write = Write { from, batches, entries, end_to: Some(source.end), source };
        self.queue(write, InFlightWrite::to(source.end)).await?;
        self.empty = false;
        self.move_to(source.end);
        self.resume();
        Ok(())
    }

    /// Updates the known state of the source. Data that was delayed does not replace a later end.
    fn heard(&mut self, source: SourcePosition) {
        let known = self.source.filter(|known| known.epoch == source.epoch).map_or(0, |known| known.end);
        let source = SourcePosition { end: source.end.max(known), ..source };
        self.source = Some(source);
        self.heard_at = Instant::now();
        self.task.handle.source(source);
    }

    /// Requests the source's end if no data has arrived for some time, or none since an election.
    async fn refresh_source(&mut self) -> Result<(), PartitionError> {
        let is_old = |source: &SourcePosition| {
            self.heard_at.elapsed() >= SILENT_MAX || source.epoch != self.history.leader_epoch()
        };
        let Some(source) = self.source.filter(is_old) else { return Ok(()) };
        self.heard_at = Instant::now();
        let Some(End { offset, epoch }) = source_end::high_watermark(self.task).await else { return Ok(()) };
        if epoch != self.history.leader_epoch() {
            self.new_epoch().await?;
        }
        if epoch == self.history.leader_epoch() {
            self.check_history()?;
            self.heard(SourcePosition { end: offset, epoch, ..source });
        }
        Ok(())
    }

    async fn send_heartbeat(&mut self) -> Result<(), PartitionError> {
        self.refresh_source().await?;
        self.reported_at = Instant::now();
        // The target counts a copy without heartbeats as outdated.
        let Some(source) = self.source.filter(|_| !self.task.handle.is_source_silent()) else {
            return Ok(());
        };
        if !self.flights.is_empty() && self.reported == Some(source) {
            // The writes in flight contain the state.
            return Ok(());
        }
        let declared = self.announced.declare(self.task, source, self.end).await;
        let receipt = self.writer.declare_source(declared).await?;
        self.sent(receipt, InFlightWrite::to(self.end), source);
        Ok(())
    }

    async fn queue(&mut self, write: Write, flight: InFlightWrite) -> Result<(), PartitionError> {
        let source = self.source.filter(|known| known.epoch == write.source.epoch).unwrap_or(write.source);
        let declared = self.announced.declare(self.task, source, flight.end).await;
        let receipt = self.writer.write(Write { source: declared, ..write }).await?;
        self.sent(receipt, flight, source);
        Ok(())
    }

    fn sent(&mut self, receipt: Receipt, flight: InFlightWrite, source: SourcePosition) {
        self.flights.push(receipt, flight);
        self.reported = Some(source);
        self.reported_at = Instant::now();
    }

    fn move_to(&mut self, end: i64) {
        self.end = end;
        self.history.move_to(end);
    }

    fn settle(
        &mut self,
        flight: &InFlightWrite,
        settled: Result<(), ExactError>,
    ) -> Result<(), PartitionError> {
        settled?;
        self.retries.progress |= flight.end > self.acknowledged;
        self.acknowledged = flight.end;
        if flight.amount.batches > 0 {
            self.task.topic.witnesses.add(self.task.partition.index);
        }
        self.task.handle.acknowledged(flight.end, flight.amount);
        Ok(())
    }

    /// Waits for all writes in flight, and returns the first failure.
    async fn drain(&mut self) -> Result<(), PartitionError> {
        let mut first = Ok(());
        while !self.flights.is_empty() {
            let (flight, settled) = self.flights.settled().await;
            let settled = self.settle(&flight, settled);
            first = first.and(settled);
        }
        first
    }

    async fn stopped(&mut self, stop: Stop) -> Result<(), PartitionError> {
        let task = self.task;
        Err(match stop {
            Stop::NewEpoch { .. } => return self.new_epoch().await,
            Stop::Interrupted => return self.compare().await,
            _ if stop.is_old_format() => {
                let from = self.place().offset;
                let end = self.source.map_or(0, |source| source.end);
                // The copy deletes everything below the start that it is sent.
                let is_empty = self.empty || self.reported.is_some_and(|source| source.start >= self.end);
                left_out::met(task, from..end.max(from.saturating_add(1)), is_empty).await
            }
            stop => self.retries.stopped(task, stop, self.end).await,
        })
    }

    /// Requests the leader epochs again. Returns false if there is a new leader epoch; reading then restarts
    /// under that one.
    async fn refresh_history(&mut self) -> Result<bool, PartitionError> {
        let before = self.history.leader_epoch();
        learn(self.task, &mut self.history, self.end).await?;
        if self.history.leader_epoch() != before {
            self.resume();
            return Ok(false);
        }
        self.check_history()?;
        Ok(true)
    }

    fn check_history(&self) -> Result<(), PartitionError> {
        if self.history.begins_below(self.end) {
            let text = "the source's leader epochs begin below the copy's end".to_owned();
            return Err(PartitionError::Realign(text));
        }
        Ok(())
    }

    async fn new_epoch(&mut self) -> Result<(), PartitionError> {
        learn(self.task, &mut self.history, self.end).await?;
        self.resume();
        Ok(())
    }

    /// Verifies that the source still contains the copied data, and continues reading if it does. Otherwise,
    /// a new alignment determines the reason.
    async fn compare(&mut self) -> Result<(), PartitionError> {
        let task = self.task;
        self.drain().await?;
        // The semaphore is closed only when the whole mirror is dropped.
        let _turn = task.context.aligning.acquire().await;
        let compared = Instant::now();
        self.retries.tombstones.compared(lineage::check(task).await?);
        learn(task, &mut self.history, self.end).await?;
        let end = self.end;
        let epoch = self.history.known();
        let copy =
            aligning::copy_state(task, TargetState { end, shown_epoch: epoch, last_epoch: epoch }).await?;
        aligning::check_empty(task, copy).await?;
        aligning::same(task, copy, self.source_start).await.map_err(
            |partition_error| match partition_error {
                PartitionError::Fatal(fatal) => PartitionError::Realign(fatal.reason),
                partition_error => partition_error,
            },
        )?;
        let place = self.place();
        self.followed.resume_since(place, self.history.leader_epoch(), compared);
        Ok(())
    }

    /// Continues reading at the end.
    fn resume(&mut self) {
        let place = self.place();
        self.followed.resume(place, self.history.leader_epoch());
    }

    /// Returns the position at which reading continues.
    fn place(&self) -> FetchPosition {
        let offset = self.end.max(self.read_from);
        let last_epoch = if offset > self.end { -1 } else { self.history.before() };
        FetchPosition { offset, last_epoch }
    }
}

/// Requests the source's leader epochs above those of the copy.
async fn learn(task: &Task, history: &mut History, end: i64) -> Result<(), PartitionError> {
    let source_end = match task.topic.is_copy() {
        true => Some(current_epoch_end(task).await?),
        false => None,
    };
    let learnt = task.context.source.epochs(&task.partition, history.known()).await;
    let (leader_epoch, entries) = learnt.map_err(|error| match error {
        ClusterError::Unsupported(ClientError::NoVersion { .. }) => {
            PartitionError::Fatal(FatalError::no_epoch_ends())
        }
        error => PartitionError::of_cluster(Side::Source, &error),
    })?;
    if leader_epoch < 0 {
        return Err(PartitionError::Fatal(FatalError::no_epochs()));
    }
    tracing::debug!(partition = %task.partition, leader_epoch, ?entries, end, "received leader epochs");
    history.learn(leader_epoch, entries);
    if let Some(source_end) = source_end {
        // A copy answers as if the epoch that it reports began at its end, although other epochs may still
        // follow before it.
        history.forget_unproved(source_end);
    }
    Ok(())
}

/// Returns the time of a partition's next heartbeat: the last multiple of `BEAT` that is not too late after
/// the previous one at `reported`.
fn heartbeat_due(begun: Instant, reported: Instant) -> Instant {
    let due = reported + HEARTBEAT_INTERVAL;
    let behind_beat = due.duration_since(begun).as_nanos().checked_rem(BEAT.as_nanos()).unwrap_or(0);
    due.checked_sub(Duration::from_nanos(u64::try_from(behind_beat).unwrap_or(0))).unwrap_or(due)
}

/// Returns the end of the source's current leader epoch, according to the source.
async fn current_epoch_end(task: &Task) -> Result<i64, PartitionError> {
    let source = &task.context.source;
    let partition = &task.partition;
    let leader = question(Side::Source, source.partition(partition, false)).await?;
    Ok(question(Side::Source, source.epoch_end(partition, leader.leader_epoch.max(0))).await?.end)
}

impl From<run::CopyObstacle> for PartitionError {
    fn from(bad: run::CopyObstacle) -> Self {
        Self::Fatal(match bad {
            run::CopyObstacle::Overlap { header, end } => FatalError::overlaps(&header, end),
            run::CopyObstacle::Format(text) => FatalError::failed(text),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_are_aligned_and_never_late() {
        let begun = Instant::now();
        for reported_ms in [0, 1, 249, 250, 251, 999, 1_000, 86_400_123] {
            let reported = begun + Duration::from_millis(reported_ms);
            let due = heartbeat_due(begun, reported);
            let since = due.duration_since(begun).as_millis();
            assert_eq!(since.checked_rem(BEAT.as_millis()), Some(0), "{reported_ms}");
            let wait = due.duration_since(reported);
            assert!(
                wait <= HEARTBEAT_INTERVAL && wait + BEAT > HEARTBEAT_INTERVAL,
                "{reported_ms}: {wait:?}"
            );
        }
    }
}
