//! Gives a direct copy the log start offset of its source.

use std::time::Duration;

use tokio::time::Instant;
use verbatim_client::cluster::At;

use super::SessionEnd;
use super::rebatch::Append;
use super::writer::{Writer, now};
use crate::committed::Scan;
use crate::direct::gap_method::{Cost, scaled};
use crate::direct::housekeeping::{START_INTERVAL, WAIT_MAX};
use crate::direct::records::Fillers;
use crate::mirror::audit::unreadable;
use crate::mirror::config::OnDataLost;
use crate::mirror::partition_error::{FatalError, PartitionError, Side};
use crate::mirror::peek::question;
use crate::mirror::state::State;
use crate::mutant::Mutant;
use crate::times;

/// Number of fillers after which they are deleted, so that they do not fill the target's disk.
const DELETE_EVERY: i64 = 50_000_000;
/// The time in which a broker writes its log start offsets to its disk.
const STORING: Duration = Duration::from_millis(500);

/// The remaining time that is worth showing, and the interval at which it is measured.
const SHOWN_FROM: Duration = Duration::from_secs(5);

impl Writer<'_> {
    /// Moves the end of the copy to the source's log start offset, if it is below.
    pub(super) async fn reach(&mut self, start: i64) -> Result<(), SessionEnd> {
        if self.at.end < start {
            if self.at.has_begun {
                self.task.data_lost(self.at.end, start)?;
            }
            let allowed = self.delete(self.start).await?;
            if allowed.is_ok() { self.fill_start(start).await? } else { self.fill(start).await? }
        }
        if self.fillers == Some(Fillers::Start) {
            // A new leader of the source may have a lower start. A late record of this stage must not cost real records.
            self.at.filled_start = self.at.end.min(self.at.source_start);
            self.hide_fillers().await?;
            self.set_fillers(None).await?;
        }
        Ok(())
    }

    /// Records that the source has the end of the copy. Until then, its start may move on while the copy follows.
    pub(super) async fn begin(&mut self) -> Result<(), SessionEnd> {
        if std::mem::replace(&mut self.at.has_begun, true) { Ok(()) } else { self.save().await }
    }

    async fn fill_start(&mut self, start: i64) -> Result<(), SessionEnd> {
        self.set_fillers(Some(Fillers::Start)).await?;
        let offsets = start.abs_diff(self.at.end);
        let cost = Cost::of_fillers(offsets, false, self.direct.batcher.round_trip());
        let turns = self.direct.filling(self.leader.node);
        let timestamp = Box::pin(self.filler_time(start, cost)).await;
        let begun = Instant::now();
        let mut shown = Instant::now();
        self.show_filling(start, cost.time);
        while self.at.end < start {
            // The semaphore is never closed.
            let turn = turns.acquire().await;
            let bytes_max = self.carry_over.bytes_max.unwrap_or(self.configured.merge_max);
            self.append(
                &Append::before_start(start.abs_diff(self.at.end), bytes_max, timestamp)
                    .map_err(unreadable)?,
            )
            .await?;
            drop(turn);
            if shown.elapsed() >= SHOWN_FROM {
                let left = start.abs_diff(self.at.end);
                self.show_filling(start, scaled(begun.elapsed(), left, offsets.saturating_sub(left)));
                shown = Instant::now();
            }
            if self.at.end.saturating_sub(self.start) >= DELETE_EVERY {
                self.delete_fillers(self.at.end).await?;
            }
        }
        Ok(())
    }

    fn show_filling(&self, start: i64, left: Duration) {
        let reason = || {
            format!(
                "moving the start of the copy to offset {start}, which takes about {}",
                times::rounded(left)
            )
        };
        self.task.handle.enter(State::Aligning, (left >= SHOWN_FROM).then(reason));
    }

    /// Chooses the timestamp of fillers. Searches by time and retention go by the largest one in a segment, even if it is deleted.
    /// Fillers therefore share segment and time with the first record. If they cannot, they are as old as possible.
    async fn filler_time(&self, start: i64, cost: Cost) -> i64 {
        let task = self.task;
        let age_max = self.configured.age_max_ms;
        let oldest = now().saturating_sub(age_max.saturating_sub(age_max / 10)).max(0);
        // A compacted copy does not begin segments by time, and after old fillers any record can begin one when it must.
        if task.topic.tombstone_retention().is_some() || cost.bytes > self.configured.segment_bytes as u64 / 4
        {
            return oldest;
        }
        let mut scan = Scan::new(&task.context.source, &task.partition, start..self.at.source_end);
        match task.stop.run_until_cancelled(scan.next()).await {
            // A marker follows them.
            Some(Ok(Some(batch))) if !batch.is_visible => now(),
            Some(Ok(Some(batch))) => {
                let first = batch.records().into_iter().flatten().flatten().find(|one| one.offset >= start);
                first.map_or(oldest, |first| first.timestamp)
            }
            _ => oldest,
        }
    }

    async fn hide_fillers(&mut self) -> Result<(), SessionEnd> {
        self.at.is_start_pending = true;
        self.carry_over.deleted_at = None;
        self.task.handle.enter(State::Aligning, None);
        self.save().await?;
        self.delete_fillers(self.at.filled_start.min(self.at.end)).await
    }

    /// Deletes the fillers again if the target has brought them back, and records when they are gone for good.
    pub(super) async fn settle_start(&mut self) -> Result<(), SessionEnd> {
        if self.start < self.at.filled_start.min(self.at.end) {
            self.hide_fillers().await?;
        }
        if !self.at.is_start_pending {
            return Ok(());
        }

        let age = self.carry_over.deleted_at.get_or_insert_with(Instant::now).elapsed();
        let interval = self.direct.housekeeping().await?.start_interval;
        let reason = match interval.filter(|_| !Mutant::UnstoredStart.is_active()) {
            Some(interval) if age < interval + interval / 20 + STORING => format!(
                "the target needs {} to store the new log start offset ({START_INTERVAL})", times::exact(interval)
            ),
            Some(_) if age < WAIT_MAX && self.is_search_blocked().await? => {
                "the target has yet to remove the segments of the deleted fillers (log.retention.check.interval.ms)".to_owned()
            }
            _ => {
                self.at.is_start_pending = false;
                return self.save().await;
            }
        };
        if self.fillers.is_none() {
            self.show_waiting(reason);
        }
        Ok(())
    }

    /// Returns true if a search for the earliest time ends in a segment that has only deleted fillers.
    async fn is_search_blocked(&self) -> Result<bool, PartitionError> {
        let task = self.task;
        let context = &self.task.context;
        Ok(self.at.last_record >= Some(self.start)
            && question(Side::Target, context.target.list_offset(&task.copy, At::Time(0), false))
                .await?
                .is_none()
            && question(Side::Source, context.source.list_offset(&task.partition, At::Time(0), false))
                .await?
                .is_some())
    }

    async fn delete_fillers(&mut self, to: i64) -> Result<(), SessionEnd> {
        let refused = |reason| {
            PartitionError::retriable(format!(
                "target: the fillers before the start cannot be deleted: {reason}"
            ))
        };
        Ok(self.delete(to).await?.map_err(refused)?)
    }

    /// Deletes what the source has deleted, given its start. Returns the difference that remains.
    pub(super) async fn follow_start(&mut self, theirs: i64) -> Result<Option<String>, SessionEnd> {
        let ours = self.start;
        if ours > theirs {
            let reason =
                format!("the target has deleted the offsets {theirs} to {ours}, which the source still has");
            let is_accepted = self.task.context.config.on_loss_in(&self.task.topic.name) == OnDataLost::Skip;
            if ours <= self.at.source_start || self.configured.has_retention || is_accepted {
                return Ok(Some(reason));
            }
            let remedy = "Delete the copy and start the mirror again. To accept the loss, start it with --on-data-lost skip.";
            return Err(PartitionError::Fatal(FatalError {
                state: State::Diverged,
                remedy,
                ..FatalError::failed(reason)
            })
            .into());
        }
        let to = theirs.min(self.at.end);
        let deleted = if ours < to { self.delete(to).await? } else { Ok(()) };
        let refusal = deleted.err().filter(|_| self.at.first_record.is_some_and(|first| first < to));
        Ok(refusal.map(|reason| {
            format!(
                "the copy keeps records that the source has deleted, because the target refuses: {reason}"
            )
        }))
    }
}
