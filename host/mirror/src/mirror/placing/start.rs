//! Gives a direct copy the log start offset of its source.

use super::Break;
use super::shape::Append;
use super::writer::{Writer, now};
use crate::direct::means::Cost;
use crate::direct::records::Fillers;
use crate::mirror::audit::unreadable;
use crate::mirror::config::OnDataLost;
use crate::mirror::partition_error::{FatalError, PartitionError};
use crate::mirror::state::State;

/// Number of fillers after which they are deleted, so that they do not fill the target's disk.
const DELETE_EVERY: i64 = 50_000_000;

impl Writer<'_> {
    /// Moves the end of the copy to the source's log start offset, if it is below.
    pub(super) async fn reach(&mut self, start: i64) -> Result<(), Break> {
        if self.at.end < start {
            if self.at.has_begun {
                self.task.data_lost(self.at.end, start)?;
            }
            let allowed = self.delete(self.start).await?;
            if allowed.is_ok() { self.fill_start(start).await? } else { self.fill(start).await? }
        }
        if self.fillers == Some(Fillers::Start) {
            // A new leader of the source may have a lower start. A late record of this stage must not cost real records.
            self.delete_fillers(self.at.end.min(self.at.source_start)).await?;
            self.set_fillers(None).await?;
        }
        Ok(())
    }

    /// Records that the source has the end of the copy. Until then, its start may move on while the copy follows.
    pub(super) async fn begin(&mut self) -> Result<(), Break> {
        if std::mem::replace(&mut self.at.has_begun, true) { Ok(()) } else { self.save().await }
    }

    async fn fill_start(&mut self, start: i64) -> Result<(), Break> {
        self.set_fillers(Some(Fillers::Start)).await?;
        let offsets = start.abs_diff(self.at.end);
        let cost = Cost::of_fillers(offsets, false, self.direct.batcher.round_trip());
        if offsets > DELETE_EVERY.unsigned_abs() {
            self.task.handle.enter(
                State::Aligning,
                Some(format!("moving the start of the copy to offset {start}, which takes {cost}")),
            );
        }
        while self.at.end < start {
            let bytes_max = self.memory.bytes_max.unwrap_or(self.held.merge_max);
            // The broker keeps the state of a producer with current timestamps. But after them, no record of a compacted topic
            // could begin a segment.
            let now = if self.task.topic.tombstone_retention().is_some() { 0 } else { now() };
            self.append(
                &Append::before_start(start.abs_diff(self.at.end), bytes_max, now).map_err(unreadable)?,
            )
            .await?;
            if self.at.end.saturating_sub(self.start) >= DELETE_EVERY {
                self.delete_fillers(self.at.end).await?;
            }
        }
        Ok(())
    }

    async fn delete_fillers(&mut self, to: i64) -> Result<(), Break> {
        let refused = |reason| {
            PartitionError::Retriable(
                format!("target: the fillers before the start cannot be deleted: {reason}").into(),
            )
        };
        Ok(self.delete(to).await?.map_err(refused)?)
    }

    /// Deletes what the source has deleted, given the starts of both. Returns the difference that remains.
    pub(super) async fn follow_start(&mut self, ours: i64, theirs: i64) -> Result<Option<String>, Break> {
        self.start = ours;
        if ours > theirs {
            let reason =
                format!("the target has deleted the offsets {theirs} to {ours}, which the source still has");
            let is_accepted = self.task.context.config.on_data_lost == OnDataLost::Skip;
            if ours <= self.at.source_start || self.held.has_retention || is_accepted {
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
