//! Lets the target's cleaner remove the fillers in the gaps of a compacted topic.
//!
//! The cleaner omits the active segment, so the first write after the fillers must begin a new one. The copy then waits, so that
//! the cleaner does not compact records that the source has not compacted.

use std::time::Duration;

use tokio::time::Instant;

use super::writer::Writer;
use super::{CleanerProgress, SessionEnd};
use crate::committed::{Batch, Scan};
use crate::direct::housekeeping::Cleaner;
use crate::direct::records::Fillers;
use crate::mirror::audit::unreadable;
use crate::mirror::partition_error::{PartitionError, Side};

/// The time after which the copy begins another segment, in case a replica has missed the first, and how often it does so.
const CLEANING_MAX: Duration = Duration::from_secs(60);
const ROLLS_MAX: u32 = 3;
/// The interval of further segments.
const ROLL_AGAIN: Duration = Duration::from_secs(300);
const ADVICE: &str = "; check that its log cleaner runs. If it does, produce one more record to this partition of the source, so that the copy can begin a segment";
const TIMED: &str = "; it must first begin a segment, which takes log_segment_ms_min (10 minutes by default)";

impl Writer<'_> {
    /// Enters a stage, and gives the topic its configs.
    pub(super) async fn enter(&mut self, fillers: Option<Fillers>) -> Result<(), SessionEnd> {
        if fillers == Some(Fillers::Writing) {
            self.show_waiting("filling the gaps of a compacted topic".to_owned());
        }
        let before = self.fillers;
        if fillers != before {
            self.set_fillers(fillers).await?;
            if (before, fillers) != (None, Some(Fillers::Writing)) {
                self.hold().await?;
            }
        }
        Ok(())
    }

    /// Gives the topic the configs for the stages of its partitions. After a failure, the next session repeats this.
    pub(super) async fn hold(&mut self) -> Result<(), SessionEnd> {
        self.carry_over.doubts_configs = true;
        self.direct.hold(&self.task.topic).await?;
        self.carry_over.doubts_configs = false;
        Ok(())
    }

    /// Returns true if a write after the fillers must begin a segment.
    pub(super) fn needs_roll(&mut self) -> bool {
        let interval = if self.carry_over.cleaning.rolls < ROLLS_MAX { CLEANING_MAX } else { ROLL_AGAIN };
        self.fillers.is_some() && self.cleaning_time().is_none_or(|time| time >= interval)
    }

    /// Returns true if nothing is written because the cleaner is about to run.
    pub(super) fn waits_for_cleaner(&mut self) -> bool {
        self.fillers.is_some() && (self.carry_over.cleaning.lacks_replica || !self.needs_roll())
    }

    fn cleaning_time(&mut self) -> Option<Duration> {
        let CleanerProgress { since, is_kept_new, .. } = &mut self.carry_over.cleaning;
        let is_cleaning = self.fillers == Some(Fillers::Cleaning) && !*is_kept_new;
        is_cleaning.then(|| since.get_or_insert_with(Instant::now).elapsed())
    }

    /// Ends the stages if no replica has a filler.
    pub(super) async fn check_cleaned(&mut self) -> Result<(), SessionEnd> {
        while let Some(last) = self.at.last_filler.filter(|last| *last >= self.start) {
            for replica in self.replicas().await? {
                match self.batch_at(replica.node, last).await? {
                    Some(batch) if last_filler(&batch)? < Some(last) => continue,
                    Some(batch) if !batch.is_whole() || batch.header.attributes.has_delete_horizon() => {
                        self.note_kept(last)
                    }
                    _ => {}
                }
                let is_late = self.cleaning_time().is_none_or(|time| time >= CLEANING_MAX);
                let advice = match self.direct.housekeeping().await?.cleaner {
                    Cleaner::Timed => TIMED,
                    _ if is_late => ADVICE,
                    _ => "",
                };
                self.show_waiting(format!(
                    "waiting until broker {} of the target has cleaned the fillers in the gaps{advice}",
                    replica.node
                ));
                return Ok(());
            }
            self.at.last_filler = self.find_filler(last).await?;
            self.at.last_filler.into_iter().for_each(|kept| self.note_kept(kept));
        }
        self.carry_over.cleaning = CleanerProgress::default();
        self.enter(None).await
    }

    /// Takes note of a filler whose record the source had replaced before it was copied. Only its successor can remove it.
    fn note_kept(&mut self, offset: i64) {
        let cleaning = &mut self.carry_over.cleaning;
        cleaning.is_kept_new |= cleaning.kept.replace(offset) != Some(offset);
    }

    /// Returns the last filler below an offset at the leader.
    async fn find_filler(&self, below: i64) -> Result<Option<i64>, SessionEnd> {
        let copy = &self.task.copy;
        let mut scan = Scan::new(&self.task.context.target, copy, self.start..below);
        let mut found = None;
        while let Some(batch) =
            scan.next().await.map_err(|stop| PartitionError::of_stop(Side::Target, copy, stop))?
        {
            found = last_filler(&batch)?.or(found);
            if self.task.stop.is_cancelled() {
                return Err(SessionEnd::Done);
            }
        }
        Ok(found)
    }
}

fn last_filler(batch: &Batch) -> Result<Option<i64>, PartitionError> {
    let mut last = None;
    for record in batch.records().map_err(unreadable)? {
        last = Some(record.map_err(unreadable)?)
            .filter(|record| record.is_filler())
            .map(|record| record.offset)
            .or(last);
    }
    Ok(last)
}
